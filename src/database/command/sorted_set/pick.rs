//! ZRANDMEMBER and ZSCAN.

use super::{READ, announce, key, write_entries, write_entry};
use crate::base::number;
use crate::data_types::value::SortedSet;
use crate::database::command::scan::{self, ScanOptions};
use crate::database::command::{Command, CommandResult, DataCommand, DataContext, Flags, Group, Spec, args};
use crate::protocol::reply::Sink;
use rand::RngExt;
use rand::seq::index;

pub(super) const ZRANDMEMBER: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "6.2.0",
        summary: "Returns random members, which are distinct unless the count is negative.",
        syntax: "key options=[count [WITHSCORES]]",
        tips: &["nondeterministic_output"],
        ..Spec::new("zrandmember", -2, Group::SortedSet, Flags::READONLY)
    },
    zrandmember,
);

fn zrandmember(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let Some(count) = cx.args.get(2) else {
        match cx.keys.read_as::<SortedSet>(cx.args[1])?.and_then(|set| set.random(cx.random)) {
            Some((member, _)) => out.bulk(member),
            None => out.nil(),
        }
        return Ok(());
    };
    let (count, with_scores) = args::random_count(count, &cx.args[3..], "WITHSCORES")?;
    let Some(set) = cx.keys.read_as::<SortedSet>(cx.args[1])?.filter(|_| count != 0) else {
        out.array(0);
        return Ok(());
    };
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    let (len, entry_at) = (set.len(), set.by_index());
    if count < 0 {
        announce(wanted, with_scores, out);
        for (member, score) in (0..wanted).map(|_| entry_at(cx.random.random_range(0..len))) {
            write_entry(member, score, with_scores, out);
            if out.overflows() {
                break;
            }
        }
    } else if wanted >= len {
        write_entries(set.iter(), with_scores, out);
    } else {
        announce(wanted, with_scores, out);
        for (member, score) in index::sample(cx.random, len, wanted).iter().map(entry_at) {
            write_entry(member, score, with_scores, out);
        }
    }
    Ok(())
}

pub(super) const ZSCAN: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "2.8.0",
        summary: "Returns some members with their scores and the cursor for the next call, which is 0 at the end.",
        syntax: "key cursor [MATCH pattern] [COUNT count]",
        tips: &["nondeterministic_output"],
        ..Spec::new("zscan", -3, Group::SortedSet, Flags::READONLY)
    },
    zscan,
);

fn zscan(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let cursor = cx.keys.state.scan_order.position(scan::cursor(cx.args[2])?);
    let Some(set) = cx.keys.read_as::<SortedSet>(cx.args[1])? else {
        // If the key does not exist, Redis 7.0 does not check the options.
        scan::write_step(0, &[], out);
        return Ok(());
    };
    let options = ScanOptions::parse(&cx.args[3..])?;
    let compact = set.encoding() == "listpack";
    let mut found = Vec::new();
    let next = set.scan(cursor, options.count, |member, score| {
        if options.matches(member) {
            found.extend([member.to_vec(), score_text(score, compact)]);
        }
    });
    scan::write_step(cx.keys.state.scan_order.cursor(next), &found, out);
    Ok(())
}

/// The score in the reply of ZSCAN: a string in RESP3 too. With encoding `listpack`, whole numbers have all digits
/// where other commands write `1e+17` (Redis 7.0 returns the stored text).
fn score_text(score: f64, compact: bool) -> Vec<u8> {
    /// Whole scores up to this limit are stored as integers.
    const WHOLE_UP_TO: f64 = (1i64 << 62) as f64;
    if compact && score.abs() <= WHOLE_UP_TO && score.trunc() == score {
        (score as i64).to_string().into_bytes()
    } else {
        number::format_double(score).to_vec()
    }
}
