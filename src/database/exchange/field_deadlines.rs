//! The deadlines of hash fields in the files and images of Redis, which have only Unix times.

use super::translate::UnixClock;
use crate::data_types::rdb::{Format, Payload};
use crate::data_types::value::{EncodingLimits, FieldDeadline, Hash, Value};
use crate::database::keyspace::State;
use std::io::{self, Write};

/// The name of the note before a hash that has deadlines in server time. It has one byte for each field, in the order
/// of the image: 1 for such a deadline, else 0.
pub(super) const LEASES_NOTE: &[u8] = b"holdfast-field-leases";

/// The content of [`LEASES_NOTE`], if the value needs it.
pub(super) fn leases_note(value: &Value) -> Option<Vec<u8>> {
    let Value::Hash(hash) = value else { return None };
    hash.first_deadline(false)?;
    Some(hash.rows().map(|row| u8::from(row.deadline.is_some_and(|it| !it.is_unix()))).collect())
}

/// Converts the deadlines that `note` marks back to server time, which is ahead of the image's time by `lead_ms`.
pub(super) fn restore_leases(hash: &mut Hash, note: &[u8], lead_ms: i64) {
    let lease = |deadline: FieldDeadline| FieldDeadline::new(deadline.at_ms().saturating_add(lead_ms), false);
    hash.map_deadlines(|index, deadline| if note.get(index) == Some(&1) { lease(deadline) } else { deadline });
}

/// Converts the Unix times of a hash from an image, which are those of `clock`, to server time.
pub(super) fn convert_to_server_time(value: &mut Value, clock: UnixClock) {
    let Value::Hash(hash) = value else { return };
    hash.map_deadlines(|_, deadline| FieldDeadline::new(clock.deadline(deadline.at_ms()).at.0, false));
}

/// The commands that set the deadlines of the fields in a payload of RESTORE again, in the same Unix time.
pub(super) fn commands_for_payload(key: &[u8], payload: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let payload = Payload::open(payload).filter(|payload| payload.format > Format::REDIS_7_2);
    let value = payload.and_then(|payload| payload.value(false, &EncodingLimits::default()).ok());
    let Some(Value::Hash(hash)) = &value else { return Vec::new() };
    let mut commands = Vec::new();
    for (field, deadline) in hash.deadlines() {
        let at = deadline.at_ms().to_string();
        let words: [&[u8]; 6] = [b"HPEXPIREAT", key, at.as_bytes(), b"FIELDS", b"1", field];
        commands.push(Vec::from(words.map(<[u8]>::to_vec)));
    }
    commands
}

/// Writes all deadlines of fields as commands of an append-only file. Redis and Valkey share these commands, but no
/// format of images.
pub(super) fn write_commands(state: &State, out: &mut impl Write) -> io::Result<()> {
    let mut selected = None;
    for (db, key, value, _) in state.all() {
        let Value::Hash(hash) = value else { continue };
        for (field, deadline) in hash.deadlines() {
            if selected.replace(db) != Some(db) {
                write_command(&[b"SELECT", db.to_string().as_bytes()], out)?;
            }
            let at = deadline.to_unix(state.wall_offset_ms()).at_ms().to_string();
            write_command(&[b"HPEXPIREAT", key, at.as_bytes(), b"FIELDS", b"1", field], out)?;
        }
    }
    Ok(())
}

fn write_command(words: &[&[u8]], out: &mut impl Write) -> io::Result<()> {
    write!(out, "*{}\r\n", words.len())?;
    words.iter().try_for_each(|word| {
        write!(out, "${}\r\n", word.len())?;
        out.write_all(word)?;
        out.write_all(b"\r\n")
    })
}
