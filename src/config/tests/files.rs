//! Config files: syntax, includes, and errors that name their line.

use super::*;

/// A temporary directory. Dropping it removes the directory.
struct Scratch(PathBuf);

impl Scratch {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("holdfast-config-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&path).expect("scratch directory");
        Self(path.canonicalize().expect("scratch directory"))
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.0.join(name);
        std::fs::write(&path, text).expect("scratch file");
        path.to_str().expect("utf-8").to_owned()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).ok();
    }
}

/// Settings from the redis.conf of a distribution.
const STOCK: &str = r#"
# a comment
bind 127.0.0.1 -::1
protected-mode yes
port 6379
tcp-backlog 511
daemonize yes
pidfile /run/redis/redis-server.pid
loglevel notice
databases 16
always-show-logo no
proc-title-template "{title} {listen-addr} {server-mode}"
stop-writes-on-bgsave-error yes
rdbcompression yes
dbfilename dump.rdb
replica-serve-stale-data yes
repl-diskless-load disabled
replica-priority 100
lazyfree-lazy-eviction no
oom-score-adj no
oom-score-adj-values 0 200 800
appendonly no
appendfilename "appendonly.aof"
appenddirname "appendonlydir"
auto-aof-rewrite-min-size 64mb
 
slowlog-log-slower-than 10000
notify-keyspace-events ""
hash-max-listpack-entries 512
list-max-listpack-size -2
client-output-buffer-limit normal 0 0 0
client-output-buffer-limit replica 256mb 64mb 60
client-output-buffer-limit pubsub 32mb 8mb 60
hz 10
jemalloc-bg-thread yes
"#;

#[test]
fn redis_conf_of_a_distribution_loads_without_warning() {
    let scratch = Scratch::new("stock");
    let file = scratch.write("redis.conf", &format!("{STOCK}dir {}\nlogfile log\n", scratch.0.display()));
    let config = serve(&[&file]);
    assert_eq!(config.bind, ["127.0.0.1", "-::1"]);
    assert!(config.daemonize && config.protected_mode);
    assert_eq!(config.pidfile.as_deref(), Some(Path::new("/run/redis/redis-server.pid")));
    assert_eq!(config.dir, scratch.0);
    assert_eq!(config.file(), Some(Path::new(&file)));
    assert_eq!(config.client_output_buffer_limit, Config::default().client_output_buffer_limit);
    assert_eq!(config.notify_keyspace_events, EventClasses::empty());
    assert_eq!(config.ineffective(), [""; 0]);
}

#[test]
fn options_override_the_file_and_standard_input() {
    let scratch = Scratch::new("order");
    let file = scratch.write("a.conf", "port 1\ntimeout 1\nhz 20\n");
    let config = match invoke(&[&file, "--port", "3", "-"], "port 2\ntimeout 2") {
        Ok(Invocation::Serve(config)) => config,
        other => panic!("{other:?}"),
    };
    assert_eq!((config.port, config.timeout_s), (3, 2));
    assert_eq!(config.ineffective(), ["hz"]);
}

#[test]
fn include_supports_wildcards_and_errors_name_the_included_line() {
    let scratch = Scratch::new("include");
    scratch.write("1.part", "port 1\ntimeout 7\n");
    scratch.write("2.part", "port 2\n");
    scratch.write(".3.part", "port 3\n");
    let all =
        scratch.write("all.conf", &format!("include {}/*.part\ninclude /nonexistent/*.conf", scratch.0.display()));
    let config = serve(&[&all]);
    assert_eq!((config.port, config.timeout_s), (2, 7));
    let bad = scratch.write("bad.part", "port zz\n");
    let error = error_text(&[&scratch.write("b.conf", &format!("\n\ninclude {bad}"))]);
    assert_eq!(error, format!("{bad}, line 1: 'port zz': argument couldn't be parsed into an integer"));
    let own = scratch.write("loop.conf", &format!("include {}/loop.conf", scratch.0.display()));
    assert!(error_text(&[&own]).ends_with("included too deeply"));
    let twice = scratch.write("twice.conf", &format!("include {}/twice.conf\n", scratch.0.display()).repeat(9));
    assert_eq!(error_text(&[&twice]).lines().count(), 1);
}

#[test]
fn all_errors_are_listed_at_once() {
    let scratch = Scratch::new("errors");
    let part = scratch.write("part.conf", "hz x\n");
    let file = scratch.write("a.conf", &format!("prot 1\ninclude {part}\nport 1\ninclude /nonexistent\ndir \"\n"));
    let expected = [
        format!("{file}, line 1: 'prot 1': there is no such setting. Did you mean `port`?"),
        format!("{part}, line 1: 'hz x': argument couldn't be parsed into an integer"),
        "Fatal error, can't open config file '/nonexistent': No such file or directory".to_owned(),
        format!("{file}, line 5: 'dir \"': Unbalanced quotes in configuration line"),
        "Command line: 'timeout': wrong number of arguments".to_owned(),
    ];
    assert_eq!(error_text(&[&file, "--timeout"]), expected.join("\n"));
    let many = from_text(&"x\n".repeat(1000)).expect_err("no settings").to_string();
    assert_eq!((many.lines().count(), many.lines().last()), (101, Some("More errors follow")));
}

#[test]
fn nodes_of_one_source_add_up() {
    let scratch = Scratch::new("nodes");
    let file = scratch.write("a.conf", "cluster-nodes a\ncluster-nodes b, c\ncluster-nodes a\n");
    let nodes = |options: &[&str]| value_of(&serve(&[&[&*file], options].concat()), "cluster-nodes");
    assert_eq!(nodes(&[]), "a b c");
    assert_eq!(nodes(&["--cluster-nodes", "d", "--cluster-nodes=e", "--cluster-nodes", "f"]), "d e f");
    assert_eq!(nodes(&["--cluster-nodes", "d", "--cluster-nodes", ""]), "");
    serve(&[&file]).rewrite_file(false, &[]).expect("written");
    assert_eq!(nodes(&[]), "a b c");
}

fn error_text(args: &[&str]) -> String {
    invoke(args, "").expect_err("must be refused").to_string()
}

#[test]
fn error_names_an_unreadable_file() {
    let text = "Fatal error, can't open config file '/nonexistent': No such file or directory";
    assert_eq!(error_text(&["/nonexistent"]), text);
    assert_eq!(error_text(&["--include", "/nonexistent"]), text);
    assert_eq!(
        error_text(&["--logfile", "/nonexistent/log"]),
        "Can't open the log file /nonexistent/log: No such file or directory"
    );
}

#[test]
fn quotes_and_escapes_are_those_of_redis() {
    for (line, expected) in [
        (r#"requirepass "\x41\n\"\q""#, Some("A\n\"q")),
        (r"requirepass 'a\'b\n'", Some(r"a'b\n")),
        ("requirepass\tx", Some("x")),
        ("  REQUIREPASS x \r", Some("x")),
        (r#"requirepass """#, Some("")),
        (r#"requirepass "a"#, None),
        ("requirepass 'a'b", None),
        (r#"requirepass a"b"#, None),
    ] {
        let loaded = from_text(line);
        match expected {
            Some(password) => assert_eq!(loaded.expect(line).requirepass, password.as_bytes(), "{line}"),
            None => {
                let text = loaded.expect_err(line).to_string();
                assert!(text.ends_with("Unbalanced quotes in configuration line"), "{text}");
            }
        }
    }
}

#[test]
fn save_lines_after_the_first_add_save_points() {
    for (text, expected) in [
        ("save 900 1\nsave 60 5", "900 1 60 5"),
        ("save \"\"\nsave 60 5", "60 5"),
        ("save 60 5\nsave \"\"", ""),
        ("save \"60 5\"", "60 5"),
        ("save 60 5\nsave 60 7 30 3", "60 5 60 7 30 3"),
    ] {
        assert_eq!(value_of(&from_text(text).expect(text), "save"), expected);
    }
}

#[test]
fn rename_command_keeps_its_line() {
    let config = from_text("port 0\nrename-command CONFIG \"\"\nrename-command get fetch").expect("valid");
    let renames: Vec<_> =
        config.renames().iter().map(|rename| (rename.from.as_slice(), rename.to.as_slice())).collect();
    assert_eq!(renames, [(&b"CONFIG"[..], &b""[..]), (b"get", b"fetch")]);
    assert_eq!(
        config.renames()[1].line.refused(Rename::NO_SUCH_COMMAND).to_string(),
        "Standard input, line 3: 'rename-command get ...': No such command in rename-command"
    );
}

#[test]
fn error_names_an_invalid_line_and_the_reason() {
    for (line, why) in [
        ("port", "wrong number of arguments"),
        ("port 63 # comment", "wrong number of arguments. A comment needs a line of its own"),
        ("bind=127.0.0.1", "there is no such setting. Only a space separates a name from its value"),
        ("port = 63", "wrong number of arguments. Only a space separates a name from its value"),
        ("--port 63", "there is no such setting. Only the command line has dashes before a name"),
        ("port\u{a0}63", "there is no such setting. The line contains the invisible character U+00A0"),
        ("port\"63\"", "there is no such setting"),
        ("include", "wrong number of arguments"),
        ("rename-command GET", "wrong number of arguments"),
        ("list-max-ziplist-entries 2 3", "wrong number of arguments"),
        ("my.module", "Module config specified without value"),
        ("loglevel notice debug", "wrong number of arguments"),
        ("unixsocketperm 999", "argument couldn't be parsed as an octal number"),
        ("unixsocketperm 1777", "argument must be between 0 and 777 inclusive"),
        ("dir /nonexistent", "No such file or directory"),
        ("dir /dev/null", "Not a directory"),
        ("appendfilename holdfast", "appendfilename can't be holdfast, because the journal has files with this name"),
        ("dbfilename a/b", "dbfilename can't be a path, just a filename"),
        ("appenddirname \"\"", "appenddirname can't be empty"),
        ("replicaof a b", "Invalid master port"),
        ("replicaof no one extra", "wrong number of arguments"),
        ("bind 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17", "Too many bind addresses specified."),
    ] {
        let text = from_text(line).expect_err(line).to_string();
        assert_eq!(text, format!("Standard input, line 1: '{line}': {why}"));
    }
    let nameless = from_text("\"\" 3").expect_err("no name").to_string();
    assert_eq!(nameless, "Standard input, line 1: '...': there is no such setting");
    from_text("lua-replicate-commands yes\nlist-max-ziplist-value 3\noom-score-adj-values \"1 2 3\"").expect("valid");
}

/// In this file an example has the form `#name value` and an explanation the form `# Text`.
#[test]
fn sample_file_is_valid_with_and_without_its_examples() {
    let scratch = Scratch::new("sample");
    let mut sample = include_str!("../../../docs/deploy/holdfast.conf").to_owned();
    for dir in ["/var/lib/holdfast", "/var/log/holdfast", "/etc/holdfast"] {
        assert!(sample.contains(dir));
        sample = sample.replace(dir, scratch.0.to_str().expect("utf-8"));
    }
    let config = from_text(&sample).expect("valid");
    assert!(config.appendonly && config.appendfsync == Fsync::Always && config.requirepass.is_empty());
    for secret in ["password", "cluster-secret"] {
        std::fs::write(scratch.0.join(secret), "secret\n").expect("written");
    }
    let mut examples = sample.clone();
    for letter in 'a'..='z' {
        examples = examples.replace(&format!("\n#{letter}"), &format!("\n{letter}"));
    }
    let config = from_text(&examples).expect("valid");
    assert!(config.tls.port > 0 && !config.requirepass.is_empty());
    assert!(config.is_clustered() && !config.cluster.secret.is_empty() && config.bind_warning().is_none());
    assert_eq!(config.ineffective(), [""; 0]);
}
