//! Commands that concern only their connection, or the script that runs: AUTH, MULTI, SCRIPT KILL, SHUTDOWN and others.
//!
//! Redis flags them `allow_busy`: they run even while a slow script holds the engine. So they work with a
//! [`ConnectionContext`], which both the engine and the [busy handler](crate::execution::engine::BusyHandler) provide.

use super::shutdown::{SHUTDOWN_FAILED, ShutdownResult};
use super::{Context, Flow, ServerContext, ServerResult};
use crate::config::ShutdownOptions;
use crate::database::command::{CommandError, Flags};
use crate::execution::acl::{Origin, Users};
use crate::execution::engine::busy::deferred::Deferred;
use crate::execution::engine::busy::handler::{BusyHandler, NOT_BUSY, RunningScript};
use crate::execution::engine::request::permissions::Denial;
use crate::execution::engine::{Engine, RegisteredCommand};
use crate::execution::session::{Client, SessionFlags};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The function of such a command.
pub(crate) type ConnectionFunction = fn(&mut ConnectionContext<'_>, &mut dyn Sink) -> ServerResult;

/// What such a command works with.
pub(crate) struct ConnectionContext<'a> {
    /// The client that sent the request.
    pub(crate) client: &'a mut Client,
    /// The request, name first.
    pub(crate) args: Argv<'a>,
    /// Where the command runs.
    pub(crate) context: Context,
    pub(crate) runner: Runner<'a>,
}

/// Who runs the command.
pub(crate) enum Runner<'a> {
    /// The engine.
    Engine(&'a mut Engine),
    /// The busy handler, because this script holds the engine.
    BusyHandler(&'a BusyHandler, &'a mut RunningScript),
}

impl ConnectionContext<'_> {
    /// All users.
    pub(crate) fn users(&self) -> Arc<Users> {
        match &self.runner {
            Runner::Engine(engine) => Arc::clone(&engine.local.permissions.users),
            Runner::BusyHandler(handler, _) => Arc::clone(&handler.users.read()),
        }
    }

    /// Makes the engine apply `change`: now, or before the next command of the script that holds it.
    pub(crate) fn apply(&mut self, change: Deferred) {
        match &mut self.runner {
            Runner::Engine(engine) => engine.apply_deferred(change),
            Runner::BusyHandler(_, running) => running.deferred.push(change),
        }
    }

    /// Records a refused request in ACL LOG.
    pub(crate) fn log_denial(&mut self, denial: Denial) {
        match &mut self.runner {
            Runner::Engine(engine) => engine.log_denial(denial, Some((self.client, self.args))),
            Runner::BusyHandler(_, running) => running.log_denial(denial),
        }
    }

    /// Where the request came from, as ACL LOG names it.
    pub(crate) fn origin(&self) -> Origin {
        self.context.origin(self.client)
    }

    /// The refusal of a command that must wait for the end of the script.
    pub(crate) fn busy(&self) -> CommandError {
        match &self.runner {
            Runner::Engine(_) => NOT_BUSY,
            Runner::BusyHandler(_, running) => running.busy(),
        }
    }

    /// SCRIPT KILL, or FUNCTION KILL if `function`.
    pub(crate) fn kill_script(&mut self, function: bool, out: &mut dyn Sink) -> ServerResult {
        match &self.runner {
            Runner::Engine(_) => return Err(NOT_BUSY),
            Runner::BusyHandler(handler, running) => handler.kill(running, function)?,
        }
        out.status("OK");
        Ok(Flow::Next)
    }

    /// SHUTDOWN ABORT. False if no shutdown is in progress.
    pub(crate) fn abort_shutdown(&mut self) -> bool {
        match &mut self.runner {
            Runner::Engine(engine) => engine.abort_shutdown(),
            Runner::BusyHandler(handler, _) => handler.atomics.shutting_down.swap(false, Ordering::Relaxed),
        }
    }

    /// SHUTDOWN. While a slow script holds the engine, only SHUTDOWN NOSAVE is possible.
    pub(crate) fn shut_down(&mut self, options: ShutdownOptions) -> ServerResult {
        match &mut self.runner {
            Runner::Engine(engine) => {
                tracing::warn!("User requested shutdown...");
                let (client, args, context) = (&mut *self.client, self.args, self.context);
                match engine.shut_down_on_request(options) {
                    ShutdownResult::Done => Ok(Flow::Close),
                    ShutdownResult::MustDrain => Ok(ServerContext { engine, client, args, context }.await_shutdown()),
                    _ => Err(CommandError::Text(SHUTDOWN_FAILED)),
                }
            }
            Runner::BusyHandler(handler, _) if options.contains(ShutdownOptions::NOSAVE) => {
                handler.env.shut_down(0);
                Ok(Flow::Close)
            }
            Runner::BusyHandler(_, running) => Err(running.busy()),
        }
    }

    /// Removes all watches of the client.
    pub(crate) fn unwatch(&mut self) {
        let watched = std::mem::take(&mut self.client.watched);
        // A connection that has come from another leader has only the flag.
        if !watched.is_empty() || self.client.session.has(SessionFlags::WATCH_BROKEN) {
            self.apply(Deferred::Unwatch(Arc::clone(&self.client.session), watched));
        }
    }

    /// Drops the transaction of the client, and its watches.
    pub(crate) fn discard_transaction(&mut self) {
        self.client.transaction = None;
        self.client.session.clear_flags(SessionFlags::TRANSACTION);
        self.unwatch();
    }

    /// Replies that the request does not run. EXEC then drops its transaction; after any other refusal EXEC will fail.
    pub(crate) fn refuse(&mut self, row: Option<&RegisteredCommand>, error: &CommandError, out: &mut dyn Sink) {
        if row.is_some_and(|row| row.is(Flags::RUNS_QUEUE)) {
            self.discard_transaction();
            return out.error(&exec_abort(error));
        }
        if let Some(transaction) = &mut self.client.transaction {
            transaction.aborted = true;
        }
        out.error(&error.wire_text());
    }
}

/// The reply to an EXEC that is refused (Redis 7.0.15, which omits the error's code if it is ERR).
fn exec_abort(error: &CommandError) -> Vec<u8> {
    let text = error.wire_text();
    [b"EXECABORT Transaction discarded because of: ", text.strip_prefix(b"ERR ").unwrap_or(&text)].concat()
}
