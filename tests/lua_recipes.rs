//! Runs the lock recipes in `lua/` with EVALSHA over a socket, as clients do.

use crate::harness::Server;
use redis::{Connection, RedisResult, Script, ToRedisArgs, Value};
use std::sync::Barrier;
use std::time::{Duration, Instant};

/// The script in `lua/$name.lua`.
macro_rules! recipe {
    ($name:literal) => {
        include_str!(concat!("../lua/", $name, ".lua"))
    };
}

/// The first element of a reply `{1, ..}`: the caller holds the lock.
const HELD: i64 = 1;
/// The first element of a reply `{0, ..}`: another client holds the lock.
const BUSY: i64 = 0;

/// Runs a recipe.
fn run<T: redis::FromRedisValue>(client: &mut Connection, source: &str, keys: &[&str], args: &[&str]) -> T {
    try_run(client, source, keys, args).expect("the recipe succeeds")
}

fn try_run<T: redis::FromRedisValue, A: ToRedisArgs>(
    client: &mut Connection,
    source: &str,
    keys: &[&str],
    args: &[A],
) -> RedisResult<T> {
    let script = Script::new(source);
    let mut invocation = script.prepare_invoke();
    for key in keys {
        invocation.key(*key);
    }
    for arg in args {
        invocation.arg(arg);
    }
    invocation.invoke(client)
}

fn ask<T: redis::FromRedisValue>(client: &mut Connection, words: &[&str]) -> T {
    let mut command = redis::cmd(words[0]);
    for word in &words[1..] {
        command.arg(*word);
    }
    command.query(client).expect("a reply")
}

fn pause_ms(ms: u64) {
    std::thread::sleep(Duration::from_millis(ms));
}

/// Waits until the lease of a lock has expired.
fn expire(client: &mut Connection, lock: &str) {
    assert_eq!(ask::<i64>(client, &["PEXPIRE", lock, "20"]), 1);
    pause_ms(40);
}

/// Channel and text of the first message that is published while `act` runs; `None` if there is none.
fn first_message(server: &Server, channels: &[&str], act: impl FnOnce()) -> Option<(String, String)> {
    let mut client = server.client();
    let mut listener = client.as_pubsub();
    channels.iter().for_each(|channel| listener.subscribe(*channel).expect("subscribed"));
    listener.subscribe("end").expect("subscribed");
    act();
    assert_eq!(server.connect().ask("PUBLISH end now"), ":1");
    listener.set_read_timeout(Some(Duration::from_secs(20))).expect("an option");
    let message = listener.get_message().expect("a message");
    let channel = message.get_channel_name();
    (channel != "end").then(|| (channel.to_owned(), message.get_payload().expect("text")))
}

fn message_on(channel: &str, message: &str) -> Option<(String, String)> {
    Some((channel.to_owned(), message.to_owned()))
}

#[test]
fn token_lock_is_released_only_with_its_token() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let release = recipe!("compare_and_delete");
    let token: &[u8] = b"\x00\xff\r\n\x80 token";
    let take = |client: &mut Connection, token: &[u8]| -> Value {
        redis::cmd("SET").arg("lock").arg(token).arg("NX").arg("PX").arg(30_000).query(client).expect("a reply")
    };
    assert_eq!(take(&mut client, token), Value::Okay);
    assert_eq!(take(&mut client, b"other"), Value::Nil);
    for wrong in [b"other".as_slice(), b"", b"\x00", b"\x00\xff\r\n\x80 Token"] {
        assert_eq!(try_run(&mut client, release, &["lock"], &[wrong]), Ok(0));
    }
    assert_eq!(try_run(&mut client, release, &["lock"], &[token]), Ok(1));
    assert_eq!(try_run(&mut client, release, &["lock"], &[token]), Ok(0), "it is free already");
    assert_eq!(take(&mut client, b"other"), Value::Okay);
}

#[test]
fn token_lock_is_extended_only_with_its_token() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let extend = recipe!("compare_and_extend");
    let _: () = ask(&mut client, &["SET", "lock", "mine", "NX", "PX", "30000"]);
    assert_eq!(run::<i64>(&mut client, extend, &["lock"], &["other", "60000"]), 0);
    assert!(ask::<i64>(&mut client, &["PTTL", "lock"]) <= 30_000);
    assert_eq!(run::<i64>(&mut client, extend, &["lock"], &["mine", "60000"]), 1);
    assert!(ask::<i64>(&mut client, &["PTTL", "lock"]) > 50_000);
    assert_eq!(run::<i64>(&mut client, extend, &["lock"], &["mine", "20"]), 1);
    pause_ms(40);
    assert_eq!(run::<i64>(&mut client, extend, &["lock"], &["mine", "60000"]), 0, "never revived");
    assert_eq!(ask::<i64>(&mut client, &["EXISTS", "lock"]), 0);
}

#[test]
fn every_recipe_refuses_an_invalid_lease() {
    let server = Server::start(&[]);
    let mut client = server.client();
    for lease in ["", "0", "-1", "1.5", "1e3", "0x10", " 5", "soon", "9999999999999999"] {
        let cases: [(&str, &[&str]); 6] = [
            (recipe!("compare_and_extend"), &["lock"]),
            (recipe!("reentrant_acquire"), &["lock"]),
            (recipe!("reentrant_extend"), &["lock"]),
            (recipe!("read_acquire"), &["lock"]),
            (recipe!("write_acquire"), &["lock"]),
            (recipe!("fenced_acquire"), &["lock", "counter"]),
        ];
        for (source, keys) in cases {
            let error = try_run::<Value, _>(&mut client, source, keys, &["me", lease]).expect_err(lease);
            assert!(error.to_string().contains("not a positive number of milliseconds"), "{error}");
        }
        for args in [["me", lease, "100"], ["me", "100", lease]] {
            let keys = ["lock", "queue", "deadlines"];
            let error = try_run::<Value, _>(&mut client, recipe!("fair_acquire"), &keys, &args).expect_err(lease);
            assert!(error.to_string().contains("not positive numbers of milliseconds"), "{error}");
        }
    }
    assert_eq!(ask::<i64>(&mut client, &["DBSIZE"]), 0);
}

#[test]
fn reentrant_lock_publishes_only_the_last_release() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let (acquire, release) = (recipe!("reentrant_acquire"), recipe!("reentrant_release"));
    assert_eq!(run::<(i64, i64)>(&mut client, acquire, &["lock"], &["a", "30000"]), (HELD, 1));
    assert_eq!(run::<(i64, i64)>(&mut client, acquire, &["lock"], &["a", "10"]), (HELD, 2));
    let (held, remaining_ms) = run::<(i64, i64)>(&mut client, acquire, &["lock"], &["b", "30000"]);
    assert_eq!(held, BUSY);
    assert!((29_000..=30_000).contains(&remaining_ms), "a shorter lease must not shorten: {remaining_ms}");

    let first = first_message(&server, &["free"], || {
        assert_eq!(run::<i64>(&mut client, release, &["lock"], &["b", "free"]), -1);
        assert_eq!(run::<i64>(&mut client, release, &["lock"], &["a", "free"]), 1);
    });
    assert_eq!(first, None, "still held");
    let last = first_message(&server, &["free"], || {
        assert_eq!(run::<i64>(&mut client, release, &["lock"], &["a", "free"]), 0);
    });
    assert_eq!(last, message_on("free", "free"));
    assert_eq!(run::<i64>(&mut client, release, &["lock"], &["a", "free"]), -1);
    assert_eq!(run::<(i64, i64)>(&mut client, acquire, &["lock"], &["b", "30000"]), (HELD, 1));
}

#[test]
fn reentrant_lock_is_extended_only_by_its_owner() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let (acquire, extend) = (recipe!("reentrant_acquire"), recipe!("reentrant_extend"));
    assert_eq!(run::<(i64, i64)>(&mut client, acquire, &["lock"], &["a", "60000"]), (HELD, 1));
    assert_eq!(run::<i64>(&mut client, extend, &["lock"], &["b", "90000"]), 0);
    assert_eq!(run::<i64>(&mut client, extend, &["lock"], &["a", "50"]), 1);
    pause_ms(80);
    assert_eq!(run::<i64>(&mut client, extend, &["lock"], &["a", "50"]), 0);
    assert_eq!(run::<(i64, i64)>(&mut client, acquire, &["lock"], &["b", "30000"]), (HELD, 1));
}

#[test]
fn read_lock_is_shared_and_write_lock_is_exclusive() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let (read, write) = (recipe!("read_acquire"), recipe!("write_acquire"));
    let (release_read, release_write) = (recipe!("read_release"), recipe!("write_release"));
    assert_eq!(run::<(i64, i64)>(&mut client, read, &["lock"], &["a", "30000"]), (HELD, 1));
    assert_eq!(run::<(i64, i64)>(&mut client, read, &["lock"], &["b", "20000"]), (HELD, 1));
    assert_eq!(run::<(i64, i64)>(&mut client, read, &["lock"], &["b", "20000"]), (HELD, 2));
    let (held, remaining_ms) = run::<(i64, i64)>(&mut client, write, &["lock"], &["w", "30000"]);
    assert!(held == BUSY && remaining_ms > 29_000, "{held} {remaining_ms}");
    assert_eq!(run::<(i64, i64)>(&mut client, write, &["lock"], &["a", "30000"]).0, BUSY, "no upgrade");

    let some = first_message(&server, &["free"], || {
        assert_eq!(run::<i64>(&mut client, release_write, &["lock"], &["a", "free"]), -1);
        assert_eq!(run::<i64>(&mut client, release_read, &["lock"], &["w", "free"]), -1);
        assert_eq!(run::<i64>(&mut client, release_read, &["lock"], &["b", "free"]), 1);
        assert_eq!(run::<i64>(&mut client, release_read, &["lock"], &["a", "free"]), 0);
    });
    assert_eq!(some, None, "one still reads");
    let last = first_message(&server, &["free"], || {
        assert_eq!(run::<i64>(&mut client, release_read, &["lock"], &["b", "free"]), 0);
    });
    assert_eq!(last, message_on("free", "free"));

    assert_eq!(run::<(i64, i64)>(&mut client, write, &["lock"], &["w", "30000"]), (HELD, 1));
    assert_eq!(run::<(i64, i64)>(&mut client, write, &["lock"], &["w", "30000"]), (HELD, 2));
    assert_eq!(run::<(i64, i64)>(&mut client, read, &["lock"], &["a", "30000"]).0, BUSY);
    assert_eq!(run::<(i64, i64)>(&mut client, write, &["lock"], &["v", "30000"]).0, BUSY);
    assert_eq!(run::<i64>(&mut client, release_write, &["lock"], &["v", "free"]), -1);
    assert_eq!(run::<i64>(&mut client, release_write, &["lock"], &["w", "free"]), 1);
    let last = first_message(&server, &["free"], || {
        assert_eq!(run::<i64>(&mut client, release_write, &["lock"], &["w", "free"]), 0);
    });
    assert_eq!(last, message_on("free", "free"));
    assert_eq!(ask::<i64>(&mut client, &["EXISTS", "lock"]), 0);
}

#[test]
fn writer_can_downgrade_and_an_expired_write_lock_is_free() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let (read, write) = (recipe!("read_acquire"), recipe!("write_acquire"));
    assert_eq!(run::<(i64, i64)>(&mut client, write, &["lock"], &["w", "30000"]), (HELD, 1));
    assert_eq!(run::<(i64, i64)>(&mut client, read, &["lock"], &["w", "30000"]), (HELD, 1));
    let downgrade = first_message(&server, &["free"], || {
        assert_eq!(run::<i64>(&mut client, recipe!("write_release"), &["lock"], &["w", "free"]), 0);
    });
    assert_eq!(downgrade, message_on("free", "read"));
    assert_eq!(run::<(i64, i64)>(&mut client, read, &["lock"], &["a", "30000"]), (HELD, 1));
    assert_eq!(run::<(i64, i64)>(&mut client, write, &["lock"], &["v", "30000"]).0, BUSY);

    assert_eq!(run::<(i64, i64)>(&mut client, write, &["other"], &["w", "30000"]), (HELD, 1));
    let (held, remaining_ms) = run::<(i64, i64)>(&mut client, read, &["other"], &["a", "30000"]);
    assert!(held == BUSY && (1..=30_000).contains(&remaining_ms), "{held} {remaining_ms}");
    expire(&mut client, "other");
    assert_eq!(run::<(i64, i64)>(&mut client, read, &["other"], &["a", "30000"]), (HELD, 1));

    ask::<i64>(&mut client, &["LOCK", "exclusive", "w", "PX", "30000"]);
    assert_eq!(run::<(i64, i64)>(&mut client, read, &["exclusive"], &["a", "30000"]).0, BUSY);
}

const FAIR: [&str; 3] = ["lock", "queue", "deadlines"];

fn fair_acquire(client: &mut Connection, token: &str, lease_ms: &str, wait_ms: &str) -> (i64, i64) {
    run(client, recipe!("fair_acquire"), &FAIR, &[token, lease_ms, wait_ms])
}

fn fair_release(client: &mut Connection, token: &str) -> i64 {
    run(client, recipe!("fair_release"), &FAIR, &[token, "turn:"])
}

#[test]
fn fair_lock_is_granted_in_order_of_request() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let channels = ["turn:a", "turn:b", "turn:c"];
    assert_eq!(fair_acquire(&mut client, "holder", "30000", "5000"), (HELD, 30_000));
    for token in ["a", "b", "c"] {
        assert_eq!(fair_acquire(&mut client, token, "30000", "5000"), (BUSY, 2500));
    }
    assert_eq!(fair_acquire(&mut client, "a", "30000", "5000"), (BUSY, 2500), "asking again keeps the place");
    assert_eq!(ask::<Vec<String>>(&mut client, &["LRANGE", "queue", "0", "-1"]), ["a", "b", "c"]);
    assert_eq!(fair_release(&mut client, "a"), 0, "not the holder");

    let mut holder = "holder";
    for (next, late) in [("a", "c"), ("b", "c"), ("c", "new")] {
        let text = first_message(&server, &channels, || assert_eq!(fair_release(&mut client, holder), 1));
        assert_eq!(text, message_on(&format!("turn:{next}"), "next"));
        assert_eq!(fair_acquire(&mut client, late, "30000", "5000").0, if late == next { HELD } else { BUSY });
        assert_eq!(fair_acquire(&mut client, next, "30000", "5000"), (HELD, 30_000));
        assert_eq!(fair_acquire(&mut client, next, "20000", "5000"), (HELD, 20_000), "the lease starts again");
        holder = next;
    }
    assert_eq!(run::<i64>(&mut client, recipe!("compare_and_extend"), &["lock"], &["c", "90000"]), 1);
    assert!(ask::<i64>(&mut client, &["PTTL", "lock"]) > 80_000);
}

#[test]
fn fair_lock_skips_a_waiter_that_timed_out() {
    let server = Server::start(&[]);
    let mut client = server.client();
    assert_eq!(fair_acquire(&mut client, "holder", "30000", "5000").0, HELD);
    assert_eq!(fair_acquire(&mut client, "dead", "30000", "50"), (BUSY, 25));
    assert_eq!(fair_acquire(&mut client, "alive", "30000", "5000").0, BUSY);
    pause_ms(80);
    let text =
        first_message(&server, &["turn:dead", "turn:alive"], || assert_eq!(fair_release(&mut client, "holder"), 1));
    assert_eq!(text, message_on("turn:alive", "next"));
    assert_eq!(fair_acquire(&mut client, "alive", "30000", "5000").0, HELD);

    // Without a release: the lease of the holder expires, then the waiting time of the first waiter.
    assert_eq!(fair_acquire(&mut client, "dead", "30000", "500").0, BUSY);
    expire(&mut client, "lock");
    let (held, retry_ms) = fair_acquire(&mut client, "next", "30000", "5000");
    assert!(held == BUSY && (1..=500).contains(&retry_ms), "the place of the first is kept: {held} {retry_ms}");
    pause_ms(retry_ms.unsigned_abs() + 20);
    assert_eq!(fair_acquire(&mut client, "next", "30000", "5000").0, HELD);

    assert_eq!(fair_acquire(&mut client, "gone", "30000", "50").0, BUSY);
    pause_ms(80);
    assert_eq!(ask::<i64>(&mut client, &["EXISTS", "queue", "deadlines"]), 0);
}

#[test]
fn cancelled_waiter_notifies_the_next_one() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let cancel = recipe!("fair_cancel");
    assert_eq!(fair_acquire(&mut client, "holder", "30000", "5000").0, HELD);
    for token in ["a", "b", "c"] {
        assert_eq!(fair_acquire(&mut client, token, "30000", "5000").0, BUSY);
    }
    let quiet = first_message(&server, &["turn:a", "turn:c"], || {
        assert_eq!(run::<i64>(&mut client, cancel, &FAIR, &["b", "turn:"]), 1);
        assert_eq!(run::<i64>(&mut client, cancel, &FAIR, &["b", "turn:"]), 0);
        assert_eq!(run::<i64>(&mut client, cancel, &FAIR, &["holder", "turn:"]), 0);
    });
    assert_eq!(quiet, None, "the lock is held");
    assert_eq!(fair_release(&mut client, "holder"), 1);
    let text = first_message(&server, &["turn:a", "turn:c"], || {
        assert_eq!(run::<i64>(&mut client, cancel, &FAIR, &["a", "turn:"]), 1);
    });
    assert_eq!(text, message_on("turn:c", "next"));
    assert_eq!(fair_acquire(&mut client, "c", "30000", "5000").0, HELD);
}

#[test]
fn fenced_write_refuses_a_holder_with_an_expired_lease() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let (acquire, write) = (recipe!("fenced_acquire"), recipe!("fenced_write"));
    let keys = ["lock", "counter"];
    let (held, slow) = run::<(i64, i64)>(&mut client, acquire, &keys, &["slow", "30000"]);
    assert_eq!((held, slow), (HELD, 1));
    assert_eq!(run::<(i64, i64)>(&mut client, acquire, &keys, &["slow", "30000"]), (HELD, 1), "the same fence");
    let (held, remaining_ms) = run::<(i64, i64)>(&mut client, acquire, &keys, &["quick", "30000"]);
    assert!(held == BUSY && (1..=30_000).contains(&remaining_ms), "{held} {remaining_ms}");
    assert_eq!(run::<i64>(&mut client, write, &["resource"], &["1", "by slow"]), 1);

    expire(&mut client, "lock");
    assert_eq!(run::<(i64, i64)>(&mut client, acquire, &keys, &["quick", "30000"]), (HELD, 2));
    assert_eq!(run::<i64>(&mut client, write, &["resource"], &["2", "by quick"]), 1);
    assert_eq!(run::<i64>(&mut client, write, &["resource"], &["1", "by slow, late"]), 0);
    assert_eq!(run::<i64>(&mut client, write, &["resource"], &["2", "by quick again"]), 1);
    assert_eq!(ask::<String>(&mut client, &["HGET", "resource", "value"]), "by quick again");
    let token: i64 = ask(&mut client, &["LOCK", "other", "a", "PX", "30000"]);
    assert_eq!(run::<i64>(&mut client, write, &["resource"], &[&token.to_string(), "by LOCK"]), 1);
    // Lua compares only numbers up to 2^53 exactly.
    for fence in ["", "0", "-1", "1.5", "x", "9007199254740994"] {
        assert!(try_run::<i64, _>(&mut client, write, &["resource"], &[fence, "v"]).is_err(), "{fence}");
    }
    assert_eq!(run::<i64>(&mut client, recipe!("compare_and_delete"), &["lock"], &["slow"]), 0);
    assert_eq!(run::<i64>(&mut client, recipe!("compare_and_delete"), &["lock"], &["quick"]), 1);
}

#[test]
fn fenced_read_prevents_the_late_write_of_an_earlier_holder() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let (read, write) = (recipe!("fenced_read"), recipe!("fenced_write"));
    assert_eq!(run::<(i64,)>(&mut client, read, &["resource"], &["1"]), (1,), "no value yet");
    assert_eq!(run::<i64>(&mut client, write, &["resource"], &["1", "a"]), 1);
    assert_eq!(run::<(i64, String)>(&mut client, read, &["resource"], &["2"]), (1, "a".to_owned()));
    assert_eq!(run::<i64>(&mut client, write, &["resource"], &["1", "late"]), 0);
    assert_eq!(run::<(i64,)>(&mut client, read, &["resource"], &["1"]), (0,));
    assert_eq!(run::<i64>(&mut client, write, &["resource"], &["2", "a b"]), 1);
    for fence in ["", "0", "-1", "1.5", "x", "9007199254740994"] {
        assert!(try_run::<Value, _>(&mut client, read, &["resource"], &[fence]).is_err(), "{fence}");
    }
}

#[test]
fn fenced_lock_is_not_taken_with_an_invalid_counter() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let _: () = ask(&mut client, &["SET", "counter", "not a number"]);
    let reply = try_run::<Value, _>(&mut client, recipe!("fenced_acquire"), &["lock", "counter"], &["me", "1000"]);
    assert!(reply.is_err());
    assert_eq!(ask::<i64>(&mut client, &["EXISTS", "lock"]), 0);
}

/// Four threads increment a counter with two requests (GET, SET). Without a working lock, increments are lost.
fn four_threads_count(
    acquire: impl Fn(&mut Connection, &str) -> bool + Sync,
    release: impl Fn(&mut Connection, &str) + Sync,
    server: &Server,
) {
    let (threads, rounds) = (4, 200);
    let start = Barrier::new(threads);
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let (start, acquire, release) = (&start, &acquire, &release);
            scope.spawn(move || {
                let mut client = server.client();
                start.wait();
                for round in 0..rounds {
                    let token = format!("{thread}:{round}");
                    let deadline = Instant::now() + Duration::from_secs(60);
                    while !acquire(&mut client, &token) {
                        assert!(Instant::now() < deadline, "the lock never comes free");
                        std::thread::sleep(Duration::from_micros(200));
                    }
                    let count: Option<u64> = ask(&mut client, &["GET", "count"]);
                    let _: () = ask(&mut client, &["SET", "count", &(count.unwrap_or(0) + 1).to_string()]);
                    release(&mut client, &token);
                }
            });
        }
    });
    assert_eq!(ask::<usize>(&mut server.client(), &["GET", "count"]), threads * rounds);
}

#[test]
fn no_increment_is_lost_under_a_token_lock() {
    let server = Server::start(&[]);
    let acquire = |client: &mut Connection, token: &str| {
        ask::<Value>(client, &["SET", "lock", token, "NX", "PX", "30000"]) == Value::Okay
    };
    let release = |client: &mut Connection, token: &str| {
        assert_eq!(run::<i64>(client, recipe!("compare_and_delete"), &["lock"], &[token]), 1);
    };
    four_threads_count(acquire, release, &server);
}

#[test]
fn no_increment_is_lost_under_a_reentrant_lock() {
    let server = Server::start(&[]);
    let acquire = |client: &mut Connection, token: &str| {
        run::<(i64, i64)>(client, recipe!("reentrant_acquire"), &["lock"], &[token, "30000"]).0 == HELD
    };
    let release = |client: &mut Connection, token: &str| {
        assert_eq!(run::<i64>(client, recipe!("reentrant_release"), &["lock"], &[token, "free"]), 0);
    };
    four_threads_count(acquire, release, &server);
}

#[test]
fn no_increment_is_lost_under_a_write_lock() {
    let server = Server::start(&[]);
    let acquire = |client: &mut Connection, token: &str| {
        run::<(i64, i64)>(client, recipe!("write_acquire"), &["lock"], &[token, "30000"]).0 == HELD
    };
    let release = |client: &mut Connection, token: &str| {
        assert_eq!(run::<i64>(client, recipe!("write_release"), &["lock"], &[token, "free"]), 0);
    };
    four_threads_count(acquire, release, &server);
}

#[test]
fn no_increment_is_lost_under_a_fair_lock() {
    let server = Server::start(&[]);
    let acquire = |client: &mut Connection, token: &str| fair_acquire(client, token, "30000", "5000").0 == HELD;
    let release = |client: &mut Connection, token: &str| assert_eq!(fair_release(client, token), 1);
    four_threads_count(acquire, release, &server);
}
