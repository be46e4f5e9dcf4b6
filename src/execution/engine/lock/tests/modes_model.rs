//! Random requests of all modes for several keys, compared with a naive model of the queue.
//!
//! A run is shorter than a second, so no place ends, no turn is missed and no search for deadlocks runs. `model.rs` has
//! places and sessions, and `testing/simulation/modes.rs` missed turns, deadlocks and changes of the leader.

use crate::config::Config;
use crate::storage::journal::Flaky;
use crate::testing::transcript::Stage;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const OWNERS: usize = 6;
const KEYS: usize = 3;
const CHANNELS: usize = 2;

#[derive(Debug, Clone)]
struct Request {
    owner: usize,
    keys: BTreeSet<usize>,
    /// `None` for an exclusive request, and [`OWNERS`] for a shared one without LIMIT.
    limit: Option<usize>,
    lease_ms: i64,
    /// 0 for no limit.
    wait_ms: Option<i64>,
    /// Set if it waits with QUEUE instead of BLOCK.
    channel: Option<usize>,
}

impl Request {
    fn is_reader(&self) -> bool {
        self.limit == Some(OWNERS) && self.keys.len() == 1
    }

    fn is_plain(&self) -> bool {
        self.limit.is_none() && self.keys.len() == 1
    }
}

#[derive(Debug, Clone)]
enum Step {
    Lock(Request),
    /// An owner between two calls repeats its request.
    Repeat(usize),
    Unlock(usize, usize),
    Delete(usize),
    /// A channel gets a subscriber, or loses it.
    Toggle(usize),
    Advance(i64),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let keys = prop::collection::btree_set(0..KEYS, 1..=2);
    let limit = prop_oneof![Just(None), Just(Some(OWNERS)), (1..3_usize).prop_map(Some)];
    let wait_ms = prop_oneof![Just(None), Just(Some(0)), (1..20_i64).prop_map(Some)];
    let wait = prop_oneof![(wait_ms, Just(None)), (Just(None), (0..CHANNELS).prop_map(Some))];
    let request =
        |(owner, keys, limit, lease_ms, (wait_ms, channel))| Request { owner, keys, limit, lease_ms, wait_ms, channel };
    prop_oneof![
        20 => (0..OWNERS, keys, limit, 1..100_i64, wait).prop_map(request).prop_map(Step::Lock),
        6 => (0..OWNERS).prop_map(Step::Repeat),
        12 => (0..OWNERS, 0..KEYS).prop_map(|(owner, key)| Step::Unlock(owner, key)),
        1 => (0..KEYS).prop_map(Step::Delete),
        4 => (0..CHANNELS).prop_map(Step::Toggle),
        8 => (1..12_i64).prop_map(Step::Advance),
        1 => Just(Step::Restart),
    ]
}

#[derive(Debug)]
struct Hold {
    is_shared: bool,
    /// Which hold it is since the beginning.
    number: usize,
    deadline: i64,
}

#[derive(Debug)]
struct Place {
    request: Request,
    /// When the call ends; `None` between calls.
    deadline: Option<i64>,
    is_invited: bool,
}

#[derive(Debug, PartialEq)]
enum Reply {
    Nil,
    Error,
    /// The number of the hold on each key.
    Holds(Vec<usize>),
}

#[derive(Default)]
struct Model {
    now: i64,
    /// By key and owner.
    holds: BTreeMap<(usize, usize), Hold>,
    hold_count: usize,
    queue: Vec<Place>,
    replies: BTreeMap<usize, Reply>,
    subscribed: [bool; CHANNELS],
    /// Channel and owner.
    messages: Vec<(usize, usize)>,
}

impl Model {
    fn is_calling(&self, owner: usize) -> bool {
        self.queue.iter().any(|place| place.request.owner == owner && place.deadline.is_some())
    }

    fn is_queued(&self, place: &Place) -> bool {
        place.request.channel.is_some_and(|channel| self.subscribed[channel])
    }

    /// The rule: a request fits all its locks, and no place among the first `position` keeps one from it.
    fn is_grantable(&self, request: &Request, position: usize) -> bool {
        let blocks = |place: &Place| {
            if place.is_invited && place.request.is_reader() {
                return !request.is_reader();
            }
            place.deadline.is_some() || self.is_queued(place) || !(place.request.is_plain() && request.is_plain())
        };
        request.keys.iter().filter(|key| !self.holds.contains_key(&(**key, request.owner))).all(|key| {
            let holds: Vec<_> = self.holds.range((*key, 0)..(*key + 1, 0)).map(|(_, hold)| hold).collect();
            let shares = |limit| holds.len() < limit && holds.iter().all(|hold| hold.is_shared);
            (holds.is_empty() || request.limit.is_some_and(shares))
                && !self.queue[..position].iter().any(|place| place.request.keys.contains(key) && blocks(place))
        })
    }

    fn grant(&mut self, request: &Request) {
        let (is_shared, deadline, mut numbers) = (request.limit.is_some(), self.now + request.lease_ms, Vec::new());
        for key in &request.keys {
            self.hold_count += 1;
            let new = Hold { is_shared, number: self.hold_count, deadline };
            let hold = self.holds.entry((*key, request.owner)).or_insert(new);
            hold.deadline = deadline;
            numbers.push(hold.number);
        }
        self.replies.insert(request.owner, Reply::Holds(numbers));
    }

    fn lock(&mut self, request: Request) {
        let Request { owner, keys, limit, .. } = &request;
        let own: Vec<_> = keys.iter().filter_map(|key| self.holds.get(&(*key, *owner))).collect();
        let is_own = |place: &Place| place.request.owner == *owner && !place.request.keys.is_disjoint(keys);
        let is_same = |other: &Request| other.keys == *keys && other.limit.is_some() == limit.is_some();
        let position = self.queue.iter().position(is_own);
        if own.iter().any(|hold| hold.is_shared != limit.is_some()) {
            self.replies.insert(*owner, Reply::Error);
        } else if own.len() == keys.len() {
            self.grant(&request);
        } else if position.is_some_and(|at| !is_same(&self.queue[at].request)) {
            self.replies.insert(*owner, Reply::Error);
        } else if self.is_grantable(&request, position.unwrap_or(self.queue.len())) {
            position.map(|at| self.queue.remove(at));
            self.grant(&request);
        } else if request.wait_ms.is_some() || request.channel.is_some() {
            self.replies.extend(request.channel.map(|_| (*owner, Reply::Nil)));
            let deadline = request.wait_ms.map(|ms| if ms == 0 { i64::MAX } else { self.now + ms });
            let place = Place { request, deadline, is_invited: false };
            match position {
                Some(at) => self.queue[at] = place,
                None => self.queue.push(place),
            }
        } else {
            self.replies.insert(*owner, Reply::Nil);
        }
    }

    fn unlock(&mut self, owner: usize, key: usize) -> bool {
        for place in self.queue.extract_if(.., |it| it.request.owner == owner && it.request.keys.contains(&key)) {
            self.replies.extend(place.deadline.map(|_| (owner, Reply::Nil)));
        }
        self.holds.remove(&(key, owner)).is_some()
    }

    fn serve(&mut self) {
        for at in 0..self.queue.len() {
            self.queue[at].is_invited &= self.is_queued(&self.queue[at]);
        }
        let is_next = |model: &Self, at: usize| {
            let place = &model.queue[at];
            let awaits_turn = place.deadline.is_some() || model.is_queued(place) && !place.is_invited;
            awaits_turn && model.is_grantable(&place.request, at)
        };
        while let Some(at) = (0..self.queue.len()).find(|at| is_next(self, *at)) {
            if let Some(channel) = self.queue[at].request.channel {
                self.messages.push((channel, self.queue[at].request.owner));
                self.queue[at].is_invited = true;
            } else {
                let place = self.queue.remove(at);
                self.grant(&place.request);
            }
        }
    }

    fn advance_one_ms(&mut self) {
        self.now += 1;
        for place in &mut self.queue {
            if place.deadline.take_if(|deadline| *deadline <= self.now).is_some() {
                self.replies.insert(place.request.owner, Reply::Nil);
            }
        }
        self.holds.retain(|_, hold| hold.deadline >= self.now);
        self.serve();
    }
}

/// A server, and the model of what it must do.
struct Pair {
    stage: Stage,
    journal: Flaky,
    model: Model,
    /// The token of each hold.
    tokens: BTreeMap<usize, u64>,
}

impl Pair {
    fn ask(&mut self, request: &str) -> String {
        self.stage.play(&format!("admin: {request}"));
        self.journal.commit_all();
        self.stage.next_reply("admin").expect("a reply")
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Lock(request) if !self.model.is_calling(request.owner) => {
                let Request { owner, keys, limit, lease_ms, wait_ms, channel } = &request;
                let names: String = keys.iter().map(|key| format!("k{key} ")).collect();
                let mode = match *limit {
                    None => String::new(),
                    Some(OWNERS) => " SHARED".to_owned(),
                    Some(limit) => format!(" SHARED LIMIT {limit}"),
                };
                let wait = wait_ms.map_or(String::new(), |ms| format!(" BLOCK {ms}"));
                let wait = channel.map_or(wait, |channel| format!(" QUEUE 0 holdfast_queue:{channel}"));
                let command = if keys.len() == 1 { "LOCK" } else { "MLOCK 2" };
                self.stage.play(&format!("c{owner}: {command} {names}o{owner} PX {lease_ms}{wait}{mode}"));
                self.model.lock(request);
            }
            Step::Lock(_) => {}
            Step::Repeat(owner) => {
                if let Some(place) = self.model.queue.iter().find(|place| place.request.owner == owner) {
                    self.apply(Step::Lock(place.request.clone()));
                }
            }
            Step::Unlock(owner, key) => {
                let held = self.model.unlock(owner, key);
                assert_eq!(self.ask(&format!("UNLOCK k{key} o{owner}")), format!(":{}", u8::from(held)));
            }
            Step::Delete(key) => {
                self.ask(&format!("DEL k{key}"));
                self.model.holds.retain(|(held, _), _| *held != key);
            }
            Step::Toggle(channel) => {
                self.model.subscribed[channel] ^= true;
                let verb = if self.model.subscribed[channel] { "subscribe" } else { "unsubscribe" };
                self.stage.play(&format!("s{channel}: {verb} holdfast_queue:{channel}"));
                self.journal.commit_all();
                self.stage.play(&format!("s{channel}~ [\"{verb}"));
            }
            Step::Advance(ms) => {
                self.stage.advance(ms);
                (0..ms).for_each(|_| self.model.advance_one_ms());
            }
            Step::Restart => {
                self.journal.lose();
                self.stage.engine.tick();
                (0..OWNERS).for_each(|owner| self.stage.play(&format!("c{owner}.close")));
                self.stage.play("admin.close");
                (0..CHANNELS).for_each(|channel| self.stage.play(&format!("s{channel}.close")));
                self.model.subscribed.fill(false);
                self.model.queue.clear();
            }
        }
        self.model.serve();
    }

    fn check_messages(&mut self) {
        let mut messages = Vec::new();
        for channel in 0..CHANNELS {
            messages.extend(std::iter::from_fn(|| self.stage.next_reply(&format!("s{channel}"))));
        }
        messages.sort_unstable();
        self.model.messages.sort_unstable();
        let text = |(channel, owner)| format!(r#"["message", "holdfast_queue:{channel}", "o{owner}"]"#);
        assert_eq!(messages, self.model.messages.drain(..).map(text).collect::<Vec<_>>());
    }

    /// Compares the replies and messages since the last call, and the holds.
    fn check(&mut self) {
        self.journal.commit_all();
        self.check_messages();
        let newest = self.tokens.values().copied().max().unwrap_or(0);
        for owner in 0..OWNERS {
            match (self.model.replies.remove(&owner), self.stage.next_reply(&format!("c{owner}"))) {
                (None, None) => {}
                (Some(Reply::Nil), Some(reply)) if reply == "nil" => {}
                (Some(Reply::Error), Some(reply)) if reply.starts_with("-ERR the owner") => {}
                (Some(Reply::Holds(holds)), Some(reply)) if reply.matches(':').count() == holds.len() => {
                    let tokens = reply.split(|it: char| !it.is_ascii_digit()).filter_map(|it| it.parse().ok());
                    for (hold, token) in holds.into_iter().zip(tokens) {
                        let known = self.tokens.insert(hold, token);
                        assert!(known.map_or(token > newest, |known| known == token), "the token of owner {owner}");
                    }
                }
                (expected, reply) => panic!("owner {owner} gets {reply:?}, not {expected:?}"),
            }
        }
        let locks: BTreeSet<_> = self.model.holds.keys().map(|(key, _)| key).collect();
        let hold_keys = self.model.holds.values().filter(|hold| hold.is_shared).count();
        assert_eq!(self.stage.engine.dataset.state.key_count(), locks.len() + hold_keys);
        for (key, owner) in self.model.holds.keys().copied().collect::<Vec<_>>() {
            let token = self.tokens[&self.model.holds[&(key, owner)].number];
            assert_eq!(self.ask(&format!("LOCKCHECK k{key} o{owner} TOKEN {token}")), "+OK");
        }
    }
}

proptest! {
    #[test]
    fn all_modes_agree_with_a_naive_model(steps in prop::collection::vec(step(), 1..80)) {
        let (stage, journal) = Stage::with_flaky_journal(Config::default());
        let mut pair = Pair { stage, journal, model: Model::default(), tokens: BTreeMap::new() };
        for step in steps {
            pair.apply(step);
            pair.check();
        }
        pair.stage.assert_replays();
    }
}
