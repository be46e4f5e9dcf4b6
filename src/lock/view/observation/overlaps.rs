//! The events that prove an [overlap](crate::lock::leases::overlap): expired leases, grants, and requests that name an
//! owner.

use super::Events;
use crate::base::limits::{FAILOVER_DELAY_MS_MAX, NAME_BYTES_MAX, STRING_LOCK_OWNER_BYTES_MAX};
use crate::base::time::Millis;
use crate::data_types::value::{IntBuffer, Value};
use crate::lock::format::hold_key::{SharedHolder, is_hold_key};
use crate::lock::format::readers::as_shared;
use crate::lock::format::redisson::WRITER_SUFFIX;
use crate::lock::format::{HeldLock, Lock, Sharing, named_owners, sole_owner};
use crate::lock::leases::overlap::{Grant, KeyClass, LostHold};
use crate::lock::leases::watchdog::ExpiryReason;
use crate::lock::recognition::usage::Use;
use crate::lock::recognition::values::may_identify_holder;
use crate::lock::view::history::{Grantee, Outcome};

/// Calls `visit` with the lock and the owner of the hold that a key stands for, and with whether it is shared. The hash
/// of readers stands for none, because each has a hold key.
#[inline(never)]
fn visit_hold(lock: Lock<'_>, visit: impl FnOnce(&[u8], &[u8], bool)) {
    let HeldLock { db, key, value, .. } = lock.item;
    if let Some(reader) = SharedHolder::of(lock.keys, db, key) {
        visit(reader.key, reader.owner, true);
    } else if as_shared(value).is_none() {
        if let Some((owner, _)) = sole_owner(value) {
            visit(key, owner.bytes(&mut IntBuffer::new()), false);
        } else if lock.format().is_some_and(|format| format.sharing != Sharing::Group)
            && let [hold] = &lock.holds()[..]
        {
            visit(key, &hold.owner, hold.is_shared);
        }
    }
}

impl Events<'_> {
    /// The hold of a lock, a candidate or a hold key has begun, which another owner may have lost.
    #[inline(never)]
    pub(super) fn note_entry(&mut self, item: HeldLock<'_>) {
        if self.tables.lost_holds.concerns(item.key) || is_hold_key(item.key) {
            let lock = Lock { item, keys: self.keys, now: self.now };
            visit_hold(lock, |key, owner, is_shared| self.enter(key, owner, is_shared, item));
        }
    }

    fn enter(&mut self, key: &[u8], owner: &[u8], is_shared: bool, item: HeldLock<'_>) {
        let client = Grantee { id: item.lease.client(), ..Grantee::default() };
        self.tables.lost_holds.granted(self.db, key, owner, is_shared, &client, self.now);
    }

    /// The lease of such a key has expired.
    #[inline(never)]
    pub(super) fn note_loss(&mut self, item: HeldLock<'_>, class: KeyClass, outcome: Outcome, watchdog: ExpiryReason) {
        let Self { keys, db, now, .. } = *self;
        let at = Millis(now.0 - item.lease.age_ms(now));
        let is_string = matches!(item.value, Value::String(_));

        // The failover may have delayed the release of a holder that had finished in time.
        let leads_since = self.tables.leads_since;
        let is_excused = at < leads_since && now.since(leads_since) < FAILOVER_DELAY_MS_MAX;

        visit_hold(Lock { item, keys, now }, |key, owner, is_shared| {
            let has_lock_format = is_shared || !is_string;
            let is_owner = has_lock_format || owner.len() <= STRING_LOCK_OWNER_BYTES_MAX && may_identify_holder(owner);
            if !is_owner || key.len() + owner.len() > NAME_BYTES_MAX || self.known.names.excludes(key) {
                return;
            }

            if !is_excused {
                let deadline = item.deadline.at.min(now);
                let client = Grantee { id: item.lease.client(), has_lock_format, deadline, watchdog, outcome };
                let grant = Grant { owner: owner.into(), client, at };
                let hold = LostHold { grant, is_shared, lease_ms: item.lease.lease_ms(), lost_at: now };
                self.tables.lost_holds.lost(db, key, hold, class);
            }

            // A writer can find Redisson's read lock expired, and enter, before the timer removes the hold keys.
            if is_shared && let Some(next) = keys.stored(db, key) {
                visit_hold(Lock { item: next, keys, now }, |_, writer, is_shared| {
                    let thread = writer.strip_suffix(WRITER_SUFFIX).filter(|thread| *thread == owner);
                    self.enter(key, thread.unwrap_or(writer), is_shared, next);
                });
            }
        });
    }

    /// `owner` has tried in vain to take the lock `key`.
    #[inline]
    pub(crate) fn attempted(&mut self, key: &[u8], owner: &[u8]) {
        self.tables.lost_holds.attempted(self.db, key, |lost| lost == owner);
    }

    /// A command has failed to release, renew or check the lock `key`, because `owner` does not hold it.
    #[inline]
    pub(crate) fn owner_missing(&mut self, key: &[u8], owner: &[u8]) {
        if self.tables.lost_holds.concerns(key) {
            self.note_return(key, &[owner]);
        }
    }

    /// A request for `key` with these arguments was no attempt to take it.
    #[cold]
    pub(super) fn note_return(&mut self, key: &[u8], args: &[&[u8]]) {
        // Redisson renews many locks with one script, in which the lost owner may stand for another key.
        let Self { keys, db, now, .. } = *self;
        let names_holder = || {
            let lock = keys.stored(db, key).filter(|item| Lock { item: *item, keys, now }.shown_format().is_some());
            lock.is_some_and(|item| named_owners(item.value).iter().any(|(owner, _)| args.contains(&&owner[..])))
        };

        let names = |owner: &[u8]| args.contains(&owner) && !names_holder();
        if let Some(late) = self.tables.lost_holds.returned(db, key, names, now) {
            self.known.learned.count(key, Use::CheckedRelease);
            self.tables.late_holders.push(((db, key.into()), late));
        }
    }
}
