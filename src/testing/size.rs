//! How many random cases a test runs.
//!
//! `TEST_CASES_PERCENT` scales each count. `make test` lowers it, and a value above 100 makes a longer search.

use std::ops::Range;

/// The number of cases for a test that has `full` of them at its full size. It is at least one.
pub(crate) fn cases(full: u32) -> u32 {
    let percent = std::env::var("TEST_CASES_PERCENT");
    let percent: u32 = percent.map_or(100, |text| text.parse().expect("TEST_CASES_PERCENT is a whole number"));
    (full * percent / 100).max(1)
}

/// A seed for each of the [`cases`].
pub(crate) fn seeds(full: u32) -> Range<u64> {
    0..cases(full).into()
}
