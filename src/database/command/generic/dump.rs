//! DUMP and RESTORE: convert values to and from the format of redis-server.

use super::relocate::store_as_new;
use crate::base::event::EventClasses;
use crate::base::time::Deadline;
use crate::data_types::rdb::{self, Format, Payload};
use crate::data_types::value::Value;
use crate::database::command::args::{self, TimeUnit, is};
use crate::database::command::{
    Access, Categories, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec,
    growth,
};
use crate::database::keyspace::Event;
use crate::protocol::reply::Sink;

pub(super) const DUMP: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RO.union(Access::ACCESS))],
        since: "2.6.0",
        summary: "Returns the value of a key in the format of RESTORE, which Redis also reads.",
        syntax: "key",
        tips: &["nondeterministic_output"],
        ..Spec::new("dump", 2, Group::Generic, Flags::READONLY)
    },
    |cx, out| {
        let offset_ms = cx.keys.state.wall_offset_ms();
        match cx.keys.read(cx.args[1]) {
            None => out.nil(),
            Some(value) => out.bulk(&rdb::dump(value, offset_ms)),
        }
        Ok(())
    },
);

pub(super) const RESTORE: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::OW.union(Access::UPDATE))],
        categories: Categories::DANGEROUS,
        since: "2.6.0",
        summary: "Creates a key from the result of DUMP of this server or Redis.",
        syntax: "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
        history: &[("3.0.0", "Accepts `REPLACE`."), ("5.0.0", "Accepts `ABSTTL`, `IDLETIME` and `FREQ`.")],
        ..Spec::new("restore", -4, Group::Generic, Flags::WRITE.union(Flags::DENYOOM))
    },
    restore,
);

#[derive(Default)]
struct Options {
    over: bool,
    absolute: bool,
    wall: bool,
    idle_s: Option<u64>,
    frequency: bool,
}

fn restore(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    const BUSY: CommandError = CommandError::Text("BUSYKEY Target key name already exists.");
    const NEGATIVE: CommandError = CommandError::Text("ERR Invalid TTL value, must be >= 0");
    const UNSOUND: CommandError = CommandError::Text("ERR DUMP payload version or checksum are wrong");
    let options = options(cx)?;
    let key = cx.args[1];
    if !options.over && cx.keys.exists(key) {
        return Err(BUSY);
    }
    let ttl = args::int(cx.args[2])?;
    if ttl < 0 {
        return Err(NEGATIVE);
    }
    let payload = Payload::open(cx.args[3]).ok_or(UNSOUND)?;
    let mut value = read_value(cx, payload)?;
    let unit = if options.absolute { TimeUnit::UnixMillis } else { TimeUnit::Millis };
    let mut deadline = match ttl {
        0 => None,
        // A deadline that exceeds 64 bits counts as passed, as in Redis, where the sum overflows.
        _ => Some(unit.deadline(ttl, &cx.keys, "restore").unwrap_or(Deadline { at: cx.keys.now, wall: false })),
    };
    if let Some(deadline) = &mut deadline {
        deadline.wall |= options.wall;
    }
    // The journal gets another payload if this one has expired fields, or a format that earlier versions cannot read.
    let is_converted = payload.format > Format::REDIS_7_2 || value.has_field_deadlines();
    if !cx.keys.recorder.is_applying()
        && (deadline.is_some_and(|deadline| deadline.is_too_late(cx.keys.now)) || !cx.keys.prune_fields(&mut value))
    {
        if cx.keys.delete(key) {
            cx.keys.log(&[b"DEL", key]);
        }
        out.status("OK");
        return Ok(());
    }
    growth::admit_value(cx.keys.recorder, &value)?;
    let converted = (is_converted && cx.keys.recorder.is_recording()).then(|| rdb::dump(&value, 0));
    store_as_new(cx, key, value, deadline);
    if let Some(idle_s) = options.idle_s {
        cx.keys.set_idle(key, idle_s);
    }
    cx.keys.changed(key, Event::new(EventClasses::GENERIC, "restore"));
    log(cx, converted.as_deref().unwrap_or(cx.args[3]), &options, deadline);
    out.status("OK");
    Ok(())
}

fn options(cx: &DataContext<'_>) -> Result<Options, CommandError> {
    const IDLE: CommandError = CommandError::Text("ERR Invalid IDLETIME value, must be >= 0");
    const FREQUENCY: CommandError = CommandError::Text("ERR Invalid FREQ value, must be >= 0 and <= 255");
    let mut options = Options::default();
    let mut words = cx.args[4..].iter();
    while let Some(word) = words.next() {
        if is(word, "replace") {
            options.over = true;
        } else if is(word, "absttl") {
            options.absolute = true;
        } else if args::is_wall(word, &cx.keys) {
            options.wall = true;
        } else if is(word, "idletime") && !options.frequency {
            let seconds = args::int(words.next().ok_or(CommandError::Syntax)?)?;
            options.idle_s = Some(u64::try_from(seconds).map_err(|_| IDLE)?);
        } else if is(word, "freq") && options.idle_s.is_none() {
            let frequency = args::int(words.next().ok_or(CommandError::Syntax)?)?;
            // holdfast does not evict keys by frequency.
            options.frequency = (0..256).contains(&frequency).then_some(true).ok_or(FREQUENCY)?;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok(options)
}

fn read_value(cx: &DataContext<'_>, payload: Payload<'_>) -> Result<Value, CommandError> {
    const BAD: CommandError = CommandError::Text("ERR Bad data format");
    // Earlier versions have logged payloads of any size.
    let is_from_client = !cx.keys.recorder.is_applying();
    let value = payload.value(is_from_client, cx.limits).map_err(|error| match error {
        rdb::Error::TooLarge => CommandError::Owned(format!("ERR {error}")),
        rdb::Error::Foreign(_) => {
            CommandError::Owned(format!("ERR Bad data format of key '{}': {error}", cx.args[1].escape_ascii()))
        }
        _ => BAD,
    })?;
    if value.can_be_stored() { Ok(value) } else { Err(BAD) }
}

/// Logs the command with an absolute deadline.
fn log(cx: &mut DataContext<'_>, payload: &[u8], options: &Options, deadline: Option<Deadline>) {
    let ttl = deadline.map_or(0, |deadline| deadline.at.0).to_string();
    let idle_s = options.idle_s.map(|idle_s| idle_s.to_string());
    let mut words: Vec<&[u8]> = vec![b"RESTORE", cx.args[1], ttl.as_bytes(), payload];
    if options.over {
        words.push(b"REPLACE");
    }
    if deadline.is_some() {
        // The time to live stays in its place.
        words.push(cx.args[4..].iter().copied().find(|word| is(word, "absttl")).unwrap_or(b"ABSTTL"));
    }
    if let Some(idle_s) = &idle_s {
        words.extend([&b"IDLETIME"[..], idle_s.as_bytes()]);
    }
    // Must be the last option: the code that reads the log expects it there.
    if deadline.is_some_and(|deadline| deadline.wall) {
        words.push(b"WALL");
    }
    cx.keys.log(&words);
}

#[cfg(test)]
mod tests;
