//! [`Waits`]: the owners of a client that wait for a lock.
//!
//! `LOCK .. QUEUE` gives an owner a place and replies at once. The server publishes the owner when its turn comes, and
//! the same request then takes the lock. A message is only a hint: nothing but a reply grants a lock.
//!
//! If the server refuses `QUEUE`, only the first waiter for each target asks, with `BLOCK`.

use crate::claim::{Claim, Grant, Target, random_word};
use crate::client::Shared;
use crate::error::{Error, refuses_queue};
use crate::pipeline::{BATCH_MAX, Insisting, Interest, Pipeline, Reply};
use crate::subscriber;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

const PLACE_TTL: Duration = Duration::from_secs(30);
const REPEAT_INTERVAL: Duration = Duration::from_secs(5);
/// Without a subscriber, the server keeps a place for one second.
const UNSUBSCRIBED_REPEAT_INTERVAL: Duration = Duration::from_millis(500);

/// For a server that refuses `QUEUE`.
const FALLBACK_TIME: Duration = Duration::from_secs(60);
pub(crate) const BLOCK_TIME: Duration = Duration::from_secs(1);
const POLL_TIME: Duration = Duration::from_millis(1);
const BLOCKED_MAX: usize = 4;

/// Rises in the order of arrival.
pub(crate) type WaiterId = u64;
pub(crate) type Outcome = Result<Grant, Error>;

/// How a request waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Try,
    Queue,
    /// On a connection of its own.
    Block,
    /// With the shortest `BLOCK`, which keeps the place.
    Poll,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Ordinary,
    Urgent,
}

/// A waiter has at most one request under way.
enum Phase {
    /// Until a hint, or this time.
    Idle(Instant),
    /// In the backlog.
    Due,
    /// `again`: a hint has overtaken the reply.
    Asking { method: Method, via: Pipeline, again: Option<Priority>, _interest: Interest },
}

struct Waiter {
    claim: Arc<Claim>,
    may_wait: bool,
    phase: Phase,
    /// Whether the server may have a place or a hold of the owner.
    has_asked: bool,
    was_refused: bool,
    /// `None` once it is sent.
    outcome: Option<oneshot::Sender<Outcome>>,
}

#[derive(Default)]
pub(crate) struct Waits {
    pub(crate) channel: String,
    waiters: BTreeMap<WaiterId, Waiter>,
    by_owner: HashMap<String, WaiterId>,
    /// Those that may wait, and have no outcome yet.
    lines: HashMap<Target, BTreeSet<WaiterId>>,
    /// Ordinary requests wait here and not in their pipeline, so that one whose turn comes can still go first.
    backlog: VecDeque<WaiterId>,
    asking: usize,
    blocked: usize,
    spare_pipelines: Vec<Pipeline>,
    fallback_end: Option<Instant>,
    is_listening: bool,
    pub(crate) is_subscribed: bool,
    last_id: WaiterId,
}

impl Waits {
    pub(crate) fn new() -> Self {
        Self { channel: format!("holdfast_queue:{}{}", random_word(), random_word()), ..Self::default() }
    }

    /// The caller must end the wait with [`Waits::remove`] or [`Waits::leave`], also after its outcome.
    pub(crate) fn add(
        &mut self,
        client: &Arc<Shared>,
        claim: Arc<Claim>,
        may_wait: bool,
        outcome: oneshot::Sender<Outcome>,
    ) -> WaiterId {
        self.last_id += 1;
        let (id, outcome) = (self.last_id, Some(outcome));
        self.by_owner.insert(claim.owner.clone(), id);
        if may_wait {
            self.lines.entry(claim.target.clone()).or_default().insert(id);
        }
        self.waiters
            .insert(id, Waiter { claim, may_wait, phase: Phase::Due, has_asked: false, was_refused: false, outcome });
        self.backlog.push_back(id);
        self.send_backlog(client);
        id
    }

    /// Forgets a waiter whose caller has taken the grant.
    pub(crate) fn remove(&mut self, id: WaiterId) {
        self.waiters.remove(&id);
    }

    /// Gives up the place of a waiter, or the lock that it was granted meanwhile.
    pub(crate) fn leave(&mut self, client: &Arc<Shared>, id: WaiterId) -> Option<Insisting> {
        let Waiter { claim, phase, has_asked, .. } = self.waiters.remove(&id)?;
        let unlock = |via: &Pipeline| via.insist(claim.unlock(), claim.ttl.max(PLACE_TTL));
        let unlocking = if let Phase::Asking { method, via, .. } = phase {
            if method == Method::Block {
                // Ends the blocked request.
                unlock(&client.urgent);
            }
            self.request_ended(method, &via);
            // In the same pipeline, it cannot overtake the last LOCK.
            Some(unlock(&via))
        } else {
            has_asked.then(|| unlock(&client.urgent))
        };
        self.leave_line(client, id, &claim);
        self.send_backlog(client);
        unlocking
    }

    /// Whether a waiter waits for another owner, and not for its first reply.
    pub(crate) fn is_busy(&self, id: WaiterId) -> bool {
        self.waiters.get(&id).is_some_and(|waiter| waiter.was_refused || waiter.may_wait && self.falls_back())
    }

    pub(crate) fn take_turn(&mut self, client: &Arc<Shared>, owner: &str) {
        if let Some(&id) = self.by_owner.get(owner) {
            self.ask(client, id, Priority::Urgent);
        }
    }

    /// Asks for the likely successor of a hold that is being released. If that request travels with the release, the
    /// hand-over costs one commit instead of two. Without a subscription, it could overtake places that have ended.
    pub(crate) fn anticipate_turn(&mut self, client: &Arc<Shared>, target: &Target) {
        if let Some(id) = self.first_for(target).filter(|_| self.is_subscribed || self.falls_back()) {
            self.ask(client, id, Priority::Urgent);
        }
    }

    /// Keeps the order of arrival, in case the server has forgotten it.
    pub(crate) fn repeat_all(&mut self, client: &Arc<Shared>) {
        self.repeat(client, |_| true);
    }

    pub(crate) fn repeat_due(&mut self, client: &Arc<Shared>) {
        let now = Instant::now();
        self.repeat(client, |phase| matches!(phase, Phase::Idle(until) if *until <= now));
    }

    pub(crate) fn fall_back(&mut self) {
        self.fallback_end = Some(Instant::now() + FALLBACK_TIME);
    }

    /// After `false`, the subscriber must end.
    pub(crate) fn keeps_listening(&mut self) -> bool {
        self.is_listening = !self.lines.is_empty() && !self.falls_back();
        self.is_subscribed &= self.is_listening;
        self.is_listening
    }

    fn falls_back(&self) -> bool {
        self.fallback_end.is_some_and(|end| Instant::now() < end)
    }

    fn first_for(&self, target: &Target) -> Option<WaiterId> {
        self.lines.get(target)?.first().copied()
    }

    fn repeat(&mut self, client: &Arc<Shared>, is_chosen: impl Fn(&Phase) -> bool) {
        let chosen = self.waiters.iter().filter(|(_, waiter)| is_chosen(&waiter.phase));
        for id in chosen.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.ask(client, id, Priority::Ordinary);
        }
        self.send_backlog(client);
    }

    /// Has the request of a waiter sent: now, from the backlog, or after the reply that is under way.
    fn ask(&mut self, client: &Arc<Shared>, id: WaiterId, priority: Priority) {
        let Some(waiter) = self.waiters.get_mut(&id).filter(|waiter| waiter.outcome.is_some()) else { return };
        match &mut waiter.phase {
            Phase::Asking { again, .. } => *again = Some(priority).max(*again),
            _ if priority == Priority::Urgent => self.send(client, id, &client.urgent),
            Phase::Idle(_) => {
                waiter.phase = Phase::Due;
                self.backlog.push_back(id);
            }
            Phase::Due => {}
        }
    }

    fn send_backlog(&mut self, client: &Arc<Shared>) {
        while self.asking < BATCH_MAX
            && let Some(id) = self.backlog.pop_front()
        {
            if self.waiters.get(&id).is_some_and(|waiter| matches!(waiter.phase, Phase::Due)) {
                self.send(client, id, &client.ordinary);
            }
        }
    }

    fn send(&mut self, client: &Arc<Shared>, id: WaiterId, preferred: &Pipeline) {
        let Waiter { claim, may_wait, .. } = &self.waiters[&id];
        let block = |time: Duration| (claim.lock(("BLOCK", time.as_millis())), time);
        let (method, (command, blocks), via) = if !may_wait {
            (Method::Try, (claim.lock(None::<&str>), Duration::ZERO), preferred.clone())
        } else if !self.falls_back() {
            let command = claim.lock(("QUEUE", PLACE_TTL.as_millis(), &self.channel));
            (Method::Queue, (command, Duration::ZERO), preferred.clone())
        } else if self.first_for(&claim.target) != Some(id) {
            self.waiter(id).phase = Phase::Idle(Instant::now() + REPEAT_INTERVAL);
            return;
        } else if self.blocked < BLOCKED_MAX {
            self.blocked += 1;
            (Method::Block, block(BLOCK_TIME), self.spare_pipelines.pop().unwrap_or_else(|| client.new_pipeline()))
        } else {
            (Method::Poll, block(POLL_TIME), client.ordinary.clone())
        };
        let client = Arc::clone(client);
        let interest = via.send(command, blocks, move |reply| {
            let mut waits = client.waits();
            waits.replied(&client, id, reply);
            waits.send_backlog(&client);
        });
        self.asking += 1;
        let waiter = self.waiter(id);
        (waiter.phase, waiter.has_asked) = (Phase::Asking { method, via, again: None, _interest: interest }, true);
    }

    fn replied(&mut self, client: &Arc<Shared>, id: WaiterId, reply: Reply) {
        let Some(waiter) = self.waiters.get_mut(&id) else { return };
        let pause = if self.is_subscribed { REPEAT_INTERVAL } else { UNSUBSCRIBED_REPEAT_INTERVAL };
        let idle = Phase::Idle(Instant::now() + pause);
        let Phase::Asking { method, via, mut again, .. } = std::mem::replace(&mut waiter.phase, idle) else {
            unreachable!("a waiter asks until the reply")
        };
        let (sent, is_late) = (reply.sent, waiter.claim.until_renewal(reply.sent).is_zero());
        let tokens = reply.tokens();
        waiter.was_refused = matches!(tokens, Ok(None));
        self.request_ended(method, &via);
        match (tokens, method) {
            (Ok(Some(_)), _) if is_late => again = Some(Priority::Urgent),
            (Ok(Some(tokens)), _) => self.finish(client, id, Ok(Grant { tokens, sent })),
            (Ok(None), Method::Try) => {
                self.waiter(id).has_asked = false;
                self.finish(client, id, Err(Error::Busy));
            }
            (Ok(None), Method::Queue) => {
                if !std::mem::replace(&mut self.is_listening, true) {
                    client.runtime.spawn(subscriber::listen(Arc::clone(client)));
                }
            }
            (Ok(None), Method::Block) => again = Some(Priority::Urgent),
            (Ok(None), Method::Poll) => self.waiter(id).phase = Phase::Idle(Instant::now()),
            (Err(error), Method::Queue) if refuses_queue(&error) => {
                self.fall_back();
                again = Some(Priority::Ordinary);
            }
            (Err(error), _) => self.finish(client, id, Err(error.into())),
        }
        if let Some(priority) = again {
            self.ask(client, id, priority);
        }
    }

    fn request_ended(&mut self, method: Method, via: &Pipeline) {
        self.asking -= 1;
        if method == Method::Block {
            self.blocked -= 1;
            self.spare_pipelines.push(via.clone());
        }
    }

    fn finish(&mut self, client: &Arc<Shared>, id: WaiterId, outcome: Outcome) {
        let waiter = self.waiter(id);
        if let Some(sender) = waiter.outcome.take() {
            // A caller that has given up is about to leave.
            let _ = sender.send(outcome);
        }
        let claim = Arc::clone(&waiter.claim);
        self.leave_line(client, id, &claim);
    }

    fn leave_line(&mut self, client: &Arc<Shared>, id: WaiterId, claim: &Claim) {
        self.by_owner.remove(&claim.owner);
        let Some(line) = self.lines.get_mut(&claim.target) else { return };
        line.remove(&id);
        match line.first().copied() {
            None => drop(self.lines.remove(&claim.target)),
            // Without QUEUE, no message will call the next one.
            Some(next) if self.falls_back() || !self.waiters[&next].was_refused => {
                if matches!(self.waiters[&next].phase, Phase::Idle(_)) {
                    self.ask(client, next, Priority::Ordinary);
                }
            }
            Some(_) => {}
        }
    }

    fn waiter(&mut self, id: WaiterId) -> &mut Waiter {
        self.waiters.get_mut(&id).expect("the caller has found the waiter")
    }
}
