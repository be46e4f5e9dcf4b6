//! Compaction, which replaces the entries of the journal by a snapshot: BGREWRITEAOF, and when the server starts one
//! itself.

use super::{SnapshotKind, Storage};
use crate::base::time::Millis;
use crate::config::Config;
use crate::database::command::{CommandError, Flags, Group, Spec};
use crate::execution::engine::commands::{Context, Flow, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;
use crate::storage::journal::WalStatus;
use std::io;

pub(crate) const COMMANDS: &[ServerCommand] = &[BGREWRITEAOF];

/// The pause after a failed compaction before the server starts another one by itself.
const RETRY_S: i64 = 60;

/// The shortest such pause while the disk is full.
const FULL_RETRY_S: i64 = 3;

/// The shortest pause between compactions on a full disk if little was logged since the last one.
const FULL_INTERVAL_S: i64 = 10;

/// The engine checks whether a compaction is due each time it has appended this many bytes. Clients can fill a small
/// disk between two ticks.
const CHECK_INTERVAL_BYTES: usize = 256 << 10;

const BGREWRITEAOF: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Starts to compact the journal: replaces its entries by a snapshot of the current data.",
        ..Spec::new(
            "bgrewriteaof",
            1,
            Group::Server,
            Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::NO_ASYNC_LOADING),
        )
    },
    bgrewriteaof,
);

fn bgrewriteaof(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    match cx.engine.local.persistence.running_snapshot() {
        running if running == Some(SnapshotKind::Journal) || cx.engine.local.persistence.is_starting_journal() => {
            return Err(CommandError::Text("ERR Background append only file rewriting already in progress"));
        }
        // Not inside a transaction or a script: its changes are already in State, but not in the journal.
        running if running.is_some() || cx.context != Context::Direct => {
            cx.engine.local.persistence.schedule_compaction();
            out.status("Background append only file rewriting scheduled");
        }
        _ => {
            cx.engine.compact().map_err(|_| {
                CommandError::Text(
                    "ERR Can't execute an AOF background rewriting. Please check the server logs for more information.",
                )
            })?;
            out.status("Background append only file rewriting started");
        }
    }
    Ok(Flow::Next)
}

/// Statistics of compactions, and what decides about the next one.
#[derive(Debug, Default)]
pub(crate) struct Compactions {
    /// The number of started compactions.
    pub(crate) count: u64,
    /// The number of failed compactions since the last successful one.
    pub(crate) failures: u64,
    /// The duration of the last one.
    pub(crate) duration_s: Option<i64>,
    /// A compaction must start when no other snapshot is running.
    pub(crate) scheduled: bool,
    /// The time when the last one started.
    last_start: Option<Millis>,
    /// The greatest number of keys since then.
    most_keys: usize,
    /// The bytes that were appended since the engine last checked whether a compaction is due.
    unchecked_bytes: usize,
}

/// What [`Compactions::is_due`] must know about the server.
pub(super) struct Situation<'a> {
    pub(super) journal: Option<&'a WalStatus>,
    pub(super) config: &'a Config,
    pub(super) keys: usize,
    pub(super) leads: bool,
    /// Whether a snapshot could omit expired keys.
    pub(super) omits_keys: bool,
    pub(super) now: Millis,
}

impl Compactions {
    /// Whether so much was appended that the timer must check again.
    pub(in crate::execution::engine) fn is_check_due(&self) -> bool {
        self.unchecked_bytes >= CHECK_INTERVAL_BYTES
    }

    /// Counts an appended entry. Returns whether that has made a check due.
    pub(super) fn count_entry(&mut self, bytes: usize) -> bool {
        let was_due = self.is_check_due();
        self.unchecked_bytes += bytes;
        self.is_check_due() && !was_due
    }

    /// Notes the number of keys at a check. If a snapshot is running, the check must be repeated.
    pub(super) fn note_check(&mut self, keys: usize, is_snapshot_running: bool) {
        self.most_keys = self.most_keys.max(keys);
        if !is_snapshot_running {
            self.unchecked_bytes = 0;
        }
    }

    /// Whether a compaction is scheduled, the journal has grown by `auto-aof-rewrite-percentage`, or the disk is full.
    pub(super) fn is_due(&self, situation: &Situation<'_>) -> bool {
        let Situation { journal, config, keys, leads, omits_keys, now } = *situation;
        // After FLUSHALL, for example. A snapshot then takes less space than the last one, and the disk may have it.
        let has_shrunk = keys < self.most_keys / 2;
        let is_full =
            journal.is_some_and(|journal| journal.wants_snapshot || has_shrunk && journal.write_error.is_some());
        // Even a short entry can delete a large value or begin a new segment.
        let may_free_space = leads
            && journal.is_some_and(|journal| journal.write_error.is_some() && (journal.log_bytes > 0 || omits_keys));
        let duration_s = self.duration_s.unwrap_or(0);
        let pause_s = match (self.failures, is_full) {
            (_, false) if may_free_space => (2 * duration_s).clamp(FULL_INTERVAL_S, RETRY_S),
            // Someone may have deleted large values or other files, and the space for renewals does not last long.
            (1.., true) if !has_shrunk => (2 * duration_s).clamp(FULL_RETRY_S, RETRY_S),
            (1.., false) if !has_shrunk => RETRY_S,
            // The server refuses writes until the compaction has freed space.
            (_, true) => 0,
            (_, false) => config.auto_aof_rewrite_min_interval_s,
        };
        // The clock can go back when this node becomes the leader, because it takes the previous leader's time.
        let passed_ms = self.last_start.map(|start| now.since(start));
        let pause_ended = passed_ms.is_none_or(|passed_ms| passed_ms < 0 || passed_ms >= pause_s * 1000);
        let has_grown = journal.is_some_and(|journal| {
            let percentage = config.auto_aof_rewrite_percentage;
            let base = journal.snapshot_bytes.max(1);
            percentage > 0
                && journal.log_bytes >= config.auto_aof_rewrite_min_bytes
                && journal.log_bytes / base >= percentage / 100
                && journal.log_bytes * 100 / base >= percentage
        });
        self.scheduled || ((has_grown || is_full || may_free_space) && pause_ended)
    }

    /// Records the result of the running compaction.
    pub(super) fn ended(&mut self, outcome: &io::Result<()>, took_ms: i64) {
        self.duration_s = Some(took_ms / 1000);
        match outcome {
            Ok(()) => {
                self.failures = 0;
                tracing::info!("Background AOF rewrite finished successfully");
            }
            Err(error) => {
                self.failures += 1;
                tracing::warn!("Background AOF rewrite terminated with error: {error}");
            }
        }
    }
}

impl Storage<'_> {
    /// Starts to compact the journal. Does nothing if there is no journal; Redis would write one.
    pub(super) fn compact(&mut self, omits_expired_keys: bool) -> io::Result<()> {
        let compactions = &mut self.own.compactions;
        compactions.count += 1;
        compactions.scheduled = false;
        compactions.last_start = Some(self.dataset.clock.now());
        compactions.most_keys = self.dataset.state.key_count();
        self.own.background_jobs += 1;
        let error = match self.snapshot_journal(omits_expired_keys) {
            Ok(true) => {
                tracing::info!("Background append only file rewriting started");
                return Ok(());
            }
            Ok(false) if self.journal.status().is_none() => return Ok(()),
            Ok(false) => io::Error::other("the journal cannot begin a snapshot"),
            Err(error) => error,
        };
        self.own.compactions.failures += 1;
        tracing::warn!("Can't rewrite append only file in background: {error}");
        Err(error)
    }
}
