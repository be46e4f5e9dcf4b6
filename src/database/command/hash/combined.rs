//! HGETEX, HSETEX and HGETDEL, as in Redis 8.8: they read or set fields, and change how long these exist.

use super::expiry::{UPDATED, deadline_cost, for_fields};
use super::field_args::{ExArgs, Time, only_fields};
use super::field_change::{FieldChange, is_held_by_lock, log_deletion, log_fields};
use super::read::write_field;
use super::{event, expire_named_fields, key};
use crate::data_types::value::Hash;
use crate::database::command::cost::{Added, Cost, CostContext};
use crate::database::command::{Access, Command, CommandResult, DataCommand, DataContext, Flags, Spec};
use crate::protocol::reply::Sink;

pub(super) const HGETDEL: DataCommand = Command::new(
    Spec {
        since: "8.0.0",
        summary: "Returns the values of fields and removes these fields.",
        ..for_fields("hgetdel", -5, Flags::WRITE, &key(Access::RW.union(Access::ACCESS).union(Access::DELETE)))
    },
    hgetdel,
);

fn hgetdel(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    expire_named_fields(cx);
    let mut hash = cx.keys.write_as::<Hash>(cx.args[1])?;
    let fields = only_fields(cx.args)?;
    let mut deleted = Vec::new();
    out.array(fields.len());
    for field in fields {
        write_field(hash.as_deref(), field, out);
        if hash.as_mut().is_some_and(|hash| hash.remove(field)) {
            deleted.push(*field);
        }
    }
    if !deleted.is_empty() {
        log_deletion(cx, &deleted);
    }
    Ok(())
}

pub(super) const HGETEX: DataCommand = Command::new(
    Spec {
        since: "8.0.0",
        summary: "Returns the values of fields, and sets or removes their expiration time.",
        syntax: "key expiration=[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | \
                 PERSIST] FIELDS <numfields field [field ...]>",
        cost: Some(hgetex_cost),
        ..for_fields("hgetex", -5, Flags::WRITE, &key(Access::RW.union(Access::ACCESS).union(Access::UPDATE)))
    },
    hgetex,
);

fn hgetex(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    expire_named_fields(cx);
    let argv = cx.args;
    cx.keys.write_as::<Hash>(argv[1])?;
    let ExArgs { fields, time, .. } = ExArgs::of_hgetex(&argv[2..], &cx.keys)?;
    let mut change = match time {
        Time::Set(deadline) if !is_held_by_lock(&cx.keys, argv[1]) => Some(FieldChange::new(Some(deadline), &cx.keys)),
        Time::Remove => Some(FieldChange::new(None, &cx.keys)),
        Time::Set(_) | Time::Keep => None,
    };
    let mut hash = cx.keys.write_as::<Hash>(argv[1])?;
    out.array(fields.len());
    for field in fields {
        write_field(hash.as_deref(), field, out);
        if let (Some(change), Some(hash)) = (&mut change, &mut hash) {
            change.apply(hash, field);
        }
    }
    if let Some(change) = change {
        change.log_and_record(cx);
    }
    Ok(())
}

fn hgetex_cost(cx: &mut CostContext<'_>) -> Cost {
    match ExArgs::of_hgetex(&cx.args[2..], &cx.keys) {
        Ok(ExArgs { fields, time: Time::Set(_), .. }) => deadline_cost(cx, fields),
        _ => Cost::RELEASE,
    }
}

pub(super) const HSETEX: DataCommand = Command::new(
    Spec {
        since: "8.0.0",
        summary: "Sets fields with their expiration time, and returns whether it did.",
        syntax: "key condition=[FNX | FXX] expiration=[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT \
                 unix-time-milliseconds | KEEPTTL] FIELDS <numfields field value [field value ...]>",
        cost: Some(hsetex_cost),
        ..for_fields("hsetex", -6, Flags::WRITE.union(Flags::DENYOOM), UPDATED)
    },
    hsetex,
);

fn hsetex(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (argv, key) = (cx.args, cx.args[1]);
    let ExArgs { fields, time, must_exist } = ExArgs::of_hsetex(&argv[2..], &cx.keys)?;
    let (pairs, _) = fields.as_chunks::<2>();
    expire_named_fields(cx);
    let hash = cx.keys.write_as::<Hash>(key)?;
    let exists = |field| hash.as_ref().is_some_and(|hash| hash.contains(field));
    if must_exist.is_some_and(|must_exist| pairs.iter().any(|[field, _]| exists(field) != must_exist))
        || matches!(time, Time::Set(_)) && is_held_by_lock(&cx.keys, key)
    {
        out.int(0);
        return Ok(());
    }
    let mut change =
        if let Time::Set(deadline) = time { Some(FieldChange::new(Some(deadline), &cx.keys)) } else { None };
    let hash = cx.keys.write_or_create::<Hash>(key)?;
    hash.expect_fields(pairs.len(), cx.limits);
    for [field, value] in pairs {
        if time == Time::Remove {
            hash.remove_deadline(field);
        }
        hash.insert_keeping_deadline(field, value, cx.limits);
        if let Some(change) = &mut change {
            change.apply(hash, field);
        }
    }
    cx.keys.changed_by(key, Some(event("hset")), pairs.len() as u64);
    match time {
        _ if change.as_ref().is_some_and(FieldChange::deletes) => {}
        Time::Set(deadline) => log_fields(&mut cx.keys, &[b"HSETEX", key, b"PXAT"], Some(deadline), fields, 2),
        Time::Keep => log_fields(&mut cx.keys, &[b"HSETEX", key, b"KEEPTTL"], None, fields, 2),
        Time::Remove => cx.keys.log(&[&[&b"HSET"[..], key], fields].concat()),
    }
    if let Some(change) = change {
        change.record(cx);
    }
    out.int(1);
    Ok(())
}

fn hsetex_cost(cx: &mut CostContext<'_>) -> Cost {
    let Ok(ExArgs { fields, time, .. }) = ExArgs::of_hsetex(&cx.args[2..], &cx.keys) else { return Cost::GROWTH };
    let hash = cx.keys.peek_as::<Hash>(cx.args[1]).ok().flatten();
    let fits = |hash: &Hash, [field, value]: &[&[u8]; 2]| {
        let gets_first_deadline = matches!(time, Time::Set(_)) && hash.deadline(field).is_none();
        !gets_first_deadline && hash.get(field).is_some_and(|old| old.len() >= value.len())
    };
    let all_fit = hash.is_some_and(|hash| fields.as_chunks().0.iter().all(|pair| fits(hash, pair)));
    Cost::GROWTH.adding_if(!all_fit, Added::Arguments)
}
