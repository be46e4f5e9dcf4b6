//! LOCKCHECK and LOCKWATCH: ask which owner holds a lock, without a place in its queue.

use crate::data_types::value::Value;
use crate::database::command::args::{self, is};
use crate::database::command::{Access, CommandError, DataContext, Flags, Group, KeySpec, Spec};
use crate::database::keyspace::DbHandle;
use crate::execution::acl::Origin;
use crate::execution::engine::Engine;
use crate::execution::engine::commands::blocking::timeout_ms;
use crate::execution::engine::commands::transaction::selected_db;
use crate::execution::engine::commands::{Context, Flow, ServerCommand, ServerContext, ServerResult};
use crate::execution::engine::request::permissions;
use crate::execution::engine::waiters::{ANY_STATE, Wait};
use crate::execution::session::Client;
use crate::lock::recognition::judge::may_have_owner;
use crate::lock::{exclusive_owner, is_revoked};
use crate::protocol::reply::{Reply, Sink};
use crate::protocol::request::{Argv, Owned};

const READ: &[KeySpec] = &[KeySpec::one(1, Access::RO.union(Access::ACCESS))];

pub(super) const LOCKCHECK: ServerCommand = ServerCommand::engine(
    Spec {
        keys: READ,
        since: "7.2.4",
        summary: "Fails with NOTHELD unless the owner holds the lock. In a transaction, that discards all commands.",
        syntax: "key owner [TOKEN token]",
        ..Spec::new("lockcheck", -3, Group::Generic, Flags::READONLY.union(Flags::FAST))
    },
    |cx, out| {
        // EXEC has checked before its first command, and a later one may have released the lock.
        if cx.context != Context::Exec {
            check(&mut cx.engine.dataset.db_handle(cx.client.db), cx.args)?;
        }
        out.status("OK");
        Ok(Flow::Next)
    },
);

fn check(keys: &mut DbHandle<'_>, argv: Argv<'_>) -> Result<(), CommandError> {
    let (key, owner, wanted) = match argv[1..] {
        [key, owner] => (key, owner, None),
        [key, owner, word, token] if is(word, "token") => (key, owner, Some(args::int(token)?)),
        _ => return Err(CommandError::Syntax),
    };

    depend_on_hold(keys, key, owner);
    // A check changes nothing, so it accepts any string whose value the request knows.
    let names = keys.recorder.locks.names();
    let lock =
        keys.peek_lock(key).filter(|lock| matches!(lock.item.value, Value::String(_)) || may_have_owner(*lock, names));
    let Some(lock) = lock.filter(|lock| lock.is_held_by(owner)) else {
        return Err(CommandError::Text("NOTHELD the owner does not hold the lock"));
    };
    if wanted.is_some() && lock.token(owner) != wanted {
        return Err(CommandError::Text("NOTHELD the hold of the owner does not have this token"));
    }
    Ok(())
}

/// Makes the reply wait until the last change of each key that the check reads is committed. Otherwise it could
/// confirm a hold that a failover undoes.
fn depend_on_hold(keys: &mut DbHandle<'_>, key: &[u8], owner: &[u8]) {
    keys.depend_on(key);
    if let Some(beside) = keys.peek_lock(key).and_then(|lock| lock.key_beside(owner)) {
        keys.depend_on(&beside);
    }
}

/// Evaluates each LOCKCHECK of a transaction, before any of its commands runs.
///
/// # Errors
/// The reply of EXEC. It is not nil, because clients repeat a transaction after nil.
pub(in crate::execution::engine) fn check_queued_locks(
    engine: &mut Engine,
    client: &Client,
    queue: &[Owned],
) -> Result<(), CommandError> {
    let mut db = client.db;
    for argv in queue.iter().map(Owned::argv) {
        let Ok(row) = engine.lookup(&argv) else { continue };
        if row.spec.name == LOCKCHECK.spec.name {
            let allowed = engine.check_permissions(client, row, &argv, Origin::Multi);
            let allowed = allowed.map_err(|denied| CommandError::Owned(permissions::exec_refusal(denied)));
            allowed.and_then(|()| check(&mut engine.dataset.db_handle(db), &argv)).map_err(|error| {
                CommandError::quoting(&[b"EXECABORT Transaction discarded because of: ", &error.wire_text()])
            })?;
        }
        db = selected_db(row, &argv).filter(|db| *db < engine.dataset.state.databases()).unwrap_or(db);
    }
    Ok(())
}

pub(super) const LOCKWATCH: ServerCommand = ServerCommand::engine(
    Spec {
        keys: READ,
        since: "7.2.4",
        summary: "Returns the token and the owner of an exclusive lock if its token is not the given one. With BLOCK, \
                  waits for that.",
        syntax: "key token [BLOCK milliseconds]",
        ..Spec::new("lockwatch", -3, Group::Generic, Flags::READONLY.union(Flags::BLOCKING))
    },
    watch,
);

fn watch(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let ttl_ms = match cx.args[3..] {
        [] => None,
        [word, ms] if is(word, "block") => Some(timeout_ms(ms)?),
        _ => return Err(CommandError::Syntax),
    };
    let key = cx.args[1];
    if let Some(ttl_ms) = ttl_ms {
        let (keys, attempt) = (vec![key.into()], Some(reply_if_changed as _));
        return cx.serve_or_wait(Wait { keys, attempt, wanted_type: ANY_STATE, ttl_ms, on_timeout: Reply::Nil }, out);
    }
    if !reply_if_changed(&mut cx.engine.data_context(cx.client.db, cx.args, false), key, out)? {
        out.nil();
    }
    Ok(Flow::Next)
}

/// Compares states, not events. So an observer can miss a holder, but never the present one.
fn reply_if_changed(cx: &mut DataContext<'_>, key: &[u8], out: &mut dyn Sink) -> Result<bool, CommandError> {
    let known = args::int(cx.args[2])?;
    let token = cx.keys.exists(key).then(|| cx.keys.state.token(cx.keys.db, key)).flatten();
    // A revoked owner no longer leads an election.
    let holder = cx.keys.peek(key).and_then(exclusive_owner).filter(|owner| !is_revoked(owner)).zip(token);
    let number = holder.map_or(0, |(_, token)| token.number as i64);
    if number == known {
        return Ok(false);
    }
    out.array(2);
    out.int(number);
    match holder {
        Some((owner, _)) => out.bulk(owner),
        None => out.nil(),
    }
    Ok(true)
}
