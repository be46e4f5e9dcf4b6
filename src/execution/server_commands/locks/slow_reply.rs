//! The reply of LOCKS SLOW, from which the metrics also take their slow and stuck locks.

use super::fields::{client_fields, text};
use super::readable::ShowsOwner;
use super::waits::LockView;
use crate::base::secrets::hash_unless_host_name;
use crate::lock::view::slow::{SlowEntry, SlowKind};
use crate::protocol::reply::Reply;

/// The reply of LOCKS SLOW: at most `count` entries. First come those that have not ended: the holds for which
/// others wait, then the waits, then other holds, which may last long on purpose. If it `redacts`, it has only what
/// the log and the metrics may show.
pub(super) fn reply(view: LockView<'_>, count: usize, redacts: bool, shows_owner: impl ShowsOwner) -> Reply {
    let observation = view.engine.replica.recorder.observed();
    let mut ongoing: Vec<_> = observation.slow_now().collect();
    ongoing.sort_by_key(|slow| match slow.kind {
        SlowKind::Hold if view.attempts().of(slow.db, &slow.key).next().is_some() => 0,
        SlowKind::Wait => 1,
        SlowKind::Hold if slow.stuck.is_some() => 2,
        SlowKind::Hold => 3,
    });
    let entries =
        ongoing.into_iter().chain(observation.slow_earlier()).filter(|slow| !redacts || slow.evidence.is_certain());
    let hides_owner = |slow: &SlowEntry| redacts || !shows_owner(&slow.key, &slow.owner.name, slow.owner.source);
    Reply::Array(entries.take(count).map(|slow| slow.reply(view, redacts, hides_owner(slow))).collect())
}

impl SlowEntry {
    fn reply(&self, view: LockView<'_>, redacts: bool, hides_owner: bool) -> Reply {
        let key = if redacts { self.evidence.logged_key(&self.key) } else { self.key.to_vec() };
        let mut client = self.client.clone();
        if let Some(client) = client.as_mut().filter(|_| redacts) {
            client.name = hash_unless_host_name(&client.name);
        }

        let is_stuck = self.kind == SlowKind::Hold && self.end.is_none() && view.stuck(self.db, &self.key).is_some();
        let marks = [("likely", !self.evidence.is_certain()), ("stuck", is_stuck)];
        let marks = marks.into_iter().filter_map(|(name, is_set)| is_set.then_some((name, Reply::Int(1))));

        let what = if self.kind == SlowKind::Hold { "hold" } else { "wait" };
        let fields = [
            ("what", text(what)),
            ("key", Reply::Bulk(key)),
            ("db", Reply::Int(self.db as i64)),
            ("owner", Reply::Bulk(if hides_owner { self.owner.redacted() } else { self.owner.name.clone() })),
            ("ms", Reply::Int(self.ms(view.engine.replica.now))),
            ("state", text(self.end.map_or("lasts", |(_, end)| end))),
        ];
        let fields = fields.into_iter().chain(client_fields(client)).chain(marks);
        Reply::Map(fields.map(|(name, value)| (text(name), value)).collect())
    }
}
