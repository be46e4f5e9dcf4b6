//! MSETEX of Redis 8.4: MSET with a condition and a lifetime for all keys.

use super::WRITE;
use super::set::{Condition, Options, are_all_missing, store_by};
use crate::base::number::parse_int;
use crate::database::command::lock::log_session_lease;
use crate::database::command::spec::{Begin, Find};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec,
};
use crate::database::keyspace::NewDeadline;
use crate::lock::StringOrigin;
use crate::protocol::reply::Sink;

pub(super) const MSETEX: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec {
            access: Access::OW.union(Access::UPDATE),
            begin: Begin::Index(1),
            find: Find::Count { at: 0, first: 1, step: 2 },
        }],
        since: "8.4.0",
        summary: "Sets the string values of several keys with one expiration time, and returns whether it did. With \
                  NX, none of the keys may exist; with XX, all must exist.",
        syntax: "numkeys key value [key value ...] condition=[NX | XX] expiration=[EX seconds | PX milliseconds | \
                 EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
        tips: &["request_policy:multi_shard", "response_policy:all_succeeded"],
        ..Spec::new("msetex", -4, Group::String, WRITE.union(Flags::MOVABLEKEYS))
    },
    msetex,
);

fn msetex(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let count = parse_int(cx.args[1]).filter(|count| (1..=i32::MAX.into()).contains(count));
    let count = count.ok_or(CommandError::Text("ERR invalid numkeys value"))? as usize;
    let words = cx.args[2..].split_at_checked(2 * count);
    let (pairs, options) = words.ok_or(CommandError::Text("ERR wrong number of key-value pairs"))?;
    let (pairs, _) = pairs.as_chunks();
    let options = Options::parse(options, &cx.keys)?;
    if options.answers_old || !matches!(options.condition, Condition::Always | Condition::Missing | Condition::Present)
    {
        return Err(CommandError::Syntax);
    }
    let deadline = options.new_deadline(&cx.keys, "msetex")?;
    let (holds, by) = match options.condition {
        Condition::Missing => (are_all_missing(&mut cx.keys, pairs), StringOrigin::Nx),
        Condition::Present => (pairs.iter().all(|[key, _]| cx.keys.exists(key)), StringOrigin::Unknown),
        _ => (true, StringOrigin::Unknown),
    };
    if !holds {
        out.int(0);
        return Ok(());
    }

    for [key, value] in pairs {
        if deadline == NewDeadline::Unchanged {
            log_session_lease(&mut cx.keys, key);
        }
        store_by(cx, key, value, deadline, by);
    }
    out.int(1);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::replay;

    #[test]
    fn all_keys_are_set_or_none() {
        replay(
            r#"
            A: MSETEX 2 a 1 b 2 NX PX 1000
            A= :1
            A: MSETEX 2 c 3 b 4 NX
            A= :0
            A: MSETEX 2 b 4 c 3 XX
            A= :0
            advance 100
            A: MSETEX 2 b 5 c 6 KEEPTTL
            A= :1
            A: MGET a b c
            A= ["1", "5", "6"]
            A: PTTL b
            A= :900
            A: MSETEX 1 a 7 XX
            A= :1
            A: PTTL a
            A= :-1
            A: MSETEX 2 a 1
            A= -ERR wrong number of key-value pairs
            A: MSETEX 0 a 1
            A= -ERR invalid numkeys value
            A: MSETEX 1 a 1 GET
            A= -ERR syntax error
            A: MSETEX 1 a 1 EX 0
            A= -ERR invalid expire time in 'msetex' command
            A: COMMAND GETKEYS MSETEX 2 a 1 b 2 EX 5
            A= ["a", "b"]
            "#,
        );
    }
}
