//! BITFIELD and BITFIELD_RO: integers of 1 to 64 bits at any offset of a string, highest bit first.

use super::{BAD_OFFSET, LONGEST, READ_AND_UPDATE, READ_KEY, WRITE, modify, modify_cost};
use crate::base::number::parse_int;
use crate::data_types::value::{IntBuffer, StringValue};
use crate::database::command::args::{self, is};
use crate::database::command::cost::{Cost, CostContext};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec,
};
use crate::protocol::reply::Sink;
use smallvec::SmallVec;
use std::ops::Range;

macro_rules! operation_syntax {
    () => {
        "operation=<GET encoding offset | write=<[OVERFLOW WRAP | SAT | FAIL] \
         write_operation=<SET encoding offset value=integer | INCRBY encoding offset increment>>>"
    };
}

pub(super) const BITFIELD: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, READ_AND_UPDATE.union(Access::VARIABLE_FLAGS))],
        since: "3.2.0",
        summary: "Reads, sets and increments integers of any width within a string, and returns a result for each.",
        syntax: concat!("key [", operation_syntax!(), " [", operation_syntax!(), " ...]]"),
        cost: Some(bitfield_cost),
        ..Spec::new("bitfield", -2, Group::Bitmap, WRITE)
    },
    |cx, out| {
        let operations = parse(&cx.args[2..])?;
        match written_len(&operations) {
            Some(len) if len > LONGEST => Err(BAD_OFFSET),
            Some(len) => modify(&mut cx.keys, cx.args[1], len, |bytes| write_all(bytes, &operations, out)),
            None => read_all(cx, &operations, out),
        }
    },
);

pub(super) const BITFIELD_RO: DataCommand = Command::new(
    Spec {
        keys: READ_KEY,
        since: "6.0.0",
        summary: "Returns integers of any width within a string.",
        syntax: "key [GET encoding offset [GET encoding offset ...]]",
        ..Spec::new("bitfield_ro", -2, Group::Bitmap, Flags::READONLY.union(Flags::FAST))
    },
    |cx, out| {
        let operations = parse(&cx.args[2..])?;
        if written_len(&operations).is_some() {
            return Err(CommandError::Text("ERR BITFIELD_RO only supports the GET subcommand"));
        }
        read_all(cx, &operations, out)
    },
);

/// The place and the type of an integer.
#[derive(Debug, Clone, Copy)]
struct Field {
    offset: usize,
    bits: usize,
    is_signed: bool,
}

impl Field {
    /// Parses a type such as `u8`, and an offset in bits. `#3` is the offset of the fourth integer of this type.
    fn parse(kind: &[u8], offset: &[u8]) -> Result<Self, CommandError> {
        const BAD_TYPE: &str =
            "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
        let (is_signed, bits) = match kind.split_first().map(|(letter, digits)| (letter, parse_int(digits))) {
            Some((b'i', Some(bits @ 1..=64))) => (true, bits as usize),
            Some((b'u', Some(bits @ 1..=63))) => (false, bits as usize),
            _ => return Err(CommandError::Text(BAD_TYPE)),
        };
        let offset = match offset {
            [b'#', index @ ..] => super::offset(index, bits)?,
            _ => super::offset(offset, 1)?,
        };
        Ok(Self { offset, bits, is_signed })
    }

    /// The indexes of the bytes that contain the field: at most nine.
    fn bytes(self) -> Range<usize> {
        self.offset / 8..(self.offset + self.bits).div_ceil(8)
    }

    /// The number of bits between the field and the end of its last byte.
    fn shift(self) -> usize {
        self.bytes().end * 8 - self.offset - self.bits
    }

    fn min(self) -> i128 {
        if self.is_signed { -(1 << (self.bits - 1)) } else { 0 }
    }

    fn mask(self) -> i128 {
        (1 << self.bits) - 1
    }

    /// The value of the field's type that has the same lowest bits as `value`.
    fn wrap(self, value: i128) -> i128 {
        ((value - self.min()) & self.mask()) + self.min()
    }

    fn read(self, bytes: &[u8]) -> i128 {
        let window = self.bytes().fold(0, |window, at| window << 8 | i128::from(bytes.get(at).copied().unwrap_or(0)));
        self.wrap(window >> self.shift())
    }

    /// Replaces the value `old` by `new`.
    fn replace(self, bytes: &mut [u8], old: i128, new: i128) {
        let flipped = ((old ^ new) & self.mask()) << self.shift();
        bytes[self.bytes()].iter_mut().rev().zip(flipped.to_le_bytes()).for_each(|(byte, flipped)| *byte ^= flipped);
    }
}

/// What happens to a value that does not fit its field.
#[derive(Debug, Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

impl Overflow {
    fn parse(word: &[u8]) -> Result<Self, CommandError> {
        let names = [("wrap", Self::Wrap), ("sat", Self::Saturate), ("fail", Self::Fail)];
        let found = names.into_iter().find(|(name, _)| is(word, name));
        found.map(|(_, overflow)| overflow).ok_or(CommandError::Text("ERR Invalid OVERFLOW type specified"))
    }

    /// The value to store; `None` if the field must not change.
    fn fit(self, value: i128, field: Field) -> Option<i128> {
        match self {
            Self::Wrap => Some(field.wrap(value)),
            Self::Saturate => Some(value.clamp(field.min(), field.min() + field.mask())),
            Self::Fail => (field.wrap(value) == value).then_some(value),
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Action {
    Get,
    Set(i64, Overflow),
    Increment(i64, Overflow),
}

type Operation = (Field, Action);

fn parse(mut words: &[&[u8]]) -> Result<SmallVec<Operation, 4>, CommandError> {
    let (mut operations, mut overflow) = (SmallVec::new(), Overflow::Wrap);
    loop {
        words = match words {
            [] => return Ok(operations),
            [name, kind, offset, rest @ ..] if is(name, "get") => {
                operations.push((Field::parse(kind, offset)?, Action::Get));
                rest
            }
            [name, kind, offset, value, rest @ ..] if is(name, "set") || is(name, "incrby") => {
                let action = if is(name, "set") { Action::Set } else { Action::Increment };
                operations.push((Field::parse(kind, offset)?, action(args::int(value)?, overflow)));
                rest
            }
            [name, word, rest @ ..] if is(name, "overflow") => {
                overflow = Overflow::parse(word)?;
                rest
            }
            _ => return Err(CommandError::Syntax),
        };
    }
}

/// The length of a string that contains all fields that are written; `None` if the operations only read.
fn written_len(operations: &[Operation]) -> Option<usize> {
    operations.iter().filter(|(_, action)| !matches!(action, Action::Get)).map(|(field, _)| field.bytes().end).max()
}

fn bitfield_cost(cx: &mut CostContext<'_>) -> Cost {
    modify_cost(cx, parse(&cx.args[2..]).ok().and_then(|operations| written_len(&operations)).unwrap_or(0))
}

fn read_all(cx: &mut DataContext<'_>, operations: &[Operation], out: &mut dyn Sink) -> CommandResult {
    let mut buffer = IntBuffer::new();
    let bytes = cx.keys.read_as::<StringValue>(cx.args[1])?.map_or(&[][..], |value| value.bytes(&mut buffer));
    out.array(operations.len());
    operations.iter().for_each(|(field, _)| out.int(field.read(bytes) as i64));
    Ok(())
}

/// Runs the operations, and returns whether one has changed a bit. SET replies the old value, INCRBY the new one.
fn write_all(bytes: &mut [u8], operations: &[Operation], out: &mut dyn Sink) -> bool {
    let mut is_changed = false;
    out.array(operations.len());
    for &(field, action) in operations {
        let old = field.read(bytes);
        let new = match action {
            Action::Get => Some(old),
            Action::Set(value, overflow) if field.is_signed => overflow.fit(value.into(), field),
            // As in Redis, a negative value is too large for an unsigned field, not too small.
            Action::Set(value, overflow) => overflow.fit(value.cast_unsigned().into(), field),
            Action::Increment(by, overflow) => overflow.fit(old + i128::from(by), field),
        };
        let Some(new) = new else {
            out.nil();
            continue;
        };
        if new != old {
            field.replace(bytes, old, new);
            is_changed = true;
        }
        out.int(if matches!(action, Action::Set(..)) { old } else { new } as i64);
    }
    is_changed
}
