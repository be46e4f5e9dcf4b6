//! The state of a connection that only its own thread uses. The thread lends it to the engine with each request.

use super::{Activity, Session, SessionFlags};
use crate::base::time::Millis;
use crate::protocol::request::{Argv, Owned};
use crate::storage::journal::Position;
use indexmap::IndexSet;
use std::sync::Arc;

bitflags::bitflags! {
    /// The replies that the server drops because of CLIENT REPLY.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(crate) struct Muted: u8 {
        /// OFF: all of them.
        const ALL = 1;
        /// After SKIP: the reply to the running request.
        const THIS = 1 << 1;
        /// SKIP was part of the running request: the reply to the next one.
        const NEXT = 1 << 2;
    }
}

/// The requests that are queued between MULTI and EXEC.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    /// Requests in order.
    pub(crate) queue: Vec<Owned>,
    /// The memory that they take.
    pub(crate) bytes: usize,
    /// The index that the last SELECT among them names. It can be too high.
    pub(crate) selected_db: Option<usize>,
    /// The server refused to queue a request, so EXEC replies EXECABORT.
    pub(crate) aborted: bool,
}

impl Transaction {
    /// Queues a request.
    pub(crate) fn push(&mut self, argv: Argv<'_>) {
        let request = Owned::new(argv);
        self.bytes += request.memory_usage();
        self.queue.push(request);
    }
}

/// What SYNC omits. REPLCONF sets it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SyncOptions {
    /// Omit the keys.
    pub(crate) no_keys: bool,
    /// Omit the function libraries.
    pub(crate) no_functions: bool,
    /// Omit the changes after the snapshot.
    pub(crate) snapshot_only: bool,
}

/// The index of a database and a key in it.
pub(crate) type WatchedKey = (usize, Box<[u8]>);

/// Watched keys, each once, in the order of the WATCH commands.
pub(crate) type WatchedKeys = IndexSet<WatchedKey, ahash::RandomState>;

/// The private half of a connection.
pub(crate) struct Client {
    /// The shared half.
    pub(crate) session: Arc<Session>,
    /// Selected database.
    pub(crate) db: usize,
    /// Whether HELLO 3 was sent.
    pub(crate) resp3: bool,
    /// Whether AUTH succeeded or no password is needed.
    pub(crate) authenticated: bool,
    /// The user of the last AUTH; `None` for the default user.
    pub(crate) user: Option<Arc<[u8]>>,
    /// The id of the last command; `None` before the first, and after an unknown one.
    pub(crate) command: Option<u32>,
    /// CLIENT REPLY.
    pub(crate) muted: Muted,
    /// `None` outside of MULTI.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// The keys of WATCH.
    pub(crate) watched: WatchedKeys,
    /// CLIENT NO-TOUCH.
    pub(crate) no_touch: bool,
    /// The client asked for the script debugger, which does not exist.
    pub(crate) wants_debugger: bool,
    /// The next request has waited for a turn on a lock, so it must not wait again.
    pub(crate) has_waited_for_turn: bool,
    /// The options for SYNC.
    pub(crate) sync_options: SyncOptions,
    /// Replies to the current batch of requests. They are not in the outbox yet.
    pub(crate) reply: Vec<u8>,
    /// The journal position that they depend on.
    pub(crate) ticket: Position,
    /// The size of the entries that the client has added to a backlog of the journal since it last waited for one.
    pub(crate) backlog_bytes: usize,
}

impl Client {
    /// The state of a new connection.
    pub(crate) fn new(session: Arc<Session>, authenticated: bool) -> Self {
        session.assign_flags(SessionFlags::NOT_LOGGED_IN, !authenticated);
        Self {
            session,
            db: 0,
            resp3: false,
            authenticated,
            user: None,
            command: None,
            muted: Muted::empty(),
            transaction: None,
            watched: WatchedKeys::default(),
            no_touch: false,
            wants_debugger: false,
            has_waited_for_turn: false,
            sync_options: SyncOptions::default(),
            reply: Vec::new(),
            ticket: Position::default(),
            backlog_bytes: 0,
        }
    }

    /// Adds a key to the watched ones. Returns it for the engine, or `None` if it is watched already.
    pub(crate) fn watch(&mut self, key: &[u8]) -> Option<WatchedKey> {
        let watched = (self.db, Box::from(key));
        self.watched.insert(watched.clone()).then_some(watched)
    }

    /// RESET: restores the state of a new connection. The engine removes the watched keys. `authenticated` is true if
    /// the default user needs no password.
    pub(crate) fn reset(&mut self, authenticated: bool) {
        self.transaction = None;
        self.db = 0;
        self.no_touch = false;
        self.wants_debugger = false;
        self.muted.remove(Muted::ALL | Muted::NEXT);
        self.speak_resp3(false);
        self.become_user(None, authenticated);
        self.session.clear_flags(
            SessionFlags::TRANSACTION
                | SessionFlags::SUBSCRIBED
                | SessionFlags::MONITOR
                | SessionFlags::NO_EVICT
                | SessionFlags::NO_TOUCH,
        );
        self.session.set_name(b"");
        let mut info = self.session.info.lock();
        [info.subscriptions, info.patterns, info.shard_subscriptions, info.prefixes] = [0; 4];
    }

    /// Changes the user; `None` is the default user. CLIENT LIST shows the change.
    pub(crate) fn become_user(&mut self, user: Option<&[u8]>, authenticated: bool) {
        self.user = user.map(Arc::from);
        self.authenticated = authenticated;
        self.session.assign_flags(SessionFlags::NOT_LOGGED_IN, !authenticated);
        self.session.set_flags(SessionFlags::USER_CHOSEN);
        self.session.info.lock().user = self.user.clone();
    }

    /// Changes the protocol version, also for messages from other threads.
    pub(crate) fn speak_resp3(&mut self, resp3: bool) {
        self.resp3 = resp3;
        self.session.assign_flags(SessionFlags::RESP3, resp3);
    }

    /// Whether the reply to the running request is dropped.
    pub(crate) fn is_muted(&self) -> bool {
        self.muted.intersects(Muted::ALL | Muted::THIS)
    }

    /// Called after each request, because CLIENT REPLY SKIP applies to the next one.
    pub(crate) fn end_request(&mut self) {
        let skips = self.muted.contains(Muted::NEXT);
        self.muted.remove(Muted::NEXT);
        self.muted.set(Muted::THIS, skips);
        self.has_waited_for_turn = false;
    }

    /// The activity for CLIENT LIST.
    pub(crate) fn activity(&self, now: Millis) -> Activity {
        Activity {
            last_active: now,
            command: self.command,
            db: self.db,
            queued: self.transaction.as_ref().map(|transaction| transaction.queue.len()),
            queued_bytes: self.transaction.as_ref().map_or(0, |transaction| transaction.bytes),
            watched: self.watched.len(),
        }
    }

    /// Whether a RESP2 connection is restricted to (un)subscribing.
    pub(crate) fn in_subscribe_mode(&self) -> bool {
        !self.resp3 && self.session.has(SessionFlags::SUBSCRIBED)
    }
}
