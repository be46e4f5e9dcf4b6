//! A key as the log, the metrics and the alerts show it, and the way from there back to its lock.

use super::naming::{ANY, JAVA_REMARK, java_text, label_of, name_of, readable, shorten_key};
use crate::base::secrets::{HASH_MARK, harmless_start, hash_after, hash_of, hash_secrets_of_label};
use crate::lock::{LockNames, Verdict};

/// The start of `key` that is no secret, and a hash in place of the rest. The more is known of a lock, the more of its
/// key appears. Operators also add sessions and tokens to `lock-names`, so that they are not evicted. Of such a key,
/// only what the pattern itself says is known to be harmless.
pub(crate) fn logged_key(key: &[u8], verdict: Verdict, names: &LockNames) -> Vec<u8> {
    let shown_len = names.literal_start_len(key).unwrap_or_else(|| match verdict {
        Verdict::Declared => harmless_start(key).len(),
        _ => harmless_start(key).len().min(len_in_label(key)),
    });
    hash_after(key, shown_len)
}

/// How many of the first bytes of `key` the label of its name has.
fn len_in_label(key: &[u8]) -> usize {
    let (label, text) = (shorten_key(key), java_text(key).unwrap_or(key));
    let label = label.strip_prefix(ANY).unwrap_or(&label);
    let header_len = key.len() - text.len();
    header_len + text.iter().zip(label).take_while(|(own, other)| own == other).count()
}

/// A key of which the log has hidden a part, as in `orders:<sha256:1a2b3c4d>`.
pub(crate) struct HashedKey {
    /// Without the header or the remark of a Java string.
    text: Vec<u8>,
    hash_at: usize,
}

impl HashedKey {
    /// `None` unless `shown` ends with a hash.
    pub(crate) fn parse(shown: &[u8]) -> Option<Self> {
        let shown = readable(shown);
        let text = shown.strip_suffix(JAVA_REMARK).unwrap_or(&shown);
        let hash_at = memchr::memmem::rfind(text, HASH_MARK.as_bytes()).filter(|_| text.ends_with(b">"))?;
        Some(Self { text: text.to_vec(), hash_at })
    }

    /// Whether this is `key`, however much of it the log has shown.
    pub(crate) fn stands_for(&self, key: &[u8]) -> bool {
        let (start, hash) = self.text.split_at(self.hash_at);
        java_text(key).unwrap_or(key).starts_with(start) && hash_of(key).as_bytes() == hash
    }

    /// Whether this is the label under which the metrics count `key` together with others.
    pub(crate) fn is_label_of(&self, key: &[u8]) -> bool {
        let name = name_of(key);
        [&label_of(&name), &name].into_iter().any(|label| hash_secrets_of_label(label) == self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_logged_key_has_as_much_as_is_known_to_be_no_secret_and_leads_back() {
        let names = LockNames::new(br"*lock* listed:* listed:eu:?* *:cart listed:job a\*[0-9]");
        for (key, declared, by_use) in [
            (&b"orders:eu:42"[..], "orders:eu:#", "orders:#"),
            (b"lock:cart:alice@example.com", "lock:cart:#", "lock:cart:#"),
            (b"nightly-backup", "nightly-backup", "#"),
            (b"LISTED:alice@example.com", "LISTED:#", "LISTED:#"),
            (b"listed:123456", "listed:#", "listed:#"),
            (b"listed:eu:7", "listed:eu:#", "listed:eu:#"),
            (b"listed:job", "listed:job", "listed:job"),
            (b"alice:cart", "#", "#"),
            (b"a*7", "a*#", "a*#"),
            (b"\xac\xed\0\x05t\0\x0dpay:123456789", "pay:# (Java-serialized)", "pay:# (Java-serialized)"),
        ] {
            for (verdict, expected) in [(Verdict::Declared, declared), (Verdict::Proven, by_use)] {
                let shown = readable(&logged_key(key, verdict, &names)).into_owned();
                assert_eq!(String::from_utf8_lossy(&shown), expected.replace('#', &hash_of(key)));

                let leads_to = |key: &[u8]| HashedKey::parse(&shown).map_or(shown == key, |it| it.stands_for(key));
                assert!(leads_to(key) && !leads_to(&[key, b"0"].concat()), "{expected}");
            }
        }
    }

    #[test]
    fn label_with_a_hash_leads_to_all_keys_of_its_name() {
        let label = hash_secrets_of_label(&shorten_key(b"lock:EU:1"));
        let hashed = HashedKey::parse(&label).expect("a hash");
        assert!(hashed.is_label_of(b"lock:EU:2") && !hashed.stands_for(b"lock:EU:2"));
        assert!(!hashed.is_label_of(b"lock:US:1"));
    }
}
