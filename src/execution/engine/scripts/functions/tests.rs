//! Transcripts of FUNCTION and FCALL, with the replies of redis-server 7.0.15.

use crate::testing::transcript::{Stage, replay};

#[test]
fn functions_are_loaded_called_replaced_and_deleted() {
    replay(
        r##"
        A: FUNCTION LOAD "#!lua name=locks\nlocal n = 0\nredis.register_function('up', function(keys, args) n = n + 1 return {n, keys[1], args[1], #keys, #args} end)"
        A= "locks"
        A: FCALL up 1 k a
        A= [:1, "k", "a", :1, :1]
        A: FCALL UP 0
        A= [:2]
        A: FCALL down 0
        A= -ERR Function not found
        A: FCALL up x
        A= -ERR Bad number of keys provided
        A: FCALL up 2 k
        A= -ERR Number of keys can't be greater than number of args
        A: FCALL up -1 k
        A= -ERR Number of keys can't be negative
        A: FCALL_RO up 0
        A= -ERR Can not execute a script with write flag using *_ro command.
        A: FUNCTION LOAD "#!lua name=locks\nredis.register_function('up', function() end)"
        A= -ERR Library 'locks' already exists
        A: FUNCTION LOAD REPLACE "#!lua name=locks\nredis.register_function('set', function(keys, args) return redis.call('set', keys[1], args[1]) end)"
        A= "locks"
        A: FCALL up 0
        A= -ERR Function not found
        A: FCALL set 1 k v
        A= +OK
        A: GET k
        A= "v"
        A: FUNCTION DELETE nosuch
        A= -ERR Library not found
        A: FUNCTION DELETE locks
        A= +OK
        A: FCALL set 1 k v
        A= -ERR Function not found
        "##,
    );
}

#[test]
fn libraries_that_need_more_memory_than_allowed_do_not_prevent_a_start() {
    let mut stage = Stage::new();
    stage.play(
        r##"
        A: FUNCTION LOAD "#!lua name=large\nlocal data = ('x'):rep(3000000) redis.register_function('f', function() return #data end)"
        A= "large"
        A: CONFIG SET lua-memory-limit 1mb
        A= +OK
        "##,
    );
    super::Libraries::of(&mut stage.engine).reload();
    stage.play("A: CONFIG SET lua-memory-limit 10mb\nA= +OK\nA: FCALL f 0\nA= :3000000");
}

/// The code of a library can depend on addresses in memory. So it may fail although it was loaded before.
#[test]
fn library_that_cannot_be_loaded_again_does_not_prevent_a_start() {
    let mut stage = Stage::new();
    let good = b"#!lua name=good\nredis.register_function('f', function() return 7 end)";
    super::Libraries::of(&mut stage.engine).change([
        super::LibraryChange::Load { name: b"bad", code: b"#!lua name=bad\nfail()" },
        super::LibraryChange::Load { name: b"good", code: good },
    ]);
    stage.engine.reload_journal().expect("the server starts");
    stage.play("A: FCALL f 0\nA= :7\nA: FUNCTION DELETE bad\nA= +OK");
}

#[test]
fn libraries_cannot_take_all_memory_at_a_start() {
    let mut stage = Stage::with_options(&["--lua-memory-limit", "1mb"]);
    let code = b"#!lua name=huge\nlocal data = ('x'):rep(2e7) redis.register_function('f', function() return 7 end)";
    super::Libraries::of(&mut stage.engine).change([super::LibraryChange::Load { name: b"huge", code }]);
    super::Libraries::of(&mut stage.engine).reload();
    stage.play("A: FCALL f 0\nA= -ERR Function not found");
}

#[test]
fn limits_apply_to_all_restored_libraries_together() {
    let code = |nth| {
        let fields = format!("function_name = 'f{nth}', description = ('x'):rep(1e5), callback = function() end");
        format!("#!lua name=l{nth}\nredis.register_function{{{fields}}}")
    };
    let mut stage = Stage::with_options(&["--lua-memory-limit", "4mb"]);
    for (count, delay_us, error) in [(2, 0, ""), (50, 0, "not enough memory"), (2, 1_000_000, "LOAD timeout")] {
        let restored = super::Libraries::of(&mut stage.engine).load(|functions, host| {
            stage.clock.advance_us(delay_us);
            functions.restore(&(0..count).map(code).collect::<Vec<_>>(), super::RestorePolicy::Flush, host)
        });
        assert!(restored.map_or_else(
            |found| !error.is_empty() && found.wire_text().ends_with(error.as_bytes()),
            |_| error.is_empty()
        ));
    }
}

#[test]
fn restore_can_move_a_function_to_another_library() {
    let code =
        |library, name| format!("#!lua name={library}\nredis.register_function('{name}', function() return 7 end)");
    let mut stage = Stage::new();
    for codes in [[code("a", "g"), code("b", "f")], [code("a", "f"), code("b", "g")]] {
        let policy = super::RestorePolicy::Replace;
        super::Libraries::of(&mut stage.engine)
            .load(|functions, host| functions.restore(&codes, policy, host))
            .expect("valid code");
        stage.play("A: FCALL f 0\nA= :7\nA: FCALL g 0\nA= :7");
    }
}

#[test]
fn memory_of_libraries_is_counted_once() {
    let mut stage = Stage::new();
    let load = r##"A: FUNCTION LOAD REPLACE "#!lua name=l\nredis.register_function('f', function() end)""##;
    stage.play(load);
    let bytes = stage.engine.local.scripts.function_counts().bytes;
    stage.play(load);
    assert!(bytes > 0 && stage.engine.local.scripts.function_counts().bytes == bytes);
    stage.play("A: FUNCTION DELETE l");
    assert_eq!(stage.engine.local.scripts.function_counts().bytes, 0);
}

#[test]
fn library_can_use_the_names_of_valkey() {
    Stage::new().play(
        r##"
        A: FUNCTION LOAD "#!lua name=new\nserver.register_function('new', function() return server.call('ping') end)"
        A= "new"
        A: FCALL new 0
        A= +PONG
        "##,
    );
}
