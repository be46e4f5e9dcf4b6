//! The effects that rebuild a stream from a snapshot. The commands of clients cannot do that: a pending entry may no
//! longer be in the stream, and one XADD for each entry would repeat the key and the field names.
//!
//! `XLOAD` creates the stream. Each of the others has the key and any number of records, so a large stream fills
//! several entries of the journal.

use super::{group, ids, spec};
use crate::data_types::rdb::stream::{node_bytes, read_node, write_node};
use crate::data_types::value::Stream;
use crate::data_types::value::stream::{ConsumerGroup, Counters, Delivery, StreamId};
use crate::database::command::snapshot::push_elements;
use crate::database::command::{Command, CommandError, CommandResult, DataCommand, DataContext, Flags, args};
use crate::storage::journal::Effects;

/// Calls `push` with the effects that create the stream.
pub(in crate::database::command) fn push_stream(key: &[u8], stream: &Stream, mut push: impl FnMut(&[&[u8]])) {
    let id = |id: StreamId| id.text().to_vec();
    let int = |int: i64| int.to_string().into_bytes();
    let Counters { last_id, added, max_deleted } = stream.entries().counters;
    push(&[b"XLOAD", key, &id(last_id), &int(added), &id(max_deleted)]);
    let nodes = stream.entries().blocks().map(write_node).map(|(base, listpack)| [id(base), listpack]);
    push_elements(b"XLOADNODES", key, nodes, &mut push);
    let groups = stream.groups();
    let groups = groups.map(|(name, it)| [name.to_vec(), id(it.last_delivered), int(it.entries_read.unwrap_or(-1))]);
    push_elements(b"XLOADGROUPS", key, groups, &mut push);
    let consumers = stream.groups().flat_map(|(name, group)| {
        group.consumers().map(move |consumer| [name.to_vec(), consumer.name.to_vec(), int(consumer.seen_unix_ms)])
    });
    push_elements(b"XLOADCONSUMERS", key, consumers, &mut push);
    let pending = stream.groups().flat_map(|(name, group)| {
        group.pending().iter().map(move |(entry, pending)| {
            let Delivery { unix_ms, count } = pending.delivery;
            [name.to_vec(), pending.consumer.to_vec(), id(entry), int(unix_ms), int(count)]
        })
    });
    push_elements(b"XLOADPENDING", key, pending, push);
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

pub(super) const XLOAD: DataCommand = Command::new(spec("xload", 5, Flags::WRITE), |cx, _| {
    let (last_id, added, max_deleted) = (ids::id(cx.args[2])?, args::int(cx.args[3])?, ids::id(cx.args[4])?);
    cx.keys.write_or_create::<Stream>(cx.args[1])?.entries_mut().counters = Counters { last_id, added, max_deleted };
    cx.keys.changed_by(cx.args[1], None, 1);
    Ok(())
});

pub(super) const XLOADNODES: DataCommand = Command::new(spec("xloadnodes", -4, Flags::WRITE), |cx, _| {
    load_records(cx, |stream, [base, listpack]| {
        read_node(ids::id(base)?, listpack, stream.entries_mut()).map_err(|it| CommandError::Owned(format!("ERR {it}")))
    })
});

pub(super) const XLOADGROUPS: DataCommand = Command::new(spec("xloadgroups", -5, Flags::WRITE), |cx, _| {
    load_records(cx, |stream, [name, last_delivered, entries_read]| {
        let group = ConsumerGroup::new(ids::id(last_delivered)?, group::entries_read(entries_read)?);
        if stream.add_group(name, group) { Ok(()) } else { Err(CommandError::Text("ERR duplicate consumer group")) }
    })
});

pub(super) const XLOADCONSUMERS: DataCommand = Command::new(spec("xloadconsumers", -5, Flags::WRITE), |cx, _| {
    load_records(cx, |stream, [group, consumer, seen_unix_ms]| {
        stream.group_mut(group).ok_or(UNKNOWN_NAME)?.0.see_consumer(consumer, args::int(seen_unix_ms)?);
        Ok(())
    })
});

pub(super) const XLOADPENDING: DataCommand = Command::new(spec("xloadpending", -7, Flags::WRITE), |cx, _| {
    load_records(cx, |stream, [group, consumer, id, unix_ms, count]| {
        let (group, _) =
            stream.group_mut(group).filter(|(it, _)| it.consumer(consumer).is_some()).ok_or(UNKNOWN_NAME)?;
        group.assign(ids::id(id)?, consumer, Delivery { unix_ms: args::int(unix_ms)?, count: args::int(count)? });
        Ok(())
    })
});

const UNKNOWN_NAME: CommandError = CommandError::Text("ERR no such group or consumer");

/// Calls `load` with each `N` words after the key.
fn load_records<const N: usize>(
    cx: &mut DataContext<'_>,
    load: impl Fn(&mut Stream, [&[u8]; N]) -> CommandResult,
) -> CommandResult {
    let stream = cx.keys.write_as::<Stream>(cx.args[1])?.ok_or(CommandError::NoSuchKey)?;
    for record in cx.args[2..].chunks(N) {
        load(stream, record.try_into().map_err(|_| CommandError::Syntax)?)?;
    }
    cx.keys.changed_by(cx.args[1], None, 1);
    Ok(())
}
