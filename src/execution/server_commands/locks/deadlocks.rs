//! [`DeadlockLog`]: what the [search](crate::lock::deadlock) has found, for LOCKS DEADLOCKS, the log and the metrics.

use super::clients::ClientLabels;
use super::fields::{client_fields, text};
use crate::base::limits::{DEADLOCKS_MAX, LOCK_OWNERS_MAX, REFUSED_DEADLOCK_KEPT_MS};
use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::lock::deadlock::{Cycle, Edge, Wait, describe};
use crate::lock::shorten_owner;
use crate::lock::view::attempts::FailedAttempts;
use crate::lock::view::clients::ClientLabel;
use crate::protocol::reply::Reply;
use std::collections::VecDeque;

/// A cycle, with the client of each of its first [`LOCK_OWNERS_MAX`] waits.
struct Deadlock {
    cycle: Cycle,
    clients: Vec<Option<ClientLabel>>,
    /// When the search first found it.
    at: Millis,
    is_logged: bool,
}

impl Deadlock {
    fn new(cycle: &Cycle, engine: &Engine, clients: &ClientLabels) -> Self {
        let cycle = cycle[..cycle.len().min(LOCK_OWNERS_MAX)].to_vec();
        let clients = cycle.iter().map(|edge| clients.get(engine, edge.wait.client)).collect();
        Self { cycle, clients, at: engine.replica.now, is_logged: false }
    }

    fn is_same(&self, other: &Self) -> bool {
        let name = |edge: &Edge| (edge.wait.claim.db, edge.key.clone(), edge.owner.clone());
        self.cycle.iter().map(name).eq(other.cycle.iter().map(name))
    }

    fn reply(&self, is_certain: bool, now: Millis, may_read: impl Fn(&[u8]) -> bool) -> Reply {
        let end = if is_certain { self.at } else { now };
        let wait = |(edge, client): (&Edge, &Option<ClientLabel>)| {
            let is_shown = may_read(&edge.key);
            let name = |name: &[u8]| if is_shown { Reply::Bulk(shorten_owner(name)) } else { Reply::Nil };
            let fields = [
                ("owner", name(&edge.owner)),
                ("key", name(&edge.key)),
                ("db", Reply::Int(edge.wait.claim.db as i64)),
                ("holder", name(&edge.holder)),
                ("waited-ms", Reply::Int(end.since(edge.wait.claim.since))),
            ];
            let fields = fields.into_iter().chain(client_fields(client.clone().filter(|_| is_shown)));
            Reply::Map(fields.map(|(name, value)| (text(name), value)).collect())
        };
        Reply::Map(vec![
            (text("certain"), Reply::Int(is_certain.into())),
            (text("waits"), Reply::Array(self.cycle.iter().zip(&self.clients).map(wait).collect())),
            (text("age-ms"), Reply::Int(now.since(self.at))),
        ])
    }
}

/// The findings of the search.
#[derive(Default)]
pub(super) struct DeadlockLog {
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
    pub(super) fn update(&mut self, engine: &Engine, cycles: &[Cycle], clients: &ClientLabels, tried: &FailedAttempts) {
        // The search took some time, in which an owner may have got its lock.
        let still_waits = |Edge { wait: Wait { claim, order, .. }, key, .. }: &Edge| match order {
            Some(order) => engine.local.waiters.locks().place(*order).is_some(),
            None => tried.get(claim.db, key, &claim.owner).is_some(),
        };
        let known = std::mem::take(&mut self.probable);
        for cycle in cycles.iter().filter(|cycle| cycle.iter().all(still_waits)) {
            let mut found = Deadlock::new(cycle, engine, clients);
            if let Some(known) = known.iter().find(|known| known.is_same(&found)) {
                (found.at, found.is_logged) = (known.at, known.is_logged);
            }
            if !found.is_logged && cycle.iter().all(|edge| edge.wait.asked > found.at) {
                (found.is_logged, self.total) = (true, self.total + 1);
                tracing::warn!(limited = true, "Probable deadlock: {}", describe(cycle, |_| true));
            }
            self.probable.push(found);
        }
        self.probable.sort_by_key(|found| found.at);
    }

    /// The first wait of the cycle has got the error DEADLOCK.
    pub(super) fn add_refused(&mut self, engine: &Engine, cycle: &Cycle, clients: &ClientLabels) {
        self.total += 1;
        tracing::warn!(limited = true, "Deadlock, the first request is refused: {}", describe(cycle, |_| true));
        self.refused.truncate(DEADLOCKS_MAX - 1);
        self.refused.push_front(Deadlock::new(cycle, engine, clients));
    }

    /// The reply of LOCKS DEADLOCKS: at most `count` of the cycles that have a key which the caller may read.
    pub(super) fn reply(&self, count: usize, now: Millis, may_read: impl Fn(&[u8]) -> bool) -> Reply {
        let refused = self.refused.iter().take_while(|found| now.since(found.at) <= REFUSED_DEADLOCK_KEPT_MS);
        let all = self.probable.iter().map(|found| (found, false)).chain(refused.map(|found| (found, true)));
        let readable = all.filter(|(found, _)| found.cycle.iter().any(|edge| may_read(&edge.key)));
        Reply::Array(readable.take(count).map(|(found, is_certain)| found.reply(is_certain, now, &may_read)).collect())
    }

    /// On a follower, no deadlock lasts.
    pub(super) fn counts(&self, leads: bool) -> DeadlockCounts {
        let lasting = self.probable.iter().filter(|found| leads && found.is_logged).count();
        DeadlockCounts { lasting, found: self.total }
    }

    /// The waits of these cycles have ended with an earlier leadership.
    pub(super) fn forget_probable(&mut self) {
        self.probable.clear();
    }
}

/// For the metrics. Only logged deadlocks count.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DeadlockCounts {
    pub(crate) lasting: usize,
    /// Since the server started.
    pub(crate) found: u64,
}
