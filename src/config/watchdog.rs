//! The value of `lock-watchdog`: key patterns, each followed by a time and optionally by `connection`.
//! `lock-max-hold` has the same rules without that word.

use super::settings::WatchdogRule;
use super::text::split_list;
use super::value::{Reason, Value};
use crate::base::number::parse_duration_ms;

pub(super) const NAME: &str = "lock-watchdog";
const EXPECTED: &str = "expected `off`, or key patterns, each followed by a time from 1ms to 365d with the unit ms, s, \
                        m, h or d, and optionally by `connection`, for example 'orders:* 5m stock:* 30s'";
const DAY_MS: i64 = 86_400_000;

/// Checks the words of the option, each of which may itself contain several. Patterns with commas between them share
/// their time.
pub(super) fn parse(words: &[&[u8]]) -> Result<Value, Reason> {
    let parts = words.iter().flat_map(|word| word.split(u8::is_ascii_whitespace));
    let parts = parts.map(|part| part.strip_suffix(b",").filter(|rest| !rest.ends_with(b"\\")).unwrap_or(part));
    let mut words: Vec<_> = parts.filter(|part| !part.is_empty()).map(Vec::from).collect();
    if matches!(&words[..], [word] if word.eq_ignore_ascii_case(b"off") || word.eq_ignore_ascii_case(b"no")) {
        // Each version can read the empty value.
        words.clear();
    }

    let mut expanded = Vec::new();
    for rule in split_rules(&words).ok_or(EXPECTED)? {
        for pattern in split_list(&[&rule[0]]) {
            expanded.push(pattern.to_vec());
            expanded.extend_from_slice(&rule[1..]);
        }
    }
    Ok(Value::Words(expanded))
}

/// Like [`parse`], for `lock-max-hold`.
pub(super) fn parse_without_connection(words: &[&[u8]]) -> Result<Value, Reason> {
    const EXPECTED: &str = "expected `off`, or key patterns, each followed by a time from 1ms to 365d with the unit \
                            ms, s, m, h or d, for example 'orders:* 10m reports:* 2h'";
    let has_only_times = |value: &Value| rules(value).is_some_and(|rules| rules.iter().all(|(_, _, follows)| !follows));
    Ok(parse(words).ok().filter(has_only_times).ok_or(EXPECTED)?)
}

/// The two or three words of each rule; `None` if there are others.
fn split_rules(mut rest: &[Vec<u8>]) -> Option<Vec<&[Vec<u8>]>> {
    let mut rules = Vec::new();
    while let [_, time, after @ ..] = rest {
        milliseconds(time)?;
        // Before a time, `connection` is the pattern of the next rule.
        let follows_connection = after.first().is_some_and(|word| word.eq_ignore_ascii_case(b"connection"))
            && after.get(1).is_none_or(|word| milliseconds(word).is_none());
        rules.extend(rest.split_off(..2 + usize::from(follows_connection)));
    }
    rest.is_empty().then_some(rules)
}

/// `None` if the value is invalid.
pub(super) fn rules(value: &Value) -> Option<Vec<WatchdogRule>> {
    let Value::Words(words) = value else { return None };
    split_rules(words)?.iter().map(|rule| Some((rule[0].clone(), milliseconds(&rule[1])?, rule.len() > 2))).collect()
}

/// Each of the [`rules`] as it was written.
pub(super) fn rule_texts(value: &Value) -> Option<Vec<Vec<u8>>> {
    let Value::Words(words) = value else { return None };
    Some(split_rules(words)?.iter().map(|rule| rule.join(&b' ')).collect())
}

/// The unit is required, because other options count in seconds or in milliseconds.
fn milliseconds(word: &[u8]) -> Option<i64> {
    let ms = parse_duration_ms(str::from_utf8(word).ok()?)?.round() as i64;
    (1..=365 * DAY_MS).contains(&ms).then_some(ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Option<Vec<WatchdogRule>> {
        rules(&parse(&[text.as_bytes()]).ok()?)
    }

    #[test]
    fn connection_is_a_pattern_before_a_time() {
        let rule = |pattern: &str, ms, follows| (Vec::from(pattern), ms, follows);
        assert_eq!(read("a 1s connection b 2s"), Some(vec![rule("a", 1000, true), rule("b", 2000, false)]));
        assert_eq!(read("a 1s connection 2s"), Some(vec![rule("a", 1000, false), rule("connection", 2000, false)]));
        assert_eq!(read("off 1s CONNECTION"), Some(vec![rule("off", 1000, true)]));
        for invalid in ["connection", "a connection", "a connection 1s", "a 1s connection connection", "a 1s off"] {
            assert_eq!(read(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn off_removes_all_rules() {
        assert_eq!(["off", "NO", ""].map(read), [const { Some(Vec::new()) }; 3]);
    }
}
