//! Recognizes the locks of all client libraries: which keys are locks, and who holds them.
//!
//! - Redisson stores a hash. It maps each owner, `<UUID>:<thread>`, to the number of times that the owner holds the
//!   lock. A read-write lock also has the field `mode`, and the owner of a write lock ends in `:write`.
//! - LOCK stores a hash with one owner and the mode `lock`.
//! - Most other libraries store a string with the name of the owner. It differs from other data only in the name of the
//!   key, so the setting `lock-names` lists patterns for such names.
//!
//! Only a key with a deadline can be a lock. The caller checks that: this module knows neither deadlines nor clients.

pub(crate) mod channels;

use crate::glob;
use crate::value::{Hash, IntBuffer, StringValue, Value};
use memchr::memmem;

const MODE: &[u8] = b"mode";
/// Redisson stores the result of a release under a key with this prefix.
pub const UNLOCK_LATCH_PREFIX: &[u8] = b"redisson_unlock_latch:";
/// The prefix for [`redisson_name`] of the key in which Redisson counts the fencing tokens of a lock.
pub(crate) const TOKEN_COUNTER_PREFIX: &str = "redisson_lock_token";

/// The engine keeps events of locks until a command ends, and a script can cause thousands. It drops those of longer
/// names: LOCKS does not show the failed attempts to take such a lock, and the server may not notify Redisson's clients
/// when it becomes free. LOCKS LIST omits longer keys, and [`holders`] shortens longer owners.
pub const NAME_BYTES_MAX: usize = 4096;
/// More owners of one lock are not counted. Any client can store a hash with a million fields that looks like a lock.
const OWNERS_MAX: usize = 1000;
/// Keys up to this length are searched byte by byte, which costs less than the preparations of [`memmem::find`].
const SHORT_KEY_BYTES: usize = 64;
/// The length of the UUID in the name of each client of Redisson.
const UUID_BYTES: usize = 36;
/// A longer string is data, not the name of an owner: the pattern `*lock*` also matches the key `blockchain`.
const MAX_OWNER_BYTES: usize = 256;

/// The setting `lock-names`: patterns for the keys of strings that are locks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LockNames(Vec<NamePattern>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum NamePattern {
    /// `*text*`, such as the default. The server checks each new string with a TTL, so this common case is fast.
    Contains(Vec<u8>),
    Glob(Vec<u8>),
}

impl NamePattern {
    fn new(pattern: &[u8]) -> Self {
        let inner = pattern.strip_prefix(b"*").and_then(|rest| rest.strip_suffix(b"*"));
        let is_plain = |text: &&[u8]| !text.is_empty() && !text.iter().any(|byte| b"*?[\\".contains(byte));
        match inner.filter(is_plain) {
            Some(text) => Self::Contains(text.to_vec()),
            None => Self::Glob(pattern.to_vec()),
        }
    }

    fn matches(&self, key: &[u8]) -> bool {
        match self {
            Self::Contains(text) => contains(key, text),
            Self::Glob(pattern) => glob::matches(pattern, key),
        }
    }
}

/// Whether `key` contains `text`.
fn contains(key: &[u8], text: &[u8]) -> bool {
    if key.len() > SHORT_KEY_BYTES {
        return memmem::find(key, text).is_some();
    }
    let Some(&first) = text.first() else { return true };
    key.windows(text.len()).any(|part| part[0] == first && part == text)
}

impl LockNames {
    /// Parses patterns with spaces between them.
    pub fn new(patterns: &[u8]) -> Self {
        let words = patterns.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        Self(words.map(NamePattern::new).collect())
    }

    /// Whether the string `value` under `key` is a lock. Strings with which Redisson manages its locks are not.
    fn is_string_lock(&self, key: &[u8], value: &StringValue) -> bool {
        self.0.iter().any(|pattern| pattern.matches(key))
            && value.len() <= MAX_OWNER_BYTES
            && !key.starts_with(UNLOCK_LATCH_PREFIX)
            && (key.len() < UUID_BYTES || !contains(key, b":rwlock_timeout:"))
    }
}

/// The part of an owner that reports show.
pub fn shorten_owner(owner: &[u8]) -> Vec<u8> {
    owner[..owner.len().min(NAME_BYTES_MAX)].to_vec()
}

/// The name that Redisson gives to a channel or key that belongs to the lock `key`. Both have the same cluster slot.
pub fn redisson_name(prefix: &str, key: &[u8]) -> Vec<u8> {
    redisson_name_parts(prefix, key).concat()
}

/// [`redisson_name`] without an allocation.
pub(crate) fn redisson_name_parts<'a>(prefix: &'a str, key: &'a [u8]) -> [&'a [u8]; 5] {
    let (open, close): (&[u8], &[u8]) = if key.contains(&b'{') { (b"", b"") } else { (b"{", b"}") };
    [prefix.as_bytes(), b":", open, key, close]
}

/// The keys for which [`redisson_name`] may have returned `channel`. The channel of a fair lock also ends with the
/// owner, which is `:UUID:THREAD`.
pub fn keys_of_channel(channel: &[u8]) -> impl Iterator<Item = &[u8]> {
    let name = memchr::memchr(b':', channel).map_or(channel, |colon| &channel[colon + 1..]);
    let names = memchr::memrchr_iter(b':', name).take(2).map(|colon| &name[..colon]).chain([name]);
    names.flat_map(|name| [Some(name), name.strip_prefix(b"{").and_then(|rest| rest.strip_suffix(b"}"))]).flatten()
}

/// The format of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockKind {
    /// Taken by LOCK.
    Lock,
    /// Redisson's plain, fair or fenced lock.
    Redisson,
    /// Redisson's read lock, which several owners can share.
    Read,
    /// Redisson's write lock.
    Write,
    /// A string.
    String,
}

impl LockKind {
    /// The name in the replies of LOCKS.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lock => "lock",
            Self::Redisson => "redisson",
            Self::Read => "redisson-read",
            Self::Write => "redisson-write",
            Self::String => "string",
        }
    }
}

/// The owners that hold a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holders {
    /// The format of the lock.
    pub kind: LockKind,
    /// The owner. If several owners share a read lock, the first one.
    pub owner: Vec<u8>,
    /// The number of owners.
    pub owner_count: usize,
    /// The number of times that the owners hold the lock, added up: an owner can take Redisson's locks several times.
    pub hold_count: i64,
}

/// Whether `value` under `key`, which must have a deadline, is a lock. O(1).
pub fn is_lock(key: &[u8], value: &Value, names: &LockNames) -> bool {
    match value {
        Value::String(value) => names.is_string_lock(key, value),
        Value::Hash(hash) => kind_of(hash).is_some(),
        _ => false,
    }
}

/// The owners that hold the lock `key`; `None` if `value` is not a lock. Counts at most 1,000 owners.
pub fn holders(key: &[u8], value: &Value, names: &LockNames) -> Option<Holders> {
    match value {
        Value::String(owner) if names.is_string_lock(key, owner) => {
            Some(Holders { kind: LockKind::String, owner: owner.to_vec(), owner_count: 1, hold_count: 1 })
        }
        Value::Hash(hash) => {
            let kind = kind_of(hash)?;
            let owners = || hash.iter().filter(|(field, _)| *field != MODE).take(OWNERS_MAX);
            let (owner, _) = owners().next()?;
            let hold_count = owners().filter_map(|(_, holds)| holds.as_int()).fold(0, i64::saturating_add);
            let owner = shorten_owner(owner);
            Some(Holders { kind, owner, owner_count: owners().count(), hold_count })
        }
        _ => None,
    }
}

/// The format of a lock that is stored as a hash; `None` if the hash is not a lock.
fn kind_of(hash: &Hash) -> Option<LockKind> {
    let (first, _) = hash.nth(0)?;
    if is_redisson_owner(first) && hash.nth(1).is_none() {
        return Some(LockKind::Redisson);
    }
    let mode = hash.get(MODE)?;
    let owner = if first == MODE { hash.nth(1)?.0 } else { first };
    match mode.bytes(&mut IntBuffer::new()) {
        b"lock" => Some(LockKind::Lock),
        b"read" if is_redisson_owner(owner) => Some(LockKind::Read),
        b"write" if is_redisson_owner(owner) => Some(LockKind::Write),
        _ => None,
    }
}

/// Whether the name of a field begins with `<UUID>:<thread>`.
fn is_redisson_owner(field: &[u8]) -> bool {
    field.len() > 37
        && field[36] == b':'
        && field[37].is_ascii_digit()
        && [8, 13, 18, 23].iter().all(|&dash| field[dash] == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::{EncodingLimits, StringValue};

    const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";

    fn hash(pairs: &[(&str, &str)]) -> Value {
        let mut hash = Hash::new();
        for (field, value) in pairs {
            hash.insert(field.as_bytes(), value.as_bytes(), &EncodingLimits::default());
        }
        Value::Hash(hash)
    }

    fn kind(key: &str, value: &Value) -> Option<&'static str> {
        let names = LockNames::new(b"*lock*  mutex:* *\\**");
        let found = holders(key.as_bytes(), value, &names);
        assert_eq!(found.is_some(), is_lock(key.as_bytes(), value, &names));
        found.map(|found| found.kind.name())
    }

    #[test]
    fn owner_and_mode_decide_whether_a_hash_is_a_lock() {
        let write = format!("{OWNER}:write");
        assert_eq!(kind("k", &hash(&[(OWNER, "2")])), Some("redisson"));
        assert_eq!(kind("k", &hash(&[("mode", "read"), (OWNER, "1")])), Some("redisson-read"));
        assert_eq!(kind("k", &hash(&[("mode", "write"), (&write, "1")])), Some("redisson-write"));
        assert_eq!(kind("k", &hash(&[("worker 7", "1"), ("mode", "lock")])), Some("lock"));
        for data in [&[("visits", "3")][..], &[("mode", "read"), ("visits", "3")], &[("mode", "read")], &[]] {
            assert_eq!(kind("lock", &hash(data)), None, "{data:?}");
        }
    }

    #[test]
    fn owners_of_a_huge_lock_are_not_all_counted() {
        let mut lock = Hash::new();
        lock.insert(MODE, b"lock", &EncodingLimits::default());
        for owner in 0..2 * OWNERS_MAX {
            lock.insert(owner.to_string().as_bytes(), b"1", &EncodingLimits::default());
        }
        let found = holders(b"k", &Value::Hash(lock), &LockNames::default()).expect("a lock");
        assert_eq!((found.owner_count, found.hold_count), (OWNERS_MAX, OWNERS_MAX as i64));
    }

    #[test]
    fn name_decides_whether_a_string_is_a_lock() {
        let value = Value::String(StringValue::new(b"token"));
        assert_eq!(kind("my-lock-1", &value), Some("string"));
        assert_eq!(kind("mutex:1", &value), Some("string"));
        assert_eq!(kind("a*b", &value), Some("string"));
        assert_eq!(kind("blockchain", &Value::String(StringValue::new(&[b'x'; MAX_OWNER_BYTES + 1]))), None);
        for name in [
            "session:1",
            "redisson_unlock_latch:{a}:0",
            "{lock}:5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:1:rwlock_timeout:1",
        ] {
            assert_eq!(kind(name, &value), None, "{name}");
        }
    }

    #[test]
    fn holds_of_all_readers_are_added() {
        let other = OWNER.replace("47", "48");
        let value = hash(&[("mode", "read"), (OWNER, "2"), (&other, "1")]);
        let found = holders(b"k", &value, &LockNames::default()).expect("a read lock");
        assert_eq!((found.owner, found.owner_count, found.hold_count), (OWNER.as_bytes().to_vec(), 2, 3));
    }
}
