//! Applies effects to State, after a restart or on a follower. That reads no clock, uses no randomness and expires no
//! key, so the same entries always make the same data.
//!
//! The rest of `effect/` lies below the keyspace, which logs effects. This folder lies above the data commands.

mod level;
pub(crate) mod redis;

pub(crate) use level::{fits_level, level_of};

use crate::base::time::Millis;
use crate::data_types::value::EncodingLimits;
use crate::database::command::{
    CommandError, CommandResult, DataContext, args, expire, find, hash, packed_keys, slot, stream, string,
};
use crate::database::effect::{Effect, Hint, LaterCommand};
use crate::database::keyspace::{DbHandle, Garbage, Recorder, State, StringOrigin};
use crate::protocol::reply::Tree;
use crate::protocol::request::Argv;
use crate::storage::journal::Entry;
use crate::storage::replication::FeatureLevel;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use smallvec::SmallVec;

/// Applies one entry.
///
/// # Errors
/// Names the effect that is unknown or invalid, or that has failed. The State must then be discarded.
// `benches/instructions.py` finds this function by its name.
#[inline(never)]
pub(crate) fn apply(state: &mut State, entry: &Entry, limits: &EncodingLimits) -> Result<(), String> {
    apply_with(state, &mut Recorder::applying(), entry, limits)
}

/// Like [`apply()`], with a recorder from [`Recorder::applying`]. One recorder can serve many entries.
pub(crate) fn apply_with(
    state: &mut State,
    recorder: &mut Recorder,
    entry: &Entry,
    limits: &EncodingLimits,
) -> Result<(), String> {
    apply_effects(state, recorder, entry.effects.borrowed(), entry.at, limits, drop)
}

/// Like [`apply()`], for the effects of an entry with the time `at`. The caller of `recorder` must be an entry.
/// `discard` gets the large values that the effects drop. The effect that fails changes nothing, and is the last one
/// taken.
pub(crate) fn apply_effects<'a>(
    state: &mut State,
    recorder: &mut Recorder,
    effects: impl Iterator<Item = (usize, SmallVec<&'a [u8], 6>)>,
    at: Millis,
    limits: &EncodingLimits,
    mut discard: impl FnMut(Garbage),
) -> Result<(), String> {
    let (mut random, mut reply) = (SmallRng::seed_from_u64(0), Tree::new(false));
    let mut has_clock = false;
    state.begin_entry(recorder);

    for (db, words) in effects {
        if db >= state.databases() {
            return Err(format!("the setting `databases` must be at least {}", db + 1));
        }
        let effect = Effect::parse(db, &words)?;

        // A snapshot of each release begins with these two, and all of its entries have the same time.
        match effect {
            Effect::Clock { .. } => has_clock = true,
            Effect::LastToken(_) if has_clock => state.note_snapshot(at),
            _ => {}
        }

        let keys = state.db_handle(recorder, db, at);
        apply_effect(
            DataContext { keys, args: &words, random: &mut random, limits, reads_all: true },
            effect,
            &mut reply,
        )?;
        recorder.output.garbage.drain(..).for_each(&mut discard);
    }
    Ok(())
}

/// `cx` has the words of the effect.
#[inline(always)]
fn apply_effect(mut cx: DataContext<'_>, effect: Effect<'_>, reply: &mut Tree) -> Result<(), String> {
    let (name, db) = (cx.args[0], cx.keys.db);
    let refused = |result: CommandResult| result.map_err(|error| refusal(name, &error));
    let DbHandle { state, recorder, .. } = &mut cx.keys;
    match effect {
        Effect::Command(words) => run_command(&mut cx, words, reply)?,
        Effect::LaterCommand(command, words) => refused(run_later_command(&mut cx.keys, command, &words[1..]))?,
        Effect::String { key, value, origin, deadline } => {
            // An entry that comes from Redis may have a SET .. NX that has done nothing.
            if origin != StringOrigin::Nx || !cx.keys.exists(key) {
                string::store_by(&mut cx, key, value, deadline, origin);
            }
        }
        Effect::CacheEntries(pairs) => string::store_pairs(&mut cx, pairs, StringOrigin::Cache),
        Effect::Scripted(key) => state.set_scripted(db, key),
        Effect::Cached(key) => state.set_cache_entry(db, key),
        Effect::FieldDeadlines { key, pairs } => {
            refused(hash::stored_deadlines::apply(cx.keys, key, pairs).ok_or(CommandError::Syntax))?;
        }
        Effect::Stream { key, part, records } => refused(stream::load(&mut cx.keys, key, part, records))?,
        Effect::PackedKeys(records) => {
            refused(packed_keys::apply(cx.keys, records, cx.limits).ok_or(CommandError::Syntax))?;
        }
        Effect::ReserveKeys(count) => state.reserve_keys(db, count),

        Effect::LastToken(number) => state.raise_last_token(number),
        Effect::Token { key, token } => state.set_token(db, key, token),
        Effect::Place(order, claim) => state.locks.places_mut().apply(order, claim.map(|claim| *claim)),

        Effect::Clock { wall_offset_ms } => state.set_wall_offset(wall_offset_ms),
        Effect::Level(level) => raise_level(state, level)?,
        Effect::Library(change) => state.change_libraries(recorder, change),
        Effect::Script(change) => state.scripts.change(recorder, change),
        Effect::Setting(change) => state.cluster_settings.change(recorder, change),
        Effect::Source(source) => state.source = source.map(|source| *source),
        Effect::Receipt { id, confirmed, replies, stamp } => state.receipts.store(id, confirmed, replies, stamp),
        Effect::ForgetReceipts { history, count, horizon } => state.receipts.restore(history, count, horizon),

        Effect::Hint(hint) => apply_hint(&mut cx.keys, hint),
    }
    Ok(())
}

#[cold]
fn refusal(name: &[u8], error: &CommandError) -> String {
    format!("effect '{}' refused: {error}", String::from_utf8_lossy(name))
}

#[inline(always)]
fn run_command(cx: &mut DataContext<'_>, words: Argv<'_>, reply: &mut Tree) -> Result<(), String> {
    let command = find(words[0]).ok_or_else(|| format!("unknown effect '{}'", String::from_utf8_lossy(words[0])))?;
    let is_named = |name| words.get(1).is_some_and(|word| args::is(word, name));
    let command = command.subcommands.iter().find(|sub| is_named(sub.spec.name)).unwrap_or(command);
    if !command.spec.accepts(words.len()) {
        return Err(format!("effect '{}' has a wrong number of arguments", command.spec.name));
    }

    (command.run)(cx, reply).map_err(|error| refusal(words[0], &error))?;
    reply.clear();
    Ok(())
}

fn run_later_command(keys: &mut DbHandle<'_>, command: LaterCommand, args: Argv<'_>) -> CommandResult {
    match (command, args) {
        (LaterCommand::DeleteEntries, [key, options @ ..]) => stream::delete_entries(keys, key, None, options),
        (LaterCommand::AcknowledgeAndDelete, [key, group, options @ ..]) => {
            stream::delete_entries(keys, key, Some(group), options)
        }
        (LaterCommand::ReleaseEntries, [key, group, mode, options @ ..]) => {
            stream::release_entries(keys, key, group, mode, options)
        }
        (LaterCommand::FlushSlot, [slot, ..]) => slot::flush(keys, slot),
        (_, _) => Err(CommandError::Syntax),
    }
}

pub(crate) fn apply_hint(keys: &mut DbHandle<'_>, hint: Hint<'_>) {
    match hint {
        Hint::Break => keys.doubt_all_holds(),
        Hint::BreakOfHold(key) => keys.doubt_hold(key),
        Hint::CleanStop => keys.note_clean_stop(),
        Hint::Extended { key, deadline } => expire::move_deadline(keys, key, deadline, std::cmp::Ordering::Greater),
        Hint::Shortened { key, deadline } => expire::move_deadline(keys, key, deadline, std::cmp::Ordering::Less),
        Hint::Refused(key) => keys.refuse_hold(key),
        Hint::Name { hash, facts } => keys.state.locks.store_name(hash, facts),
        Hint::Renewed(key) => keys.state.mark_renewed(keys.db, key),
        Hint::Unknown(_) => {}
    }
}

fn raise_level(state: &mut State, level: FeatureLevel) -> Result<(), String> {
    if level > FeatureLevel::SUPPORTED {
        return Err(format!(
            "the cluster has feature level {level}, and this version of holdfast supports only level {}. Upgrade it",
            FeatureLevel::SUPPORTED
        ));
    }
    state.feature_level = state.feature_level.max(level);
    Ok(())
}
