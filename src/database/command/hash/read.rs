//! HGET, HMGET, HGETALL, HKEYS, HVALS, HLEN, HSTRLEN, HEXISTS.

use super::key;
use crate::data_types::value::{Hash, IntBuffer};
use crate::database::command::{Access, Command, CommandResult, DataCommand, DataContext, Flags, Group, Spec};
use crate::protocol::reply::Sink;

const QUICK: Flags = Flags::READONLY.union(Flags::FAST);
const ORDER: &[&str] = &["nondeterministic_output_order"];

pub(super) const HGET: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        since: "2.0.0",
        summary: "Returns the value of a field.",
        syntax: "key field",
        ..Spec::new("hget", 3, Group::Hash, QUICK)
    },
    |cx, out| {
        let hash = cx.keys.read_as::<Hash>(cx.args[1])?;
        write_field(hash, cx.args[2], out);
        Ok(())
    },
);

pub(super) const HMGET: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        since: "2.0.0",
        summary: "Returns the values of several fields in the order of the arguments.",
        syntax: "key field [field ...]",
        ..Spec::new("hmget", -3, Group::Hash, QUICK)
    },
    |cx, out| {
        let hash = cx.keys.read_as::<Hash>(cx.args[1])?;
        let fields = &cx.args[2..];
        out.array(fields.len());
        fields.iter().for_each(|field| write_field(hash, field, out));
        Ok(())
    },
);

pub(super) fn write_field(hash: Option<&Hash>, field: &[u8], out: &mut dyn Sink) {
    match hash.and_then(|hash| hash.get(field)) {
        Some(value) => out.bulk(value.bytes(&mut IntBuffer::new())),
        None => out.nil(),
    }
}

pub(super) const HGETALL: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        since: "2.0.0",
        summary: "Returns all fields with their values.",
        syntax: "key",
        tips: ORDER,
        ..Spec::new("hgetall", 2, Group::Hash, Flags::READONLY)
    },
    |cx, out| write_all(cx, Part::Both, out),
);

pub(super) const HKEYS: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        since: "2.0.0",
        summary: "Returns the names of all fields.",
        syntax: "key",
        tips: ORDER,
        ..Spec::new("hkeys", 2, Group::Hash, Flags::READONLY)
    },
    |cx, out| write_all(cx, Part::Fields, out),
);

pub(super) const HVALS: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        since: "2.0.0",
        summary: "Returns the values of all fields.",
        syntax: "key",
        tips: ORDER,
        ..Spec::new("hvals", 2, Group::Hash, Flags::READONLY)
    },
    |cx, out| write_all(cx, Part::Values, out),
);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Fields,
    Values,
    Both,
}

fn write_all(cx: &mut DataContext<'_>, part: Part, out: &mut dyn Sink) -> CommandResult {
    let hash = cx.keys.read_as::<Hash>(cx.args[1])?;
    let len = hash.map_or(0, Hash::len);
    match part {
        Part::Both => out.map(len),
        Part::Fields | Part::Values => out.array(len),
    }
    for (field, value) in hash.into_iter().flat_map(Hash::iter) {
        if part != Part::Values {
            out.bulk(field);
        }
        if part != Part::Fields {
            out.bulk(value.bytes(&mut IntBuffer::new()));
        }
    }
    Ok(())
}

pub(super) const HLEN: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO),
        since: "2.0.0",
        summary: "Returns the number of fields.",
        syntax: "key",
        ..Spec::new("hlen", 2, Group::Hash, QUICK)
    },
    |cx, out| {
        let len = cx.keys.read_as::<Hash>(cx.args[1])?.map_or(0, Hash::len);
        out.int(len as i64);
        Ok(())
    },
);

pub(super) const HSTRLEN: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO),
        since: "3.2.0",
        summary: "Returns the length of the value of a field in bytes, or 0 if the field does not exist.",
        syntax: "key field",
        ..Spec::new("hstrlen", 3, Group::Hash, QUICK)
    },
    |cx, out| {
        let value = cx.keys.read_as::<Hash>(cx.args[1])?.and_then(|hash| hash.get(cx.args[2]));
        out.int(value.map_or(0, |value| value.len() as i64));
        Ok(())
    },
);

pub(super) const HEXISTS: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO),
        since: "2.0.0",
        summary: "Returns whether a field exists.",
        syntax: "key field",
        ..Spec::new("hexists", 3, Group::Hash, QUICK)
    },
    |cx, out| {
        let there = cx.keys.read_as::<Hash>(cx.args[1])?.is_some_and(|hash| hash.contains(cx.args[2]));
        if !there {
            cx.keys.report(|events| events.field_missing(cx.args[1], cx.args[2]));
        }
        out.int(i64::from(there));
        Ok(())
    },
);
