//! HSCAN and HRANDFIELD.

use super::key;
use crate::data_types::value::{Hash, IntBuffer, Scalar};
use crate::database::command::scan::{self, ScanOptions, Scanned};
use crate::database::command::{Access, Command, CommandResult, DataCommand, DataContext, Flags, Group, Spec, args};
use crate::protocol::reply::Sink;
use ahash::AHashSet;
use rand::RngExt;

pub(super) const HSCAN: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        since: "2.8.0",
        summary: "Returns some fields with their values and the cursor for the next call, which is 0 at the end.",
        syntax: "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
        history: &[("7.4.0", "Accepts `NOVALUES`.")],
        tips: &["nondeterministic_output"],
        ..Spec::new("hscan", -3, Group::Hash, Flags::READONLY)
    },
    hscan,
);

fn hscan(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let cursor = cx.keys.state.scan_order.position(scan::cursor(cx.args[2])?);
    let Some(hash) = cx.keys.read_as::<Hash>(cx.args[1])? else {
        // If the key does not exist, Redis 7.0 does not check the options.
        scan::write_step(0, &[], out);
        return Ok(());
    };
    let options = ScanOptions::parse_for(&cx.args[3..], Scanned::Fields)?;
    let mut found = Vec::new();
    let next = hash.scan(cursor, options.count, |field, value| {
        if options.matches(field) {
            found.push(field.to_vec());
            found.extend(options.has_values.then(|| value.to_vec()));
        }
    });
    scan::write_step(cx.keys.state.scan_order.cursor(next), &found, out);
    Ok(())
}

pub(super) const HRANDFIELD: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        since: "6.2.0",
        summary: "Returns random fields, which are distinct unless the count is negative.",
        syntax: "key options=[count [WITHVALUES]]",
        tips: &["nondeterministic_output"],
        ..Spec::new("hrandfield", -2, Group::Hash, Flags::READONLY)
    },
    hrandfield,
);

fn hrandfield(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let Some(count) = cx.args.get(2) else {
        match cx.keys.read_as::<Hash>(cx.args[1])?.and_then(|hash| hash.random(cx.random)) {
            Some((field, _)) => out.bulk(field),
            None => out.nil(),
        }
        return Ok(());
    };
    let (count, with_values) = args::random_count(count, &cx.args[3..], "WITHVALUES")?;
    let Some(hash) = cx.keys.read_as::<Hash>(cx.args[1])?.filter(|_| count != 0) else {
        out.array(0);
        return Ok(());
    };
    let (pairs, pair_at) = (Pairs { with_values }, hash.by_index());
    let (len, wanted) = (hash.len(), count.unsigned_abs() as usize);
    if count < 0 {
        pairs.write_header(wanted, out);
        for _ in 0..wanted {
            pairs.write(pair_at(cx.random.random_range(0..len)), out);
            if out.overflows() {
                break;
            }
        }
    } else if wanted >= len {
        pairs.write_header(len, out);
        hash.iter().for_each(|pair| pairs.write(pair, out));
    } else {
        pairs.write_header(wanted, out);
        // Floyd's algorithm for distinct random numbers: every selection is equally likely, and it uses only as many
        // random numbers as needed.
        let mut drawn = AHashSet::with_capacity(wanted);
        for last in len - wanted..len {
            let at = cx.random.random_range(0..=last);
            let at = if drawn.insert(at) { at } else { last };
            drawn.insert(at);
            pairs.write(pair_at(at), out);
        }
    }
    Ok(())
}

/// The reply of HRANDFIELD: with values a flat list in RESP2, and a list of pairs in RESP3.
struct Pairs {
    with_values: bool,
}

impl Pairs {
    fn write_header(&self, count: usize, out: &mut dyn Sink) {
        let flat = self.with_values && !out.resp3();
        out.array(if flat { count * 2 } else { count });
    }

    fn write(&self, (field, value): (&[u8], Scalar<'_>), out: &mut dyn Sink) {
        if self.with_values && out.resp3() {
            out.array(2);
        }
        out.bulk(field);
        if self.with_values {
            out.bulk(value.bytes(&mut IntBuffer::new()));
        }
    }
}
