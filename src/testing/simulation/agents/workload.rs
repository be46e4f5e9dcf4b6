//! Clients send random programs through agents, while links are cut, leaders fail or change, and receipts expire.
//!
//! Each client has its own keys. A server without faults runs the same program, and must give the same replies and end
//! with the same data. No message may arrive twice, and a connection may close only for a reason that the manual names.

use super::{forget_receipts, upgrade};
use crate::agent_protocol::frame::CloseReason;
use crate::agent_protocol::relay::Phase;
use crate::base::limits::RECEIPT_BYTES_MAX;
use crate::storage::journal::NodeId;
use crate::testing::simulation::World;
use crate::testing::transcript::{AgentClient, AgentLink, Stage, request_bytes, split};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const CLIENTS: usize = 4;
const STEP_MS: i64 = 3;
const STEPS_WITH_FAULTS: usize = 1500;
const STEPS_MAX: usize = 6000;

/// Gives the empty list of a client its next number, in both databases.
const REFILL: &str = "EVAL \"for db = 0, 1 do redis.call('SELECT', db) if redis.call('LLEN', KEYS[1]) == 0 then \
    redis.call('RPUSH', KEYS[1], redis.call('INCR', KEYS[1] .. ':last')) end end\" 1";

struct Program {
    id: u128,
    client: AgentClient,
    node: NodeId,
    steps_left: usize,
    /// Each open request, with its right reply.
    open: VecDeque<(String, String)>,
    /// Receipts have expired, or a reply was too long for one.
    may_lack_receipt: bool,
    first_term: usize,
}

struct Workload {
    world: World,
    oracle: Stage,
    last_id: u128,
    finished: Vec<u128>,
    /// The links that agents have given up. Their requests can still arrive.
    late_links: Vec<(NodeId, AgentLink)>,
    subscribers: BTreeMap<NodeId, AgentLink>,
    messages: BTreeSet<String>,
    has_faults: bool,
}

pub(in crate::testing::simulation) fn play(seed: u64) {
    let mut world = World::new(seed);
    world.compaction = (16 << 10, 0);
    upgrade(&mut world);
    let (finished, late_links, subscribers, messages) = Default::default();
    let mut workload = Workload {
        world,
        oracle: Stage::new(),
        last_id: 0,
        finished,
        late_links,
        subscribers,
        messages,
        has_faults: true,
    };
    let mut programs = Vec::new();
    for step in 0..STEPS_MAX {
        workload.has_faults = step < STEPS_WITH_FAULTS;
        if workload.has_faults {
            programs.resize_with(CLIENTS, || workload.new_program());
            workload.disturb(&mut programs);
        } else {
            workload.world.heal();
        }
        programs.retain_mut(|program| workload.step(program));
        workload.serve_other_links();
        workload.world.pass(STEP_MS);
        if !workload.has_faults && programs.is_empty() && workload.late_links.is_empty() {
            return workload.check_data();
        }
    }
    panic!("clients wait for ever: {:?}", programs.iter().map(|it| it.open.front()).collect::<Vec<_>>());
}

impl Workload {
    fn one_in(&mut self, count: u32) -> bool {
        self.world.random.random_ratio(1, count)
    }

    fn new_program(&mut self) -> Program {
        self.last_id += 1;
        Program {
            id: self.last_id,
            client: AgentClient::new(self.last_id),
            node: 1,
            steps_left: self.world.random.random_range(1..30),
            open: VecDeque::new(),
            may_lack_receipt: false,
            first_term: self.world.terms(),
        }
    }

    fn disturb(&mut self, programs: &mut [Program]) {
        let Some(leader) = self.world.leader() else { return };
        let (world, follower) = (&mut self.world, leader % 3 + 1);
        match world.random.random_range(0..1200) {
            victim @ 0..3 => {
                let (victim, kept) = (if victim == 0 { follower } else { leader }, world.random.random());
                world.crash(victim, kept);
                world.restart_after(victim, 300);
            }
            3 => world.isolate(leader),
            4 => world.pause(leader, 800),
            5 | 6 => world.transfer_leadership(leader, follower),
            7..12 => world.heal(),
            12..15 => {
                forget_receipts(world, leader);
                programs.iter_mut().for_each(|program| program.may_lack_receipt = true);
            }
            15..25 => self.lose_shared_connection(leader, programs),
            _ => {}
        }
    }

    /// All links to `node` end at once, each after any byte. Either side may notice that first.
    fn lose_shared_connection(&mut self, node: NodeId, programs: &mut [Program]) {
        let server_notices = !self.world.is_frozen(node) && self.one_in(2);
        for program in programs.iter_mut().filter(|program| program.node == node) {
            let Some(mut link) = program.client.cut() else { continue };
            link.to_server.truncate(self.world.random.random_range(0..=link.to_server.len()));
            if server_notices {
                self.end_link(node, link);
            } else {
                self.late_links.push((node, link));
            }
        }
    }

    /// The server reads the rest of a link that its agent has given up.
    fn end_link(&mut self, node: NodeId, mut link: AgentLink) {
        self.world.on_node(node, |stage| {
            link.serve(stage);
            link.close(stage);
        });
    }

    fn send_next(&mut self, program: &mut Program) {
        program.steps_left -= 1;
        let id = program.id;
        let requests = match self.world.random.random_range(0..60) {
            0..16 => format!("INCR k{id}"),
            16..20 => format!("LOCK permits o{id} SESSION SHARED; UNLOCK permits o{id}"),
            20..32 => format!("GET k{id}"),
            32..36 => format!("SETNX k{id} 100"),
            36..39 => format!("DEL k{id}"),
            db @ 39..45 => format!("SELECT {}", db % 2),
            45..50 => format!("PUBLISH news {id}-{}", program.steps_left),
            50..55 => format!("MULTI; INCR k{id}; GET k{id}; EXEC"),
            55..59 => {
                self.oracle.send("refill", split(&format!("{REFILL} l{id}")));
                format!("BLPOP l{id} 0")
            }
            _ => {
                program.may_lack_receipt = true;
                format!("EVAL \"return redis.call('INCR', KEYS[1]) .. string.rep('x', {RECEIPT_BYTES_MAX})\" 1 k{id}")
            }
        };
        program.client.send(&requests);
        for request in requests.split("; ") {
            self.oracle.send(&id.to_string(), split(request));
            program.open.push_back((request.to_owned(), self.oracle.next_reply(&id.to_string()).expect("a reply")));
        }
    }

    /// Returns false once the program has ended.
    fn step(&mut self, program: &mut Program) -> bool {
        while program.steps_left > 0 && program.open.len() < 8 && self.one_in(4) {
            self.send_next(program);
        }
        self.move_bytes(program);
        for reply in program.client.replies() {
            let (request, expected) = program.open.pop_front().expect("a reply has a request");
            // Tokens and the number of receivers depend on the faults.
            let is_any_number = ["PUBLISH", "LOCK"].iter().any(|name| request.starts_with(name));
            assert!(
                reply == expected || is_any_number && reply.starts_with(':'),
                "{request}: {reply:.40}, not {expected:.40}"
            );
        }
        match program.client.relay.phase() {
            Phase::Closed(CloseReason::NoReceipt) if program.may_lack_receipt => {}
            Phase::Closed(CloseReason::Unrepeatable) if self.world.terms() > program.first_term => {}
            Phase::Closed(reason) => panic!("client {} is closed: {reason:?}", program.id),
            _ if program.steps_left == 0 && program.open.is_empty() => self.finished.push(program.id),
            _ => return true,
        }
        self.give_up_link(program);
        false
    }

    fn give_up_link(&mut self, program: &mut Program) {
        self.late_links.extend(program.client.cut().map(|link| (program.node, link)));
    }

    fn move_bytes(&mut self, program: &mut Program) {
        let leader = self.world.leader();
        let is_misled = leader.is_some_and(|leader| leader != program.node);
        if (self.has_faults || is_misled) && self.one_in(25) {
            self.give_up_link(program);
        }
        if self.has_faults && self.one_in(25) {
            program.client.relay.prefer_other_node(true, program.client.now);
        }
        if program.client.link.is_none() {
            // Sometimes a node that only believes that it leads.
            let any = self.world.random.random_range(1..4);
            program.node = leader.filter(|_| !self.one_in(4)).unwrap_or(any);
        }
        let (client, pops) = (&mut program.client, program.open.front().is_some_and(|it| it.0.starts_with("BLPOP")));
        let (delivers, refills) = (!self.one_in(3), pops && self.one_in(5));
        let serve = |stage: &mut Stage| {
            if stage.engine.runs_requests() {
                client.connect(stage);
                client.share_stamp(stage);
                if refills {
                    let mut other = AgentLink::open(stage);
                    other.to_server = request_bytes(&format!("{REFILL} l{}", program.id));
                    other.serve(stage);
                    other.close(stage);
                }
            }
            if delivers && client.link.is_some() {
                client.deliver(stage);
            }
        };
        if !self.world.is_frozen(program.node) && self.world.on_node(program.node, serve).is_none() {
            client.link.iter_mut().for_each(AgentLink::reset);
        }
        client.read(if self.one_in(2) { usize::MAX } else { self.world.random.random_range(0..40) });
    }

    fn serve_other_links(&mut self) {
        for (node, link) in std::mem::take(&mut self.late_links) {
            if self.world.is_frozen(node) || !self.one_in(10) {
                self.late_links.push((node, link));
            } else {
                self.end_link(node, link);
            }
        }
        let Some(leader) = self.world.leader().filter(|leader| !self.world.is_frozen(*leader)) else { return };
        self.subscribers.retain(|_, link| !link.is_closed());
        self.world.on_node(leader, |stage| {
            let link = self.subscribers.entry(leader).or_insert_with(|| {
                let mut link = AgentLink::open(stage);
                link.to_server = request_bytes("SUBSCRIBE news");
                link
            });
            link.serve(stage);
            for message in std::iter::from_fn(|| link.next_reply()).filter(|reply| reply.contains("message")) {
                assert!(self.messages.insert(message.clone()), "{message} arrives twice");
            }
        });
    }

    fn check_data(mut self) {
        self.world.pass(2000);
        let leader = self.world.wait_for_leader(None);
        assert!(!self.finished.is_empty(), "no client has finished");
        self.world.on_node(leader, |stage| {
            for (db, key) in self.finished.iter().flat_map(|id| [0, 1].map(|db| (db, format!("k{id}")))) {
                let [found, expected] = [&*stage, &self.oracle].map(|it| it.engine.state().value(db, key.as_bytes()));
                assert_eq!(found, expected, "{key} in database {db}");
            }
        });
        self.world.assert_converged();
    }
}
