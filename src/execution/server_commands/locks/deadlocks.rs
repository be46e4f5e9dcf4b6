//! Passes what the [search](crate::lock::deadlock) has found to the observation, and writes the reply of LOCKS
//! DEADLOCKS.

use super::fields::{client_fields, text};
use super::monitor::LockMonitor;
use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::lock::clients::ClientLabel;
use crate::lock::deadlock::{Cycle, Edge, Wait};
use crate::lock::shorten_owner;
use crate::lock::view::deadlocks::Deadlock;
use crate::protocol::reply::Reply;

impl LockMonitor {
    /// Reports the cycles in which all owners still wait.
    pub(super) fn report_deadlocks(&self, engine: &mut Engine, cycles: &[Cycle]) {
        // The search took some time, in which an owner may have got its lock.
        let still_waits = |Edge { wait: Wait { claim, order, .. }, key, .. }: &Edge| match order {
            Some(order) => engine.waiters().locks().place(*order).is_some(),
            None => engine.lock_observation().attempts.get(claim.db, key, &claim.owner).is_some(),
        };

        let lasting = cycles.iter().filter(|cycle| cycle.iter().all(still_waits));
        let found = lasting.map(|cycle| (cycle, self.deadlock_of(engine, cycle))).collect();
        engine.diagnose_locks().observation.deadlocks_found(found);
    }

    pub(super) fn deadlock_of(&self, engine: &Engine, cycle: &Cycle) -> Deadlock {
        Deadlock::new(cycle, engine.now(), |id| self.clients.get(engine, id))
    }
}

/// At most `count` of the cycles that have a key which the caller may read.
pub(super) fn reply(engine: &Engine, count: usize, may_read: impl Fn(&[u8]) -> bool) -> Reply {
    let now = engine.now();
    let all = engine.lock_observation().recent_deadlocks(now);
    let readable = all.filter(|(found, _)| found.cycle.iter().any(|edge| may_read(&edge.key)));
    Reply::Array(readable.take(count).map(|(found, is_certain)| found.reply(is_certain, now, &may_read)).collect())
}

impl Deadlock {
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
