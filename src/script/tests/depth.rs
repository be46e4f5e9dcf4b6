//! Deep nesting must not overflow the thread's stack, whether in source code, calls, values or replies.

use super::bounds::{error, eval};
use super::stub::Stub;
use crate::protocol::reply::{Reply, Sink};
use crate::script::{Host, Interrupt, Limits, LogLevel, Vm};

/// With 80 bytes for each level, unlimited recursion would overflow the stack.
const DEPTH: usize = 100_000;

/// Runs `test` on a thread with half the stack of the threads that run scripts in the server.
pub(super) fn run_on_server_stack(test: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().stack_size(8 << 20).spawn(test).expect("a thread").join().expect("no panic");
}

#[test]
fn unlimited_recursion_raises_an_error() {
    let deep = [
        ("local f f = function() return 1 + f() end f()", "stack overflow"),
        (
            "local t = setmetatable({}, {}) getmetatable(t).__index = function(t, k) return t[k] end return t.x",
            "C stack overflow",
        ),
        ("local function g(n) return ('x'):gsub('x', function() return g(n + 1) end) end g(1)", "C stack overflow"),
        ("return {unpack({}, 1, 8000)}", "too many results to unpack"),
        ("return string.find(('a'):rep(30), ('a?'):rep(200000) .. 'b')", "pattern too complex"),
        ("return loadstring('return ' .. ('('):rep(1000) .. '1' .. (')'):rep(1000))()", "attempt to call a nil value"),
    ];
    run_on_server_stack(move || {
        let mut vm = Vm::new(Limits::default());
        for (source, expected) in deep {
            let text = error(eval(&mut vm, &mut Stub::default(), source));
            assert!(text.contains(expected), "{source}: {text}");
        }
    });
}

/// A request limits the depth of source code only by its length.
#[test]
fn deeply_nested_source_runs_or_fails_to_compile() {
    let sum = "local a = 1 return a".to_owned() + &"+a".repeat(DEPTH);
    let methods = "return ('X')".to_owned() + &":lower()".repeat(DEPTH);
    let fields = "local a = {} a[1] = a return a".to_owned() + &"[1]".repeat(DEPTH) + " == a";
    let too_deep = [
        "return ".to_owned() + &"(".repeat(DEPTH),
        "return ".to_owned() + &"{".repeat(DEPTH),
        "return ".to_owned() + &"not ".repeat(DEPTH) + "1",
        "return 1".to_owned() + &" .. 1".repeat(DEPTH),
        "return 1".to_owned() + &" ^ 1".repeat(DEPTH),
        "return ".to_owned() + &"redis.call(".repeat(DEPTH),
        "return ".to_owned() + &"function() return ".repeat(DEPTH),
        "do ".repeat(DEPTH),
        "if x then ".repeat(DEPTH),
    ];
    run_on_server_stack(move || {
        let mut vm = Vm::new(Limits::default());
        let mut stub = Stub::default();
        assert_eq!(eval(&mut vm, &mut stub, &sum), Reply::Int(DEPTH as i64 + 1));
        assert_eq!(eval(&mut vm, &mut stub, &methods), Reply::Bulk(b"x".to_vec()));
        assert_eq!(eval(&mut vm, &mut stub, &fields), Reply::Int(1));
        for source in &too_deep {
            let text = error(eval(&mut vm, &mut stub, source));
            assert!(text.starts_with("ERR Error compiling script"), "{}: {text}", &source[..20]);
        }
    });
}

#[test]
fn deeply_nested_values_are_refused() {
    let nest = |table: &str| format!("local t = {{}} for i = 1, {DEPTH} do t = {table} end ");
    let allocation_failed = [
        ("", "cjson.decode(('['):rep(1e6))", "Found too many nested data structures (1001)"),
        ("", "cjson.decode(('{\"a\":'):rep(1e6))", "Found too many nested data structures (1001)"),
        // A script may raise the limit of 1000 levels, but not beyond the stack size.
        ("", "cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e6))", "nested data structures (2001)"),
        ("", "cjson.decode_max_depth(1e9) cjson.decode(('{\"a\":'):rep(1e6))", "nested data structures (2001)"),
        ("{t}", "cjson.encode_max_depth(1e9) cjson.encode(t)", "excessive nesting (2001)"),
        ("{a = t}", "cjson.encode_max_depth(1e9) cjson.encode(t)", "excessive nesting (2001)"),
        // Redis packs tables deeper than 16 levels as nil.
        ("{t}", "error(#cmsgpack.pack(t))", ": 17 script"),
        ("", "cmsgpack.unpack(('\\145'):rep(1e6))", "stack overflow (in function mp_decode_to_lua_type)"),
        ("", "cmsgpack.unpack(('\\129\\1'):rep(1e6))", "stack overflow (in function mp_decode_to_lua_type)"),
        ("", "redis.call('array')", "reached lua stack limit"),
        ("", "redis.setresp(3) redis.call('map')", "reached lua stack limit"),
        ("", "redis.setresp(3) redis.call('set')", "reached lua stack limit"),
    ];
    run_on_server_stack(move || {
        for (table, code, expected) in allocation_failed {
            let source = if table.is_empty() { code.to_owned() } else { nest(table) + code };
            let text = error(eval(&mut Vm::new(Limits::default()), &mut NestedReplies, &source));
            assert!(text.contains(expected), "{source}: {text}");
        }
    });
}

/// A host whose replies are nested [`DEPTH`] levels deep.
struct NestedReplies;

impl Host for NestedReplies {
    fn call(&mut self, argv: &[&[u8]], sink: &mut dyn Sink) {
        for _ in 0..DEPTH {
            match argv[0] {
                b"map" => {
                    sink.map(1);
                    sink.int(1);
                }
                b"set" => sink.set(1),
                _ => sink.array(1),
            }
        }
        sink.int(1);
    }
    fn set_resp(&mut self, _: u8) {}
    fn log(&mut self, _: LogLevel, _: &[u8]) {}
    fn acl_check(&mut self, _: &[&[u8]]) -> Option<bool> {
        None
    }
    fn set_repl(&mut self, _: u8) {}
    fn interrupt(&mut self) -> Interrupt {
        Interrupt::Continue
    }
}

/// Counts the aggregates of a reply. A `Tree` of that depth would itself recurse.
#[derive(Default)]
struct AggregateCounter {
    aggregates: usize,
    last_error: Vec<u8>,
}

impl Sink for AggregateCounter {
    fn nil(&mut self) {}
    fn nil_array(&mut self) {}
    fn int(&mut self, _: i64) {}
    fn bulk(&mut self, _: &[u8]) {}
    fn status_bytes(&mut self, _: &[u8]) {}
    fn error(&mut self, text: &[u8]) {
        self.last_error = text.to_vec();
    }
    fn double(&mut self, _: f64) {}
    fn boolean(&mut self, _: bool) {}
    fn big_number(&mut self, _: &[u8]) {}
    fn verbatim(&mut self, _: &[u8], _: &[u8]) {}
    fn array(&mut self, _: usize) {
        self.aggregates += 1;
    }
    fn map(&mut self, _: usize) {
        self.aggregates += 1;
    }
    fn set(&mut self, _: usize) {
        self.aggregates += 1;
    }
    fn push(&mut self, _: usize) {}
    fn resp3(&self) -> bool {
        false
    }
}

#[test]
fn deeply_nested_reply_ends_at_the_stack_limit() {
    let tables = ["{t}", "{map = {a = t}}", "{map = {[t] = 1}}", "{set = {[t] = 1}}"];
    run_on_server_stack(move || {
        for table in tables {
            let mut vm = Vm::new(Limits::default());
            let source = format!("local t = {{}} for i = 1, {DEPTH} do t = {table} end return t");
            let script = vm.load(source.as_bytes(), false).expect("compiles");
            let mut counter = AggregateCounter::default();
            vm.run(&script, &[], &[], &mut Stub::default(), &mut counter);
            assert_eq!(counter.last_error, b"ERR reached lua stack limit", "{table}");
            assert!((1900..8000).contains(&counter.aggregates), "{table}: {}", counter.aggregates);
        }
    });
}

#[test]
fn source_with_too_many_lines_fails_to_compile() {
    let source = "local lines = string.rep('\\n', 2^20) return select(2, load(function() return lines end))";
    let reply = eval(&mut Vm::new(Limits::default()), &mut Stub::default(), source);
    assert_eq!(error(reply), "ERR chunk is longer than 1 GB");
}
