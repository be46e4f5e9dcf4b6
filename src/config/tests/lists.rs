//! The ways in which people write a list.

use super::*;

#[test]
fn patterns_are_separated_by_spaces_commas_or_lines() {
    for name in ["lock-names", "lock-names-exclude", "cache-names"] {
        for text in ["\"a* b:*\"", "a* b:*", "a*,b:*", "\"a*, b:*\"", "a*, b:*,", "a*\nNAME b:*", "a*\nNAME b:* a*"] {
            let config = from_text(&format!("{name} {}", text.replace("NAME", name))).expect(text);
            assert_eq!(value_of(&config, name), "a* b:*", "{name} {text}");
            assert_eq!(config.list_warnings().count(), 0);
        }
        let mut config = serve(&[&format!("--{name}"), "a*", "b:*"]);
        assert_eq!(value_of(&config, name), "a* b:*");
        set(&mut config, &[(name, "c,d")]).expect("two patterns");
        assert_eq!(value_of(&config, name), "c d");
    }
}

#[test]
fn comma_can_be_part_of_a_pattern() {
    let patterns = r"a\,b a[,;]b {a,b}:*";
    assert_eq!(value_of(&serve(&["--cache-names", patterns]), "cache-names"), patterns);
}

#[test]
fn empty_line_clears_a_list() {
    let config = from_text("lock-names a\nlock-names \"\"\nlock-names b").expect("it is valid");
    assert_eq!(value_of(&config, "lock-names"), "b");
}

#[test]
fn other_lists_take_spaces_and_commas_too() {
    for (line, value) in [
        ("bind 127.0.0.1,::1", "127.0.0.1 ::1"),
        ("http-bind \"127.0.0.1, ::1\"", "127.0.0.1 ::1"),
        ("tls-protocols TLSv1.2 TLSv1.3", "TLSv1.2 TLSv1.3"),
        ("tls-protocols TLSv1.2,TLSv1.3", "TLSv1.2 TLSv1.3"),
        ("lock-watchdog a:*,b:* 1s connection, c 2s", "a:* 1s connection b:* 1s connection c 2s"),
        ("lock-watchdog a 1s b 1s\nlock-watchdog c 3s a 2s", "a 2s b 1s c 3s"),
    ] {
        let name = line.split(' ').next().expect("a name");
        assert_eq!(value_of(&from_text(line).expect(line), name), value);
    }
}

#[test]
fn line_that_is_no_list_is_refused_with_the_remedy() {
    for (line, remedy) in [
        ("cache-names page:* # evict *", "A comment needs a line of its own"),
        ("lock-names a #b", "A comment needs a line of its own"),
        ("lock-watchdog a 5m # 10m", "A comment needs a line of its own"),
        ("lock-names = a", "Only a space separates"),
        ("save 900 1, 60 100", "Separate values with spaces, not with commas"),
        ("latency-tracking-info-percentiles 50,99", "Separate values with spaces, not with commas"),
        ("shutdown-on-sigterm save,now", "Separate values with spaces, not with commas"),
    ] {
        let error = from_text(line).expect_err(line).to_string();
        assert!(error.contains(remedy), "{error}");
    }
}

#[test]
fn list_in_another_syntax_is_refused_from_each_source() {
    for (name, value, why) in [
        ("lock-names", r#""a*" "b*""#, "a quote"),
        ("lock-names", "'a* b*", "a quote"),
        ("lock-names", r#"["a[0-9]","b*"]"#, "no brackets"),
        ("lock-names-exclude", "[a* b*]", "no brackets"),
        ("cache-names", "[a*,b*]", "no brackets"),
        ("cache-names", "a*;b*", "a semicolon"),
        ("cache-names", "a*，b*", "a wide comma"),
        ("cache-names", "page:* # evict *", "A comment needs a line of its own"),
        ("lock-watchdog", "“a:*” 1s", "a quote"),
        ("lock-watchdog", "a:* 5m # 10m", "A comment needs a line of its own"),
        ("cluster-nodes", "a:1;b:1;c:1", "a semicolon"),
        ("cluster-nodes", "[a,b,c]", "no brackets"),
        ("bind", "10.0.0.1;::1", "a semicolon"),
        ("lock-names", "a:*\u{a0}b:*", "U+00A0"),
        ("cache-names", "a:*,\u{200b}b:*", "U+200B"),
        ("lock-watchdog", "a:*\u{3000}b:* 5m", "U+3000"),
        ("lock-names", "=a*", "begins with `=`"),
        ("cluster-nodes", "= a,b,c", "begins with `=`"),
        ("cluster-nodes", "- a - b - c", "no address of a node"),
        ("cluster-nodes", "a=10.0.0.1,b=10.0.0.2", "no address of a node"),
        ("cluster-nodes", "${FIRST},b,c", "no address of a node"),
    ] {
        let variable = (format!("HOLDFAST_{}", name.to_uppercase().replace('-', "_")).into(), value.into());
        let from_variable = Config::read(&[], &mut &b""[..], &[variable], |_| Vec::new()).expect_err(value);
        let mut errors = vec![from_variable.to_string(), invalid_line(&[&format!("--{name}"), value]).1];
        errors.extend((name != "cluster-nodes").then(|| set_error(name, value)));
        assert!(errors.iter().all(|error| error.contains(why)), "{value}: {errors:?}");
    }

    let meant = r#"\"a* a\;b \#tag:* [ab]* it's:* a#b"#;
    assert_eq!(value_of(&serve(&["--lock-names", meant]), "lock-names"), meant);
    assert_eq!(serve(&["--cluster-nodes", "[::1],[::2]:7"]).cluster_nodes().len(), 2);
}

#[test]
fn lock_names_without_the_default_have_a_warning() {
    assert_eq!(serve(&[]).lock_names_warning(), None);
    for (patterns, warns) in [("orders:*", true), ("", true), ("lock:*", true), ("a *LOCK*", false), ("*", false)] {
        assert_eq!(serve(&["--lock-names", patterns]).lock_names_warning().is_some(), warns, "{patterns}");
    }
}

#[test]
fn line_that_drops_items_has_a_warning() {
    for (args, file, expected) in [
        (&["-"][..], "bind 10.0.0.1\nbind ::1", Some("line 2: `bind` replaces its earlier value")),
        (&["-", "--lock-names", "b"], "lock-names a b", Some("(Standard input, line 1), so `a` no longer applies")),
        (&["-", "--lock-watchdog", "b 1s"], "lock-watchdog a 1s", Some("so `a` no longer applies")),
        (&["-", "--lock-names", "a b"], "lock-names a", None),
        (&["-", "--bind", "::1"], "bind 127.0.0.1", None),
    ] {
        let Ok(Invocation::Serve(config)) = invoke(args, file) else { panic!("{file}") };
        let warnings: Vec<_> = config.list_warnings().collect();
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{warnings:?}");
        assert!(warnings.concat().contains(expected.unwrap_or_default()), "{warnings:?}");
    }
}

/// The previous release must be able to read the file.
#[test]
fn rewrite_puts_all_patterns_into_one_quoted_word() {
    let file = "lock-names a\nlock-names b\n";
    let rewritten = from_text(file).expect("it is valid").rewritten(file.as_bytes(), false, &[]);
    assert!(rewritten.starts_with(b"lock-names \"a b\"\n# Generated"), "{}", rewritten.escape_ascii());
}
