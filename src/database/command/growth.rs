//! Counts the data that commands add although their journal entries are short, as with COPY and SETRANGE. The journal
//! must know the size of the data, because a compaction needs that much disk space. This module must refuse nothing
//! while an entry is applied.

use super::hash::DEADLINE_BYTES;
use super::{CommandError, CommandResult, packed_keys};
use crate::data_types::value::{IntBuffer, Scalar, Value};
use crate::database::keyspace::{Recorder, State};
use crate::database::quota::UNLOGGED_BYTES_MIN;
use crate::storage::journal::{Effects, Full};

/// The greatest length of a score in a snapshot. It can be much shorter in a request (`.1`).
pub(super) const SCORE_BYTES_MAX: usize = 25;

impl From<Full> for CommandError {
    fn from(full: Full) -> Self {
        Self::Owned(full.to_string())
    }
}

/// Checks and counts `bytes` of data that a command is about to add, and that its entry does not contain.
///
/// # Errors
/// The journal could not compact the data after that. The command must change nothing.
pub(super) fn admit_bytes(recorder: &mut Recorder, bytes: usize) -> CommandResult {
    let bytes_max = recorder.caller().unlogged_bytes_max.max(UNLOGGED_BYTES_MIN);
    if recorder.is_logging() && recorder.entry.unlogged_bytes + bytes > bytes_max {
        recorder.output.refused_bytes = Some(recorder.entry.unlogged_bytes + bytes);
        return Err(Full::no_space().into());
    }
    recorder.count_unlogged(bytes);
    Ok(())
}

/// [`admit_bytes`] for a whole value. O(number of elements) with a journal.
pub(super) fn admit_value(recorder: &mut Recorder, value: &Value) -> CommandResult {
    if recorder.is_logging() { admit_bytes(recorder, snapshot_bytes(value)) } else { Ok(()) }
}

/// The approximate size of all keys and receipts in a snapshot file. O(number of keys and elements).
pub(crate) fn data_bytes(state: &State) -> usize {
    let key_bytes = state.sum_over_keys(|key, value, attribute_count| match attribute_count {
        _ if packed_keys::fits(value) => packed_keys::record_bytes(key, Some(value), attribute_count),
        0 => command_bytes(key, value),
        _ => command_bytes(key, value) + packed_keys::record_bytes(key, None, attribute_count),
    });
    key_bytes + state.receipts.bytes()
}

/// The approximate size of the effects that create a key with this value.
pub(crate) fn command_bytes(key: &[u8], value: &Value) -> usize {
    Effects::bytes_of(&[b"SET", key, b""]) + snapshot_bytes(value)
}

/// The approximate size of the value in a snapshot.
fn snapshot_bytes(value: &Value) -> usize {
    const LENGTH_BYTES: usize = 4;
    let bytes = |word: Scalar<'_>| LENGTH_BYTES + word.bytes(&mut IntBuffer::new()).len();
    match value {
        Value::String(string) => string.len(),
        Value::List(list) => list.iter().map(|element| LENGTH_BYTES + element.len()).sum(),
        Value::Set(set) => set.iter().map(bytes).sum(),
        Value::Hash(hash) => {
            let pairs = hash.iter().map(|(field, value)| LENGTH_BYTES + field.len() + bytes(value));
            pairs.chain(hash.deadlines().map(|(field, _)| field.len() + DEADLINE_BYTES)).sum()
        }
        Value::SortedSet(set) => set.iter().map(|(member, _)| LENGTH_BYTES + member.len() + SCORE_BYTES_MAX).sum(),
        Value::Stream(stream) => super::stream::snapshot_bytes(stream),
    }
}
