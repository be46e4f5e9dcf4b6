//! How Redisson names owners, channels and the keys beside a lock.

use smallvec::SmallVec;

/// Redisson stores the result of a release under a key with this prefix.
pub(crate) const UNLOCK_LATCH_PREFIX: &[u8] = b"redisson_unlock_latch:";
/// The prefix for [`redisson_name`] of the key in which Redisson counts the fencing tokens of a lock.
const TOKEN_COUNTER_PREFIX: &str = "redisson_lock_token";
/// The prefix for [`redisson_name`] of the list of the owners that wait for a fair lock.
pub(super) const FAIR_QUEUE_PREFIX: &str = "redisson_lock_queue";
/// Redisson adds this to the owner of a write lock.
pub(crate) const WRITER_SUFFIX: &[u8] = b":write";
/// The end of the key in which a semaphore has the leases of its permits.
pub(in crate::lock) const PERMITS_SUFFIX: &[u8] = b":timeout";
/// The length of the UUID in the name of each client of Redisson.
pub(in crate::lock) const UUID_BYTES: usize = 36;

/// The name that Redisson gives to a channel or key that belongs to the lock `key`. Both have the same cluster slot.
pub(crate) fn redisson_name(prefix: &str, key: &[u8]) -> Vec<u8> {
    let (open, close): (&[u8], &[u8]) = if key.contains(&b'{') { (b"", b"") } else { (b"{", b"}") };
    [prefix.as_bytes(), b":", open, key, close].concat()
}

/// The keys for which [`redisson_name`] may have returned `channel`. The channel of a fair lock also ends with the
/// owner, which is `:UUID:THREAD`.
pub(crate) fn keys_of_channel(channel: &[u8]) -> impl Iterator<Item = &[u8]> {
    let name = memchr::memchr(b':', channel).map_or(channel, |colon| &channel[colon + 1..]);
    let names = memchr::memrchr_iter(b':', name).take(2).map(|colon| &name[..colon]).chain([name]);
    names.flat_map(|name| [Some(name), name.strip_prefix(b"{").and_then(|rest| rest.strip_suffix(b"}"))]).flatten()
}

/// Whether the name of a field begins with `<UUID>:<thread>`. The id of a thread may be negative, and node-redisson has
/// a second UUID in its place.
pub(crate) fn is_redisson_owner(field: &[u8]) -> bool {
    let has_dashes = |uuid: &[u8]| uuid.len() >= UUID_BYTES && [8, 13, 18, 23].iter().all(|&dash| uuid[dash] == b'-');
    match field.get(UUID_BYTES..) {
        Some([b':', b'0'..=b'9', ..] | [b':', b'-', b'0'..=b'9', ..]) => has_dashes(field),
        Some([b':', second @ ..]) => has_dashes(field) && has_dashes(second),
        _ => false,
    }
}

/// Of the [`redisson_keys`], the one that `exists`, or else the first.
pub(in crate::lock) fn key_of_name(name: &[u8], exists: impl Fn(&[u8]) -> bool) -> Option<&[u8]> {
    redisson_keys(name).find(|key| exists(key)).or_else(|| redisson_keys(name).next())
}

/// The keys that the name in a channel of Redisson can stand for. Redisson puts braces around a key, unless the key
/// contains one.
pub(in crate::lock) fn redisson_keys(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    let inner = name.strip_prefix(b"{").and_then(|rest| rest.strip_suffix(b"}"));
    inner.filter(|key| !key.contains(&b'{')).into_iter().chain(name.contains(&b'{').then_some(name))
}

/// A name without the owner at its end, as in the channel of a fair lock or in a hold key; `None` for other names. In a
/// transaction, an owner has its id as a third part.
pub(in crate::lock) fn without_owner(name: &[u8]) -> Option<&[u8]> {
    split_owner(name).map(|(name, _)| name)
}

/// The result of [`without_owner`], and that owner.
pub(in crate::lock) fn split_owner(name: &[u8]) -> Option<(&[u8], &[u8])> {
    let is_owner = |end: &[u8]| is_redisson_owner(end) && !end.contains(&b'}');
    let colon = memchr::memrchr_iter(b':', name).skip(1).take(2).find(|colon| is_owner(&name[colon + 1..]))?;
    Some((&name[..colon], &name[colon + 1..]))
}

/// The key in which `RFencedLock` counts the fencing tokens of the lock `key`.
pub(crate) fn token_counter(key: &[u8]) -> SmallVec<u8, 128> {
    // Each grant of LOCK needs this name. Parts of a constant length are copied without a call.
    let braces = usize::from(!key.contains(&b'{'));
    let colon = TOKEN_COUNTER_PREFIX.len();
    let len = colon + 1 + key.len() + 2 * braces;
    let mut counter = SmallVec::inline_with_length([b'}'; 128], len.min(128));
    if len > counter.len() {
        counter.resize(len, b'}');
    }

    let bytes = &mut counter[..];
    bytes[..colon].copy_from_slice(TOKEN_COUNTER_PREFIX.as_bytes());
    bytes[colon..colon + 2].copy_from_slice(b":{");
    bytes[colon + 1 + braces..len - braces].copy_from_slice(key);
    counter
}

/// Whether [`token_counter`] returns such keys.
pub(crate) fn is_token_counter(key: &[u8]) -> bool {
    key.strip_prefix(TOKEN_COUNTER_PREFIX.as_bytes()).is_some_and(|rest| rest.starts_with(b":"))
}

/// The key of the list of the owners that wait for the fair lock `key`.
pub(in crate::lock) fn fair_queue(key: &[u8]) -> Vec<u8> {
    redisson_name(FAIR_QUEUE_PREFIX, key)
}

/// The name that the channels of a fair lock have, if `key` is named like its queue.
pub(in crate::lock) fn name_of_fair_queue(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(FAIR_QUEUE_PREFIX.as_bytes())?.strip_prefix(b":")
}

/// The key of the sorted set that says when each of these owners loses its place, in the Unix time of its client.
pub(in crate::lock) fn fair_timeouts(key: &[u8]) -> Vec<u8> {
    redisson_name("redisson_lock_timeout", key)
}

/// The key of the sorted set in which, since Redisson 4.9, each of these owners keeps saying that it still waits.
pub(in crate::lock) fn fair_heartbeats(key: &[u8]) -> Vec<u8> {
    redisson_name("redisson_lock_alive", key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_counter_is_named_like_other_keys_of_a_lock() {
        for key in (0..200).flat_map(|len| [vec![b'k'; len], vec![b'{'; len]]) {
            assert_eq!(token_counter(&key)[..], redisson_name(TOKEN_COUNTER_PREFIX, &key));
        }
    }
}
