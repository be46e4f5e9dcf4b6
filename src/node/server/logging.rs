//! The log: lines in the format of redis-server, `PID:M 01 Dec 2026 10:20:30.123 * text`, to a file or to standard
//! output.
//!
//! The field `limited` marks events that clients can cause without a password. Only [`LOG_LINES_PER_MINUTE_MAX`] of
//! each such event are logged, so that an unauthenticated client cannot fill the disk.

use super::StartError;
use super::log_output::LogOutput;
use crate::base::limits::LOG_LINES_PER_MINUTE_MAX;
use crate::base::secrets::hide_all_user_data;
use crate::base::time::{Clock, Millis};
use crate::config::{Config, LogLevel};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// The [`severity`] of the least severe level that is logged. One process has one log.
static LEVEL: AtomicU8 = AtomicU8::new(0);
static OUTPUT: OnceLock<Arc<LogOutput>> = OnceLock::new();

/// Starts logging all events of this process.
///
/// # Errors
/// The thread that writes the log does not start.
pub(crate) fn start_log(config: &Config) -> Result<(), StartError> {
    set_level(config.loglevel);
    hide_all_user_data(config.hide_user_data_from_log);
    let output = LogOutput::start(config.logfile.as_ref().map(|path| config.dir.join(path)))?;
    let log = Log::new(Arc::clone(OUTPUT.get_or_init(|| output)), Arc::new(Clock::system()));
    // Fails if there is a log already: a second server in the same process uses the log of the first.
    let _ = tracing::subscriber::set_global_default(tracing_subscriber::registry().with(log));
    Ok(())
}

/// Must be called before the process ends. Waits up to two seconds until all lines are written.
pub(crate) fn flush_log() {
    OUTPUT.get().inspect(|output| output.flush());
}

/// CONFIG SET loglevel.
pub(super) fn set_level(level: LogLevel) {
    LEVEL.store(severity(level), Ordering::Relaxed);
    // `tracing` caches for each event whether it is logged.
    tracing::callsite::rebuild_interest_cache();
}

fn severity(level: LogLevel) -> u8 {
    match level {
        LogLevel::Debug => 0,
        LogLevel::Verbose => 1,
        LogLevel::Notice => 2,
        LogLevel::Warning => 3,
        LogLevel::Nothing => 4,
    }
}

/// The [`severity`] of a level of `tracing`, and the character that Redis prints for it.
fn redis_level(level: &Level) -> (u8, char) {
    match *level {
        Level::ERROR | Level::WARN => (3, '#'),
        Level::INFO => (2, '*'),
        Level::DEBUG => (1, '-'),
        Level::TRACE => (0, '.'),
    }
}

struct Log {
    output: Arc<LogOutput>,
    clock: Arc<Clock>,
    quotas: Mutex<HashMap<Identifier, Quota>>,
    wait_budget: Mutex<WaitBudget>,
}

impl Log {
    fn new(output: Arc<LogOutput>, clock: Arc<Clock>) -> Self {
        Self { output, clock, quotas: Mutex::default(), wait_budget: Mutex::default() }
    }

    /// Writes one entry. Further lines of its text are indented, so that no text of a client looks like an entry.
    fn write(&self, level: &Level, text: &str) {
        let mark = redis_level(level).1;
        let text = text.replace(['\n', '\r'], "\n  ");
        let line = format!("{}:M {} {mark} {text}\n", std::process::id(), crate::base::time::log_stamp());
        let (is_error, start_us) = (*level == Level::ERROR, self.clock.now_us());
        let waits = is_error || self.wait_budget.lock().allows_wait(start_us);
        self.output.add(&line, is_error, waits);
        if waits {
            self.wait_budget.lock().spend(start_us, self.clock.now_us() - start_us);
        }
    }
}

/// Limits the time for which threads wait until their lines are written: 100 ms at once, then a tenth of all time.
/// Otherwise many lines, or a slow disk, would stop all clients.
#[derive(Default)]
struct WaitBudget {
    /// When the budget is full again.
    full_at_us: i64,
}

impl WaitBudget {
    fn allows_wait(&self, now_us: i64) -> bool {
        self.full_at_us - now_us < 1_000_000
    }

    fn spend(&mut self, start_us: i64, waited_us: i64) {
        self.full_at_us = self.full_at_us.max(start_us) + 10 * waited_us;
    }
}

impl<S: Subscriber> Layer<S> for Log {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        metadata.target().starts_with("holdfast") && redis_level(metadata.level()).0 >= LEVEL.load(Ordering::Relaxed)
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let count = match metadata.fields().field("limited") {
            Some(_) => self.quotas.lock().entry(metadata.callsite()).or_default().count(self.clock.now()),
            None => 0,
        };
        if count > LOG_LINES_PER_MINUTE_MAX {
            return;
        }
        let mut message = Message::default();
        event.record(&mut message);
        self.write(metadata.level(), &message.0);
        if count == LOG_LINES_PER_MINUTE_MAX {
            self.write(metadata.level(), "Similar lines are omitted for up to a minute");
        }
    }
}

/// Counts one `limited` event in the current minute.
#[derive(Default)]
struct Quota {
    minute_start: Option<Millis>,
    count: u32,
}

impl Quota {
    /// Counts an event that happens `now`. Returns how often it has happened in this minute.
    fn count(&mut self, now: Millis) -> u32 {
        if self.minute_start.is_none_or(|start| now.since(start) >= 60_000) {
            *self = Self { minute_start: Some(now), count: 0 };
        }
        self.count = self.count.saturating_add(1);
        self.count
    }
}

#[derive(Default)]
struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::transcript::Scratch;
    use std::fs;
    use std::path::Path;

    /// Calls `act` with a log into a file. Passes the clock of the log, the path of the file, and a function that reads
    /// the lines without process id and time.
    fn with_log(act: impl FnOnce(&Clock, &Path, &dyn Fn() -> Vec<String>)) {
        let dir = Scratch::new();
        let file = dir.path().join("log");
        let clock = Arc::new(Clock::manual(Millis(1)));
        let output = LogOutput::start(Some(file.clone())).expect("a thread");
        let log = Log::new(Arc::clone(&output), Arc::clone(&clock));
        let lines = || {
            output.flush();
            let text = fs::read_to_string(&file).unwrap_or_default();
            text.lines().map(|line| line.splitn(6, ' ').nth(5).unwrap_or_default().to_owned()).collect()
        };
        let subscriber = tracing_subscriber::registry().with(log);
        tracing::subscriber::with_default(subscriber, || act(&clock, &file, &lines));
    }

    #[test]
    fn first_line_after_log_rotation_creates_a_new_file() {
        with_log(|_, file, lines| {
            tracing::info!("first");
            assert_eq!(lines(), ["* first"]);
            fs::rename(file, file.with_extension("1")).expect("it exists");
            tracing::warn!("second");
            assert_eq!(lines(), ["# second"]);
        });
    }

    #[test]
    fn log_continues_when_its_removed_directory_exists_again() {
        with_log(|_, file, lines| {
            let dir = file.parent().expect("a directory");
            fs::remove_dir_all(dir).expect("it exists");
            tracing::info!("lost");
            assert!(lines().is_empty());
            fs::create_dir(dir).expect("it is gone");
            tracing::info!("found");
            assert_eq!(lines(), ["* found"]);
        });
    }

    #[test]
    fn text_with_several_lines_is_one_entry() {
        with_log(|_, file, lines| {
            tracing::info!("first\n1:M 24 Dec 2026 10:00:00.000 # second\r3");
            assert_eq!(lines().len(), 3);
            let text = fs::read_to_string(file).expect("the log");
            assert!(text.ends_with(" * first\n  1:M 24 Dec 2026 10:00:00.000 # second\n  3\n"), "{text}");
        });
    }

    #[test]
    fn threads_wait_for_a_slow_file_only_a_tenth_of_the_time() {
        let (mut budget, mut waited_us) = (WaitBudget::default(), 0);
        for now_us in (0..60_000_000).step_by(30_000) {
            if budget.allows_wait(now_us) {
                budget.spend(now_us, 30_000);
                waited_us += 30_000;
            }
        }
        assert!((5_900_000..6_200_000).contains(&waited_us), "{waited_us}");
    }

    #[test]
    fn limited_event_is_logged_ten_times_a_minute() {
        with_log(|clock, _, lines| {
            let attack = || (0..100).for_each(|n| tracing::warn!(limited = true, "attack {n}"));
            attack();
            assert_eq!(lines().len(), 11);
            assert_eq!(lines()[9..], ["# attack 9", "# Similar lines are omitted for up to a minute"]);
            tracing::warn!(limited = true, "another");
            tracing::warn!("no limit");
            assert_eq!(lines()[11..], ["# another", "# no limit"]);
            clock.advance_us(60_000_000);
            attack();
            assert_eq!(lines().len(), 24);
        });
    }
}
