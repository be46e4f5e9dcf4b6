//! REPLICAOF. A mock source checks the protocol. The other tests follow a redis-server, if one is installed.

use crate::certificates::Certificates;
use crate::cluster::{Cluster, SOON, ask};
use crate::harness::{Connection, Scratch, Server, free_port, info, wait_for};
use crate::redis_files::{Redis, fill};
use std::io::Write;
use std::net::TcpListener;

const READONLY: &str = "-READONLY You can't write against a read only replica.";
/// An image with the key `k`, which expires at the Unix time 1,060 s.
const IMAGE: &[u8] = b"REDIS0009\xfe\x00\xfc\xa0\x2c\x10\0\0\0\0\0\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0";

fn start_redis(dir: &Scratch, args: &[&str]) -> Option<Redis> {
    let redis = Redis::start(dir.path(), &[&["--repl-diskless-sync-delay", "0"], args].concat());
    if redis.is_none() {
        // Not with a macro, because the test harness shows its output only if the test fails.
        let _ = writeln!(std::io::stderr(), "1 test could not run: redis-server is not installed");
    }
    redis
}

fn follow(client: &mut Connection, port: u16) {
    assert_eq!(client.ask(&format!("REPLICAOF 127.0.0.1 {port}")), "+OK");
}

fn wait_for_offset(source: &mut Connection, client: &mut Connection) {
    wait_for("the offsets differ", || {
        info(client, "master_link_status") == "up"
            && info(client, "slave_repl_offset") == info(source, "master_repl_offset")
    });
    wait_for("the status has no lag", || client.ask("INFO nodes").contains(",state=following,lag_ms="));
}

fn wait_for_error(client: &mut Connection, text: &str) {
    wait_for(text, || client.ask("INFO replication").contains(text));
}

/// A digest of the keys and values in the databases that `fill` uses, and of which keys have a deadline.
fn contents(client: &mut Connection) -> String {
    const SCRIPT: &str = "local readers = {string = {'get'}, list = {'lrange', 0, -1}, set = {'smembers'}, \
                                           hash = {'hgetall'}, zset = {'zrange', 0, -1, 'withscores'}} \
        local lines = {} \
        for _, db in ipairs{9, 0} do redis.call('select', db) for _, key in ipairs(redis.call('keys', '*')) do \
            local kind = redis.call('type', key).ok \
            local value = redis.call(readers[kind][1], key, unpack(readers[kind], 2)) \
            if kind == 'set' or kind == 'hash' then table.sort(value) end \
            lines[#lines + 1] = cjson.encode{db, key, value, redis.call('pttl', key) > 0} \
        end end \
        table.sort(lines) \
        return redis.sha1hex(table.concat(lines))";
    let digest = client.ask(&format!("EVAL \"{SCRIPT}\" 0"));
    assert!(digest.starts_with('"'), "{digest}");
    digest
}

/// Accepts a connection of the link, and answers its requests up to PSYNC, which it returns. Its time is 1,000 s.
fn accept_link(listener: &TcpListener) -> (Connection, String) {
    let (socket, _) = listener.accept().expect("the server connects");
    let mut link = Connection::through(Box::new(socket.try_clone().expect("a descriptor")), socket);
    loop {
        // The connection that only reads the clock sends nothing more, or closes.
        let Some(request) = link.reply_within(std::time::Duration::from_secs(5)) else { return accept_link(listener) };
        assert!(!request.contains("cluster-secret"), "{request}");
        match request {
            _ if request.contains("PSYNC") => return (link, request),
            _ if request.contains("TIME") => link.send_raw(b"*2\r\n$4\r\n1000\r\n$1\r\n0\r\n"),
            _ => link.send_raw(b"+OK\r\n"),
        }
    }
}

fn wait_for_ack(link: &mut Connection, offset: usize) {
    let expected = format!("[\"REPLCONF\", \"ACK\", \"{offset}\"]");
    wait_for(&expected, || link.reply() == expected);
}

#[test]
fn link_resumes_before_a_cut_transaction_and_uses_the_clock_of_the_source() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let server = Server::start(&["--masterauth", "cluster-secret"]);
    let mut client = server.connect();
    follow(&mut client, listener.local_addr().expect("an address").port());
    let (mut link, psync) = accept_link(&listener);
    assert_eq!(psync, r#"["PSYNC", "?", "-1"]"#);
    link.send_raw(&[format!("\n+FULLRESYNC first 500\r\n\n${}\r\n", IMAGE.len()).as_bytes(), &IMAGE[..20]].concat());
    assert!(client.ask("REPLICAOF NO ONE").starts_with("-ERR The full sync is not complete"));
    let select = b"*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n";
    link.send_raw(&[&IMAGE[20..], select].concat());
    link.send("MULTI");
    link.send("INCR n");
    let offset = 500 + select.len();
    wait_for_ack(&mut link, offset);
    let ttl_s: i64 = client.ask("TTL k")[1..].parse().expect("a number");
    assert!((1..=60).contains(&ttl_s), "{ttl_s}");
    drop(link);

    let (mut link, psync) = accept_link(&listener);
    assert_eq!(psync, format!(r#"["PSYNC", "first", "{}"]"#, offset + 1));
    assert_eq!([client.ask("SELECT 3"), client.ask("EXISTS n")], ["+OK", ":0"]);
    link.send_raw(b"+CONTINUE second\r\n");
    ["MULTI", "INCR n", "EXEC"].iter().for_each(|command| link.send(command));
    wait_for_ack(&mut link, offset + 50);
    assert_eq!([client.ask("GET n"), info(&mut client, "master_replid")], ["\"1\"", "second"]);

    link.send("JSON.SET doc $ secret");
    wait_for_error(&mut client, "source_state:stopped");
    assert!(info(&mut client, "source_error").starts_with("key 'doc' has the type of the module JSON"));
    assert!(client.ask("REPLICAOF NO ONE").starts_with("-ERR This server lacks changes of the source"));
    assert_eq!([client.ask("REPLICAOF NO ONE FORCE"), client.ask("INCR n")], ["+OK", ":2"]);
}

#[test]
fn server_with_a_log_acknowledges_for_waitaof() {
    for fsync in ["always", "no"] {
        let (dir, listener) = (Scratch::new("following-fack"), TcpListener::bind("127.0.0.1:0").expect("a port"));
        let server = Server::start(&["--appendonly", "yes", "--appendfsync", fsync, "--dir", dir.text()]);
        follow(&mut server.connect(), listener.local_addr().expect("an address").port());
        let (mut link, _) = accept_link(&listener);
        link.send_raw(&[format!("+FULLRESYNC first 500\r\n${}\r\n", IMAGE.len()).as_bytes(), IMAGE].concat());
        ["SELECT 0", "INCR n"].iter().for_each(|command| link.send(command));
        wait_for("no FACK", || link.reply() == r#"["REPLCONF", "ACK", "544", "FACK", "544"]"#);
    }
}

#[test]
fn image_and_stream_give_the_same_data_as_on_redis() {
    for diskless in ["yes", "no"] {
        let dir = Scratch::new(&format!("following-diskless-{diskless}"));
        let Some(redis) = start_redis(&dir, &["--repl-diskless-sync", diskless]) else { return };
        let server = Server::start(&[]);
        let (mut source, mut client) = (Connection::to(redis.port), server.connect());
        fill(&redis);
        assert_eq!(source.ask("DEBUG POPULATE 5000"), "+OK");
        follow(&mut client, redis.port);
        wait_for_offset(&mut source, &mut client);
        assert_eq!(contents(&mut client), contents(&mut source));
        assert_eq!(source.ask("FLUSHALL"), "+OK");
        fill(&redis);
        assert_eq!([source.ask("SET last 1"), source.ask("WAIT 1 0")], ["+OK", ":1"]);
        assert_eq!(contents(&mut client), contents(&mut source));
    }
}

#[test]
fn restart_resumes_and_a_lost_backlog_causes_a_full_sync() {
    let (redis_dir, dir) = (Scratch::new("following-backlog"), Scratch::new("following-restart"));
    let Some(redis) = start_redis(&redis_dir, &["--repl-backlog-size", "16384"]) else { return };
    let start = || Server::start(&["--appendonly", "yes", "--dir", dir.text()]);
    let (mut source, server) = (Connection::to(redis.port), start());
    follow(&mut server.connect(), redis.port);
    assert_eq!([source.ask("SET gone 1"), source.ask("INCR n")], ["+OK", ":1"]);
    wait_for_offset(&mut source, &mut server.connect());
    drop(server);

    assert_eq!(source.ask("INCR n"), ":2");
    let server = start();
    let mut client = server.connect();
    assert_eq!(client.ask("LOCK l a PX 100"), READONLY);
    wait_for_offset(&mut source, &mut client);
    assert_eq!([client.ask("GET n"), info(&mut source, "sync_full")], ["\"2\"", "1"]);
    drop(server);

    wait_for("the replica stays", || info(&mut source, "connected_slaves") == "0");
    assert_eq!(source.ask("DEL gone"), ":1");
    (0..20).for_each(|_| assert_eq!(source.ask(&format!("SET large {}", "x".repeat(20_000))), "+OK"));
    let server = start();
    let mut client = server.connect();
    wait_for_offset(&mut source, &mut client);
    assert_eq!([client.ask("EXISTS gone"), client.ask("DBSIZE"), info(&mut source, "sync_full")], [":0", ":2", "2"]);
    assert_eq!(client.ask("REPLICAOF NO ONE"), "+OK");
    drop(server);
    assert_eq!(start().connect().ask("INCR n"), ":3");
}

#[test]
fn link_logs_in_over_tls_and_the_log_has_no_password() {
    let (dir, certificates, tls_port) = (Scratch::new("following-tls"), Certificates::new(), free_port());
    let tls = certificates.args(tls_port, "yes");
    let tls: Vec<&str> = tls.iter().map(String::as_str).collect();
    let Some(redis) = start_redis(&dir, &tls) else { return };
    let mut source = Connection::to(redis.port);
    for request in ["ACL SETUSER mover on >right-word +psync +replconf +time", "SET k v", "CONFIG SET requirepass x"] {
        assert_eq!(source.ask(request), "+OK");
    }
    let log = dir.path().join("holdfast.log");
    let options = ["--logfile", log.to_str().expect("a plain name"), "--loglevel", "debug", "--source-tls", "yes"];
    let server = Server::start(&[&tls[2..], &options].concat());
    let mut client = server.connect();
    follow(&mut client, tls_port);
    // The certificate has only the name localhost.
    wait_for_error(&mut client, "not valid for name");
    assert_eq!(client.ask(&format!("REPLICAOF localhost {tls_port}")), "+OK");
    wait_for_error(&mut client, "the source needs a password");
    assert_eq!(client.ask("CONFIG SET source-tls any-name source-user mover source-password wrong-word"), "+OK");
    follow(&mut client, tls_port);
    wait_for_error(&mut client, "WRONGPASS");
    assert_eq!(client.ask("CONFIG SET source-password right-word"), "+OK");
    wait_for_offset(&mut source, &mut client);
    assert_eq!(client.ask("GET k"), "\"v\"");
    let log = std::fs::read_to_string(log).expect("a log");
    assert!(log.contains("WRONGPASS") && !log.contains("-word"), "{log}");
}

#[test]
fn next_leader_continues_where_the_committed_data_end() {
    let dir = Scratch::new("following-source");
    let Some(redis) = start_redis(&dir, &[]) else { return };
    let mut source = Connection::to(redis.port);
    assert_eq!([source.ask("SET lock a PX 600000"), source.ask("CONFIG SET requirepass pw")], ["+OK", "+OK"]);
    let mut cluster = Cluster::start("following-cluster", ["--source-password", "pw"].map(String::from).into());
    let first = cluster.leader();
    let mut client = Connection::to(cluster.ports[(first + 1) % 3].0);
    wait_for("the cluster does not follow", || {
        let request = format!("REPLICAOF 127.0.0.1 {}", redis.port);
        ask(&mut Connection::to(cluster.ports[first].0), &request).is_some_and(|reply| reply.starts_with("+OK"))
    });
    assert_eq!(source.ask("INCR n"), ":1");
    wait_for_offset(&mut source, &mut client);

    cluster.kill(first);
    assert_eq!(source.ask("INCR n"), ":2");
    assert_eq!(source.ask_within("WAIT 1 0", SOON).as_deref(), Some(":1"));
    assert_eq!(info(&mut source, "sync_full"), "1");
    let port = cluster.ports[(first + 1) % 3].0;
    wait_for("no node serves", || ask(&mut Connection::to(port), "GET n").as_deref() == Some("\"2\""));
    let mut client = Connection::to(port);
    assert_eq!([client.ask("INCR n"), client.ask("REPLICAOF NO ONE")], [READONLY, "+OK"]);
    assert_eq!([client.ask("INCR n"), client.ask("SET lock b NX PX 100")], [":3", "nil"]);
}

#[test]
fn one_shard_of_several_is_not_followed() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let server = Server::start(&[]);
    let mut client = server.connect();
    follow(&mut client, listener.local_addr().expect("an address").port());
    let (socket, _) = listener.accept().expect("the server connects");
    let mut link = Connection::through(Box::new(socket.try_clone().expect("a descriptor")), socket);
    assert_eq!(link.reply(), r#"["TIME"]"#);
    link.send_raw(b"*2\r\n$4\r\n1000\r\n$1\r\n0\r\n");
    assert_eq!(link.reply(), r#"["CLUSTER", "INFO"]"#);
    let text = "cluster_state:ok\r\ncluster_size:3\r\n";
    link.send_raw(format!("${}\r\n{text}\r\n", text.len()).as_bytes());
    wait_for_error(&mut client, "source_state:stopped");
    assert!(info(&mut client, "source_error").starts_with("the source is one of 3 shards"));
    assert!(client.ask("REPLICAOF NO ONE").starts_with("-ERR This server lacks changes of the source"));
}

#[test]
fn old_data_stay_until_the_image_of_a_new_full_sync_begins() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let server = Server::start(&[]);
    let mut client = server.connect();
    follow(&mut client, listener.local_addr().expect("an address").port());
    let (mut link, _) = accept_link(&listener);
    link.send_raw(&[format!("+FULLRESYNC first 500\r\n${}\r\n", IMAGE.len()).as_bytes(), IMAGE].concat());
    wait_for_ack(&mut link, 500);
    drop(link);

    let (mut link, _) = accept_link(&listener);
    link.send_raw(b"+FULLRESYNC second 900\r\n");
    wait_for_error(&mut client, "source_state:loading");
    assert!(client.ask("REPLICAOF NO ONE").starts_with("-ERR This server lacks changes of the source"));
    drop(link);
    assert_eq!([client.ask("REPLICAOF NO ONE FORCE"), client.ask("DBSIZE")], ["+OK", ":1"]);
}
