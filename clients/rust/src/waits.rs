//! [`Waits`]: the owners of a client that wait for a lock.
//!
//! `LOCK .. QUEUE` gives an owner a place and replies at once. The server publishes the owner when its turn comes, and
//! the same request then takes the lock. A message is only a hint: nothing but a reply grants a lock.
//!
//! That hand-over costs two commits, and one with `BLOCK` only one. So the first waiter for a target asks once with
//! `BLOCK`. If the server refuses `QUEUE`, it always does, and the others do not ask.

use crate::claim::{Claim, Grant, Target, unique_name};
use crate::client::Shared;
use crate::clock::Moment;
use crate::error::{Error, refuses_queue};
use crate::pipeline::{BATCH_MAX, Pipeline, Reply};
use crate::subscriber;
use crate::waiter::{Method, Outcome, Phase, Priority, Waiter, WaiterId};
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
const POLL_TIME: Duration = Duration::from_millis(1);

pub(crate) const BLOCK_TIME: Duration = Duration::from_secs(1);
const BLOCK_TIME_MIN: Duration = Duration::from_millis(10);
const BLOCKED_MAX: usize = 4;

/// The owners of one target.
#[derive(Default)]
struct Line {
    /// Those that may wait, and have no outcome yet.
    waiting: BTreeSet<WaiterId>,
    holds: usize,
}

/// Which requests a client serves. It only becomes stricter.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Admission {
    #[default]
    All,
    Nested,
    Nothing,
}

impl Admission {
    fn allows(self, claim: &Claim) -> bool {
        self == Self::All || self == Self::Nested && claim.is_nested
    }
}

#[derive(Default)]
pub(crate) struct Waits {
    pub(crate) channel: Arc<String>,
    waiters: BTreeMap<WaiterId, Waiter>,
    by_owner: HashMap<String, WaiterId>,
    lines: HashMap<Target, Line>,
    /// Ordinary requests wait here and not in the pipeline, so that renewals and urgent requests can go first.
    backlog: VecDeque<WaiterId>,
    asking: usize,
    blocked: usize,
    spare_pipelines: Vec<Pipeline>,
    fallback_end: Option<Instant>,
    is_listening: bool,
    pub(crate) is_subscribed: bool,
    pub(crate) admission: Admission,
    last_id: WaiterId,
}

impl Waits {
    pub(crate) fn new() -> Self {
        Self { channel: unique_name("holdfast_queue:", "").into(), ..Self::default() }
    }

    /// The caller must end the wait with [`Waits::admit`] or [`Waits::leave`], also after its outcome. The new waiter
    /// replaces `aged`, whose grant is too old.
    pub(crate) fn add(
        &mut self,
        client: &Arc<Shared>,
        claim: Arc<Claim>,
        outcome: oneshot::Sender<Outcome>,
        aged: Option<WaiterId>,
    ) -> Result<WaiterId, Error> {
        if !self.admission.allows(&claim) {
            return Err(Error::closed());
        }
        let has_asked = aged.is_some();
        if has_asked {
            self.change_line(&claim.target, |line| line.holds -= 1);
        }
        self.last_id += 1;
        let (id, phase, outcome) = (aged.unwrap_or(self.last_id), Phase::Due, Some(outcome));
        self.by_owner.insert(claim.owner.clone(), id);
        if claim.may_wait() {
            self.lines.entry(claim.target.clone()).or_default().waiting.insert(id);
        }
        let waiter =
            Waiter { claim, phase, has_asked, was_refused: false, has_blocked: false, is_granted: false, outcome };
        self.waiters.insert(id, waiter);
        self.backlog.push_back(id);
        self.send_backlog(client);
        Ok(id)
    }

    /// Forgets a waiter whose caller takes the grant. Its line counts the hold until [`Waits::vacate`].
    pub(crate) fn admit(&mut self, id: WaiterId) -> Result<(), Error> {
        self.waiters.remove(&id).map(drop).ok_or_else(Error::closed)
    }

    /// Gives up the place of a waiter, or the lock that it was granted meanwhile.
    pub(crate) fn leave(&mut self, client: &Arc<Shared>, id: WaiterId) {
        let Some(Waiter { claim, phase, has_asked, is_granted, .. }) = self.waiters.remove(&id) else { return };
        let unlock = |via: &Pipeline| client.abandon(&claim, via, claim.ttl.max(PLACE_TTL));
        if let Phase::Asking { method, via, .. } = phase {
            // In the same pipeline, it cannot overtake the last LOCK.
            let unlocking = unlock(&via);
            if method == Method::Block {
                // Ends the blocked request.
                unlock(&client.main);
                let shared = Arc::clone(client);
                client.runtime.spawn(async move {
                    let _ = unlocking.await;
                    shared.waits().request_ended(method, via);
                });
            } else {
                self.request_ended(method, via);
            }
        } else if has_asked {
            unlock(&client.main);
        }
        self.leave_line(client, id, &claim, |line| line.holds -= usize::from(is_granted));
        self.send_backlog(client);
    }

    /// Ends the waits that `admission` does not allow, and refuses new ones of that kind.
    pub(crate) fn restrict(&mut self, client: &Arc<Shared>, admission: Admission) {
        self.admission = self.admission.max(admission);
        let refused = self.waiters.iter().rev().filter(|(_, waiter)| !self.admission.allows(&waiter.claim));
        for id in refused.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.leave(client, id);
        }
    }

    /// Whether no owner waits or holds.
    pub(crate) fn is_unused(&self) -> bool {
        self.lines.is_empty()
    }

    /// Whether a waiter waits for another owner, and not for its first reply.
    pub(crate) fn is_busy(&self, id: WaiterId) -> bool {
        let waits_here =
            |claim: &Claim| claim.may_wait() && self.falls_back() && self.first_for(&claim.target) != Some(id);
        self.waiters.get(&id).is_some_and(|waiter| waiter.was_refused || waits_here(&waiter.claim))
    }

    pub(crate) fn take_turn(&mut self, client: &Arc<Shared>, owner: &str) {
        if let Some(&id) = self.by_owner.get(owner) {
            self.ask(client, id, Priority::Urgent);
        }
    }

    /// Ends a hold, and asks for its likely successor. If that request travels with the release, the hand-over costs
    /// one commit instead of two. Without a subscription, it could overtake places that have ended.
    pub(crate) fn vacate(&mut self, client: &Arc<Shared>, target: &Target) {
        let next = self.change_line(target, |line| line.holds -= 1);
        if let Some(id) = next.filter(|_| self.is_subscribed || self.falls_back()) {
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
        self.is_listening = !self.by_owner.is_empty() && !self.falls_back();
        self.is_subscribed &= self.is_listening;
        self.is_listening
    }

    fn falls_back(&self) -> bool {
        self.fallback_end.is_some_and(|end| Instant::now() < end)
    }

    fn first_for(&self, target: &Target) -> Option<WaiterId> {
        self.lines.get(target)?.waiting.first().copied()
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
            _ if priority == Priority::Urgent => self.send(client, id, false),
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
                self.send(client, id, false);
            }
        }
    }

    fn gains_by_blocking(&self, id: WaiterId) -> bool {
        let Waiter { claim, has_blocked: false, .. } = &self.waiters[&id] else { return false };
        let is_next = |line: &Line| line.holds == 0 && line.waiting.first() == Some(&id);
        self.blocked < BLOCKED_MAX
            && self.lines.get(&claim.target).is_some_and(is_next)
            && block_time(claim) >= BLOCK_TIME_MIN
    }

    fn send(&mut self, client: &Arc<Shared>, id: WaiterId, wants_block: bool) {
        let claim = &self.waiters[&id].claim;
        let block = |time: Duration| (claim.lock(("BLOCK", time.as_millis())), time);
        let (method, (command, blocks), via) = if !claim.may_wait() {
            (Method::Try, (claim.lock(None::<&str>), Duration::ZERO), client.main.clone())
        } else if !wants_block && !self.falls_back() {
            let command = claim.lock(("QUEUE", PLACE_TTL.as_millis(), Arc::clone(&self.channel)));
            (Method::Queue, (command, Duration::ZERO), client.main.clone())
        } else if self.first_for(&claim.target) != Some(id) {
            self.waiter(id).phase = Phase::Idle(Instant::now() + REPEAT_INTERVAL);
            return;
        } else if self.blocked < BLOCKED_MAX {
            self.blocked += 1;
            (
                Method::Block,
                block(block_time(claim)),
                self.spare_pipelines.pop().unwrap_or_else(|| client.new_pipeline()),
            )
        } else {
            (Method::Poll, block(POLL_TIME), client.polls.clone())
        };
        let client = Arc::clone(client);
        // If a full server refuses the spare connection, the waiter continues with QUEUE.
        let is_optional = wants_block;
        let interest = via.send(command, blocks, is_optional, move |reply| {
            let mut waits = client.waits();
            waits.replied(&client, id, reply);
            waits.send_backlog(&client);
        });
        self.asking += 1;
        let waiter = self.waiter(id);
        waiter.has_blocked |= method == Method::Block;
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
        let tokens = reply.tokens(&waiter.claim);
        waiter.was_refused = matches!(tokens, Ok(None));
        self.request_ended(method, via);
        match (tokens, method) {
            (Ok(Some(_)), _) if is_late => again = Some(Priority::Urgent),
            (Ok(Some(tokens)), _) => self.finish(client, id, Ok(Grant { tokens, sent, granted: Moment::now() })),
            (Ok(None), Method::Try) => {
                self.waiter(id).has_asked = false;
                self.finish(client, id, Err(Error::Busy));
            }
            (Ok(None), Method::Queue) if self.gains_by_blocking(id) => self.send(client, id, true),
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

    fn request_ended(&mut self, method: Method, via: Pipeline) {
        self.asking -= 1;
        if method == Method::Block {
            self.blocked -= 1;
            self.spare_pipelines.push(via);
        }
    }

    fn finish(&mut self, client: &Arc<Shared>, id: WaiterId, outcome: Outcome) {
        let waiter = self.waiter(id);
        let is_granted = outcome.is_ok();
        waiter.is_granted = is_granted;
        if let Some(sender) = waiter.outcome.take() {
            // A caller that has given up is about to leave.
            let _ = sender.send(outcome);
        }
        let claim = Arc::clone(&waiter.claim);
        self.leave_line(client, id, &claim, |line| line.holds += usize::from(is_granted));
    }

    fn leave_line(&mut self, client: &Arc<Shared>, id: WaiterId, claim: &Claim, count_hold: impl FnOnce(&mut Line)) {
        self.by_owner.remove(&claim.owner);
        let next = self.change_line(&claim.target, |line| {
            line.waiting.remove(&id);
            count_hold(line);
        });
        // Without QUEUE, no message will call the next one.
        if let Some(next) = next
            && let Waiter { phase: Phase::Idle(_), was_refused, .. } = self.waiters[&next]
            && (self.falls_back() || !was_refused)
        {
            self.ask(client, next, Priority::Ordinary);
        }
    }

    /// Returns the first waiter after the change. Only a line with an owner is kept.
    fn change_line(&mut self, target: &Target, change: impl FnOnce(&mut Line)) -> Option<WaiterId> {
        let line = match self.lines.get_mut(target) {
            Some(line) => line,
            None => self.lines.entry(target.clone()).or_default(),
        };
        change(line);
        let first = line.waiting.first().copied();
        if first.is_none() && line.holds == 0 {
            self.lines.remove(target);
        }
        first
    }

    fn waiter(&mut self, id: WaiterId) -> &mut Waiter {
        self.waiters.get_mut(&id).expect("the caller has found the waiter")
    }
}

/// So short that a grant is still fresh, and that a refusal arrives before the limit.
fn block_time(claim: &Claim) -> Duration {
    (claim.wait.saturating_sub(claim.began.elapsed()) / 2).min(claim.ttl / 4).clamp(POLL_TIME, BLOCK_TIME)
}
