//! ZPOPMIN, ZPOPMAX and ZMPOP, and the functions that the blocking commands share with them.

use super::{announce, event, key, write_entry};
use crate::base::number;
use crate::data_types::value::{IntBuffer, SortedSet, StringValue};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, args,
};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use smallvec::SmallVec;

/// What a pop does to its key.
pub(crate) const POP_ACCESS: Access = Access::RW.union(Access::ACCESS).union(Access::DELETE);

/// The end from which members are popped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The lowest score first.
    Min,
    /// The highest score first.
    Max,
}

/// Members with their scores, in the order in which they were popped.
pub(crate) type Popped = SmallVec<(StringValue, f64), 1>;

/// Pops up to `count` members (default: one), and logs ZPOPMIN or ZPOPMAX. `None` if the key does not exist; empty for
/// a count of 0.
///
/// # Errors
/// WRONGTYPE.
pub(crate) fn pop(
    cx: &mut DataContext<'_>,
    key: &[u8],
    end: End,
    count: Option<usize>,
) -> Result<Option<Popped>, CommandError> {
    let Some(set) = cx.keys.write_as::<SortedSet>(key)? else {
        return Ok(None);
    };
    let (len, wanted) = (set.len(), count.unwrap_or(1).min(set.len()));
    let (ranks, event_name, effect): (_, _, &[u8]) = match end {
        End::Min => (0..wanted, "zpopmin", b"ZPOPMIN"),
        End::Max => (len - wanted..len, "zpopmax", b"ZPOPMAX"),
    };
    let mut popped: Popped = set.take_range(ranks);
    if end == End::Max {
        popped.reverse();
    }
    if !popped.is_empty() {
        cx.keys.changed_by(key, Some(event(event_name)), popped.len() as u64);
        cx.keys.remove_if_empty(key);
        match count {
            None => cx.keys.log(&[effect, key]),
            Some(_) => cx.keys.log(&[effect, key, IntBuffer::new().format(popped.len() as i64)]),
        }
    }
    Ok(Some(popped))
}

/// Writes popped members as ZMPOP and BZMPOP do: the key and a list of pairs, in RESP2 and RESP3.
pub(crate) fn write_popped(key: &[u8], popped: &Popped, out: &mut dyn Sink) {
    out.array(2);
    out.bulk(key);
    out.array(popped.len());
    for (member, score) in popped {
        out.array(2);
        out.bulk(member.bytes(&mut IntBuffer::new()));
        out.double(*score);
    }
}

pub(super) const ZPOPMIN: DataCommand = Command::new(
    Spec {
        keys: &key(POP_ACCESS),
        since: "5.0.0",
        summary: "Removes and returns the members with the lowest scores.",
        syntax: "key [count]",
        ..Spec::new("zpopmin", -2, Group::SortedSet, Flags::WRITE.union(Flags::FAST))
    },
    |cx, out| pop_here(cx, End::Min, out),
);

pub(super) const ZPOPMAX: DataCommand = Command::new(
    Spec {
        keys: &key(POP_ACCESS),
        since: "5.0.0",
        summary: "Removes and returns the members with the highest scores.",
        syntax: "key [count]",
        ..Spec::new("zpopmax", -2, Group::SortedSet, Flags::WRITE.union(Flags::FAST))
    },
    |cx, out| pop_here(cx, End::Max, out),
);

fn pop_here(cx: &mut DataContext<'_>, end: End, out: &mut dyn Sink) -> CommandResult {
    let count = match cx.args[2..] {
        [] => None,
        [count] => Some(args::count(count)?),
        _ => return Err(CommandError::Syntax),
    };
    let popped = pop(cx, cx.args[1], end, count)?.unwrap_or_default();
    if count.is_none() && !popped.is_empty() {
        out.array(2);
    } else {
        announce(popped.len(), true, out);
    }
    for (member, score) in &popped {
        let mut buffer = IntBuffer::new();
        let member = member.bytes(&mut buffer);
        if count.is_none() {
            // Without a count, the RESP3 reply has no inner list either.
            out.bulk(member);
            out.double(*score);
        } else {
            write_entry(member, *score, true, out);
        }
    }
    Ok(())
}

/// The arguments of ZMPOP, and of BZMPOP after its timeout.
pub(crate) struct MultiKeyPop<'a> {
    /// The keys in the order in which they are tried.
    pub(crate) keys: Argv<'a>,
    /// The end to pop from.
    pub(crate) end: End,
    /// The maximum number of members; at least 1.
    pub(crate) count: usize,
}

impl<'a> MultiKeyPop<'a> {
    /// Parses `words` from the number of keys on.
    ///
    /// # Errors
    /// `ERR numkeys should be greater than 0`, `ERR count should be greater than 0`, `ERR syntax error`.
    pub(crate) fn parse(words: Argv<'a>) -> Result<Self, CommandError> {
        let positive = |word: &[u8], refusal| {
            let number = number::parse_int(word).filter(|number| *number > 0);
            number.map(|number| number as usize).ok_or(CommandError::Text(refusal))
        };
        let [numkeys, rest @ ..] = words else {
            return Err(CommandError::Syntax);
        };
        let numkeys = positive(numkeys, "ERR numkeys should be greater than 0")?;
        let Some((keys, [end, options @ ..])) = rest.split_at_checked(numkeys) else {
            return Err(CommandError::Syntax);
        };
        let end = match end {
            end if args::is(end, "MIN") => End::Min,
            end if args::is(end, "MAX") => End::Max,
            _ => return Err(CommandError::Syntax),
        };
        let count = match options {
            [] => 1,
            [word, count, rest @ ..] if args::is(word, "COUNT") => {
                let count = positive(count, "ERR count should be greater than 0")?;
                if rest.is_empty() { count } else { return Err(CommandError::Syntax) }
            }
            _ => return Err(CommandError::Syntax),
        };
        Ok(Self { keys, end, count })
    }
}

pub(super) const ZMPOP: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::counted(1, POP_ACCESS)],
        since: "7.0.0",
        summary: "Removes and returns members of the first sorted set that exists.",
        syntax: "numkeys key [key ...] where=<MIN | MAX> [COUNT count]",
        ..Spec::new("zmpop", -4, Group::SortedSet, Flags::WRITE.union(Flags::MOVABLEKEYS))
    },
    zmpop,
);

fn zmpop(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let MultiKeyPop { keys, end, count } = MultiKeyPop::parse(&cx.args[1..])?;
    for key in keys {
        if let Some(popped) = pop(cx, key, end, Some(count))? {
            write_popped(key, &popped, out);
            return Ok(());
        }
    }
    out.nil_array();
    Ok(())
}
