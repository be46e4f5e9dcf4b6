//! Data commands: one file for each group of the Redis manual. Each command is a `const` declaration next to its
//! function.
//!
//! They get a [`DataContext`] and a sink, and reach no client, Lua VM or journal. Only `snapshot.rs` knows what an
//! entry is. Commands that need more (MULTI, EVAL, SUBSCRIBE, BLPOP,
//! CLIENT) are in `execution/engine/` and `execution/server_commands/`.
//!
//! # How to add a command
//!
//! Write a `const` with the declaration next to the function, in the file of its Redis group, and add it to the
//! `COMMANDS` slice of that file or of its `mod.rs`. `cost.rs` says when a write must also declare its cost. Then write
//! a transcript next to it: what a client sends, and what redis-server replies.
//!
//! The tests report what is missing:
//!
//! - the entry in the slice: the compiler (dead code) and `tests/tidy`;
//! - summary, version, syntax, or flags that contradict the keys: `execution/server_commands/command_info/tests.rs`;
//! - the feature level of the next release, `..Spec::new(..).needs_level(13)`:
//!   `execution/engine/leadership/feature_level/tests.rs`. A replicated setting needs the same call. Code that
//!   logs a new [effect](crate::database::effect), or a new option of an old command, first calls
//!   `engine.levels().check(..)`;
//! - the page in `docs/reference/`, which `make reference` writes;
//! - a write that has no line in `testing/replay/requests.txt`;
//! - a write that is not recorded, or one that depends on the time or on chance and is logged as it was sent: tests run
//!   the lines in that file with random arguments, and compare the replayed state.

pub(crate) mod args;
mod bitmap;
mod compare;
pub(crate) mod cost;
pub(crate) mod error;
pub(crate) mod expire;
mod generic;
mod geo;
mod growth;
pub(crate) mod hash;
mod hyperloglog;
mod levels;
pub(crate) mod list;
pub(crate) mod lock;
pub(crate) mod packed_keys;
mod scan;
pub(crate) mod set;
pub(crate) mod slot;
mod snapshot;
pub(crate) mod sorted_set;
pub(crate) mod spec;
pub(crate) mod stream;
pub(crate) mod string;
pub(crate) mod syntax;
#[cfg(test)]
mod tests;

pub(crate) use error::{CLIPPED_MAX, CommandError, clip_word};
#[cfg(test)]
pub(crate) use growth::command_bytes;
pub(crate) use growth::data_bytes;
pub(crate) use snapshot::{Packer, snapshot};
pub(crate) use spec::{Access, Categories, Command, Flags, Group, KeySpec, Spec, keys_with_access, migrate_options};

use crate::data_types::value::EncodingLimits;
use crate::database::keyspace::DbHandle;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use rand::rngs::SmallRng;
use std::sync::LazyLock;

/// The input of a data command.
pub(crate) struct DataContext<'a> {
    /// The selected database.
    pub(crate) keys: DbHandle<'a>,
    /// The request, name first. Arity has been checked.
    pub(crate) args: Argv<'a>,
    /// The random number generator. A command must log its random choices.
    pub(crate) random: &'a mut SmallRng,
    /// The limits of compact encodings.
    pub(crate) limits: &'a EncodingLimits,
    /// Whether the user may read every key. If not, only the permissions for the keys in the request have been checked.
    pub(crate) reads_all: bool,
}

/// The result of a command. On `Err` the command has written no reply and changed nothing.
pub(crate) type CommandResult = Result<(), CommandError>;

/// The function of a data command.
pub(crate) type Run = fn(&mut DataContext<'_>, &mut dyn Sink) -> CommandResult;

/// A declared data command.
pub(crate) type DataCommand = Command<Run>;

/// The command lists of all groups.
pub(crate) const FAMILIES: &[&[DataCommand]] = &[
    string::COMMANDS,
    generic::COMMANDS,
    expire::COMMANDS,
    compare::COMMANDS,
    hash::COMMANDS,
    list::COMMANDS,
    set::COMMANDS,
    sorted_set::COMMANDS,
    bitmap::COMMANDS,
    hyperloglog::COMMANDS,
    geo::COMMANDS,
    stream::COMMANDS,
];

/// Writes the reply of HELP for a container command, from the declarations of its subcommands, in the layout of Redis
/// 7.0.
pub(crate) fn help<'a>(container: &str, subcommands: impl Iterator<Item = &'a Spec>, out: &mut dyn Sink) {
    let container = container.to_ascii_uppercase();
    let mut lines = vec![format!("{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")];
    for sub in subcommands {
        let name = sub.name.to_ascii_uppercase();
        lines.push(format!("{name} {}", syntax::strip_names(sub.syntax)).trim_end().to_owned());
        lines.push(format!("    {}", sub.summary));
    }
    out.array(lines.len());
    lines.iter().for_each(|line| out.status(line));
}

/// The data command with this name, in any case.
pub(crate) fn find(name: &[u8]) -> Option<&'static DataCommand> {
    /// A restart looks up millions of names.
    static BY_FIRST_LETTER: LazyLock<[Vec<&DataCommand>; 256]> = LazyLock::new(|| {
        let mut lists = [const { Vec::new() }; 256];
        for command in FAMILIES.iter().copied().flatten() {
            lists[usize::from(command.spec.name.as_bytes()[0])].push(command);
        }
        lists
    });
    let commands = &BY_FIRST_LETTER[usize::from(name.first()?.to_ascii_lowercase())];
    commands.iter().copied().find(|command| name.eq_ignore_ascii_case(command.spec.name.as_bytes()))
}
