//! [`Demand`]: the attempts to take one key since its last release. A stuck lock shows only in them, because MONITOR
//! does not say that they fail.

use super::event::{Event, Example};
use crate::base::time::Millis;
use crate::tools::cli::entry::exact_duration;

const ATTEMPTS_MIN: u64 = 3;
/// A key must be wanted for half of the audit, within these bounds.
const WANTED_MS_MIN: i64 = 5000;
const WANTED_MS_MAX: i64 = 30_000;

#[derive(Default)]
pub(super) struct Demand {
    first: Millis,
    last: Millis,
    attempts: u64,
    /// The attempts with NX that have met a hold.
    pub(super) collisions: u64,
    /// Most keys have only one attempt, so they store none.
    example: Option<Box<Example>>,
}

impl Demand {
    pub(super) fn add(&mut self, attempt: &Event<'_>) {
        self.attempts += 1;
        self.last = attempt.time;
        match self.attempts {
            1 => self.first = attempt.time,
            ATTEMPTS_MIN => self.example = Some(Box::new(attempt.example(None))),
            _ => {}
        }
    }

    /// False for a cache, which writes a key only after it has expired.
    pub(super) fn is_contended(&self) -> bool {
        self.collisions > self.attempts / 2
    }

    /// One of the attempts, if they have gone on throughout the traffic from `start` to `end`.
    pub(super) fn lasting(&self, start: Millis, end: Millis) -> Option<Example> {
        let example = self.example.as_deref()?;
        let wanted_ms = self.last.since(self.first);
        let needed_ms = (end.since(start) / 2).clamp(WANTED_MS_MIN, WANTED_MS_MAX);
        if wanted_ms < needed_ms || end.since(self.last) > wanted_ms {
            return None;
        }

        let detail = format!("It had {} attempts in {}, and no release.", self.attempts, exact_duration(wanted_ms));
        Some(Example { detail: Some(detail), ..example.clone() })
    }
}
