//! Stalls of a single server. `testing/simulation/promise/` has a cluster, and random faults.

use crate::base::mistake::Mistake;
use crate::storage::journal::WriteClass;
use crate::testing::single::{SingleServer as Server, reveals};

const READERS: [&str; 2] = ["5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47", "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:48"];

impl Server {
    /// A lock with a lease of six seconds, a one-time code and a session with the same TTL.
    fn with_keys() -> Self {
        let mut server = Self::with_options(&["--enable-debug-command", "yes"]);
        server.send("SET lock a NX PX 6000").send("SET code a NX PX 6000").send("SET session a PX 6000");
        server
    }

    /// The disk hangs from the next check on, which is a tenth of a second away.
    fn hang(&mut self) -> &mut Self {
        self.stall(true).send("SET other 1")
    }

    fn freeze(&mut self, ms: i64) -> &mut Self {
        self.machine.advance_us(ms * 1000);
        self
    }

    fn ttls(&mut self) -> String {
        ["lock", "code", "session"].map(|key| self.ask(&format!("PTTL {key}"))).concat()
    }

    fn stalls(&self) -> ([u64; 3], [u64; 3]) {
        (self.stage.engine.stats().stalls, self.stage.engine.stats().stall_ms)
    }
}

#[test]
fn hanging_disk_costs_a_lock_one_second_and_other_keys_all_of_its_time() {
    reveals(&[Mistake::IgnoreHangingDisk, Mistake::GiveBackWholeStall], || {
        let mut server = Server::with_keys();
        assert_eq!(server.hang().pass(45_000).stall(false).ttls(), ":4900:-2:-2");
        assert_eq!(server.pass(3000).stalls(), ([1, 0, 0], [44_900, 0, 0]));
    });
}

#[test]
fn frozen_process_and_slow_command_are_stalls_too() {
    reveals(&[Mistake::IgnoreGap], || {
        // A request or a timer may be the first to run.
        for timers_ms in [None, Some(0)] {
            let mut server = Server::with_keys();
            server.freeze(45_000);
            timers_ms.into_iter().for_each(|ms| _ = server.pass(ms));
            assert_eq!((server.ttls(), server.stalls()), (":5000:-2:-2".into(), ([0, 0, 1], [0, 0, 45_000])));
        }

        let mut server = Server::with_keys();
        server.send("DEBUG SLEEP 7");
        assert_eq!((server.ttls(), server.stalls()), (":5000:-2:-2".into(), ([0, 1, 0], [0, 7000, 0])));
    });
}

#[test]
fn two_seconds_are_no_stall() {
    let mut server = Server::with_keys();
    server.freeze(2000).pass(0).hang().pass(2000).stall(false);
    assert_eq!((server.ttls(), server.stalls()), (":2000".repeat(3), Default::default()));
}

#[test]
fn waiter_gets_no_lock_that_a_slow_transaction_has_outlasted() {
    let mut server = Server::with_keys();
    server.send("LOCK own a PX 6000").stage.play("W: LOCK own w PX 6000 BLOCK 0");
    server.send("MULTI").send("LOCK own a PX 6000").send("DEBUG SLEEP 7").send("EXEC");
    assert_eq!(server.pass(0).ask("HEXISTS own a"), ":1");
    server.stage.play("W! nothing");
}

#[test]
fn only_requests_for_keys_wait_for_the_end_of_a_stall() {
    reveals(&[Mistake::RunRequestsInStall], || {
        let mut server = Server::with_keys();
        server.stage.play("W: BLPOP queue 10");
        let entries = server.hang().pass(2500).journal.len();

        server.pass(10_000).stage.play("C: GET code\nC! nothing\nD: EVAL \"return 1\" 0\nD! nothing\nW= *nil");
        server.stage.play("E: PING\nE= +PONG\nE: PUBLISH c m\nE= :0\nE: INFO keyspace\nE~ .*keys=4");
        assert_eq!(server.journal.len(), entries, "no entry has a time within the stall");
        server.stall(false).pass(0).stage.play("C= nil\nD= :1");
    });
}

#[test]
fn crash_during_a_stall_or_before_its_extensions_are_on_disk_costs_no_lease() {
    for synced in [0, 1, 100] {
        let mut server = Server::with_keys();
        server.hang().pass(45_000).journal.commit(synced);
        server.stage.engine.follow_commit();
        let left_ms: i64 = server.crash().ask("PTTL lock")[1..].parse().expect("a TTL");
        assert!((3900..=6000).contains(&left_ms), "{left_ms} ms are left after {synced} entries");
        assert_eq!(server.ask("EXISTS code session"), ":0");
    }
}

/// Redisson's release of a read lock deletes the whole lock if no other reader has time left.
#[test]
fn reader_that_releases_during_a_stall_finds_the_others_alive() {
    let [first, second] = READERS.map(|reader| format!("{{k}}:{reader}:rwlock_timeout:1"));
    let mut server = Server::new();
    server.send(&format!("HSET k mode read {} 1 {} 1", READERS[0], READERS[1])).send("PEXPIRE k 6000");
    for key in [&first, &second] {
        server.send(&format!("EVAL \"redis.call('set', KEYS[1], 1, 'PX', 6000)\" 1 {key}"));
    }

    server.hang().pass(20_000).stage.play(&format!("R: EVAL \"return redis.call('pttl', KEYS[1])\" 1 {second}"));
    server.pass(5000).stall(false).pass(0).stage.play("R= :4900");
}

#[test]
fn extension_aborts_no_release_with_watch() {
    let mut server = Server::with_keys();
    server.ask("WATCH lock");
    server.freeze(10_000).ask("MULTI");
    assert_eq!([server.ask("DEL lock"), server.ask("EXEC")], ["+QUEUED", "[:1]"]);
}

#[test]
fn session_lock_without_a_connection_keeps_its_grace() {
    let mut restarted = Server::new();
    restarted.send("LOCK lock a SESSION").crash();

    let mut interrupted = Server::new();
    interrupted.send("LOCK lock a SESSION").stage.engine.open_sessions()[0].interrupt();
    interrupted.stage.close("A");

    for mut server in [restarted, interrupted] {
        assert_eq!(server.freeze(45_000).pass(8900).ask("EXISTS lock"), ":1");
        assert_eq!(server.pass(200).ask("EXISTS lock"), ":0");
    }
}

#[test]
fn lock_of_a_dead_holder_ends_although_the_server_stalls_again_and_again() {
    let slow_script: fn(&mut Server) = |server| _ = server.send("DEBUG SLEEP 3").pass(0);
    let slow_sync: fn(&mut Server) = |server| _ = server.hang().pass(3000).stall(false);
    for stall in [slow_script, slow_sync] {
        let mut server = Server::with_keys();
        let survived = (0..20).take_while(|_| {
            stall(&mut server);
            server.ask("EXISTS lock") == ":1"
        });
        let survived = survived.count();
        assert!((4..=6).contains(&survived), "a lease of six seconds has survived {survived} stalls");
    }
}

#[test]
fn loss_of_entries_neither_undoes_an_extension_nor_repeats_it() {
    let unlogged: fn(&mut Server) = |server| server.journal.refuse(&[WriteClass::Growth, WriteClass::Update]);
    for before in [|_: &mut Server| (), |server: &mut Server| _ = server.stall(true), unlogged] {
        let mut server = Server::with_keys();
        before(&mut server);
        server.freeze(10_000).pass(0).journal.lose();
        assert!(server.stage.engine.recover_if_lost());
        server.stall(false).stage.play("N: PTTL lock\nN= :5000");
    }
}

#[test]
fn entries_that_wait_for_space_are_no_stall() {
    let mut server = Server::with_keys();
    server.hang().journal.refuse(WriteClass::ALL);
    server.pass(3000).stage.play("C: PTTL lock\nC= :3000");
}
