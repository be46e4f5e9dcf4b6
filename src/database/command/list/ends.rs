//! LPUSH, RPUSH, LPUSHX, RPUSHX, LPOP, RPOP, LMPOP.

use super::{End, key};
use crate::base::number;
use crate::data_types::value::{IntBuffer, List, Scalar, StringValue};
use crate::database::command::cost::growth_if_key_exists;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, args,
};
use crate::database::keyspace::{DbHandle, WrongType};
use crate::protocol::reply::Sink;

const ADDS: Flags = Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST);

pub(super) const LPUSH: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::INSERT)),
        summary: "Adds elements at the head, one after the other, and returns the new length.",
        syntax: "key element [element ...]",
        history: &[("2.4.0", "Accepts several elements.")],
        ..Spec::new("lpush", -3, Group::List, ADDS)
    },
    |cx, out| push(cx, End::Left, out),
);

pub(super) const RPUSH: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::INSERT)),
        summary: "Adds elements at the tail, one after the other, and returns the new length.",
        syntax: "key element [element ...]",
        history: &[("2.4.0", "Accepts several elements.")],
        ..Spec::new("rpush", -3, Group::List, ADDS)
    },
    |cx, out| push(cx, End::Right, out),
);

pub(super) const LPUSHX: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::INSERT)),
        since: "2.2.0",
        summary: "Adds elements at the head of a list if the list exists.",
        syntax: "key element [element ...]",
        history: &[("4.0.0", "Accepts several elements.")],
        cost: Some(growth_if_key_exists),
        ..Spec::new("lpushx", -3, Group::List, ADDS)
    },
    |cx, out| push_if_present(cx, End::Left, out),
);

pub(super) const RPUSHX: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::INSERT)),
        since: "2.2.0",
        summary: "Adds elements at the tail of a list if the list exists.",
        syntax: "key element [element ...]",
        history: &[("4.0.0", "Accepts several elements.")],
        cost: Some(growth_if_key_exists),
        ..Spec::new("rpushx", -3, Group::List, ADDS)
    },
    |cx, out| push_if_present(cx, End::Right, out),
);

fn push_if_present(cx: &mut DataContext<'_>, end: End, out: &mut dyn Sink) -> CommandResult {
    if cx.keys.write_as::<List>(cx.args[1])?.is_some() {
        return push(cx, end, out);
    }
    out.int(0);
    Ok(())
}

fn push(cx: &mut DataContext<'_>, end: End, out: &mut dyn Sink) -> CommandResult {
    let (key, elements) = (cx.args[1], &cx.args[2..]);
    let list = cx.keys.write_or_create::<List>(key)?;
    elements.iter().for_each(|element| end.push(list, element));
    let len = list.len();
    cx.keys.changed_by(key, Some(end.pushed()), elements.len() as u64);
    out.int(len as i64);
    Ok(())
}

pub(super) const LPOP: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::ACCESS).union(Access::DELETE)),
        summary: "Removes and returns elements from the head.",
        syntax: "key [count]",
        history: &[("6.2.0", "Accepts a `count`.")],
        ..Spec::new("lpop", -2, Group::List, Flags::WRITE.union(Flags::FAST))
    },
    |cx, out| pop_command(cx, End::Left, &LPOP.spec, out),
);

pub(super) const RPOP: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::ACCESS).union(Access::DELETE)),
        summary: "Removes and returns elements from the tail, the last one first.",
        syntax: "key [count]",
        history: &[("6.2.0", "Accepts a `count`.")],
        ..Spec::new("rpop", -2, Group::List, Flags::WRITE.union(Flags::FAST))
    },
    |cx, out| pop_command(cx, End::Right, &RPOP.spec, out),
);

fn pop_command(cx: &mut DataContext<'_>, end: End, spec: &Spec, out: &mut dyn Sink) -> CommandResult {
    let key = cx.args[1];
    let count = match cx.args[2..] {
        [] => {
            match pop(&mut cx.keys, key, end)? {
                Some(element) => out.bulk(element.bytes(&mut IntBuffer::new())),
                None => out.nil(),
            }
            return Ok(());
        }
        [count] => args::count(count)?,
        _ => return Err(args::arity(spec)),
    };
    match cx.keys.write_as::<List>(key)? {
        None => out.nil_array(),
        Some(_) if count == 0 => out.array(0),
        Some(_) => {
            pop_and_write(&mut cx.keys, key, end, count, out)?;
        }
    }
    Ok(())
}

/// Pops one element and records the events; deletes an empty list. `None` if the key does not exist.
///
/// # Errors
/// [`WrongType`] if the value is not a list.
pub(crate) fn pop(keys: &mut DbHandle<'_>, key: &[u8], end: End) -> Result<Option<StringValue>, WrongType> {
    let popped = keys.write_as::<List>(key)?.and_then(|list| end.pop(list));
    if popped.is_some() {
        keys.changed(key, end.popped());
        keys.remove_if_empty(key);
    }
    Ok(popped)
}

/// Pops up to `count` elements (at least one) of an existing list, writes them as an array and returns their number.
///
/// # Errors
/// [`WrongType`] if the value is not a list; then no reply is written.
fn pop_and_write(
    keys: &mut DbHandle<'_>,
    key: &[u8],
    end: End,
    count: usize,
    out: &mut dyn Sink,
) -> Result<usize, WrongType> {
    let Some(list) = keys.write_as::<List>(key)? else {
        return Ok(0);
    };
    let (len, popped) = (list.len(), count.min(list.len()));
    out.array(popped);
    let write = |element: Scalar<'_>| out.bulk(element.bytes(&mut IntBuffer::new()));
    if end == End::Left {
        list.range(0..popped).for_each(write);
        list.trim(popped..len);
    } else {
        list.range(len - popped..len).rev().for_each(write);
        list.trim(0..len - popped);
    }
    keys.changed_by(key, Some(end.popped()), popped as u64);
    keys.remove_if_empty(key);
    Ok(popped)
}

pub(super) const LMPOP: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::counted(1, Access::RW.union(Access::ACCESS).union(Access::DELETE))],
        since: "7.0.0",
        summary: "Removes and returns elements from one end of the first list that exists.",
        syntax: "numkeys key [key ...] where=<LEFT | RIGHT> [COUNT count]",
        ..Spec::new("lmpop", -4, Group::List, Flags::WRITE.union(Flags::MOVABLEKEYS))
    },
    |cx, out| {
        let request = MultiPop::parse(&cx.args[1..])?;
        for key in request.keys {
            if request.serve(cx, key, out)? {
                return Ok(());
            }
        }
        out.nil_array();
        Ok(())
    },
);

/// The arguments of LMPOP and BLMPOP.
pub(crate) struct MultiPop<'a> {
    pub(crate) keys: &'a [&'a [u8]],
    end: End,
    count: usize,
}

impl<'a> MultiPop<'a> {
    /// Parses the arguments from `numkeys` on.
    pub(crate) fn parse(words: &'a [&'a [u8]]) -> Result<Self, CommandError> {
        let positive = |arg: &[u8], refusal: &'static str| {
            let number = number::parse_int(arg).and_then(|number| usize::try_from(number).ok());
            number.filter(|number| *number > 0).ok_or(CommandError::Text(refusal))
        };
        let (count, rest) = words.split_first().ok_or(CommandError::Syntax)?;
        let keys = positive(count, "ERR numkeys should be greater than 0")?;
        let (keys, options) = rest.split_at_checked(keys).ok_or(CommandError::Syntax)?;
        let (end, options) = options.split_first().ok_or(CommandError::Syntax)?;
        let end = End::parse(end)?;
        let count = match options {
            [] => 1,
            [word, count, rest @ ..] if args::is(word, "COUNT") => {
                let count = positive(count, "ERR count should be greater than 0")?;
                if !rest.is_empty() {
                    return Err(CommandError::Syntax);
                }
                count
            }
            _ => return Err(CommandError::Syntax),
        };
        Ok(Self { keys, end, count })
    }

    /// Pops from `key`, writes the reply and logs the pop. Returns false if the list does not exist.
    pub(crate) fn serve(&self, cx: &mut DataContext<'_>, key: &[u8], out: &mut dyn Sink) -> Result<bool, CommandError> {
        if cx.keys.write_as::<List>(key)?.is_none() {
            return Ok(false);
        }
        out.array(2);
        out.bulk(key);
        let popped = pop_and_write(&mut cx.keys, key, self.end, self.count, out)?;
        cx.keys.log(&[self.end.pop_name().as_bytes(), key, popped.to_string().as_bytes()]);
        Ok(true)
    }
}
