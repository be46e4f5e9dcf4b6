//! MONITOR: sends a line to the client for every command that the server has run.
//!
//! As in Redis 7.0.15, the line follows after the command ran and names the database that is selected then. The line of
//! a script comes before the lines of the commands that it calls, and the line of EXEC comes after those of the queued
//! commands. Administration commands and refused requests have no line.

use super::redaction::redacted;
use crate::base::limits::{LOGIN_MONITOR_BYTES_MAX, REPORTED_BYTES_MAX};
use crate::config::Config;
use crate::database::command::{CommandError, Flags, Group, Spec};
use crate::execution::engine::{Call, Context, Engine, Flow, Observer, ServerCommand, ServerContext, ServerResult};
use crate::execution::session::{Session, SessionFlags};
use crate::protocol::reply::Sink;
use crate::protocol::resp::quote;
use std::sync::Arc;

pub(crate) const COMMANDS: &[ServerCommand] = &[MONITOR];

const MONITOR: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "Sends every command that the server runs to this connection, until RESET.",
        ..Spec::new(
            "monitor",
            1,
            Group::Server,
            Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE),
        )
    },
    monitor,
);

fn monitor(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    if cx.context != Context::Direct {
        return Err(CommandError::Text("ERR MONITOR isn't allowed for DENY BLOCKING client"));
    }
    let session = &cx.client.session;
    // Redis sends no reply to a second MONITOR.
    if !session.has(SessionFlags::MONITOR) {
        session.set_flags(SessionFlags::MONITOR);
        cx.engine.observer::<Monitors>().sessions.push(Arc::clone(session));
        out.status("OK");
    }
    Ok(Flow::Next)
}

/// The connections that have sent MONITOR.
#[derive(Default)]
pub(super) struct Monitors {
    sessions: Vec<Arc<Session>>,
}

impl Monitors {
    fn send(&self, engine: &mut Engine, call: Call<'_>) {
        if self.sessions.is_empty() || call.row.is(Flags::ADMIN) || call.row.spec.name == "quit" {
            return;
        }
        let line = line(engine, call);
        engine.send_to_monitors(&self.sessions, &line);
    }
}

impl Observer for Monitors {
    fn calls_from_us(&self, _: &Config) -> i64 {
        if self.sessions.is_empty() { i64::MAX } else { i64::MIN }
    }

    fn script_starts(&mut self, engine: &mut Engine, call: Call<'_>) {
        self.send(engine, call);
    }

    fn command_ended(&mut self, engine: &mut Engine, call: Call<'_>, _: i64, _: bool) {
        // `script_starts` has sent the line of a script already.
        if !call.row.is(Flags::SKIP_MONITOR) {
            self.send(engine, call);
        }
    }

    fn client_left(&mut self, session: &Session) {
        self.sessions.retain(|monitor| monitor.id != session.id);
    }
}

fn line(engine: &Engine, call: Call<'_>) -> String {
    let Call { client, row, argv, context } = call;
    let wall_us = engine.clock().wall_us();
    let source = match context {
        Context::Script => "lua".to_owned(),
        Context::Direct | Context::Exec => {
            let info = client.session.info.lock();
            if client.session.has(SessionFlags::UNIX_SOCKET) {
                format!("unix:{}", info.laddr.trim_end_matches(":0"))
            } else {
                info.addr.clone()
            }
        }
    };
    let mut line = format!("{}.{:06} [{} {source}]", wall_us / 1_000_000, wall_us % 1_000_000, client.db);
    let mut bytes_left = if client.authenticated { REPORTED_BYTES_MAX } else { LOGIN_MONITOR_BYTES_MAX };
    for arg in redacted(row, argv) {
        let arg = &arg[..arg.len().min(bytes_left)];
        bytes_left -= arg.len();
        line.push(' ');
        quote(arg, &mut line);
    }
    line
}

#[cfg(test)]
mod tests {
    use crate::base::limits::REPORTED_BYTES_MAX;
    #[test]
    fn monitors_get_each_command_after_it_ran() {
        crate::testing::transcript::check(
            r#"
            M: MONITOR
            M= +OK
            A: SELECT 1
            A= +OK
            M~ +1700000000.000000 [1 127.0.0.1:.*] "SELECT" "1"
            A: ECHO "a\x00\xff\"\\\n\t x"
            A~ "a.*
            M~ +.*"ECHO" "a\x00\xff\"\\\n\t x"
            A: MULTI
            A= +OK
            M~ +.* "MULTI"
            A: PING
            A= +QUEUED
            A: MONITOR
            A= +QUEUED
            M! nothing
            A: EXEC
            A= [+PONG, -ERR MONITOR isn't allowed for DENY BLOCKING client]
            M~ +.* "PING"
            M~ +.* "EXEC"
            A: nosuch
            A~ -ERR unknown command.*
            A: ECHO
            A~ -ERR wrong number.*
            A: CLIENT LIST
            A~ "id=.*
            A: QUIT
            A= +OK
            M! nothing
            B: AUTH x
            B~ -ERR AUTH .*
            M~ +.* "AUTH" "(redacted)"
            B: HELLO 2 AUTH default x SETNAME n
            B~ [.*
            M~ +.* "HELLO" "2" "AUTH" "(redacted)" "(redacted)" "SETNAME" "n"
            "#,
        );
    }

    #[test]
    fn monitors_get_their_own_commands_after_the_reply_and_cannot_use_keys() {
        crate::testing::transcript::check(
            r#"
            M: MONITOR
            M= +OK
            M: PING
            M= +PONG
            M~ +.* "PING"
            M: MONITOR
            M! nothing
            M: WATCH k
            M= +OK
            M~ +.* "WATCH" "k"
            M: PUBLISH c m
            M= -ERR Replica can't interact with the keyspace
            M! nothing
            A: CLIENT PAUSE 100 ALL
            A= +OK
            M: PING
            M= +PONG
            M~ +.* "PING"
            advance 100
            M: RESET
            M= +RESET
            A: PING
            A= +PONG
            M! nothing
            "#,
        );
    }

    #[test]
    fn line_omits_the_end_of_huge_arguments() {
        let mut stage = crate::testing::transcript::Stage::new();
        stage.play(&format!("M: MONITOR\nM= +OK\nA: EXISTS {0} {0}\nA= :0", "x".repeat(REPORTED_BYTES_MAX - 10)));
        assert!((REPORTED_BYTES_MAX..REPORTED_BYTES_MAX + 100).contains(&stage.take_bytes("M").len()));
        stage.play("A: CONFIG SET requirepass secret\nA= +OK");
        stage.play(&format!("B: HELLO {}\nB~ -ERR.*", "x".repeat(10_000)));
        assert!((1024..1200).contains(&stage.take_bytes("M").len()));
    }
}
