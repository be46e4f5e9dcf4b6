//! INFO: selects the sections, and formats them. `sections` and `stats` write their lines.
//!
//! Names, order and layout are those of Redis 7.0.15. No value contains a `:`, because some clients split lines there.

mod sections;
mod stats;
mod version;

pub(in crate::execution::server_commands) use stats::{client_buffers, each_row};

use crate::REDIS_VERSION;
use crate::database::command::{self, Flags, Spec};
use crate::execution::engine::persistence::follower_saves::SaveStatus;
use crate::execution::engine::{Engine, Flow, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use std::fmt::Display;
use std::io::Write;

pub(crate) const COMMANDS: &[ServerCommand] = &[INFO];

const INFO: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Returns information and counters of the server, by section.",
        syntax: "[section [section ...]]",
        categories: command::Categories::DANGEROUS,
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        history: &[("7.0.0", "Accepts several sections.")],
        ..Spec::new("info", -1, command::Group::Server, Flags::LOADING.union(Flags::STALE))
    },
    info,
);

fn info(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let redis_version = version::version_for(cx.engine, cx.client);
    let follower_save = cx.engine.follower_save_status(&cx.client.session);
    out.verbatim(b"txt", &page(cx.engine, &cx.args[1..], redis_version, follower_save).text);
    Ok(Flow::Next)
}

fn page(
    engine: &mut Engine,
    sections: Argv<'_>,
    redis_version: &'static str,
    follower_save: Option<SaveStatus>,
) -> Page {
    let selection = Selection::parse(sections);
    let mut text = Page { text: Vec::new(), redis_version, follower_save };
    for section in SECTIONS.iter().filter(|section| selection.includes(section)) {
        text.begin(section.title);
        (section.write)(engine, &mut text);
    }
    text
}

/// All sections of INFO and a line for each connection. The server logs it when it crashes.
pub(crate) fn report(engine: &mut Engine) -> String {
    let mut text = String::from_utf8_lossy(&page(engine, &[b"everything"], REDIS_VERSION, None).text).replace('\r', "");
    for session in engine.open_sessions() {
        text.push_str(&String::from_utf8_lossy(&engine.describe_session(&session, None)));
    }
    text
}

/// Which arguments include a section, besides its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Group {
    /// No argument, `default`, `all` and `everything`.
    Default,
    /// `all` and `everything`.
    All,
    /// None, because Redis has no such section.
    Own,
}

struct Section {
    title: &'static str,
    group: Group,
    write: fn(&mut Engine, &mut Page),
}

const fn section(title: &'static str, group: Group, write: fn(&mut Engine, &mut Page)) -> Section {
    Section { title, group, write }
}

/// In the order of Redis.
const SECTIONS: &[Section] = &[
    section("Server", Group::Default, sections::server),
    section("Clients", Group::Default, sections::clients),
    section("Memory", Group::Default, sections::memory),
    section("Persistence", Group::Default, sections::persistence),
    section("Stats", Group::Default, stats::stats),
    section("Replication", Group::Default, sections::replication),
    section("CPU", Group::Default, sections::cpu),
    section("Modules", Group::Default, |_, _| ()),
    section("Commandstats", Group::All, stats::commandstats),
    section("Errorstats", Group::Default, stats::errorstats),
    section("Latencystats", Group::All, stats::latencystats),
    section("Cluster", Group::Default, sections::cluster),
    section("Keyspace", Group::Default, sections::keyspace),
    section("Nodes", Group::Own, sections::nodes),
];

/// The sections that a request selects.
struct Selection {
    default: bool,
    all: bool,
    names: Vec<String>,
}

impl Selection {
    fn parse(args: Argv<'_>) -> Self {
        let names: Vec<String> = args.iter().map(|name| String::from_utf8_lossy(name).to_ascii_lowercase()).collect();
        let named = |name: &str| names.iter().any(|known| known == name);
        Self { default: names.is_empty() || named("default"), all: named("all") || named("everything"), names }
    }

    fn includes(&self, section: &Section) -> bool {
        let named = |title: &str| self.names.iter().any(|name| name.eq_ignore_ascii_case(title));
        (self.all && section.group != Group::Own)
            || (self.default && section.group == Group::Default)
            || named(section.title)
            // Redis 7.0 accepts a second name for this section.
            || (section.title == "Modules" && named("module_list"))
    }
}

/// The text of a reply.
pub(super) struct Page {
    text: Vec<u8>,
    /// This field and the next depend on the client that asks.
    redis_version: &'static str,
    follower_save: Option<SaveStatus>,
}

impl Page {
    fn begin(&mut self, title: &str) {
        if !self.text.is_empty() {
            self.text.extend_from_slice(b"\r\n");
        }
        self.put(format_args!("# {title}\r\n"));
    }

    /// Adds `name:value`.
    pub(super) fn line(&mut self, name: &(impl AsRef<[u8]> + ?Sized), value: impl Display) {
        self.text.extend_from_slice(name.as_ref());
        self.put(format_args!(":{value}\r\n"));
    }

    /// Adds a number of bytes, and a second line `name_human` with a unit.
    pub(super) fn bytes(&mut self, name: &str, bytes: u64) {
        self.line(name, bytes);
        self.put(format_args!("{name}_human:{}\r\n", human(bytes)));
    }

    /// Adds lines with fixed values.
    pub(super) fn constants(&mut self, lines: &[(&str, &str)]) {
        for (name, value) in lines {
            self.line(name, value);
        }
    }

    fn put(&mut self, text: std::fmt::Arguments<'_>) {
        // Writing into a Vec cannot fail.
        let _ = self.text.write_fmt(text);
    }
}

/// Bytes with a unit, as Redis writes them: `512B`, `1.50M`.
pub(super) fn human(bytes: u64) -> String {
    const UNITS: [char; 5] = ['K', 'M', 'G', 'T', 'P'];
    if bytes < 1024 {
        return format!("{bytes}B");
    }
    let power = ((bytes.ilog2() / 10) as usize).min(UNITS.len());
    format!("{:.2}{}", bytes as f64 / 1024f64.powi(power as i32), UNITS[power - 1])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::transcript::{Stage, split};

    fn titles(request: &str) -> String {
        let mut stage = Stage::new();
        stage.send("A", split(request));
        let reply = stage.next_reply("A").expect("a reply");
        let text = reply.trim_matches('"').replace("\\r\\n", "\n");
        text.lines().filter_map(|line| line.strip_prefix("# ")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn sections_are_selected_as_in_redis() {
        let default = "Server Clients Memory Persistence Stats Replication CPU Modules Errorstats Cluster Keyspace";
        assert_eq!(titles("INFO"), default);
        assert_eq!(titles("INFO default"), default);
        assert_eq!(titles("INFO nosuch"), "");
        assert_eq!(titles("INFO KEYSPACE nosuch server"), "Server Keyspace");
        assert_eq!(titles("INFO nodes"), "Nodes");
        assert_eq!(titles("INFO modules"), "Modules");
        assert_eq!(titles("INFO module_list"), "Modules");
        let all = "Server Clients Memory Persistence Stats Replication CPU Modules Commandstats Errorstats \
                   Latencystats Cluster Keyspace";
        assert_eq!(titles("INFO all"), all);
        assert_eq!(titles("INFO foo everything"), all);
    }

    #[test]
    fn each_line_is_a_name_and_a_value_without_a_second_colon() {
        let mut stage = Stage::new();
        stage.send("A", split("NOSUCH"));
        stage.next_reply("A");
        stage.send("A", split("INFO everything"));
        let reply = stage.next_reply("A").expect("a reply");
        let text = reply.trim_matches('"').replace("\\r\\n", "\n");
        // A listener can have an IPv6 address, as in Redis.
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#') && !line.contains("bind=")) {
            assert_eq!(line.matches(':').count(), 1, "{line}");
        }
        for expected in
            ["role:master", "loading:0", "redis_version:7.4.0", "maxmemory_policy:noeviction", "errorstat_ERR:count=1"]
        {
            assert!(text.lines().any(|line| line == expected), "{expected} in {text}");
        }
    }

    #[test]
    fn listeners_and_awaited_keys_are_shown() {
        crate::testing::transcript::check_with(
            &["--bind 127.0.0.1 ::1", "--port 7000"],
            r#"
            A: INFO server
            A~ .*listener0:name=tcp,bind=127.0.0.1,bind=::1,port=7000
            B: BLPOP a b 0
            C: BLPOP b c 0
            A: INFO clients
            A~ .*total_blocking_keys:3.*total_blocking_keys_on_nokey:0
            "#,
        );
    }

    #[test]
    fn bytes_have_a_unit() {
        assert_eq!([0, 200, 1024, 941_160, 25_276_059_648].map(human), ["0B", "200B", "1.00K", "919.10K", "23.54G"]);
    }
}
