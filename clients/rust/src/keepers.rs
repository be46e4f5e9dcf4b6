//! [`Keepers`]: starts the task that renews a hold.
//!
//! Most holds end long before their first renewal, and a new task wakes another thread of the runtime. So a hold gets
//! its task only at the next tick of the client. Nothing is late, because it is the tick that notices a suspension or a
//! broken connection.

use crate::client::TICK;
use crate::hold::Hold;
use crate::{LossReason, enter};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

pub(crate) type KeeperId = u64;

#[derive(Default)]
pub(crate) struct Keepers(Mutex<State>);

#[derive(Default)]
struct State {
    unstarted: BTreeMap<KeeperId, Keeper>,
    last_id: KeeperId,
    /// No more ticks will come.
    is_closed: bool,
}

// A keeper is never started or dropped under the mutex, because a loss calls the listener.
impl Keepers {
    /// Returns `None` if the task has started at once.
    pub(crate) fn add(&self, hold: Arc<Hold>) -> Option<KeeperId> {
        let can_wait = hold.until_due() > 2 * TICK;
        let keeper = Keeper::new(hold);

        let mut state = enter(&self.0);
        if state.is_closed || !can_wait {
            drop(state);
            keeper.start();
            return None;
        }
        state.last_id += 1;
        let id = state.last_id;
        state.unstarted.insert(id, keeper);
        Some(id)
    }

    /// Forgets a hold that has ended. A task that has started ends by itself.
    pub(crate) fn remove(&self, id: KeeperId) {
        let keeper = enter(&self.0).unstarted.remove(&id);
        drop(keeper);
    }

    pub(crate) fn start_all(&self) {
        let keepers = std::mem::take(&mut enter(&self.0).unstarted);
        keepers.into_values().for_each(Keeper::start);
    }

    /// From now on, no hold waits for a tick.
    pub(crate) fn close(&self) {
        enter(&self.0).is_closed = true;
        self.start_all();
    }
}

/// If it is dropped before the release, as with its runtime, the lock is lost.
struct Keeper(Arc<Hold>);

impl Keeper {
    fn new(hold: Arc<Hold>) -> Self {
        hold.client.nodes.holds.fetch_add(1, Ordering::Relaxed);
        Self(hold)
    }

    fn start(self) {
        let runtime = self.0.client.runtime.clone();
        runtime.spawn(async move {
            self.0.keep().await;
            drop(self);
        });
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.0.client.nodes.holds.fetch_sub(1, Ordering::Relaxed);
        self.0.lose(LossReason::Closed);
    }
}
