//! Blocking commands on lists, and WAIT: BLPOP, BRPOP, BLMOVE, BRPOPLPUSH, BLMPOP, WAIT, WAITAOF.
//!
//! Each list command first tries to run like its variant without blocking. If there is no element, the client is
//! blocked, and the engine tries again after each change of a key (`waiters/serve.rs`). The journal gets the variant
//! without blocking. Transactions never block, and since Redis 7.2 scripts can call these commands in the same way.

use super::{Context, ServerCommand, ServerContext, ServerResult};
use crate::base::number::{self, TimeoutError};
use crate::data_types::value::IntBuffer;
use crate::database::command::cost::move_cost;
use crate::database::command::list::{self, End, MultiPop};
use crate::database::command::{Access, Categories, CommandError, DataContext, Flags, Group, KeySpec, Spec, args};
use crate::execution::engine::waiters::acknowledgements::{self, Demand, NO_LOG};
use crate::execution::engine::waiters::{Attempt, Wait};
use crate::protocol::reply::{Reply, Sink};

pub(crate) const COMMANDS: &[ServerCommand] = &[BLPOP, BRPOP, BLMOVE, BRPOPLPUSH, BLMPOP, WAIT, WAITAOF];

const FLAGS: Flags = Flags::WRITE.union(Flags::BLOCKING);
const POP_ACCESS: Access = Access::RW.union(Access::ACCESS).union(Access::DELETE);
const PUSH_ACCESS: Access = Access::RW.union(Access::INSERT);

/// Parses a timeout in seconds, and returns it in milliseconds; `None` if the client waits without a limit.
///
/// # Errors
/// `ERR timeout is not a float or out of range` and `ERR timeout is negative` (Redis 7.0.15).
pub(crate) fn timeout(arg: &[u8]) -> Result<Option<i64>, CommandError> {
    match number::parse_timeout_ms(arg) {
        Ok(0) => Ok(None),
        Ok(ms) => Ok(Some(i64::try_from(ms).unwrap_or(i64::MAX))),
        Err(TimeoutError::NotFloat) => Err(CommandError::Text("ERR timeout is not a float or out of range")),
        Err(TimeoutError::Negative) => Err(NEGATIVE),
    }
}

const NEGATIVE: CommandError = CommandError::Text("ERR timeout is negative");

/// Copies the keys of a request.
pub(crate) fn owned_keys(keys: &[&[u8]]) -> Vec<Box<[u8]>> {
    keys.iter().map(|key| Box::from(*key)).collect()
}

const BLPOP: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::range(1, -2, 1, POP_ACCESS)],
        since: "2.0.0",
        summary: "Pops the head of the first list that exists, or waits for one.",
        syntax: "key [key ...] timeout",
        history: &[("6.0.0", "The timeout may be a fraction.")],
        ..Spec::new("blpop", -3, Group::List, FLAGS)
    },
    |cx, out| pop(cx, |cx, key, out| pop_one(cx, key, End::Left, out), out),
);

const BRPOP: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::range(1, -2, 1, POP_ACCESS)],
        since: "2.0.0",
        summary: "Pops the tail of the first list that exists, or waits for one.",
        syntax: "key [key ...] timeout",
        history: &[("6.0.0", "The timeout may be a fraction.")],
        ..Spec::new("brpop", -3, Group::List, FLAGS)
    },
    |cx, out| pop(cx, |cx, key, out| pop_one(cx, key, End::Right, out), out),
);

fn pop(cx: &mut ServerContext<'_>, attempt: Attempt, out: &mut dyn Sink) -> ServerResult {
    let [_, keys @ .., time] = cx.args else { return Err(cx.arity()) };
    let wait = Wait {
        keys: owned_keys(keys),
        attempt: Some(attempt),
        wanted_type: "list",
        ttl_ms: timeout(time)?,
        on_timeout: Reply::NilArray,
    };
    cx.serve_or_wait(wait, out)
}

fn pop_one(cx: &mut DataContext<'_>, key: &[u8], end: End, out: &mut dyn Sink) -> Result<bool, CommandError> {
    let Some(element) = list::pop(&mut cx.keys, key, end)? else {
        return Ok(false);
    };
    cx.keys.log(&[end.pop_name().as_bytes(), key]);
    out.array(2);
    out.bulk(key);
    out.bulk(element.bytes(&mut IntBuffer::new()));
    Ok(true)
}

const BLMOVE: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(1, POP_ACCESS), KeySpec::one(2, PUSH_ACCESS)],
        since: "6.2.0",
        summary: "Moves an element from one list to another and returns it, or waits for one.",
        syntax: "source destination wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT> timeout",
        cost: Some(move_cost),
        ..Spec::new("blmove", 6, Group::List, FLAGS.union(Flags::DENYOOM))
    },
    |cx, out| {
        list::two_ends(cx.args)?;
        transfer(cx, |cx, _, out| transfer_one(cx, list::two_ends(cx.args)?, out), out)
    },
);

const BRPOPLPUSH: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(1, POP_ACCESS), KeySpec::one(2, PUSH_ACCESS)],
        since: "2.2.0",
        summary: "Moves the tail of one list to the head of another and returns it, or waits for one.",
        syntax: "source destination timeout",
        history: &[("6.0.0", "The timeout may be a fraction.")],
        replaced_by: Some(("6.2.0", "`BLMOVE source destination RIGHT LEFT timeout`")),
        cost: Some(move_cost),
        ..Spec::new("brpoplpush", 4, Group::List, FLAGS.union(Flags::DENYOOM))
    },
    |cx, out| transfer(cx, |cx, _, out| transfer_one(cx, (End::Right, End::Left), out), out),
);

fn transfer(cx: &mut ServerContext<'_>, attempt: Attempt, out: &mut dyn Sink) -> ServerResult {
    let time = cx.args.last().copied().unwrap_or_default();
    // In Redis 7.0.15, the reply after a timeout is that of BLPOP. Inside a transaction, which never blocks, the reply
    // for a missing list is that of LMOVE.
    let on_timeout = if cx.context == Context::Direct { Reply::NilArray } else { Reply::Nil };
    let wait = Wait {
        keys: owned_keys(&cx.args[1..2]),
        attempt: Some(attempt),
        wanted_type: "list",
        ttl_ms: timeout(time)?,
        on_timeout,
    };
    cx.serve_or_wait(wait, out)
}

fn transfer_one(cx: &mut DataContext<'_>, ends: (End, End), out: &mut dyn Sink) -> Result<bool, CommandError> {
    let (source, destination) = (cx.args[1], cx.args[2]);
    let Some(element) = list::transfer(&mut cx.keys, source, destination, ends)? else {
        return Ok(false);
    };
    cx.keys.log(&[b"LMOVE", source, destination, ends.0.word().as_bytes(), ends.1.word().as_bytes()]);
    out.bulk(element.bytes(&mut IntBuffer::new()));
    Ok(true)
}

const BLMPOP: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::counted(2, POP_ACCESS)],
        since: "7.0.0",
        summary: "Pops elements from one end of the first list that exists, or waits for one.",
        syntax: "timeout numkeys key [key ...] where=<LEFT | RIGHT> [COUNT count]",
        ..Spec::new("blmpop", -5, Group::List, FLAGS.union(Flags::MOVABLEKEYS))
    },
    |cx, out| {
        let request = MultiPop::parse(&cx.args[2..])?;
        let wait = Wait {
            keys: owned_keys(request.keys),
            attempt: Some(|cx, key, out| MultiPop::parse(&cx.args[2..])?.serve(cx, key, out)),
            wanted_type: "list",
            ttl_ms: timeout(cx.args[1])?,
            on_timeout: Reply::NilArray,
        };
        cx.serve_or_wait(wait, out)
    },
);

const WAIT: ServerCommand = ServerCommand::engine(
    Spec {
        since: "3.0.0",
        summary: "Waits until this number of replicas have all writes. A single server has none, and waits for the \
                  timeout.",
        syntax: "numreplicas timeout=integer",
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
        categories: Categories::CONNECTION,
        ..Spec::new("wait", 3, Group::Generic, Flags::empty())
    },
    |cx, out| {
        let replicas = args::int(cx.args[1])?;
        let ttl_ms = timeout_ms(cx.args[2])?;
        acknowledgements::wait(cx, Demand { local: None, replicas }, ttl_ms, out)
    },
);

const WAITAOF: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.2.0",
        summary: "Waits until all writes are on disk, here and on this number of replicas. A single server has none.",
        syntax: "numlocal numreplicas timeout=integer",
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
        categories: Categories::CONNECTION,
        ..Spec::new("waitaof", 4, Group::Generic, Flags::empty())
    },
    waitaof,
);

fn waitaof(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let local = args::int(cx.args[1])?;
    if !(0..=1).contains(&local) {
        return Err(CommandError::Text("ERR value is out of range, value must between 0 and 1"));
    }
    let replicas = args::count(cx.args[2])?;
    let ttl_ms = timeout_ms(cx.args[3])?;
    if local > 0 && !cx.engine.local.config.appendonly {
        return Err(CommandError::Text(NO_LOG));
    }
    let demand = Demand { local: Some(local > 0), replicas: i64::try_from(replicas).unwrap_or(i64::MAX) };
    acknowledgements::wait(cx, demand, ttl_ms, out)
}

/// Parses a timeout in milliseconds; `None` if the client waits without a limit.
pub(in crate::execution::engine) fn timeout_ms(arg: &[u8]) -> Result<Option<i64>, CommandError> {
    match number::parse_int(arg) {
        None => Err(CommandError::Text("ERR timeout is not an integer or out of range")),
        Some(..0) => Err(NEGATIVE),
        Some(ms) => Ok((ms > 0).then_some(ms)),
    }
}

#[cfg(test)]
mod tests;
