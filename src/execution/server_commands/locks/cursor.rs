//! Where the next page of LOCKS LIST or LOCKS HISTORY begins. The server keeps nothing between two pages.

use crate::base::time::Millis;
use crate::database::command::CommandError;
use crate::database::keyspace::LockCursor;

/// The text of the first cursor, and of the one after the last page.
pub(super) const NO_CURSOR: &str = "0";

/// First come all locks, then the other keys for which owners wait.
#[derive(Clone, Copy, Default)]
pub(super) struct ListCursor {
    pub(super) locks: LockCursor,
    /// The number of those other keys on earlier pages.
    pub(super) awaited: usize,
}

impl ListCursor {
    /// Each node has its keys in another order, so the text names the `term` of the leader.
    pub(super) fn to_text(self, term: u64) -> String {
        format!("{term}-{}-{}-{}", self.locks.db, self.locks.next_handle, self.awaited)
    }

    /// # Errors
    /// The leader of `term` has not made this text.
    pub(super) fn parse(text: &[u8], term: u64) -> Result<Self, CommandError> {
        let parse = || match str::from_utf8(text).ok()?.splitn(4, '-').collect::<Vec<_>>()[..] {
            [NO_CURSOR] => Some(Self::default()),
            [made_in, db, handle, awaited] if made_in.parse() == Ok(term) => {
                let locks = LockCursor { db: db.parse().ok()?, next_handle: handle.parse().ok()? };
                Some(Self { locks, awaited: awaited.parse().ok()? })
            }
            _ => None,
        };
        parse().ok_or(CommandError::Text("ERR invalid cursor, or the leader has changed. Begin again with 0"))
    }
}

/// The [position](crate::lock::view::history::EndedHold::position) of the last hold of the previous page. All nodes
/// have one server time, so it stays valid after a failover.
#[derive(Clone, Copy)]
pub(super) struct HistoryCursor(pub(super) (Millis, u64));

impl HistoryCursor {
    pub(super) fn to_text(self) -> String {
        let Self((ended, order)) = self;
        format!("{}-{order}", ended.0)
    }

    /// # Errors
    /// No server has made this text.
    pub(super) fn parse(text: &[u8]) -> Result<Self, CommandError> {
        let parse = || match str::from_utf8(text).ok()? {
            NO_CURSOR => Some((Millis(i64::MAX), 0)),
            text => {
                text.split_once('-').and_then(|(ended, order)| Some((Millis(ended.parse().ok()?), order.parse().ok()?)))
            }
        };
        parse().map(Self).ok_or(CommandError::Text("ERR invalid cursor. Begin with 0"))
    }
}
