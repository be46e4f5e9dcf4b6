//! Intersections, unions and differences of sets, returned or stored.

use super::{event, store, write_members};
use crate::base::number;
use crate::data_types::value::{EncodingLimits, IntBuffer, Scalar, Set, Value};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, args,
};
use crate::database::keyspace::DbHandle;
use crate::protocol::reply::Sink;
use ahash::AHashSet;
use std::ptr;

const ALL_KEYS: &[KeySpec] = &[KeySpec::range(1, -1, 1, Access::RO.union(Access::ACCESS))];
const STORE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM);
const UNORDERED: &[&str] = &["nondeterministic_output_order"];

const fn store_keys(destination: Access) -> [KeySpec; 2] {
    [KeySpec::one(1, destination.union(Access::UPDATE)), KeySpec::range(2, -1, 1, Access::RO.union(Access::ACCESS))]
}

/// Reads all sets first, so that a miss is counted and a wrong type refused even after a missing key.
fn sets<'a>(database: &'a mut DbHandle<'_>, keys: &[&[u8]]) -> Result<Vec<Option<&'a Set>>, CommandError> {
    for key in keys {
        database.read_as::<Set>(key)?;
    }
    let database: &DbHandle<'_> = database;
    Ok(keys.iter().map(|key| database.peek_as::<Set>(key)).collect::<Result<_, _>>()?)
}

pub(super) const SINTER: DataCommand = Command::new(
    Spec {
        keys: ALL_KEYS,
        summary: "Returns the intersection of sets.",
        syntax: "key [key ...]",
        tips: UNORDERED,
        ..Spec::new("sinter", -2, Group::Set, Flags::READONLY)
    },
    sinter,
);

fn sinter(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let common = intersection(sets(&mut cx.keys, &cx.args[1..])?, usize::MAX);
    out.set(common.len());
    common.iter().for_each(|member| out.bulk(member.bytes(&mut IntBuffer::new())));
    Ok(())
}

pub(super) const SINTERSTORE: DataCommand = Command::new(
    Spec {
        keys: &store_keys(Access::RW),
        summary: "Stores the intersection of sets and returns its size.",
        syntax: "destination key [key ...]",
        ..Spec::new("sinterstore", -3, Group::Set, STORE_FLAGS)
    },
    sinterstore,
);

fn sinterstore(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let common = intersection(sets(&mut cx.keys, &cx.args[2..])?, usize::MAX);
    let result = set_of(common, cx.limits);
    store(&mut cx.keys, cx.args[1], Value::Set(result), event("sinterstore"), out)
}

pub(super) const SINTERCARD: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::counted(1, Access::RO.union(Access::ACCESS))],
        since: "7.0.0",
        summary: "Returns the size of the intersection of sets, counted up to a limit.",
        syntax: "numkeys key [key ...] [LIMIT limit]",
        ..Spec::new("sintercard", -3, Group::Set, Flags::READONLY.union(Flags::MOVABLEKEYS))
    },
    sintercard,
);

fn sintercard(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let count = number::parse_int(cx.args[1]).filter(|count| *count > 0);
    let count = count.ok_or(CommandError::Text("ERR numkeys should be greater than 0"))? as usize;
    let rest = &cx.args[2..];
    if count > rest.len() {
        return Err(CommandError::Text("ERR Number of keys can't be greater than number of args"));
    }
    let (keys, options) = rest.split_at(count);
    let mut limit = 0;
    for pair in options.chunks(2) {
        match *pair {
            [word, given] if args::is(word, "LIMIT") => {
                limit = args::count(given).map_err(|_| CommandError::Text("ERR LIMIT can't be negative"))?;
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    let limit = if limit == 0 { usize::MAX } else { limit };
    out.int(intersection(sets(&mut cx.keys, keys)?, limit).len() as i64);
    Ok(())
}

/// Keeps each set only once. A request can name a large set a million times.
fn remove_repetitions(sets: &mut Vec<&Set>) {
    if sets.len() > 2 {
        let mut seen = AHashSet::with_capacity(sets.len());
        sets.retain(|set| seen.insert(ptr::from_ref(*set)));
    }
}

/// The first `limit` members that are in all sets. Iterates over the smallest set.
fn intersection(sets: Vec<Option<&Set>>, limit: usize) -> Vec<Scalar<'_>> {
    let Some(mut sets) = sets.into_iter().collect::<Option<Vec<&Set>>>() else {
        return Vec::new();
    };
    sets.sort_by_key(|set| set.len());
    remove_repetitions(&mut sets);
    let Some((smallest, others)) = sets.split_first() else {
        return Vec::new();
    };
    let everywhere = |member: &Scalar<'_>| {
        let mut buffer = IntBuffer::new();
        let member = member.bytes(&mut buffer);
        others.iter().all(|set| set.contains(member))
    };
    smallest.iter().filter(everywhere).take(limit).collect()
}

pub(super) const SUNION: DataCommand = Command::new(
    Spec {
        keys: ALL_KEYS,
        summary: "Returns the union of sets.",
        syntax: "key [key ...]",
        tips: UNORDERED,
        ..Spec::new("sunion", -2, Group::Set, Flags::READONLY)
    },
    |cx, out| {
        write_members(&union(&sets(&mut cx.keys, &cx.args[1..])?, cx.limits), out);
        Ok(())
    },
);

pub(super) const SUNIONSTORE: DataCommand = Command::new(
    Spec {
        keys: &store_keys(Access::OW),
        summary: "Stores the union of sets and returns its size.",
        syntax: "destination key [key ...]",
        ..Spec::new("sunionstore", -3, Group::Set, STORE_FLAGS)
    },
    |cx, out| {
        let result = union(&sets(&mut cx.keys, &cx.args[2..])?, cx.limits);
        store(&mut cx.keys, cx.args[1], Value::Set(result), event("sunionstore"), out)
    },
);

fn union(sets: &[Option<&Set>], limits: &EncodingLimits) -> Set {
    let mut sets: Vec<&Set> = sets.iter().flatten().copied().collect();
    remove_repetitions(&mut sets);
    set_of(sets.into_iter().flat_map(Set::iter), limits)
}

fn set_of<'a>(members: impl IntoIterator<Item = Scalar<'a>>, limits: &EncodingLimits) -> Set {
    let mut set = Set::new();
    let mut filler = set.filler(limits);
    for member in members {
        filler.insert(member.bytes(&mut IntBuffer::new()));
    }
    set
}

pub(super) const SDIFF: DataCommand = Command::new(
    Spec {
        keys: ALL_KEYS,
        summary: "Returns the difference between the first set and the others.",
        syntax: "key [key ...]",
        tips: UNORDERED,
        ..Spec::new("sdiff", -2, Group::Set, Flags::READONLY)
    },
    |cx, out| {
        write_members(&difference(&sets(&mut cx.keys, &cx.args[1..])?, cx.limits), out);
        Ok(())
    },
);

pub(super) const SDIFFSTORE: DataCommand = Command::new(
    Spec {
        keys: &store_keys(Access::OW),
        summary: "Stores the difference between the first set and the others, and returns its size.",
        syntax: "destination key [key ...]",
        ..Spec::new("sdiffstore", -3, Group::Set, STORE_FLAGS)
    },
    |cx, out| {
        let result = difference(&sets(&mut cx.keys, &cx.args[2..])?, cx.limits);
        store(&mut cx.keys, cx.args[1], Value::Set(result), event("sdiffstore"), out)
    },
);

/// Either searches the other sets for each member of the first, or removes their members from a copy of it. The choice
/// is that of Redis 7.0, because it determines the encoding of the stored result.
fn difference(sets: &[Option<&Set>], limits: &EncodingLimits) -> Set {
    let Some((Some(first), others)) = sets.split_first() else {
        return Set::new();
    };
    let mut others: Vec<&Set> = others.iter().flatten().copied().collect();
    if others.iter().any(|set| ptr::eq(*set, *first)) {
        return Set::new();
    }
    let asking = (others.len() + 1) * first.len() / 2;
    let removing = first.len() + others.iter().map(|set| set.len()).sum::<usize>();
    remove_repetitions(&mut others);
    let mut buffer = IntBuffer::new();
    if asking <= removing {
        let is_only_in_first = |member: &Scalar<'_>| {
            let member = member.bytes(&mut buffer);
            !others.iter().any(|set| set.contains(member))
        };
        return set_of(first.iter().filter(is_only_in_first), limits);
    }
    let mut result = set_of(first.iter(), limits);
    for set in others {
        for member in set.iter() {
            result.remove(member.bytes(&mut buffer));
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_sets_are_searched_once() {
        let (a, b) = (Set::new(), Set::new());
        let mut sets = [&a, &b].repeat(1000);
        remove_repetitions(&mut sets);
        assert!(matches!(*sets, [first, second] if ptr::eq(first, &a) && ptr::eq(second, &b)));
    }
}
