//! Turns on a read-write lock of Redisson. Threads and subscribers are named as in `turns.rs`.

use super::turns::owner;
use crate::base::limits::{HOT_WAIT_MS, READER_DELAY_MS, TURN_MS, TURN_WASTE_RATIO};
use crate::testing::transcript::{Stage, split};

const CHANNEL: &str = "redisson_rwlock:{k}";
const READ: &str = "if redis.call('hget', KEYS[1], 'mode') == 'write' then return 1 end \
                    redis.call('hset', KEYS[1], 'mode', 'read', ARGV[2], 1) redis.call('pexpire', KEYS[1], ARGV[1])";
const WRITE: &str = "if redis.call('exists', KEYS[1]) == 1 then return 1 end \
                     redis.call('hset', KEYS[1], 'mode', 'write', ARGV[2], 1) redis.call('pexpire', KEYS[1], ARGV[1])";
const RELEASE: &str = "redis.call('hdel', KEYS[1], ARGV[2]) if redis.call('hlen', KEYS[1]) == 1 then \
                       redis.call('del', KEYS[1]) redis.call('publish', KEYS[2], ARGV[1]) end";
const TAKEN: Option<&str> = Some("nil");
const REFUSED: Option<&str> = Some(":1");
const WAITS: Option<&str> = None;

struct Library(Stage);

impl Library {
    /// `a1` and `b1` read, and the writer `c1` has waited long for them.
    fn with_waiting_writer() -> Self {
        let mut library = Self(Stage::new());
        library.0.play(&format!("C: SUBSCRIBE {CHANNEL}\nC~ [\"subscribe"));
        library.read("a1", TAKEN);
        library.write("c1", REFUSED);

        // The server learns of some connections.
        for thread in ["a2", "a3", "b2", "b3", "b1"] {
            library.read(thread, TAKEN);
        }
        ["a2", "a3", "b2", "b3"].iter().for_each(|thread| library.end_read(thread));
        library.0.advance(HOT_WAIT_MS);
        library
    }

    fn run(&mut self, thread: &str, request: &str, expected: Option<&str>) {
        self.0.send(thread, split(request));
        self.expect(thread, expected);
    }

    fn expect(&mut self, thread: &str, expected: Option<&str>) {
        assert_eq!(self.0.next_reply(thread).as_deref(), expected, "{thread}");
    }

    fn read(&mut self, thread: &str, expected: Option<&str>) {
        self.run(thread, &format!("EVAL \"{READ}\" 2 k lease 30000 {0} {0}:write", owner(thread)), expected);
    }

    fn write(&mut self, thread: &str, expected: Option<&str>) {
        self.run(thread, &format!("EVAL \"{WRITE}\" 1 k 30000 {}:write", owner(thread)), expected);
    }

    /// As in Redisson 3.20, its owner has the same position as that of an attempt.
    fn end_read(&mut self, thread: &str) {
        self.run(thread, &format!("EVAL \"{RELEASE}\" 2 k {CHANNEL} 0 {}", owner(thread)), Some("nil"));
    }

    fn end_write(&mut self, thread: &str) {
        self.run(thread, &format!("EVAL \"{RELEASE}\" 2 k {CHANNEL} 1 {}:write", owner(thread)), Some("nil"));
    }

    /// Returns each subscriber that has a message, followed by that message.
    fn woken(&mut self) -> String {
        let mut woken = String::new();
        for name in ["B", "C"] {
            while let Some(message) = self.0.next_reply(name) {
                woken += &format!("{name}{}", message.rsplit('"').nth(1).expect("a message"));
            }
        }
        woken
    }
}

#[test]
fn new_readers_wait_until_the_writer_has_the_lock_and_then_lose() {
    let mut library = Library::with_waiting_writer();
    library.read("b2", WAITS);
    ["a1", "b1"].iter().for_each(|thread| library.end_read(thread));
    assert_eq!(library.woken(), "C0");
    library.read("a2", WAITS);
    library.expect("b2", WAITS);

    library.write("c1", TAKEN);
    library.expect("a2", REFUSED);
    library.expect("b2", REFUSED);
    library.0.play("H: INFO stats\nH~ .*lock_turns:1.*missed:0.*lock_reader_delays:1.*lock_reader_delays_failed:0");
}

#[test]
fn writers_go_one_by_one_and_the_readers_behind_them_enter_together() {
    let mut library = Library::with_waiting_writer();
    (0..2).for_each(|_| library.write("c2", REFUSED));
    library.read("b2", WAITS);
    ["a1", "b1"].iter().for_each(|thread| library.end_read(thread));
    library.write("c1", TAKEN);

    library.expect("b2", REFUSED);
    library.0.play(&format!("B: SUBSCRIBE {CHANNEL}\nB~ [\"subscribe"));
    library.read("b2", REFUSED);
    library.0.advance(HOT_WAIT_MS);
    library.end_write("c1");
    assert_eq!(library.woken(), "C0C0");

    library.write("c2", TAKEN);
    library.end_write("c2");
    assert_eq!(library.woken(), "B0");
    library.read("b2", TAKEN);
    assert_eq!(library.woken(), "B1C1");
}

#[test]
fn reentries_renewals_releases_and_writers_never_wait_for_the_lock_to_empty() {
    let mut library = Library::with_waiting_writer();
    library.read("b2", WAITS);

    library.read("b1", TAKEN);
    library.run("b3", &format!("EVAL \"return 1\" 2 k {{k}} 30000 {}", owner("b1")), Some(":1"));
    library.run("b3", &format!("EVAL \"return 1\" 2 other {{other}} 30000 1 {}", owner("b2")), Some(":1"));
    library.end_read("b1");
    library.write("b3", REFUSED);
    library.expect("b2", WAITS);
}

#[test]
fn readers_enter_at_the_limit_and_are_not_delayed_for_a_while_if_that_recurs() {
    let mut library = Library::with_waiting_writer();
    for _ in 0..2 {
        library.read("b2", WAITS);
        library.0.advance(READER_DELAY_MS - 1);
        library.expect("b2", WAITS);
        library.0.advance(1);
        library.expect("b2", TAKEN);
        library.end_read("b2");
        library.0.advance(HOT_WAIT_MS);
    }
    library.read("b2", TAKEN);
    library.0.play("H: INFO stats\nH~ .*lock_reader_delays:2.*lock_reader_delays_failed:2");

    library.0.advance(READER_DELAY_MS * TURN_WASTE_RATIO);
    library.read("b3", WAITS);
}

#[test]
fn readers_wait_until_each_subscriber_has_had_its_chance() {
    let mut library = Library::with_waiting_writer();
    library.read("b2", WAITS);
    ["a1", "b1"].iter().for_each(|thread| library.end_read(thread));
    library.0.advance(TURN_MS);
    assert_eq!(library.woken(), "C0C1");
    library.read("a2", WAITS);

    library.0.advance(TURN_MS);
    library.expect("a2", TAKEN);
    library.expect("b2", TAKEN);
}

#[test]
fn readers_wait_for_no_writer_that_has_left() {
    let mut library = Library::with_waiting_writer();
    library.read("b2", WAITS);
    library.0.play(&format!("C: UNSUBSCRIBE {CHANNEL}"));
    library.expect("b2", TAKEN);
    library.read("b3", TAKEN);
}

#[test]
fn first_attempt_of_a_writer_may_come_before_any_subscription() {
    let mut library = Library::with_waiting_writer();
    library.0.play(&format!("C: UNSUBSCRIBE {CHANNEL}\nC~ ["));
    library.write("c2", REFUSED);
    library.0.play(&format!("C: SUBSCRIBE {CHANNEL}\nC~ [\"subscribe\nC~ [\"message"));
    library.write("c2", REFUSED);
    library.read("b3", TAKEN);

    library.0.advance(HOT_WAIT_MS);
    library.read("b2", WAITS);
    ["a1", "b1", "b3"].iter().for_each(|thread| library.end_read(thread));
    library.write("c2", TAKEN);
}

#[test]
fn writer_gets_its_turn_if_the_lease_of_the_readers_ends() {
    let mut library = Library::with_waiting_writer();
    library.read("b2", WAITS);
    library.0.play("H: PEXPIRE k 10\nadvance 11");
    assert_eq!(library.woken(), "C1");
    library.write("c1", TAKEN);
    library.expect("b2", REFUSED);
}

#[test]
fn shared_lock_that_takes_a_turn_wakes_the_readers() {
    let mut library = Library::with_waiting_writer();
    library.read("b2", WAITS);
    ["a1", "b1"].iter().for_each(|thread| library.end_read(thread));
    library.0.play("Q: LOCK k q PX 1000 SHARED\nQ~ :");
    assert_eq!(library.woken(), "C0C1");
    library.expect("b2", TAKEN);
}

#[test]
fn delay_of_readers_ends_before_a_pause() {
    let mut library = Library::with_waiting_writer();
    library.read("b2", WAITS);
    library.0.play("H: CLIENT PAUSE 1 WRITE\nadvance 2");
    library.expect("b2", TAKEN);
}
