//! The reply of LOCKS SLOW, from which the metrics also take their slow and stuck locks.

use super::fields::{client_fields, text};
use super::search::Search;
use crate::execution::engine::LockView;
use crate::lock::leases::clients::ClientLabel;
use crate::lock::view::slow::{SlowEntry, SlowKind};
use crate::protocol::reply::Reply;

/// The reply of LOCKS SLOW: at most `count` entries that match. First come those that have not ended: the holds for
/// which others wait, then the waits, then other holds, which may last long on purpose. If it `redacts`, it has only
/// what the log and the metrics may show.
pub(super) fn reply(
    view: LockView<'_>,
    count: usize,
    search: &Search,
    redacts: bool,
    may_read: impl Fn(&[u8]) -> bool,
) -> Reply {
    let mut ongoing: Vec<_> = view.own.slow.ongoing.iter().collect();
    ongoing.sort_by_key(|slow| match slow.kind {
        SlowKind::Hold if view.attempts().of(slow.db, &slow.key).next().is_some() => 0,
        SlowKind::Wait => 1,
        SlowKind::Hold if slow.stuck.is_some() => 2,
        SlowKind::Hold => 3,
    });
    let entries = ongoing.into_iter().chain(&view.own.slow.ended).filter(|slow| !redacts || slow.verdict.is_certain());

    // The search compares only what the reply may show. Otherwise patterns would reveal the rest.
    let found = entries.filter_map(|slow| {
        let redacted_client = || slow.client.clone().map(ClientLabel::redacted);
        let (key, owner, client) = match (may_read(&slow.key), redacts) {
            (true, false) => (slow.key.to_vec(), slow.owner.name.clone(), slow.client.clone()),
            (true, true) => (slow.logged_key.clone(), slow.owner.redacted(), redacted_client()),
            (false, _) => (slow.logged_key.clone(), slow.owner.hidden(), redacted_client()),
        };

        let matches = search.is_empty() || search.matches_key(&key) && search.matches_holder(&owner, || client.clone());
        matches.then(|| slow.reply(view, key, owner, client))
    });
    Reply::Array(found.take(count).collect())
}

impl SlowEntry {
    fn reply(&self, view: LockView<'_>, key: Vec<u8>, owner: Vec<u8>, client: Option<ClientLabel>) -> Reply {
        let is_held = self.kind == SlowKind::Hold && self.end.is_none();
        let lock = view.lock(self.db, &self.key).filter(|_| is_held).map(|item| view.read(item));
        let stuck = lock.filter(|lock| view.stuck(*lock, lock.hold_of(&self.owner.name).as_ref()).is_some());
        let mut marks = Vec::from_iter((!self.verdict.is_certain()).then_some(("likely", 1)));
        if let Some(lock) = stuck {
            let left_ms = lock.item.left_ms(view.now).unwrap_or(-1);
            marks.extend([
                ("stuck", 1),
                ("left-ms", left_ms),
                ("waiters", view.count_waiters(self.db, &self.key) as i64),
            ]);
        }
        let marks = marks.into_iter().map(|(name, number)| (name, Reply::Int(number)));

        let what = if self.kind == SlowKind::Hold { "hold" } else { "wait" };
        let fields = [
            ("what", text(what)),
            ("key", Reply::Bulk(key)),
            ("db", Reply::Int(self.db as i64)),
            ("owner", Reply::Bulk(owner)),
            ("ms", Reply::Int(self.ms(view.now))),
            ("state", text(self.end.map_or("lasts", |(_, end)| end))),
        ];
        let fields = fields.into_iter().chain(client_fields(client)).chain(marks);
        Reply::Map(fields.map(|(name, value)| (text(name), value)).collect())
    }
}
