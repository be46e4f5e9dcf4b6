//! [`Recorder`]: collects the effects of the running work besides its reply. These are the changes that other clients
//! must learn of, and the next entry of the journal.
//!
//! [`DbHandle`](super::DbHandle) writes here, and the engine takes the output after each command. It is not part of
//! `State`. `caller.rs` has the inputs, and `tickets.rs` finds the position that the reply must wait for.

use super::caller::{Caller, ExpiredKeys, RecorderSettings};
use super::garbage::Garbage;
use super::locks::{LockOutput, LockRecorder};
use super::tickets::Tickets;
use crate::base::event::EventClasses;
use crate::base::histogram::Histogram;
use crate::base::limits::REPORTED_BYTES_MAX;
use crate::base::time::Millis;
use crate::database::effect::Effect;
use crate::lock::recognition::learned::KnownLocks;
use crate::lock::view::observation::Observation;
use crate::storage::journal::{Effects, Entry};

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

const MISSED: Event = Event::new(EventClasses::KEY_MISS, "keymiss");

/// What the engine must handle after a piece of work, besides the journal entry.
#[derive(Default)]
pub(crate) struct Output {
    /// The changes that clients must learn of, in order.
    pub(crate) changes: Vec<Change>,
    /// The memory that the `keymiss` events among them need.
    pub(crate) miss_bytes: usize,
    /// What [`NextEntry::unlogged_bytes`] would have become, if the command has failed because of their limit.
    pub(crate) refused_bytes: Option<usize>,
    /// Whether FLUSHALL ran.
    pub(crate) flushed_all: bool,
    /// Dropped values that are too large to be freed immediately.
    pub(crate) garbage: Vec<Garbage>,
    pub(crate) locks: LockOutput,
    /// The earliest time at which a timer wheel needs a call, for the deadlines that were set since the engine last
    /// read this.
    pub(crate) next_wakeup: Option<Millis>,
}

impl Output {
    /// Whether anything must be handled before the next command, also inside a script or transaction.
    #[inline(always)]
    pub(crate) fn is_due(&self) -> bool {
        let items = self.changes.len() | self.garbage.len();
        items > 0 || self.locks.needs_repair() || self.flushed_all || self.refused_bytes.is_some()
    }
}

/// The journal entry of the running command, script or transaction, so far.
#[derive(Default)]
pub(crate) struct NextEntry {
    /// The effects, in order.
    pub(crate) effects: Effects,
    /// The number of these effects that delete expired keys.
    pub(crate) expiries: usize,
    /// The bytes by which these effects can enlarge a snapshot, in addition to their own size.
    pub(crate) unlogged_bytes: usize,
    /// Whether one of these effects has made a key persistent.
    pub(crate) has_removed_deadline: bool,
    /// Set by [`Recorder::log`]: the running command has logged other effects instead of itself.
    is_logged: bool,
    /// See [`Recorder::add_effect_after_command`].
    later_effects: Effects,
}

/// The input of the piece of work that runs. Work can be nested, as a command is in a script.
#[must_use = "the outer work continues with `Recorder::leave`"]
pub(crate) struct Scope {
    caller: Caller,
    /// Whether clients watch, wait for or cache keys. If not, a change is recorded only for its keyspace event, which
    /// saves a copy of the key.
    has_listeners: bool,
}

/// What a [`DbHandle`](super::DbHandle) needs besides State: its input, a place for its output, and the statistics.
pub(crate) struct Recorder {
    // Input, which commands only read.
    scope: Scope,
    pub(crate) settings: RecorderSettings,
    /// The keys that clients watch or wait for, with their databases, while the caller
    /// [may replace databases](Caller::replaces_databases). Such a command records changes of these keys only.
    pub(crate) listened_keys: Vec<(usize, Box<[u8]>)>,

    // Output, which the engine takes.
    pub(crate) output: Output,
    pub(crate) entry: NextEntry,
    pub(super) tickets: Tickets,

    // Both.
    pub(crate) locks: LockRecorder,

    // Statistics, which outlive the commands.
    pub(crate) stats: KeyspaceStats,
    /// The number of changes, counted like `server.dirty` of Redis.
    pub(crate) dirty: u64,
    /// Where the keyspace reports what clients do with locks; `None` while entries are applied.
    pub(crate) observation: Option<Box<Observation>>,
}

impl Recorder {
    /// A recorder for commands, which collects effects and positions if `recording`.
    pub(crate) fn new(recording: bool) -> Self {
        let mut recorder = Self { observation: Some(Box::default()), ..Self::applying() };
        // Between two pieces of work, nobody has asked whether there are listeners.
        recorder.scope = Scope { caller: Caller::SERVER, has_listeners: true };
        recorder.set_recording(recording);
        recorder
    }

    /// A recorder for entries that are applied, and for keys that are loaded from a file.
    pub(crate) fn applying() -> Self {
        Self {
            scope: Scope { caller: Caller::ENTRY, has_listeners: false },
            settings: RecorderSettings::default(),
            listened_keys: Vec::new(),
            output: Output::default(),
            entry: NextEntry::default(),
            tickets: Tickets::default(),
            stats: KeyspaceStats::default(),
            dirty: 0,
            locks: LockRecorder::default(),
            observation: None,
        }
    }

    /// Begins a piece of work for `caller`. Returns the scope of the outer work.
    #[inline(always)]
    pub(crate) fn enter(&mut self, caller: Caller, has_listeners: bool) -> Scope {
        std::mem::replace(&mut self.scope, Scope { caller, has_listeners })
    }

    /// Ends a piece of work, and continues the `outer` one.
    #[inline(always)]
    pub(crate) fn leave(&mut self, outer: Scope) {
        self.scope = outer;
    }

    /// Lets a recorder for commands apply effects that another server has decided. Clients learn of the changes, but
    /// nothing is logged or observed.
    pub(crate) fn while_applying<T>(&mut self, apply: impl FnOnce(&mut Self) -> T) -> T {
        let (outer, observation) = (self.enter(Caller::ENTRY, self.has_listeners()), self.observation.take());
        let result = apply(self);
        self.observation = observation;
        // Only the FLUSHALL of a client affects the files of this server.
        self.output.flushed_all = false;
        self.leave(outer);
        result
    }

    #[inline(always)]
    pub(crate) fn caller(&self) -> &Caller {
        &self.scope.caller
    }

    /// See [`Caller::is_applying`].
    #[inline(always)]
    pub(crate) fn is_applying(&self) -> bool {
        self.caller().is_applying
    }

    #[inline(always)]
    pub(super) fn has_listeners(&self) -> bool {
        self.scope.has_listeners
    }

    /// The observation of a recorder that runs commands.
    #[inline]
    pub(crate) fn observed(&self) -> &Observation {
        self.observation.as_deref().expect("no command runs while an entry is applied")
    }

    /// See [`Recorder::observed`].
    #[inline]
    pub(crate) fn observed_mut(&mut self) -> &mut Observation {
        self.observed_with_locks().0
    }

    /// See [`Recorder::observed`].
    #[inline]
    pub(crate) fn observed_with_locks(&mut self) -> (&mut Observation, &KnownLocks) {
        (self.observation.as_deref_mut().expect("no command runs while an entry is applied"), self.locks.known())
    }

    /// Whether changes must be logged, and the journal must learn by how much they enlarge the data.
    pub(crate) fn is_logging(&self) -> bool {
        self.is_recording() && !self.is_applying()
    }

    /// Adds to [`NextEntry::unlogged_bytes`].
    pub(crate) fn count_unlogged(&mut self, bytes: usize) {
        if self.is_logging() {
            self.entry.unlogged_bytes += bytes;
        }
    }

    /// Logs `argv` instead of the running command. Several calls add several effects.
    pub(crate) fn log(&mut self, db: usize, argv: &[&[u8]]) {
        self.entry.is_logged = true;
        self.log_before_command(db, argv);
    }

    /// Like [`Recorder::log`], but the running command is logged, too.
    pub(crate) fn log_before_command(&mut self, db: usize, argv: &[&[u8]]) {
        if self.is_logging() {
            self.entry.effects.push(db, argv);
        }
    }

    /// Like [`Recorder::log`], for an effect that is no command.
    #[inline]
    pub(crate) fn log_effect(&mut self, db: usize, effect: &Effect<'_>) {
        self.entry.is_logged = true;
        self.add_effect(db, effect);
    }

    /// Like [`Recorder::log_before_command`], for an effect that is no command.
    #[inline]
    pub(crate) fn add_effect(&mut self, db: usize, effect: &Effect<'_>) {
        if self.is_logging() {
            effect.push_to(db, &mut self.entry.effects);
        }
    }

    /// Like [`Recorder::add_effect`], for an effect that must follow those of the running command.
    pub(super) fn add_effect_after_command(&mut self, db: usize, effect: &Effect<'_>) {
        if self.is_logging() {
            effect.push_to(db, &mut self.entry.later_effects);
        }
    }

    #[cold]
    fn append_later_effects(&mut self) {
        std::mem::take(&mut self.entry.later_effects)
            .borrowed()
            .for_each(|(db, argv)| self.entry.effects.push(db, &argv));
    }

    /// Makes the engine run its timers at this time, or earlier.
    #[inline]
    pub(super) fn wake_at(&mut self, at: Millis) {
        self.output.next_wakeup = Some(self.output.next_wakeup.map_or(at, |next_wakeup| next_wakeup.min(at)));
    }

    /// Must be called before each command, also for scripts. Pass the result to [`Recorder::end_command`].
    pub(crate) fn begin_command(&mut self) -> u64 {
        debug_assert!(self.is_recording() || self.entry.effects.is_empty(), "effects without positions");
        self.entry.is_logged = false;
        self.dirty
    }

    /// Must be called after each command. Logs the command itself if it changed something and did not call
    /// [`Recorder::log`].
    #[inline]
    pub(crate) fn end_command(&mut self, dirty_before: u64, db: usize, argv: &[&[u8]]) {
        if self.is_logging() && !self.is_recorded(dirty_before) {
            self.entry.effects.push(db, argv);
        }
        if !self.entry.later_effects.is_empty() {
            self.append_later_effects();
        }
        self.entry.is_logged = false;
    }

    #[inline]
    pub(super) fn record(&mut self, db: usize, key: &[u8], event: Option<Event>, kind: ChangeKind) {
        let published = event.filter(|event| self.settings.events.contains(event.class));
        if published.is_some() || (kind != ChangeKind::EventOnly && self.has_listeners()) {
            self.push_change(db, key, published, kind);
        }
    }

    #[inline(never)]
    fn push_change(&mut self, db: usize, key: &[u8], event: Option<Event>, kind: ChangeKind) {
        self.output.changes.push(Change { db, key: key.into(), event, kind });
    }

    /// Counts a read of a missing key. Records no event after [`REPORTED_BYTES_MAX`].
    pub(super) fn record_miss(&mut self, db: usize, key: &[u8]) {
        self.stats.misses += 1;
        if self.settings.events.contains(MISSED.class) && self.output.miss_bytes < REPORTED_BYTES_MAX {
            self.output.miss_bytes += size_of::<Change>() + key.len();
            self.record(db, key, Some(MISSED), ChangeKind::EventOnly);
        }
    }

    /// Logs the deletion of an expired or evicted key, or of expired fields.
    pub(super) fn log_expiry(&mut self, db: usize, argv: &[&[u8]]) {
        if self.is_logging() {
            self.entry.effects.push(db, argv);
            self.entry.expiries += 1;
        }
    }

    /// Whether the command has logged its changes with [`Recorder::log`], or changed nothing.
    pub(crate) fn is_recorded(&self, dirty_before: u64) -> bool {
        self.entry.is_logged || self.dirty == dirty_before
    }

    /// Takes the collected effects as a journal entry with this time; `None` if there are none.
    pub(crate) fn take_entry(&mut self, at: Millis) -> Option<Entry> {
        self.entry.has_removed_deadline = false;
        (!self.entry.effects.is_empty()).then(|| Entry { at, effects: std::mem::take(&mut self.entry.effects) })
    }

    /// Whether expired keys count as missing but are not deleted.
    pub(crate) fn keeps_expired(&self) -> bool {
        const SMALL_ENTRY_BYTES: usize = 512 << 10;
        match self.caller().expired_keys {
            _ if self.settings.has_source => !self.is_applying(),
            ExpiredKeys::Delete => false,
            ExpiredKeys::DeleteFew => self.entry.effects.as_bytes().len() > SMALL_ENTRY_BYTES,
            ExpiredKeys::Keep => true,
        }
    }

    /// Reuses the buffer of an entry that is no longer needed.
    pub(crate) fn reuse(&mut self, entry: Entry) {
        const MAX_REUSED_BYTES: usize = 16 * 1024;
        debug_assert!(self.entry.effects.is_empty(), "the next entry begins when this one has ended");
        if entry.effects.as_bytes().len() <= MAX_REUSED_BYTES {
            self.entry.effects = entry.effects;
            self.entry.effects.clear();
        }
    }
}
