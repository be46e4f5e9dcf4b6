//! Finds the journal position that a reply must wait for: the newest entry that has changed a key which the command has
//! read or written.

use super::Recorder;
use crate::storage::journal::Position;
use smallvec::SmallVec;

const POSITIONS: usize = 65_536;

/// The part of the [`Recorder`] that follows the positions of keys.
#[derive(Default)]
pub(super) struct Tickets {
    /// The newest position of all keys that were read or changed since the last [`Recorder::take_ticket`].
    seen: Position,
    /// The classes of the keys that the next entry changes.
    written: SmallVec<u16, 8>,
    /// `None` if there is no journal. Effects and positions are recorded together or not at all: a reply could not wait
    /// for an entry with an unknown position.
    positions: Option<Positions>,
}

/// For each of 65,536 classes of keys, the journal position of the last change of one of them, deletions included.
struct Positions {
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
    /// Whether effects and positions are recorded.
    #[inline]
    pub(crate) fn is_recording(&self) -> bool {
        self.tickets.positions.is_some()
    }

    /// Starts or stops recording effects and positions. Those of a running transaction are then dropped.
    pub(crate) fn set_recording(&mut self, recording: bool) {
        if recording != self.is_recording() {
            self.tickets.positions = recording.then(Positions::new);
            self.entry = Default::default();
        }
    }

    /// Stores the position of the new entry for all keys that were changed since the last call.
    pub(crate) fn mark_written(&mut self, at: Position) {
        if let Some(positions) = &mut self.tickets.positions {
            debug_assert!(positions.last <= at, "a later entry has a greater position");
            for &class in &self.tickets.written {
                positions.table[usize::from(class)] = at;
            }
            if std::mem::take(&mut positions.all_written) {
                positions.floor = at;
            }
            if std::mem::take(&mut positions.libraries_written) {
                positions.libraries = at;
            }
            positions.last = at;
            self.tickets.seen = self.tickets.seen.max(at);
        }
        self.tickets.written.clear();
        if self.tickets.written.capacity() > 1024 {
            self.tickets.written.shrink_to_fit();
        }
    }

    /// The position of the newest entry; `None` if there is no journal.
    #[inline]
    pub(super) fn last_position(&self) -> Option<Position> {
        self.tickets.positions.as_ref().map(|positions| positions.last)
    }

    /// The journal position that the reply must wait for; resets it.
    pub(crate) fn take_ticket(&mut self) -> Position {
        std::mem::take(&mut self.tickets.seen)
    }

    /// Like [`Recorder::take_ticket`], without resetting it.
    pub(crate) fn ticket(&self) -> Position {
        self.tickets.seen
    }

    /// Makes the next ticket wait for the newest change of any key (for commands about whole databases).
    pub(crate) fn touch_all(&mut self) {
        if let Some(positions) = &self.tickets.positions {
            self.tickets.seen = self.tickets.seen.max(positions.last);
        }
    }

    /// Records a change of a whole database: all later replies wait for the next entry.
    pub(crate) fn write_all(&mut self) {
        if let Some(positions) = &mut self.tickets.positions {
            positions.all_written = true;
        }
    }

    /// Makes the next ticket wait for the last change of the libraries and scripts.
    pub(crate) fn touch_libraries(&mut self) {
        if let Some(positions) = &self.tickets.positions {
            self.tickets.seen = self.tickets.seen.max(positions.libraries);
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
        if let Some(positions) = &mut self.tickets.positions {
            positions.libraries_written = true;
        }
    }

    pub(super) fn touch(&mut self, hash: u64) {
        if let Some(positions) = &self.tickets.positions {
            self.tickets.seen = self.tickets.seen.max(positions.table[usize::from(hash as u16)]).max(positions.floor);
        }
    }

    pub(super) fn write(&mut self, hash: u64) {
        if self.tickets.positions.is_some() {
            self.tickets.written.push(hash as u16);
        }
    }
}
