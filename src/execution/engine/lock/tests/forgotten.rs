//! The rule for forgotten holds on a single server. One thread uses the lock `k`. `testing/simulation/` has a cluster,
//! and random programs.

use crate::base::mistake::Mistake;
use crate::testing::single::{STEP_MS, SingleServer as Server, reveals};
use crate::testing::transcript::AgentClient;
use crate::testing::transcript::LockCall::{self, Lock, Read, Renew, Unlock, Unread, Unwrite, Write};

const LEASE_MS: i64 = 5000;

impl Server {
    /// A server on which the thread has taken the lock.
    fn holding() -> Self {
        let mut server = Self::new();
        server.call(Lock);
        server
    }

    /// A server on which the thread has just been refused. Its last lease ends in a second.
    fn refusing() -> Self {
        let mut server = Self::holding();
        server.crash().pass(2000).call(Lock).call(Unlock).pass(4000);
        assert!(server.is_refused(Lock));
        server
    }

    fn call(&mut self, call: LockCall) -> &mut Self {
        assert!(!self.is_refused(call), "{call:?} is refused");
        self
    }

    fn is_refused(&mut self, call: LockCall) -> bool {
        let request = call.request("k", LEASE_MS);
        if self.is_stalled {
            self.send(&request);
            return false;
        }
        self.ask(&request).starts_with("-ERR forgotten hold")
    }

    fn is_held(&self) -> bool {
        self.stage.engine.state().live_value(0, b"k", self.stage.clock.now()).is_some()
    }

    /// The thread makes these calls again and again. Returns after how long the first is refused; `None` if the hold
    /// beneath them outlasts three leases.
    #[track_caller]
    fn repeat(&mut self, [take, release]: [LockCall; 2]) -> Option<i64> {
        (0..3 * LEASE_MS).step_by(STEP_MS as usize).find(|_| {
            assert!(self.is_held(), "the hold has ended without an error");
            let is_refused = self.is_refused(take);
            if !is_refused {
                self.call(release).pass(STEP_MS);
            }
            is_refused
        })
    }

    #[track_caller]
    fn assert_stays(&mut self) {
        assert_eq!(self.repeat([Lock, Unlock]), None, "the hold is refused");
    }

    /// The hold must then last for exactly the lease that its last release has set.
    #[track_caller]
    fn assert_refused_after(&mut self, ms: i64) {
        let refused_ms = self.repeat([Lock, Unlock]).expect("the hold stays");
        assert!((ms..=ms + STEP_MS).contains(&refused_ms), "the hold is refused after {refused_ms} ms");
        assert!(self.pass(LEASE_MS - STEP_MS).is_held() && self.is_refused(Lock));
        assert!(!self.pass(1).is_held());
    }
}

#[test]
fn forgotten_hold_is_refused_after_the_lease_that_it_had_at_the_crash() {
    reveals(&[Mistake::RenewByReentry, Mistake::ShortenLease], || {
        Server::holding().crash().assert_refused_after(LEASE_MS)
    });
    Server::holding().pass(1000).send("SET other 1").start_after(20_000).assert_refused_after(LEASE_MS - 1000);
}

#[test]
fn forgotten_hold_of_a_writer_is_refused_whether_it_writes_or_reads_again() {
    reveals(&[Mistake::CountOnlyWriter], || {
        for calls in [[Write, Unwrite], [Read, Unread]] {
            assert_eq!(Server::new().call(Write).crash().repeat(calls), Some(LEASE_MS + STEP_MS), "{calls:?}");
        }

        // The read lock is an inner hold.
        let mut server = Server::new();
        server.call(Write).crash().pass(4000).send(&Read.request("k", 20_000)).pass(2000).call(Write);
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
    reveals(&[Mistake::DoubtLoadedHold], || Server::holding().pass(10).compact_to_commands().crash().assert_stays());
    Server::holding().pass(10).compact().crash().assert_stays();
    Server::holding().send("RENAME k old").send("COPY old k").crash().assert_stays();
}

#[test]
fn only_a_long_stop_is_a_break() {
    reveals(&[Mistake::BreakAtPlannedChange], || Server::holding().stop_for(2000).assert_stays());
    reveals(&[Mistake::IgnoreLongStop], || Server::holding().stop_for(2001).assert_refused_after(LEASE_MS));
    Server::holding().stop_for(100).crash().assert_refused_after(LEASE_MS);
}

#[test]
fn doubt_outlasts_later_breaks_and_restarts() {
    reveals(&[Mistake::ForgetBreak], || {
        Server::holding().crash().call(Lock).call(Unlock).crash().stop_for(100).assert_refused_after(LEASE_MS);
    });
    reveals(&[Mistake::RenewByExtension], || Server::holding().stop_for(100).crash().assert_refused_after(LEASE_MS));
}

#[test]
fn later_break_sets_the_own_deadline_and_the_own_count_anew() {
    Server::holding().crash().pass(1000).call(Lock).start_after(9000).assert_refused_after(LEASE_MS);
    Server::holding().crash().pass(1000).stall(true).call(Lock).pass(2100).stall(false).assert_refused_after(2900);
}

#[test]
fn short_stop_adds_its_time_to_the_own_deadline() {
    Server::holding().crash().pass(1000).call(Lock).stop_for(1500).call(Unlock).assert_refused_after(LEASE_MS - 1000);
}

#[test]
fn loss_of_entries_is_a_break() {
    let mut server = Server::holding();
    server.stall(true).call(Unlock).journal.lose();
    assert!(server.stage.engine.recover_if_lost());
    server.stage.close_killed();
    server.stall(false).assert_refused_after(LEASE_MS);
}

#[test]
fn inner_hold_can_renew_by_locking_again() {
    reveals(&[Mistake::RefuseInnerHold], || {
        let mut server = Server::holding();
        server.crash().pass(4000).call(Lock).pass(4000).call(Lock).pass(4000).call(Unlock).call(Unlock);
        assert!(server.is_refused(Lock));
    });
}

#[test]
fn hold_keeps_the_lease_that_a_reentry_has_got() {
    reveals(&[Mistake::ShortenLease], || {
        let mut server = Server::holding();
        server.crash().send(&Lock.request("k", 300_000)).send(&Unlock.request("k", 300_000));
        assert_eq!(server.pass(10_000).ask("PTTL k"), ":290000");
        server.call(Unlock);
    });
}

#[test]
fn refused_hold_cannot_be_released_after_any_restart() {
    reveals(&[Mistake::AllowRefusedRelease], || assert!(Server::refusing().is_refused(Unlock)));
    reveals(&[Mistake::ForgetRefusal], || assert!(Server::refusing().crash().is_refused(Unlock)));
    assert!(Server::refusing().compact().start_after(20_000).is_refused(Unlock));

    assert_eq!(Server::refusing().ask("DEL k"), ":1");
    let error = Server::refusing().ask(&Lock.request("k", LEASE_MS));
    assert!(error.contains("expires in 1000 ms"), "{error}");
}

#[test]
fn error_of_a_refusal_waits_for_its_commit() {
    let mut server = Server::holding();
    server.crash().pass(2000).call(Lock).call(Unlock).pass(4000).stall(true);
    for client in ["first", "second"] {
        server.stage.play(&format!("{client}: {}\n{client}! nothing", Lock.request("k", LEASE_MS)));
    }
    server.stall(false).stage.play("first~ -ERR forgotten hold\nsecond~ -ERR forgotten hold");
}

#[test]
fn renewal_lifts_a_refusal_but_not_the_doubt() {
    Server::refusing().call(Renew).assert_refused_after(LEASE_MS);
    Server::refusing().call(Renew).crash().call(Unlock);
    reveals(&[Mistake::RenewalEndsDoubt], || Server::holding().crash().call(Renew).assert_refused_after(LEASE_MS));
    Server::holding().crash().call(Lock).call(Unlock).send("PERSIST k").assert_stays();
}

#[test]
fn outermost_lease_counts_although_an_inner_call_asks_for_less() {
    let mut server = Server::new();
    server.send(&Lock.request("k", 600_000)).crash().call(Lock).call(Renew).call(Unlock).assert_stays();
}

#[test]
fn renewal_moves_the_own_deadline() {
    reveals(&[Mistake::IgnoreRenewal], || {
        Server::holding().crash().call(Lock).pass(3000).call(Renew).call(Unlock).assert_refused_after(LEASE_MS);
    });
}

#[test]
fn renewal_after_a_release_without_a_ttl_counts_also_after_a_restart() {
    let mut server = Server::new();
    server.call(Write).crash().call(Read).call(Unread).send("PEXPIRE k 9000").stop_for(0);
    assert_eq!(server.repeat([Write, Unwrite]), Some(9000 + STEP_MS));
}

#[test]
fn only_a_late_grant_is_in_doubt_after_a_stall() {
    Server::new().stall(true).call(Lock).pass(2001).stall(false).assert_refused_after(LEASE_MS - 2001);
    Server::new().stall(true).call(Lock).pass(2000).stall(false).assert_stays();
    reveals(&[Mistake::DoubtPromptGrant], || {
        Server::holding().stall(true).send(&Lock.request("other", LEASE_MS)).pass(4000).stall(false).assert_stays();
    });
    Server::new().stall(true).call(Lock).pass(2100).call(Renew).stall(false).assert_stays();

    // The extension moves the own deadline, but is no renewal.
    Server::new().stall(true).call(Lock).pass(45_000).stall(false).pass(2000).assert_refused_after(3900 - 2000);
}

#[test]
fn late_grant_says_nothing_about_the_next_hold() {
    let mut server = Server::new();
    server.stall(true).call(Lock).pass(2100).send("DEL k").call(Lock).stall(false).assert_stays();
}

#[test]
fn reentries_behind_a_slow_commit_belong_to_the_own_count() {
    reveals(&[Mistake::CountOnlyFirstGrant], || {
        Server::new().stall(true).call(Lock).pass(50).call(Lock).pass(2050).stall(false).assert_refused_after(2950);
    });

    // The thread gets the reply to its last request, so it knows of one of the two holds.
    reveals(&[Mistake::KeepOwnCount], || {
        let mut server = Server::new();
        server.stall(true).call(Lock).pass(2100).call(Lock).stall(false).call(Unlock);
        server.pass(4000).call(Lock).pass(4000).call(Lock);
    });
}

#[test]
fn break_lasts_while_each_commit_is_late() {
    let mut server = Server::new();
    server.stall(true).call(Lock).pass(2100).journal.commit_all();
    server.stage.engine.follow_commit();
    server.call(Lock).pass(2050).stall(false).assert_refused_after(LEASE_MS - 2050);
}

#[test]
fn request_that_has_waited_for_a_frozen_server_is_late() {
    fn thawed(frozen_ms: i64) -> Server {
        let server = Server::new();
        server.machine.advance_us(frozen_ms * 1000);
        server
    }

    // The periodic work may run before or after the requests.
    reveals(&[Mistake::IgnoreBacklog], || {
        thawed(2001).call(Lock).call(Lock).pass(2000).assert_refused_after(LEASE_MS - 2000);
    });
    thawed(2001).pass(1).call(Lock).pass(2000).assert_refused_after(LEASE_MS - 2000);

    // A busy server reads some of the requests that have waited only much later.
    thawed(2001).pass(0).pass(1900).call(Lock).pass(100).assert_refused_after(LEASE_MS - 100);
    thawed(2001).call(Lock).pass(1900).call(Lock).pass(100).assert_refused_after(LEASE_MS - 100);

    thawed(2000).call(Lock).assert_stays();
    thawed(2001).pass(0).pass(2000).call(Lock).assert_stays();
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

    after_cut(false).assert_refused_after(LEASE_MS);
    after_cut(false).call(Lock).call(Unlock).stop_for(0).assert_refused_after(LEASE_MS);
    after_cut(false).call(Unlock).call(Lock).assert_stays();
    after_cut(true).assert_stays();
}

#[test]
fn refusals_begin_after_the_maximum_of_the_watchdog_whose_extension_does_not_lift_them() {
    let mut server = Server::with_options(&["--lock-watchdog", "k 3s"]);
    assert_eq!(server.call(Lock).crash().repeat([Lock, Unlock]), Some(LEASE_MS + 3000 + STEP_MS));
    assert!(server.pass(LEASE_MS + 2000).is_refused(Unlock) && server.is_refused(Lock));
    assert!(!server.pass(1000).is_held());
}

#[test]
fn end_of_a_refused_hold_is_in_the_history_and_the_metrics() {
    let mut server = Server::refusing();
    assert!(server.pass(1001).ask("LOCKS HISTORY").contains(r#""end", "forgotten""#));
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
fn grant_that_the_agent_has_given_up_is_in_doubt() {
    const LONG_LEASE_MS: i64 = 300_000;

    let (mut server, mut client) = (Server::new(), AgentClient::new(1));
    client.send(&Lock.request("k", LONG_LEASE_MS));
    while !server.is_held() {
        client.read(usize::MAX);
        client.deliver(&mut server.stage);
        server.commit();
    }

    // Only the agent knows that the reply is late.
    client.relay.check_time(client.relay.deadline().expect("it waits"));
    assert!(client.replies()[0].ends_with("The request may have run"));
    client.deliver(&mut server.stage);
    client.cut().expect("a link").close(&mut server.stage);

    server.pass(LONG_LEASE_MS - 1000).call(Lock).call(Unlock);
    assert!(server.pass(2000).is_refused(Lock));
}
