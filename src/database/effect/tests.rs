//! The stored bytes of each effect. Files of released versions contain them, so no line here may ever change.

use super::apply::{apply, level_of, redis::requests};
use super::*;
use crate::base::time::Millis;
use crate::data_types::value::EncodingLimits;
use crate::database::keyspace::State;
use crate::lock::Verdict;
use crate::lock::native::request::Mode;
use crate::storage::journal::{Effects, Entry};

const AT: Deadline = Deadline { at: Millis(1234), wall: false };
const AT_WALL: Deadline = Deadline { wall: true, ..AT };

/// An effect, its words with spaces between them, and its requests for a replica of Redis.
type Case = (Effect<'static>, &'static [u8], &'static str);

/// Does not compile until a new variant has a number. The test then asks for a case with that number.
fn number_of(effect: &Effect<'_>) -> usize {
    match effect {
        Effect::Command(_) => 0,
        Effect::LaterCommand(..) => 1,
        Effect::String { .. } => 2,
        Effect::CacheEntries(_) => 3,
        Effect::Scripted(_) => 4,
        Effect::Cached(_) => 5,
        Effect::FieldDeadlines { .. } => 6,
        Effect::Stream { .. } => 7,
        Effect::PackedKeys(_) => 8,
        Effect::ReserveKeys(_) => 9,
        Effect::LastToken(_) => 10,
        Effect::Token { .. } => 11,
        Effect::Place(..) => 12,
        Effect::Clock { .. } => 13,
        Effect::Level(_) => 14,
        Effect::Library(_) => 15,
        Effect::Script(_) => 16,
        Effect::Setting(_) => 17,
        Effect::Source(_) => 18,
        Effect::Receipt { .. } => 19,
        Effect::ForgetReceipts { .. } => 20,
        Effect::Hint(Hint::Break) => 21,
        Effect::Hint(Hint::BreakOfHold(_)) => 22,
        Effect::Hint(Hint::CleanStop) => 23,
        Effect::Hint(Hint::Extended { .. }) => 24,
        Effect::Hint(Hint::Shortened { .. }) => 25,
        Effect::Hint(Hint::Refused(_)) => 26,
        Effect::Hint(Hint::Name { .. }) => 27,
        Effect::Hint(Hint::Renewed(_)) => 28,
        Effect::Hint(Hint::Unknown(_)) => LAST_NUMBER,
    }
}

const LAST_NUMBER: usize = 29;

fn cases_of_keys() -> Vec<Case> {
    use NewDeadline::{At, None, Unchanged};
    use StringOrigin::{Cache, Nx, Plain, Unknown};
    let string = |origin, deadline| Effect::String { key: b"k", value: b"v", origin, deadline };
    let stream = |part| Effect::Stream { key: b"k", part, records: &[b"a", b"b"] };
    let later = Effect::LaterCommand;
    vec![
        (Effect::Command(&[b"del", b"k"]), b"del k", "del k"),
        (Effect::Command(&[b"PEXPIREAT", b"k", b"1234", b"WALL"]), b"PEXPIREAT k 1234 WALL", "PEXPIREAT k 1244"),
        (Effect::Command(&[b"SET", b"k", b"v", b"IFEQ", b"w"]), b"SET k v IFEQ w", "SET k v"),
        (later(LaterCommand::DeleteEntries, &[b"XDELEX", b"k"]), b"XDELEX k", "XDELEX k"),
        (later(LaterCommand::AcknowledgeAndDelete, &[b"xackdel", b"k"]), b"xackdel k", "xackdel k"),
        (later(LaterCommand::ReleaseEntries, &[b"XNACK", b"k"]), b"XNACK k", "XNACK k"),
        (later(LaterCommand::FlushSlot, &[b"flushslot", b"7"]), b"flushslot 7", "flushslot 7"),
        (string(Unknown, None), b"SET k v", "SET k v"),
        (string(Nx, None), b"SET k v NX", "SET k v NX"),
        (string(Nx, At(AT)), b"SET k v NX PXAT 1234", "SET k v PXAT 1244"),
        (string(Plain, Unchanged), b"SET k v PLAIN KEEPTTL", "SET k v KEEPTTL"),
        (string(Cache, At(AT_WALL)), b"PUT k v PXAT 1234 WALL", "SET k v PXAT 1244"),
        (Effect::CacheEntries(&[[b"a", b"1"], [b"b", b"2"]]), b"MPUT a 1 b 2", "MSET a 1 b 2"),
        (Effect::Scripted(b"k"), b"SCRIPTED k", ""),
        (Effect::Cached(b"k"), b"CACHED k", ""),
        (Effect::FieldDeadlines { key: b"k", pairs: &[b"f", b"@5"] }, b"FIELD-DEADLINES k f @5", ""),
        (stream(StreamPart::Counters), b"XLOAD k a b", "XLOAD k a b"),
        (stream(StreamPart::Nodes), b"XLOADNODES k a b", "XLOADNODES k a b"),
        (stream(StreamPart::Groups), b"XLOADGROUPS k a b", "XLOADGROUPS k a b"),
        (stream(StreamPart::Consumers), b"XLOADCONSUMERS k a b", "XLOADCONSUMERS k a b"),
        (stream(StreamPart::Pending), b"XLOADPENDING k a b", "XLOADPENDING k a b"),
        (Effect::PackedKeys(b"\x01\x01k\x01v"), b"PACKED-KEYS \x01\x01k\x01v", ""),
        (Effect::ReserveKeys(9), b"RESERVE-KEYS 9", ""),
    ]
}

fn cases_of_locks() -> Vec<Case> {
    let token = |session| Effect::Token { key: b"k", token: Token { number: 7, session } };
    let place = |mode| {
        let keys = [&b"a"[..], b"b"].into_iter().map(Into::into).collect();
        Effect::Place(3, Some(Box::new(Claim { db: 0, keys, owner: b"me"[..].into(), mode, since: Millis(5) })))
    };
    let hint = Effect::Hint;
    let name = |verdict, is_renewed| hint(Hint::Name { hash: 8, facts: NameFacts { verdict, is_renewed } });
    vec![
        (Effect::LastToken(7), b"TOKEN 7", ""),
        (token(false), b"TOKEN k 7", ""),
        (token(true), b"TOKEN k 7 SESSION", ""),
        (place(Mode::Exclusive), b"PLACE 3 5 EXCLUSIVE me a b", ""),
        (place(Mode::SHARED), b"PLACE 3 5 SHARED me a b", ""),
        (Effect::Place(3, None), b"PLACE 3", ""),
        (hint(Hint::Break), b"EXISTS BREAK", ""),
        (hint(Hint::BreakOfHold(b"k")), b"EXISTS BREAK k", ""),
        (hint(Hint::CleanStop), b"EXISTS STOP", ""),
        (hint(Hint::Extended { key: b"k", deadline: AT }), b"PEXPIREAT k 1234 GT", "PEXPIREAT k 1244"),
        (hint(Hint::Extended { key: b"k", deadline: AT_WALL }), b"PEXPIREAT k 1234 WALL GT", "PEXPIREAT k 1244"),
        (hint(Hint::Shortened { key: b"k", deadline: AT }), b"PEXPIREAT k 1234 LT", "PEXPIREAT k 1244"),
        (hint(Hint::Shortened { key: b"k", deadline: AT_WALL }), b"PEXPIREAT k 1234 LT WALL", "PEXPIREAT k 1244"),
        (hint(Hint::Refused(b"k")), b"EXISTS REFUSED k", ""),
        (hint(Hint::Renewed(b"k")), b"EXISTS RENEWED k", ""),
        (name(Verdict::Data, false), b"EXISTS NAME 8", ""),
        (name(Verdict::Data, true), b"EXISTS NAME 8 RENEWED", ""),
        (name(Verdict::Likely, false), b"EXISTS NAME 8 LIKELY", ""),
        (name(Verdict::Proven, true), b"EXISTS NAME 8 PROVEN RENEWED", ""),
        (hint(Hint::Unknown(&[b"LATER", b"1"])), b"EXISTS LATER 1", ""),
    ]
}

fn other_cases() -> Vec<Case> {
    let script = |source| Effect::Script(ScriptChange::Add { sha: b"s", text: b"t", source });
    let source = |progress| Effect::Source(Some(Box::new(Source { host: "h".to_owned(), port: 1, progress })));
    let at = |db| SourceProgress::At(StreamPosition { id: "i".to_owned(), offset: 2, db });
    let (setting, name) = (Effect::Setting, b"n");
    let replies = RepliesRef::parse(3, b"").expect("no frames");
    vec![
        (Effect::Clock { wall_offset_ms: -5 }, b"CLOCK -5", ""),
        (Effect::Level(FeatureLevel(11)), b"REQUIRE-FEATURE-LEVEL 11", ""),
        (Effect::Library(LibraryChange::Load { name, code: b"c" }), b"LIBRARY LOAD n c", "FUNCTION LOAD REPLACE c"),
        (Effect::Library(LibraryChange::Delete(name)), b"LIBRARY DELETE n", "FUNCTION DELETE n"),
        (Effect::Library(LibraryChange::Flush), b"LIBRARY FLUSH", "FUNCTION FLUSH"),
        (script(ScriptSource::Load), b"SCRIPT LOAD s t", ""),
        (script(ScriptSource::Eval), b"SCRIPT EVAL s t", ""),
        (Effect::Script(ScriptChange::Remove(b"s")), b"SCRIPT REMOVE s", ""),
        (Effect::Script(ScriptChange::Flush), b"SCRIPT FLUSH", ""),
        (setting(SettingChange::Set { name, value: b"v" }), b"CONFIG SET n v", ""),
        (setting(SettingChange::SetUser { name, rules: b"on" }), b"ACL SETUSER n on", ""),
        (setting(SettingChange::DeleteUser(name)), b"ACL DELUSER n", ""),
        (setting(SettingChange::OverrideUser { name, rules: Some(b"on") }), b"OVERRIDE-USER n on", ""),
        (setting(SettingChange::OverrideUser { name, rules: None }), b"OVERRIDE-USER n", ""),
        (Effect::Source(None), b"SOURCE", ""),
        (source(SourceProgress::Loading), b"SOURCE h 1 LOADING", ""),
        (source(SourceProgress::Outdated), b"SOURCE h 1 OUTDATED", ""),
        (source(at(None)), b"SOURCE h 1 AT i 2", ""),
        (source(at(Some(4))), b"SOURCE h 1 AT i 2 4", ""),
        (source(SourceProgress::Stopped { why: "w".to_owned() }), b"SOURCE h 1 STOPPED w", ""),
        (
            Effect::Receipt { id: 1, confirmed: 2, replies, stamp: 4 },
            b"RECEIPT \x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0 ",
            "",
        ),
        (
            Effect::ForgetReceipts { history: 1, count: 2, horizon: 3 },
            b"FORGET-RECEIPTS \x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0",
            "",
        ),
    ]
}

fn words_of(line: &[u8]) -> Vec<&[u8]> {
    line.split(|byte| *byte == b' ').collect()
}

fn line_of(effect: &Effect<'_>) -> String {
    let mut line = String::new();
    effect.write(&mut |words| line = words.join(&b' ').escape_ascii().to_string());
    line
}

#[test]
fn each_effect_keeps_its_words_its_level_and_its_form_for_redis() {
    let mut state = State::new(1, Millis(0));
    state.set_wall_offset(10);
    let mut numbers = std::collections::BTreeSet::new();
    for (effect, line, for_redis) in [cases_of_keys(), cases_of_locks(), other_cases()].into_iter().flatten() {
        let (words, line) = (words_of(line), line.escape_ascii().to_string());
        assert_eq!(line_of(&effect), line);

        let parsed = Effect::parse(0, &words).expect(&line);
        assert_eq!((number_of(&parsed), line_of(&parsed)), (number_of(&effect), line.clone()));
        assert_eq!(level_of(0, &words), Some(FeatureLevel::ZERO), "{line}");
        assert_eq!(requests(0, &words, &state).concat().join(&b' '), for_redis.as_bytes(), "{line}");
        numbers.insert(number_of(&effect));
    }
    assert!(numbers.into_iter().eq(0..=LAST_NUMBER), "each variant needs a case");
}

#[test]
fn an_entry_has_the_database_and_the_length_of_each_word() {
    let mut effects = Effects::default();
    Effect::Cached(b"k").push_to(3, &mut effects);
    assert_eq!(effects.as_bytes(), b"\x03\0\0\0\x02\0\0\0\x06\0\0\0CACHED\x01\0\0\0k");
}

#[test]
fn the_error_names_a_damaged_effect() {
    for line in [
        "PUT k v PXAT x",
        "MPUT k",
        "SCRIPTED",
        "CACHED a b",
        "FIELD-DEADLINES k f 1",
        "XLOAD k 1-1",
        "XLOADGROUPS k a 1-1 1",
        "XNACK k",
        "PACKED-KEYS \x01",
        "RESERVE-KEYS -1",
        "TOKEN k x",
        "PLACE 1 2 OTHER me k",
        "CLOCK x",
        "REQUIRE-FEATURE-LEVEL x",
        "LIBRARY LOAD n",
        "SCRIPT OTHER",
        "ACL SETUSER n",
        "SOURCE h x LOADING",
        "RECEIPT short frames",
        "FORGET-RECEIPTS short",
    ] {
        let mut entry = Entry::default();
        entry.effects.push(0, &words_of(line.as_bytes()));
        let error = apply(&mut State::new(1, Millis(0)), &entry, &EncodingLimits::default()).expect_err(line);
        assert!(error.starts_with(&format!("effect '{}' ", line.split(' ').next().unwrap())), "{line}: {error}");
    }
}
