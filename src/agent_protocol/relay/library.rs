//! Whether a client may be Redisson, and which reply tells it safely that its request has not run.
//!
//! Most libraries reconnect after `READONLY`. Redisson mishandles errors in a batch: it resends the batch, does not
//! forget the error, and so runs the batch at each further attempt. `redis-tests/agent/test_outage.py` checks the
//! choice from this table:
//!
//! | reply | Redisson 3.20 | Redisson 3.52 and 4.9 |
//! |---|---|---|
//! | `READONLY` | The watchdog stops. | Batches run several times. |
//! | `LOADING` | Batches and lock scripts run several times. | Each request runs once. |
//! | a close | Batches and lock scripts run once; other requests fail. | Batches run once; other requests fail. |
//!
//! Redisson names neither itself nor its version, and most connections of its pool have sent nothing. So its lock
//! scripts on any connection decide for all clients that name no library. The newer versions try EVALSHA before EVAL.

use super::giving_up::{Errors, NO_LEADER};
use crate::lock::format::redisson::is_redisson_owner;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// The agent remembers so many instances of Redisson. If it forgets one, it may take it for older, which is safe.
const INSTANCES_MAX: usize = 256;

/// The start of the UUID that an instance of Redisson puts into the owners of its locks.
type InstanceId = [u8; 8];

/// The instances of Redisson that all connections of an agent have seen.
#[derive(Default)]
pub(crate) struct SeenLibraries {
    /// Those whose first lock script came with EVALSHA, oldest first.
    newer: VecDeque<InstanceId>,
    /// The first lock script of some instance came with EVAL.
    has_older: bool,
}

impl SeenLibraries {
    /// An instance has sent a lock script with `command`, which is EVAL or EVALSHA.
    fn note_lock_script(&mut self, instance: InstanceId, command: &[u8]) {
        // A newer instance also sends EVAL, but only after its EVALSHA has got NOSCRIPT.
        if self.newer.contains(&instance) {
            return;
        }

        if command == b"EVAL" {
            self.has_older = true;
        } else {
            self.newer.push_back(instance);
            self.newer.drain(..self.newer.len().saturating_sub(INSTANCES_MAX));
        }
    }
}

/// What the requests of one connection have shown about its library.
#[derive(Default, PartialEq)]
enum Evidence {
    #[default]
    Nothing,
    /// It has sent a lock script of Redisson, which is counted in [`SeenLibraries`].
    LockScript,
    /// It has named another library with CLIENT SETINFO, or has sent a command of our libraries, which have no name.
    OtherLibrary,
}

/// What one connection knows about the library of its client.
#[derive(Default)]
pub(super) struct Library {
    pub(super) seen: Arc<Mutex<SeenLibraries>>,
    evidence: Evidence,
}

impl Library {
    #[inline]
    pub(super) fn note_request<'a>(&mut self, name: &[u8], mut args: impl Iterator<Item = &'a [u8]>) {
        if name.eq_ignore_ascii_case(b"CLIENT") {
            let mut next_is = |word: &str| args.next().is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
            if next_is("SETINFO") && next_is("LIB-NAME") && !next_is("Redisson") {
                self.evidence = Evidence::OtherLibrary;
            }
        } else if matches!(name, b"LOCK" | b"UNLOCK" | b"MLOCK" | b"MUNLOCK") {
            self.evidence = Evidence::OtherLibrary;
        } else if self.evidence == Evidence::Nothing
            && matches!(name, b"EVAL" | b"EVALSHA")
            && let Some(instance) = args.find(|arg| is_redisson_owner(arg)).and_then(<[u8]>::first_chunk)
        {
            self.evidence = Evidence::LockScript;
            self.seen.lock().note_lock_script(*instance, name);
        }
    }

    /// Whether the client may be Redisson, which keeps waiting for its replies after a close.
    pub(super) fn may_miss_close(&self) -> bool {
        let seen = self.seen.lock();
        self.evidence != Evidence::OtherLibrary && (seen.has_older || !seen.newer.is_empty())
    }

    /// Whether it is a Redisson that repeats a request once after `LOADING`. It may be any instance that the agent has
    /// seen, so all of them must be newer.
    pub(super) fn retries_once(&self) -> bool {
        self.may_miss_close() && !self.seen.lock().has_older
    }

    /// The errors for requests that have not run because there is no leader. `None` if the client might repeat the
    /// request several times after any of them.
    pub(super) fn errors_without_leader(&self) -> Option<Errors> {
        if self.may_miss_close() {
            self.retries_once().then_some(Errors::all(NO_LEADER.other))
        } else {
            Some(NO_LEADER)
        }
    }
}
