//! Describes a connection for CLIENT LIST, CLIENT INFO and ACL LOG.

use super::Clients;
use crate::base::time::Millis;
use crate::execution::acl::DEFAULT;
use crate::execution::engine::commands::Commands;
use crate::execution::session::{Activity, Client, Session, SessionFlags, Transaction};
use crate::execution::tracking::{Mode, Tracker};
use crate::protocol::request::Argv;

/// The size of the reply buffer of a client in Redis. CLIENT LIST shows up to this size as `obl`, and the rest as
/// `omem`.
const REPLY_BUFFER_BYTES: usize = 16 * 1024;

impl Clients {
    /// The line of a connection in CLIENT LIST. `own` is the client whose request runs, and that request.
    pub(in crate::execution::engine) fn describe(
        &self,
        session: &Session,
        own: Option<(&Client, Argv<'_>)>,
        commands: &Commands,
        now: Millis,
    ) -> Vec<u8> {
        let own = own.filter(|(client, _)| client.session.id == session.id);
        let activity = own.map_or_else(|| session.activity.activity(), |(client, _)| client.activity(now));
        let shown = session.info.lock().clone();
        let (waiting_bytes, buffer_bytes) = {
            let outbox = session.outbox.lock();
            (outbox.buffered_len(), outbox.memory_usage())
        };
        let argv_bytes: usize = own.map_or(0, |(_, argv)| argv.iter().map(|arg| arg.len()).sum());
        let query_bytes = own.map_or_else(|| session.query_buffer_bytes(), |(_, argv)| resp_bytes(argv));
        let beyond_bytes = waiting_bytes.saturating_sub(REPLY_BUFFER_BYTES);
        let multi_bytes = activity.queued.map_or(0, |_| activity.queued_bytes + size_of::<Transaction>());
        let total_bytes = session.memory_usage(query_bytes, &activity);
        let command = activity.command.map_or("NULL", |id| commands.name(id as usize));
        let tracker = self.tracking.tracker(session.id);
        let mut line = Vec::new();
        let mut put = |name: &str, value: &dyn std::fmt::Display| {
            line.extend_from_slice(format!("{name}={value} ").as_bytes());
        };
        put("id", &session.id);
        put("addr", &shown.addr);
        put("laddr", &shown.laddr);
        put("fd", &shown.fd);
        put("name", &String::from_utf8_lossy(&shown.name));
        put("age", &(now.since(session.created) / 1000));
        put("idle", &(now.since(activity.last_active) / 1000));
        put("flags", &flag_letters(session.flags(), &activity, tracker));
        put("db", &activity.db);
        put("sub", &shown.subscriptions);
        put("psub", &shown.patterns);
        put("ssub", &shown.shard_subscriptions);
        put("multi", &activity.queued.map_or(-1, |count| count as i64));
        put("qbuf", &query_bytes);
        put("qbuf-free", &0);
        put("argv-mem", &argv_bytes);
        put("multi-mem", &multi_bytes);
        put("rbs", &buffer_bytes);
        put("rbp", &buffer_bytes);
        put("obl", &(waiting_bytes - beyond_bytes));
        put("oll", &usize::from(beyond_bytes > 0));
        put("omem", &beyond_bytes);
        put("tot-mem", &total_bytes);
        put("events", &if waiting_bytes > 0 { "rw" } else { "r" });
        put("cmd", &command);
        // The name of a user can contain bytes that are not UTF-8.
        line.extend_from_slice(&[b"user=", shown.user.as_deref().unwrap_or(DEFAULT), b" "].concat());
        let resp = if session.has(SessionFlags::RESP3) { 3 } else { 2 };
        let library = [&shown.lib_name, &shown.lib_ver].map(|text| String::from_utf8_lossy(text));
        let end =
            format!("redir={} resp={resp} lib-name={} lib-ver={}\n", redirection(tracker), library[0], library[1]);
        line.extend_from_slice(end.as_bytes());
        line
    }
}

/// The flags of a connection, in the order of Redis. A paused client counts as blocked.
fn flag_letters(signals: SessionFlags, activity: &Activity, tracker: Option<&Tracker>) -> String {
    let tracks = |test: fn(&Tracker) -> bool| tracker.is_some_and(test);
    let is_set = |signal: SessionFlags| signals.intersects(signal);
    let marks = [
        (is_set(SessionFlags::SYNC_STREAM), 'S'),
        (is_set(SessionFlags::MONITOR), 'O'),
        (is_set(SessionFlags::SUBSCRIBED), 'P'),
        (is_set(SessionFlags::TRANSACTION) || activity.queued.is_some(), 'x'),
        (is_set(SessionFlags::BLOCKED | SessionFlags::PAUSED), 'b'),
        (tracker.is_some(), 't'),
        (tracks(|tracker| tracker.broken), 'R'),
        (tracks(|tracker| tracker.mode == Mode::Broadcast), 'B'),
        (is_set(SessionFlags::WATCH_BROKEN), 'd'),
        (is_set(SessionFlags::CLOSE_AFTER_REPLY), 'c'),
        (is_set(SessionFlags::KILLED), 'A'),
        (is_set(SessionFlags::UNIX_SOCKET), 'U'),
        (is_set(SessionFlags::NO_EVICT), 'e'),
        (is_set(SessionFlags::NO_TOUCH), 'T'),
    ];
    let flag_letters: String = marks.iter().filter(|(set, _)| *set).map(|(_, letter)| *letter).collect();
    if flag_letters.is_empty() { "N".to_owned() } else { flag_letters }
}

/// The length of the request in RESP.
fn resp_bytes(argv: Argv<'_>) -> usize {
    let head = |count: usize| 3 + count.to_string().len();
    head(argv.len()) + argv.iter().map(|arg| head(arg.len()) + arg.len() + 2).sum::<usize>()
}

/// The client that gets the invalidation messages of another one, as CLIENT LIST and CLIENT GETREDIR show it: -1
/// without tracking, 0 without redirection.
pub(crate) fn redirection(tracker: Option<&Tracker>) -> i64 {
    tracker.map_or(-1, |tracker| tracker.redirect.map_or(0, |id| id as i64))
}
