//! [`ListCursor`]: where the next page of LOCKS LIST .. CURSOR begins. The server keeps nothing between two pages.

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
