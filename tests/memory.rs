//! `maxmemory` and `maxmemory-clients`, with the allocator of a real server.

use crate::adversary::wait_until_busy;
use crate::harness::{Connection, Scratch, Server, wait_for};
use std::time::Duration;

#[test]
fn small_maxmemory_counts_keys_and_clients_only() {
    let dir = Scratch::new("maxmemory");
    let server = Server::start(&["--maxmemory", "8mb", "--appendonly", "yes", "--dir", dir.text()]);
    let mut client = server.connect();
    assert_eq!(client.ask("SET lock A NX PX 30000"), "+OK");
    for _ in 0..3 {
        let value = "x".repeat(100_000);
        let kept = (0..100).take_while(|key| client.ask(&format!("SET k{key} {value}")) == "+OK").count();
        assert!((40..80).contains(&kept), "{kept} values of 100 kB in 8 MB");
        // Freed memory is available at once.
        let keys: String = (0..kept).map(|key| format!(" k{key}")).collect();
        assert_eq!(client.ask(&format!("DEL{keys}")), format!(":{kept}"));
        assert_eq!(client.ask("SET other A PX 30000"), "+OK");
    }
}

/// Stores a list of 20 MB and `keys` short strings in database 0, and then sets a `maxmemory` below that.
fn overfill(client: &mut Connection, keys: usize) {
    assert_eq!(client.ask("CONFIG SET maxmemory 0"), "+OK");
    let push = format!("RPUSH backlog{}", format!(" {}", "x".repeat(1000)).repeat(50));
    for _ in 0..400 {
        assert!(client.ask(&push).starts_with(':'));
    }
    let pairs: String = (0..keys).map(|key| format!(" {key} A")).collect();
    assert_eq!(client.ask(&format!("MSET{pairs}")), "+OK");
    assert_eq!(client.ask("CONFIG SET maxmemory 16mb"), "+OK");
}

/// Sends the requests as a pipeline, and returns the last reply. The others must be no errors.
fn last_reply(client: &mut Connection, requests: &[&str]) -> String {
    client.send_raw(format!("{}\r\n", requests.join("\r\n")).as_bytes());
    for request in &requests[..requests.len() - 1] {
        assert!(!client.reply().starts_with('-'), "{request}");
    }
    client.reply()
}

/// Another thread frees large values. In a pipeline, the next write runs before that thread has finished.
#[test]
fn deletion_makes_room_for_the_next_write_at_once() {
    for (deletion, keys) in [("DEL backlog", 1), ("PEXPIRE backlog -1", 1), ("FLUSHDB", 1), ("FLUSHALL", 5000)] {
        for write in ["RPUSH jobs A", "EVAL \"return redis.call('RPUSH', 'jobs', 'A')\" 0"] {
            let server = Server::start(&[]);
            let mut client = server.connect();
            overfill(&mut client, keys);
            assert!(client.ask(write).starts_with("-OOM"));
            assert_eq!(last_reply(&mut client, &[deletion, write]), ":1", "{write} after {deletion}");
        }
    }
}

#[test]
fn deletion_makes_no_more_room_than_it_frees() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    assert_eq!(last_reply(&mut client, &["SELECT 1", "SET small A", "SELECT 0"]), "+OK");
    overfill(&mut client, 5000);
    assert!(last_reply(&mut client, &["SELECT 1", "FLUSHDB", "SET key A"]).starts_with("-OOM"));

    // This is how the tests of client libraries cause the error.
    assert!(last_reply(&mut client, &["FLUSHALL", "CONFIG SET maxmemory 1", "SET key A"]).starts_with("-OOM"));

    // The room is given only once.
    overfill(&mut client, 1);
    wait_for("the server does not become full again", || client.ask("SET key A").starts_with("-OOM"));
}

/// Such an entry has no allocation of its own, so its eviction returns no memory to the allocator.
#[test]
fn cache_of_tiny_entries_stays_near_maxmemory_and_keeps_its_keys_while_idle() {
    let server = Server::start(&["--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru"]);
    let mut client = server.connect();
    for batch in 0..4000 {
        let pairs: String = (0..100).map(|nth| format!(" {batch}:{nth} ok")).collect();
        assert_eq!(client.ask(&format!("MSET{pairs}")), "+OK");
    }
    let mut number = |request: &str, label: &str| -> u64 {
        let reply = client.ask(request);
        let digits = reply.split_once(label).expect("the field").1;
        digits.split(|it: char| !it.is_ascii_digit()).next().unwrap().parse().unwrap()
    };
    let used_bytes = number("INFO memory", "used_memory:");
    assert!(used_bytes < 10 << 20, "{used_bytes}");

    let keys = number("DBSIZE", ":");
    std::thread::sleep(Duration::from_millis(2500));
    let kept = number("DBSIZE", ":");
    assert!(kept > 40_000 && kept > keys - keys / 32, "{kept} of {keys}");
}

#[test]
fn scripts_and_transactions_cannot_exceed_maxmemory_without_end() {
    const TIMEOUT: Duration = Duration::from_secs(120);
    let start = || {
        let server = Server::start(&["--maxmemory", "16mb"]);
        assert_eq!(server.connect().ask("SETRANGE value 3999999 x"), ":4000000");
        (server.connect(), server)
    };
    let reply = start().0.ask_within("EVAL \"for key = 1, 200 do redis.call('COPY', 'value', key) end\" 0", TIMEOUT);
    assert!(reply.is_some_and(|reply| reply.starts_with("-OOM")));
    let (mut client, _server) = start();
    assert_eq!(client.ask("MULTI"), "+OK");
    for key in 1..=200 {
        assert_eq!(client.ask(&format!("COPY value {key}")), "+QUEUED");
    }
    let refused = client.ask_within("EXEC", TIMEOUT).expect("a reply").matches("-OOM").count();
    assert!((44..54).contains(&refused), "{refused}");
    assert_eq!(client.ask("CONFIG SET maxmemory 1mb"), "+OK");
    assert_eq!(client.ask("WATCH lock"), "+OK");
    for request in ["WATCH key", "RENAME 1 new", "SUBSCRIBE channel", &format!("BLPOP {} 1", "x".repeat(70_000))] {
        assert!(client.ask(request).starts_with("-OOM"));
    }
    for call in ["'COPY', 'value', 'new'", "'LOCK', 'other', 'a', 'EX', 9", "'SET', 'result', 1"] {
        assert!(client.ask(&format!("EVAL \"return redis.call({call})\" 0")).starts_with("-OOM"), "{call}");
        let after_change = format!("EVAL \"redis.call('EXPIRE', 1, 999) redis.call({call}) return 1\" 0");
        assert_eq!(client.ask(&after_change), ":1", "{call}");
    }
}

/// Each change adds a message about the key to a list, which the server sends when the script has ended.
#[test]
fn writes_that_add_no_data_cannot_exceed_maxmemory_without_end() {
    let server = Server::start(&["--maxmemory", "16mb"]);
    let mut client = server.connect();
    client.ask("HELLO 3");
    assert_eq!(client.ask("CLIENT TRACKING ON"), "+OK");
    let key = "k".repeat(1 << 20);
    client.send_raw(&redis::cmd("SET").arg(&key).arg(1).get_packed_command());
    assert_eq!(client.reply(), "+OK");
    let script = "redis.call('SET', 'lock', 1) \
                  redis.call('SETRANGE', 'a', 5e8, 'x') redis.call('SETRANGE', 'b', 6e7, 'x') \
                  local last \
                  for i = 1, 200 do redis.call('EXISTS', KEYS[1]) last = redis.pcall('EXPIRE', KEYS[1], 999) end \
                  redis.call('EXPIRE', 'lock', 999) return {last}";
    client.send_raw(&redis::cmd("EVAL").arg(script).arg(1).arg(&key).get_packed_command());
    assert!(client.reply_within(Duration::from_secs(120)).is_some_and(|reply| reply.starts_with("[-OOM")));
}

#[test]
fn exceptions_for_locks_cannot_exceed_maxmemory_without_end() {
    let server = Server::start(&[]);
    let [mut first, mut second, mut third] = [(); 3].map(|()| server.connect());
    let token = first.ask("LOCK lock a SESSION");
    for key in ["a", "b", "c"] {
        let reply = first.ask_within(&format!("SETRANGE {key} 400000000 x"), Duration::from_secs(120));
        assert_eq!(reply.as_deref(), Some(":400000001"));
    }
    assert_eq!(first.ask("CONFIG SET maxmemory 1mb"), "+OK");
    let mut others = [(); 7].map(|()| server.connect());
    others.iter_mut().for_each(|other| assert_eq!(other.ask("LOCK lock a SESSION"), token));
    assert!(third.ask("LOCK lock a SESSION").starts_with("-OOM"));
    assert_eq!(first.ask("LOCK lock a SESSION"), token);
    let add = "EVAL \"redis.call('EXPIRE', 'a', 999) redis.call('RPUSH', 'list', ('x'):rep(100000))\" 0";
    assert!((0..20).any(|_| first.ask(add).starts_with("-OOM")));
    third.send_raw(format!("LOCK lock {} SESSION BLOCK 0\r\n", "c".repeat(6000)).as_bytes());
    second.send_raw(b"LOCK lock b SESSION BLOCK 0\r\n");
    while !first.ask("INFO clients").contains("blocked_clients:2") {}
    assert_eq!(first.ask("UNLOCK lock a"), ":1");
    assert!(second.reply().starts_with(':'));
    assert_eq!(second.ask("UNLOCK lock b"), ":1");
    assert!(third.reply().starts_with("-OOM"));
}

#[test]
fn idle_connections_keep_no_large_buffers() {
    let server = Server::start(&["--maxmemory", "12mb"]);
    let request = redis::cmd("ECHO").arg("x".repeat(2_000_000)).get_packed_command();
    let mut clients = [(); 8].map(|()| server.connect());
    for client in &mut clients {
        client.send_raw(&[&b"CLIENT REPLY SKIP\r\n"[..], &request, b"*"].concat());
        std::thread::sleep(Duration::from_millis(100));
    }
    let mut other = server.connect();
    let is_accepted = |_| {
        std::thread::sleep(Duration::from_millis(100));
        other.ask("SET key value") == "+OK"
    };
    assert!((0..100).any(is_accepted));
}

#[test]
fn subscriber_keeps_its_output_buffer_until_it_is_idle() {
    let server = Server::start(&[]);
    let (mut publisher, mut subscriber) = (server.connect(), server.connect());
    subscriber.ask("SUBSCRIBE channel");
    assert_eq!(publisher.ask(&format!("PUBLISH channel {}", "x".repeat(1500))), ":1");
    subscriber.reply();
    let mut has_buffer = || !publisher.ask("CLIENT LIST TYPE pubsub").contains(" rbs=0 ");
    assert!(has_buffer());
    let is_freed = |_| {
        std::thread::sleep(Duration::from_millis(100));
        !has_buffer()
    };
    assert!((0..100).any(is_freed));
}

#[test]
fn strangers_with_an_incomplete_request_keep_no_large_buffers() {
    let server = Server::start(&["--maxmemory", "5mb", "--requirepass", "secret"]);
    let mut strangers = [(); 300].map(|()| server.connect());
    for stranger in &mut strangers {
        stranger.send_raw(&[b'a'; 16_000]);
        std::thread::sleep(Duration::from_millis(2));
        stranger.send_raw(b"\n*");
        stranger.reply();
    }
    let mut client = server.connect();
    assert_eq!(client.ask("AUTH secret"), "+OK");
    assert_eq!(client.ask("SET lock token NX PX 1000"), "+OK");
}

#[test]
fn query_buffers_of_all_strangers_have_one_limit() {
    let server = Server::start(&["--maxmemory", "45mb", "--requirepass", "secret"]);
    let request = redis::cmd("AUTH").arg(vec!["x".repeat(16_000); 9]).get_packed_command();
    let mut strangers = [(); 400].map(|()| server.connect());
    for stranger in &mut strangers {
        stranger.try_send_raw(&request[..request.len() - 1]);
    }
    let mut client = server.connect();
    assert_eq!(client.ask("AUTH secret"), "+OK");
    let mut wait_for_clients = |count: usize| {
        let are_closed = |_| {
            std::thread::sleep(Duration::from_millis(100));
            client.ask("CLIENT LIST").matches(" addr=").count() <= count
        };
        assert!((0..300).any(are_closed));
        assert_eq!(client.ask("SET lock token PX 1000"), "+OK");
    };
    wait_for_clients(1 + (16 << 20) / request.len());
    drop(strangers);
    wait_for_clients(1);
    let mut stranger = server.connect();
    stranger.send_raw(&request);
    assert_eq!(stranger.reply(), "-ERR syntax error", "closed connections no longer count");
}

#[test]
fn closing_connection_does_not_keep_the_arguments_of_its_last_request() {
    let server = Server::start(&[]);
    let (mut client, mut closing) = (server.connect(), server.connect());
    assert_eq!(client.ask("SETRANGE value 19999999 x"), ":20000000");
    let quit = redis::cmd("QUIT").arg(vec![""; 4_000_000]).get_packed_command();
    closing.send_raw(&[&b"GET value\r\n"[..], &quit].concat());
    let is_freed = |_| {
        std::thread::sleep(Duration::from_millis(100));
        client.ask("CLIENT LIST").contains("cmd=quit")
            && client.ask("CONFIG SET maxmemory 80mb") == "+OK"
            && client.ask("SET lock token") == "+OK"
    };
    assert!((0..300).any(is_freed));
}

#[test]
fn memory_of_clients_is_limited_during_a_slow_script() {
    let server = Server::start(&["--maxmemory-clients", "1mb", "--busy-reply-threshold", "10"]);
    let [mut client, mut other] = [(); 2].map(|()| server.connect());
    client.send("EVAL 'while true do end' 0");
    wait_until_busy(&mut other);
    let accepted = (0..200).take_while(|_| other.ask(&format!("WATCH {}", "x".repeat(4000))) == "+OK").count();
    assert!((100..150).contains(&accepted), "{accepted}");
    other.try_send_raw(&[&b"*1\r\n$9000000\r\n"[..], &vec![b'x'; 2_000_000]].concat());
    assert!(other.is_closed_within(Duration::from_secs(10)));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn measured_unread_replies_take_limited_memory() {
    let server = Server::start(&["--io-threads", "1"]);
    let [mut setter, mut reader] = [(); 2].map(|()| server.connect());
    assert_eq!(setter.ask("SETRANGE k 999999 x"), ":1000000");
    reader.send_raw(&b"GET k\r\n".repeat(500));

    let mut replies = || {
        let statistics = setter.ask("INFO commandstats");
        let calls = statistics.split_once("cmdstat_get:calls=").and_then(|(_, rest)| rest.split(',').next());
        calls.map_or(0, |calls| calls.parse().expect("a number"))
    };
    wait_for("the replies do not reach the limit", || replies() >= 64);
    // One thread serves both connections, so each of these requests gives the reader a further turn.
    let most = (0..500).map(|_| replies()).max();
    assert!(most < Some(200), "{most:?} replies of a megabyte are unread");

    let resident = server.resident_bytes();
    assert!(resident < 300_000_000, "the server uses {resident} bytes");
}

/// Each reply contains the arguments of the running function.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn measured_replies_during_a_slow_script_wait_until_the_client_reads() {
    let server = Server::start(&["--busy-reply-threshold", "10"]);
    let [mut client, mut other, mut greedy] = [(); 3].map(|()| server.connect());
    let library = "#!lua name=l\nredis.register_function('f', function() while true do end end)";
    client.send_raw(&redis::cmd("FUNCTION").arg("LOAD").arg(library).get_packed_command());
    client.reply();
    client.send_raw(&redis::cmd("FCALL").arg("f").arg(0).arg("x".repeat(1 << 20)).get_packed_command());
    wait_until_busy(&mut other);
    greedy.send_raw("FUNCTION STATS\r\n".repeat(600).as_bytes());
    greedy.reply();
    assert!(server.resident_bytes() < 400 << 20);
}

#[test]
fn long_transaction_renews_locks_above_maxmemory() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for request in ["SET lock a PX 600000", "CONFIG SET maxmemory 1", "MULTI"] {
        assert_eq!(client.ask(request), "+OK");
    }
    (0..100).for_each(|_| assert_eq!(client.ask("SET lock a IFEQ a PX 600000"), "+QUEUED"));
    assert!(client.ask("EXEC").starts_with("[+OK"));
    assert_eq!(client.ask("MULTI"), "+OK");
    let request = format!("DEL {}", "x".repeat(1 << 20));
    (0..10).for_each(|_| assert_eq!(client.ask(&request), "+QUEUED"));
}
