//! `holdfast audit`: finds unsafe locks in the output of MONITOR. It changes nothing, and keeps no stored value.
//!
//! 1. **Input:** `source` delivers the bytes of a `server` or a capture, and `reader` turns them into each `line`.
//! 2. **Meaning:** `traffic` turns a command or a whole `script` into an `action`, and an `event` that names its key.
//! 3. **Rules:** MONITOR has no replies, so `model` follows each `key` that may be a lock, in a bounded `table`.
//!    [`crate::lock::leases::overlap`] proves overlaps, and `suspects` guesses where a request names no owner. `demand`
//!    notices a key that is never released.
//! 4. **Result:** `names` has a `statistics` for each name, which decides on each `finding` of the `report`. Each has a
//!    `remedy`.

mod action;
mod demand;
mod event;
mod finding;
mod key;
pub(super) mod line;
mod model;
mod names;
pub(super) mod reader;
mod remedy;
mod report;
mod script;
mod server;
mod source;
mod statistics;
mod suspects;
mod table;
#[cfg(test)]
mod tests;
mod traffic;

use super::arguments::{Servers, seconds};
use super::console::{self, Progress};
use super::entry::exact_duration;
use super::outcome::{Exit, Outcome};
use super::signals::Signals;
use super::system::{Uptime, now};
use names::Names;
use nix::sys::signal::Signal::{self, SIGCONT};
use reader::CaptureReader;
use report::Report;
use server::Warning;
use source::{Backlog, Source};
use std::path::PathBuf;
use std::time::Duration;
use traffic::Traffic;

pub(super) const HELP: &str = "\
The audit only reads, but MONITOR slows the server while it runs. A capture can be in UTF-8, or in UTF-16 with a byte
order mark. A last line without a line break is skipped, because it may be cut off.

These findings can be certain: overlap, outlived-lease, no-ttl, two-step (SETNX and then EXPIRE), plain-del and
get-then-del (a release without an atomic owner check), and blind-renewal. These are only likely: never-released
(clients kept asking for 30 seconds, or half of a shorter audit), del-after-failure, constant-owner, and near-lease (the
work took 75% of a lease that is never renewed). HOLDS counts an attempt only once a release, a renewal or a script has
shown that the key can be acquired. If the audit cannot keep up, it disconnects and reports what it has seen.

ACL permissions: +monitor. For warnings about eviction and replicas, also +info.

Fields of --json:
  summary, certain, likely            the last line of the report, and the numbers of findings
  commands, skipped-lines, period-ms  how much was read, and the time from the first command to the last
  locks             for each name: name, its certainty as a lock, recognised (it has the format of a lock, or most holds
                    are released), holds, releases, refusals, the shortest lease-ms, longest-hold-ms and findings
  findings          of a lock: id, certainty, count, problem, remedy, the corrected command, and an example with key,
                    db, client, at (Unix milliseconds) and detail
  notes             sentences that say what to do next
  missing-commands  each command that holdfast lacks, and its calls
  warnings          a text and an id: eviction, replicas, one-shard, no-info or too-many-keys. After an early end also
                    interrupted, disconnected or fell-behind

Exit codes:
  0   no certain finding                69  no server is reachable, it lacks MONITOR, or the audit was cut off
  1   a certain finding                 74  the capture cannot be read, or has no command
  64  invalid arguments, or a replica   77  wrong password, or permission denied
After a signal such as Ctrl-C, the code is 128 + its number. A certain finding gives 1 even if the audit ended early.

Example:
  holdfast audit --url redis://staging:6379 --duration 60s";

const DEFAULT_DURATION: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub(super) struct AuditArguments {
    /// Stop after this time, such as 30s or 5m [default: 60s, or the end of --file]
    #[arg(long, value_name = "TIME", value_parser = positive_seconds)]
    duration: Option<Duration>,
    /// Read the output of `redis-cli monitor` from this file instead of a server, or from standard input with -
    #[arg(long)]
    file: Option<PathBuf>,
    /// Treat the keys that match this pattern as certain locks, such as 'jobs:*', besides '*lock*'. You can repeat it
    #[arg(long, value_name = "PATTERN")]
    lock_names: Vec<String>,
    /// Leave out the keys and names that match this pattern, such as 'cache:*'. You can repeat it
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Print whole keys, even those that may be data and contain a secret
    #[arg(long)]
    show_keys: bool,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    servers: Servers,
}

fn positive_seconds(text: &str) -> Result<Duration, &'static str> {
    Some(seconds(text)?).filter(|time| !time.is_zero()).ok_or("expected a time above 0")
}

pub(super) async fn run(arguments: AuditArguments) -> Result<Outcome, Outcome> {
    let mut signals = Signals::listen();
    let (source, duration, mut warnings) = if let Some(path) = &arguments.file {
        (Source::capture(path.clone()), arguments.duration, Vec::new())
    } else {
        console::note("MONITOR slows the server, and can halve its throughput while the audit runs");
        let (connection, warnings) = tokio::select! {
            connected = server::monitor(&arguments.servers) => connected?,
            signal = signals.next_ending() => return Err(Outcome::silent(Outcome::code_of_signal(signal))),
        };
        let duration = arguments.duration.unwrap_or(DEFAULT_DURATION);
        let time = exact_duration(duration.as_millis() as i64);
        console::note(format_args!("watching for {time}; press Ctrl-C to get the report earlier"));
        (Source::Server(connection), Some(duration), warnings)
    };
    let mut audit = Audit::new(Names::new(&arguments.lock_names, &arguments.exclude));
    let early_end = audit.watch(source, duration, &mut signals).await?;
    warnings.extend(early_end.map(EarlyEnd::warning));
    audit.finish();
    if arguments.file.is_some() && audit.reader.commands == 0 {
        return Err(Exit::File.because(format_args!(
            "the input has no complete command in the format of `redis-cli monitor` (skipped lines: {})",
            audit.reader.skipped
        )));
    }
    let report = Report::new(&audit.reader, &audit.traffic, arguments.show_keys, warnings);
    // An audit that has not seen all of its time proves nothing, unless it has found something.
    let code = if report.count_findings(true) > 0 { 1 } else { early_end.map_or(0, EarlyEnd::exit_code) };
    Ok(Outcome { code, ..Outcome::done(arguments.json, &report.to_json(), &report) })
}

/// Why an audit has ended before its time.
#[derive(Clone, Copy)]
enum EarlyEnd {
    Interrupted(Signal),
    Disconnected,
    FellBehind,
}

impl EarlyEnd {
    fn warning(self) -> Warning {
        let (id, why) = match self {
            Self::Interrupted(_) => ("interrupted", "it was interrupted"),
            Self::Disconnected => ("disconnected", "the connection was lost"),
            Self::FellBehind => ("fell-behind", "it fell behind, and the backlog would fill the server's memory"),
        };
        (id, format!("The audit ended early, because {why}."))
    }

    fn exit_code(self) -> u8 {
        match self {
            Self::Interrupted(signal) => Outcome::code_of_signal(signal),
            Self::Disconnected | Self::FellBehind => Exit::Unavailable as u8,
        }
    }
}

struct Audit {
    reader: CaptureReader,
    traffic: Traffic,
}

impl Audit {
    fn new(names: Names) -> Self {
        let mut traffic = Traffic::default();
        traffic.model.names = names;
        Self { reader: CaptureReader::default(), traffic }
    }

    /// Reads the source and closes it. Returns the reason if the audit has ended early.
    async fn watch(
        &mut self,
        mut source: Source,
        duration: Option<Duration>,
        signals: &mut Signals,
    ) -> Result<Option<EarlyEnd>, Outcome> {
        const TICK: Duration = Duration::from_millis(50);
        let (start, is_live) = (now(), matches!(source, Source::Server(_)));
        let (mut progress, mut backlog) = (Progress::new(), Backlog::default());
        let mut ticks = tokio::time::interval(TICK);
        while now() - start < duration.unwrap_or(Uptime::MAX) {
            let chunk = tokio::select! {
                biased;
                // Ctrl-Z ends the audit too, because the server would buffer its output for a suspended process.
                signal = signals.next() => match signal {
                    SIGCONT => continue,
                    _ => return Ok(Some(EarlyEnd::Interrupted(signal))),
                },
                chunk = source.next() => chunk.transpose()?,
                _ = ticks.tick() => Some(Vec::new()),
            };
            let Some(bytes) = chunk else {
                // Editors and shells drop the last line break of a file.
                if !is_live {
                    self.read(b"\n");
                }
                return Ok(is_live.then_some(EarlyEnd::Disconnected));
            };
            self.read(&bytes);
            match self.reader.period {
                _ if !is_live => {}
                None => self.traffic.model.idle_start_ms = (now() - start).as_millis() as i64,
                Some((_, sent)) if backlog.is_too_long_after(bytes.len(), sent, now()) => {
                    return Ok(Some(EarlyEnd::FellBehind));
                }
                Some(_) => {}
            }
            progress.show(format_args!("read {} commands in {}s", self.reader.commands, (now() - start).as_secs()));
        }
        Ok(None)
    }

    fn read(&mut self, bytes: &[u8]) {
        self.reader.read(bytes, |line| self.traffic.add(line));
    }

    fn finish(&mut self) {
        let is_cut_off = self.reader.skip_rest();
        self.traffic.end_script(!is_cut_off);

        let (start, end) = self.reader.period.unwrap_or_default();
        self.traffic.model.finish(start, end);
    }
}
