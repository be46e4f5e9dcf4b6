//! [`Histogram`]: durations as the metrics export them.

/// The upper bounds of the buckets of a [`Histogram`].
pub(crate) const BOUNDS_MS: [i64; 14] =
    [1, 5, 25, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, 60_000, 300_000, 1_800_000];

/// Durations, counted in buckets.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Histogram {
    /// The number of durations up to each of [`BOUNDS_MS`] and above the bound before it. The last bucket counts all
    /// longer durations.
    pub(crate) counts: [u64; BOUNDS_MS.len() + 1],
    /// The sum of all durations.
    pub(crate) sum_ms: u64,
}

impl Histogram {
    /// Counts one duration.
    #[inline]
    pub(crate) fn record(&mut self, ms: i64) {
        self.counts[BOUNDS_MS.iter().take_while(|&&bound| ms > bound).count()] += 1;
        self.sum_ms += ms.max(0) as u64;
    }
}
