//! SLOWLOG: the commands that took at least `slowlog-log-slower-than`.

use super::redaction::redacted;
use crate::base::limits::{QUOTED_WORD_BYTES_MAX, SLOWLOG_ARGUMENTS_MAX};
use crate::base::number;
use crate::config::Config;
use crate::database::command::{Command, CommandError, Flags, Group, Spec};
use crate::execution::engine::{Call, Context, Engine, Flow, Observer, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use std::collections::VecDeque;

pub(crate) const COMMANDS: &[ServerCommand] = &[SLOWLOG];

const FLAGS: Flags = Flags::ADMIN.union(Flags::LOADING).union(Flags::STALE);

const SLOWLOG: ServerCommand = Command {
    spec: Spec {
        since: "2.2.12",
        summary: "A container for commands on the slow log.",
        ..Spec::new("slowlog", -2, Group::Server, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ServerCommand::engine(
            Spec {
                since: "2.2.12",
                summary: "Lists the newest slow commands: ten, or the given number; -1 lists all.",
                syntax: "[count]",
                tips: &["request_policy:all_nodes", "nondeterministic_output"],
                history: &[("4.0.0", "Returns the client's address and name.")],
                ..Spec::new("get", -2, Group::Server, FLAGS)
            },
            list,
        ),
        ServerCommand::engine(
            Spec {
                since: "2.2.12",
                summary: "Returns the number of commands in the slow log.",
                tips: &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"],
                ..Spec::new("len", 2, Group::Server, FLAGS)
            },
            |cx, out| {
                out.int(cx.engine.observer::<SlowLog>().entries.len() as i64);
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                since: "2.2.12",
                summary: "Empties the slow log.",
                tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
                ..Spec::new("reset", 2, Group::Server, FLAGS)
            },
            |cx, out| {
                cx.engine.observer::<SlowLog>().entries.clear();
                out.status("OK");
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                since: "6.2.0",
                summary: "Lists the subcommands.",
                ..Spec::new("help", 2, Group::Server, Flags::LOADING.union(Flags::STALE))
            },
            |cx, out| cx.help(out),
        ),
    ],
};

fn list(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let count = match cx.args {
        [_, _] => 10,
        [_, _, arg] => number::parse_int(arg)
            .filter(|count| *count >= -1)
            .ok_or(CommandError::Text("ERR count should be greater than or equal to -1"))?,
        _ => return Err(cx.subcommand_syntax()),
    };
    let entries = &cx.engine.observer::<SlowLog>().entries;
    let count = usize::try_from(count).map_or(entries.len(), |count| count.min(entries.len()));
    out.array(count);
    for slow in entries.iter().take(count) {
        out.array(6);
        out.int(slow.id as i64);
        out.int(slow.at_s);
        out.int(slow.elapsed_us);
        out.array(slow.args.len());
        slow.args.iter().for_each(|arg| out.bulk(arg));
        out.bulk(slow.addr.as_bytes());
        out.bulk(&slow.name);
    }
    Ok(Flow::Next)
}

#[derive(Debug)]
struct SlowCommand {
    id: u64,
    /// Unix time in seconds.
    at_s: i64,
    elapsed_us: i64,
    args: Vec<Vec<u8>>,
    addr: String,
    name: Vec<u8>,
}

#[derive(Debug, Default)]
pub(super) struct SlowLog {
    /// Newest first.
    entries: VecDeque<SlowCommand>,
    next_id: u64,
}

impl Observer for SlowLog {
    fn calls_from_us(&self, config: &Config) -> i64 {
        let threshold_us = config.slowlog_log_slower_than_us;
        if threshold_us < 0 { i64::MAX } else { threshold_us }
    }

    /// Adds the command if it was slow. As in Redis 7.0.15, the log has an entry for each command that a transaction or
    /// a script ran, and one for the whole script; it has none for EXEC, for blocked and for refused commands.
    fn command_ended(&mut self, engine: &mut Engine, call: Call<'_>, elapsed_us: i64, blocked: bool) {
        let Call { client, row, argv, context } = call;
        let config = engine.config();
        if blocked || elapsed_us < self.calls_from_us(config) || row.is(Flags::SKIP_SLOWLOG) {
            return;
        }
        if row.spec.name == "quit" {
            return;
        }
        let (addr, name) = match context {
            // Redis runs the commands of a script on a client without an address and a name.
            Context::Script => ("?:0".to_owned(), Vec::new()),
            Context::Direct | Context::Exec => {
                let info = client.session.info.lock();
                (info.addr.clone(), info.name.clone())
            }
        };
        self.entries.push_front(SlowCommand {
            id: self.next_id,
            at_s: engine.clock().wall_us() / 1_000_000,
            elapsed_us,
            args: shorten(&redacted(row, argv)),
            addr,
            name,
        });
        self.next_id += 1;
        self.entries.truncate(config.slowlog_max_len);
    }

    fn config_changed(&mut self, config: &Config) {
        self.entries.truncate(config.slowlog_max_len);
    }
}

fn shorten(argv: Argv<'_>) -> Vec<Vec<u8>> {
    let kept = if argv.len() > SLOWLOG_ARGUMENTS_MAX { SLOWLOG_ARGUMENTS_MAX - 1 } else { argv.len() };
    let mut args: Vec<Vec<u8>> = argv[..kept].iter().map(|arg| shorten_arg(arg)).collect();
    if kept < argv.len() {
        args.push(format!("... ({} more arguments)", argv.len() - kept).into_bytes());
    }
    args
}

fn shorten_arg(arg: &[u8]) -> Vec<u8> {
    if arg.len() <= QUOTED_WORD_BYTES_MAX {
        return arg.to_vec();
    }
    let mut short = arg[..QUOTED_WORD_BYTES_MAX].to_vec();
    short.extend_from_slice(format!("... ({} more bytes)", arg.len() - QUOTED_WORD_BYTES_MAX).as_bytes());
    short
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::Stage;

    fn stage() -> Stage {
        let mut stage = Stage::new();
        let mut config = stage.engine.config().clone();
        config.set(&[(b"slowlog-log-slower-than", b"0")], true).expect("a known setting");
        stage.engine.set_config(config);
        stage
    }

    #[test]
    fn slow_commands_are_listed_newest_first() {
        stage().play(
            r#"
            A: HELLO 2 SETNAME n
            A~ [.*
            A: ECHO x
            A= "x"
            A: SLOWLOG GET 2
            A~ [[:1, :1700000000, :0, ["ECHO", "x"], "127.0.0.1:.*", "n"], [:0, .*, ["HELLO", "2", "SETNAME", "n"], .*]]
            A: SLOWLOG LEN
            A= :3
            A: SLOWLOG GET 0
            A= []
            A: SLOWLOG GET -2
            A= -ERR count should be greater than or equal to -1
            A: SLOWLOG GET x
            A= -ERR count should be greater than or equal to -1
            A: SLOWLOG GET 1 2
            A= -ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP.
            A: SLOWLOG NOSUCH
            A= -ERR unknown subcommand 'NOSUCH'. Try SLOWLOG HELP.
            A: SLOWLOG RESET
            A= +OK
            A: SLOWLOG GET -1
            A~ [[:8, .*, ["SLOWLOG", "RESET"], .*]]
            "#,
        );
    }

    #[test]
    fn commands_of_a_transaction_are_listed_without_exec() {
        stage().play(
            r#"
            A: MULTI
            A= +OK
            A: PING
            A= +QUEUED
            A: EXEC
            A= [+PONG]
            A: SLOWLOG GET
            A~ [[:1, .*, ["PING"], .*], [:0, .*, ["MULTI"], .*]]
            "#,
        );
    }

    #[test]
    fn secrets_are_redacted_and_long_requests_are_shortened() {
        let mut stage = stage();
        stage.play("A: AUTH default secret\nA= +OK\nA: SLOWLOG GET");
        assert!(stage.next_reply("A").expect("a reply").contains(r#"["AUTH", "(redacted)", "(redacted)"]"#));
        let mut long = vec![b"ECHO".to_vec(), vec![b'x'; 200]];
        stage.send("A", long.clone());
        stage.next_reply("A");
        long[0] = b"WATCH".to_vec();
        long.extend((0..49).map(|n| n.to_string().into_bytes()));
        stage.send("A", long);
        stage.play("A= +OK\nA: SLOWLOG GET 2");
        let reply = stage.next_reply("A").expect("a reply");
        assert!(reply.contains(&format!("\"{}... (72 more bytes)\"", "x".repeat(128))), "{reply}");
        assert!(reply.contains("\"28\", \"... (20 more arguments)\""), "{reply}");
    }
}
