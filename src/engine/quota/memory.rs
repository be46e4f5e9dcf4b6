//! Measures the memory usage of the server, and compares it with `maxmemory`.
//!
//! Used memory is what the allocator has given out, as in Redis: keys, clients, scripts and the server's own tables.
//! INFO also reports the resident set, which includes the program's code and the allocator's free memory.
//!
//! The log that a node of a cluster keeps in memory does not count for `maxmemory`, as Redis does not count its
//! replication buffers. Otherwise taking and releasing locks would fill an empty server.

use super::disk::GrowingScripts;
use crate::command::{CommandError, Flags, Group};
use crate::engine::Engine;
use crate::engine::commands::Row;
use crate::request::Argv;
use crate::session::Client;
use cap::Cap;
#[cfg(not(tsan))]
use mimalloc::MiMalloc as Allocator;
/// The thread sanitizer (`redis-tests/threads`) supports only the system's allocator.
#[cfg(tsan)]
use std::alloc::System as Allocator;

/// The allocator of the process, also used by Lua. It counts the allocated bytes, without a limit.
#[global_allocator]
static ALLOCATOR: Cap<Allocator> = Cap::new(Allocator, usize::MAX);

pub(in crate::engine) const OUT_OF_MEMORY: CommandError =
    CommandError::Text("OOM command not allowed when used memory > 'maxmemory'.");

/// Redis 7.0 lets some requests exceed `maxmemory` without a limit. holdfast allows this many bytes.
const EXCESS_BYTES_MAX: u64 = 512 << 20;

/// The tokens and owners of usual lock libraries are not longer than this.
pub(in crate::engine) const SHORT_TOKEN_BYTES: usize = 128;

/// The results of earlier measurements.
#[derive(Debug)]
pub(crate) struct Quota {
    pub(crate) peak_bytes: u64,
    /// What the process used before it loaded any data.
    pub(crate) startup_bytes: u64,
    /// What the process used when the running script or transaction first wrote far above `maxmemory`.
    pub(in crate::engine) request_start_bytes: Option<u64>,
    /// The size of the requests of that script or transaction that [`Engine::allow_lock_deadline`] has allowed.
    pub(in crate::engine) exception_bytes: usize,
    pub(in crate::engine) growing_scripts: GrowingScripts,
}

impl Quota {
    /// Measures a server without data.
    pub(crate) fn at_start() -> Self {
        let bytes = ALLOCATOR.allocated() as u64;
        Self {
            peak_bytes: bytes,
            startup_bytes: bytes,
            request_start_bytes: None,
            exception_bytes: 0,
            growing_scripts: GrowingScripts::default(),
        }
    }

    /// Starts the count for a new request.
    pub(in crate::engine) fn begin_request(&mut self) {
        (self.request_start_bytes, self.exception_bytes) = (None, 0);
    }

    /// Forgets what scripts have added at the limit, because the disk has space again.
    pub(in crate::engine) fn refill(&mut self) {
        self.growing_scripts = GrowingScripts::default();
    }
}

impl Engine {
    /// Whether a write that may grow the data set must be refused.
    pub(crate) fn out_of_memory(&mut self) -> bool {
        self.exceeds_maxmemory(0, 0)
    }

    /// Whether the used memory and `added_bytes` exceed `maxmemory` by more than [`EXCESS_BYTES_MAX`].
    pub(in crate::engine) fn is_far_above_maxmemory(&mut self, added_bytes: usize) -> bool {
        self.exceeds_maxmemory(added_bytes as u64, EXCESS_BYTES_MAX)
    }

    /// Whether the used memory and `added_bytes` exceed `maxmemory` by more than `margin_bytes`.
    #[inline]
    fn exceeds_maxmemory(&mut self, added_bytes: u64, margin_bytes: u64) -> bool {
        let limit = self.local.config.maxmemory_bytes;
        if limit == 0 {
            return false;
        }
        let excess_bytes = (self.used_memory() + added_bytes).saturating_sub(limit.saturating_add(margin_bytes));
        excess_bytes > 0 && excess_bytes > self.journal.memory_bytes()
    }

    /// Far above `maxmemory`, refuses a command of a script or transaction that adds data. `maxmemory` itself applies
    /// only to the first write, but a loop must not fill the memory of the machine. Other writes take memory, too, for
    /// example for messages. So it refuses all writes once the script or transaction has taken much more.
    #[inline]
    pub(in crate::engine) fn check_hard_memory_limit(
        &mut self,
        db: usize,
        row: &Row,
        argv: Argv<'_>,
    ) -> Result<(), CommandError> {
        const FEW_CHANGES: u64 = 16;
        const SHORT_BYTES: usize = 1024;
        const GROWTH_BYTES_MAX: u64 = 64 << 20;
        let adds_data = row.is(Flags::DENYOOM) || row.spec.keeps_arguments;
        if !(adds_data || row.is(Flags::WRITE)) || !self.is_far_above_maxmemory(0) {
            return Ok(());
        }
        let used_bytes = self.used_memory();
        let grown_bytes = used_bytes.saturating_sub(*self.local.quota.request_start_bytes.get_or_insert(used_bytes));
        // The entry fills memory that is allocated already, and the journal copies it.
        if grown_bytes + self.replica.recorder.effects.as_bytes().len() as u64 > GROWTH_BYTES_MAX {
            return self.allow_lock_deadline(db, row, argv, OUT_OF_MEMORY);
        }
        // Redisson's script for a release also stores its result with SET. This exception ends 1 GB above
        // `maxmemory`.
        let is_short_set = !row.spec.replaces_with.is_empty() && request_bytes(argv) <= SHORT_BYTES;
        let has_changed_little = self.replica.recorder.dirty < self.dirty_before + FEW_CHANGES
            && !self.exceeds_maxmemory(0, 2 * EXCESS_BYTES_MAX);
        let may_change_lock = has_changed_little || argv.get(2).is_none_or(|token| token.len() <= SHORT_TOKEN_BYTES);
        if !adds_data || is_short_set && has_changed_little || may_change_lock && self.changes_lock(db, row, argv) {
            return Ok(());
        }
        Err(OUT_OF_MEMORY)
    }

    /// Far above `maxmemory`, refuses requests whose arguments stay in memory although they add no data.
    pub(in crate::engine) fn check_kept_arguments(
        &mut self,
        client: &Client,
        row: &Row,
        argv: Argv<'_>,
    ) -> Result<(), CommandError> {
        /// An estimate of the memory for one watch, subscription or place in a queue.
        const ARGUMENT_BYTES: usize = 512;
        const LONG_BYTES: usize = 16 << 10;
        let kept_bytes = || 2 * request_bytes(argv) + argv.len() * ARGUMENT_BYTES;
        // A client has one blocked request at most. And some clients need WATCH to renew and release a lock.
        let is_single = row.is(Flags::BLOCKING) || row.spec.group == Group::Transactions && client.watched.is_empty();
        let keeps = (row.spec.keeps_arguments || row.is(Flags::BLOCKING)) && (!is_single || kept_bytes() > LONG_BYTES);
        if keeps && self.is_far_above_maxmemory(kept_bytes()) { Err(OUT_OF_MEMORY) } else { Ok(()) }
    }

    /// Allocated bytes. Also updates the peak.
    pub(crate) fn used_memory(&mut self) -> u64 {
        let bytes = ALLOCATOR.allocated() as u64;
        let memory = &mut self.local.quota;
        memory.peak_bytes = memory.peak_bytes.max(bytes);
        bytes
    }
}

/// The memory for a copy of the request.
pub(crate) fn request_bytes(argv: Argv<'_>) -> usize {
    argv.iter().map(|word| size_of::<Vec<u8>>() + word.len()).sum()
}
