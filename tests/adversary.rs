//! Hostile, slow and interrupted clients must not affect others.

use crate::harness::{Connection, Scratch, Server, info, process_status, send_signal, suspend, wait_for};
use nix::sys::signal::Signal;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::time::{Duration, Instant};

/// A script that runs for `ms` milliseconds and then executes `then`.
fn slow_script(ms: u32, then: &str) -> String {
    format!(
        "EVAL \"local function now() local t = redis.call('time') return t[1] * 1000 + t[2] / 1000 end; \
         local till = now() + {ms}; while now() < till do end; {then}\" 0"
    )
}

pub(crate) fn wait_until_busy(connection: &mut Connection) {
    wait_for("the script is not noticed", || connection.ask("PING").starts_with("-BUSY"));
}

#[test]
fn crash_that_a_test_does_not_notice_fails_it() {
    let server = Server::start(&["--enable-debug-command", "yes"]);
    let mut client = server.connect();
    client.send("DEBUG PANIC");
    assert!(client.is_closed_within(Duration::from_secs(30)));

    let failure = std::panic::catch_unwind(|| drop(server)).expect_err("the harness notices the crash");
    assert!(failure.downcast_ref::<String>().is_some_and(|text| text.starts_with("the server has crashed")));
}

#[test]
fn panic_in_a_thread_aborts_the_process() {
    let mut server = Server::start(&["--enable-debug-command", "yes", "--io-threads", "2"]);
    let mut other = server.connect();
    assert_eq!(other.ask("PING"), "+PONG");
    server.connect().send("DEBUG PANIC");
    let status = server.crash_within(Duration::from_secs(10)).expect("the server ends");
    assert_eq!(status.signal(), Some(nix::libc::SIGABRT));
    assert!(other.is_closed_within(Duration::from_secs(10)));
}

#[test]
fn burst_of_connections_does_not_exceed_maxclients() {
    let server = Server::start(&["--maxclients", "10"]);
    std::thread::sleep(Duration::from_millis(100));
    let mut connections: Vec<_> = (0..100).map(|_| server.connect()).collect();
    let served = connections.iter_mut().filter_map(|connection| {
        connection.send_raw(b"PING\r\n");
        connection.reply_within(Duration::from_secs(5)).filter(|reply| reply == "+PONG")
    });
    let served = served.count();
    // The connection with which the harness waited for the server may still be open.
    assert!((9..=10).contains(&served), "{served}");
    drop(connections);
    let deadline = Instant::now() + Duration::from_secs(10);
    let back = |mut connection: Connection| {
        connection.try_send_raw(b"PING\r\n")
            && connection.reply_within(Duration::from_secs(5)).is_some_and(|reply| reply == "+PONG")
    };
    while !back(server.connect()) {
        assert!(Instant::now() < deadline, "closed connections no longer count");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn many_connections_are_accepted_between_slow_scripts() {
    let server = Server::start(&["--io-threads", "1"]);
    let mut slow = server.connect();
    (0..200).for_each(|_| slow.send(&slow_script(50, "return redis.call('incr', 'scripts')")));
    assert_eq!(slow.reply(), ":1");
    // So all connections arrive together, however slow this machine is.
    suspend(server.pid());
    let mut connections: Vec<_> = (0..500).map(|_| server.connect()).collect();
    connections.iter_mut().for_each(|connection| connection.send("INCRBY scripts 0"));
    send_signal(server.pid(), Signal::SIGCONT);
    let counts: Vec<u32> = connections.iter_mut().map(|it| it.reply()[1..].parse().expect("a number")).collect();
    assert!(counts[499] - counts[0] < 15, "from script {} to script {}", counts[0], counts[499]);
}

#[test]
fn measured_expiry_runs_longer_between_slow_scripts() {
    let server = Server::start(&["--io-threads", "1", "--latency-monitor-threshold", "10"]);
    let mut client = server.connect();
    client.send("EVAL \"for n = 1, 100000 do redis.call('set', n, 1, 'px', 1) end\" 0");
    (0..3).for_each(|_| client.send(&slow_script(200, "")));
    (0..4).for_each(|_| drop(client.reply_within(Duration::from_secs(60))));
    assert_ne!(client.ask("LATENCY HISTORY expire-cycle"), "[]");
}

#[test]
fn strangers_cannot_occupy_all_connections() {
    let server = Server::start(&["--maxclients", "10", "--requirepass", "secret"]);
    // The server may refuse a client that arrives together with many others, before it knows them.
    let log_in = || {
        let deadline = Instant::now() + Duration::from_secs(10);
        loop {
            assert!(Instant::now() < deadline, "strangers occupy all connections");
            let mut client = server.connect();
            if client.try_send_raw(b"AUTH secret\r\n")
                && client.reply_within(Duration::from_secs(5)).as_deref() == Some("+OK")
            {
                return client;
            }
        }
    };
    let owner = log_in();
    let strangers: Vec<_> = (0..50).map(|_| server.connect()).collect();
    let mut clients: Vec<_> = (0..9).map(|_| log_in()).collect();
    assert!(server.connect().reply().contains("max number of clients reached"));
    clients.push(owner);
    clients.iter_mut().for_each(|client| assert_eq!(client.ask("PING"), "+PONG"));
    drop(strangers);
}

#[test]
fn holder_that_is_closed_for_a_new_connection_keeps_its_session_lock() {
    let server = Server::start(&["--maxclients", "2", "--requirepass", "secret"]);
    let (mut operator, mut holder) = (server.connect(), server.connect());
    assert_eq!(operator.ask("AUTH secret"), "+OK");
    assert!(holder.ask("PING").starts_with("-NOAUTH"));
    assert_eq!(operator.ask("ACL SETUSER default nopass"), "+OK");
    assert!(holder.ask("LOCK lock holder SESSION").starts_with(':'));
    assert_eq!(operator.ask("CONFIG SET requirepass other"), "+OK");
    let _stranger = server.connect();
    assert!(holder.is_closed_within(Duration::from_secs(10)));
    // The release would follow the close.
    std::thread::sleep(Duration::from_millis(200));
    assert_eq!(operator.ask("EXISTS lock"), ":1");
}

#[test]
fn client_that_reads_late_gets_all_replies() {
    const REPLIES: usize = 500;
    const SIZE: usize = 1_000_000;
    let server = Server::start(&[]);
    let mut setter = server.connect();
    assert_eq!(setter.ask(&format!("SET k {}", "x".repeat(SIZE))), "+OK");
    let mut stream = TcpStream::connect(("127.0.0.1", server.port)).expect("accepted");
    stream.write_all(&b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n".repeat(REPLIES)).expect("taken");
    stream.peek(&mut [0]).expect("the first reply");
    assert_eq!(setter.ask("PING"), "+PONG");
    let mut left = REPLIES * (SIZE + "$1000000\r\n\r\n".len());
    let mut buf = vec![0; 1 << 20];
    stream.set_read_timeout(Some(Duration::from_secs(10))).expect("an option");
    while left > 0 {
        let count = stream.read(&mut buf).expect("more replies in time");
        assert!(count > 0, "closed with {left} bytes to come");
        left -= count;
    }
    stream.write_all(b"PING\r\n").expect("taken");
    stream.read_exact(&mut buf[..7]).expect("answered");
    assert_eq!(&buf[..7], b"+PONG\r\n");
}

#[test]
fn client_that_disconnects_during_a_slow_script_gets_no_element() {
    for threads in ["1", "3"] {
        let server = Server::start(&["--busy-reply-threshold", "50", "--io-threads", threads]);
        let (mut runner, mut other, mut waiter) = (server.connect(), server.connect(), server.connect());
        waiter.send("BLPOP l 0");
        wait_for("the client does not block", || info(&mut other, "blocked_clients") == "1");
        let mut watcher = server.connect();
        assert_eq!(watcher.ask("WATCH l"), "+OK");
        runner.send(&slow_script(1500, "return redis.call('rpush', 'l', 'x')"));
        wait_until_busy(&mut other);
        drop((waiter, watcher));
        assert_eq!(runner.reply(), ":1");
        assert_eq!(other.ask("LRANGE l 0 -1"), r#"["x"]"#);
        assert!(other.ask("CLIENT LIST").matches("id=").count() == 2, "{threads} threads");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn repeated_slow_scripts_leave_no_threads() {
    let server = Server::start(&["--busy-reply-threshold", "20", "--io-threads", "2"]);
    let threads = || std::fs::read_dir(format!("/proc/{}/task", server.pid())).expect("it runs").count();
    let mut other = server.connect();
    for _ in 0..30 {
        let mut runner = server.connect();
        runner.send(r#"EVAL "while true do end" 0"#);
        wait_until_busy(&mut other);
        assert_eq!(server.connect().ask("GET k").split(' ').next(), Some("-BUSY"));
        assert_eq!(other.ask("SCRIPT KILL"), "+OK");
        assert!(runner.reply().starts_with("-ERR Script killed by user"));
        assert_eq!(runner.ask("PING"), "+PONG");
    }
    assert!(threads() < 20, "{} threads", threads());
}

/// Each of these calls would take hours in Lua's own functions, which never ask whether the script was killed.
const LONG_CALLS: [&str; 5] = [
    "string.find(('x'):rep(1e6), '.-b')",
    "string.gsub(('x'):rep(1000), ('x*'):rep(30) .. 'b', '')",
    "table.insert({}, -2^31, 1)",
    "(function() local t, r = {}, {} for i = 1, 1e5 do t[i] = 1 end for i = 1, 1e5 do t[i] = nil end \
     for i = 1, 1e6 do r[i] = t end return cjson.encode(r) end)()",
    "(function() local s = ('x'):rep(1e7) while true do local t = s .. 'y' end end)()",
];

#[test]
fn script_can_be_killed_during_a_long_library_function() {
    let server = Server::start(&["--busy-reply-threshold", "50"]);
    let (mut runner, mut other) = (server.connect(), server.connect());
    for call in LONG_CALLS {
        runner.send(&format!("EVAL \"{call}\" 0"));
        wait_until_busy(&mut other);
        assert_eq!(other.ask("SCRIPT KILL"), "+OK", "{call}");
        assert!(runner.reply().starts_with("-ERR Script killed by user"), "{call}");

        let library = format!("#!lua name=l\\nredis.register_function('f', function() {call} end)");
        assert_eq!(runner.ask(&format!("FUNCTION LOAD REPLACE \"{library}\"")), "\"l\"");
        runner.send("FCALL f 0");
        wait_until_busy(&mut other);
        assert_eq!(other.ask("FUNCTION KILL"), "+OK", "{call}");
        assert!(runner.reply().starts_with("-ERR Script killed by user"), "{call}");

        for (request, reply) in [("MULTI", "+OK"), ("INCR k", "+QUEUED")] {
            assert_eq!(runner.ask(request), reply);
        }
        assert_eq!(runner.ask(&format!("EVAL \"{call}\" 0")), "+QUEUED");
        runner.send("EXEC");
        wait_until_busy(&mut other);
        assert_eq!(other.ask("SCRIPT KILL"), "+OK", "{call}");
        assert!(runner.reply().contains("-ERR Script killed by user"), "{call}");
    }
    assert_eq!(other.ask("GET k"), format!("\"{}\"", LONG_CALLS.len()));
}

#[test]
fn server_can_be_stopped_during_a_long_library_function_after_a_write() {
    for call in LONG_CALLS {
        let mut server = Server::start(&["--busy-reply-threshold", "50"]);
        let [mut runner, mut other] = [(); 2].map(|()| server.connect());
        runner.send(&format!("EVAL \"redis.call('set', 'k', 1); {call}\" 0"));
        wait_until_busy(&mut other);
        assert!(other.ask("SCRIPT KILL").starts_with("-UNKILLABLE"), "{call}");
        other.send("SHUTDOWN NOSAVE");
        assert!(server.end_within(Duration::from_secs(10)).is_some(), "{call}");
    }
}

/// The event loop sends all replies of a round together. A slow script ends on another thread than it started.
#[test]
fn reply_of_a_slow_script_is_sent_after_many_other_replies() {
    let dir = Scratch::new("slow-script-in-a-crowd");
    let log = ["--appendonly", "yes", "--dir", dir.text()];
    for log in [&log[..], &[]] {
        let server = Server::start(&[&["--busy-reply-threshold", "20"], log].concat());
        let mut crowd: Vec<_> = (0..30).map(|_| server.connect()).collect();
        let mut runner = server.connect();
        for round in 0..5 {
            for _ in 0..3 {
                crowd.iter_mut().for_each(|connection| connection.send("INCR n"));
                crowd.iter_mut().for_each(|connection| assert!(connection.reply().starts_with(':')));
            }
            runner.send(&slow_script(60, "return redis.call('rpush', 'l', 'x')"));
            assert_eq!(runner.reply_within(Duration::from_secs(10)), Some(format!(":{}", round + 1)));
        }
    }
}

#[test]
fn clients_get_busy_errors_during_both_slow_scripts_of_a_transaction() {
    let server = Server::start(&["--busy-reply-threshold", "50"]);
    let (mut runner, mut other) = (server.connect(), server.connect());
    assert_eq!(runner.ask("MULTI"), "+OK");
    for _ in 0..2 {
        assert_eq!(runner.ask(r#"EVAL "while true do end" 0"#), "+QUEUED");
    }
    runner.send("EXEC");
    wait_until_busy(&mut other);
    // Between the scripts SCRIPT KILL fails, and it may reach the same script twice. So it is sent until EXEC replies.
    let deadline = Instant::now() + Duration::from_secs(5);
    let replies = loop {
        assert!(Instant::now() < deadline, "the second script is not noticed");
        other.ask("SCRIPT KILL");
        if let Some(replies) = runner.reply_within(Duration::from_millis(20)) {
            break replies;
        }
    };
    assert_eq!(replies.matches("Script killed by user").count(), 2, "{replies}");
}

/// `timeout` closes only clients that could send a request and do not.
#[test]
fn timeout_spares_waiting_and_slow_clients() {
    const SIZE: usize = 20_000_000;
    const STEPS: usize = 40;
    let server = Server::start(&["--timeout", "3"]);
    let mut setter = server.connect();
    setter.send_raw(format!("*3\r\n$3\r\nSET\r\n$3\r\nbig\r\n${SIZE}\r\n{}\r\n", "x".repeat(SIZE)).as_bytes());
    assert_eq!(setter.reply(), "+OK");
    let (mut waiter, mut held, mut sender) = (server.connect(), server.connect(), server.connect());
    waiter.send("BLPOP l 0");
    let mut holder = server.connect();
    let token = holder.ask("LOCK lock holder SESSION");
    assert_eq!(server.connect().ask("CLIENT PAUSE 3600 WRITE"), "+OK");
    held.send("SET k v");
    sender.send_raw(format!("*3\r\n$3\r\nSET\r\n$1\r\nj\r\n${STEPS}\r\n").as_bytes());
    let mut reader = TcpStream::connect(("127.0.0.1", server.port)).expect("accepted");
    reader.write_all(b"GET big\r\n").expect("taken");
    for _ in 0..STEPS {
        std::thread::sleep(Duration::from_millis(100));
        sender.send_raw(b"x");
        reader.read_exact(&mut vec![0; SIZE / STEPS]).expect("more of the reply");
    }
    sender.send_raw(b"\r\n");
    assert_eq!((sender.reply(), held.reply()), ("+OK".to_owned(), "+OK".to_owned()));
    assert_eq!(server.connect().ask("RPUSH l x"), ":1");
    assert_eq!(waiter.reply(), r#"["l", "x"]"#);
    // The server checks connections once a second.
    std::thread::sleep(Duration::from_millis(1200));
    assert_eq!(waiter.ask("PING"), "+PONG");
    assert_eq!(holder.ask("LOCK lock holder SESSION"), token);
}

/// A client whose connection closes loses its locks of `LOCK .. SESSION`.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn timeout_spares_clients_that_sent_requests_to_a_stopped_server() {
    let server = Server::start(&["--timeout", "1"]);
    let mut clients: Vec<_> = (0..300).map(|_| server.connect()).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.ask("PING"), "+PONG"));
    suspend(server.pid());
    clients.iter_mut().for_each(|client| client.send("PING"));
    std::thread::sleep(Duration::from_millis(2500));
    send_signal(server.pid(), Signal::SIGCONT);
    clients.iter_mut().for_each(|client| assert_eq!(client.reply(), "+PONG"));
}

#[test]
fn no_request_runs_after_quit_or_a_protocol_error() {
    let server = Server::start(&[]);
    let mut other = server.connect();
    for ending in ["QUIT\r\n", "*1\r\n$x\r\n"] {
        let mut connection = server.connect();
        connection.send_raw(format!("SET k 1\r\n{ending}SET k 2\r\n").as_bytes());
        assert_eq!(connection.reply(), "+OK");
        connection.reply();
        assert!(connection.is_closed_within(Duration::from_secs(10)));
        assert_eq!(other.ask("GET k"), "\"1\"");
    }
}

#[test]
fn half_closed_client_gets_pending_replies() {
    let dir = Scratch::new("half-closed");
    let log = ["--appendonly", "yes", "--dir", dir.text()];
    for args in [&[][..], &log] {
        let server = Server::start(args);
        assert_eq!(server.connect().ask("PING"), "+PONG", "the server has loaded its data");
        let mut stream = TcpStream::connect(("127.0.0.1", server.port)).expect("accepted");
        stream.write_all(&b"SET k v\r\n".repeat(1000)).expect("taken");
        stream.shutdown(Shutdown::Write).expect("half closed");
        let mut replies = Vec::new();
        stream.read_to_end(&mut replies).expect("answered");
        assert_eq!(replies, b"+OK\r\n".repeat(1000), "{args:?}");
    }
}

#[test]
fn empty_requests_and_deep_nesting_do_not_overflow_the_stack() {
    let server = Server::start(&["--lua-memory-limit", "32mb"]);
    let mut connection = server.connect();
    connection.send_raw(&b"*0\r\n*-1\r\n\r\n".repeat(200_000));
    assert_eq!(connection.ask("PING"), "+PONG");
    let deep = "[".repeat(100_000);
    assert!(connection.ask(&format!("EVAL \"return cjson.decode(ARGV[1])\" 0 {deep}")).starts_with("-ERR"));
    assert!(connection.ask(r#"EVAL "local function f() return f() + 1 end return f()" 0"#).starts_with("-ERR"));
    assert!(connection.ask(r#"EVAL "return string.rep(string.rep('x', 1e6), 1e6)" 0"#).starts_with("-ERR"));
    assert!(
        connection.ask(r#"EVAL "local t = {} for i = 1, 1e9 do t[i] = ('x'):rep(1e5) .. i end" 0"#).starts_with('-')
    );
    // The reply has 100,000 levels, which the client of this test cannot parse. So the test does not read it.
    connection.send(r#"EVAL "local t = {} for i = 1, 1e5 do t = {t} end return t" 0"#);
    assert_eq!(server.connect().ask("PING"), "+PONG");
}

/// A recursive function would overflow the stack and crash the server.
#[test]
fn deeply_nested_arguments_do_not_overflow_the_stack() {
    const LEVELS: usize = 1_000_000;
    let server = Server::start(&[]);
    let mut other = server.connect();
    assert_eq!(other.ask("MSET key v list v"), "+OK");
    let deep = |text: &str| text.repeat(LEVELS);
    let requests: &[&[&str]] = &[
        &["KEYS", &deep("[")],
        &["KEYS", &deep("*?")],
        &["SCAN", "0", "MATCH", &deep("\\[^")],
        &["PSUBSCRIBE", &deep("*[")],
        &["PUBLISH", "channel", "message"],
        &["CONFIG", "GET", &deep("[*")],
        &["CONFIG", "SET", "save", &deep("\"")],
        &["ACL", "SETUSER", "a", &format!("{}{}", deep("("), deep(")"))],
        &["ACL", "SETUSER", "a", &format!("+{}", deep("get|"))],
        &["ACL", "SETUSER", "a", &format!("({})", deep("~* "))],
        &["SORT", "key", "BY", &deep("*->")],
        &["RESTORE", "k", "0", &deep("\u{e}\u{1}")],
        &["COMMAND", "GETKEYS", "EVAL", "", &deep("9")],
        &["COMMAND", "DOCS", &deep("|")],
    ];
    for request in requests {
        let mut client = server.connect();
        let words = request.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect::<String>();
        client.send_raw(format!("*{}\r\n{words}", request.len()).as_bytes());
        let shown = request.iter().map(|word| &word[..word.len().min(20)]).collect::<Vec<_>>();
        assert!(client.reply_within(Duration::from_secs(60)).is_some(), "{shown:?} is not answered");
        assert_eq!(other.ask("PING"), "+PONG");
    }
    // The server may close the connection before all bytes are sent.
    server.connect().try_send_raw(deep("*1\r\n").as_bytes());
    assert_eq!(server.connect().ask("PING"), "+PONG");
}

#[test]
fn client_with_many_prefixes_does_not_block_others() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let prefixes: String = (0..150_000).map(|n| format!(" PREFIX {n}:")).collect();
    assert!(client.ask("HELLO 3").starts_with('{'));
    client.send(&format!("CLIENT TRACKING ON BCAST{prefixes}"));
    assert_eq!(client.reply_within(Duration::from_secs(60)).as_deref(), Some("+OK"));
    assert_eq!(server.connect().ask("PING"), "+PONG");
}

#[test]
fn measured_crafted_strings_do_not_slow_scripts_down() {
    const STRINGS: u32 = 1 << 15;
    // Long strings that differ at these four places only.
    let strings = |places: [usize; 4]| {
        (0..STRINGS).map(move |nth| {
            let mut text = vec![b'x'; 200];
            places.iter().enumerate().for_each(|(digit, place)| text[*place] = b'a' + (nth >> (4 * digit) & 15) as u8);
            text
        })
    };
    let server = Server::start(&[]);
    let mut client = server.client();
    let mut run_time = |places| {
        let source = "local seen, equal = {}, 0 for i, v in ipairs(ARGV) do seen[v] = i end for i, v in ipairs(ARGV) \
            do if seen[v:sub(1, 30) .. v:sub(31)] == i then equal = equal + 1 end end return equal";
        let start = Instant::now();
        let mut eval = redis::cmd("EVAL");
        let equal: u32 = eval.arg(source).arg(0).arg(strings(places).collect::<Vec<_>>()).query(&mut client).unwrap();
        assert_eq!(equal, STRINGS);
        start.elapsed()
    };
    // Of 200 characters, Lua hashes number 3, 10, 17 and so on, the server 1, 3, 5 and so on.
    let usual = run_time([3, 17, 31, 45]);
    let crafted = run_time([0, 2, 4, 6]);
    // If each string were compared with all others, it would take a hundred times as long.
    assert!(crafted < usual * 20, "{crafted:?}, usually {usual:?}");
}

/// Sends each command with many equal arguments. If each argument took time for all others, or for the whole value that
/// they name, a command could take minutes.
#[test]
fn measured_repeated_arguments_slow_no_command_down() {
    const CREATE_VALUES: &str = "if redis.call('exists', 'set', 'list', 'zset') < 3 then redis.call('del', 'set', \
        'list', 'zset') for i = 1, 4000 do redis.call('sadd', 'set', i) redis.call('rpush', 'list', i) end for i = 1, \
        100 do redis.call('zadd', 'zset', i, i) end end";
    let server = Server::start(&["--slowlog-log-slower-than", "3000000"]);
    let mut client = server.client();
    let names: Vec<String> = redis::cmd("COMMAND").arg("LIST").query(&mut client).unwrap();
    for name in &names {
        let mut check = |start: &[&str], repeated: Option<&str>| {
            redis::cmd("EVAL").arg(CREATE_VALUES).arg(0).exec(&mut client).unwrap();
            let mut connection = server.connect();
            let own_id = connection.ask("CLIENT ID").replace(':', "");
            let words: Vec<&str> = name.split('|').chain(start.iter().copied()).collect();
            let mut request = redis::cmd(words[0]);
            request.arg(&words[1..]).arg(vec![repeated.unwrap_or(&own_id); 10_000]);
            connection.send_raw(&request.get_packed_command());
            connection.socket.shutdown(Shutdown::Write).unwrap();
            assert!(connection.is_closed_within(Duration::from_secs(60)), "{words:?} {repeated:?} ..");
        };
        for key in ["set", "list", "zset"] {
            check(&[], Some(key));
            check(&["10000"], Some(key));
            check(&["new", "10000"], Some(key));
        }
        check(&["ID"], None);
    }
    let slow: Vec<(u64, u64, u64, Vec<String>, String, String)> =
        redis::cmd("SLOWLOG").arg("GET").query(&mut client).unwrap();
    let mut slow: Vec<_> = slow.iter().map(|(_, _, duration_us, words, ..)| (duration_us, &words[..4])).collect();
    // It takes linear time, but its reply has many megabytes. So only the limit of a minute applies.
    slow.retain(|(_, words)| words[..2] != ["command", "docs"]);
    // These visit each of their inputs, as in Redis. Without optimization that takes two seconds on an idle machine.
    slow.retain(|(_, words)| !words[0].starts_with("zunion") && !words[0].starts_with("zinter"));
    assert!(slow.is_empty(), "{slow:?}");
}

#[test]
fn slow_script_that_changes_a_lock_does_not_end_its_session() {
    let server = Server::start(&["--lock-session-timeout", "1"]);
    let [mut holder, mut waiter, mut other] = [(); 3].map(|()| server.connect());
    let token = holder.ask("LOCK lock holder SESSION");
    waiter.send("LOCK lock waiter PX 5000 BLOCK 0");
    assert_eq!(other.ask(&slow_script(1500, "redis.call('hset', 'lock', 'x', 1)")), "nil");
    assert_eq!(holder.ask("LOCK lock holder SESSION"), token);
    assert_eq!(waiter.reply_within(Duration::from_millis(100)), None);
}

#[test]
fn measured_script_that_frees_many_locks_and_publishes_takes_linear_time() {
    let server = Server::start(&[]);
    let [mut waiter, mut other] = [(); 2].map(|()| server.connect());
    waiter.ask("SUBSCRIBE redisson_lock__channel:{lock}");
    let request = "EVAL \"for i = 1, 20000 do redis.call('set', 'lock' .. i, 'owner') redis.call('del', 'lock' .. i) \
        redis.call('publish', 'channel', i) end\" 0";
    // If each PUBLISH took time for all free locks, it would be minutes.
    assert_eq!(other.ask_within(request, Duration::from_secs(20)).as_deref(), Some("nil"));
}

#[test]
fn lease_begins_with_its_command_in_a_slow_script() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let take = "redis.call('set', 'a', 1, 'px', 1000) redis.call('lock', 'b', 'me', 'px', 1000) \
        return redis.call('pttl', 'a') <= 1000";
    assert_eq!(client.ask(&slow_script(1100, take)), ":1");
    assert_eq!(client.ask("EXISTS a b"), ":2");
}

#[test]
fn nested_coroutines_at_the_memory_limit_do_not_end_the_server() {
    let source = "
        local list, texts, coroutines = nil, {}, {}
        for i = 1, 100 do texts[i] = false end
        local function add_tables() while true do list = {list} end end
        local function add_texts() for i = 1, 100 do texts[i] = i .. '' end end
        local function nest(depth)
            if depth == 190 then collectgarbage() collectgarbage('stop') pcall(add_tables) pcall(add_texts) end
            coroutine.resume(coroutines[depth + 1], depth + 1)
        end
        for i = 1, 210 do coroutines[i] = coroutine.create(nest) end
        nest(0)";
    let server = Server::start(&["--lua-memory-limit", "4mb"]);
    let _ = redis::cmd("EVAL").arg(source).arg(0).exec(&mut server.client());
    assert_eq!(server.connect().ask("PING"), "+PONG");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn measured_client_without_a_password_gets_little_output_during_a_slow_script() {
    let server = Server::start(&["--requirepass", "p", "--busy-reply-threshold", "10"]);
    let [mut client, mut other] = [(); 2].map(|()| server.connect());
    let mut stranger = Connection::with_small_buffer(server.port);
    assert_eq!([client.ask("AUTH p"), other.ask("AUTH p")], ["+OK"; 2]);
    client.send("EVAL 'while true do end' 0");
    wait_until_busy(&mut other);
    let before_kb = process_status(server.pid(), "VmHWM");
    // It reads nothing, so the replies first fill the buffers of the kernel.
    assert!((0..10_000).any(|_| !stranger.try_send_raw(&b"a\n".repeat(4000))));
    assert!(process_status(server.pid(), "VmHWM") < before_kb + 10_000);
}

#[test]
fn copies_of_a_client_name_cannot_fill_the_memory() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    assert!(client.ask(&format!("CLIENT SETNAME {}", "x".repeat(4097))).starts_with("-ERR Client names cannot be"));
    assert_eq!(client.ask(&format!("CLIENT SETNAME {}", "x".repeat(4096))), "+OK");
    let ids = client.ask("CLIENT ID").replace(':', " ").repeat(70_000);
    let reply = client.ask_within(&format!("CLIENT LIST ID{ids}"), Duration::from_secs(60));
    assert_eq!(reply.as_deref(), Some("-ERR The list of clients is too long"));
}

#[test]
fn client_without_a_password_can_send_little_during_a_pause() {
    let server = Server::start(&["--requirepass", "p"]);
    let [mut client, mut stranger] = [(); 2].map(|()| server.connect());
    assert_eq!([client.ask("AUTH p"), client.ask("CLIENT PAUSE 60000")], ["+OK"; 2]);
    stranger.try_send_raw(&b"AUTH x\r\n".repeat(100_000));
    assert!(stranger.is_closed_within(Duration::from_secs(5)));
}

#[test]
fn finished_request_leaves_no_empty_server_above_maxmemory() {
    let keys: String = (0..300_000).map(|key| format!(" {key}")).collect();
    let fill = "local t = {} for n = 1, 30 do t[n] = ('x'):rep(2^20) .. n end";
    let library = format!("#!lua name=l\\nredis.register_function('f', function() {fill} end)");
    let cases = [
        vec![format!("EVAL \"{fill}\" 0")],
        vec!["EVAL \"local s = ('x'):rep(2^25) s = s .. s\" 0".to_owned()],
        vec![format!("FUNCTION LOAD \"{library}\""), "FCALL f 0".to_owned()],
        vec![format!("BLPOP{keys} 0.01")],
        vec![format!("WATCH{keys}")],
        vec![format!("WATCH {}", "k".repeat(20 << 20)), "SELECT 1".to_owned(), "FLUSHDB".to_owned()],
        vec![format!("SUBSCRIBE{keys}")],
        vec!["HELLO 3".to_owned(), "SUBSCRIBE c".to_owned(), format!("PUBLISH c {}", "x".repeat(20 << 20))],
    ];
    for requests in cases {
        let server = Server::start(&["--maxmemory", "16mb"]);
        let mut client = server.connect();
        requests.iter().for_each(|request| assert!(!client.ask(request).starts_with('-')));
        drop(client);
        let mut client = server.connect();
        wait_for(&format!("{:.60}", requests[0]), || client.ask("SET lock owner") == "+OK");
    }
}
