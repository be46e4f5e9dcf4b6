//! Converts the image of a full sync to batches, while it arrives. The memory that this needs does not depend on the
//! number of keys.

use super::Unsupported;
use super::field_deadlines::convert_to_server_time;
use super::libraries::name_of;
use super::source_batch::{SourceBatch, SourceChanges};
use super::translate::UnixClock;
use crate::data_types::rdb::{Error, ImageError, Item, read_any_image};
use crate::data_types::value::EncodingLimits;
use crate::database::command::Packer;
use crate::database::effect::Effect;
use crate::database::keyspace::{LibraryChange, SourceProgress};
use crate::storage::journal::Effects;
use std::io::{self, Read};

/// The engine applies a batch of this size in about a millisecond.
const BATCH_BYTES: usize = 64 << 10;

/// A value is only read in order on its way to the batches, so up to this length it needs no table or tree. The engine
/// gets such a value as one effect, and applies its own limits.
const PACKED_LEN_MAX: usize = 10_000;

/// Why an image was not read to its end.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SourceImageError {
    /// The bytes ended or failed, or the receiver of the batches has given up.
    Interrupted(String),
    /// The image contains something that this server cannot store.
    Unusable(String),
}

/// Reads an image, and stops after its last byte. Keeps expired keys, because only the source decides about expiry.
/// `clock_offset_ms` is the Unix time of the source minus server time. `store` returns whether it wants more batches.
///
/// # Errors
/// [`SourceImageError`]
pub(crate) fn read_source_image(
    bytes: impl Read,
    clock_offset_ms: i64,
    mut unsupported: Unsupported,
    store: impl FnMut(SourceBatch) -> bool,
) -> Result<(), SourceImageError> {
    let clock = UnixClock { offset_ms: clock_offset_ms, is_own: false };
    let (mut batches, mut failure) = (Batches { packer: Packer::for_keys(), clock, store }, None);
    let limits = EncodingLimits {
        hash_max_listpack_entries: PACKED_LEN_MAX,
        zset_max_listpack_entries: PACKED_LEN_MAX,
        ..EncodingLimits::default()
    };
    let read = read_any_image(bytes, &limits, |item| {
        let taken = match item {
            Ok(item) => batches.add(item),
            Err(data) => unsupported.skip(data).map_err(SourceImageError::Unusable),
        };
        taken.map_err(|error| {
            failure = Some(error);
            Error::Io(io::ErrorKind::Other.into())
        })
    });
    match (failure, read) {
        (Some(failure), _) => Err(failure),
        (None, Ok(())) => batches.flush(),
        (None, Err(error @ ImageError { error: Error::CutShort | Error::Io(_), .. })) => {
            Err(SourceImageError::Interrupted(error.to_string()))
        }
        (None, Err(error)) => Err(SourceImageError::Unusable(error.to_string())),
    }
}

struct Batches<F> {
    packer: Packer,
    clock: UnixClock,
    store: F,
}

impl<F: FnMut(SourceBatch) -> bool> Batches<F> {
    fn add(&mut self, item: Item) -> Result<(), SourceImageError> {
        match item {
            Item::Key { db, name, mut value, expires_ms, .. } => {
                convert_to_server_time(&mut value, self.clock);
                let (deadline, mut sent) = (expires_ms.map(|at| self.clock.deadline(at)), Ok(()));
                self.packer.add(db, &name, &value, deadline, None, |entry| {
                    if sent.is_ok() {
                        sent = send(entry.effects, &mut self.store);
                    }
                });
                if sent.is_ok() && self.packer.bytes() >= BATCH_BYTES { self.flush() } else { sent }
            }
            Item::Function(code) => {
                let (name, mut effects) = (name_of(&code).map_err(SourceImageError::Unusable)?, Effects::default());
                Effect::Library(LibraryChange::Load { name: &name, code: &code }).push_to(0, &mut effects);
                send(effects, &mut self.store)
            }
            Item::Note { .. } => Ok(()),
        }
    }

    fn flush(&mut self) -> Result<(), SourceImageError> {
        let packer = std::mem::replace(&mut self.packer, Packer::for_keys());
        packer.finish().try_for_each(|entry| send(entry.effects, &mut self.store))
    }
}

fn send(effects: Effects, store: &mut impl FnMut(SourceBatch) -> bool) -> Result<(), SourceImageError> {
    let changes = SourceChanges { adds_data: !effects.is_empty(), effects, ..SourceChanges::default() };
    let is_stored = store(SourceBatch { changes, progress: SourceProgress::Loading });
    if is_stored { Ok(()) } else { Err(SourceImageError::Interrupted("it is cancelled".to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Deadline, Millis};
    use crate::data_types::rdb::{ImageOptions, ImageWriter};
    use crate::data_types::value::{StringValue, Value};
    use crate::storage::journal::Entry;
    use crate::testing::transcript::{BEGINNING, state_of};

    fn read(bytes: &[u8], offset_ms: i64, store: impl FnMut(SourceBatch) -> bool) -> Result<(), SourceImageError> {
        read_source_image(bytes, offset_ms, Unsupported::default(), store)
    }

    fn image(keys: usize) -> Vec<u8> {
        let mut image = ImageWriter::new(Vec::new(), "7.0.15", ImageOptions::default()).expect("memory");
        image.library(b"#!lua name=one\nreturn").expect("memory");
        let value = Value::String(StringValue::new(&[b'x'; 1000]));
        (0..keys).for_each(|key| image.key(2, key.to_string().as_bytes(), &value, Some(5000)).expect("memory"));
        image.finish().expect("memory")
    }

    #[test]
    fn image_becomes_small_batches_with_converted_deadlines() {
        let mut entries = Vec::new();
        let outcome = read(&image(500)[..], 1000, |batch| {
            entries.push(Entry { at: BEGINNING, effects: batch.changes.effects });
            true
        });
        assert_eq!(outcome, Ok(()));
        assert!(entries.iter().all(|entry| entry.effects.as_bytes().len() < 2 * BATCH_BYTES));
        let state = state_of(&entries);
        assert_eq!((state.db(2).len(), state.libraries().len()), (500, 1));
        assert!(state.all().all(|(.., deadline)| deadline == Some(Deadline { at: Millis(4000), wall: false })));
    }

    #[test]
    fn deadlines_of_fields_are_converted_too() {
        // A hash of Valkey, whose only field expires at the Unix time 5000.
        let image = b"VALKEY080\x16\x01h\x01\x01f\x01v\x88\x13\0\0\0\0\0\0\xff\0\0\0\0\0\0\0\0";
        let mut effects = Vec::new();
        let outcome = read(image, 1000, |batch| {
            effects.extend(batch.changes.effects.iter().map(|effect| effect.argv.join(&b' ')));
            true
        });
        assert_eq!((outcome, &effects[1][..]), (Ok(()), &b"FIELD-DEADLINES h f 4000"[..]));
    }

    #[test]
    fn only_an_interrupted_image_is_worth_another_attempt() {
        let (whole, mut stored) = (image(500), 0);
        assert!(matches!(read(&whole[..200], 0, |_| true), Err(SourceImageError::Interrupted(_))));
        let refuse = |_| {
            stored += 1;
            false
        };
        assert!(matches!(read(&whole[..], 0, refuse), Err(SourceImageError::Interrupted(_))));
        assert_eq!(stored, 1);
        let array = read(&b"REDIS0014\x1c\x03doc\0\0"[..], 0, |_| true);
        assert!(matches!(&array, Err(SourceImageError::Unusable(why)) if why.contains("'doc'")), "{array:?}");
    }
}
