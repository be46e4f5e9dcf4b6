//! [`Read`]: a request of XREAD or XREADGROUP, and what it reads without waiting.

use super::deliveries::{Deliveries, Recipient};
use super::{all_unless_positive, ids, no_key_or_group, unix_ms, write_all, write_entry, write_group};
use crate::base::limits::STREAM_BLOCKED_COUNT_DEFAULT;
use crate::data_types::value::Stream;
use crate::data_types::value::stream::{Delivery, StreamId};
use crate::database::command::args::{self, is};
use crate::database::command::cost::{Added, Cost, Purpose};
use crate::database::command::{CommandError, DataContext};
use crate::database::keyspace::DbHandle;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use smallvec::SmallVec;

/// The cost of commands that deliver entries. As in Redis they run above `maxmemory`, so that consumers can work off a
/// stream. But they may not use the disk space that is reserved for locks.
pub(crate) const COST: Cost = Cost::new(Purpose::Update, Added::Unknown);

/// A parsed request.
pub(crate) struct Read<'a> {
    /// The group and the consumer of XREADGROUP.
    member: Option<(&'a [u8], &'a [u8])>,
    /// The number of entries from each stream, at most; `None` without COUNT.
    count: Option<usize>,
    is_noack: bool,
    /// Whether a consumer that gets nothing is created, as from Redis 7.2. That needs a journal entry.
    pub(crate) creates_idle_consumer: bool,
    /// The value of BLOCK.
    pub(crate) timeout: Option<&'a [u8]>,
    pub(crate) keys: Argv<'a>,
    /// One for each key.
    pub(crate) ids: Argv<'a>,
}

/// Where the reading of one stream begins.
#[derive(Clone, Copy)]
enum Start {
    /// XREAD: the entries after this id.
    After(StreamId),
    /// XREADGROUP with `>`: the entries that the group has not delivered.
    Undelivered,
    /// XREADGROUP with an id: the pending entries of the consumer after it.
    PendingAfter(StreamId),
}

/// The entries of one stream in the reply.
enum Selection {
    /// Up to this number of entries after the id.
    After(StreamId, usize),
    /// The stream may no longer have them.
    Pending(Vec<StreamId>),
}

impl<'a> Read<'a> {
    /// Checks the options. `check_timeout` checks each value of BLOCK, so that errors have the order of Redis.
    pub(crate) fn parse(
        argv: Argv<'a>,
        has_group: bool,
        check_timeout: impl Fn(&[u8]) -> Result<(), CommandError>,
    ) -> Result<Self, CommandError> {
        const UNBALANCED: &str =
            "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";
        let require_group = |option: &str| {
            let text = || format!("ERR The {option} option is only supported by XREADGROUP. You called XREAD instead.");
            if has_group { Ok(()) } else { Err(CommandError::Owned(text())) }
        };
        let mut read = Self {
            member: None,
            count: None,
            is_noack: false,
            creates_idle_consumer: false,
            timeout: None,
            keys: &[],
            ids: &[],
        };
        let mut rest = &argv[1..];
        let streams = loop {
            match rest {
                [word, streams @ ..] if is(word, "STREAMS") && !streams.is_empty() => break streams,
                [word, count, more @ ..] if is(word, "COUNT") => {
                    let count = args::int(count)?;
                    (read.count, rest) = ((count > 0).then(|| all_unless_positive(count)), more);
                }
                [word, timeout, more @ ..] if is(word, "BLOCK") => {
                    check_timeout(timeout)?;
                    (read.timeout, rest) = (Some(*timeout), more);
                }
                [word, group, consumer, more @ ..] if is(word, "GROUP") => {
                    require_group("GROUP")?;
                    (read.member, rest) = (Some((*group, *consumer)), more);
                }
                [word, more @ ..] if is(word, "NOACK") => {
                    require_group("NOACK")?;
                    (read.is_noack, rest) = (true, more);
                }
                _ => return Err(CommandError::Syntax),
            }
        };
        if streams.len() % 2 != 0 {
            return Err(CommandError::Text(UNBALANCED));
        }
        if has_group && read.member.is_none() {
            return Err(CommandError::Text("ERR Missing GROUP option for XREADGROUP"));
        }
        (read.keys, read.ids) = streams.split_at(streams.len() / 2);
        Ok(read)
    }

    /// Reads all streams. Returns false if there is nothing to reply. Then it has at most seen or created a consumer.
    pub(crate) fn serve(&self, cx: &mut DataContext<'_>, out: &mut dyn Sink) -> Result<bool, CommandError> {
        let mut starts: SmallVec<Start, 4> = SmallVec::new();
        for (key, id) in self.keys.iter().zip(self.ids) {
            starts.push(self.start(cx.keys.read_as::<Stream>(key)?, key, id)?);
        }
        let mut selections: SmallVec<_, 4> = SmallVec::new();
        for (key, start) in self.keys.iter().zip(starts) {
            let selection = self.select(&mut cx.keys, key, start, self.count.unwrap_or(usize::MAX))?;
            selections.extend(selection.map(|selection| (*key, selection)));
        }
        Ok(write_reply(&cx.keys, &selections, out))
    }

    /// Like [`Read::serve`], for a client that has waited. As in Redis 7.0, it reads only the stream that has changed.
    pub(crate) fn serve_waiting(
        &self,
        cx: &mut DataContext<'_>,
        key: &[u8],
        out: &mut dyn Sink,
    ) -> Result<bool, CommandError> {
        const NO_STREAM: &str = "UNBLOCKED the stream key no longer exists";
        const NO_GROUP: &str = "NOGROUP the consumer group this client was blocked on no longer exists";
        let at = self.keys.iter().position(|other| *other == key).expect("the client waits for this key");
        // The reply depends on the last change of the key, also if it is an error.
        cx.keys.exists(key);
        let stream = cx.keys.peek_as::<Stream>(key).ok().flatten();
        if let Some((group, _)) = self.member {
            stream.ok_or(CommandError::Text(NO_STREAM))?.group(group).ok_or(CommandError::Text(NO_GROUP))?;
        }
        let start = self.start(stream, key, self.ids[at])?;
        let selection = self.select(&mut cx.keys, key, start, self.count.unwrap_or(STREAM_BLOCKED_COUNT_DEFAULT))?;
        Ok(write_reply(&cx.keys, selection.map(|selection| (key, selection)).as_slice(), out))
    }

    /// The ids with which a client waits: each `$` or `+` becomes the last id of its stream. So the request means the
    /// same whenever it runs again, also on the next leader.
    pub(crate) fn fixed_ids(&self, keys: &DbHandle<'_>) -> Vec<Vec<u8>> {
        let fixed = |(key, id): (&&[u8], &&[u8])| match *id {
            b"$" | b"+" => last_id(keys.peek_as(key).ok().flatten()).text().to_vec(),
            _ => id.to_vec(),
        };
        self.keys.iter().zip(self.ids).map(fixed).collect()
    }

    /// The size of the effects of [`Read::serve`], at most.
    pub(crate) fn effect_bytes(&self, keys: &DbHandle<'_>) -> usize {
        /// Up to this COUNT, the entries are not counted.
        const SMALL_COUNT: usize = 1000;
        let Some((group, consumer)) = self.member else { return 0 };
        let count = self.count.unwrap_or(usize::MAX);
        let deliveries = |key: &[u8], id: &[u8]| {
            let stream = keys.peek_as::<Stream>(key).ok()??;
            let group = stream.group(group)?;
            Some(match id {
                b">" if self.is_noack => 1,
                b">" => stream.entries().iter_after(group.last_delivered).take(count).count(),
                _ => group.consumer(consumer)?.pending.len().min(count),
            })
        };
        let bytes = self.keys.iter().zip(self.ids).map(|(key, id)| {
            let deliveries = if count <= SMALL_COUNT { count } else { deliveries(key, id).unwrap_or(0) };
            Recipient { key, group, consumer }.effect_bytes(deliveries)
        });
        bytes.fold(0, usize::saturating_add)
    }

    /// The size of the effects that create the consumer in all streams, at most.
    pub(crate) fn consumer_effect_bytes(&self) -> usize {
        let Some((group, consumer)) = self.member else { return 0 };
        self.keys.iter().map(|key| Recipient { key, group, consumer }.effect_bytes(1)).fold(0, usize::saturating_add)
    }

    /// The size of the effects of [`Read::serve_waiting`], at most; 0 if it delivers nothing.
    pub(crate) fn waiting_effect_bytes(&self, keys: &DbHandle<'_>, key: &[u8]) -> usize {
        let Some((group, consumer)) = self.member else { return 0 };
        let Ok(Some(stream)) = keys.peek_as::<Stream>(key) else { return 0 };
        let count = if self.is_noack { 1 } else { self.count.unwrap_or(STREAM_BLOCKED_COUNT_DEFAULT) };
        // A consumer waits only if each of its ids is `>`.
        let after = stream.group(group).map(|it| it.last_delivered).filter(|id| *id < stream.entries().top_id());
        let deliveries = after.map_or(0, |id| stream.entries().iter_after(id).take(count).count());
        Recipient { key, group, consumer }.effect_bytes(deliveries)
    }

    fn start(&self, stream: Option<&Stream>, key: &[u8], id: &[u8]) -> Result<Start, CommandError> {
        const ONLY_WITH_GROUP: &str = "ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                                       <group> <consumer> option.";
        const NOT_WITH_GROUP: &str = "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the \
                                      history of this consumer by specifying a proper ID, or use the > ID to get new \
                                      messages. The $ ID would just return an empty result set.";
        match (self.member, id) {
            (None, b"$") => Ok(Start::After(last_id(stream))),
            (None, b"+") => Ok(Start::After(before_last_entry(stream))),
            (None, b">") => Err(CommandError::Text(ONLY_WITH_GROUP)),
            (None, _) => ids::id(id).map(Start::After),
            (Some((group, _)), _) if stream.and_then(|stream| stream.group(group)).is_none() => {
                Err(no_key_or_group(key, group, " in XREADGROUP with GROUP option"))
            }
            (Some(_), b"$") => Err(CommandError::Text(NOT_WITH_GROUP)),
            (Some(_), b">") => Ok(Start::Undelivered),
            (Some(_), _) => ids::id(id).map(Start::PendingAfter),
        }
    }

    /// Chooses and delivers up to `count` entries of one stream; `None` if the reply omits the stream.
    fn select(
        &self,
        keys: &mut DbHandle<'_>,
        key: &[u8],
        start: Start,
        count: usize,
    ) -> Result<Option<Selection>, CommandError> {
        let (group, consumer) = self.member.unwrap_or_default();
        let recipient = Recipient { key, group, consumer };
        match start {
            Start::After(id) => {
                let has_entries = keys.peek_as::<Stream>(key)?.is_some_and(|stream| stream.entries().top_id() > id);
                Ok(has_entries.then_some(Selection::After(id, count)))
            }
            Start::Undelivered => self.deliver_new(keys, recipient, count),
            Start::PendingAfter(id) => deliver_again(keys, recipient, id, count).map(Some),
        }
    }

    fn deliver_new(
        &self,
        keys: &mut DbHandle<'_>,
        recipient: Recipient<'_>,
        count: usize,
    ) -> Result<Option<Selection>, CommandError> {
        let now_unix_ms = unix_ms(keys);
        let (group, entries) = write_group(keys, recipient.key, recipient.group)?;
        let after = group.last_delivered;
        let mut deliveries = Deliveries::new(recipient, now_unix_ms);
        if entries.top_id() <= after {
            // Jobs that remove dead workers go by the idle time, so a poll counts as a sign of life.
            if self.creates_idle_consumer || group.consumer(recipient.consumer).is_some() {
                deliveries.see_consumer(group);
            }
            deliveries.finish(keys);
            return Ok(None);
        }

        deliveries.advances = true;
        deliveries.see_consumer(group);
        for entry in entries.iter_after(after).take(count) {
            group.advance(entries, entry.id);
            if self.is_noack {
                deliveries.note_position(group);
            } else {
                deliveries.deliver(group, entry.id, Delivery::first(now_unix_ms));
            }
        }
        deliveries.finish(keys);
        Ok(Some(Selection::After(after, count)))
    }
}

fn last_id(stream: Option<&Stream>) -> StreamId {
    stream.map_or(StreamId::MIN, |stream| stream.entries().counters.last_id)
}

/// The id after which XREAD with `+` reads (Redis 7.4). In an empty stream, it waits like `$`.
fn before_last_entry(stream: Option<&Stream>) -> StreamId {
    let last_entry = stream.and_then(|stream| stream.entries().top_id().previous());
    last_entry.unwrap_or_else(|| last_id(stream))
}

fn deliver_again(
    keys: &mut DbHandle<'_>,
    recipient: Recipient<'_>,
    after: StreamId,
    count: usize,
) -> Result<Selection, CommandError> {
    let now_unix_ms = unix_ms(keys);
    let (group, entries) = write_group(keys, recipient.key, recipient.group)?;
    let mut deliveries = Deliveries::new(recipient, now_unix_ms);
    deliveries.see_consumer(group);
    let pending = group.consumer(recipient.consumer).into_iter().flat_map(|consumer| group.pending_of(consumer, after));
    let later = pending.filter(|(id, _)| *id > after).map(|(id, pending)| (id, pending.delivery));
    let (ids, before): (Vec<_>, Vec<_>) = later.take(count).unzip();
    for (id, before) in ids.iter().zip(before).filter(|(id, _)| entries.get(**id).is_some()) {
        deliveries.deliver(group, *id, before.repeated(now_unix_ms));
    }
    deliveries.finish(keys);
    Ok(Selection::Pending(ids))
}

/// Writes nothing and returns false if there is no selection.
fn write_reply(keys: &DbHandle<'_>, selections: &[(&[u8], Selection)], out: &mut dyn Sink) -> bool {
    if selections.is_empty() {
        return false;
    }
    let is_map = out.resp3();
    if is_map {
        out.map(selections.len())
    } else {
        out.array(selections.len())
    }
    for (key, selection) in selections {
        let entries = keys.peek_as::<Stream>(key).ok().flatten().expect("a stream was selected").entries();
        if !is_map {
            out.array(2);
        }
        out.bulk(key);
        match selection {
            Selection::After(id, count) => write_all(entries.iter_after(*id).take(*count), out, write_entry),
            Selection::Pending(ids) => write_all(ids.iter(), out, |id, out| match entries.get(*id) {
                Some(entry) => write_entry(entry, out),
                None => {
                    out.array(2);
                    out.bulk(&id.text());
                    out.nil_array();
                }
            }),
        }
    }
    true
}
