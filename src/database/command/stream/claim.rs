//! XCLAIM and XAUTOCLAIM: give pending entries to another consumer.

use super::deliveries::{Deliveries, Recipient};
use super::{DELETE, UPDATE, ids, is_applying, key, read, spec, unix_ms, write_all, write_entry, write_group};
use crate::base::number::parse_int;
use crate::data_types::value::Stream;
use crate::data_types::value::stream::{Delivery, Entries, StreamId};
use crate::database::command::args::is;
use crate::database::command::cost::{Cost, CostContext};
use crate::database::command::{Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Spec};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use smallvec::SmallVec;

pub(super) const XCLAIM: DataCommand = Command::new(
    Spec {
        keys: &key(1, UPDATE),
        summary: "Gives pending entries to a consumer if they have been idle long enough, and returns them.",
        syntax: "key group consumer min-idle-time id [id ...] [IDLE ms=integer] [TIME unix-time-milliseconds] \
                 [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]",
        tips: &["nondeterministic_output"],
        logs_data: true,
        cost: Some(|cx| read::COST.logging(recipient(cx.args).effect_bytes(cx.args.len()))),
        ..spec("xclaim", -6, Flags::WRITE.union(Flags::FAST))
    },
    xclaim,
);

fn recipient<'a>(argv: Argv<'a>) -> Recipient<'a> {
    Recipient { key: argv[1], group: argv[2], consumer: argv[3] }
}

/// The arguments of XCLAIM after the consumer.
#[derive(Default)]
struct Claim {
    idle_ms_min: i64,
    ids: SmallVec<StreamId, 4>,
    unix_ms: Option<i64>,
    count: Option<i64>,
    /// Also claims entries that are not pending.
    is_forced: bool,
    is_just_id: bool,
    last_id: StreamId,
}

impl Claim {
    fn parse(argv: Argv<'_>, now_unix_ms: i64) -> Result<Self, CommandError> {
        let int = |arg: &[u8], name: &str| {
            parse_int(arg).ok_or_else(|| CommandError::Owned(format!("ERR Invalid {name} argument for XCLAIM")))
        };
        let ids = argv[5..].iter().map_while(|arg| StreamId::parse(arg, 0)).collect();
        let mut claim = Self { idle_ms_min: int(argv[4], "min-idle-time")?, ids, ..Self::default() };
        let mut words = argv[5 + claim.ids.len()..].iter();
        while let Some(word) = words.next() {
            let mut value_of = |option: &str| if is(word, option) { words.next() } else { None };
            if let Some(idle_ms) = value_of("IDLE") {
                claim.unix_ms = Some(now_unix_ms.saturating_sub(int(idle_ms, "IDLE option")?));
            } else if let Some(unix_ms) = value_of("TIME") {
                claim.unix_ms = Some(int(unix_ms, "TIME option")?);
            } else if let Some(count) = value_of("RETRYCOUNT") {
                claim.count = Some(int(count, "RETRYCOUNT option")?).filter(|count| *count >= 0);
            } else if let Some(id) = value_of("LASTID") {
                claim.last_id = ids::id(id)?;
            } else if is(word, "FORCE") {
                claim.is_forced = true;
            } else if is(word, "JUSTID") {
                claim.is_just_id = true;
            } else {
                return Err(CommandError::quoting(&[b"ERR Unrecognized XCLAIM option '", word, b"'"]));
            }
        }
        Ok(claim)
    }
}

fn xclaim(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (recipient, now_unix_ms, is_effect) = (recipient(cx.args), unix_ms(&cx.keys), is_applying(&cx.keys));
    let (group, entries) = write_group(&mut cx.keys, recipient.key, recipient.group)?;
    let claim = Claim::parse(cx.args, now_unix_ms)?;
    let unix_ms = claim.unix_ms.filter(|unix_ms| is_effect || (0..=now_unix_ms).contains(unix_ms));
    let mut deliveries = Deliveries::new(recipient, now_unix_ms);
    if claim.last_id > group.last_delivered {
        if is_effect && claim.ids[..] == [claim.last_id] {
            // The effect of XREADGROUP.
            group.advance(entries, claim.last_id);
        }
        group.last_delivered = claim.last_id;
        deliveries.note_position(group);
    }
    for &id in &claim.ids {
        if entries.get(id).is_none() {
            deliveries.drop_pending(group, id);
            continue;
        }
        let before = match group.pending().get(id) {
            Some(pending) if pending.delivery.idle_ms(now_unix_ms) >= claim.idle_ms_min => pending.delivery,
            None if claim.is_forced => Delivery::first(now_unix_ms),
            _ => continue,
        };
        let delivery = claimed(before, unix_ms.unwrap_or(now_unix_ms), claim.is_just_id);
        deliveries.deliver(group, id, Delivery { count: claim.count.unwrap_or(delivery.count), ..delivery });
    }
    write_claimed(&deliveries, entries, claim.is_just_id, out);
    deliveries.finish(&mut cx.keys);
    Ok(())
}

/// With JUSTID the consumer does not get the entry, so the claim does not count as a delivery.
fn claimed(before: Delivery, unix_ms: i64, is_just_id: bool) -> Delivery {
    if is_just_id { Delivery { unix_ms, ..before } } else { before.repeated(unix_ms) }
}

fn write_claimed(deliveries: &Deliveries<'_>, entries: &Entries, is_just_id: bool, out: &mut dyn Sink) {
    write_all(deliveries.delivered.iter(), out, |(id, _), out| {
        if is_just_id { out.bulk(&id.text()) } else { write_entry(entries.get(*id).expect("it was claimed"), out) }
    });
}

pub(super) const XAUTOCLAIM: DataCommand = Command::new(
    Spec {
        keys: &key(1, DELETE),
        since: "6.2.0",
        summary: "Scans the pending entries of a group, and gives those that have been idle long enough to a consumer.",
        syntax: "key group consumer min-idle-time start=string [COUNT count] [JUSTID]",
        history: &[("7.0.0", "The reply ends with the pending entries that the stream no longer has.")],
        tips: &["nondeterministic_output"],
        logs_data: true,
        cost: Some(xautoclaim_cost),
        ..spec("xautoclaim", -6, Flags::WRITE.union(Flags::FAST))
    },
    xautoclaim,
);

/// The value of COUNT, and whether there is JUSTID.
fn scan_options(argv: Argv<'_>) -> Result<(usize, bool), CommandError> {
    /// The limit of Redis 7.0.15.
    const COUNT_MAX: i64 = i64::MAX / 16;
    let (mut count, mut is_just_id, mut rest) = (100, false, &argv[6..]);
    loop {
        match rest {
            [] => return Ok((count as usize, is_just_id)),
            [word, value, more @ ..] if is(word, "COUNT") => {
                let valid = parse_int(value).filter(|count| (1..=COUNT_MAX).contains(count));
                (count, rest) = (valid.ok_or(CommandError::Text("ERR COUNT must be > 0"))?, more);
            }
            [word, more @ ..] if is(word, "JUSTID") => (is_just_id, rest) = (true, more),
            _ => return Err(CommandError::Syntax),
        }
    }
}

fn xautoclaim(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    /// The number of pending entries that the command examines for each one that it may claim (Redis 7.0).
    const ATTEMPTS_PER_CLAIM: usize = 10;
    const INVALID_IDLE: CommandError = CommandError::Text("ERR Invalid min-idle-time argument for XAUTOCLAIM");
    let (recipient, now_unix_ms) = (recipient(cx.args), unix_ms(&cx.keys));
    let (idle_ms_min, start) = (parse_int(cx.args[4]).ok_or(INVALID_IDLE)?, ids::start(cx.args[5])?);
    let (count, is_just_id) = scan_options(cx.args)?;
    let (group, entries) = write_group(&mut cx.keys, recipient.key, recipient.group)?;
    let mut scan = group.pending().iter_from(start);
    let examined = scan.by_ref().take(count * ATTEMPTS_PER_CLAIM);
    let found: Vec<_> = examined
        .map(|(id, pending)| (id, entries.get(id).map(|_| pending.delivery)))
        .filter(|(_, delivery)| delivery.is_none_or(|delivery| delivery.idle_ms(now_unix_ms) >= idle_ms_min))
        .take(count)
        .collect();
    let cursor = { scan }.next().map_or(StreamId::MIN, |(id, _)| id);
    let mut deliveries = Deliveries::new(recipient, now_unix_ms);
    for (id, delivery) in found {
        match delivery {
            Some(before) => deliveries.deliver(group, id, claimed(before, now_unix_ms, is_just_id)),
            None => deliveries.drop_pending(group, id),
        }
    }
    out.array(3);
    out.bulk(&cursor.text());
    write_claimed(&deliveries, entries, is_just_id, out);
    write_all(deliveries.dropped.iter(), out, |id, out| out.bulk(&id.text()));
    deliveries.finish(&mut cx.keys);
    Ok(())
}

fn xautoclaim_cost(cx: &mut CostContext<'_>) -> Cost {
    let recipient = recipient(cx.args);
    let group = cx.keys.peek_as::<Stream>(recipient.key).ok().flatten().and_then(|it| it.group(recipient.group));
    let count = scan_options(cx.args).map_or(0, |(count, _)| count);
    read::COST.logging(recipient.effect_bytes(group.map_or(0, |group| group.pending().len().min(count))))
}
