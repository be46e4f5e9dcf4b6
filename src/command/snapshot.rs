//! Converts a State to the journal entries that rebuild it. A snapshot in the log consists of such entries; there is no
//! second format.

use super::args::log_words;
use crate::journal::{Effects, Entry};
use crate::keyspace::{LibraryChange, ScriptChange, State, StoredScript, Token};
use crate::number::format_double;
use crate::time::{Deadline, Millis};
use crate::value::{Scalar, Value};

/// The approximate number of bytes in one entry.
const ENTRY_BYTES: usize = 1 << 20;
/// The number of elements that one effect adds. Each effect repeats the key, so one with a long key adds more.
const ELEMENTS: usize = 1024;

/// Calls `take` with entries that rebuild `state` from an empty State, in order. They include expired keys. O(size of
/// the data set); it copies the data of one entry at a time.
pub fn snapshot(state: &State, at: Millis, mut take: impl FnMut(Entry)) {
    let mut packer = Packer::begin(state, at);
    for (db, key, value, deadline) in state.all() {
        packer.add(db, key, value, deadline, state.token(db, key)).into_iter().for_each(&mut take);
    }
    packer.finish().for_each(take);
}

/// Converts a data set to entries, one key at a time.
pub struct Packer {
    at: Millis,
    effects: Effects,
    /// They are copied last, because that may take time, and the engine waits for [`Packer::begin`].
    scripts: Vec<StoredScript>,
}

impl Packer {
    /// Adds the parts of `state` that are not keys.
    pub fn begin(state: &State, at: Millis) -> Self {
        let mut effects = Effects::default();
        effects.push(0, &[b"CLOCK", state.wall_offset_ms().to_string().as_bytes()]);
        effects.push(0, &[b"TOKEN", state.last_token().to_string().as_bytes()]);
        for (name, code) in state.libraries() {
            effects.push(0, &LibraryChange::Load { name, code }.to_effect());
        }
        state.cluster_settings.changes().for_each(|change| effects.push(0, &change.to_effect()));
        Self { at, effects, scripts: state.scripts.all() }
    }

    /// Adds a key, in any order; returns an entry when it is full.
    pub fn add(
        &mut self,
        db: usize,
        key: &[u8],
        value: &Value,
        deadline: Option<Deadline>,
        token: Option<Token>,
    ) -> Option<Entry> {
        push_key(&mut self.effects, db, key, value, deadline);
        if let Some(token) = token {
            token.log(key, |words| self.effects.push(db, words));
        }
        let full = self.effects.as_bytes().len() >= ENTRY_BYTES;
        full.then(|| Entry { at: self.at, effects: std::mem::take(&mut self.effects) })
    }

    /// Returns the last entries. The only one may be empty.
    pub fn finish(self) -> impl Iterator<Item = Entry> {
        let Self { at, mut effects, scripts } = self;
        let mut scripts = scripts.into_iter();
        let mut is_finished = false;
        std::iter::from_fn(move || {
            if is_finished {
                return None;
            }
            while !is_finished && effects.as_bytes().len() < ENTRY_BYTES {
                match scripts.next() {
                    Some(StoredScript { sha, text, source }) => {
                        effects.push(0, &ScriptChange::Add { sha: &sha, text: &text, source }.to_effect());
                    }
                    None => is_finished = true,
                }
            }
            Some(Entry { at, effects: std::mem::take(&mut effects) })
        })
    }
}

fn push_key(effects: &mut Effects, db: usize, key: &[u8], value: &Value, deadline: Option<Deadline>) {
    match value {
        Value::String(string) => effects.push(db, &[b"SET", key, &string.to_vec()]),
        Value::List(list) => push_all(effects, db, b"RPUSH", key, list.iter().map(|element| [element.to_vec()])),
        Value::Set(set) => push_all(effects, db, b"SADD", key, set.iter().map(|member| [member.to_vec()])),
        Value::Hash(fields) => {
            let pairs = fields.iter().map(|(field, value)| [field.to_vec(), Scalar::to_vec(value)]);
            push_all(effects, db, b"HSET", key, pairs);
        }
        Value::SortedSet(set) => {
            let pairs = set.iter().map(|(member, score)| [format_double(score).to_vec(), member.to_vec()]);
            push_all(effects, db, b"ZADD", key, pairs);
        }
    }
    if let Some(deadline) = deadline {
        log_words(&[b"PEXPIREAT", key], deadline, |words| effects.push(db, words));
    }
}

fn push_all<const N: usize>(
    effects: &mut Effects,
    db: usize,
    command: &[u8],
    key: &[u8],
    elements: impl Iterator<Item = [Vec<u8>; N]>,
) {
    let mut elements = elements.peekable();
    while elements.peek().is_some() {
        let some: Vec<[Vec<u8>; N]> = elements.by_ref().take(ELEMENTS.max(key.len())).collect();
        let mut words = vec![command, key];
        words.extend(some.iter().flatten().map(Vec::as_slice));
        effects.push(db, &words);
    }
}
