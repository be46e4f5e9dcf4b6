//! [`ConnectionKind`]: the purposes for which one node connects to another.

use crate::node::net::dispatcher::NewClient;

/// What a connection between two nodes carries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ConnectionKind {
    /// Raft messages, from the node that has opened the connection to the other one.
    Messages,
    /// The [`Statement`](super::bootstrap::Statement) of the other node.
    Bootstrap,
    /// The bytes of one client connection, in both directions. Only on a channel.
    Client(ClientOrigin),
    /// One request of an administrator for the leader, and its reply.
    Operation,
    /// Nothing. Its handshake shows which process of the other node runs (`processes.rs`).
    Probe,
    /// The leader is about to change (`planned_failover/announcement.rs`).
    Announcement,
    /// Like `Client`, for a connection that comes from the leader before.
    Resume(ClientOrigin),
    /// The state of the other node, again and again (`reports.rs`).
    Reports,
    /// Any number of channels, each with the purpose `Client` or `Resume` (`forwarding/channels.rs`).
    Channels,
    /// The leader's order to save, or its question for the time of the last save (`saves.rs`).
    Save,
}

/// Where a forwarded client connection comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClientOrigin {
    /// The address of the client.
    pub(crate) addr: String,
    /// The address to which the client connected.
    pub(crate) laddr: String,
    pub(crate) is_tls: bool,
}

impl ClientOrigin {
    pub(super) fn of(NewClient { info, socket, .. }: &NewClient) -> Self {
        Self { addr: info.addr.clone(), laddr: info.laddr.clone(), is_tls: socket.is_tls() }
    }
}
