//! Bitmap commands, which treat a string as bits. Bit 0 is the highest bit of the first byte, and bits after the end
//! are zero. This file has the list and the commands for one bit; the others are in `search`, `combine` and `field`.

mod combine;
mod field;
mod search;
#[cfg(test)]
mod tests;

use super::cost::{Added, Cost, CostContext};
use super::string::LONGEST;
use super::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, growth,
};
use crate::base::event::EventClasses;
use crate::base::number::parse_int;
use crate::data_types::value::{IntBuffer, StringValue};
use crate::database::keyspace::{DbHandle, Event};
use crate::protocol::reply::Sink;

pub(super) const COMMANDS: &[DataCommand] =
    &[SETBIT, GETBIT, search::BITCOUNT, search::BITPOS, combine::BITOP, field::BITFIELD, field::BITFIELD_RO];

const WRITE: Flags = Flags::WRITE.union(Flags::DENYOOM);
const READ_KEY: &[KeySpec] = &[KeySpec::one(1, Access::RO.union(Access::ACCESS))];
const READ_AND_UPDATE: Access = Access::RW.union(Access::ACCESS).union(Access::UPDATE);

const BAD_OFFSET: CommandError = CommandError::Text("ERR bit offset is not an integer or out of range");

/// Parses the offset of a bit, which is given in units of `unit_bits`.
fn offset(word: &[u8], unit_bits: usize) -> Result<usize, CommandError> {
    let units = parse_int(word).and_then(|units| usize::try_from(units).ok());
    units.and_then(|units| units.checked_mul(unit_bits)).filter(|offset| offset / 8 < LONGEST).ok_or(BAD_OFFSET)
}

/// Lets `change` modify the string at `key` in place, after extending it with zero bytes to at least `len`. `change`
/// returns whether it has changed a bit.
fn modify(keys: &mut DbHandle<'_>, key: &[u8], len: usize, change: impl FnOnce(&mut [u8]) -> bool) -> CommandResult {
    let is_changed = match keys.write_as::<StringValue>(key)?.map(StringValue::raw_mut) {
        Some(bytes) if len <= bytes.len() => change(bytes),
        short => {
            let added = len - short.map_or(0, |bytes| bytes.len());
            growth::admit_bytes(keys.recorder, added)?;
            let bytes = keys.write_or_create::<StringValue>(key)?.raw_mut();
            bytes.resize(len, 0);
            change(bytes);
            true
        }
    };
    if is_changed {
        keys.changed(key, Event::new(EventClasses::STRING, "setbit"));
    }
    Ok(())
}

/// The cost of [`modify`] for the first key of the request.
fn modify_cost(cx: &CostContext<'_>, len: usize) -> Cost {
    let old_len = cx.keys.peek_as(cx.args[1]).ok().flatten().map_or(0, StringValue::len);
    Cost::GROWTH.adding_if(len > old_len, Added::Unknown)
}

/// The bit at `offset` within its byte.
const fn mask(offset: usize) -> u8 {
    0x80 >> (offset % 8)
}

const SETBIT: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, READ_AND_UPDATE)],
        since: "2.2.0",
        summary: "Sets or clears one bit of a string, which grows if necessary, and returns the old bit.",
        syntax: "key offset value=integer",
        cost: Some(setbit_cost),
        ..Spec::new("setbit", 4, Group::Bitmap, WRITE)
    },
    setbit,
);

fn setbit(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let offset = offset(cx.args[2], 1)?;
    let new = match cx.args[3] {
        b"0" => false,
        b"1" => true,
        _ => return Err(CommandError::Text("ERR bit is not an integer or out of range")),
    };
    modify(&mut cx.keys, cx.args[1], offset / 8 + 1, |bytes| {
        let byte = &mut bytes[offset / 8];
        let old = *byte & mask(offset) != 0;
        if old != new {
            *byte ^= mask(offset);
        }
        out.int(i64::from(old));
        old != new
    })
}

fn setbit_cost(cx: &mut CostContext<'_>) -> Cost {
    modify_cost(cx, offset(cx.args[2], 1).map_or(0, |offset| offset / 8 + 1))
}

const GETBIT: DataCommand = Command::new(
    Spec {
        keys: READ_KEY,
        since: "2.2.0",
        summary: "Returns one bit of a string; 0 after its end.",
        syntax: "key offset",
        ..Spec::new("getbit", 3, Group::Bitmap, Flags::READONLY.union(Flags::FAST))
    },
    getbit,
);

fn getbit(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let offset = offset(cx.args[2], 1)?;
    let value = cx.keys.read_as::<StringValue>(cx.args[1])?;
    let byte = value.and_then(|value| value.bytes(&mut IntBuffer::new()).get(offset / 8).copied());
    out.int(i64::from(byte.is_some_and(|byte| byte & mask(offset) != 0)));
    Ok(())
}
