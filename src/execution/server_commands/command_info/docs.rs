//! COMMAND DOCS. redis-cli builds its hints from it. The tree of arguments is parsed from the declared syntax.

use crate::database::command::spec::Begin;
use crate::database::command::syntax::{self, Argument, Kind};
use crate::database::command::{Flags, Spec};
use crate::execution::engine::{Flow, RegisteredCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;

impl ServerContext<'_> {
    pub(super) fn reply_docs(&mut self, out: &mut dyn Sink) -> ServerResult {
        let names = &self.args[2..];
        let commands = self.engine.commands();
        let rows: Vec<&RegisteredCommand> = if names.is_empty() {
            commands.available().collect()
        } else {
            names.iter().filter_map(|name| commands.by_full_name(name)).collect()
        };
        out.map(rows.len());
        for row in rows {
            if out.overflows() {
                break;
            }
            out.bulk(row.full_name.as_bytes());
            reply_row(row, out);
        }
        Ok(Flow::Next)
    }
}

fn reply_row(row: &RegisteredCommand, out: &mut dyn Sink) {
    let spec = row.spec;
    // A test parses the syntax of every command.
    let arguments = syntax::parse(spec.syntax).unwrap_or_default();
    let (replaced_since, replacement) = spec.replaced_by.unwrap_or_default();
    let flags = [(spec.replaced_by.is_some(), "deprecated"), (row.is(Flags::INTERNAL), "syscmd")];
    let has_flags = flags.iter().any(|(on, _)| *on);
    let description = [("summary", spec.summary), ("since", spec.since), ("group", spec.group.name())];
    let deprecation = [("deprecated_since", replaced_since), ("replaced_by", replacement)];
    let texts = description.iter().chain(&deprecation).filter(|(_, text)| !text.is_empty()).count();
    let lists = [has_flags, !spec.history.is_empty(), !arguments.is_empty(), !row.subcommands.is_empty()];
    out.map(texts + lists.iter().filter(|available| **available).count());
    reply_texts(&description, out);
    if has_flags {
        reply_flags("doc_flags", &flags, out);
    }
    reply_texts(&deprecation, out);
    if !spec.history.is_empty() {
        reply_history(spec.history, out);
    }
    if !arguments.is_empty() {
        out.bulk(b"arguments");
        Arguments { spec, keys: 0 }.reply_all(&arguments, out);
    }
    if !row.subcommands.is_empty() {
        out.bulk(b"subcommands");
        out.map(row.subcommands.len());
        for sub in &row.subcommands {
            out.bulk(sub.full_name.as_bytes());
            reply_row(sub, out);
        }
    }
}

/// Writes the names and texts, without empty texts.
fn reply_texts(texts: &[(&str, &str)], out: &mut dyn Sink) {
    for (name, text) in texts.iter().filter(|(_, text)| !text.is_empty()) {
        out.bulk(name.as_bytes());
        out.bulk(text.as_bytes());
    }
}

fn reply_flags(name: &str, flags: &[(bool, &str)], out: &mut dyn Sink) {
    out.bulk(name.as_bytes());
    out.set(flags.iter().filter(|(on, _)| *on).count());
    flags.iter().filter(|(on, _)| *on).for_each(|(_, flag)| out.status(flag));
}

fn reply_history(history: &[(&str, &str)], out: &mut dyn Sink) {
    out.bulk(b"history");
    out.set(history.len());
    for (version, change) in history {
        out.array(2);
        out.bulk(version.as_bytes());
        out.bulk(change.as_bytes());
    }
}

/// Writes the arguments of one command.
struct Arguments {
    spec: &'static Spec,
    /// How many keys were written.
    keys: usize,
}

impl Arguments {
    /// The index of an argument's key specification. Keys and specifications have the same order; the last
    /// specification covers all remaining keys. A pattern has one if the command builds names of keys from it.
    fn key_spec(&mut self, kind: Kind) -> Option<usize> {
        let skipped = match kind {
            Kind::Pattern => 0,
            Kind::Key => self.keys,
            _ => return None,
        };
        self.keys += usize::from(kind == Kind::Key);
        let specs = self.spec.keys.iter().enumerate();
        let mut candidates = specs.filter(|(_, keys)| (keys.begin == Begin::Data) == (kind == Kind::Pattern));
        let last = candidates.clone().next_back();
        candidates.nth(skipped).or(last).map(|(index, _)| index)
    }

    /// The version that added an argument to an existing command, or an empty text: see [`Spec::history`].
    fn since(&self, argument: &Argument) -> &'static str {
        let name = argument.token.as_ref().unwrap_or(&argument.name);
        let adds = |change: &str| change.split('`').skip(1).step_by(2).any(|word| word == name);
        self.spec.history.iter().find(|(_, change)| adds(change)).map_or("", |(version, _)| version)
    }

    fn reply_all(&mut self, arguments: &[Argument], out: &mut dyn Sink) {
        out.array(arguments.len());
        arguments.iter().for_each(|argument| self.reply_one(argument, out));
    }

    fn reply_one(&mut self, argument: &Argument, out: &mut dyn Sink) {
        let key_spec = self.key_spec(argument.kind);
        // CLUSTER KEYSLOT does not access its key; Redis declares the argument as a string.
        let kind = if argument.kind == Kind::Key && key_spec.is_none() { Kind::String } else { argument.kind };
        let since = self.since(argument);
        let flags = [
            (argument.optional, "optional"),
            (argument.multiple, "multiple"),
            (argument.multiple_token, "multiple_token"),
        ];
        let has_flags = flags.iter().any(|(on, _)| *on);
        let extras =
            [key_spec.is_some(), argument.token.is_some(), !since.is_empty(), has_flags, !argument.parts.is_empty()];
        out.map(2 + extras.iter().filter(|available| **available).count());
        reply_texts(&[("name", &argument.name), ("type", kind.name())], out);
        if let Some(index) = key_spec {
            out.bulk(b"key_spec_index");
            out.int(index as i64);
        }
        if let Some(token) = &argument.token {
            // `reply_texts` would skip an empty token.
            out.bulk(b"token");
            out.bulk(token.as_bytes());
        }
        reply_texts(&[("since", since)], out);
        if has_flags {
            reply_flags("flags", &flags, out);
        }
        if !argument.parts.is_empty() {
            out.bulk(b"arguments");
            self.reply_all(&argument.parts, out);
        }
    }
}
