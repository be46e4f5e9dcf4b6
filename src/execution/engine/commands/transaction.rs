//! MULTI, EXEC, DISCARD, WATCH, UNWATCH.
//!
//! EXEC fails if a watched key has changed since WATCH: by a command of any client, by a script, or because it expired.
//! A failed SET NX is no change. A key whose deadline had already passed at the time of WATCH counts as missing, so its
//! deletion is no change either (Redis 7.0). EXEC also fails if one of its LOCKCHECK commands does.

use super::connection_context::ConnectionContext;
use super::{Commands, Flow, RegisteredCommand, ServerCommand, ServerContext, ServerResult};
use crate::database::command::{Access, Categories, CommandError, Flags, Group, KeySpec, Spec, args};
use crate::database::keyspace::{Caller, ExpiredKeys};
use crate::execution::acl::Origin;
use crate::execution::engine::busy::deferred::Deferred;
use crate::execution::engine::request::permissions;
use crate::execution::engine::{Context, Engine};
use crate::execution::session::{Client, Session, SessionFlags, Transaction, WatchedKey};
use crate::protocol::reply::Sink;
use crate::protocol::request::{Argv, Owned};
use crate::storage::journal::WriteClass;
use std::sync::Arc;

pub(crate) const COMMANDS: &[ServerCommand] = &[MULTI, EXEC, DISCARD, WATCH, UNWATCH];

const FLAGS: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);

const MULTI: ServerCommand = ServerCommand::connection(
    Spec {
        since: "1.2.0",
        summary: "Starts a transaction: the server queues the following commands until EXEC.",
        ..Spec::new("multi", 1, Group::Transactions, FLAGS.union(Flags::FAST).union(Flags::NOT_QUEUED))
    },
    multi,
);

fn multi(cx: &mut ConnectionContext<'_>, out: &mut dyn Sink) -> ServerResult {
    if cx.client.transaction.is_some() {
        return Err(CommandError::Text("ERR MULTI calls can not be nested"));
    }
    cx.client.transaction = Some(Box::new(Transaction::default()));
    cx.client.session.set_flags(SessionFlags::TRANSACTION);
    out.status("OK");
    Ok(Flow::Next)
}

const EXEC: ServerCommand = ServerCommand::engine(
    Spec {
        since: "1.2.0",
        summary: "Runs all queued commands, unless a watched key has changed.",
        ..Spec::new(
            "exec",
            1,
            Group::Transactions,
            FLAGS.union(Flags::SKIP_SLOWLOG).union(Flags::RUNS_QUEUE).union(Flags::ENDS_TRANSACTION),
        )
    },
    exec,
);

fn exec(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let Some(transaction) = cx.client.transaction.take() else {
        return Err(CommandError::Text("ERR EXEC without MULTI"));
    };
    cx.client.session.clear_flags(SessionFlags::TRANSACTION);
    // An expiry counts as a change.
    expire_watched(cx.engine, &cx.client.watched);
    let watched_key_changed = cx.client.session.has(SessionFlags::WATCH_BROKEN);
    let is_watched = !cx.client.watched.is_empty();
    cx.engine.local.clients.unwatch(cx.client);
    if transaction.aborted {
        return Err(CommandError::Text("EXECABORT Transaction discarded because of previous errors."));
    }
    crate::execution::engine::lock::check_queued_locks(cx.engine, cx.client, &transaction.queue)?;
    if watched_key_changed {
        out.nil_array();
        return Ok(Flow::Next);
    }
    out.array(transaction.queue.len());
    send_unless_muted(cx.client, out);
    let caller = Caller { is_watched, ..*cx.engine.dataset.recorder.caller() };
    Ok(cx.engine.change_data(caller, |engine| run_queue(engine, cx.client, &transaction.queue, out)))
}

/// Runs the commands of a transaction. EXEC itself is finished later, with all their changes.
fn run_queue(engine: &mut Engine, client: &mut Client, queue: &[Owned], out: &mut dyn Sink) -> Flow {
    let mut flow = Flow::Next;
    for request in queue {
        // Applies the limit also to replies without strings. The transaction continues in any case.
        out.overflows();
        let argv = request.argv();
        let checked = engine.lookup(&argv).and_then(|row| {
            // Checked again, because the permissions may have changed since the request was queued.
            let allowed = engine.check_permissions(client, row, &argv, Origin::Multi);
            allowed.map_err(|denied| CommandError::Owned(permissions::exec_refusal(denied)))?;
            engine.check_queued_quota(client.db, row, &argv).map(|()| row)
        });
        match checked.map(|row| engine.call(client, row, &argv, Context::Exec, out)) {
            Ok(Flow::Close) => flow = Flow::Close,
            Ok(_) => {}
            Err(error) => {
                let text = error.wire_text();
                engine.local.stats.error(&text);
                out.error(&text);
            }
        }
        send_unless_muted(client, out);
    }
    flow
}

/// Removes the reply of the last command if CLIENT REPLY has turned replies off. This also works inside a transaction:
/// the array of EXEC then contains fewer replies than its length says, as in Redis 7.0.
fn send_unless_muted(client: &Client, out: &mut dyn Sink) {
    if client.is_muted() {
        out.drop_unkept();
    }
    out.keep();
}

const DISCARD: ServerCommand = ServerCommand::connection(
    Spec {
        since: "2.0.0",
        summary: "Drops all queued commands and all watches.",
        ..Spec::new("discard", 1, Group::Transactions, FLAGS.union(Flags::FAST).union(Flags::ENDS_TRANSACTION))
    },
    discard,
);

fn discard(cx: &mut ConnectionContext<'_>, out: &mut dyn Sink) -> ServerResult {
    if cx.client.transaction.is_none() {
        return Err(CommandError::Text("ERR DISCARD without MULTI"));
    }
    cx.discard_transaction();
    out.status("OK");
    Ok(Flow::Next)
}

const WATCH: ServerCommand = ServerCommand::connection(
    Spec {
        keys: &[KeySpec::range(1, -1, 1, Access::RO)],
        since: "2.2.0",
        summary: "Makes the next EXEC fail if one of these keys changes before it.",
        syntax: "key [key ...]",
        categories: Categories::empty(),
        keeps_arguments: true,
        ..Spec::new("watch", -2, Group::Transactions, FLAGS.union(Flags::FAST).union(Flags::NOT_QUEUED))
    },
    watch,
);

fn watch(cx: &mut ConnectionContext<'_>, out: &mut dyn Sink) -> ServerResult {
    if cx.client.transaction.is_some() {
        return Err(CommandError::Text("ERR WATCH inside MULTI is not allowed"));
    }
    for key in &cx.args[1..] {
        if let Some(watched) = cx.client.watch(key) {
            cx.apply(Deferred::Watch(Arc::clone(&cx.client.session), watched));
        }
    }
    out.status("OK");
    Ok(Flow::Next)
}

const UNWATCH: ServerCommand = ServerCommand::connection(
    Spec {
        since: "2.2.0",
        summary: "Drops all watches of this connection.",
        ..Spec::new("unwatch", 1, Group::Transactions, FLAGS.union(Flags::FAST))
    },
    unwatch,
);

fn unwatch(cx: &mut ConnectionContext<'_>, out: &mut dyn Sink) -> ServerResult {
    cx.unwatch();
    out.status("OK");
    Ok(Flow::Next)
}

/// From now on, a change of the key makes the next EXEC of the session fail.
pub(in crate::execution::engine) fn add_watch(engine: &mut Engine, session: Arc<Session>, watched: WatchedKey) {
    // The deletion of a key that has expired already must not count as a change later.
    expire_watched(engine, [&watched]);
    engine.local.clients.watch(session, watched);
}

/// Deletes watched keys whose deadline has passed, even during a pause.
fn expire_watched<'a>(engine: &mut Engine, watched: impl IntoIterator<Item = &'a WatchedKey>) {
    let can_log = engine.can_log(WriteClass::Expiry) && engine.can_log_long_keys();
    let expired_keys = if can_log { ExpiredKeys::Delete } else { ExpiredKeys::Keep };
    engine.change_data(Caller { expired_keys, ..Caller::SERVER }, |engine| {
        for (db, key) in watched {
            engine.dataset.db_handle(*db).exists(key);
        }
    });
}

/// Whether a transaction queues this command. The others run at once.
#[inline]
pub(in crate::execution::engine) fn is_queued_in_transaction(row: &RegisteredCommand) -> bool {
    !row.is(Flags::ENDS_TRANSACTION | Flags::NOT_QUEUED)
}

/// Queues the request if the client has started a transaction. Returns false if the command must run at once instead.
#[inline(always)]
pub(in crate::execution::engine) fn queue(
    client: &mut Client,
    row: &RegisteredCommand,
    argv: Argv<'_>,
    out: &mut dyn Sink,
) -> bool {
    let Some(transaction) = client.transaction.as_mut().filter(|_| is_queued_in_transaction(row)) else { return false };
    transaction.selected_db = selected_db(row, argv).or(transaction.selected_db);
    transaction.push(argv);
    out.status("QUEUED");
    true
}

/// The queued requests if the command is EXEC; otherwise none.
#[inline]
pub(in crate::execution::engine) fn queued_requests<'a>(
    client: &'a Client,
    row: &RegisteredCommand,
) -> impl Iterator<Item = &'a Owned> {
    let transaction = client.transaction.as_ref().filter(|_| row.is(Flags::RUNS_QUEUE));
    transaction.into_iter().flat_map(|transaction| &transaction.queue)
}

/// The index that the request names, if it is SELECT.
pub(in crate::execution::engine) fn selected_db(row: &RegisteredCommand, argv: Argv<'_>) -> Option<usize> {
    if row.spec.name == "select" { args::count(argv[1]).ok() } else { None }
}

/// The database in which the client's next request will run, also if it is queued. `databases` is their number.
pub(in crate::execution::engine) fn database_of(client: &Client, databases: usize) -> usize {
    let selected = client.transaction.as_ref().and_then(|transaction| transaction.selected_db);
    selected.filter(|db| *db < databases).unwrap_or(client.db)
}

/// Calls `visit` for the request, and if it is EXEC for all queued requests. Also passes the database in which each one
/// will run. `databases` is their number.
pub(in crate::execution::engine) fn for_each_request(
    commands: &'static Commands,
    databases: usize,
    client: &Client,
    row: &RegisteredCommand,
    argv: Argv<'_>,
    mut visit: impl FnMut(usize, &RegisteredCommand, Argv<'_>),
) {
    let mut db = client.db;
    let exists = |db: &usize| *db < databases;
    visit(database_of(client, databases), row, argv);
    for argv in queued_requests(client, row).map(Owned::argv) {
        let Ok(row) = commands.lookup(&argv) else { continue };
        visit(db, row, &argv);
        db = selected_db(row, &argv).filter(exists).unwrap_or(db);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execution::session::ClientInfo;
    use crate::execution::session::WatchedKeys;
    use crate::testing::transcript::{BEGINNING, Stage};

    #[test]
    fn many_keys_are_watched_in_linear_time() {
        let mut stage = Stage::new();
        let keys = (0..200_000).map(|key| format!("k{key}").into_bytes());
        let watch: Vec<Vec<u8>> = std::iter::once(b"WATCH".to_vec()).chain(keys).collect();
        stage.send("A", watch.clone());
        stage.send("A", watch);
        stage.play("A= +OK\nA= +OK\nB: SET k199999 v\nB= +OK");
        assert_eq!(
            stage.engine.local.clients.watched_keys().count(),
            199_999,
            "the broken watch costs no other change any time"
        );
        stage.play("A: MULTI\nA= +OK\nA: EXEC\nA= *nil\nB: WATCH k0 k0\nB= +OK");
        stage.play("A: SET k0 v\nA= +OK\nB: UNWATCH\nB= +OK\nB: MULTI\nB= +OK\nB: EXEC\nB= []");
    }

    #[test]
    fn limit_for_replies_applies_to_numbers_in_a_transaction() {
        let mut stage = Stage::with_options(&["--client-output-buffer-limit", "normal 1000 0 0"]);
        stage.play(&format!("A: RPUSH list{}\nA= :100", " a".repeat(100)));
        let mut client = Client::new(Session::new(9, 0, BEGINNING, ClientInfo::default()), true);
        stage.engine.execute(&mut client, &[b"MULTI"]);
        for _ in 0..50 {
            stage.engine.execute(&mut client, &[b"LPOS", b"list", b"a", b"COUNT", b"0"]);
        }
        stage.engine.execute(&mut client, &[b"EXEC"]);
        assert!(client.reply.len() < 2000, "{}", client.reply.len());
    }

    #[test]
    fn many_clients_end_their_watches_in_linear_time() {
        let mut engine = Stage::new().engine;
        let connect = |id| Session::new(id, 0, BEGINNING, ClientInfo::default());
        let sessions: Vec<_> = (1..=100_000).map(connect).collect();
        let watched: WatchedKey = (0, Box::from(*b"k"));
        sessions.iter().for_each(|session| add_watch(&mut engine, Arc::clone(session), watched.clone()));
        sessions.iter().for_each(|session| {
            engine.local.clients.remove_watches(session, WatchedKeys::from_iter([watched.clone()]))
        });
        assert!(engine.local.clients.watched_keys().next().is_none());
    }

    #[test]
    fn commands_on_whole_databases_visit_only_watched_keys() {
        let mut stage = Stage::with_options(&["--enable-debug-command", "yes"]);
        stage.play(
            r#"
            A: DEBUG POPULATE 10000
            A= +OK
            B: WATCH key:1
            B= +OK
            C: BLPOP list 0
            A: SWAPDB 0 1
            A= +OK
            A: FLUSHALL
            A= +OK
            B: MULTI
            B= +OK
            B: EXEC
            B= *nil
            "#,
        );
        assert!(stage.engine.dataset.recorder.output.changes.capacity() < 100);
    }
}
