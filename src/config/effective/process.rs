//! The settings for the process and its log.

use crate::config::settings::{LogLevel, Settings, ShutdownOptions};
use crate::config::table::{I32, SettingSpec, checked, int, one_of, row, text, yes_no};
use crate::config::title;
use crate::config::value::{Kind, Value};

pub(super) const PROCESS: &[SettingSpec] = &[
    yes_no("daemonize", "no")
        .immutable()
        .effect(|s, v| s.daemonize = v.bool())
        .about("The server runs in the background, except under systemd."),
    one_of("supervised", "auto", &["upstart", "systemd", "auto", "no"])
        .immutable()
        .effect(set_supervised)
        .about("`auto` and `systemd` notify systemd if it has started the server; `upstart` acts as `no`."),
    text("pidfile", "").immutable().effect(|s, v| s.pidfile = v.path_if_any()),
    one_of("loglevel", "notice", &["debug", "verbose", "notice", "warning", "nothing"])
        .effect(set_loglevel)
        .about("The minimum severity of log messages. `verbose` also logs every connection."),
    text("logfile", "")
        .immutable()
        .effect(|s, v| s.logfile = v.path_if_any())
        .about("The [log file](../operating/install.md#logging), instead of standard output."),
    row("dir", "", Kind::Dir).protected().effect(|s, v| s.dir = v.path()).about(
        "The data directory. It must exist, and only one server can use it. `CONFIG REWRITE` makes this path \
         absolute.",
    ),
    yes_no("set-proc-title", "yes").immutable().effect(|s, v| s.set_proc_title = v.bool()),
    checked("proc-title-template", "{title} {listen-addr} {server-mode}", title::check)
        .effect(|s, v| s.proc_title_template = String::from_utf8_lossy(v.text()).into_owned()),
    int("databases", "16", 1, I32).immutable().effect(|s, v| s.databases = v.int() as usize).about(
        "The number of databases, at most 10,000. More than 1,000 slow down key expiry. A cluster keeps the number \
         that it was bootstrapped with.",
    ),
    row("shutdown-on-sigint", "default", Kind::ShutdownOptions)
        .effect(|s, v| s.shutdown_on_sigint = shutdown_options(v)),
    row("shutdown-on-sigterm", "default", Kind::ShutdownOptions)
        .effect(|s, v| s.shutdown_on_sigterm = shutdown_options(v)),
];

/// Upstart, which is no longer maintained, is never notified.
fn set_supervised(settings: &mut Settings, value: &Value) {
    let wanted = matches!(value.choice(), "systemd" | "auto");
    settings.is_supervised = wanted && std::env::var_os("NOTIFY_SOCKET").is_some();
}

fn shutdown_options(value: &Value) -> ShutdownOptions {
    match value {
        Value::Choices(words) => words.iter().filter_map(|word| ShutdownOptions::from_word(word)).collect(),
        _ => ShutdownOptions::empty(),
    }
}

fn set_loglevel(settings: &mut Settings, value: &Value) {
    settings.loglevel = match value.choice() {
        "debug" => LogLevel::Debug,
        "verbose" => LogLevel::Verbose,
        "warning" => LogLevel::Warning,
        "nothing" => LogLevel::Nothing,
        _ => LogLevel::Notice,
    };
}
