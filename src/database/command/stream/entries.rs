//! XLEN, XRANGE, XREVRANGE, XDEL and XSETID.

use super::{DELETE, READ, UPDATE, event, ids, key, spec, write_all, write_entry};
use crate::data_types::value::Stream;
use crate::data_types::value::stream::{Counters, StreamId};
use crate::database::command::args::{self, is};
use crate::database::command::{Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Spec};
use crate::protocol::reply::Sink;

pub(super) const XLEN: DataCommand = Command::new(
    Spec {
        keys: &key(1, Access::RO),
        summary: "Returns the number of entries in a stream.",
        syntax: "key",
        ..spec("xlen", 2, Flags::READONLY.union(Flags::FAST))
    },
    |cx, out| {
        out.int(cx.keys.read_as::<Stream>(cx.args[1])?.map_or(0, |stream| stream.entries().len()) as i64);
        Ok(())
    },
);

const RANGE: Spec = Spec {
    keys: &key(1, READ),
    history: &[("6.2.0", "An opening parenthesis excludes an id from the range.")],
    ..spec("xrange", -4, Flags::READONLY)
};

pub(super) const XRANGE: DataCommand = Command::new(
    Spec {
        summary: "Returns the entries of a stream in a range of ids.",
        syntax: "key start=string end=string [COUNT count]",
        ..RANGE
    },
    |cx, out| range(cx, false, out),
);

pub(super) const XREVRANGE: DataCommand = Command::new(
    Spec {
        name: "xrevrange",
        summary: "Returns the entries of a stream in a range of ids, the newest first.",
        syntax: "key end=string start=string [COUNT count]",
        ..RANGE
    },
    |cx, out| range(cx, true, out),
);

fn range(cx: &mut DataContext<'_>, is_reversed: bool, out: &mut dyn Sink) -> CommandResult {
    let (start, end) = if is_reversed { (cx.args[3], cx.args[2]) } else { (cx.args[2], cx.args[3]) };
    let (start, end) = (ids::start(start)?, ids::end(end)?);
    let mut count = usize::MAX;
    for option in cx.args[4..].chunks(2) {
        match option {
            [word, value] if is(word, "COUNT") => count = usize::try_from(args::int(value)?).unwrap_or(0),
            _ => return Err(CommandError::Syntax),
        }
    }
    match cx.keys.read_as::<Stream>(cx.args[1])?.map(Stream::entries) {
        None => out.array(0),
        Some(_) if count == 0 => out.nil_array(),
        Some(entries) if is_reversed => {
            write_all(entries.iter_back_from(end).take_while(|entry| entry.id >= start).take(count), out, write_entry);
        }
        Some(entries) => {
            write_all(entries.iter_from(start).take_while(|entry| entry.id <= end).take(count), out, write_entry);
        }
    }
    Ok(())
}

pub(super) const XDEL: DataCommand = Command::new(
    Spec {
        keys: &key(1, DELETE),
        summary: "Removes entries from a stream, and returns their number.",
        syntax: "key id [id ...]",
        ..spec("xdel", -3, Flags::WRITE.union(Flags::FAST))
    },
    |cx, out| {
        let mut removed = 0;
        if let Some(stream) = cx.keys.write_as::<Stream>(cx.args[1])? {
            removed = ids::all(&cx.args[2..])?.into_iter().filter(|id| stream.entries_mut().delete(*id)).count();
        }
        if removed > 0 {
            cx.keys.changed_by(cx.args[1], Some(event("xdel")), removed as u64);
        }
        out.int(removed as i64);
        Ok(())
    },
);

pub(super) const XSETID: DataCommand = Command::new(
    Spec {
        keys: &key(1, UPDATE),
        summary: "Sets the last id and the counters of a stream.",
        syntax: "key last-id [ENTRIESADDED entries_added=integer] [MAXDELETEDID max_deleted_entry_id]",
        history: &[("7.0.0", "Accepts `ENTRIESADDED` and `MAXDELETEDID`.")],
        ..spec("xsetid", -3, Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST))
    },
    xsetid,
);

fn xsetid(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    const NEGATIVE: &str = "ERR entries_added must be positive";
    const BELOW_DELETED: &str = "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id";
    const BELOW_TOP: &str = "ERR The ID specified in XSETID is smaller than the target stream top item";
    const BELOW_LEN: &str = "ERR The entries_added specified in XSETID is smaller than the target stream length";
    let require = |holds: bool, error| if holds { Ok(()) } else { Err(CommandError::Text(error)) };
    let (last_id, mut added, mut max_deleted) = (ids::id(cx.args[2])?, None, StreamId::MIN);
    for option in cx.args[3..].chunks(2) {
        match option {
            [word, value] if is(word, "ENTRIESADDED") => require(*added.insert(args::int(value)?) >= 0, NEGATIVE)?,
            [word, value] if is(word, "MAXDELETEDID") => {
                max_deleted = ids::id(value)?;
                // An append-only file of Redis has such a command after XDEL and XSETID have lowered the last id.
                require(max_deleted <= last_id || super::is_applying(&cx.keys), BELOW_DELETED)?;
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    let entries = cx.keys.write_as::<Stream>(cx.args[1])?.ok_or(CommandError::NoSuchKey)?.entries_mut();
    let added = added.unwrap_or(entries.counters.added);
    require(last_id >= entries.top_id(), BELOW_TOP)?;
    require(added >= entries.len() as i64, BELOW_LEN)?;
    if max_deleted == StreamId::MIN {
        max_deleted = entries.counters.max_deleted;
    }
    entries.counters = Counters { last_id, added, max_deleted };
    cx.keys.changed_unobserved(cx.args[1], Some(event("xsetid")), 1);
    out.status("OK");
    Ok(())
}
