//! [`Action`]: what a command does to a key if that key is a lock.

use super::line::Line;
use crate::base::limits::STRING_LOCK_OWNER_BYTES_MAX;
use crate::base::time::Millis;
use crate::lock::format::redisson::is_redisson_owner;
use crate::lock::recognition::values::may_identify_holder;
use xxhash_rust::xxh3::xxh3_64;

/// A value that may name a holder. The audit keeps only its hash, so it cannot print stored data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) id: OwnerId,
    pub(super) form: Form,
    /// False for a value such as a job id or a one-time code, whose comparison does not prove a lock.
    pub(super) may_identify_holder: bool,
}

pub(super) type OwnerId = [u8; 8];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// Too short to be unique, such as `1` or `locked`.
    Word,
    /// Such as a time.
    Number,
    Token,
    Redisson,
    /// Too long for an owner.
    Data,
}

pub(super) fn owner_id(value: &[u8]) -> OwnerId {
    xxh3_64(value).to_ne_bytes()
}

impl Owner {
    pub(super) fn new(value: &[u8]) -> Self {
        const TOKEN_DIGITS_MIN: usize = 4;
        const TOKEN_CHARACTERS_MIN: usize = 16;
        let has = |count: usize, is_counted: fn(&u8) -> bool| value.iter().filter(|it| is_counted(it)).count() >= count;
        let form = if value.len() > STRING_LOCK_OWNER_BYTES_MAX {
            Form::Data
        } else if is_redisson_owner(value) {
            Form::Redisson
        } else if !has(TOKEN_DIGITS_MIN, u8::is_ascii_digit) && !has(TOKEN_CHARACTERS_MIN, u8::is_ascii_alphanumeric) {
            Form::Word
        } else if value.iter().all(u8::is_ascii_digit) {
            Form::Number
        } else {
            Form::Token
        };
        Self { id: owner_id(value), form, may_identify_holder: may_identify_holder(value) }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ttl {
    None,
    Kept,
    Ms(i64),
}

/// What protects a write from changing the hold of another owner.
#[derive(Clone, Copy)]
pub(super) enum Guard<'a> {
    None,
    /// A comparison whose value is unknown, as with WATCH.
    Hidden,
    /// The write happens only if this owner holds the lock.
    IfOwner(OwnerId),
    /// A script with these arguments has written after a check.
    Passed(&'a [OwnerId]),
}

#[derive(Clone, Copy)]
pub(super) enum Action<'a> {
    /// Takes the lock if it is free.
    Attempt(Owner, Ttl),
    /// A script with these arguments has checked the key, and then stored an owner.
    Store(Owner, Ttl, &'a [OwnerId]),
    /// A script with these arguments has failed to take the lock. In a hash, it has looked for this owner.
    Refusal(&'a [OwnerId], Option<Owner>),
    /// A script that has not succeeded yet has tested the key. It is the return of a lost hold if it names the owner of
    /// one, and otherwise a refusal.
    Probe(&'a [OwnerId], Option<Owner>),
    /// Asks whether one of these owners holds the lock.
    Check(&'a [OwnerId]),
    /// A script that releases or renews locks has found none of these owners.
    Mismatch(&'a [OwnerId]),
    Release(Guard<'a>),
    /// Sets the TTL of an existing key, and perhaps its value.
    Renew(Option<Owner>, Ttl, Guard<'a>),
    /// A script has changed the TTL as a side effect, such as of leaving a reentrant lock.
    Extend(Ttl),
    /// SET without a condition.
    Overwrite(Owner, Ttl, Guard<'a>),
    /// GETSET, with which old recipes take over a lock whose value is a past time.
    TakeOver(Owner),
    /// Asks for a hold that is only timed and not checked: a shared one, or one of LOCK.
    Enter {
        owner: OwnerId,
        ttl: Ttl,
        is_shared: bool,
    },
    /// Ends such a hold.
    Leave(OwnerId),
    Read,
    Watch,
    Increment,
    /// Uses the key as data, as GETDEL and RENAME do.
    Consume,
}

type Words<'a> = &'a [&'a [u8]];

/// The action of a single command, and its keys. `command` is its name in lower case.
pub(super) fn action_of<'a>(command: &str, line: &'a Line<'_>) -> Option<(Action<'static>, Words<'a>)> {
    let (all, now) = (&line.words[1..], line.time);
    let (key, arguments) = all.split_at_checked(1)?;
    let expire = |unit: &[u8], time: &[u8]| match ttl_in(&[unit, time], now)? {
        Ttl::Ms(0) => Some(Action::Release(Guard::None)),
        ttl => Some(Action::Renew(None, ttl, Guard::None)),
    };
    let action = match (command, arguments) {
        ("get", []) => Action::Read,
        ("set", [value, options @ ..]) => set(Owner::new(value), options, now)?,
        ("setnx" | "msetnx", [value]) => Action::Attempt(Owner::new(value), Ttl::None),
        ("setex", [time, value]) => set(Owner::new(value), &[b"ex", time], now)?,
        ("psetex", [time, value]) => set(Owner::new(value), &[b"px", time], now)?,
        ("getset", [value]) => Action::TakeOver(Owner::new(value)),
        ("expire", [time, ..]) => expire(b"ex", time)?,
        ("pexpire", [time, ..]) => expire(b"px", time)?,
        ("expireat", [time, ..]) => expire(b"exat", time)?,
        ("pexpireat", [time, ..]) => expire(b"pxat", time)?,
        ("getex", [unit, time]) => expire(unit, time)?,
        ("persist", []) | ("getex", [_]) => Action::Extend(Ttl::None),
        ("del" | "unlink", _) | ("delex", []) => return Some((Action::Release(Guard::None), all)),
        ("delex", condition) => Action::Release(guard_in(condition)?),
        ("delifeq", [owner]) => Action::Release(Guard::IfOwner(owner_id(owner))),
        ("watch", _) => return Some((Action::Watch, all)),
        ("incr" | "incrby" | "incrbyfloat" | "decr" | "decrby", _) => Action::Increment,
        ("getdel" | "rename" | "renamenx" | "move", _) => Action::Consume,
        ("lock" | "unlock", _) => native(arguments, now)?,
        ("mlock" | "munlock", _) => {
            let (keys, arguments) = split_keys(all)?;
            return Some((native(arguments, now)?, keys));
        }
        _ => return None,
    };
    Some((action, key))
}

/// Splits `numkeys key .. argument ..`.
pub(super) fn split_keys(words: Words<'_>) -> Option<(Words<'_>, Words<'_>)> {
    let (count, rest) = words.split_first()?;
    rest.split_at_checked(number(count)?.try_into().ok()?)
}

fn set(owner: Owner, options: Words<'_>, now: Millis) -> Option<Action<'static>> {
    let ttl = ttl_in(options, now).filter(|ttl| *ttl != Ttl::Ms(0))?;
    Some(match guard_in(options) {
        Some(guard) => Action::Renew(Some(owner), ttl, guard),
        None if has(options, b"nx") => Action::Attempt(owner, ttl),
        None if has(options, b"xx") => Action::Renew(Some(owner), ttl, Guard::None),
        None => Action::Overwrite(owner, ttl, Guard::None),
    })
}

/// The arguments of LOCK or UNLOCK after the keys.
fn native(arguments: Words<'_>, now: Millis) -> Option<Action<'static>> {
    let (owner, options) = arguments.split_first()?;
    if options.is_empty() || has(options, b"final") {
        return Some(Action::Leave(owner_id(owner)));
    }
    Some(Action::Enter { owner: owner_id(owner), ttl: ttl_in(options, now)?, is_shared: has(options, b"shared") })
}

fn guard_in(options: Words<'_>) -> Option<Guard<'static>> {
    let by_value = value_of(options, b"ifeq").map(|owner| Guard::IfOwner(owner_id(owner)));
    by_value.or_else(|| has(options, b"ifdeq").then_some(Guard::Hidden))
}

/// `None` if the time is no number. A time in the past is 0.
fn ttl_in(options: Words<'_>, now: Millis) -> Option<Ttl> {
    /// Keeps all sums of times from overflowing.
    const MS_MAX: i64 = 1 << 50;
    let units: [(&[u8], i64, i64); 4] = [(b"px", 1, 0), (b"ex", 1000, 0), (b"pxat", 1, now.0), (b"exat", 1000, now.0)];
    for (option, unit_ms, origin_ms) in units {
        if let Some(time) = value_of(options, option) {
            return Some(Ttl::Ms(number(time)?.saturating_mul(unit_ms).saturating_sub(origin_ms).clamp(0, MS_MAX)));
        }
    }
    Some(if has(options, b"keepttl") { Ttl::Kept } else { Ttl::None })
}

fn has(options: Words<'_>, option: &[u8]) -> bool {
    options.iter().any(|word| word.eq_ignore_ascii_case(option))
}

fn value_of<'a>(options: Words<'a>, option: &[u8]) -> Option<&'a [u8]> {
    options.windows(2).find(|pair| pair[0].eq_ignore_ascii_case(option)).map(|pair| pair[1])
}

fn number(word: &[u8]) -> Option<i64> {
    str::from_utf8(word).ok()?.parse().ok()
}
