//! Strings as numbers: INCR and related commands.

use super::{WRITE_FAST, event};
use crate::base::number::LongDouble;
use crate::data_types::value::{IntBuffer, StringValue, Value};
use crate::database::command::cost::{Added, Cost, CostContext, Purpose};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Group, KeySpec, Spec, args,
};
use crate::database::effect::Effect;
use crate::database::keyspace::{Event, NewDeadline, StringOrigin};
use crate::protocol::reply::Sink;

const KEYS: &[KeySpec] = &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::UPDATE))];
/// The event of all four integer commands.
const INCREMENTED: Event = event("incrby");

pub(super) const INCR: DataCommand = Command::new(
    Spec {
        keys: KEYS,
        summary: "Adds 1 to the integer value of a key. A missing key counts as 0.",
        syntax: "key",
        cost: Some(increment_cost),
        ..Spec::new("incr", 2, Group::String, WRITE_FAST)
    },
    |cx, out| if cx.keys.draws_token(cx.args[1]) { draw_token(cx, out) } else { increment(cx, out, 1) },
);

/// INCR of the counter of an `RFencedLock`, if that takes the next token of the server.
fn draw_token(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    const TOO_LARGE: CommandError = CommandError::Text("ERR the counter is too large for lock-shared-tokens");
    let key = cx.args[1];
    let count = cx.keys.write_as::<StringValue>(key)?.map_or(Some(0), |count| count.as_int());
    let token = cx.keys.token_after(count.ok_or(CommandError::NotInteger)?).ok_or(TOO_LARGE)?;
    cx.keys.state.raise_last_token(token);
    cx.keys.set_token_counter(key, token);
    cx.keys.log_effect(&Effect::LastToken(token));
    out.int(token as i64);
    Ok(())
}

pub(super) const DECR: DataCommand = Command::new(
    Spec {
        keys: KEYS,
        summary: "Subtracts 1 from the integer value of a key. A missing key counts as 0.",
        syntax: "key",
        cost: Some(increment_cost),
        ..Spec::new("decr", 2, Group::String, WRITE_FAST)
    },
    |cx, out| increment(cx, out, -1),
);

pub(super) const INCRBY: DataCommand = Command::new(
    Spec {
        keys: KEYS,
        summary: "Adds to the integer value of a key. A missing key counts as 0.",
        syntax: "key increment",
        cost: Some(increment_cost),
        ..Spec::new("incrby", 3, Group::String, WRITE_FAST)
    },
    |cx, out| increment(cx, out, args::int(cx.args[2])?),
);

pub(super) const DECRBY: DataCommand = Command::new(
    Spec {
        keys: KEYS,
        summary: "Subtracts from the integer value of a key. A missing key counts as 0.",
        syntax: "key decrement",
        cost: Some(increment_cost),
        ..Spec::new("decrby", 3, Group::String, WRITE_FAST)
    },
    |cx, out| {
        let by = args::int(cx.args[2])?.checked_neg().ok_or(CommandError::Text("ERR decrement would overflow"))?;
        increment(cx, out, by)
    },
);

fn increment(cx: &mut DataContext<'_>, out: &mut dyn Sink, by: i64) -> CommandResult {
    let key = cx.args[1];
    let sum = match cx.keys.write_as::<StringValue>(key)? {
        Some(value) => {
            let old = value.as_int().ok_or(CommandError::NotInteger)?;
            let sum = old.checked_add(by).ok_or(CommandError::Overflow)?;
            value.set_int(sum);
            // Counters begin at 0 or 1, so later increments need no second lookup.
            if matches!(old, 0 | 1) {
                cx.keys.used_as_data(key);
            }
            sum
        }
        None => {
            let origin =
                if cx.keys.recorder.caller().is_scripted { StringOrigin::Script } else { StringOrigin::Unknown };
            cx.keys.put_by(key, Value::String(StringValue::from(by)), NewDeadline::None, origin);
            by
        }
    };
    cx.keys.changed(key, INCREMENTED);
    out.int(sum);
    Ok(())
}

/// The counter of a semaphore is the first key of its scripts. Many scripts that release no lock change other counters.
fn increment_cost(cx: &mut CostContext<'_>) -> Cost {
    let key = cx.args[1];
    match cx.keys.peek(key) {
        Some(Value::String(_)) if cx.script_keys.is_some_and(|keys| keys.first() == Some(&key)) => Cost::RELEASE,
        Some(Value::String(_)) => Cost::UPDATE,
        _ => Cost::new(Purpose::Growth, Added::Arguments),
    }
}

pub(super) const INCRBYFLOAT: DataCommand = Command::new(
    Spec {
        keys: KEYS,
        since: "2.6.0",
        summary: "Adds to the floating point value of a key and returns the stored sum. A missing key counts as 0.",
        syntax: "key increment=double",
        ..Spec::new("incrbyfloat", 3, Group::String, WRITE_FAST)
    },
    incrbyfloat,
);

fn incrbyfloat(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let key = cx.args[1];
    let old = match cx.keys.write_as::<StringValue>(key)? {
        Some(value) => LongDouble::parse(value.bytes(&mut IntBuffer::new())).ok_or(CommandError::NotFloat)?,
        None => LongDouble::ZERO,
    };
    let by = LongDouble::parse(cx.args[2]).ok_or(CommandError::NotFloat)?;
    let sum = old.checked_add(by).ok_or(CommandError::Text("ERR increment would produce NaN or Infinity"))?;
    let text = sum.to_text();
    cx.keys.put(key, Value::String(StringValue::plain(&text)), NewDeadline::Unchanged);
    cx.keys.changed(key, event("incrbyfloat"));
    cx.keys.log(&[b"SET", key, &text, b"KEEPTTL"]);
    out.bulk(&text);
    Ok(())
}
