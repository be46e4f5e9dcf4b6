//! Converts a State to the journal entries that rebuild it. A snapshot in the log consists of such entries.
//!
//! Deadlines, tokens, short strings and hashes of up to four fields are packed (`packed_keys.rs`). Other values are
//! stored as the commands that create them.

use super::args::log_words;
use super::hash::stored_deadlines;
use super::packed_keys::{self, PackedKeys};
use super::stream::push_stream;
use super::string::LONGEST;
use crate::base::number::format_double;
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::{IntBuffer, Scalar, Value};
use crate::database::effect::{Effect, Hint, LibraryChange, ScriptChange};
use crate::database::keyspace::{NewDeadline, State, StoredScript, Token};
use crate::lock::StringOrigin;
use crate::storage::journal::{Effects, Entry};
use crate::storage::replication::FeatureLevel;
use smallvec::SmallVec;

/// An entry is complete with so many bytes. They are few, because the buffer counts for `maxmemory`.
const FULL_ENTRY_BYTES: usize = 128 << 10;
/// The size of the pieces of a long string, and of the entries with receipts.
const ENTRY_BYTES: usize = 1 << 20;

/// Calls `take` with entries that rebuild `state` from an empty State, in order. They include expired keys. O(size of
/// the data set); it copies the data of one entry at a time.
pub(crate) fn snapshot(state: &State, at: Millis, take: impl FnMut(Entry)) {
    Packer::begin(state, at).add_all(state, take);
}

/// Converts a data set to entries, one key at a time.
pub(crate) struct Packer {
    at: Millis,
    effects: Effects,
    /// They are copied last, because that may take time, and the engine waits for [`Packer::begin`].
    scripts: Vec<StoredScript>,
    /// The effects of the entries that follow the keys: the receipts, the refused holds and the renewed strings.
    last_effects: Vec<Effects>,
    /// The databases that have keys, each with the number of its keys.
    key_counts: Vec<(usize, usize)>,
    /// `None` if keys become the commands that create them, as in an import, whose entries are like those of any write.
    packed: Option<PackedKeys>,
}

impl Packer {
    /// Adds the parts of `state` that are not keys.
    pub(crate) fn begin(state: &State, at: Millis) -> Self {
        let mut effects = Effects::default();
        if state.feature_level > FeatureLevel::ZERO {
            // The snapshot has the format of this version, even if its data come from an older one.
            let level = state.feature_level.max(FeatureLevel::MINIMUM);
            Effect::Level(level).push_to(0, &mut effects);
        }
        Effect::Clock { wall_offset_ms: state.wall_offset_ms() }.push_to(0, &mut effects);
        Effect::LastToken(state.last_token()).push_to(0, &mut effects);

        for (name, code) in state.libraries() {
            Effect::Library(LibraryChange::Load { name, code }).push_to(0, &mut effects);
        }
        state.cluster_settings.changes().for_each(|change| Effect::Setting(change).push_to(0, &mut effects));
        for (order, claim) in state.locks.places().iter() {
            Effect::Place(order, Some(Box::new(claim.clone()))).push_to(claim.db, &mut effects);
        }
        for (&hash, &facts) in state.locks.names() {
            Effect::Hint(Hint::Name { hash, facts }).push_to(0, &mut effects);
        }
        if let Some(source) = &state.source {
            Effect::Source(Some(Box::new(source.clone()))).push_to(0, &mut effects);
        }

        let mut last_effects = Vec::<Effects>::new();
        let mut push_last = |db, effect: &Effect<'_>| {
            if last_effects.last().is_none_or(|last| last.as_bytes().len() >= ENTRY_BYTES) {
                last_effects.push(Effects::default());
            }
            effect.push_to(db, last_effects.last_mut().expect("it was just added"));
        };
        state.receipts.log_all(|effect| push_last(0, effect));
        state.refused_holds().for_each(|(db, key)| push_last(db, &Effect::Hint(Hint::Refused(key))));
        state.renewed_keys().for_each(|(db, key)| push_last(db, &Effect::Hint(Hint::Renewed(key))));

        let key_counts = (0..state.databases()).map(|db| (db, state.db(db).len())).filter(|(_, count)| *count > 0);
        Self {
            at,
            effects,
            scripts: state.scripts.all(),
            last_effects,
            key_counts: key_counts.collect(),
            ..Self::for_keys()
        }
    }

    /// Stores keys as [records](packed_keys), which are shorter and load faster than commands. For the snapshot files
    /// of the journal. Must be called before the first key.
    pub(crate) fn with_records(self) -> Self {
        Self { packed: Some(PackedKeys::default()), ..self }
    }

    /// Announces that all keys will be added, if the format allows that, so that they load faster.
    pub(crate) fn announce(&mut self) {
        for (db, count) in self.key_counts.iter().filter(|_| self.packed.is_some()) {
            Effect::ReserveKeys(*count as u32).push_to(*db, &mut self.effects);
        }
    }

    /// Adds all keys of `state`, and finishes.
    pub(crate) fn add_all(mut self, state: &State, mut take: impl FnMut(Entry)) {
        self.announce();
        for (key, value, deadline, token) in state.all_with_origin_and_token() {
            self.add_of_origin(key, value, deadline, token, &mut take);
        }
        self.finish().for_each(take);
    }

    /// A packer for keys that belong to no State. Its entries have no time.
    pub(crate) fn for_keys() -> Self {
        Self {
            at: Millis::default(),
            effects: Effects::default(),
            scripts: Vec::new(),
            last_effects: Vec::new(),
            key_counts: Vec::new(),
            packed: None,
        }
    }

    /// The size of the effects that are in no entry yet.
    pub(crate) fn bytes(&self) -> usize {
        self.effects.as_bytes().len()
    }

    /// Adds a key, in any order. Calls `take` with each entry that is full; a large value fills several.
    pub(crate) fn add(
        &mut self,
        db: usize,
        key: &[u8],
        value: &Value,
        deadline: Option<Deadline>,
        token: Option<Token>,
        take: impl FnMut(Entry),
    ) {
        self.add_of_origin((db, key, StringOrigin::Unknown), value, deadline, token, take);
    }

    /// [`Packer::add`] for a key with its origin.
    pub(crate) fn add_of_origin(
        &mut self,
        (db, key, origin): (usize, &[u8], StringOrigin),
        value: &Value,
        deadline: Option<Deadline>,
        token: Option<Token>,
        mut take: impl FnMut(Entry),
    ) {
        let mut take_if_full = |effects: &mut Effects| {
            if effects.as_bytes().len() >= FULL_ENTRY_BYTES {
                take(Entry { at: self.at, effects: std::mem::take(effects) });
            }
        };
        let mut push = |effect: &Effect<'_>| {
            effect.push_to(db, &mut self.effects);
            take_if_full(&mut self.effects);
        };

        // A record holds only a small value, and cannot say that a string was edited.
        let is_value_packed = self.packed.is_some() && packed_keys::fits(value) && origin != StringOrigin::Edited;
        if !is_value_packed {
            push_value(key, value, origin, &mut push);
            origin_effects(key, value, origin).for_each(|effect| push(&effect));
        }

        // The deadline and the token follow their value. In the packed format, a record has them in either case.
        match &mut self.packed {
            None => {
                if let Some(deadline) = deadline {
                    log_words(&[b"PEXPIREAT", key], deadline, |words| push(&Effect::Command(words)));
                }
                token.into_iter().for_each(|token| push(&Effect::Token { key, token }));
            }
            Some(packed) if is_value_packed || deadline.is_some() || token.is_some() => {
                packed.add((db, key, origin), is_value_packed.then_some(value), deadline, token, &mut self.effects);
                take_if_full(&mut self.effects);
            }
            Some(_) => {}
        }
    }

    /// Returns the last entries: the remaining keys, the scripts, and what follows them. The only one may be empty.
    pub(crate) fn finish(self) -> impl Iterator<Item = Entry> {
        let Self { at, mut effects, scripts, last_effects, packed, .. } = self;
        packed.into_iter().for_each(|mut packed| packed.flush(&mut effects));

        // The scripts are copied for one entry at a time, because together they can be large.
        let (mut scripts, mut unfinished) = (scripts.into_iter(), Some(effects));
        let with_scripts = std::iter::from_fn(move || {
            let effects = unfinished.as_mut()?;
            while effects.as_bytes().len() < FULL_ENTRY_BYTES {
                let Some(StoredScript { sha, text, source }) = scripts.next() else { return unfinished.take() };
                Effect::Script(ScriptChange::Add { sha: &sha, text: &text, source }).push_to(0, effects);
            }
            Some(std::mem::take(effects))
        });
        with_scripts.chain(last_effects).map(move |effects| Entry { at, effects })
    }
}

/// The effects that restore what [`push_value`] cannot say about the origin of a string.
fn origin_effects<'a>(key: &'a [u8], value: &Value, origin: StringOrigin) -> impl Iterator<Item = Effect<'a>> {
    let scripted = (origin == StringOrigin::Script).then_some(Effect::Scripted(key));

    // A long string is written in pieces. These look like the edits of a bitmap, which is never evicted.
    let is_evictable = matches!(origin, StringOrigin::Cache | StringOrigin::Nx | StringOrigin::Script);
    let cached = (is_evictable && value.len() >= ENTRY_BYTES).then_some(Effect::Cached(key));
    scripted.into_iter().chain(cached)
}

/// Calls `push` with the effects that create the value.
pub(super) fn push_value(key: &[u8], value: &Value, origin: StringOrigin, mut push: impl FnMut(&Effect<'_>)) {
    let mut push_command = |name: &[u8], words: &[&[u8]]| push(&Effect::Command(&[&[name, key], words].concat()));
    // Each effect on a packed collection reads all of it again, so these get fewer and longer effects.
    let is_packed = value.encoding().starts_with("listpack");
    let bytes_max = if is_packed { effect_bytes(key).max(ENTRY_BYTES) } else { effect_bytes(key) };

    match value {
        Value::String(string) => push_string(key, string.bytes(&mut IntBuffer::new()), origin, push),
        Value::List(list) => {
            in_parts(effect_bytes(key), list.iter().map(|it| [Word::from(it)]), |words| push_command(b"RPUSH", words));
        }
        Value::Set(set) => {
            in_parts(effect_bytes(key), set.iter().map(|it| [Word::from(it)]), |words| push_command(b"SADD", words));
        }
        Value::Hash(fields) => {
            let pairs = fields.iter().map(|(field, value)| [Word::Stored(field), Word::from(value)]);
            in_parts(bytes_max, pairs, |words| push_command(b"HSET", words));
            in_parts(bytes_max, stored_deadlines::words(fields), |pairs| push(&Effect::FieldDeadlines { key, pairs }));
        }
        Value::SortedSet(set) => {
            let pairs = set.iter().map(|(member, score)| [Word::number(&format_double(score)), Word::Stored(member)]);
            in_parts(bytes_max, pairs, |words| push_command(b"ZADD", words));
        }
        Value::Stream(stream) => push_stream(key, stream, push),
    }
}

fn push_string(key: &[u8], value: &[u8], origin: StringOrigin, mut push: impl FnMut(&Effect<'_>)) {
    let deadline = NewDeadline::None;
    if !(ENTRY_BYTES..=LONGEST).contains(&value.len()) && origin != StringOrigin::Edited {
        return push(&Effect::String { key, value, origin, deadline });
    }

    if matches!(origin, StringOrigin::Nx | StringOrigin::Plain | StringOrigin::Cache) {
        push(&Effect::String { key, value: b"", origin, deadline });
    }
    // The last piece first, so that the string is allocated once.
    let piece_bytes = effect_bytes(key);
    for (nth, piece) in value.chunks(piece_bytes).enumerate().rev() {
        push(&Effect::Command(&[b"SETRANGE", key, (nth * piece_bytes).to_string().as_bytes(), piece]));
    }
}

/// A word of an effect that needs no allocation.
pub(super) enum Word<'a> {
    Stored(&'a [u8]),
    Number(SmallVec<u8, 24>),
}

impl Word<'_> {
    fn number(text: &[u8]) -> Self {
        Self::Number(SmallVec::from(text))
    }
}

impl<'a> From<Scalar<'a>> for Word<'a> {
    fn from(scalar: Scalar<'a>) -> Self {
        match scalar {
            Scalar::Bytes(bytes) => Self::Stored(bytes),
            Scalar::Int(int) => Self::number(IntBuffer::new().format(int)),
        }
    }
}

impl AsRef<[u8]> for Word<'_> {
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Stored(bytes) => bytes,
            Self::Number(text) => text,
        }
    }
}

/// The approximate memory for the data of one effect. Each effect repeats the key, so one with a long key has more.
pub(super) fn effect_bytes(key: &[u8]) -> usize {
    key.len().max(1024) * 32
}

/// Calls `push` with the words of some elements at a time, which have about `bytes_max` of memory.
pub(super) fn in_parts<const N: usize>(
    bytes_max: usize,
    elements: impl Iterator<Item = [impl AsRef<[u8]>; N]>,
    mut push: impl FnMut(&[&[u8]]),
) {
    const WORD_BYTES: usize = size_of::<Vec<u8>>();
    let mut elements = elements.peekable();
    let (mut words, mut bytes) = (Vec::new(), 0);
    while let Some(element) = elements.next() {
        bytes += element.iter().map(|word| WORD_BYTES + word.as_ref().len()).sum::<usize>();
        words.extend(element);
        if bytes >= bytes_max || elements.peek().is_none() {
            push(&words.iter().map(AsRef::as_ref).collect::<Vec<_>>());
            words.clear();
            bytes = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::transcript::Stage;

    #[test]
    fn snapshot_of_an_older_cluster_names_the_minimum_level() {
        let mut stage = Stage::new();
        stage.engine.state_mut().feature_level = FeatureLevel(2);
        assert_eq!(stage.copy_of_state().feature_level, FeatureLevel::MINIMUM);
    }

    #[test]
    fn packed_collection_is_rebuilt_by_one_effect() {
        let limits = ["--hash-max-listpack-entries", "2000", "--zset-max-listpack-entries", "2000"];
        let mut stage = Stage::with_options(&limits);
        let numbers = Vec::from_iter((0..2000).map(|n| format!("{n} {n}"))).join(" ");
        stage.play(&format!("A: HSET hash {numbers}\nA= :2000\nA: ZADD sorted {numbers}\nA= :2000"));
        for (_, key, value, _) in stage.engine.state().all() {
            let mut effects = 0;
            push_value(key, value, StringOrigin::Unknown, |_| effects += 1);
            assert_eq!((value.len(), effects), (2000, 1));
        }
    }

    /// Otherwise a compaction and a start would need several copies of the value.
    #[test]
    fn large_value_is_split_into_entries() {
        let mut stage = Stage::new();
        for words in
            ["'RPUSH', 'list'", "'SADD', 'set'", "'HSET', 'hash', i", "'ZADD', 'sorted', i", "'XADD', 'stream', '*', i"]
        {
            let script = format!("for i = 1, 30 do redis.call({words}, i .. ('x'):rep(100000)) end");
            stage.play(&format!("A: EVAL \"{script}\" 0\nA= nil"));
        }
        stage.play("A: EVAL \"redis.call('SET', 'string', ('abc'):rep(1e6))\" 0\nA= nil");
        stage.play("A: PEXPIRE hash 1000\nA= :1");
        let engine = &stage.engine;
        snapshot(engine.state(), engine.now(), |entry| assert!(entry.effects.as_bytes().len() < 2 * ENTRY_BYTES));
        assert!(engine.copy_state() == *engine.state());
    }
}
