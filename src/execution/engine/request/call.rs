//! Runs commands: all of them, whether a client sent them, EXEC runs them or a script calls them.
//!
//! It does not check whether a command may run (`admission.rs`), and it does not write the journal (`finish.rs`).

use crate::base::mistake::Mistake;
use crate::database::command::{CommandError, DataContext, Flags};
use crate::database::dataset::Dataset;
use crate::database::keyspace::{Caller, ExpiredKeys};
use crate::execution::engine::commands::connection_context::{ConnectionContext, Runner};
use crate::execution::engine::commands::observer::{Call, Observer, Observers};
use crate::execution::engine::commands::{Context, Flow, Function, RegisteredCommand, ServerFunction};
use crate::execution::engine::{Engine, ServerContext};
use crate::execution::session::Client;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;

/// The error that ends scripts and transactions after the journal has lost entries. No client gets it, because the
/// engine closes all connections.
pub(crate) const JOURNAL_LOST: &str = "ERR The journal lost entries";

/// In a script or transaction that is faster than this, all TTLs count from its beginning.
const SLOW_MS: i64 = 10;

impl Engine {
    /// Runs a command that has passed the checks, and writes its reply or error to `out`. The caller must finish the
    /// request later, with the changes of all its commands.
    pub(in crate::execution::engine) fn call(
        &mut self,
        client: &mut Client,
        row: &'static RegisteredCommand,
        argv: Argv<'_>,
        context: Context,
        out: &mut dyn Sink,
    ) -> Flow {
        let mut is_stale = self.is_stale();
        Mistake::ExecuteUnasked.replace(&mut is_stale, false);
        if is_stale {
            out.error(JOURNAL_LOST.as_bytes());
            return Flow::Close;
        }
        // The clock was read for the request, or at the end of the previous command.
        let start_us = self.batch.now_us();
        if row.is(Flags::SKIP_MONITOR) && self.local.observers.want_call(0, &self.local.config) {
            let call = Call { client, row, argv, context };
            self.notify(|observer, engine| observer.script_starts(engine, call));
        }

        let result = self.change_data(
            self.caller_of(client, row, context),
            #[inline(always)]
            |engine| match row.function {
                Function::Data(run) => engine.run_data(client, (row, run), argv, out).map(|()| Flow::Next),
                Function::Server(ServerFunction::Engine(run)) => {
                    run(&mut ServerContext { engine, client, args: argv, context }, out)
                }
                Function::Server(ServerFunction::Connection(run)) => {
                    run(&mut ConnectionContext { client, args: argv, context, runner: Runner::Engine(engine) }, out)
                }
            },
        );
        if context != Context::Script && self.dataset.recorder.has_lock_events() {
            self.report_lock_events(Some(Call { client, row, argv, context }));
        }
        if !self.local.clients.tracking().is_empty() {
            self.local.clients.track_reads(client, row, argv);
        }

        let elapsed_us = self.batch.read_clock(&self.dataset.clock) - start_us;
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

    /// Describes a call of the command `row`.
    #[inline(always)]
    fn caller_of(&self, client: &Client, row: &RegisteredCommand, context: Context) -> Caller {
        let recorder = &self.dataset.recorder;
        let is_data = matches!(row.function, Function::Data(_));
        let may_grow = is_data && row.is(Flags::DENYOOM) && recorder.is_recording();
        Caller {
            client: client.session.id,
            is_scripted: context == Context::Script,
            // The outer work is EXEC, or a script in it.
            is_watched: recorder.caller().is_watched,
            is_applying: false,
            replaces_databases: is_data && row.is(Flags::WRITE) && row.spec.keys.is_empty(),
            no_touch: client.no_touch,
            expired_keys: self.expired_keys_for(row),
            elapsed_ms: self.elapsed_ms(context),
            unlogged_bytes_max: if may_grow { self.journal.growth_bytes_max() } else { usize::MAX },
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
        let is_slow = context != Context::Direct && self.batch.now_us() >= (self.dataset.now.0 + SLOW_MS) * 1000;
        if is_slow { self.batch.now_us() / 1000 - self.dataset.now.0 } else { 0 }
    }

    /// Runs a data command.
    #[inline(always)]
    fn run_data(
        &mut self,
        client: &Client,
        (row, run): (&'static RegisteredCommand, crate::database::command::Run),
        argv: Argv<'_>,
        out: &mut dyn Sink,
    ) -> Result<(), CommandError> {
        if row.spec.logs_data {
            self.check_data_size(client.db, row, argv)?;
        }
        // Only SORT uses this value, and SORT has the flag MOVABLEKEYS.
        let reads_all = !row.is(Flags::MOVABLEKEYS) || self.local.permissions.reads_all_keys(client, row, argv);
        // A restart and other nodes know a command only by its declared name.
        let declared = row.is_renamed.then(|| [&[row.spec.name.as_bytes()], &argv[1..]].concat());
        let argv = declared.as_deref().unwrap_or(argv);

        let dirty = self.dataset.recorder.begin_command();
        let result = run(&mut self.data_context(client.db, argv, reads_all), out);
        self.dataset.recorder.end_command(dirty, client.db, argv);
        result
    }

    /// The context of a data command.
    pub(in crate::execution::engine) fn data_context<'a>(
        &'a mut self,
        db: usize,
        args: Argv<'a>,
        reads_all: bool,
    ) -> DataContext<'a> {
        let Dataset { state, recorder, limits, now, .. } = &mut self.dataset;
        let keys = state.db_handle(recorder, db, *now);
        DataContext { keys, args, random: &mut self.local.random, limits, reads_all }
    }

    /// Notifies each observer of an event.
    pub(crate) fn notify(&mut self, event: impl FnMut(&mut dyn Observer, &mut Self)) {
        Observers::notify(self, event);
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
