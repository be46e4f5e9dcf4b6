//! Recognizes a deadline that a library keeps in a value or a score. The switch cannot add the pause to such a lease.

use crate::data_types::value::{Scalar, Value};
use crate::protocol::request::Argv;
use crate::tools::cli::system::now;
use std::ops::Range;

/// A number is a deadline if it is a Unix time so far ahead. An earlier one may be the present on a client's clock.
const AHEAD_MS: Range<f64> = 250.0..3_600_000.0;
/// A collection with a deadline for each holder has one among its first elements.
const ELEMENTS_MAX: usize = 100;

/// The Unix time of Redis.
#[derive(Clone, Copy)]
pub(super) struct UnixClock {
    offset_ms: f64,
}

impl UnixClock {
    pub(super) fn showing(unix_ms: i64) -> Self {
        Self { offset_ms: unix_ms as f64 - now().as_millis() as f64 }
    }

    pub(super) fn is_in_value(self, value: &Value) -> bool {
        let is_deadline = |scalar: Scalar<'_>| self.is_text_of_deadline(scalar.bytes(&mut Default::default()));
        match value {
            Value::String(string) => self.is_text_of_deadline(string.bytes(&mut Default::default())),
            Value::Hash(hash) => hash.iter().take(ELEMENTS_MAX).any(|(_, value)| is_deadline(value)),
            Value::SortedSet(set) => set.iter().rev().take(ELEMENTS_MAX).any(|(_, score)| self.is_deadline(score)),
            _ => false,
        }
    }

    /// Whether the request stores one. A TTL that is given as a Unix time does not count.
    pub(super) fn is_in_request(self, command: &str, argv: Argv<'_>) -> bool {
        let values = match command {
            "set" | "setnx" | "getset" => argv.get(2..3),
            "zadd" | "hset" | "hmset" | "hsetnx" => argv.get(2..),
            _ => None,
        };
        values.unwrap_or_default().iter().any(|value| self.is_text_of_deadline(value))
    }

    fn is_text_of_deadline(self, text: &[u8]) -> bool {
        const DIGITS_MAX: usize = 24;
        let number = Some(text).filter(|text| text.len() <= DIGITS_MAX).and_then(|text| str::from_utf8(text).ok());
        number.and_then(|number| number.parse().ok()).is_some_and(|number| self.is_deadline(number))
    }

    /// In seconds or in milliseconds.
    fn is_deadline(self, number: f64) -> bool {
        let now_ms = self.offset_ms + now().as_millis() as f64;
        [number, number * 1000.0].iter().any(|ms| AHEAD_MS.contains(&(ms - now_ms)))
    }
}
