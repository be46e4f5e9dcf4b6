//! The rule for forgotten holds on a single server, and the leases after its restart. One thread uses the lock `k`.
//! `testing/simulation/forgotten.rs` has a cluster.

use crate::base::mistake::{Mistake, make};
use crate::base::time::{Clock, LoggedTime, Machine};
use crate::database::command::snapshot;
use crate::execution::engine::lock::Breaks;
use crate::storage::journal::{Flaky, Journal};
use crate::testing::transcript::LockCall::{self, Lock, Read, Renew, Unlock, Unread, Unwrite, Write};
use crate::testing::transcript::{AgentClient, BEGINNING, Scratch, Stage, config_of};

const LEASE_MS: i64 = 5000;
const STEP_MS: i64 = 250;

struct Server {
    stage: Stage,
    journal: Flaky,
    machine: Machine,
    dir: Scratch,
    options: &'static [&'static str],
    /// Whether the journal commits nothing.
    is_stalled: bool,
    next_tick_ms: i64,
}

impl Server {
    fn new() -> Self {
        Self::with_options(&[])
    }

    fn with_options(options: &'static [&'static str]) -> Self {
        let (stage, journal, machine) = (Stage::new(), Flaky::new(), Machine::manual(BEGINNING));
        let mut server =
            Self { stage, journal, machine, dir: Scratch::new(), options, is_stalled: false, next_tick_ms: 0 };
        server.start_after(0);
        server
    }

    /// A server on which the thread has taken the lock.
    fn holding() -> Self {
        let mut server = Self::new();
        server.call(Lock);
        server
    }

    /// Kills the server, unless it has stopped, and starts another one.
    fn start_after(&mut self, down_ms: i64) -> &mut Self {
        self.machine.advance_us(down_ms * 1000);
        let clock = Clock::resume(self.machine.clone(), LoggedTime::default());
        let config = config_of(&[&["--appendonly", "yes", "--dir", self.dir.text()], self.options].concat());
        self.stage = Stage::with_clock(config, Box::new(self.journal.clone()), clock);
        self.stage.engine.finish_startup(0).expect("a sound journal");
        self.next_tick_ms = 0;
        self.pass(0)
    }

    fn crash(&mut self) -> &mut Self {
        self.start_after(100)
    }

    fn stop_for(&mut self, down_ms: i64) -> &mut Self {
        Breaks::of(&mut self.stage.engine).stop_serving();
        self.stage.engine.close_journal().expect("a sound journal");
        self.journal.commit_all();
        self.start_after(down_ms)
    }

    /// Replaces the entries by a snapshot, for the next start.
    fn compact(&mut self) -> &mut Self {
        let (engine, mut journal) = (&self.stage.engine, Flaky::new());
        snapshot(engine.state(), engine.now(), |entry| _ = journal.append(&entry));
        journal.commit_all();
        self.journal = journal;
        self
    }

    fn commit(&mut self) -> &mut Self {
        if !self.is_stalled {
            self.journal.commit_all();
            Breaks::of(&mut self.stage.engine).doubt_late_grants();
            self.journal.commit_all();
        }
        self
    }

    fn stall(&mut self, is_stalled: bool) -> &mut Self {
        self.is_stalled = is_stalled;
        self.commit()
    }

    fn pass(&mut self, ms: i64) -> &mut Self {
        for step_ms in (0..ms / STEP_MS).map(|_| STEP_MS).chain([ms % STEP_MS]) {
            self.stage.advance(step_ms);
            if self.stage.clock.now().0 >= self.next_tick_ms {
                self.next_tick_ms = self.stage.clock.now().0 + 1000;
                self.stage.engine.tick();
            }
            self.commit();
        }
        self
    }

    fn send(&mut self, request: &str) -> &mut Self {
        self.stage.play(&format!("A: {request}"));
        self.commit()
    }

    fn ask(&mut self, request: &str) -> String {
        self.stage.play(&format!("B: {request}"));
        self.commit().stage.next_reply("B").expect("a reply")
    }

    fn call(&mut self, call: LockCall) -> &mut Self {
        self.send(&call.request("k", LEASE_MS))
    }

    fn is_held(&self) -> bool {
        self.stage.engine.state().live_value(0, b"k", self.stage.clock.now()).is_some()
    }

    /// The thread makes these calls again and again. Returns after how long the hold beneath them has ended; `None` if
    /// it outlasts three leases.
    fn repeat(&mut self, calls: [LockCall; 2]) -> Option<i64> {
        (0..3 * LEASE_MS).step_by(STEP_MS as usize).find(|_| {
            let has_ended = !self.is_held();
            self.call(calls[0]).call(calls[1]).pass(STEP_MS);
            has_ended
        })
    }

    #[track_caller]
    fn assert_stays(&mut self) {
        assert_eq!(self.repeat([Lock, Unlock]), None, "the hold has ended");
    }

    #[track_caller]
    fn assert_ends_after(&mut self, ms: i64) {
        let ended_ms = self.repeat([Lock, Unlock]).expect("the hold stays");
        assert!((ms..=ms + STEP_MS).contains(&ended_ms), "the hold has ended after {ended_ms} ms");
    }
}

/// The scenario must pass, and must fail with each of the mistakes.
fn reveals(mistakes: &[Mistake], scenario: fn()) {
    scenario();
    for mistake in mistakes {
        make(Some(*mistake));
        let played = std::panic::catch_unwind(scenario);
        make(None);
        assert!(played.is_err(), "the scenario does not reveal {mistake:?}");
    }
}

#[test]
fn forgotten_hold_ends_with_the_lease_that_it_had_at_the_crash() {
    reveals(&[Mistake::RenewByReentry], || Server::holding().crash().assert_ends_after(LEASE_MS));
    Server::holding().pass(1000).send("SET other 1").start_after(20_000).assert_ends_after(LEASE_MS - 1000);
}

#[test]
fn forgotten_hold_of_a_writer_ends_whether_it_writes_or_reads_again() {
    reveals(&[Mistake::CountOnlyWriter], || {
        for calls in [[Write, Unwrite], [Read, Unread]] {
            assert_eq!(Server::new().call(Write).crash().repeat(calls), Some(LEASE_MS + STEP_MS), "{calls:?}");
        }
    });
}

#[test]
fn reentries_keep_a_hold_without_a_break_or_with_the_option() {
    reveals(&[Mistake::DoubtWithoutBreak, Mistake::DoubtAnyClient], || {
        Server::holding().assert_stays();
    });
    Server::with_options(&["--lock-end-forgotten", "no"]).call(Lock).crash().assert_stays();
    Server::holding().crash().call(Unlock).call(Lock).assert_stays();
}

#[test]
fn hold_that_was_reentered_or_renewed_before_the_crash_stays() {
    reveals(&[Mistake::DoubtReenteredHold], || Server::holding().call(Lock).call(Unlock).crash().assert_stays());
    reveals(&[Mistake::DoubtRenewedHold], || Server::holding().pass(10).call(Renew).crash().assert_stays());
    Server::holding().send("PEXPIRE k 4000").crash().assert_stays();
    Server::holding().send("PERSIST k").send("PEXPIRE k 4000").crash().assert_stays();
}

#[test]
fn hold_of_unknown_age_stays() {
    reveals(&[Mistake::DoubtLoadedHold], || Server::holding().pass(10).compact().crash().assert_stays());
    Server::holding().send("RENAME k old").send("COPY old k").crash().assert_stays();
}

#[test]
fn only_a_long_stop_is_a_break() {
    reveals(&[Mistake::BreakAtPlannedChange], || Server::holding().stop_for(2000).assert_stays());
    reveals(&[Mistake::IgnoreLongStop], || Server::holding().stop_for(2001).assert_ends_after(LEASE_MS));
    Server::holding().stop_for(100).crash().assert_ends_after(LEASE_MS);
}

#[test]
fn doubt_outlasts_later_breaks_and_restarts() {
    reveals(&[Mistake::ForgetBreak, Mistake::RenewByExtension], || {
        Server::holding().crash().call(Lock).call(Unlock).crash().stop_for(100).assert_ends_after(LEASE_MS);
    });
}

#[test]
fn restart_adds_its_time_to_the_own_deadline_beneath_an_inner_hold() {
    Server::holding().crash().pass(1000).call(Lock).start_after(9000).call(Unlock).assert_ends_after(LEASE_MS - 1000);
}

#[test]
fn loss_of_entries_is_a_break() {
    let mut server = Server::holding();
    server.stall(true).call(Unlock).journal.lose();
    assert!(server.stage.engine.recover_if_lost());
    server.stage.close_killed();
    server.stall(false).assert_ends_after(LEASE_MS);
}

#[test]
fn inner_hold_keeps_its_whole_lease() {
    reveals(&[Mistake::EndInnerHold], || {
        let mut server = Server::holding();
        assert!(server.crash().pass(4000).call(Lock).pass(LEASE_MS).is_held());
        assert!(!server.call(Unlock).is_held());
    });
    assert!(Server::new().call(Write).crash().pass(4000).call(Read).pass(LEASE_MS).is_held());
}

#[test]
fn release_never_gets_more_time_than_it_has_asked_for() {
    let mut server = Server::new();
    server.send(&Lock.request("k", 600_000)).crash().assert_stays();
    assert_eq!(server.call(Lock).call(Unlock).ask("PTTL k"), format!(":{LEASE_MS}"));
}

#[test]
fn renewal_at_the_own_count_ends_the_doubt() {
    reveals(&[Mistake::KeepDoubt], || {
        Server::holding().crash().call(Lock).call(Unlock).pass(1001).call(Renew).assert_stays();
    });
    Server::holding().crash().call(Renew).assert_stays();
    Server::holding().crash().call(Lock).call(Unlock).send("PERSIST k").assert_stays();
}

#[test]
fn renewal_of_an_inner_hold_only_moves_the_own_deadline() {
    reveals(&[Mistake::IgnoreInnerRenewal, Mistake::TrustInnerRenewal], || {
        Server::holding().crash().call(Lock).pass(3000).call(Renew).call(Unlock).assert_ends_after(LEASE_MS);
    });
    reveals(&[Mistake::TrustStrayRenewal], || {
        Server::holding().crash().call(Lock).call(Unlock).pass(1000).call(Renew).assert_ends_after(LEASE_MS);
    });
}

#[test]
fn renewal_after_a_release_without_a_ttl_counts_also_after_a_restart() {
    let mut server = Server::new();
    server.call(Write).crash().call(Read).call(Unread).send("PEXPIRE k 9000").crash();
    assert_eq!(server.repeat([Write, Unwrite]), Some(9000 + STEP_MS));
}

#[test]
fn only_a_late_grant_is_in_doubt_after_a_stall() {
    Server::new().stall(true).call(Lock).pass(2001).stall(false).assert_ends_after(LEASE_MS - 2001);
    Server::new().stall(true).call(Lock).pass(2000).stall(false).assert_stays();
    reveals(&[Mistake::DoubtPromptGrant], || {
        Server::holding().stall(true).send(&Lock.request("other", LEASE_MS)).pass(4000).stall(false).assert_stays();
    });
    Server::new().stall(true).call(Lock).pass(3000).call(Renew).stall(false).assert_stays();
}

#[test]
fn late_grant_says_nothing_about_the_next_hold() {
    let mut server = Server::new();
    server.stall(true).call(Lock).pass(3000).send("DEL k").call(Lock).stall(false).assert_stays();
}

#[test]
fn reentries_during_a_stall_belong_to_the_own_count() {
    reveals(&[Mistake::CountOnlyFirstGrant], || {
        Server::new().stall(true).call(Lock).pass(3000).call(Lock).pass(3000).stall(false).assert_ends_after(2000);
    });

    // The thread gets the reply to its last request, so it knows of one of the two holds.
    reveals(&[Mistake::KeepOwnCount], || {
        let mut server = Server::new();
        server.stall(true).call(Lock).pass(3000).call(Lock).stall(false).call(Unlock);
        assert!(server.pass(4000).call(Lock).pass(LEASE_MS).is_held());
    });
}

#[test]
fn stall_lasts_while_each_commit_is_late() {
    reveals(&[Mistake::EndStallEarly], || {
        let mut server = Server::new();
        server.stall(true).call(Lock).pass(4000).journal.commit_all();
        server.pass(500).call(Lock).pass(3500).stall(false).assert_ends_after(LEASE_MS - 3500);
    });
}

#[test]
fn request_that_has_waited_for_a_frozen_server_is_late() {
    fn thawed(frozen_ms: i64) -> Server {
        let server = Server::new();
        server.machine.advance_us(frozen_ms * 1000);
        server
    }

    // The periodic work may run before or after the requests.
    reveals(&[Mistake::IgnoreStandstill], || thawed(3001).call(Lock).call(Lock).assert_ends_after(LEASE_MS + STEP_MS));
    thawed(3001).pass(1).call(Lock).pass(STEP_MS).assert_ends_after(LEASE_MS - STEP_MS);

    thawed(3000).call(Lock).assert_stays();
    thawed(3001).pass(0).pass(STEP_MS).call(Lock).assert_stays();
}

#[test]
fn grant_through_an_agent_is_in_doubt_only_if_that_has_ended() {
    fn after_cut(is_restored: bool) -> Server {
        let (mut server, mut client) = (Server::new(), AgentClient::new(1));
        let exchange = |server: &mut Server, client: &mut AgentClient| {
            for _ in 0..3 {
                client.exchange(&mut server.stage);
                server.commit();
            }
        };
        client.send(&Lock.request("k", LEASE_MS));
        exchange(&mut server, &mut client);
        assert_eq!(client.replies(), [":1"]);

        client.cut().expect("a link").close(&mut server.stage);
        if is_restored {
            client.send("PING");
            exchange(&mut server, &mut client);
            assert_eq!(client.replies(), ["+PONG"]);
        }
        server
    }

    after_cut(false).assert_ends_after(LEASE_MS);
    after_cut(false).call(Lock).call(Unlock).stop_for(0).assert_ends_after(LEASE_MS);
    after_cut(false).call(Unlock).call(Lock).assert_stays();
    after_cut(true).assert_stays();
}

#[test]
fn maximum_of_the_watchdog_counts_from_the_own_deadline() {
    Server::with_options(&["--lock-watchdog", "k 3s"]).call(Lock).crash().assert_ends_after(LEASE_MS + 3000);
}

#[test]
fn end_wakes_the_waiters_and_is_in_the_history() {
    let mut server = Server::holding();
    server.crash().pass(4000).call(Lock);
    server.stage.play("W: SUBSCRIBE redisson_lock__channel:{k}\nW~ [\"subscribe\"");
    server.pass(2000).stage.play("W! nothing");

    server.call(Unlock).pass(1).stage.play("W= [\"message\", \"redisson_lock__channel:{k}\", \"0\"]");
    assert!(server.ask("LOCKS HISTORY").contains(r#""end", "forgotten""#));
    assert_eq!(crate::execution::server_commands::lock_metrics(&mut server.stage.engine).forgotten, 1);

    server.call(Lock).crash().pass(LEASE_MS + 1);
    assert!(server.ask("LOCKS HISTORY").contains(r#""end", "expired""#), "no reentry has tried to keep it");
}

#[test]
fn view_shows_a_hold_that_only_reentries_keep() {
    let mut server = Server::holding();
    server.pass(4000).call(Lock).call(Unlock);
    assert!(!server.ask("LOCKS GET k").contains("reentered-ms"));

    let report = server.pass(3000).ask("LOCKS GET k");
    assert!(report.contains(r#""renewed-ms", :7000"#) && report.contains(r#""reentered-ms", :2000"#), "{report}");
    assert!(!server.call(Renew).ask("LOCKS GET k").contains("reentered-ms"));
}

#[test]
fn restart_gives_certain_locks_the_lease_that_they_had_left() {
    let mut server = Server::with_options(&["--lock-names-exclude", "lockout"]);
    server.call(Lock).send("LOCK own a PX 5000").send("LOCK shared a SHARED PX 5000").send("LOCK session a SESSION");
    server.send("SET lock a NX PX 5000").send("SET lock:long a NX PX 70000").send("SET lock:longer a NX PX 600000");
    server.send("SET code 1 NX PX 5000").send("SET lock:plain a PX 5000").send("SET lockout a NX PX 5000");
    server.send(&format!("SET lock:dated a NX PXAT {}", BEGINNING.0 + 5000));
    server.pass(1000).send("SET other 1").start_after(30_000);

    for _ in 0..2 {
        let mut left = |keys: &str| keys.split(' ').map(|key| server.ask(&format!("PTTL {key}"))).collect::<String>();
        assert_eq!(left("k own shared lock"), ":4000".repeat(4));
        assert_eq!(left("session lock:long lock:longer"), ":10000:60000:569000");
        assert_eq!(left("code lock:plain lockout lock:dated"), ":-2".repeat(4));
        assert_eq!(server.ask("LOCKCHECK shared a"), server.ask("LOCKCHECK own a"));
        server.start_after(0);
    }
}
