//! HSET, HMSET, HSETNX, HDEL, HINCRBY, HINCRBYFLOAT.

use super::field_change::log_fields;
use super::{event, expire_named_fields, key};
use crate::base::limits::NUMBER_BYTES_MAX;
use crate::base::number::LongDouble;
use crate::data_types::value::{Hash, IncrementError, IntBuffer};
use crate::database::command::cost::{Added, Cost, CostContext, Purpose};
use crate::database::command::lock::log_session_lease;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, Spec, args,
};
use crate::lock::leases::forgotten::nested_count;
use crate::lock::leases::max_hold;
use crate::protocol::reply::Sink;

const ADDS: Flags = Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST);

pub(super) const HSET: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::UPDATE)),
        since: "2.0.0",
        summary: "Sets fields and returns how many of them are new.",
        syntax: "key field value [field value ...]",
        history: &[("4.0.0", "Accepts several fields.")],
        cost: Some(set_fields_cost),
        ..Spec::new("hset", -4, Group::Hash, ADDS)
    },
    |cx, out| {
        let created = set_fields(cx, &HSET.spec)?;
        out.int(created);
        Ok(())
    },
);

pub(super) const HMSET: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::UPDATE)),
        since: "2.0.0",
        summary: "Sets fields and returns OK.",
        syntax: "key field value [field value ...]",
        replaced_by: Some(("4.0.0", "`HSET`")),
        cost: Some(set_fields_cost),
        ..Spec::new("hmset", -4, Group::Hash, ADDS)
    },
    |cx, out| {
        set_fields(cx, &HMSET.spec)?;
        out.status("OK");
        Ok(())
    },
);

/// Sets all pairs and returns the number of new fields. Setting a field to its current value counts as a change (Redis
/// 7.0).
fn set_fields(cx: &mut DataContext<'_>, spec: &Spec) -> Result<i64, CommandError> {
    let (pairs, []) = cx.args[2..].as_chunks::<2>() else {
        return Err(args::arity(spec));
    };
    expire_named_fields(cx);
    let mut hash = cx.keys.write_or_create::<Hash>(cx.args[1])?.filler(cx.limits);
    let created = pairs.iter().filter(|[field, value]| hash.insert(field, value, None)).count() as i64;
    cx.keys.changed_by(cx.args[1], Some(event("hset")), pairs.len() as u64);
    Ok(created)
}

/// Some libraries store the number of holds or the end of a lease with HSET.
fn set_fields_cost(cx: &mut CostContext<'_>) -> Cost {
    let old_len = |field| field_len(cx, field);
    match cx.args[2..].as_chunks() {
        ([[field, number]], []) if number.len() <= NUMBER_BYTES_MAX && old_len(field).is_some() => Cost::UPDATE,
        (pairs, _) => {
            let adds = pairs.iter().any(|[field, value]| old_len(field).is_none_or(|len| len < value.len()));
            let replaced_bytes = pairs.iter().map(|[field, _]| old_len(field)).sum();
            Cost::GROWTH.adding_if(adds, Added::Arguments).replacing(replaced_bytes)
        }
    }
}

/// The length of the value that a field of the request's key has; `None` if it has none.
fn field_len(cx: &CostContext<'_>, field: &[u8]) -> Option<usize> {
    let hash = cx.keys.peek_as::<Hash>(cx.args[1]).ok()??;
    Some(hash.get(field)?.bytes(&mut IntBuffer::new()).len())
}

pub(super) const HSETNX: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::INSERT)),
        since: "2.0.0",
        summary: "Sets a field if it does not exist.",
        syntax: "key field value",
        cost: Some(hsetnx_cost),
        ..Spec::new("hsetnx", 4, Group::Hash, ADDS)
    },
    |cx, out| {
        expire_named_fields(cx);
        let hash = cx.keys.write_or_create::<Hash>(cx.args[1])?;
        let absent = !hash.contains(cx.args[2]);
        if absent {
            hash.insert(cx.args[2], cx.args[3], cx.limits);
            cx.keys.changed(cx.args[1], event("hset"));
        }
        out.int(i64::from(absent));
        Ok(())
    },
);

fn hsetnx_cost(cx: &mut CostContext<'_>) -> Cost {
    Cost::GROWTH.adding_if(field_len(cx, cx.args[2]).is_none(), Added::Arguments)
}

pub(super) const HDEL: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::DELETE)),
        since: "2.0.0",
        summary: "Removes fields and returns how many existed. A hash without fields is deleted.",
        syntax: "key field [field ...]",
        history: &[("2.4.0", "Accepts several fields.")],
        ..Spec::new("hdel", -3, Group::Hash, Flags::WRITE.union(Flags::FAST))
    },
    hdel,
);

fn hdel(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    expire_named_fields(cx);
    let mut removed = 0;
    if let Some(hash) = cx.keys.write_as::<Hash>(cx.args[1])? {
        removed = cx.args[2..].iter().filter(|field| hash.remove(field)).count();
        if removed > 0 {
            fields_deleted(cx, &cx.args[2..], removed);
        }
    }
    out.int(removed as i64);
    Ok(())
}

/// Records that the hash in the request has lost `count` of these fields. They may have been the owners of a lock.
pub(super) fn fields_deleted(cx: &mut DataContext<'_>, fields: &[&[u8]], count: usize) {
    log_session_lease(&mut cx.keys, cx.args[1]);
    cx.keys.fields_removed(cx.args[1], fields);
    cx.keys.changed_by(cx.args[1], Some(event("hdel")), count as u64);
    cx.keys.remove_if_empty(cx.args[1]);
}

pub(super) const HINCRBY: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::ACCESS).union(Access::UPDATE)),
        since: "2.0.0",
        summary: "Adds to the integer in a field and returns the sum. A missing field counts as 0.",
        syntax: "key field increment",
        cost: Some(hincrby_cost),
        ..Spec::new("hincrby", 4, Group::Hash, ADDS)
    },
    hincrby,
);

fn hincrby(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let by = args::int(cx.args[3])?;
    if let Some(error) = cx.keys.refuse_recount(cx.args[1], by) {
        return Err(CommandError::Owned(error));
    }
    if cx.keys.is_overdue_reentry(cx.args[1], by) {
        return Err(CommandError::Text(max_hold::REENTRY));
    }

    expire_named_fields(cx);
    // If the hash was created here, the increment cannot fail, so the hash is not empty.
    let hash = cx.keys.write_or_create::<Hash>(cx.args[1])?;
    let sum = hash.increment(cx.args[2], by, cx.limits).map_err(|error| match error {
        IncrementError::NotInteger => CommandError::Text("ERR hash value is not an integer"),
        IncrementError::Overflow => CommandError::Overflow,
    })?;
    if let Some(count) = nested_count(hash, cx.args[2], by, sum) {
        cx.keys.note_recount(cx.args[1], count.saturating_sub(by), count);
    }
    cx.keys.changed(cx.args[1], event("hincrby"));
    out.int(sum);
    Ok(())
}

/// Scripts count in a field how often its owner holds a reentrant lock.
fn hincrby_cost(cx: &mut CostContext<'_>) -> Cost {
    match field_len(cx, cx.args[2]) {
        Some(_) if cx.script_keys.is_some() => Cost::RELEASE,
        Some(_) => Cost::UPDATE,
        None => Cost::new(Purpose::Growth, Added::Arguments),
    }
}

pub(super) const HINCRBYFLOAT: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::ACCESS).union(Access::UPDATE)),
        since: "2.6.0",
        summary: "Adds to the number in a field and returns the sum. A missing field counts as 0.",
        syntax: "key field increment=double",
        ..Spec::new("hincrbyfloat", 4, Group::Hash, ADDS)
    },
    hincrbyfloat,
);

fn hincrbyfloat(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let [_, key, field, by] = cx.args[..] else { unreachable!("arity has been checked") };
    let by = LongDouble::parse(by).ok_or(CommandError::NotFloat)?;
    if by.is_infinite() {
        return Err(CommandError::Text("ERR value is NaN or Infinity"));
    }
    expire_named_fields(cx);
    let stored = cx.keys.write_as::<Hash>(key)?.and_then(|hash| hash.get(field));
    let sum = match stored {
        None => Some(by),
        Some(value) => LongDouble::parse(value.bytes(&mut IntBuffer::new()))
            .ok_or(CommandError::Text("ERR hash value is not a float"))?
            .checked_add(by),
    };
    let sum = sum.ok_or(CommandError::Text("ERR increment would produce NaN or Infinity"))?.to_text();
    let hash = cx.keys.write_or_create::<Hash>(key)?;
    hash.insert_keeping_deadline(field, &sum, cx.limits);
    match hash.deadline(field) {
        None => cx.keys.log(&[b"HSET", key, field, &sum]),
        Some(_) => log_fields(&mut cx.keys, &[b"HSETEX", key, b"KEEPTTL"], None, &[field, &sum], 2),
    }
    cx.keys.changed(key, event("hincrbyfloat"));
    out.bulk(&sum);
    Ok(())
}
