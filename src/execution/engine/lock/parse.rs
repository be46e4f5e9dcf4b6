//! Parses the arguments of LOCK, MLOCK, UNLOCK and MUNLOCK.

use crate::base::limits::{LOCK_ARGUMENT_BYTES_MAX, MLOCK_KEYS_MAX, QUEUE_CHANNEL_BYTES_MAX};
use crate::database::command::CommandError;
use crate::database::command::args::{self, is};
use crate::execution::engine::commands::blocking::timeout_ms;
use crate::lock::format::hold_key::can_share_both;
use crate::lock::native::queue::CHANNEL_PREFIX;
use crate::lock::native::request::{Acquire, Lease, LockRequest, Mode};
use crate::lock::{NAME_BYTES_MAX, is_valid_owner};
use crate::protocol::request::Argv;

pub(super) const INVALID_OWNER: CommandError = CommandError::Text("ERR invalid owner");
const INVALID_CHANNEL: CommandError =
    CommandError::Text("ERR the channel of QUEUE must begin with 'holdfast_queue:' and have at most 256 bytes");

/// How a command names its keys, and how it replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// `LOCK key owner ..`, which returns a token.
    OneKey,
    /// `MLOCK numkeys key [key ...] owner ..`, which returns an array of tokens.
    CountedKeys,
}

impl Form {
    /// The keys, the owner and the options.
    #[inline(always)]
    fn split(self, argv: Argv<'_>) -> Result<(Argv<'_>, &[u8], Argv<'_>), CommandError> {
        let (count, rest) = match self {
            Self::OneKey => (1, &argv[1..]),
            Self::CountedKeys => (key_count(argv[1])?, &argv[2..]),
        };
        match rest.split_at_checked(count) {
            Some((keys, [owner, options @ ..])) => Ok((keys, owner, options)),
            _ => Err(CommandError::Text("ERR numkeys is greater than the number of keys before the owner")),
        }
    }
}

fn key_count(arg: &[u8]) -> Result<usize, CommandError> {
    let count = args::count(arg).ok().filter(|count| (1..=MLOCK_KEYS_MAX).contains(count));
    count.ok_or_else(|| CommandError::Owned(format!("ERR numkeys must be between 1 and {MLOCK_KEYS_MAX}")))
}

/// The keys and the owner of UNLOCK or MUNLOCK without options. Only a lock of another library has an owner that LOCK
/// would refuse, and UNLOCK must find that out.
#[inline]
pub(super) fn release(form: Form, argv: Argv<'_>) -> Result<(Argv<'_>, &[u8]), CommandError> {
    match form.split(argv)? {
        (_, _, [_, ..]) => Err(CommandError::Syntax),
        (_, owner, []) if form == Form::CountedKeys && !is_valid_owner(owner) => Err(INVALID_OWNER),
        (keys, owner, []) => Ok((keys, owner)),
    }
}

// Client libraries match the first three words.
const UNKNOWN_OPTION: CommandError =
    CommandError::Text("ERR syntax error: unknown option. Give the key, the owner, and then options such as PX 30000");
const NO_LEASE: CommandError = CommandError::Text("ERR syntax error: a lock needs a lease: PX, EX or SESSION");

/// A request of LOCK or MLOCK.
pub(super) fn request(form: Form, db: usize, argv: Argv<'_>) -> Result<LockRequest<'_>, CommandError> {
    let (keys, owner, options) = form.split(argv)?;
    let (mut lease, mut acquire, mut limit, mut is_shared, mut refuses_deadlock) = (None, None, None, false, false);
    let mut options = options.iter();
    while let Some(option) = options.next() {
        let mut value = || options.next().copied().ok_or(CommandError::Syntax);
        let is_invalid = if is(option, "px") {
            lease.replace(Lease::Ms(lease_ms(value()?, 1)?)).is_some()
        } else if is(option, "ex") {
            lease.replace(Lease::Ms(lease_ms(value()?, 1000)?)).is_some()
        } else if is(option, "session") {
            lease.replace(Lease::Session).is_some()
        } else if is(option, "xx") {
            acquire.replace(Acquire::Never).is_some()
        } else if is(option, "block") {
            acquire.replace(Acquire::Block(timeout_ms(value()?)?)).is_some()
        } else if is(option, "queue") {
            acquire.replace(Acquire::Queue { ttl_ms: timeout_ms(value()?)?, channel: value()? }).is_some()
        } else if is(option, "shared") {
            std::mem::replace(&mut is_shared, true)
        } else if is(option, "limit") {
            limit.replace(holder_limit(value()?)?).is_some()
        } else if is(option, "nodeadlock") {
            std::mem::replace(&mut refuses_deadlock, true)
        } else if is(option, "final") {
            options.len() > 0 || acquire != Some(Acquire::Never) || lease == Some(Lease::Session)
        } else {
            return Err(UNKNOWN_OPTION);
        };
        if is_invalid {
            return Err(CommandError::Syntax);
        }
    }
    let mode = match (is_shared, limit) {
        (false, None) => Mode::Exclusive,
        (false, Some(_)) => return Err(CommandError::Text("ERR LIMIT needs SHARED")),
        (true, limit) => limit.map_or(Mode::SHARED, |limit| Mode::Shared { limit }),
    };
    let (lease, acquire) = (lease.ok_or(NO_LEASE)?, acquire.unwrap_or(Acquire::Try));
    let request = LockRequest { db, keys, owner, mode, lease, acquire, refuses_deadlock };
    if let Acquire::Queue { channel, .. } = acquire {
        check_queue(&request, channel)?;
    }
    check_names(&request).map(|()| request)
}

fn check_queue(request: &LockRequest<'_>, channel: &[u8]) -> Result<(), CommandError> {
    if request.lease == Lease::Session {
        return Err(CommandError::Text("ERR QUEUE needs PX or EX, not SESSION"));
    }
    if !channel.starts_with(CHANNEL_PREFIX) || channel.len() > QUEUE_CHANNEL_BYTES_MAX {
        return Err(INVALID_CHANNEL);
    }
    if request.keys.iter().chain([&request.owner]).any(|name| name.len() > NAME_BYTES_MAX) {
        return Err(CommandError::Text("ERR the key or the owner of QUEUE is longer than 4096 bytes"));
    }
    Ok(())
}

/// Whether `request`, which was parsed from `argv`, is a renewal with FINAL. That option comes last.
#[inline]
pub(super) fn is_final(request: &LockRequest<'_>, argv: Argv<'_>) -> bool {
    request.acquire == Acquire::Never && argv.last().is_some_and(|option| is(option, "final"))
}

/// Parses the length of a lease, in units of `unit_ms` milliseconds.
fn lease_ms(arg: &[u8], unit_ms: i64) -> Result<i64, CommandError> {
    let ms = args::int(arg)?.checked_mul(unit_ms).filter(|ms| *ms > 0);
    ms.ok_or(CommandError::InvalidExpire("lock"))
}

fn holder_limit(arg: &[u8]) -> Result<usize, CommandError> {
    let limit = usize::try_from(args::int(arg)?).ok().filter(|limit| *limit > 0);
    limit.ok_or(CommandError::Text("ERR LIMIT must be at least 1"))
}

#[inline]
fn check_names(request: &LockRequest<'_>) -> Result<(), CommandError> {
    let LockRequest { keys, owner, mode, lease, .. } = *request;
    if !is_valid_owner(owner) {
        return Err(INVALID_OWNER);
    }
    match keys {
        [key] if mode == Mode::Exclusive && key.len().max(owner.len()) > LOCK_ARGUMENT_BYTES_MAX => {
            Err(CommandError::Text("ERR the key or the owner of the lock is longer than 1 MB"))
        }
        [key] if mode == Mode::Exclusive && lease == Lease::Session && key.len() > NAME_BYTES_MAX => {
            Err(CommandError::Text("ERR the key of a session lock is longer than 4096 bytes"))
        }
        [_] if mode == Mode::Exclusive => Ok(()),
        _ => check_names_of_several_keys(keys, owner, mode),
    }
}

/// For requests that write more than one key.
fn check_names_of_several_keys(keys: Argv<'_>, owner: &[u8], mode: Mode) -> Result<(), CommandError> {
    if keys.iter().chain([&owner]).any(|name| name.len() > NAME_BYTES_MAX) {
        return Err(CommandError::Text("ERR a key or the owner of SHARED or MLOCK is longer than 4096 bytes"));
    }
    for (at, key) in keys.iter().enumerate() {
        if keys[..at].contains(key) {
            return Err(CommandError::Text("ERR the keys of MLOCK must be distinct"));
        }
        if mode.is_shared() && !keys[..at].iter().all(|other| can_share_both(key, other)) {
            return Err(CommandError::Text("ERR the hold key of one shared lock collides with another key of MLOCK"));
        }
    }
    Ok(())
}
