//! Parses arguments (numbers, keywords, times) and returns the errors of Redis.

use super::error::CommandError;
use super::spec::Spec;
use crate::base::limits::RANDOM_COUNT_MIN;
use crate::base::number;
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::IntBuffer;
use crate::database::keyspace::DbHandle;
use smallvec::SmallVec;

/// Whether `arg` is the keyword `word`, ignoring case.
#[inline]
pub(crate) fn is(arg: &[u8], word: &str) -> bool {
    arg.eq_ignore_ascii_case(word.as_bytes())
}

/// Whether one of `words` is one of the keywords `names`, ignoring case.
pub(crate) fn has_option(words: &[&[u8]], names: &[&str]) -> bool {
    words.iter().any(|word| names.iter().any(|name| is(word, name)))
}

/// A 64-bit integer.
///
/// # Errors
/// `ERR value is not an integer or out of range`.
#[inline]
pub(crate) fn int(arg: &[u8]) -> Result<i64, CommandError> {
    number::parse_int(arg).ok_or(CommandError::NotInteger)
}

/// A 32-bit integer, such as the index of a database.
///
/// # Errors
/// That of [`int`], or a different text if the number is out of range (Redis 7.0).
pub(crate) fn int32(arg: &[u8]) -> Result<i32, CommandError> {
    const RANGE: CommandError =
        CommandError::Text("ERR value is out of range, value must between -2147483648 and 2147483647");
    i32::try_from(int(arg)?).map_err(|_| RANGE)
}

/// A floating point number; infinities are allowed, NaN is not.
///
/// # Errors
/// `ERR value is not a valid float`.
pub(crate) fn float(arg: &[u8]) -> Result<f64, CommandError> {
    number::parse_double(arg).ok_or(CommandError::NotFloat)
}

/// A count that must not be negative.
///
/// # Errors
/// `ERR value is out of range, must be positive`, also if the argument is not a number (Redis 7.0,
/// getPositiveLongFromObject).
pub(crate) fn count(arg: &[u8]) -> Result<usize, CommandError> {
    let value = number::parse_int(arg).ok_or(CommandError::NotPositive)?;
    usize::try_from(value).map_err(|_| CommandError::NotPositive)
}

/// A count of random members, which may repeat if it is negative (SRANDMEMBER, ZRANDMEMBER).
///
/// # Errors
/// `ERR value is not an integer or out of range`, or a different text for a count below -1,000,000.
pub(crate) fn signed_count(arg: &[u8]) -> Result<i64, CommandError> {
    const TOO_LOW: CommandError =
        CommandError::Text("ERR value is out of range, value must between -1000000 and 9223372036854775807");
    int(arg).and_then(|count| if count < RANDOM_COUNT_MIN { Err(TOO_LOW) } else { Ok(count) })
}

/// A count and the option that requests values too (HRANDFIELD, ZRANDMEMBER). Errors come in the order of Redis 7.0.15.
/// With the option, twice the count must fit in 63 bits.
///
/// # Errors
/// Those of [`signed_count`], `ERR syntax error`, `ERR value is out of range`.
pub(crate) fn random_count(count: &[u8], options: &[&[u8]], word: &str) -> Result<(i64, bool), CommandError> {
    let count = signed_count(count)?;
    match options {
        [] => Ok((count, false)),
        [option] if is(option, word) => {
            let fits = count <= i64::MAX / 2;
            if fits { Ok((count, true)) } else { Err(CommandError::OutOfRange) }
        }
        _ => Err(CommandError::Syntax),
    }
}

/// The error for a wrong number of arguments.
pub(crate) fn arity(spec: &Spec) -> CommandError {
    CommandError::Arity(spec.name)
}

/// Unit and base of a time argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeUnit {
    /// Relative seconds (EX, EXPIRE).
    Seconds,
    /// Relative milliseconds (PX, PEXPIRE).
    Millis,
    /// Unix time in seconds (EXAT, EXPIREAT).
    UnixSeconds,
    /// Unix time in milliseconds (PXAT, PEXPIREAT).
    UnixMillis,
}

impl TimeUnit {
    /// The deadline that `value` describes; it may already have passed.
    ///
    /// While a journal entry is applied, Unix times are server time, as [`log_until`] logs them.
    ///
    /// # Errors
    /// `ERR invalid expire time in '..' command` when it does not fit 64 bits.
    pub(crate) fn deadline(
        self,
        value: i64,
        keys: &DbHandle<'_>,
        command: &'static str,
    ) -> Result<Deadline, CommandError> {
        let invalid = CommandError::InvalidExpire(command);
        let value_ms = match self {
            Self::Seconds | Self::UnixSeconds => value.checked_mul(1000).ok_or(invalid.clone())?,
            Self::Millis | Self::UnixMillis => value,
        };
        match self {
            Self::Seconds | Self::Millis => keys.deadline_after(value_ms).ok_or(invalid),
            _ if keys.recorder.is_applying() => Ok(Deadline { at: Millis(value_ms), wall: false }),
            Self::UnixSeconds | Self::UnixMillis => Ok(keys.state.wall_deadline(value_ms)),
        }
    }
}

/// Logs `command` instead of the running command, followed by `deadline`: server time in milliseconds, and the word
/// `WALL` if the deadline was given as Unix time. While an entry is applied, such commands ([`TimeUnit::UnixMillis`]:
/// `SET .. PXAT`, `PEXPIREAT`) accept this word as an option ([`is_wall`]).
pub(crate) fn log_until(keys: &mut DbHandle<'_>, command: &[&[u8]], deadline: Deadline) {
    if keys.recorder.is_recording() && !keys.recorder.is_applying() {
        log_words(command, deadline, |words| keys.log(words));
    }
}

/// Calls `log` with the words that [`log_until`] logs.
pub(crate) fn log_words(command: &[&[u8]], deadline: Deadline, log: impl FnOnce(&[&[u8]])) {
    let mut at = IntBuffer::new();
    let mut words: SmallVec<&[u8], 7> = SmallVec::from(command);
    words.push(at.format(deadline.at.0));
    if deadline.wall {
        words.push(b"WALL");
    }
    log(&words);
}

/// Whether `arg` is the option `WALL` of a journal entry. Always false for the request of a client.
pub(crate) fn is_wall(arg: &[u8], keys: &DbHandle<'_>) -> bool {
    arg == b"WALL" && keys.recorder.is_applying()
}
