//! Connections and the threads that serve them: what `server` and `cluster` both need. It opens no port, and knows a
//! cluster only as [`ClusterNode`].
//!
//! Each I/O thread has a tokio runtime of its own. All of them share the engine and lock it once for each batch of
//! requests.
//!
//! - Sockets: `stream.rs` has those of clients, `peer_stream.rs` those between nodes. `tcp_io.rs`, `tls/`,
//!   `checked_stream.rs`, `multiplexer/` and `frames.rs` carry their bytes. `endpoint.rs` connects to a server as a
//!   client. `resolver.rs` looks up host names.
//! - A connection: `limiter.rs` admits it, and `dispatcher.rs` passes it to an I/O thread (`io_thread.rs`,
//!   `event_loop.rs`). `connection.rs` reads it, `link.rs` writes to it, and `leaving.rs` gives it up to a new leader.
//!   `channel_ports.rs` gives the channel of an agent its address, and `silence.rs` notices a vanished client.
//!   `spare.rs` lets an operator in at `maxclients`, and `drain.rs` closes all connections before a stop.
//! - The engine: `engine_lock.rs` locks it, and `timer.rs` wakes it. `commit_watch.rs` follows its journal, and sends
//!   the replies that have waited for a commit.

mod channel_ports;
mod checked_stream;
mod commit_watch;
mod connection;
pub(crate) mod dispatcher;
mod drain;
pub(crate) mod endpoint;
mod engine_lock;
mod event_loop;
pub(crate) mod frames;
pub(crate) mod io_thread;
pub(crate) mod leaving;
pub(crate) mod limiter;
pub(crate) mod link;
mod loading;
pub(crate) mod multiplexer;
pub(crate) mod peer_stream;
pub(crate) mod resolver;
pub(crate) mod silence;
pub(crate) mod spare;
pub(crate) mod stream;
mod tcp_io;
pub(crate) mod threads;
pub(crate) mod timer;
pub(crate) mod tls;

pub(crate) use commit_watch::send_committed_replies;
pub(crate) use engine_lock::BUSY_RETRY;

use crate::base::time::Clock;
use crate::execution::engine::{BusyHandler, Engine, SharedAtomics};
use crate::execution::session::{Client, ClientInfo, Registry, Session, SessionFlags};
use crate::protocol::request::ClientId;
use commit_watch::CommitWatch;
use dashmap::DashMap;
use dispatcher::NewClient;
use event_loop::EventLoop;
use leaving::LeavingConnection;
use limiter::ConnectionLimiter;
use link::Link;
use nix::sys::signal::{Signal, raise};
use parking_lot::Mutex;
use silence::WatchedLinks;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stream::NewSocket;
use timer::Timer;
use tokio::sync::{Notify, watch};

/// What the connections of a process need to know about its cluster.
pub(crate) trait ClusterNode: Send + Sync {
    /// Whether this node serves clients itself.
    fn leads(&self) -> bool;
    /// Whether a connection that this node serves can continue on another leader.
    fn can_move(&self, socket: &NewSocket) -> bool;
    /// Takes a connection from its I/O thread, and brings it to the new leader.
    fn move_connection(&self, connection: LeavingConnection);
    /// Whether the node that forwards this client has announced that it stops.
    fn is_forwarded_by_stopping_node(&self, session: &Session) -> bool;
}

/// What all threads of a server share: the engine, and the connections that it serves.
pub(crate) struct SharedServer {
    engine: Mutex<Engine>,
    pub(crate) busy_handler: Arc<BusyHandler>,
    pub(crate) clock: Arc<Clock>,
    pub(crate) registry: Arc<Registry>,
    links: DashMap<ClientId, Arc<Link>, ahash::RandomState>,
    watched_links: WatchedLinks,
    /// One for each I/O thread.
    event_loops: Vec<EventLoop>,
    pub(crate) timer: Timer,
    /// Settings and counters that need no lock.
    pub(crate) atomics: Arc<SharedAtomics>,
    pub(crate) commits: CommitWatch,
    pub(crate) limiter: Arc<ConnectionLimiter>,
    next_id: AtomicU64,
    /// The capacity of the query buffers of all clients that must log in.
    pub(crate) unauthenticated_input_bytes: AtomicUsize,
    /// This node stops, and takes no new clients.
    pub(crate) stopping: AtomicBool,
    /// [`Engine::counts_silent_connections`], as of the last second.
    pub(crate) counts_silent_connections: watch::Sender<bool>,
    /// `None` on a single server.
    cluster: Option<Arc<dyn ClusterNode>>,
    /// See [`SharedServer::serve_agent`]. Set before the first connection is accepted.
    pub(crate) on_agent: OnceLock<Box<dyn Fn(NewClient) + Send + Sync>>,
    /// Notified when a thread has loaded the data, and has ended.
    on_loaded: Notify,
}

impl SharedServer {
    pub(crate) fn new(mut engine: Engine, threads: usize, timer: Timer, cluster: Option<Arc<dyn ClusterNode>>) -> Self {
        Self {
            busy_handler: engine.busy_handler(),
            clock: engine.clock(),
            registry: engine.sessions(),
            links: DashMap::default(),
            watched_links: WatchedLinks::default(),
            event_loops: (0..threads).map(|_| EventLoop::default()).collect(),
            timer,
            atomics: engine.atomics(),
            commits: CommitWatch::new(&mut engine),
            limiter: Arc::new(ConnectionLimiter::new(engine.atomics(), engine.clock())),
            engine: Mutex::new(engine),
            next_id: AtomicU64::new(1),
            unauthenticated_input_bytes: AtomicUsize::new(0),
            stopping: AtomicBool::new(false),
            counts_silent_connections: watch::Sender::new(false),
            cluster,
            on_agent: OnceLock::new(),
            on_loaded: Notify::new(),
        }
    }

    /// Serves the channels of a connection that has sent `AGENT CHANNELS`.
    pub(crate) fn serve_agent(&self, agent: NewClient) {
        self.on_agent.get().expect("a port has accepted the connection")(agent);
    }

    /// The setting `lock-session-timeout`.
    pub(crate) fn session_timeout(&self) -> Duration {
        Duration::from_millis(self.atomics.lock_session_timeout_ms.load(Ordering::Relaxed))
    }

    /// Counts the memory of a connection that has grown. If all connections exceed `maxmemory-clients`, closes
    /// some of them.
    pub(crate) fn limit_clients(&self, session: &Session) {
        if self.atomics.limits_clients() {
            const LARGE_BYTES: usize = 128 * 1024;
            let bytes = session.account(&self.atomics.client_bytes);
            let is_busy = self.atomics.clients_overrun() && !self.with_engine(|engine| engine.evict_clients(None));
            // While a slow script holds the engine, this thread closes a large connection that still grows.
            // One with session locks must exceed the limit alone.
            let limit_bytes = self.atomics.client_limit_bytes.load(Ordering::Relaxed) as usize;
            let bytes_max = if session.has(SessionFlags::SESSION_LOCK) { limit_bytes } else { LARGE_BYTES };
            if is_busy && bytes > bytes_max && !session.has(SessionFlags::NO_EVICT) {
                session.interrupt();
            }
        }
    }

    pub(crate) fn io_threads(&self) -> usize {
        self.event_loops.len()
    }

    fn event_loop(&self, thread: usize) -> &EventLoop {
        &self.event_loops[thread]
    }

    pub(crate) fn next_id(&self) -> ClientId {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// A client without a connection, with which a node checks a login and permissions while it runs no commands.
    pub(crate) fn unregistered_client(&self) -> Client {
        let session = Session::new(0, 0, self.clock.now(), ClientInfo::default());
        Client::new(session, !self.atomics.auth_required.load(Ordering::Relaxed))
    }

    /// Another leader has used the lower ids.
    pub(crate) fn skip_ids_below(&self, id: ClientId) {
        self.next_id.fetch_max(id, Ordering::Relaxed);
    }

    /// Removes a connection that leaves for another leader.
    pub(crate) fn remove_link(&self, link: &Arc<Link>) {
        self.end_silence_watch(link);
        // The next link of an agent may continue the session on this leader.
        let stays = link.session.is_detached();
        // The session may be back already, if this node leads again.
        self.registry.remove_if(&link.session.id, |_, session| Arc::ptr_eq(session, &link.session) && !stays);
        self.links.remove_if(&link.session.id, |_, known| Arc::ptr_eq(known, link));
    }

    /// Adds a connection whose session is in the registry.
    pub(crate) fn add(&self, link: &Arc<Link>) {
        self.links.insert(link.session.id, Arc::clone(link));
        self.limiter.note_connection(link, || self.links.len());
    }

    /// Removes a closed connection from the server.
    pub(crate) fn disconnect(&self, client: &mut Client) {
        // Set first, so that the engine does not serve a blocked client whose reply would be lost.
        client.session.set_flags(SessionFlags::KILLED);
        if self.cluster.as_ref().is_some_and(|cluster| cluster.is_forwarded_by_stopping_node(&client.session)) {
            client.session.set_flags(SessionFlags::INTERRUPTED);
        }
        self.registry.remove(&client.session.id);
        self.links.remove(&client.session.id);
        // Tried in turn, because a slow script may begin or end between the two calls.
        while !self.with_engine(|engine| engine.disconnect(client)) && !self.busy_handler.disconnect(client) {}
    }

    pub(crate) fn client_ids(&self) -> Vec<ClientId> {
        self.links.iter().map(|link| *link.key()).collect()
    }

    /// All connections. The caller must drop them soon, because none can leave for another leader before.
    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        self.map_links(|link| Some(Arc::clone(link)))
    }

    /// Collects the results of `map` for all connections.
    pub(crate) fn map_links<T>(&self, map: impl Fn(&Arc<Link>) -> Option<T>) -> Vec<T> {
        self.links.iter().filter_map(|link| map(&link)).collect()
    }

    /// `None` if the connection is closed.
    pub(crate) fn link(&self, id: ClientId) -> Option<Arc<Link>> {
        self.links.get(&id).map(|link| Arc::clone(&link))
    }

    /// Whether there are connections that close as soon as their replies are sent.
    pub(crate) fn sends_last_replies(&self) -> bool {
        self.links.iter().any(|link| link.session.has(SessionFlags::CLOSE_AFTER_REPLY))
    }

    /// Whether there are clients that the engine of this server does not serve, because another node leads.
    pub(crate) fn forwards_clients(&self) -> bool {
        self.limiter.permit_count() > self.links.len()
    }

    fn count_round(&self, duration_us: i64) {
        self.atomics.rounds.fetch_add(1, Ordering::Relaxed);
        self.atomics.round_us.fetch_add(duration_us.max(0) as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_input(&self, bytes: usize) {
        self.atomics.reads.fetch_add(1, Ordering::Relaxed);
        self.atomics.input_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_output(&self, bytes: usize) {
        self.atomics.writes.fetch_add(1, Ordering::Relaxed);
        self.atomics.output_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn proto_max_bulk_len(&self) -> usize {
        self.atomics.proto_max_bulk_len.load(Ordering::Relaxed) as usize
    }

    pub(crate) fn query_buffer_limit(&self) -> usize {
        self.atomics.query_buffer_limit.load(Ordering::Relaxed) as usize
    }

    /// Logs and counts a client that is closed because of its unparsed input.
    pub(crate) fn report_query_buffer_overrun(&self, session: &Session) {
        let addr = session.info.lock().addr.clone();
        tracing::warn!(limited = true, "Closing client {addr} that reached max query buffer length");
        self.atomics.query_buffer_kills.fetch_add(1, Ordering::Relaxed);
    }
}

/// Shuts the server down as after SIGTERM.
pub(crate) fn request_shutdown() {
    // Fails only if the number of the signal is invalid.
    let _ = raise(Signal::SIGTERM);
}
