//! The reply of LOCKS HISTORY: the holds that have ended.

use super::clients::ClientLabels;
use super::fields::{client_fields, map, text};
use super::search::Search;
use crate::execution::engine::Engine;
use crate::lock::clients::ClientLabel;
use crate::lock::view::history::{EndedHold, Participants, PastHold};
use crate::protocol::reply::Reply;

impl Participants {
    /// As far as the server still knows them.
    pub(super) fn of(hold: &EndedHold, engine: &Engine, clients: &ClientLabels) -> Self {
        Self { holder: clients.find(engine, hold.client), ended_by: clients.get(engine, hold.ended_by) }
    }
}

/// The newest `count` holds that match the search and whose key the user `may_read`, newest first.
pub(super) fn reply(
    engine: &Engine,
    clients: &ClientLabels,
    count: usize,
    search: &Search,
    only_overlaps: bool,
    may_read: impl Fn(&[u8]) -> bool,
) -> Reply {
    let found = engine.lock_observation().past_holds(count, only_overlaps, |found| {
        search.matches_key(found.key)
            && may_read(found.key)
            && search.matches_holder(found.owner, || participants(found, engine, clients).holder)
    });
    Reply::Array(found.iter().map(|found| describe(found, engine, clients)).collect())
}

fn participants(found: &PastHold<'_>, engine: &Engine, clients: &ClientLabels) -> Participants {
    let PastHold { hold, data, .. } = found;
    if let Some(report) = &data.late {
        return Participants { holder: report.client.clone(), ended_by: None };
    }
    data.participants.as_deref().cloned().unwrap_or_else(|| Participants::of(hold, engine, clients))
}

fn describe(found: &PastHold<'_>, engine: &Engine, clients: &ClientLabels) -> Reply {
    let PastHold { key, owner, hold, data } = found;
    let Participants { holder, ended_by } = participants(found, engine, clients);
    let ended_at = hold.ended.0.saturating_add(engine.state().wall_offset_ms());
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
