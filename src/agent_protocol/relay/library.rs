//! Which reply tells a client safely that its request has not run.
//!
//! Most libraries reconnect after `READONLY`. Redisson mishandles errors in a batch: it resends the batch, does not
//! forget the error, and so runs the batch at each further attempt. `redis-tests/agent/test_outage.py` checks the
//! choice from this table:
//!
//! | reply | Redisson 3.20 | Redisson 3.52 and 4.8 |
//! |---|---|---|
//! | `READONLY` | The watchdog stops. | Batches run several times. |
//! | `LOADING` | Batches and lock scripts run several times. | Each request runs once. |
//! | a close | Batches and lock scripts run once; other requests fail. | Batches run once; other requests fail. |
//!
//! Redisson names neither itself nor its version, and most connections of its pool have sent nothing. So its lock
//! scripts on any connection decide for all clients that name no library. The newer versions try EVALSHA before EVAL.

use super::{Errors, NO_LEADER};
use crate::lock::format::redisson::is_redisson_owner;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// The agent remembers so many instances of Redisson. If it forgets one, it may take it for older, which is safe.
const INSTANCES_MAX: usize = 256;

/// The instances of Redisson that all connections of an agent have seen.
#[derive(Default)]
pub(crate) struct SeenLibraries {
    /// The start of the UUID of those that have sent EVALSHA, oldest first.
    newer: VecDeque<[u8; 8]>,
    has_older: bool,
}

/// What one connection knows about the library of its client.
#[derive(Default)]
pub(super) struct Library {
    pub(super) seen: Arc<Mutex<SeenLibraries>>,
    has_other_name: bool,
    has_sent_lock_script: bool,
}

impl Library {
    #[inline]
    pub(super) fn note_request<'a>(&mut self, name: &[u8], mut args: impl Iterator<Item = &'a [u8]>) {
        if name.eq_ignore_ascii_case(b"CLIENT") {
            let mut next_is = |word: &str| args.next().is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
            self.has_other_name |= next_is("SETINFO") && next_is("LIB-NAME") && !next_is("Redisson");
        } else if !self.has_other_name
            && !self.has_sent_lock_script
            && matches!(name, b"EVAL" | b"EVALSHA")
            && let Some(id) = args.find(|arg| is_redisson_owner(arg)).and_then(<[u8]>::first_chunk)
        {
            self.has_sent_lock_script = true;

            // A newer instance also sends EVAL, but only after its EVALSHA has got NOSCRIPT.
            let SeenLibraries { newer, has_older } = &mut *self.seen.lock();
            if newer.contains(id) {
                return;
            }
            if name == b"EVAL" {
                *has_older = true;
            } else {
                newer.push_back(*id);
                newer.drain(..newer.len().saturating_sub(INSTANCES_MAX));
            }
        }
    }

    /// The errors for requests that have not run because there is no leader. Without one, the connection closes.
    pub(super) fn errors_without_leader(&self) -> Errors {
        match &*self.seen.lock() {
            _ if self.has_other_name => NO_LEADER,
            seen if seen.has_older => Errors { write: b"", other: b"" },
            seen if seen.newer.is_empty() => NO_LEADER,
            _ => Errors { write: NO_LEADER.other, ..NO_LEADER },
        }
    }
}
