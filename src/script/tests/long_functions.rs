//! Library functions that can take very long: they notice when the script is killed, and return what Lua's return.

use mlua::ffi;

use super::bounds::{error, eval};
use super::stub::Stub;
use crate::protocol::reply::Reply;
use crate::script::{Limits, Vm};

#[test]
fn killed_script_leaves_long_library_functions() {
    let sources = [
        "return string.find(('x'):rep(1e6), '.-b')",
        "return string.match(('x'):rep(1000), ('x*'):rep(30) .. 'b')",
        "return string.gsub(('x'):rep(1e6), '.-b', '')",
        "return string.gsub(('x'):rep(1e6), '(y*)', ('%1'):rep(1e6))",
        "for text in string.gmatch(('x'):rep(1e6), '.-b') do end",
        "return string.find(('('):rep(1e6), '%b()')",
        "return string.find(('x'):rep(200), '[' .. ('b'):rep(2e4) .. ']')",
        "return string.find(('x'):rep(200), '[^' .. ('b'):rep(2e4) .. ']*')",
        "while true do string.rep('', 2^31 - 1) end",
        "table.insert({}, -2^31, 1)",
        "local t = {} for i = 1, 5e4 do t[i] = i * 2 t[1e5 + 1 - i] = i * 2 - 1 end while true do table.sort(t) end",
        "local s, t = ('\\0'):rep(1e5), {} for i = 1, 200 do t[i] = s end table.sort(t)",
        "while true do collectgarbage() end",
        "local function f(n) for i = 1, n > 0 and 2 or 0 do coroutine.wrap(f)(n - 1) end end f(16)",
        "local function f(n) for i = 1, n > 0 and 2 or 0 do coroutine.resume(coroutine.create(f), n - 1) end end f(16)",
        "local t = {} for i = 1, 40 do t = {t, t} end return cjson.encode(t)",
        "cjson.encode_sparse_array(false, 0) return cjson.encode{[2^31 - 1] = 1}",
        "local t = {} for i = 1, 9 do t = {t, t, t, t, t, t, t, t, t, t} end return cmsgpack.pack(t)",
    ];
    let mut vm = Vm::new(Limits::default());
    for source in sources {
        let mut stub = Stub { kill_after: Some(100), ..Stub::default() };
        let text = error(eval(&mut vm, &mut stub, source));
        assert!(text.starts_with("ERR Script killed by user with SCRIPT KILL..."), "{source}: {text}");
        assert_eq!(eval(&mut vm, &mut Stub::default(), "return 7"), Reply::Int(7));
    }
}

/// Lua calls no hook in a handler for an error that the hook raised, so such a handler could run forever.
#[test]
fn killed_script_runs_no_message_handler() {
    let run = "local function handle(text) redis.log(redis.LOG_NOTICE, 'handled') return text end ";
    let sources = [
        "while true do xpcall(function() while true do end end, handle) end",
        "xpcall(function() string.find(('x'):rep(1e6), '.-b') end, handle)",
        "coroutine.wrap(function() xpcall(function() while true do end end, handle) end)()",
        "xpcall(function() while true do end end, function() xpcall(error, handle) end)",
    ];
    for source in sources {
        let mut stub = Stub { kill_after: Some(100), ..Stub::default() };
        let text = error(eval(&mut Vm::new(Limits::default()), &mut stub, &format!("{run}{source}")));
        assert!(text.starts_with("ERR Script killed by user with SCRIPT KILL..."), "{source}: {text}");
        assert!(stub.logged.is_empty(), "{source}");
    }
    let source = format!("{run} return {{xpcall(error, handle, 1)}}, {{xpcall(tostring, handle)}}");
    let mut stub = Stub::default();
    eval(&mut Vm::new(Limits::default()), &mut stub, &source);
    assert_eq!(stub.logged.len(), 2, "other errors are handled");
}

/// Lua's hook does not run while a library function calls others, nor while Lua compiles.
#[test]
fn library_functions_ask_often_whether_the_script_was_killed() {
    let start = "local big, numbers, objects = ('x'):rep(3e7), {}, {}
        local metatable = {__lt = rawequal}
        for i = 1, 1000 do numbers[i], objects[i] = i, setmetatable({}, metatable) end
        local text = 'return ' .. ('1 + '):rep(5e4) .. '1' ";
    let calls = [
        "table.foreach(numbers, math.randomseed)",
        "table.foreachi(numbers, math.randomseed)",
        "table.sort(numbers, math.randomseed)",
        "table.sort(objects)",
        "table.remove(numbers, 1)",
        &"string.format('', big) ".repeat(30),
        "cmsgpack.unpack(('1'):rep(1000))",
        "loadstring(text)",
        "load(function() local piece = text text = nil return piece end)",
    ];
    let mut vm = Vm::new(Limits::default());
    let mut count_interrupts = |call: &str| {
        let mut stub = Stub::default();
        assert_eq!(eval(&mut vm, &mut stub, &format!("{start} {call} return 1")), Reply::Int(1), "{call}");
        stub.interrupts
    };
    let without = count_interrupts("");
    for call in calls {
        let with = count_interrupts(call);
        assert!(with >= without + 10, "{call}: {without}, {with}");
    }
}

#[test]
fn table_that_grows_at_the_memory_limit_keeps_its_items() {
    let source = "local t, list = {}, nil
        for i = 1, 1023 do t[-i] = 1 end
        t[1] = 7
        local function grow() t.x = 1 end
        local space = ('x'):rep(5000)
        pcall(function() while true do list = {list} end end)
        space = nil collectgarbage() pcall(grow) list = nil
        return t[1]";
    let mut vm = Vm::new(Limits { memory_bytes: 1 << 20, ..Limits::default() });
    assert_eq!(eval(&mut vm, &mut Stub::default(), source), Reply::Int(7));
}

#[test]
fn host_can_read_its_clock_between_a_loop_and_a_command() {
    let mut stub = Stub::default();
    eval(&mut Vm::new(Limits::default()), &mut stub, "for i = 1, 200 do end redis.pcall('ping')");
    assert_eq!(stub.interrupts, 1);
}

#[test]
fn packing_fails_if_the_arguments_have_filled_the_stack() {
    let source = "local values = {{}} for i = 1, 16 do values[1] = {values[1]} end
        for i = 2, 7990 do values[i] = 1 end return cmsgpack.pack(unpack(values))";
    let text = error(eval(&mut Vm::new(Limits::default()), &mut Stub::default(), source));
    assert!(text.contains("Too many arguments for MessagePack pack."), "{text}");
}

#[test]
fn long_compilation_can_be_ended() {
    let mut vm = Vm::new(Limits::default());
    let mut load = |source: &str| {
        let mut stub = Stub { kill_after: Some(0), ..Stub::default() };
        vm.load_with_host(source.as_bytes(), false, &mut stub).map(|_| ()).map_err(String::from_utf8)
    };
    // Lua walks along the list of all jumps for each further one.
    let text = load(&format!("local a return {}a", "a and ".repeat(20_000))).expect_err("it is ended");
    let expected = "ERR Error compiling script (new function): Script killed by user with SCRIPT KILL...";
    assert_eq!(text.as_deref(), Ok(expected));
    assert_eq!(load("return 1"), Ok(()), "short scripts are always compiled");
}

#[test]
fn killed_script_joins_no_further_large_texts() {
    let source = "local s = ('x'):rep(2e7) while true do redis.log(redis.LOG_NOTICE, '') local t = s .. 'y' end";
    let mut stub = Stub { kill_after: Some(0), ..Stub::default() };
    error(eval(&mut Vm::new(Limits::default()), &mut stub, source));
    assert!(stub.logged.len() < 4, "{}", stub.logged.len());
}

#[test]
fn killed_script_ends_while_its_reply_is_written() {
    fn last(reply: &Reply) -> &Reply {
        if let Reply::Array(items) = reply { last(&items[items.len() - 1]) } else { reply }
    }
    let mut vm = Vm::new(Limits::default());
    let mut stub = Stub { kill_after: Some(20), ..Stub::default() };
    let reply = eval(&mut vm, &mut stub, "local t = {1} for i = 1, 40 do t = {t, t} end return t");
    assert_eq!(last(&reply), &Reply::Error("ERR Script killed by user with SCRIPT KILL...".to_owned()));
    assert_eq!(eval(&mut vm, &mut Stub::default(), "return {7}"), Reply::Array(vec![Reply::Int(7)]));
}

/// Runs the source in an unchanged Lua 5.1, and returns the text that it returns.
fn run_in_lua(source: &str) -> String {
    // SAFETY: a Lua state of its own, used as its manual describes. The text is copied before the state is closed.
    unsafe {
        let l = ffi::luaL_newstate();
        ffi::luaL_openlibs(l);
        let name = c"@user_script".as_ptr();
        assert_eq!(ffi::luaL_loadbuffer(l, source.as_ptr().cast(), source.len(), name), 0, "{source}");
        assert_eq!(ffi::lua_pcall(l, 0, 1, 0), 0, "{source}");
        let text = String::from_utf8_lossy(super::super::stack::bytes(l, -1)).into_owned();
        ffi::lua_close(l);
        text
    }
}

#[test]
fn random_patterns_match_as_in_lua() {
    const PIECES: [&str; 45] = [
        "a", "b", "a", "b", "x", ".", "*", "+", "-", "?", "*", "-", "(", ")", "()", "(", ")", "[", "]", "[^", "[ab]",
        "[a-x]", "[^a]", "%a", "%A", "%d", "%s", "%w", "%p", "%z", "%x", "%b()", "%bab", "%f[a]", "%f", "%1", "%2",
        "%0", "%", "%%", "^", "$", "[%a-]", "[]a]", "\\0",
    ];
    const SUBJECT: [&str; 12] = ["a", "b", "a", "b", "x", "(", ")", "1", " ", "%", "\\0", "ab"];
    let mut seed = 88_172_645_463_325_252_u64;
    let mut random_below = |below: usize| {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        (seed >> 11) as usize % below
    };
    let mut vm = Vm::new(Limits::default());
    for _ in 0..200 {
        let mut cases = String::new();
        for _ in 0..50 {
            let mut text = |pieces: &[&str], len: usize| -> String {
                (0..random_below(len)).map(|_| pieces[random_below(pieces.len())]).collect()
            };
            let (subject, pattern, template) =
                (text(&SUBJECT, 12), text(&PIECES, 8), text(&["a", "%0", "%1", "%2", "%"], 4));
            let first = random_below(16) as i64 - 8;
            cases.push_str(&format!("try('{subject}', '{pattern}', '{template}', {first})\n"));
        }
        let source = format!(
            "local results = {{}}
            local function add(...)
                for i = 1, select('#', ...) do results[#results + 1] = tostring((select(i, ...))) end
                results[#results + 1] = ';'
            end
            local function try(subject, pattern, template, first)
                add(subject, pattern, template, first)
                add(pcall(string.find, subject, pattern, first))
                add(pcall(string.find, subject, pattern, first, true))
                add(pcall(string.match, subject, pattern, first))
                add(pcall(function() for a, b in string.gmatch(subject, pattern) do add(a, b) end end))
                add(pcall(string.gsub, subject, pattern, template))
                add(pcall(string.gsub, subject, pattern, template, first))
                add(pcall(string.gsub, subject, pattern, {{a = 1, ab = 'y', b = false}}))
                add(pcall(string.gsub, subject, pattern, function(a, b) return b end))
            end
            {cases} return table.concat(results, ' ')"
        );
        let Reply::Bulk(text) = eval(&mut vm, &mut Stub::default(), &source) else { panic!("not a text") };
        let (ours, lua) = (String::from_utf8_lossy(&text).into_owned(), run_in_lua(&source));
        for (ours, lua) in ours.split(';').zip(lua.split(';')) {
            assert_eq!(ours, lua);
        }
        assert_eq!(ours.len(), lua.len());
    }
}

#[test]
fn table_functions_change_tables_as_in_lua() {
    let source = "local results = {}
        local function add(t, ...)
            for i = -4, 8 do results[#results + 1] = tostring(t[i]) end
            for i = 1, select('#', ...) do results[#results + 1] = tostring((select(i, ...))) end
            results[#results + 1] = ';'
        end
        for position = -4, 8 do
            for _, items in ipairs({{}, {1}, {1, 2, 3}}) do
                local t = {unpack(items)} add(t, pcall(table.insert, t, position, 'x'))
                t = {unpack(items)} add(t, pcall(table.remove, t, position))
            end
        end
        add({}, pcall(table.remove, {1, 2})) add({}, pcall(table.remove, 1))
        add({}, pcall(table.insert, {}, 'x', 1)) add({}, pcall(table.insert, 1, 1, 1))
        add({}, pcall(table.insert, {}, 1, 1, 1)) add({}, pcall(table.insert, {}))
        add({}, pcall(table.sort, 'x')) add({}, pcall(table.sort, {1, 'x'})) add({}, pcall(table.concat, {{}}))
        local t = {} for i = 1, 3000 do t[i] = i * 7919 % 3001 end table.sort(t)
        for i = 1, 3000 do if t[i] ~= i then results[#results + 1] = 'unsorted' end end
        t[5] = 'x' add({}, pcall(table.sort, t))
        return table.concat(results, ' ')";
    let mut vm = Vm::new(Limits::default());
    assert_eq!(eval(&mut vm, &mut Stub::default(), source), Reply::Bulk(run_in_lua(source).into_bytes()));
}

#[test]
fn functions_refuse_many_repetitions_of_a_long_string() {
    for call in ["math.max(", "string.char(", "bit.bor(", "string.format(('%d'):rep(99), ", "struct.pack('b', "] {
        let source = format!("local s, t = ('0'):rep(1e6), {{}} for i = 1, 99 do t[i] = s end {call}unpack(t))");
        let text = error(eval(&mut Vm::new(Limits::default()), &mut Stub::default(), &source));
        assert!(text.contains("arguments are too long"), "{call}: {text}");
    }
}

#[test]
fn collector_always_pauses() {
    for arguments in ["'setpause'", "'setpause', 2^32", "'setpause\\0', 0"] {
        let source = format!("collectgarbage({arguments}) return collectgarbage('setpause', 200)");
        assert_eq!(eval(&mut Vm::new(Limits::default()), &mut Stub::default(), &source), Reply::Int(120));
    }
}

#[test]
fn host_can_read_its_clock_before_each_command_if_values_are_large() {
    let count_interrupts = |commands: usize| {
        let source = format!("local big = ('x'):rep(1e7) {}", "redis.pcall('ping') ".repeat(commands));
        let mut stub = Stub::default();
        eval(&mut Vm::new(Limits::default()), &mut stub, &source);
        stub.interrupts
    };
    assert!(count_interrupts(11) >= count_interrupts(1) + 10);
}
