//! The counters of INFO: calls, errors and durations of each command, and rates.

use crate::base::limits::ERROR_CODES_MAX;
use crate::execution::engine::SharedAtomics;
use hdrhistogram::Histogram;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;

/// Calls of one command, by its row's id. A call of less than four microseconds changes only one cache line.
#[derive(Debug, Clone, Copy, Default)]
#[repr(C, align(64))]
pub(crate) struct Calls {
    pub(crate) calls: u64,
    pub(crate) total_us: u64,
    /// Refused before it ran.
    pub(crate) rejected: u64,
    /// Ran, and replied with an error.
    pub(crate) failed: u64,
    /// The number of calls that took 0, 1, .. microseconds while [`Stats::tracks_latency`] was on.
    short: [u64; SHORT_US],
}

impl Calls {
    /// Whether INFO lists the command.
    pub(crate) fn any(&self) -> bool {
        self.calls + self.rejected + self.failed > 0
    }
}

/// Durations of one command in nanoseconds: up to one second, with two significant digits, as in Redis 7.0.
pub(crate) type Durations = Histogram<u64>;

const LONGEST_NS: u64 = 1_000_000_000;

/// Calls that take fewer microseconds are counted in an array, which is cheaper than a histogram.
const SHORT_US: usize = 8;

/// Counters since the start or CONFIG RESETSTAT.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub(crate) calls: Vec<Calls>,
    /// By row id: the durations of longer calls; 24 KB for each command that had one.
    long: Vec<Option<Box<Durations>>>,
    /// `latency-tracking`.
    pub(crate) tracks_latency: bool,
    pub(crate) commands_processed: u64,
    /// The duration of the commands that clients have sent, with those that they have called.
    pub(crate) command_us: i64,
    pub(crate) error_replies: u64,
    /// With `cluster-enabled yes`, the requests that a Redis Cluster would refuse.
    pub(crate) cross_slot_requests: u64,
    /// The turns that single subscribers of hot locks have got, and those of them in which nobody took the lock.
    pub(crate) lock_turns: u64,
    pub(crate) lock_turns_missed: u64,
    /// The times that new readers were delayed for a writer, and those in which the lock did not become free.
    pub(crate) lock_reader_delays: u64,
    pub(crate) lock_reader_delays_failed: u64,
    /// The number and the total length of the stalls, by [`StallCause`](crate::lock::leases::stall::StallCause).
    pub(crate) stalls: [u64; 3],
    pub(crate) stall_ms: [u64; 3],
    /// The reply of the running script contains an error.
    pub(crate) fails: bool,
    /// Requests refused by ACL rules, by [`crate::execution::acl::Reason`].
    pub(crate) denied: [u64; 4],
    /// Error replies by their first word.
    pub(crate) errors: BTreeMap<Vec<u8>, u64>,
    pub(crate) rates: Rates<5>,
}

/// A first word of this length or more is not a code (Redis 7.0).
pub(in crate::execution::engine) const ERROR_CODE_MAX: usize = 31;

impl Stats {
    pub(crate) fn new(commands: usize) -> Self {
        Self {
            calls: vec![Calls::default(); commands],
            long: std::iter::repeat_with(|| None).take(commands).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn reset(&mut self) {
        *self = Self { tracks_latency: self.tracks_latency, ..Self::new(self.calls.len()) };
    }

    /// Counts a command that has run.
    pub(crate) fn called(&mut self, id: usize, elapsed_us: i64, failed: bool) {
        self.commands_processed += 1;
        let elapsed_us = elapsed_us.max(0) as u64;
        let calls = &mut self.calls[id];
        calls.calls += 1;
        calls.total_us += elapsed_us;
        calls.failed += u64::from(failed || std::mem::take(&mut self.fails));
        if self.tracks_latency {
            match calls.short.get_mut(elapsed_us as usize) {
                Some(count) => *count += 1,
                None => {
                    let long = self.long[id].get_or_insert_with(|| Box::new(empty_durations()));
                    long.saturating_record(tracked_ns(elapsed_us));
                }
            }
        }
    }

    /// The durations of a command's calls; `None` if it had no call while `tracks_latency` was on.
    pub(crate) fn durations(&self, id: usize) -> Option<Durations> {
        let mut all = self.long[id].as_deref().cloned().unwrap_or_else(empty_durations);
        for (elapsed_us, count) in (0..).zip(self.calls[id].short) {
            all.saturating_record_n(tracked_ns(elapsed_us), count);
        }
        (!all.is_empty()).then_some(all)
    }

    /// Counts a command that was refused before it ran.
    pub(crate) fn rejected(&mut self, id: usize) {
        self.calls[id].rejected += 1;
    }

    /// Counts an error reply. `text` starts with the error code, if it has one.
    pub(crate) fn error(&mut self, text: &[u8]) {
        self.error_replies += 1;
        let code = text.iter().position(|byte| *byte == b' ').map_or(&b"ERR"[..], |end| &text[..end]);
        let code = if code.len() < ERROR_CODE_MAX { code } else { b"ERR" };
        if let Some(count) = self.errors.get_mut(code) {
            *count += 1;
        } else if self.errors.len() < ERROR_CODES_MAX {
            self.errors.insert(code.to_owned(), 1);
        }
    }

    /// The commands, the bytes received and sent, and the rounds of the event loops with their duration.
    pub(crate) fn totals(&self, atomics: &SharedAtomics) -> [u64; 5] {
        let counters = [&atomics.input_bytes, &atomics.output_bytes, &atomics.rounds, &atomics.round_us];
        let [input, output, rounds, round_us] = counters.map(|counter| counter.load(Ordering::Relaxed));
        [self.commands_processed, input, output, rounds, round_us]
    }

    /// Adds a sample for the rates of INFO.
    pub(crate) fn sample_rates(&mut self, atomics: &SharedAtomics, now_us: i64) {
        self.rates.add_sample(now_us, self.totals(atomics));
    }
}

fn tracked_ns(elapsed_us: u64) -> u64 {
    (elapsed_us * 1000).clamp(1, LONGEST_NS)
}

fn empty_durations() -> Durations {
    Histogram::new_with_bounds(1, LONGEST_NS, 2).expect("the constants are valid bounds")
}

/// Samples of `N` totals, for `instantaneous_ops_per_sec` and similar fields of INFO.
#[derive(Debug, Default)]
pub(crate) struct Rates<const N: usize> {
    samples: VecDeque<(i64, [u64; N])>,
}

const SAMPLES_MAX: usize = 16;
const SAMPLE_INTERVAL_US: i64 = 100_000;
/// Rates are averages over this time, or since the newest sample if that is older.
const WINDOW_US: i64 = 2_000_000;

impl<const N: usize> Rates<N> {
    /// Adds a sample, unless the newest one is less than 100 ms old. Called once a second, and by INFO.
    pub(crate) fn add_sample(&mut self, now_us: i64, totals: [u64; N]) {
        if self.samples.back().is_some_and(|(at, _)| now_us - at < SAMPLE_INTERVAL_US) {
            return;
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back((now_us, totals));
    }

    /// The increase of each total per second; zero without a sample.
    pub(crate) fn per_second(&self, now_us: i64, totals: [u64; N]) -> [f64; N] {
        let recent = self.samples.iter().find(|(at, _)| now_us - at <= WINDOW_US);
        match recent.or(self.samples.back()) {
            Some((at, then)) if now_us > *at => {
                let seconds = (now_us - at) as f64 / 1e6;
                std::array::from_fn(|n| totals[n].saturating_sub(then[n]) as f64 / seconds)
            }
            _ => [0.0; N],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_recorded_only_with_latency_tracking() {
        let mut stats = Stats::new(2);
        stats.called(0, 5, false);
        assert!(stats.durations(0).is_none());
        stats.tracks_latency = true;
        stats.called(0, 5_000_000, true);
        stats.called(0, 0, false);
        assert_eq!(stats.durations(0).map(|durations| (durations.len(), durations.max())), Some((2, 1_002_438_655)));
        assert_eq!((stats.calls[0].calls, stats.calls[0].failed, stats.commands_processed), (3, 1, 3));
        stats.reset();
        assert!(stats.tracks_latency && stats.durations(0).is_none() && !stats.calls[0].any());
    }

    #[test]
    fn rates_are_averages_over_two_seconds() {
        let mut rates = Rates::default();
        assert_eq!(rates.per_second(5, [9, 9, 9]), [0.0; 3]);
        rates.add_sample(0, [0, 0, 0]);
        rates.add_sample(50_000, [7, 7, 7]);
        rates.add_sample(1_000_000, [10, 0, 0]);
        assert_eq!(rates.per_second(2_000_000, [30, 0, 2]), [15.0, 0.0, 1.0]);
        assert_eq!(rates.per_second(3_000_000, [30, 0, 0])[0], 10.0);
        assert_eq!(rates.per_second(11_000_000, [30, 0, 0])[0], 2.0);
    }
}
