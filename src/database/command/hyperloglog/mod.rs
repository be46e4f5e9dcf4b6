//! HyperLogLog commands, which estimate the number of distinct elements in 12 KB. A HyperLogLog is a string with the
//! bytes that Redis would store (`sketch`, `sparse`, `dense`, `estimate`). `debug` has the commands for tests.
//!
//! Invariant: a replay builds the same bytes. So PFCOUNT logs itself when it stores its result in the string. And a
//! replay ignores `hll-sparse-max-bytes`: it makes a string dense at [`SPARSE_HYPERLOGLOG_BYTES_MAX`], and a command
//! that does so earlier logs that.

mod debug;
mod dense;
mod estimate;
mod sketch;
mod sparse;
#[cfg(test)]
mod tests;

use super::{Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec};
use crate::base::event::EventClasses;
use crate::base::limits::SPARSE_HYPERLOGLOG_BYTES_MAX;
use crate::data_types::value::{Scalar, StringValue, Value};
use crate::database::keyspace::{DbHandle, Event, NewDeadline};
use crate::protocol::reply::Sink;
use sketch::{Corrupt, NoSketch, REGISTERS, Registers, Sketch};

pub(super) const COMMANDS: &[DataCommand] = &[PFADD, PFCOUNT, PFMERGE, debug::PFDEBUG, debug::PFSELFTEST];

const WRITE: Flags = Flags::WRITE.union(Flags::DENYOOM);

impl From<NoSketch> for CommandError {
    fn from(_: NoSketch) -> Self {
        Self::Text("WRONGTYPE Key is not a valid HyperLogLog string value.")
    }
}

impl From<Corrupt> for CommandError {
    fn from(_: Corrupt) -> Self {
        Self::Text("INVALIDOBJ Corrupted HLL object detected")
    }
}

fn parse(value: &StringValue) -> Result<Sketch<&[u8]>, NoSketch> {
    match value.scalar() {
        Scalar::Bytes(bytes) => Sketch::parse(bytes),
        Scalar::Int(_) => Err(NoSketch),
    }
}

/// [`parse`] to change the string. Another string keeps its encoding.
fn parse_mut(value: &mut StringValue) -> Result<Sketch<&mut Vec<u8>>, NoSketch> {
    parse(value)?;
    Sketch::parse(value.raw_mut())
}

/// Lets `change` add to the HyperLogLog at `key`, which is created if it is missing. `change` gets the limit of the
/// sparse encoding, and returns the number of changes. This function also counts the creation.
fn modify(
    cx: &mut DataContext<'_>,
    key: &[u8],
    change: impl FnOnce(&mut Sketch<&mut Vec<u8>>, usize) -> Result<u64, Corrupt>,
) -> Result<u64, CommandError> {
    let sparse_bytes_max = if cx.keys.recorder.is_applying() {
        SPARSE_HYPERLOGLOG_BYTES_MAX
    } else {
        cx.keys.recorder.settings.sparse_hyperloglog_bytes_max.min(SPARSE_HYPERLOGLOG_BYTES_MAX)
    };
    let mut created = None;
    let (old_len, value) = match cx.keys.write_as::<StringValue>(key)? {
        Some(value) => (value.len(), value),
        None => (0, created.insert(StringValue::from_raw(sketch::empty()))),
    };
    let mut sketch = parse_mut(value)?;
    let was_dense = sketch.is_dense();
    let changes = change(&mut sketch, sparse_bytes_max)? + u64::from(old_len == 0);
    if changes == 0 {
        return Ok(0);
    }
    sketch.invalidate_count();
    let (new_len, is_dense) = (sketch.len(), sketch.is_dense());
    if let Some(value) = created {
        cx.keys.put(key, Value::String(value), NewDeadline::None);
    }
    cx.keys.recorder.count_unlogged(new_len.saturating_sub(old_len));
    cx.keys.changed_by(key, Some(Event::new(EventClasses::STRING, "pfadd")), changes);
    if is_dense && !was_dense && sparse_bytes_max < SPARSE_HYPERLOGLOG_BYTES_MAX {
        cx.keys.log(cx.args);
        cx.keys.log(&[b"PFDEBUG", b"TODENSE", key]);
    }
    Ok(changes)
}

/// The registers of the union of HyperLogLogs, and whether one of them is dense. Missing keys count as empty.
fn union(database: &mut DbHandle<'_>, keys: &[&[u8]]) -> Result<(Registers, bool), CommandError> {
    let (mut registers, mut has_dense) = ([0; REGISTERS], false);
    for key in keys {
        if let Some(value) = database.read_as(key)? {
            let sketch = parse(value)?;
            sketch.merge_into(&mut registers)?;
            has_dense |= sketch.is_dense();
        }
    }
    Ok((registers, has_dense))
}

const PFADD: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::INSERT))],
        since: "2.8.9",
        summary: "Adds elements to a HyperLogLog, which is created if necessary, and returns whether it has changed.",
        syntax: "key [element [element ...]]",
        ..Spec::new("pfadd", -2, Group::HyperLogLog, WRITE.union(Flags::FAST))
    },
    pfadd,
);

fn pfadd(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, elements) = (cx.args[1], &cx.args[2..]);
    let changes = modify(cx, key, |sketch, sparse_bytes_max| sketch.add(elements, sparse_bytes_max))?;
    out.int(i64::from(changes > 0));
    Ok(())
}

const PFCOUNT: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::range(1, -1, 1, Access::RW.union(Access::ACCESS))],
        since: "2.8.9",
        summary: "Returns the estimated number of distinct elements in HyperLogLogs, with a standard error of 0.81%.",
        syntax: "key [key ...]",
        ..Spec::new("pfcount", -2, Group::HyperLogLog, Flags::READONLY.union(Flags::MAY_REPLICATE))
    },
    |cx, out| {
        out.int(match cx.args[1..] {
            [key] => count_and_cache(&mut cx.keys, key)?,
            ref keys => estimate::cardinality(&union(&mut cx.keys, keys)?.0),
        });
        Ok(())
    },
);

fn count_and_cache(keys: &mut DbHandle<'_>, key: &[u8]) -> Result<i64, CommandError> {
    let Some(value) = keys.read_as(key)? else { return Ok(0) };
    let sketch = parse(value)?;
    if let Some(count) = sketch.cached_count() {
        return Ok(count);
    }
    let count = sketch.count()?;
    // A read that may not delete an expired key must not write its cache either: on a full disk, or with a source.
    if !keys.recorder.keeps_expired()
        && let Some(value) = keys.write_as(key)?
    {
        parse_mut(value)?.cache_count(count);
        keys.changed_by(key, None, 1);
    }
    Ok(count)
}

const PFMERGE: DataCommand = Command::new(
    Spec {
        keys: &[
            KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::INSERT)),
            KeySpec::range(2, -1, 1, Access::RO.union(Access::ACCESS)),
        ],
        since: "2.8.9",
        summary: "Adds the elements of HyperLogLogs to another one, which is created if necessary.",
        syntax: "destkey=key sourcekey=key [sourcekey=key ...]",
        ..Spec::new("pfmerge", -2, Group::HyperLogLog, WRITE)
    },
    pfmerge,
);

fn pfmerge(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (registers, has_dense) = union(&mut cx.keys, &cx.args[1..])?;
    modify(cx, cx.args[1], |sketch, sparse_bytes_max| {
        if has_dense {
            // The union includes the destination, so no register falls.
            sketch.set_dense(&registers);
            return Ok(1);
        }
        for (index, value) in registers.iter().enumerate().filter(|(_, value)| **value > 0) {
            sketch.raise((index, *value), sparse_bytes_max)?;
        }
        Ok(1)
    })?;
    out.status("OK");
    Ok(())
}
