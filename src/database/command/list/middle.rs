//! LSET, LINSERT, LREM, LTRIM.

use super::{event, from_head, key};
use crate::data_types::value::{List, index_range};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, Spec, args,
};
use crate::protocol::reply::Sink;

pub(super) const LSET: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::UPDATE)),
        summary: "Replaces the element at an index.",
        syntax: "key index element",
        ..Spec::new("lset", 4, Group::List, Flags::WRITE.union(Flags::DENYOOM))
    },
    lset,
);

fn lset(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let key = cx.args[1];
    let list = cx.keys.write_as::<List>(key)?.ok_or(CommandError::NoSuchKey)?;
    let index = args::int(cx.args[2])?;
    if !from_head(index, list.len()).is_some_and(|index| list.set(index, cx.args[3])) {
        return Err(CommandError::IndexOutOfRange);
    }
    cx.keys.changed(key, event("lset"));
    out.status("OK");
    Ok(())
}

pub(super) const LINSERT: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::INSERT)),
        since: "2.2.0",
        summary: "Inserts an element before or after the first one that equals the pivot. Returns the new length, or \
                  -1 if there is no such element.",
        syntax: "key where=<BEFORE | AFTER> pivot element",
        ..Spec::new("linsert", 5, Group::List, Flags::WRITE.union(Flags::DENYOOM))
    },
    linsert,
);

fn linsert(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let [_, key, place, pivot, element] = cx.args[..] else { unreachable!("arity has been checked") };
    let before = args::is(place, "BEFORE");
    if !before && !args::is(place, "AFTER") {
        return Err(CommandError::Syntax);
    }
    let Some(list) = cx.keys.write_as::<List>(key)? else {
        out.int(0);
        return Ok(());
    };
    let inserted = if before { list.insert_before(pivot, element) } else { list.insert_after(pivot, element) };
    let len = list.len() as i64;
    if inserted {
        cx.keys.changed(key, event("linsert"));
    }
    out.int(if inserted { len } else { -1 });
    Ok(())
}

pub(super) const LREM: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::DELETE)),
        summary: "Removes up to `count` elements with this value, from the tail if the count is negative, or all if it \
                  is 0.",
        syntax: "key count element",
        ..Spec::new("lrem", 4, Group::List, Flags::WRITE)
    },
    lrem,
);

fn lrem(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let count = args::int(cx.args[2])?;
    let mut removed = 0;
    if let Some(list) = cx.keys.write_as::<List>(cx.args[1])? {
        let most = count.unsigned_abs() as usize;
        removed = match count {
            0 => list.remove_from_front(cx.args[3], usize::MAX),
            1.. => list.remove_from_front(cx.args[3], most),
            _ => list.remove_from_back(cx.args[3], most),
        };
        if removed > 0 {
            cx.keys.changed_by(cx.args[1], Some(event("lrem")), removed as u64);
            cx.keys.remove_if_empty(cx.args[1]);
        }
    }
    out.int(removed as i64);
    Ok(())
}

pub(super) const LTRIM: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::DELETE)),
        summary: "Removes all elements outside a range of indexes.",
        syntax: "key start stop",
        ..Spec::new("ltrim", 4, Group::List, Flags::WRITE)
    },
    ltrim,
);

fn ltrim(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (start, stop) = (args::int(cx.args[2])?, args::int(cx.args[3])?);
    if let Some(list) = cx.keys.write_as::<List>(cx.args[1])? {
        let before = list.len();
        list.trim(index_range(start, stop, before));
        let removed = before - list.len();
        // Redis 7.0 publishes the event and breaks WATCH even if no element was removed, but does not count it as a
        // change.
        cx.keys.changed_by(cx.args[1], Some(event("ltrim")), removed as u64);
        cx.keys.remove_if_empty(cx.args[1]);
    }
    out.status("OK");
    Ok(())
}
