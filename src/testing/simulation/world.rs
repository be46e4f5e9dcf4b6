//! The servers, and all that surrounds them. Checks after each event what must hold in a Raft cluster.
//! `world/schedule.rs` has the functions that a schedule can call.

use crate::base::time::{Clock, LoggedTime, Machine, Millis};
use crate::config::Config;
use crate::execution::engine::Environment;
use crate::execution::session::SessionFlags;
use crate::storage::journal::{Next, NodeId, Simulated, Task, WalOptions};
use crate::storage::replication::{FeatureLevel, Members, Membership, RaftOptions, Stepper};
use crate::testing::transcript::{BEGINNING, Stage, split};
use parking_lot::Mutex;
use planned::{Continuation, Planned};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use routes::{Move, RETRY_US, Route};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

mod planned;
mod routes;
mod schedule;
mod stages;
mod upgrade;

const NODES: Range<NodeId> = 1..4;

/// A small segment, so that a run uses many.
const SEGMENT_BYTES: u64 = 32 << 10;

/// Time between two ticks of an engine.
const TICK_US: i64 = 250_000;

/// Types of messages: the follower has stored entries; it must stand for election; the request for a pre-vote; a part
/// of a snapshot; the request for one.
pub(super) const ENTRIES_STORED: u8 = 1;
pub(super) const CAMPAIGN_NOW: u8 = 7;
const PRE_VOTE_REQUEST: u8 = 8;
const SNAPSHOT_PART: u8 = 10;
pub(super) const SNAPSHOT_REQUEST: u8 = 11;
/// Types of messages whose sender must have stored their term: also the request for a vote, the vote, and the answer to
/// a heartbeat. And the place of the term in a message.
const PROMISE_TERM: [u8; 4] = [ENTRIES_STORED, 2, 3, 5];
const TERM_BYTES: Range<usize> = 18..26;

/// Messages that nodes have sent: sender, receiver, bytes.
type Sent = Arc<Mutex<Vec<(NodeId, NodeId, Vec<u8>)>>>;

enum Event {
    /// A node has finished what it began; the number tells its starts apart.
    Done(NodeId, u64, Task),
    /// A node may have something to do.
    Wake(NodeId),
    Message(NodeId, NodeId, Vec<u8>),
    /// The first node notices that the process of the second has ended.
    Ended(NodeId, NodeId),
    Request(NodeId, String, String),
    Reply(String, Option<String>),
    Resume(Box<Move>),
    /// The number tells the starts of the node apart.
    Planned(NodeId, u64, Continuation),
    Restart(NodeId),
    /// The periodic work of an engine; the number tells the starts of the node apart.
    Tick(NodeId, u64),
}

/// Work that an engine has given to other threads.
#[derive(Default)]
struct Background(Mutex<Vec<Box<dyn FnOnce() + Send>>>);

impl Environment for Background {
    fn run_in_background(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        self.0.lock().push(work);
        Ok(())
    }
}

/// A server that runs.
struct Server {
    stage: Stage,
    stepper: Stepper,
    background: Arc<Background>,
    /// Whether the writer performs a task.
    is_busy: bool,
    /// The term of the node when the last step of the writer began.
    stepped_term: u64,
    /// When the node wakes up by itself.
    wake_us: i64,
    /// The engine runs a slow command until then.
    engine_free_us: i64,
    /// When the timers of the engine last ran, in server time.
    timers_ran: Millis,
    /// Clients that wait for a reply.
    waiting: Vec<String>,
    planned: Planned,
}

struct Node {
    disk: Simulated,
    machine: Machine,
    /// Speed of its clocks.
    speed: f64,
    /// Time up to which its clocks have advanced.
    seen_us: i64,
    starts: u64,
    paused_until_us: i64,
    /// No operation of its disk ends before this time.
    disk_stalled_until_us: i64,
    /// The newest term that the node has stored or promised.
    stored_term: u64,
    /// The last entry that it has committed since its start.
    committed: Option<u64>,
    server: Option<Server>,
}

impl Node {
    /// A machine with an empty disk, whose clocks run at some speed.
    fn new(random: &mut SmallRng, now_us: i64) -> Self {
        let speed = random.random_range(0.9..1.1);
        let skew_ms = random.random_range(0..3_600_000);
        Self {
            disk: Simulated::default(),
            machine: Machine::manual(Millis(BEGINNING.0 + skew_ms)),
            speed,
            seen_us: now_us,
            starts: 0,
            paused_until_us: 0,
            disk_stalled_until_us: 0,
            stored_term: 0,
            committed: None,
            server: None,
        }
    }
}

pub(super) struct World {
    pub(super) random: SmallRng,
    pub(super) now_us: i64,
    events: BTreeMap<(i64, u64), Event>,
    next_event: u64,
    nodes: BTreeMap<NodeId, Node>,
    sent: Sent,
    /// Pairs of sender and receiver that are cut off.
    pub(super) cut: BTreeSet<(NodeId, NodeId)>,
    /// All messages of this node and this type are lost. The type is the first byte.
    pub(super) lost: Option<(NodeId, u8)>,
    /// Share of the messages that are lost, and of those that arrive twice, the second time late.
    pub(super) loss: f64,
    /// Each message takes this much longer.
    pub(super) delay_us: i64,
    /// That of the nodes that start from now on.
    pub(super) election_timeout: Duration,
    /// The longest sync of a disk.
    pub(super) sync_us_max: i64,
    /// Nodes whose syncs take 50 ms.
    pub(super) slow_disks: BTreeSet<NodeId>,
    /// Nodes that have started with an older copy of their disk.
    older_copies: BTreeSet<NodeId>,
    /// Bytes of the log after which a node compacts it, and bytes of entries that it keeps in memory.
    pub(super) compaction: (u64, usize),
    /// The time that a connection takes to the next leader.
    pub(super) move_us: Range<i64>,
    routes: BTreeMap<String, Route>,
    /// The node that has the socket of each of these connections.
    homes: BTreeMap<String, NodeId>,
    /// Until when a node has the previous release. At first the initial members keep it forever.
    pub(super) old_until_us: BTreeMap<NodeId, i64>,
    /// The highest level that a follower has applied, and the newest term at that time.
    committed_level: (FeatureLevel, u64),
    /// Who was elected in each term.
    leaders: BTreeMap<u64, NodeId>,
    /// Term and checksum of each committed entry.
    committed: Vec<(u64, u32)>,
    /// Messages with parts of snapshots, or offers of one.
    pub(super) snapshot_parts: u64,
    /// Messages that ask for a part of a snapshot.
    pub(super) snapshot_requests: u64,
    /// The nodes whose request for a pre-vote the network has accepted.
    pub(super) candidates: BTreeSet<NodeId>,
    /// How often a node has replaced its entries by a snapshot of the leader.
    pub(super) snapshots_installed: u64,
    /// Replies that have arrived; `None` if the connection was closed without one.
    pub(super) replies: Vec<(String, Option<String>)>,
}

impl World {
    /// Three empty servers.
    pub(super) fn new(seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let nodes = NODES.map(|id| (id, Node::new(&mut random, 0))).collect();
        let mut world = Self {
            nodes,
            random,
            now_us: 0,
            events: BTreeMap::new(),
            next_event: 0,
            sent: Sent::default(),
            cut: BTreeSet::new(),
            lost: None,
            loss: 0.0,
            delay_us: 0,
            election_timeout: Duration::from_millis(300),
            sync_us_max: 2_000,
            slow_disks: BTreeSet::new(),
            older_copies: BTreeSet::new(),
            compaction: (i64::MAX as u64, 0),
            move_us: 100..20_000,
            routes: BTreeMap::new(),
            homes: BTreeMap::new(),
            old_until_us: NODES.map(|id| (id, i64::MAX)).collect(),
            committed_level: (FeatureLevel::ZERO, 0),
            leaders: BTreeMap::new(),
            committed: Vec::new(),
            snapshot_parts: 0,
            snapshot_requests: 0,
            candidates: BTreeSet::new(),
            snapshots_installed: 0,
            replies: Vec::new(),
        };
        NODES.for_each(|id| world.add(0, Event::Restart(id)));
        world
    }

    fn add(&mut self, after_us: i64, event: Event) {
        self.next_event += 1;
        self.events.insert((self.now_us + after_us, self.next_event), event);
    }

    /// Lets time pass, until `until_us` or until a reply arrives.
    pub(super) fn run(&mut self, until_us: i64) {
        while self.replies.is_empty()
            && let Some(entry) = self.events.first_entry()
            && entry.key().0 <= until_us
        {
            let ((at_us, _), event) = entry.remove_entry();
            self.now_us = at_us;
            self.handle(event);
        }
        if self.replies.is_empty() {
            self.now_us = until_us;
        }
    }

    /// Lets `ms` pass.
    pub(super) fn pass(&mut self, ms: i64) {
        let end_us = self.now_us + ms * 1000;
        let mut replies = Vec::new();
        while self.now_us < end_us {
            self.run(end_us);
            replies.append(&mut self.replies);
        }
        self.replies = replies;
    }

    fn handle(&mut self, event: Event) {
        if let Event::Resume(moved) = event {
            return self.resume(moved);
        }
        let node = match &event {
            Event::Request(id, client, _) => match self.routes.get(client).copied().unwrap_or(Route::To(*id)) {
                Route::To(id) => id,
                Route::Moving => return self.add(RETRY_US, event),
                Route::Closing(_) | Route::Closed => return self.replies.push((client.clone(), None)),
            },
            Event::Done(id, ..) | Event::Wake(id) | Event::Message(_, id, _) | Event::Tick(id, _) => *id,
            Event::Planned(id, ..) | Event::Ended(id, _) => *id,
            Event::Reply(client, text) => return self.replies.push((client.clone(), text.clone())),
            Event::Restart(id) if self.nodes.contains_key(id) => return self.restart(*id),
            Event::Restart(_) | Event::Resume(_) => return,
        };
        if !self.nodes.contains_key(&node) {
            if let Event::Request(_, client, _) = event {
                self.add(200, Event::Reply(client, None));
            }
            return;
        }
        let paused_us = self.nodes[&node].paused_until_us - self.now_us;
        if paused_us > 0 {
            // Messages wait in the sockets, and are not read in the order in which they came.
            let late_us = if matches!(event, Event::Message(..)) { self.random.random_range(0..3_000) } else { 0 };
            return self.add(paused_us + late_us, event);
        }
        let stalled_us = self.nodes[&node].disk_stalled_until_us - self.now_us;
        if stalled_us > 0 && matches!(event, Event::Done(..)) {
            return self.add(stalled_us, event);
        }
        if self.nodes[&node].server.is_some() && self.nodes[&node].disk.has_failed() {
            // Without power it does not even refuse a request.
            self.lose_power(node);
        }
        self.advance_clock(node);
        self.handle_on(node, event);
    }

    /// Passes an event to a node that does not stand still.
    fn handle_on(&mut self, node: NodeId, event: Event) {
        let (starts, now_us) = (self.nodes[&node].starts, self.now_us);
        let Some(server) = &mut self.node(node).server else {
            if let Event::Request(_, client, _) = event {
                self.add(200, Event::Reply(client, None));
            }
            return;
        };
        match event {
            Event::Done(_, start, task) if start == starts => {
                let is_open = server.stepper.perform(task);
                server.is_busy = false;
                if self.nodes[&node].disk.has_failed() {
                    return self.lose_power(node);
                }
                assert!(is_open, "the log of node {node} has failed");
            }
            Event::Message(from, _, bytes) => server.stepper.receive(from, bytes),
            Event::Ended(_, ended) => server.stepper.handle().note_ended(ended),
            Event::Tick(_, start) if start == starts => {
                if server.engine_free_us <= now_us {
                    server.stage.engine.tick();
                    self.follow_level(node);
                    self.measure_round_trips(node);
                }
                self.add(TICK_US, event);
            }
            Event::Planned(_, start, continuation) if start == starts => {
                self.continue_planned(node, continuation);
                if self.nodes[&node].server.is_none() {
                    return;
                }
            }
            Event::Request(_, client, text) if !server.execute(&client, &text) => {
                self.add(200, Event::Reply(client, None));
            }
            _ => {}
        }
        self.check_raft(node);
        self.follow(node);
        self.start_task(node);
        self.deliver();
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).expect("a node of the cluster")
    }

    fn server(&mut self, id: NodeId) -> &mut Server {
        self.node(id).server.as_mut().expect("it runs")
    }

    /// Stands for the reports between the nodes, whose shortest round trip shows only the constant delay.
    fn measure_round_trips(&mut self, id: NodeId) {
        let others = self.nodes.keys().filter(|other| **other != id);
        let round_trips_us = others.map(|other| (*other, 2 * self.delay_us as u64)).collect();
        self.server(id).stepper.handle().set_round_trips(&round_trips_us);
    }

    fn advance_clock(&mut self, id: NodeId) {
        let now_us = self.now_us;
        let node = self.node(id);
        node.machine.advance_us(((now_us - node.seen_us) as f64 * node.speed) as i64);
        node.seen_us = now_us;
    }

    fn restart(&mut self, id: NodeId) {
        self.advance_clock(id);
        let (sent, seed, (log_bytes, kept_bytes)) = (Arc::clone(&self.sent), self.random.random(), self.compaction);
        let options = RaftOptions::new(id, Members::voting(NODES), seed).with_election_timeout(self.election_timeout);
        let node = self.node(id);
        if node.server.is_some() {
            return;
        }
        node.starts += 1;
        node.committed = None;
        let clock = |logged| Clock::resume(node.machine.clone(), logged);
        let membership = Membership {
            options: RaftOptions { is_first_leader: id == 1, kept_bytes, ..options },
            send: Arc::new(move |to, bytes| sent.lock().push((id, to, bytes))),
        };
        let options = WalOptions { segment_bytes: SEGMENT_BYTES, ..WalOptions::default() };
        let opened = Stepper::open(&node.disk, &options, clock(LoggedTime::default()), membership);
        let (wal, stepper) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                assert!(node.disk.has_failed(), "node {id} does not start: {error}");
                return self.lose_power(id);
            }
        };
        let clock = clock(wal.logged_time());
        let mut config = Config::default();
        let log_bytes = log_bytes.to_string();
        let settings: [(&[u8], &[u8]); 3] = [
            (b"auto-aof-rewrite-min-size", log_bytes.as_bytes()),
            (b"auto-aof-rewrite-min-interval", b"0"),
            (b"save", b""),
        ];
        config.set(&settings, false).expect("valid values");
        let background = Arc::new(Background::default());
        let mut stage = Stage::with_environment(config, Box::new(wal), clock, Arc::clone(&background) as _);
        stage.engine.simulate_memory(0);
        stage.engine.watch_for_stalls();
        let (is_busy, wake_us, engine_free_us, waiting) = (false, 0, 0, Vec::new());
        node.server = Some(Server {
            stage,
            stepper,
            background,
            is_busy,
            stepped_term: node.stored_term,
            wake_us,
            engine_free_us,
            timers_ran: Millis::default(),
            waiting,
            planned: Planned::default(),
        });
        let start = node.starts;
        self.add(TICK_US, Event::Tick(id, start));
        self.start_task(id);
    }

    /// Runs the proposer of a node, and has its writer begin the next task, unless that is busy.
    fn start_task(&mut self, id: NodeId) {
        let sync_us = match self.random.random_range(0..100) {
            _ if self.slow_disks.contains(&id) => 50_000,
            0 => self.sync_us_max * 50,
            _ => self.random.random_range(self.sync_us_max / 4..=self.sync_us_max),
        };
        let now_us = self.now_us;
        let node = self.node(id);
        let start = node.starts;
        let Some(server) = node.server.as_mut() else { return };
        let before = server.stepper.status();
        let mut wait = server.stepper.step().unwrap_or_else(|| panic!("the log of node {id} has failed"));
        let (status, mut done) = (server.stepper.status(), None);
        if (before.term, before.leads, before.accepts) != (status.term, status.leads, status.accepts) {
            // The engine must follow.
            wait = Duration::ZERO;
        }
        match (!server.is_busy).then(|| server.stepper.next()) {
            Some(Next::Perform(task)) => {
                server.is_busy = true;
                let saves_vote =
                    task == Task::Step && std::mem::replace(&mut server.stepped_term, status.term) < status.term;
                done =
                    Some((if task == Task::Sync || saves_vote { sync_us } else { 20 }, Event::Done(id, start, task)));
            }
            Some(Next::Wait(time)) => {
                node.stored_term = node.stored_term.max(status.term);
                wait = wait.min(time.unwrap_or(wait));
            }
            None => {}
        }
        let time_us = 100 + wait.as_micros() as i64;
        if server.wake_us <= now_us || server.wake_us > now_us + time_us + 100 {
            server.wake_us = now_us + time_us;
            self.add(time_us, Event::Wake(id));
        }
        done.into_iter().for_each(|(takes_us, event)| self.add(takes_us, event));
    }

    /// Gives the messages that nodes have sent to the network.
    fn deliver(&mut self) {
        let sent = std::mem::take(&mut *self.sent.lock());
        for (from, to, bytes) in sent {
            if let Some(node) = self.nodes.get_mut(&from).filter(|_| PROMISE_TERM.contains(&bytes[0])) {
                let term = u64::from_le_bytes(bytes[TERM_BYTES].try_into().expect("eight bytes"));
                node.stored_term = node.stored_term.max(term);
            }
            self.snapshot_parts += u64::from(bytes[0] == SNAPSHOT_PART);
            self.snapshot_requests += u64::from(bytes[0] == SNAPSHOT_REQUEST);
            let is_lost = self.cut.contains(&(from, to)) || self.lost == Some((from, bytes[0]));
            if is_lost || self.random.random_bool(self.loss) {
                continue;
            }
            if bytes[0] == PRE_VOTE_REQUEST {
                self.candidates.insert(from);
            }
            if self.random.random_bool(self.loss) {
                let late_us = self.random.random_range(1_000..400_000);
                self.add(late_us, Event::Message(from, to, bytes.clone()));
            }
            let time_us = self.random.random_range(50..600);
            self.add(self.delay_us + time_us, Event::Message(from, to, bytes));
        }
    }

    /// Sends the replies that are safe, and brings the engine of a node in line with its journal.
    fn follow(&mut self, id: NodeId) {
        let now_us = self.now_us;
        let server = self.server(id);
        let (mut replies, mut closed) = (server.take_replies(), Vec::new());
        if server.engine_free_us <= now_us {
            if server.stage.engine.recover_if_lost() && !server.holds_requests() {
                replies.extend(server.waiting.drain(..).map(|client| (client, None)));
                closed = server.stage.close_killed();
            }
            // Once in each millisecond, because it takes long.
            let now = server.stage.clock.now();
            if std::mem::replace(&mut server.timers_ran, now) != now
                && server.stage.engine.next_timer().is_some_and(|at| at <= now)
            {
                server.stage.run_due_timers();
                server.stage.run_pending();
            }
            if server.stage.engine.persistence().scanned_keys().is_none() {
                // The work has all that it waits for.
                let work = std::mem::take(&mut *server.background.0.lock());
                work.into_iter().for_each(|work| work());
            }
            server.flush();
        }
        for name in closed {
            self.routes.entry(name).and_modify(|route| *route = Route::Closed);
        }
        for (client, text) in replies {
            let time_us = self.random.random_range(50..600);
            self.add(time_us, Event::Reply(client, text));
        }
    }

    /// One leader in each term, and one log for all nodes.
    fn check_raft(&mut self, id: NodeId) {
        let server = self.nodes[&id].server.as_ref().expect("it runs");
        let status = server.stepper.status();
        let stored = self.nodes[&id].stored_term;
        assert!(status.term == 0 || status.term >= stored, "node {id} has forgotten term {stored}");
        let log = server.stepper.handle();
        assert!(!log.has_lost_entries() || self.older_copies.contains(&id), "node {id} has lost entries");
        // Only the commit position keeps leases from running while their renewals get no reply.
        assert!(log.committed() >= status.committed, "node {id} holds committed entries back");
        if status.leads {
            let leader = *self.leaders.entry(status.term).or_insert(id);
            assert_eq!(leader, id, "two nodes lead in term {}", status.term);
        }
        let ledger = server.stepper.take_ledger();
        for (term, index, sum) in ledger {
            let before = self.node(id).committed.replace(index);
            self.snapshots_installed += u64::from(before.is_some_and(|before| before + 1 < index));
            let known = self.committed.get(index as usize - 1);
            assert!(known.is_none_or(|known| *known == (term, sum)), "node {id} commits another entry {index}");
            if known.is_none() {
                assert_eq!(self.committed.len() as u64, index - 1, "node {id} skips an entry");
                self.committed.push((term, sum));
            }
        }
    }
}

impl Server {
    /// Runs a request. Returns false if this node does not lead.
    fn execute(&mut self, client: &str, text: &str) -> bool {
        if !self.holds_requests() && self.stage.engine.recover_if_lost() {
            return false;
        }
        if !self.stage.session(client).has(SessionFlags::CLOSE_AFTER_REPLY) {
            self.stage.send(client, split(text));
        }
        self.waiting.push(client.to_owned());
        self.flush();
        true
    }

    fn holds_requests(&self) -> bool {
        self.stage.engine.is_transferring()
    }

    /// Whether this client has waited for a reply. It gets none from this server any more.
    fn take_waiting(&mut self, client: &str) -> bool {
        self.waiting.extract_if(.., |name| name == client).count() > 0
    }

    /// Starts writing the entries that the engine has appended.
    fn flush(&mut self) {
        if self.stage.engine.take_appended()
            && let Some(flush) = self.stage.engine.journal_flush()
        {
            flush(None);
        }
    }

    /// Takes the replies that may be sent.
    fn take_replies(&mut self) -> Vec<(String, Option<String>)> {
        let replies = |client: &mut String| Some((client.clone(), Some(self.stage.next_reply(client)?)));
        let replies: Vec<_> = self.waiting.iter_mut().filter_map(replies).collect();
        let listens = |client: &str| client.ends_with(super::modes::LISTENER);
        self.waiting.retain(|client| listens(client) || replies.iter().all(|(replied, _)| replied != client));
        replies
    }
}
