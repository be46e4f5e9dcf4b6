//! Data commands: one file for each group of the Redis manual. Each command is a `const` declaration next to its
//! function.
//!
//! They get a [`DataContext`] and a sink, and reach no client, Lua VM or journal. Only `apply`, which replays entries,
//! and `snapshot.rs`, which makes them, know what an entry is. Commands that need more (MULTI, EVAL, SUBSCRIBE, BLPOP,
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
//! - the feature level of the next release, `..Spec::new(..).needs_level(12)`:
//!   `execution/engine/leadership/feature_level/tests.rs`. A replicated setting needs the same call, and an effect that
//!   is no command a line in `levels.rs`. Code that logs such an effect, or a new option of an old command, first calls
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
mod expire;
mod generic;
mod geo;
mod growth;
pub(crate) mod hash;
mod hyperloglog;
mod levels;
pub(crate) mod list;
pub(crate) mod lock;
mod packed_keys;
mod scan;
pub(crate) mod set;
pub(crate) mod slot;
mod snapshot;
pub(crate) mod sorted_set;
pub(crate) mod spec;
pub(crate) mod stream;
mod string;
pub(crate) mod syntax;
#[cfg(test)]
mod tests;

pub(crate) use error::{CLIPPED_MAX, CommandError, clip_word};
#[cfg(test)]
pub(crate) use growth::command_bytes;
pub(crate) use growth::data_bytes;
pub(crate) use levels::{LEVEL_EFFECT, effect_level, fits_level, own_effect_level};
pub(crate) use snapshot::{Packer, snapshot};
pub(crate) use spec::{Access, Categories, Command, Flags, Group, KeySpec, Spec, keys_with_access, migrate_options};

use crate::base::time::Millis;
use crate::data_types::value::EncodingLimits;
use crate::database::keyspace::{
    Break, DbHandle, Garbage, LibraryChange, Recorder, ScriptChange, SettingChange, State,
};
use crate::protocol::reply::{Sink, Tree};
use crate::protocol::request::Argv;
use crate::storage::journal::Entry;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use smallvec::SmallVec;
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

/// Applies one journal entry, after a restart or on a follower. It reads no clock, uses no randomness and expires no
/// keys.
///
/// # Errors
/// Describes the effect that failed: an unknown command, or one that returned an error. The State must then be
/// discarded.
// `benches/instructions.py` finds this function by its name.
#[inline(never)]
pub(crate) fn apply(state: &mut State, entry: &Entry, limits: &EncodingLimits) -> Result<(), String> {
    apply_with(state, &mut Recorder::applying(), entry, limits)
}

/// Like [`apply`], with a recorder from [`Recorder::applying`]. One recorder can serve many entries.
pub(crate) fn apply_with(
    state: &mut State,
    recorder: &mut Recorder,
    entry: &Entry,
    limits: &EncodingLimits,
) -> Result<(), String> {
    apply_effects(state, recorder, entry.effects.borrowed(), entry.at, limits, drop)?;
    // The recorder must not grow with the number of entries.
    recorder.output.garbage.clear();
    Ok(())
}

/// Like [`apply`], for the effects of an entry with the time `at`. The caller of `recorder` must be an entry. `discard`
/// gets the large values that the effects drop. The effect that fails changes nothing, and is the last one taken.
pub(crate) fn apply_effects<'a>(
    state: &mut State,
    recorder: &mut Recorder,
    effects: impl Iterator<Item = (usize, SmallVec<&'a [u8], 6>)>,
    at: Millis,
    limits: &EncodingLimits,
    mut discard: impl FnMut(Garbage),
) -> Result<(), String> {
    let mut random = SmallRng::seed_from_u64(0);
    let mut reply = Tree::new(false);
    let mut has_clock = false;
    state.begin_entry(recorder);
    for (db, argv) in effects {
        if db >= state.databases() {
            return Err(format!("the setting `databases` must be at least {}", db + 1));
        }
        if let [b"CLOCK", offset] = argv[..] {
            let offset_ms = crate::base::number::parse_int(offset).ok_or("CLOCK without a number")?;
            state.set_wall_offset(offset_ms);
            has_clock = true;
            continue;
        }
        // A snapshot of each release begins with these two, and all of its entries have the same time.
        if has_clock && let [b"TOKEN", _] = argv[..] {
            state.provenance.snapshot_at = Some(at);
        }
        if apply_own_effect(state.db_handle(recorder, db, at), &argv, limits)? {
            continue;
        }

        let name = argv.first().ok_or("an effect without a name")?;
        let command = find(name).ok_or_else(|| format!("unknown effect '{}'", String::from_utf8_lossy(name)))?;
        let is_named = |sub: &&DataCommand| argv.get(1).is_some_and(|word| args::is(word, sub.spec.name));
        let command = command.subcommands.iter().find(is_named).unwrap_or(command);
        if !command.spec.accepts(argv.len()) {
            return Err(format!("effect '{}' has a wrong number of arguments", command.spec.name));
        }
        let keys = state.db_handle(recorder, db, at);
        let mut cx = DataContext { keys, args: &argv, random: &mut random, limits, reads_all: true };
        (command.run)(&mut cx, &mut reply)
            .map_err(|error| format!("effect '{}' refused: {error}", String::from_utf8_lossy(name)))?;
        recorder.output.garbage.drain(..).for_each(&mut discard);
        reply.clear();
    }
    Ok(())
}

/// Applies an effect that is no data command. Returns false for any other effect.
#[inline(always)]
fn apply_own_effect(mut keys: DbHandle<'_>, argv: Argv<'_>, limits: &EncodingLimits) -> Result<bool, String> {
    let (state, db) = (&mut *keys.state, keys.db);
    if state.apply_token(db, argv) || state.places.apply(db, argv) || state.apply_source(argv) {
        return Ok(true);
    }
    if state.receipts.apply(argv) || state.apply_mark(db, argv) {
        return Ok(true);
    }

    if let [LEVEL_EFFECT, level] = *argv {
        levels::apply_level(state, level)?;
    } else if let [packed_keys::EFFECT, records] = *argv {
        packed_keys::apply(keys, records, limits).ok_or("invalid records of keys")?;
    } else if let [packed_keys::RESERVE_EFFECT, count] = *argv {
        packed_keys::reserve(state, db, count).ok_or("an invalid number of keys")?;
    } else if let [hash::stored_deadlines::EFFECT, key, words @ ..] = argv {
        hash::stored_deadlines::apply(keys, key, words).ok_or("invalid deadlines of fields")?;
    } else if let Some(event) = Break::from_effect(argv) {
        keys.apply_break(event);
    } else if let Some(change) = LibraryChange::from_effect(argv) {
        state.change_libraries(keys.recorder, change);
    } else if let Some(change) = ScriptChange::from_effect(argv) {
        state.scripts.change(keys.recorder, change);
    } else if let Some(change) = SettingChange::from_effect(argv) {
        state.cluster_settings.change(keys.recorder, change);
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// The declaration of the data command that applies this effect; `None` if there is none with so many arguments.
pub(crate) fn effect_spec(argv: Argv<'_>) -> Option<&'static Spec> {
    find(argv.first()?).map(|command| &command.spec).filter(|spec| spec.accepts(argv.len()))
}

fn find(name: &[u8]) -> Option<&'static DataCommand> {
    /// A restart looks up millions of names.
    static BY_FIRST_LETTER: LazyLock<[Vec<&DataCommand>; 256]> = LazyLock::new(|| {
        let mut lists = [const { Vec::new() }; 256];
        for command in FAMILIES.iter().chain(&[stream::EFFECTS, slot::EFFECTS, string::EFFECTS]).copied().flatten() {
            lists[usize::from(command.spec.name.as_bytes()[0])].push(command);
        }
        lists
    });
    let commands = &BY_FIRST_LETTER[usize::from(name.first()?.to_ascii_lowercase())];
    commands.iter().copied().find(|command| name.eq_ignore_ascii_case(command.spec.name.as_bytes()))
}
