//! XACK and XPENDING: the entries that a group has delivered, and that no consumer has acknowledged.

use super::{READ, UPDATE, ids, key, no_key_or_group, spec, unix_ms, write_all};
use crate::data_types::value::stream::{ConsumerGroup, Pending, StreamId};
use crate::data_types::value::{IntBuffer, Stream};
use crate::database::command::args::{self, is};
use crate::database::command::{Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Spec};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;

pub(super) const XACK: DataCommand = Command::new(
    Spec {
        keys: &key(1, UPDATE),
        summary: "Removes entries from the pending entries of a group, and returns their number.",
        syntax: "key group id [id ...]",
        ..spec("xack", -4, Flags::WRITE.union(Flags::FAST))
    },
    |cx, out| {
        let mut removed = 0;
        if let Some((group, _)) = cx.keys.write_as::<Stream>(cx.args[1])?.and_then(|it| it.group_mut(cx.args[2])) {
            removed = ids::all(&cx.args[3..])?.into_iter().filter(|id| group.acknowledge(*id)).count();
        }
        if removed > 0 {
            cx.keys.changed_unobserved(cx.args[1], None, removed as u64);
        }
        out.int(removed as i64);
        Ok(())
    },
);

pub(super) const XPENDING: DataCommand = Command::new(
    Spec {
        keys: &key(1, READ),
        summary: "Returns the pending entries of a group, or a summary of them.",
        syntax: "key group filters=[[IDLE min-idle-time=integer] start=string end=string count [consumer]]",
        history: &[("6.2.0", "Accepts `IDLE`, and ranges that exclude an id.")],
        tips: &["nondeterministic_output"],
        ..spec("xpending", -3, Flags::READONLY)
    },
    xpending,
);

fn xpending(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, name, now_unix_ms) = (cx.args[1], cx.args[2], unix_ms(&cx.keys));
    let filter = (cx.args.len() > 3).then(|| Filter::parse(&cx.args[3..])).transpose()?;
    let group = cx.keys.read_as::<Stream>(key)?.and_then(|stream| stream.group(name));
    let group = group.ok_or_else(|| no_key_or_group(key, name, ""))?;
    let Some(filter) = filter else {
        write_summary(group, out);
        return Ok(());
    };
    match filter.consumer.map(|name| group.consumer(name)) {
        None => filter.write(group.pending().iter_from(filter.start), now_unix_ms, out),
        Some(Some(consumer)) => filter.write(group.pending_of(consumer, filter.start), now_unix_ms, out),
        Some(None) => out.array(0),
    }
    Ok(())
}

fn write_summary(group: &ConsumerGroup, out: &mut dyn Sink) {
    let pending = group.pending();
    out.array(4);
    out.int(pending.len() as i64);
    let Some(((first, _), (last, _))) = pending.first().zip(pending.last()) else {
        out.nil();
        out.nil();
        return out.nil_array();
    };
    out.bulk(&first.text());
    out.bulk(&last.text());
    write_all(group.consumers().filter(|consumer| consumer.pending.len() > 0), out, |consumer, out| {
        out.array(2);
        out.bulk(&consumer.name);
        out.bulk(IntBuffer::new().format(consumer.pending.len() as i64));
    });
}

/// The pending entries that XPENDING lists.
struct Filter<'a> {
    idle_ms_min: i64,
    start: StreamId,
    end: StreamId,
    count: usize,
    consumer: Option<&'a [u8]>,
}

impl<'a> Filter<'a> {
    fn parse(words: Argv<'a>) -> Result<Self, CommandError> {
        // Redis 7.0 ignores words after the consumer, up to this number.
        if !(3..=6).contains(&words.len()) {
            return Err(CommandError::Syntax);
        }
        let (idle_ms_min, words) = if is(words[0], "IDLE") { (args::int(words[1])?, &words[2..]) } else { (0, words) };
        let [start, end, count, rest @ ..] = words else { return Err(CommandError::Syntax) };
        let count = usize::try_from(args::int(count)?).unwrap_or(0);
        Ok(Self { idle_ms_min, start: ids::start(start)?, end: ids::end(end)?, count, consumer: rest.first().copied() })
    }

    fn write<'p>(
        &self,
        from_start: impl Iterator<Item = (StreamId, &'p Pending)> + Clone,
        now_unix_ms: i64,
        out: &mut dyn Sink,
    ) {
        let in_range = from_start.take_while(|(id, _)| *id <= self.end);
        let idle = in_range.filter(|(_, pending)| pending.delivery.idle_ms(now_unix_ms) >= self.idle_ms_min);
        write_all(idle.take(self.count), out, |(id, pending), out| {
            out.array(4);
            out.bulk(&id.text());
            out.bulk(&pending.consumer);
            out.int(pending.delivery.idle_ms(now_unix_ms));
            out.int(pending.delivery.count);
        });
    }
}
