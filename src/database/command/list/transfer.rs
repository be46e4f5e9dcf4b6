//! LMOVE and RPOPLPUSH.

use super::End;
use crate::data_types::value::{IntBuffer, List, StringValue};
use crate::database::command::cost::move_cost;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec,
};
use crate::database::keyspace::{DbHandle, WrongType};
use crate::protocol::reply::Sink;

const FROM: Access = Access::RW.union(Access::ACCESS).union(Access::DELETE);
const TO: Access = Access::RW.union(Access::INSERT);
const FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM);

pub(super) const LMOVE: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, FROM), KeySpec::one(2, TO)],
        since: "6.2.0",
        summary: "Moves an element from one end of a list to one end of another list, and returns it.",
        syntax: "source destination wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT>",
        cost: Some(move_cost),
        ..Spec::new("lmove", 5, Group::List, FLAGS)
    },
    |cx, out| {
        let ends = two_ends(cx.args)?;
        run(cx, ends, out)
    },
);

pub(super) const RPOPLPUSH: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, FROM), KeySpec::one(2, TO)],
        since: "1.2.0",
        summary: "Moves an element from the tail of a list to the head of another list, and returns it.",
        syntax: "source destination",
        replaced_by: Some(("6.2.0", "`LMOVE source destination RIGHT LEFT`")),
        cost: Some(move_cost),
        ..Spec::new("rpoplpush", 3, Group::List, FLAGS)
    },
    |cx, out| run(cx, (End::Right, End::Left), out),
);

fn run(cx: &mut DataContext<'_>, ends: (End, End), out: &mut dyn Sink) -> CommandResult {
    match transfer(&mut cx.keys, cx.args[1], cx.args[2], ends)? {
        Some(element) => out.bulk(element.bytes(&mut IntBuffer::new())),
        None => out.nil(),
    }
    Ok(())
}

/// Parses the two ends of LMOVE and BLMOVE.
pub(crate) fn two_ends(args: &[&[u8]]) -> Result<(End, End), CommandError> {
    Ok((End::parse(args[3])?, End::parse(args[4])?))
}

/// Moves one element; `None` if the source does not exist. Both keys may be the same. Events come in the order of Redis
/// 7.0: the push, the pop, and `del` if the source is now empty.
///
/// # Errors
/// [`WrongType`] if a value is not a list. The destination is not checked if the source does not exist.
pub(crate) fn transfer(
    keys: &mut DbHandle<'_>,
    source: &[u8],
    destination: &[u8],
    (from, to): (End, End),
) -> Result<Option<StringValue>, WrongType> {
    if keys.write_as::<List>(source)?.is_none() {
        return Ok(None);
    }
    keys.write_as::<List>(destination)?;
    let element = keys.write_as::<List>(source)?.and_then(|list| from.pop(list));
    if let Some(element) = &element {
        to.push(keys.write_or_create::<List>(destination)?, element.bytes(&mut IntBuffer::new()));
        keys.changed_by(destination, Some(to.pushed()), 0);
        keys.changed(source, from.popped());
        keys.remove_if_empty(source);
    }
    Ok(element)
}
