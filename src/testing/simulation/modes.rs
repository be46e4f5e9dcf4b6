//! Workers that take shared locks, permits and several keys while leaders crash and change.
//!
//! Each job takes its keys with one MLOCK or one after the other. In even seeds all jobs lock in the order of the keys,
//! so none may be refused or hang. In odd seeds they lock in any order, with NODEADLOCK, and give up after the error.
//! Every other worker waits with QUEUE, and ignores some messages. In some ordered seeds, the owners of a job nest.

use super::World;
use crate::storage::journal::NodeId;
use crate::storage::replication::FeatureLevel;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use std::collections::{BTreeMap, VecDeque};

const WORKERS: usize = 5;
const KEYS: [usize; 3] = [0, 1, 2];
const LIMIT: usize = 2;
/// Longer than a run, so that only the workers end holds.
const LEASE_MS: i64 = 600_000;
const PATIENCE_US: i64 = 1_500_000;
/// Faults happen and jobs begin until then. All jobs must have ended soon after.
const FAULTS_END_US: i64 = 5_000_000;
const END_US: i64 = 60_000_000;
/// A queued worker repeats its request after this time without a message.
const REPEAT_US: i64 = 3_000_000;
/// The end of the name of a connection whose messages arrive as replies.
pub(super) const LISTENER: &str = ".listener";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Mode {
    Exclusive,
    Shared,
    Permit,
}

#[derive(Default)]
struct Worker {
    /// Rises with each connection, so that late replies are recognised.
    connection: u64,
    server: NodeId,
    /// The owner of each request of the job so far, or one for all.
    owners: Vec<String>,
    queues: bool,
    is_subscribed: bool,
    /// A message has come since the last request.
    is_invited: bool,
    /// The requests that the job still needs. Without any, it releases its locks.
    requests: VecDeque<(Vec<usize>, Mode)>,
    /// The holds of which it knows, by key.
    holds: BTreeMap<usize, (Mode, u64)>,
    /// The largest token of which any worker knew when this one first sent its request.
    token_floor: Option<u64>,
    next_us: i64,
    deadline_us: i64,
}

struct Workload {
    world: World,
    workers: Vec<Worker>,
    is_ordered: bool,
    nests: bool,
    last_owner: u64,
    last_token: u64,
    grants: usize,
}

/// Plays one seed. Panics if anything is wrong.
pub(super) fn play(seed: u64) {
    let mut world = World::new(seed);
    world.old_until_us.values_mut().for_each(|until_us| *until_us = 0);
    world.compaction = (world.random.random_range(500..5_000), 1_000);
    let leader = world.wait_for_leader(None);
    while world.level_of(leader) < FeatureLevel::SUPPORTED {
        world.pass(100);
    }
    world.pass(100);
    let worker = |nth| Worker { server: leader, queues: nth % 2 == 1, deadline_us: i64::MAX, ..Worker::default() };
    let (workers, is_ordered, nests) = ((0..WORKERS).map(worker).collect(), seed.is_multiple_of(2), seed % 4 == 2);
    Workload { world, workers, is_ordered, nests, last_owner: 0, last_token: 0, grants: 0 }.run();
}

impl Workload {
    fn run(&mut self) {
        let mut next_fault_us = self.world.now_us + 1_000_000;
        while self.world.now_us < FAULTS_END_US || self.workers.iter().any(|worker| !worker.owners.is_empty()) {
            assert!(self.world.now_us < END_US, "a request is neither granted nor refused");
            let next_us = self.workers.iter().map(|worker| worker.next_us.min(worker.deadline_us)).min();
            self.world.run(next_us.unwrap_or(END_US).clamp(self.world.now_us + 1, END_US));
            for (name, text) in std::mem::take(&mut self.world.replies) {
                self.reply(&name, text);
            }
            for nth in 0..WORKERS {
                if self.workers[nth].deadline_us <= self.world.now_us {
                    self.reconnect(nth);
                } else if self.workers[nth].next_us <= self.world.now_us {
                    self.send(nth);
                }
            }
            if (next_fault_us..FAULTS_END_US).contains(&self.world.now_us) {
                next_fault_us = self.world.now_us + self.world.random.random_range(500_000..2_500_000);
                self.fault();
            }
        }
        assert!(self.grants >= WORKERS, "only {} grants", self.grants);
        self.world.pass(1500);
        self.world.assert_converged();
    }

    fn begin_job(&mut self, nth: usize) {
        let random = &mut self.world.random;
        let mut keys = KEYS.to_vec();
        keys.shuffle(random);
        keys.truncate(random.random_range(1..=KEYS.len()));
        if self.is_ordered {
            keys.sort_unstable();
        }
        let size = random.random_range(1..=keys.len());
        let mut mode = || *[Mode::Exclusive, Mode::Shared, Mode::Permit].choose(random).expect("a mode");
        self.last_owner += 1;
        let worker = &mut self.workers[nth];
        worker.requests = keys.chunks(size).map(|keys| (keys.to_vec(), mode())).collect();
        worker.owners.push(self.last_owner.to_string());
    }

    /// Sends the next request of a worker. After nil or a lost connection, that is the same one again.
    fn send(&mut self, nth: usize) {
        if self.workers[nth].owners.is_empty() && self.world.now_us < FAULTS_END_US {
            self.begin_job(nth);
        }
        let worker = &mut self.workers[nth];
        (worker.next_us, worker.is_invited) = (i64::MAX, false);
        let Some(owner) = worker.owners.last() else { return };
        let name = format!("{nth}.{}", worker.connection);
        if worker.queues && !std::mem::replace(&mut worker.is_subscribed, true) {
            self.world.request(worker.server, &format!("{name}{LISTENER}"), &format!("SUBSCRIBE holdfast_queue:{nth}"));
        }
        let names = |keys: &[usize]| keys.iter().fold(keys.len().to_string(), |text, key| format!("{text} k{key}"));
        let text = match worker.requests.front() {
            Some((keys, mode)) => {
                worker.token_floor.get_or_insert(self.last_token);
                let mode = match mode {
                    Mode::Exclusive => String::new(),
                    Mode::Shared => "SHARED".to_owned(),
                    Mode::Permit => format!("SHARED LIMIT {LIMIT}"),
                };
                let wait = if worker.queues { &format!("QUEUE 10000 holdfast_queue:{nth}") } else { "BLOCK 1000" };
                format!("MLOCK {} {owner} PX {LEASE_MS} {wait} NODEADLOCK {mode}", names(keys))
            }
            None => {
                worker.holds.clear();
                format!("MUNLOCK {} {owner}", names(&KEYS))
            }
        };
        worker.deadline_us = self.world.now_us + PATIENCE_US;
        self.world.request(worker.server, &name, text.trim_end());
    }

    fn reconnect(&mut self, nth: usize) {
        let worker = &mut self.workers[nth];
        (worker.connection, worker.server) = (worker.connection + 1, worker.server % 3 + 1);
        worker.is_subscribed = false;
        (worker.next_us, worker.deadline_us) = (self.world.now_us + 20_000, i64::MAX);
    }

    fn reply(&mut self, name: &str, text: Option<String>) {
        let (nth, connection) = name.split_once('.').expect("a worker and its connection");
        let nth: usize = nth.parse().expect("a number");
        if self.workers[nth].connection.to_string() != connection.trim_end_matches(LISTENER) {
            return;
        }
        if name.ends_with(LISTENER) && text.is_none() && self.workers[nth].deadline_us < i64::MAX {
            // An owner has one request in flight.
            (self.workers[nth].is_subscribed, self.workers[nth].is_invited) = (false, true);
            return;
        }
        let Some(text) = text else { return self.reconnect(nth) };
        let worker = &mut self.workers[nth];
        if name.ends_with(LISTENER) {
            worker.is_invited |= self.world.random.random_bool(0.9);
            if worker.is_invited && worker.token_floor.is_some() && worker.deadline_us == i64::MAX {
                worker.next_us = self.world.now_us;
            }
            return;
        }
        (worker.next_us, worker.deadline_us) = (self.world.now_us, i64::MAX);
        match text.as_bytes()[0] {
            b'n' if worker.queues && !worker.is_invited => worker.next_us += REPEAT_US,
            b'n' => return,
            b':' => drop(worker.owners.pop()),
            b'[' => self.take(nth, &text),
            _ => {
                assert!(text.starts_with("-DEADLOCK") && !self.is_ordered, "worker {nth} gets {text}");
                (worker.requests, worker.token_floor) = (VecDeque::new(), None);
            }
        }
        self.workers[nth].next_us += self.world.random.random_range(1_000..200_000);
    }

    /// Checks a grant against the holds of which the other workers know.
    fn take(&mut self, nth: usize, reply: &str) {
        let (keys, mode) = self.workers[nth].requests.pop_front().expect("it has asked");
        let floor = self.workers[nth].token_floor.take().expect("it has asked");
        let tokens: Vec<u64> = reply.split(|it: char| !it.is_ascii_digit()).filter_map(|it| it.parse().ok()).collect();
        assert_eq!(tokens.len(), keys.len(), "{reply}");
        for (key, token) in keys.into_iter().zip(tokens) {
            assert!(token > floor, "the token {token} follows {floor}");
            self.last_token = self.last_token.max(token);
            self.workers[nth].holds.insert(key, (mode, token));
            // In the order of their grants.
            let mut holds: Vec<_> = self.workers.iter().filter_map(|worker| worker.holds.get(&key)).collect();
            holds.sort_by_key(|(_, token)| *token);
            let fits = |(earlier, (mode, _)): (usize, &&(Mode, u64))| match mode {
                Mode::Exclusive => holds.len() == 1,
                Mode::Shared => true,
                Mode::Permit => earlier < LIMIT,
            };
            assert!(holds.iter().enumerate().all(fits), "the key {key} has the holds {holds:?}");
        }
        self.grants += 1;
        let Worker { owners, requests, .. } = &mut self.workers[nth];
        if self.nests && !requests.is_empty() {
            owners.push(format!("{}~~inner", owners[owners.len() - 1]));
        }
    }

    fn fault(&mut self) {
        let world = &mut self.world;
        let Some(leader) = world.leader() else { return };
        let (kept, ms) = (world.random.random_range(0.0..=1.0), world.random.random_range(1..600));
        let crashed = match world.random.random_range(0..4) {
            0 => vec![leader],
            1 => world.ids(),
            _ => return world.transfer_leadership(leader, leader % 3 + 1),
        };
        for id in crashed {
            world.crash(id, kept);
            world.restart_after(id, ms);
        }
    }
}

#[test]
fn the_order_of_long_waits_survives_the_crash_of_the_leader() {
    let mut world = World::new(1);
    world.old_until_us.values_mut().for_each(|until_us| *until_us = 0);
    let old = world.wait_for_leader(None);
    world.pass(2000);
    let requests = ["MLOCK 2 j k a", "LOCK k b", "LOCK k c"].map(|request| format!("{request} PX 60000 BLOCK 0"));
    assert!(world.ask(old, "holder", "LOCK k holder PX 60000").is_some());
    for (client, request) in requests.iter().enumerate() {
        world.request(old, &client.to_string(), request);
        world.pass(600);
    }
    world.pass(1000);
    world.crash(old, 1.0);
    let new = world.wait_for_leader(Some(old));
    for (client, request) in requests.iter().enumerate().rev() {
        world.request(new, &format!("again{client}"), request);
        world.pass(100);
    }
    for (owner, next) in [("holder", "a"), ("a", "b"), ("b", "c")] {
        assert_eq!(world.ask(new, "admin", &format!("UNLOCK k {owner}")).as_deref(), Some(":1"));
        assert_eq!(world.ask(new, "admin", &format!("LOCKCHECK k {next}")).as_deref(), Some("+OK"));
    }
}

#[test]
fn queued_places_keep_their_channel_in_a_planned_failover_and_their_order_in_a_crash() {
    let mut world = World::new(1);
    world.old_until_us.values_mut().for_each(|until_us| *until_us = 0);
    let first = world.wait_for_leader(None);
    world.pass(2000);
    let ask = |world: &mut World, node: NodeId, owner: &str| {
        let request = format!("LOCK k {owner} PX 60000 SHARED LIMIT 1 QUEUE 60000 holdfast_queue:p");
        world.ask(node, &format!("{owner}{}", world.now_us), &request).expect("a reply") != "nil"
    };
    assert!(world.ask(first, LISTENER, "SUBSCRIBE holdfast_queue:p").is_some());
    assert_eq!(["holder", "a", "b", "c"].map(|owner| ask(&mut world, first, owner)), [true, false, false, false]);

    world.transfer_leadership(first, first % 3 + 1);
    let second = world.wait_for_leader(Some(first));
    world.pass(3000);
    assert_eq!(world.replies, []);
    world.request(second, "admin", "UNLOCK k holder");
    world.pass(400);
    let message = r#"["message", "holdfast_queue:p", "a"]"#;
    assert!(std::mem::take(&mut world.replies).contains(&(LISTENER.to_owned(), Some(message.to_owned()))));
    assert_eq!(["b", "a"].map(|owner| ask(&mut world, second, owner)), [false, true]);

    world.crash(second, 1.0);
    let third = world.wait_for_leader(Some(second));
    assert_eq!(world.ask(third, "again", "UNLOCK k a").as_deref(), Some(":1"));
    assert_eq!(["c", "b"].map(|owner| ask(&mut world, third, owner)), [false, true]);
}
