//! Compares settings with those of Redis 7.0.15. `redis_7_0_15.txt` is its reply to CONFIG GET * without a config file.

mod cluster;
mod command_lines;
mod config_set;
mod files;
mod image;
mod implied;
mod lists;
mod other_versions;
mod rewrite;
mod spelling;
mod variables;

use std::ffi::OsString;

use super::*;
use crate::base::event::EventClasses;

const RECORDED: &str = include_str!("redis_7_0_15.txt");

/// The names and defaults of Redis 7.0.15. `dir` was its working directory.
fn recorded() -> impl Iterator<Item = (&'static str, &'static str)> {
    RECORDED.lines().map(|line| line.split_once(' ').unwrap_or((line, "")))
}

fn invoke(args: &[&str], stdin: &str) -> Result<Invocation, ConfigError> {
    let args: Vec<OsString> = args.iter().map(OsString::from).collect();
    Invocation::parse(&args, &mut stdin.as_bytes())
}

fn serve(args: &[&str]) -> Config {
    match invoke(args, "") {
        Ok(Invocation::Serve(config)) => *config,
        other => panic!("{args:?}: {other:?}"),
    }
}

fn from_text(text: &str) -> Result<Config, ConfigError> {
    match invoke(&["-"], text)? {
        Invocation::Serve(config) => Ok(*config),
        other => panic!("{other:?}"),
    }
}

fn value_of(config: &Config, name: &str) -> String {
    match config.query(&[name.as_bytes()]).as_slice() {
        [(_, value)] => String::from_utf8_lossy(value).into_owned(),
        other => panic!("{name}: {other:?}"),
    }
}

fn set(config: &mut Config, pairs: &[(&str, &str)]) -> Result<Vec<&'static str>, String> {
    let pairs: Vec<_> = pairs.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())).collect();
    config.set(&pairs, false).map_err(|error| error.to_string())
}

fn set_error(name: &str, value: &str) -> String {
    let whole = set(&mut Config::default(), &[(name, value)]).expect_err(value);
    let head = format!("ERR CONFIG SET failed (possibly related to argument '{name}') - ");
    whole.strip_prefix(&head).unwrap_or_else(|| panic!("{whole}")).to_owned()
}

/// The line that the error at the start names, and the reason.
fn invalid_line(args: &[&str]) -> (String, String) {
    match invoke(args, "") {
        Err(ConfigError::Line { line, why }) => (line.text, why),
        other => panic!("{args:?}: {other:?}"),
    }
}

mod table_rows {
    use super::*;

    /// Each backup contains the settings that a cluster stores.
    #[test]
    fn cluster_stores_no_secret() {
        assert!(table::rows().all(|(_, row)| !row.replicated || !row.sensitive));
    }

    #[test]
    fn no_name_occurs_twice() {
        let mut names: Vec<_> = table::rows().flat_map(|(_, row)| row.names()).collect();
        names.sort_unstable();
        let count = names.len();
        names.dedup();
        assert_eq!(names.len(), count);
    }

    #[test]
    fn every_name_of_redis_is_known_with_its_default() {
        let config = Config::default();
        // `dir` depends on the machine. The other defaults differ on purpose.
        for (name, default) in recorded()
            .filter(|(name, _)| !matches!(*name, "dir" | "save" | "appendonly" | "appendfsync" | "supervised"))
        {
            assert_eq!(value_of(&config, name), default, "{name}");
        }
    }

    #[test]
    fn few_settings_do_not_exist_in_redis() {
        let listed = Config::default().query(&[b"*"]);
        let extra: Vec<_> = listed
            .iter()
            .map(|(name, _)| std::str::from_utf8(name).expect("ascii"))
            .filter(|name| recorded().all(|(known, _)| known != *name))
            .collect();
        let known = [
            "http-port",
            "http-bind",
            "requirepass-alternate",
            "hide-user-data-from-log",
            "cache-names",
            "lock-memory-reserve",
            "auto-aof-rewrite-min-interval",
            "import-skip-unsupported",
            "cluster-nodes",
            "cluster-bootstrap",
            "cluster-rejoin",
            "sentinel-port",
            "sentinel-master-name",
            "sentinel-open-lookup",
            "tls-sentinel",
            "cluster-always-master",
            "cluster-election-timeout",
            "cluster-move-leader",
            "masterauth-alternate",
            "tls-cluster-optional",
            "cluster-feature-level-max",
            "source-user",
            "source-password",
            "source-tls",
            "lock-session-timeout",
            "lock-watchdog",
            "lock-max-hold",
            "lock-queue-durable",
            "lock-turns",
            "lock-end-forgotten",
            "lock-shared-tokens",
            "lua-memory-limit",
            "lock-names",
            "lock-names-exclude",
            "lock-log-slower-than",
            "cluster-announce-human-nodename",
            "locale-collate",
            "set-max-listpack-entries",
            "set-max-listpack-value",
        ];
        assert_eq!(extra, known);
        assert_eq!(listed.len(), recorded().count() + extra.len());
    }

    #[test]
    fn every_default_reads_back_as_itself() {
        let config = Config::default();
        for (index, row) in table::rows().filter(|(_, row)| !matches!(row.kind, Kind::ReplicaOf)) {
            let text = row.kind.format(&config.values[index]);
            let again = row.kind.parse(&row.kind.words(&text), &Value::Words(Vec::new()));
            assert_eq!(again.as_ref(), Ok(&config.values[index]), "{}", row.name);
        }
        assert_eq!(config.ineffective(), [""; 0]);
    }

    #[test]
    fn every_mutable_row_accepts_another_value_and_returns_it() {
        for (index, row) in table::rows().filter(|(_, row)| !row.immutable && !row.protected && row.only.is_none()) {
            let mut config = Config::default();
            let given = another(row, &config.values[index]);
            for name in row.names() {
                let changed = set(&mut config, &[(name, &given)]).expect(name);
                let expected = if name == "appendonly" { vec!["save", name] } else { vec![row.name] };
                assert_eq!(changed, if name == row.name { expected } else { vec![] }, "{name}");
                assert_eq!(value_of(&config, name), given, "{name}");
            }
            assert_eq!(config.ineffective(), if row.effect.is_some() { vec![] } else { vec![row.name] });
            let defaults = Config::default();
            let fields_differ = config.settings != defaults.settings;
            assert_eq!(fields_differ, row.effect.is_some(), "{}", row.name);
        }
    }

    /// Another valid value than the current one, in the format of CONFIG GET.
    fn another(row: &table::SettingSpec, current: &Value) -> String {
        match (row.kind, current) {
            (Kind::YesNo, Value::Bool(yes)) => if *yes { "no" } else { "yes" }.to_owned(),
            (Kind::Int { max, .. }, Value::Int(n)) => if *n < max { n + 1 } else { n - 1 }.to_string(),
            (Kind::Memory { .. }, Value::Size(n)) => (n + 1).to_string(),
            (Kind::OneOf(choices), Value::Choice(now)) => {
                choices.iter().find(|choice| *choice != now).expect("two choices").to_string()
            }
            (Kind::Text(_), _) if row.name == "proc-title-template" => "{port} a".to_owned(),
            (Kind::Text(_) | Kind::Patterns | Kind::Names, _) => "other".to_owned(),
            (Kind::Hz | Kind::Seconds, _) => "100".to_owned(),
            (Kind::MemoryOrPercent, _) => "5%".to_owned(),
            (Kind::Watchdog | Kind::MaxHold, _) => "orders:* 5m".to_owned(),
            (Kind::ShutdownOptions, _) => "save now force".to_owned(),
            (Kind::Bind, _) => "127.0.0.2 -::1".to_owned(),
            (Kind::Save, _) => "900 1 60 5".to_owned(),
            (Kind::OutputLimits, _) => "normal 1 2 3 slave 4 5 6 pubsub 7 8 9".to_owned(),
            (Kind::OomScores, _) => "1 -2 3".to_owned(),
            (Kind::Events, _) => "AKE".to_owned(),
            (Kind::Percentiles, _) => "0 12.5 100".to_owned(),
            (kind, value) => panic!("{}: {kind:?} {value:?}", row.name),
        }
    }

    #[test]
    fn every_immutable_row_is_refused_by_config_set() {
        for (_, row) in table::rows().filter(|(_, row)| row.immutable) {
            for name in row.names() {
                assert_eq!(set_error(name, "1"), "can't set immutable config");
            }
        }
    }
}

mod config_get {
    use super::*;

    fn names(patterns: &[&str]) -> Vec<String> {
        let patterns: Vec<_> = patterns.iter().map(|pattern| pattern.as_bytes()).collect();
        let found = Config::default().query(&patterns);
        found.into_iter().map(|(name, _)| String::from_utf8_lossy(&name).into_owned()).collect()
    }

    #[test]
    fn each_name_is_returned_once_as_the_client_wrote_it() {
        assert_eq!(names(&["p*t", "port", "PORT", "nosuch"]), ["port"]);
        assert_eq!(names(&["SLAVE-priority"]), ["SLAVE-priority"]);
        assert_eq!(names(&["LUA-TIME*", "busy-reply-threshold"]), ["lua-time-limit", "busy-reply-threshold"]);
        assert_eq!(names(&["repl-ping*"]), ["repl-ping-replica-period", "repl-ping-slave-period"]);
    }

    #[test]
    fn hidden_settings_are_found_only_by_name() {
        assert_eq!(names(&["key-load-del*"]), [""; 0]);
        assert_eq!(names(&["key-load-delay"]), ["key-load-delay"]);
    }
}
