//! Finds ids in base64, such as the hash in `{carts}:q3Zk/VbNw+xTfLpRjHc0uA:lock`.
//!
//! Such an id may lack digits and contain separators, so it cannot be recognized word by word. A path such as
//! `shop/OrderService/save` has the same alphabet, so an id must also have a usual length and look random.
//!
//! All digits count alike here, because keys that differ only in digits share an entry of the cache of names.

use std::ops::Range;

/// The lengths of 16, 20, 24, 32, 48 and 64 bytes in base64 without padding: UUIDs, digests and tokens.
const LENGTHS: [usize; 6] = [22, 27, 32, 43, 64, 86];
/// Few class names and paths reach this [`randomness`], and few ids stay below it.
const RANDOMNESS_MIN: i32 = 4;

/// The most random part of `key` that is an id in base64 or base64url. It begins and ends at separators.
pub(super) fn find_id(key: &[u8]) -> Option<Range<usize>> {
    if key.len() < LENGTHS[0] || !has_both_cases(key) {
        return None;
    }

    let is_separator = |at: usize| key.get(at).is_none_or(|byte| !byte.is_ascii_alphanumeric());
    let starts = (0..=key.len() - LENGTHS[0]).filter(|at| *at == 0 || is_separator(at - 1));
    let parts = starts.flat_map(|start| LENGTHS.map(|length| start..start + length));
    let candidates = parts.filter(|part| part.end <= key.len() && is_separator(part.end) && may_be_id(key, part));

    let scored = candidates.map(|part| (randomness(&key[part.clone()]), part));
    scored.filter(|(score, _)| *score >= RANDOMNESS_MIN).max_by_key(|(score, _)| *score).map(|(_, part)| part)
}

fn has_both_cases(text: &[u8]) -> bool {
    text.iter().any(u8::is_ascii_uppercase) && text.iter().any(u8::is_ascii_lowercase)
}

fn may_be_id(key: &[u8], part: &Range<usize>) -> bool {
    let text = &key[part.clone()];
    let has_alphabet =
        |symbols: &[u8; 2]| text.iter().all(|byte| byte.is_ascii_alphanumeric() || symbols.contains(byte));

    // A prefix such as `order_` or `orders/` belongs to the name, even if it brings a shorter id to a usual length.
    let is_path = part.start == 0 || key[part.start - 1] == b'/';
    let mut words = text.split(|byte| matches!(byte, b'-' | b'_') || is_path && *byte == b'/');

    (has_alphabet(b"+/") || has_alphabet(b"-_")) && has_both_cases(text) && !words.any(is_word)
}

fn is_word(text: &[u8]) -> bool {
    const LETTERS_MIN: usize = 4;
    const RANDOMNESS_MAX: i32 = -2;
    text.len() >= LETTERS_MIN
        && text.iter().all(u8::is_ascii_alphabetic)
        && (randomness(text) <= RANDOMNESS_MAX || text.iter().all(u8::is_ascii_uppercase))
}

/// Adds points for what is more frequent in random text than in names, and subtracts points for the opposite.
fn randomness(text: &[u8]) -> i32 {
    let of_bytes = text.iter().map(|byte| match byte.to_ascii_lowercase() {
        b'+' => 6,
        b'j' | b'q' | b'x' | b'z' => 3,
        b'b' | b'f' | b'h' | b'k' | b'v' | b'w' | b'y' => 1,
        b'a' | b'e' | b'i' | b'o' => -1,
        _ => 0,
    });
    let of_pairs = text.windows(2).map(|pair| match pair {
        [b'0'..=b'9', b'a'..=b'z' | b'A'..=b'Z'] => 3,
        [b'a'..=b'z', b'A'..=b'Z'] => 2,
        [b'a'..=b'z', b'a'..=b'z'] => -1,
        _ => 0,
    });
    // The shortest ids need further evidence. The last character of 16 bytes encodes only two bits.
    let of_end = if text.len() == LENGTHS[0] && matches!(text, [.., b'A' | b'Q' | b'g' | b'w']) { 6 } else { 0 };

    of_bytes.chain(of_pairs).sum::<i32>() + of_end
}

#[cfg(test)]
mod tests {
    use crate::lock::recognition::naming::name_of;
    use base64ct::{Base64, Base64Unpadded, Base64UrlUnpadded, Encoding};
    use sha2::{Digest, Sha256};

    /// How many of 3,000 keys with a hash in place of the `*` get another name.
    fn count_strays(name: &str, encode: fn(&[u8]) -> String) -> usize {
        let keys = (0..3000).map(|nth| name.replace('*', &encode(&Sha256::digest(nth.to_string()))));
        keys.filter(|key| *name_of(key.as_bytes()) != *name.as_bytes()).count()
    }

    #[test]
    fn keys_with_base64_share_a_name() {
        // About one such hash in 15,000 reads like a name.
        assert!(count_strays("{carts}:*:lock", |hash| Base64Unpadded::encode_string(&hash[..16])) <= 1);
        assert_eq!(*name_of(format!("file:{}", Base64::encode_string(&Sha256::digest("a"))).as_bytes()), *b"file:*=");

        // Where the id shares its separators with the name, a part of it can be a word by chance.
        let strays = [
            count_strays("file:*", Base64Unpadded::encode_string),
            count_strays("locks/*/owner", |hash| Base64Unpadded::encode_string(&hash[..20])),
            count_strays("lock_*", |hash| Base64UrlUnpadded::encode_string(&hash[..16])),
            count_strays("job:*", Base64UrlUnpadded::encode_string),
        ];
        assert!(strays.iter().all(|count| *count < 60), "{strays:?}");
    }

    #[test]
    fn words_of_the_same_length_stay() {
        for (key, name) in [
            ("lock:shop/OrderService/save", "lock:shop/OrderService/save"),
            ("lock:OrderPaymentProcessing", "lock:OrderPaymentProcessing"),
            ("lock:syncInventoryWithWarehouses", "lock:syncInventoryWithWarehouses"),
            ("lock:Jobs/Export/1234567890", "lock:Jobs/Export/*"),
            ("order_01ARZ3NDEKTSV4RRFFQ69G5FAV", "order_*"),
            ("orders/x7Qz9kVb2JwX4pLm8RtY", "orders/*"),
            ("ORDER_9f3b7c1d5e2f8b4c", "ORDER_*"),
        ] {
            assert_eq!(*name_of(key.as_bytes()), *name.as_bytes(), "{key}");
        }
    }
}
