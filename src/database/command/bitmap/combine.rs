//! BITOP: combines strings bit by bit. Shorter and missing strings count as padded with zeros.

use super::WRITE;
use crate::base::event::EventClasses;
use crate::data_types::value::{IntBuffer, StringValue, Value};
use crate::database::command::args::is;
use crate::database::command::set::store;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Group, KeySpec, Spec,
};
use crate::database::keyspace::Event;
use crate::protocol::reply::Sink;

pub(super) const BITOP: DataCommand = Command::new(
    Spec {
        keys: &[
            KeySpec::one(2, Access::OW.union(Access::UPDATE)),
            KeySpec::range(3, -1, 1, Access::RO.union(Access::ACCESS)),
        ],
        since: "2.6.0",
        summary: "Combines strings with AND, OR, XOR or NOT, stores the result and returns its length.",
        syntax: "operation destkey=key key [key ...]",
        history: &[(
            "8.2.0",
            "Accepts the operations DIFF (set in the first string and in no other), DIFF1 (not set in the first \
             string, but in another), ANDOR (set in the first string and in another) and ONE (set in exactly one).",
        )],
        ..Spec::new("bitop", -4, Group::Bitmap, WRITE)
    },
    bitop,
);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    OnlyFirst,
    OnlyOthers,
    FirstAndOthers,
    ExactlyOne,
}

impl Operation {
    const NAMES: [(&str, Self); 8] = [
        ("AND", Self::And),
        ("OR", Self::Or),
        ("XOR", Self::Xor),
        ("NOT", Self::Not),
        ("DIFF", Self::OnlyFirst),
        ("DIFF1", Self::OnlyOthers),
        ("ANDOR", Self::FirstAndOthers),
        ("ONE", Self::ExactlyOne),
    ];

    fn parse(word: &[u8], source_count: usize) -> Result<Self, CommandError> {
        let (name, operation) = Self::NAMES.into_iter().find(|(name, _)| is(word, name)).ok_or(CommandError::Syntax)?;
        let needed = match operation {
            Self::Not if source_count > 1 => "a single source key",
            Self::OnlyFirst | Self::OnlyOthers | Self::FirstAndOthers if source_count < 2 => "at least two source keys",
            _ => return Ok(operation),
        };
        Err(CommandError::Owned(format!("ERR BITOP {name} must be called with {needed}.")))
    }

    /// The result, which is as long as the longest source.
    fn apply(self, sources: &[&[u8]]) -> Vec<u8> {
        let len = sources.iter().map(|source| source.len()).max().unwrap_or(0);
        let (first, others) = sources.split_at(1);
        match self {
            Self::And => {
                let common_len = sources.iter().map(|source| source.len()).min().unwrap_or(0);
                let mut result = vec![0; len];
                result[..common_len].fill(u8::MAX);
                fold(result, sources, |result, byte| result & byte)
            }
            Self::Or => union(len, sources),
            Self::Xor => fold(vec![0; len], sources, |result, byte| result ^ byte),
            Self::Not => fold(vec![0; len], first, |_, byte| !byte),
            Self::OnlyFirst => fold(union(len, first), others, |result, byte| result & !byte),
            Self::OnlyOthers => fold(union(len, others), first, |result, byte| result & !byte),
            Self::FirstAndOthers => Self::And.apply(&[first[0], &union(len, others)]),
            Self::ExactlyOne => {
                let (mut once, mut seen) = (vec![0; len], vec![0; len]);
                for source in sources {
                    for ((once, seen), byte) in once.iter_mut().zip(&mut seen).zip(*source) {
                        (*once, *seen) = (*once & !byte | byte & !*seen, *seen | byte);
                    }
                }
                once
            }
        }
    }
}

/// Combines each byte of each source with the byte of `result` at the same index.
fn fold(mut result: Vec<u8>, sources: &[&[u8]], combine: impl Fn(u8, u8) -> u8) -> Vec<u8> {
    for source in sources {
        result.iter_mut().zip(*source).for_each(|(result, byte)| *result = combine(*result, *byte));
    }
    result
}

fn union(len: usize, sources: &[&[u8]]) -> Vec<u8> {
    fold(vec![0; len], sources, |result, byte| result | byte)
}

fn bitop(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let keys = &cx.args[3..];
    let operation = Operation::parse(cx.args[1], keys.len())?;
    for key in keys {
        cx.keys.read_as::<StringValue>(key)?;
    }
    let mut buffers: Vec<_> = keys.iter().map(|_| IntBuffer::new()).collect();
    let mut sources = Vec::with_capacity(keys.len());
    for (key, buffer) in keys.iter().zip(&mut buffers) {
        sources.push(cx.keys.peek_as::<StringValue>(key)?.map_or(&[][..], |value| value.bytes(buffer)));
    }
    let result = Value::String(StringValue::from_raw(operation.apply(&sources)));
    store(&mut cx.keys, cx.args[2], result, Event::new(EventClasses::STRING, "set"), out)
}
