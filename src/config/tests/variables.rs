//! Settings from environment variables, and secrets from files.

use super::*;

/// A directory with files.
struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("holdfast-variables-{}-{name}", std::process::id()));
        std::fs::create_dir_all(path.join("data")).expect("a directory");
        Self(path.canonicalize().expect("a path"))
    }

    fn write(&self, name: &str, text: &[u8]) -> String {
        std::fs::write(self.0.join(name), text).expect("a file");
        self.0.join(name).display().to_string()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

pub(super) fn load(file: &str, variables: &[(&str, &str)], options: &[&str]) -> Result<Config, String> {
    let args: Vec<OsString> = ["-"].iter().chain(options).map(OsString::from).collect();
    let variables: Vec<_> = variables.iter().map(|(name, value)| (name.into(), value.into())).collect();
    Config::read(&args, &mut file.as_bytes(), &variables, |_| Vec::new()).map_err(|error| error.to_string())
}

fn from_variables(variables: &[(&str, &str)]) -> Config {
    load("", variables, &[]).expect("valid")
}

/// The variables of the settings without which this one is refused.
fn needed_for(row: &table::SettingSpec) -> &'static [(&'static str, &'static str)] {
    if row.name == "requirepass-alternate" { &[("HOLDFAST_REQUIREPASS", "first")] } else { &[] }
}

#[test]
fn each_setting_has_a_variable() {
    let defaults = Config::default();
    for (index, row) in table::rows().filter(|(_, row)| row.name != "replicaof") {
        let value = match value_of(&defaults, row.name) {
            _ if row.sensitive || matches!(row.name, "aclfile" | "cluster-nodes") => "a".to_owned(),
            value if value.is_empty() => "\"\"".to_owned(),
            value => value,
        };
        let name = format!("HOLDFAST_{}", row.name.to_uppercase().replace('-', "_"));
        let config = from_variables(&[&[(&*name, &*value)], needed_for(row)].concat());
        assert!(config.external.contains(&index), "{name}");
        assert_eq!(value_of(&config, row.name), value.replace('"', ""), "{name}");
    }
}

#[test]
fn variables_override_files_and_options_override_variables() {
    let file = "port 1\ntimeout 1\nhz 1\nsave 1 1\ncluster-nodes a,b";
    let variables = [
        ("HOLDFAST_TIMEOUT", "2\r"),
        ("HOLDFAST_HZ", "not read"),
        ("HOLDFAST_SAVE", "2 2  3 3"),
        ("HOLDFAST_CLUSTER_NODES", "c,\nd e\n"),
        ("HOLDFAST_LOCK_NAMES", "a* b*"),
        ("HOLDFAST_PORT", ""),
    ];
    let config = load(file, &variables, &["--hz=3"]).expect("valid");
    let values = ["port", "timeout", "hz", "save", "cluster-nodes", "lock-names"].map(|name| value_of(&config, name));
    assert_eq!(values, ["1", "2", "3", "2 2 3 3", "c d e", "a* b*"]);
    let used = "Settings from variables: HOLDFAST_CLUSTER_NODES, HOLDFAST_LOCK_NAMES, HOLDFAST_SAVE, HOLDFAST_TIMEOUT";
    assert_eq!(config.variables_line().as_deref(), Some(used));
    assert_eq!(load(file, &[("HOLDFAST_SAVE", "\"\"")], &[]).expect("valid").save, []);
}

#[test]
fn quotes_around_a_list_are_no_part_of_it() {
    for (name, value) in [
        ("lock-names", r"*lock* a\,b:*"),
        ("cache-names", "a*"),
        ("lock-watchdog", "a:* 5m"),
        ("cluster-nodes", "a b c"),
        ("save", "900 1"),
        ("lock-names", ""),
    ] {
        let variable = format!("HOLDFAST_{}", name.to_uppercase().replace('-', "_"));
        for quote in ['"', '\''] {
            assert_eq!(value_of(&from_variables(&[(&variable, &format!("{quote}{value}{quote}"))]), name), value);
        }
    }
    assert_eq!(from_variables(&[("HOLDFAST_REQUIREPASS", "'a'")]).requirepass, b"'a'");
}

#[test]
fn variable_that_a_script_passes_as_an_option_applies_once() {
    let folder = Folder::new("once");
    let variables = [("HOLDFAST_DIR", "data"), ("HOLDFAST_REQUIREPASS", "")];
    let config = load(&format!("dir {}", folder.0.display()), &variables, &["--dir", "data", "--requirepass", ""]);
    assert_eq!(config.expect("valid").dir, folder.0.join("data"));
}

#[test]
fn variables_of_kubernetes_and_of_the_subcommands_have_no_effect() {
    let mut variables = Vec::new();
    for service in [
        "HOLDFAST",
        "HOLDFAST_METRICS",
        "HOLDFAST_HTTP",
        "HOLDFAST_TLS",
        "HOLDFAST_CLUSTER",
        "HOLDFAST_SENTINEL",
        "HOLDFAST_0",
    ] {
        for (name, value) in [
            ("PORT", "tcp://10.0.0.1:6379"),
            ("SERVICE_HOST", "10.0.0.1"),
            ("SERVICE_PORT", "6379"),
            ("SERVICE_PORT_REDIS", "6379"),
            ("PORT_6379_TCP", "tcp://10.0.0.1:6379"),
            ("PORT_6379_TCP_PORT", "6379"),
            ("PORT_6379_TCP_ADDR", "10.0.0.1"),
            ("PORT_6379_TCP_PROTO", "tcp"),
            ("NAME", "/app/holdfast"),
            ("ENV_HOLDFAST_HTTP_PORT", "9121"),
        ] {
            variables.push((format!("{service}_{name}"), value));
        }
    }
    let own = "URL KEY KEY_2 OWNER TOKEN TOKEN_2 BIN OLD_BIN VERSION IMAGE_TAG BUILD AGENT_LISTEN MIGRATE_FROM \
               USERNAME SSL_BUNDLE KEYPREFIX KEY_PREFIX TTL WAIT_FOR STRICT_FENCING ORDER DRAIN_TIMEOUT";
    variables.extend(own.split(' ').map(|name| (format!("HOLDFAST_{name}"), "a")));
    variables.push(("HOLDFAST_DATA_DIR".to_owned(), ""));
    let config = from_variables(&variables.iter().map(|(name, value)| (&**name, *value)).collect::<Vec<_>>());
    assert_eq!(config.values, Config::default().values);
    assert_eq!(config.variables_line(), None);
}

#[test]
fn unknown_variable_stops_the_start_without_showing_its_value() {
    for (name, hint) in [
        ("HOLDFAST_DATA_DIR", ""),
        ("HOLDFAST_CLUSTER_SEEDS", ""),
        ("HOLDFAST_NODES", ""),
        ("HOLDFAST_CLUSTER_NODES_FILE", ""),
        ("HOLDFAST_REQUIRE_PASS", ". Did you mean HOLDFAST_REQUIREPASS?"),
        ("HOLDFAST_CLUSTER_NODE", ". Did you mean HOLDFAST_CLUSTER_NODES?"),
        ("holdfast-cluster-nodes", ". Did you mean HOLDFAST_CLUSTER_NODES?"),
    ] {
        assert_eq!(
            load("requirepass a", &[(name, "secret")], &[]).expect_err(name),
            format!("Variable {name}: there is no such setting. Correct its name, or unset it for the server{hint}")
        );
    }
}

#[test]
fn password_in_a_variable_that_is_not_read_stops_an_open_server() {
    for name in ["REDIS_PASSWORD", "HOLDFAST_PASSWORD"] {
        let error = load("", &[(name, "secret")], &[]).expect_err("no password").to_string();
        assert!(error.contains(&format!("it does not read {name}")) && !error.contains("secret"), "{error}");
        assert!(load("requirepass a", &[(name, "secret")], &[]).is_ok(), "{name}");
    }
}

#[test]
fn invalid_variables_are_listed_together() {
    let variables = [
        ("HOLDFAST_ACLFILE", ""),
        ("HOLDFAST_CLUSTER_NODES", " "),
        ("HOLDFAST_MASTERAUTH", "a"),
        ("HOLDFAST_MASTERAUTH_FILE", "b"),
        ("HOLDFAST_PORT", "http"),
        ("HOLDFAST_RDMA_PORT", "1"),
        ("HOLDFAST_REQUIREPASS", ""),
        ("HOLDFAST_SOURCE_PASSWORD", "top\nsecret"),
        ("HOLDFAST_TLS_KEY_FILE_PASS_FILE", ""),
    ];
    assert_eq!(
        load("", &variables, &[]).expect_err("invalid").lines().collect::<Vec<_>>(),
        [
            "Variable HOLDFAST_ACLFILE: it is empty. Give it a value, or remove it",
            "Variable HOLDFAST_CLUSTER_NODES: it is empty. Give it a value, or remove it",
            "Variable HOLDFAST_MASTERAUTH_FILE: HOLDFAST_MASTERAUTH also sets `masterauth`. Remove one of them",
            "Variable HOLDFAST_PORT: 'http': argument couldn't be parsed into an integer",
            "Variable HOLDFAST_RDMA_PORT: RDMA is not supported",
            "Variable HOLDFAST_REQUIREPASS: it is empty. Give it a value, or remove it",
            "Variable HOLDFAST_SOURCE_PASSWORD: it has several lines. It must contain only the secret",
            "Variable HOLDFAST_TLS_KEY_FILE_PASS_FILE: it is empty. Give it a value, or remove it",
        ]
    );
}

#[test]
fn each_secret_can_come_from_a_file() {
    let folder = Folder::new("each");
    let path = folder.write("secret", b"top \"secret\" #1\n");
    for (_, row) in table::rows().filter(|(_, row)| row.sensitive) {
        let option = format!("{}-file", row.name);
        let variable = format!("HOLDFAST_{}", option.to_uppercase().replace('-', "_"));
        let load = |file: &str, variables: &[(&str, &str)], options: &[&str]| {
            load(file, &[variables, needed_for(row)].concat(), options)
        };
        for config in [
            load(&format!("{option} secret\ndir {}", folder.0.display()), &[], &[]),
            load(&format!("{} old", row.name), &[(&variable, &path)], &[]),
            load(&format!("{option} missing"), &[(&variable, "missing")], &[&format!("--{option}"), &path]),
        ] {
            assert_eq!(value_of(&config.expect(&option), row.name), "top \"secret\" #1");
        }
    }
    assert_eq!(
        load("requirepass-file missing", &[("HOLDFAST_REQUIREPASS", "a\n")], &[]).expect("valid").requirepass,
        b"a"
    );
}

#[test]
fn secret_file_has_one_line() {
    let folder = Folder::new("lines");
    let read = |path: &str| load("", &[("HOLDFAST_REQUIREPASS_FILE", path)], &[]).map(|it| it.requirepass.clone());
    for text in ["hunter2", "hunter2\n", "hunter2\r\n", "\u{feff}hunter2\r", "\nhunter2\n \n"] {
        assert_eq!(read(&folder.write("a", text.as_bytes())), Ok(b"hunter2".to_vec()), "{text:?}");
    }
    for (path, why) in [
        (folder.write("empty", b"\n"), "it is empty"),
        (folder.write("comment", b"# mine\nhunter2\n"), "it has several lines"),
        (folder.write("space", b"hunter2 \r\n"), "a space or tab"),
        (folder.write("wide", b"h\0"), "it contains zero bytes"),
        (folder.write("long", &[b'a'; 1 << 20]), "it has more than"),
        (folder.0.join("missing").display().to_string(), "No such file"),
        (folder.0.display().to_string(), "Is a directory"),
    ] {
        let error = read(&path).expect_err(why);
        let start = format!("Variable HOLDFAST_REQUIREPASS_FILE: Can't read `requirepass` from '{path}': {why}");
        assert!(error.starts_with(&start) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn rewrite_leaves_these_settings_as_they_are() {
    let folder = Folder::new("rewrite");
    let old = format!("timeout 1\nmasterauth-file {}\nhz 5\n", folder.write("a", b"hunter2"));
    let variables = [("HOLDFAST_TIMEOUT", "2"), ("HOLDFAST_PORT", "7000"), ("HOLDFAST_REQUIREPASS", "hunter2")];
    let mut config = load(&old, &variables, &[]).expect("valid");
    set(&mut config, &[("timeout", "3"), ("hz", "6")]).expect("settable");
    assert_eq!(config.unwritten_changes(), ["timeout"]);
    let users = [b"user a on #12 ~*".to_vec(), b"user default on #34 ~* +@all".to_vec()];
    for all in [false, true] {
        let new = String::from_utf8(config.rewritten(old.as_bytes(), all, &users)).expect("text");
        assert!(new.starts_with(&old.replace("hz 5", "hz 6")), "{new}");
        assert!(new.ends_with("user a on #12 ~*\nuser default on ~* +@all\n"), "{new}");
        assert!(!["hunter2", "\nrequirepass ", "\nport", "\ntimeout"].iter().any(|part| new.contains(part)), "{new}");
    }
}

#[test]
fn session_timeout_may_have_its_unit() {
    assert_eq!(from_variables(&[("HOLDFAST_LOCK_SESSION_TIMEOUT", "20s")]).lock_session_timeout_ms, 20_000);
    assert!(set_error("lock-session-timeout", "500ms").ends_with("an integer. The unit is seconds"));
}
