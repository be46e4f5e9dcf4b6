//! Executes requests while a slow script holds the engine, as redis-server 7.0.15 does.

use super::deferred::Deferred;
use super::handler::{BusyHandler, RunningScript};
use crate::base::limits::{BUSY_REQUEST_BYTES_MAX, DEFERRED_DENIALS_MAX};
use crate::database::command::CommandError;
use crate::execution::engine::agent::concerns_agent;
use crate::execution::engine::commands::connection_context::{ConnectionContext, ConnectionFunction, Runner};
use crate::execution::engine::commands::transaction::{is_queued_in_transaction, queue};
use crate::execution::engine::commands::{Context, Flow, Function, RegisteredCommand, ServerFunction};
use crate::execution::engine::quota::request_bytes;
use crate::execution::engine::request::admission::{check_connection, check_subscribed, refuse_http};
use crate::execution::engine::request::permissions::{self, Denial};
use crate::execution::session::Client;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use crate::protocol::resp::Encoder;

impl RunningScript {
    /// Defers the record in ACL LOG. Drops it if too many changes are deferred already, because clients without a
    /// password must not fill the memory.
    pub(in crate::execution::engine) fn log_denial(&mut self, denial: Denial) {
        if self.deferred.len() < DEFERRED_DENIALS_MAX {
            self.deferred.push(Deferred::Denial(denial));
        }
    }
}

impl BusyHandler {
    /// Runs or refuses one request while the slow script runs, and appends the reply to `reply`. `None` if the script
    /// has ended: then the request has not run, and the caller must pass it to the engine.
    pub(crate) fn execute(&self, client: &mut Client, argv: Argv<'_>, reply: &mut Vec<u8>) -> Option<Flow> {
        // Stays locked until the request has run, so that `end_script` waits for it and returns all deferred changes.
        let mut running = self.running.lock();
        let running = running.as_mut()?;
        if concerns_agent(client, argv) {
            return Some(self.execute_for_agent(running, client, argv, reply));
        }
        Some(self.run_request(running, client, argv, reply).0)
    }

    /// Also returns the command, if it has run.
    pub(in crate::execution::engine) fn run_request(
        &self,
        running: &mut RunningScript,
        client: &mut Client,
        argv: Argv<'_>,
        reply: &mut Vec<u8>,
    ) -> (Flow, Option<&'static RegisteredCommand>) {
        if let Some(closed) = refuse_http(client, argv) {
            return (closed, None);
        }
        let mut out = Encoder::new(reply, client.resp3);
        let mut cx = ConnectionContext {
            client,
            args: argv,
            context: Context::Direct,
            runner: Runner::BusyHandler(self, running),
        };
        let outcome = match self.check(&mut cx) {
            Ok((row, _)) if queue(cx.client, row, argv, &mut out) => (Flow::Next, None),
            Ok((row, run)) => {
                let flow = run(&mut cx, &mut out).inspect_err(|error| out.error(&error.wire_text()));
                (flow.unwrap_or(Flow::Next), Some(row))
            }
            Err(error) => {
                cx.refuse(self.commands.resolve(argv), &error, &mut out);
                (Flow::Next, None)
            }
        };
        if client.is_muted() {
            out.drop_unkept();
        }
        client.end_request();
        outcome
    }

    /// Returns the function of the command if it may run now. The order of the checks is that of Redis 7.0.15.
    fn check(
        &self,
        cx: &mut ConnectionContext<'_>,
    ) -> Result<(&'static RegisteredCommand, ConnectionFunction), CommandError> {
        let row = self.commands.lookup(cx.args)?;
        let users = cx.users();
        check_connection(cx.client, row, &users)?;
        if let Err(denied) = permissions::check(&users, cx.client, row, cx.args) {
            cx.log_denial(Denial::new(denied, cx.origin(), cx.client, row, cx.args));
            return Err(permissions::client_refusal(denied, row));
        }
        check_subscribed(cx.client, row)?;
        let Function::Server(ServerFunction::Connection(run)) = row.function else { return Err(cx.busy()) };
        let is_queued = cx.client.transaction.is_some() && is_queued_in_transaction(row);
        if (row.spec.keeps_arguments || is_queued)
            && let Runner::BusyHandler(_, running) = &mut cx.runner
        {
            let kept_bytes = running.kept_bytes + request_bytes(cx.args);
            if kept_bytes > BUSY_REQUEST_BYTES_MAX {
                return Err(running.busy());
            }
            running.kept_bytes = kept_bytes;
        }
        Ok((row, run))
    }
}
