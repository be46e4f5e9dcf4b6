//! The effects of the running command besides its reply: changes for other clients, entries for the journal, and the
//! position that the reply must wait for.
//!
//! [`DbHandle`](super::DbHandle) writes here, and the engine processes it after each command. It is not part of
//! `State`.

use super::garbage::Garbage;
use crate::base::event::EventClasses;
use crate::base::histogram::Histogram;
use crate::base::limits::{REPORTED_BYTES_MAX, SPARSE_HYPERLOGLOG_BYTES_MAX};
use crate::base::time::Millis;
use crate::data_types::value::stream::BlockLimits;
use crate::lock::learned::KnownLocks;
use crate::lock::libraries::announcements::Announcements;
use crate::lock::view::observation::Observation;
use crate::lock::watchdog::ConnectedHolders;
use crate::storage::journal::{Effects, Position};
use smallvec::SmallVec;

/// A keyspace event. `notify-keyspace-events` enables events by class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Event {
    /// The class, one bit.
    pub(crate) class: EventClasses,
    /// The name, such as `expire`.
    pub(crate) name: &'static str,
}

impl Event {
    /// An event of `class` named `name`.
    pub(crate) const fn new(class: EventClasses, name: &'static str) -> Self {
        Self { class, name }
    }
}

/// A change of a key, or an event without a change, such as a miss.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    /// Its database.
    pub(crate) db: usize,
    /// The key.
    pub(crate) key: Box<[u8]>,
    /// The event to publish, if there is one.
    pub(crate) event: Option<Event>,
    /// The kind of change.
    pub(crate) kind: ChangeKind,
}

/// How a key's value changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    /// The value did not change; there is only an event to publish.
    EventOnly,
    /// A client changed or deleted it.
    Modified,
    /// It expired.
    Expired,
    /// Its database was flushed or exchanged with another.
    Replaced,
    /// Not a single key: all values that clients have cached from any database may be stale.
    Flushed,
}

impl ChangeKind {
    /// Whether watches of the key break and clients blocked on it try again.
    pub(crate) fn changes_value(self) -> bool {
        matches!(self, Self::Modified | Self::Expired | Self::Replaced)
    }
}

/// What a command does with the expired keys that it finds. They always count as missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpiredKeys {
    /// It deletes them.
    Delete,
    /// It deletes them while its entry is small, so that the entry fits into the reserve of a full disk.
    DeleteFew,
    /// It keeps them: during CLIENT PAUSE, and while the disk is full.
    Keep,
}

/// Whether a command runs or a journal entry is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecorderMode {
    /// A command runs: expired keys are deleted when it reads them, and the deletion is logged.
    Executing,
    /// An entry is applied: nothing expires, nothing is logged.
    Applying,
}

/// Counters for INFO.
#[derive(Debug, Clone, Copy, Default)]
#[allow(missing_docs, reason = "named as INFO names them")]
pub(crate) struct KeyspaceStats {
    pub(crate) hits: u64,
    pub(crate) misses: u64,
    pub(crate) expired: u64,
    /// From the deadline of a key to its deletion.
    pub(crate) expiry_lag: Histogram,
}

const POSITIONS: usize = 65_536;

const MISSED: Event = Event::new(EventClasses::KEY_MISS, "keymiss");

/// For each of 65,536 classes of keys, the journal position of the last change of one of them, deletions included.
pub(super) struct Positions {
    table: Box<[Position]>,
    /// The last change of a whole database. Replies about any key wait at least for this position.
    floor: Position,
    /// The last change of the libraries of functions, or of the scripts.
    libraries: Position,
    /// The last change of anything.
    last: Position,
    /// A whole database was changed since the last entry.
    all_written: bool,
    /// Libraries or scripts were changed since the last entry.
    libraries_written: bool,
}

/// The settings that data commands need. They are copied here, because a data command cannot reach the engine.
pub(crate) struct RecorderSettings {
    pub(crate) is_replicated: bool,
    /// Whether State has a source. Commands then keep all expired keys.
    pub(crate) has_source: bool,
    /// The setting `lock-shared-tokens`.
    pub(crate) shares_tokens: bool,
    /// The setting `hll-sparse-max-bytes`. It has its default value while an entry is applied.
    pub(crate) sparse_hyperloglog_bytes_max: usize,
    /// The settings `stream-node-max-*`. Entries are applied with their defaults.
    pub(crate) stream_blocks: BlockLimits,
}

impl Default for RecorderSettings {
    fn default() -> Self {
        Self {
            is_replicated: false,
            has_source: false,
            shares_tokens: false,
            sparse_hyperloglog_bytes_max: SPARSE_HYPERLOGLOG_BYTES_MAX,
            stream_blocks: BlockLimits::default(),
        }
    }
}

/// What the running command has done to locks that the engine must complete.
#[derive(Default)]
pub(crate) struct LockRecords {
    /// Whether the running script has changed a lock whose holder the watchdog does not know.
    pub(super) has_claimed: bool,
    pub(crate) announcements: Announcements,
    /// The shared holds of which the running command has removed a part.
    pub(crate) broken_holds: Vec<super::BrokenHold>,
}

/// Collects the effects of the running command.
pub(crate) struct Recorder {
    /// Whether changes must be recorded, because clients watch, wait for or cache keys, or because events are enabled.
    /// If not, [`Recorder::changes`] stays empty and no key is copied.
    pub(crate) has_listeners: bool,
    /// The keys that clients watch or wait for, with their databases. A command that replaces whole databases records
    /// changes of these only.
    pub(crate) listened_keys: Vec<(usize, Box<[u8]>)>,
    /// The event classes that `notify-keyspace-events` enables.
    pub(crate) events: EventClasses,
    /// Whether reads do not update the access time (CLIENT NO-TOUCH).
    pub(crate) no_touch: bool,
    /// What the running command does with the expired keys that it finds. Must be [`ExpiredKeys::Delete`] for writes.
    pub(crate) expired_keys: ExpiredKeys,
    /// Changes in order.
    pub(crate) changes: Vec<Change>,
    /// The memory that the `keymiss` events among them need.
    pub(crate) miss_bytes: usize,
    /// Effects in order, for the next journal entry.
    pub(crate) effects: Effects,
    /// The number of these effects that delete expired keys.
    pub(crate) expiries: usize,
    /// The bytes by which these effects can enlarge a snapshot, in addition to their own size.
    pub(crate) unlogged_bytes: usize,
    /// The limit for `unlogged_bytes`. The engine sets it before each command that can add data.
    pub(crate) unlogged_bytes_max: usize,
    /// What `unlogged_bytes` would have become, if the last command has failed because of that limit.
    pub(crate) refused_bytes: Option<usize>,
    /// Whether one of these effects has made a key persistent.
    pub(crate) has_removed_deadline: bool,
    /// The number of changes, counted like `server.dirty` of Redis.
    pub(crate) dirty: u64,
    /// Set by [`Recorder::log`]: the command has logged other effects instead of itself.
    pub(super) is_logged: bool,
    /// Whether a command runs or an entry is applied.
    pub(crate) mode: RecorderMode,
    /// The earliest time at which a timer wheel needs a call, for the deadlines that were set since the engine last
    /// read this.
    pub(crate) next_wakeup: Option<Millis>,
    /// Whether FLUSHALL ran.
    pub(crate) flushed_all: bool,
    /// The locks that SWAPDB has moved and that last as long as a connection: the new database, the key, and the token
    /// that the lock had before.
    pub(crate) moved_session_locks: Vec<(usize, Box<[u8]>, u64)>,
    /// Dropped values that are too large to be freed immediately.
    pub(crate) garbage: Vec<Garbage>,
    /// INFO counters.
    pub(crate) stats: KeyspaceStats,
    /// The client whose command runs; 0 for none.
    pub(crate) author: u64,
    /// How long a slow script or transaction had run before its present command. Server time is frozen meanwhile.
    pub(crate) elapsed_ms: i64,
    /// Whether a script has called the last data command.
    pub(crate) is_scripted: bool,
    /// Whether a transaction after WATCH runs. Its plain writes have a condition, so they may take a lock.
    pub(crate) is_watched: bool,
    /// Which names are locks.
    pub(crate) locks: KnownLocks,
    pub(crate) lock_records: LockRecords,
    /// Where the keyspace reports what clients do with locks; `None` while entries are applied.
    pub(crate) observation: Option<Box<Observation>>,
    /// Who is connected, so that a grant can record its holder. `None` until the watchdog is turned on.
    pub(crate) holders: Option<Box<ConnectedHolders>>,
    /// See [`Recorder::log_after_command`].
    later_effects: Effects,
    pub(crate) settings: RecorderSettings,
    /// The newest position of all keys that were read or changed since the last [`Recorder::take_ticket`].
    pub(super) seen: Position,
    pub(super) written: SmallVec<[u16; 8]>,
    /// `None` if there is no journal. Effects and positions are recorded together or not at all: a reply could not wait
    /// for an entry with an unknown position.
    positions: Option<Positions>,
}

impl Positions {
    fn new() -> Self {
        Self {
            table: vec![Position::default(); POSITIONS].into_boxed_slice(),
            floor: Position::default(),
            libraries: Position::default(),
            last: Position::default(),
            all_written: false,
            libraries_written: false,
        }
    }
}

impl Recorder {
    /// A recorder, which collects effects and positions if `recording`.
    pub(crate) fn new(recording: bool) -> Self {
        Self {
            mode: RecorderMode::Executing,
            observation: Some(Box::default()),
            positions: recording.then(Positions::new),
            ..Self::applying()
        }
    }

    /// A recorder for entries that are applied, and for keys that are loaded from a file.
    pub(crate) fn applying() -> Self {
        Self {
            has_listeners: false,
            listened_keys: Vec::new(),
            events: EventClasses::empty(),
            no_touch: false,
            expired_keys: ExpiredKeys::Delete,
            changes: Vec::new(),
            miss_bytes: 0,
            effects: Effects::default(),
            expiries: 0,
            unlogged_bytes: 0,
            unlogged_bytes_max: usize::MAX,
            refused_bytes: None,
            has_removed_deadline: false,
            dirty: 0,
            is_logged: false,
            mode: RecorderMode::Applying,
            next_wakeup: None,
            flushed_all: false,
            moved_session_locks: Vec::new(),
            garbage: Vec::new(),
            stats: KeyspaceStats::default(),
            author: 0,
            elapsed_ms: 0,
            is_scripted: false,
            is_watched: false,
            locks: KnownLocks::default(),
            lock_records: LockRecords::default(),
            observation: None,
            holders: None,
            later_effects: Effects::default(),
            settings: RecorderSettings::default(),
            seen: Position::default(),
            written: SmallVec::new(),
            positions: None,
        }
    }

    /// The observation of a recorder that runs commands.
    #[inline]
    pub(crate) fn observed(&self) -> &Observation {
        self.observation.as_deref().expect("no command runs while an entry is applied")
    }

    /// See [`Recorder::observed`].
    #[inline]
    pub(crate) fn observed_mut(&mut self) -> &mut Observation {
        self.observation.as_deref_mut().expect("no command runs while an entry is applied")
    }

    /// Whether effects and positions are recorded.
    pub(crate) fn is_recording(&self) -> bool {
        self.positions.is_some()
    }

    /// Whether the journal must learn by how much the running command enlarges the data.
    pub(crate) fn counts_growth(&self) -> bool {
        self.is_recording() && self.mode == RecorderMode::Executing
    }

    /// Adds to [`Recorder::unlogged_bytes`].
    pub(crate) fn count_unlogged(&mut self, bytes: usize) {
        if self.counts_growth() {
            self.unlogged_bytes += bytes;
        }
    }

    /// Starts or stops recording effects and positions. Those of a running transaction are then dropped.
    pub(crate) fn set_recording(&mut self, recording: bool) {
        if recording != self.is_recording() {
            self.positions = recording.then(Positions::new);
            self.effects.clear();
            (self.expiries, self.unlogged_bytes, self.has_removed_deadline) = (0, 0, false);
        }
    }

    /// Logs `argv` instead of the running command. Several calls add several effects.
    pub(crate) fn log(&mut self, db: usize, argv: &[&[u8]]) {
        self.is_logged = true;
        self.log_before_command(db, argv);
    }

    /// Like [`Recorder::log`], but the running command is logged, too.
    pub(crate) fn log_before_command(&mut self, db: usize, argv: &[&[u8]]) {
        if self.is_recording() && self.mode == RecorderMode::Executing {
            self.effects.push(db, argv);
        }
    }

    /// Like [`Recorder::log_before_command`], for an effect that must follow those of the running command.
    pub(super) fn log_after_command(&mut self, db: usize, argv: &[&[u8]]) {
        if self.is_recording() && self.mode == RecorderMode::Executing {
            self.later_effects.push(db, argv);
        }
    }

    #[cold]
    fn append_later_effects(&mut self) {
        std::mem::take(&mut self.later_effects).borrowed().for_each(|(db, argv)| self.effects.push(db, &argv));
    }

    /// Makes the engine run its timers at this time, or earlier.
    #[inline]
    pub(super) fn wake_at(&mut self, at: Millis) {
        self.next_wakeup = Some(self.next_wakeup.map_or(at, |next_wakeup| next_wakeup.min(at)));
    }

    /// Must be called before each command, also for scripts. Pass the result to [`Recorder::end_command`].
    pub(crate) fn begin_command(&mut self) -> u64 {
        debug_assert!(self.is_recording() || self.effects.is_empty(), "effects without positions");
        self.is_logged = false;
        self.dirty
    }

    /// Must be called after each command. Logs the command itself if it changed something and did not call
    /// [`Recorder::log`].
    #[inline]
    pub(crate) fn end_command(&mut self, dirty_before: u64, db: usize, argv: &[&[u8]]) {
        if self.is_recording() && self.dirty != dirty_before && !self.is_logged && self.mode == RecorderMode::Executing
        {
            self.effects.push(db, argv);
        }
        if !self.later_effects.is_empty() {
            self.append_later_effects();
        }
        self.is_logged = false;
    }

    /// Stores the position of the new entry for all keys that were changed since the last call.
    pub(crate) fn mark_written(&mut self, at: Position) {
        if let Some(positions) = &mut self.positions {
            debug_assert!(positions.last <= at, "a later entry has a greater position");
            for &class in &self.written {
                positions.table[usize::from(class)] = at;
            }
            if std::mem::take(&mut positions.all_written) {
                positions.floor = at;
            }
            if std::mem::take(&mut positions.libraries_written) {
                positions.libraries = at;
            }
            positions.last = at;
            self.seen = self.seen.max(at);
        }
        self.written.clear();
        if self.written.capacity() > 1024 {
            self.written.shrink_to_fit();
        }
    }

    /// The journal position that the reply must wait for; resets it.
    pub(crate) fn take_ticket(&mut self) -> Position {
        std::mem::take(&mut self.seen)
    }

    /// Like [`Recorder::take_ticket`], without resetting it.
    pub(crate) fn ticket(&self) -> Position {
        self.seen
    }

    /// Makes the next ticket wait for the newest change of any key (for commands about whole databases).
    pub(crate) fn touch_all(&mut self) {
        if let Some(positions) = &self.positions {
            self.seen = self.seen.max(positions.last);
        }
    }

    /// Records a change of a whole database: all later replies wait for the next entry.
    pub(crate) fn write_all(&mut self) {
        if let Some(positions) = &mut self.positions {
            positions.all_written = true;
        }
    }

    /// Makes the next ticket wait for the last change of the libraries and scripts.
    pub(crate) fn touch_libraries(&mut self) {
        if let Some(positions) = &self.positions {
            self.seen = self.seen.max(positions.libraries);
        }
    }

    /// Records a change of the libraries.
    pub(super) fn write_libraries(&mut self) {
        self.dirty += 1;
        self.write_scripts();
    }

    /// Records a change of the scripts. It does not count as a change of data: neither does it end the checks of later
    /// writes of the running script, nor does `dump.rdb` contain it.
    pub(super) fn write_scripts(&mut self) {
        if let Some(positions) = &mut self.positions {
            positions.libraries_written = true;
        }
    }

    pub(super) fn touch(&mut self, hash: u64) {
        if let Some(positions) = &self.positions {
            self.seen = self.seen.max(positions.table[usize::from(hash as u16)]).max(positions.floor);
        }
    }

    pub(super) fn write(&mut self, hash: u64) {
        if self.positions.is_some() {
            self.written.push(hash as u16);
        }
    }

    #[inline]
    pub(super) fn record(&mut self, db: usize, key: &[u8], event: Option<Event>, kind: ChangeKind) {
        let published = event.filter(|event| self.events.contains(event.class));
        if published.is_some() || (kind != ChangeKind::EventOnly && self.has_listeners) {
            self.push_change(db, key, published, kind);
        }
    }

    #[inline(never)]
    fn push_change(&mut self, db: usize, key: &[u8], event: Option<Event>, kind: ChangeKind) {
        self.changes.push(Change { db, key: key.into(), event, kind });
    }

    /// Counts a read of a missing key. Records no event after [`REPORTED_BYTES_MAX`].
    pub(super) fn record_miss(&mut self, db: usize, key: &[u8]) {
        self.stats.misses += 1;
        if self.events.contains(MISSED.class) && self.miss_bytes < REPORTED_BYTES_MAX {
            self.miss_bytes += size_of::<Change>() + key.len();
            self.record(db, key, Some(MISSED), ChangeKind::EventOnly);
        }
    }

    /// Logs the deletion of an expired or evicted key, or of expired fields.
    pub(super) fn log_expiry(&mut self, db: usize, argv: &[&[u8]]) {
        if self.is_recording() && self.mode == RecorderMode::Executing {
            self.effects.push(db, argv);
            self.expiries += 1;
        }
    }

    /// Whether the command has logged its changes with [`Recorder::log`], or changed nothing.
    pub(crate) fn is_recorded(&self, dirty_before: u64) -> bool {
        self.is_logged || self.dirty == dirty_before
    }

    /// Takes the collected effects as a journal entry with this time; `None` if there are none.
    pub(crate) fn take_entry(&mut self, at: Millis) -> Option<crate::storage::journal::Entry> {
        self.has_removed_deadline = false;
        (!self.effects.is_empty())
            .then(|| crate::storage::journal::Entry { at, effects: std::mem::take(&mut self.effects) })
    }

    /// Whether expired keys count as missing but are not deleted.
    pub(crate) fn keeps_expired(&self) -> bool {
        const SMALL_ENTRY_BYTES: usize = 512 << 10;
        match self.expired_keys {
            _ if self.settings.has_source => self.mode == RecorderMode::Executing,
            ExpiredKeys::Delete => false,
            ExpiredKeys::DeleteFew => self.effects.as_bytes().len() > SMALL_ENTRY_BYTES,
            ExpiredKeys::Keep => true,
        }
    }

    /// Reuses the buffer of an entry that is no longer needed.
    pub(crate) fn reuse(&mut self, entry: crate::storage::journal::Entry) {
        const MAX_REUSED_BYTES: usize = 16 * 1024;
        debug_assert!(self.effects.is_empty(), "the next entry begins when this one has ended");
        if entry.effects.as_bytes().len() <= MAX_REUSED_BYTES {
            self.effects = entry.effects;
            self.effects.clear();
        }
    }
}
