//! How the subcommands reach a server: passwords, TLS, several URLs, redirections and failover.

use super::{Running, WAITS, client, is_held, lock, run, url, wait_for_waiters};
use crate::certificates::Certificates;
use crate::cluster::{Cluster, SOON};
use crate::harness::{Connection, Scratch, Server, free_port, suspend, wait_for, wait_for_listener};
use std::io::{Read, Write};
use std::net::TcpListener;

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn without_a_server_the_exit_code_is_69() {
    let port = free_port();
    run(&mut lock(port, "k", "echo ran")).assert_failure(69, &format!("127.0.0.1:{port}: Connection refused"));
    run(&mut client(port, "locks")).assert_failure(69, "no server");
    let server = Server::start(&[]);
    suspend(server.pid());
    run(&mut lock(server.port, "-n k", "echo ran")).assert_failure(69, "no reply");
}

#[test]
fn the_text_of_an_error_does_not_lead_to_the_reset() {
    // Like an older version, this node answers even `INFO nodes` with its error.
    const ERROR: &str = "READONLY You can't write against a read only replica. (no leader: 1 of 3 nodes reachable)";
    let node = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = node.local_addr().expect("an address").port();
    std::thread::spawn(move || {
        for mut stream in node.incoming().flatten() {
            if stream.read(&mut [0; 1024]).is_ok_and(|length| length > 0) {
                let _ = stream.write_all(format!("-{ERROR}\r\n").as_bytes());
            }
        }
    });

    let ended = run(&mut lock(port, "k", "true"));
    assert!(ended.errors.contains(ERROR) && !ended.errors.contains("members reset"), "{}", ended.errors);
    ended.assert_failure(69, "Run `holdfast status`");
}

#[test]
fn wait_covers_a_server_that_starts_late() {
    let port = free_port();
    let early = Running::start(&mut lock(port, "-w 1m k", "echo ran"));
    run(&mut lock(port, "-w 500ms -E 0 k", "echo ran")).assert_failure(69, "Connection refused");
    let _server = Server::start_at(port, &["--port", &port.to_string(), "--save", ""]);
    early.end().assert_is(0, "ran\n");
}

#[test]
fn password_and_user_are_checked() {
    let server = Server::start(&["--requirepass", "secret"]);
    let echo = |words: &str| lock(server.port, words, "echo ran");
    run(&mut echo("k")).assert_failure(77, "REDISCLI_AUTH");
    run(echo("k").env("REDISCLI_AUTH", "wrong")).assert_failure(77, "WRONGPASS");
    run(echo("k").env("REDISCLI_AUTH", "secret")).assert_is(0, "ran\n");
    let mut admin = server.connect();
    assert_eq!(admin.ask("AUTH secret"), "+OK");
    assert_eq!(admin.ask("ACL SETUSER cron on >p@ss ~jobs:* +lock +unlock"), "+OK");
    let login = |login: &str| format!("--url redis://{login}@127.0.0.1:{}", server.port);
    run(echo(&format!("{} jobs:a", login("cron"))).env("REDISCLI_AUTH", "p@ss")).assert_is(0, "ran\n");
    run(&mut echo(&format!("{} jobs:a", login("cron:p%40ss")))).assert_is(0, "ran\n");
    run(&mut echo(&format!("{} k", login("secret")))).assert_is(0, "ran\n");
    run(&mut echo(&format!("{} k", login("mistyped")))).assert_failure(77, "WRONGPASS");
    assert!(!admin.ask("ACL LOG").contains("mistyped"));
    run(&mut echo(&format!("{} other", login("cron:p%40ss")))).assert_failure(77, "NOPERM");
    run(&mut client(server.port, &format!("locks {}", login("cron:p%40ss")))).assert_failure(77, "NOPERM");
    assert_eq!(admin.ask("CONFIG SET requirepass \"\""), "+OK");
    run(echo("k").env("REDISCLI_AUTH", "not needed")).assert_is(0, "ran\n");
}

#[test]
fn password_comes_from_a_file_or_a_variable_without_its_line_end() {
    let (server, dir) = (Server::start(&["--requirepass", "secret"]), Scratch::new("shell-password"));
    let (file, missing) = (format!("{}/password", dir.text()), format!("{}/missing", dir.text()));
    std::fs::write(&file, "secret\r\n").expect("a file");
    let echo = |words: &str| lock(server.port, words, "echo ran");
    run(echo("k").env("REDISCLI_AUTH", "secret\n")).assert_is(0, "ran\n");
    run(echo(&format!("--password-file {file} k")).env("REDISCLI_AUTH", "wrong")).assert_is(0, "ran\n");
    run(&mut echo(&format!("--password-file {missing} k"))).assert_failure(64, "cannot read a password");
    run(echo("k").env("HOLDFAST_REQUIREPASS_FILE", &file)).assert_is(0, "ran\n");
    run(echo("k").env("HOLDFAST_REQUIREPASS_FILE", &file).env("REDISCLI_AUTH", "wrong"))
        .assert_failure(77, "WRONGPASS");
    run(echo("k").env("HOLDFAST_REQUIREPASS_FILE", &missing)).assert_failure(77, "--password-file");
}

#[test]
fn tls_checks_the_certificates_of_both_sides() {
    let (certificates, strangers, port) = (Certificates::new(), Certificates::new(), free_port());
    certificates.issue("client");
    let server = Server::start(&certificates.args(port, "yes").iter().map(String::as_str).collect::<Vec<_>>());
    wait_for_listener(port);
    let own = format!("--cert {} --key {}", certificates.path("client.crt"), certificates.path("client.key"));
    let ca = format!("--cacert {}", certificates.path("ca.crt"));
    let echo =
        |host: &str, words: &str| lock(server.port, &format!("--url rediss://{host}:{port} {words} k"), "echo ran");
    run(&mut echo("localhost", &format!("{ca} {own}"))).assert_is(0, "ran\n");
    run(echo("localhost", &own).env("SSL_CERT_FILE", certificates.path("ca.crt"))).assert_is(0, "ran\n");
    run(&mut echo("127.0.0.1", &format!("{ca} {own}"))).assert_failure(69, "not valid for name");
    let other_ca = format!("--cacert {} {own}", strangers.path("ca.crt"));
    run(&mut echo("localhost", &other_ca)).assert_failure(69, "invalid peer certificate");
    run(&mut echo("localhost", &ca)).assert_failure(69, "--cert");
    let with_tls = format!("--url rediss://localhost:{} {ca}", server.port);
    let wrong_schemes = [
        (client(port, "status"), "TLS, write rediss://"),
        (lock(port, "k", "true"), "TLS, write rediss://"),
        (client(port, &format!("members {with_tls}")), "port has no TLS"),
        (lock(port, &format!("{with_tls} k"), "true"), "port has no TLS"),
    ];
    for (running, advice) in wrong_schemes.map(|(mut command, advice)| (Running::start(&mut command), advice)) {
        running.end().assert_failure(69, advice);
    }
    run(&mut echo("localhost", "--cacert missing.crt")).assert_failure(64, "missing.crt");
}

#[test]
fn url_can_name_a_database_or_a_unix_socket() {
    let dir = Scratch::new("shell-socket");
    let server = Server::start(&["--unixsocket", &format!("{}/socket", dir.text())]);
    let (_holder, _) = Running::holding(server.port, &format!("--url {}/3 k", url(server.port)), WAITS);
    let mut client = server.connect();
    assert_eq!([client.ask("EXISTS k"), client.ask("SELECT 3"), client.ask("EXISTS k")], [":0", "+OK", ":1"]);
    run(&mut lock(server.port, &format!("--url unix://{}/socket k", dir.text()), "echo ran")).assert_is(0, "ran\n");
}

#[test]
fn dead_and_hung_addresses_are_skipped() {
    let (server, hung) = (Server::start(&[]), TcpListener::bind("127.0.0.1:0").expect("a port"));
    let urls = [free_port(), hung.local_addr().expect("an address").port(), server.port].map(url).join(",");
    run(lock(server.port, "-n k", "echo ran").env("HOLDFAST_URL", urls)).assert_is(0, "ran\n");
}

#[test]
fn redirection_is_followed() {
    let (server, other) = (Server::start(&[]), TcpListener::bind("127.0.0.1:0").expect("a port"));
    let (port, moved) = (other.local_addr().expect("an address").port(), format!("-MOVED 7 :{}\r\n", server.port));
    let redirects = std::thread::spawn(move || {
        let (mut socket, _) = other.accept().expect("a client");
        for reply in ["-ERR unknown subcommand 'SETINFO'\r\n", moved.as_str()] {
            assert!(socket.read(&mut [0; 1024]).expect("a request") > 0);
            socket.write_all(reply.as_bytes()).expect("it reads");
        }
    });
    let (wrapper, _) = Running::holding(port, "k", WAITS);
    assert!(is_held(&server, "k"));
    wrapper.finish().assert_is(0, "");
    redirects.join().expect("it was asked");
}

#[test]
fn holder_and_waiter_survive_a_restart_of_the_server() {
    let dir = Scratch::new("shell-restart");
    let server = Server::start(&["--appendonly", "yes", "--dir", dir.text()]);
    let port = server.port;
    let (holder, _) = Running::holding(port, "k", WAITS);
    let waiter = Running::start(&mut lock(port, "k", "echo ran"));
    wait_for_waiters(&server, "k", 1);
    drop(server);
    let server = Server::start_at(port, &["--port", &port.to_string(), "--appendonly", "yes", "--dir", dir.text()]);
    wait_for_waiters(&server, "k", 1);
    holder.finish().assert_is(0, "");
    waiter.end().assert_is(0, "ran\n");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn renewals_find_the_new_leader_if_the_old_one_hangs() {
    let cluster = Cluster::start("shell-cluster", Vec::new());
    let leader = cluster.leader();
    let ports = [0, 1, 2].map(|offset| cluster.ports[(leader + offset) % 3].0);
    let words = format!("--ttl 9 --kill-after 0 --url {} k", ports.map(url).join(" --url "));
    let (wrapper, _) = Running::holding(ports[0], &words, WAITS);
    suspend(cluster.pid(leader));
    wait_for("no renewal reaches the new leader", || {
        let mut node = Connection::to(ports[1]);
        node.ask_within("INFO commandstats", SOON).is_some_and(|info| info.contains("cmdstat_lock:"))
    });
    wrapper.finish().assert_is(0, "");
}
