//! The deadlines of fields, as in Redis 8.8: HEXPIRE, HTTL, HPERSIST and related commands.

use super::field_args::{self, ExpireArgs, only_fields};
use super::field_change::{FieldChange, is_held_by_lock};
use super::{expire_named_fields, key};
use crate::data_types::value::Hash;
use crate::database::command::args::TimeUnit;
use crate::database::command::cost::{Added, Cost, CostContext};
use crate::database::command::{Access, Command, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec};
use crate::protocol::reply::Sink;

/// The replies for one field.
const NO_FIELD: i64 = -2;
const NO_DEADLINE: i64 = -1;
const REFUSED: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;

/// The part of the declaration that all commands of Redis 7.4 and later for fields have in common.
pub(super) const fn for_fields(name: &'static str, arity: i32, flags: Flags, keys: &'static [KeySpec]) -> Spec {
    Spec {
        keys,
        since: "7.4.0",
        syntax: "key FIELDS <numfields field [field ...]>",
        ..Spec::new(name, arity, Group::Hash, flags.union(Flags::FAST))
    }
}

pub(super) const UPDATED: &[KeySpec] = &key(Access::RW.union(Access::UPDATE));
const READ: &[KeySpec] = &key(Access::RO.union(Access::ACCESS));

pub(super) const HEXPIRE: DataCommand = Command::new(
    Spec {
        summary: "Sets the time to live of fields in seconds.",
        syntax: "key seconds condition=[NX | XX | GT | LT] FIELDS <numfields field [field ...]>",
        cost: Some(expire_cost),
        ..for_fields("hexpire", -6, Flags::WRITE, UPDATED)
    },
    |cx, out| expire(cx, out, TimeUnit::Seconds, "hexpire"),
);

pub(super) const HPEXPIRE: DataCommand = Command::new(
    Spec {
        summary: "Sets the time to live of fields in milliseconds.",
        syntax: "key milliseconds condition=[NX | XX | GT | LT] FIELDS <numfields field [field ...]>",
        cost: Some(expire_cost),
        ..for_fields("hpexpire", -6, Flags::WRITE, UPDATED)
    },
    |cx, out| expire(cx, out, TimeUnit::Millis, "hpexpire"),
);

pub(super) const HEXPIREAT: DataCommand = Command::new(
    Spec {
        summary: "Sets the expiration time of fields as a Unix time in seconds.",
        syntax: "key unix-time-seconds condition=[NX | XX | GT | LT] FIELDS <numfields field [field ...]>",
        cost: Some(expire_cost),
        ..for_fields("hexpireat", -6, Flags::WRITE, UPDATED)
    },
    |cx, out| expire(cx, out, TimeUnit::UnixSeconds, "hexpireat"),
);

pub(super) const HPEXPIREAT: DataCommand = Command::new(
    Spec {
        summary: "Sets the expiration time of fields as a Unix time in milliseconds.",
        syntax: "key unix-time-milliseconds condition=[NX | XX | GT | LT] FIELDS <numfields field [field ...]>",
        cost: Some(expire_cost),
        ..for_fields("hpexpireat", -6, Flags::WRITE, UPDATED)
    },
    |cx, out| expire(cx, out, TimeUnit::UnixMillis, "hpexpireat"),
);

/// If the deadline has already passed, deletes the fields with event `hdel`.
fn expire(cx: &mut DataContext<'_>, out: &mut dyn Sink, unit: TimeUnit, command: &'static str) -> CommandResult {
    expire_named_fields(cx);
    let (argv, offset_ms) = (cx.args, cx.keys.state.wall_offset_ms());
    cx.keys.write_as::<Hash>(argv[1])?;
    let mut deadline = field_args::deadline(argv[2], unit, &cx.keys, command)?;
    let ExpireArgs { fields, condition, is_wall } = ExpireArgs::parse(&argv[3..], &cx.keys)?;
    deadline.wall |= is_wall;
    let (mut change, is_held) = (FieldChange::new(Some(deadline), &cx.keys), is_held_by_lock(&cx.keys, argv[1]));
    let mut hash = cx.keys.write_as::<Hash>(argv[1])?;
    out.array(fields.len());
    for field in fields {
        let Some(hash) = hash.as_deref_mut().filter(|hash| hash.contains(field)) else {
            out.int(NO_FIELD);
            continue;
        };
        let old_ms = hash.deadline(field).map(|old| old.server_ms(offset_ms));
        if is_held || condition.is_some_and(|condition| !condition.is_met(old_ms, deadline.at.0)) {
            out.int(REFUSED);
        } else {
            change.apply(hash, field);
            out.int(if change.deletes() { DELETED } else { CHANGED });
        }
    }
    change.log_and_record(cx);
    Ok(())
}

fn expire_cost(cx: &mut CostContext<'_>) -> Cost {
    let fields = ExpireArgs::parse(&cx.args[3..], &cx.keys).map_or(&[][..], |args| args.fields);
    deadline_cost(cx, fields)
}

/// The cost of deadlines for these fields. Unlike that of a key, the first deadline of a field takes memory.
pub(super) fn deadline_cost(cx: &CostContext<'_>, fields: &[&[u8]]) -> Cost {
    let hash = cx.keys.peek_as::<Hash>(cx.args[1]).ok().flatten();
    let is_persistent = |field: &&[u8]| hash.is_some_and(|hash| hash.contains(field) && hash.deadline(field).is_none());
    Cost::RELEASE.adding_if(fields.iter().any(is_persistent), Added::Arguments)
}

pub(super) const HPERSIST: DataCommand = Command::new(
    Spec { summary: "Removes the expiration time of fields.", ..for_fields("hpersist", -5, Flags::WRITE, UPDATED) },
    hpersist,
);

fn hpersist(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    expire_named_fields(cx);
    let (argv, mut change) = (cx.args, FieldChange::new(None, &cx.keys));
    let mut hash = cx.keys.write_as::<Hash>(argv[1])?;
    let fields = only_fields(argv)?;
    out.array(fields.len());
    for field in fields {
        let hash = hash.as_deref_mut().filter(|hash| hash.contains(field));
        out.int(hash.map_or(NO_FIELD, |hash| if change.apply(hash, field) { CHANGED } else { NO_DEADLINE }));
    }
    change.log_and_record(cx);
    Ok(())
}

pub(super) const HTTL: DataCommand = Command::new(
    Spec {
        summary: "Returns the time to live of fields in seconds, -1 for a persistent field, -2 for a missing one.",
        tips: &["nondeterministic_output"],
        ..for_fields("httl", -5, Flags::READONLY, READ)
    },
    |cx, out| write_deadlines(cx, out, TimeUnit::Seconds),
);

pub(super) const HPTTL: DataCommand = Command::new(
    Spec {
        summary: "Returns the time to live of fields in milliseconds, -1 for a persistent field, -2 for a missing one.",
        tips: &["nondeterministic_output"],
        ..for_fields("hpttl", -5, Flags::READONLY, READ)
    },
    |cx, out| write_deadlines(cx, out, TimeUnit::Millis),
);

pub(super) const HEXPIRETIME: DataCommand = Command::new(
    Spec {
        summary: "Returns the expiration time of fields as Unix time in seconds, or -1 or -2 like HTTL.",
        ..for_fields("hexpiretime", -5, Flags::READONLY, READ)
    },
    |cx, out| write_deadlines(cx, out, TimeUnit::UnixSeconds),
);

pub(super) const HPEXPIRETIME: DataCommand = Command::new(
    Spec {
        summary: "Returns the expiration time of fields as Unix time in milliseconds, or -1 or -2 like HTTL.",
        ..for_fields("hpexpiretime", -5, Flags::READONLY, READ)
    },
    |cx, out| write_deadlines(cx, out, TimeUnit::UnixMillis),
);

/// Unlike those of keys, the seconds of fields are rounded up.
fn write_deadlines(cx: &mut DataContext<'_>, out: &mut dyn Sink, unit: TimeUnit) -> CommandResult {
    let offset_ms = cx.keys.state.wall_offset_ms();
    let zero_ms = match unit {
        TimeUnit::Seconds | TimeUnit::Millis => cx.keys.now.0 + cx.keys.recorder.caller().elapsed_ms,
        TimeUnit::UnixSeconds | TimeUnit::UnixMillis => -offset_ms,
    };
    let unit_ms = if matches!(unit, TimeUnit::Seconds | TimeUnit::UnixSeconds) { 1000 } else { 1 };
    let hash = cx.keys.read_as::<Hash>(cx.args[1])?;
    let fields = only_fields(cx.args)?;
    out.array(fields.len());
    for field in fields {
        out.int(match hash.and_then(|hash| hash.deadline(field)) {
            None if hash.is_some_and(|hash| hash.contains(field)) => NO_DEADLINE,
            None => NO_FIELD,
            Some(deadline) => ((deadline.server_ms(offset_ms) - zero_ms).max(0) + unit_ms - 1) / unit_ms,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
