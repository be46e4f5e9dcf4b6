//! Follows each caller from its first failed attempt until it gets the lock or gives up.

use super::monitor::{LockMonitor, PAUSE_MS};
use super::waits::{LockView, has_subscribers};
use crate::base::time::Millis;
use crate::data_types::value::{IntBuffer, Value};
use crate::execution::engine::{Call, Engine};
use crate::lock::Origin;
use crate::lock::libraries::channels::Awaited;
use crate::lock::libraries::redisson::{is_redisson_owner, script_owner};
use crate::lock::libraries::registry::{REGISTRY_WAIT_MS, is_registry_owner};
use crate::lock::shared::hold_key;
use crate::lock::view::attempts::{Attempts, Caller, Retries, Sign};
use crate::lock::view::shown::ShownHolders;
use crate::lock::view::slow::SlowEntry;
use crate::lock::view::values::identifies_caller;
use crate::lock::watchdog::VISIBLE_TTL_MS;

/// The minimum time between two sweeps of the failed attempts, and the number of owners that add a millisecond to it.
const SWEEP_PAUSE_MS: i64 = 250;
const SWEPT_OWNERS_PER_MS: usize = 10;

impl LockMonitor {
    /// A client failed to take a lock.
    pub(super) fn refused(&mut self, engine: &mut Engine, (db, key, owner): (usize, &[u8], &[u8]), call: Call<'_>) {
        let (scripted, now) = (owner.is_empty(), engine.replica.now);
        let owner = if scripted { script_owner(call.argv).unwrap_or_default() } else { owner };
        let lock = engine.replica.state.key_as_lock(db, key);
        let is_past_lease = lock.is_some_and(|lock| lock.lease.age_ms(now) > lock.lease.lease_ms());
        let retries = match lock {
            _ if engine.local.waiters.locks().has_place(db, key, owner) => Retries::Queued,
            None => return,
            Some(lock) if scripted && matches!(lock.value, Value::Hash(owners) if owners.contains(owner)) => {
                // The script has read the deadline of a lock that it has just taken: Redisson's read lock.
                engine.replica.recorder.locks.refused -= 1;
                engine.replica.recorder.count_joined_lock(key, now);
                return self.taken_by(engine, (db, key, owner), &hold_key(key, owner));
            }
            Some(lock) if scripted && lock.value.type_name() == "hash" => {
                Retries::AfterMessage(if lock.deadline.passed(now) {
                    VISIBLE_TTL_MS
                } else {
                    lock.deadline.at.since(now)
                })
            }
            // A registry that is going to wait for a message tries a second time after it has subscribed.
            Some(lock) if is_registry_owner(owner) && self.attempts.get(db, key, owner).is_some() => {
                Retries::AfterMessage(lock.left_ms(now).unwrap_or(REGISTRY_WAIT_MS))
            }
            Some(_) => Retries::Soon,
        };
        let mut attempts = Attempts::new(db, call.client.session.id, now, retries);
        attempts.owner_is_value =
            !scripted && retries != Retries::Queued && !matches!(call.row.spec.name, "lock" | "mlock");
        engine.replica.state.note_contention(db, key, None);
        if is_past_lease {
            engine.replica.state.note_hold(db, key, |note| note.has_refused_past_lease = true);
        }
        if attempts.owner_is_value {
            attempts.caller = Self::judge_value(engine, (db, key, owner));
        }
        let is_subscribed_thread = || is_redisson_owner(owner) && has_subscribers(engine, key, false);
        if let Some(earlier) = self.attempts.add(key, owner, attempts, is_subscribed_thread) {
            engine.replica.recorder.observed_mut().caller_left(key, &earlier, now);
        }
        if self.next_sweep.is_none() {
            engine.local.timer.request(*self.next_sweep.insert(Millis(now.0 + SWEEP_PAUSE_MS)));
        }
    }

    /// What it says about a caller that it has failed to store `value`. Counts the attempt of an anonymous one.
    fn judge_value(engine: &mut Engine, (db, key, value): (usize, &[u8], &[u8])) -> Caller {
        let (replica, mut buffer) = (&mut engine.replica, IntBuffer::new());
        let Some(Value::String(held)) = replica.state.value(db, key) else { return Caller::Identified };
        let held = held.bytes(&mut buffer);
        let is_identified = identifies_caller(value, held);
        if value == held {
            replica.state.note_hold(db, key, |note| note.has_common_value = true);
        }
        if replica.state.is_unconfirmed_lock(db, key, &replica.recorder) {
            Caller::MaybeDuplicate
        } else if is_identified {
            Caller::Identified
        } else {
            replica.recorder.observed_mut().anonymous_caller_refused(key, replica.now);
            Caller::Anonymous
        }
    }

    /// Counts and forgets the owners that have given up. A string that only they made a lock is none any more.
    pub(super) fn sweep(&mut self, engine: &mut Engine) {
        let (now, mut departures) = (engine.replica.now, Vec::new());
        let is_done = self.attempts.remove_old(
            now,
            |key, owner, attempts| sign_of_waiting(engine, key, owner, attempts),
            |key, attempts| departures.push((key.to_vec(), *attempts)),
        );
        // The waiters of a former leader have gone to the next one.
        if engine.replica.leads() {
            let observation = engine.replica.recorder.observed_mut();
            departures.into_iter().for_each(|(key, attempts)| observation.caller_left(&key, &attempts, now));
        }
        if !is_done {
            self.next_sweep = Some(Millis(now.0 + PAUSE_MS));
            return;
        }
        engine.replica.recorder.locks.reports_taken = !self.attempts.is_empty();
        let (view, mut unwanted, mut is_wanted) = (LockView { engine, monitor: self }, Vec::new(), false);
        for (db, key) in engine.replica.state.promoted_locks() {
            if view.is_wanted(db, &key) { is_wanted = true } else { unwanted.push((db, key)) }
        }
        unwanted.iter().for_each(|(db, key)| engine.replica.state.demote_lock(*db, key, &engine.replica.recorder));
        let pause_ms = SWEEP_PAUSE_MS.max((self.attempts.len() / SWEPT_OWNERS_PER_MS) as i64);
        self.next_sweep = (is_wanted || !self.attempts.is_empty()).then_some(Millis(now.0 + pause_ms));
    }

    /// The hold of `key` has begun: a lock, a string that may be one, or a hold key.
    pub(super) fn taken(&mut self, engine: &mut Engine, db: usize, key: &[u8]) {
        let state = &engine.replica.state;
        if let Some(reader) = state.reader(db, key) {
            self.taken_by(engine, (db, reader.key, reader.owner), key);
        } else if self.attempts.of(db, key).next().is_some()
            && let Some(found) = state.value(db, key).and_then(|value| ShownHolders::of(value, Origin::Unknown))
        {
            engine.replica.state.note_contention(db, key, None);
            self.taken_by(engine, (db, key, found.first_owner()), key);
        }
    }

    /// An owner took a lock, and the key `hold` has its lease. If it has waited for the lock, records the wait.
    fn taken_by(&mut self, engine: &mut Engine, (db, key, owner): (usize, &[u8], &[u8]), hold: &[u8]) {
        let Some(attempts) = self.attempts.remove(db, key, owner).filter(|it| it.caller != Caller::Anonymous) else {
            return;
        };
        let (now, recorder) = (engine.replica.now, &mut engine.replica.recorder);
        let waited_ms = now.since(attempts.first);
        engine.replica.state.note_contention(db, hold, Some(waited_ms));
        if attempts.caller == Caller::MaybeDuplicate {
            return;
        }
        recorder.locks.waits.record(waited_ms);
        recorder.observed_mut().wait_succeeded(key, waited_ms, now);
        if waited_ms >= recorder.locks.slow_ms {
            let wait = LockView { engine, monitor: self }.ongoing_wait(key, owner, &attempts);
            engine.replica.recorder.observed_mut().slow_ended(SlowEntry { end: Some((now, "taken")), ..wait }, now);
        }
    }
}

fn sign_of_waiting(engine: &Engine, key: &[u8], owner: &[u8], attempts: &Attempts) -> Sign {
    // Each waiter of Redisson's fair lock has a channel of its own.
    let own_channel = || [&Awaited::Lock.redisson_channel(key), &b":"[..], owner].concat();
    if engine.local.waiters.locks().has_place(attempts.db, key, owner) {
        Sign::Place
    } else if !attempts.awaits_message() {
        Sign::None
    } else if has_subscribers(engine, key, is_registry_owner(owner)) {
        Sign::Subscriber
    } else if engine.local.clients.pubsub().has_receivers(&own_channel()) {
        Sign::Place
    } else {
        Sign::None
    }
}
