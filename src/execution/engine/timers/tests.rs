//! Checks that steps of the wall clock and restarts of the server do not change the duration of a lease.

use crate::base::time::{Clock, Machine};
use crate::config::Invocation;
use crate::execution::engine::{DirectoryGuard, Engine, Observer, open_journal};
use crate::storage::journal::Entry;
use crate::testing::size::seeds;
use crate::testing::transcript::{BEGINNING, Scratch, Stage};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const LEASE_MS: i64 = 10_000_000;

/// A machine with a data directory, on which the test starts one server after the other.
struct Host {
    dir: Scratch,
    machine: Machine,
    stage: Stage,
}

impl Host {
    fn new() -> Self {
        let (dir, machine) = (Scratch::new(), Machine::manual(BEGINNING));
        let stage = Self::start(&dir, &machine, true);
        Self { dir, machine, stage }
    }

    fn start(dir: &Scratch, machine: &Machine, appendonly: bool) -> Stage {
        let mut stage = Self::replay(dir, machine, appendonly);
        stage.engine.finish_startup(0).expect("sound data");
        stage
    }

    /// The first part of a start.
    fn replay(dir: &Scratch, machine: &Machine, appendonly: bool) -> Stage {
        let appendonly = if appendonly { "yes" } else { "no" };
        let options = ["--dir", dir.text(), "--appendonly", appendonly].map(Into::into);
        let Ok(Invocation::Serve(config)) = Invocation::parse(&options, &mut std::io::empty()) else { panic!() };
        let (journal, logged_time) = open_journal(&config, &DirectoryGuard::default()).expect("a sound log");
        Stage::with_clock(*config, journal, Clock::resume(machine.clone(), logged_time))
    }

    /// Stops the server, or kills it if `cleanly` is false, calls `meanwhile`, and starts another server.
    fn restart(&mut self, cleanly: bool, meanwhile: impl FnOnce(&Self)) {
        if cleanly {
            self.stage.engine.close_journal().expect("the disk works");
        }
        // The log writes all entries, but a killed server does not log the time.
        self.stage = Stage::new();
        meanwhile(self);
        self.stage = Self::start(&self.dir, &self.machine, true);
    }

    /// Sends a request, waits for the commit, and returns the reply as a number.
    fn request(&mut self, request: &str) -> i64 {
        self.stage.play(&format!("A: {request}"));
        if let Some(flush) = self.stage.engine.journal_flush() {
            flush(None);
        }
        while self.stage.engine.committed() < self.stage.engine.journal.last() {
            std::thread::yield_now();
        }
        let reply = self.stage.next_reply("A").expect("a reply");
        reply.trim_start_matches(':').parse().unwrap_or(-1)
    }

    fn wall_ms(&self) -> i64 {
        self.stage.clock.wall_us() / 1000
    }

    /// Advances the clock while the server runs.
    fn run(&mut self, seconds: i64) {
        for _ in 0..seconds {
            self.stage.advance(1000);
            self.stage.engine.tick();
        }
    }
}

#[test]
fn steps_of_the_wall_clock_and_restarts_do_not_change_a_lease() {
    const HOUR_US: i64 = 3_600_000_000;
    for (before_us, after_us) in [(HOUR_US, 0), (-HOUR_US, 0), (0, HOUR_US), (0, -HOUR_US), (HOUR_US, -2 * HOUR_US)] {
        for cleanly in [true, false] {
            let mut host = Host::new();
            host.stage.clock.step_wall_us(before_us);
            host.run(2);
            host.request("SET lock owner NX PX 30000");
            host.stage.clock.step_wall_us(after_us);
            host.run(2);
            // After a crash, a lock gets the lease that it had left at the last write.
            host.request("SET other 1");
            for restart in 1..=3 {
                host.restart(cleanly, |_| ());
                assert_eq!(host.request("PTTL lock"), 28_000, "{before_us} {after_us} {cleanly} {restart}");
            }
            assert_eq!(host.request("PEXPIRETIME lock"), host.wall_ms() + 28_000);
            host.run(28);
            assert_eq!(host.request("EXISTS lock"), 1, "the last millisecond has not passed");
            host.run(1);
            assert_eq!(host.request("EXISTS lock"), 0);
        }
    }
}

/// Steps the wall clock, waits, restarts the server and reboots the machine at random. Only a reboot after a crash may
/// extend a lease: by the time since the last entry, which is a minute at most. Deadlines given as Unix time always
/// follow the wall clock.
#[test]
fn no_restart_shortens_a_lease() {
    for seed in seeds(8) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let mut host = Host::new();
        let (mut left_ms, mut unsure_ms) = (LEASE_MS, 0);
        host.request(&format!("SET lock owner NX PX {LEASE_MS}"));
        let until_ms = host.wall_ms() + 100 * LEASE_MS;
        host.request(&format!("SET dated 1 PXAT {until_ms}"));
        for _ in 0..6 {
            let idle_s = random.random_range(0..200);
            host.run(idle_s);
            left_ms -= idle_s * 1000;
            host.stage.clock.step_wall_us(random.random_range(-5000..5000) * 1_000_000);
            let (cleanly, boots) = (random.random(), random.random());
            let off_us = random.random_range(0..100) * 1_000_000;
            host.restart(cleanly, |host| match boots {
                true => host.machine.reboot(off_us),
                false => host.machine.advance_us(off_us),
            });
            match boots {
                true if !cleanly => unsure_ms += 2000,
                true => {}
                false => left_ms -= off_us / 1000,
            }
            let found = host.request("PTTL lock");
            assert!((left_ms..=left_ms + unsure_ms).contains(&found), "seed {seed}: {found}, not {left_ms}");
            assert_eq!(host.request("PTTL dated"), until_ms - host.wall_ms(), "seed {seed}");
            assert_eq!(host.request("PEXPIRETIME dated"), until_ms, "seed {seed}");
        }
    }
}

/// `dump.rdb` contains Unix times. They count only after a reboot, because then nothing else is known.
#[test]
fn without_a_log_leases_follow_the_wall_clock_after_a_reboot() {
    let mut host = Host::new();
    host.stage = Host::start(&host.dir, &host.machine, false);
    host.request("SET lock owner PX 30000");
    host.request("SAVE");
    host.stage.clock.step_wall_us(10_000_000);
    host.stage = Host::start(&host.dir, &host.machine, false);
    assert_eq!(host.request("PTTL lock"), 30_000);
    host.request("SAVE");
    host.machine.reboot(10_000_000);
    host.stage = Host::start(&host.dir, &host.machine, false);
    assert_eq!(host.request("PTTL lock"), 20_000);
    // A new log continues the time of this server, not that of an older log in the directory. Keys from `dump.rdb`
    // still follow the wall clock.
    host.stage.play("A: CONFIG SET appendonly yes");
    host.stage.finish_journal_start();
    host.stage.play("A= +OK");
    host.request("SET fresh owner PX 30000");
    host.restart(true, |host| host.machine.advance_us(5_000_000));
    assert_eq!((host.request("PTTL lock"), host.request("PTTL fresh")), (15_000, 25_000));
    host.restart(true, |host| host.machine.reboot(5_000_000));
    assert_eq!((host.request("PTTL lock"), host.request("PTTL fresh")), (10_000, 20_000));
}

/// Clients wait during a step, and a restart repeats each step in the log.
#[test]
fn measured_a_step_of_the_wall_clock_visits_no_key() {
    let mut stage = Stage::new();
    let script = "for n = 1, 50000 do redis.call('SET', n, 1, 'PXAT', '4000000000000') end return 1";
    stage.play(&format!("A: EVAL \"{script}\" 0\nA= :1"));
    let (state, clock) = (&mut stage.engine.dataset.state, Clock::system());
    let start_us = clock.now_us();
    for step in 0..10_000 {
        state.set_wall_offset(step % 2 * 1000);
        assert!(clock.now_us() - start_us < 5_000_000, "500 million visits take longer");
    }
}

/// DBSIZE counts a key until the timer has deleted it.
#[test]
fn the_timer_deletes_keys_on_time_after_steps_of_the_wall_clock() {
    for step_s in [-3600, -3, 3, 50] {
        let mut host = Host::new();
        let until_ms = host.wall_ms() + 60_000;
        host.request(&format!("SET old 1 PXAT {until_ms}"));
        host.request(&format!("SET lease 1 PXAT {until_ms}"));
        host.request("PEXPIRE lease 7000000");
        host.run(1);
        host.stage.clock.step_wall_us(step_s * 1_000_000);
        host.run(1);
        host.request("SET new 1 PX 100000000");
        host.request(&format!("PEXPIREAT new {}", host.wall_ms() + 2000));
        for (seconds, keys) in [(2, 3), (1, 2), (55 - step_s, 2), (1, 1)] {
            host.run(seconds);
            assert_eq!(host.request("DBSIZE"), keys, "after a step of {step_s} s");
        }
    }
}

#[test]
fn flushed_database_follows_earlier_and_later_steps_of_the_wall_clock() {
    for flush in ["FLUSHDB", "FLUSHALL ASYNC"] {
        let mut host = Host::new();
        host.stage.clock.step_wall_us(3_600_000_000);
        host.request(flush);
        host.request(&format!("SET lock a PXAT {}", host.wall_ms() + 5000));
        host.stage.clock.step_wall_us(-2_000_000);
        assert_eq!(host.request("PTTL lock"), 7000, "after {flush}");
        for (seconds, keys) in [(7, 1), (1, 0)] {
            host.run(seconds);
            assert_eq!(host.request("DBSIZE"), keys, "after {flush}");
        }
    }
}

#[test]
fn steps_of_the_wall_clock_do_not_change_the_queue_of_the_fair_recipe() {
    let run = |stage: &mut Stage, source: &str, args: &str| {
        let words = ["EVAL", source, "3", "lock", "queue", "deadlines"].into_iter().chain(args.split(' '));
        stage.send("A", words.map(Vec::from).collect());
        stage.next_reply("A").expect("a reply")
    };
    let acquire = include_str!("../../../../lua/fair_acquire.lua");
    for step_us in [-3_600_000_000, 3_600_000_000] {
        let stage = &mut Stage::new();
        for args in ["holder 30000 1000", "crashed 30000 1000", "next 30000 5000", "cancelled 30000 9000"] {
            run(stage, acquire, args);
        }
        stage.clock.step_wall_us(step_us);
        stage.advance(400);
        assert_eq!(run(stage, include_str!("../../../../lua/fair_release.lua"), "holder turn:"), ":1");
        assert_eq!(run(stage, include_str!("../../../../lua/fair_cancel.lua"), "cancelled turn:"), ":1");
        assert_eq!(run(stage, acquire, "next 30000 2000"), "[:0, :600]", "the first client keeps its place");
        stage.advance(600);
        assert_eq!(run(stage, acquire, "next 30000 2000"), "[:1, :30000]");
        stage.play("A: EXISTS queue deadlines\nA= :0");
    }
}

#[test]
fn unix_deadline_is_correct_directly_after_a_step_of_the_wall_clock() {
    let mut stage = Stage::new();
    stage.play("A: SET lock a PX 30000\nA= +OK");
    stage.clock.step_wall_us(-3_600_000_000);
    stage.play("A: EXPIREAT lock 1699996460\nA= :1\nA: PTTL lock\nA= :60000");
}

#[test]
fn slow_start_does_not_shorten_the_lease_of_a_session_lock() {
    let mut host = Host::new();
    host.request("LOCK lock a SESSION");
    host.stage = Stage::new();
    host.stage = Host::replay(&host.dir, &host.machine, true);
    host.machine.advance_us(15_000_000);
    host.stage.engine.finish_startup(0).expect("sound data");
    assert_eq!(host.request("PTTL lock"), 10_000);
}

#[test]
fn session_lock_survives_swapdb_between_two_restarts() {
    let mut host = Host::new();
    host.request("LOCK lock a SESSION");
    host.run(20);
    host.restart(false, |_| ());
    host.request("SWAPDB 0 1");
    host.restart(false, |_| ());
    host.request("SELECT 1");
    assert_eq!(host.request("PTTL lock"), 10_000);
}

#[test]
fn failed_import_is_repeated_after_a_step_of_the_wall_clock() {
    let (dir, machine) = (Scratch::new(), Machine::manual(BEGINNING));
    for _ in 0..2 {
        let mut stage = Host::replay(&dir, &machine, true);
        let manifest = dir.path().join("appendonlydir/appendonly.aof.manifest");
        std::fs::write(manifest, "file missing.aof seq 1 type i\n").expect("a directory");
        stage.clock.step_wall_us(-3_600_000_000);
        stage.engine.finish_startup(0).expect_err("a file of redis-server is missing");
    }
}

/// Makes each extension of a lease take a second.
struct SlowExtensions;

impl Observer for SlowExtensions {
    fn wants_entries(&self) -> bool {
        true
    }

    fn entry_appended(&mut self, engine: &mut Engine, entry: Option<&Entry>, _: bool) {
        if entry.is_some_and(|entry| entry.effects.iter().any(|effect| effect.argv[0] == b"PEXPIREAT")) {
            engine.dataset.clock.advance_us(1_000_000);
        }
    }
}

#[test]
fn time_for_extending_leases_at_the_start_counts_for_no_lease() {
    let mut host = Host::new();
    host.request("SET lock owner NX PX 100");
    host.request("SET long owner PX 2000");
    host.request(&format!("SET date owner PXAT {}", host.wall_ms() + 10_000));
    host.stage = Stage::new();
    host.machine.advance_us(500_000);
    host.stage = Host::replay(&host.dir, &host.machine, true);
    host.stage.engine.local.observers.add(SlowExtensions);
    host.stage.engine.finish_startup(0).expect("sound data");
    // The clock returns to the next millisecond, which the second restart counts as its outage.
    for lock_ms in [99, 100] {
        assert_eq!(["PTTL lock", "PTTL long", "PTTL date"].map(|it| host.request(it)), [lock_ms, 1499, 8500]);
        host.restart(false, |_| {});
    }
}

#[test]
fn start_leaves_most_expired_keys_to_the_timer() {
    let mut host = Host::new();
    host.request("EVAL \"for key = 1, 12000 do redis.call('SET', key, 1, 'PX', 1) end\" 0");
    host.stage = Stage::new();
    host.machine.advance_us(1_000_000);
    host.stage = Host::replay(&host.dir, &host.machine, true);
    host.machine.advance_us(1_000_000);
    host.stage.engine.finish_startup(0).expect("sound data");
    assert_eq!(host.stage.engine.dataset.state.key_count(), 2000);
    host.run(1);
    assert_eq!(host.request("DBSIZE"), 0);
}

/// Otherwise the first renewals would wait for the entries of all extensions.
#[test]
fn extended_leases_are_committed_at_the_end_of_the_start() {
    let mut host = Host::new();
    host.request("SET lock a NX PX 100");
    host.stage = Stage::new();
    host.machine.advance_us(500_000);
    let mut engine = Host::replay(&host.dir, &host.machine, true).engine;
    let replayed = engine.journal.last();
    engine.finish_startup(0).expect("sound data");
    assert!(engine.journal.last() > replayed && engine.committed() == engine.journal.last());
}

#[test]
fn attempt_that_its_owner_has_given_up_releases_no_session_lock_after_a_restart() {
    let mut host = Host::new();
    let token = host.request("LOCK lock a SESSION");
    host.restart(false, |_| ());
    assert_eq!(host.request("LOCK lock a SESSION XX"), token);
    assert!(host.request("LOCK new a SESSION") > token);
    host.stage.play("A.close");
    assert_eq!(host.request("EXISTS new"), 0);
    host.run(9);
    assert_eq!(host.request("EXISTS lock"), 1);
    host.run(1);
    assert_eq!(host.request("EXISTS lock"), 0);
}
