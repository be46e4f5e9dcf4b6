//! Follows each caller from its first failed attempt until it gets the lock or gives up.

use super::{NewNote, ViewMut};
use crate::base::time::Millis;
use crate::data_types::value::{IntBuffer, Value};
use crate::execution::engine::Call;
use crate::execution::engine::lock::SCAN_PAUSE_MS;
use crate::lock::format::hold_key::{SharedHolder, hold_key};
use crate::lock::format::{Format, Keys, first_owner};
use crate::lock::leases::extras::HoldNote;
use crate::lock::recognition::values::identifies_caller;
use crate::lock::view::attempts::{Attempts, Caller, Retries, Sign};
use crate::lock::view::slow::SlowEntry;
use crate::lock::view::waiting::{Refusal, sign_of_waiting};
use std::borrow::Cow;

/// The minimum time between two searches for owners that have given up, and the number of owners that add a millisecond
/// to it.
pub(super) const DEPARTURES_PAUSE_MS: i64 = 250;
const OWNERS_PER_PAUSE_MS: usize = 10;

impl ViewMut<'_> {
    /// A client failed to take a lock.
    pub(super) fn refused<'k>(
        &mut self,
        (db, key, owner): (usize, &'k [u8], &[u8]),
        call: Call<'_>,
    ) -> Option<NewNote<'k>> {
        let Some(refusal @ Refusal { owner, has_read_lease, .. }) = Refusal::of(owner, call.argv) else {
            self.observation.totals.refused -= 1;
            return None;
        };
        if self.known.names.excludes(key) {
            return None;
        }

        let now = self.now;
        let has_tried = || self.observation.attempts.get(db, key, owner).is_some();
        let retries = match self.state.read_lock(db, key, now) {
            _ if self.queues.has_place(db, key, owner) => Retries::Queued,
            None => return None,
            Some(lock) if refusal.has_joined(lock.item) => {
                self.observation.totals.refused -= 1;
                self.observation.count_further_holder(key, now);
                return self.taken_by((db, key, owner), hold_key(key, owner).into());
            }
            Some(lock) => refusal.retries(lock, has_tried),
        };

        let mut note = HoldNote { refused_at: now, ..self.state.note(db, key).unwrap_or_default() };
        let mut attempts = Attempts::new(db, call.client.session.id, now, retries);
        attempts.owner_is_value =
            !has_read_lease && retries != Retries::Queued && !matches!(call.row.spec.name, "lock" | "mlock");
        if attempts.owner_is_value {
            attempts.caller = self.judge_value((db, key, owner), &mut note);
        }

        let is_subscribed_thread = || refusal.is_subscribed_thread(self.clients.pubsub(), key);
        if let Some(earlier) = self.observation.attempts.add(key, owner, attempts, is_subscribed_thread) {
            self.observation.caller_left(key, &earlier, now);
        }
        Some((db, key.into(), note))
    }

    /// What it says about a caller that it has failed to store `value`. Counts the attempt of an anonymous one.
    fn judge_value(&mut self, (db, key, value): (usize, &[u8], &[u8]), note: &mut HoldNote) -> Caller {
        let mut buffer = IntBuffer::new();
        let Some(Value::String(held)) = self.state.value(db, key) else { return Caller::Identified };
        let held = held.bytes(&mut buffer);
        note.has_common_value |= value == held;

        if self.read().is_unconfirmed(db, key) {
            Caller::MaybeDuplicate
        } else if identifies_caller(value, held) {
            Caller::Identified
        } else {
            self.observation.stats.count_unknown_wait(key, self.now);
            Caller::Anonymous
        }
    }

    /// An owner has given up its place in the queue of a lock with UNLOCK.
    pub(in crate::execution::engine) fn queue_left(&mut self, db: usize, key: &[u8], owner: &[u8]) {
        if let Some(attempts) = self.observation.attempts.remove(db, key, owner) {
            self.observation.gave_up(key, self.now.since(attempts.first), self.now);
        }
    }

    /// Forgets the owners that have given up, and counts them if this server `leads`. The waiters of a former leader
    /// have gone to the next one.
    pub(super) fn count_departures(&mut self, leads: bool) {
        let (now, mut departures) = (self.now, Vec::new());
        let is_done = self.observation.attempts.remove_old(
            now,
            |key, owner, attempts| match self.queues.has_place(attempts.db, key, owner) {
                true => Sign::Place,
                false => sign_of_waiting(self.clients.pubsub(), key, owner, attempts),
            },
            |key, attempts| departures.extend(leads.then(|| (key.to_vec(), *attempts))),
        );
        departures.into_iter().for_each(|(key, attempts)| self.observation.caller_left(&key, &attempts, now));

        let owner_count = self.observation.attempts.len();
        let pause_ms = DEPARTURES_PAUSE_MS.max((owner_count / OWNERS_PER_PAUSE_MS) as i64);
        let pause_ms = if is_done { pause_ms } else { SCAN_PAUSE_MS };
        self.own.next_departures = (owner_count > 0).then_some(Millis(now.0 + pause_ms));
    }

    /// The hold of `key` has begun: a lock, a string that may be one, or a hold key.
    pub(super) fn taken<'k>(&mut self, db: usize, key: &'k [u8]) -> Option<NewNote<'k>> {
        if let Some(reader) = SharedHolder::of(self.state, db, key) {
            return self.taken_by((db, reader.key, reader.owner), key.into());
        }

        self.observation.attempts.of(db, key).next()?;
        let value = self.state.value(db, key).filter(|value| Format::of_value(value).is_some())?;
        let waited = self.taken_by((db, key, &first_owner(value).unwrap_or_default()), key.into());

        // Others wait, so this is no routine hold even if its owner has not waited.
        waited.or_else(|| Some((db, key.into(), self.state.note(db, key).unwrap_or_default())))
    }

    /// An owner took a lock, and the key `hold` has its lease. If it has waited for the lock, records the wait.
    pub(super) fn taken_by<'k>(
        &mut self,
        (db, key, owner): (usize, &[u8], &[u8]),
        hold: Cow<'k, [u8]>,
    ) -> Option<NewNote<'k>> {
        let attempts = self.observation.attempts.remove(db, key, owner).filter(|it| it.caller != Caller::Anonymous)?;
        let (now, waited_ms) = (self.now, self.now.since(attempts.first));

        if attempts.caller == Caller::Identified {
            self.observation.wait_succeeded(key, waited_ms, now);
            if waited_ms >= self.observation.slow_ms {
                let wait = self.read().ongoing_wait(key, owner, &attempts);
                self.own.slow.add_ended(SlowEntry { end: Some((now, "taken")), ..wait }, now);
            }
        }

        let note = HoldNote { waited_ms, ..self.state.note(db, &hold).unwrap_or_default() };
        Some((db, hold, note))
    }
}
