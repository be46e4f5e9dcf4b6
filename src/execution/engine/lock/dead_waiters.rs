//! Removes the [dead waiters](crate::lock::libraries::dead_waiters) of fair locks, and wakes the first living ones.

use crate::database::command::lock;
use crate::database::keyspace::Caller;
use crate::execution::engine::Engine;
use crate::execution::pubsub::Kind;
use crate::lock::libraries::dead_waiters::{DeadWaiters, FreeFairLock};
use crate::storage::journal::Position;

/// What the search for dead waiters remembers between two ticks.
#[derive(Default)]
pub(in crate::execution::engine) struct DeadWaiterSearch {
    pub(super) waiters: DeadWaiters,
    /// The term and the newest entry at the last round.
    last_round: (u64, Position),
}

impl Engine {
    /// Runs once a second.
    pub(in crate::execution::engine) fn pass_dead_waiters(&mut self) {
        let heard = self.local.clients.awaited_channels_mut().take_opened_fair();
        self.local.dead_waiters.waiters.heard(heard);
        if self.local.dead_waiters.waiters.is_empty() {
            return;
        }

        // A waiter subscribes only after the reply to its attempt, which waits for the commit. Under a new leader, it
        // must first reconnect. And while no key may expire, no waiter may be removed either.
        let (may_remove, committed) = (self.expires_keys(), self.committed());
        let search = &mut self.local.dead_waiters;
        let (term, newest) = std::mem::replace(&mut search.last_round, (self.dataset.term(), self.journal.last()));
        if !may_remove || term != self.dataset.term() || committed < newest {
            search.waiters.restart();
        }

        let state = &self.dataset.state;
        let dbs: Vec<_> = (0..state.databases()).filter(|db| !state.db(*db).is_empty()).collect();
        let pubsub = self.local.clients.pubsub();
        let all_channels = || [Kind::Channel, Kind::Shard].map(|kind| pubsub.active(kind, None)).concat();
        let free = search.waiters.run_round(state, &dbs, (pubsub.awaited(), all_channels), self.dataset.now);
        let dead_count: usize = free.iter().map(|lock| lock.dead_count).sum();
        if dead_count > 0 {
            tracing::info!(limited = true, "Waiters removed from fair locks, because nobody listens: {dead_count}");
        }

        // Also without a removal: a first waiter that hangs loses its place when its own timeout has passed.
        for FreeFairLock { db, key, changes, .. } in free {
            self.change_keys(Caller::SERVER, db, |mut keys| lock::apply(&mut keys, &key, changes));
            self.local.waiters.wakeups_mut().key_freed(db, &key);
            self.finish_command();
        }
    }
}
