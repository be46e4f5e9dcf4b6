//! Forwards clients of a follower to the leader, so that any client can use any node.
//!
//! The follower opens one channel to the leader for each client (`channels.rs`), and copies bytes in both directions.
//! The leader serves such a channel like a connection that it has accepted itself.
//!
//! The first byte that the leader sends is [`SERVING`]: it serves clients now. The follower sends no request before
//! that. So a request that has found no leader in time has certainly not run, and its client gets an error. A client
//! whose request may have run gets no reply: its connection closes.
//!
//! After a planned failover, each connection leaves the old leader, and the node that has the client routes it again
//! (`planned_failover/`). Only then can a follower parse requests: while it delays a client of Sentinel.
//!
//! The leader releases the session locks of a client that has left. So the follower closes the connection normally only
//! if the client has left. If the follower fails, its kernel resets the connection. A follower that stops also closes
//! normally, to get the last replies, but tells the leader before.

mod channels;
mod relay;

pub(super) use channels::Multiplexers;
pub(super) use relay::{read_more, read_until_end, write_start};

use super::peers::write_frame;
use super::planned_failover::{accept_resumption, find_session};
use super::{ClientOrigin, Cluster, ConnectionKind, Leadership, PeerStream};
use crate::agent_protocol::control::CHANNELS;
use crate::agent_protocol::newcomer::MAXCLIENTS_REACHED;
use crate::base::limits::{LOGIN_ARGUMENT_BYTES_MAX, TLS_HANDSHAKE_TIMEOUT};
use crate::execution::session::{Client, ClientInfo, SessionFlags};
use crate::node::net::SharedServer;
use crate::node::net::dispatcher::{Dispatcher, NewClient};
use crate::node::net::leaving::Departure;
use crate::node::net::limiter::{ClientPermit, ConnectionLimiter, PermitKind};
use crate::node::net::silence::log_vanished;
use crate::node::net::spare::{self, Arrival};
use crate::node::net::stream::{NewSocket, ReadHalf, WriteHalf, close_after_silence, is_unreachable};
use crate::node::net::tls::{self};
use crate::storage::journal::NodeId;
use relay::ForwardedConnection;
use socket2::SockRef;
use std::future::{pending, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::select;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

/// The pause between two attempts to connect to the leader.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The first byte that the leader sends.
const SERVING: u8 = b'+';
/// How long a follower waits for the next bytes of an old leader.
const LAST_REPLIES_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a client that has closed its side of the connection waits for the leader.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a new connection may be silent before it counts for the watchdog. An agent speaks sooner, and a holder has
/// a second to replace its connection.
const SILENT_CLIENT_DELAY: Duration = Duration::from_millis(400);
/// How long a refused client may take to read the error.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Connections to the leader that are being opened. When a leader has failed, thousands of clients come at once. They
/// wait in a queue, because a node gives up some handshakes if there are too many.
static CONNECTING: Semaphore = Semaphore::const_new(16);

const TLS_REFUSED: &[u8] = b"-ERR This node does not lead, and it forwards TLS connections to the leader only if \
                             `tls-cluster` is on\r\n";

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A client of this node that needs a leader.
pub(super) struct MovingClient {
    pub(super) client: NewClient,
    pub(super) departure: Departure,
    /// A node that stops waits until this is dropped.
    pub(super) moving: Arc<()>,
}

/// Serves a client of this node: here if this node leads, otherwise through the leader. Drops `replaceable` when the
/// client needs the leader. The client gets the error `unless_login` if the leader would serve it without a login.
pub(crate) async fn serve(
    mut client: NewClient,
    mut departure: Departure,
    unless_login: Option<&[u8]>,
    dispatcher: Arc<Dispatcher>,
    cluster: Arc<Cluster>,
    replaceable: Arc<()>,
) {
    let Ok((mut reader, writer)) = client.socket.open() else { return };
    let mut closes = cluster.planned.closes_clients.subscribe();
    // Boxed, so that the connection does not keep the memory for the wait.
    let is_needed = Box::pin(leader_needs_silent_client(&dispatcher.shared, &cluster));
    select! {
        is_open = read_first_bytes(&mut reader, &writer, &mut departure.input, is_needed) => {
            if !is_open.unwrap_or(false) {
                return;
            }
        }
        _ = closes.wait_for(|closes| *closes) => return,
    }
    drop(replaceable);
    client.socket = NewSocket::Open(reader, writer);
    if departure.input == CHANNELS && client.permit.can_share() {
        return dispatcher.shared.serve_agent(client);
    }
    if unless_login.is_some() {
        let asks = Box::pin(cluster.asks_for_login(&ClientOrigin::of(&client), &dispatcher.shared)).await;
        if asks != Some(true) {
            // If this fails, the client only sees a closed connection.
            return drop(Box::pin(refuse(client, &departure, asks.and(unless_login), &dispatcher, &cluster)).await);
        }
    }
    let client = MovingClient { client, departure, moving: cluster.planned.moving_clients.add() };
    route(client, &dispatcher, &cluster).await;
}

/// Passes a connection to one leader after the other, until it closes or this node leads.
pub(super) async fn route(mut client: MovingClient, dispatcher: &Dispatcher, cluster: &Arc<Cluster>) {
    let addr = client.client.info.addr.clone();
    loop {
        client = match pass_to_leader(client, dispatcher, cluster).await {
            Ok(Some(client)) => client,
            Ok(None) => return tracing::debug!("No longer forwarding the connection from {addr}"),
            Err(error) => return tracing::debug!("Lost the forwarded connection from {addr}: {error}"),
        }
    }
}

/// Returns the client if it must continue on the next leader.
async fn pass_to_leader(
    MovingClient { mut client, mut departure, moving }: MovingClient,
    dispatcher: &Dispatcher,
    cluster: &Arc<Cluster>,
) -> io::Result<Option<MovingClient>> {
    // Boxed, so that the connection does not keep the memory for a handshake.
    let (found, resumed) = Box::pin(find_route(&mut client, &mut departure, dispatcher, cluster)).await?;
    let (node, leader) = match found {
        Some(LeaderRoute::Own) => {
            dispatcher.start(client, resumed, departure);
            return Ok(None);
        }
        Some(LeaderRoute::Peer(node, leader)) => (node, leader),
        None => return Box::pin(refuse(client, &departure, None, dispatcher, cluster)).await.map(|()| None),
    };
    // Only the leader knows whether a lock depends on a connection, so this applies to all that are forwarded.
    let silence = dispatcher.shared.session_timeout();
    close_after_silence(&leader, silence)?;
    leader.reset_on_drop()?;
    if client.socket.is_tls() && !leader.is_tls() {
        return Box::pin(refuse(client, &departure, Some(TLS_REFUSED), dispatcher, cluster)).await.map(|()| None);
    }
    let (mut reader, writer) = client.socket.into_halves()?;
    finish_handshake(&mut reader, &writer, &mut departure.input).await?;
    // The HTTP port uses a Unix socket, and shows the address of its own client.
    let delay = cluster.planned.switching_clients.delay_of(&client.info.addr).filter(|_| !reader.is_unix());
    let relay = ForwardedConnection {
        input: departure.input,
        // The client may have switched while its connection moved.
        delay: delay.filter(|delay| !delay.is_zero() || departure.resumption.is_some()),
        closes: cluster.planned.closes_clients.subscribe(),
    };
    let give_up = || async {
        has_ended(cluster.leadership(), node, cluster.leader_timeout()).await;
        sleep(cluster.planned.announcements.release_time(node)).await;
    };
    let mut replies = &writer;
    // If the client vanishes, the relay is dropped, and so the leader gets a reset.
    let relayed = select! {
        biased;
        relayed = relay.run((&mut reader, &mut replies), leader, moving, give_up) => relayed,
        failed = writer.fail_after_silence(silence) => failed,
    };
    if relayed.as_ref().is_err_and(is_unreachable) {
        log_vanished(&client.info.addr);
    }
    let Ok(Some(departure)) = relayed else {
        writer.end();
        if dispatcher.shared.stopping.load(Ordering::Relaxed) {
            discard_input(&mut reader, HALF_CLOSED_TIMEOUT).await;
        }
        return relayed.map(|_| None);
    };
    client.socket = NewSocket::Open(reader, writer);
    Ok(Some(MovingClient { client, departure, moving: cluster.planned.moving_clients.add() }))
}

/// Finds the leader that serves a connection. Also returns its session, if it has one and this node leads.
async fn find_route(
    client: &mut NewClient,
    departure: &mut Departure,
    dispatcher: &Dispatcher,
    cluster: &Arc<Cluster>,
) -> io::Result<(Option<LeaderRoute<PeerStream>>, Option<Client>)> {
    let origin = ClientOrigin::of(client);
    let NewSocket::Open(reader, _) = &mut client.socket else { unreachable!("this thread has opened the socket") };
    if departure.resumption.is_some() {
        return find_session(reader, &origin, departure, &dispatcher.shared, cluster).await;
    }
    select! {
        found = cluster.find_leader_for(&origin) => Ok((found, None)),
        left = has_given_up(reader, &mut departure.input) => left.and(Err(io::ErrorKind::ConnectionAborted.into())),
    }
}

impl Cluster {
    /// [`find_leader`] for a client without a session.
    pub(super) async fn find_leader_for(self: &Arc<Self>, origin: &ClientOrigin) -> Option<LeaderRoute<PeerStream>> {
        self.find_leader(&mut self.leadership(), ConnectionKind::Client(origin.clone())).await
    }

    /// [`find_leader`] with the limits of this node.
    pub(super) async fn find_leader(
        self: &Arc<Self>,
        leadership: &mut watch::Receiver<Leadership>,
        purpose: ConnectionKind,
    ) -> Option<LeaderRoute<PeerStream>> {
        let limit = |known| if known == Leadership::Unknown { self.election_wait() } else { self.leader_timeout() };
        find_leader(leadership, limit, |node| connect(self, node, purpose.clone())).await
    }
}

/// Connects to `node`. Returns when it serves clients.
async fn connect(cluster: &Arc<Cluster>, node: NodeId, purpose: ConnectionKind) -> io::Result<PeerStream> {
    let limit = cluster.leader_timeout();
    let (permit, multiplexers, cluster) = (CONNECTING.acquire().await, &cluster.multiplexers, Arc::clone(cluster));
    // The task keeps the permit if the client leaves, because the leader still works on the handshake. Otherwise a
    // client without a password could start any number of handshakes.
    let handshake = tokio::spawn(async move {
        let (_permit, mut leadership) = (permit, cluster.leadership());
        select! {
            stream = timeout(limit, cluster.connect_or_open_channel(node, purpose)) => stream?,
            // The clients of the next leader need the permit.
            _ = leadership.wait_for(|leader| *leader != Leadership::Peer(node)) => {
                Err(io::Error::other("it no longer leads"))
            }
        }
    });
    let mut stream = handshake.await??;
    match timeout(limit, stream.read_u8()).await.inspect_err(|_| multiplexers.forget_leader())?? {
        SERVING => Ok(stream),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Serves a client that `node` forwards; with `resumes`, one of the leader before. Closes the connection if this
/// node does not lead.
pub(crate) async fn accept(
    mut stream: PeerStream,
    node: NodeId,
    origin: ClientOrigin,
    resumes: bool,
    dispatcher: &Dispatcher,
    cluster: &Cluster,
) -> io::Result<()> {
    if !confirm_serving(&mut stream, cluster).await? {
        return Ok(());
    }
    let Some((permit, input)) = acquire_permit(&mut stream, resumes, &dispatcher.shared.limiter).await else {
        dispatcher.count_refusal(&origin.addr, "maxclients is reached");
        write_frame(&mut stream, MAXCLIENTS_REACHED).await?;
        return stream.shutdown().await;
    };
    stream.flush().await?;
    close_after_silence(&stream, dispatcher.shared.session_timeout())?;
    let own_address = SockRef::from(&stream).local_addr()?.as_socket();
    let info = ClientInfo {
        addr: origin.addr,
        laddr: origin.laddr,
        forwarded_to: own_address.map(|address| address.ip().to_canonical()),
        forwarded_by: Some(node),
        ..ClientInfo::default()
    };
    let (mut departure, mut resumed) = (Departure { input, resumption: None }, None);
    if resumes {
        resumed = accept_resumption(&mut stream, &mut departure, &dispatcher.shared, cluster).await?;
        if resumed.is_none() {
            return Ok(());
        }
    }
    cluster.signs_of_life.note(node);
    let flags = if origin.is_tls { SessionFlags::TLS } else { SessionFlags::empty() };
    let client = NewClient { permit, info, flags, socket: NewSocket::Peer(stream) };
    dispatcher.start(client, resumed, departure);
    Ok(())
}

/// The permit for a forwarded client, and the input that had to be read to decide on it at `maxclients`.
async fn acquire_permit(
    stream: &mut PeerStream,
    resumes: bool,
    limiter: &Arc<ConnectionLimiter>,
) -> Option<(ClientPermit, Vec<u8>)> {
    if resumes {
        // The old leader has admitted it, and new clients may have arrived here sooner.
        return Some((limiter.acquire_permit_beyond_limit(PermitKind::Channel), Vec::new()));
    }
    if let Some(permit) = limiter.acquire_permit(PermitKind::Channel) {
        return Some((permit, Vec::new()));
    }

    // The other node sends no request before it has `SERVING`.
    let mut permit = limiter.acquire_spare_permit()?;
    stream.flush().await.ok()?;
    let input = spare::decide(stream, Arrival::Channel, &mut permit, limiter).await?;
    Some((permit, input))
}

/// Tells the node that has opened `stream` that this one serves clients. False if it does not lead.
pub(super) async fn confirm_serving(stream: &mut PeerStream, cluster: &Cluster) -> io::Result<bool> {
    let mut leadership = cluster.leadership();
    // The node may have been elected, and not have applied all entries yet.
    let known = timeout(cluster.election_wait(), leadership.wait_for(|leader| *leader != Leadership::Unknown)).await;
    let leads = known.is_ok_and(|leader| leader.is_ok_and(|leader| *leader == Leadership::Own));
    if leads {
        stream.write_u8(SERVING).await?;
    }
    Ok(leads)
}

/// Does the rest of the TLS handshake, if there is one. Requests may come with its end.
async fn finish_handshake(reader: &mut ReadHalf, writer: &WriteHalf, input: &mut Vec<u8>) -> io::Result<()> {
    if writer.is_handshaking() {
        let mut read = pin!(read_more(reader, input));
        let handshake = poll_fn(|cx| match read.as_mut().poll(cx) {
            Poll::Pending if !writer.is_handshaking() => Poll::Ready(Ok(true)),
            polled => polled,
        });
        Box::pin(timeout(TLS_HANDSHAKE_TIMEOUT, tls::pace(handshake))).await??;
    }
    Ok(())
}

/// Reads enough to tell an agent from a client, or nothing if the client is silent until it `is_needed`. False if the
/// connection closes instead.
async fn read_first_bytes(
    reader: &mut ReadHalf,
    writer: &WriteHalf,
    input: &mut Vec<u8>,
    is_needed: impl Future<Output = ()>,
) -> io::Result<bool> {
    finish_handshake(reader, writer, input).await?;

    let mut is_needed = pin!(is_needed);
    while input.len() < CHANNELS.len() && CHANNELS.starts_with(input) {
        let is_silent = input.is_empty();
        select! {
            biased;
            is_open = read_more(reader, input) => if !is_open? {
                return Ok(false);
            },
            () = &mut is_needed, if is_silent => break,
        }
    }
    Ok(true)
}

/// Returns when the leader must learn of a client that has sent nothing: the idle connection of a pool keeps the locks
/// of its process under `lock-watchdog`. It waits for a leader, because the client would otherwise get an error.
async fn leader_needs_silent_client(shared: &SharedServer, cluster: &Cluster) {
    sleep(SILENT_CLIENT_DELAY).await;

    // Each fails only when the server ends.
    let _ = shared.counts_silent_connections.subscribe().wait_for(|counts| *counts).await;
    let _ = cluster.leadership().wait_for(|leader| *leader != Leadership::Unknown).await;
}

/// Returns when the client has closed the connection. After the leader has failed, thousands of clients may wait and
/// connect again after a second; their old connections must not delay the new ones. A client that has closed only its
/// sending side can still get a reply, so this first waits for [`HALF_CLOSED_TIMEOUT`].
async fn has_given_up(client: &mut (impl AsyncRead + Unpin), input: &mut Vec<u8>) -> io::Result<()> {
    sleep(HALF_CLOSED_TIMEOUT).await;
    if read_until_end(client, input, LOGIN_ARGUMENT_BYTES_MAX).await? { Ok(()) } else { pending().await }
}

/// Who serves a client.
pub(super) enum LeaderRoute<S> {
    /// This node.
    Own,
    /// Another node, to which this connection leads.
    Peer(NodeId, S),
}

/// Waits for a leader, and connects to it if it is another node. `None` if no node serves the client in time:
/// `limit` is the time for one state of the leadership.
async fn find_leader<S, F: Future<Output = io::Result<S>>>(
    leadership: &mut watch::Receiver<Leadership>,
    limit: impl Fn(Leadership) -> Duration,
    connect: impl Fn(NodeId) -> F,
) -> Option<LeaderRoute<S>> {
    loop {
        let known = *leadership.borrow_and_update();
        let found = async {
            match known {
                Leadership::Own => return Some(LeaderRoute::Own),
                Leadership::Unknown => sleep(limit(known)).await,
                Leadership::Peer(node) => {
                    for _ in 0..limit(known).as_millis() / RETRY_PAUSE.as_millis() {
                        match connect(node).await {
                            Ok(stream) => return Some(LeaderRoute::Peer(node, stream)),
                            Err(error) if error.kind() == io::ErrorKind::TimedOut => break,
                            Err(error) => tracing::debug!("Cannot forward a client to node {node:x}: {error}"),
                        }
                        sleep(RETRY_PAUSE).await;
                    }
                }
            }
            None
        };
        select! {
            leader = found => return leader,
            _ = leadership.changed() => {}
        }
    }
}

/// Returns when clients of `node` must connect again: another node leads, or none has led for `limit`. The
/// machine of the old leader may have vanished without closing its connections. Otherwise it closes them itself, after
/// the last reply.
async fn has_ended(mut leadership: watch::Receiver<Leadership>, node: NodeId, limit: Duration) {
    let same = Leadership::Peer(node);
    // Each fails only when the server ends.
    while leadership.wait_for(|leader| *leader != same).await.is_ok() {
        let news = timeout(limit, leadership.wait_for(|leader| *leader != Leadership::Unknown)).await;
        if !news.is_ok_and(|leader| leader.is_ok_and(|leader| *leader == same)) {
            return sleep(LAST_REPLIES_TIMEOUT).await;
        }
    }
}

/// Opens a new TCP socket of a client, and does the handshake if it uses TLS. The connection closes after the client's
/// machine has not answered for `silence`.
pub(super) async fn open(socket: NewSocket, silence: Duration) -> io::Result<Box<dyn Stream>> {
    Ok(match socket {
        NewSocket::Tcp(socket) => {
            close_after_silence(&socket, silence)?;
            Box::new(TcpStream::from_std(socket)?)
        }
        NewSocket::Tls(socket, config) => {
            close_after_silence(&socket, silence)?;
            Box::new(timeout(TLS_HANDSHAKE_TIMEOUT, tls::accept(TcpStream::from_std(socket)?, config)).await??)
        }
        _ => return Err(io::ErrorKind::InvalidInput.into()),
    })
}

/// Sends `error`, or that there is no leader, and closes the connection. See `leaderless.rs` for the exception.
async fn refuse(
    client: NewClient,
    departure: &Departure,
    error: Option<&[u8]>,
    dispatcher: &Dispatcher,
    cluster: &Cluster,
) -> io::Result<()> {
    let ((mut reader, writer), shared) = (client.socket.into_halves()?, &dispatcher.shared);
    let first_bytes = departure.resumption.is_none().then_some(&departure.input);
    let status = first_bytes.and_then(|input| cluster.answer_status(input, &client.info.addr, shared));
    let reply = status.or(error.map(Vec::from)).unwrap_or_else(|| cluster.no_leader_error(shared));
    writer.close_after_silence(CLOSE_TIMEOUT)?;
    (&writer).write_all(&reply).await?;
    (&writer).flush().await?;
    writer.end();
    discard_input(&mut reader, CLOSE_TIMEOUT).await;
    Ok(())
}

/// Reads until the client closes. If the socket closed with input that was not read, the client could lose a reply.
async fn discard_input(client: &mut (impl AsyncRead + Unpin), limit: Duration) {
    let _ = timeout(limit, async { while let Ok(true) = read_more(client, &mut Vec::new()).await {} }).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::LEADER_TIMEOUT;
    use tokio::net::TcpListener;

    /// Two connected sockets.
    pub(super) async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let near = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("a connection");
        (near, listener.accept().await.expect("a connection").0)
    }

    #[tokio::test]
    async fn clients_that_have_given_up_are_noticed() {
        let ((mut client, mut near), mut input) = (pair().await, Vec::new());
        client.write_all(b"PING").await.expect("sent");
        assert!(timeout(HALF_CLOSED_TIMEOUT * 3, has_given_up(&mut near, &mut input)).await.is_err(), "it still waits");
        drop(client);
        timeout(TLS_HANDSHAKE_TIMEOUT, has_given_up(&mut near, &mut input)).await.expect("noticed").expect("a socket");
    }

    #[tokio::test]
    async fn client_waits_for_the_leader_of_the_moment() {
        let (news, mut leadership) = watch::channel(Leadership::Unknown);
        let connect = |node| async move {
            match node {
                // Its machine has vanished.
                1 => pending().await,
                2 => Err(io::ErrorKind::ConnectionRefused.into()),
                node => Ok(node),
            }
        };
        let change = async {
            for leader in [Leadership::Peer(1), Leadership::Peer(2), Leadership::Unknown, Leadership::Peer(3)] {
                sleep(Duration::from_millis(30)).await;
                news.send_replace(leader);
            }
        };
        let (found, ()) = tokio::join!(find_leader(&mut leadership, |_| LEADER_TIMEOUT, connect), change);
        assert!(matches!(found, Some(LeaderRoute::Peer(3, 3))));
        let refused = |_| async { Err::<(), _>(io::ErrorKind::ConnectionRefused.into()) };
        assert!(find_leader(&mut leadership, |_| LEADER_TIMEOUT, refused).await.is_none());
    }

    #[tokio::test]
    async fn connections_survive_a_moment_without_a_leader() {
        let (news, leadership) = watch::channel(Leadership::Peer(1));
        let mut ended = tokio::spawn(has_ended(leadership, 1, LEADER_TIMEOUT));
        for leader in [Leadership::Unknown, Leadership::Peer(1)] {
            news.send_replace(leader);
            assert!(timeout(Duration::from_millis(50), &mut ended).await.is_err(), "node 1 leads again");
        }
        news.send_replace(Leadership::Peer(2));
        ended.await.expect("no panic");
        let (_news, leadership) = watch::channel(Leadership::Unknown);
        timeout(2 * LEADER_TIMEOUT, has_ended(leadership, 1, LEADER_TIMEOUT)).await.expect("no node leads");
    }
}
