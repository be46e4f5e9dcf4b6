//! Commands for keys of any type and for whole databases. This file has the list and the commands for single keys.

mod database;
mod dump;
mod object;
mod relocate;
mod scan;
mod sort;

use crate::database::command::cost::Cost;
use crate::database::command::{Access, Command, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec};
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[DataCommand] = &[
    DEL,
    UNLINK,
    EXISTS,
    TOUCH,
    TYPE,
    relocate::RENAME,
    relocate::RENAMENX,
    relocate::COPY,
    relocate::MOVE,
    dump::DUMP,
    dump::RESTORE,
    scan::KEYS,
    scan::SCAN,
    scan::RANDOMKEY,
    object::OBJECT,
    sort::SORT,
    sort::SORT_RO,
    database::DBSIZE,
    database::FLUSHDB,
    database::FLUSHALL,
    database::SWAPDB,
];

const READ_FAST: Flags = Flags::READONLY.union(Flags::FAST);
const WRITE_FAST: Flags = Flags::WRITE.union(Flags::FAST);
const SUMMED: &[&str] = &["request_policy:multi_shard", "response_policy:agg_sum"];

const DEL: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::range(1, -1, 1, Access::RM.union(Access::DELETE))],
        summary: "Deletes keys and returns how many existed.",
        syntax: "key [key ...]",
        tips: SUMMED,
        cost: Some(|_| Cost::DELETION),
        ..Spec::new("del", -2, Group::Generic, Flags::WRITE)
    },
    del,
);

const UNLINK: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::range(1, -1, 1, Access::RM.union(Access::DELETE))],
        since: "4.0.0",
        summary: "Deletes keys, like DEL.",
        syntax: "key [key ...]",
        tips: SUMMED,
        cost: Some(|_| Cost::DELETION),
        ..Spec::new("unlink", -2, Group::Generic, WRITE_FAST)
    },
    del,
);

fn del(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let deleted = cx.args[1..].iter().filter(|key| cx.keys.delete(key)).count();
    out.int(deleted as i64);
    Ok(())
}

const EXISTS: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::range(1, -1, 1, Access::RO)],
        summary: "Returns how many of the keys exist. A key that is given twice counts twice.",
        syntax: "key [key ...]",
        tips: SUMMED,
        history: &[("3.0.3", "Accepts several keys.")],
        ..Spec::new("exists", -2, Group::Generic, READ_FAST)
    },
    |cx, out| {
        cx.keys.report(|events| events.existence_read());
        let found = cx.args[1..].iter().filter(|key| cx.keys.inspect(key).is_some()).count();
        out.int(found as i64);
        Ok(())
    },
);

const TOUCH: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::range(1, -1, 1, Access::RO)],
        since: "3.2.1",
        summary: "Updates the last access time of keys and returns how many exist.",
        syntax: "key [key ...]",
        tips: SUMMED,
        ..Spec::new("touch", -2, Group::Generic, READ_FAST)
    },
    |cx, out| {
        let found = cx.args[1..].iter().filter(|key| cx.keys.read(key).is_some()).count();
        out.int(found as i64);
        Ok(())
    },
);

const TYPE: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RO)],
        summary: "Returns the type of a value, or `none`.",
        syntax: "key",
        ..Spec::new("type", 2, Group::Generic, READ_FAST)
    },
    |cx, out| {
        out.status(cx.keys.inspect(cx.args[1]).map_or("none", |(value, _)| value.type_name()));
        Ok(())
    },
);

#[cfg(test)]
mod tests;
