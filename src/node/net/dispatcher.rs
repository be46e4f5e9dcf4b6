//! Gives a new connection its session, and passes it to an I/O thread.
//!
//! A *session* is what the engine knows of a client: its id, name, user and pending output. A connection usually gets a
//! new one. After a planned failover it *resumes* the session that the old leader has sent to this node.

use super::connection::Connection;
use super::leaving::Departure;
use super::limiter::ClientPermit;
use super::link::Link;
use super::stream::NewSocket;
use super::{SharedServer, event_loop};
use crate::execution::session::{Attachment, Client, ClientInfo, Session, SessionFlags};
use std::fmt::Display;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::Handle;

/// A connection that was accepted.
pub(crate) struct NewClient {
    pub(crate) permit: ClientPermit,
    pub(crate) info: ClientInfo,
    pub(crate) flags: SessionFlags,
    pub(crate) socket: NewSocket,
}

impl NewClient {
    /// A socket that outlives its `session` on this node, because it moves to another leader or becomes the shared
    /// connection of an agent. It keeps its addresses, and the flags that describe the socket.
    pub(crate) fn parted_from(session: &Session, permit: ClientPermit, socket: NewSocket) -> Self {
        Self { permit, info: session.info.lock().clone(), flags: session.flags() & SessionFlags::OF_SOCKET, socket }
    }
}

/// Takes the connections that the engine of this process serves: from a port, or from another node.
pub(crate) struct Dispatcher {
    pub(crate) shared: Arc<SharedServer>,
    threads: Vec<Handle>,
    /// Counts the calls of [`Dispatcher::next_thread`].
    assignments: AtomicUsize,
}

impl Dispatcher {
    pub(crate) fn new(shared: Arc<SharedServer>, threads: &[Handle]) -> Self {
        Self { shared, threads: threads.to_vec(), assignments: AtomicUsize::new(0) }
    }

    pub(crate) fn first_thread(&self) -> &Handle {
        &self.threads[0]
    }

    /// Returns each I/O thread in turn.
    pub(crate) fn next_thread(&self) -> &Handle {
        &self.threads[self.assignments.fetch_add(1, Ordering::Relaxed) % self.threads.len()]
    }

    /// Gives the connection to its I/O thread. After a planned failover, `resumed` is its client on this node.
    /// `departure` has the input that was read before and has not run.
    pub(crate) fn start(&self, new: NewClient, resumed: Option<Client>, departure: Departure) {
        let NewClient { permit, info, flags, socket } = new;
        let ClientInfo { forwarded_to, forwarded_by, .. } = info;
        let shared = &self.shared;
        tracing::debug!("Accepted {}", info.addr);

        let is_resumed = resumed.is_some();
        let mut client = resumed.unwrap_or_else(|| self.new_client(info, &socket));
        let session = Arc::clone(&client.session);
        session.set_flags(flags);
        if departure.resumption.as_ref().is_some_and(|resumption| resumption.is_interrupted) {
            // The connection has failed on its way here. Its client may still work, so it keeps its session locks.
            session.set_flags(SessionFlags::INTERRUPTED);
        }
        session.activity.set(client.activity(shared.clock.now()));

        // In this context, tokio registers the socket with the reactor of the I/O thread.
        let _context = self.threads[session.thread].enter();
        let (reader, writer) = match socket.open() {
            Ok(halves) => halves,
            Err(error) => {
                // The session is registered, and no connection will remove it. That needs the lock of the engine, for
                // which only the I/O thread may wait.
                session.interrupt();
                let shared = Arc::clone(shared);
                tokio::spawn(async move { shared.disconnect(&mut client) });
                return tracing::debug!("Lost a connection: {error}");
            }
        };

        // A resumed session keeps its other fields, but it has a new socket, and another node may forward it now.
        let mut shown = session.info.lock();
        shown.fd = writer.socket().map_or(-1, |socket| socket.as_raw_fd());
        shown.forwarded_to = forwarded_to;
        shown.forwarded_by = forwarded_by;
        drop(shown);

        // A resumed session may have got output while it had no socket. With `full`, its first slice sends that output.
        let link = Arc::new(Link::new(session, writer, permit));
        link.full.store(is_resumed, Ordering::Relaxed);

        // Other threads must find the link before the first request runs, because they may have to send its reply.
        shared.add(&link);
        if link.session.has(SessionFlags::SESSION_LOCK) && forwarded_by.is_none() {
            // The session has brought its locks from the leader before.
            shared.watch_silence(&link);
        }
        shared.atomics.connections_received.fetch_add(1, Ordering::Relaxed);
        event_loop::register(shared, Connection::new(Arc::clone(shared), link, reader, client, departure));
    }

    /// Creates a session, and adds it to the registry.
    fn new_client(&self, info: ClientInfo, socket: &NewSocket) -> Client {
        let shared = &self.shared;
        let id = shared.next_id();
        let session = Session::new(id, Session::thread_of(id, self.threads.len()), shared.clock.now(), info);
        let client = Client::new(Arc::clone(&session), !shared.atomics.auth_required.load(Ordering::Relaxed));

        // Only a movable session is handed to the next leader. The others close in a failover.
        let cluster = shared.cluster.as_ref().filter(|cluster| cluster.can_move(socket));
        if cluster.is_some() {
            session.change_attachment(|_| Attachment::Movable);
        }
        shared.registry.insert(id, Arc::clone(&session));

        // This node may have resigned since the caller chose it. The engine then sends all registered sessions to the
        // new leader, but may have missed this one. Checking after the registration leaves no gap between the two.
        if cluster.is_some_and(|cluster| !cluster.leads()) {
            let attachment = session.change_attachment(|attachment| match attachment {
                Attachment::Movable => Attachment::Leaving(None),
                set_by_engine => set_by_engine,
            });
            if attachment == Attachment::Leaving(None) {
                // The I/O thread then gives up the connection before it runs a request.
                session.set_flags(SessionFlags::CLOSE_AFTER_REPLY);
            }
        }
        client
    }

    pub(crate) fn count_refusal(&self, peer: &dyn Display, reason: &str) {
        tracing::warn!(limited = true, "Refused a connection from {peer}: {reason}");
        self.shared.atomics.rejected_connections.fetch_add(1, Ordering::Relaxed);
    }
}
