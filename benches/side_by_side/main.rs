//! Compares holdfast, redis-server and valkey-server under the same load. The servers run on one core, one after the
//! other in each round, and this load generator runs on another core. `benches/run` downloads the other servers and
//! starts this program.
//!
//!     cargo bench --bench side_by_side -- [WORD ...]      only the rows whose names contain one of the words
//!
//! Environment: `ROUNDS` (3), `SCALE` (1; factor for the number of operations), `RIVALS` (`name=binary`, separated by
//! spaces), `ETCD` (binary; without it there is no comparison of clusters), `RESULTS` (directory for the table and the
//! chart), `PATIENCE` (3; seconds to wait for late events), `NEW_REDIS` (binary for the contended locks; default: the
//! first rival), `HOLDFAST_BIN` (another build of holdfast).
//!
//! `cargo test` runs it with few operations and with holdfast only.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a table is what it is for")]

mod cluster;
mod contention;
mod failover;
mod floor;
mod load;
mod many_locks;
mod moments;
mod nodes;
mod report;
mod scale;
mod server;
mod waiters;
mod wire;
mod workloads;

use load::Crowd;
use report::{Figures, Row, median};
use server::Server;
use std::io;
use std::path::Path;
use std::time::Duration;
use workloads::{Kind, Loaded, SYNCED, SYNCED_LATER, WORKLOADS, Workload};

/// A round of a workload with few connections is split into this many.
const PARTS: usize = 5;

struct Options {
    rounds: usize,
    scale: f64,
    words: Vec<String>,
    patience: Duration,
    /// Run as a test: few connections, operations and keys.
    little: bool,
}

fn main() -> io::Result<()> {
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.iter().any(|argument| argument == floor::ARGUMENT) {
        return floor::serve(&arguments);
    }
    let little = !arguments.iter().any(|argument| argument == "--bench");
    arguments.retain(|argument| !argument.starts_with("--"));
    let options = Options {
        rounds: if little { 1 } else { number("ROUNDS", 3.0) as usize },
        scale: number("SCALE", 1.0),
        words: if little { Vec::new() } else { arguments },
        patience: Duration::from_secs_f64(number("PATIENCE", if little { 20.0 } else { 3.0 })),
        little,
    };
    raise_file_limit()?;
    if !little {
        server::pin_load()?;
    }
    let mut servers = vec![Server::start("holdfast", &server::holdfast_binary(), &[])?];
    if !little {
        for rival in std::env::var("RIVALS").unwrap_or_else(|_| "redis=redis-server".into()).split_whitespace() {
            let (name, binary) = rival.split_once('=').ok_or_else(|| io::Error::other("RIVALS: name=binary"))?;
            servers.push(Server::start(name.to_owned().leak(), Path::new(binary), &["--appendonly", "no"])?);
        }
    }
    let loaded = servers.iter().map(Loaded::into_server).collect::<io::Result<Vec<_>>>()?;
    let mut rows = workloads(&options, WORKLOADS, &servers, &loaded)?;
    rows.extend(logged(&options, SYNCED, "always", &servers)?);
    rows.extend(logged(&options, SYNCED_LATER, "everysec", &servers)?);
    let names: Vec<_> = servers.iter().map(|server| server.name).collect();
    let mut text = heading(&options, &servers);
    if !rows.is_empty() {
        text.push_str(&format!("{}\n{}", report::against_the_best(&rows), report::table(&names, &rows)));
    }
    if options.wants(floor::NAME) {
        let is_measured = |it: &&Workload| ["cycle, no pipeline", "PING, no pipeline"].contains(&it.name);
        let measured: Vec<_> = WORKLOADS.iter().filter(is_measured).map(|it| options.fitted(it)).collect();
        text.push_str(&floor::compare(&servers[0], &loaded[0], &measured, options.rounds)?);
    }
    text.push_str(&moments_table(&options, &servers, &loaded)?);
    text.push_str(&lock_manager_tables(&options, &servers)?);
    text.push_str(&many_locks_tables(&options, &servers)?);
    if !little && options.wants(failover::NAME) {
        text.push_str(&failover::measure_all()?);
    }
    if let (Ok(etcd), true) = (std::env::var("ETCD"), options.wants(cluster::NAME)) {
        text.push_str(&cluster::compare(Path::new(&etcd), options.rounds, options.scale)?);
    }
    println!("{text}");
    if let (Ok(results), false) = (std::env::var("RESULTS"), little) {
        std::fs::create_dir_all(&results)?;
        std::fs::write(Path::new(&results).join("table.md"), &text)?;
        std::fs::write(Path::new(&results).join("chart.svg"), report::chart(&names, &rows))?;
    }
    Ok(())
}

/// Raises the limit of open files as far as allowed: one server gets up to ten thousand connections.
fn raise_file_limit() -> nix::Result<()> {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)
}

fn number(name: &str, default: f64) -> f64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}

/// Date, machine and versions, without which absolute figures are meaningless.
fn heading(options: &Options, servers: &[Server]) -> String {
    let date = jiff::ZonedDateTime::now().date();
    let versions: Vec<_> = servers.iter().map(|server| format!("{} {}", server.name, server.version)).collect();
    format!("{date}, {}; {}; median of {} rounds\n\n", machine(), versions.join(", "), options.rounds)
}

/// As `AMD EPYC, 2 cores, Linux 6.1.0`.
fn machine() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cpus = read("/proc/cpuinfo");
    let values = |name: &str| cpus.lines().filter(|line| line.starts_with(name)).collect::<Vec<_>>();
    let model = values("model name").first().and_then(|line| line.split(": ").nth(1)).unwrap_or("unknown CPU");
    let cores = values("processor").len();
    format!("{model}, {cores} cores, Linux {}", read("/proc/sys/kernel/osrelease").trim())
}

impl Options {
    fn wants(&self, name: &str) -> bool {
        self.words.is_empty() || self.words.iter().any(|word| name.contains(word.as_str()))
    }

    fn fitted(&self, workload: &Workload) -> Workload {
        let mut fitted = *workload;
        fitted.operations = (fitted.operations as f64 * self.scale) as u64;
        if self.little {
            fitted.connections = fitted.connections.min(20);
            fitted.operations = fitted.operations.min(400);
            fitted.held = fitted.held.min(1_000);
        }
        fitted
    }
}

/// Runs workloads on additional servers that keep a log.
fn logged(options: &Options, workloads: &[Workload], fsync: &str, plain: &[Server]) -> io::Result<Vec<Row>> {
    if !workloads.iter().any(|workload| options.wants(workload.name)) {
        return Ok(Vec::new());
    }
    let with_log = |server: &Server| server.fresh_with(&["--appendonly", "yes", "--appendfsync", fsync]);
    let servers = plain.iter().map(with_log).collect::<io::Result<Vec<_>>>()?;
    let loaded = servers.iter().map(Loaded::into_server).collect::<io::Result<Vec<_>>>()?;
    self::workloads(options, workloads, &servers, &loaded)
}

fn workloads(options: &Options, all: &[Workload], servers: &[Server], loaded: &[Loaded]) -> io::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for workload in all.iter().filter(|workload| options.wants(workload.name)) {
        let mut workload = options.fitted(workload);
        // The speed of a shared machine changes within seconds. In shorter rounds all servers meet the same speed.
        let parts = if workload.connections <= 50 && !options.little { PARTS } else { 1 };
        workload.operations /= parts as u64;
        let mut figures: Vec<Figures> = servers.iter().map(|_| Figures::default()).collect();
        let connect = |server: &Server, loaded: &Loaded| -> io::Result<Crowd> {
            let mut crowd =
                Crowd::connect(server.address, workload.connections, |index| workload.script(loaded, index))?;
            // The first run is not measured: it includes page faults and the growth of tables and buffers.
            crowd.run(workload.operations / 10)?;
            Ok(crowd)
        };
        for (server, loaded) in servers.iter().zip(loaded) {
            workload.prepare(server, loaded)?;
        }
        for _ in 0..options.rounds * parts {
            for ((server, loaded), figures) in servers.iter().zip(loaded).zip(&mut figures) {
                let mut crowd = connect(server, loaded)?;
                if workload.kind == Kind::SetNx {
                    // Each operation must take a free lock.
                    server.talk()?.ask(&[b"FLUSHALL"])?;
                }
                figures.measure(|| server.cpu_seconds(), || crowd.run(workload.operations))?;
            }
        }
        let rates: Vec<_> = figures.iter().map(|figures| format!("{:.0}", median(&figures.rates))).collect();
        eprintln!("{}: {} ops/s", workload.name, rates.join(", "));
        rows.push(Row { name: workload.name, figures });
    }
    Ok(rows)
}

/// Hand-over, fan-out, event delay and memory: one row for each, one column for each server.
fn moments_table(options: &Options, servers: &[Server], loaded: &[Loaded]) -> io::Result<String> {
    let few = |count: usize| if options.little { count / 100 } else { count };
    let mut lines = Vec::new();
    let mut line = |name: &str, measure: &dyn Fn(&Server, &Loaded) -> io::Result<String>| -> io::Result<()> {
        if options.wants(name) {
            let cells = servers.iter().zip(loaded).map(|(server, loaded)| measure(server, loaded));
            lines.push(format!("| {name} | {} |\n", cells.collect::<io::Result<Vec<_>>>()?.join(" | ")));
        }
        Ok(())
    };
    line("hand-over from one client to the next, p50 / p99", &|server, loaded| {
        let moments = moments::hand_over(server, loaded, 2, few(20_000))?;
        Ok(format!("{} us / {} us", at(&moments, 0.5) / 1000, at(&moments, 0.99) / 1000))
    })?;
    line("hand-over among 50 clients, p50 / p99; holdfast with `LOCK`", &|server, loaded| {
        let moments = match server.name {
            "holdfast" => moments::queue_hand_over(server, 50, few(20_000))?,
            _ => moments::hand_over(server, loaded, 50, few(20_000))?,
        };
        Ok(format!("{} us / {} us", at(&moments, 0.5) / 1000, at(&moments, 0.99) / 1000))
    })?;
    line("PUBLISH to 1,000 subscribers until the last has the message, p50 / p99, CPU", &|server, _| {
        let (moments, cpu) = moments::fan_out(server, few(1_000), few(1_000) as u64)?;
        let (p50, p99) = (at(&moments, 0.5) / 1000, at(&moments, 0.99) / 1000);
        Ok(format!("{p50} us / {p99} us, {:.0} us", cpu * 1e6))
    })?;
    line("SET by another client while 1,000 clients try one lock, p50 / p99 / longest", &|server, loaded| {
        let moments = moments::stampede(server, loaded, few(1_000), few(10_000) as u64 / 100)?;
        let (p50, p99, longest) = (at(&moments, 0.5) / 1000, at(&moments, 0.99) / 1000, moments.times.max() / 1000);
        Ok(format!("{p50} us / {p99} us / {longest} us"))
    })?;
    for others in [10_000, 100_000, 1_000_000] {
        let name = format!("delay of 1,000 `expired` events, {others} other keys, p50 / p99, received");
        line(&name, &|server, _| {
            let moments = moments::expired_lag(server, few(others), options.patience)?;
            if options.little && moments.times.len() < moments.expected {
                return Err(io::Error::other("events are missing"));
            }
            if moments.times.is_empty() {
                return Ok("none received".to_owned());
            }
            let (p50, p99) = (at(&moments, 0.5) as f64 / 1e6, at(&moments, 0.99) as f64 / 1e6);
            Ok(format!("{p50:.2} ms / {p99:.2} ms, {}", moments.times.len()))
        })?;
    }
    line("memory per held lock, 1,000,000 locks", &|server, _| {
        Ok(format!("{:.0} bytes", moments::bytes_a_lock(server, few(1_000_000))?))
    })?;
    line("500,000 session locks: memory for each, and use of a core while idle", &|server, _| match server.name {
        "holdfast" => moments::session_locks(server, few(500_000), Duration::from_millis(few(30_000) as u64))
            .map(|(bytes, cpu)| format!("{bytes:.0} bytes, {:.1} %", cpu * 100.0)),
        _ => Ok("no such locks".to_owned()),
    })?;
    if lines.is_empty() {
        return Ok(String::new());
    }
    let names: Vec<_> = servers.iter().map(|server| server.name).collect();
    let head = format!("\n| measurement | {} |\n|---|{}\n", names.join(" | "), "---|".repeat(names.len()));
    Ok(head + &lines.concat())
}

/// Contended locks, long queues, and the search for deadlocks.
fn lock_manager_tables(options: &Options, servers: &[Server]) -> io::Result<String> {
    let (holdfast, mut text) = (&servers[0], String::new());
    let (waiters, second) =
        if options.little { (100, Duration::from_millis(100)) } else { (10_000, Duration::from_secs(1)) };
    if options.wants(contention::NAME) {
        let rival = match std::env::var("NEW_REDIS") {
            Ok(binary) => Server::start("redis", Path::new(&binary), &["--appendonly", "no"])?,
            Err(_) => servers.get(1).unwrap_or(holdfast).fresh()?,
        };
        text += &contention::compare(&holdfast.fresh()?, &rival, options.rounds, second.mul_f64(options.scale))?;
    }
    if options.wants(waiters::GRANTS) {
        text += &waiters::compare_grants(holdfast, waiters, options.rounds.min(3))?;
    }
    if options.wants(waiters::SEARCH) {
        // The server searches once a second, among the waits that are older than a second.
        text += &waiters::measure_search(holdfast, waiters, second.mul_f64(3.5))?;
    }
    Ok(text)
}

/// The restart and the memory with a million locks. Ten million only if a word asks for them.
fn many_locks_tables(options: &Options, servers: &[Server]) -> io::Result<String> {
    let (locks, pause_s) = if options.little { (100, 0) } else { (1_000_000, 3) };
    let mut text = String::new();
    if options.wants(many_locks::RESTART) {
        text += &many_locks::compare_restarts(servers, locks, options.rounds)?;
    }
    if options.wants(many_locks::MEMORY) {
        text += &many_locks::compare_memory(locks, Duration::from_secs(pause_s))?;
    }
    if options.words.iter().any(|word| word == scale::NAME) {
        text += &scale::compare(locks)?;
    }
    Ok(text)
}

/// The quantile of the measured times.
fn at(moments: &moments::Moments, quantile: f64) -> u64 {
    moments.times.value_at_quantile(quantile)
}
