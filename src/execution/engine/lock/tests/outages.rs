//! The leases after an outage of a single server, and what it still knows about names.

use crate::base::mistake::Mistake;
use crate::testing::single::{SingleServer as Server, reveals};
use crate::testing::transcript::{BEGINNING, LockCall};

const OWNER: &str = "0f3a9c51d27e4b86";
const READER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";
const HOUR_MS: i64 = 3_600_000;

impl Server {
    fn left(&mut self, keys: &str) -> String {
        keys.split(' ').map(|key| self.ask(&format!("PTTL {key}"))).collect()
    }

    fn take(&mut self, keys: &str) -> &mut Self {
        keys.split(' ').fold(self, |server, key| server.send(&format!("SET {key} {OWNER} NX PX 5000")))
    }

    fn take_by_script(&mut self, key: &str) -> &mut Self {
        self.send(&format!("EVAL \"return redis.call('set', KEYS[1], ARGV[1], 'PX', 5000)\" 1 {key} {OWNER}"))
    }

    /// Takes and releases a lock often enough to prove its name.
    fn prove(&mut self, key: &str) -> &mut Self {
        (0..3).fold(self, |server, _| server.take(key).send(&format!("DELIFEQ {key} {OWNER}")))
    }
}

#[test]
fn restart_gives_locks_the_lease_that_they_had_left() {
    let mut server = Server::with_options(&["--lock-names-exclude", "lock:hidden"]);
    server.send(&LockCall::Lock.request("k", 5000)).send("LOCK own a PX 5000").send("LOCK shared a SHARED PX 5000");
    server.send("LOCK session a SESSION").take("lock code lock:hidden").take_by_script("lock:scripted");
    server.send("SET lock:long a NX PX 70000").send("SET lock:longer a NX PX 600000").send("SET lock:plain a PX 5000");
    server.send(&format!("SET lock:dated a NX PXAT {}", BEGINNING.0 + 5000));
    server.send("ZADD symfony 1 __write__ 2 owner").send("PEXPIRE symfony 5000");
    server.pass(1000).send("SET other 1").start_after(30_000);

    for _ in 0..2 {
        assert_eq!(server.left("k own shared lock lock:scripted symfony"), ":4000".repeat(6));
        assert_eq!(server.left("session lock:long lock:longer"), ":10000:60000:569000");
        assert_eq!(server.left("code lock:plain lock:hidden lock:dated"), ":-2".repeat(4));
        assert_eq!(server.ask("LOCKCHECK shared a"), server.ask("LOCKCHECK own a"));
        server.start_after(0);
    }
}

#[test]
fn name_of_a_string_must_come_from_the_operator_or_the_programmer() {
    let mut server = Server::with_options(&["--lock-names", "*lock* orders:*", "--lock-watchdog", "jobs:* 1s"]);
    let (locks, data) = ("orders:1 jobs:1 redlock:1 report.writer", "otp:j.bullock@example.com locker:7 lockout:ann");
    server.take(locks).take(data).start_after(30_000);
    assert_eq!((server.left(locks), server.left(data)), (":5000".repeat(4), ":-2".repeat(3)));
}

#[test]
fn keys_of_readers_follow_their_lock() {
    let mut server = Server::new();
    let keys = [("k", 1), ("k", 2), ("gone", 1)].map(|(key, nth)| format!("{{{key}}}:{READER}:rwlock_timeout:{nth}"));
    server.send(&format!("HSET k mode read {READER} 2")).send("PEXPIRE k 5000");
    keys.iter().for_each(|key| _ = server.take_by_script(key));
    assert_eq!(server.start_after(30_000).left(&keys.join(" ")), ":5000:5000:-2");
}

#[test]
fn only_a_renewal_that_names_the_value_makes_a_name_a_lock() {
    reveals(&[Mistake::ForgetNames], || {
        let mut server = Server::new();
        let expire = "EVAL \"return redis.call('pexpire', KEYS[1], 5000)\" 1";
        server.take("a:1 b:1 c:1 d:1 e:1").prove("code:1");
        server.send(&format!("{expire} a:1 {OWNER}")).send(&format!("SET b:1 {OWNER} XX PX 5000"));
        server.send(&format!("{expire} c:1")).send("PEXPIRE d:1 5000").send("SET e:1 another-value XX PX 5000");
        server.take("a:2 code:2").start_after(30_000);
        assert_eq!(server.left("a:1 a:2 b:1"), ":5000".repeat(3));
        assert_eq!(server.left("c:1 d:1 e:1 code:2"), ":-2".repeat(4));
    });
}

#[test]
fn renewal_marks_its_key_whatever_its_name_and_origin_until_the_value_changes() {
    reveals(&[Mistake::ForgetRenewal], || {
        let renew = |key: &str| format!("EVAL \"return redis.call('pexpire', KEYS[1], 5000)\" 1 {key} {OWNER}");
        let mut server = Server::with_options(&["--lock-names-exclude", "hidden"]);
        server.take("4711 4712 lock_ann@example.com 1 2 3 hidden").send(&format!("SET imported {OWNER} PX 5000"));
        for key in "4711 lock_ann@example.com imported 1 2 3 hidden".split(' ') {
            server.send(&renew(key));
        }
        server.send("SET 1 another-value XX PX 5000").send("APPEND 2 x").send("DEL 3").take("3");
        server.take("4").send(&format!("SET 4 {OWNER} PX 5000"));
        server.take("5").send(&format!("SET 5 {OWNER} IFEQ {OWNER} PX 5000"));
        server.send("SET 6 1 NX PX 5000").send("SET 6 1 XX PX 5000");

        for compacts in [false, true] {
            let server = if compacts { server.compact() } else { &mut server };
            assert_eq!(server.start_after(30_000).left("4711 lock_ann@example.com imported 5"), ":5000".repeat(4));
            assert_eq!(server.left("4712 1 2 3 4 6 hidden"), ":-2".repeat(7));
        }
    });
}

#[test]
fn locks_get_says_whether_a_lock_gets_time_and_its_pattern_gives_it_that() {
    let mut server = Server::with_options(&["--lock-names-exclude", "lock:hidden"]);
    server
        .take("lock:1 orders:1 4711 lock:hidden")
        .send("SET \"my job;7\" a NX PX 5000")
        .send("SET lock:plain a PX 5000");
    server.send(&format!("SET lock:dated a NX PXAT {}", BEGINNING.0 + 5000)).send("SET lock:forever a NX");
    server.send("ZADD symfony 1 __write__ 2 owner").send("PEXPIRE symfony 5000").send("LOCK own a SESSION");

    let mut fields = |key: &str| {
        let reply = server.ask(&format!("LOCKS GET \"{key}\""));
        reply.find("\"outage\"").map_or(String::new(), |at| reply[at..].replace('"', ""))
    };
    for (key, start, end) in [
        ("lock:1", "outage, extended", "extended]"),
        ("own", "outage, extended", "extended]"),
        ("orders:1", "outage, expires", "lock-names, outage-pattern, orders:*]"),
        ("my job;7", "outage, expires", "outage-pattern, my?*]"),
        ("4711", "outage, expires", "a prefix with the word lock]"),
        ("lock:hidden", "outage, expires", "lock-names-exclude]"),
        ("lock:plain", "outage, expires", "renewed it with its value]"),
        ("lock:dated", "outage, expires", "Unix time]"),
        ("symfony", "outage, expires", "in the value]"),
    ] {
        let fields = fields(key);
        assert!(fields.starts_with(start) && fields.ends_with(end), "{key}: {fields}");
    }
    assert_eq!(fields("lock:forever"), "");

    server.send("CONFIG SET lock-names \"orders:* my?*\"").machine.advance_us(30_000_000);
    assert_eq!(server.left("orders:1 lock:1 4711") + &server.ask("PTTL \"my job;7\""), ":4000:4000:-2:4000");
}

#[test]
fn crash_of_an_idle_server_adds_little_more_than_the_outage() {
    let mut server = Server::new();
    server.send("SET lock a NX PX 20000").pass(15_900).crash();
    let left_ms: i64 = server.left("lock")[1..].parse().expect("a TTL");
    assert!((4100..=6100).contains(&left_ms), "{left_ms}");
}

#[test]
fn reboot_counts_for_data_and_a_wrong_clock_ends_no_known_lock() {
    reveals(&[Mistake::TrustWallClock, Mistake::StopClockInOutage], || {
        let mut server = Server::new();
        server.prove("orders:1").send(&format!("SET session a PX {}", 2 * HOUR_MS)).pass(1000);
        server.take("orders:2 unknown").send("SET lock a NX PX 600000");
        server.send("HSET h a 1 b 2").send("HPEXPIRE h 5000 FIELDS 1 a").reboot(HOUR_MS);
        assert_eq!(server.left("lock unknown session"), format!(":600000:-2:{}", HOUR_MS - 1000));
        assert_eq!(server.left("orders:2"), ":-2", "a reset token is consumed as a lock is released");
        assert_eq!(server.ask("HKEYS h"), "[\"b\"]");
    });

    let mut server = Server::new();
    server.take("lock unknown").stage.clock.step_wall_us(-HOUR_MS * 1000);
    assert_eq!(server.reboot(1000).left("lock unknown"), ":5000:5000");
}

#[test]
fn lock_that_the_watchdog_keeps_gets_the_rest_of_its_maximum() {
    let mut server = Server::with_options(&["--lock-watchdog", "k 10s"]);
    server.take("k").pass(7000).send("SET other 1").start_after(HOUR_MS);
    assert_eq!([server.pass(8000).ask("EXISTS k"), server.pass(1).ask("EXISTS k")], [":1", ":0"]);
}

#[test]
fn learned_names_survive_a_restart_and_a_compaction_and_cost_a_cycle_no_entry() {
    let mut server = Server::new();
    server.prove("orders:1");
    let release = format!("EVAL \"return redis.call('del', KEYS[1])\" 1 jobs:1 {OWNER}");
    (0..3).for_each(|_| _ = server.take_by_script("jobs:1").send(&release));
    server.pass(1000).take("orders:2 nonce:1").take_by_script("jobs:2");

    for compacts in [false, true] {
        let server = if compacts { server.compact() } else { &mut server };
        let listed = server.crash().ask("LOCKS LIST");
        assert!(listed.contains("orders:2") && listed.contains("jobs:2") && !listed.contains("nonce"), "{listed}");
    }

    let entries = server.send("FLUSHDB").journal.len();
    assert_eq!(server.prove("orders:3").pass(5000).journal.len(), entries + 6);
}
