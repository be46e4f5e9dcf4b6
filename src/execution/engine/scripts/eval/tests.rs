//! Transcripts of EVAL, EVALSHA and SCRIPT.

use crate::testing::transcript::{Stage, check, check_with, replay};

#[test]
fn status_reply_can_contain_any_bytes() {
    check(
        r#"
        A: EVAL "return redis.status_reply('a\\195b\\255')" 0
        A= +a\xc3b\xff
        A: EVAL "return {{ok = 'a\\195'}, redis.error_reply('E \\255')}" 0
        A= [+a\xc3, -E \xff]
        A: EVAL "local t = {} for i = 1, 2 do t[i] = redis.status_reply(string.char(193 + i)) end return t" 0
        A= [+\xc2, +\xc3]
        "#,
    );
}

#[test]
fn writes_of_a_failed_script_stay_and_are_one_entry() {
    let text = r#"
        A: EVAL "redis.call('hincrby', KEYS[1], 'me', 1) redis.call('pexpire', KEYS[1], 500) return 7" 1 lock
        A= :7
        A: EVAL "redis.call('set', KEYS[1], 'kept') redis.call('select', 3) redis.call('set', 'there', 1) error('no')" 1 k
        A~ -ERR user_script:1: no script: .*
        A: GET k
        A= "kept"
        A: SELECT 3
        A= +OK
        A: GET there
        A= "1"
        "#;
    replay(text);
    let mut stage = Stage::with_journal(Default::default(), Box::new(crate::storage::journal::Memory::keeping()));
    stage.play(text);
    // Each new string is followed by its mark for the watchdog.
    assert_eq!(stage.engine.recovered().iter().map(|entry| entry.effects.len()).collect::<Vec<_>>(), [2, 4]);
}

#[test]
fn blocked_clients_are_served_after_the_script() {
    check(
        r#"
        B: BLPOP sig 5
        A: EVAL "redis.call('lpush', KEYS[1], 1) redis.call('set', 'lock', 1) redis.call('del', 'lock') return 0" 1 sig
        A= :0
        B= ["sig", "1"]
        B: EXISTS lock
        B= :0
        A: SET short 1 PX 20
        A= +OK
        advance 21
        A: EVAL "return redis.call('exists', KEYS[1])" 1 short
        A= :0
        "#,
    );
}

/// The replies must differ, because Lua stores equal strings once.
#[test]
fn replies_count_towards_the_memory_limit() {
    let calls: String = (1..=100).map(|start| format!("redis.call('getrange', KEYS[1], {start}, -1), ")).collect();
    let value = "x".repeat(100_000);
    check(&format!(
        r#"
        A: CONFIG SET lua-memory-limit 4mb
        A= +OK
        A: SET k {value}
        A= +OK
        A: EVAL "return #{{{calls}}}" 1 k
        A~ -ERR .*not enough memory.*
        A: EVAL "return #redis.call('get', KEYS[1])" 1 k
        A= :100000
        "#
    ));
}

#[test]
fn memory_limit_can_be_changed() {
    check(
        r#"
        A: CONFIG SET lua-memory-limit 4mb
        A= +OK
        A: EVAL "local t = {} for i = 1, 1000000 do t[i] = {i} end return #t" 0
        A~ -ERR .*not enough memory.*
        A: CONFIG SET lua-memory-limit 512mb
        A= +OK
        A: EVAL "local t = {} for i = 1, 100000 do t[i] = {i} end return #t" 0
        A= :100000
        "#,
    );
}

#[test]
fn huge_reply_fails_at_the_memory_limit() {
    check(
        r#"
        A: CONFIG SET lua-memory-limit 4mb
        A= +OK
        A: SADD s a
        A= :1
        A: EVAL "return redis.call('SRANDMEMBER', KEYS[1], -1000000)" 1 s
        A~ -ERR not enough memory.*
        A: EVAL "return #redis.call('SRANDMEMBER', KEYS[1], -50000)" 1 s
        A= :50000
        "#,
    );
}

#[test]
fn copies_of_a_description_count_for_the_memory_limit() {
    check(
        r##"
        A: CONFIG SET lua-memory-limit 4mb
        A= +OK
        A: FUNCTION LOAD "#!lua name=l\nlocal text = ('x'):rep(1e5) for i = 1, 50 do redis.register_function{function_name = 'f' .. i, callback = function() end, description = text} end"
        A= -ERR Error registering functions: not enough memory
        "##,
    );
}

#[test]
fn deprecated_api_exists_only_if_enabled() {
    check(
        r##"
        A: EVAL "return getfenv" 0
        A~ -ERR user_script:1: Script attempted to access nonexistent global variable 'getfenv' script: .*
        "##,
    );
    check_with(
        &["--lua-enable-deprecated-api", "yes"],
        r##"
        A: EVAL "local f = function() return x end setfenv(f, {x = 5}) return f()" 0
        A= :5
        A: EVAL "return tostring(getfenv(1) == _G) .. type(getfenv(redis.call)) .. type(getfenv(0))" 0
        A= "truetabletable"
        A: EVAL "getfenv(1).x = 1" 0
        A~ -ERR user_script:1: Attempt to modify a readonly table script: .*
        A: EVAL "rawset(getfenv(0), 'x', 1)" 0
        A~ -ERR Attempt to modify a readonly table script: .*
        A: EVAL "return {pcall(setfenv, redis.call, {})}" 0
        A= [nil, "'setfenv' cannot change environment of given object"]
        A: EVAL "return type(newproxy()) .. type(getmetatable(newproxy(newproxy(true))))" 0
        A= "userdatatable"
        A: EVAL "return newproxy(1)" 0
        A~ -ERR user_script:1: bad argument #1 to 'newproxy' (boolean or proxy expected) script: .*
        A: EVAL "local u = newproxy(true) getmetatable(u).__len = function() return 7 end return #u" 0
        A= :7
        A: FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function() return type(getfenv(1)) end)"
        A= "l"
        A: FCALL f 0
        A= "table"
        "##,
    );
}

/// Redis 7.0.15 runs a function that a script sets as `__gc`, and can run no script after `setfenv(0, ..)`.
#[test]
fn deprecated_api_cannot_affect_other_scripts() {
    check_with(
        &["--lua-enable-deprecated-api", "yes"],
        r##"
        A: EVAL "return {pcall(setfenv, 0, {})}" 0
        A= [nil, "'setfenv' cannot change environment of given object"]
        A: EVAL "local m = getmetatable(newproxy(true)) m.__metatable = nil m.__gc = function() redis.call('set', 'k', 1) end return tostring(getmetatable(m)) .. tostring(m.__gc)" 0
        A= "falsenil"
        A: EVAL "collectgarbage() return redis.call('exists', 'k')" 0
        A= :0
        A: FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function() return tostring(getmetatable(getfenv(1))) end)"
        A= "l"
        A: FCALL f 0
        A= "false"
        "##,
    );
}

#[test]
fn sort_by_constant_orders_sets_inside_scripts() {
    check(
        r#"
        A: SADD s 10 9 b a
        A= :4
        A: EVAL "return redis.call('sort', KEYS[1], 'by', '_')" 1 s
        A= ["10", "9", "a", "b"]
        A: EVAL "return redis.call('sort', KEYS[1], 'by', '_', 'desc', 'get', '#', 'get', '_:*')" 1 s
        A= ["b", nil, "a", nil, "9", nil, "10", nil]
        "#,
    );
}

#[test]
fn writes_fail_without_min_replicas_to_write() {
    check(
        r##"
        A: SET x 1
        A= +OK
        A: MULTI
        A= +OK
        A: INCR x
        A= +QUEUED
        B: CONFIG SET min-replicas-to-write 1
        B= +OK
        A: EXEC
        A= -EXECABORT Transaction discarded because of: NOREPLICAS Not enough good replicas to write.
        A: SET x 2
        A= -NOREPLICAS Not enough good replicas to write.
        A: GET x
        A= "1"
        A: EVAL "return redis.call('get', 'x')" 0
        A= "1"
        A: EVAL "return redis.call('set', 'x', 1)" 0
        A~ -NOREPLICAS Not enough good replicas to write. script: .*, on @user_script:1.
        A: EVAL "#!lua\nreturn 1" 0
        A= -NOREPLICAS Not enough good replicas to write.
        A: EVAL_RO "#!lua\nreturn 1" 0
        A= -NOREPLICAS Not enough good replicas to write.
        A: EVAL "#!lua flags=no-writes\nreturn 1" 0
        A= :1
        A: PUBLISH a b
        A= :0
        A: INFO replication
        A~ .*connected_slaves:0\r\nmin_slaves_good_slaves:0\r\n.*
        A: CONFIG SET min-replicas-max-lag 0
        A= +OK
        A: SET x 2
        A= +OK
        "##,
    );
}

#[test]
fn script_does_not_run_after_script_debug_yes() {
    check(
        r#"
        A: SCRIPT DEBUG yes
        A= -ERR holdfast has no Lua debugger
        A: EVAL "return redis.call('set', 'k', 1)" 0
        A= [+<endsession>]
        A= -ERR holdfast has no Lua debugger
        A: EVALSHA ffffffffffffffffffffffffffffffffffffffff 0
        A= -ERR Please use EVAL instead of EVALSHA for debugging
        A: MULTI
        A= +OK
        A: EVAL "return redis.call('set', 'k', 1)" 0
        A= +QUEUED
        A: EXEC
        A= [-ERR holdfast has no Lua debugger]
        A: EXISTS k
        A= :0
        B: EVAL "return 1" 0
        B= :1
        A: SCRIPT DEBUG no
        A= +OK
        A: EVAL "return 1" 0
        A= :1
        "#,
    );
}

#[test]
fn script_errors_can_contain_any_bytes() {
    check(
        r##"
        A: EVAL "return redis.error_reply(ARGV[1])" 0 "\xff\x80 b\nc\n\x00d"
        A= -\xff\x80 b c
        A: EVAL "return {ok = ARGV[1]}" 0 "\xff\nb\x00d"
        A= +\xff b
        A: EVAL "error({err = ARGV[1]})" 0 "\xff\n\x00d"
        A~ -\xff  script: .*
        A: EVAL "return redis.pcall('expire', 'k', 1, ARGV[1]).err" 0 "\xff\nb\n"
        A= "ERR Unsupported option \xff b"
        A: EVAL "return \xff" 0
        A= -ERR Error compiling script (new function): user_script:1: unexpected symbol near \'\xff\'
        A: EVAL "#!lua\x00\nreturn 1" 0
        A= -ERR Invalid script shebang
        A: INFO errorstats
        A= "# Errorstats\r\nerrorstat_ERR:count=3\r\nerrorstat_\xff:count=1\r\nerrorstat_\xff\x80:count=1\r\n"
        "##,
    );
}

#[test]
fn repetitions_of_a_long_string_are_limited() {
    crate::testing::transcript::check(
        r#"
        A: EVAL "local s, t = ('x'):rep(1e6), {} for i = 1, 99 do t[i] = s end redis.call('EXISTS', unpack(t))" 0
        A~ -ERR Lua redis lib command arguments are too long.*
        A: EVAL "redis.call('SADD', 'set', ('x'):rep(1e6)) return #redis.call('SRANDMEMBER', 'set', -9)" 0
        A= :9
        A: EVAL "return #redis.call('SRANDMEMBER', 'set', -99)" 0
        A~ -ERR not enough memory.*
        "#,
    );
}
