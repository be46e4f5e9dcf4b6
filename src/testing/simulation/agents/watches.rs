//! Clients count with WATCH, GET, MULTI, INCR and EXEC through planned failovers, directly and behind agents.
//!
//! A transaction must fail if its key has changed or expired since GET. It must succeed if nobody else uses the key.

use super::upgrade;
use crate::agent_protocol::relay::Phase;
use crate::storage::journal::NodeId;
use crate::testing::simulation::World;
use crate::testing::transcript::{AgentClient, Stage};
use rand::RngExt;

const STEP_MS: i64 = 2;
const STEPS: usize = 400;
const STEPS_MAX: usize = 5000;
/// The key of all clients that compete.
const SHARED: &str = "shared";

struct Watcher {
    name: String,
    key: String,
    /// `None` for a direct client.
    agent: Option<AgentClient>,
    node: NodeId,
    /// The next or the open request of the program, counted from the start.
    position: usize,
    waits: bool,
    /// The reply to GET.
    count: u64,
}

pub(super) fn play(seed: u64) {
    let mut world = World::new(seed);
    // A longer sync could make an election fail, and then the change is not planned.
    world.sync_us_max = 500;
    upgrade(&mut world);
    let mut watchers: Vec<_> = (0..6).map(|number| Watcher::new(&mut world, number)).collect();
    let mut goals = Vec::new();
    for step in 0..STEPS_MAX {
        if step < STEPS {
            disturb(&mut world, &mut watchers);
            goals = watchers.iter().map(|it| it.position + 6).collect();
        } else if watchers.iter().zip(&goals).all(|(it, goal)| it.position >= *goal) {
            return;
        }
        watchers.iter_mut().for_each(|watcher| watcher.step(&mut world));
        world.pass(STEP_MS);
    }
    panic!("a client with WATCH gets no more replies");
}

fn disturb(world: &mut World, watchers: &mut [Watcher]) {
    let Some(leader) = world.leader() else { return };
    let watcher = &mut watchers[world.random.random_range(0..watchers.len())];
    match world.random.random_range(0..100) {
        0..5 if !world.ids().into_iter().any(|id| world.is_changing(id)) => {
            world.transfer_leadership(leader, leader % 3 + 1);
        }
        // As if a node stops that forwards all links.
        5..7 => {
            world.on_node(leader, |Stage { engine, .. }| {
                let links = engine.open_sessions().into_iter().filter(|it| it.is_link() && it.can_move_link());
                engine.drain(links.map(|it| (it, false)), engine.now())
            });
        }
        7..10 if watcher.key == SHARED => drop(watcher.agent.as_mut().map(AgentClient::cut)),
        _ => {}
    }
}

impl Watcher {
    fn new(world: &mut World, number: u64) -> Self {
        let (name, node) = (format!("watcher{number}"), number % 3 + 1);
        let agent = number.is_multiple_of(2).then(|| AgentClient::new(number.into()));
        if agent.is_none() {
            world.connect(node, &name);
        }
        let key = if number < 2 { format!("own{number}") } else { SHARED.to_owned() };
        Self { name, key, agent, node, position: 0, waits: false, count: 0 }
    }

    fn request(&self) -> String {
        let Self { name, key, .. } = self;
        match self.position % 6 {
            0 if key == SHARED && self.position.is_multiple_of(4) => format!("PEXPIRE {key} 60"),
            0 => "PING".to_owned(),
            1 => format!("WATCH {name} {key}"),
            2 => format!("GET {key}"),
            3 => "MULTI".to_owned(),
            4 => format!("INCR {key}"),
            _ => "EXEC".to_owned(),
        }
    }

    fn step(&mut self, world: &mut World) {
        let request = self.request();
        if !self.waits && world.random.random_ratio(1, 2) {
            self.waits = true;
            match &mut self.agent {
                Some(client) => client.send(&request),
                None => world.request(self.node, &self.name, &request),
            }
        }
        let Some(reply) = self.next_reply(world) else { return };
        (self.position, self.waits) = (self.position + 1, false);
        if request.starts_with("GET") {
            self.count = reply.trim_matches('"').parse().unwrap_or(0);
        } else if request == "EXEC" {
            let is_right = reply == format!("[:{}]", self.count + 1) || reply == "*nil" && self.key == SHARED;
            assert!(is_right, "{} has read {} from {}, and EXEC returns {reply}", self.name, self.count, self.key);
        }
    }

    fn next_reply(&mut self, world: &mut World) -> Option<String> {
        let Some(client) = &mut self.agent else {
            let (_, reply) = world.replies.extract_if(.., |(name, _)| *name == self.name).next()?;
            return Some(reply.expect("a planned failover closes no connection"));
        };
        if client.relay.phase() == Phase::Detached {
            self.node = world.leader().unwrap_or(self.node);
        }
        if world.random.random_ratio(1, 2) {
            world.on_node(self.node, |stage| {
                if client.relay.phase() != Phase::Detached || stage.engine.runs_requests() {
                    client.deliver(stage);
                }
            });
        }
        client.read(usize::MAX);
        if let Phase::Closed(reason) = client.relay.phase() {
            // After a cut, a request can reach two leaders.
            assert!(self.key == SHARED, "{} is closed: {reason:?}", self.name);
            *client = AgentClient::new(world.random.random());
            (self.position, self.waits) = (self.position.next_multiple_of(6), false);
            return None;
        }
        client.replies().pop()
    }
}

#[test]
fn random_programs_reveal_a_missed_change() {
    use crate::base::mistake::{Mistake, make};
    for mistake in [Mistake::HandOverBrokenWatch, Mistake::MissChangeWhileDetached] {
        make(Some(mistake));
        let error = (0..20).find_map(|seed| std::panic::catch_unwind(|| play(seed)).err()).expect("a seed fails");
        assert!(error.downcast_ref::<String>().is_some_and(|text| text.contains("EXEC returns [")), "{mistake:?}");
    }
}
