//! Commands that search for keys: KEYS, SCAN, RANDOMKEY.

use crate::database::command::scan::{self, ScanOptions, Scanned};
use crate::database::command::{Categories, Command, CommandResult, DataCommand, DataContext, Flags, Group, Spec};
use crate::protocol::reply::Sink;

pub(super) const KEYS: DataCommand = Command::new(
    Spec {
        categories: Categories::DANGEROUS,
        summary: "Returns all keys that match a pattern.",
        syntax: "pattern",
        tips: &["request_policy:all_shards", "nondeterministic_output_order"],
        ..Spec::new("keys", 2, Group::Generic, Flags::READONLY)
    },
    keys,
);

fn keys(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let mut found = Vec::new();
    let pattern = cx.args[1];
    cx.keys.for_each(|key, _| {
        if scan::matches_pattern(pattern, key) {
            found.push(key.to_vec());
        }
    });
    out.array(found.len());
    found.iter().for_each(|key| out.bulk(key));
    Ok(())
}

pub(super) const SCAN: DataCommand = Command::new(
    Spec {
        since: "2.8.0",
        summary: "Returns some keys and the cursor for the next call, which is 0 at the end.",
        syntax: "cursor [MATCH pattern] [COUNT count] [TYPE type]",
        tips: &["nondeterministic_output", "request_policy:special"],
        history: &[("6.0.0", "Accepts `TYPE`.")],
        ..Spec::new("scan", -2, Group::Generic, Flags::READONLY)
    },
    scan,
);

fn scan(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let cursor = cx.keys.state.scan_order.position(scan::cursor(cx.args[1])?);
    let options = ScanOptions::parse_for(&cx.args[2..], Scanned::Keys)?;
    let mut found = Vec::new();
    let next = cx.keys.scan(cursor, options.count, |key, value| {
        if options.matches(key) && options.matches_type(value.type_name()) {
            found.push(key.to_vec());
        }
    });
    scan::write_step(cx.keys.state.scan_order.cursor(next), &found, out);
    Ok(())
}

pub(super) const RANDOMKEY: DataCommand = Command::new(
    Spec {
        summary: "Returns a random key.",
        tips: &["request_policy:all_shards", "nondeterministic_output"],
        ..Spec::new("randomkey", 1, Group::Generic, Flags::READONLY)
    },
    |cx, out| {
        match cx.keys.random_key(cx.random) {
            Some(key) => out.bulk(&key),
            None => out.nil(),
        }
        Ok(())
    },
);
