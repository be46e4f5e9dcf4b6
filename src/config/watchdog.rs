//! The value of `lock-watchdog`: key patterns, each followed by a time.

use super::value::{Reason, Value};

const EXPECTED: &str = "expected key patterns, each followed by a time from 1ms to 365d with the unit ms, s, m, h or \
                        d, for example 'orders:* 5m stock:* 30s'";
const DAY_MS: i64 = 86_400_000;

/// Checks the words of the option, each of which may itself contain several.
pub(super) fn parse(words: &[&[u8]]) -> Result<Value, Reason> {
    let parts = words.iter().flat_map(|word| word.split(u8::is_ascii_whitespace));
    let value = Value::Words(parts.filter(|part| !part.is_empty()).map(Vec::from).collect());
    if rules(&value).is_some() { Ok(value) } else { Err(EXPECTED.into()) }
}

/// Each pattern with its time in milliseconds; `None` if the value is invalid.
pub(super) fn rules(value: &Value) -> Option<Vec<(Vec<u8>, i64)>> {
    let Value::Words(words) = value else { return None };
    words.chunks(2).map(|pair| Some((pair[0].clone(), milliseconds(pair.get(1)?)?))).collect()
}

/// The unit is required, because other options count in seconds or in milliseconds.
fn milliseconds(word: &[u8]) -> Option<i64> {
    let text = str::from_utf8(word).ok()?.to_ascii_lowercase();
    let units = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", DAY_MS)];
    let (number, unit_ms) = units.into_iter().find_map(|(unit, ms)| Some((text.strip_suffix(unit)?, ms)))?;
    let ms = (number.parse::<f64>().ok()? * unit_ms as f64).round() as i64;
    (1..=365 * DAY_MS).contains(&ms).then_some(ms)
}
