//! Compares rules and categories with recordings from redis-server 7.0.15, and tests ACL files.

use super::{User, Users};
use crate::database::command::Categories;
use crate::testing::transcript::Stage;

fn words(text: &str) -> Vec<&str> {
    let mut words: Vec<&str> = text.split(' ').collect();
    words.sort_unstable();
    words
}

/// Sends a request and returns the reply as text.
fn ask(stage: &mut Stage, argv: &[&str]) -> String {
    stage.send("A", argv.iter().map(|arg| arg.as_bytes().to_vec()).collect());
    stage.next_reply("A").expect("a reply")
}

/// The users of another node that adopts these.
fn copy(users: &Users) -> (Users, Vec<String>) {
    let changes = users.changes_since(None);
    let mut copy = users.initial();
    let errors = copy.adopt(changes.iter().map(|(name, rules)| (&**name, rules.as_deref())));
    (copy, errors)
}

#[test]
fn user_with_unknown_rules_has_no_permissions() {
    let mut stage = Stage::new();
    assert_eq!(ask(&mut stage, &["ACL", "SETUSER", "a", "on", "nopass", "+@all"]), "+OK");
    let mut copy = Users::clone(stage.engine.users());
    let errors = copy.adopt([(&b"a"[..], Some(&b"on nopass +@all +command-of-tomorrow"[..]))].into_iter());
    assert!(!copy.authenticate(b"a", b"") && copy.authenticate(b"default", b""));
    assert!(errors.len() == 1 && errors[0].starts_with("user a: ERR Error in ACL SETUSER modifier"), "{errors:?}");
}

/// Each line with rules is followed by the expected result: an error, or the line of ACL LIST. Redis lists single
/// commands in the order of a hash table, so the test compares sorted words.
#[test]
fn rules_create_the_same_users_as_redis() {
    let mut stage = Stage::new();
    let record = include_str!("rules_redis_7_0_15.txt");
    let mut lines = record.lines();
    let mut count = 0;
    while let (Some(rules), Some(expected)) = (lines.next(), lines.next()) {
        ask(&mut stage, &["ACL", "DELUSER", "t"]);
        let argv: Vec<&str> = ["ACL", "SETUSER", "t"].into_iter().chain(rules.split(' ')).collect();
        let answer = ask(&mut stage, &argv);
        let expected = expected.trim_start();
        if expected.starts_with("-ERR") {
            assert_eq!(answer, expected, "{rules}");
        } else {
            let list = ask(&mut stage, &["ACL", "LIST"]);
            let (_, line) = list.split_once("\"user t ").unwrap_or_else(|| panic!("{rules}: {answer}"));
            assert_eq!(words(line.trim_end_matches("\"]")), words(expected), "{rules}");
            let users = stage.engine.users();
            let (copy, errors) = copy(users);
            assert_eq!(errors, [""; 0], "{rules}");
            assert_eq!(copy.changes_since(None), users.changes_since(None), "{rules}");
        }
        count += 1;
    }
    assert!(count > 60, "the record was read");
}

#[test]
fn categories_match_redis() {
    let commands = crate::execution::server_commands::catalog_of_commands();
    let mut compared = 0;
    for line in include_str!("categories_redis_7_0_15.txt").lines() {
        let mut words = line.split(' ');
        let name = words.next().expect("a name");
        let expected =
            words.filter_map(|word| Categories::parse_name(word.as_bytes())).fold(Categories::empty(), |a, b| a | b);
        let number = commands.find(name.as_bytes()).unwrap_or_else(|| panic!("{name} is known"));
        assert_eq!(commands.entry(number).categories, expected, "{name}");
        compared += 1;
    }
    assert!(compared > 300, "the record was read");
}

fn fresh() -> Users {
    Users::new(crate::execution::server_commands::catalog_of_commands())
}

fn text(users: &Users) -> String {
    users.lines().iter().map(|line| String::from_utf8_lossy(line).into_owned() + "\n").collect()
}

#[test]
fn listed_users_can_be_parsed_again() {
    let mut users = fresh();
    let rules: Vec<&[u8]> =
        b"on >p ~k* %R~r &c +@read +config|get (+set %W~w) (+@all -config)".split(|b| *b == b' ').collect();
    users.change(b"u", &rules, false).expect("rules");
    users.change(b"default", &[b"-set", b"skip-sanitize-payload"], false).expect("rules");
    let reloaded = fresh().loaded("f", text(&users).as_bytes(), false).expect("a file");
    assert_eq!(text(&reloaded), text(&users));
    for name in users.names() {
        assert_eq!(reloaded.find(name), users.find(name));
    }
    assert!(users.find(b"default").is_some_and(|user| !User::allows_all(user)) && !users.default_is_unrestricted());
}

#[test]
fn wrong_file_gets_a_short_error() {
    for file in ["no user\n".repeat(100_000), format!("user a +{}", "x".repeat(1_000_000))] {
        let error = String::from_utf8(fresh().loaded("f", file.as_bytes(), false).err().unwrap_or_default());
        let error = error.expect("text");
        assert!(error.starts_with("f:1") && error.contains("More errors follow") && error.len() < 17_000, "{error}");
    }
}

/// The text of redis-server 7.0.15.
#[test]
fn invalid_file_changes_nothing_and_reports_all_errors() {
    let file = "user a on nopass ~* +@all\nuser b foo\n\n# comment\nusr x\nuser\nuser c d\nuser c +nosuch\n\
                user d (+get\nuser d (+get ~a b)\nuser f +get|a|b >pass !x\n";
    let error = fresh().loaded("u.acl", file.as_bytes(), false).err();
    let expected = "u.acl:2: Syntax error. u.acl:5 should start with user keyword followed by the username. u.acl:6 \
                    should start with user keyword followed by the username. u.acl:7: Syntax error. WARNING: Duplicate \
                    user 'c' found on line 8. u.acl:9: Unmatched parenthesis in selector definition.WARNING: Duplicate \
                    user 'd' found on line 10. u.acl:11: Error in applying operation '+get|a|b': Unknown command or \
                    category name in ACL. u.acl:11: The password hash must be exactly 64 characters and contain only \
                    lowercase hexadecimal characters. WARNING: ACL errors detected, no change to the previously active \
                    ACL rules was performed";
    let error = String::from_utf8(error.expect("an error")).expect("text");
    let of_redis: String = error.split_inclusive(". ").filter(|sentence| !sentence.contains(": check word")).collect();
    assert_eq!(of_redis, expected.replace("definition.", "definition. "));
    let error = fresh().loaded("f", b"user \xff +\xfe\n", false).err().unwrap_or_default();
    assert!(error.starts_with(b"f:1: Error in applying operation '+\xfe': Unknown command"), "byte for byte");
    assert!(fresh().loaded("u.acl", b"  user a  on \r\n#x\n", false).is_ok(), "spaces are forgiven");
    let error = fresh().loaded("f", "user a on\u{a0}>p".as_bytes(), false).err().unwrap_or_default();
    assert!(error.starts_with(b"f:1: Syntax error. f:1 contains the invisible character U+00A0. "));
}

#[test]
fn duplicate_declaration_is_refused() {
    let mut users = fresh();
    assert_eq!(users.declare(b"a", &[b"on"], &[].into(), false), Ok(()));
    let error = |result: Result<(), String>| result.expect_err("a refusal");
    assert_eq!(
        error(users.declare(b"a", &[], &[&b"a"[..]].into(), false)),
        "Error in user declaration 'a': Duplicate user found. A user can only be defined once in config files"
    );
    assert_eq!(
        error(users.declare(b"b", &[b"onn"], &[].into(), false)),
        "Error in user declaration 'onn': Syntax error"
    );
    assert!(users.declare(b"default", &[b"on", b"+@all"], &[].into(), false).is_ok());
    assert!(users.asks_for_password() && !users.default_is_unrestricted());
}

fn error_of_file(file: &str) -> String {
    String::from_utf8(fresh().loaded("f", file.as_bytes(), false).err().expect(file)).expect("text")
}

#[test]
fn an_error_in_a_file_quotes_the_wrong_word() {
    for (line, word) in [
        ("usr a on", "1, 'usr'"),
        ("user a onn >p", "3, 'onn'"),
        ("user a on, >p", "3, 'on,'"),
        ("user a on >p allkey +@all", "5, 'allkey'"),
        ("user a on >p @all", "5, '@all'"),
        ("user a on >p ~* get", "6, 'get'"),
        ("user a ~* ~jobs:*", "4, '~jobs:*'"),
        ("user a on jobs:*", "4, 'jobs:*'"),
        ("user a (+get ~a) ( +set %X~b )", "7, '%X~b'"),
        ("user a (+get ~a) (+get ~b", "5, '(+get'"),
        ("user a db=1", "3, 'db=1'"),
    ] {
        let error = error_of_file(line);
        assert!(error.contains(&format!(". f:1: check word {word}. WARNING")), "{line}: {error}");
    }
}

#[test]
fn an_error_in_a_file_quotes_no_password_and_no_hash() {
    let mistakes = "X;> X;> -X;>my X;~* >my ~X;<X;#X0;!X;# X;\">X\";on>X;password=X;+@all,>X;+@all\u{a0}>X;\
        ~* ~a,#X;(>X);(>X;(+get X);(+nosuch >X);\nX;\n>X;\nuser b,>X\nuser b,>X";
    for secret in ["hunter2", "swordfish", "nopass1", &"5e".repeat(32)] {
        for mistake in mistakes.split(';') {
            let error = error_of_file(&format!("user a on {}", mistake.replace('X', secret)));
            assert!(!error.contains(secret), "{mistake}: {error}");
        }
    }
    for line in ["user a >the one", "user a >tea time", "user a on hunter2"] {
        assert!(error_of_file(line).contains("f:1: check word 4, which is not shown"), "{line}");
    }
}

#[test]
fn rules_of_other_versions_load_unless_they_restrict_databases() {
    let load = |rules: &str| fresh().loaded("f", format!("user a on {rules}").as_bytes(), false);
    let plain = text(&load("+@all (+get)").expect("valid"));
    let later = "alldbs +@all -@array -COMMANDLOG -script|show (ALLDBS +get +client|import-source +@json)";
    assert_eq!(text(&load(later).expect("valid")), plain);
    for rules in ["db=0,1", "DB=1", "resetdbs", "alldbs (+get db=2)"] {
        let error = String::from_utf8(load(rules).err().expect(rules)).expect("text");
        assert!(error.starts_with("f:1: holdfast cannot restrict a user to some databases"), "{error}");
    }
    assert!(load("-commandlog|nosuch").is_err() && load("-@arrays").is_err());
}

mod properties {
    use super::*;
    use proptest::prelude::*;

    const WORDS: &[&str] = &[
        "on",
        "off",
        "nopass",
        ">p",
        "<p",
        "#",
        "~k*",
        "%R~r",
        "&c",
        "+@read",
        "-get",
        "+config|get",
        "(+set",
        "~w)",
        "alldbs",
        "db=1",
        "-hotkeys",
        "reset",
        "user",
        "\"",
        "\n",
        "\nuser b",
    ];

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn any_bytes_give_users_or_an_error(start in "(user a )?", bytes: Vec<u8>) {
            let loaded = fresh().loaded("f", &[start.as_bytes(), &bytes].concat(), false);
            prop_assert!(loaded.err().is_none_or(|error| error.ends_with(b"was performed")));
        }

        #[test]
        fn spaces_and_tabs_make_no_difference(
            keyword in "(?i-u)user",
            rules in prop::collection::vec((prop::sample::select(WORDS), "[ \t]{1,3}"), 0..5),
        ) {
            let clean: String = rules.iter().map(|(word, _)| format!(" {word}")).collect();
            let typed: String = rules.iter().map(|(word, space)| format!("{space}{word}")).collect();
            let users = fresh();
            let load = |file: String| users.loaded("f", file.as_bytes(), false).map(|users| text(&users));
            prop_assert_eq!(load(format!("\t{keyword} \ta{typed}")), load(format!("user a{clean}")));
        }
    }
}
