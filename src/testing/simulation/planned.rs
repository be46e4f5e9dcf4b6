//! Planned failovers on a cluster that has a past. Checks the promises of [`crate::execution::planned_failover`].
//!
//! First faults happen, and the cluster recovers. Then clients connect to all nodes. They count, hold session locks and
//! wait for a lock, while the leader changes and nodes stop.

use super::World;
use super::members::add;
use crate::execution::planned_failover::timeline::STOP_MS_MAX;
use crate::storage::journal::NodeId;
use rand::RngExt;
use rand::seq::IndexedRandom;
use std::collections::BTreeMap;

/// What has happened to a cluster.
#[derive(Debug, Clone, Copy)]
pub(super) enum Past {
    /// The leader has crashed with entries that no other node has.
    Crash,
    /// The leader has stood still until another node led, and has then run its waiting requests.
    Freeze,
    /// A new node has replaced one, and has begun with a snapshot.
    Replacement,
    /// A follower has lagged, and has installed a snapshot.
    Snapshot,
}

const PASTS: [Past; 4] = [Past::Crash, Past::Freeze, Past::Replacement, Past::Snapshot];

/// Plays one seed. Panics if anything is wrong.
pub(super) fn play(seed: u64) {
    let mut world = World::new(seed);
    if seed.is_multiple_of(2) {
        world.old_until_us.clear();
    }
    for _ in 0..2 {
        let past = *PASTS.choose(&mut world.random).expect("some");
        live_through(&mut world, past);
    }
    let mut clients = Clients::connect(&mut world);
    for _ in 0..3 {
        let follower = any_follower(clients.world);
        clients.fail_over(follower);
    }
    match clients.world.random.random_range(0..4) {
        kind @ (0 | 1) => clients.stop_follower(kind == 0),
        _ => clients.stop(clients.world.leader().expect("a node leads"), true),
    }
    clients.finish();
}

fn any_follower(world: &mut World) -> NodeId {
    let (mut followers, leader) = (world.ids(), world.wait_for_leader(None));
    followers.retain(|id| *id != leader);
    *followers.choose(&mut world.random).expect("two")
}

/// Returns when the cluster has recovered.
pub(super) fn live_through(world: &mut World, past: Past) {
    // A longer sync could make an election fail, and then the change is not planned.
    world.sync_us_max = 500;
    let (leader, follower) = (world.wait_for_leader(None), any_follower(world));
    let write = |world: &mut World| {
        (0..5).for_each(|n| world.request(leader, &format!("writer{n}.{}", world.now_us), "INCR written"));
        world.pass(50);
    };
    let compact = |world: &mut World| {
        // After only one compaction, a follower could get the entries instead of a snapshot.
        for _ in 0..2 {
            write(world);
            world.compact(leader);
            world.pass(600);
        }
    };
    write(world);
    match past {
        Past::Crash => {
            world.isolate(leader);
            write(world);
            world.crash(leader, 1.0);
            world.wait_for_leader(Some(leader));
            world.restart_after(leader, 0);
        }
        Past::Freeze => {
            world.pause(leader, 900);
            write(world);
            world.pass(900);
        }
        Past::Replacement => {
            let new = world.ids().last().expect("three") + 1;
            world.destroy(follower);
            compact(world);
            world.add_node(new);
            world.wait_for_voters(&add(new, Some(follower)), &world.ids());
        }
        Past::Snapshot => {
            world.isolate(follower);
            compact(world);
        }
    }
    world.heal();
    world.pass(200);
    world.wait_for_leader(None);
    world.ids().into_iter().for_each(|id| world.wait_for_entries(id));
    world.replies.clear();
}

/// A client that increments its own key.
struct Counter {
    home: NodeId,
    /// The last reply.
    count: u64,
    /// When it sends its next request; `None` while it waits for a reply.
    next_us: Option<i64>,
}

pub(super) struct Clients<'a> {
    world: &'a mut World,
    counters: BTreeMap<String, Counter>,
    stopped: Option<NodeId>,
    /// How long a counter waits after a reply, at most.
    pause_us: i64,
}

impl<'a> Clients<'a> {
    /// Each node gets two counters, a holder and a waiter.
    pub(super) fn connect(world: &'a mut World) -> Self {
        world.sync_us_max = 500;
        let (leader, mut counters) = (world.wait_for_leader(None), BTreeMap::new());
        assert!(world.ask(leader, "first", "LOCK queue first PX 600000").is_some_and(|token| token.starts_with(':')));
        for home in world.ids() {
            let names = ["anonymous", "named", "holder", "waiter"].map(|kind| format!("{kind}{home}"));
            names.iter().for_each(|name| world.connect(home, name));
            let [anonymous, named, holder, waiter] = names;
            assert_eq!(world.ask(home, &named, "CLIENT SETINFO lib-name named").as_deref(), Some("+OK"));
            world.request(home, &waiter, &format!("LOCK queue {waiter} PX 600000 BLOCK 0"));
            let token = world.ask(home, &holder, &format!("LOCK {holder} {holder} SESSION"));
            assert!(token.is_some_and(|token| token.starts_with(':')));
            counters.extend([anonymous, named].map(|name| (name, Counter { home, count: 0, next_us: Some(0) })));
        }
        Self { world, counters, stopped: None, pause_us: 20_000 }
    }

    pub(super) fn fail_over(&mut self, to: NodeId) {
        let leader = self.world.leader().expect("a node leads");
        self.world.transfer_leadership(leader, to);
        self.count_while(|world| world.is_changing(leader));
        assert_eq!(self.world.leader(), Some(to));
        // Often too short for all connections to arrive.
        let end_us = self.world.now_us + self.world.random.random_range(0..60_000);
        self.count_while(|world| world.now_us < end_us);
    }

    pub(super) fn stop_follower(&mut self, is_planned: bool) {
        if !is_planned {
            // Such a stop is short, and must still meet open requests. It does not wait for connections that move.
            let end_us = self.world.now_us + 50_000;
            self.pause_us = 0;
            self.count_while(|world| world.now_us < end_us);
        }
        let follower = any_follower(self.world);
        self.stop(follower, is_planned);
    }

    fn stop(&mut self, id: NodeId, is_planned: bool) {
        let start_us = self.world.now_us;
        self.stopped = Some(id);
        self.world.stop(id, is_planned, 100);
        self.count_while(|world| world.is_changing(id));
        assert!(self.world.now_us - start_us < STOP_MS_MAX * 1000, "node {id} has waited for its limit");
    }

    fn count_while(&mut self, continues: impl Fn(&World) -> bool) {
        while continues(self.world) {
            let now_us = self.world.now_us;
            assert!(now_us < 60_000_000, "a change does not end");
            for (name, counter) in &mut self.counters {
                if counter.next_us.take_if(|next_us| *next_us <= now_us).is_some() {
                    self.world.request(counter.home, name, &format!("INCR {name}"));
                }
            }
            self.world.run(now_us + 1000);
            self.take_replies();
        }
    }

    fn take_replies(&mut self) {
        for (name, reply) in std::mem::take(&mut self.world.replies) {
            let has_not_run = reply.as_ref().is_none_or(|text| text.starts_with("-LOADING"));
            let may_fail = self.stopped.is_some_and(|id| name.ends_with(&id.to_string()));
            match self.counters.get_mut(&name) {
                Some(counter) if reply == Some(format!(":{}", counter.count + 1)) => {
                    counter.count += 1;
                    counter.next_us = Some(self.world.now_us + self.world.random.random_range(0..=self.pause_us));
                }
                Some(counter) if has_not_run && may_fail => counter.next_us = Some(i64::MAX),
                None if has_not_run && may_fail => {}
                _ => panic!("{name} gets {reply:?} in a planned failover"),
            }
        }
    }

    /// Compares what the clients know with the data.
    pub(super) fn finish(mut self) {
        self.world.pass(300);
        self.take_replies();
        let (leader, world) = (self.world.leader().expect("a node leads"), self.world);
        for (name, Counter { count, next_us, .. }) in self.counters {
            assert!(next_us.is_some(), "{name} gets no reply");
            let found = world.ask(leader, "last", &format!("INCRBY {name} 0"));
            assert_eq!(found, Some(format!(":{count}")), "a request of {name} has run without a reply");
        }
        for home in world.ids() {
            let holder = format!("holder{home}");
            assert_eq!(world.ask(leader, "last", &format!("EXISTS {holder}")).as_deref(), Some(":1"), "{holder}");
            assert_eq!(world.ask(home, &holder, "PING").is_some(), self.stopped != Some(home), "{holder}");
        }
        for home in world.ids().into_iter().filter(|home| self.stopped != Some(*home)) {
            world.request(leader, "last", "DEL queue");
            // The place of a waiter that has left may delay the next one.
            for _ in 0..150 {
                if world.replies.len() < 2 {
                    world.pass(10);
                }
            }
            let (_, token) = world.replies.drain(..).find(|(name, _)| *name == format!("waiter{home}")).unzip();
            assert!(token.flatten().is_some_and(|token| token.starts_with(':')), "waiter{home} has lost its place");
        }
    }
}
