//! Set commands: this file adds, removes, tests and moves members; `algebra` combines several sets; `pick` has the
//! random commands and SSCAN.

mod algebra;
mod pick;
#[cfg(test)]
mod tests;

use super::cost::{Added, Cost, CostContext};
use super::{Access, Command, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, growth};
use crate::base::event::EventClasses;
use crate::data_types::value::{IntBuffer, Set, Value};
use crate::database::keyspace::{DbHandle, Event, NewDeadline};
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[DataCommand] = &[
    SADD,
    SREM,
    SCARD,
    SISMEMBER,
    SMISMEMBER,
    SMEMBERS,
    SMOVE,
    pick::SPOP,
    pick::SRANDMEMBER,
    pick::SSCAN,
    algebra::SINTER,
    algebra::SINTERSTORE,
    algebra::SINTERCARD,
    algebra::SUNION,
    algebra::SUNIONSTORE,
    algebra::SDIFF,
    algebra::SDIFFSTORE,
];

/// Requests for random tests of this group.
#[cfg(test)]
pub(crate) const TEMPLATES: &[&str] = &[
    "SADD {key} {value}",
    "SADD {key} {value} {int} {float}",
    "SREM {key} {value} {int}",
    "SMOVE {key} {key} {value}",
    "SPOP {key}",
    "SPOP {key} {count}",
    "SPOP {key} 100",
    "SRANDMEMBER {key} {int}",
    "SCARD {key}",
    "SISMEMBER {key} {value}",
    "SMISMEMBER {key} {value} {int}",
    "SMEMBERS {key}",
    "SINTER {key} {key}",
    "SUNION {key} {key}",
    "SDIFF {key} {key}",
    "SINTERCARD 2 {key} {key} LIMIT {count}",
    "SINTERSTORE {key} {key} {key}",
    "SUNIONSTORE {key} {key} {key}",
    "SDIFFSTORE {key} {key} {key} {key}",
    "SSCAN {key} 0 COUNT {count}",
];

const FAST_READ: Flags = Flags::READONLY.union(Flags::FAST);
const FAST_WRITE: Flags = Flags::WRITE.union(Flags::FAST);

const fn key(access: Access) -> [KeySpec; 1] {
    [KeySpec::one(1, access)]
}

const fn event(name: &'static str) -> Event {
    Event::new(EventClasses::SET, name)
}

/// Ends a command that stores its result: an empty one deletes the destination, whatever its type. Replies the size.
pub(super) fn store(
    keys: &mut DbHandle<'_>,
    destination: &[u8],
    result: Value,
    event: Event,
    out: &mut dyn Sink,
) -> CommandResult {
    let len = result.len();
    if len == 0 {
        keys.delete(destination);
    } else {
        growth::admit_value(keys.recorder, &result)?;
        keys.put(destination, result, NewDeadline::None);
        keys.changed(destination, event);
    }
    out.int(len as i64);
    Ok(())
}

const SADD: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::INSERT)),
        summary: "Adds members to a set and returns how many are new.",
        syntax: "key member [member ...]",
        history: &[("2.4.0", "Accepts several members.")],
        cost: Some(sadd_cost),
        ..Spec::new("sadd", -3, Group::Set, FAST_WRITE.union(Flags::DENYOOM))
    },
    sadd,
);

fn sadd(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, members) = (cx.args[1], &cx.args[2..]);
    let mut set = cx.keys.write_or_create::<Set>(key)?.filler(cx.limits);
    let added = members.iter().filter(|member| set.insert(member)).count();
    if added > 0 {
        cx.keys.changed_by(key, Some(event("sadd")), added as u64);
    }
    out.int(added as i64);
    Ok(())
}

fn sadd_cost(cx: &mut CostContext<'_>) -> Cost {
    let set = cx.keys.peek_as::<Set>(cx.args[1]).ok().flatten();
    let has_all = set.is_some_and(|set| cx.args[2..].iter().all(|member| set.contains(member)));
    Cost::GROWTH.adding_if(!has_all, Added::Arguments)
}

const SREM: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::DELETE)),
        summary: "Removes members from a set and returns how many existed.",
        syntax: "key member [member ...]",
        history: &[("2.4.0", "Accepts several members.")],
        ..Spec::new("srem", -3, Group::Set, FAST_WRITE)
    },
    srem,
);

fn srem(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, members) = (cx.args[1], &cx.args[2..]);
    let set = cx.keys.write_as::<Set>(key)?;
    let removed = set.map_or(0, |set| members.iter().filter(|member| set.remove(member)).count());
    if removed > 0 {
        cx.keys.changed_by(key, Some(event("srem")), removed as u64);
        cx.keys.remove_if_empty(key);
    }
    out.int(removed as i64);
    Ok(())
}

const SCARD: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO),
        summary: "Returns the number of members of a set.",
        syntax: "key",
        ..Spec::new("scard", 2, Group::Set, FAST_READ)
    },
    |cx, out| {
        out.int(cx.keys.read_as::<Set>(cx.args[1])?.map_or(0, |set| set.len() as i64));
        Ok(())
    },
);

const SISMEMBER: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO),
        summary: "Returns whether a set contains a member.",
        syntax: "key member",
        ..Spec::new("sismember", 3, Group::Set, FAST_READ)
    },
    |cx, out| {
        let member = cx.args[2];
        out.int(cx.keys.read_as::<Set>(cx.args[1])?.is_some_and(|set| set.contains(member)).into());
        Ok(())
    },
);

const SMISMEMBER: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        since: "6.2.0",
        summary: "Returns for each of several members whether a set contains it.",
        syntax: "key member [member ...]",
        ..Spec::new("smismember", -3, Group::Set, FAST_READ)
    },
    |cx, out| {
        let members = &cx.args[2..];
        let set = cx.keys.read_as::<Set>(cx.args[1])?;
        out.array(members.len());
        members.iter().for_each(|member| out.int(set.is_some_and(|set| set.contains(member)).into()));
        Ok(())
    },
);

const SMEMBERS: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        summary: "Returns all members of a set.",
        syntax: "key",
        tips: &["nondeterministic_output_order"],
        ..Spec::new("smembers", 2, Group::Set, Flags::READONLY)
    },
    |cx, out| {
        match cx.keys.read_as::<Set>(cx.args[1])? {
            Some(set) => write_members(set, out),
            None => out.set(0),
        }
        Ok(())
    },
);

fn write_members(set: &Set, out: &mut dyn Sink) {
    out.set(set.len());
    set.iter().for_each(|member| out.bulk(member.bytes(&mut IntBuffer::new())));
}

const SMOVE: DataCommand = Command::new(
    Spec {
        keys: &[
            KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::DELETE)),
            KeySpec::one(2, Access::RW.union(Access::INSERT)),
        ],
        summary: "Moves a member from one set to another, and returns whether the first set contained it.",
        syntax: "source destination member",
        keeps_arguments: true,
        cost: Some(smove_cost),
        ..Spec::new("smove", 4, Group::Set, FAST_WRITE)
    },
    smove,
);

fn smove(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (source, destination, member) = (cx.args[1], cx.args[2], cx.args[3]);
    let found = cx.keys.write_as::<Set>(source).map(|set| set.map(|set| set.contains(member)));
    let fits = cx.keys.write_as::<Set>(destination).map(|_| ());
    // A destination of another type is an error only if the source exists.
    let found = found?;
    if found.is_some() {
        fits?;
    }
    if found == Some(true) && source != destination {
        if let Some(set) = cx.keys.write_as::<Set>(source)? {
            set.remove(member);
        }
        cx.keys.changed(source, event("srem"));
        cx.keys.remove_if_empty(source);
        if cx.keys.write_or_create::<Set>(destination)?.insert(member, cx.limits) {
            cx.keys.changed(destination, event("sadd"));
        }
    }
    out.int((found == Some(true)).into());
    Ok(())
}

fn smove_cost(cx: &mut CostContext<'_>) -> Cost {
    Cost::RELEASE.adding_if(cx.exists(1) && !cx.exists(2), Added::Arguments)
}
