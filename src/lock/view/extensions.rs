//! [`ExtensionCounts`]: how the extensions of the watchdog have ended.

use super::stats::label_text;
use crate::base::limits::STATS_LABELS_MAX;
use crate::lock::leases::watchdog::ExtensionEnd;
use std::collections::BTreeMap;

const OTHER: &str = "other";

/// The counters of each name, in the order of [`ExtensionEnd`].
#[derive(Debug, Clone)]
pub(crate) struct ExtensionCounts(BTreeMap<String, [u64; 3]>);

impl Default for ExtensionCounts {
    fn default() -> Self {
        Self([(OTHER.to_owned(), [0; 3])].into())
    }
}

impl ExtensionCounts {
    pub(crate) fn count(&mut self, name: &[u8], end: ExtensionEnd) {
        let label = label_text(name);
        let fits = self.0.len() < STATS_LABELS_MAX || self.0.contains_key(&label);
        self.0.entry(if fits { label } else { OTHER.to_owned() }).or_default()[end as usize] += 1;
    }

    /// The name, the end and the count of each series.
    pub(crate) fn series(&self) -> impl Iterator<Item = (&str, &'static str, u64)> {
        self.0.iter().flat_map(|(name, counts)| {
            ExtensionEnd::LABELS.into_iter().zip(*counts).map(move |(end, count)| (&**name, end, count))
        })
    }
}
