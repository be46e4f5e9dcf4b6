//! [`LockStats`]: what has happened to the locks of each name, in each minute of the last hour.
//!
//! [`naming`](crate::lock::recognition::naming) derives the name from a key, `row.rs` has the minutes of a name,
//! `crowding.rs` bounds the number of names, and `labels.rs` has the sums for the metrics.
//!
//! Each grant and each release comes here, so the usual case derives no name and allocates nothing: a cache maps a hash
//! of the key without its digits to the row.

mod crowding;
mod labels;
mod row;
#[cfg(test)]
mod tests;

pub(crate) use labels::label_text;
pub(crate) use row::{Counts, NameStats, Period};

use super::history::{EndedHold, Outcome};
use crate::base::glob;
use crate::base::limits::STATS_NAMES_MAX;
use crate::base::time::Millis;
use crate::lock::recognition::naming::shape_cache::ShapeCache;
use crate::lock::recognition::naming::{ANY, Name, families, mix, name_of, shape_hash};
use indexmap::IndexMap;
use labels::LabelTotals;
use row::LongestHold;
use std::collections::BTreeMap;

pub(crate) const MINUTE_MS: i64 = 60_000;
/// The search for the busiest key sees this many grants in each minute, and then one of `GRANTS_PER_SAMPLE`.
const UNSAMPLED_GRANTS: u64 = 64;
const GRANTS_PER_SAMPLE: u64 = 32;
/// For that search, a millisecond of waiting weighs as much as this many grants.
const WAIT_MS_WEIGHT: u64 = 1000;
/// A name that its family has seen this often gets a row of its own.
const MEMBER_SIGHTINGS_MIN: u64 = 8;

type Rows = IndexMap<Box<[u8]>, NameStats, ahash::RandomState>;

/// The statistics of this server since it began to lead.
#[derive(Default)]
pub(crate) struct LockStats {
    rows: Rows,
    /// Invariant: it is emptied whenever a row moves, or a key may get another row.
    cache: ShapeCache,
    /// The patterns of `lock-names` that are names.
    patterns: Vec<Box<[u8]>>,
    labels: LabelTotals,
    since: Option<Millis>,
    minute_end: Millis,
    /// Whether the table is full of names that cannot merge. The next minute tries again.
    is_jammed: bool,
}

/// Events.
impl LockStats {
    /// Takes the setting `lock-names`. A pattern such as `*lock*` only says what a lock is, and is no name.
    pub(crate) fn set_patterns(&mut self, setting: &[u8]) {
        let is_word_search =
            |word: &[u8]| word[0] == b'*' && word.iter().all(|byte| *byte == b'*' || byte.is_ascii_alphabetic());
        let words = setting.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty() && !is_word_search(word));
        self.patterns = words.map(Box::from).collect();
        self.cache.clear();
    }

    /// Forgets all minutes, because another node has led since. The counters of the metrics stay.
    pub(crate) fn restart(&mut self, now: Millis) {
        self.export();
        self.rows.clear();
        self.since = None;
        self.begin_minute(now);
    }

    #[inline(never)]
    pub(crate) fn count_grant(&mut self, key: &[u8], is_guess: bool, now: Millis) {
        let row = self.row(key, now);
        if is_guess {
            row.has_likely_grant = true;
        } else {
            row.has_certain_grant = true;
        }

        let counts = &mut row.current.counts;
        counts.granted += 1;
        if counts.granted <= UNSAMPLED_GRANTS {
            self.weigh(key, 1, now);
        } else if counts.granted.is_multiple_of(GRANTS_PER_SAMPLE) {
            self.weigh(key, GRANTS_PER_SAMPLE, now);
        }
    }

    #[inline(never)]
    pub(crate) fn count_hold(&mut self, key: &[u8], owner: &[u8], hold: &EndedHold, outcome: Outcome) {
        let (Period { counts, longest, .. }, held_ms) = (&mut self.row(key, hold.ended).current, hold.held_ms as u64);
        counts.holds += 1;
        counts.hold_ms += held_ms;
        counts.expired += u64::from(outcome.is_expiry());
        counts.overdue += u64::from(outcome == Outcome::MaxHold);
        if held_ms > longest.ms {
            *longest = LongestHold::new(held_ms, key, owner, hold.client);
        }
    }

    /// A wait has ended. If it ended with the lock, the grant is counted apart.
    pub(crate) fn count_wait(&mut self, key: &[u8], waited_ms: i64, gave_up: bool, now: Millis) {
        let (counts, waited_ms) = (&mut self.row(key, now).current.counts, waited_ms.max(0) as u64);
        counts.wait_ms += waited_ms;
        counts.gave_up += u64::from(gave_up);
        self.weigh(key, waited_ms * WAIT_MS_WEIGHT + 1, now);
    }

    /// A caller has left after a single attempt.
    pub(crate) fn count_refusal(&mut self, key: &[u8], now: Millis) {
        self.row(key, now).current.counts.refused += 1;
        self.weigh(key, 1, now);
    }

    /// An attempt has failed that may belong to a wait of any length, because its value identifies no caller.
    pub(crate) fn count_unknown_wait(&mut self, key: &[u8], now: Millis) {
        self.row(key, now).current.counts.unknown_waits += 1;
        self.count_refusal(key, now);
    }

    /// A holder has returned after its lease.
    pub(crate) fn count_late_holder(&mut self, key: &[u8], is_overlap: bool, now: Millis) {
        let counts = &mut self.row(key, now).current.counts;
        counts.overlaps += u64::from(is_overlap);
        counts.outlived += u64::from(!is_overlap);
    }

    /// Somebody other than their holders has ended so many holds.
    pub(crate) fn count_forced(&mut self, key: &[u8], count: u64, now: Millis) {
        self.row(key, now).current.counts.forced += count;
    }

    /// Time has passed. The statistics begin with the first call.
    #[inline]
    pub(crate) fn advance(&mut self, now: Millis) {
        if now >= self.minute_end {
            self.begin_minute(now);
        }
    }

    #[cold]
    fn begin_minute(&mut self, now: Millis) {
        self.export();
        let (ended, next) = (self.minute(), now.0.div_euclid(MINUTE_MS));
        self.rows.retain(|_, row| row.end_minute(ended, next));
        self.labels.forget_unused(next);
        self.cache.clear();
        self.since.get_or_insert(now);
        (self.minute_end, self.is_jammed) = (Millis((next + 1) * MINUTE_MS), false);
    }

    fn export(&mut self) {
        let minute = self.minute();
        self.rows.iter_mut().for_each(|(name, row)| self.labels.add(name, row, minute));
    }

    /// Looks for the busiest key of a name, and for a real name among the members of a family.
    #[cold]
    fn weigh(&mut self, key: &[u8], weight: u64, now: Millis) {
        let row = self.row(key, now);
        row.weigh_key(key, weight);
        let Some(members) = row.members.as_mut().filter(|_| !row.is_pattern) else { return };
        let name = name_of(key);
        if members.add(&name, 1) >= MEMBER_SIGHTINGS_MIN && !self.rows.contains_key(&*name) && self.make_room() {
            self.rows.entry(name[..].into()).or_default();
            self.cache.clear();
        }
    }
}

/// From a key to its row.
impl LockStats {
    #[inline(always)]
    fn row(&mut self, key: &[u8], now: Millis) -> &mut NameStats {
        let index = self.index(key, now);
        &mut self.rows[index]
    }

    #[inline(always)]
    fn index(&mut self, key: &[u8], now: Millis) -> usize {
        self.advance(now);
        let pattern = if self.patterns.is_empty() { None } else { self.first_pattern(key) };
        let hash = pattern.map_or_else(|| shape_hash(key), |nth| mix(nth as u64));
        self.cache.get(hash, key).unwrap_or_else(|| self.find_and_cache(key, pattern, hash))
    }

    #[inline(never)]
    fn first_pattern(&self, key: &[u8]) -> Option<usize> {
        self.patterns.iter().position(|pattern| glob::matches_nocase(pattern, key))
    }

    #[inline(never)]
    fn find_and_cache(&mut self, key: &[u8], pattern: Option<usize>, hash: u64) -> usize {
        let name = self.own_name(key, pattern);
        let find = |stats: &Self| stats.find_row(&name, pattern.is_some());
        let index = find(self).unwrap_or_else(|| {
            let name = if self.make_room() { &*name } else { ANY };
            // The name may belong to a new family.
            find(self).unwrap_or_else(|| {
                let entry = self.rows.entry(name.into());
                let index = entry.index();
                entry.or_default();
                index
            })
        });
        if pattern.is_some() && self.rows.get_index_of(&*name) == Some(index) {
            self.rows[index].is_pattern = true;
        }
        self.cache.insert(hash, key, &name, index);
        index
    }

    fn own_name(&self, key: &[u8], pattern: Option<usize>) -> Name {
        pattern.map_or_else(|| name_of(key), |nth| Name::from(&*self.patterns[nth]))
    }

    /// The row of a name, or else that of its family. A pattern has no family.
    fn find_row(&self, name: &[u8], is_pattern: bool) -> Option<usize> {
        self.rows.get_index_of(name).or_else(|| (!is_pattern).then(|| self.family_of(name))?)
    }

    fn family_of(&self, name: &[u8]) -> Option<usize> {
        let rows = families(name).filter_map(|family| self.rows.get_full(&*family));
        rows.filter(|(.., row)| row.members.is_some()).map(|(index, ..)| index).next()
    }

    /// Returns whether another name fits.
    fn make_room(&mut self) -> bool {
        while self.rows.len() >= STATS_NAMES_MAX && !self.is_jammed {
            self.merge_crowd();
        }
        self.rows.len() < STATS_NAMES_MAX
    }

    fn merge_crowd(&mut self) {
        self.export();
        let Some((family, members)) = crowding::crowd(&self.rows) else { return self.is_jammed = true };
        let members: Vec<Name> = members.into_iter().map(Name::from).collect();
        let members: Vec<NameStats> = members.iter().filter_map(|name| self.rows.swap_remove(&**name)).collect();
        let row = self.rows.entry(family[..].into()).or_default();
        members.into_iter().for_each(|member| row.absorb(member));
        row.members = Some(Default::default());
        self.cache.clear();
    }
}

/// Queries.
impl LockStats {
    /// The name under which a key counts now.
    pub(crate) fn name(&mut self, key: &[u8], now: Millis) -> &[u8] {
        let index = self.index(key, now);
        self.rows.get_index(index).map_or(ANY, |(name, _)| name)
    }

    /// Whether a key counts under this name now. As a pattern, a name also matches the keys of more specific ones.
    pub(crate) fn has_name(&self, key: &[u8], name: &[u8]) -> bool {
        let pattern = self.first_pattern(key);
        let own = self.own_name(key, pattern);
        match self.find_row(&own, pattern.is_some()).and_then(|index| self.rows.get_index(index)) {
            Some((row, _)) => **row == *name,
            None if self.is_jammed => name == ANY,
            None => *own == *name,
        }
    }

    /// All names, as of the last event.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&[u8], &NameStats)> {
        self.rows.iter().map(|(name, row)| (&**name, row))
    }

    /// The number of the current minute of server time.
    pub(crate) fn minute(&self) -> i64 {
        self.minute_end.0 / MINUTE_MS - 1
    }

    pub(crate) fn since(&self) -> Millis {
        self.since.unwrap_or_default()
    }

    /// The counters of each label of the metrics.
    pub(crate) fn totals(&mut self, now: Millis) -> Vec<(String, Counts)> {
        self.advance(now);
        self.export();
        self.labels.to_vec()
    }

    /// The ages of the labels that [`Self::totals`] has returned.
    pub(crate) fn label_ages_s(&self) -> BTreeMap<String, i64> {
        self.labels.ages_s(self.minute())
    }
}
