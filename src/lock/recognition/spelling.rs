//! Finds `lock` in a key, for the default pattern of `lock-names`.
//!
//! | | `order:lock` | `redlock:1` | `lockout:ann` | `otp:bullock` | `clock` | enough for |
//! |---|---|---|---|---|---|---|
//! | [`mentions_lock`] | yes | yes | yes | yes | no | the list and eviction, where a mistake costs little |
//! | [`names_lock`] | yes | yes | no | no | no | the log, the metrics, and time after an outage |

use super::naming::{ends_segment, java_text};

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

/// Whether `key` contains `lock` as in `redlock` and `lockfile`, but not as in `clock`, `block` and `unlock`.
#[inline(always)]
pub(crate) fn mentions_lock(key: &[u8]) -> bool {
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

/// Whether the programmer has named `key` as a lock, whatever a user has contributed to it. Outside of ids and e-mail
/// addresses, it has the word `lock` or `locks`. In its first segment, a word that ends so is enough, as in `joblock`.
#[inline]
pub(crate) fn names_lock(key: &[u8]) -> bool {
    let key = java_text(key).unwrap_or(key);
    key.windows(4).enumerate().any(|(at, part)| spells_lock(part) && is_name(key, at))
}

/// [`names_lock`] for the letters `lock` at this index.
fn is_name(key: &[u8], at: usize) -> bool {
    let (before, after) = (&key[..at], &key[at + 4..]);
    let is_plural = after.first().is_some_and(|byte| byte.eq_ignore_ascii_case(&b's'));
    let ends_word = is_word_boundary(key, at + 4) || is_plural && is_word_boundary(key, at + 5);
    let is_in_first_segment = || !before.iter().skip_while(|byte| ends_segment(**byte)).any(|byte| ends_segment(*byte));
    let begins_word = || is_word_boundary(key, at) || means_lock(key, at) && is_in_first_segment();

    let is_in_segment = |byte: &&u8| !ends_segment(**byte);
    let mut segment = before.iter().rev().take_while(is_in_segment).chain(after.iter().take_while(is_in_segment));
    ends_word && begins_word() && !is_in_id(before, after) && !segment.any(|byte| *byte == b'@')
}

/// Whether the letters and digits on both sides of `lock` are a random id, of which about one in 30,000 has these four
/// letters by chance. A programmer's word has digits only at its end, as in `orderLock42`, or is like `lock4j`.
fn is_in_id(before: &[u8], after: &[u8]) -> bool {
    let follows_digit = before.iter().rfind(|byte| !byte.is_ascii_alphabetic()).is_some_and(u8::is_ascii_digit);
    let rest = after.iter().take_while(|byte| byte.is_ascii_alphanumeric()).skip_while(|byte| !byte.is_ascii_digit());
    follows_digit || rest.clone().any(u8::is_ascii_alphabetic) && rest.count() > 2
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
    fn keys_of_public_locks_and_of_data_keep_their_answers() {
        let rows = include_str!("spelling.txt").lines().filter(|line| !line.starts_with('#'));
        for (expected, key) in rows.filter_map(|line| line.split_once(' ')) {
            let answers = [mentions_lock, names_lock].map(|test| test(key.as_bytes()));
            assert_eq!(answers, [expected != "none", expected == "names"], "{key}");
        }
    }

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
