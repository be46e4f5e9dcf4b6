//! Loads append-only directories in the format of redis-server, and those that holdfast exports.

use super::*;
use crate::base::time::ClockAnchor;
use crate::base::time::Millis;
use crate::data_types::value::EncodingLimits;
use crate::database::exchange::Unsupported;
use crate::database::exchange::{ImageFile, KeyCount, export_aof};
use crate::database::keyspace::State;
use crate::testing::transcript::Scratch;

const NOW: Millis = Millis(1_700_000_000_000);

/// A directory with the append-only file `a.aof`.
struct AofDir(Scratch);

impl AofDir {
    fn new() -> Self {
        Self(Scratch::new())
    }

    fn join(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.join(name), bytes).expect("a file");
    }

    fn load(&self, state: &mut State, may_be_torn: bool) -> Result<Option<Loaded>, String> {
        let limits = EncodingLimits::default();
        let prefix = format!("{}/", self.0.path().display());
        Import::new(state, NOW, &limits, Unsupported::default())
            .aof(self.0.path(), "a.aof", may_be_torn)
            .map_err(|error| error.to_string().replace(&prefix, ""))
    }
}

fn request(line: &str) -> Vec<u8> {
    let words: Vec<&str> = line.split(' ').collect();
    let mut out = format!("*{}\r\n", words.len());
    for word in words {
        out += &format!("${}\r\n{word}\r\n", word.len());
    }
    out.into_bytes()
}

fn requests(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| request(line)).collect()
}

/// The State that results from effects. Each effect has its database.
fn state_of(lines: &[(usize, &str)]) -> State {
    let mut state = State::new(4, NOW);
    for (db, line) in lines {
        let mut effects = Effects::default();
        effects.push(*db, &line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        apply(&mut state, &Entry { at: NOW, effects }, &EncodingLimits::default()).expect("an effect");
    }
    state
}

#[test]
fn base_and_increments_are_read_in_order() {
    let dir = AofDir::new();
    let mut state = State::new(4, NOW);
    assert_eq!(dir.load(&mut state, true), Ok(None));
    dir.write(
        "a.aof.manifest",
        "# a note\nfile old.rdb seq 1 type h\nfile one seq 7 type i\n\
         file \"two\" seq 8 type i\nfile base seq 2 type b\n",
    );
    let base = state_of(&[(2, "SET kept 1"), (0, "RPUSH l a")]);
    export_aof(&base, dir.0.path(), "b").expect("written");
    fs::rename(dir.join("b.1.base.rdb"), dir.join("base")).expect("moved");
    dir.write("one", requests(&["SELECT 0", "RPUSH l b", "MULTI", "SET x 1 PXAT 1700000009000", "INCR x", "EXEC"]));
    dir.write("two", requests(&["SELECT 3", "SADD s m", "PEXPIREAT s 1700000005000"]));
    let loaded = dir.load(&mut state, true);
    assert_eq!(loaded, Ok(Some(Loaded { files: 3, commands: 9, torn: false })));
    let expected = state_of(&[
        (2, "SET kept 1"),
        (0, "RPUSH l a b"),
        (0, "SET x 2 PXAT 1700000009000 WALL"),
        (3, "SADD s m"),
        (3, "PEXPIREAT s 1700000005000 WALL"),
    ]);
    assert_eq!(state, expected);
}

#[test]
fn only_the_last_file_may_be_torn() {
    let dir = AofDir::new();
    dir.write("a.aof.manifest", "file one seq 1 type i\nfile two seq 2 type i\n");
    let whole = requests(&["SELECT 0", "SET a 1", "MULTI", "SET b 1", "SET c 1", "EXEC"]);
    dir.write("one", requests(&["SELECT 0"]));
    for cut in 1..whole.len() {
        dir.write("two", &whole[..cut]);
        let mut state = State::new(4, NOW);
        let loaded = dir.load(&mut state, true).expect("loaded").expect("there");
        // A transaction is loaded completely or not at all.
        assert!(state == state_of(&[]) || state == state_of(&[(0, "SET a 1")]), "cut at {cut}: {state:?}");
        let ends = [request("SELECT 0").len(), requests(&["SELECT 0", "SET a 1"]).len()];
        assert_eq!(loaded.torn, !ends.contains(&cut), "cut at {cut}");
    }
    dir.write("two", &whole[..whole.len() - 1]);
    let refused = dir.load(&mut State::new(4, NOW), false);
    assert_eq!(refused, Err("two: ends within a command; `aof-load-truncated yes` lets it be loaded".to_owned()));
    dir.write("one", &whole[..whole.len() - 1]);
    let refused = dir.load(&mut State::new(4, NOW), true);
    assert_eq!(refused, Err("one: ends within a command, and is not the last file".to_owned()));
}

#[test]
fn errors_name_unsupported_data() {
    let dir = AofDir::new();
    dir.write("a.aof.manifest", "file one seq 1 type i\n");
    let refused = |bytes: &[u8]| {
        dir.write("one", bytes);
        dir.load(&mut State::new(4, NOW), true).expect_err("refused")
    };
    let unknown = refused(&requests(&["MULTI", "TRIMSLOTS RANGES 1 0 9", "SET k v", "EXEC"]));
    assert!(unknown.starts_with("one: command 2: holdfast cannot apply `TRIMSLOTS RANGES ..`: unknown"), "{unknown}");
    let array = "key 'k' has the type array, which holdfast does not support. `import-skip-unsupported yes` skips such \
                 keys";
    assert_eq!(refused(&request("ARSET k 0 v")), format!("one: command 1: {array}"));
    assert_eq!(refused(b"REDIS0014\x1c\x01k\0\0\xff\0\0\0\0\0\0\0\0"), format!("one: {array}"));
    assert_eq!(refused(b"+OK\r\n"), "one: invalid data after 0 commands");
    let databases = "one: there are keys in database 4, and only 4 databases here: raise `databases`";
    assert_eq!(refused(&request("SELECT 4")), databases);
    for (manifest, text) in [
        ("", "a.aof.manifest: names no file"),
        ("file ../x seq 1 type i\n", "a.aof.manifest: line 1: a file name with a path"),
        ("file x seq 1\n", "a.aof.manifest: line 1: not `file NAME seq NUMBER type b|h|i`"),
        ("file x seq 2 type i\nfile y seq 1 type i\n", "a.aof.manifest: line 2: increments in the wrong order"),
        ("file x seq 1 type b\nfile y seq 2 type b\n", "a.aof.manifest: line 2: a second base"),
    ] {
        dir.write("a.aof.manifest", manifest);
        assert_eq!(dir.load(&mut State::new(4, NOW), true), Err(text.to_owned()));
    }
}

#[test]
fn keys_of_other_types_can_be_skipped() {
    let dir = AofDir::new();
    dir.write("a.aof.manifest", "file one seq 1 type i\n");
    let image = b"REDIS0014\xfc\x01\0\0\0\0\0\0\0\x1c\x01a\0\0\0\x01k\x01v\xff\0\0\0\0\0\0\0\0";
    let commands = ["SET b 1", "SET c 1", "ARSET a 0 v", "PEXPIREAT a 5", "COPY a b REPLACE", "RENAME a c", "SET a 1"];
    dir.write("one", [&image[..], &requests(&commands)].concat());
    let (mut state, limits) = (State::new(4, NOW), EncodingLimits::default());
    Import::new(&mut state, NOW, &limits, Unsupported::new(true)).aof(dir.0.path(), "a.aof", false).expect("loaded");
    assert_eq!(state, state_of(&[(0, "SET k v"), (0, "SET a 1")]));
}

#[test]
fn exported_data_can_be_loaded() {
    let dir = AofDir::new();
    let state = state_of(&[
        (0, "SET k v PXAT 1700000009000"),
        (1, "ZADD z 1.5 a inf b"),
        (3, "HSET h f v"),
        (3, "PEXPIREAT h 1700000005000 WALL"),
    ]);
    export_aof(&state, dir.0.path(), "a.aof").expect("written");
    let mut back = State::new(4, NOW);
    assert_eq!(dir.load(&mut back, false), Ok(Some(Loaded { files: 1, commands: 0, torn: false })));
    // A file contains only Unix times, so every loaded deadline follows the wall clock.
    let expected = state_of(&[
        (0, "SET k v PXAT 1700000009000 WALL"),
        (1, "ZADD z 1.5 a inf b"),
        (3, "HSET h f v"),
        (3, "PEXPIREAT h 1700000005000 WALL"),
    ]);
    assert_eq!(back, expected);
    let mut alone = State::new(4, NOW);
    let clock = ClockAnchor { boot: Some(1), ahead_us: 0 };
    let keys = Import::new(&mut alone, NOW, &EncodingLimits::default(), Unsupported::default()).rdb(
        &dir.join("a.aof.1.base.rdb"),
        false,
        clock,
    );
    assert_eq!((keys.ok(), alone), (Some(KeyCount { loaded: 3, expired: 0 }), back));
}

#[test]
fn deadlines_of_fields_are_exported_as_commands() {
    let dir = AofDir::new();
    let state = state_of(&[(2, "HSET h a 1 b 2"), (2, "HPEXPIREAT h 1700000005000 WALL FIELDS 1 b")]);
    export_aof(&state, dir.0.path(), "a.aof").expect("written");
    assert!(fs::read(dir.join("a.aof.1.base.rdb")).expect("a base").starts_with(b"REDIS0010"));
    let mut back = State::new(4, NOW);
    assert_eq!(dir.load(&mut back, false), Ok(Some(Loaded { files: 2, commands: 2, torn: false })));
    assert_eq!(back, state);
}

#[test]
fn image_for_redis_7_0_refuses_deadlines_of_fields() {
    let state = state_of(&[(0, "HSETEX h PXAT 1700000005000 FIELDS 1 f v")]);
    let hash = state.value(0, b"h").expect("a hash");
    let mut image = ImageFile::with_writer(crate::data_types::rdb::Format::REDIS_7_0, Vec::new(), 0).expect("memory");
    let error = image.key(0, b"h", hash, None, None).expect_err("an old format");
    assert_eq!(error.to_string(), "key 'h' needs a later version of RDB");
}

#[test]
fn command_with_too_few_arguments_is_an_error() {
    let dir = AofDir::new();
    dir.write("a.aof.manifest", "file a.aof.1.incr.aof seq 1 type i\n");
    dir.write("a.aof.1.incr.aof", request("HMSET"));
    let error = dir.load(&mut State::new(1, NOW), true).expect_err("it is refused");
    assert!(error.contains("effect 'hmset' has a wrong number of arguments"), "{error}");
}
