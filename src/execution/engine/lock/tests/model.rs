//! Random requests, disconnects, expiries and restarts, compared with a naive model of one lock.

use crate::config::Config;
use crate::storage::journal::Flaky;
use crate::testing::transcript::Stage;
use proptest::prelude::*;
use std::collections::BTreeMap;

const OWNERS: usize = 4;
/// Each owner has two connections.
const CLIENTS: usize = 2 * OWNERS;
/// The owner of a string.
const STRING: usize = OWNERS;
const SESSION_MS: i64 = 10_000;
const PLACE_KEPT_MS: i64 = 1000;
const PLACE_DURABLE_MS: i64 = 1000;
const PLACE_AWAITED_MS: i64 = 2000;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// `lease_ms`: `None` for SESSION. `wait_ms`: 0 for no limit.
    Lock {
        client: usize,
        lease_ms: Option<i64>,
        wait_ms: Option<i64>,
    },
    Unlock {
        owner: usize,
    },
    Delete,
    SetString,
    Disconnect {
        client: usize,
    },
    Advance {
        ms: i64,
    },
    /// The server closes all connections and rebuilds its State from the journal.
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let lease_ms = prop_oneof![1 => Just(None), 3 => (1..3000_i64).prop_map(Some)];
    let wait_ms = prop_oneof![1 => Just(None), 2 => Just(Some(0)), 2 => (1..2000_i64).prop_map(Some)];
    let ms = prop_oneof![1..30_i64, 900..1100_i64, 3000..12_000_i64];
    prop_oneof![
        10 => (0..CLIENTS, lease_ms, wait_ms)
            .prop_map(|(client, lease_ms, wait_ms)| Step::Lock { client, lease_ms, wait_ms }),
        4 => (0..OWNERS).prop_map(|owner| Step::Unlock { owner }),
        1 => Just(Step::Delete),
        1 => Just(Step::SetString),
        2 => (0..CLIENTS).prop_map(|client| Step::Disconnect { client }),
        4 => ms.prop_map(|ms| Step::Advance { ms }),
        1 => Just(Step::Restart),
    ]
}

/// A held lock.
#[derive(Debug, Clone, Copy)]
struct Hold {
    owner: usize,
    /// Which hold it is since the beginning. Each has its own token.
    number: usize,
    deadline: i64,
    session: bool,
    /// The connections on which the owner has taken or renewed a session lock. It lasts until the last one ends.
    clients: [bool; CLIENTS],
    /// For a session lock from before a restart: until then, the connections before the restart count as open.
    kept_until: Option<i64>,
}

impl Hold {
    /// Whether the server extends the lease.
    fn is_extended(&self) -> bool {
        self.deadline == i64::MAX
    }

    fn has_lost_all_connections(&self) -> bool {
        self.is_extended() && self.kept_until.is_none() && !self.clients.contains(&true)
    }
}

/// A call of LOCK that waits.
#[derive(Debug, Clone, Copy)]
struct Call {
    client: usize,
    lease_ms: Option<i64>,
    deadline: i64,
}

#[derive(Debug)]
struct Place {
    owner: usize,
    calls: Vec<Call>,
    /// When the place ends if no call waits.
    ends: i64,
    since: i64,
    /// Whether it survives a restart.
    is_durable: bool,
    /// After a restart: until then it blocks others even without a call.
    awaited_until: i64,
}

impl Place {
    fn blocks(&self, now: i64) -> bool {
        !self.calls.is_empty() || self.awaited_until > now
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reply {
    Nil,
    /// The token of the hold with this number.
    Token(usize),
}

/// What the server must do, as simple as possible.
#[derive(Default)]
struct Model {
    now: i64,
    hold: Option<Hold>,
    holds: usize,
    queue: Vec<Place>,
    /// The connections in the order in which they were opened.
    open: Vec<usize>,
    replies: BTreeMap<usize, Reply>,
}

impl Model {
    fn waits(&self, client: usize) -> bool {
        self.queue.iter().any(|place| place.calls.iter().any(|call| call.client == client))
    }

    fn open(&mut self, client: usize) {
        if !self.open.contains(&client) {
            self.open.push(client);
        }
    }

    fn lock(&mut self, client: usize, lease_ms: Option<i64>, wait_ms: Option<i64>) {
        let owner = client % OWNERS;
        let mut earlier = self.queue.iter().take_while(|place| place.owner != owner || !place.calls.is_empty());
        let is_first = !earlier.any(|place| place.blocks(self.now));
        match self.hold {
            None if is_first => {
                self.queue.retain(|place| place.owner != owner);
                self.take(owner);
                self.renew(client, lease_ms);
            }
            Some(hold) if hold.owner == owner => self.renew(client, lease_ms),
            _ => match wait_ms {
                None => drop(self.replies.insert(client, Reply::Nil)),
                Some(ms) => {
                    let deadline = if ms == 0 { i64::MAX } else { self.now + ms };
                    let known = self.queue.iter().position(|place| place.owner == owner);
                    let at = known.unwrap_or_else(|| {
                        let (calls, since) = (Vec::new(), self.now);
                        self.queue.push(Place { owner, calls, ends: 0, since, is_durable: false, awaited_until: 0 });
                        self.queue.len() - 1
                    });
                    let place = &mut self.queue[at];
                    place.calls.push(Call { client, lease_ms, deadline });
                    place.is_durable |= self.now >= place.since + PLACE_DURABLE_MS;
                    place.awaited_until = 0;
                }
            },
        }
    }

    fn take(&mut self, owner: usize) {
        assert!(self.hold.is_none(), "a lock has one holder");
        let clients = [false; CLIENTS];
        self.hold = Some(Hold { owner, number: self.holds, deadline: 0, session: false, clients, kept_until: None });
        self.holds += 1;
    }

    fn renew(&mut self, client: usize, lease_ms: Option<i64>) {
        let hold = self.hold.as_mut().expect("the lock is held");
        hold.session = lease_ms.is_none();
        if hold.session {
            hold.clients[client] = true;
        } else {
            (hold.clients, hold.kept_until) = ([false; CLIENTS], None);
        }
        // The server extends a session lock while its connection lives.
        hold.deadline = lease_ms.map_or(i64::MAX, |ms| self.now + ms);
        self.replies.insert(client, Reply::Token(hold.number));
    }

    /// The lock is free: the first owner that waits gets it, for all its calls.
    fn free(&mut self) {
        self.hold = None;
        let first = self.queue.iter().position(|place| place.blocks(self.now));
        let Some(at) = first.filter(|at| !self.queue[*at].calls.is_empty()) else { return };
        let mut place = self.queue.remove(at);
        self.take(place.owner);
        place.calls.sort_by_key(|call| self.open.iter().position(|client| *client == call.client));
        place.calls.iter().for_each(|call| self.renew(call.client, call.lease_ms));
    }

    fn unlock(&mut self, owner: usize) -> bool {
        for place in self.queue.extract_if(.., |place| place.owner == owner) {
            self.replies.extend(place.calls.iter().map(|call| (call.client, Reply::Nil)));
        }
        let held = self.hold.is_some_and(|hold| hold.owner == owner);
        if held || self.hold.is_none() {
            self.free();
        }
        held
    }

    fn end_calls(&mut self, ends: impl Fn(&Call) -> bool) -> Vec<usize> {
        let mut ended = Vec::new();
        for place in &mut self.queue {
            let before = ended.len();
            ended.extend(place.calls.extract_if(.., |call| ends(call)).map(|call| call.client));
            if ended.len() > before && place.calls.is_empty() {
                place.ends = self.now + PLACE_KEPT_MS;
            }
        }
        ended
    }

    fn disconnect(&mut self, client: usize) {
        self.open.retain(|open| *open != client);
        self.end_calls(|call| call.client == client);
        let Some(hold) = self.hold.as_mut() else { return };
        hold.clients[client] = false;
        if hold.has_lost_all_connections() {
            self.free();
        }
    }

    fn advance_one_ms(&mut self) {
        self.now += 1;
        let now = self.now;
        for client in self.end_calls(|call| call.deadline <= now) {
            self.replies.insert(client, Reply::Nil);
        }
        self.queue.retain(|place| !place.calls.is_empty() || place.ends > now);
        for place in self.queue.iter_mut().filter(|place| !place.calls.is_empty()) {
            place.is_durable |= now >= place.since + PLACE_DURABLE_MS;
        }
        let Some(hold) = self.hold.as_mut() else { return self.free() };
        hold.kept_until.take_if(|until| *until <= now);
        if hold.deadline < now || hold.has_lost_all_connections() {
            self.free();
        }
    }

    fn restart(&mut self) {
        self.queue.retain(|place| place.is_durable);
        for place in &mut self.queue {
            place.calls.clear();
            (place.ends, place.awaited_until) = (self.now + SESSION_MS, self.now + PLACE_AWAITED_MS);
        }
        self.open.clear();
        if let Some(hold) = self.hold.as_mut().filter(|hold| hold.session) {
            (hold.clients, hold.deadline) = ([false; CLIENTS], self.now + SESSION_MS);
            hold.kept_until = Some(hold.deadline);
        }
    }
}

/// A server, and the model of what it must do.
struct Pair {
    stage: Stage,
    journal: Flaky,
    model: Model,
    /// The token of each hold, if a client got it.
    tokens: BTreeMap<usize, u64>,
}

impl Pair {
    fn new() -> Self {
        let (stage, journal) = Stage::with_flaky_journal(Config::default());
        Self { stage, journal, model: Model::default(), tokens: BTreeMap::new() }
    }

    fn ask(&mut self, request: &str) -> String {
        self.stage.play(&format!("admin: {request}"));
        self.journal.commit_all();
        self.stage.next_reply("admin").expect("a reply")
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Lock { client, lease_ms, wait_ms } => {
                if self.model.waits(client) {
                    return;
                }
                let lease = lease_ms.map_or("SESSION".to_owned(), |ms| format!("PX {ms}"));
                let wait = wait_ms.map_or(String::new(), |ms| format!(" BLOCK {ms}"));
                self.stage.play(&format!("c{client}: LOCK lock owner-{} {lease}{wait}", client % OWNERS));
                self.model.open(client);
                self.model.lock(client, lease_ms, wait_ms);
            }
            Step::Unlock { owner } => {
                let held = self.model.unlock(owner);
                assert_eq!(self.ask(&format!("UNLOCK lock owner-{owner}")), format!(":{}", u8::from(held)));
            }
            Step::Delete => {
                self.ask("DEL lock");
                self.model.free();
            }
            Step::SetString => {
                let free = self.model.hold.is_none();
                assert_eq!(self.ask("SET lock x NX PX 500"), if free { "+OK" } else { "nil" });
                if free {
                    self.model.take(STRING);
                    self.model.hold.as_mut().expect("it was taken").deadline = self.model.now + 500;
                }
            }
            Step::Disconnect { client } => {
                self.stage.play(&format!("c{client}.close"));
                self.model.disconnect(client);
            }
            Step::Advance { ms } => {
                self.stage.advance(ms);
                (0..ms).for_each(|_| self.model.advance_one_ms());
            }
            Step::Restart => {
                self.journal.commit_all();
                self.journal.lose();
                self.stage.engine.tick();
                (0..CLIENTS).for_each(|client| self.stage.play(&format!("c{client}.close")));
                self.stage.play("admin.close");
                self.model.restart();
            }
        }
    }

    /// Compares the replies since the last call, and the state of the lock.
    fn check(&mut self) {
        self.journal.commit_all();
        let expected = std::mem::take(&mut self.model.replies);
        for client in 0..CLIENTS {
            let reply = self.stage.next_reply(&format!("c{client}"));
            match expected.get(&client).filter(|_| self.model.open.contains(&client)) {
                None => assert_eq!(reply, None, "client {client}"),
                Some(Reply::Nil) => assert_eq!(reply.as_deref(), Some("nil"), "client {client}"),
                Some(Reply::Token(hold)) => {
                    let reply = reply.unwrap_or_else(|| panic!("client {client} got no token"));
                    let token: u64 = reply.trim_start_matches(':').parse().expect("a token");
                    let known = *self.tokens.entry(*hold).or_insert(token);
                    assert_eq!(token, known, "client {client}");
                }
            }
        }
        let tokens: Vec<&u64> = self.tokens.values().collect();
        assert!(tokens.is_sorted_by(|a, b| a < b), "tokens grow: {tokens:?}");
        let left = match self.model.hold {
            None => Some(":-2".to_owned()),
            Some(hold) if hold.is_extended() => None,
            Some(hold) => Some(format!(":{}", hold.deadline - self.model.now)),
        };
        let ttl = self.ask("PTTL lock");
        assert!(left.as_ref().is_none_or(|left| *left == ttl), "{ttl}, not {left:?}");
        if let Some(hold) = self.model.hold.filter(|hold| hold.owner != STRING) {
            assert_eq!(self.ask("HKEYS lock"), format!("[\"owner-{}\", \"mode\"]", hold.owner));
        }
    }
}

fn compare_with_model(steps: &[Step]) {
    let mut pair = Pair::new();
    for step in steps {
        pair.apply(*step);
        pair.check();
    }
    pair.stage.assert_replays();
}

proptest! {
    #[test]
    fn the_lock_agrees_with_a_naive_model(steps in prop::collection::vec(step(), 1..80)) {
        compare_with_model(&steps);
    }
}

/// Random steps rarely contain this sequence.
#[test]
fn session_lock_that_is_renewed_after_a_restart_agrees_with_the_model() {
    let lock = Step::Lock { client: 0, lease_ms: None, wait_ms: None };
    let (close, almost) = (Step::Disconnect { client: 0 }, Step::Advance { ms: SESSION_MS - 1 });
    compare_with_model(&[lock, Step::Restart, lock, close, almost, Step::Advance { ms: 1 }]);
}
