//! The options OWNER, CLIENT and CURSOR.

use super::{ask, listed, send};
use crate::testing::transcript::{Stage, check};

#[test]
fn each_holder_is_found_by_its_owner_and_its_client() {
    let mut stage = Stage::new();
    send(&mut stage, "A", &["CLIENT SETNAME billing", "LOCK a w1 PX 9000", "LOCK s w1 PX 9000 SHARED"]);
    send(&mut stage, "B", &["CLIENT SETNAME shipping", "SET b:lock w2 NX", "LOCK s w2 PX 9000 SHARED"]);
    stage.play("C: LOCK a w3 PX 9000 BLOCK 0\nD: SUBSCRIBE redisson_lock__channel:{free}");
    let cases: [(&str, &[&str]); 6] = [
        ("OWNER w1", &["a", "s"]),
        ("OWNER *2 MATCH b*", &["b:lock"]),
        ("CLIENT ship*", &["b:lock", "s"]),
        ("CLIENT 127.0.0.1:10001", &["a", "s"]),
        ("OWNER w1 CLIENT shipping", &[]),
        ("OWNER w3", &[]),
    ];
    for command in ["LIST", "LIST BY WAITERS", "LIST CURSOR 0", "HISTORY"] {
        if command == "HISTORY" {
            send(&mut stage, "B", &["DEL a s b:lock"]);
        }
        for (search, keys) in cases {
            assert_eq!(listed(&mut stage, &format!("LOCKS {command} {search}")), keys, "{command} {search}");
        }
    }
}

#[test]
fn waiters_are_found_on_request_by_those_who_may_read_the_key() {
    let mut stage = Stage::new();
    send(&mut stage, "B", &["LOCK a w1 PX 9000", "LOCK b w1 PX 9000", "LOCK c w2 PX 9000"]);
    send(&mut stage, "C", &["CLIENT SETNAME shipping"]);
    stage.play("C: LOCK a w2 PX 9000 BLOCK 0");
    for command in ["LIST", "LIST BY WAITERS", "LIST CURSOR 0"] {
        assert_eq!(listed(&mut stage, &format!("LOCKS {command} OWNER w2 WITHWAITERS")), ["a", "c"]);
        assert_eq!(listed(&mut stage, &format!("LOCKS {command} CLIENT ship* WITHWAITERS")), ["a"]);
    }
    send(&mut stage, "A", &["ACL SETUSER u on nopass ~c +locks", "AUTH u x"]);
    assert_eq!(listed(&mut stage, "LOCKS LIST OWNER w2 WITHWAITERS"), ["c"]);
}

#[test]
fn key_of_a_metric_finds_its_lock_and_no_other() {
    let long = "orders:".repeat(50);
    let keys = ["order:123456789", "order:0b6c4f0e-8d0a-4a57-9c39-3f1f6f0f4a11", "listed:x7Qz9kVb2J", &long];
    for key in keys.into_iter().chain([r"\xac\xed\x00\x05t\x00\x0forder:123456789", r"listed:a\xff"]) {
        let mut stage = Stage::new();
        send(&mut stage, "A", &["CONFIG SET lock-names listed:*", &format!("LOCK \"{key}\" a PX 90000")]);
        stage.play(&format!("advance 20000\nA: LOCK \"{key}0\" bystander PX 90000\nA~ :"));
        let slow = ask(&mut stage, "A", "LOCKS SLOW REDACT");
        let label = slow.split('"').nth(7).expect("a key");
        assert!(label.contains("<sha256:"), "{label}");

        for command in ["LIST", "SLOW", "HISTORY"] {
            if command == "HISTORY" {
                send(&mut stage, "A", &[&format!("DEL \"{key}\" \"{key}0\"")]);
            }
            let found = ask(&mut stage, "A", &format!("LOCKS {command} MATCH \"{label}\""));
            assert!(found.contains(r#""owner", "a""#) && !found.contains("bystander"), "{command} {label}: {found}");
        }
    }
}

#[test]
fn user_sees_other_locks_without_their_ids_and_owners() {
    for take in ["LOCK lock:pay:4711 worker-7 PX 90000", "SET lock:pay:4711 worker-7 NX PX 90000"] {
        let mut stage = Stage::new();
        send(&mut stage, "B", &["CLIENT SETNAME ann@example.com", take]);
        send(&mut stage, "C", &["LOCK orders:42 own PX 90000"]);
        stage.play(
            "W: LOCK lock:pay:4711 worker-8 PX 9000 BLOCK 0\nS: SUBSCRIBE redisson_lock__channel:{lock:free:4711}",
        );
        stage.advance(20_000);
        send(&mut stage, "U", &["ACL SETUSER u on nopass ~orders:* +locks", "AUTH u x"]);

        let logged = format!("lock:pay:{}", crate::base::secrets::hash_of(b"lock:pay:4711"));
        for command in ["LIST", "LIST CURSOR 0", "LIST BY WAITERS", "SLOW", "SLOW REDACT"] {
            let mut find = |options: &str| ask(&mut stage, "U", &format!("LOCKS {command} {options}"));
            let all = find("COUNT 9");
            assert!(all.contains(&logged) && all.contains(r#""owner", "own""#), "{command}: {all}");
            assert!(all.contains("orders:42") || command.ends_with("REDACT"), "{command}: {all}");
            assert!(![":4711", "worker", "ann@"].iter().any(|secret| all.contains(secret)), "{command}: {all}");

            assert!(find(&format!("MATCH {logged}")).contains(&logged) && find("MATCH lock:pay:*").contains(&logged));
            for guess in ["MATCH lock:*:47*", "OWNER worker*", "CLIENT ann*"] {
                assert!(!find(guess).contains("lock:"), "{command} {guess}");
            }
        }
    }
}

#[test]
fn pages_have_each_lock_and_each_awaited_key_once() {
    let mut stage = Stage::new();
    for nth in 0..20 {
        let requests = [format!("SELECT {}", nth % 3), format!("LOCK l{nth} a PX 9000"), format!("SET data{nth} 1")];
        send(&mut stage, "B", &requests.each_ref().map(String::as_str));
        stage.play(&format!("S: SUBSCRIBE redisson_lock__channel:{{free{nth}}}"));
    }
    let all = listed(&mut stage, "LOCKS LIST COUNT 500");
    assert_eq!(all.len(), 40);
    for count in [1, 7, 20, 40, 500] {
        let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
        while found.is_empty() || cursor != "0" {
            let request = format!("LOCKS LIST CURSOR {cursor} COUNT {count}");
            let page = listed(&mut stage, &request);
            assert_eq!(page.len(), count.min(all.len() - found.len()));
            found.extend(page);
            cursor = ask(&mut stage, "A", &request).split('"').nth(1).expect("a cursor").to_owned();
        }
        found.sort();
        assert_eq!(found, all, "pages of {count}");
    }
}

#[test]
fn cursor_is_checked() {
    check(
        r#"
        A: LOCKS LIST CURSOR 0 BY AGE
        A= -ERR syntax error
        A: LOCKS LIST BY AGE CURSOR 0
        A= -ERR syntax error
        A: LOCKS LIST CURSOR x
        A~ -ERR invalid cursor
        A: LOCKS LIST CURSOR 7-0-0-0
        A~ -ERR invalid cursor, or the leader has changed
        A: LOCKS LIST CURSOR 0-99-4294967295-18446744073709551615
        A= ["0", []]
        "#,
    );
}

#[test]
fn owner_and_client_of_a_metric_find_their_lock_and_no_other() {
    for take in ["LOCK # PX 90000", "SET # NX PX 90000"] {
        let mut stage = Stage::new();
        send(&mut stage, "B", &["CLIENT SETNAME ann@example.com", &take.replace('#', "lock:1 ann@example.com")]);
        stage.advance(20_000);
        send(&mut stage, "C", &["CLIENT SETNAME bob@example.com", &take.replace('#', "lock:2 bob@example.com")]);

        let slow = ask(&mut stage, "A", "LOCKS SLOW REDACT");
        for (option, field) in [("OWNER", "owner"), ("CLIENT", "client-name")] {
            let (_, rest) = slow.split_once(&format!("\"{field}\", \"")).expect("the field");
            let label = rest.split('"').next().expect("its value");
            assert!(!label.contains("ann"), "{slow}");
            assert_eq!(listed(&mut stage, &format!("LOCKS LIST {option} {label}")), ["lock:1"], "{label}");
        }
    }
}

#[test]
fn name_selects_only_the_keys_that_count_under_it() {
    let mut stage = Stage::with_options(&["--lock-names", "user:*:cart"]);
    for key in ["4711", "12:34", "orders:1", "orders:1:items", "user:ann:cart"] {
        let take = format!("LOCK {key} a PX 9000");
        send(&mut stage, "A", &[&take, &format!("UNLOCK {key} a"), &take]);
    }

    for command in ["LIST", "HISTORY"] {
        for (name, key) in [("*", "4711"), ("*:*", "12:34"), ("orders:*", "orders:1"), ("user:*:cart", "user:ann:cart")]
        {
            assert_eq!(listed(&mut stage, &format!("LOCKS {command} NAME {name}")), [key]);
        }
    }

    send(&mut stage, "A", &["ACL SETUSER u on nopass ~4711 +locks", "AUTH u x"]);
    for command in ["LIST", "HISTORY"] {
        assert!(listed(&mut stage, &format!("LOCKS {command} NAME orders:*:items")).is_empty(), "{command}");
    }
}
