//! Finds `lock` in a key, for the default pattern of `lock-names`. There are three tests, each stricter than the last,
//! and [`names_lock`] decides what survives an outage:
//!
//! | | `order:lock` | `redlock` | `clock` |
//! |---|---|---|---|
//! | [`has_default_name`] | yes | yes | yes |
//! | [`mentions_lock`] | yes | yes | no |
//! | [`has_word_lock`] | yes | no | no |

use super::naming::{ends_segment, name_of};

/// These make another word of `lock`: `block`, `clock` and `unlock`.
const OTHER_PREFIXES: &[&str] = &["b", "c", "un"];
/// Things that programs lock, and that happen to end in such a prefix. Only a vocabulary can tell `dblock` from
/// `adblock`, or `runlock` from `userunlock`, so each must also begin a word.
const LOCKED_THINGS: &[&str] = &["blob", "calc", "db", "doc", "exec", "proc", "pub", "rpc", "run", "sub", "svc", "web"];
/// Like [`LOCKED_THINGS`], but unambiguous even at the end of a longer word, as in `cronjoblock`.
const LOCKED_ENDINGS: &[&str] = &["job", "sync"];

/// Whether these four bytes are `lock`, in any case. The server checks most new strings, and this is much faster than
/// a glob.
#[inline(always)]
fn spells_lock(part: &[u8]) -> bool {
    const LOWER_CASE: u32 = 0x2020_2020;
    part.try_into().is_ok_and(|part| u32::from_ne_bytes(part) | LOWER_CASE == u32::from_ne_bytes(*b"lock"))
}

/// Whether `key` contains the letters `lock`, whatever they mean.
#[inline(always)]
pub(crate) fn has_default_name(key: &[u8]) -> bool {
    key.windows(4).any(spells_lock)
}

/// Whether `key` contains `lock` as in `redlock` and `lockfile`, but not as in `clock`, `block` and `unlock`.
#[inline]
pub(in crate::lock) fn mentions_lock(key: &[u8]) -> bool {
    // The usual key is decided by its first match.
    key.windows(4)
        .position(spells_lock)
        .is_some_and(|at| at == 0 || !key[at - 1].is_ascii_alphabetic() || has_compound(key))
}

#[inline(never)]
fn has_compound(key: &[u8]) -> bool {
    key.windows(4).enumerate().any(|(at, part)| spells_lock(part) && means_lock(key, at))
}

/// Whether the letters `lock` at this index mean a lock, given what precedes them.
fn means_lock(key: &[u8], at: usize) -> bool {
    let follows = |text: &&str| key[at.saturating_sub(text.len())..at].eq_ignore_ascii_case(text.as_bytes());
    !OTHER_PREFIXES.iter().any(follows)
        || key[at..].starts_with(b"Lock")
        || LOCKED_ENDINGS.iter().any(follows)
        || LOCKED_THINGS.iter().any(|thing| follows(thing) && is_word_boundary(key, at - thing.len()))
}

/// Whether a programmer has put `lock` into this key. About one random token in 30,000 contains it by chance.
pub(in crate::lock) fn mentions_lock_outside_ids(key: &[u8]) -> bool {
    let mut words = key.split(|byte| !byte.is_ascii_alphanumeric());
    words.any(|word| mentions_lock(word) && word.iter().all(u8::is_ascii_alphabetic)) || mentions_lock(&name_of(key))
}

/// Whether `lock` is a word of `key`, as in `a:lock`, `lock_1` and `OrderLock`, but not in `blocklist`.
pub(crate) fn has_word_lock(key: &[u8]) -> bool {
    let is_boundary = |at| is_word_boundary(key, at);
    let mut parts = key.windows(4).enumerate();
    parts.any(|(at, part)| part.eq_ignore_ascii_case(b"lock") && is_boundary(at) && is_boundary(at + part.len()))
}

/// Whether the name of `key` is that of a lock, whatever a user has contributed to it. Without its ids and e-mail
/// addresses, it has the word `lock` or `locks`. In its first segment, a word that ends so is enough, as in `joblock`.
pub(in crate::lock) fn names_lock(key: &[u8]) -> bool {
    let has_word = |text: &[u8], is_first: bool| {
        (0..text.len().saturating_sub(3)).filter(|at| spells_lock(&text[*at..*at + 4])).any(|at| {
            let end = at + 4 + usize::from(text.get(at + 4).is_some_and(|byte| byte.eq_ignore_ascii_case(&b's')));
            let ends_word = is_word_boundary(text, at + 4) || is_word_boundary(text, end);
            ends_word && (is_word_boundary(text, at) || (is_first && means_lock(text, at)))
        })
    };
    let is_in_name = || {
        let name = name_of(key);
        name.split(|byte| ends_segment(*byte))
            .filter(|it| !it.is_empty())
            .enumerate()
            .any(|(nth, it)| has_word(it, nth == 0))
    };

    // A name has one `*` for all words from the first id to the last, as for `user_1_lock_2`.
    let segments = key.split(|byte| ends_segment(*byte)).filter(|segment| !segment.contains(&b'@'));
    let mut words = segments.flat_map(|segment| segment.split(|byte| !byte.is_ascii_alphanumeric()));
    has_default_name(key) && (words.any(|word| word.eq_ignore_ascii_case(b"lock")) || is_in_name())
}

/// A quick test for the usual keys of [`names_lock`], such as `lock:1`, `order:lock` and `redlock:1`.
#[inline]
pub(in crate::lock) fn plainly_names_lock(key: &[u8]) -> bool {
    key.windows(4).position(spells_lock).is_some_and(|at| {
        let (before, after) = (&key[..at], key.get(at + 4));
        let is_compound = || before.iter().all(u8::is_ascii_alphabetic) && has_compound(&key[..at + 4]);
        !after.is_some_and(u8::is_ascii_alphabetic)
            && (!before.last().is_some_and(u8::is_ascii_alphabetic) || is_compound())
    })
}

/// Whether a word can begin or end at this index: beside any byte that is no letter, or as in `camelCase`.
fn is_word_boundary(key: &[u8], at: usize) -> bool {
    match (key[..at].last(), key.get(at)) {
        (Some(before), Some(after)) if before.is_ascii_alphabetic() && after.is_ascii_alphabetic() => {
            before.is_ascii_lowercase() && after.is_ascii_uppercase()
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_word_of_the_programmer_names_a_lock() {
        let locks = "lock:1 order:42:lock app:locks:7 job-lock:default:report redlock:1 joblock {shop}:orderLock42 \
                     lock4j:a user_1_lock_2 shedlock:a:b DBLOCK";
        let others = "otp:j.bullock@example.com otp:lockwood@example.com otp:j.lock@example.com reset:k2Lock7vRp \
                      locker:pin:17 lockout:ann block:1 clock unlock:7 userUnlock:1 otp:bullock otp:ann orders:7";
        for (keys, expected) in [(locks, true), (others, false)] {
            keys.split(' ').for_each(|key| assert_eq!(names_lock(key.as_bytes()), expected, "{key}"));
        }
    }
}
