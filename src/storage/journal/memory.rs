//! The journal of a server without a disk: it commits each entry at once and stores none.

use super::{Entry, Full, Journal, Position, Progress, WriteClass};

/// Counts entries. Stores them only for replay tests (`Memory::keeping`).
#[derive(Debug, Default)]
pub(crate) struct Memory {
    last: Position,
    kept: Option<Vec<Entry>>,
    follows: bool,
    /// Why all writes are refused.
    refusal: Option<String>,
}

impl Memory {
    /// A journal that stores nothing.
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// The same; its positions come after those of all epochs before `epoch`.
    pub(crate) fn of_epoch(epoch: u32) -> Self {
        Self { last: Position { epoch, index: 0 }, ..Self::default() }
    }

    /// The same for a server that must keep its data on disk and cannot do so for now, because of `error`.
    pub(crate) fn refusing(epoch: u32, error: String) -> Self {
        Self { refusal: Some(error), ..Self::of_epoch(epoch) }
    }

    /// The journal of a server that waits for its cluster. It never leads.
    pub(crate) fn following() -> Self {
        Self { follows: true, ..Self::default() }
    }

    /// A journal that stores its entries, so that a test can replay them.
    #[cfg(test)]
    pub(crate) fn keeping() -> Self {
        Self { kept: Some(Vec::new()), ..Self::default() }
    }
}

impl Journal for Memory {
    fn records(&self) -> bool {
        self.kept.is_some()
    }

    fn check_space(&self, _: WriteClass) -> Result<(), Full> {
        if self.follows {
            return Err(Full("this node waits for its cluster".to_owned()));
        }
        self.refusal.clone().map_or(Ok(()), |error| Err(Full(error)))
    }

    fn try_lead(&mut self) -> Option<u64> {
        (!self.follows).then_some(0)
    }

    fn append(&mut self, entry: &Entry) -> Position {
        self.last.index += 1;
        if let Some(kept) = &mut self.kept {
            kept.push(entry.clone());
        }
        self.last
    }

    fn last(&self) -> Position {
        self.last
    }

    fn progress(&self) -> Progress {
        Progress::Good { committed: self.last, durable: self.last }
    }

    fn recover(&mut self, take: &mut dyn FnMut(Entry) -> Result<(), String>) -> Result<(), String> {
        self.kept.iter().flatten().cloned().try_for_each(take)
    }
}
