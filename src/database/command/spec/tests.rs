//! Where a request has its keys, and how many arguments it needs.

use super::*;

fn keys(specs: &'static [KeySpec], argv: &[&str]) -> Option<Vec<usize>> {
    let spec = Spec { keys: specs, ..Spec::new("x", -1, Group::Generic, Flags::empty()) };
    let argv: Vec<&[u8]> = argv.iter().map(|arg| arg.as_bytes()).collect();
    let mut found = Vec::new();
    key_positions(&spec, &argv, &mut found).then_some(found)
}

#[test]
fn key_positions_follow_the_specification() {
    const ONE: &[KeySpec] = &[KeySpec::one(1, Access::RO)];
    assert_eq!(keys(ONE, &["get", "k"]), Some(vec![1]));
    const ALL: &[KeySpec] = &[KeySpec::range(1, -1, 1, Access::RM)];
    assert_eq!(keys(ALL, &["del", "a", "b"]), Some(vec![1, 2]));
    const PAIRS: &[KeySpec] = &[KeySpec::range(1, -1, 2, Access::OW)];
    assert_eq!(keys(PAIRS, &["mset", "a", "1", "b", "2"]), Some(vec![1, 3]));
    const COUNTED: &[KeySpec] = &[KeySpec::counted(2, Access::RW)];
    assert_eq!(keys(COUNTED, &["eval", "s", "2", "a", "b", "arg"]), Some(vec![3, 4]));
    assert_eq!(keys(COUNTED, &["eval", "s", "9", "a"]), None);
    assert_eq!(keys(COUNTED, &["eval", "s", "x", "a"]), None);
    const STORE: &[KeySpec] = &[KeySpec {
        access: Access::OW,
        begin: Begin::Keyword("STORE", 2),
        find: Find::Range { last: 0, step: 1, limit: 0 },
    }];
    assert_eq!(keys(STORE, &["sort", "k", "store", "d"]), Some(vec![3]));
    assert_eq!(keys(STORE, &["sort", "k"]), Some(vec![]));
    const LAST_STORE: &[KeySpec] = &[KeySpec { access: Access::OW, begin: Begin::Unknown, find: Find::Unknown }];
    assert_eq!(keys(LAST_STORE, &["sort", "store", "get", "store", "x", "STORE", "d", "store"]), Some(vec![6]));
    assert_eq!(keys(LAST_STORE, &["sort", "store", "x"]), Some(vec![]));
    let odd = ["sort", "k", "STORE", "limit", "STORE", "d", "BY", "STORE", "GET", "x", "LIMIT", "STORE", "y"];
    assert_eq!(keys(LAST_STORE, &odd), Some(vec![5]));
}

#[test]
fn arity_counts_the_name() {
    let spec = Spec::new("get", 2, Group::String, Flags::READONLY);
    assert!(spec.accepts(2) && !spec.accepts(1) && !spec.accepts(3));
    let spec = Spec::new("del", -2, Group::Generic, Flags::WRITE);
    assert!(spec.accepts(2) && spec.accepts(9) && !spec.accepts(1));
}
