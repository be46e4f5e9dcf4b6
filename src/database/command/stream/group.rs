//! XGROUP: creates, moves and removes consumer groups and their consumers.

use super::{DELETE, UPDATE, event, ids, key, no_group, spec, subcommand_syntax, unix_ms};
use crate::data_types::value::Stream;
use crate::data_types::value::stream::{ConsumerGroup, Entries, StreamId};
use crate::database::command::args::{self, is};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Spec, help,
};
use crate::database::keyspace::Event;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;

pub(super) const XGROUP: DataCommand = Command {
    spec: Spec {
        summary: "Commands that manage the consumer groups of a stream.",
        ..spec("xgroup", -2, Flags::empty())
    },
    run: |cx, _| Err(CommandError::unknown_subcommand(cx.args[1], b"xgroup")),
    subcommands: SUBCOMMANDS,
};

const SUBCOMMANDS: &[DataCommand] = &[CREATE, SETID, DESTROY, CREATECONSUMER, DELCONSUMER, HELP];

const INSERT: Access = Access::RW.union(Access::INSERT);

pub(super) const CONSUMER_CREATED: Event = event("xgroup-createconsumer");

const NO_KEY: CommandError = CommandError::Text(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM \
     option to create an empty stream automatically.",
);

const CREATE: DataCommand = Command::new(
    Spec {
        keys: &key(2, INSERT),
        summary: "Creates a consumer group that reads the entries after an id.",
        syntax: "key groupname id=<id | $> [MKSTREAM] [ENTRIESREAD entries_read=integer]",
        history: &[("7.0.0", "Accepts ENTRIESREAD.")],
        ..spec("create", -5, Flags::WRITE.union(Flags::DENYOOM))
    },
    create,
);

fn create(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, name) = (cx.args[2], cx.args[3]);
    let (entries_read, creates_stream) = options(cx.args, true)?;
    let last_id = cx.keys.write_as::<Stream>(key)?.map(|stream| stream.entries().counters.last_id);
    let last_id = last_id.or(creates_stream.then_some(StreamId::MIN)).ok_or(NO_KEY)?;
    if cx.args.len() > 8 {
        return Err(subcommand_syntax("XGROUP", cx.args[1]));
    }
    let last_delivered = if cx.args[4] == b"$" { last_id } else { ids::id(cx.args[4])? };
    if !cx.keys.write_or_create::<Stream>(key)?.add_group(name, ConsumerGroup::new(last_delivered, entries_read)) {
        return Err(CommandError::Text("BUSYGROUP Consumer Group name already exists"));
    }
    cx.keys.changed(key, event("xgroup-create"));
    out.status("OK");
    Ok(())
}

const SETID: DataCommand = Command::new(
    Spec {
        keys: &key(2, UPDATE),
        summary: "Sets the id after which a consumer group continues to read.",
        syntax: "key groupname id=<id | $> [ENTRIESREAD entries_read=integer]",
        history: &[("7.0.0", "Accepts ENTRIESREAD.")],
        ..spec("setid", -5, Flags::WRITE)
    },
    |cx, out| {
        let (argv, (entries_read, _)) = (cx.args, options(cx.args, false)?);
        let (group, entries) = existing_group(cx)?;
        if argv.len() > 7 {
            return Err(subcommand_syntax("XGROUP", argv[1]));
        }
        group.last_delivered = if argv[4] == b"$" { entries.counters.last_id } else { ids::id_or_end(argv[4], 0)? };
        group.entries_read = entries_read;
        cx.keys.changed(argv[2], event("xgroup-setid"));
        out.status("OK");
        Ok(())
    },
);

/// The value of ENTRIESREAD, and whether there is MKSTREAM.
fn options(argv: Argv<'_>, is_create: bool) -> Result<(Option<i64>, bool), CommandError> {
    let (mut read, mut creates_stream, mut rest) = (None, false, &argv[5..]);
    loop {
        match rest {
            [] => return Ok((read, creates_stream)),
            [word, more @ ..] if is_create && is(word, "MKSTREAM") => (creates_stream, rest) = (true, more),
            [word, value, more @ ..] if is(word, "ENTRIESREAD") => (read, rest) = (entries_read(value)?, more),
            _ => return Err(subcommand_syntax("XGROUP", argv[1])),
        }
    }
}

/// Parses [`ConsumerGroup::entries_read`], which is -1 if it is unknown.
pub(super) fn entries_read(arg: &[u8]) -> Result<Option<i64>, CommandError> {
    match args::int(arg)? {
        -1 => Ok(None),
        read @ 0.. => Ok(Some(read)),
        _ => Err(CommandError::Text("ERR value for ENTRIESREAD must be positive or -1")),
    }
}

fn existing_group<'a>(cx: &'a mut DataContext<'_>) -> Result<(&'a mut ConsumerGroup, &'a Entries), CommandError> {
    let (key, name) = (cx.args[2], cx.args[3]);
    cx.keys.write_as::<Stream>(key)?.ok_or(NO_KEY)?.group_mut(name).ok_or_else(|| no_group(key, name))
}

const DESTROY: DataCommand = Command::new(
    Spec {
        keys: &key(2, DELETE),
        summary: "Removes a consumer group with its consumers and pending entries.",
        syntax: "key groupname",
        ..spec("destroy", 4, Flags::WRITE)
    },
    |cx, out| {
        let is_removed = cx.keys.write_as::<Stream>(cx.args[2])?.ok_or(NO_KEY)?.remove_group(cx.args[3]);
        if is_removed {
            cx.keys.changed(cx.args[2], event("xgroup-destroy"));
        }
        out.int(is_removed.into());
        Ok(())
    },
);

const CREATECONSUMER: DataCommand = Command::new(
    Spec {
        keys: &key(2, INSERT),
        since: "6.2.0",
        summary: "Creates a consumer, and returns whether it was missing.",
        syntax: "key groupname consumername",
        ..spec("createconsumer", 5, Flags::WRITE.union(Flags::DENYOOM))
    },
    |cx, out| {
        let (name, now_unix_ms) = (cx.args[4], unix_ms(&cx.keys));
        let (group, _) = existing_group(cx)?;
        let is_new = group.consumer(name).is_none() && group.see_consumer(name, now_unix_ms);
        if is_new {
            cx.keys.changed_unobserved(cx.args[2], Some(CONSUMER_CREATED), 1);
        }
        out.int(is_new.into());
        Ok(())
    },
);

const DELCONSUMER: DataCommand = Command::new(
    Spec {
        keys: &key(2, DELETE),
        summary: "Removes a consumer with its pending entries, and returns their number.",
        syntax: "key groupname consumername",
        ..spec("delconsumer", 5, Flags::WRITE)
    },
    |cx, out| {
        let name = cx.args[4];
        let pending = existing_group(cx)?.0.remove_consumer(name);
        if pending.is_some() {
            cx.keys.changed_unobserved(cx.args[2], Some(event("xgroup-delconsumer")), 1);
        }
        out.int(pending.unwrap_or(0) as i64);
        Ok(())
    },
);

const HELP: DataCommand =
    Command::new(Spec { summary: "Prints this help.", ..spec("help", 2, Flags::LOADING.union(Flags::STALE)) }, list);

fn list(_: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    help("xgroup", SUBCOMMANDS.iter().map(|command| &command.spec), out);
    Ok(())
}
