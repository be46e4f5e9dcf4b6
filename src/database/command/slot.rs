//! The slot of a key in Redis Cluster, and the effect that deletes the keys of a slot.

use super::{CommandError, CommandResult, args};
use crate::database::keyspace::DbHandle;
use crc::{CRC_16_XMODEM, Crc};

/// The number of slots.
pub(crate) const SLOTS: u16 = 16_384;

static CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// The slot of a key. If there are bytes between its first `{` and the next `}`, only they count.
pub(crate) fn key_slot(key: &[u8]) -> u16 {
    let after_brace = key.iter().position(|byte| *byte == b'{').map(|at| &key[at + 1..]);
    let tag = after_brace.and_then(|rest| Some(&rest[..rest.iter().position(|byte| *byte == b'}')?]));
    CRC.checksum(tag.filter(|tag| !tag.is_empty()).unwrap_or(key)) % SLOTS
}

/// `None` if no slot has this number.
pub(crate) fn valid_slot(number: i64) -> Option<u16> {
    u16::try_from(number).ok().filter(|slot| *slot < SLOTS)
}

/// `CLUSTER FLUSHSLOT` of Valkey 9. It applies to all databases.
pub(crate) fn flush(handle: &mut DbHandle<'_>, slot: &[u8]) -> CommandResult {
    let slot = valid_slot(args::int(slot)?).ok_or(CommandError::Text("ERR Invalid slot"))?;
    // Also keys whose deadline has passed: while this server follows a source, only that deletes them.
    let in_slot = handle.state.all().filter(|(_, key, ..)| key_slot(key) == slot);
    let keys: Vec<_> = in_slot.map(|(db, key, ..)| (db, key.to_vec())).collect();
    for (db, key) in keys {
        handle.state.db_handle(handle.recorder, db, handle.now).delete(&key);
    }
    Ok(())
}
