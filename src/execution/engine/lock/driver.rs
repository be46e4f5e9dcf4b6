//! Passes events to [`lock`](crate::lock), and carries out its decisions: changes keys, and replies to waiting clients.

use super::MLOCK;
use super::parse::{self, Form};
use crate::base::time::Millis;
use crate::database::command::CommandError;
use crate::database::command::lock::{self, Terms};
use crate::database::dataset::Dataset;
use crate::database::keyspace::{Caller, DbHandle, Renewer};
use crate::execution::engine::Engine;
use crate::execution::engine::quota::LockChange;
use crate::lock::format::hold_key::hold_key;
use crate::lock::format::readers::as_shared;
use crate::lock::native::claim::Order;
use crate::lock::native::queue::{KeyState, Next, OtherRequestWaits, Surroundings};
use crate::lock::native::request::{Acquire, Action, Lease, LockRequest, Occupancy};
use crate::protocol::reply::Sink;
use crate::protocol::request::ClientId;
use crate::storage::journal::WriteClass;
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// The longest time that a request waits while the engine deletes expired keys.
const EXPIRY_BUDGET_US: i64 = 1000;

const OTHER_MODE: CommandError = CommandError::Text("ERR the owner holds the lock in the other mode; release it first");
const OTHER_REQUEST: CommandError =
    CommandError::Text("ERR the owner waits for the lock with another mode or other keys; send UNLOCK first");

/// What the queues see of the server while they choose an owner.
struct Server<'a, F> {
    dataset: &'a mut Dataset,
    is_open: F,
    may_grant: bool,
}

impl<F: Fn(ClientId) -> bool> Surroundings for Server<'_, F> {
    fn occupancy(&mut self, db: usize, key: &[u8], owner: &[u8]) -> Occupancy {
        lock::peek_occupancy(&mut self.dataset.db_handle(db), key, owner)
    }

    fn is_open(&self, client: ClientId) -> bool {
        (self.is_open)(client)
    }

    fn may_grant(&self) -> bool {
        self.may_grant
    }

    fn now(&self) -> Millis {
        self.dataset.now
    }
}

/// Requests.
impl Engine {
    /// Runs a request of `client`, and writes its fencing tokens. Returns false if it cannot have all of its locks now;
    /// then it has written and changed nothing.
    ///
    /// # Errors
    /// If a key holds data, the owner holds or awaits a lock in another way, the deadline is out of range, or the
    /// memory or the disk is full.
    pub(super) fn take_or_renew_locks(
        &mut self,
        client: ClientId,
        request: &LockRequest<'_>,
        form: Form,
        out: &mut dyn Sink,
    ) -> Result<bool, CommandError> {
        let LockRequest { db, keys, owner, mode, lease, acquire, .. } = *request;
        let lease_ms = if let Lease::Ms(ms) = lease { ms } else { self.local.config.lock_session_timeout_ms };
        let mut database = self.dataset.db_handle(db);
        let deadline = database.deadline_after(lease_ms).ok_or(CommandError::InvalidExpire("lock"))?;
        let (mut actions, mut only_renews) = (SmallVec::<_, 16>::new(), true);
        for key in keys {
            let occupancy = lock::occupancy(&mut database, key, owner)?;
            if mode.changes_mode(occupancy) {
                return Err(OTHER_MODE);
            }
            let action = mode.action(occupancy);
            if action != Some(Action::Renew) {
                only_renews = false;
                if mode.is_shared() && acquire != Acquire::Never {
                    lock::check_hold_key(&database, key, owner)?;
                }
            }
            actions.push(action);
        }
        let change = match acquire {
            _ if only_renews => LockChange::Renew { adds_connection: self.adds_connection(client, request) },
            Acquire::Granted if actions.iter().all(Option::is_some) => LockChange::Grant,
            Acquire::Granted | Acquire::Never => return Ok(false),
            Acquire::Try | Acquire::Block(_) | Acquire::Queue { .. } => {
                match self.local.waiters.locks().admits(request, &actions) {
                    Ok(true) => LockChange::Take,
                    Ok(false) => return Ok(false),
                    Err(OtherRequestWaits) => return Err(OTHER_REQUEST),
                }
            }
        };
        self.check_lock_change(change, request)?;
        if matches!(change, LockChange::Take) {
            self.local.waiters.locks_mut().admitted(request);
        }
        let session = (lease == Lease::Session).then_some(client);
        let terms = Terms { owner, is_shared: mode.is_shared(), deadline, session, by: Renewer::Lock };
        let Dataset { state, recorder, limits, now, .. } = &mut self.dataset;
        let mut database = state.db_handle(recorder, db, *now);
        if form == Form::CountedKeys {
            out.array(keys.len());
        }
        for (key, action) in keys.iter().zip(actions.iter().flatten()) {
            out.int(lock::store(&mut database, key, *action, &terms, limits) as i64);
        }
        if session.is_some() {
            self.local.timer.request_any(state.locks.sessions().next_timer());
        }
        Ok(true)
    }

    /// Whether a renewal would give a session lock unusually many connections.
    fn adds_connection(&self, client: ClientId, request: &LockRequest<'_>) -> bool {
        let (LockRequest { db, keys, owner, mode, lease, .. }, state) = (*request, &self.dataset.state);
        let hold_of = |key: &&[u8]| match mode.is_shared() {
            true => state.session_hold(db, &hold_key(key, owner)),
            false => state.session_hold(db, key),
        };
        lease == Lease::Session
            && keys.iter().filter_map(hold_of).any(|hold| state.locks.sessions().is_crowded_without(hold, client))
    }

    /// Returns the database in which the caller releases a hold on `key`. If clients wait for the lock on a
    /// channel, they get the next turn.
    pub(super) fn begin_release(&mut self, db: usize, key: &[u8]) -> DbHandle<'_> {
        if !self.wakeups(db, key).is_empty() {
            self.local.waiters.locks_mut().releasing_for_outsiders(db, key);
        }
        self.dataset.db_handle(db)
    }
}

/// Events that no request of LOCK causes.
impl Engine {
    /// Releases some locks of connections that have ended. Postpones this during a pause, and while the disk is full or
    /// does not keep up. Like an expiry, it leaves space for the renewals of other clients.
    pub(in crate::execution::engine) fn release_ended_locks(&mut self) {
        let must_wait = self.local.pause.may_delay() || self.local.persistence.throttles_cleanup();
        if self.is_stale() || must_wait || self.journal.check_space(WriteClass::Expiry).is_err() {
            return;
        }

        let before_bytes = self.dataset.recorder.entry.effects.as_bytes().len();
        self.change_data(Caller::SERVER, |engine| {
            let Dataset { state, recorder, now, .. } = &mut engine.dataset;
            let locks = state.take_ended_holds(recorder, *now);
            if state.locks.sessions().has_ended() {
                engine.local.timer.request(*now);
            }
            for (db, key) in locks {
                // The hash of a shared lock ends with its last hold.
                if engine.dataset.state.value(db, &key).and_then(as_shared).is_none() {
                    lock::delete(&mut engine.begin_release(db, &key), &key);
                }
            }
        });
        let bytes = self.dataset.recorder.entry.effects.as_bytes().len() - before_bytes;
        self.storage().throttle_cleanup(bytes);
    }

    /// Deletes expired locks and gives them to the next owners, so that the next request does not overtake these. A
    /// command other than LOCK can still do that if very many keys expire at once.
    #[cold]
    pub(in crate::execution::engine) fn serve_expired_locks(&mut self) {
        // Only the timer continues an unfinished expiry. Otherwise each renewal would use the whole budget.
        if !self.local.timer.is_expiry_unfinished && self.dataset.is_expiry_due() && self.expires_keys() {
            self.expire_due(self.batch.now_us(), EXPIRY_BUDGET_US);
            // Expiry has read the clock again. The request runs at the time up to which all owners have been served.
            self.dataset.now = Millis(self.batch.now_us().div_euclid(1000));
        }
    }

    /// Serves the queue of a lock that has changed.
    pub(in crate::execution::engine) fn serve_lock(&mut self, db: usize, key: &[u8]) {
        // Deletes the key if it has expired.
        let is_held = self.dataset.db_handle(db).exists(key);
        if is_held && self.dataset.state.token(db, key).is_none() {
            self.local.waiters.locks_mut().taken_by_other_command(db, key);
        }
        let wakeups = if is_held { Vec::new() } else { self.wakeups(db, key) };
        let state = match is_held {
            true => KeyState::Held,
            false if wakeups.is_empty() => KeyState::Free,
            false => KeyState::AwaitedByOutsiders,
        };
        let may_grant = self.may_grant_locks();
        let (queues, is_open) = self.local.waiters.locks_and_openness();
        let next = queues.serve((db, key), state, &mut Server { dataset: &mut self.dataset, is_open, may_grant });
        match next {
            Some(Next::Owner(calls)) => {
                self.grant_locks(calls);
                if !wakeups.is_empty() && self.dataset.state.value(db, key).and_then(as_shared).is_some() {
                    // The readers among them can join.
                    self.local.send_wakeups(&wakeups);
                }
            }
            Some(Next::Outsiders) => {
                self.local.send_wakeups(&wakeups);
                self.local.timer.request_any(self.local.waiters.locks().next_timer());
            }
            None => {}
        }
    }

    /// Lets a place go before others that wait for its owner.
    pub(super) fn overtake(&mut self, order: Order) {
        let may_grant = self.may_grant_locks();
        let (queues, is_open) = self.local.waiters.locks_and_openness();
        let granted = queues.overtake(order, &mut Server { dataset: &mut self.dataset, is_open, may_grant });
        self.grant_locks(granted.unwrap_or_default());
        self.finish_command();
    }

    /// Whether the server can write a lock that it grants: clients are not paused, and the disk has enough space.
    pub(super) fn may_grant_locks(&self) -> bool {
        !self.local.pause.may_delay() && self.check_journal(WriteClass::Growth).is_ok()
    }

    /// Runs the requests of an owner that the queue has chosen. The first takes the locks, and the others renew them.
    fn grant_locks(&mut self, calls: BTreeSet<ClientId>) {
        for client in calls {
            self.retry_blocked(client, |engine, db, argv, out| {
                let is_mlock = engine.lookup(argv).is_ok_and(|row| row.spec.name == MLOCK.spec.name);
                let form = if is_mlock { Form::CountedKeys } else { Form::OneKey };
                // Each of the owner's calls causes an entry.
                let outcome = engine.check_journal(WriteClass::Release).and_then(|()| {
                    let request = LockRequest { acquire: Acquire::Granted, ..parse::request(form, db, argv)? };
                    engine.take_or_renew_locks(client, &request, form, out)
                });
                match outcome {
                    Ok(true) => {}
                    Ok(false) => out.nil(),
                    Err(error) => out.error(&error.wire_text()),
                }
                true
            });
        }
    }

    /// Ends the sessions, places and turns whose time has passed, serves the next owners, and looks for deadlocks.
    pub(in crate::execution::engine) fn run_lock_timers(&mut self) {
        let now = self.dataset.now;
        let is_paused = self.local.pause.take_has_resumed() || self.local.pause.runs(now);
        self.run_watchdog_timer(is_paused);

        self.dataset.state.locks.sessions_mut().run_timers(now, is_paused);
        self.local.waiters.locks_mut().run_timers(now);
        self.resume_locks();
        self.finish_turns();
        self.continue_deadlock_search();
    }

    /// Grants and releases the locks that had to wait, if the server can write again.
    pub(in crate::execution::engine) fn resume_locks(&mut self) {
        if self.local.waiters.locks().has_postponed() && self.may_grant_locks() {
            self.local.waiters.locks_mut().resume();
            self.local.waiters.locks_mut().review_places(self.dataset.state.locks.places());
        }
        let has_places = self.local.waiters.locks().has_unwritten_places();
        if self.local.waiters.any_signalled() || has_places || self.dataset.state.locks.sessions().has_ended() {
            self.finish_command();
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::Stage;

    #[test]
    fn requests_do_not_continue_an_unfinished_expiry() {
        let mut stage = Stage::new();
        stage.play("A: LOCK lock a PX 60000\nA~ :\nB: LOCK lock b PX 1000 BLOCK 0");
        (0..100).for_each(|nth| stage.play(&format!("A: SET {nth} 1 PX 10\nA= +OK")));
        stage.clock.advance_us(20_000);
        stage.engine.run_timers(-1);
        let keys = stage.engine.dataset.state.key_count();
        stage.play(&format!("A: DBSIZE\nA= :{keys}"));
        stage.run_due_timers();
        stage.play("A: SET other 1 PX 10\nA= +OK");
        stage.clock.advance_us(20_000);
        stage.play("A: DBSIZE\nA= :1");
    }
}
