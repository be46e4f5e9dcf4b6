//! [`DeadlockLog`]: what the [search](crate::lock::native::deadlock) has found, for LOCKS DEADLOCKS, the log and the
//! metrics.

use crate::base::limits::{DEADLOCKS_MAX, LOCK_OWNERS_MAX, REFUSED_DEADLOCK_KEPT_MS};
use crate::base::time::Millis;
use crate::lock::LockNames;
use crate::lock::Verdict;
use crate::lock::leases::clients::ClientLabel;
use crate::lock::native::deadlock::{Cycle, Edge, describe};
use crate::lock::recognition::logged_key::logged_key;
use crate::lock::recognition::quoting::logged_owner;
use crate::protocol::request::ClientId;
use std::collections::VecDeque;

/// The first [`LOCK_OWNERS_MAX`] waits of a cycle, each with its client.
pub(crate) struct Deadlock {
    pub(crate) cycle: Cycle,
    pub(crate) clients: Vec<Option<ClientLabel>>,
    /// When the search first found it.
    pub(crate) at: Millis,
    is_logged: bool,
}

impl Deadlock {
    pub(crate) fn new(cycle: &Cycle, now: Millis, label_of: impl Fn(ClientId) -> Option<ClientLabel>) -> Self {
        let cycle = cycle[..cycle.len().min(LOCK_OWNERS_MAX)].to_vec();
        let clients = cycle.iter().map(|edge| label_of(edge.wait.client)).collect();
        Self { cycle, clients, at: now, is_logged: false }
    }

    fn is_same(&self, other: &Self) -> bool {
        let name = |edge: &Edge| (edge.wait.claim.db, edge.key.clone(), edge.owner.clone());
        self.cycle.iter().map(name).eq(other.cycle.iter().map(name))
    }
}

/// The findings of the search.
#[derive(Default)]
pub(crate) struct DeadlockLog {
    /// The cycles of the last search, oldest first.
    probable: Vec<Deadlock>,
    /// The cycles of which a request was refused, newest first.
    refused: VecDeque<Deadlock>,
    /// The number of deadlocks that were logged since the server started.
    total: u64,
}

impl DeadlockLog {
    /// Replaces the probable cycles. Logs one when each of its owners has asked again since it was found: a `tryLock()`
    /// that has given up looks like a wait until then.
    pub(crate) fn update(&mut self, cycles: Vec<(&Cycle, Deadlock)>, names: &LockNames) {
        let known = std::mem::take(&mut self.probable);
        for (cycle, mut found) in cycles {
            if let Some(known) = known.iter().find(|known| known.is_same(&found)) {
                found.at = known.at;
                found.is_logged = known.is_logged;
            }
            if !found.is_logged && cycle.iter().all(|edge| edge.wait.asked > found.at) {
                found.is_logged = true;
                self.total += 1;
                tracing::warn!(limited = true, "Probable deadlock: {}", describe_for_log(cycle, names));
            }
            self.probable.push(found);
        }
        self.probable.sort_by_key(|found| found.at);
    }

    /// The first wait of the cycle has got the error DEADLOCK.
    pub(crate) fn add_refused(&mut self, cycle: &Cycle, found: Deadlock, names: &LockNames) {
        self.total += 1;
        tracing::warn!(limited = true, "Deadlock, the first request is refused: {}", describe_for_log(cycle, names));
        self.refused.truncate(DEADLOCKS_MAX - 1);
        self.refused.push_front(found);
    }

    /// The probable deadlocks, and then the recently refused ones. Each comes with whether it is certain.
    pub(crate) fn recent(&self, now: Millis) -> impl Iterator<Item = (&Deadlock, bool)> {
        let refused = self.refused.iter().take_while(move |found| now.since(found.at) <= REFUSED_DEADLOCK_KEPT_MS);
        self.probable.iter().map(|found| (found, false)).chain(refused.map(|found| (found, true)))
    }

    /// On a follower, no deadlock lasts.
    pub(crate) fn counts(&self, leads: bool) -> DeadlockCounts {
        let lasting = self.probable.iter().filter(|found| leads && found.is_logged).count();
        DeadlockCounts { lasting, found: self.total }
    }

    /// The waits of these cycles have ended with an earlier leadership.
    pub(crate) fn forget_probable(&mut self) {
        self.probable.clear();
    }
}

fn describe_for_log(cycle: &Cycle, names: &LockNames) -> String {
    let mut cycle = cycle.clone();
    for name in cycle.iter_mut().flat_map(|edge| [&mut edge.owner, &mut edge.holder]) {
        *name = logged_owner(name).as_slice().into();
    }
    describe(&cycle, |key| Some(logged_key(key, Verdict::Declared, names)))
}

/// For the metrics. Only logged deadlocks count.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DeadlockCounts {
    pub(crate) lasting: usize,
    /// Since the server started.
    pub(crate) found: u64,
}
