//! Runs the [search for deadlocks](crate::lock::native::deadlock), and carries out its findings.
//!
//! It runs about once a second while owners wait, and examines only waits that are a second old. So requests pay
//! nothing for it. It works in slices, between which the engine serves other clients.

use crate::base::limits::{DEADLOCK_STEPS_MAX, DEADLOCK_WAIT_MS_MIN, DEADLOCKS_MAX};
use crate::base::time::Millis;
use crate::database::command::CommandError;
use crate::database::keyspace::State;
use crate::execution::engine::Engine;
use crate::execution::session::Client;
use crate::lock::native::claim::Order;
use crate::lock::native::deadlock::{Cycle, Wait, WaitGraph, describe};
use crate::lock::native::queue::Place;
use crate::lock::native::request::LockRequest;
use crate::protocol::request::{Argv, ClientId};

/// The time between two searches. It is no multiple of the usual timeouts of BLOCK, so that an owner which repeats its
/// request is not between two calls at each search.
const PAUSE_MS: i64 = DEADLOCK_WAIT_MS_MIN + 9;
/// The [steps](WaitGraph::steps) of one slice. They take about half a millisecond.
const SLICE_STEPS: usize = 1000;
/// A grant or a refusal takes about as long as so many steps.
const REPLY_STEPS: usize = 20;

/// The state of the search.
#[derive(Default)]
pub(in crate::execution::engine) struct DeadlockSearch {
    /// When the next slice runs; `None` while no owner waits.
    next_slice: Option<Millis>,
    graph: WaitGraph,
    phase: Phase,
    /// Whether another search must follow: an owner has waited since the last one, even if only for a moment.
    has_waits: bool,
}

/// What the next slice does, in the order of the phases.
enum Phase {
    /// Adds the places after this one.
    AddPlaces(Order),
    AddAttempts(std::vec::IntoIter<Wait>),
    ReadHolders,
    FindOvertakers,
    Overtake(std::vec::IntoIter<Order>),
    FindKnots,
    Refuse(std::vec::IntoIter<Vec<Order>>),
    Report,
}

impl Default for Phase {
    fn default() -> Self {
        Self::AddPlaces(0)
    }
}

impl DeadlockSearch {
    pub(in crate::execution::engine) fn next_timer(&self) -> Option<Millis> {
        self.next_slice
    }

    fn add(&mut self, wait: Wait, now: Millis) {
        self.has_waits = true;
        if now.since(wait.claim.since) >= DEADLOCK_WAIT_MS_MIN {
            self.graph.add_wait(wait);
        }
    }
}

fn wait_of(order: Order, place: &Place, now: Millis) -> Wait {
    let asked = if place.is_reachable() { now } else { place.claim.since };
    let (claim, is_promised) = (place.claim.clone(), place.is_promised());
    Wait { claim, client: place.client, asked, order: Some(order), is_promised }
}

/// Reads holders for at most so many steps. Returns true if none are left.
fn read_holders(graph: &mut WaitGraph, state: &State, now: Millis, steps: usize) -> bool {
    let end = graph.steps().saturating_add(steps);
    while graph.steps() < end {
        if !graph.read_next_lock(|db, key| state.live_value(db, key, now)) {
            return true;
        }
    }
    false
}

impl Engine {
    /// An owner did not get a lock: makes sure that a search follows.
    pub(in crate::execution::engine) fn expect_long_wait(&mut self) {
        let search = self.local.waiters.deadlock_search_mut();
        search.has_waits = true;
        if search.next_slice.is_none() {
            search.next_slice = Some(Millis(self.dataset.now.0 + PAUSE_MS));
            self.local.timer.request_any(search.next_slice);
        }
    }

    /// Runs the next slice if it is due.
    pub(super) fn continue_deadlock_search(&mut self) {
        let now = self.dataset.now;
        if self.local.waiters.deadlock_search_mut().next_slice.is_none_or(|at| at > now) {
            return;
        }
        let mut search = std::mem::take(self.local.waiters.deadlock_search_mut());
        let phase = std::mem::take(&mut search.phase);
        match self.run_slice(&mut search, phase) {
            Some(phase) if search.graph.steps() <= DEADLOCK_STEPS_MAX => {
                // A small search needs no pauses.
                let pause_ms = i64::from(search.graph.steps() >= SLICE_STEPS / 4);
                search = DeadlockSearch { next_slice: Some(Millis(now.0 + pause_ms)), phase, ..search };
            }
            unfinished => {
                if unfinished.is_some() {
                    tracing::warn!(limited = true, "Too many owners wait for locks: no search for deadlocks runs");
                }
                let next_slice = search.has_waits.then_some(Millis(now.0 + PAUSE_MS));
                search = DeadlockSearch { next_slice, ..DeadlockSearch::default() };
            }
        }
        *self.local.waiters.deadlock_search_mut() = search;
    }

    /// Returns what the next slice does; `None` at the end of the search.
    fn run_slice(&mut self, search: &mut DeadlockSearch, phase: Phase) -> Option<Phase> {
        let now = self.dataset.now;
        Some(match phase {
            Phase::AddPlaces(after) => self.add_places(search, after),
            Phase::AddAttempts(mut waits) => {
                waits.by_ref().take(SLICE_STEPS).for_each(|wait| search.add(wait, now));
                if waits.len() > 0 { Phase::AddAttempts(waits) } else { Phase::ReadHolders }
            }
            Phase::ReadHolders => match read_holders(&mut search.graph, &self.dataset.state, now, SLICE_STEPS) {
                false => Phase::ReadHolders,
                true if search.graph.has_holds() => Phase::FindOvertakers,
                true => Phase::Report,
            },
            Phase::FindOvertakers => Phase::Overtake(search.graph.overtakers().into_iter()),
            Phase::Overtake(mut orders) => {
                orders.by_ref().take(SLICE_STEPS / REPLY_STEPS).for_each(|order| self.overtake(order));
                if orders.len() > 0 { Phase::Overtake(orders) } else { Phase::FindKnots }
            }
            Phase::FindKnots => Phase::Refuse(search.graph.certain_knots(4 * SLICE_STEPS).into_iter()),
            Phase::Refuse(mut knots) => {
                let mut steps = 0;
                while steps < SLICE_STEPS
                    && let Some(knot) = knots.next()
                {
                    steps += knot.len() + REPLY_STEPS;
                    self.refuse_if_certain(&knot);
                }
                if knots.len() > 0 { Phase::Refuse(knots) } else { Phase::Report }
            }
            Phase::Report => {
                let graph = &search.graph;
                let cycles = if graph.has_holds() { graph.probable_cycles(DEADLOCKS_MAX) } else { Vec::new() };
                self.view_mut().deadlocks_found(&cycles);
                return None;
            }
        })
    }

    fn add_places(&self, search: &mut DeadlockSearch, after: Order) -> Phase {
        let (now, mut steps) = (self.dataset.now, 0);
        for (order, place) in self.local.waiters.locks().places_after(after) {
            if place.is_waiting() {
                search.add(wait_of(order, place, now), now);
            }
            steps += place.claim.keys.len();
            if steps >= SLICE_STEPS {
                return Phase::AddPlaces(order);
            }
        }
        Phase::AddAttempts(self.view().polling_waits().into_iter())
    }

    /// Refuses the youngest request of a cycle, if these places are in a deadlock now.
    fn refuse_if_certain(&mut self, knot: &[Order]) {
        let (mut graph, now) = (WaitGraph::default(), self.dataset.now);
        for (order, place) in knot.iter().filter_map(|order| Some((*order, self.local.waiters.locks().place(*order)?)))
        {
            graph.add_wait(wait_of(order, place, now));
        }
        read_holders(&mut graph, &self.dataset.state, now, usize::MAX);
        let Some(mut cycle) = graph.certain_cycle() else { return };
        let youngest = (0..cycle.len()).max_by_key(|at| cycle[*at].wait.order).expect("a cycle has a wait");
        cycle.rotate_left(youngest);
        // The error shows holds that may not be committed yet.
        self.dataset.recorder.touch_all();
        let order = cycle[0].wait.order.expect("a promise has a place");
        for client in self.local.waiters.locks_mut().refuse(order, &cycle) {
            self.refuse_call(client, &cycle);
        }
        self.view_mut().deadlock_refused(&cycle);
        self.finish_command();
    }

    /// Fails with DEADLOCK if the request repeats a queued wait that the search has refused.
    pub(super) fn check_refusal(
        &mut self,
        client: &Client,
        argv: Argv<'_>,
        request: &LockRequest<'_>,
    ) -> Result<(), CommandError> {
        let Some(cycle) = self.local.waiters.locks_mut().take_refusal(request) else { return Ok(()) };
        self.dataset.recorder.touch_all();
        Err(CommandError::Owned(self.deadlock_error(client.user.as_deref(), argv, &cycle)))
    }

    fn deadlock_error(&self, user: Option<&[u8]>, argv: Argv<'_>, cycle: &Cycle) -> String {
        let caller = self.local.permissions.users.of(user).zip(self.lookup(argv).ok());
        let may_read = |key: &[u8]| caller.is_some_and(|(user, row)| user.may_read(row.id, key));
        format!("DEADLOCK {}", describe(cycle, |key| may_read(key).then(|| key.to_vec())))
    }

    fn refuse_call(&mut self, client: ClientId, cycle: &Cycle) {
        let Some(blocked) = self.local.waiters.get(client) else { return };
        let user = blocked.session.info.lock().user.clone();
        let text = self.deadlock_error(user.as_deref(), &blocked.request.argv(), cycle);
        self.local.stats.error(text.as_bytes());
        self.retry_blocked(client, |_, _, _, out| {
            out.error(text.as_bytes());
            true
        });
    }
}
