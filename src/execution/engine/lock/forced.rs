//! Releases by somebody other than the holder: UNLOCK with an option, and UNLOCK of a lock of another library.
//!
//! The library of the holder would have woken its waiters, so the server does that here.

use crate::database::command::CommandError;
use crate::database::command::args::is;
use crate::database::command::lock::{self, Releasable};
use crate::database::dataset::Dataset;
use crate::execution::engine::Engine;
use crate::execution::engine::commands::{Flow, ServerContext, ServerResult};
use crate::lock::format::{Change, Release};
use crate::lock::leases::identity::{HAS_ENDED, IS_UNKNOWN, Issuer, WAS_REVOKED};
use crate::lock::libraries::fair_queue::FairQueue;
use crate::lock::libraries::key_names::signal_of;
use crate::lock::native::revocation::placeholder;
use crate::lock::{NAME_BYTES_MAX, is_revoked, shorten_owner};
use crate::protocol::reply::Sink;

/// UNLOCK with an option.
#[cold]
pub(super) fn unlock(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let db = cx.client.db;
    let is_done = match cx.args[1..] {
        [key, owner, word, identity] if is(word, "hold") => cx.engine.release_shown_hold(db, key, owner, identity)?,
        [key, owner, word] if is(word, "absent") => cx.engine.remove_absent_waiter(db, key, owner),
        _ => return Err(CommandError::Syntax),
    };
    out.int(is_done.into());
    Ok(Flow::Next)
}

impl Engine {
    /// Who gives out the identities of holds now.
    fn identity_issuer(&self) -> Issuer {
        Issuer::new(&self.local.identity.run_id, self.dataset.term())
    }

    /// Gives an identity to each hold that LOCKS GET is about to show, after `skipped` owners.
    pub(crate) fn identify_holds(&mut self, db: usize, key: &[u8], skipped: usize) -> Issuer {
        // The sweep may not have reached this key yet.
        let Dataset { state, recorder, now, .. } = &mut self.dataset;
        state.judge_new_keys(recorder.locks.names());
        state.recheck_lock(db, key, recorder, *now);

        state.identify_holds(db, key, skipped, &mut self.local.last_hold_identity, *now);
        self.identity_issuer()
    }

    /// The whole owner of the hold that LOCKS GET has shown with this `owner` and `identity`.
    ///
    /// # Errors
    /// That hold has ended or was revoked, or another leader has shown it.
    pub(super) fn owner_of_shown_hold(
        &mut self,
        db: usize,
        key: &[u8],
        owner: &[u8],
        identity: &[u8],
    ) -> Result<Vec<u8>, CommandError> {
        let number = self.identity_issuer().number(identity).ok_or(CommandError::Text(IS_UNKNOWN))?;
        let mut keys = self.dataset.db_handle(db);
        keys.touch_all();

        let hold = keys.peek_lock(key).and_then(|lock| match owner.len() {
            0 => lock.hold_of(owner).or_else(|| lock.hold_without_owner()),
            NAME_BYTES_MAX => lock.holds().into_iter().find(|hold| shorten_owner(&hold.owner) == owner),
            _ => lock.hold_of(owner),
        });
        let hold = hold.filter(|hold| keys.state.identity(hold) == Some(number));
        if let Some(hold) = hold {
            return Ok(hold.owner.into_owned());
        }

        let has_placeholder = keys.peek_lock(key).is_some_and(|lock| lock.hold_of(&placeholder(owner)).is_some());
        Err(CommandError::Text(if has_placeholder && !is_revoked(owner) { WAS_REVOKED } else { HAS_ENDED }))
    }

    fn release_shown_hold(
        &mut self,
        db: usize,
        key: &[u8],
        owner: &[u8],
        identity: &[u8],
    ) -> Result<bool, CommandError> {
        let owner = self.owner_of_shown_hold(db, key, owner, identity)?;
        let mut keys = self.dataset.db_handle(db);
        let hold = match keys.peek_lock(key).filter(|lock| lock.hold_of(&owner).is_none()) {
            // No owner stands for this hold, so the key itself is in the way.
            Some(lock) => Releasable::OtherFormat(Release::new(lock, vec![Change::DeleteLock])),
            None => lock::releasable(&mut keys, key, &owner)?.ok_or(CommandError::Text(HAS_ENDED))?,
        };
        self.force_release(db, key, &owner, hold);
        Ok(true)
    }

    /// Releases a hold, and makes sure that a living waiter tries again.
    #[cold]
    pub(super) fn force_release(&mut self, db: usize, key: &[u8], owner: &[u8], hold: Releasable) {
        let needs_wakeups = hold.needs_wakeups();
        lock::release(&mut self.begin_release(db, key), key, owner, hold);
        if needs_wakeups {
            self.wake_subscribers(db, key);
        }
        if self.dataset.db_handle(db).peek(key).is_some() {
            return;
        }

        // The deletion of the key wakes the subscribers, but of a fair lock only the first in its queue.
        let queue = self.fair_queue(db, key);
        let absent = queue.owners().into_iter().take_while(|owner| queue.is_absent(owner));
        let mut changes: Vec<_> = absent.flat_map(|owner| queue.removal(&owner)).collect();
        let signal = signal_of(key).filter(|list| self.local.waiters.has_blocked_client(db, list));
        changes.extend(signal.map(Change::Signal));
        lock::apply(&mut self.dataset.db_handle(db), key, changes);
    }

    /// Returns whether `owner` was in the stored queue of the lock, and absent.
    fn remove_absent_waiter(&mut self, db: usize, key: &[u8], owner: &[u8]) -> bool {
        self.dataset.recorder.touch_all();
        let queue = self.fair_queue(db, key);
        if !queue.has(owner) || !queue.is_absent(owner) {
            return false;
        }

        let changes = queue.removal(owner).into();
        lock::apply(&mut self.dataset.db_handle(db), key, changes);
        true
    }

    /// The waiters that a library has queued for a lock.
    pub(super) fn fair_queue<'a>(&'a self, db: usize, key: &'a [u8]) -> FairQueue<'a> {
        FairQueue::of(&self.dataset.state, self.local.clients.pubsub().awaited(), db, key)
    }
}
