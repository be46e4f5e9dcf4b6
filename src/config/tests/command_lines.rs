//! Command lines.

use super::*;

#[test]
fn values_reach_their_options() {
    let config = serve(&["--port", "7393", "--save", "900", "1", "--bind", "127.0.0.1", "-::1", "--TIMEOUT", "5"]);
    assert_eq!((config.port, config.timeout_s), (7393, 5));
    assert_eq!(config.bind, ["127.0.0.1", "-::1"]);
    assert_eq!(value_of(&config, "save"), "900 1");
    let config = serve(&["--client-output-buffer-limit", "pubsub", "1mb", "0", "0", "--unixsocketperm", "700"]);
    let pubsub = OutputLimit { hard_bytes: 1 << 20, soft_bytes: 0, soft_s: 0 };
    assert_eq!(config.client_output_buffer_limit.pubsub, pubsub);
    assert_eq!((config.unixsocketperm, value_of(&config, "unixsocketperm").as_str()), (0o700, "700"));
    assert_eq!(serve(&["--port 7393", "--requirepass", "a \"b\"\x01"]).requirepass, b"a \"b\"\x01");
    assert_eq!(serve(&["--requirepass", "--x", "--port", "1"]).requirepass, b"--x");
    assert_eq!(serve(&[]).port, 6379);
}

#[test]
fn value_may_follow_an_equals_sign() {
    let config = serve(&["--port=7000", "--REQUIREPASS=a=\"b c", "--bind=127.0.0.1 -::1", "--save=", "--timeout", "5"]);
    assert_eq!((config.port, config.timeout_s, &config.requirepass[..]), (7000, 5, &b"a=\"b c"[..]));
    assert_eq!((config.bind.len(), config.save.len()), (2, 0));
    assert_eq!(serve(&["--requirepass a=b"]).requirepass, b"a=b");
    assert_eq!(serve(&["--requirepass", "--a=b"]).requirepass, b"--a=b");
}

#[test]
fn save_without_value_turns_saving_off() {
    for args in [&["--save"][..], &["--save", "--port", "1"], &["--save", ""], &["--save", "--save"]] {
        assert_eq!(value_of(&serve(args), "save"), "", "{args:?}");
    }
}

#[test]
fn error_names_the_same_line_as_redis() {
    for (args, line, why) in [
        (&["--port"][..], "port", "wrong number of arguments"),
        (&["--port", "7393", "foo", "--hz", "5"], r#"port "7393" "foo""#, "wrong number of arguments"),
        (&["--port", "--timeout", "3"], r#"port "--timeout" "3""#, "wrong number of arguments"),
        (&["--port", "7393", "-", "--timeout", "3"], r#"port "7393" "-""#, "wrong number of arguments"),
        (&["--include", "a\"b\\nc", "d"], r#"include "a\"b\\nc" "d""#, "wrong number of arguments"),
        (&["--save", "900"], r#"save "900""#, "Invalid save parameters"),
    ] {
        assert_eq!(invalid_line(args), (line.to_owned(), why.to_owned()), "{args:?}");
    }
    let whole = invoke(&["--port", "1", "--timeout", "zz"], "").expect_err("no number").to_string();
    assert_eq!(whole, "Command line: 'timeout \"zz\"': argument couldn't be parsed into an integer");
}

#[test]
fn error_names_an_unknown_option() {
    for (args, option) in [
        (&["--prot", "17778"][..], "--prot"),
        (&["--port", "1", "--nosuch"], "--nosuch"),
        (&["--prot=1"], "--prot"),
        (&["--=1"], "--=1"),
        (&["-p", "1"], "-p"),
    ] {
        let error = invoke(args, "").expect_err("unknown").to_string();
        let hint = if option == "--prot" { ". Did you mean `--port`?" } else { "" };
        assert_eq!(
            error,
            format!("Unknown command-line option {option}: `holdfast --help` explains the options{hint}")
        );
    }
}

#[test]
fn help_and_version_are_recognised() {
    assert!(matches!(invoke(&["--help"], ""), Ok(Invocation::Help)));
    assert!(matches!(invoke(&["-h", "foo"], ""), Ok(Invocation::Help)));
    assert!(matches!(invoke(&["-v"], ""), Ok(Invocation::Version)));
    assert!(matches!(invoke(&["--version", "--port", "2"], ""), Ok(Invocation::Version)));
    let refused = invoke(&["--check-system"], "").expect_err("unsupported");
    assert_eq!(refused.to_string(), "--check-system is not supported by holdfast");
}

#[test]
fn export_aof_takes_a_directory_and_settings() {
    let args = |words: &[&str]| words.iter().map(Into::into).collect::<Vec<std::ffi::OsString>>();
    let parsed = Invocation::parse(&args(&["export-aof", "out", "--dbfilename", "x.rdb"]), &mut std::io::empty());
    let Ok(Invocation::ExportAof { config, dir, allows_stale: false }) = parsed else { panic!("{parsed:?}") };
    assert_eq!((value_of(&config, "dbfilename").as_str(), dir), ("x.rdb", config.dir.join("out")));
    for words in [&["export-aof"][..], &["export-aof", "--help"]] {
        let refused = Invocation::parse(&args(words), &mut std::io::empty()).expect_err("no directory");
        assert_eq!(refused.to_string(), "export-aof needs a directory to write to");
    }
}
