//! The [`View`]: who holds which lock, and who waits for it. LOCKS, the metrics and the log show it.
//!
//! The keyspace counts what a command does in the [`Observation`], and leaves events there for all that needs the
//! clients. After the command, the engine passes these to the view, which also scans for slow holds.
//!
//! The view gets the keys, the queues and the clients by shared reference, so it cannot change a lock or a reply.
//! [`LockView`] answers questions, and [`ViewMut`] keeps the records.

mod attempts;
mod clients;
mod deadlocks;
mod endings;
mod handover;
mod locks;
mod overlaps;
mod slow_scan;
mod waits;

pub(crate) use endings::PAGE_CLIENT_NAME;
pub(crate) use locks::Confidence;
pub(crate) use waits::Waiter;

use super::clients::Clients;
use super::{Call, Engine};
use crate::base::time::Millis;
use crate::database::dataset::Dataset;
use crate::database::keyspace::State;
use crate::execution::session::Session;
use crate::lock::leases::extras::HoldNote;
use crate::lock::native::queue::Queues;
use crate::lock::recognition::learned::KnownLocks;
use crate::lock::view::activity::{KeyEvent, LockEvent};
use crate::lock::view::deadlocks::DeadlockLog;
use crate::lock::view::observation::Observation;
use crate::lock::view::slow::SlowLockLog;
use attempts::DEPARTURES_PAUSE_MS;
use clients::ClientLabels;
use endings::Ending;
use slow_scan::SlowScan;
use std::borrow::Cow;

/// The records that no running command adds to. They outlast a loss of the journal, because an operator may need them
/// to examine that incident.
#[derive(Default)]
pub(crate) struct View {
    labels: ClientLabels,
    pub(crate) slow: SlowLockLog,
    pub(crate) deadlocks: DeadlockLog,
    slow_scan: Option<SlowScan>,
    /// When a scan for slow holds begins or continues.
    pub(super) next_slow_scan: Millis,
    /// When the view looks for owners that have given up; `None` while there are no failed attempts.
    next_departures: Option<Millis>,
}

impl View {
    /// This server begins to lead. The waits that it has seen in an earlier term are over.
    pub(super) fn promote(&mut self) {
        self.deadlocks.forget_probable();
        self.labels.forget_absences();
        self.next_departures = Some(Millis(0));
    }

    pub(super) fn client_left(&mut self, session: &Session, now: Millis) {
        self.labels.add_disconnected(session, now);
    }

    pub(super) fn next_timer(&self) -> Millis {
        self.next_departures.map_or(self.next_slow_scan, |next| next.min(self.next_slow_scan))
    }
}

/// The records of the view, with all that it may read.
#[derive(Clone, Copy)]
pub(crate) struct LockView<'a> {
    pub(crate) own: &'a View,
    pub(crate) observation: &'a Observation,
    pub(crate) state: &'a State,
    pub(crate) known: &'a KnownLocks,
    pub(crate) queues: &'a Queues,
    clients: &'a Clients,
    pub(crate) now: Millis,
}

/// Like [`LockView`], but it may change the records.
pub(crate) struct ViewMut<'a> {
    own: &'a mut View,
    pub(crate) observation: &'a mut Observation,
    state: &'a State,
    known: &'a KnownLocks,
    queues: &'a Queues,
    clients: &'a Clients,
    now: Millis,
}

/// The database and the key of a hold that lasts, and what its entry in the history will need.
type NewNote<'a> = (usize, Cow<'a, [u8]>, HoldNote);

impl ViewMut<'_> {
    fn read(&self) -> LockView<'_> {
        let Self { state, known, queues, clients, now, .. } = *self;
        LockView { own: self.own, observation: self.observation, state, known, queues, clients, now }
    }

    fn record<'e>(
        &mut self,
        KeyEvent { key, owner, what }: &'e KeyEvent,
        call: Option<Call<'_>>,
    ) -> Option<NewNote<'e>> {
        match *what {
            LockEvent::Refused { db } => return self.refused((db, key, owner), call?),
            LockEvent::Taken { db } => return self.taken(db, key),
            LockEvent::Joined { db } => return self.taken_by((db, key, owner), Cow::Borrowed(key)),
            LockEvent::Ended(end, details) => self.hold_ended(Ending { key, owner, end, details }, call),
            LockEvent::Flushed { db, count } => self.read().locks_flushed(db, count, call),
        }
        None
    }
}

impl Engine {
    /// A reply that shows the keys needs [`Engine::find_locks`] first.
    pub(crate) fn view(&self) -> LockView<'_> {
        let Dataset { state, recorder, now, .. } = &self.dataset;
        let (own, observation, known) = (&self.local.view, recorder.observed(), recorder.locks.known());
        let (queues, clients) = (self.local.waiters.locks(), &self.local.clients);
        LockView { own, observation, state, known, queues, clients, now: *now }
    }

    pub(crate) fn view_mut(&mut self) -> ViewMut<'_> {
        let Dataset { state, recorder, now, .. } = &mut self.dataset;
        let (own, (observation, known)) = (&mut self.local.view, recorder.observed_with_locks());
        let (queues, clients) = (self.local.waiters.locks(), &self.local.clients);
        ViewMut { own, observation, state, known, queues, clients, now: *now }
    }

    /// Passes the events of the last piece of work to the view. `call` is what caused them; `None` for a deadline that
    /// has passed, or for a client that had waited.
    #[cold]
    pub(super) fn report_lock_events(&mut self, call: Option<Call<'_>>) {
        for event in &std::mem::take(&mut self.dataset.recorder.observed_mut().events) {
            if matches!(event.what, LockEvent::Refused { .. }) {
                self.expect_long_wait();
                if self.local.view.next_departures.is_none() {
                    self.local.view.next_departures = Some(Millis(self.dataset.now.0 + DEPARTURES_PAUSE_MS));
                    self.local.timer.request_any(self.local.view.next_departures);
                }
            }

            // A note must end with its hold, also when that is flushed or evicted, so the keyspace keeps it.
            if let Some((db, key, note)) = self.view_mut().record(event, call) {
                self.dataset.state.note_hold(db, &key, |kept| *kept = note);
            }
        }
        self.view_mut().report_late_holders(call);
    }

    pub(super) fn run_view_timers(&mut self) {
        let (now, leads) = (self.dataset.now, self.has_leader_role());
        self.dataset.recorder.observed_mut().stats.advance(now);

        if self.local.view.next_departures.is_some_and(|next| next <= now) {
            self.view_mut().count_departures(leads);
        }
        if self.find_locks() && self.local.view.next_slow_scan <= now {
            let clock = self.clock();
            self.view_mut().continue_slow_scan(&clock);
        }
    }
}
