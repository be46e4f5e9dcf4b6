//! SPOP, SRANDMEMBER and SSCAN.

use super::{event, key, write_members};
use crate::data_types::value::{IntBuffer, Set, Value};
use crate::database::command::cost::{Cost, CostContext};
use crate::database::command::scan::{self, ScanOptions};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, Spec, args,
};
use crate::protocol::reply::Sink;
use crate::storage::journal::Effects;
use rand::RngExt;
use rand::seq::index;

pub(super) const SPOP: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::ACCESS).union(Access::DELETE)),
        summary: "Removes random members from a set and returns them.",
        syntax: "key [count]",
        tips: &["nondeterministic_output"],
        history: &[("3.2.0", "Accepts a `count`.")],
        logs_data: true,
        cost: Some(spop_cost),
        ..Spec::new("spop", -2, Group::Set, Flags::WRITE.union(Flags::FAST))
    },
    spop,
);

fn spop(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    match cx.args[2..] {
        [] => pop_one(cx, out),
        [count] => pop_many(cx, args::count(count)?, out),
        _ => Err(CommandError::Syntax),
    }
}

/// The entry contains the members that SPOP removes, which may be the longest ones.
fn spop_cost(cx: &mut CostContext<'_>) -> Cost {
    /// The set is measured only if it has at most this many members for each one that SPOP removes.
    const MEMBERS_PER_POP_MAX: usize = 16;
    let count = cx.args.get(2).map_or(1, |count| args::count(count).unwrap_or(0));
    let set = cx.keys.peek_as::<Set>(cx.args[1]).ok().flatten();
    let members = set.filter(|set| set.len() / MEMBERS_PER_POP_MAX <= count).into_iter().flat_map(Set::iter);
    Cost::RELEASE.logging(members.map(|member| Effects::bytes_of(&[member.bytes(&mut IntBuffer::new())])).sum())
}

fn pop_one(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let key = cx.args[1];
    let Some(member) = cx.keys.write_as::<Set>(key)?.and_then(|set| set.pop_random(cx.random)) else {
        out.nil();
        return Ok(());
    };
    let mut buffer = IntBuffer::new();
    let member = member.bytes(&mut buffer);
    cx.keys.changed(key, event("spop"));
    cx.keys.log(&[b"SREM", key, member]);
    cx.keys.remove_if_empty(key);
    out.bulk(member);
    Ok(())
}

fn pop_many(cx: &mut DataContext<'_>, count: usize, out: &mut dyn Sink) -> CommandResult {
    /// Redis 7.0 rebuilds the set, and so chooses its encoding again, if the count exceeds the number of remaining
    /// members by this factor.
    const REBUILT_BELOW: usize = 5;
    let key = cx.args[1];
    let Some(set) = cx.keys.write_as::<Set>(key)?.filter(|_| count > 0) else {
        out.set(0);
        return Ok(());
    };
    let len = set.len();
    if count >= len {
        let all = std::mem::take(set);
        cx.keys.changed_by(key, Some(event("spop")), len as u64);
        cx.keys.log(&[b"DEL", key]);
        cx.keys.remove_if_empty(key);
        write_members(&all, out);
        cx.keys.discard(Value::Set(all));
        return Ok(());
    }
    let popped: Vec<Vec<u8>> =
        (0..count).filter_map(|_| set.pop_random(cx.random)).map(|member| member.to_vec()).collect();
    if (len - count).saturating_mul(REBUILT_BELOW) <= count {
        set.compact(cx.limits);
    }
    cx.keys.changed_by(key, Some(event("spop")), count as u64);
    let effect: Vec<&[u8]> = [&b"SREM"[..], key].into_iter().chain(popped.iter().map(Vec::as_slice)).collect();
    cx.keys.log(&effect);
    out.set(count);
    popped.iter().for_each(|member| out.bulk(member));
    Ok(())
}

pub(super) const SRANDMEMBER: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        summary: "Returns random members, which are distinct unless the count is negative.",
        syntax: "key [count]",
        tips: &["nondeterministic_output"],
        history: &[("2.6.0", "Accepts a `count`.")],
        ..Spec::new("srandmember", -2, Group::Set, Flags::READONLY)
    },
    srandmember,
);

fn srandmember(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let count = match cx.args[2..] {
        [] => None,
        [count] => Some(args::signed_count(count)?),
        _ => return Err(CommandError::Syntax),
    };
    let set = cx.keys.read_as::<Set>(cx.args[1])?;
    let Some(count) = count else {
        match set.and_then(|set| set.random(cx.random)) {
            Some(member) => out.bulk(member.bytes(&mut IntBuffer::new())),
            None => out.nil(),
        }
        return Ok(());
    };
    let Some(set) = set.filter(|_| count != 0) else {
        out.array(0);
        return Ok(());
    };
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    let (len, member_at) = (set.len(), set.by_index());
    if count < 0 {
        out.array(wanted);
        for member in (0..wanted).map(|_| member_at(cx.random.random_range(0..len))) {
            out.bulk(member.bytes(&mut IntBuffer::new()));
            if out.overflows() {
                break;
            }
        }
    } else if wanted >= len {
        out.array(len);
        set.iter().for_each(|member| out.bulk(member.bytes(&mut IntBuffer::new())));
    } else {
        out.array(wanted);
        for member in index::sample(cx.random, len, wanted).iter().map(member_at) {
            out.bulk(member.bytes(&mut IntBuffer::new()));
        }
    }
    Ok(())
}

pub(super) const SSCAN: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO.union(Access::ACCESS)),
        since: "2.8.0",
        summary: "Returns some members of a set and the cursor for the next call, which is 0 at the end.",
        syntax: "key cursor [MATCH pattern] [COUNT count]",
        tips: &["nondeterministic_output"],
        ..Spec::new("sscan", -3, Group::Set, Flags::READONLY)
    },
    sscan,
);

fn sscan(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let cursor = cx.keys.state.scan_order.position(scan::cursor(cx.args[2])?);
    let Some(set) = cx.keys.read_as::<Set>(cx.args[1])? else {
        // If the key does not exist, Redis 7.0 does not check the options.
        scan::write_step(0, &[], out);
        return Ok(());
    };
    let options = ScanOptions::parse(&cx.args[3..])?;
    let (mut found, mut buffer) = (Vec::new(), IntBuffer::new());
    let next = set.scan(cursor, options.count, |member| {
        let member = member.bytes(&mut buffer);
        if options.matches(member) {
            found.push(member.to_vec());
        }
    });
    scan::write_step(cx.keys.state.scan_order.cursor(next), &found, out);
    Ok(())
}
