//! What the log says about locks.

use crate::harness::{Scratch, Server, wait_for};

/// The text of the log, as soon as it contains `part` so many times.
fn log_with(dir: &Scratch, part: &str, count: usize) -> String {
    let read = || std::fs::read_to_string(dir.path().join("log")).unwrap_or_default();
    wait_for(&format!("the log lacks '{part}'"), || read().matches(part).count() >= count);
    read()
}

#[test]
fn the_log_shows_a_keyed_digest_instead_of_the_value_of_a_string() {
    let digests = ["digest-1", "digest-2"].map(|name| {
        let dir = Scratch::new(name);
        let server = Server::start(&[
            "--dir",
            dir.text(),
            "--logfile",
            "log",
            "--lock-log-slower-than",
            "0",
            "--loglevel",
            "verbose",
        ]);
        let mut client = server.connect();
        assert!(client.ask("LOCK lock:job worker-a PX 900000").starts_with(':'));
        assert_eq!(client.ask("SET account:lock-code:77 secret-1 NX EX 900"), "+OK");
        log_with(&dir, "has been held", 2);
        let take = "SET account:lock-code:77 secret-2 NX EX 900";
        wait_for("no wait is shown", || client.ask(take) == "nil" && client.ask("LOCKS SLOW").contains("secret-2"));
        let redacted = client.ask("LOCKS SLOW REDACT");
        assert_eq!(client.ask("DEL lock:job account:lock-code:77"), ":2");
        assert_eq!(client.ask(take), "+OK");
        let log = log_with(&dir, "was held", 2);
        assert!(!log.contains("secret") && !redacted.contains("secret"), "{log}{redacted}");
        assert_eq!(log.matches("by \"worker-a\"").count(), 2, "{log}");
        let digest = log.split('"').find(|word| word.starts_with("digest:")).expect("a digest");
        assert!(log.contains(&format!("(released) by \"{digest}\"")) && redacted.contains(digest), "{log}");
        digest.to_owned()
    });
    assert_ne!(digests[0], digests[1]);
}

#[test]
fn the_log_has_stuck_locks_but_neither_tokens_nor_healthy_holds() {
    let dir = Scratch::new("tokens");
    let server = Server::start(&["--dir", dir.text(), "--logfile", "log", "--lock-log-slower-than", "0"]);
    let mut issuer = server.connect();
    let mut other = server.connect();
    assert_eq!(other.ask("CLIENT SETNAME other"), "+OK");
    assert_eq!(issuer.ask("SET healthy:lock a NX EX 900"), "+OK");
    assert_eq!(issuer.ask("SET unlock:secret-1 a NX"), "+OK");

    // The last key of each name stays, without a TTL.
    for (name, release) in [("pwreset", "DEL #"), ("session", "DELIFEQ # owner")] {
        for nth in 0..5 {
            assert_eq!(issuer.ask(&format!("SET {name}:{nth}secret owner NX")), "+OK");
            assert_eq!(other.ask(&release.replace('#', &format!("{name}:{nth}secret"))), ":1");
        }
        assert_eq!(issuer.ask(&format!("SET {name}:5secret owner NX")), "+OK");
    }

    let log = log_with(&dir, "It may be stuck: it never expires", 1);
    assert!(log.contains("Lock \"session:<sha256:6f8cff7a>\" has been held for"), "{log}");
    assert!(["secret", "pwreset", "healthy:lock"].iter().all(|word| !log.contains(word)), "{log}");
}

#[test]
fn each_forced_release_is_logged_with_its_user_and_address() {
    let dir = Scratch::new("forced");
    let server = Server::start(&["--dir", dir.text(), "--logfile", "log", "--lock-log-slower-than", "-1"]);
    let (mut holder, mut operator) = (server.connect(), server.connect());
    assert_eq!(operator.ask("ACL SETUSER oncall on nopass ~* +@all"), "+OK");
    assert_eq!(operator.ask("AUTH oncall x"), "+OK");
    // More than the log has of other lines in a minute.
    for nth in 0..30 {
        assert_eq!(holder.ask(&format!("SET lock:订单:{nth} secret NX")), "+OK");
        assert_eq!(operator.ask(&format!("DEL lock:订单:{nth}")), ":1");
    }
    assert!(holder.ask("LOCK job worker-a PX 900000").starts_with(':'));
    assert_eq!(operator.ask("FLUSHALL"), "+OK");
    let log = log_with(&dir, "All locks of database 0 (1) were released by force: FLUSHALL of user \"oncall\"", 1);
    assert_eq!(log.matches("s: DEL of user \"oncall\", client 127.0.0.1:").count(), 30, "{log}");
    let last = "Lock \"lock:订单:<sha256:b107c42a>\" was released by force";
    assert!(log.contains(last) && !log.contains("secret"), "{log}");
}

#[test]
fn a_flush_is_logged_if_it_deletes_strings_of_set_nx() {
    let dir = Scratch::new("flushed");
    let server = Server::start(&["--dir", dir.text(), "--logfile", "log"]);
    let mut client = server.connect();
    let without_locks = ["SET cache 1 EX 900", "SETNX a 1", "DEL a", "SETNX b 1", "SET b 2", "FLUSHDB"];
    let with_locks = ["SET a 1 NX EX 900", "SETNX b 1", "CONFIG SET lock-names b", "LOCKS LIST", "FLUSHDB"];
    for request in without_locks.iter().chain(&with_locks) {
        assert!(!client.ask(request).starts_with('-'), "{request}");
    }
    let log = log_with(&dir, "All locks of database 0 (2) were released by force: FLUSHDB", 1);
    assert_eq!(log.matches("All locks").count(), 1, "{log}");
}

#[test]
fn the_log_says_when_the_quota_refuses_locks_and_when_that_ends() {
    let dir = Scratch::new("quota-log");
    let server = Server::start(&["--dir", dir.text(), "--logfile", "log", "--maxmemory", "1"]);
    log_with(&dir, "memory is tight, and that of the disk normal. New locks are refused", 1);
    assert_eq!(server.connect().ask("CONFIG SET maxmemory 0"), "+OK");
    let log = log_with(&dir, "memory is normal, and that of the disk normal. All writes run", 1);
    assert_eq!(log.matches("The level of memory").count(), 2, "{log}");
}

#[test]
fn session_id_in_a_key_reaches_neither_the_log_nor_a_metric() {
    const ID: &str = "b777fcab1e8a5c0369565a0aae";
    let dir = Scratch::new("session-id");
    let options = ["--logfile", "log", "--lock-log-slower-than", "0", "--lock-names", "*lock* listed:*"];
    let server = Server::start(&[&["--dir", dir.text()], &options[..]].concat());
    let (mut first, mut second) = (server.connect(), server.connect());

    let key = format!("PHPREDIS_SESSION:{ID}_LOCK");
    assert_eq!(first.ask(&format!("SET {key} web-1 NX")), "+OK");
    log_with(&dir, "It may be stuck", 1);
    assert!(first.ask("LOCKS SLOW").contains(ID));
    let labels = first.ask("LOCKS SLOW REDACT");
    assert!(labels.contains(r#""key", "<sha256:"#) && !labels.contains(ID), "{labels}");

    // A deadlock, and then an overlap on each of two keys.
    assert!(first.ask(&format!("LOCK a:{ID} one PX 900000")).starts_with(':'));
    assert!(second.ask(&format!("LOCK b:{ID} two PX 900000")).starts_with(':'));
    first.send(&format!("LOCK b:{ID} one PX 900000 BLOCK 0 NODEADLOCK"));
    second.send(&format!("LOCK a:{ID} two PX 900000 BLOCK 0 NODEADLOCK"));
    log_with(&dir, "Deadlock", 1);
    let (mut first, mut second) = (server.connect(), server.connect());
    for key in [format!("cart:{ID}"), "listed:x7Qz9kVb2JwX4pLm8RtY".to_owned()] {
        assert!(first.ask(&format!("LOCK {key} worker-a PX 20")).starts_with(':'));
        wait_for("the lease does not end", || second.ask(&format!("LOCK {key} worker-b PX 900000")).starts_with(':'));
        first.ask(&format!("UNLOCK {key} worker-a"));
    }

    let log = log_with(&dir, "had an overlap", 2);
    assert!(log.contains("Lock \"cart:<sha256:") && !log.contains(ID), "{log}");
    assert!(log.contains("Lock \"listed:<sha256:") && !log.contains("x7Qz9k"), "{log}");
}

#[test]
fn the_log_can_hide_even_words() {
    let dir = Scratch::new("hidden-words");
    let server = Server::start(&["--dir", dir.text(), "--logfile", "log", "--hide-user-data-from-log", "yes"]);
    let mut client = server.connect();
    assert_eq!(client.ask("CLIENT SETNAME checkout"), "+OK");
    assert!(client.ask("LOCK cart:alice worker PX 900000").starts_with(':'));
    assert_eq!(server.connect().ask("DEL cart:alice"), ":1");
    let log = log_with(&dir, "Lock \"<sha256:", 1);
    assert!(["alice", "worker", "checkout"].iter().all(|word| !log.contains(word)), "{log}");
}

#[test]
fn addresses_and_logins_reach_neither_the_log_nor_a_metric() {
    let dir = Scratch::new("user-data");
    let server = Server::start(&["--dir", dir.text(), "--logfile", "log", "--lock-log-slower-than", "0"]);
    let mut client = server.connect();
    for request in [
        "CLIENT SETNAME alice@example.com",
        "SET lock:fetch:https://bob:hunter2@api.example.com/v1 web-1 NX",
        "SET lock:cart:alice@example.com web-1 NX",
        "LOCK orders:42 alice@example.com PX 900000",
    ] {
        assert!(client.ask(request).starts_with([':', '+']), "{request}");
    }
    log_with(&dir, "It may be stuck", 2);
    let labels = client.ask("LOCKS SLOW REDACT");
    assert_eq!(server.connect().ask("DEL orders:42"), ":1");

    for text in [labels, log_with(&dir, "Lock \"orders:<sha256:", 1)] {
        assert!(text.contains("lock:cart:<sha256:") && !text.contains("alice") && !text.contains("hunter2"), "{text}");
    }
}
