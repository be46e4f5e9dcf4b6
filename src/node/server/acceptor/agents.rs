//! The shared connection of an agent. Each channel is admitted as if the agent had opened a new socket for it, and is
//! then served or forwarded like any other client.
//!
//! So `maxclients`, protected mode and the agent's certificate are checked for each channel, and each has its own
//! login. At `maxclients`, a channel that continues a session after a planned failover is still admitted, up to twice
//! the limit.
//!
//! The shared connection itself needs no secret. So the node caps its credit and its queued output, accepts such
//! connections only up to half of `maxclients`, and closes those that stay without a channel.

use super::{Acceptor, IS_PROTECTED, PROTECTED_MODE};
use crate::agent_protocol::control::CHANNELS_ACCEPTED;
use crate::agent_protocol::newcomer::MAXCLIENTS_REACHED;
use crate::base::limits::AGENT_UNUSED_MS_MAX;
use crate::base::time::Millis;
use crate::execution::session::{ClientInfo, SessionFlags};
use crate::node::net::dispatcher::NewClient;
use crate::node::net::limiter::PermitKind;
use crate::node::net::multiplexer::{Channel, Multiplexer, Peer, limit_kernel_queue};
use crate::node::net::silence::SilenceWatch;
use crate::node::net::stream::{NewSocket, WriteHalf, split_channel};
use crate::node::net::tls::ServerConfig;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, join};
use tokio::select;
use tokio::time::sleep;

/// How often the socket is checked for silence, and follows a change of `lock-session-timeout`.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// How soon the expiry of the agent's certificate stops new channels.
const VERIFIED_MS: i64 = 60_000;

/// What the channels of one connection have in common.
struct AgentSocket<'a> {
    acceptor: &'a Arc<Acceptor>,
    writer: &'a WriteHalf,
    info: ClientInfo,
    flags: SessionFlags,
    /// `None` for a Unix socket.
    peer: Option<SocketAddr>,
    /// The last check of the agent's certificate: with which settings, when, and its result.
    verified: Option<(Arc<ServerConfig>, Millis, bool)>,
}

impl Acceptor {
    /// An I/O thread reads the socket, so that a request and its reply wake no other thread.
    pub(super) fn serve_agent(self: &Arc<Self>, agent: NewClient) {
        let (acceptor, addr) = (Arc::clone(self), agent.info.addr.clone());
        self.dispatcher.next_thread().spawn(async move {
            if let Err(error) = acceptor.serve_channels(agent).await {
                tracing::debug!("Lost the connection of the agent at {addr}: {error}");
            }
        });
    }

    async fn serve_channels(self: &Arc<Self>, NewClient { permit, info, flags, socket }: NewClient) -> io::Result<()> {
        let (_file, is_tls) = (permit.share(), socket.is_tls());
        let (reader, writer) = socket.open()?;
        writer.socket().iter().for_each(limit_kernel_queue);
        let mut stream = join(reader, &writer);
        stream.write_all(CHANNELS_ACCEPTED).await?;
        stream.flush().await?;
        let peer = info.addr.parse().ok();
        let mut origin = AgentSocket { acceptor: self, writer: &writer, info, flags, peer, verified: None };
        let (multiplexer, task) = Multiplexer::new(Peer::Agent { is_tls }, stream, |channel| origin.accept(channel));
        select! {
            ended = task => ended,
            ended = self.watch_silence(&writer, &multiplexer) => ended,
            () = wait_until_unused(&multiplexer) => Err(io::Error::other("it has no channel")),
        }
    }

    /// Any channel may hold a session lock, so the socket always has the timeout of these. It never gets a shorter one,
    /// because holders rely on the timeout with which they took their locks. Never returns.
    async fn watch_silence(&self, writer: &WriteHalf, multiplexer: &Multiplexer) -> io::Result<()> {
        let Some(socket) = writer.own_tcp_socket() else { return pending().await };
        let mut applied = Duration::ZERO;
        let mut watch = None;
        loop {
            let timeout = self.shared.session_timeout();
            if timeout > applied {
                applied = timeout;
                let started = SilenceWatch::start(&socket, timeout);
                watch = started.inspect_err(|error| tracing::debug!("Cannot set options of a socket: {error}")).ok();
            }

            sleep(CHECK_PAUSE).await;
            if let Some(Err(error)) = watch.as_mut().map(|watch| watch.check(&socket)) {
                // The task of the connection must end it, because that tells the channels why.
                multiplexer.abort_with(error.kind());
            }
        }
    }
}

/// A running agent always has a channel for its probe.
async fn wait_until_unused(multiplexer: &Multiplexer) {
    let mut unused_s = 0;
    while unused_s < AGENT_UNUSED_MS_MAX / 1000 {
        sleep(Duration::from_secs(1)).await;
        unused_s = if multiplexer.has_channels() { 0 } else { unused_s + 1 };
    }
}

impl AgentSocket<'_> {
    fn accept(&mut self, channel: Channel) {
        let acceptor = self.acceptor;
        if acceptor.shared.stopping.load(Ordering::Relaxed) {
            return;
        }
        if !self.has_valid_certificate() {
            return acceptor.dispatcher.count_refusal(&self.info.addr, "the agent's certificate is no longer valid");
        }
        let refuse = |reason, error| {
            acceptor.dispatcher.count_refusal(&self.info.addr, reason);
            // If this fails, the agent only sees a closed channel.
            let _ = channel.try_write(error);
        };
        let asks_leader = self.peer.is_some_and(|peer| acceptor.asks_leader_about(peer));
        if !asks_leader && self.peer.is_some_and(|peer| acceptor.is_protected_from(peer)) {
            return refuse(IS_PROTECTED, PROTECTED_MODE);
        }
        let Some(mut permit) = acceptor.acquire_permit(PermitKind::Channel) else {
            return refuse("maxclients is reached", MAXCLIENTS_REACHED);
        };
        // Behind a load balancer, a fleet can have more clients than one IP address has ports.
        let own_address = self.peer.and_then(|peer| permit.reserve_address(peer.ip()));
        let addr = own_address.map_or_else(|| self.info.addr.clone(), |address| address.to_string());
        let info = ClientInfo { addr, laddr: self.info.laddr.clone(), ..ClientInfo::default() };
        let (reader, writer) = split_channel(channel);
        let client = NewClient { permit, info, flags: self.flags, socket: NewSocket::Open(reader, writer) };
        acceptor.admit(client, move |acceptor, client, departure| match &acceptor.cluster {
            Some(cluster) if asks_leader => acceptor.forward(client, departure, Some(PROTECTED_MODE), cluster),
            _ => acceptor.serve(client, departure),
        });
    }

    /// Without this check, an agent could bring new clients for ever after its CA was removed.
    fn has_valid_certificate(&mut self) -> bool {
        let WriteHalf::Tls(connection) = self.writer else { return true };
        let (Some(tls), now) = (self.acceptor.tls.lock().clone(), self.acceptor.shared.clock.now()) else {
            return false;
        };
        self.verified.take_if(|(config, at, _)| !Arc::ptr_eq(config, &tls.resp) || now.since(*at) > VERIFIED_MS);
        self.verified.get_or_insert_with(|| (Arc::clone(&tls.resp), now, tls.accepts_peer_of(connection))).2
    }
}
