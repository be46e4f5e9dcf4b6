//! The effects that Redis 8.2 to 8.8 write into an append-only file and send to a replica, and that Redis 7.0 lacks.
//! No client can send them, so they write no reply.

use super::{event, ids, unix_ms};
use crate::data_types::rdb::stream::NO_CONSUMER;
use crate::data_types::value::Stream;
use crate::data_types::value::stream::{Delivery, StreamId, Threshold};
use crate::database::command::args::{self, is};
use crate::database::command::{CommandError, CommandResult};
use crate::database::keyspace::DbHandle;
use crate::protocol::request::Argv;

/// What the removal of an entry means for the groups that have not acknowledged it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum References {
    /// It stays pending, as in Redis 7.0.
    #[default]
    Keep,
    /// It is no longer pending.
    Delete,
    /// It is only removed after all groups have read and acknowledged it.
    Acked,
}

impl References {
    /// Becomes the option `word`; false if the word is none of them.
    pub(super) fn parse(&mut self, word: &[u8]) -> bool {
        let options = [("KEEPREF", Self::Keep), ("DELREF", Self::Delete), ("ACKED", Self::Acked)];
        options.into_iter().find(|(name, _)| is(word, name)).map(|(_, option)| *self = option).is_some()
    }

    /// The greatest id that may be removed.
    fn end(self, stream: &Stream) -> StreamId {
        let read_by_all = stream.groups().map(|(_, group)| group.last_delivered).min();
        read_by_all.filter(|_| self == Self::Acked).unwrap_or(StreamId::MAX)
    }

    fn protects(self, stream: &Stream, id: StreamId) -> bool {
        self == Self::Acked && (id > self.end(stream) || stream.groups().any(|(_, it)| it.pending().get(id).is_some()))
    }

    fn update_groups(self, stream: &mut Stream, id: StreamId) {
        if self == Self::Delete {
            stream.groups_mut().for_each(|group| _ = group.acknowledge(id));
        }
    }
}

/// Trims a stream one entry at a time, and returns the number of removed entries.
pub(super) fn trim(stream: &mut Stream, threshold: Threshold, references: References) -> usize {
    let (count, first_kept) = match threshold {
        Threshold::MaxLen(len) => (stream.entries().len().saturating_sub(len), None),
        Threshold::MinId(id) => (usize::MAX, Some(id)),
    };
    let end = references.end(stream);
    let ids = stream.entries().iter().map(|entry| entry.id);
    let old = ids.take_while(|id| *id <= end && first_kept.is_none_or(|kept| *id < kept));
    let removed: Vec<_> = old.filter(|id| !references.protects(stream, *id)).take(count).collect();
    for &id in &removed {
        references.update_groups(stream, id);
        stream.entries_mut().remove(id);
    }
    removed.len()
}

/// The options of XDELEX, XACKDEL and XNACK, which may come in any order.
#[derive(Default)]
struct Options {
    ids: Vec<StreamId>,
    references: References,
    count: Option<i64>,
    is_forced: bool,
}

impl Options {
    fn parse(mut words: Argv<'_>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        loop {
            match words {
                [] => return Ok(options),
                [word, count, more @ ..] if is(word, "IDS") => {
                    let (ids, more) = more.split_at_checked(args::count(count)?).ok_or(CommandError::Syntax)?;
                    (options.ids, words) = (ids::all(ids)?.into_vec(), more);
                }
                [word, count, more @ ..] if is(word, "RETRYCOUNT") => {
                    (options.count, words) = (Some(args::count(count)? as i64), more);
                }
                [word, more @ ..] if is(word, "FORCE") => (options.is_forced, words) = (true, more),
                [word, more @ ..] if options.references.parse(word) => words = more,
                _ => return Err(CommandError::Syntax),
            }
        }
    }
}

/// `XDELEX key [references] IDS count id..`. With a `group` it is XACKDEL, which deletes the entries that it
/// acknowledges.
pub(crate) fn delete_entries(
    keys: &mut DbHandle<'_>,
    key: &[u8],
    group: Option<&[u8]>,
    options: Argv<'_>,
) -> CommandResult {
    let Options { ids, references, .. } = Options::parse(options)?;
    let Some(stream) = keys.write_as::<Stream>(key)? else { return Ok(()) };
    for id in ids {
        let is_chosen = group.is_none_or(|name| stream.group_mut(name).is_some_and(|(group, _)| group.acknowledge(id)));
        if is_chosen && !references.protects(stream, id) {
            references.update_groups(stream, id);
            stream.entries_mut().delete(id);
        }
    }
    keys.changed(key, event("xdel"));
    Ok(())
}

/// `XNACK key group <SILENT | FAIL | FATAL> IDS count id.. [RETRYCOUNT count] [FORCE]` takes pending entries from their
/// consumers, so that any consumer can claim them at once.
pub(crate) fn release_entries(
    keys: &mut DbHandle<'_>,
    key: &[u8],
    group: &[u8],
    mode: &[u8],
    options: Argv<'_>,
) -> CommandResult {
    let (options, now_unix_ms) = (Options::parse(options)?, unix_ms(keys));
    let (group, entries) = super::write_group(keys, key, group)?;
    for id in options.ids {
        let before = match group.pending().get(id) {
            Some(pending) => pending.delivery.count,
            None if options.is_forced && entries.get(id).is_some() => 0,
            None => continue,
        };
        let count = if is(mode, "FATAL") { i64::MAX } else { (before - i64::from(is(mode, "SILENT"))).max(0) };
        group.see_consumer(NO_CONSUMER, now_unix_ms);
        group.assign(id, NO_CONSUMER, Delivery { unix_ms: 0, count: options.count.unwrap_or(count) });
    }
    keys.changed_unobserved(key, None, 1);
    Ok(())
}
