//! [`NameStats`]: the last hour of one name.

use crate::base::limits::{SHOWN_NAME_BYTES_MAX, STATS_MINUTES_MAX, STATS_NAME_BYTES_MAX};
use std::collections::BTreeMap;

/// What has happened to the locks of one name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) granted: u64,
    /// Waits that ended without the lock.
    pub(crate) gave_up: u64,
    /// Single attempts that failed.
    pub(crate) refused: u64,
    /// Holds that have ended, those that expired included.
    pub(crate) holds: u64,
    pub(crate) expired: u64,
    /// Holds that `lock-max-hold` has ended. They do not count as expired.
    pub(crate) overdue: u64,
    /// Of all waits that have ended, with or without the lock.
    pub(crate) wait_ms: u64,
    pub(crate) hold_ms: u64,
    /// Holders that returned after their lease, when another one had acquired the lock.
    pub(crate) overlaps: u64,
    /// Those that returned before another one entered.
    pub(crate) outlived: u64,
    /// The refusals that may belong to waits which `wait_ms` lacks.
    pub(crate) unknown_waits: u64,
    /// Holds that somebody other than their holder has released, revoked, deleted or flushed.
    pub(crate) forced: u64,
}

impl Counts {
    pub(super) fn combine(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            granted: combine(self.granted, other.granted),
            gave_up: combine(self.gave_up, other.gave_up),
            refused: combine(self.refused, other.refused),
            holds: combine(self.holds, other.holds),
            expired: combine(self.expired, other.expired),
            overdue: combine(self.overdue, other.overdue),
            wait_ms: combine(self.wait_ms, other.wait_ms),
            hold_ms: combine(self.hold_ms, other.hold_ms),
            overlaps: combine(self.overlaps, other.overlaps),
            outlived: combine(self.outlived, other.outlived),
            unknown_waits: combine(self.unknown_waits, other.unknown_waits),
            forced: combine(self.forced, other.forced),
        }
    }

    /// The callers that have got the lock or have left.
    pub(crate) fn callers(&self) -> u64 {
        self.granted + self.gave_up + self.refused
    }
}

/// The longest hold of a period. Its key is empty if no hold has lasted a measurable time.
#[derive(Debug, Clone, Default)]
pub(crate) struct LongestHold {
    pub(crate) ms: u64,
    pub(crate) key: Box<[u8]>,
    pub(crate) owner: Box<[u8]>,
    /// [`LeaseInfo::client`](crate::lock::leases::lease_info::LeaseInfo::client).
    pub(crate) client: u64,
}

impl LongestHold {
    #[cold]
    pub(super) fn new(ms: u64, key: &[u8], owner: &[u8], client: u64) -> Self {
        Self { ms, key: cut(key, STATS_NAME_BYTES_MAX).into(), owner: cut(owner, SHOWN_NAME_BYTES_MAX).into(), client }
    }
}

fn cut(bytes: &[u8], len_max: usize) -> &[u8] {
    &bytes[..bytes.len().min(len_max)]
}

/// One minute of a name, or the sum of several.
#[derive(Debug, Clone, Default)]
pub(crate) struct Period {
    pub(crate) counts: Counts,
    pub(crate) longest: LongestHold,
    pub(crate) busiest_key: Box<[u8]>,
    busiest_weight: u64,
}

impl Period {
    pub(crate) fn is_empty(&self) -> bool {
        self.counts == Counts::default()
    }

    pub(crate) fn sum<'a>(periods: impl IntoIterator<Item = &'a Self>) -> Self {
        let (mut counts, mut longest, mut weights) = (Counts::default(), None::<&LongestHold>, BTreeMap::new());
        for period in periods {
            counts = counts.combine(period.counts, u64::saturating_add);
            longest = longest.filter(|known| known.ms > period.longest.ms).or(Some(&period.longest));
            let weight: &mut u64 = weights.entry(&period.busiest_key).or_default();
            *weight = weight.saturating_add(period.busiest_weight);
        }
        let busiest = weights.into_iter().max_by_key(|(_, weight)| *weight);
        let (busiest_key, busiest_weight) = busiest.map(|(key, weight)| (key.clone(), weight)).unwrap_or_default();
        Self { counts, longest: longest.cloned().unwrap_or_default(), busiest_key, busiest_weight }
    }
}

/// Finds the heaviest of any number of items in fixed memory, by the algorithm Space-Saving. It knows each item that
/// has more than an eighth of all weight.
#[derive(Default)]
pub(super) struct Heaviest(Vec<Weighed>);

#[derive(Default)]
struct Weighed {
    item: Vec<u8>,
    /// Includes the weight of the items that had this place before.
    upper_bound: u64,
    weight: u64,
}

impl Heaviest {
    /// Returns the weight that the item certainly has.
    pub(super) fn add(&mut self, item: &[u8], weight: u64) -> u64 {
        const PLACES: usize = 8;
        let item = cut(item, STATS_NAME_BYTES_MAX);
        let at = self.0.iter().position(|known| known.item == item).unwrap_or_else(|| {
            self.0.resize_with(PLACES.min(self.0.len() + 1), Weighed::default);
            let at = (0..self.0.len()).min_by_key(|at| self.0[*at].upper_bound).unwrap_or(0);
            item.clone_into(&mut self.0[at].item);
            self.0[at].weight = 0;
            at
        });
        let known = &mut self.0[at];
        known.upper_bound = known.upper_bound.saturating_add(weight);
        known.weight = known.weight.saturating_add(weight);
        known.weight
    }
}

/// The statistics of one name.
#[derive(Default)]
pub(crate) struct NameStats {
    pub(super) current: Period,
    /// The keys of the current minute.
    keys: Heaviest,
    /// The earlier minutes in which something has happened, by their numbers.
    earlier: BTreeMap<i64, Period>,
    /// The part of the current minute that the metrics contain.
    exported: Counts,
    /// Whether the name is a pattern of `lock-names`.
    pub(super) is_pattern: bool,
    /// Whether it has had a grant that was only [likely](crate::lock::Verdict::Likely) that of a lock.
    pub(super) has_likely_grant: bool,
    pub(super) has_certain_grant: bool,
    /// Set if the name is a family, and so stands for the names in it that have no row: the most frequent of these.
    pub(super) members: Option<Heaviest>,
}

impl NameStats {
    /// Whether its keys are only likely locks. A cache must not silence the alerts of a lock with the same name.
    pub(crate) fn is_guess(&self) -> bool {
        self.has_likely_grant && !self.has_certain_grant && !self.is_pattern
    }

    pub(super) fn weigh_key(&mut self, key: &[u8], weight: u64) {
        let (weight, key) = (self.keys.add(key, weight), cut(key, STATS_NAME_BYTES_MAX));
        if weight > self.current.busiest_weight {
            self.current.busiest_weight = weight;
            if *self.current.busiest_key != *key {
                self.current.busiest_key = key.into();
            }
        }
    }

    /// The minutes in which something has happened, oldest first, if `current` is the number of the present one.
    pub(crate) fn minutes(&self, current: i64) -> impl Iterator<Item = (i64, &Period)> + Clone {
        let earlier = self.earlier.iter().map(|(number, period)| (*number, period));
        earlier.chain([(current, &self.current)]).filter(|(_, period)| !period.is_empty())
    }

    /// The callers of the last hour.
    pub(super) fn callers(&self) -> u64 {
        self.minutes(0).map(|(_, period)| period.counts.callers()).sum()
    }

    /// The number of the first minute with data; [`i64::MAX`] for the current one.
    pub(super) fn first_minute(&self) -> i64 {
        self.earlier.keys().next().copied().unwrap_or(i64::MAX)
    }

    /// What has happened since the last call.
    pub(super) fn take_unexported(&mut self) -> Counts {
        self.current.counts.combine(std::mem::replace(&mut self.exported, self.current.counts), u64::saturating_sub)
    }

    /// Ends the minute `ended`, and forgets those that are too old in the minute `next`. Returns whether any is left.
    pub(super) fn end_minute(&mut self, ended: i64, next: i64) -> bool {
        debug_assert_eq!(self.exported, self.current.counts, "the metrics have got this minute");
        let period = std::mem::take(&mut self.current);
        (self.keys, self.exported) = Default::default();
        self.earlier.extend((!period.is_empty()).then_some((ended, period)));
        self.earlier.retain(|number, _| next - number < STATS_MINUTES_MAX);
        !self.earlier.is_empty()
    }

    /// Adds all minutes of another name. The metrics must contain all of both.
    pub(super) fn absorb(&mut self, other: Self) {
        self.has_likely_grant |= other.has_likely_grant;
        self.has_certain_grant |= other.has_certain_grant;
        self.current = Period::sum([&self.current, &other.current]);
        self.exported = self.current.counts;
        for (number, period) in other.earlier {
            let own = self.earlier.entry(number).or_default();
            *own = Period::sum([&*own, &period]);
        }
    }
}
