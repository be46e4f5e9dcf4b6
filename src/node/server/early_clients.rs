//! Accepts the clients that connect while a single server loads its data, or a node opens its log. Their requests wait.
//!
//! The queue of the kernel holds only `tcp-backlog` connections. The kernel of any further client would repeat its
//! attempt after longer and longer pauses, so the client could come too late to renew its lock.

use super::acceptor::{Protocol, send_refusal};
use crate::agent_protocol::newcomer::MAXCLIENTS_REACHED;
use crate::base::platform::sockets::has_peer_closed;
use socket2::{SockAddr, Socket};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const LOADING: &[u8] = b"-LOADING Redis is loading the dataset in memory\r\n";

/// The server accepts at most this many connections of a port at once, so that a flood cannot delay its start.
const ACCEPTED_AT_ONCE: usize = 1 << 16;
/// The pause between two checks for new clients.
const PAUSE: Duration = Duration::from_millis(5);

/// A client that waits for the start.
pub(super) struct EarlyClient {
    pub(super) socket: Socket,
    pub(super) peer: SockAddr,
    pub(super) protocol: Protocol,
}

/// The thread that accepts clients during the start.
pub(super) struct EarlyClients {
    thread: JoinHandle<Queue>,
    /// No channel, because the thread sanitizer does not see the locks of the standard library.
    must_end: Arc<AtomicBool>,
}

/// The listening sockets, and the clients that they have accepted.
struct Queue {
    listeners: Vec<(Socket, Protocol)>,
    clients: Vec<EarlyClient>,
    maxclients: usize,
}

impl EarlyClients {
    /// Begins to accept at most `maxclients` clients.
    pub(super) fn accept(listeners: Vec<(Socket, Protocol)>, maxclients: usize) -> io::Result<Self> {
        listeners.iter().try_for_each(|(listener, _)| listener.set_nonblocking(true))?;
        let must_end = Arc::new(AtomicBool::new(false));
        let is_ended = Arc::clone(&must_end);
        let mut queue = Queue { listeners, clients: Vec::new(), maxclients };
        let thread = thread::Builder::new().name("early clients".to_owned()).spawn(move || {
            while !is_ended.load(Ordering::Relaxed) {
                queue.accept_all();
                thread::park_timeout(PAUSE);
            }
            queue
        })?;
        Ok(Self { thread, must_end })
    }

    /// Ends the thread, and returns the clients that still wait.
    pub(super) fn finish(self) -> io::Result<Vec<EarlyClient>> {
        self.must_end.store(true, Ordering::Relaxed);
        self.thread.thread().unpark();
        let mut queue = self.thread.join().map_err(|_| io::Error::other("a thread panicked"))?;
        queue.accept_all();
        remove_closed(&mut queue.clients);
        Ok(queue.clients)
    }
}

impl Queue {
    /// Accepts the clients in the queues of the kernel.
    fn accept_all(&mut self) {
        let Self { listeners, clients, maxclients } = self;
        for &(ref listener, protocol) in &*listeners {
            // Only once, because `remove_closed` checks each client.
            let mut may_remove = true;
            for (socket, peer) in std::iter::from_fn(|| listener.accept().ok()).take(ACCEPTED_AT_ONCE) {
                if clients.len() >= *maxclients && std::mem::take(&mut may_remove) {
                    remove_closed(clients);
                }
                let client = EarlyClient { socket, peer, protocol };
                if clients.len() < *maxclients {
                    clients.push(client);
                } else {
                    tracing::warn!(limited = true, "Refused a connection during the start: maxclients is reached");
                    client.refuse(MAXCLIENTS_REACHED);
                }
            }
        }
    }
}

/// Removes the clients that have closed at least their sending side. Their requests do not run, as in Redis. Otherwise
/// a client that has repeated a request after each timeout would release a reentrant lock several times.
fn remove_closed(clients: &mut Vec<EarlyClient>) {
    clients.extract_if(.., |client| has_peer_closed(&client.socket)).for_each(|client| client.refuse(LOADING));
}

impl EarlyClient {
    /// Closes the connection. Sends the error first, unless the client would need a TLS handshake for that.
    fn refuse(self, error: &[u8]) {
        if self.protocol == Protocol::Plain {
            send_refusal(&self.socket, error);
        }
    }
}
