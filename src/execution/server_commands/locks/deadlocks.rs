//! The reply of LOCKS DEADLOCKS.

use super::fields::{client_fields, text};
use crate::base::time::Millis;
use crate::execution::engine::Engine;
use crate::lock::leases::clients::ClientLabel;
use crate::lock::native::deadlock::Edge;
use crate::lock::shorten_owner;
use crate::lock::view::deadlocks::Deadlock;
use crate::protocol::reply::Reply;

/// At most `count` of the cycles that have a key which the caller may read.
pub(super) fn reply(engine: &Engine, count: usize, may_read: impl Fn(&[u8]) -> bool) -> Reply {
    let now = engine.now();
    let all = engine.view().own.deadlocks.recent(now);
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
