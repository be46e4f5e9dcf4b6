//! The name of a key: the key with `*` in place of its ids. Each name is a pattern that matches its keys.
//!
//! A key consists of *segments*, as in `shop:orders/42`, and a segment of *words*, as in `order_42_lock`.

mod base64;
pub(in crate::lock) mod shape_cache;

use crate::base::limits::STATS_NAME_BYTES_MAX;
use crate::base::secrets::JAVA_STRING_MARK;
use smallvec::SmallVec;
use std::borrow::Cow;

pub(crate) type Name = SmallVec<u8, STATS_NAME_BYTES_MAX>;

/// The name of the keys that have no other.
pub(in crate::lock) const ANY: &[u8] = b"*";
const UUID_BYTES: usize = 36;
pub(crate) const JAVA_REMARK: &[u8] = b" (Java-serialized)";

pub(super) fn ends_segment(byte: u8) -> bool {
    matches!(byte, b':' | b'/' | b'|' | b'#' | b'=' | b',' | b' ' | b'{' | b'}')
}

fn ends_word(byte: u8) -> bool {
    matches!(byte, b'-' | b'_' | b'.')
}

/// Each segment with the separator after it, which is empty at the end of the key.
fn segments(key: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let parts = key.split_inclusive(|byte| ends_segment(*byte));
    parts.map(|part| part.split_at(part.len() - usize::from(part.last().is_some_and(|byte| ends_segment(*byte)))))
}

/// The characters of patterns count as ids, so that a name needs no escapes.
fn is_id(word: &[u8]) -> bool {
    const HEX_DIGITS_MIN: usize = 8;
    word.iter().any(|byte| matches!(byte, b'0'..=b'9' | b'*' | b'?' | b'[' | b'\\' | ..b' '))
        || word.len() >= HEX_DIGITS_MIN && word.iter().all(u8::is_ascii_hexdigit)
}

/// Whether a word is a name with one inner digit, such as `lock4j`, `n8n` or `b2b`.
fn is_numeronym(word: &[u8]) -> bool {
    const BYTES_MAX: usize = 12;
    let is_letters = |part: &[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_alphabetic);
    let digit = word.iter().position(u8::is_ascii_digit).filter(|_| word.len() <= BYTES_MAX);
    digit.is_some_and(|at| is_letters(&word[..at]) && is_letters(&word[at + 1..]))
        && (word.len() == 3 || !word.iter().all(u8::is_ascii_hexdigit))
}

/// Splits a key at an id that is not only digits: a UUID, a digest, or the end of a very long key. Returns what comes
/// before it, and what comes after it if there is such an id.
#[inline]
fn split_at_long_id(key: &[u8]) -> (&[u8], Option<&[u8]>) {
    let is_uuid = |id: &[u8; UUID_BYTES]| [id[8], id[13], id[18], id[23]] == [b'-'; 4] && id[14].is_ascii_digit();
    match key.split_last_chunk() {
        None => (key, None),
        Some(_) if key.len() >= STATS_NAME_BYTES_MAX => {
            let end = key[..STATS_NAME_BYTES_MAX - 1].iter().rposition(|byte| ends_segment(*byte));
            (&key[..end.map_or(0, |at| at + 1)], Some(&[]))
        }
        Some((head, id)) if is_uuid(id) => (head, Some(&[])),
        Some((head, _)) => {
            let start = (0..head.len()).find(|at| key[*at..].first_chunk().is_some_and(is_uuid));
            start.map_or_else(|| split_at_digest(key), |at| (&key[..at], Some(&key[at + UUID_BYTES..])))
        }
    }
}

/// [`split_at_long_id`] for a key whose last segment may be an MD5 or a longer digest.
#[inline(never)]
fn split_at_digest(key: &[u8]) -> (&[u8], Option<&[u8]>) {
    const DIGITS_MIN: usize = 32;
    match key.iter().rposition(|byte| !byte.is_ascii_hexdigit()) {
        Some(at) if key.len() - at > DIGITS_MIN && ends_segment(key[at]) => (&key[..=at], Some(&[])),
        _ => (key, None),
    }
}

/// The text of a string that Java has serialized; `None` for other bytes.
pub(crate) fn java_text(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(JAVA_STRING_MARK)?.get(size_of::<u16>()..)
}

/// A key or an owner for people to read: a Java string has a remark instead of its binary header.
pub(crate) fn readable(key: &[u8]) -> Cow<'_, [u8]> {
    java_text(key).map_or(key.into(), |text| [text, JAVA_REMARK].concat().into())
}

/// The string that Java stores for a text, which may be [`readable`] already; `None` if it is too long for that form.
pub(crate) fn java_serialized(text: &[u8]) -> Option<Vec<u8>> {
    let text = text.strip_suffix(JAVA_REMARK).unwrap_or(text);
    Some([JAVA_STRING_MARK, &u16::try_from(text.len()).ok()?.to_be_bytes(), text].concat())
}

/// What remains of a key that may contain a secret: the [label](label_of) of its name.
pub(crate) fn shorten_key(key: &[u8]) -> Name {
    label_of(&name_of(key))
}

/// The name of a key, without regard to patterns and to other keys.
pub(crate) fn name_of(key: &[u8]) -> Name {
    let (head, tail) = split_at_long_id(key);
    let text = java_text(head);
    let (mut key, mut name) = (Name::from(text.unwrap_or(head)), Name::new());
    if let Some(tail) = tail {
        key.push(b'0');
        key.extend_from_slice_copy(tail);
    }
    // A single digit stands for each long id, so that the separators inside it do not count.
    while let Some(id) = base64::find_id(&key) {
        key[id.start] = b'0';
        key.drain(id.start + 1..id.end);
    }

    for (segment, separator) in segments(&key) {
        if name.ends_with(b"://") {
            // The rest of a URL is one id.
            name.push(b'*');
            break;
        }
        add_segment(&mut name, segment);
        name.extend_from_slice_copy(separator);
    }
    if text.is_some() && !name.starts_with(ANY) {
        name.insert(0, b'*');
    }
    name
}

/// Whether a name has more than ids and separators. The names `*` and `*:*` stand for keys of any purpose.
pub(crate) fn has_own_word(name: &[u8]) -> bool {
    name.iter().any(|byte| byte.is_ascii_alphabetic() || !byte.is_ascii())
}

/// One `*` replaces all from the first id of a segment to the last, and a whole e-mail address.
fn add_segment(name: &mut Name, segment: &[u8]) {
    if segment.contains(&b'@') {
        return name.push(b'*');
    }
    let (mut at, mut ids) = (0, None);
    for word in segment.split(|byte| ends_word(*byte)) {
        // Later in a key, such a word is more often a short random id.
        if is_id(word) && !(name.len() + at == 0 && is_numeronym(word)) {
            let start = ids.map_or_else(|| at + prefix_len(word, name.len() + at == 0), |(start, _)| start);
            ids = Some((start, at + word.len()));
        }
        at += word.len() + 1;
    }
    let Some((start, end)) = ids else { return name.extend_from_slice_copy(segment) };
    name.extend_from_slice_copy(&segment[..start]);
    name.push(b'*');
    name.extend_from_slice_copy(&segment[end..]);
}

/// The letters to keep of a word such as `order42`. In the middle of a key, they could as well be those of `alice87`.
fn prefix_len(word: &[u8], begins_key: bool) -> usize {
    let (letters, rest) = word.split_at(word.iter().take_while(|byte| byte.is_ascii_alphabetic()).count());
    let is_prefix = rest.iter().all(u8::is_ascii_digit)
        && !letters.iter().all(u8::is_ascii_hexdigit)
        && (begins_key || letters.windows(4).any(|part| part.eq_ignore_ascii_case(b"lock")));
    if is_prefix { letters.len() } else { 0 }
}

/// A hash that ignores the values of digits and of a UUID. Keys with equal hashes have one name, unless that
/// name [keeps a digit](keeps_digit).
#[inline(always)]
pub(in crate::lock) fn shape_hash(key: &[u8]) -> u64 {
    // Most keys are too short for a long id, and save the call.
    let (head, tail) = if key.len() < UUID_BYTES { (key, None) } else { split_at_long_id(key) };
    let hash = hash_without_digits(0, head);
    tail.map_or(hash, |tail| if tail.is_empty() { mix(hash) } else { hash_without_digits(hash, tail) })
}

/// Whether keys of the same shape can have other names, as `b2b:*` and `b3b:*`.
pub(in crate::lock) fn keeps_digit(name: &[u8]) -> bool {
    name.iter().any(u8::is_ascii_digit)
}

/// Each grant and each release needs this, so it reads eight bytes at a time.
#[inline(always)]
fn hash_without_digits(seed: u64, text: &[u8]) -> u64 {
    const BYTES: u64 = u64::MAX / 0xff;
    let add = |hash: u64, bytes: u64| {
        // Digits become 0 to 9. The sum then sets the highest bit of all other bytes.
        let bytes = bytes ^ (BYTES * 0x30);
        let others = (((bytes & (BYTES * 0x7f)) + BYTES * 0x76) | bytes) & (BYTES * 0x80);
        mix(hash ^ (bytes & ((others >> 7) * 0xff)))
    };
    let hash = mix(seed ^ text.len() as u64);
    let Some(last) = text.last_chunk() else {
        return add(hash, text.iter().fold(0, |bytes, byte| bytes << 8 | u64::from(*byte)));
    };
    let (chunks, _) = text[..text.len() - 1].as_chunks();
    add(chunks.iter().fold(hash, |hash, chunk| add(hash, u64::from_le_bytes(*chunk))), u64::from_le_bytes(*last))
}

#[inline]
pub(in crate::lock) fn mix(number: u64) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    let product = u128::from(!number) * u128::from(ODD);
    product as u64 ^ (product >> 64) as u64
}

/// The *families* of a name, narrowest first: `user:alice:*`, `user:*:*` and `*:*:*` for `user:alice:cart`. Each keeps
/// the number of segments, so that a family of random words does not cover names of another form.
pub(crate) fn families(name: &[u8]) -> impl Iterator<Item = Name> {
    const STARS_MAX: usize = 4;
    let is_boundary = |byte: u8| ends_segment(byte) || ends_word(byte);
    let starts = (0..name.len()).rev().filter(move |at| *at == 0 || is_boundary(name[at - 1]));
    starts.filter(|at| !ends_segment(name[*at]) && name[*at] != b'*').map(|at| {
        let mut family = Name::from(&name[..at]);
        for (nth, (segment, separator)) in segments(&name[at..]).enumerate() {
            if nth + 1 == STARS_MAX {
                family.push(b'*');
                break;
            }
            family.extend((!segment.is_empty()).then_some(b'*'));
            family.extend_from_slice_copy(separator);
        }
        family
    })
}

/// The beginning of a name that a programmer has chosen, and that so contains no data: its first segment, and the one
/// after `lock:` or `shop:lock:`. The last segment never counts, unless an id follows in it, as in `order-*`.
pub(crate) fn label_of(name: &[u8]) -> Name {
    // A separator follows each id, so this star stands for the header of a Java string.
    if let Some(text) = name.strip_prefix(ANY).filter(|text| text.first().is_some_and(u8::is_ascii_alphabetic)) {
        let label = label_of(text);
        return if *label == *ANY { label } else { [ANY, &label].concat().into() };
    }

    let is_lock = |segment: &[u8]| segment.eq_ignore_ascii_case(b"lock") || segment.eq_ignore_ascii_case(b"locks");
    let (mut at, mut filled) = (0, SmallVec::<_, 8>::new());
    for (segment, separator) in segments(name) {
        filled.extend((!segment.is_empty()).then_some((at, segment)));
        at += segment.len() + separator.len();
    }
    let kept = filled.iter().take(2).position(|(_, segment)| is_lock(segment)).map_or(1, |nth| nth + 2);
    let last = filled.iter().rposition(|(_, segment)| !is_lock(segment)).unwrap_or(0);
    let end = filled.get(kept.min(last)).map_or(0, |(start, _)| *start);
    let own_end = filled.get(kept).map_or(name.len(), |(start, _)| *start);
    let mut label = Name::from(&name[..memchr::memchr(b'*', &name[..own_end]).unwrap_or(end)]);
    label.push(b'*');
    label
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const UUID: &str = "abcdefab-e29b-41d4-a716-abcdefabcdef";

    fn text(name: Name) -> String {
        String::from_utf8(name.to_vec()).expect("text")
    }

    #[test]
    fn ids_become_stars_and_labels_keep_no_data() {
        let cases = [
            ("orders:42", "orders:*", "orders:*"),
            ("orders:UUID", "orders:*", "orders:*"),
            ("orders:UUID:lock", "orders:*:lock", "orders:*"),
            ("UUID", "*", "*"),
            ("lock:order-UUID", "lock:order-*", "lock:order-*"),
            ("order_42_lock", "order_*_lock", "order_*"),
            ("orderLock42", "orderLock*", "orderLock*"),
            ("{orders}:42", "{orders}:*", "{orders}:*"),
            ("login:alice.smith@example.com", "login:*", "login:*"),
            ("host/10.0.0.1/deploy", "host/*/deploy", "host/*"),
            ("user:alice87", "user:*", "user:*"),
            ("user:alice", "user:alice", "user:*"),
            ("cart:alice:7", "cart:alice:*", "cart:*"),
            ("lock:alice", "lock:alice", "lock:*"),
            ("alice:lock", "alice:lock", "*"),
            ("locks:stock:7", "locks:stock:*", "locks:stock:*"),
            ("shop:lock:stock:berlin:7", "shop:lock:stock:berlin:*", "shop:lock:stock:*"),
            ("nightly-backup", "nightly-backup", "*"),
            ("订单:42", "订单:*", "订单:*"),
            ("a:b[c]?", "a:*", "a:*"),
            ("lock4j:pay#7", "lock4j:pay#*", "lock4j:*"),
            ("b2b:cart:x7y", "b2b:cart:*", "b2b:*"),
            ("lock:create:https://example.org/users/alice", "lock:create:https://*", "lock:create:*"),
            ("", "", "*"),
        ];
        for (key, name, label) in cases {
            let found = name_of(key.replace("UUID", UUID).as_bytes());
            assert_eq!((text(label_of(&found)), text(found)), (label.to_owned(), name.to_owned()), "{key}");
        }
        assert_eq!(text(name_of(b"\xac\xed\x00\x05t\x00\x0corderLock:17")), "*orderLock:*");
        assert_eq!(text(shorten_key(b"\xac\xed\x00\x05t\x00\x0acart:alice")), "*cart:*");
        assert_eq!(text(name_of(format!("files:{}:x", "y".repeat(5000)).as_bytes())), "files:*");
    }

    #[test]
    fn families_keep_the_form_of_a_name() {
        let of = |name: &str| families(name.as_bytes()).map(text).collect::<Vec<_>>();
        assert_eq!(of("user:alice:cart"), ["user:alice:*", "user:*:*", "*:*:*"]);
        assert_eq!(of("lock_alice:*"), ["lock_*:*", "*:*"]);
        assert_eq!(of("{a}:b"), ["{a}:*", "{*}:*"]);
    }

    proptest! {
        #[test]
        fn name_label_and_families_match_the_key(key in "[a-c0-2:/@{}_.*\\[\\\\-]{1,140}") {
            let name = name_of(key.as_bytes());
            prop_assert!(name.len() <= STATS_NAME_BYTES_MAX);
            for pattern in families(&name).chain([label_of(&name), name.clone()]) {
                prop_assert!(crate::base::glob::matches(&pattern, key.as_bytes()), "{}", text(pattern));
            }
        }

        #[test]
        fn only_digits_do_not_change_the_hash(key in "[ -~]{1,30}", at in 0..30_usize, byte: u8) {
            let (key, mut other) = (key.as_bytes(), key.as_bytes().to_vec());
            let old = std::mem::replace(&mut other[at % key.len()], byte);
            let is_same = old == byte || old.is_ascii_digit() && byte.is_ascii_digit();
            prop_assert_eq!(shape_hash(key) == shape_hash(&other), is_same);
            prop_assert!(!is_same || keeps_digit(&name_of(key)) || name_of(key) == name_of(&other));
        }
    }
}
