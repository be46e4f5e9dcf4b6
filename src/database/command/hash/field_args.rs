//! The arguments of the commands for fields with deadlines: `FIELDS count field ..` and options, in any order. Errors
//! are those of Redis 8.8, which differ between the commands.

use crate::base::number::parse_int;
use crate::base::time::Deadline;
use crate::data_types::value::FieldDeadline;
use crate::database::command::args::{self, TimeUnit, is};
use crate::database::command::{CommandError, CommandResult};
use crate::database::keyspace::DbHandle;

/// The errors for a count that is not positive.
const BAD_COUNT: CommandError = CommandError::Text("ERR Number of fields must be a positive integer");
const BAD_EXPIRE_COUNT: CommandError = CommandError::Text("ERR Parameter `numFields` should be greater than 0");
const BAD_EX_COUNT: CommandError = CommandError::Text("ERR invalid number of fields");

type Words<'a> = &'a [&'a [u8]];

fn positive(count: &[u8]) -> Option<usize> {
    usize::try_from(parse_int(count)?).ok().filter(|count| *count > 0)
}

/// The fields of `COMMAND key FIELDS count field ..`.
pub(super) fn only_fields(argv: Words<'_>) -> Result<Words<'_>, CommandError> {
    if !is(argv[2], "FIELDS") {
        return Err(CommandError::Text("ERR Mandatory argument FIELDS is missing or not at the right position"));
    }
    if positive(argv[3]).ok_or(BAD_COUNT)? != argv[4..].len() {
        return Err(CommandError::Text("ERR The `numfields` parameter must match the number of arguments"));
    }
    Ok(&argv[4..])
}

/// The deadline for a time argument. It may have passed.
pub(super) fn deadline(
    time: &[u8],
    unit: TimeUnit,
    keys: &DbHandle<'_>,
    command: &'static str,
) -> Result<Deadline, CommandError> {
    let time = args::int(time)?;
    // An entry has server time, which may be negative for a date.
    let is_request = !keys.recorder.is_applying();
    if is_request && time < 0 {
        return Err(CommandError::Text("ERR invalid expire time, must be >= 0"));
    }
    let deadline = unit.deadline(time, keys, command)?;
    if is_request && keys.state.wall_ms(deadline) > FieldDeadline::MAX_MS {
        return Err(CommandError::InvalidExpire(command));
    }
    Ok(deadline)
}

/// Returns the words after `FIELDS count`, of which each field has `width`. Calls `take_option` with each other word
/// and the words after it; it returns false for an unknown word.
fn fields_and_options<'a>(
    mut words: Words<'a>,
    (width, bad_count): (usize, CommandError),
    mut take_option: impl FnMut(&[u8], &mut Words<'a>) -> Result<bool, CommandError>,
) -> Result<Words<'a>, CommandError> {
    let mut fields = None;
    while let Some(word) = words.split_off_first() {
        if !is(word, "FIELDS") {
            if !take_option(word, &mut words)? {
                return Err(CommandError::quoting(&[b"ERR unknown argument: ", word]));
            }
            continue;
        }
        if fields.is_some() {
            return Err(CommandError::Text("ERR FIELDS keyword specified multiple times"));
        }
        let count = words.split_off_first().filter(|_| bad_count != BAD_EXPIRE_COUNT || !words.is_empty());
        let count = count.ok_or(CommandError::Text("ERR FIELDS requires at least numfields and one field argument"))?;
        let count = positive(count).ok_or_else(|| bad_count.clone())?.saturating_mul(width);
        fields = Some(words.split_off(..count).ok_or(CommandError::Text("ERR wrong number of arguments"))?);
    }
    fields.ok_or(CommandError::Text("ERR missing FIELDS argument"))
}

/// What the old deadline of a field must be like. No deadline counts as later than all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// NX
    Missing,
    /// XX
    Present,
    /// GT
    Earlier,
    /// LT
    Later,
}

impl Condition {
    pub(super) fn is_met(self, old_ms: Option<i64>, new_ms: i64) -> bool {
        match self {
            Self::Missing => old_ms.is_none(),
            Self::Present => old_ms.is_some(),
            Self::Earlier => old_ms.is_some_and(|old_ms| old_ms < new_ms),
            Self::Later => old_ms.is_none_or(|old_ms| old_ms > new_ms),
        }
    }
}

/// The words after the time in HEXPIRE and its relatives.
pub(super) struct ExpireArgs<'a> {
    pub(super) fields: Words<'a>,
    pub(super) condition: Option<Condition>,
    /// Whether the deadline of an applied entry was given as Unix time.
    pub(super) is_wall: bool,
}

impl<'a> ExpireArgs<'a> {
    pub(super) fn parse(words: Words<'a>, keys: &DbHandle<'_>) -> Result<Self, CommandError> {
        const CONDITIONS: [(&str, Condition); 4] = [
            ("NX", Condition::Missing),
            ("XX", Condition::Present),
            ("GT", Condition::Earlier),
            ("LT", Condition::Later),
        ];
        let (mut condition, mut is_ambiguous, mut is_wall) = (None, false, false);
        let fields = fields_and_options(words, (1, BAD_EXPIRE_COUNT), |word, _| {
            let Some((_, new)) = CONDITIONS.iter().find(|(name, _)| is(word, name)) else {
                is_wall = args::is_wall(word, keys);
                return Ok(is_wall);
            };
            is_ambiguous |= condition.replace(*new).is_some_and(|old| old != *new);
            Ok(true)
        })?;
        if is_ambiguous {
            return Err(CommandError::Text("ERR Multiple condition flags specified"));
        }
        Ok(Self { fields, condition, is_wall })
    }
}

/// What HGETEX or HSETEX does with the deadlines of its fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Time {
    Keep,
    Remove,
    Set(Deadline),
}

/// The words after the key in HGETEX and HSETEX.
pub(super) struct ExArgs<'a> {
    /// For HSETEX, each field is followed by its value.
    pub(super) fields: Words<'a>,
    pub(super) time: Time,
    /// FXX and FNX: whether all fields must exist or none.
    pub(super) must_exist: Option<bool>,
}

impl<'a> ExArgs<'a> {
    pub(super) fn of_hgetex(words: Words<'a>, keys: &DbHandle<'_>) -> Result<Self, CommandError> {
        let mut time = TimeOption::new("hgetex", ("PERSIST", Time::Remove), keys);
        let fields = fields_and_options(words, (1, BAD_EX_COUNT), |word, rest| time.take(word, rest))?;
        Ok(Self { fields, time: time.found.unwrap_or(Time::Keep), must_exist: None })
    }

    pub(super) fn of_hsetex(words: Words<'a>, keys: &DbHandle<'_>) -> Result<Self, CommandError> {
        let (mut time, mut must_exist) = (TimeOption::new("hsetex", ("KEEPTTL", Time::Keep), keys), None);
        let fields = fields_and_options(words, (2, BAD_EX_COUNT), |word, rest| {
            if !is(word, "FXX") && !is(word, "FNX") {
                return time.take(word, rest);
            }
            match must_exist.replace(is(word, "FXX")) {
                None => Ok(true),
                Some(_) => Err(CommandError::Text("ERR Only one of FXX or FNX arguments can be specified")),
            }
        })?;
        Ok(Self { fields, time: time.found.unwrap_or(Time::Remove), must_exist })
    }
}

/// Finds the one option about time.
struct TimeOption<'a> {
    command: &'static str,
    /// The option without an argument, and its meaning.
    keyword: (&'static str, Time),
    keys: &'a DbHandle<'a>,
    found: Option<Time>,
}

impl<'a> TimeOption<'a> {
    fn new(command: &'static str, keyword: (&'static str, Time), keys: &'a DbHandle<'a>) -> Self {
        Self { command, keyword, keys, found: None }
    }

    /// Returns false if `word` is no option about time.
    fn take(&mut self, word: &[u8], rest: &mut Words<'_>) -> Result<bool, CommandError> {
        const UNITS: [(&str, TimeUnit); 4] = [
            ("EX", TimeUnit::Seconds),
            ("PX", TimeUnit::Millis),
            ("EXAT", TimeUnit::UnixSeconds),
            ("PXAT", TimeUnit::UnixMillis),
        ];
        if let Some((_, unit)) = UNITS.iter().find(|(name, _)| is(word, name)) {
            self.check_first()?;
            let time = rest.split_off_first().ok_or(CommandError::Text("ERR missing expire time"))?;
            self.found = Some(Time::Set(deadline(time, *unit, self.keys, self.command)?));
        } else if is(word, self.keyword.0) {
            self.check_first()?;
            self.found = Some(self.keyword.1);
        } else if let Some(Time::Set(deadline)) = &mut self.found
            && args::is_wall(word, self.keys)
        {
            deadline.wall = true;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn check_first(&self) -> CommandResult {
        let text = || format!("ERR Only one of EX, PX, EXAT, PXAT or {} arguments can be specified", self.keyword.0);
        if self.found.is_none() { Ok(()) } else { Err(CommandError::Owned(text())) }
    }
}
