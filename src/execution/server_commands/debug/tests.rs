//! Transcripts of DEBUG, as Redis 7.0.15 replies.

use super::digest;
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::{EncodingLimits, Hash, Value};
use crate::database::keyspace::{LibraryChange, NewDeadline, Recorder, ScriptSource, SettingChange, State, Token};
use crate::testing::transcript::{Scratch, Stage, check_with, split};

const ALLOWED: &[&str] = &["--enable-debug-command", "yes"];

#[test]
fn subcommands_reply_as_in_redis() {
    check_with(
        ALLOWED,
        r#"
        A: DEBUG
        A= -ERR wrong number of arguments for 'debug' command
        A: DEBUG JMAP
        A= -ERR unknown subcommand or wrong number of arguments for 'JMAP'. Try DEBUG HELP.
        A: DEBUG sleep
        A= -ERR unknown subcommand or wrong number of arguments for 'sleep'. Try DEBUG HELP.
        A: DEBUG SLEEP x
        A= +OK
        A: DEBUG ERROR "MYERR text here"
        A= -MYERR text here
        A: DEBUG OBJECT nokey
        A= -ERR no such key
        A: DEBUG CHANGE-REPL-ID
        A= +OK
        A: DEBUG REPLYBUFFER PEAK-RESET-TIME foo
        A= -ERR value is not an integer or out of range
        A: DEBUG REPLYBUFFER FOO x
        A= -ERR unknown subcommand or wrong number of arguments for 'REPLYBUFFER'. Try DEBUG HELP.
        A: DEBUG HTSTATS 99
        A= -ERR Out of range database
        A: DEBUG HTSTATS x
        A= -ERR value is not an integer or out of range
        A: DEBUG LISTPACK nokey
        A= -ERR no such key
        A: DEBUG LOG hello
        A= +OK
        "#,
    );
}

#[test]
fn populate_creates_missing_keys_only() {
    check_with(
        ALLOWED,
        r#"
        A: DEBUG POPULATE -3
        A= -ERR value is out of range, must be positive
        A: DEBUG POPULATE 2 pre 3
        A= +OK
        A: DEBUG POPULATE 3 pre
        A= +OK
        A: DEBUG OBJECT pre:2
        A~ +Value at:0x.*refcount:1 encoding:embstr serializedlength:.*lru_seconds_idle:0
        A: DEBUG LISTPACK pre:0
        A= -ERR Not a listpack encoded object.
        A: DEBUG HTSTATS 0
        A~ "[Dictionary HT]\nHash table 0 stats (main hash table):\n table size: 4\n number of elements: 3\n.*
        "#,
    );
}

#[test]
fn debug_object_finds_expired_keys_until_they_are_deleted() {
    check_with(
        ALLOWED,
        r#"
        A: DEBUG SET-ACTIVE-EXPIRE 0
        A= +OK
        A: SET key value PX 1
        A= +OK
        advance 2
        A: DEBUG OBJECT key
        A~ +Value at:0x.*
        A: EXISTS key
        A= :0
        A: DEBUG OBJECT key
        A= -ERR no such key
        "#,
    );
}

#[test]
fn debug_protocol_returns_each_type_of_reply() {
    check_with(
        ALLOWED,
        r#"
        A: DEBUG PROTOCOL map
        A= [:0, :0, :1, :1, :2, :0]
        A: DEBUG PROTOCOL double
        A= "3.141"
        A: DEBUG PROTOCOL push
        A= -ERR RESP2 is not supported by this command
        A: DEBUG PROTOCOL attrib
        A= "Some real reply following the attribute"
        A: DEBUG PROTOCOL foo
        A~ -ERR Wrong protocol type name. Please use one of the following: string|integer|.*
        A: HELLO 3
        A~ {.*
        A: DEBUG PROTOCOL map
        A= {:0: #f, :1: #t, :2: #f}
        A: DEBUG PROTOCOL double
        A= ,3.141
        A: DEBUG PROTOCOL set
        A= ~[:0, :1, :2]
        A: DEBUG PROTOCOL push
        A= >["server-cpu-usage", :42]
        A= "Some real reply following the push reply"
        A: DEBUG PROTOCOL bignum
        A= (1234567999999999999999999999999999999
        A: DEBUG PROTOCOL null
        A= nil
        "#,
    );
}

#[test]
fn an_empty_server_has_the_digest_zero() {
    let zero = format!("+{}", "0".repeat(40));
    let mut stage = Stage::with_options(ALLOWED);
    for (request, expected) in [("DEBUG DIGEST", zero.clone()), ("DEBUG DIGEST-VALUE a b", format!("[{zero}, {zero}]"))]
    {
        stage.send("A", split(request));
        assert_eq!(stage.next_reply("A"), Some(expected));
    }
}

fn hash(fields: &[&str], limits: &EncodingLimits) -> Value {
    let mut hash = Hash::new();
    fields.iter().for_each(|field| {
        hash.insert(field.as_bytes(), b"1", limits);
    });
    Value::Hash(hash)
}

#[test]
fn digests_do_not_depend_on_order_or_encoding() {
    let now = Millis(1000);
    let tight = EncodingLimits { hash_max_listpack_entries: 1, ..EncodingLimits::default() };
    let (mut one, mut two) = (State::new(2, now), State::new(2, now));
    let mut recorder = Recorder::new(false);
    one.db_handle(&mut recorder, 0, now).put(
        b"k",
        hash(&["a", "b", "c"], &EncodingLimits::default()),
        NewDeadline::None,
    );
    two.db_handle(&mut recorder, 0, now).put(b"k", hash(&["c", "b", "a"], &tight), NewDeadline::None);
    assert_eq!(digest::of_state(&one), digest::of_state(&two));
    let deadline = Deadline::after(now, 50).expect("in range");
    two.db_handle(&mut recorder, 0, now).set_deadline(b"k", deadline);
    assert_ne!(digest::of_state(&one), digest::of_state(&two));
    let value = |state: &mut State, recorder: &mut Recorder| digest::of_key(state.db_handle(recorder, 0, now), b"k");
    assert_ne!(value(&mut one, &mut recorder), value(&mut two, &mut recorder));
    two.db_handle(&mut recorder, 0, now).clear_deadline(b"k");
    assert_eq!(value(&mut one, &mut recorder), value(&mut two, &mut recorder));
}

#[test]
fn digests_of_nodes_depend_on_all_that_they_share() {
    let now = Millis(1000);
    let mut recorder = Recorder::new(false);
    let mut state = State::new(2, now);
    state.db_handle(&mut recorder, 0, now).put(b"k", hash(&["a"], &EncodingLimits::default()), NewDeadline::None);
    let mut seen = vec![digest::of_shared_state(&state)];
    let mut expect_new = |state: &State, what: &str| {
        let digest = digest::of_shared_state(state);
        assert!(!seen.contains(&digest), "{what}");
        seen.push(digest);
    };
    for ttl_ms in [50, 51] {
        let deadline = Deadline::after(now, ttl_ms).expect("in range");
        state.db_handle(&mut recorder, 0, now).set_deadline(b"k", deadline);
        expect_new(&state, "a deadline");
    }
    state.set_token(0, b"k", Token { number: 7, session: false });
    expect_new(&state, "a fencing token");
    state.db_handle(&mut recorder, 0, now).remove_token(b"k");
    expect_new(&state, "the last token");
    state.change_libraries(&mut recorder, LibraryChange::Load { name: b"a", code: b"b" });
    expect_new(&state, "a library");
    state.scripts.add(&mut recorder, b"sha", b"text", ScriptSource::Eval, usize::MAX);
    expect_new(&state, "a script");
    state.cluster_settings.change(&mut recorder, SettingChange::Set { name: b"a", value: b"b" });
    expect_new(&state, "a setting");
}

#[test]
fn set_disable_deny_scripts_lets_scripts_call_all_commands_but_eval() {
    check_with(
        ALLOWED,
        r#"
        A: EVAL "return redis.call('debug','protocol','integer')" 0
        A~ -ERR This Redis command is not allowed from script.*
        A: DEBUG SET-DISABLE-DENY-SCRIPTS 1
        A= +OK
        A: EVAL "return redis.call('debug','protocol','integer')" 0
        A= :12345
        A: EVAL "redis.setresp(3) return redis.call('debug','protocol','attrib')" 0
        A= "Some real reply following the attribute"
        A: EVAL "return redis.call('eval','return 1',0)" 0
        A~ -ERR This Redis command is not allowed from script.*
        A: DEBUG SET-DISABLE-DENY-SCRIPTS 0
        A= +OK
        A: EVAL "return redis.call('debug','protocol','integer')" 0
        A~ -ERR This Redis command is not allowed from script.*
        "#,
    );
}

#[test]
fn all_data_survives_a_reload() {
    let dir = Scratch::new();
    check_with(
        &[ALLOWED, &["--dir", dir.text()]].concat(),
        r#"
        A: SET s 12
        A= +OK
        A: RPUSH l a b c
        A= :3
        A: SADD u 3 1 2
        A= :3
        A: SADD v x y
        A= :2
        A: HSET h f 1 g 2
        A= :2
        A: ZADD z 1.5 m -inf n
        A= :2
        A: PEXPIRE l 1000
        A= :1
        A: SELECT 3
        A= +OK
        A: SET t x
        A= +OK
        A: EXPIREAT t 1700000005
        A= :1
        A: DEBUG RELOAD
        A= +OK
        A: TTL t
        A= :5
        A: SELECT 0
        A= +OK
        A: GET s
        A= "12"
        A: LRANGE l 0 -1
        A= ["a", "b", "c"]
        A: PTTL l
        A= :1000
        A: OBJECT ENCODING u
        A= "intset"
        A: SMEMBERS u
        A= ["1", "2", "3"]
        A: SCARD v
        A= :2
        A: HGETALL h
        A= ["f", "1", "g", "2"]
        A: ZRANGE z 0 -1 WITHSCORES
        A= ["n", "-inf", "m", "1.5"]
        advance 1001
        A: DEBUG LOADAOF
        A= +OK
        A: EXISTS l s
        A= :1
        A: SELECT 0
        A= +OK
        A: SET s 13
        A= +OK
        A: SET w 1
        A= +OK
        A: DEBUG RELOAD NOSAVE NOFLUSH
        A= -ERR Error trying to load the RDB dump
        A: DEBUG RELOAD NOSAVE NOFLUSH MERGE
        A= +OK
        A: MGET s w
        A= ["12", "1"]
        A: DEBUG RELOAD NOSAVE
        A= +OK
        A: EXISTS s w
        A= :1
        A: DEBUG LOADAOF
        A= +OK
        A: EXISTS s w
        A= :1
        A: DEBUG RELOAD NOFLUSH FOO
        A= -ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.
        "#,
    );
}

#[test]
fn populate_replaces_an_expired_key_during_a_pause() {
    crate::testing::transcript::replay_with(
        &["--enable-debug-command", "yes"],
        r#"
        A: SET key:29999 old PX 10
        A= +OK
        A: CLIENT PAUSE 1000 WRITE
        A= +OK
        advance 20
        A: DEBUG POPULATE 30000
        A= +OK
        A: DBSIZE
        A= :30000
        "#,
    );
}

#[test]
fn loadaof_keeps_the_list_of_locks() {
    check_with(
        &["--enable-debug-command", "yes", "--lock-names", "job*"],
        "A: SET job1 a PX 1000\nA= +OK\nA: DEBUG LOADAOF\nA= +OK\nA: LOCKS LIST\nA~ .*job1.*",
    );
}
