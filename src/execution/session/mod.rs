//! The state of a connection: protocol, name, database, outbox. No sockets, no commands.
//!
//! The state has two halves. Only the thread of the connection uses [`Client`]: database, protocol version, transaction
//! queue. All threads share [`Session`]: they put messages into its [`Outbox`], CLIENT LIST reads its [`ClientInfo`],
//! and CLIENT KILL sets one of its [`SessionFlags`]. Reading the [`Registry`] of sessions needs no lock of the engine.
//!
//! The thread lends the `Client` to the engine with each request, so the common path needs no lookup and no second
//! lock.
//!
//! Lock order: engine, then the state of a link, then outbox.

mod agent_link;
mod attachment;
mod client;
mod client_info;
mod download;
mod link_move;
mod memory;
mod outbox;

pub(crate) use agent_link::{AgentLink, LinkPhase, RestoreRequests};
pub(crate) use attachment::{Attachment, HandoverId, ResumeError, Resumption};
pub(crate) use client::{Client, Muted, SyncOptions, Transaction, WatchedKey, WatchedKeys};
pub(crate) use client_info::ip_of;
pub(crate) use client_info::{Activity, ClientInfo, SharedActivity};
pub(crate) use download::Download;
pub(crate) use link_move::HandedLink;
pub(crate) use outbox::{Outbox, OutputLevel};

use crate::base::limits::UNREAD_MESSAGE_BYTES_MAX;
use crate::base::time::Millis;
use crate::config::{OutputLimit, OutputLimits};
use crate::protocol::request::ClientId;
use dashmap::DashMap;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

bitflags::bitflags! {
    /// The state of a connection that all threads can read and change.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(crate) struct SessionFlags: u32 {
        /// The connection closes at once. Its output is discarded.
        const KILLED = 1;
        /// The connection closes after its outbox is sent.
        const CLOSE_AFTER_REPLY = 1 << 1;
        /// A watched key has changed, so EXEC must fail.
        const WATCH_BROKEN = 1 << 2;
        /// A blocking command waits. The server reads no further request.
        const BLOCKED = 1 << 3;
        /// A pause or the turn of another client delays the next request.
        const PAUSED = 1 << 4;
        /// MONITOR is on.
        const MONITOR = 1 << 5;
        /// SYNC: the connection gets every change, and cannot use keys.
        const SYNC_STREAM = 1 << 15;
        /// The client has subscriptions.
        const SUBSCRIBED = 1 << 6;
        /// Inside MULTI.
        const TRANSACTION = 1 << 7;
        /// CLIENT NO-EVICT.
        const NO_EVICT = 1 << 8;
        /// CLIENT NO-TOUCH.
        const NO_TOUCH = 1 << 9;
        /// Connected by a Unix socket.
        const UNIX_SOCKET = 1 << 10;
        /// The connection holds a lock or waits for one: its thread must set short keepalive times.
        const NEEDS_KEEPALIVE = 1 << 11;
        /// The thread of the connection must check it: a wait or a pause has ended.
        const WOKEN = 1 << 14;
        /// HELLO 3.
        const RESP3 = 1 << 12;
        /// Connected from this machine: by the Unix socket or a loopback address.
        const LOCAL = 1 << 13;
        /// The client has not logged in, and the default user needed a password when it connected.
        const NOT_LOGGED_IN = 1 << 16;
        /// The client has asked for a lock that lasts as long as the connection, so `timeout` does not close it.
        const SESSION_LOCK = 1 << 17;
        /// The client has got a message since it last sent RESET.
        const HAD_MESSAGES = 1 << 18;
        /// The connection ends because a node has failed, because it breaks a limit or a rule, or because its client
        /// has given up a request. The client may still work, so it keeps its session locks for
        /// `lock-session-timeout`, and can connect again.
        const INTERRUPTED = 1 << 19;
        /// The client writes faster than the journal. The server reads and runs no further request, also during a slow
        /// script.
        const THROTTLED = 1 << 20;
        /// The kernel has ended the connection, because packets were lost. It can do that soon after a request, so the
        /// client keeps its session locks until `lock-session-timeout` after its last LOCK.
        const UNREACHABLE = 1 << 21;
        /// The node of the connection stops, so the connection closes when it is at rest.
        const DRAINING = 1 << 22;
        /// The server refuses the requests of this drained connection that use keys.
        const REFUSED = 1 << 23;
        /// The client has connected to `tls-port`, of this node or of one that forwards the connection.
        const TLS = 1 << 24;

        /// The watchdog knows the connection with its present name.
        const IDENTIFIED = 1 << 25;
        /// The session is idle, and the handover only confirms the copy that the successor already has.
        const COPIED = 1 << 26;
        /// The agent has sent `AGENT QUIET`.
        const QUIET = 1 << 27;
        /// The socket of the link must end after [`Session::take_last_output`]. The outbox belongs to the next link.
        const LINK_ENDS = 1 << 28;
        /// The server closes the connection on purpose, so the agent must not continue it on another link.
        const DISMISSED = 1 << 29;
        /// The client of the agent has left.
        const CLIENT_LEFT = 1 << 30;
        /// The running request has logged in, or was RESET.
        const USER_CHOSEN = 1 << 31;
    }
}

impl SessionFlags {
    /// Those that stay with the socket when it parts from its session.
    pub(crate) const OF_SOCKET: Self = Self::LOCAL.union(Self::UNIX_SOCKET).union(Self::TLS);
}

/// The shared half of a connection.
pub(crate) struct Session {
    /// The client id.
    pub(crate) id: ClientId,
    /// The I/O thread that serves it.
    pub(crate) thread: usize,
    /// When it was accepted.
    pub(crate) created: Millis,
    /// Replies and messages that are not sent yet.
    pub(crate) outbox: Mutex<Outbox>,
    /// What CLIENT LIST shows.
    pub(crate) info: Mutex<ClientInfo>,
    flags: AtomicU32,
    attachment: Mutex<Attachment>,
    /// See [`Session::keep_watches`].
    kept_watches: Mutex<Option<Box<WatchedKeys>>>,
    agent_link: OnceLock<Box<Mutex<AgentLink>>>,
    /// The bytes of requests that were read and have not run.
    query_buffer_bytes: AtomicUsize,
    /// The memory for the request with which the client was last blocked.
    blocked_request_bytes: AtomicUsize,
    /// The bytes that [`Session::account`] counted last.
    accounted: AtomicUsize,
    /// The parts of CLIENT LIST that change with each request.
    pub(crate) activity: SharedActivity,
}

impl Session {
    /// The session of a new connection that `thread` serves.
    pub(crate) fn new(id: ClientId, thread: usize, created: Millis, info: ClientInfo) -> Arc<Self> {
        Arc::new(Self {
            id,
            thread,
            created,
            outbox: Mutex::new(Outbox::default()),
            info: Mutex::new(info),
            flags: AtomicU32::new(0),
            attachment: Mutex::default(),
            kept_watches: Mutex::default(),
            agent_link: OnceLock::new(),
            query_buffer_bytes: AtomicUsize::new(0),
            blocked_request_bytes: AtomicUsize::new(0),
            accounted: AtomicUsize::new(0),
            activity: SharedActivity::new(created),
        })
    }

    /// Which of so many I/O threads serves the client with this id.
    pub(crate) fn thread_of(id: ClientId, threads: usize) -> usize {
        (id as usize - 1) % threads
    }

    /// When the client last sent or received bytes, or was accepted.
    pub(crate) fn last_active(&self) -> Millis {
        self.activity.activity().last_active
    }

    /// See [`ClientInfo::forwarded_to`].
    pub(crate) fn forwarded_to(&self) -> Option<IpAddr> {
        self.info.lock().forwarded_to
    }

    pub(crate) fn set_name(&self, name: &[u8]) {
        self.info.lock().name = name.to_vec();
        self.clear_flags(SessionFlags::IDENTIFIED);
    }

    /// The address of the client; `None` on a Unix socket.
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        ip_of(&self.info.lock().addr)
    }

    /// The bytes of requests that were read and have not run.
    pub(crate) fn query_buffer_bytes(&self) -> usize {
        self.query_buffer_bytes.load(Ordering::Relaxed)
    }

    /// Sets [`Session::query_buffer_bytes`].
    pub(crate) fn set_query_buffer_bytes(&self, bytes: usize) {
        self.query_buffer_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The output buffer limit for the class of this connection: replicas, subscribers, or all others. In Redis 7.0 a
    /// client that monitors has no limit by default, so one that stops reading fills the memory.
    #[inline]
    pub(crate) fn output_limit(&self, limits: &OutputLimits) -> OutputLimit {
        if self.has(SessionFlags::SYNC_STREAM) {
            limits.replica
        } else if self.has(SessionFlags::SUBSCRIBED | SessionFlags::MONITOR) {
            limits.pubsub
        } else {
            limits.normal
        }
    }

    /// The limit that applies when the connection gets a message. Unlike requests, messages arrive whether or not the
    /// client reads, so there always is one.
    #[inline]
    pub(crate) fn message_limit(&self, limits: &OutputLimits) -> OutputLimit {
        let limit = self.output_limit(limits);
        OutputLimit {
            hard_bytes: if limit.hard_bytes == 0 { UNREAD_MESSAGE_BYTES_MAX } else { limit.hard_bytes },
            ..limit
        }
    }

    /// Sets flags.
    pub(crate) fn set_flags(&self, flags: SessionFlags) {
        self.flags.fetch_or(flags.bits(), Ordering::AcqRel);
    }

    /// Marks the connection to be closed, although its client has not left: see [`SessionFlags::INTERRUPTED`].
    pub(crate) fn interrupt(&self) {
        self.set_flags(SessionFlags::KILLED | SessionFlags::INTERRUPTED | SessionFlags::DISMISSED);
    }

    /// Like [`Session::interrupt`], if the cause is a node and not the client. So an agent continues the connection.
    pub(crate) fn interrupt_for_node(&self) {
        self.set_flags(SessionFlags::KILLED | SessionFlags::INTERRUPTED);
    }

    /// Clears flags.
    pub(crate) fn clear_flags(&self, flags: SessionFlags) {
        self.flags.fetch_and(!flags.bits(), Ordering::AcqRel);
    }

    /// Sets or clears flags.
    pub(crate) fn assign_flags(&self, flags: SessionFlags, on: bool) {
        if on { self.set_flags(flags) } else { self.clear_flags(flags) }
    }

    /// Whether any of these is set.
    #[inline]
    pub(crate) fn has(&self, flags: SessionFlags) -> bool {
        self.flags.load(Ordering::Acquire) & flags.bits() != 0
    }

    /// The flags that are set.
    pub(crate) fn flags(&self) -> SessionFlags {
        SessionFlags::from_bits_truncate(self.flags.load(Ordering::Acquire))
    }
}

/// All sessions by id.
pub(crate) type Registry = DashMap<ClientId, Arc<Session>, ahash::RandomState>;
