//! Ordinary subscribers behind agents get consecutive numbers for as long as their connection is open.
//!
//! First there are only planned failovers, which close no connection. Then links are also cut, and leaders crash.

use super::upgrade;
use crate::agent_protocol::frame::CloseReason;
use crate::agent_protocol::relay::Phase;
use crate::storage::journal::NodeId;
use crate::testing::simulation::World;
use crate::testing::transcript::{AgentClient, AgentLink, Stage, request_bytes};
use rand::RngExt;

const STEP_MS: i64 = 3;
const STEPS: usize = 250;
const STEPS_MAX: usize = 5000;
const REQUESTS: [&str; 4] = ["SUBSCRIBE n", "PSUBSCRIBE n*", "SSUBSCRIBE n", "HELLO 3; SUBSCRIBE n; BLPOP never 0"];
const PUBLISH: &str =
    "EVAL \"local n = redis.call('INCR', 'n') redis.call('PUBLISH', 'n', n) redis.call('SPUBLISH', 'n', n)\" 0";

struct Subscriber {
    client: AgentClient,
    node: NodeId,
    last: Option<u64>,
}

pub(super) fn play(seed: u64) {
    let mut world = World::new(seed);
    // A longer sync could make an election fail, and then the change is not planned.
    world.sync_us_max = 500;
    upgrade(&mut world);
    let mut subscribers = REQUESTS.map(|requests| Subscriber::new(&mut world, requests));
    for has_faults in [false, true] {
        let mut before = [None; REQUESTS.len()];
        for step in 0.. {
            if step < STEPS {
                disturb(&mut world, &mut subscribers, has_faults);
                before = subscribers.each_ref().map(|it| it.last);
            } else if subscribers.iter().zip(before).all(|(it, before)| it.last > before) {
                break;
            }
            assert!(step < STEPS_MAX, "a subscriber gets no more messages");
            world.leader().and_then(|leader| world.on_node(leader, publish));
            for (subscriber, requests) in subscribers.iter_mut().zip(REQUESTS) {
                subscriber.step(&mut world);
                if let Phase::Closed(reason) = subscriber.client.relay.phase() {
                    let is_named = matches!(reason, CloseReason::State | CloseReason::Unrepeatable);
                    assert!(has_faults && is_named, "{requests} is closed: {reason:?}");
                    *subscriber = Subscriber::new(&mut world, requests);
                }
            }
            world.pass(STEP_MS);
        }
    }
}

fn publish(stage: &mut Stage) {
    if stage.engine.runs_requests() {
        let mut link = AgentLink::open(stage);
        link.to_server = request_bytes(PUBLISH);
        link.serve(stage);
        link.close(stage);
    }
}

fn disturb(world: &mut World, subscribers: &mut [Subscriber], has_faults: bool) {
    let Some(leader) = world.leader() else { return };
    let client = &mut subscribers[world.random.random_range(0..subscribers.len())].client;
    match world.random.random_range(0..200) {
        0..6 => world.transfer_leadership(leader, leader % 3 + 1),
        6..16 => client.relay.prefer_other_node(true, client.now),
        // As if a node stops that forwards all links.
        16..20 => {
            world.on_node(leader, |Stage { engine, .. }| {
                let links = engine.open_sessions().into_iter().filter(|it| it.is_link());
                engine.drain(links.map(|it| (it, false)), engine.now())
            });
        }
        20..30 if has_faults => drop(client.cut()),
        30 if has_faults => {
            world.crash(leader, 0.5);
            world.restart_after(leader, 300);
        }
        _ => {}
    }
}

impl Subscriber {
    fn new(world: &mut World, requests: &str) -> Self {
        let mut client = AgentClient::new(world.random.random());
        client.send(requests);
        Self { client, node: 1, last: None }
    }

    fn step(&mut self, world: &mut World) {
        let client = &mut self.client;
        if client.relay.phase() == Phase::Detached {
            self.node = world.leader().unwrap_or(self.node);
        }
        let deliver = |stage: &mut Stage| {
            if client.relay.phase() != Phase::Detached || stage.engine.runs_requests() {
                client.deliver(stage);
            }
        };
        if world.random.random_ratio(1, 3) && world.on_node(self.node, deliver).is_none() {
            client.link.iter_mut().for_each(AgentLink::reset);
        }
        client.read(if world.random.random() { usize::MAX } else { world.random.random_range(0..40) });
        for message in client.replies().iter().filter(|reply| reply.contains("message")) {
            let number = message.rsplit('"').nth(1).and_then(|text| text.parse().ok()).expect("a number");
            let last = self.last.replace(number);
            assert!(last.is_none_or(|last| last + 1 == number), "{message} follows {last:?}");
        }
    }
}
