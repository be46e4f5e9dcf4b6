//! Shows only those parts of a key that are known to be harmless, in the log and in metric labels.
//!
//! A key can contain anything: a session cookie, an e-mail address, or a URL with a login. No list of such forms is
//! complete, and no test of spelling can tell an id from a secret: `482913` may be an order or a one-time password. So
//! a key is shown only as far as it has plain words. All the rest is hidden, because a later part of a secret can look
//! like a word.
//!
//! A hash of the whole key stands for the hidden part, so that an operator can still find the lock.
//!
//! A key consists of *segments*, as in `shop:orders/42`, and a segment of *words*, as in `order_42_lock`.

use crate::base::limits::LOGGED_KEY_START_BYTES_MAX;
use sha2::{Digest, Sha256};
use std::sync::atomic::{AtomicBool, Ordering};

/// Java serializes a string as this mark, its length and its text. Spring's `RedisTemplate` does so to keys by default.
pub(crate) const JAVA_STRING_MARK: &[u8] = b"\xac\xed\x00\x05t";
/// How the hash in a logged key begins.
pub(crate) const HASH_MARK: &str = "<sha256:";

/// The setting `hide-user-data-from-log`. One process has one log.
static HIDES_ALL: AtomicBool = AtomicBool::new(false);

/// Makes the log hide even plain words.
pub(crate) fn hide_all_user_data(hides: bool) {
    HIDES_ALL.store(hides, Ordering::Relaxed);
}

/// A key for the log: its harmless start, and a hash such as `<sha256:1a2b3c4d>` in place of the rest.
pub(crate) fn hash_secrets(key: &[u8]) -> Vec<u8> {
    hash_after(key, harmless_start(key).len())
}

/// Like [`hash_secrets`], for a caller who knows that the first `harmless_len` bytes are no secret.
pub(crate) fn hash_after(key: &[u8], harmless_len: usize) -> Vec<u8> {
    hash_from(key, if HIDES_ALL.load(Ordering::Relaxed) { 0 } else { harmless_len })
}

/// The start of `key` that the log may show.
pub(crate) fn shown_start(key: &[u8]) -> &[u8] {
    if HIDES_ALL.load(Ordering::Relaxed) { &[] } else { harmless_start(key) }
}

/// Like [`hash_secrets`], for a name that stands for many keys in the metrics. It always keeps its harmless start.
pub(crate) fn hash_secrets_of_label(name: &[u8]) -> Vec<u8> {
    hash_from(name, harmless_start(name).len())
}

/// Like [`hash_secrets`], but also keeps small numbers such as `7` and `v2`. It is for owners, which are often
/// numbered, and for keys in the output of a subcommand. It is never for a key in the log.
pub(crate) fn hash_secrets_except_numbers(text: &[u8]) -> Vec<u8> {
    /// Enough for a process id, but not for the number of a phone or a card.
    const DIGITS_MAX: usize = 8;
    let has_few_digits = text.iter().filter(|byte| byte.is_ascii_digit()).count() <= DIGITS_MAX;
    let is_number = |word: &str| word.strip_prefix(char::is_lowercase).unwrap_or(word).chars().all(char::is_numeric);
    hash_after(text, start_with_words(text, |word| is_plain(word) || has_few_digits && is_number(word)).len())
}

/// Like [`hash_secrets`], for the name of a process. That often has a generated host name, such as `web-7d9f8-x2x9z`.
pub(crate) fn hash_unless_host_name(name: &[u8]) -> Vec<u8> {
    let is_host_name = name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(byte));
    if is_host_name && !HIDES_ALL.load(Ordering::Relaxed) { name.to_vec() } else { hash_secrets(name) }
}

/// Keeps at most `len` bytes of `key`. A line or a label would cut a long text and alter a binary one, after which
/// nobody could look the key up, so the hash also stands for those parts.
fn hash_from(key: &[u8], len: usize) -> Vec<u8> {
    let header = java_header_len(key);
    let text = key[header..].utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let text = text.split(char::is_control).next().unwrap_or_default();
    let ends = text.char_indices().map(|(at, char)| at + char.len_utf8());
    let legible_len = header + ends.take_while(|end| *end <= LOGGED_KEY_START_BYTES_MAX).last().unwrap_or(0);

    let shown = &key[..len.min(legible_len)];
    if shown == key { key.to_vec() } else { [shown, hash_of(key).as_bytes()].concat() }
}

/// The hash of a whole key, as the log shows it. It has no salt and covers only the text of a Java string, so that a
/// series of a metric continues after a failover, and an operator can compute it for a known key with `sha256sum`.
pub(crate) fn hash_of(key: &[u8]) -> String {
    let digest = Sha256::digest(&key[java_header_len(key)..]);
    let start = digest[..4].iter().fold(0, |number, byte| number << 8 | u32::from(*byte));
    format!("{HASH_MARK}{start:08x}>")
}

/// The bytes before the text of a Java string; 0 for any other key.
fn java_header_len(key: &[u8]) -> usize {
    if key.starts_with(JAVA_STRING_MARK) { key.len().min(JAVA_STRING_MARK.len() + size_of::<u16>()) } else { 0 }
}

/// The longest start of `key` that has only [plain](is_plain) words.
pub(crate) fn harmless_start(key: &[u8]) -> &[u8] {
    start_with_words(key, is_plain)
}

/// The longest start of `key` in which each word `is_harmless`.
fn start_with_words(key: &[u8], is_harmless: impl Fn(&str) -> bool) -> &[u8] {
    let mut at = java_header_len(key);
    while at < key.len() {
        // What follows the scheme of a URL is neither chosen by a programmer nor free of logins.
        if key[..at].ends_with(b":") && key[at..].starts_with(b"//") {
            return &key[..at + 2];
        }

        let segment = key[at..].split(|byte| b":/|#=,{}".contains(byte)).next().unwrap_or_default();
        if let Some(doubt) = first_doubt(segment, &is_harmless) {
            return &key[..at + doubt];
        }
        at += segment.len() + 1;
    }
    key
}

/// Where the first part of `segment` begins that is not known to be harmless.
fn first_doubt(segment: &[u8], is_harmless: impl Fn(&str) -> bool) -> Option<usize> {
    const WORD_ENDS: [char; 5] = ['-', '_', '.', ' ', '*'];
    let is_known = |char: char| char.is_alphanumeric() || !char.is_ascii() || WORD_ENDS.contains(&char);

    // Any other symbol can make data of the words before it, as `@` does in `alice.smith@example.com`.
    let Some(text) = str::from_utf8(segment).ok().filter(|text| text.chars().all(is_known)) else { return Some(0) };

    let plain_len = text.split(WORD_ENDS).take_while(|word| is_harmless(word)).map(|word| word.len() + 1).sum();
    (plain_len <= text.len()).then_some(plain_len)
}

/// Whether a word is written like `orders`, `Orders` or `nightlyReport`: it has no digit, and a few small letters
/// follow each capital. Hardly any random token has this form.
fn is_plain(word: &str) -> bool {
    const SMALL_LETTERS_MAX: usize = 15;
    let mut runs = word.split(char::is_uppercase);
    !word.contains(char::is_numeric)
        && runs.clone().skip(1).all(|run| !run.is_empty())
        && runs.all(|run| run.bytes().filter(u8::is_ascii_lowercase).count() <= SMALL_LETTERS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;
    use rand::rngs::SmallRng;
    use rand::seq::IndexedRandom;

    fn shown(key: &str) -> &str {
        &key[..harmless_start(key.as_bytes()).len()]
    }

    #[test]
    fn key_ends_where_it_is_not_known_to_be_harmless() {
        for (start, rest) in [
            ("", "PHPREDIS_SESSION:b777fcab1e8a5c0369565a0aae_LOCK"),
            ("session:Xq,", "3k-9ZtR0b,LmW2-7cVy5HdP_LOCK"),
            ("lock:otp:", "482913"),
            ("lock:otp:", "٤٨٢٩١٣"),
            ("voucher:", "K7QX-9MPA-WXYZ-2345"),
            ("voucher:", "WXYZ-K7QX"),
            ("voucher:", "A-B-C"),
            ("lock_order_", "7"),
            ("{user:", "7}:cart"),
            ("lock:report-eu:", "2027-01-04"),
            ("订单:库存扣减分布式锁:", "42"),
            ("lock:session-", "55018400-e29b-41d4-a716-446655440000"),
            ("{carts}:", "q3Zk+VbNw/xTfLpRjHc0uA==:lock"),
            ("lock:", "qzjxkvbwmfhgtrplcndsqw:orders"),
            ("lock:", "b777fcab1e8a"),
            ("lock:fetch:https://", "bob:swordfish@api.example.com/v1"),
            ("lock:fetch:https://", "example.com/reset/swordfish"),
            ("lock:api/", "orders?password=swordfish"),
            ("lock:cart:", "alice.smith@example.com"),
            ("lock:cart:", "alice%40example.com"),
            ("lock:login:bob:", "hunter2"),
            ("lock:sms:", "+15551234567"),
            ("lock:card-", "4111 1111 1111 1111"),
            ("lock:tax:", "078-05-1120"),
            ("", "s3cr3tpw"),
        ] {
            assert_eq!(shown(&format!("{start}{rest}")), start, "{rest}");
        }
        assert_eq!(harmless_start(b"lock:a\xff"), b"lock:");
        assert_eq!(harmless_start(b"\xac\xed\x00\x05t\x00\x0corderLock:17"), b"\xac\xed\x00\x05t\x00\x0corderLock:");
    }

    #[test]
    fn plain_words_stay() {
        for key in [
            "",
            "job-lock:default:nightlyReport",
            "{users}:cart",
            "lock:order-*:*",
            "lock:syncInventoryWithWarehouses",
            "lock:com.example.shop.OrderPaymentProcessingService.run",
            "celery-task-lock-app.tasks.sync_xml_to_sftp",
            "订单:库存扣减分布式锁",
            "Заказы:перерасчётостатков",
        ] {
            assert_eq!(shown(key), key);
        }
        let java = b"\xac\xed\x00\x05t\x00\x0corderLock:eu";
        assert_eq!(harmless_start(java), java);
        assert_eq!(harmless_start(&java[..6]), &java[..6]);
    }

    #[test]
    fn hash_is_the_start_of_the_sha256_of_the_whole_text() {
        assert_eq!(hash_secrets(b"a:b777fcab1e8a5c0369565a0aae"), b"a:<sha256:034b7421>");
        assert_eq!(hash_of(b"\xac\xed\x00\x05t\x00\x1ca:b777fcab1e8a5c0369565a0aae"), "<sha256:034b7421>");
    }

    #[test]
    fn name_of_a_process_may_have_a_generated_host_name() {
        assert_eq!(hash_unless_host_name(b"web-7d9f8b6c5-x2x9z:1"), b"web-7d9f8b6c5-x2x9z:1");
        assert!(hash_unless_host_name(b"alice@example.com").starts_with(b"<sha256:"));
    }

    #[test]
    fn hardly_any_random_token_stays_whole() {
        const LOWER: &str = "abcdefghijklmnopqrstuvwxyz";
        let letters = format!("{LOWER}{}", LOWER.to_uppercase());
        let mut random = SmallRng::seed_from_u64(1);
        for (alphabet, len, missed_max) in [
            ("0123456789abcdef".to_owned(), 12, 0),
            (format!("0123456789{}", &LOWER[..22]), 26, 2),
            (format!("0123456789{letters},-"), 26, 0),
            (format!("0123456789{letters}-_"), 22, 2),
            (format!("0123456789{letters}"), 20, 2),
            (letters.clone(), 20, 75),
            (LOWER.to_owned(), 16, 0),
            ("ABCDEFGHJKLMNPQRSTUVWXYZ23456789".to_owned(), 4, 0),
        ] {
            let token = |random: &mut SmallRng| -> String {
                (0..len).map(|_| char::from(*alphabet.as_bytes().choose(random).expect("a letter"))).collect()
            };
            let keys = (0..5000).map(|_| format!("lock:{}_lock", token(&mut random)));
            let missed: Vec<_> = keys.filter(|key| shown(key) == key).collect();
            assert!(missed.len() <= missed_max, "{} of {alphabet}: {:?}", missed.len(), &missed[..missed.len().min(5)]);
        }
    }
}
