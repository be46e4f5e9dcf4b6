//! Streams and their consumer groups. `execution/engine/commands/blocking_stream.rs` declares XREAD and XREADGROUP,
//! which can wait.
//!
//! The journal gets what Redis 7.0 propagates: XADD with the id, trimming with the exact length, and one XCLAIM with
//! time and count for each delivery. No effect depends on how a stream is divided into blocks, which differs between
//! the nodes of a cluster. Times are Unix times, so they keep their value in every file.

mod add;
mod claim;
mod deliveries;
mod entries;
mod group;
mod ids;
mod info;
mod later_versions;
mod pending;
pub(crate) mod read;
mod snapshot;
#[cfg(test)]
mod tests;

pub(crate) use later_versions::{delete_entries, release_entries};
pub(crate) use snapshot::load;
pub(super) use snapshot::{push_stream, snapshot_bytes};

use super::{Access, CommandError, DataCommand, Flags, Group, KeySpec, Spec, clip_word};
use crate::base::event::EventClasses;
use crate::data_types::value::stream::{ConsumerGroup, Entries, Entry};
use crate::data_types::value::{IntBuffer, Stream};
use crate::database::keyspace::{DbHandle, Event};
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[DataCommand] = &[
    add::XADD,
    add::XTRIM,
    entries::XLEN,
    entries::XRANGE,
    entries::XREVRANGE,
    entries::XDEL,
    entries::XSETID,
    group::XGROUP,
    pending::XACK,
    pending::XPENDING,
    claim::XCLAIM,
    claim::XAUTOCLAIM,
    info::XINFO,
];

const READ: Access = Access::RO.union(Access::ACCESS);
const UPDATE: Access = Access::RW.union(Access::UPDATE);
const DELETE: Access = Access::RW.union(Access::DELETE);

/// The common part of all declarations.
pub(crate) const fn spec(name: &'static str, arity: i32, flags: Flags) -> Spec {
    Spec { since: "5.0.0", ..Spec::new(name, arity, Group::Stream, flags) }
}

const fn key(at: i32, access: Access) -> [KeySpec; 1] {
    [KeySpec::one(at, access)]
}

const fn event(name: &'static str) -> Event {
    Event::new(EventClasses::STREAM, name)
}

fn unix_ms(keys: &DbHandle<'_>) -> i64 {
    keys.now.0 + keys.state.wall_offset_ms()
}

/// Whether the command is an effect from the journal, or from a file or the replication stream of Redis.
fn is_applying(keys: &DbHandle<'_>) -> bool {
    keys.recorder.is_applying()
}

/// If false, a command need not build its effects.
fn is_logging(keys: &DbHandle<'_>) -> bool {
    keys.recorder.is_recording() && !is_applying(keys)
}

/// The group with this name, and the entries of its stream.
///
/// # Errors
/// `WRONGTYPE`, or [`no_key_or_group`].
fn write_group<'a>(
    keys: &'a mut DbHandle<'_>,
    key: &[u8],
    group: &[u8],
) -> Result<(&'a mut ConsumerGroup, &'a Entries), CommandError> {
    let stream = keys.write_as::<Stream>(key)?;
    stream.and_then(|stream| stream.group_mut(group)).ok_or_else(|| no_key_or_group(key, group, ""))
}

fn no_key_or_group(key: &[u8], group: &[u8], end: &str) -> CommandError {
    CommandError::quoting(&[b"NOGROUP No such key '", key, b"' or consumer group '", group, b"'", end.as_bytes()])
}

fn no_group(key: &[u8], group: &[u8]) -> CommandError {
    CommandError::quoting(&[b"NOGROUP No such consumer group '", group, b"' for key name '", key, b"'"])
}

/// The error of XGROUP and XINFO for wrong options.
fn subcommand_syntax(container: &str, subcommand: &[u8]) -> CommandError {
    let start = b"ERR unknown subcommand or wrong number of arguments for '";
    CommandError::quoting(&[start, clip_word(subcommand), b"'. Try ", container.as_bytes(), b" HELP."])
}

/// A count that is no limit unless it is positive.
fn all_unless_positive(count: i64) -> usize {
    usize::try_from(count).ok().filter(|count| *count > 0).unwrap_or(usize::MAX)
}

fn write_entry(entry: Entry<'_>, out: &mut dyn Sink) {
    out.array(2);
    out.bulk(&entry.id.text());
    out.array(entry.word_count());
    entry.words().for_each(|word| out.bulk(word.bytes(&mut IntBuffer::new())));
}

/// Writes an array with one element for each item.
fn write_all<T>(items: impl Iterator<Item = T> + Clone, out: &mut dyn Sink, write: impl Fn(T, &mut dyn Sink)) {
    out.array(items.clone().count());
    items.for_each(|item| write(item, out));
}
