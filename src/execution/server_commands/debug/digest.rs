//! DEBUG DIGEST: 40 hexadecimal digits that are equal for equal data. They do not depend on the order of insertion or
//! on encodings.
//!
//! Redis computes other digests. Only missing keys and empty data sets have the same digest, zero.
//!
//! `redis-tests/cluster` compares the digests of two versions. So it never goes back to before the last change
//! of this file.

use crate::data_types::value::stream::{Counters, Pending};
use crate::data_types::value::{Scalar, Stream, Value};
use crate::database::effect::Effect;
use crate::database::keyspace::{DbHandle, ScriptSource, State};
use sha1_smol::Sha1;

type Sum = [u8; 20];

/// The digest of all databases, with keys past their deadline that are not deleted yet. It depends on whether a key has
/// a deadline, but not on the deadline itself.
pub(super) fn of_state(state: &State) -> String {
    let mut all = Sum::default();
    for (db, key, value, deadline) in state.all() {
        let db = (db as u64).to_le_bytes();
        mix(&mut all, &hash(&[b"key", &db, key, &of_value(value, deadline.is_some())]));
    }
    hex(&all)
}

/// The digest of everything that the nodes of a cluster share: also deadlines, fencing tokens, libraries, scripts,
/// settings, users and receipts.
pub(super) fn of_shared_state(state: &State) -> String {
    let mut all = hash(&[b"last token", &state.last_token().to_le_bytes()]);
    mix(&mut all, &hash(&[b"wall offset", &state.wall_offset_ms().to_le_bytes()]));
    for (db, key, value, deadline) in state.all() {
        let token = state.token(db, key);
        // The leader extends such a lock without an entry.
        let fixed = deadline.filter(|_| !token.is_some_and(|token| token.session));
        let deadline_ms = fixed.map_or(0, |deadline| deadline.at.0).to_le_bytes();
        let follows_wall = u8::from(fixed.is_some_and(|deadline| deadline.wall));
        let token = token.map_or(0, |token| token.number).to_le_bytes();
        let value = of_value(value, deadline.is_some());
        mix(&mut all, &hash(&[b"key", &(db as u64).to_le_bytes(), key, &value, &deadline_ms, &[follows_wall], &token]));
    }
    for (name, code) in state.libraries() {
        mix(&mut all, &hash(&[b"library", name, code]));
    }
    for script in state.scripts.all() {
        let is_loaded = u8::from(script.source == ScriptSource::Load);
        mix(&mut all, &hash(&[b"script", &script.sha, &script.text, &[is_loaded]]));
    }
    let mut mix_effect = |effect: &Effect<'_>| effect.write(&mut |words| mix(&mut all, &hash(words)));
    state.cluster_settings.changes().for_each(|change| mix_effect(&Effect::Setting(change)));
    state.receipts.log_all(mix_effect);
    hex(&all)
}

/// The digest of one value, and of whether its key has a deadline.
pub(super) fn of_key(mut keys: DbHandle<'_>, key: &[u8]) -> String {
    let volatile = matches!(keys.deadline(key), Some(Some(_)));
    hex(&keys.peek(key).map_or(Sum::default(), |value| of_value(value, volatile)))
}

fn of_value(value: &Value, volatile: bool) -> Sum {
    let mut sum = Sum::default();
    match value {
        Value::String(string) => sum = hash(&[&string.to_vec()]),
        Value::List(list) => {
            for element in list.iter() {
                sum = hash(&[&sum, &element.to_vec()]);
            }
        }
        Value::Set(set) => set.iter().for_each(|member| mix(&mut sum, &hash(&[&member.to_vec()]))),
        Value::Hash(fields) => {
            fields.iter().for_each(|(field, value)| mix(&mut sum, &hash(&[field, &Scalar::to_vec(value)])));
        }
        Value::SortedSet(set) => {
            for (member, score) in set.iter() {
                // -0 + 0 is 0, so both zeros have the same digest.
                mix(&mut sum, &hash(&[member, &(score + 0.0).to_bits().to_le_bytes()]));
            }
        }
        Value::Stream(stream) => sum = of_stream(stream),
    }
    hash(&[value.type_name().as_bytes(), &[u8::from(volatile)], &sum])
}

/// Without the times at which consumers were seen, which differ between nodes.
fn of_stream(stream: &Stream) -> Sum {
    let Counters { last_id, added, max_deleted } = stream.entries().counters;
    let mut sum = hash(&[&last_id.text(), &added.to_le_bytes(), &max_deleted.text()]);
    for entry in stream.entries().iter() {
        let add_word = |sum: Sum, word: Scalar<'_>| hash(&[&sum, &word.to_vec()]);
        mix(&mut sum, &entry.words().fold(hash(&[b"entry", &entry.id.text()]), add_word));
    }
    for (name, group) in stream.groups() {
        let entries_read = group.entries_read.unwrap_or(-1).to_le_bytes();
        mix(&mut sum, &hash(&[b"group", name, &group.last_delivered.text(), &entries_read]));
        group.consumers().for_each(|consumer| mix(&mut sum, &hash(&[b"consumer", name, &consumer.name])));
        for (id, Pending { consumer, delivery }) in group.pending().iter() {
            let (unix_ms, count) = (delivery.unix_ms.to_le_bytes(), delivery.count.to_le_bytes());
            mix(&mut sum, &hash(&[b"pending", name, &id.text(), consumer, &unix_ms, &count]));
        }
    }
    sum
}

/// Hashes the length of each part too, so that different lists of parts have different hashes.
fn hash(parts: &[&[u8]]) -> Sum {
    let mut sha = Sha1::new();
    for part in parts {
        sha.update(&(part.len() as u64).to_le_bytes());
        sha.update(part);
    }
    sha.digest().bytes()
}

fn mix(into: &mut Sum, other: &Sum) {
    into.iter_mut().zip(other).for_each(|(byte, other)| *byte ^= other);
}

fn hex(sum: &Sum) -> String {
    sum.iter().map(|byte| format!("{byte:02x}")).collect()
}
