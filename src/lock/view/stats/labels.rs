//! [`LabelTotals`]: the counters that the metrics export by name. Unlike the rows of names, they never decrease.
//!
//! A name counts as `other` until it has had ten callers or an overlap, and a key with only one part until it has had
//! an overlap. A pattern in `lock-names` always gets its own label.

use super::row::{Counts, NameStats};
use crate::base::limits::{SHOWN_NAME_BYTES_MAX, STATS_LABEL_CALLERS_MIN, STATS_LABELS_MAX, STATS_MINUTES_MAX};
use crate::base::secrets::hash_secrets_of_label;
use crate::lock::recognition::naming::{ANY, label_of, readable};
use std::collections::BTreeMap;

const OTHER: &str = "other";

/// A name as the value of a label. Different names can have the same text.
pub(crate) fn label_text(name: &[u8]) -> String {
    let visible = |char: char| if char.is_control() { char::REPLACEMENT_CHARACTER } else { char };
    String::from_utf8_lossy(&readable(name)).chars().take(SHOWN_NAME_BYTES_MAX).map(visible).collect()
}

/// The counters of one label, and the numbers of the minutes in which they began and changed last.
struct Label {
    counts: Counts,
    began: i64,
    changed: i64,
}

/// The counters of each label, and of all locks without one.
#[derive(Default)]
pub(super) struct LabelTotals {
    by_label: BTreeMap<String, Label>,
    other: Counts,
}

impl LabelTotals {
    /// Adds what has happened to a name since the last call.
    pub(super) fn add(&mut self, name: &[u8], row: &mut NameStats, minute: i64) {
        let counts = row.take_unexported();
        if counts == Counts::default() {
            return;
        }

        // A guess gets no label. Its callers count as refused, because those that give up raise an alert.
        if row.is_guess() && counts.overlaps + counts.forced == 0 {
            let counts = Counts { refused: counts.refused + counts.gave_up, gave_up: 0, ..counts };
            self.other = self.other.combine(counts, u64::saturating_add);
            return;
        }

        // Nothing is left of a name such as `nightly-backup` in its label, but the alert of an overlap must name it.
        let short = label_of(name);
        let is_whole = row.is_pattern || *short == *ANY;
        let label = if is_whole { name.into() } else { short };
        let text = if row.is_pattern { label_text(&label) } else { label_text(&hash_secrets_of_label(&label)) };
        let deserves_label = || {
            row.is_pattern
                || counts.overlaps + counts.forced > 0
                || !is_whole && row.callers() >= STATS_LABEL_CALLERS_MIN
        };
        let has_label = self.by_label.contains_key(&text)
            || *label != *ANY && text != OTHER && self.by_label.len() < STATS_LABELS_MAX && deserves_label();
        let totals = if has_label {
            let new = Label { counts: Counts::default(), began: minute, changed: minute };
            let label = self.by_label.entry(text).or_insert(new);
            label.changed = minute;
            &mut label.counts
        } else {
            &mut self.other
        };
        *totals = totals.combine(counts, u64::saturating_add);
    }

    /// Makes room for other labels.
    pub(super) fn forget_unused(&mut self, minute: i64) {
        self.by_label.retain(|_, label| minute - label.changed < STATS_MINUTES_MAX);
    }

    /// The seconds since each label began, in whole minutes. `other` has none, because it is as old as the server.
    pub(super) fn ages_s(&self, minute: i64) -> BTreeMap<String, i64> {
        self.by_label.iter().map(|(text, label)| (text.clone(), 60 * (minute - label.began).max(0))).collect()
    }

    pub(super) fn to_vec(&self) -> Vec<(String, Counts)> {
        let labelled = self.by_label.iter().map(|(text, label)| (text.clone(), label.counts));
        labelled.chain([(OTHER.to_owned(), self.other)]).collect()
    }
}
