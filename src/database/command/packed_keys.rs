//! The records in which a snapshot stores small keys. A lock takes less than half the bytes of the commands that create
//! it, and loads with one lookup.
//!
//! ```text
//! record  flags 1, key; then value, deadline and token, if the flags name them
//! value   of a string: its bytes; of a hash: the number of fields, then each field and its value
//! ```
//!
//! Numbers are LEB128, and bytes follow their length. Earlier effects create the key of a record without a value.

use crate::base::time::{Deadline, Millis};
use crate::data_types::value::{EncodingLimits, Hash, IntBuffer, StringValue, Value};
use crate::database::effect::Effect;
use crate::database::keyspace::{DbHandle, NewDeadline, StringOrigin, Token};
use crate::storage::journal::Effects;

/// The number of records whose keys are prefetched together.
const GROUP_LEN: usize = 32;

/// The approximate length of one effect, and the greatest length of a value in it.
const EFFECT_BYTES: usize = 64 << 10;

/// The most fields of a hash in a record. The effects of a hash are longer than its record, and the entry that adds one
/// more field must be about as long as that difference: the journal estimates the next snapshot from its entries.
const FIELDS_MAX: usize = 4;

bitflags::bitflags! {
    #[derive(Clone, Copy)]
    struct Flags: u8 {
        const STRING = 1;
        /// Together with `STRING`: the string is a cache entry.
        const HASH = 1 << 1;
        const NX = 1 << 2;
        /// Together with `NX`: a script has created the string.
        const PLAIN = 1 << 3;
        const DEADLINE = 1 << 4;
        const WALL = 1 << 5;
        const TOKEN = 1 << 6;
        const SESSION = 1 << 7;
    }
}

/// Whether a record can contain this value.
pub(super) fn fits(value: &Value) -> bool {
    match value {
        Value::String(string) => string.len() <= EFFECT_BYTES,
        Value::Hash(hash) => !hash.has_deadlines() && hash.len() <= FIELDS_MAX && hash.memory_usage() <= EFFECT_BYTES,
        _ => false,
    }
}

/// The approximate length of a record. `attribute_count` says how many of deadline and token the key has.
pub(super) fn record_bytes(key: &[u8], value: Option<&Value>, attribute_count: usize) -> usize {
    const ATTRIBUTE_BYTES: usize = 7;
    let value_bytes = match value {
        Some(Value::Hash(hash)) => 1 + hash.iter().map(|(field, value)| 2 + field.len() + value.len()).sum::<usize>(),
        other => other.map_or(0, |string| 1 + string.len()),
    };
    2 + key.len() + value_bytes + attribute_count * ATTRIBUTE_BYTES
}

/// The records that are in no effect yet. They belong to one database.
#[derive(Default)]
pub(super) struct PackedKeys {
    db: usize,
    records: Vec<u8>,
}

impl PackedKeys {
    /// Adds a record, whose `value` must [fit](fits). First moves earlier records to `effects` if necessary.
    pub(super) fn add(
        &mut self,
        (db, key, origin): (usize, &[u8], StringOrigin),
        value: Option<&Value>,
        deadline: Option<Deadline>,
        token: Option<Token>,
        effects: &mut Effects,
    ) {
        if db != self.db || self.records.len() >= EFFECT_BYTES {
            self.flush(effects);
            self.db = db;
        }
        let (flags_at, mut flags) = (self.records.len(), Flags::empty());
        self.records.push(0);
        self.push_bytes(key);
        match value {
            Some(Value::String(string)) => {
                flags |= Flags::STRING;
                flags.set(Flags::HASH, origin == StringOrigin::Cache);
                flags.set(Flags::NX, matches!(origin, StringOrigin::Nx | StringOrigin::Script));
                flags.set(Flags::PLAIN, matches!(origin, StringOrigin::Plain | StringOrigin::Script));
                self.push_bytes(string.bytes(&mut IntBuffer::new()));
            }
            Some(Value::Hash(hash)) => {
                flags |= Flags::HASH;
                self.push_number(hash.len() as u64);
                for (field, value) in hash.iter() {
                    self.push_bytes(field);
                    self.push_bytes(value.bytes(&mut IntBuffer::new()));
                }
            }
            other => assert!(other.is_none(), "the value does not fit"),
        }
        if let Some(Deadline { at, wall }) = deadline {
            flags |= Flags::DEADLINE;
            flags.set(Flags::WALL, wall);
            self.push_number(at.0.cast_unsigned());
        }
        if let Some(Token { number, session }) = token {
            flags |= Flags::TOKEN;
            flags.set(Flags::SESSION, session);
            self.push_number(number);
        }
        self.records[flags_at] = flags.bits();
    }

    /// Moves all records to `effects`.
    pub(super) fn flush(&mut self, effects: &mut Effects) {
        if !self.records.is_empty() {
            Effect::PackedKeys(&self.records).push_to(self.db, effects);
            self.records.clear();
        }
    }

    fn push_number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.records.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.records.push(number as u8);
    }

    fn push_bytes(&mut self, bytes: &[u8]) {
        self.push_number(bytes.len() as u64);
        self.records.extend_from_slice(bytes);
    }
}

/// One key with its attributes.
struct Record<'a> {
    key: &'a [u8],
    value: Option<Value>,
    origin: StringOrigin,
    deadline: Option<Deadline>,
    token: Option<Token>,
}

impl Record<'_> {
    /// `None` if the key has no value.
    fn apply(self, keys: &mut DbHandle<'_>) -> Option<()> {
        match (self.value, self.deadline) {
            (Some(value), deadline) => {
                keys.put_by(self.key, value, deadline.map_or(NewDeadline::None, NewDeadline::At), self.origin);
            }
            (None, Some(deadline)) => keys.set_deadline(self.key, deadline).then_some(())?,
            (None, None) => {}
        }
        if let Some(token) = self.token {
            keys.state.set_token(keys.db, self.key, token);
        }
        Some(())
    }
}

/// Applies the records of [`Effect::PackedKeys`]; `None` if they are invalid.
pub(crate) fn apply(mut keys: DbHandle<'_>, records: &[u8], limits: &EncodingLimits) -> Option<()> {
    let (mut reader, mut group) = (RecordDecoder(records), Vec::with_capacity(GROUP_LEN));
    while !reader.0.is_empty() {
        group.push(reader.record(limits)?);
        if group.len() == GROUP_LEN || reader.0.is_empty() {
            keys.state.prefetch(keys.db, group.iter().map(|record| record.key));
            group.drain(..).try_for_each(|record| record.apply(&mut keys))?;
        }
    }
    Some(())
}

impl Flags {
    fn origin(self) -> StringOrigin {
        match self {
            _ if self.contains(Self::STRING | Self::HASH) => StringOrigin::Cache,
            _ if self.contains(Self::STRING | Self::NX | Self::PLAIN) => StringOrigin::Script,
            _ if self.contains(Self::STRING | Self::NX) => StringOrigin::Nx,
            _ if self.contains(Self::STRING | Self::PLAIN) => StringOrigin::Plain,
            _ => StringOrigin::Unknown,
        }
    }
}

/// Each method returns `None` if the records end too early.
struct RecordDecoder<'a>(&'a [u8]);

impl<'a> RecordDecoder<'a> {
    fn record(&mut self, limits: &EncodingLimits) -> Option<Record<'a>> {
        let flags = Flags::from_bits_retain(self.byte()?);
        let (key, value) = (self.bytes()?, self.value(flags, limits)?);
        let deadline = self.number_if(flags.contains(Flags::DEADLINE))?;
        let deadline = deadline.map(|at| Deadline { at: Millis(at.cast_signed()), wall: flags.contains(Flags::WALL) });
        let token = self.number_if(flags.contains(Flags::TOKEN))?;
        let token = token.map(|number| Token { number, session: flags.contains(Flags::SESSION) });
        Some(Record { key, value, origin: flags.origin(), deadline, token })
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    #[inline]
    fn number(&mut self) -> Option<u64> {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f).checked_shl(shift)?;
            if byte < 0x80 {
                return Some(number);
            }
            shift += 7;
        }
    }

    fn number_if(&mut self, is_present: bool) -> Option<Option<u64>> {
        if is_present { self.number().map(Some) } else { Some(None) }
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.0.split_off(..length)
    }

    fn value(&mut self, flags: Flags, limits: &EncodingLimits) -> Option<Option<Value>> {
        if flags.contains(Flags::STRING) {
            return Some(Some(Value::String(StringValue::new(self.bytes()?))));
        }
        if !flags.contains(Flags::HASH) {
            return Some(None);
        }
        let mut hash = Hash::new();
        for _ in 0..self.number().filter(|count| *count > 0)? {
            hash.insert(self.bytes()?, self.bytes()?, limits);
        }
        Some(Some(Value::Hash(hash)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::keyspace::State;
    use crate::storage::journal::Entry;
    use proptest::prelude::*;

    fn apply_records(records: &[u8]) -> Result<State, String> {
        let (mut state, mut entry) = (State::new(1, Millis(0)), Entry::default());
        Effect::PackedKeys(records).push_to(0, &mut entry.effects);
        crate::database::effect::apply::apply(&mut state, &entry, &EncodingLimits::default()).map(|()| state)
    }

    /// Snapshots on disks contain these bytes.
    const RECORDS: &[u8] = b"\xd2\x01h\x01\x02me\x012\xac\x02\x07\x35\x01s\x01v\x05";

    #[test]
    fn layout_of_records_is_fixed() {
        let state = apply_records(RECORDS).expect("valid records");
        let (mut packed, mut effects) = (PackedKeys::default(), Effects::default());
        for (key, at, wall, token) in
            [(b"h", 300, false, Some(Token { number: 7, session: true })), (b"s", 5, true, None)]
        {
            let (.., value, deadline) = state.all().find(|(_, found, ..)| found == key).expect("it was loaded");
            assert_eq!((deadline, state.token(0, key)), (Some(Deadline { at: Millis(at), wall }), token));
            packed.add((0, key, state.origin(0, key)), Some(value), deadline, token, &mut effects);
        }
        assert_eq!((state.origin(0, b"s"), &packed.records[..]), (StringOrigin::Nx, RECORDS));
    }

    #[test]
    fn incomplete_record_is_refused() {
        let complete: Vec<_> = (0..=RECORDS.len()).filter(|len| apply_records(&RECORDS[..*len]).is_ok()).collect();
        assert_eq!(complete, [0, 12, RECORDS.len()]);
    }

    proptest! {
        #[test]
        fn changed_bytes_never_cause_a_panic(at in 0..RECORDS.len(), bytes: [u8; 12], len in 0..12_usize) {
            if let Ok(state) = apply_records(&[&RECORDS[..at], &bytes[..len], &RECORDS[at + 1..]].concat()) {
                prop_assert!(state.all().all(|(.., value, _)| matches!(value, Value::String(_)) || !value.is_empty()));
            }
        }
    }
}
