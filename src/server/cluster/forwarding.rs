//! Forwards clients of a follower to the leader, so that any client can use any node.
//!
//! The follower opens one connection to the leader for each client. It copies bytes in both directions and interprets
//! none. The leader serves such a connection like one that it has accepted itself.
//!
//! The first byte that the leader sends is [`SERVING`]: it serves clients now. The follower sends no request before
//! that. So a request that has found no leader in time has certainly not run, and its client gets an error. A client
//! whose request may have run gets no reply: its connection closes.
//!
//! The leader releases the session locks of a client that has left. So the follower closes the connection normally only
//! if the client has left. If the follower fails, its kernel resets the connection. A follower that stops also closes
//! normally, to get the last replies, but tells the leader before (`stopping.rs`).

use super::{ClientOrigin, Cluster, Leadership, PeerStream, Purpose};
use crate::journal::NodeId;
use crate::server::acceptor::{Acceptor, MAXCLIENTS_REACHED, NewClient};
use crate::server::stream::{NewSocket, close_after_silence, has_left};
use crate::server::tls::{self, HANDSHAKE_TIMEOUT};
use crate::session::{ClientInfo, SessionFlags};
use socket2::SockRef;
use std::cell::RefCell;
use std::future::{pending, poll_fn};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest, ReadBuf, sink, split};
use tokio::net::{TcpStream, UnixStream};
use tokio::select;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

/// How long a request waits for a leader, or for a known leader to serve it. An election is shorter. Most clients wait
/// longer for a reply: ioredis one second, Jedis two, Redisson three.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_millis(800);
/// How often a follower tries to connect to the leader, and the pause between two attempts.
const ATTEMPTS: u32 = 40;
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The first byte that the leader sends.
const SERVING: u8 = b'+';
/// How long a follower waits for the next bytes of an old leader.
const LAST_REPLIES_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a client that has closed its side of the connection waits for the leader.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a refused client may take to read the error.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Connections to the leader that are being opened. When a leader has failed, thousands of clients come at once. They
/// wait for their turn, because a node gives up some handshakes if there are too many.
static CONNECTING: Semaphore = Semaphore::const_new(16);

const NO_LEADER: &[u8] = b"-READONLY You can't write against a read only replica.\r\n";
const TLS_REFUSED: &[u8] = b"-ERR This node does not lead, and it forwards TLS connections to the leader only if \
                             `tls-cluster` is on\r\n";

thread_local! {
    /// All connections of a thread share one buffer, so that an idle connection needs none.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 64 * 1024]);
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Serves a client of this node: here if this node leads, otherwise through the leader. Drops `replaceable` when the
/// client has sent something.
pub(in crate::server) async fn serve(
    client: NewClient,
    acceptor: Arc<Acceptor>,
    cluster: Arc<Cluster>,
    replaceable: Arc<()>,
) {
    let addr = client.info.addr.clone();
    match route(client, &acceptor, &cluster, replaceable).await {
        Ok(()) => tracing::debug!("Closed the forwarded connection from {addr}"),
        Err(error) => tracing::debug!("Lost the forwarded connection from {addr}: {error}"),
    }
}

async fn route(client: NewClient, acceptor: &Acceptor, cluster: &Arc<Cluster>, replaceable: Arc<()>) -> io::Result<()> {
    let mut closes = cluster.closes_clients.subscribe();
    select! {
        has_request = has_request(&client.socket) => if !has_request? {
            return Ok(());
        },
        _ = closes.wait_for(|closes| *closes) => return Ok(()),
    }
    drop(replaceable);
    let is_tls = matches!(client.socket, NewSocket::Tls(..));
    let origin = ClientOrigin { addr: client.info.addr.clone(), laddr: client.info.laddr.clone(), is_tls };
    let mut leadership = cluster.leadership();
    let connect = |node| connect(cluster, node, Purpose::Client(origin.clone()));
    let found = select! {
        found = find_leader(&mut leadership, connect) => found,
        left = has_given_up(&client.socket) => return left,
    };
    match found {
        Some(Leader::Own) => acceptor.start(client),
        Some(Leader::Peer(_, leader)) if is_tls && !leader.is_tls() => refuse(client.socket, TLS_REFUSED).await?,
        Some(Leader::Peer(node, leader)) => {
            let silence = session_timeout(acceptor);
            close_after_silence(&leader, silence)?;
            SockRef::from(&leader).set_linger(Some(Duration::ZERO))?;
            let stream = open(client.socket, silence).await?;
            relay(stream, leader, closes, || has_ended(leadership.clone(), node)).await?;
        }
        None => refuse(client.socket, NO_LEADER).await?,
    }
    Ok(())
}

/// Connects to `node`. Returns when it serves clients.
pub(super) async fn connect(cluster: &Arc<Cluster>, node: NodeId, purpose: Purpose) -> io::Result<PeerStream> {
    let (permit, cluster) = (CONNECTING.acquire().await, Arc::clone(cluster));
    // The task keeps the permit if the client leaves, because the leader still works on the handshake. Otherwise a
    // client without a password could start any number of handshakes.
    let handshake = tokio::spawn(async move {
        let (_permit, mut leadership) = (permit, cluster.leadership());
        select! {
            stream = timeout(LEADER_TIMEOUT, cluster.connect(node, purpose)) => stream?,
            // The clients of the next leader need the permit.
            _ = leadership.wait_for(|leader| *leader != Leadership::Peer(node)) => {
                Err(io::Error::other("it no longer leads"))
            }
        }
    });
    let mut stream = handshake.await??;
    match timeout(LEADER_TIMEOUT, stream.read_u8()).await?? {
        SERVING => Ok(stream),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Serves a client that `node` forwards. Closes the connection if this node does not lead.
pub(in crate::server) async fn accept(
    mut stream: PeerStream,
    node: NodeId,
    origin: ClientOrigin,
    acceptor: &Acceptor,
    cluster: &Cluster,
) -> io::Result<()> {
    if !confirm_serving(&mut stream, cluster).await? {
        return Ok(());
    }
    let Some(permit) = acceptor.shared.acquire_permit() else {
        acceptor.count_refusal(&origin.addr, "maxclients is reached");
        stream.write_all(MAXCLIENTS_REACHED).await?;
        return stream.shutdown().await;
    };
    stream.flush().await?;
    close_after_silence(&stream, session_timeout(acceptor))?;
    let own_address = SockRef::from(&stream).local_addr()?.as_socket();
    let info = ClientInfo {
        addr: origin.addr,
        laddr: origin.laddr,
        fd: stream.as_fd().as_raw_fd(),
        forwarded_to: own_address.map(|address| address.ip().to_canonical()),
        forwarded_by: Some(node),
        ..ClientInfo::default()
    };
    acceptor.start(NewClient { permit, info, flags: SessionFlags::empty(), socket: NewSocket::Peer(stream) });
    Ok(())
}

/// Tells the node that has opened `stream` that this one serves clients. False if it does not lead.
pub(super) async fn confirm_serving(stream: &mut PeerStream, cluster: &Cluster) -> io::Result<bool> {
    let mut leadership = cluster.leadership();
    // The node may have been elected, and not have applied all entries yet.
    let known = timeout(LEADER_TIMEOUT, leadership.wait_for(|leader| *leader != Leadership::Unknown)).await;
    let leads = known.is_ok_and(|leader| leader.is_ok_and(|leader| *leader == Leadership::Own));
    if leads {
        stream.write_u8(SERVING).await?;
    }
    Ok(leads)
}

/// A connection closes after the machine on its other side has not answered for this time. Only the leader knows
/// whether a lock depends on a connection, so this applies to all that are forwarded.
pub(super) fn session_timeout(acceptor: &Acceptor) -> Duration {
    Duration::from_millis(acceptor.shared.atomics.lock_session_timeout_ms.load(Ordering::Relaxed))
}

/// Reports when there is input, without reading it.
#[expect(deprecated, reason = "its replacement is unsafe, and requires only that the socket stays open")]
fn watch_input(socket: &impl AsFd) -> io::Result<AsyncFd<BorrowedFd<'_>>> {
    AsyncFd::with_interest(socket.as_fd(), Interest::READABLE)
}

/// Waits until the client has sent something. False if it has closed the connection instead.
async fn has_request(socket: &NewSocket) -> io::Result<bool> {
    let input = watch_input(socket)?;
    let peek = input.async_io(Interest::READABLE, |fd| SockRef::from(fd).peek(&mut [MaybeUninit::uninit()]));
    let count = match socket {
        // Its first bytes are those of the handshake.
        NewSocket::Tls(..) => timeout(HANDSHAKE_TIMEOUT, peek).await??,
        _ => peek.await?,
    };
    Ok(count > 0)
}

/// Returns when the client has closed the connection. After the leader has failed, thousands of clients may wait and
/// connect again after a second; their old connections must not delay the new ones. A client that has closed only its
/// sending side can still get a reply, so this first waits for [`HALF_CLOSED_TIMEOUT`].
async fn has_given_up(socket: &impl AsFd) -> io::Result<()> {
    sleep(HALF_CLOSED_TIMEOUT).await;
    let input = watch_input(socket)?;
    loop {
        let mut event = input.readable().await?;
        if event.ready().is_read_closed() {
            return Ok(());
        }
        event.clear_ready();
    }
}

/// Who serves a client.
pub(super) enum Leader<S> {
    /// This node.
    Own,
    /// Another node, to which this connection leads.
    Peer(NodeId, S),
}

/// Waits for a leader, and connects to it if it is another node. `None` if no node serves the client in time.
pub(super) async fn find_leader<S, F: Future<Output = io::Result<S>>>(
    leadership: &mut watch::Receiver<Leadership>,
    connect: impl Fn(NodeId) -> F,
) -> Option<Leader<S>> {
    loop {
        let known = *leadership.borrow_and_update();
        let found = async {
            match known {
                Leadership::Own => return Some(Leader::Own),
                Leadership::Unknown => sleep(LEADER_TIMEOUT).await,
                Leadership::Peer(node) => {
                    for _ in 0..ATTEMPTS {
                        match connect(node).await {
                            Ok(stream) => return Some(Leader::Peer(node, stream)),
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

/// Returns when clients of `node` must connect again: another node leads, or none has led for [`LEADER_TIMEOUT`]. The
/// machine of the old leader may have vanished without closing its connections. Otherwise it closes them itself, after
/// the last reply.
async fn has_ended(mut leadership: watch::Receiver<Leadership>, node: NodeId) {
    let same = Leadership::Peer(node);
    // Each fails only when the server ends.
    while leadership.wait_for(|leader| *leader != same).await.is_ok() {
        let news = timeout(LEADER_TIMEOUT, leadership.wait_for(|leader| *leader != Leadership::Unknown)).await;
        if !news.is_ok_and(|leader| leader.is_ok_and(|leader| *leader == same)) {
            return sleep(LAST_REPLIES_TIMEOUT).await;
        }
    }
}

/// Opens the socket of a client, and does the handshake if it uses TLS. The connection closes after the client's
/// machine has not answered for `silence`.
pub(super) async fn open(socket: NewSocket, silence: Duration) -> io::Result<Box<dyn Stream>> {
    Ok(match socket {
        NewSocket::Tcp(socket) => {
            close_after_silence(&socket, silence)?;
            Box::new(TcpStream::from_std(socket)?)
        }
        NewSocket::Tls(socket, config) => {
            close_after_silence(&socket, silence)?;
            Box::new(timeout(HANDSHAKE_TIMEOUT, tls::accept(TcpStream::from_std(socket)?, config)).await??)
        }
        NewSocket::Unix(socket) => Box::new(UnixStream::from_std(socket)?),
        NewSocket::Peer(stream) => Box::new(stream),
    })
}

/// Sends an error and closes the connection.
async fn refuse(socket: NewSocket, error: &[u8]) -> io::Result<()> {
    let mut stream = open(socket, CLOSE_TIMEOUT).await?;
    stream.write_all(error).await?;
    stream.shutdown().await?;
    // If the socket closed with input that was not read, the client could lose the error.
    let _ = timeout(CLOSE_TIMEOUT, tokio::io::copy(&mut stream, &mut sink())).await;
    Ok(())
}

/// Copies requests to the leader, and replies and messages to the client, until the leader closes the connection. It
/// does so after the last reply, when the client has closed it, or when `closes` becomes true. Also returns
/// if the future of `give_up` completes while the leader sends nothing.
///
/// After an error, this function closes the connection to the leader normally only if the client [`has_left`].
/// Otherwise the leader gets a reset, and keeps the session locks of the client. It also gets one if the client is
/// silent, because only the leader knows `lock-session-timeout` for certain: this node may lack entries.
async fn relay<F: Future<Output = ()>>(
    client: impl Stream,
    leader: impl Stream,
    mut closes: watch::Receiver<bool>,
    give_up: impl Fn() -> F,
) -> io::Result<()> {
    let (mut requests, mut client) = split(client);
    let (mut replies, mut leader) = split(leader);
    let requests = async {
        let ended = select! {
            copied = copy(&mut requests, &mut leader, pending) => copied,
            _ = closes.wait_for(|closes| *closes) => Err(io::ErrorKind::ConnectionAborted.into()),
        };
        match ended {
            Ok(()) => {}
            Err(error) if !has_left(&error) => return Err(error),
            // Either side may have failed. The leader may have sent an error before it closed the connection.
            Err(_) => drop(leader.shutdown().await),
        }
        pending().await
    };
    let ended = select! {
        ended = copy(&mut replies, &mut client, give_up) => ended,
        ended = requests => ended,
    };
    if ended.as_ref().is_err_and(has_left) {
        // The client has left, or the connection to the leader is broken already.
        let _ = timeout(CLOSE_TIMEOUT, leader.shutdown()).await;
    }
    ended
}

/// Copies bytes until the end of the stream, which it passes on. Reads nothing more while `to` accepts nothing.
/// Calls `give_up` each time that it waits for `from`, and ends if that future completes first.
async fn copy<F: Future<Output = ()>>(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    give_up: impl Fn() -> F,
) -> io::Result<()> {
    loop {
        let read = poll_fn(|cx| {
            BUFFER.with_borrow_mut(|buffer| {
                let mut buffer = ReadBuf::new(buffer);
                ready!(Pin::new(&mut *from).poll_read(cx, &mut buffer))?;
                let mut bytes = buffer.filled();
                while !bytes.is_empty()
                    && let Poll::Ready(written @ 1..) = Pin::new(&mut *to).poll_write(cx, bytes)?
                {
                    bytes = &bytes[written..];
                }
                Poll::Ready(io::Result::Ok((buffer.filled().len(), bytes.to_vec())))
            })
        });
        let (count, unsent) = select! {
            biased;
            read = read => read?,
            () = give_up() => return Ok(()),
        };
        to.write_all(&unsent).await?;
        if count == 0 {
            return to.shutdown().await;
        }
        to.flush().await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;
    use tokio::io::duplex;
    use tokio::net::TcpListener;

    /// Two connected sockets.
    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let near = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("a connection");
        (near, listener.accept().await.expect("a connection").0)
    }

    #[tokio::test]
    async fn clients_that_have_given_up_are_noticed() {
        let (mut client, near) = pair().await;
        let near = near.into_std().expect("a socket");
        client.write_all(b"PING").await.expect("sent");
        assert!(timeout(HALF_CLOSED_TIMEOUT * 3, has_given_up(&near)).await.is_err(), "it still waits");
        drop(client);
        timeout(HANDSHAKE_TIMEOUT, has_given_up(&near)).await.expect("noticed").expect("a socket");
    }

    #[tokio::test]
    async fn half_closed_client_gets_pending_replies() {
        let ((mut client, near), (far, mut leader)) = (pair().await, pair().await);
        let (_closes, receiver) = watch::channel(false);
        let relay = tokio::spawn(relay(near, far, receiver, pending));
        client.write_all(b"PING").await.expect("open");
        client.shutdown().await.expect("open");
        let mut request = String::new();
        leader.read_to_string(&mut request).await.expect("the end of the requests");
        assert_eq!(request, "PING");
        leader.write_all(b"+PONG").await.expect("open");
        drop(leader);
        let mut reply = String::new();
        client.read_to_string(&mut reply).await.expect("the end of the replies");
        assert_eq!(reply, "+PONG");
        assert!(relay.await.expect("no panic").is_ok());
    }

    #[tokio::test]
    async fn slow_reader_stops_the_sender_and_loses_nothing() {
        let ((mut client, near), (far, mut leader)) = (duplex(1000), duplex(1000));
        let (_closes, receiver) = watch::channel(false);
        tokio::spawn(relay(near, far, receiver, pending));
        let sent = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&sent);
        tokio::spawn(async move {
            for number in 0..1_000_000_u32 {
                leader.write_all(&number.to_le_bytes()).await.expect("open");
                count.fetch_add(4, Ordering::Relaxed);
            }
        });
        sleep(Duration::from_millis(50)).await;
        assert!(sent.load(Ordering::Relaxed) < 200_000, "the relay buffers at most a read");
        for number in 0..1_000_000 {
            assert_eq!(client.read_u32_le().await.expect("open"), number);
        }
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
        let (found, ()) = tokio::join!(find_leader(&mut leadership, connect), change);
        assert!(matches!(found, Some(Leader::Peer(3, 3))));
        let refused = |_| async { Err::<(), _>(io::ErrorKind::ConnectionRefused.into()) };
        assert!(find_leader(&mut leadership, refused).await.is_none());
    }

    #[tokio::test]
    async fn connections_survive_a_moment_without_a_leader() {
        let (news, leadership) = watch::channel(Leadership::Peer(1));
        let mut ended = tokio::spawn(has_ended(leadership, 1));
        for leader in [Leadership::Unknown, Leadership::Peer(1)] {
            news.send_replace(leader);
            assert!(timeout(Duration::from_millis(50), &mut ended).await.is_err(), "node 1 leads again");
        }
        news.send_replace(Leadership::Peer(2));
        ended.await.expect("no panic");
        let (_news, leadership) = watch::channel(Leadership::Unknown);
        timeout(2 * LEADER_TIMEOUT, has_ended(leadership, 1)).await.expect("no node leads");
    }
}
