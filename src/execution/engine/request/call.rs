//! Runs commands: all of them, whether a client sent them, EXEC runs them or a script calls them.
//!
//! It does not check whether a command may run (`admission.rs`), and it does not write the journal (`finish.rs`).

use crate::database::command::{CommandError, DataContext, Flags};
use crate::database::keyspace::ExpiredKeys;
use crate::database::replica::Replica;
use crate::execution::engine::commands::connection_context::{ConnectionContext, Runner};
use crate::execution::engine::commands::observer::{Call, Observer, Observers};
use crate::execution::engine::commands::{Context, Flow, Function, RegisteredCommand, ServerFunction};
use crate::execution::engine::{Engine, ServerContext};
use crate::execution::session::Client;
use crate::protocol::reply::Sink;
use crate::protocol::request::{Argv, ClientId};
use crate::storage::replication::mistake::{Mistake, is_made};

/// The error that ends scripts and transactions after the journal has lost entries. No client gets it, because the
/// engine closes all connections.
pub(crate) const JOURNAL_LOST: &str = "ERR The journal lost entries";

/// In a script or transaction that is faster than this, all TTLs count from its beginning.
const SLOW_MS: i64 = 10;

impl Engine {
    /// Runs a command of the running script. The script is finished later, with all its changes.
    #[inline]
    pub(in crate::execution::engine) fn call_in_script(
        &mut self,
        client: &mut Client,
        row: &'static RegisteredCommand,
        argv: Argv<'_>,
        out: &mut dyn Sink,
    ) {
        self.call(client, row, argv, Context::Script, out);
    }

    /// Runs a command that has passed the checks, and writes its reply or error to `out`. Notifies of its changes, so
    /// that the next command of the same script or transaction sees their effects.
    pub(in crate::execution::engine) fn call(
        &mut self,
        client: &mut Client,
        row: &'static RegisteredCommand,
        argv: Argv<'_>,
        context: Context,
        out: &mut dyn Sink,
    ) -> Flow {
        if self.is_stale() && !is_made(Mistake::ExecuteUnasked) {
            out.error(JOURNAL_LOST.as_bytes());
            return Flow::Close;
        }
        // The clock was read for the request, or at the end of the previous command.
        let start_us = self.read_us;
        self.update_has_listeners();
        self.replica.recorder.no_touch = client.no_touch;
        self.replica.recorder.author = client.session.id;
        if row.is(Flags::SKIP_MONITOR) && self.local.observers.want_call(0, &self.local.config) {
            let call = Call { client, row, argv, context };
            self.notify(|observer, engine| observer.script_starts(engine, call));
        }
        self.replica.recorder.expired_keys = self.expired_keys_for(row);
        self.replica.recorder.elapsed_ms = self.elapsed_ms(context);
        let result = match row.function {
            Function::Data(run) => self.run_data(client, (row, run), argv, context, out).map(|()| Flow::Next),
            Function::Server(ServerFunction::Engine(run)) => {
                run(&mut ServerContext { engine: self, client, args: argv, context }, out)
            }
            Function::Server(ServerFunction::Connection(run)) => {
                run(&mut ConnectionContext { client, args: argv, context, runner: Runner::Engine(self) }, out)
            }
        };
        // The engine may now give free locks to the next owners.
        self.replica.recorder.expired_keys = ExpiredKeys::Delete;
        self.replica.recorder.elapsed_ms = 0;
        if !self.replica.recorder.lock_records.broken_holds.is_empty() {
            self.repair_shared_holds();
        }
        if !self.replica.recorder.changes.is_empty() {
            self.notify_of_changes(Some(client.session.id).filter(|_| context != Context::Script));
        }
        if context != Context::Script && self.replica.recorder.has_lock_events() {
            self.report_lock_events(Some(Call { client, row, argv, context }));
        }
        if !self.local.clients.tracking().is_empty() {
            self.local.clients.track_reads(client, row, argv);
        }
        self.read_us = self.replica.clock.now_us();
        self.just_read = true;
        let elapsed_us = self.read_us - start_us;
        self.local.stats.called(row.id, elapsed_us, result.is_err());
        self.local.stats.command_us += if context == Context::Direct { elapsed_us } else { 0 };
        if self.local.observers.want_call(elapsed_us, &self.local.config) {
            let (call, blocked) = (Call { client, row, argv, context }, result == Ok(Flow::Blocked));
            self.notify(|observer, engine| observer.command_ended(engine, call, elapsed_us, blocked));
        }
        match result {
            Ok(flow) => flow,
            Err(error) => {
                let text = error.wire_text();
                self.local.stats.error(&text);
                out.error(&text);
                Flow::Next
            }
        }
    }

    /// What a command does with the expired keys that it finds.
    #[inline(always)]
    fn expired_keys_for(&self, row: &RegisteredCommand) -> ExpiredKeys {
        // PFCOUNT is a read, although it may replicate.
        if row.is(Flags::WRITE | Flags::MAY_REPLICATE) && !row.is(Flags::READONLY) {
            ExpiredKeys::Delete
        } else if self.defers_expiry() {
            ExpiredKeys::Keep
        } else if row.is(Flags::READONLY) {
            ExpiredKeys::DeleteFew
        } else {
            ExpiredKeys::Delete
        }
    }

    /// How long the running script or transaction has taken so far; 0 unless it is slow.
    fn elapsed_ms(&self, context: Context) -> i64 {
        let is_slow = context != Context::Direct && self.read_us >= (self.replica.now.0 + SLOW_MS) * 1000;
        if is_slow { self.read_us / 1000 - self.replica.now.0 } else { 0 }
    }

    /// Runs a data command.
    fn run_data(
        &mut self,
        client: &Client,
        (row, run): (&'static RegisteredCommand, crate::database::command::Run),
        argv: Argv<'_>,
        context: Context,
        out: &mut dyn Sink,
    ) -> Result<(), CommandError> {
        if row.spec.logs_data {
            self.check_data_size(client.db, row, argv)?;
        }
        // Only SORT uses this value, and SORT has the flag MOVABLEKEYS.
        let reads_all = !row.is(Flags::MOVABLEKEYS) || self.local.permissions.reads_all_keys(client, row, argv);
        if row.is(Flags::WRITE) && row.spec.keys.is_empty() {
            self.replica.recorder.listened_keys = self.local.listened_keys(&self.replica.state);
        }
        // A restart and other nodes know a command only by its declared name.
        let declared = row.is_renamed.then(|| [&[row.spec.name.as_bytes()], &argv[1..]].concat());
        let argv = declared.as_deref().unwrap_or(argv);
        if self.replica.recorder.is_recording() && row.is(Flags::DENYOOM) {
            self.replica.recorder.unlogged_bytes_max = self.journal.growth_bytes_max();
        }
        let dirty = self.replica.recorder.begin_command();
        let result = run(&mut self.data_context(client.db, argv, reads_all, context == Context::Script), out);
        self.replica.recorder.end_command(dirty, client.db, argv);
        if result.is_err()
            && let Some(bytes) = self.replica.recorder.refused_bytes.take()
        {
            // If a compaction makes space for this command, the journal now asks for one.
            let _ = self.journal.check_growth(bytes);
        }
        // Not only at the end of a script or transaction, which can replace a large value again and again.
        self.discard_garbage();
        if std::mem::take(&mut self.replica.recorder.flushed_all) {
            self.storage().databases_flushed();
        }
        if !self.replica.recorder.moved_session_locks.is_empty() {
            self.replica.state.renew_moved_tokens(&mut self.replica.recorder, self.replica.now);
        }
        result
    }

    /// The context of a data command.
    pub(in crate::execution::engine) fn data_context<'a>(
        &'a mut self,
        db: usize,
        args: Argv<'a>,
        reads_all: bool,
        scripted: bool,
    ) -> DataContext<'a> {
        let Replica { state, recorder, limits, now, .. } = &mut self.replica;
        recorder.is_scripted = scripted;
        let keys = state.db_handle(recorder, db, *now);
        DataContext { keys, args, random: &mut self.local.random, limits, reads_all, scripted }
    }

    /// Notifies all parts of the engine of the changes of the last command: client-side caching, watched keys, blocked
    /// clients and keyspace events. [`Engine::finish_command`] sends the messages and serves the blocked clients.
    ///
    /// `author` is the client that made the changes; `None` for changes by a script (Redis 7.0).
    pub(crate) fn notify_of_changes(&mut self, author: Option<ClientId>) {
        let mut changes = std::mem::take(&mut self.replica.recorder.changes);
        if !self.local.clients.tracking().is_empty() {
            self.local.clients.invalidate_changes(&changes, author);
        }
        for mut change in changes.drain(..) {
            if change.kind.changes_value() {
                self.local.clients.break_watches(&mut change);
                self.local.waiters.signal(change.db, &change.key);
                if !self.local.waiters.locks_mut().key_changed(change.db, &change.key)
                    && self.local.clients.pubsub().has_lock_channels()
                    && self.replica.db_handle(change.db).peek(&change.key).is_none()
                {
                    self.local.waiters.wakeups_mut().key_deleted(change.db, &change.key);
                }
            }
            if let Some(event) = change.event {
                self.local.clients.publish_event(
                    self.local.config.notify_keyspace_events,
                    change.db,
                    &change.key,
                    event,
                );
            }
        }
        // The recorder reuses the buffer for the next command.
        self.replica.recorder.changes = changes;
        self.replica.recorder.miss_bytes = 0;
    }

    /// Notifies the observers of what the recorder reports about locks.
    #[cold]
    pub(in crate::execution::engine) fn report_lock_events(&mut self, call: Option<Call<'_>>) {
        self.notify(|observer, engine| observer.locks_changed(engine, call));
    }

    /// Notifies each observer of an event.
    pub(crate) fn notify(&mut self, event: impl FnMut(&mut dyn Observer, &mut Self)) {
        Observers::notify(self, event);
    }
}

impl ServerContext<'_> {
    /// Runs a command of the transaction that EXEC runs. EXEC itself is finished later, with all its changes.
    pub(in crate::execution::engine) fn call_queued(
        &mut self,
        row: &'static RegisteredCommand,
        argv: Argv<'_>,
        out: &mut dyn Sink,
    ) -> Flow {
        self.engine.call(self.client, row, argv, Context::Exec, out)
    }
}

#[cfg(test)]
mod tests {
    use crate::base::time::Clock;
    use crate::database::keyspace::Garbage;
    use crate::execution::engine::Environment;
    use std::sync::Arc;

    /// Moves the clock for each value, so that a script can count them.
    struct SlowDiscard(Arc<Clock>);

    impl Environment for SlowDiscard {
        fn discard(&self, _: Garbage) {
            self.0.sleep_us(1_000_000);
        }
    }

    #[test]
    fn deleted_value_is_freed_before_the_script_ends() {
        let mut stage = crate::testing::transcript::Stage::new();
        stage.engine.local.env = Arc::new(SlowDiscard(stage.engine.clock()));
        let script = "local start = redis.call('time')[1] redis.call('setrange', 'k', 1e6, 'x') redis.call('del', 'k') \
                      return redis.call('time')[1] - start";
        stage.play(&format!("A: EVAL \"{script}\" 0\nA= :1"));
    }

    #[test]
    fn renamed_commands_are_logged_with_their_declared_names() {
        crate::testing::transcript::replay_with(
            &["--rename-command FLUSHDB secret", "--rename-command DEL remove", "--rename-command HSET del"],
            r#"
            A: SET lock token
            A= +OK
            A: secret
            A= +OK
            A: del lock owner 1
            A= :1
            A: SET other token
            A= +OK
            A: EVAL "return redis.call('remove', 'other')" 0
            A= :1
            "#,
        );
    }
}
