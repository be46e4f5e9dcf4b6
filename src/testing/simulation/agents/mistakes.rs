//! Mistakes in the protocol of the agent, and in the handover of watches. For each there is a schedule that passes,
//! and that fails if it is made.
//!
//! `execution/engine/agent/tests.rs` has [`Mistake::ReceiptInLaterEntry`], which needs a journal that splits a batch.

use super::{forget_receipts, upgrade};
use crate::agent_protocol::frame::STAMP_FRAME_BYTES;
use crate::base::mistake::{Mistake, make};
use crate::execution::engine::commands::operations::DebugSwitch;
use crate::execution::planned_failover::timeline::HANDOVER_WATCH_BYTES_MAX;
use crate::storage::journal::NodeId;
use crate::testing::simulation::World;
use crate::testing::transcript::{AgentClient, AgentLink, request_bytes};

/// The type of the messages with entries.
const APPEND: u8 = 0;

/// One client, whose agent uses `node`.
struct Schedule {
    world: World,
    client: AgentClient,
    node: NodeId,
}

impl Schedule {
    fn new() -> Self {
        let mut world = World::new(0);
        let mut schedule = Self { node: upgrade(&mut world), world, client: AgentClient::new(1) };
        schedule.replies();
        schedule
    }

    /// The node gets the requests, and has the time to commit them. The agent reads nothing.
    fn deliver(&mut self) {
        for ms in [120, 0] {
            self.world.on_node(self.node, |stage| self.client.deliver(stage));
            self.world.pass(ms);
        }
    }

    fn replies(&mut self) -> String {
        for _ in 0..3 {
            self.deliver();
            self.client.read(usize::MAX);
        }
        self.client.replies().join("; ")
    }

    fn ask(&mut self, requests: &str) -> String {
        self.client.send(requests);
        self.replies()
    }

    /// The requests run, and the link fails before their replies arrive.
    fn lose(&mut self, requests: &str) -> &mut Self {
        self.client.send(requests);
        self.deliver();
        self.client.cut();
        self
    }

    fn crash_leader(&mut self) -> &mut Self {
        self.world.crash(self.node, 0.0);
        self.client.cut();
        self.node = self.world.wait_for_leader(Some(self.node));
        self
    }

    /// The client of the agent and a direct one each watch their lock, and prepare its release.
    fn watch(&mut self) {
        self.ask_directly("SET k mine PX 5000");
        self.ask_directly("SET direct mine PX 5000");
        self.ask("WATCH other k; MULTI; DEL k");
        for request in ["WATCH other direct", "MULTI", "DEL direct"] {
            self.world.ask(self.node, "watcher", request);
        }
    }

    /// A planned failover. The connections of [`Schedule::watch`] have not arrived when it returns.
    fn fail_over(&mut self) -> &mut Self {
        self.fail_over_with(|_| ())
    }

    /// Calls `meanwhile` after the idle clients are copied.
    fn fail_over_with(&mut self, meanwhile: fn(&mut Self)) -> &mut Self {
        self.world.move_us = 1_000_000..1_000_001;
        self.world.transfer_leadership(self.node, self.node % 3 + 1);
        self.world.pass(5);
        meanwhile(self);
        self.world.pass(295);
        self.world.on_node(self.node, |stage| self.client.link.iter_mut().for_each(|link| link.serve(stage)));
        self.client.read(usize::MAX);
        self.node = self.node % 3 + 1;
        self
    }

    /// Sends EXEC for both clients of [`Schedule::watch`], and returns the replies.
    fn release(&mut self) -> String {
        self.replies();
        self.world.pass(1000);
        let direct = self.world.ask(self.node, "watcher", "EXEC").expect("a reply");
        format!("{direct}; {}", self.ask("EXEC"))
    }

    fn serve(&mut self, link: &mut AgentLink) {
        self.world.on_node(self.node, |stage| link.serve(stage));
    }

    /// The reply to a client without an agent.
    fn ask_directly(&mut self, request: &str) -> String {
        self.world.ask(self.node, "other", request).expect("a reply")
    }
}

/// `play` returns `right` without the mistake, and `wrong` with it.
#[track_caller]
fn reveals(mistake: Mistake, [right, wrong]: [&str; 2], play: fn(&mut Schedule) -> String) {
    let outcomes = [Some(mistake), None].map(|mistake| {
        make(mistake);
        play(&mut Schedule::new())
    });
    assert_eq!(outcomes, [wrong, right]);
}

#[test]
fn a_read_before_a_write_keeps_its_reply() {
    reveals(Mistake::OmitReads, ["nil; :1", ""], |it| it.lose("GET k; INCR k").crash_leader().replies());
}

#[test]
fn a_receipt_has_the_state_of_the_connection() {
    reveals(Mistake::OmitState, ["+OK; :1; :2", "+OK; :1; :1"], |it| {
        it.lose("SELECT 1; INCR k").crash_leader().ask("INCR k")
    });
}

#[test]
fn a_blocked_command_loses_no_element() {
    reveals(Mistake::ServeWithoutReceipt, [r#"["l", "a"]"#, r#"["l", "b"]"#], |it| {
        it.ask("BLPOP l 0");
        it.ask_directly("RPUSH l a b");
        it.crash_leader().replies()
    });
}

#[test]
fn a_message_arrives_once() {
    reveals(Mistake::PublishAsRead, ["1", "2"], |it| {
        let mut subscriber = it.world.on_node(it.node, AgentLink::open).expect("it runs");
        subscriber.to_server = request_bytes("SUBSCRIBE c");
        it.serve(&mut subscriber);
        it.lose("PUBLISH c m").replies();
        it.serve(&mut subscriber);
        std::iter::from_fn(|| subscriber.next_reply()).skip(1).count().to_string()
    });
}

/// The server reads the first link only after the second one has got its reply. Returns the next count.
fn deliver_late(it: &mut Schedule) -> String {
    it.client.send("INCR k");
    let mut late = it.client.cut().expect("a link");
    it.replies();
    it.serve(&mut late);
    it.ask_directly("INCR k")
}

#[test]
fn a_late_request_on_an_earlier_link_does_not_run() {
    reveals(Mistake::KeepEarlierLink, [":2", ":3"], deliver_late);
}

#[test]
fn a_late_attach_has_no_requests_after_it() {
    reveals(Mistake::SendBeforeAttached, [":2", ":3"], |it| {
        it.client.cut();
        it.world.on_node(it.node, |stage| it.client.connect(stage));
        deliver_late(it)
    });
}

#[test]
fn a_receipt_is_sent_only_after_its_commit() {
    reveals(Mistake::SendUncommittedReceipts, ["| :1; :2", ":1| :1"], |it| {
        it.world.lost = Some((it.node, APPEND));
        let early = it.lose("INCR k").replies();
        format!("{early}| {}", it.crash_leader().ask("INCR k"))
    });
}

#[test]
fn a_deposed_leader_does_not_say_that_a_request_has_not_run() {
    reveals(Mistake::AttachUnconfirmed, ["", "-READONLY"], |it| {
        let old = it.node;
        it.world.pause(old, 10_000);
        it.client.cut();
        it.node = it.world.wait_for_leader(Some(old));
        it.replies();
        it.lose("INCR k");
        (it.node, it.client.now.0) = (old, 3000);
        it.replies().split(' ').take(1).collect()
    });
}

#[test]
fn a_forgotten_receipt_closes_the_connection() {
    reveals(Mistake::IgnoreHorizon, ["", ":2"], |it| {
        it.lose("INCR k").crash_leader();
        forget_receipts(&mut it.world, it.node);
        it.replies()
    });
}

#[test]
fn a_stamp_follows_the_replies_that_it_covers() {
    reveals(Mistake::StampFirst, [":1", ":2"], |it| {
        it.lose("INCR k").crash_leader().deliver();
        it.client.read(STAMP_FRAME_BYTES);
        it.client.cut();
        forget_receipts(&mut it.world, it.node);
        it.replies()
    });
}

#[test]
fn a_shared_stamp_waits_for_the_replies_that_it_covers() {
    reveals(Mistake::SharedStampFirst, ["", ":2"], |it| {
        it.lose("INCR k");
        it.world.on_node(it.node, |stage| it.client.share_stamp(stage));
        forget_receipts(&mut it.world, it.node);
        it.replies()
    });
}

#[test]
fn a_shared_stamp_counts_no_receipt_that_a_failover_can_undo() {
    reveals(Mistake::ShareUncommittedStamp, ["", ":2"], |it| {
        let mut other = AgentClient::new(2);
        std::mem::swap(&mut it.client, &mut other);
        it.replies();
        it.world.lost = Some((it.node, APPEND));
        other.send("INCR lost; INCR lost");
        let stamp = it.world.on_node(it.node, |stage| {
            other.deliver(stage);
            AgentLink::ask_for_stamp(stage)
        });

        it.crash_leader().replies();
        stamp.flatten().into_iter().for_each(|stamp| it.client.relay.share_stamp(stamp));
        it.lose("INCR k");
        forget_receipts(&mut it.world, it.node);
        it.replies()
    });
}

#[test]
fn a_reply_that_no_receipt_has_closes_the_connection() {
    reveals(Mistake::AcceptGap, ["", ":1; :2"], |it| {
        it.ask_directly("SETRANGE long 70000 x");
        it.lose("GET long; INCR k").crash_leader().replies()
    });
}

#[test]
fn an_idle_session_outlasts_two_planned_failovers() {
    let mut it = Schedule::new();
    it.ask("SELECT 1; INCR k");
    let id = it.ask("CLIENT ID");
    assert_eq!(it.fail_over().fail_over().ask("CLIENT ID; INCR k"), format!("{id}; :2"));
    assert_eq!(it.lose("INCR k").crash_leader().replies(), ":3");
}

#[test]
fn a_request_after_the_copy_of_its_session_reaches_the_next_leader() {
    reveals(Mistake::ConfirmOutdatedCopy, ["+OK; :1", "+OK; :2"], |it| {
        it.ask("INCR k");
        it.fail_over_with(|it| {
            it.client.send("SELECT 1");
            (0..20).for_each(|_| {
                it.world.on_node(it.node, |stage| it.client.deliver(stage));
                it.world.pass(1);
            });
        });
        it.ask("INCR k")
    });
}

#[test]
fn a_failed_planned_failover_holds_requests_for_one_second() {
    let mut it = Schedule::new();
    let successor = it.node % 3 + 1;
    it.world.transfer_leadership(it.node, successor);
    it.world.pass(5);
    it.world.crash(successor, 0.0);

    let holds = |_: &i64| {
        it.world.pass(10);
        it.world.on_node(it.node, |stage| stage.engine.runs_requests()) == Some(false)
    };
    let held_ms = 10 * (0..400).filter(holds).count();
    assert!((990..=1010).contains(&held_ms), "{held_ms} ms");

    let id = it.ask("CLIENT ID");
    it.world.restart_after(successor, 0);
    it.world.pass(2000);
    assert_eq!(it.fail_over().ask("CLIENT ID"), id, "the next attempt hands the idle session over");
}

#[test]
fn a_watch_outlasts_two_planned_failovers() {
    let mut schedule = Schedule::new();
    schedule.watch();
    assert_eq!(schedule.fail_over().fail_over().release(), "[:1]; [:1]");
}

#[test]
fn a_broken_watch_stays_broken() {
    reveals(Mistake::HandOverBrokenWatch, ["*nil; *nil", "[:1]; [:1]"], |it| {
        it.watch();
        it.ask_directly("MSET k theirs direct theirs");
        it.fail_over().release()
    });
}

#[test]
fn a_change_breaks_the_watch_of_a_connection_that_has_not_arrived() {
    reveals(Mistake::MissChangeWhileDetached, ["*nil; *nil", "[:1]; [:1]"], |it| {
        it.watch();
        it.fail_over();
        it.world.ask(it.node, "new", "MSET k theirs direct theirs");
        it.release()
    });
}

#[test]
fn an_expiry_that_the_old_leader_has_left_breaks_a_watch() {
    reveals(Mistake::ExpireBeforeWatch, ["*nil; *nil", "[:0]; [:0]"], |it| {
        it.watch();
        it.world.on_node(it.node, |stage| stage.engine.set_debug_switch(DebugSwitch::ActiveExpire, false));
        it.world.pass(6000);
        it.fail_over().release()
    });
}

#[test]
fn too_many_watched_keys_make_exec_fail() {
    let mut schedule = Schedule::new();
    schedule.ask(&format!("WATCH {}", "k".repeat(HANDOVER_WATCH_BYTES_MAX)));
    schedule.watch();
    assert_eq!(schedule.fail_over().release(), "[:1]; *nil");
}
