//! The persistence that the server chooses itself.

use super::*;

const REDIS: &str = "3600 1 300 100 60 10000";

fn persistence(config: &Config) -> [String; 2] {
    ["appendonly", "save"].map(|name| value_of(config, name))
}

#[test]
fn only_a_server_that_is_told_nothing_differs_from_redis() {
    for (options, expected) in [
        (&[][..], ["yes", ""]),
        (&["--appendonly", "yes"], ["yes", ""]),
        (&["--appendonly", "no"], ["no", REDIS]),
        (&["--save", ""], ["no", ""]),
        (&["--save", "9 1"], ["no", "9 1"]),
        (&["--save", "9 1", "--appendonly", "yes"], ["yes", "9 1"]),
        (&["--appendonly", "no", "--save", ""], ["no", ""]),
        (&["--cluster-nodes", "a,b,c", "--appendonly", "no"], ["yes", ""]),
        (&["--cluster-nodes", "a,b,c", "--save", "9 1"], ["yes", "9 1"]),
    ] {
        assert_eq!(persistence(&serve(options)), expected, "{options:?}");
    }
}

#[test]
fn config_set_changes_only_the_save_points_that_were_not_given_and_a_rewrite_keeps_the_result() {
    for (file, pairs, expected) in [
        ("", &[][..], ["yes", ""]),
        ("", &[("save", "")], ["yes", ""]),
        ("", &[("save", "9 1")], ["yes", "9 1"]),
        ("", &[("appendonly", "no")], ["no", REDIS]),
        ("", &[("appendonly", "no"), ("save", "")], ["no", ""]),
        ("appendonly no\n", &[], ["no", REDIS]),
        ("appendonly no\n", &[("appendonly", "yes")], ["yes", ""]),
        ("appendonly no\n", &[("save", "")], ["no", ""]),
        ("save 9 1\n", &[("appendonly", "yes")], ["yes", "9 1"]),
    ] {
        let mut config = from_text(file).expect(file);
        set(&mut config, pairs).expect("settable");
        assert_eq!(persistence(&config), expected, "{file} {pairs:?}");

        let new = String::from_utf8(config.rewritten(file.as_bytes(), false, &[])).expect("ascii");
        assert_eq!(persistence(&from_text(&new).expect(&new)), expected, "{new}");
    }
}

#[test]
fn rewrite_writes_maxmemory_0_only_if_it_was_given() {
    let mut config = serve(&[]);
    config.set_memory_limit(Some(1 << 30));
    let rewritten = |config: &Config| String::from_utf8(config.rewritten(b"", false, &[])).expect("ascii");
    assert!(!rewritten(&config).contains("maxmemory"));
    set(&mut config, &[("maxmemory", "0")]).expect("settable");
    assert!(rewritten(&config).contains("\nmaxmemory 0\n"));
}
