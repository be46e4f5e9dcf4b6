//! LATENCY: how long commands took (histograms, while `latency-tracking` is on), and events that took at least
//! `latency-monitor-threshold`.
//!
//! Of the events of Redis 7.0 there are `command`, `fast-command` and `expire-cycle`. The others are about forks, the
//! AOF and eviction, which holdfast does not have.

use super::info::each_row;
use crate::base::limits::LATENCY_SAMPLES_MAX;
use crate::config::Config;
use crate::database::command::{Command, CommandError, Flags, Group, Spec};
use crate::execution::engine::{
    Call, Durations, Engine, Flow, Observer, RegisteredCommand, ServerCommand, ServerContext, ServerResult,
};
use crate::protocol::reply::Sink;
use ahash::AHashMap;
use std::collections::{BTreeMap, VecDeque};

pub(crate) const COMMANDS: &[ServerCommand] = &[LATENCY];

const FLAGS: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE);
const PER_NODE: &[&str] = &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"];

const LATENCY: ServerCommand = Command {
    spec: Spec {
        since: "2.8.13",
        summary: "A container for commands on slow events and durations.",
        ..Spec::new("latency", -2, Group::Server, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ServerCommand::engine(sub("doctor", 2, "Returns a report on slow events.", ""), doctor),
        ServerCommand::engine(sub("graph", 3, "Draws the samples of an event.", "event"), graph),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                ..sub(
                    "histogram",
                    -2,
                    "Returns the distribution of the durations of each command.",
                    "[command [command ...]]",
                )
            },
            histogram,
        ),
        ServerCommand::engine(
            sub("history", 3, "Lists the samples of an event: the time, and the duration in milliseconds.", "event"),
            history,
        ),
        ServerCommand::engine(
            sub("latest", 2, "Lists all events, each with its newest and its longest sample.", ""),
            latest,
        ),
        ServerCommand::engine(
            Spec {
                tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
                ..sub("reset", -2, "Deletes the samples of some events, or of all.", "[event [event ...]]")
            },
            reset,
        ),
        ServerCommand::engine(
            Spec {
                flags: Flags::LOADING.union(Flags::STALE),
                tips: &[],
                ..sub("help", 2, "Lists the subcommands.", "")
            },
            |cx, out| cx.help(out),
        ),
    ],
};

const fn sub(name: &'static str, arity: i32, summary: &'static str, syntax: &'static str) -> Spec {
    Spec { since: "2.8.13", summary, syntax, tips: PER_NODE, ..Spec::new(name, arity, Group::Server, FLAGS) }
}

/// The Unix time in seconds, and the duration in milliseconds.
type Sample = (i64, u64);

/// The newest samples of one event.
#[derive(Debug, Default)]
struct Series {
    samples: VecDeque<Sample>,
    worst_ms: u64,
}

impl Series {
    /// Of several samples in one second, only the longest is kept (Redis 7.0).
    fn add(&mut self, at_s: i64, elapsed_ms: u64) {
        self.worst_ms = self.worst_ms.max(elapsed_ms);
        if let Some((last_s, last_ms)) = self.samples.back_mut()
            && *last_s == at_s
        {
            *last_ms = (*last_ms).max(elapsed_ms);
            return;
        }
        if self.samples.len() == LATENCY_SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back((at_s, elapsed_ms));
    }
}

/// The samples of each event that took at least `latency-monitor-threshold`.
#[derive(Debug, Default)]
pub(super) struct LatencyMonitor {
    events: BTreeMap<&'static str, Series>,
}

impl LatencyMonitor {
    fn series(&self, event: &[u8]) -> Option<&Series> {
        self.events.iter().find(|(name, _)| name.as_bytes() == event).map(|(_, series)| series)
    }

    /// Records an event if it took at least `latency-monitor-threshold`.
    fn add(&mut self, engine: &Engine, event: &'static str, elapsed_us: i64) {
        if elapsed_us < self.calls_from_us(engine.config()) {
            return;
        }
        let at_s = engine.clock().wall_us().div_euclid(1_000_000);
        self.events.entry(event).or_default().add(at_s, elapsed_us as u64 / 1000);
    }
}

impl Observer for LatencyMonitor {
    fn calls_from_us(&self, config: &Config) -> i64 {
        match config.latency_monitor_threshold_ms {
            0 => i64::MAX,
            threshold_ms => i64::try_from(threshold_ms.saturating_mul(1000)).unwrap_or(i64::MAX),
        }
    }

    fn command_ended(&mut self, engine: &mut Engine, call: Call<'_>, elapsed_us: i64, _: bool) {
        self.add(engine, if call.row.is(Flags::FAST) { "fast-command" } else { "command" }, elapsed_us);
    }

    fn expiry_ended(&mut self, engine: &mut Engine, elapsed_us: i64) {
        self.add(engine, "expire-cycle", elapsed_us);
    }
}

fn latest(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let events = &cx.engine.observer::<LatencyMonitor>().events;
    out.array(events.len());
    for (name, series) in events {
        let (at_s, elapsed_ms) = series.samples.back().copied().unwrap_or_default();
        out.array(4);
        out.bulk(name.as_bytes());
        out.int(at_s);
        out.int(elapsed_ms as i64);
        out.int(series.worst_ms as i64);
    }
    Ok(Flow::Next)
}

fn history(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let Some(series) = cx.engine.observer::<LatencyMonitor>().series(cx.args[2]) else {
        out.array(0);
        return Ok(Flow::Next);
    };
    out.array(series.samples.len());
    for (at_s, elapsed_ms) in &series.samples {
        out.array(2);
        out.int(*at_s);
        out.int(*elapsed_ms as i64);
    }
    Ok(Flow::Next)
}

fn reset(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let names = &cx.args[2..];
    let events = &mut cx.engine.observer::<LatencyMonitor>().events;
    let before = events.len();
    events.retain(|event, _| !names.is_empty() && !names.contains(&event.as_bytes()));
    out.int((before - events.len()) as i64);
    Ok(Flow::Next)
}

fn graph(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let event = cx.args[2];
    let now_s = cx.engine.clock().wall_us().div_euclid(1_000_000);
    let Some(series) = cx.engine.observer::<LatencyMonitor>().series(event) else {
        return Err(CommandError::quoting(&[b"ERR No samples available for event '", event, b"'"]));
    };
    out.verbatim(b"txt", draw(&String::from_utf8_lossy(event), series, now_s).as_bytes());
    Ok(Flow::Next)
}

/// One column of four rows for each sample, the newest at the right. The age of the sample is below its column, one
/// character per line.
fn draw(name: &str, series: &Series, now_s: i64) -> String {
    const COLUMNS: usize = 80;
    const ROWS: u64 = 4;
    const TIPS: [char; 3] = ['_', 'o', '#'];
    let values = || series.samples.iter().map(|(_, elapsed_ms)| *elapsed_ms);
    let (low, high) = (values().min().unwrap_or(0), values().max().unwrap_or(0));
    let worst = series.worst_ms;
    let mut text =
        format!("{name} - high {high} ms, low {low} ms (all time high {worst} ms)\n{}\n", "-".repeat(COLUMNS));
    let steps = ROWS * TIPS.len() as u64;
    let height = |elapsed_ms: u64| (elapsed_ms - low) * (steps - 1) / (high - low).max(1);
    let samples: Vec<Sample> = series.samples.iter().copied().collect();
    for chunk in samples.chunks(COLUMNS) {
        for row in (0..ROWS).rev() {
            text.extend(chunk.iter().map(|(_, elapsed_ms)| {
                let steps_here = height(*elapsed_ms).checked_sub(row * TIPS.len() as u64);
                steps_here.map_or(' ', |steps| TIPS.get(steps as usize).copied().unwrap_or('|'))
            }));
            text.push('\n');
        }
        let ages: Vec<Vec<char>> = chunk.iter().map(|(at_s, _)| age(now_s - at_s).chars().collect()).collect();
        for line in 0..ages.iter().map(Vec::len).max().unwrap_or(0) {
            text.extend(ages.iter().map(|age| age.get(line).copied().unwrap_or(' ')));
            text.push('\n');
        }
    }
    text
}

fn age(seconds: i64) -> String {
    match seconds {
        ..60 => format!("{seconds}s"),
        60..3600 => format!("{}m", seconds / 60),
        3600..86_400 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

fn doctor(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let threshold_ms = cx.engine.config().latency_monitor_threshold_ms;
    let events = &cx.engine.observer::<LatencyMonitor>().events;
    let mut report = String::new();
    if threshold_ms == 0 {
        report
            .push_str("The latency monitor is off. CONFIG SET latency-monitor-threshold <milliseconds> turns it on.\n");
    } else if events.is_empty() {
        report.push_str("No event has taken as long as latency-monitor-threshold.\n");
    }
    for (name, series) in events {
        let count = series.samples.len() as u64;
        let sum: u64 = series.samples.iter().map(|(_, elapsed_ms)| elapsed_ms).sum();
        report.push_str(&format!(
            "{name}: {count} seconds with slow events, {} ms on average, {} ms at most.\n",
            sum / count.max(1),
            series.worst_ms
        ));
    }
    if !events.is_empty() {
        report.push_str("SLOWLOG GET lists these commands. Usually they are scripts, or commands on large values.\n");
    }
    out.verbatim(b"txt", report.as_bytes());
    Ok(Flow::Next)
}

/// The name of a container command selects all its subcommands. The reply skips commands without calls and unknown
/// names.
fn histogram(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (commands, stats) = (cx.engine.commands(), cx.engine.stats());
    let mut rows = Vec::new();
    let mut add = |row: &'static RegisteredCommand| rows.push(row);
    if cx.args.len() == 2 {
        each_row(commands.rows(), &mut add);
    }
    for name in &cx.args[2..] {
        let mut words = name.splitn(2, |byte| *byte == b'|');
        let row = words.next().and_then(|word| commands.find(word));
        match (row, words.next()) {
            (Some(row), None) => each_row(std::slice::from_ref(row), &mut add),
            (Some(row), Some(word)) => row.subcommand(word).into_iter().for_each(&mut add),
            (None, _) => {}
        }
    }
    // A request can repeat a name many times.
    let mut histograms = AHashMap::new();
    for row in &rows {
        histograms.entry(row.id).or_insert_with(|| {
            let durations = stats.durations(row.id)?;
            Some((durations.len() as i64, cumulative(&durations)))
        });
    }
    rows.retain(|row| histograms[&row.id].is_some());
    out.map(rows.len());
    for row in rows {
        let Some((calls, steps)) = &histograms[&row.id] else { continue };
        out.bulk(row.full_name.as_bytes());
        out.map(2);
        out.bulk(b"calls");
        out.int(*calls);
        out.bulk(b"histogram_usec");
        out.map(steps.len());
        for (below_us, count) in steps {
            out.int(*below_us as i64);
            out.int(*count as i64);
        }
    }
    Ok(Flow::Next)
}

/// How many calls took up to 1.024 us, up to 2.048 us and so on. Each bound is given in microseconds as Redis 7.0
/// rounds it. Bounds that add no call are left out.
fn cumulative(durations: &Durations) -> Vec<(u64, u64)> {
    const FIRST_NS: u64 = 1024;
    let last_ns = (1 << 30) - 1;
    let mut steps: Vec<(u64, u64)> = Vec::new();
    let mut bound_ns = FIRST_NS;
    let mut count = 0;
    for value in durations.iter_recorded() {
        let reached_ns = |bound_ns| durations.highest_equivalent(bound_ns).min(last_ns);
        while value.value_iterated_to() > reached_ns(bound_ns) {
            bound_ns *= 2;
        }
        let shown_us = reached_ns(bound_ns) / 1000;
        count += value.count_since_last_iteration();
        match steps.last_mut() {
            Some((last_us, last_count)) if *last_us == shown_us => *last_count = count,
            _ => steps.push((shown_us, count)),
        }
    }
    steps
}

/// The value of a `latency_percentiles_usec_` line: `p50=1.003,p99.9=2.015`.
pub(super) fn percentiles(durations: &Durations, percentiles: &[f64]) -> String {
    let parts = percentiles.iter().map(|percentile| {
        let name = format!("{percentile:.6}");
        let name = name.trim_end_matches('0').trim_end_matches('.');
        format!("p{name}={:.3}", durations.value_at_quantile(percentile / 100.0) as f64 / 1000.0)
    });
    parts.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::transcript::{Stage, check, check_with, split};

    fn of(values_ns: &[u64]) -> Durations {
        let mut durations = Durations::new_with_bounds(1, 1_000_000_000, 2).expect("bounds");
        values_ns.iter().for_each(|value| durations.saturating_record(*value));
        durations
    }

    #[test]
    fn steps_and_percentiles_are_shown_as_redis_shows_them() {
        let durations = of(&[1, 2000, 2000, 1_050_000, 20_000_000, 999_000_000]);
        assert_eq!(cumulative(&durations), [(1, 1), (2, 3), (1056, 4), (33_816, 5), (1_073_741, 6)]);
        assert_eq!(percentiles(&of(&[10_000]), &[50.0, 99.9]), "p50=10.047,p99.9=10.047");
        assert_eq!(percentiles(&of(&[42_000]), &[100.0, 0.0]), "p100=42.239,p0=41.984");
        assert_eq!(percentiles(&of(&[1]), &[]), "");
    }

    #[test]
    fn graph_has_one_column_for_each_sample() {
        let mut series = Series::default();
        for (at_s, elapsed_ms) in [(10, 20), (10, 7), (11, 1100)] {
            series.add(at_s, elapsed_ms);
        }
        let drawn = draw("command", &series, 11);
        let lines: Vec<&str> = drawn.lines().collect();
        assert_eq!(lines[0], "command - high 1100 ms, low 20 ms (all time high 1100 ms)");
        assert_eq!(lines[2..], [" #", " |", " |", "_|", "10", "ss"]);
    }

    #[test]
    fn slow_events_are_listed_until_reset() {
        check_with(
            &["--enable-debug-command", "yes"],
            r#"
            A: LATENCY LATEST
            A= []
            A: LATENCY HISTORY foo
            A= []
            A: LATENCY GRAPH foo
            A= -ERR No samples available for event 'foo'
            A: DEBUG SLEEP 0.02
            A= +OK
            A: LATENCY LATEST
            A= []
            A: CONFIG SET latency-monitor-threshold 10
            A= +OK
            A: DEBUG SLEEP 0.02
            A= +OK
            A: LATENCY LATEST
            A= [["command", :1700000000, :20, :20]]
            A: LATENCY HISTORY command
            A= [[:1700000000, :20]]
            A: LATENCY RESET foo
            A= :0
            A: LATENCY RESET foo command
            A= :1
            A: LATENCY LATEST
            A= []
            A: LATENCY HISTORY
            A= -ERR wrong number of arguments for 'latency|history' command
            "#,
        );
    }

    /// With work for each repetition, this takes minutes.
    #[test]
    fn repeated_names_cost_little() {
        let mut stage = Stage::new();
        stage.play("A: CONFIG RESETSTAT\nA= +OK");
        stage.send("A", split(&format!("LATENCY HISTOGRAM{}", " config".repeat(50_000))));
        assert!(stage.take_bytes("A").starts_with(b"*100000\r\n$16\r\nconfig|resetstat"));
    }

    #[test]
    fn histograms_stop_counting_while_latency_tracking_is_off() {
        check(
            r##"
            A: CONFIG RESETSTAT
            A= +OK
            A: LATENCY HISTOGRAM config
            A= ["config|resetstat", ["calls", :1, "histogram_usec", [:1, :1]]]
            A: LATENCY HISTOGRAM nosuch echo
            A= []
            A: CONFIG SET latency-tracking no
            A= +OK
            A: ECHO x
            A= "x"
            A: LATENCY HISTOGRAM echo CONFIG|resetstat
            A= ["config|resetstat", ["calls", :1, "histogram_usec", [:1, :1]]]
            A: INFO latencystats
            A= "# Latencystats\r\n"
            "##,
        );
    }
}
