//! DEBUG: subcommands for test suites and for debugging the server. `enable-debug-command` permits it.

mod digest;
mod protocol;

use super::config;
use crate::base::number;
use crate::data_types::value::{StringValue, Value};
use crate::database::command::{CommandError, Flags, Group, Spec, args};
use crate::database::keyspace::{Caller, NewDeadline};
use crate::execution::engine::commands::operations::DebugSwitch;
use crate::execution::engine::{Engine, Flow, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::{Sink, one_line};

pub(super) const COMMANDS: &[ServerCommand] = &[DEBUG];

const DEBUG: ServerCommand = ServerCommand::engine(
    Spec {
        summary: "A container for debugging commands.",
        ..Spec::new(
            "debug",
            -2,
            Group::Server,
            Flags::ADMIN
                .union(Flags::NOSCRIPT)
                .union(Flags::LOADING)
                .union(Flags::STALE)
                .union(Flags::PROTECTED)
                .union(Flags::INTERNAL),
        )
    },
    debug,
);

/// The subcommands and their descriptions, for HELP. As in Redis 7.0, COMMAND does not list them.
const HELP: &[(&str, &str)] = &[
    ("CHANGE-REPL-ID", "Creates a new replication id."),
    ("CONFIG-REWRITE-FORCE-ALL", "Writes all settings to the configuration file."),
    ("DIGEST", "Returns a digest of all data. Equal data has equal digests."),
    ("DIGEST-VALUE <key> [<key> ...]", "Returns a digest of the value of each key."),
    ("ERROR <string>", "Returns this error."),
    ("HTSTATS <dbid>", "Returns the sizes of a database's tables."),
    ("LISTPACK <key>", "Checks that the value of the key is a small collection."),
    ("LOADAOF", "Rebuilds all data from a snapshot of it."),
    ("LOG <message>", "Writes a line to the server's log."),
    ("OBJECT <key>", "Returns how the value of the key is stored."),
    ("PANIC", "Crashes the server as a bug would."),
    ("PAUSE-CRON <0|1>", "Stops or resumes the work that the server does every second."),
    ("POPULATE <count> [<prefix>] [<size>]", "Creates the keys prefix:0, prefix:1 and so on that are missing."),
    ("PROTOCOL <type>", "Returns a reply of the given type."),
    ("QUICKLIST-PACKED-THRESHOLD <size>", "Accepted without effect."),
    (
        "RELOAD [NOSAVE] [NOFLUSH] [MERGE]",
        "Saves all data to disk, unless NOSAVE is given, and loads the file as after a restart.",
    ),
    ("REPLYBUFFER PEAK-RESET-TIME <NEVER|RESET|time>", "Accepted without effect."),
    ("REPLYBUFFER RESIZING <0|1>", "Accepted without effect."),
    ("SEGFAULT", "The same as PANIC."),
    ("SET-ACTIVE-EXPIRE <0|1>", "Turns the timer that deletes expired keys off or on."),
    ("SET-DISABLE-DENY-SCRIPTS <0|1>", "Allows scripts to call commands that are denied to them, or not."),
    ("SLEEP <seconds>", "Blocks the server for this time. Fractions are allowed."),
    ("HELP", "Lists the subcommands."),
];

fn debug(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let word = String::from_utf8_lossy(cx.args[1]).to_ascii_lowercase();
    if cx.run_action(&word)? {
        out.status("OK");
        return Ok(Flow::Next);
    }
    match (word.as_str(), &cx.args[2..]) {
        ("help", []) => reply_help(out),
        ("object", [key]) => cx.reply_object(key, out)?,
        ("digest", []) => out.status(&digest::of_state(cx.engine.state())),
        ("digest-value", keys @ [_, ..]) => {
            out.array(keys.len());
            for key in keys {
                out.status(&digest::of_key(cx.keys(), key));
            }
        }
        ("protocol", [kind]) => protocol::reply_example(kind, out)?,
        ("error", [text]) => out.error(&one_line(text)),
        ("panic" | "segfault", []) => panic!("called by DEBUG {}", word.to_ascii_uppercase()),
        ("populate", [_] | [_, _] | [_, _, _]) => cx.populate(out)?,
        ("htstats", [index]) => cx.reply_table_sizes(index, out)?,
        ("listpack", [key]) => {
            cx.expect_encoding(key, "listpack", "ERR Not a listpack encoded object.")?;
            out.status("Listpack structure printed on stdout");
        }
        ("quicklist", [key] | [key, _]) => {
            cx.expect_encoding(key, "quicklist", "ERR Not a quicklist encoded object.")?;
            out.status("Quicklist structure printed on stdout");
        }
        _ => return Err(cx.subcommand_syntax()),
    }
    Ok(Flow::Next)
}

/// DEBUG DIGEST on the Sentinel port: a digest of everything that the nodes of a cluster share. Nodes that have applied
/// the same entries have the same digest.
pub(crate) fn digest_of_node(engine: &Engine) -> String {
    digest::of_shared_state(engine.state())
}

fn reply_help(out: &mut dyn Sink) {
    out.array(1 + HELP.len() * 2);
    out.status("DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    for (syntax, text) in HELP {
        out.status(syntax);
        out.status(&format!("    {text}"));
    }
}

impl ServerContext<'_> {
    /// Runs a subcommand whose reply is OK; false if `word` names none.
    fn run_action(&mut self, word: &str) -> Result<bool, CommandError> {
        match (word, &self.args[2..]) {
            ("sleep", [seconds]) => {
                // Redis 7.0 reads an invalid number as 0.
                let seconds = number::parse_double(seconds).unwrap_or(0.0);
                self.engine.clock().sleep_us((seconds * 1e6) as i64);
            }
            ("set-active-expire", [on]) => self.switch(DebugSwitch::ActiveExpire, on),
            ("set-disable-deny-scripts", [on]) => self.switch(DebugSwitch::ScriptsCallAll, on),
            ("pause-cron", [on]) => self.switch(DebugSwitch::PauseTick, on),
            ("change-repl-id", []) => self.engine.change_replication_id(),
            ("log", [text]) => tracing::warn!("DEBUG LOG: {}", String::from_utf8_lossy(text)),
            ("quicklist-packed-threshold", [_]) => {}
            ("replybuffer", [what, value]) if args::is(what, "PEAK-RESET-TIME") => {
                if !args::is(value, "NEVER") && !args::is(value, "RESET") {
                    args::int(value)?;
                }
            }
            ("replybuffer", [what, _]) if args::is(what, "RESIZING") => {}
            ("config-rewrite-force-all", []) => config::rewrite_file(self, true)?,
            ("reload", options) => self.engine.reload_image(options)?,
            ("loadaof", []) => {
                self.engine.reload_journal().map_err(|error| CommandError::Owned(format!("ERR {error}")))?;
                self.engine.invalidate_client_caches();
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn switch(&mut self, switch: DebugSwitch, word: &[u8]) {
        self.engine.set_debug_switch(switch, number::parse_int(word).unwrap_or(0) != 0);
    }

    fn expect_encoding(&mut self, key: &[u8], encoding: &str, otherwise: &'static str) -> Result<(), CommandError> {
        let mut keys = self.keys();
        if !keys.exists(key) {
            return Err(CommandError::NoSuchKey);
        }
        let is_expected = keys.peek(key).is_some_and(|value| value.encoding() == encoding);
        if is_expected { Ok(()) } else { Err(CommandError::Text(otherwise)) }
    }

    /// `serializedlength` is the size in memory, as values have no serialized form.
    fn reply_object(&mut self, key: &[u8], out: &mut dyn Sink) -> Result<(), CommandError> {
        let (now, listpack_max) = (self.engine.now(), self.engine.config().list_max_listpack_size);
        // As in Redis 7.0.
        let mut keys = self.keys_with_expired();
        let idle_s = keys.idle_seconds(key, now).ok_or(CommandError::NoSuchKey)?;
        let value = keys.peek(key).ok_or(CommandError::NoSuchKey)?;
        let mut line = format!(
            "Value at:{value:p} refcount:1 encoding:{} serializedlength:{} lru:{} lru_seconds_idle:{idle_s}",
            value.encoding(),
            value.memory_usage(),
            now.seconds().saturating_sub(idle_s) & 0x00ff_ffff,
        );
        if let Value::List(list) = value {
            line.push_str(&format!(
                " ql_nodes:1 ql_avg_node:{}.00 ql_listpack_max:{listpack_max} ql_compressed:0 ql_uncompressed_size:{}",
                list.len(),
                list.memory_usage()
            ));
        }
        out.status(&line);
        Ok(())
    }

    /// Existing keys stay unchanged. The journal gets each new key, but no event is published (Redis 7.0).
    fn populate(&mut self, out: &mut dyn Sink) -> Result<(), CommandError> {
        let count = args::count(self.args[2])?;
        let prefix = self.args.get(3).copied().unwrap_or(b"key");
        let size = self.args.get(4).map(|size| args::count(size)).transpose()?;
        // DEBUG does not have the flag WRITE, so its own caller would keep expired keys during a pause.
        self.engine.change_keys(Caller::client(self.client.session.id), self.client.db, |mut keys| {
            for n in 0..count {
                let key = [prefix, b":", n.to_string().as_bytes()].concat();
                if keys.exists(&key) {
                    continue;
                }
                let mut value = format!("value:{n}").into_bytes();
                if let Some(size) = size.filter(|size| *size > 0) {
                    value.resize(size, 0);
                }
                keys.log(&[b"SET", &key, &value]);
                keys.put(&key, Value::String(StringValue::new(&value)), NewDeadline::None);
                keys.changed_by(&key, None, 1);
            }
        });
        out.status("OK");
        Ok(())
    }

    fn reply_table_sizes(&mut self, index: &[u8], out: &mut dyn Sink) -> Result<(), CommandError> {
        let index = args::int(index)?;
        let index = usize::try_from(index).ok().filter(|index| *index < self.engine.state().databases());
        let db = self.engine.state().db(index.ok_or(CommandError::Text("ERR Out of range database"))?);
        let mut text = String::new();
        for (title, name, len) in
            [("Dictionary HT", "main hash table", db.len()), ("Expires HT", "timer wheel", db.volatile())]
        {
            text.push_str(&format!("[{title}]\nHash table 0 stats ({name}):\n"));
            if len == 0 {
                text.push_str("No stats available for empty dictionaries\n");
            } else {
                text.push_str(&format!(
                    " table size: {}\n number of elements: {len}\n",
                    len.next_power_of_two().max(4)
                ));
            }
        }
        out.verbatim(b"txt", text.as_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests;
