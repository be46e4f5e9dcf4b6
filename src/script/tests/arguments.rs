//! Scripts that cannot change a table. They keep `KEYS` and `ARGV`, and get shared tables.

use proptest::prelude::*;

use super::stub::Stub;
use crate::protocol::reply::{Reply, Tree};
use crate::script::{Limits, Sha, Vm};

/// Scripts that cannot change a table.
const READING: [&str; 10] = [
    "return redis",
    "local ok = redis.call('echo', 'x') if ok ~= false then return tonumber('7') end",
    "return {redis.status_reply('OK'), math.floor(1.5), (string.rep('x', 2))}",
    "return {KEYS[1] or 'none', ARGV[1] or 'none', ARGV[3] or 'none'}",
    "local late = function() return ARGV[2] or 'none' end return late() .. tostring(KEYS[2])",
    "if ARGV[4] then return ARGV[4] else return type(KEYS[3]) end",
    "return redis.call('echo', ARGV[1] or 'none')",
    include_str!("../../../lua/compare_and_delete.lua"),
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) else return 0 end",
    "return redis.call('set', 'k', 'v') == redis.call('set', 'k', 'v') and 1 or 0",
];

/// Scripts that can change a table, or do more with `KEYS` and `ARGV` than read single items.
const CHANGING: [&str; 14] = [
    "local reply = redis.call('set', 'k', 'v') reply.ok = 'changed' return reply",
    "return redis == _G.redis",
    "error(redis.call('set', 'k', 'v'))",
    "redis.call = nil return 1",
    "return #ARGV",
    "return KEYS",
    "local keys = KEYS return keys[1] or 'none'",
    "ARGV[1] = 'changed' return ARGV[1]",
    "return (KEYS[1] and KEYS or ARGV)[1] or 'none'",
    "return {unpack(ARGV)}",
    "return _G['KEYS'][1] or 'none'",
    "return loadstring('return #KEYS')()",
    "return #(function() return ARGV end)()",
    "return table.concat(ARGV, ' ')",
];

/// The script as written for Redis and for Valkey.
fn with_both_names(source: &str) -> [String; 2] {
    [source.to_owned(), source.replace("redis", "server")]
}

#[test]
fn only_scripts_that_cannot_change_a_table_have_an_environment() {
    let mut vm = Vm::new(Limits::default());
    for (sources, expected) in [(&READING[..], true), (&CHANGING[..], false)] {
        for source in sources.iter().copied().flat_map(with_both_names) {
            let script = vm.load(source.as_bytes(), false).expect("it compiles");
            assert_eq!(vm.has_environment(&script), expected, "{source}");
        }
    }
}

fn run(vm: &mut Vm, source: &str, keys: &[&[u8]], argv: &[&[u8]]) -> Reply {
    let mut tree = Tree::new(false);
    let script = vm.load(source.as_bytes(), false).expect("it compiles");
    vm.run(&script, keys, argv, &mut Stub::default(), &mut tree);
    tree.take().pop().expect("one reply")
}

#[test]
fn each_status_reply_is_a_table_of_its_own() {
    let mut vm = Vm::new(Limits::default());
    for comparison in ["a ~= b", "not (a == b)", "(function() return a ~= b end)()", "a == a", "a.ok == b.ok"] {
        // This script gets the shared table.
        run(&mut vm, "return redis.call('set', 'k', 'v')", &[], &[]);
        let source =
            format!("local a, b = redis.call('set', 'k', 'v'), redis.call('set', 'k', 'v') return {comparison}");
        assert_eq!(run(&mut vm, &source, &[], &[]), Reply::Int(1), "{comparison}");
    }
}

proptest! {
    #[test]
    fn a_script_gets_its_arguments_when_only_some_have_changed(
        runs in prop::collection::vec(prop::collection::vec(0..3_usize, 0..5), 1..30),
    ) {
        let mut vm = Vm::new(Limits::default());
        for picks in runs {
            let argv: Vec<_> = picks.iter().map(|&pick| ["", "owner:1", "owner:2"][pick].as_bytes()).collect();
            let expected = Reply::Array(argv.iter().map(|item| Reply::Bulk(item.to_vec())).collect());
            prop_assert_eq!(run(&mut vm, "return {ARGV[1], ARGV[2], ARGV[3], ARGV[4]}", &[], &argv), expected);
            vm.collect();
        }
    }

    #[test]
    fn a_script_sees_no_arguments_of_earlier_ones(
        runs in prop::collection::vec((0..READING.len() + CHANGING.len(), 0..5_usize, 0..40_usize), 1..30),
    ) {
        let mut vm = Vm::new(Limits::default());
        for (nth, (script, keys, argv)) in runs.into_iter().enumerate() {
            let source = READING.iter().chain(&CHANGING).nth(script).expect("a script");
            let texts: Vec<_> = (0..keys + argv).map(|item| format!("{nth}:{item}").into_bytes()).collect();
            let all: Vec<&[u8]> = texts.iter().map(Vec::as_slice).collect();
            let (keys, argv) = all.split_at(keys);
            let expected = run(&mut Vm::new(Limits::default()), source, keys, argv);
            prop_assert_eq!(run(&mut vm, source, keys, argv), expected, "{}", source);
        }
    }
}

#[test]
fn large_arguments_do_not_stay_in_memory() {
    let mut vm = Vm::new(Limits::default());
    run(&mut vm, READING[3], &[], &[]);
    let used = |vm: &Vm| {
        vm.collect();
        vm.memory().vm_bytes
    };
    let before = used(&vm);
    let (text, many) = (vec![b'x'; 1 << 20], vec![&b"y"[..]; 100_000]);
    for argv in [&[&text[..]][..], &many] {
        run(&mut vm, READING[3], argv, argv);
        assert!(used(&vm) < before + 10_000);
        assert_eq!(run(&mut vm, READING[3], &[], &[]), run(&mut Vm::new(Limits::default()), READING[3], &[], &[]));
    }
}

#[test]
fn locals_for_redis_and_the_arguments_change_no_reply() {
    let all_locals = format!("local {}last = KEYS[1] return a", "a, ".repeat(199));
    let special = [
        &all_locals,
        "",
        "(redis.call)('echo', KEYS[1])",
        "return redis()",
        "return redis .. KEYS[1]",
        "return redis.missing()",
        "\n\nreturn KEYS[1] .. ARGV[9]",
        "return (function() return ARGV[9].field end)()",
        "local KEYS = KEYS[1] return {KEYS, ...}",
    ];
    for source in READING.into_iter().chain(special).flat_map(with_both_names) {
        // A long script gets no locals.
        let [short, long] = [source.clone(), source.clone() + &" ".repeat(5000)].map(|source| {
            let reply = run(&mut Vm::new(Limits::default()), &source, &[b"key"], &[b"argument"]);
            format!("{reply:?}").replace(&Sha::of(source.as_bytes()).to_string(), "")
        });
        assert_eq!(short, long, "{source}");
    }
}
