//! SET, the older commands with the same effect, and the commands that also read. This is the hottest path of a lock
//! server: SET allocates only the value, and a failed SET NX is one lookup.

use super::{WRITE, WRITE_FAST, event, has_digest, write_string};
use crate::base::event::EventClasses;
use crate::base::limits::TOKEN_BYTES_MAX;
use crate::base::time::Deadline;
use crate::data_types::value::{StringValue, Value};
use crate::database::command::args::{self, TimeUnit, is};
use crate::database::command::cost::{Added, Cost, CostContext, Purpose};
use crate::database::command::lock::{is_shared_hold_key, log_session_lease};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec,
};
use crate::database::effect::Effect;
use crate::database::keyspace::{DbHandle, Event, NewDeadline};
use crate::lock::StringOrigin;
use crate::lock::recognition::acquisition::stores_result_of_release;
use crate::protocol::reply::Sink;
use smallvec::SmallVec;

const SET_EVENT: Event = event("set");
const EXPIRE_EVENT: Event = Event::new(EventClasses::GENERIC, "expire");
const PERSIST_EVENT: Event = Event::new(EventClasses::GENERIC, "persist");

pub(super) const SET: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::UPDATE).union(Access::VARIABLE_FLAGS))],
        replaces_with: &["XX", "IFEQ", "IFDEQ"],
        summary: "Sets the string value of a key, optionally with a condition and an expiration time.",
        syntax: "key value condition=[NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] \
                 expiration=[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | \
                 KEEPTTL]",
        history: &[
            ("2.6.12", "Accepts a `condition`, `EX` and `PX`."),
            ("6.0.0", "Accepts `KEEPTTL`."),
            ("6.2.0", "Accepts `GET`, `EXAT` and `PXAT`."),
            ("7.0.0", "Accepts GET with NX."),
            ("8.4.0", "Accepts `IFEQ`, `IFNE`, `IFDEQ` and `IFDNE`."),
        ],
        cost: Some(set_cost),
        ..Spec::new("set", -3, Group::String, WRITE)
    },
    set,
);

/// The condition of SET. `Equal` and `Different` are IFEQ and IFNE of Redis 8.4 (IFEQ also of Valkey 8.1);
/// IFDEQ and IFDNE compare the digest instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition<'a> {
    Always,
    Missing,
    Present,
    Equal(&'a [u8]),
    Different(&'a [u8]),
    EqualDigest(&'a [u8]),
    DifferentDigest(&'a [u8]),
}

impl Condition<'_> {
    /// # Errors
    /// WRONGTYPE if the option compares a value that is not a string; a digest has the wrong length.
    #[inline(always)]
    pub(super) fn holds(self, keys: &mut DbHandle<'_>, key: &[u8]) -> Result<bool, CommandError> {
        Ok(match self {
            Self::Always => true,
            Self::Missing => !keys.exists(key),
            Self::Present => keys.exists(key),
            Self::Equal(value) => equals(keys, key, value)? == Some(true),
            Self::Different(value) => equals(keys, key, value)? != Some(true),
            Self::EqualDigest(digest) => digest_equals(keys, key, digest)?,
            Self::DifferentDigest(digest) => !digest_equals(keys, key, digest)?,
        })
    }
}

/// Whether the string at `key` equals `value`; `None` if the key does not exist.
fn equals(keys: &mut DbHandle<'_>, key: &[u8], value: &[u8]) -> Result<Option<bool>, CommandError> {
    Ok(keys.write_as::<StringValue>(key)?.map(|there| there.scalar() == *value))
}

/// Whether `key` exists, and its string has this digest.
fn digest_equals(keys: &mut DbHandle<'_>, key: &[u8], digest: &[u8]) -> Result<bool, CommandError> {
    keys.write_as::<StringValue>(key)?.map_or(Ok(false), |there| has_digest(there, digest))
}

pub(super) struct Options<'a> {
    pub(super) condition: Condition<'a>,
    pub(super) answers_old: bool,
    keeps_deadline: bool,
    lifetime: Option<(TimeUnit, &'a [u8])>,
    wall: bool,
}

impl<'a> Options<'a> {
    /// Redis 7.0: if a time option is repeated with the same unit, the last one counts; another unit is an error.
    #[inline(always)]
    pub(super) fn parse(argv: &[&'a [u8]], keys: &DbHandle<'_>) -> Result<Self, CommandError> {
        let mut options = Self {
            condition: Condition::Always,
            answers_old: false,
            keeps_deadline: false,
            lifetime: None,
            wall: false,
        };
        let mut rest = argv.iter().copied();
        while let Some(word) = rest.next() {
            if let Some(unit) = time_unit(word) {
                let time = rest.next().ok_or(CommandError::Syntax)?;
                if options.keeps_deadline || options.lifetime.is_some_and(|(other, _)| other != unit) {
                    return Err(CommandError::Syntax);
                }
                options.lifetime = Some((unit, time));
            } else if is(word, "get") {
                options.answers_old = true;
            } else if is(word, "keepttl") && options.lifetime.is_none() {
                options.keeps_deadline = true;
            } else if args::is_wall(word, keys) {
                options.wall = true;
            } else {
                options.add_condition(word, &mut rest)?;
            }
        }
        Ok(options)
    }

    /// The deadline that the options give to a key.
    #[inline(always)]
    pub(super) fn new_deadline(&self, keys: &DbHandle<'_>, command: &'static str) -> Result<NewDeadline, CommandError> {
        Ok(match self.lifetime {
            Some((unit, time)) => {
                let mut until = deadline(keys, unit, time, command)?;
                until.wall |= self.wall;
                NewDeadline::At(until)
            }
            None if self.keeps_deadline => NewDeadline::Unchanged,
            None => NewDeadline::None,
        })
    }

    fn add_condition(&mut self, word: &[u8], rest: &mut impl Iterator<Item = &'a [u8]>) -> CommandResult {
        let condition = if is(word, "nx") {
            Condition::Missing
        } else if is(word, "xx") {
            Condition::Present
        } else if is(word, "ifeq") {
            Condition::Equal(rest.next().ok_or(CommandError::Syntax)?)
        } else if is(word, "ifne") {
            Condition::Different(rest.next().ok_or(CommandError::Syntax)?)
        } else if is(word, "ifdeq") {
            Condition::EqualDigest(rest.next().ok_or(CommandError::Syntax)?)
        } else if is(word, "ifdne") {
            Condition::DifferentDigest(rest.next().ok_or(CommandError::Syntax)?)
        } else {
            return Err(CommandError::Syntax);
        };
        let again = matches!(condition, Condition::Missing | Condition::Present) && self.condition == condition;
        if self.condition != Condition::Always && !again {
            return Err(CommandError::Syntax);
        }
        self.condition = condition;
        Ok(())
    }
}

fn time_unit(word: &[u8]) -> Option<TimeUnit> {
    match word.len() {
        2 if is(word, "px") => Some(TimeUnit::Millis),
        2 if is(word, "ex") => Some(TimeUnit::Seconds),
        4 if is(word, "pxat") => Some(TimeUnit::UnixMillis),
        4 if is(word, "exat") => Some(TimeUnit::UnixSeconds),
        _ => None,
    }
}

/// The deadline for an option of SET or GETEX, or for the argument of SETEX.
#[inline]
fn deadline(keys: &DbHandle<'_>, unit: TimeUnit, time: &[u8], command: &'static str) -> Result<Deadline, CommandError> {
    let value = args::int(time)?;
    if value <= 0 && !keys.recorder.is_applying() {
        return Err(CommandError::InvalidExpire(command));
    }
    unit.deadline(value, keys, command)
}

fn set(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, value) = (cx.args[1], cx.args[2]);
    let options = Options::parse(&cx.args[3..], &cx.keys)?;
    let keep = options.new_deadline(&cx.keys, "set")?;
    let holds = options.condition.holds(&mut cx.keys, key)?;
    if options.answers_old {
        write_string(cx.keys.read_as(key)?, out);
    }
    if !holds {
        match options.condition {
            Condition::Missing => cx.keys.count_refused_lock(key, value),
            Condition::Equal(owner) => cx.keys.report(|events| events.owner_missing(key, owner)),
            _ => {}
        }
        if !options.answers_old {
            out.nil();
        }
        return Ok(());
    }
    if options.keeps_deadline {
        log_session_lease(&mut cx.keys, key);
    }
    let by = match options.condition {
        Condition::Missing => StringOrigin::Nx,
        Condition::Always => match unconditional(cx) {
            // Like GETSET, with which some libraries take over a lock.
            StringOrigin::Cache if options.answers_old => StringOrigin::Plain,
            by => by,
        },
        _ => {
            cx.keys.note_conditional_write(key, value);
            StringOrigin::Unknown
        }
    };
    store_by(cx, key, value, keep, by);
    if !options.answers_old {
        out.status("OK");
    }
    Ok(())
}

fn set_cost(cx: &mut CostContext<'_>) -> Cost {
    let (key, value) = (cx.args[1], cx.args[2]);
    let only_replaces = !SET.spec.may_grow(cx.args);
    let purpose = match only_replaces {
        true if value.len() <= TOKEN_BYTES_MAX => Purpose::Release,
        true => Purpose::Replacement,
        false => store_purpose(cx, value),
    };
    let completes_release = cx.has_changed_data && stores_result_of_release(cx.args);
    let options = Options::parse(&cx.args[3..], &cx.keys).ok().filter(|_| !completes_release);
    // A script that renews several locks sends a write without effect for each lock that it has lost.
    let effective = options.filter(|options| match cx.exists(1) {
        true => options.condition.holds(&mut cx.keys, key).unwrap_or(false),
        false => !only_replaces,
    });
    match effective {
        Some(options) => store_cost(cx, purpose, value, options.lifetime.is_some()),
        None => Cost::new(purpose, Added::Nothing),
    }
}

/// To store the token that a lock already has is a renewal.
fn store_purpose(cx: &mut CostContext<'_>, value: &[u8]) -> Purpose {
    let is_same = matches!(cx.keys.peek(cx.args[1]), Some(Value::String(held)) if held.scalar() == *value);
    if is_same && value.len() <= TOKEN_BYTES_MAX && !cx.is_persistent(1) { Purpose::Release } else { Purpose::Growth }
}

/// The cost of [`store_by`].
fn store_cost(cx: &mut CostContext<'_>, purpose: Purpose, value: &[u8], sets_deadline: bool) -> Cost {
    let old_len = if let Some(Value::String(old)) = cx.keys.peek(cx.args[1]) { Some(old.len()) } else { None };
    let added = match old_len {
        Some(len) if len >= value.len() && sets_deadline && cx.is_persistent(1) => Added::Attribute,
        Some(len) if len >= value.len() => Added::Nothing,
        _ => Added::Arguments,
    };
    Cost::new(purpose, added).replacing(old_len)
}

/// The origin of a string that a command stores without a condition. A script may have checked one itself, and WATCH
/// is one.
#[inline]
fn unconditional(cx: &DataContext<'_>) -> StringOrigin {
    let recorder = &*cx.keys.recorder;
    if cx.keys.recorder.caller().is_scripted || recorder.is_applying() {
        StringOrigin::Unknown
    } else if recorder.caller().is_watched {
        StringOrigin::Plain
    } else {
        StringOrigin::Cache
    }
}

/// Stores the value with the event `set`, and logs nothing. Returns the origin that its effect must name.
#[inline(always)]
fn store_unlogged(
    cx: &mut DataContext<'_>,
    key: &[u8],
    value: &[u8],
    keep: NewDeadline,
    by: StringOrigin,
) -> StringOrigin {
    let by =
        if cx.keys.recorder.caller().is_scripted && by == StringOrigin::Unknown { StringOrigin::Script } else { by };
    let origin = cx.keys.put_by(key, Value::String(StringValue::new(value)), keep, by);
    cx.keys.changed(key, SET_EVENT);
    origin
}

/// Stores the value with events `set` and `expire`. The command itself is logged, unless its time is relative or it
/// does not show the origin that its effect must name.
pub(crate) fn store_by(cx: &mut DataContext<'_>, key: &[u8], value: &[u8], deadline: NewDeadline, by: StringOrigin) {
    let origin = store_unlogged(cx, key, value, deadline, by);
    let has_new_deadline = matches!(deadline, NewDeadline::At(_));
    if has_new_deadline {
        cx.keys.notify(key, EXPIRE_EVENT);
    }
    if has_new_deadline || matches!(origin, StringOrigin::Cache | StringOrigin::Plain) {
        cx.keys.log_effect(&Effect::String { key, value, origin, deadline });
    }
}

pub(super) const SETNX: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::OW.union(Access::INSERT))],
        summary: "Sets the string value of a key if the key does not exist, and returns whether it did.",
        syntax: "key value",
        cost: Some(setnx_cost),
        ..Spec::new("setnx", 3, Group::String, WRITE_FAST)
    },
    setnx,
);

fn setnx(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let free = !cx.keys.exists(cx.args[1]);
    if free {
        store_by(cx, cx.args[1], cx.args[2], NewDeadline::None, StringOrigin::Nx);
    } else {
        cx.keys.count_refused_lock(cx.args[1], cx.args[2]);
    }
    out.int(i64::from(free));
    Ok(())
}

fn setnx_cost(cx: &mut CostContext<'_>) -> Cost {
    Cost::GROWTH.adding_if(!cx.exists(1), Added::Arguments)
}

pub(super) const SETEX: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::OW.union(Access::UPDATE))],
        since: "2.0.0",
        summary: "Sets the string value of a key and its time to live in seconds.",
        syntax: "key seconds value",
        cost: Some(set_for_cost),
        ..Spec::new("setex", 4, Group::String, WRITE)
    },
    |cx, out| set_for(cx, out, TimeUnit::Seconds, "setex"),
);

pub(super) const PSETEX: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::OW.union(Access::UPDATE))],
        since: "2.6.0",
        summary: "Sets the string value of a key and its time to live in milliseconds.",
        syntax: "key milliseconds value",
        cost: Some(set_for_cost),
        ..Spec::new("psetex", 4, Group::String, WRITE)
    },
    |cx, out| set_for(cx, out, TimeUnit::Millis, "psetex"),
);

fn set_for(cx: &mut DataContext<'_>, out: &mut dyn Sink, unit: TimeUnit, command: &'static str) -> CommandResult {
    let until = deadline(&cx.keys, unit, cx.args[2], command)?;
    store_by(cx, cx.args[1], cx.args[3], NewDeadline::At(until), unconditional(cx));
    out.status("OK");
    Ok(())
}

fn set_for_cost(cx: &mut CostContext<'_>) -> Cost {
    let value = cx.args[3];
    let purpose = store_purpose(cx, value);
    store_cost(cx, purpose, value, true)
}

pub(super) const GETSET: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::UPDATE))],
        summary: "Sets the string value of a key and returns the old value.",
        syntax: "key value",
        replaced_by: Some(("6.2.0", "`SET key value GET`")),
        cost: Some(getset_cost),
        ..Spec::new("getset", 3, Group::String, WRITE_FAST)
    },
    getset,
);

fn getset(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    write_string(cx.keys.read_as(cx.args[1])?, out);
    store_by(cx, cx.args[1], cx.args[2], NewDeadline::None, StringOrigin::Unknown);
    Ok(())
}

fn getset_cost(cx: &mut CostContext<'_>) -> Cost {
    store_cost(cx, Purpose::Growth, cx.args[2], false)
}

pub(super) const GETEX: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::UPDATE))],
        since: "6.2.0",
        summary: "Returns the string value of a key and changes its expiration time.",
        syntax: "key expiration=[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | \
                 PERSIST]",
        cost: Some(getex_cost),
        ..Spec::new("getex", -2, Group::String, Flags::WRITE.union(Flags::FAST))
    },
    getex,
);

fn getex(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (mut lifetime, mut persist) = (None, false);
    let mut rest = cx.args[2..].iter();
    while let Some(word) = rest.next() {
        match time_unit(word) {
            Some(unit) if !persist && lifetime.is_none_or(|(other, _)| other == unit) => {
                lifetime = Some((unit, *rest.next().ok_or(CommandError::Syntax)?));
            }
            None if is(word, "persist") && lifetime.is_none() => persist = true,
            _ => return Err(CommandError::Syntax),
        }
    }
    let key = cx.args[1];
    if cx.keys.read_as::<StringValue>(key)?.is_none() {
        out.nil();
        return Ok(());
    }
    let until = lifetime.map(|(unit, time)| deadline(&cx.keys, unit, time, "getex")).transpose()?;
    write_string(cx.keys.peek_as(key)?, out);
    match until {
        _ if is_shared_hold_key(&cx.keys, key) => {}
        // Redis 7.0 checks only Unix times; a relative time cannot have passed.
        Some(until) if until.is_too_late(cx.keys.now) => {
            cx.keys.delete(key);
            cx.keys.log(&[b"DEL", key]);
        }
        Some(until) => {
            cx.keys.set_deadline(key, until);
            cx.keys.changed(key, EXPIRE_EVENT);
            args::log_until(&mut cx.keys, &[b"PEXPIREAT", key], until);
        }
        None if persist && cx.keys.clear_deadline(key) => {
            cx.keys.changed(key, PERSIST_EVENT);
            cx.keys.log(&[b"PERSIST", key]);
        }
        None => {}
    }
    Ok(())
}

fn getex_cost(cx: &mut CostContext<'_>) -> Cost {
    let sets_deadline = cx.args[2..].iter().any(|word| time_unit(word).is_some());
    Cost::RELEASE.adding_if(sets_deadline && cx.is_persistent(1), Added::Attribute)
}

pub(super) const GETDEL: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::DELETE))],
        since: "6.2.0",
        summary: "Returns the string value of a key and deletes the key.",
        syntax: "key",
        ..Spec::new("getdel", 2, Group::String, Flags::WRITE.union(Flags::FAST))
    },
    getdel,
);

fn getdel(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let key = cx.args[1];
    write_string(cx.keys.read_as(key)?, out);
    cx.keys.used_as_data(key);
    if cx.keys.delete(key) {
        cx.keys.log(&[b"DEL", key]);
    }
    Ok(())
}

pub(super) const MSET: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::range(1, -1, 2, Access::OW.union(Access::UPDATE))],
        since: "1.0.1",
        summary: "Sets the string values of several keys.",
        syntax: "key value [key value ...]",
        tips: &["request_policy:multi_shard", "response_policy:all_succeeded"],
        ..Spec::new("mset", -3, Group::String, WRITE)
    },
    mset,
);

fn mset(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (pairs, []) = cx.args[1..].as_chunks() else {
        return Err(args::arity(&MSET.spec));
    };
    store_pairs(cx, pairs, unconditional(cx));
    out.status("OK");
    Ok(())
}

pub(super) const MSETNX: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::range(1, -1, 2, Access::OW.union(Access::INSERT))],
        since: "1.0.1",
        summary: "Sets the string values of several keys if none of them exists, and returns whether it did.",
        syntax: "key value [key value ...]",
        tips: &["request_policy:multi_shard", "response_policy:agg_min"],
        ..Spec::new("msetnx", -3, Group::String, WRITE)
    },
    msetnx,
);

fn msetnx(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (pairs, []) = cx.args[1..].as_chunks() else {
        return Err(args::arity(&MSETNX.spec));
    };
    let are_free = are_all_missing(&mut cx.keys, pairs);
    if are_free {
        store_pairs(cx, pairs, StringOrigin::Nx);
    }
    out.int(i64::from(are_free));
    Ok(())
}

/// Whether none of the keys exists. Otherwise the first one that does has refused a lock, as for SETNX.
pub(super) fn are_all_missing(keys: &mut DbHandle<'_>, pairs: &[[&[u8]; 2]]) -> bool {
    let taken = pairs.iter().find(|[key, _]| keys.exists(key));
    if let Some([key, value]) = taken {
        keys.count_refused_lock(key, value);
    }
    taken.is_none()
}

pub(crate) fn store_pairs(cx: &mut DataContext<'_>, pairs: &[[&[u8]; 2]], by: StringOrigin) {
    let origins: SmallVec<StringOrigin, 16> =
        pairs.iter().map(|[key, value]| store_unlogged(cx, key, value, NewDeadline::None, by)).collect();
    if !cx.keys.recorder.is_logging() {
        return;
    }

    if origins.iter().all(|origin| *origin == StringOrigin::Cache) {
        cx.keys.log_effect(&Effect::CacheEntries(pairs));
    } else if origins.iter().any(|origin| *origin != StringOrigin::Unknown) {
        // The keys can have different origins, and the command cannot name any, so each key gets its own effect.
        for ([key, value], origin) in pairs.iter().zip(origins) {
            cx.keys.log_effect(&Effect::String { key, value, origin, deadline: NewDeadline::None });
        }
    }
}
