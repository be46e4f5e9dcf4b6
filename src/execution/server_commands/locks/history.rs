//! The reply of LOCKS HISTORY: the holds that have ended.

use super::cursor::{HistoryCursor, NO_CURSOR};
use super::fields::{client_fields, map, text};
use super::search::Search;
use crate::base::time::Millis;
use crate::execution::engine::LockView;
use crate::lock::leases::clients::ClientLabel;
use crate::lock::leases::watchdog::COSTS;
use crate::lock::view::history::{LateReport, Participants, PastHold};
use crate::protocol::reply::Reply;

/// The options of LOCKS HISTORY.
#[derive(Default)]
pub(super) struct HistoryOptions {
    pub(super) search: Search,
    pub(super) count: usize,
    pub(super) only_overlaps: bool,
    pub(super) cursor: Option<HistoryCursor>,
}

/// The newest holds that match the options and whose key the user `may_read`, newest first.
pub(super) fn reply(view: LockView<'_>, options: &HistoryOptions, may_read: impl Fn(&[u8]) -> bool) -> Reply {
    let HistoryOptions { ref search, count, only_overlaps, cursor } = *options;
    let found = view.observation.history.newest(count, only_overlaps, |found| {
        cursor.is_none_or(|cursor| found.hold.position() < cursor.0)
            && search.matches_key(found.key)
            && may_read(found.key)
            && search.matches_name(view, found.key)
            && search.matches_holder(found.owner, || participants(found, view).holder)
    });
    let entries = Reply::Array(found.iter().map(|found| describe(found, view)).collect());
    if cursor.is_none() {
        return entries;
    }

    let next = found.get(count - 1).map(|last| HistoryCursor(last.hold.position()).to_text());
    map(vec![
        ("since", unix_time(view.observation.history_complete_since(only_overlaps), view)),
        ("cursor", text(next.as_deref().unwrap_or(NO_CURSOR))),
        ("found", entries),
    ])
}

fn unix_time(time: Millis, view: LockView<'_>) -> Reply {
    Reply::Int(time.0.saturating_add(view.state.wall_offset_ms()))
}

fn participants(found: &PastHold<'_>, view: LockView<'_>) -> Participants {
    let PastHold { hold, data, .. } = found;
    if let Some(report) = &data.late {
        return Participants { holder: report.client.clone(), ended_by: None };
    }
    data.participants.as_deref().cloned().unwrap_or_else(|| view.participants(hold))
}

fn describe(found: &PastHold<'_>, view: LockView<'_>) -> Reply {
    let PastHold { key, owner, hold, data } = found;
    let Participants { holder, ended_by } = participants(found, view);
    let ended_at = hold.ended.0.saturating_add(view.state.wall_offset_ms());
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
    fields.extend(data.blocked_until.map(|until| ("blocked-until", unix_time(until, view))));
    fields.extend(data.is_unconfirmed.then_some(("unconfirmed", Reply::Int(1))));
    fields.extend(data.late.iter().flat_map(|report| report.fields(key, view)));
    map(fields)
}

impl LateReport {
    /// The fields that LOCKS HISTORY adds to a hold whose holder has returned.
    fn fields(&self, key: &[u8], view: LockView<'_>) -> Vec<(&'static str, Reply)> {
        let late = &self.late;
        let mut fields = vec![
            ("late", text(if late.successor.is_some() { "overlap" } else { "outlived-lease" })),
            ("lease-ms", Reply::Int(late.hold.lease_ms)),
            ("took-ms", Reply::Int(late.took_ms())),
            ("returned-at", unix_time(late.returned_at, view)),
            ("remedy", text(&self.remedy())),
        ];
        if let Some((next, overlap_ms)) = late.successor.as_ref().zip(late.overlap_ms()) {
            let ClientLabel { id, addr, name, .. } = self.next_client.clone().unwrap_or_default();
            fields.extend([
                ("overlap-ms", Reply::Int(overlap_ms)),
                ("next-owner", Reply::Bulk(next.owner.to_vec())),
                ("next-client-id", Reply::Int(id as i64)),
                ("next-client-addr", text(&addr)),
                ("next-client-name", Reply::Bulk(name)),
            ]);
        }
        if let Some(command) = self.watchdog_command(key, view.state.locks.watchdog()) {
            fields.extend([("watchdog-command", text(&command)), ("watchdog-costs", text(COSTS))]);
        }
        fields.extend(self.watchdog_end().map(|(word, _)| ("watchdog-end", text(word))));
        fields
    }
}
