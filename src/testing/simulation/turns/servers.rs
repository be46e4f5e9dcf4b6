//! What the [crowd](super::crowd) connects to: one server with exact timing, or the three nodes of a [`World`].

use crate::storage::journal::NodeId;
use crate::testing::simulation::World;
use crate::testing::simulation::modes::LISTENER;
use crate::testing::transcript::{Stage, split};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// A connection, and what it has received; `None` if it has broken.
pub(super) type Reply = (String, Option<String>);

pub(super) trait Servers {
    /// Whether each reply and message arrives within a millisecond.
    const IS_PROMPT: bool;

    fn now_us(&self) -> i64;

    /// Opens the connection if it is new.
    fn send(&mut self, connection: &str, request: String);

    /// Lets time pass, until `until_us` at most, and returns what has arrived.
    fn run(&mut self, until_us: i64) -> Vec<Reply>;
}

const REQUEST_US: i64 = 100;
const REPLY_US: Range<i64> = 100..500;
const TICK_US: i64 = 100_000;

pub(super) struct OneServer {
    pub(super) stage: Stage,
    random: SmallRng,
    /// With the time of their arrival. `None` closes the connection.
    requests: VecDeque<(i64, String, Option<String>)>,
    replies: BTreeMap<i64, Vec<Reply>>,
    /// The connections that expect output, and when their latest output arrives.
    waiting: BTreeMap<String, i64>,
    next_tick_us: i64,
}

impl OneServer {
    pub(super) fn new(seed: u64, gives_turns: &str) -> Self {
        Self {
            stage: Stage::with_options(&["--lock-turns", gives_turns]),
            random: SmallRng::seed_from_u64(seed),
            requests: VecDeque::new(),
            replies: BTreeMap::new(),
            waiting: BTreeMap::new(),
            next_tick_us: 0,
        }
    }

    pub(super) fn close(&mut self, connection: &str) {
        self.requests.push_back((self.now_us() + REQUEST_US, connection.to_owned(), None));
    }

    fn collect_replies(&mut self) {
        let now_us = self.now_us();
        self.waiting.retain(|connection, arrival_us| {
            while let Some(text) = self.stage.next_reply(connection) {
                let is_last = !connection.ends_with(LISTENER) && text != "+OK";
                *arrival_us = (now_us + self.random.random_range(REPLY_US)).max(*arrival_us);
                self.replies.entry(*arrival_us).or_default().push((connection.clone(), Some(text)));
                if is_last {
                    return false;
                }
            }
            true
        });
    }
}

impl Servers for OneServer {
    const IS_PROMPT: bool = true;

    fn now_us(&self) -> i64 {
        self.stage.clock.now_us()
    }

    fn send(&mut self, connection: &str, request: String) {
        self.requests.push_back((self.now_us() + REQUEST_US, connection.to_owned(), Some(request)));
    }

    fn run(&mut self, until_us: i64) -> Vec<Reply> {
        let timer_us = self.stage.engine.next_timer().map_or(i64::MAX, |at| at.0 * 1000).min(self.next_tick_us);
        let request_us = self.requests.front().map_or(i64::MAX, |(at_us, ..)| *at_us);
        let reply_us = self.replies.first_key_value().map_or(i64::MAX, |(at_us, _)| *at_us);
        let now_us = until_us.min(timer_us).min(request_us).min(reply_us).max(self.now_us());
        self.stage.clock.advance_us(now_us - self.now_us());

        if self.next_tick_us <= now_us {
            self.next_tick_us = now_us + TICK_US;
            self.stage.engine.tick();
        }
        if timer_us <= now_us {
            self.stage.advance(0);
        }
        if request_us <= now_us {
            match self.requests.pop_front().expect("a request is due") {
                (_, connection, Some(request)) => {
                    self.stage.send(&connection, split(&request));
                    self.waiting.entry(connection).or_default();
                }
                (_, connection, None) => self.stage.close(&connection),
            }
        }
        if timer_us.min(request_us) <= now_us {
            self.collect_replies();
        }
        self.replies.remove(&now_us).unwrap_or_default()
    }
}

pub(super) struct Cluster {
    world: World,
    nodes: BTreeMap<String, NodeId>,
}

impl Cluster {
    pub(super) fn new(seed: u64) -> Self {
        let mut world = World::new(seed);
        world.old_until_us.clear();
        world.wait_for_leader(None);
        Self { world, nodes: BTreeMap::new() }
    }

    pub(super) fn crash_leader(&mut self) {
        let Some(leader) = self.world.leader() else { return };
        self.world.crash(leader, 0.5);
        self.world.restart_after(leader, 100);
    }

    pub(super) fn change_leader(&mut self) {
        let Some(leader) = self.world.leader() else { return };
        self.world.transfer_leadership(leader, leader % 3 + 1);
    }

    pub(super) fn assert_converged(&mut self) {
        self.world.pass(1500);
        self.world.assert_converged();
    }
}

impl Servers for Cluster {
    const IS_PROMPT: bool = false;

    fn now_us(&self) -> i64 {
        self.world.now_us
    }

    fn send(&mut self, connection: &str, request: String) {
        let node = *self.nodes.entry(connection.to_owned()).or_insert_with(|| self.world.leader().unwrap_or(1));
        self.world.request(node, connection, &request);
    }

    fn run(&mut self, until_us: i64) -> Vec<Reply> {
        self.world.run(until_us.min(self.world.now_us + 500));
        self.world.leader().into_iter().for_each(|leader| self.world.wake(leader));
        std::mem::take(&mut self.world.replies)
    }
}
