//! [`Callers`]: the threads that wait for one lock, in the lines of their processes, as far as their attempts show.

use super::{Attempt, Digest};
use crate::base::limits::{HOT_WAIT_MS, HOT_WAIT_PLACES, POLLING_WAITER_MS_MAX};
use crate::base::shrink::Shrink;
use crate::base::time::Millis;
use ahash::AHashMap;
use std::collections::BTreeSet;

/// A sleeping caller tries again when the lease of the holder should have ended, which by default takes 30 seconds.
const SLEEP_MS_MAX: i64 = 60_000;

/// A caller takes the next place of its lock when it goes to sleep.
pub(super) type Place = u64;

#[derive(Default)]
pub(super) struct Callers {
    by_owner: AHashMap<Digest, Caller>,
    processes: AHashMap<Digest, Process>,
    last_place: Place,
}

/// A thread that was refused.
#[derive(Clone, Copy)]
pub(super) struct Caller {
    pub(super) process: Digest,
    first_refusal: Millis,
    last_refusal: Millis,
    /// Its place in [`Process::line`]; `None` before its second attempt, after which it sleeps.
    place: Option<Place>,
}

/// The callers of one process.
#[derive(Default)]
struct Process {
    /// The places of its sleeping callers. Messages wake them in this order.
    line: BTreeSet<Place>,
    /// The places of the callers that have used its last two turns.
    woken: [Place; 2],
}

/// Events.
impl Callers {
    /// Returns whether the caller has lost a race after a long wait.
    pub(super) fn refused(&mut self, attempt: Attempt<'_>, now: Millis) -> bool {
        let earlier = self.remove(attempt).filter(|caller| !caller.is_gone(now));
        let has_lost = earlier.is_some_and(|caller| caller.place.is_some() && self.has_waited_long(caller, now));

        let mut caller = Caller { process: attempt.process(), first_refusal: now, last_refusal: now, place: None };
        if let Some(earlier) = earlier {
            self.last_place += 1;
            (caller.first_refusal, caller.place) = (earlier.first_refusal, Some(self.last_place));
            self.processes.entry(caller.process).or_default().line.extend(caller.place);
        }
        self.by_owner.insert(attempt.caller(), caller);
        has_lost
    }

    /// An attempt has got the lock. Returns its caller, if that has waited.
    pub(super) fn taken(&mut self, attempt: Attempt<'_>) -> Option<Caller> {
        self.remove(attempt)
    }

    /// The caller that [`Callers::taken`] has returned has used a turn. Returns whether it was the first of its line.
    pub(super) fn woken(&mut self, caller: Caller) -> bool {
        let (Some(process), Some(place)) = (self.processes.get_mut(&caller.process), caller.place) else {
            return false;
        };
        let was_first = process.first_place().is_none_or(|first| place < first);
        process.woken = [process.woken[1], place];
        was_first
    }

    /// Forgets all callers.
    pub(super) fn clear(&mut self) {
        self.by_owner.clear();
        self.processes.clear();
    }

    /// Forgets the callers that have given up. O(callers).
    pub(super) fn remove_old(&mut self, now: Millis) {
        for (_, caller) in self.by_owner.extract_if(|_, caller| caller.is_gone(now)) {
            self.processes.entry(caller.process).and_modify(|process| process.remove(caller));
        }
        self.by_owner.shrink_if_sparse();

        self.processes.retain(|_, process| !process.line.is_empty());
        self.processes.shrink_if_sparse();
    }

    /// A caller that makes an attempt does not sleep.
    fn remove(&mut self, attempt: Attempt<'_>) -> Option<Caller> {
        let caller = self.by_owner.remove(&attempt.caller())?;
        self.processes.entry(caller.process).and_modify(|process| process.remove(caller));
        Some(caller)
    }
}

/// Queries.
impl Callers {
    pub(super) fn len(&self) -> usize {
        self.by_owner.len()
    }

    pub(super) fn contains(&self, attempt: Attempt<'_>) -> bool {
        self.by_owner.contains_key(&attempt.caller())
    }

    /// The place of the caller that a message to this process would wake.
    pub(super) fn first_place(&self, process: Digest) -> Option<Place> {
        self.processes.get(&process)?.first_place()
    }

    pub(super) fn has_waited_long(&self, caller: Caller, now: Millis) -> bool {
        let places_behind = caller.place.map_or(0, |place| self.last_place - place);
        now.since(caller.first_refusal) >= HOT_WAIT_MS || places_behind >= HOT_WAIT_PLACES
    }

    /// Whether an attempt may be the answer to a message, which has gone to `woken_process` if that is known.
    pub(super) fn may_be_woken(&self, attempt: Attempt<'_>, woken_process: Option<Digest>, now: Millis) -> bool {
        let Some(caller) = self.by_owner.get(&attempt.caller()) else { return false };

        // The thread of a pool may have given up, and now makes its next call.
        let passed = self.processes.get(&caller.process).map_or(0, Process::passed);
        let has_given_up = caller.place.is_some_and(|place| place < passed);
        caller.sleeps(now) && !(has_given_up && woken_process.is_some_and(|woken| woken != caller.process))
    }
}

impl Process {
    /// The callers before this place have probably given up, because messages would have woken them first. One turn is
    /// no proof, because a caller that is about to sleep can take the message of the first one. Their places stay in
    /// the line, so that they count again if one of them comes.
    fn passed(&self) -> Place {
        self.woken[0].min(self.woken[1])
    }

    fn first_place(&self) -> Option<Place> {
        self.line.range(self.passed()..).next().copied()
    }

    fn remove(&mut self, caller: Caller) {
        if let Some(place) = caller.place {
            self.line.remove(&place);
        }
    }
}

impl Caller {
    /// Whether its next attempt follows a message. A new leader has not seen the first attempts, so age counts too.
    pub(super) fn sleeps(&self, now: Millis) -> bool {
        self.place.is_some() || now.since(self.first_refusal) >= HOT_WAIT_MS
    }

    fn is_gone(&self, now: Millis) -> bool {
        now.since(self.last_refusal) > if self.place.is_some() { SLEEP_MS_MAX } else { POLLING_WAITER_MS_MAX }
    }
}
