//! LOCKS HISTORY: the holds that have ended. Each class of holds has a ring of its own, so that frequent ones do not
//! replace rare ones. The recorder has the ring of the fast holds without waiters.

use super::clients::ClientLabels;
use super::fields::{client_fields, map, text};
use super::overlaps::LateReport;
use super::search::Search;
use crate::base::limits::LONG_HOLD_MS_MIN;
use crate::execution::engine::Engine;
use crate::lock::view::clients::ClientLabel;
use crate::lock::view::history::{EndedHold, HoldNote, Outcome, Remembered, Ring};
use crate::protocol::reply::Reply;
use std::cmp::Reverse;

/// The client that held a lock, and the one whose request ended the hold.
#[derive(Debug, Clone, Default)]
pub(super) struct Participants {
    pub(super) holder: Option<ClientLabel>,
    pub(super) ended_by: Option<ClientLabel>,
}

impl Participants {
    /// As far as the server still knows them.
    pub(super) fn of(hold: &EndedHold, engine: &Engine, clients: &ClientLabels) -> Self {
        Self { holder: clients.find(engine, hold.client), ended_by: clients.get(engine, hold.ended_by) }
    }
}

/// What the history keeps of a hold that was not fast, had waiters, or was not released by its holder.
struct Details {
    outcome: Outcome,
    waited_ms: i64,
    /// `None` for fast holds. Those of other holds are kept for longer than [`ClientLabels`] may know them.
    participants: Option<Box<Participants>>,
    /// Set if the holder has returned after its lease.
    late: Option<Box<LateReport>>,
}

const OF_FAST_HOLD: &Details = &Details { outcome: Outcome::Released, waited_ms: 0, participants: None, late: None };

/// The rings of all other holds.
#[derive(Default)]
pub(super) struct History {
    contended: Ring<Details>,
    long: Ring<Details>,
    /// Expired, or released with its session.
    abandoned: Ring<Details>,
    forced: Ring<Details>,
    /// Expired holds move to one of these two when their holders return.
    outlived: Ring<Details>,
    overlaps: Ring<Details>,
}

/// A hold for [`History::add`].
pub(super) struct NewEntry<'a> {
    pub(super) key: &'a [u8],
    pub(super) owner: &'a [u8],
    pub(super) hold: EndedHold,
    pub(super) note: Option<HoldNote>,
    pub(super) outcome: Outcome,
}

impl History {
    pub(super) fn add(&mut self, engine: &mut Engine, entry: NewEntry<'_>, clients: &ClientLabels) {
        let NewEntry { key, owner, hold, note, outcome } = entry;
        let waited_ms = note.map_or(0, |note| note.waited_ms);
        let ring = match outcome {
            Outcome::Forced | Outcome::Revoked => &mut self.forced,
            Outcome::Expired | Outcome::SessionClosed => &mut self.abandoned,
            Outcome::Released if hold.held_ms.max(waited_ms) >= LONG_HOLD_MS_MIN => &mut self.long,
            Outcome::Released if note.is_some() => {
                return self.contended.add(
                    key,
                    owner,
                    hold,
                    Details { outcome, waited_ms, participants: None, late: None },
                );
            }
            Outcome::Released => {
                return engine.replica.recorder.observed_mut().fast_holds.add(key, owner, hold, ());
            }
        };
        let participants = Some(Box::new(Participants::of(&hold, engine, clients)));
        ring.add(key, owner, hold, Details { outcome, waited_ms, participants, late: None });
    }

    pub(super) fn add_late(&mut self, db: usize, key: &[u8], report: LateReport) {
        let (grant, ended) = (report.late.hold.grant.clone(), report.late.hold.lost_at);
        let is_same = |it: Remembered<'_, Details>| {
            (it.hold.ended, it.hold.db, it.key, it.owner) == (ended, db, key, &*grant.owner)
        };
        let (order, waited_ms) = self.abandoned.remove(is_same).map_or((0, 0), |(hold, it)| (hold.order, it.waited_ms));
        let hold = EndedHold { order, db, ended, held_ms: ended.since(grant.at), client: grant.client.id, ended_by: 0 };
        let ring = if report.late.successor.is_some() { &mut self.overlaps } else { &mut self.outlived };
        let late = Some(Box::new(report));
        ring.add(key, &grant.owner, hold, Details { outcome: Outcome::Expired, waited_ms, participants: None, late });
    }

    /// The newest `count` holds that match the search and whose key the user `may_read`, newest first.
    pub(super) fn reply(
        &self,
        engine: &Engine,
        clients: &ClientLabels,
        count: usize,
        search: &Search,
        only_overlaps: bool,
        may_read: impl Fn(&[u8]) -> bool,
    ) -> Reply {
        let is_shown = |found: &Remembered<'_, Details>| {
            search.matches_key(found.key)
                && may_read(found.key)
                && search.matches_holder(found.owner, || participants(found, engine, clients).holder)
        };
        if only_overlaps {
            let found = self.overlaps.iter().filter(is_shown).take(count);
            return Reply::Array(found.map(|found| describe(&found, engine, clients)).collect());
        }
        let fast = engine.replica.recorder.observed().fast_holds.iter();
        let fast = fast.map(|Remembered { key, owner, hold, .. }| Remembered { key, owner, hold, data: OF_FAST_HOLD });
        let mut found: Vec<_> = fast.filter(is_shown).take(count).collect();
        for ring in [&self.contended, &self.long, &self.abandoned, &self.forced] {
            found.extend(ring.iter().filter(is_shown).take(count));
        }
        // These are in the order in which their holders returned.
        found.extend(self.outlived.iter().chain(self.overlaps.iter()).filter(is_shown));
        found.sort_unstable_by_key(|found| Reverse((found.hold.ended, found.hold.order)));
        Reply::Array(found.iter().take(count).map(|found| describe(found, engine, clients)).collect())
    }
}

fn participants(found: &Remembered<'_, Details>, engine: &Engine, clients: &ClientLabels) -> Participants {
    let Remembered { hold, data, .. } = found;
    if let Some(report) = &data.late {
        return Participants { holder: report.client.clone(), ended_by: None };
    }
    data.participants.as_deref().cloned().unwrap_or_else(|| Participants::of(hold, engine, clients))
}

fn describe(found: &Remembered<'_, Details>, engine: &Engine, clients: &ClientLabels) -> Reply {
    let Remembered { key, owner, hold, data } = found;
    let Participants { holder, ended_by } = participants(found, engine, clients);
    let ended_at = hold.ended.0.saturating_add(engine.replica.state.wall_offset_ms());
    let mut fields = vec![
        ("key", Reply::Bulk(key.to_vec())),
        ("db", Reply::Int(hold.db as i64)),
        ("owner", Reply::Bulk(owner.to_vec())),
        ("taken-at", Reply::Int(ended_at - hold.held_ms)),
        ("ended-at", Reply::Int(ended_at)),
        ("held-ms", Reply::Int(hold.held_ms)),
        ("waited-ms", Reply::Int(data.waited_ms)),
        ("end", text(data.outcome.name())),
    ];
    fields.extend(client_fields(holder));
    let user = ended_by.as_ref().map_or(Vec::new(), |client| client.user_name().to_vec());
    let ClientLabel { addr, name, .. } = ended_by.unwrap_or_default();
    fields.extend([("by-user", Reply::Bulk(user)), ("by-addr", text(&addr)), ("by-name", Reply::Bulk(name))]);
    fields.extend(data.late.iter().flat_map(|report| report.fields(key, engine)));
    map(fields)
}
