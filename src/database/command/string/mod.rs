//! String commands: this file has the list, reading and writing ranges; the others are in `set`, `msetex`,
//! `digest`, `number` and `lcs`.

mod digest;
mod lcs;
mod msetex;
mod number;
mod set;

pub(super) use digest::has_digest;
pub(crate) use set::{store_by, store_pairs};

use crate::base::event::EventClasses;
use crate::base::limits::TOKEN_BYTES_MAX;
use crate::data_types::value::{IntBuffer, StringValue, Value};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, args, growth,
};
use crate::database::keyspace::{Event, NewDeadline};
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[DataCommand] = &[
    GET,
    MGET,
    STRLEN,
    GETRANGE,
    SUBSTR,
    SETRANGE,
    APPEND,
    set::SET,
    set::SETNX,
    set::SETEX,
    set::PSETEX,
    set::GETSET,
    set::GETEX,
    set::GETDEL,
    set::MSET,
    set::MSETNX,
    msetex::MSETEX,
    digest::DIGEST,
    number::INCR,
    number::DECR,
    number::INCRBY,
    number::DECRBY,
    number::INCRBYFLOAT,
    lcs::LCS,
];

const READ: Flags = Flags::READONLY;
const READ_FAST: Flags = READ.union(Flags::FAST);
const WRITE: Flags = Flags::WRITE.union(Flags::DENYOOM);
const WRITE_FAST: Flags = WRITE.union(Flags::FAST);

pub(super) const LONGEST: usize = crate::base::limits::STRING_BYTES_MAX;

const fn event(name: &'static str) -> Event {
    Event::new(EventClasses::STRING, name)
}

/// Writes the string, or nil if there is none.
fn write_string(value: Option<&StringValue>, out: &mut dyn Sink) {
    match value {
        Some(value) => out.bulk(value.bytes(&mut IntBuffer::new())),
        None => out.nil(),
    }
}

const GET: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RO.union(Access::ACCESS))],
        summary: "Returns the string value of a key.",
        syntax: "key",
        ..Spec::new("get", 2, Group::String, READ_FAST)
    },
    get,
);

fn get(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    write_string(cx.keys.read_as(cx.args[1])?, out);
    Ok(())
}

const MGET: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::range(1, -1, 1, Access::RO.union(Access::ACCESS))],
        summary: "Returns the string values of several keys, nil for keys that are missing or have another type.",
        syntax: "key [key ...]",
        tips: &["request_policy:multi_shard"],
        ..Spec::new("mget", -2, Group::String, READ_FAST)
    },
    mget,
);

fn mget(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    out.array(cx.args.len() - 1);
    for key in &cx.args[1..] {
        write_string(cx.keys.read_as(key).unwrap_or_default(), out);
    }
    Ok(())
}

const STRLEN: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RO)],
        since: "2.2.0",
        summary: "Returns the length of a string in bytes, or 0 if the key does not exist.",
        syntax: "key",
        ..Spec::new("strlen", 2, Group::String, READ_FAST)
    },
    strlen,
);

fn strlen(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let len = cx.keys.read_as(cx.args[1])?.map_or(0, StringValue::len);
    out.int(len as i64);
    Ok(())
}

const RANGE: Spec = Spec {
    keys: &[KeySpec::one(1, Access::RO.union(Access::ACCESS))],
    since: "2.4.0",
    summary: "Returns the bytes between two indexes, both inclusive. Negative indexes count from the end.",
    syntax: "key start end",
    ..Spec::new("getrange", 4, Group::String, READ)
};

const GETRANGE: DataCommand = Command::new(RANGE, getrange);
const SUBSTR: DataCommand = Command::new(
    Spec { name: "substr", since: "1.0.0", replaced_by: Some(("2.0.0", "`GETRANGE`")), ..RANGE },
    getrange,
);

fn getrange(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (start, end) = (args::int(cx.args[2])?, args::int(cx.args[3])?);
    match cx.keys.read_as::<StringValue>(cx.args[1])? {
        Some(value) => out.bulk(value.range(start, end, &mut IntBuffer::new())),
        None => out.bulk(b""),
    }
    Ok(())
}

const SETRANGE: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::UPDATE))],
        since: "2.2.0",
        summary: "Overwrites bytes from an offset on, fills a gap with zero bytes, and returns the new length.",
        syntax: "key offset value",
        ..Spec::new("setrange", 4, Group::String, WRITE)
    },
    setrange,
);

fn setrange(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, patch) = (cx.args[1], cx.args[3]);
    let offset = args::int(cx.args[2])?;
    let offset = usize::try_from(offset).map_err(|_| CommandError::Text("ERR offset is out of range"))?;
    let old_len = cx.keys.write_as::<StringValue>(key)?.map_or(0, |old| old.len());
    if patch.is_empty() {
        out.int(old_len as i64);
        return Ok(());
    }
    check_len(offset, patch.len())?;
    growth::admit_bytes(cx.keys.recorder, offset.saturating_sub(old_len))?;
    let len = match cx.keys.write_as::<StringValue>(key)? {
        Some(value) => {
            value.set_range(offset, patch);
            value.len()
        }
        None => {
            let mut value = StringValue::raw();
            value.set_range(offset, patch);
            let len = value.len();
            cx.keys.put(key, Value::String(value), NewDeadline::None);
            len
        }
    };
    cx.keys.changed(key, event("setrange"));
    out.int(len as i64);
    Ok(())
}

const APPEND: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::INSERT))],
        since: "2.0.0",
        summary: "Appends to a string, which is created if necessary, and returns its length.",
        syntax: "key value",
        ..Spec::new("append", 3, Group::String, WRITE_FAST)
    },
    append,
);

fn append(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, tail) = (cx.args[1], cx.args[2]);
    let len = match cx.keys.write_as::<StringValue>(key)? {
        Some(value) => {
            check_len(value.len(), tail.len())?;
            value.append(tail);
            value.len()
        }
        None => {
            // Eviction must know that a long string was edited.
            let value =
                if tail.len() > TOKEN_BYTES_MAX { StringValue::from_raw(tail.into()) } else { StringValue::new(tail) };
            cx.keys.put(key, Value::String(value), NewDeadline::None);
            tail.len()
        }
    };
    cx.keys.changed(key, event("append"));
    out.int(len as i64);
    Ok(())
}

fn check_len(there: usize, more: usize) -> CommandResult {
    match there.checked_add(more) {
        Some(len) if len <= LONGEST => Ok(()),
        _ => Err(CommandError::Text("ERR string exceeds maximum allowed size (proto-max-bulk-len)")),
    }
}

#[cfg(test)]
mod tests;
