//! [`Traffic`]: follows scripts and transactions, passes each action to the model, and notes unknown commands.

use super::action::{Action, action_of, owner_id};
use super::event::{Client, Event, KeyRole};
use super::line::{Line, SCRIPT};
use super::model::Model;
use super::script::Scripts;
use super::table::Table;
use crate::base::limits::AUDIT_MISSING_COMMANDS_MAX;
use crate::database::command::Flags;
use crate::execution::engine::{Commands, Family};
use crate::execution::server_commands::FAMILIES;
use crate::tools::cli::entry::shown;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Default)]
pub(super) struct Traffic {
    pub(super) model: Model,
    scripts: Scripts,
    /// The number of open transactions by client, because the clients of a Unix socket share an address.
    transactions: Table<u64>,
    /// The calls of each command that holdfast lacks.
    missing: BTreeMap<Vec<u8>, u64>,
}

impl Traffic {
    /// `None` stands for a skipped line.
    pub(super) fn add(&mut self, line: Option<&Line<'_>>) {
        let Some(line) = line else { return self.end_script(false) };
        self.model.begin_at(line.time);
        if line.client != SCRIPT {
            self.end_script(true);
        }
        let Some(row) = Commands::standard(Family::commands(FAMILIES)).find(line.words[0]) else {
            return self.count_missing(&line.words[..1]);
        };
        if !row.subcommands.is_empty() && line.words.get(1).is_some_and(|word| row.subcommand(word).is_none()) {
            return self.count_missing(&line.words[..2]);
        }
        let client_id = xxh3_64(line.client);
        match (row.spec.name, &line.words[1..]) {
            ("flushall" | "flushdb" | "swapdb", _) => self.model.forget_keys(line.time),
            (command, _) if line.client == SCRIPT => self.scripts.add(command, row.is(Flags::READONLY), line),
            ("eval" | "eval_ro", _) => self.scripts.begin(line, true),
            ("evalsha" | "evalsha_ro" | "fcall" | "fcall_ro", _) => self.scripts.begin(line, false),
            ("multi", _) => {
                self.transactions.make_room(|_| false);
                *self.transactions.use_or_insert(client_id, || 0) += 1;
            }
            ("exec" | "discard", _) => {
                if let Some(open @ 2..) = self.transactions.remove(client_id) {
                    self.transactions.use_or_insert(client_id, || open - 1);
                }
            }
            // Redisson's `isHeldByCurrentThread`.
            ("hexists", [key, field]) => self.apply(line, client_id, Action::Check(&[owner_id(field)]), &[key]),
            (command, _) => {
                if let Some((action, keys)) = action_of(command, line) {
                    self.apply(line, client_id, action, keys);
                }
            }
        }
    }

    /// A script `is_whole` unless some of its commands may be missing.
    pub(super) fn end_script(&mut self, is_whole: bool) {
        self.scripts.end(|event, action| {
            if is_whole || matches!(action, Action::Release(_) | Action::Renew(..) | Action::Leave(_)) {
                self.model.apply(event, action);
            } else {
                self.model.forget_key(event);
            }
        });
    }

    /// The commands that holdfast lacks, each with the number of its calls.
    pub(super) fn missing_commands(&self) -> impl Iterator<Item = (String, u64)> {
        self.missing.iter().map(|(name, calls)| (shown(name), *calls))
    }

    fn apply(&mut self, line: &Line<'_>, client_id: u64, action: Action<'_>, keys: &[&[u8]]) {
        let (client, is_atomic) = (&Client::new(line.client), self.transactions.contains(client_id));
        for key in keys {
            let event =
                Event { time: line.time, db: line.db, key, client, is_atomic, role: KeyRole::Main, token: None };
            self.model.apply(&event, action);
        }
    }

    fn count_missing(&mut self, words: &[&[u8]]) {
        const NAME_BYTES_MAX: usize = 64;
        let name: Vec<u8> = words.join(&b' ').iter().take(NAME_BYTES_MAX).map(u8::to_ascii_uppercase).collect();
        if self.missing.len() < AUDIT_MISSING_COMMANDS_MAX || self.missing.contains_key(&name) {
            *self.missing.entry(name).or_default() += 1;
        }
    }
}
