//! The deadlines of keys: EXPIRE, TTL, PERSIST and related commands.

use super::args::{self, TimeUnit, is};
use super::cost::{Added, Cost, CostContext};
use super::lock::{allowed_deadline, is_shared_hold_key};
use super::{Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec};
use crate::base::event::EventClasses;
use crate::base::time::Deadline;
use crate::database::keyspace::{DbHandle, Event, Renewer};
use crate::protocol::reply::Sink;
use std::cmp::Ordering;

pub(super) const COMMANDS: &[DataCommand] =
    &[EXPIRE, PEXPIRE, EXPIREAT, PEXPIREAT, TTL, PTTL, EXPIRETIME, PEXPIRETIME, PERSIST];

const WRITTEN: &[KeySpec] = &[KeySpec::one(1, Access::RW.union(Access::UPDATE))];
const READ: &[KeySpec] = &[KeySpec::one(1, Access::RO.union(Access::ACCESS))];

/// The part of the declaration that the commands have in common that set a deadline.
const fn setter(name: &'static str) -> Spec {
    Spec {
        keys: WRITTEN,
        history: &[("7.0.0", "Accepts a `condition`.")],
        ..Spec::new(name, -3, Group::Generic, Flags::WRITE.union(Flags::FAST))
    }
}

const EXPIRE: DataCommand = Command::new(
    Spec {
        summary: "Sets the time to live of a key in seconds.",
        syntax: "key seconds condition=[NX | XX | GT | LT]",
        cost: Some(expire_cost),
        ..setter("expire")
    },
    |cx, out| expire(cx, out, TimeUnit::Seconds, "expire"),
);

const PEXPIRE: DataCommand = Command::new(
    Spec {
        since: "2.6.0",
        summary: "Sets the time to live of a key in milliseconds.",
        syntax: "key milliseconds condition=[NX | XX | GT | LT]",
        cost: Some(expire_cost),
        ..setter("pexpire")
    },
    |cx, out| expire(cx, out, TimeUnit::Millis, "pexpire"),
);

const EXPIREAT: DataCommand = Command::new(
    Spec {
        since: "1.2.0",
        summary: "Sets the expiration time of a key as a Unix time in seconds.",
        syntax: "key unix-time-seconds condition=[NX | XX | GT | LT]",
        cost: Some(expire_cost),
        ..setter("expireat")
    },
    |cx, out| expire(cx, out, TimeUnit::UnixSeconds, "expireat"),
);

const PEXPIREAT: DataCommand = Command::new(
    Spec {
        since: "2.6.0",
        summary: "Sets the expiration time of a key as a Unix time in milliseconds.",
        syntax: "key unix-time-milliseconds condition=[NX | XX | GT | LT]",
        cost: Some(expire_cost),
        ..setter("pexpireat")
    },
    |cx, out| expire(cx, out, TimeUnit::UnixMillis, "pexpireat"),
);

/// The options after the time.
#[derive(Debug, Clone, Copy, Default)]
struct Conditions {
    /// NX: the key must be persistent.
    persistent: bool,
    /// XX: the key must have a deadline.
    volatile: bool,
    /// GT: the new deadline must be later than the old one.
    later: bool,
    /// LT: the new deadline must be earlier than the old one.
    sooner: bool,
    /// Whether the deadline of an applied entry was given as Unix time.
    wall: bool,
}

impl Conditions {
    fn parse(words: &[&[u8]], applying: bool) -> Result<Self, CommandError> {
        let mut all = Self::default();
        for word in words {
            match word {
                word if is(word, "nx") => all.persistent = true,
                word if is(word, "xx") => all.volatile = true,
                word if is(word, "gt") => all.later = true,
                word if is(word, "lt") => all.sooner = true,
                [b'W', b'A', b'L', b'L'] if applying => all.wall = true,
                _ => return Err(CommandError::quoting(&[b"ERR Unsupported option ", word])),
            }
        }
        if all.persistent && (all.volatile || all.later || all.sooner) {
            const CLASH: &str = "ERR NX and XX, GT or LT options at the same time are not compatible";
            return Err(CommandError::Text(CLASH));
        }
        if all.later && all.sooner {
            return Err(CommandError::Text("ERR GT and LT options at the same time are not compatible"));
        }
        Ok(all)
    }

    /// Whether the deadline may be set. For GT and LT, a persistent key has an infinite TTL (Redis 7.0).
    fn allow(self, old: Option<Deadline>, new: Deadline) -> bool {
        let refused = match old {
            None => self.volatile || self.later,
            Some(old) => self.persistent || self.later && new.at <= old.at || self.sooner && new.at >= old.at,
        };
        !refused
    }
}

const SET: Event = Event::new(EventClasses::GENERIC, "expire");

/// Applies a deadline that the server has moved in this direction. That is no renewal.
pub(crate) fn move_deadline(keys: &mut DbHandle<'_>, key: &[u8], to: Deadline, direction: Ordering) {
    // A persistent key has an infinite TTL.
    if keys.deadline(key).is_some_and(|old| old.map_or(Ordering::Less, |old| to.at.cmp(&old.at)) == direction) {
        keys.set_deadline_by(key, to, Renewer::Server);
        keys.changed(key, SET);
    }
}

/// If the deadline has already passed, deletes the key with event `del`.
fn expire(cx: &mut DataContext<'_>, out: &mut dyn Sink, unit: TimeUnit, command: &'static str) -> CommandResult {
    let key = cx.args[1];
    let is_executing = !cx.keys.recorder.is_applying();
    let conditions = Conditions::parse(&cx.args[3..], !is_executing)?;
    let mut deadline = unit.deadline(args::int(cx.args[2])?, &cx.keys, command)?;
    deadline.wall |= conditions.wall;
    let old = cx.keys.deadline(key).filter(|old| conditions.allow(*old, deadline));
    let may_change_hold = cx.keys.state.locks.has_shared_holds() && is_executing && old.is_some();
    let deadline = if may_change_hold { allowed_deadline(&cx.keys, key, deadline) } else { Some(deadline) };
    let (Some(old), Some(deadline)) = (old, deadline) else {
        out.int(0);
        return Ok(());
    };
    debug_assert!(old.is_none_or(|old| !is_executing || !old.passed(cx.keys.now)));
    if is_executing && deadline.is_too_late(cx.keys.now) {
        cx.keys.delete(key);
        cx.keys.log(&[b"DEL", key]);
    } else if !cx.keys.is_overdue_renewal(key, old, deadline) {
        cx.keys.set_deadline(key, deadline);
        cx.keys.changed(key, SET);
        args::log_until(&mut cx.keys, &[b"PEXPIREAT", key], deadline);
    }
    out.int(1);
    Ok(())
}

fn expire_cost(cx: &mut CostContext<'_>) -> Cost {
    let allows_first = Conditions::parse(&cx.args[3..], false).is_ok_and(|it| !it.volatile && !it.later);
    let sets_deadline = allows_first && args::int(cx.args[2]).is_ok_and(|time| time > 0);
    Cost::RELEASE.adding_if(sets_deadline && cx.is_persistent(1), Added::Attribute)
}

/// The declaration of a command that returns a deadline.
const fn getter(name: &'static str, since: &'static str, summary: &'static str) -> Spec {
    Spec {
        keys: READ,
        since,
        summary,
        syntax: "key",
        ..Spec::new(name, 2, Group::Generic, Flags::READONLY.union(Flags::FAST))
    }
}

const TTL: DataCommand = Command::new(
    Spec {
        tips: &["nondeterministic_output"],
        history: &[("2.8.0", "Returns -2 if the key does not exist.")],
        ..getter(
            "ttl",
            "1.0.0",
            "Returns the time to live of a key in seconds, -1 for a persistent key, -2 for a missing one.",
        )
    },
    |cx, out| write_deadline(cx, out, |cx, deadline| seconds(remaining_ms(cx, deadline))),
);

const PTTL: DataCommand = Command::new(
    Spec {
        tips: &["nondeterministic_output"],
        history: &[("2.8.0", "Returns -2 if the key does not exist.")],
        ..getter(
            "pttl",
            "2.6.0",
            "Returns the time to live of a key in milliseconds, -1 for a persistent key, -2 for a missing one.",
        )
    },
    |cx, out| {
        cx.keys.report(|events| events.lease_read(cx.args[1]));
        write_deadline(cx, out, remaining_ms)
    },
);

const EXPIRETIME: DataCommand = Command::new(
    getter(
        "expiretime",
        "7.0.0",
        "Returns the expiration time as Unix time in seconds, -1 for a persistent key, -2 for a missing one.",
    ),
    |cx, out| write_deadline(cx, out, |cx, deadline| seconds(cx.keys.state.wall_ms(deadline))),
);

const PEXPIRETIME: DataCommand = Command::new(
    getter(
        "pexpiretime",
        "7.0.0",
        "Returns the expiration time as Unix time in milliseconds, -1 for a persistent key, -2 for a missing one.",
    ),
    |cx, out| write_deadline(cx, out, |cx, deadline| cx.keys.state.wall_ms(deadline)),
);

fn write_deadline(
    cx: &mut DataContext<'_>,
    out: &mut dyn Sink,
    number: fn(&DataContext<'_>, Deadline) -> i64,
) -> CommandResult {
    let deadline = cx.keys.inspect(cx.args[1]).map(|(_, deadline)| deadline);
    out.int(match deadline {
        None => -2,
        Some(None) => -1,
        Some(Some(deadline)) => number(cx, deadline),
    });
    Ok(())
}

fn remaining_ms(cx: &DataContext<'_>, deadline: Deadline) -> i64 {
    deadline.at.since(cx.keys.now).saturating_sub(cx.keys.recorder.caller().elapsed_ms).max(0)
}

/// Redis 7.0 rounds to the nearest second.
fn seconds(ms: i64) -> i64 {
    ((i128::from(ms) + 500) / 1000) as i64
}

const PERSIST: DataCommand = Command::new(
    Spec {
        keys: WRITTEN,
        since: "2.2.0",
        summary: "Removes the expiration time of a key.",
        syntax: "key",
        ..Spec::new("persist", 2, Group::Generic, Flags::WRITE.union(Flags::FAST))
    },
    persist,
);

fn persist(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let cleared = !is_shared_hold_key(&cx.keys, cx.args[1]) && cx.keys.clear_deadline(cx.args[1]);
    if cleared {
        cx.keys.changed(cx.args[1], Event::new(EventClasses::GENERIC, "persist"));
    }
    out.int(i64::from(cleared));
    Ok(())
}

#[cfg(test)]
mod tests;
