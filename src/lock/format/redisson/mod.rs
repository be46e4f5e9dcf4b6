//! The locks of Redisson. Each is a hash that maps its owners, `<UUID>:<thread>`, to the number of times that they hold
//! it. Its read lock is in [`readers`], because LOCK .. SHARED has that format too.

pub(in crate::lock) mod group;
mod names;
mod request;

pub(crate) use names::*;
pub(in crate::lock) use request::Kind;
pub(crate) use request::Request;

use super::native::{HASH_OF_OWNERS, owners};
use super::readers::{self, SHARED_MODE};
use super::{Change, Format, Hold, Lock, Renewal};
use crate::base::mistake::{Mistake, is_made};
use crate::data_types::value::{Hash, Value};

const COMMON: Format =
    Format { renewal: Renewal::InBackground, is_extendable: true, needs_deadline: false, ..HASH_OF_OWNERS };

/// `RLock`, and the fair, spin and fenced locks. The queue of a fair lock and the counter of a fenced one outlast a
/// release.
pub(super) static PLAIN: Format = Format {
    kind: Some("redisson"),
    token: counted_token,
    key_beside: |key, _| Some(token_counter(key).to_vec()),
    ..COMMON
};

/// The thread that holds a write lock may also read. It then has a second field, without [`WRITER_SUFFIX`].
pub(super) static WRITE: Format = Format {
    kind: Some("redisson-write"),
    living: Some(|lock, holds| holds.into_iter().filter_map(|hold| lease_of_writer(lock, hold)).collect()),
    owner_suffix: Some(WRITER_SUFFIX),
    release: release_of_writer,
    ..COMMON
};

/// How many releases the one thread owes that holds a [`PLAIN`] or [`WRITE`] lock; `None` for other formats.
pub(in crate::lock) fn hold_count(hash: &Hash) -> Option<i64> {
    let format = Format::of_hash(hash)?;
    let has_one_thread = std::ptr::eq(format, &PLAIN) || std::ptr::eq(format, &WRITE) && hash.len() <= 3;
    let counted = if is_made(Mistake::CountOnlyWriter) { 1 } else { 2 };
    has_one_thread.then(|| owners(hash).take(counted).map(|(_, count)| count).fold(0, i64::saturating_add))
}

/// `RFencedLock` increments its counter with each grant, so the counter has the token of the holder.
fn counted_token(lock: Lock<'_>, _: &[u8]) -> Option<i64> {
    let Value::String(count) = lock.beside(&token_counter(lock.item.key))?.value else { return None };
    count.as_int()
}

/// A reader cannot become a writer, so the writer has created the key.
fn lease_of_writer<'a>(lock: Lock<'a>, hold: Hold<'a>) -> Option<Hold<'a>> {
    if hold.owner.ends_with(WRITER_SUFFIX) {
        return Some(hold);
    }
    readers::lease_of_reader(lock, hold)
}

fn release_of_writer(lock: Lock<'_>, owner: &[u8]) -> Vec<Change> {
    let remove_owner = Change::RemoveFields(vec![owner.to_vec()]);
    let is_alone = lock.item.value.len() == 2;
    match owner.ends_with(WRITER_SUFFIX) {
        _ if is_alone => vec![Change::DeleteLock],
        // The thread still reads, and other readers can join it.
        true => vec![remove_owner, Change::SetField(SHARED_MODE), Change::Wake],
        false => readers::delete_hold_keys(lock, owner).chain([remove_owner]).collect(),
    }
}
