//! Follows each caller from its first failed attempt until it gets the lock or gives up.

use super::monitor::{LockMonitor, PAUSE_MS};
use crate::base::time::Millis;
use crate::data_types::value::{IntBuffer, Value};
use crate::execution::engine::commands::lock_diagnosis::LockDiagnosis;
use crate::execution::engine::{Call, Engine};
use crate::lock::format::hold_key::{SharedHolder, hold_key};
use crate::lock::format::{Format, first_owner};
use crate::lock::values::identifies_caller;
use crate::lock::view::attempts::{Attempts, Caller, Retries, Sign};
use crate::lock::view::slow::SlowEntry;
use crate::lock::view::waiting::{Refusal, sign_of_waiting};

/// The minimum time between two sweeps of the failed attempts, and the number of owners that add a millisecond to it.
const SWEEP_PAUSE_MS: i64 = 250;
const SWEPT_OWNERS_PER_MS: usize = 10;

impl LockMonitor {
    /// A client failed to take a lock.
    pub(super) fn refused(&mut self, engine: &mut Engine, (db, key, owner): (usize, &[u8], &[u8]), call: Call<'_>) {
        let now = engine.now();
        let refusal @ Refusal { owner, has_read_lease, .. } = Refusal::of(owner, call.argv);
        let lock = engine.state().read_lock(db, key, now);
        let has_tried = || engine.lock_observation().attempts.get(db, key, owner).is_some();
        let retries = match lock {
            _ if engine.waiters().locks().has_place(db, key, owner) => Retries::Queued,
            None => return,
            Some(lock) if refusal.has_joined(lock.item) => {
                engine.count_joined_reader(db, key);
                return self.taken_by(engine, (db, key, owner), &hold_key(key, owner));
            }
            Some(lock) => refusal.retries(lock, has_tried),
        };

        engine.note_contention(db, key, |note| note.refused_at = now);

        let mut attempts = Attempts::new(db, call.client.session.id, now, retries);
        attempts.owner_is_value =
            !has_read_lease && retries != Retries::Queued && !matches!(call.row.spec.name, "lock" | "mlock");
        if attempts.owner_is_value {
            attempts.caller = Self::judge_value(engine, (db, key, owner));
        }

        let LockDiagnosis { observation, pubsub, .. } = engine.diagnose_locks();
        let is_subscribed_thread = || refusal.is_subscribed_thread(pubsub, key);
        if let Some(earlier) = observation.attempts.add(key, owner, attempts, is_subscribed_thread) {
            observation.caller_left(key, &earlier, now);
        }
        if self.next_sweep.is_none() {
            engine.request_timer(*self.next_sweep.insert(Millis(now.0 + SWEEP_PAUSE_MS)));
        }
    }

    /// What it says about a caller that it has failed to store `value`. Counts the attempt of an anonymous one.
    fn judge_value(engine: &mut Engine, (db, key, value): (usize, &[u8], &[u8])) -> Caller {
        let (now, mut buffer) = (engine.now(), IntBuffer::new());
        let Some(Value::String(held)) = engine.state().value(db, key) else { return Caller::Identified };
        let held = held.bytes(&mut buffer);
        let is_identified = identifies_caller(value, held);
        if value == held {
            engine.note_hold(db, key, |note| note.has_common_value = true);
        }
        if engine.is_unconfirmed_lock(db, key) {
            Caller::MaybeDuplicate
        } else if is_identified {
            Caller::Identified
        } else {
            engine.diagnose_locks().observation.anonymous_caller_refused(key, now);
            Caller::Anonymous
        }
    }

    /// Counts and forgets the owners that have given up. A string that only they made a lock is none any more.
    pub(super) fn sweep(&mut self, engine: &mut Engine) {
        let (now, mut departures) = (engine.now(), Vec::new());
        let LockDiagnosis { observation, queues, pubsub, .. } = engine.diagnose_locks();
        let is_done = observation.attempts.remove_old(
            now,
            |key, owner, attempts| match queues.has_place(attempts.db, key, owner) {
                true => Sign::Place,
                false => sign_of_waiting(pubsub, key, owner, attempts),
            },
            |key, attempts| departures.push((key.to_vec(), *attempts)),
        );
        // The waiters of a former leader have gone to the next one.
        if engine.has_leader_role() {
            let observation = engine.diagnose_locks().observation;
            departures.into_iter().for_each(|(key, attempts)| observation.caller_left(&key, &attempts, now));
        }
        if !is_done {
            self.next_sweep = Some(Millis(now.0 + PAUSE_MS));
            return;
        }

        let owner_count = engine.lock_observation().attempts.len();
        let (view, mut unwanted, mut is_wanted) = (self.view(engine), Vec::new(), false);
        for (db, key) in engine.state().promoted_locks() {
            if view.is_wanted(db, &key) { is_wanted = true } else { unwanted.push((db, key)) }
        }
        unwanted.iter().for_each(|(db, key)| engine.demote_lock(*db, key));
        let pause_ms = SWEEP_PAUSE_MS.max((owner_count / SWEPT_OWNERS_PER_MS) as i64);
        self.next_sweep = (is_wanted || owner_count > 0).then_some(Millis(now.0 + pause_ms));
    }

    /// The hold of `key` has begun: a lock, a string that may be one, or a hold key.
    pub(super) fn taken(&mut self, engine: &mut Engine, db: usize, key: &[u8]) {
        let state = engine.state();
        let is_awaited = || engine.lock_observation().attempts.of(db, key).next().is_some();
        if let Some(reader) = SharedHolder::of(state, db, key) {
            self.taken_by(engine, (db, reader.key, reader.owner), key);
        } else if is_awaited()
            && let Some(value) = state.value(db, key).filter(|value| Format::of_value(value).is_some())
        {
            let owner = first_owner(value).unwrap_or_default().into_owned();
            engine.note_contention(db, key, |_| {});
            self.taken_by(engine, (db, key, &owner), key);
        }
    }

    /// An owner took a lock, and the key `hold` has its lease. If it has waited for the lock, records the wait.
    pub(super) fn taken_by(&mut self, engine: &mut Engine, (db, key, owner): (usize, &[u8], &[u8]), hold: &[u8]) {
        let attempts = engine.diagnose_locks().observation.attempts.remove(db, key, owner);
        let Some(attempts) = attempts.filter(|it| it.caller != Caller::Anonymous) else { return };

        let now = engine.now();
        let waited_ms = now.since(attempts.first);
        engine.note_contention(db, hold, |note| note.waited_ms = waited_ms);
        if attempts.caller == Caller::MaybeDuplicate {
            return;
        }
        let observation = engine.diagnose_locks().observation;
        observation.totals.waits.record(waited_ms);
        observation.wait_succeeded(key, waited_ms, now);
        if waited_ms >= observation.slow_ms {
            let wait = self.view(engine).ongoing_wait(key, owner, &attempts);
            engine.diagnose_locks().observation.slow_ended(SlowEntry { end: Some((now, "taken")), ..wait }, now);
        }
    }
}
