//! Glob patterns as Redis 7.0.15 matches them in KEYS, SCAN, PSUBSCRIBE, CONFIG GET and ACL rules.

use crate::base::limits::PATTERN_PARTS_MAX;

/// Whether `pattern` matches all of `text`. `*` matches any bytes, `?` one byte, `[a-c]` and `[^a-c]` one byte of a
/// class, `\x` the byte x.
///
/// The special cases of Redis are preserved: only the empty pattern matches the empty text, not `*`; a class may lack
/// its `]`; `]` and `-` are never members by position (`[]a]` is the empty class followed by `a]`); in `[a-]` the range
/// is from `a` to `]`; ranges may be reversed, and compare bytes as signed (`[\x01-\xff]` is -1 to 1).
///
/// Like Redis, the search fails after a thousand stars that are followed by more pattern.
///
/// The cost in Redis is the product of both lengths: minutes for a megabyte each. So this function does not find some
/// matches that Redis finds: with a thousand stars some of which are adjacent, with a class of more than a thousand
/// bytes, or if more than `repeated_max` bytes of the pattern would be compared again after a star.
pub(crate) fn matches(pattern: &[u8], text: &[u8]) -> bool {
    match_pattern(pattern, text, |byte| byte)
}

/// Like [`matches()`], ignoring the case of ASCII letters. As in Redis, an escaped member of a class (`[\a]`) keeps its
/// case, and the ends of a range are ordered before they are converted to lower case.
pub(crate) fn matches_nocase(pattern: &[u8], text: &[u8]) -> bool {
    match_pattern(pattern, text, |byte| byte.to_ascii_lowercase())
}

/// The patterns of an option that separates them with spaces, such as `lock-names`.
pub(crate) fn split_patterns(text: &[u8]) -> Vec<Vec<u8>> {
    text.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).map(Vec::from).collect()
}

/// How many bytes at the start of a matching text the pattern spells out, before its first wildcard.
pub(crate) fn literal_start_len(pattern: &[u8]) -> usize {
    let (mut rest, mut len) = (pattern, 0);
    while let [b'\\', _, after @ ..] | [_, after @ ..] = rest
        && !b"*?[".contains(&rest[0])
    {
        (rest, len) = (after, len + 1);
    }
    len
}

/// The maximum number of bytes compared again: enough for every text and pattern of up to a hundred bytes, and for 64
/// bytes of the pattern at each byte of a longer text.
fn repeated_max(text: &[u8]) -> usize {
    text.len().saturating_mul(64).saturating_add(10_000)
}

fn match_pattern(pattern: &[u8], text: &[u8], fold: impl Fn(u8) -> u8) -> bool {
    if text.is_empty() {
        return pattern.is_empty();
    }
    let (mut at, mut read) = (0, 0);
    // Where to continue after the last star, and the text that it has not consumed. Earlier stars need no backtracking:
    // the last star can reach every match that they could.
    let mut star: Option<(usize, usize)> = None;
    let mut stars = 0;
    let mut repeated = 0;
    let repeated_max = repeated_max(text);
    while let Some(&byte) = text.get(read) {
        if pattern.get(at) == Some(&b'*') {
            at += 1;
            if at == pattern.len() {
                return true;
            }
            stars += 1;
            if stars > PATTERN_PARTS_MAX {
                return false;
            }
            star = Some((at, read));
            continue;
        }
        let (matched, next) = take_one(pattern, at, byte, &fold);
        if matched {
            (at, read) = (next, read + 1);
            continue;
        }
        let Some((resume, consumed)) = &mut star else { return false };
        repeated += next - *resume;
        if repeated > repeated_max {
            return false;
        }
        *consumed += 1;
        (at, read) = (*resume, *consumed);
    }
    pattern.len() - at <= PATTERN_PARTS_MAX && pattern[at..].iter().all(|&byte| byte == b'*')
}

/// Whether the pattern element at `at`, which is not a star, matches `byte`; and the position of the next element.
#[inline]
fn take_one(pattern: &[u8], at: usize, byte: u8, fold: &impl Fn(u8) -> u8) -> (bool, usize) {
    match pattern.get(at) {
        None => (false, at),
        Some(b'?') => (true, at + 1),
        Some(b'[') => class(pattern, at + 1, byte, fold),
        Some(b'\\') if at + 1 < pattern.len() => (fold(pattern[at + 1]) == fold(byte), at + 2),
        Some(literal) => (fold(*literal) == fold(byte), at + 1),
    }
}

/// Whether `byte` is in the class whose content starts at `at`; and the position after the class.
fn class(pattern: &[u8], mut at: usize, byte: u8, fold: &impl Fn(u8) -> u8) -> (bool, usize) {
    let negated = pattern.get(at) == Some(&b'^');
    at += usize::from(negated);
    let end = pattern.len().min(at + PATTERN_PARTS_MAX);
    let mut member = false;
    loop {
        match &pattern[at..] {
            _ if at > end => return (false, pattern.len()),
            [] => return (member != negated, at),
            [b'\\', escaped, ..] => {
                member |= *escaped == byte;
                at += 2;
            }
            [b']', ..] => return (member != negated, at + 1),
            [first, b'-', last, ..] => {
                let (first, last) = (*first as i8, *last as i8);
                let signed = |byte: i8| fold(byte as u8) as i8;
                let (low, high) = (signed(first.min(last)), signed(first.max(last)));
                member |= (low..=high).contains(&signed(byte as i8));
                at += 3;
            }
            [literal, ..] => {
                member |= fold(*literal) == fold(byte);
                at += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Decodes a word of the recorded tables: `%` alone is the empty text, `%xx` a byte.
    fn unescape(word: &str) -> Vec<u8> {
        let mut parts = word.split('%');
        let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
        for part in parts.filter(|part| !part.is_empty()) {
            bytes.push(u8::from_str_radix(&part[..2], 16).expect("two hexadecimal digits"));
            bytes.extend_from_slice(&part.as_bytes()[2..]);
        }
        bytes
    }

    #[test]
    fn patterns_match_what_redis_matches() {
        for line in include_str!("glob/matches.txt").lines() {
            let [pattern, text, expected] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("bad line: {line}") };
            assert_eq!(matches(&unescape(pattern), &unescape(text)), expected == "1", "{line}");
        }
    }

    #[test]
    fn patterns_match_what_redis_matches_in_either_case() {
        for line in include_str!("glob/matches_nocase.txt").lines() {
            let [pattern, text, expected] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("bad line: {line}") };
            assert_eq!(matches_nocase(&unescape(pattern), &unescape(text)), expected == "1", "{line}");
        }
    }

    #[test]
    fn many_stars_take_no_exponential_time() {
        let pattern = b"a*".repeat(PATTERN_PARTS_MAX);
        let text = b"a".repeat(20_000);
        assert!(matches(&pattern, &text));
        assert!(!matches(&[&pattern[..], b"b"].concat(), &text));
    }

    #[test]
    fn a_long_pattern_takes_no_quadratic_time() {
        let text = b"a".repeat(1 << 20);
        for part in [&b"a"[..], b"?", b"[a-c]", b"*"] {
            assert!(!matches(&[b"*", &part.repeat(text.len())[..], b"b"].concat(), &text));
        }
        // Searches in linear time are never aborted.
        assert!(matches(b"*aaaaaaaab*", &[&text[..], b"b"].concat()));
        let (class, stars) = ([b"[", &b"b".repeat(text.len())[..]].concat(), b"*".repeat(text.len()));
        for _ in 0..10_000 {
            assert!(!matches(&class, b"bb") && !matches(&stars, b"bb"));
        }
    }

    #[test]
    fn a_thousand_stars_are_enough() {
        let text = b"a".repeat(5_000);
        assert!(matches(&b"*a".repeat(1000), &text) && !matches(&b"*a".repeat(1001), &text));
        // Nothing follows the last star.
        assert!(matches(&b"a*".repeat(1001), &text) && !matches(&[&b"a*".repeat(1001)[..], b"a"].concat(), &text));
    }

    proptest! {
        #[test]
        fn any_pattern_is_matched_without_panic(pattern: Vec<u8>, text: Vec<u8>) {
            matches(&pattern, &text);
            matches_nocase(&pattern, &text);
        }

        #[test]
        fn an_escaped_text_matches_itself_alone(text in prop::collection::vec(any::<u8>(), 1..20), other: Vec<u8>) {
            let pattern: Vec<u8> = text.iter().flat_map(|&byte| [b'\\', byte]).collect();
            prop_assert!(matches(&pattern, &text));
            prop_assert_eq!(matches(&pattern, &other), other == text);
        }
    }
}
