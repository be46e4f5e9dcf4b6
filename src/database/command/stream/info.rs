//! XINFO: describes a stream, its groups and their consumers, with the fields of Redis 7.0.

use super::{READ, all_unless_positive, key, no_group, spec, subcommand_syntax, unix_ms, write_all, write_entry};
use crate::data_types::value::Stream;
use crate::data_types::value::stream::{Consumer, ConsumerGroup, Entries, StreamId};
use crate::database::command::args::{self, is};
use crate::database::command::{Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Spec, help};
use crate::protocol::reply::Sink;

pub(super) const XINFO: DataCommand = Command {
    spec: Spec {
        summary: "Commands that describe a stream and its consumer groups.",
        ..spec("xinfo", -2, Flags::empty())
    },
    run: |cx, _| Err(CommandError::unknown_subcommand(cx.args[1], b"xinfo")),
    subcommands: SUBCOMMANDS,
};

const SUBCOMMANDS: &[DataCommand] = &[STREAM, GROUPS, CONSUMERS, HELP];

const STREAM: DataCommand = Command::new(
    Spec {
        keys: &key(2, READ),
        summary: "Describes a stream. With FULL, also lists entries, groups, consumers and pending entries.",
        syntax: "key full=[FULL [COUNT count]]",
        history: &[("6.0.0", "Accepts `FULL`."), ("7.0.0", "Returns the counters for the lag of a group.")],
        ..spec("stream", -3, Flags::READONLY)
    },
    describe_stream,
);

fn read_stream<'a>(cx: &'a mut DataContext<'_>) -> Result<&'a Stream, CommandError> {
    cx.keys.read_as::<Stream>(cx.args[2])?.ok_or(CommandError::NoSuchKey)
}

fn describe_stream(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    /// The length of each list after FULL.
    const DEFAULT_COUNT: usize = 10;
    let argv = cx.args;
    let stream = read_stream(cx)?;
    let count = match argv[3..] {
        [] => None,
        [full] if is(full, "FULL") => Some(DEFAULT_COUNT),
        [full, word, count] if is(full, "FULL") && is(word, "COUNT") => {
            Some(args::int(count).map(|count| if count < 0 { DEFAULT_COUNT } else { all_unless_positive(count) })?)
        }
        _ => return Err(subcommand_syntax("XINFO", argv[1])),
    };
    let entries = stream.entries();
    out.map(if count.is_some() { 9 } else { 10 });
    write_counters(entries, out);
    if let Some(count) = count {
        write_all(entries.iter().take(count), field("entries", out), write_entry);
        field("groups", out).array(stream.groups().len());
        stream.groups().for_each(|(name, group)| write_full_group(name, group, entries, count, out));
        return Ok(());
    }
    field("groups", out).int(stream.groups().len() as i64);
    for (name, id) in [("first-entry", entries.first_id()), ("last-entry", entries.top_id())] {
        match entries.get(id) {
            Some(entry) => write_entry(entry, field(name, out)),
            None => field(name, out).nil(),
        }
    }
    Ok(())
}

/// Writes the key of a pair in a map. The caller writes the value.
fn field<'a>(name: &str, out: &'a mut dyn Sink) -> &'a mut dyn Sink {
    out.bulk(name.as_bytes());
    out
}

/// Seven pairs.
fn write_counters(entries: &Entries, out: &mut dyn Sink) {
    field("length", out).int(entries.len() as i64);
    // A tree of Redis has one key for each block, and at least one more node.
    field("radix-tree-keys", out).int(entries.block_count() as i64);
    field("radix-tree-nodes", out).int(entries.block_count() as i64 + 1);
    field("last-generated-id", out).bulk(&entries.counters.last_id.text());
    field("max-deleted-entry-id", out).bulk(&entries.counters.max_deleted.text());
    field("entries-added", out).int(entries.counters.added);
    field("recorded-first-entry-id", out).bulk(&entries.first_id().text());
}

/// Three pairs.
fn write_position(group: &ConsumerGroup, entries: &Entries, out: &mut dyn Sink) {
    field("last-delivered-id", out).bulk(&group.last_delivered.text());
    for (name, count) in [("entries-read", group.entries_read), ("lag", group.lag(entries))] {
        match count {
            Some(count) => field(name, out).int(count),
            None => field(name, out).nil(),
        }
    }
}

fn write_full_group(name: &[u8], group: &ConsumerGroup, entries: &Entries, count: usize, out: &mut dyn Sink) {
    out.map(7);
    field("name", out).bulk(name);
    write_position(group, entries, out);
    field("pel-count", out).int(group.pending().len() as i64);
    write_all(group.pending().iter().take(count), field("pending", out), |(id, pending), out| {
        out.array(4);
        out.bulk(&id.text());
        out.bulk(&pending.consumer);
        out.int(pending.delivery.unix_ms);
        out.int(pending.delivery.count);
    });
    write_all(group.consumers(), field("consumers", out), |it, out| write_full_consumer(it, group, count, out));
}

fn write_full_consumer(consumer: &Consumer, group: &ConsumerGroup, count: usize, out: &mut dyn Sink) {
    out.map(4);
    field("name", out).bulk(&consumer.name);
    field("seen-time", out).int(consumer.seen_unix_ms);
    field("pel-count", out).int(consumer.pending.len() as i64);
    write_all(group.pending_of(consumer, StreamId::MIN).take(count), field("pending", out), |(id, pending), out| {
        out.array(3);
        out.bulk(&id.text());
        out.int(pending.delivery.unix_ms);
        out.int(pending.delivery.count);
    });
}

const GROUPS: DataCommand = Command::new(
    Spec {
        keys: &key(2, READ),
        summary: "Lists the consumer groups of a stream.",
        syntax: "key",
        history: &[("7.0.0", "Returns the number of read entries and the lag.")],
        ..spec("groups", 3, Flags::READONLY)
    },
    |cx, out| {
        let stream = read_stream(cx)?;
        out.array(stream.groups().len());
        for (name, group) in stream.groups() {
            out.map(6);
            field("name", out).bulk(name);
            field("consumers", out).int(group.consumers().len() as i64);
            field("pending", out).int(group.pending().len() as i64);
            write_position(group, stream.entries(), out);
        }
        Ok(())
    },
);

const CONSUMERS: DataCommand = Command::new(
    Spec {
        keys: &key(2, READ),
        summary: "Lists the consumers of a group.",
        syntax: "key groupname",
        tips: &["nondeterministic_output"],
        ..spec("consumers", 4, Flags::READONLY)
    },
    |cx, out| {
        let (key, name, now_unix_ms) = (cx.args[2], cx.args[3], unix_ms(&cx.keys));
        let group = read_stream(cx)?.group(name).ok_or_else(|| no_group(key, name))?;
        write_all(group.consumers(), out, |consumer, out| {
            out.map(3);
            field("name", out).bulk(&consumer.name);
            field("pending", out).int(consumer.pending.len() as i64);
            field("idle", out).int(now_unix_ms.saturating_sub(consumer.seen_unix_ms).max(0));
        });
        Ok(())
    },
);

const HELP: DataCommand =
    Command::new(Spec { summary: "Prints this help.", ..spec("help", 2, Flags::LOADING.union(Flags::STALE)) }, list);

fn list(_: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    help("xinfo", SUBCOMMANDS.iter().map(|command| &command.spec), out);
    Ok(())
}
