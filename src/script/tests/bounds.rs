//! Limits that protect the server from scripts: time, memory, cached scripts, and panics of the host. `depth.rs` tests
//! the limits of the stack.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::stub::Stub;
use crate::protocol::reply::{Reply, Sink, Tree};
use crate::script::{Host, Interrupt, Limits, LogLevel, Sha, Vm};

pub(super) fn eval(vm: &mut Vm, host: &mut dyn Host, source: &str) -> Reply {
    let mut tree = Tree::new(false);
    match vm.load(source.as_bytes(), false) {
        Ok(script) => drop(vm.run(&script, &[], &[], host, &mut tree)),
        Err(text) => tree.error(&text),
    }
    tree.take().pop().expect("one reply")
}

pub(super) fn error(reply: Reply) -> String {
    match reply {
        Reply::Error(text) => text,
        other => panic!("not an error: {other:?}"),
    }
}

#[test]
fn killed_script_ends_even_if_it_catches_errors() {
    let loops = [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do xpcall(function() while true do end end, function(e) return e end) end",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
        "local f f = function() pcall(f) f() end f()",
        "while true do redis.pcall('ping') end",
        "repeat until false",
        "for i = 1, 1 / 0 do end",
        "for _ in tostring, 1 do end",
        "local function f() return f() end f()",
    ];
    let mut vm = Vm::new(Limits::default());
    for source in loops {
        let mut stub = Stub { kill_after: Some(3), ..Stub::default() };
        let text = error(eval(&mut vm, &mut stub, source));
        assert!(text.starts_with("ERR Script killed by user with SCRIPT KILL... script: "), "{source}: {text}");
        assert_eq!(stub.interrupts, 4, "{source}");
        assert_eq!(
            eval(&mut vm, &mut Stub::default(), "local s = 0 for i = 1, 50000 do s = s + i end return s"),
            Reply::Int(1_250_025_000)
        );
    }
}

#[test]
fn script_over_the_memory_limit_fails_and_the_next_one_runs() {
    let mut vm = Vm::new(Limits { memory_bytes: 8 << 20, ..Limits::default() });
    let sources = [
        "local t = {} for i = 1, 1e9 do t[i] = ('x'):rep(1000) .. i end",
        "return ('x'):rep(1e9)",
        "local s = 'x' while true do s = s .. s end",
        "local t = {} for i = 1, 1e9 do t[i] = {} end",
        "local t = {} for i = 1, 20 do t[i] = ('x'):rep(1e6) end return table.concat(t)",
        "local t = {} for i = 1, 1e9 do t[i] = redis.call('echo', ('x'):rep(1e5) .. i) end",
        "redis.call('set', 'kept', 1) local t = {} for i = 1, 1e9 do t[i] = coroutine.create(function() end) end",
        "local t = {} while true do pcall(function() t[#t + 1] = ('x'):rep(1e5) .. #t end) if #t > 200 then \
         error('grown') end if #t > 60 then return redis.error_reply('not enough memory') end end",
    ];
    for source in sources {
        let mut stub = Stub::default();
        let text = error(eval(&mut vm, &mut stub, source));
        assert!(text.contains("not enough memory"), "{source}: {text}");
        assert_eq!(stub.keys.contains_key(b"kept".as_slice()), source.contains("kept"));
        assert_eq!(eval(&mut vm, &mut stub, "return 7"), Reply::Int(7));
        assert!(vm.memory().vm_bytes < 1 << 20, "{} bytes left over after {source}", vm.memory().vm_bytes);
    }
}

#[test]
fn encoded_string_and_its_buffer_share_the_memory_limit() {
    let mut vm = Vm::new(Limits { memory_bytes: 8 << 20, ..Limits::default() });
    for call in ["cjson.encode(all)", "cmsgpack.pack(all)", "struct.pack(('s'):rep(#all), unpack(all))"] {
        let mut encode = |count: u32| {
            let all = format!("local text, all = ('x'):rep(1e4), {{}} for n = 1, {count} do all[n] = text end");
            eval(&mut vm, &mut Stub::default(), &format!("collectgarbage() {all} return #{call}"))
        };
        assert!(matches!(encode(350), Reply::Int(3_500_000..)), "{call}");
        assert!(error(encode(450)).contains("not enough memory"), "{call}");
    }
}

#[test]
fn arguments_over_the_memory_limit_fail_only_their_script() {
    let mut vm = Vm::new(Limits { memory_bytes: 2 << 20, ..Limits::default() });
    let script = vm.load(b"local t = {} for i = 1, 100 do t[i] = {} end return 1", false).expect("compiles");
    let big = vec![b'x'; 4 << 20];
    let mut tree = Tree::new(false);
    assert!(vm.run(&script, &[], &[&big], &mut Stub::default(), &mut tree).failed);
    assert_eq!(eval(&mut vm, &mut Stub::default(), "return #ARGV"), Reply::Int(0));
}

/// A host whose commands write no reply or panic.
struct FaultyHost;

impl Host for FaultyHost {
    fn call(&mut self, argv: &[&[u8]], _: &mut dyn Sink) {
        let _owned = argv.to_vec();
        match argv[0] {
            b"silent" => {}
            _ => panic!("the host gave up"),
        }
    }
    fn set_resp(&mut self, _: u8) {}
    fn log(&mut self, _: LogLevel, _: &[u8]) {
        panic!("the host gave up");
    }
    fn acl_check(&mut self, _: &[&[u8]]) -> Option<bool> {
        None
    }
    fn set_repl(&mut self, _: u8) {}
    fn interrupt(&mut self) -> Interrupt {
        Interrupt::Continue
    }
}

#[test]
fn command_without_a_reply_returns_nil() {
    let mut vm = Vm::new(Limits::default());
    assert_eq!(eval(&mut vm, &mut FaultyHost, "return type(redis.call('silent'))"), Reply::Bulk(b"nil".to_vec()));
}

#[test]
fn host_panic_resumes_after_the_run_and_the_vm_stays_usable() {
    let mut vm = Vm::new(Limits::default());
    for source in ["while true do pcall(redis.call, 'panic') end", "while true do pcall(redis.log, 1, 'x') end"] {
        let caught = catch_unwind(AssertUnwindSafe(|| eval(&mut vm, &mut FaultyHost, source)));
        assert_eq!(caught.expect_err("a panic").downcast_ref(), Some(&"the host gave up"));
        assert_eq!(
            eval(&mut vm, &mut Stub::default(), "return redis.call('echo', 'well')"),
            Reply::Bulk(b"well".to_vec())
        );
    }
}

#[test]
fn next_script_sees_no_state_of_the_last_one() {
    let mut vm = Vm::new(Limits::default());
    let mut stub = Stub::default();
    let script = vm.load(b"KEYS[3] = 'x' KEYS.y = 1 redis.setresp(3) return #ARGV", false).expect("compiles");
    let mut tree = Tree::new(false);
    vm.run(&script, &[b"a", b"b"], &[b"c"], &mut stub, &mut tree);
    assert_eq!(
        eval(&mut vm, &mut stub, "return {#KEYS, #ARGV, KEYS.y == nil, redis.call('get', 'none') == false}"),
        Reply::Array(vec![Reply::Int(0), Reply::Int(0), Reply::Int(1), Reply::Int(1)])
    );
    eval(&mut vm, &mut stub, "collectgarbage('stop') return 1");
    let before = vm.memory().vm_bytes;
    for _ in 0..2000 {
        eval(&mut vm, &mut stub, "local t = {} for i = 1, 100 do t[i] = {} end return 1");
    }
    assert!(vm.memory().vm_bytes < before + (1 << 20));
}

#[test]
fn eval_scripts_are_evicted_and_loaded_scripts_stay() {
    let mut vm = Vm::new(Limits { cached_scripts: 3, ..Limits::default() });
    let loaded = vm.load(b"return 'kept'", true).expect("compiles").sha;
    let first = vm.load(b"return 0", false).expect("compiles").sha;
    for n in 1..=3 {
        vm.load(format!("return {n}").as_bytes(), false).expect("compiles");
    }
    assert!(!vm.contains(&first));
    assert!(vm.contains(&Sha::of(b"return 1")));
    assert!(vm.contains(&loaded));
    vm.find(&Sha::of(b"return 1"));
    vm.load(b"return 4", false).expect("compiles");
    assert!(vm.contains(&Sha::of(b"return 1")));
    assert!(!vm.contains(&Sha::of(b"return 2")));
    assert_eq!(vm.memory().cached_scripts, 4);
    eval(&mut vm, &mut Stub::default(), "cjson.encode_max_depth(1)");
    vm.flush();
    assert_eq!(eval(&mut vm, &mut Stub::default(), "return cjson.encode({{}})"), Reply::Bulk(b"[{}]".to_vec()));
    vm.flush();
    assert!(!vm.contains(&loaded));
    assert_eq!((vm.memory().cached_scripts, vm.memory().scripts_bytes), (0, 0));
}

/// Returns distinct scripts that each take about 100 KB when compiled.
fn big_script(number: usize) -> Vec<u8> {
    let lines: String = (0..1000).map(|line| format!("x = {line}.5 + {number}\n")).collect();
    format!("if false then {lines} end return {number}").into_bytes()
}

#[test]
fn cached_scripts_take_at_most_half_of_the_memory() {
    const LIMIT_BYTES: usize = 4 << 20;
    let mut vm = Vm::new(Limits { memory_bytes: LIMIT_BYTES, ..Limits::default() });
    let mut stub = Stub::default();
    let lock = vm.load(b"return redis.call('incr', 'k')", true).expect("compiles").sha;
    for number in 0..100 {
        vm.load(&big_script(number), true).expect("compiles");
        let script = vm.find(&lock).expect("a script in use stays");
        vm.run(&script, &[], &[], &mut stub, &mut Tree::new(false));
    }
    assert!(vm.contains(&Sha::of(&big_script(99))) && !vm.contains(&Sha::of(&big_script(0))));
    assert!(vm.memory().vm_bytes < LIMIT_BYTES / 2);
    // Garbage and the arguments of the last script do not count either.
    let fill = vm.load(b"local t = {} for i = 1, 10000 do t[i] = {} end return 1", false).expect("compiles");
    vm.run(&fill, &[], &[&vec![b'x'; 1 << 20]], &mut stub, &mut Tree::new(false));
    vm.load(&big_script(100), true).expect("compiles");
    let too_big = "x = 1 ".repeat(100_000);
    assert_eq!(
        vm.load(too_big.as_bytes(), true).map(|_| ()),
        Err(b"ERR Error compiling script (new function): not enough memory".to_vec())
    );
    assert_eq!(eval(&mut vm, &mut stub, "return 7"), Reply::Int(7));
}

#[test]
fn large_scripts_of_eval_do_not_evict_a_loaded_script() {
    let mut vm = Vm::new(Limits { memory_bytes: 4 << 20, ..Limits::default() });
    let loaded = vm.load(b"return 'renewed'", true).expect("compiles").sha;
    (0..100).for_each(|number| _ = vm.load(&big_script(number), false).expect("compiles"));
    assert!(vm.contains(&loaded) && !vm.contains(&Sha::of(&big_script(0))));
}

#[test]
fn collection_for_a_new_script_leaves_a_margin_below_the_limit() {
    let mut vm = Vm::new(Limits::default());
    (0..20).for_each(|number| _ = vm.load(&big_script(number), true).expect("compiles"));
    vm.free_garbage();
    let live_bytes = vm.memory().vm_bytes + vm.memory().scripts_bytes;
    vm.set_memory_limit(2 * (live_bytes + 20_000));
    (0..10).for_each(|_| _ = vm.load(&[&big_script(0)[..], b" syntax error"].concat(), false).expect_err("invalid"));
    vm.load(b"return 1", false).expect("compiles");
    assert!(vm.memory().cached_scripts < 20);
}

#[test]
fn random_input_never_crashes_a_library() {
    super::depth::run_on_server_stack(call_libraries_with_random_input);
}

fn call_libraries_with_random_input() {
    let mut vm = Vm::new(Limits { memory_bytes: 4 << 20, ..Limits::default() });
    let source = b"local f = ({cjson.decode, cmsgpack.unpack, struct.unpack, cmsgpack.unpack_limit, loadstring, \
                 struct.size, struct.pack, cjson.encode, cmsgpack.pack})[tonumber(ARGV[1])] \
        local r = {pcall(f, ARGV[2], ARGV[3], tonumber(ARGV[3]))} r = nil return 1";
    let script = vm.load(source, true).expect("compiles");
    let alphabets: [&[u8]; 4] = [
        b"[]{}:,\"\\u0d8 truefalsn1-+.e",
        b"<>!bBhHiIlLTfdsxc0123 ",
        &[0x81, 0x91, 0xdc, 0xdd, 0xde, 0xdf, 0xa1, 0xd9, 0xdb, 0xc0, 0xcb, 0, 1, 0xff],
        b"",
    ];
    let mut seed = 1_u64;
    let mut random_below = |below: usize| {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        (seed >> 11) as usize % below
    };
    for _ in 0..6000 {
        let alphabet = alphabets[random_below(4)];
        let mut text =
            |len: usize| -> Vec<u8> {
                let len = random_below(len);
                (0..len)
                    .map(|_| {
                        if alphabet.is_empty() {
                            random_below(256) as u8
                        } else {
                            alphabet[random_below(alphabet.len())]
                        }
                    })
                    .collect()
            };
        let (first, second) = (text(40), text(12));
        let number = [b'1' + random_below(9) as u8];
        let mut tree = Tree::new(false);
        vm.run(&script, &[], &[&number, &first, &second], &mut Stub::default(), &mut tree);
        assert_eq!(tree.take(), [Reply::Int(1)]);
    }
    for hostile in [
        "return cjson.decode(('['):rep(1e6))",
        "return cjson.decode('[' .. ('[],'):rep(3e5) .. '[]]')",
        "return cmsgpack.unpack(('\\145'):rep(1e6))",
        "return cmsgpack.unpack('\\221\\255\\255\\255\\255' .. ('\\144'):rep(1e6))",
        "local s, t = ('x'):rep(1e6), {} for i = 1, 1000 do t[i] = s end return cjson.encode(t)",
        "local s, t = ('x'):rep(1e6), {} for i = 1, 1000 do t[i] = s end return cmsgpack.pack(t)",
        "local c = cjson.new() c.encode_sparse_array(false, 0) return c.encode({[2^31 - 1] = 1})",
        "local c = cjson.new() c.encode_max_depth(1e9) local t = {} t[1] = t return c.encode(t)",
        "return struct.pack(('I32'):rep(3e5), unpack({}, 1, 7000))",
    ] {
        error(eval(&mut vm, &mut Stub::default(), hostile));
        assert_eq!(eval(&mut vm, &mut Stub::default(), "return 7"), Reply::Int(7));
    }
}

#[test]
fn error_does_not_change_a_protected_table() {
    let (mut vm, host) = (Vm::new(Limits::default()), &mut Stub::default());
    for table in ["redis", "string", "_G"] {
        error(eval(&mut vm, host, &format!("error({table})")));
        let source = format!("return pcall(function() return {table}.line + 1 end)");
        assert_eq!(eval(&mut vm, host, &source), Reply::Nil, "{table}");
    }
}

#[test]
fn memory_limit_can_be_lowered_below_the_used_memory() {
    let (mut vm, host) = (Vm::new(Limits::default()), &mut Stub::default());
    eval(&mut vm, host, "local t = {} for i = 1, 1e5 do t[i] = 'x' .. i end");
    vm.set_memory_limit(100_000);
    eval(&mut vm, host, "return 1");
    vm.set_memory_limit(10_000_000);
    assert_eq!(eval(&mut vm, host, "return 1"), Reply::Int(1));
}

#[test]
fn arguments_of_cached_scripts_do_not_fill_the_memory() {
    const LIMIT: usize = 2 << 20;
    let mut vm = Vm::new(Limits { memory_bytes: LIMIT, ..Limits::default() });
    let load = |n| vm.load(format!("return {n}").as_bytes(), true).expect("a script").sha;
    let loaded: Vec<_> = (0..500).map(load).collect();
    let cached: Vec<_> = loaded.iter().filter_map(|sha| vm.find(sha)).collect();
    // A word needs 32 bytes, 24 for the head of its string, and 16 in its table.
    let argument_bytes = cached.len() * 64 * (32 + 24 + 16);
    let used_bytes = vm.memory().vm_bytes;
    assert!(used_bytes + argument_bytes > LIMIT, "{argument_bytes} bytes would fit beside {used_bytes}");

    for (n, script) in cached.iter().enumerate() {
        let words: Vec<_> = (0..64).map(|nth| format!("{:032}", n * 64 + nth)).collect();
        let words: Vec<_> = words.iter().map(String::as_bytes).collect();
        vm.run(script, &words[..32], &words[32..], &mut Stub::default(), &mut Tree::new(false));
        assert!(vm.memory().vm_bytes < LIMIT, "after {n} scripts");
    }
}

#[test]
fn long_bytecode_is_not_copied() {
    for (name_bytes, is_inspected) in [(10, true), (100_000, false)] {
        let name = "x".repeat(name_bytes);
        let source = format!("local {name} return {}{name}{}", "function() return ".repeat(50), " end".repeat(50));
        let mut vm = Vm::new(Limits::default());
        let script = vm.load(source.as_bytes(), false).expect("it compiles");
        assert_eq!(vm.has_environment(&script), is_inspected);
    }
}
