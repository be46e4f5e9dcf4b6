//! Clients that take locks while faults happen, and what must hold for them.

use super::World;
use super::members::add;
use crate::storage::journal::NodeId;
use crate::storage::replication::{FeatureLevel, MemberChange};
use rand::RngExt;
use rand::seq::IndexedRandom;

const CLIENTS: usize = 6;
const LOCKS: usize = 3;
/// Clients take this one with LOCK, and the others with SET.
const FENCED: usize = 2;
const LEASE_MS: i64 = 1_500;
/// How long a client counts on its lease, whose end the clock of a server decides: that may be 10% fast.
const TRUSTED_US: i64 = LEASE_MS * 800;
/// How long a client waits for a reply.
const PATIENCE_US: i64 = 800_000;
/// Faults happen until then. The cluster must have recovered when the run ends.
const FAULTS_END_US: i64 = 5_000_000;
const END_US: i64 = 8_000_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Operation {
    Take(usize),
    Release(usize),
    Read(usize),
    /// Releases a lock that the client may hold: it never got a reply.
    Clean(usize),
}

#[derive(Default)]
struct Client {
    /// Rises with each connection, so that late replies are recognised.
    connection: u64,
    server: NodeId,
    /// The value of its locks. Changes after a request whose outcome is unknown.
    value: u64,
    holds: Option<usize>,
    /// Its lease lasts until then.
    holds_until_us: i64,
    /// A lock that it may hold, and its value.
    unclear: Option<(usize, u64)>,
    /// The operation that waits for a reply, and what was known of the lock when it began.
    open: Option<(Operation, Known)>,
    next_us: i64,
    deadline_us: i64,
}

/// The value that holds a lock, and how often that has changed.
type Known = (Option<u64>, u64);

struct Workload {
    world: World,
    clients: Vec<Client>,
    locks: Vec<Known>,
    /// When the leases of the locks may end.
    leases_until_us: [i64; LOCKS],
    /// The newest fencing token, and the value that got it.
    fence: (u64, u64),
    replies: u64,
    last_reply_us: i64,
    next_fault_us: i64,
    next_value: u64,
    /// The change of the members that is under way, and when the leader is asked for it again.
    change: Option<(MemberChange, i64)>,
    /// A node that was removed, and continues to run.
    removed: Option<NodeId>,
    next_node: NodeId,
}

/// Plays one seed. Panics if anything is wrong. Returns how many snapshots of the leader were installed, and how many
/// nodes were added.
pub(super) fn play(seed: u64) -> (u64, u64) {
    let mut world = World::new(seed);
    world.loss = 0.01;
    world.compaction = (world.random.random_range(100..1_500), world.random.random_range(0..2_000));
    world.sync_us_max = [500, 3_000][(seed % 2) as usize];
    // Between zones, the commits overlap.
    world.delay_us = [0, 1_000][(seed / 2 % 2) as usize];
    // The nodes are upgraded while faults happen.
    for until_us in world.old_until_us.values_mut() {
        *until_us = world.random.random_range(0..FAULTS_END_US * 3 / 4);
    }
    let clients = (0..CLIENTS).map(|n| Client { server: 1 + n as u64 % 3, value: n as u64, ..Client::default() });
    let mut workload = Workload {
        clients: clients.collect(),
        world,
        locks: vec![(None, 0); LOCKS],
        leases_until_us: [i64::MAX; LOCKS],
        fence: (0, 0),
        replies: 0,
        last_reply_us: 0,
        next_fault_us: 1_000_000,
        next_value: CLIENTS as u64,
        change: None,
        removed: None,
        next_node: 4,
    };
    workload.run();
    (workload.world.snapshots_installed, workload.next_node - 4)
}

impl Workload {
    fn run(&mut self) {
        while self.world.now_us < END_US {
            let next_us = self.clients.iter().map(|client| client.next_us.min(client.deadline_us)).min();
            self.world.run(next_us.unwrap_or(END_US).clamp(self.world.now_us + 1, END_US));
            self.end_leases();
            for (name, text) in std::mem::take(&mut self.world.replies) {
                self.reply(&name, text);
            }
            let now_us = self.world.now_us;
            for nth in 0..CLIENTS {
                if self.clients[nth].deadline_us <= now_us {
                    self.lose_connection(nth);
                } else if self.clients[nth].next_us <= now_us {
                    self.begin(nth);
                }
            }
            self.follow_change();
            if now_us >= self.next_fault_us {
                self.fault();
            }
        }
        assert_eq!(self.change, None, "the members do not change");
        assert!(self.last_reply_us > END_US - 500_000, "no reply since {} ms", self.last_reply_us / 1000);
        assert!(self.replies > 100, "{} replies", self.replies);
        // After that no lease is left that could end on the leader first.
        self.world.pass(2 * LEASE_MS);
        self.world.assert_converged();
        assert_eq!(self.world.level_of(self.world.ids()[0]), FeatureLevel::SUPPORTED, "the level does not rise");
    }

    /// From the end of its lease a lock may be free.
    fn end_leases(&mut self) {
        let now_us = self.world.now_us;
        for ((holder, changes), until_us) in self.locks.iter_mut().zip(&mut self.leases_until_us) {
            if *until_us <= now_us {
                (*holder, *changes, *until_us) = (None, *changes + 1, i64::MAX);
            }
        }
        let ended = self.clients.iter_mut().filter(|client| client.holds_until_us <= now_us);
        ended.for_each(|client| client.holds = None);
    }

    /// Has a client begin its next operation.
    fn begin(&mut self, nth: usize) {
        let random = &mut self.world.random;
        let lock = random.random_range(0..LOCKS);
        let client = &mut self.clients[nth];
        let operation = match (client.unclear, client.holds) {
            (Some((lock, _)), _) => Operation::Clean(lock),
            (None, Some(lock)) if random.random_ratio(2, 3) => Operation::Release(lock),
            (None, None) if random.random_ratio(2, 3) => Operation::Take(lock),
            _ => Operation::Read(lock),
        };
        let value = client.value;
        let release = |lock, value| match lock {
            FENCED => format!("UNLOCK lock{lock} {value}"),
            _ => format!("DELIFEQ lock{lock} {value}"),
        };
        // Each value makes another text, which the cluster stores.
        let read = |lock, script| format!("EVAL 'return redis.call({script}, \"lock{lock}\") --{value}' 0");
        let (lock, text) = match operation {
            Operation::Take(FENCED) if random.random_ratio(1, 2) => {
                (FENCED, format!("LOCK lock{lock} {value} PX {LEASE_MS} BLOCK 300"))
            }
            Operation::Take(FENCED) => (FENCED, format!("LOCK lock{lock} {value} PX {LEASE_MS}")),
            Operation::Take(lock) => (lock, format!("SET lock{lock} {value} NX PX {LEASE_MS}")),
            Operation::Release(lock) => (lock, release(lock, value)),
            Operation::Read(FENCED) => (FENCED, read(lock, "\"HKEYS\"")),
            Operation::Read(lock) => (lock, read(lock, "\"GET\"")),
            Operation::Clean(lock) => (lock, release(lock, client.unclear.expect("there is one").1)),
        };
        if let Operation::Release(lock) = operation {
            client.holds = None;
            self.locks[lock] = (None, self.locks[lock].1 + 1);
        }
        client.open = Some((operation, self.locks[lock]));
        client.next_us = i64::MAX;
        client.deadline_us = self.world.now_us + PATIENCE_US;
        let (server, name) = (client.server, format!("{nth}.{}", client.connection));
        self.world.request(server, &name, &text);
    }

    /// The outcome of a request is unknown. The client connects to another node.
    fn lose_connection(&mut self, nth: usize) {
        let client = &mut self.clients[nth];
        client.connection += 1;
        let nodes = self.world.ids();
        client.server = *nodes.iter().find(|id| **id > client.server).unwrap_or(&nodes[0]);
        (client.next_us, client.deadline_us) = (self.world.now_us + 5_000, i64::MAX);
        if let Some((Operation::Take(lock) | Operation::Release(lock), _)) = client.open.take() {
            client.unclear = Some((lock, client.value));
            client.value = self.next_value;
            self.next_value += 1;
        }
    }

    fn reply(&mut self, name: &str, text: Option<String>) {
        let (nth, connection) = name.split_once('.').expect("a client and its connection");
        let (nth, connection): (usize, u64) = (nth.parse().expect("a number"), connection.parse().expect("a number"));
        if self.clients[nth].connection != connection {
            return;
        }
        let Some(text) = text.filter(|text| !text.starts_with("-LOADING")) else { return self.lose_connection(nth) };
        let now_us = self.world.now_us;
        let client = &mut self.clients[nth];
        let began_us = client.deadline_us - PATIENCE_US;
        let (operation, known) = client.open.take().expect("it has asked");
        client.next_us = now_us + self.world.random.random_range(1_000..30_000);
        client.deadline_us = i64::MAX;
        self.replies += 1;
        self.last_reply_us = now_us;
        match (operation, text.as_str()) {
            (Operation::Take(lock), text) if text == "+OK" || lock == FENCED && text.starts_with(':') => {
                if lock == FENCED {
                    let fence = (text[1..].parse().expect("a token"), client.value);
                    // An owner that takes its own lock again keeps the token.
                    assert!(fence.0 > self.fence.0 || fence == self.fence, "{fence:?} follows {:?}", self.fence);
                    self.fence = fence;
                }
                let (holder, changes) = self.locks[lock];
                assert_eq!(holder, None, "client {nth} takes a lock that another client holds");
                self.locks[lock] = (Some(client.value), changes + 1);
                client.holds = Some(lock);
                client.holds_until_us = began_us + TRUSTED_US;
                self.leases_until_us[lock] = client.holds_until_us;
                if self.world.random.random_ratio(1, 8) {
                    client.next_us = client.holds_until_us;
                }
                if now_us < FAULTS_END_US && self.world.random.random_ratio(1, 100) {
                    // The reply has promised that the lock is on the disks.
                    self.lose_all_power(0.0);
                }
            }
            (Operation::Take(_), "nil") => {}
            (Operation::Release(_), ":1") => {}
            (Operation::Release(_), ":0") if client.holds_until_us <= now_us => {}
            (Operation::Clean(_), ":0" | ":1") => client.unclear = None,
            (Operation::Read(lock), text) => {
                let holder = known.0.filter(|_| known == self.locks[lock]);
                let is_found = holder.is_none_or(|value| text.contains(&format!("\"{value}\"")));
                assert!(is_found, "client {nth} reads an old value: {text}");
            }
            (operation, text) => panic!("client {nth} gets {text} for {operation:?}"),
        }
    }

    /// All nodes lose power at the same time. Each sector that was not synced is kept with a chance of `kept`.
    fn lose_all_power(&mut self, kept: f64) {
        let ms = self.world.random.random_range(1..600);
        for id in self.world.ids() {
            self.world.crash(id, kept);
            self.world.restart_after(id, ms / id as i64);
        }
    }

    fn fault(&mut self) {
        let world = &mut self.world;
        if world.now_us >= FAULTS_END_US {
            self.next_fault_us = i64::MAX;
            world.heal();
            world.loss = 0.0;
            world.ids().into_iter().for_each(|id| world.pause(id, 0));
            return;
        }
        self.next_fault_us = world.now_us + world.random.random_range(100_000..800_000);
        let ids = world.ids();
        let any = *ids.choose(&mut world.random).expect("some node is left");
        let id = world.leader().filter(|_| world.random.random_ratio(2, 3)).unwrap_or(any);
        let kept = world.random.random_range(0.0..=1.0);
        let ms = world.random.random_range(1..600);
        match world.random.random_range(0..19) {
            0 | 1 => {
                world.crash(id, kept);
                world.restart_after(id, ms);
            }
            2 => self.lose_all_power(kept),
            3 => world.isolate(id),
            4 => drop(world.cut.insert((id, any))),
            5 => world.pause(id, 2 * ms),
            6 => world.crash_after_operations(id, ms as u64 / 10),
            7 | 8 => self.change_members(id),
            // Only a leader does this.
            9 | 10 => world.transfer_leadership(id, any),
            11 => drop(world.slow_disks.insert(id)),
            12 => {
                let step_ms = world.random.random_range(-3_600_000..3_600_000);
                world.step_wall_clock(id, step_ms);
            }
            13 => world.stop(id, ms % 4 > 0, ms),
            14 => world.stall_disk(id, 2 * ms),
            15 => {
                // The power fails after the others have continued without this disk.
                world.stall_disk(id, ms);
                world.crash_after_operations(id, ms as u64 % 8);
            }
            16 => {
                world.kill(id);
                world.restart_after(id, ms);
            }
            _ => world.heal(),
        }
    }

    /// Begins to replace a node that is lost with its disk, to add one, or to remove one. One at a time: the majority
    /// of the others must have all entries before another disk is lost.
    fn change_members(&mut self, id: NodeId) {
        let Some(members) = self.world.members().filter(|_| self.change.is_none()) else { return };
        if let Some(removed) = self.removed.take() {
            self.world.destroy(removed);
        }
        let (voters, new) = (members.voters.len(), self.next_node);
        let change = match self.world.random.random_range(0..3) {
            0 if voters > 3 && members.contains(id) => MemberChange::Remove(id),
            1 if voters < 5 => add(new, None),
            _ if members.contains(id) => {
                self.world.destroy(id);
                add(new, Some(id))
            }
            _ => return,
        };
        if let MemberChange::Add { .. } = change {
            self.world.add_node(new);
            self.next_node += 1;
        }
        // Nodes apply the change at different times, and the leader may be the last one.
        for id in self.world.ids() {
            if self.world.random.random_ratio(1, 3) {
                let ms = self.world.random.random_range(1..600);
                self.world.stall_disk(id, ms);
            }
        }
        self.change = Some((change, 0));
    }

    /// Asks the leader for the change until it has happened: a deposed leader forgets it.
    fn follow_change(&mut self) {
        let now_us = self.world.now_us;
        if now_us >= FAULTS_END_US
            && let Some(removed) = self.removed.take()
        {
            self.world.destroy(removed);
        }
        let (Some((change, next_us)), Some(members)) = (&mut self.change, self.world.members()) else { return };
        // While others do not know that it is committed, the change can still fail with the disk of the leader.
        if members.learners.is_empty() && members.with(change) == members && self.world.all_know(&members) {
            if let MemberChange::Remove(node) = change {
                self.removed = Some(*node);
            }
            self.change = None;
        } else if *next_us <= now_us {
            *next_us = now_us + 100_000;
            self.world.change_members(change.clone());
        }
    }
}
