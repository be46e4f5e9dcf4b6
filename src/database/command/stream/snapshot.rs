//! The effects that rebuild a stream from a snapshot. The commands of clients cannot do that: a pending entry may no
//! longer be in the stream, and one XADD for each entry would repeat the key and the field names.
//!
//! The first part creates the stream. Each of the others has any number of records, so a large stream fills several
//! entries of the journal.

use super::{group, ids};
use crate::data_types::rdb::stream::{node_bytes, read_node, write_node};
use crate::data_types::value::Stream;
use crate::data_types::value::stream::{ConsumerGroup, Counters, Delivery, StreamId};
use crate::database::command::snapshot::{effect_bytes, in_parts};
use crate::database::command::{CommandError, CommandResult, args};
use crate::database::effect::{Effect, StreamPart};
use crate::database::keyspace::DbHandle;
use crate::protocol::request::Argv;
use crate::storage::journal::Effects;

/// Calls `push` with the effects that create the stream.
pub(in crate::database::command) fn push_stream(key: &[u8], stream: &Stream, mut push: impl FnMut(&Effect<'_>)) {
    let mut push_part = |part, records: Argv<'_>| push(&Effect::Stream { key, part, records });
    let id = |id: StreamId| id.text().to_vec();
    let int = |int: i64| int.to_string().into_bytes();
    let Counters { last_id, added, max_deleted } = stream.entries().counters;
    push_part(StreamPart::Counters, &[&id(last_id), &int(added), &id(max_deleted)]);
    let nodes = stream.entries().blocks().map(write_node).map(|(base, listpack)| [id(base), listpack]);
    in_parts(effect_bytes(key), nodes, |records| push_part(StreamPart::Nodes, records));
    let groups = stream.groups();
    let groups = groups.map(|(name, it)| [name.to_vec(), id(it.last_delivered), int(it.entries_read.unwrap_or(-1))]);
    in_parts(effect_bytes(key), groups, |records| push_part(StreamPart::Groups, records));
    let consumers = stream.groups().flat_map(|(name, group)| {
        group.consumers().map(move |consumer| [name.to_vec(), consumer.name.to_vec(), int(consumer.seen_unix_ms)])
    });
    in_parts(effect_bytes(key), consumers, |records| push_part(StreamPart::Consumers, records));
    let pending = stream.groups().flat_map(|(name, group)| {
        group.pending().iter().map(move |(entry, pending)| {
            let Delivery { unix_ms, count } = pending.delivery;
            [name.to_vec(), pending.consumer.to_vec(), id(entry), int(unix_ms), int(count)]
        })
    });
    in_parts(effect_bytes(key), pending, |records| push_part(StreamPart::Pending, records));
}

/// The approximate size of these effects, without the key.
pub(in crate::database::command) fn snapshot_bytes(stream: &Stream) -> usize {
    /// The ids and numbers of a record.
    const NUMBER_BYTES: usize = 48;
    let record_bytes = |names: &[&[u8]]| Effects::bytes_of(names) + NUMBER_BYTES;
    let group_bytes = stream.groups().map(|(name, group)| {
        let consumers = group.consumers().map(|it| record_bytes(&[name, &it.name]) * (1 + it.pending.len()));
        record_bytes(&[name]) + consumers.sum::<usize>()
    });
    NUMBER_BYTES + stream.entries().blocks().map(node_bytes).sum::<usize>() + group_bytes.sum::<usize>()
}

/// Applies [`Effect::Stream`].
pub(crate) fn load(keys: &mut DbHandle<'_>, key: &[u8], part: StreamPart, records: Argv<'_>) -> CommandResult {
    const UNKNOWN_NAME: CommandError = CommandError::Text("ERR no such group or consumer");
    let stream = match part {
        StreamPart::Counters => keys.write_or_create::<Stream>(key)?,
        _ => keys.write_as::<Stream>(key)?.ok_or(CommandError::NoSuchKey)?,
    };

    match part {
        StreamPart::Counters => for_each_record(records, |[last_id, added, max_deleted]| {
            let (last_id, added, max_deleted) = (ids::id(last_id)?, args::int(added)?, ids::id(max_deleted)?);
            stream.entries_mut().counters = Counters { last_id, added, max_deleted };
            Ok(())
        }),
        StreamPart::Nodes => for_each_record(records, |[base, listpack]| {
            let read = read_node(ids::id(base)?, listpack, stream.entries_mut());
            read.map_err(|why| CommandError::Owned(format!("ERR {why}")))
        }),
        StreamPart::Groups => for_each_record(records, |[name, last_delivered, entries_read]| {
            let group = ConsumerGroup::new(ids::id(last_delivered)?, group::entries_read(entries_read)?);
            if stream.add_group(name, group) { Ok(()) } else { Err(CommandError::Text("ERR duplicate consumer group")) }
        }),
        StreamPart::Consumers => for_each_record(records, |[group, consumer, seen_unix_ms]| {
            stream.group_mut(group).ok_or(UNKNOWN_NAME)?.0.see_consumer(consumer, args::int(seen_unix_ms)?);
            Ok(())
        }),
        StreamPart::Pending => for_each_record(records, |[group, consumer, id, unix_ms, count]| {
            let (group, _) =
                stream.group_mut(group).filter(|(it, _)| it.consumer(consumer).is_some()).ok_or(UNKNOWN_NAME)?;
            group.assign(ids::id(id)?, consumer, Delivery { unix_ms: args::int(unix_ms)?, count: args::int(count)? });
            Ok(())
        }),
    }?;
    keys.changed_by(key, None, 1);
    Ok(())
}

/// Calls `load` with each `N` words. There must be at least one such record.
fn for_each_record<const N: usize>(words: Argv<'_>, load: impl FnMut([&[u8]; N]) -> CommandResult) -> CommandResult {
    let (records @ [_, ..], []) = words.as_chunks() else { return Err(CommandError::Syntax) };
    records.iter().copied().try_for_each(load)
}
