//! Commands that put a value under another key or into another database: RENAME, RENAMENX, COPY, MOVE.

use super::WRITE_FAST;
use crate::base::event::EventClasses;
use crate::base::time::Deadline;
use crate::data_types::value::Value;
use crate::database::command::args::{self, is};
use crate::database::command::cost::{Added, Cost, CostContext, growth_if_key_exists};
use crate::database::command::lock::log_session_lease;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, growth,
};
use crate::database::keyspace::{Event, NewDeadline};
use crate::protocol::reply::Sink;

const fn event(name: &'static str) -> Event {
    Event::new(EventClasses::GENERIC, name)
}

const SOURCE: KeySpec = KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::DELETE));

pub(super) const RENAME: DataCommand = Command::new(
    Spec {
        keys: &[SOURCE, KeySpec::one(2, Access::OW.union(Access::UPDATE))],
        summary: "Renames a key and replaces an existing key with the new name.",
        syntax: "key newkey",
        keeps_arguments: true,
        cost: Some(rename_cost),
        ..Spec::new("rename", 3, Group::Generic, Flags::WRITE)
    },
    |cx, out| {
        rename(cx, true)?;
        out.status("OK");
        Ok(())
    },
);

pub(super) const RENAMENX: DataCommand = Command::new(
    Spec {
        keys: &[SOURCE, KeySpec::one(2, Access::OW.union(Access::INSERT))],
        summary: "Renames a key if no key has the new name, and returns whether it did.",
        syntax: "key newkey",
        history: &[("3.2.0", "Accepts equal names.")],
        keeps_arguments: true,
        cost: Some(rename_cost),
        ..Spec::new("renamenx", 3, Group::Generic, WRITE_FAST)
    },
    |cx, out| {
        let renamed = rename(cx, false)?;
        out.int(i64::from(renamed));
        Ok(())
    },
);

/// Renames the key. Returns false if the new name exists and must not be replaced. Renaming a key to its own name
/// changes nothing.
fn rename(cx: &mut DataContext<'_>, replace: bool) -> Result<bool, CommandError> {
    let (from, to) = (cx.args[1], cx.args[2]);
    if !cx.keys.exists(from) {
        return Err(CommandError::NoSuchKey);
    }
    if from == to || (!replace && cx.keys.exists(to)) {
        return Ok(false);
    }
    log_session_lease(&mut cx.keys, from);
    let (value, deadline) = cx.keys.take(from).expect("it exists");
    store_as_new(cx, to, value, deadline);
    cx.keys.changed_by(from, Some(event("rename_from")), 0);
    cx.keys.changed(to, event("rename_to"));
    Ok(true)
}

fn rename_cost(cx: &mut CostContext<'_>) -> Cost {
    Cost::RELEASE.adding_if(cx.args[1].len() < cx.args[2].len(), Added::Arguments)
}

/// Stores a value and replaces an existing one, which counts as a new key (event `new`), as in Redis 7.0.
pub(super) fn store_as_new(cx: &mut DataContext<'_>, key: &[u8], value: Value, deadline: Option<Deadline>) {
    if let Some((old, _)) = cx.keys.take(key) {
        cx.keys.discard(old);
    }
    cx.keys.put(key, value, deadline.map_or(NewDeadline::None, NewDeadline::At));
}

pub(super) const COPY: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RO.union(Access::ACCESS)), KeySpec::one(2, Access::OW.union(Access::UPDATE))],
        since: "6.2.0",
        summary: "Copies a key with its expiration time, and returns whether it did.",
        syntax: "source destination [DB destination-db] [REPLACE]",
        cost: Some(growth_if_key_exists),
        ..Spec::new("copy", -3, Group::Generic, Flags::WRITE.union(Flags::DENYOOM))
    },
    copy,
);

fn copy(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (from, to, here) = (cx.args[1], cx.args[2], cx.keys.db);
    let (mut there, mut replace) = (here, false);
    let mut rest = cx.args[3..].iter();
    while let Some(word) = rest.next() {
        if is(word, "replace") {
            replace = true;
        } else if is(word, "db") {
            there = database(cx, rest.next().ok_or(CommandError::Syntax)?)?;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if here == there && from == to {
        return Err(CommandError::SameObject);
    }
    let source = cx.keys.read(from).is_some();
    // Without an extension by the watchdog, which a follower would not repeat.
    let deadline = cx.keys.state.deadline_of(here, from);
    cx.keys.db = there;
    let free = source && (!cx.keys.exists(to) || replace);
    cx.keys.db = here;
    if free {
        let value = cx.keys.peek(from).expect("it was just read").deep_copy();
        growth::admit_value(cx.keys.recorder, &value)?;
        log_session_lease(&mut cx.keys, from);
        cx.keys.db = there;
        store_as_new(cx, to, value, deadline);
        cx.keys.changed(to, event("copy_to"));
        cx.keys.db = here;
    }
    out.int(i64::from(free));
    Ok(())
}

/// The index of a database. Redis 7.0 reads it as a 32-bit integer.
fn database(cx: &DataContext<'_>, arg: &[u8]) -> Result<usize, CommandError> {
    let index = args::int32(arg)?;
    let known = usize::try_from(index).ok().filter(|index| *index < cx.keys.state.databases());
    known.ok_or(CommandError::Text("ERR DB index is out of range"))
}

pub(super) const MOVE: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::UPDATE))],
        summary: "Moves a key to another database unless it exists there, and returns whether it did.",
        syntax: "key db",
        ..Spec::new("move", 3, Group::Generic, WRITE_FAST)
    },
    move_key,
);

fn move_key(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, here) = (cx.args[1], cx.keys.db);
    let there = database(cx, cx.args[2])?;
    if here == there {
        return Err(CommandError::SameObject);
    }
    let source = cx.keys.exists(key);
    cx.keys.db = there;
    let free = source && !cx.keys.exists(key);
    cx.keys.db = here;
    if free {
        log_session_lease(&mut cx.keys, key);
        let (value, deadline) = cx.keys.take(key).expect("it exists");
        cx.keys.db = there;
        store_as_new(cx, key, value, deadline);
        cx.keys.db = here;
        cx.keys.changed_by(key, Some(event("move_from")), 0);
        cx.keys.db = there;
        cx.keys.changed(key, event("move_to"));
        cx.keys.db = here;
    }
    out.int(i64::from(free));
    Ok(())
}
