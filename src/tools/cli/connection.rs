//! One connection of a subcommand to a server. It has no timeouts, and repeats nothing.

use super::address::Address;
use super::frames::{Scanner, push_request};
use crate::agent_protocol::Buffer;
use crate::node::net::endpoint::Stream;
use crate::node::net::stream::poll_read_with;
use crate::node::net::tls::{Connector, Side};
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWriteExt;

/// The name and the arguments of a command.
pub(super) type Request = Vec<Vec<u8>>;

/// Why a request has no result.
#[derive(Debug, Clone)]
pub(super) enum Failure {
    /// Nothing accepts a connection at the address, or it does not speak the protocol.
    Unreachable(String, Symptom),
    /// The connection has closed or hangs. The request may have run.
    Interrupted(String, Symptom),
    /// The server has replied with this error.
    Refused(String),
    /// The server shares no locks with the other addresses, so it has not got the request.
    Separate(String),
}

/// How a connection has failed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Symptom {
    NoListener,
    /// The server has not answered a request or a TLS handshake.
    NoReply,
    Closed,
    OtherProtocol,
    Other,
}

impl Symptom {
    fn of(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::NoListener,
            io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe | io::ErrorKind::UnexpectedEof => Self::Closed,
            _ => Self::Other,
        }
    }
}

impl Failure {
    pub(super) fn unreachable(side: Side, error: &io::Error) -> Self {
        Self::Unreachable(side.explain(error), Symptom::of(error))
    }

    fn of_transfer(side: Side, error: &io::Error) -> Self {
        match error.kind() {
            // In TLS 1.3, a client learns only after the handshake that the server refuses its certificate.
            io::ErrorKind::InvalidData => Self::unreachable(side, error),
            _ => Self::Interrupted(side.explain(error), Symptom::of(error)),
        }
    }

    pub(super) fn no_reply() -> Self {
        Self::Interrupted("no reply".to_owned(), Symptom::NoReply)
    }

    fn foreign() -> Self {
        Self::Unreachable("the reply is not in the Redis protocol".to_owned(), Symptom::OtherProtocol)
    }

    pub(super) fn is_refused_login(&self) -> bool {
        matches!(self, Self::Refused(error) if error.starts_with("NOAUTH") || error.starts_with("WRONGPASS"))
    }

    /// Whether the error has a code with which a node without a leader refuses requests. So does a replica.
    pub(super) fn may_lack_leader(&self) -> bool {
        matches!(self, Self::Refused(error) if error.starts_with("READONLY") || error.starts_with("CLUSTERDOWN"))
    }

    pub(super) fn symptom(&self) -> Symptom {
        match self {
            Self::Unreachable(_, symptom) | Self::Interrupted(_, symptom) => *symptom,
            Self::Refused(_) | Self::Separate(_) => Symptom::Other,
        }
    }

    pub(super) fn text(&self) -> &str {
        let (Self::Unreachable(text, _) | Self::Interrupted(text, _) | Self::Refused(text) | Self::Separate(text)) =
            self;
        text
    }
}

/// If a future of it is dropped, the connection must be dropped, too.
pub(super) struct Connection {
    pub(super) stream: Box<dyn Stream>,
    /// What was received, and not yet read.
    pub(super) input: Buffer,
    scanner: Scanner,
    /// Decides which options an error of TLS names.
    side: Side,
}

impl Connection {
    /// A connection without a login.
    pub(super) fn over(stream: Box<dyn Stream>, side: Side) -> Self {
        Self { stream, input: Buffer::default(), scanner: Scanner::default(), side }
    }

    /// Connects, logs in, selects the database, and names this program. `tls` is needed if the address uses TLS.
    pub(super) async fn open(address: &Address, tls: Option<&Connector>, name: Option<&[u8]>) -> Result<Self, Failure> {
        let mut connection = Self::connect(address, tls).await?;
        // Unlike CLIENT SETNAME, this needs no permission. At `maxclients`, the server looks for it in the first write.
        let hello = name.map(|name| [b"HELLO", &b"2"[..], b"SETNAME", name].map(Vec::from).to_vec());
        connection.log_in_with(address, hello.as_deref()).await?;
        if hello.is_some() {
            connection.read().await?;
        }
        if address.db != 0 {
            connection.call(&[b"SELECT".to_vec(), address.db.to_string().into()]).await?;
        }
        // The server tells a forced release from that of the holder by this name. The user may lack the right.
        match connection.call(&["CLIENT", "SETINFO", "lib-name", "holdfast"].map(Vec::<u8>::from)).await {
            Err(Failure::Refused(error)) if !refuses_connection(&error) => {}
            reply => drop(reply?),
        }
        Ok(connection)
    }

    /// Sends the login and `request` in one write, as a node without a leader requires. Also returns the reply.
    pub(super) async fn open_with(
        address: &Address,
        tls: Option<&Connector>,
        request: &[Vec<u8>],
    ) -> Result<(Self, OwnedFrame), Failure> {
        let mut connection = Self::connect(address, tls).await?;
        connection.log_in_with(address, Some(request)).await?;
        let reply = connection.read().await?;
        Ok((connection, reply))
    }

    /// Sends the login of `address`, if it has one, in one write with `request`. The caller reads the reply to that.
    pub(super) async fn log_in_with(&mut self, address: &Address, request: Option<&[Vec<u8>]>) -> Result<(), Failure> {
        let login = login(address);
        self.send(login.as_deref().into_iter().chain(request)).await?;
        if login.is_some() { check_login(self.read().await) } else { Ok(()) }
    }

    async fn connect(address: &Address, tls: Option<&Connector>) -> Result<Self, Failure> {
        let connected = address.socket.connect_with_reset(tls).await;
        let stream = connected.map_err(|error| Failure::unreachable(Side::Client, &error))?;
        Ok(Self::over(stream, Side::Client))
    }

    /// Sends a request and reads its reply.
    pub(super) async fn call(&mut self, request: &[Vec<u8>]) -> Result<OwnedFrame, Failure> {
        self.send([request]).await?;
        self.read().await
    }

    async fn send(&mut self, requests: impl IntoIterator<Item = &[Vec<u8>]>) -> Result<(), Failure> {
        let mut bytes = Vec::new();
        for request in requests {
            push_request(&mut bytes, &Vec::from_iter(request.iter().map(Vec::as_slice)));
        }
        self.send_encoded(&bytes).await
    }

    pub(super) async fn send_encoded(&mut self, requests: &[u8]) -> Result<(), Failure> {
        self.stream.write_all(requests).await.map_err(|error| Failure::of_transfer(self.side, &error))?;
        self.stream.flush().await.map_err(|error| Failure::of_transfer(self.side, &error))
    }

    /// The next reply, which must be in RESP2.
    pub(super) async fn read(&mut self) -> Result<OwnedFrame, Failure> {
        match self.read_with(decode).await? {
            Ok(Some((OwnedFrame::Error(error), _))) => Err(Failure::Refused(error)),
            Ok(Some((reply, _))) => Ok(reply),
            Ok(None) | Err(_) => Err(Failure::foreign()),
        }
    }

    /// Passes the next frame to `take`, without decoding it.
    pub(super) async fn read_with<T>(&mut self, take: impl FnOnce(&[u8]) -> T) -> Result<T, Failure> {
        loop {
            if let Some(length) = self.scan()? {
                let taken = take(&self.input[..length]);
                self.input.advance(length);
                return Ok(taken);
            }
            self.fill().await?;
        }
    }

    /// The length of the first frame of the input, if that is complete. The caller must remove it.
    pub(super) fn scan(&mut self) -> Result<Option<usize>, Failure> {
        self.scanner.scan(&self.input).map_err(|_| Failure::foreign())
    }

    /// Sends SYNC. The caller reads the reply with [`Connection::read_image_length`] and [`Connection::read_bytes`].
    pub(super) async fn send_sync(&mut self) -> Result<(), Failure> {
        self.send([&[b"SYNC".to_vec()][..]]).await
    }

    /// `None` for one of the empty lines that a server sends until its image is complete.
    pub(super) async fn read_image_length(&mut self) -> Result<Option<usize>, Failure> {
        let end = loop {
            match self.input.iter().position(|byte| *byte == b'\n') {
                Some(end) => break end,
                None => self.fill().await?,
            }
        };

        let line = self.read_bytes(end + 1).await?;
        match String::from_utf8_lossy(&line).trim_end().split_at_checked(1) {
            Some(("$", length)) => length.parse().map(Some).map_err(|_| Failure::foreign()),
            Some(("-", error)) => Err(Failure::Refused(error.to_owned())),
            Some(_) => Err(Failure::foreign()),
            None => Ok(None),
        }
    }

    /// At least one byte, and at most `length_max`.
    pub(super) async fn read_bytes(&mut self, length_max: usize) -> Result<Vec<u8>, Failure> {
        if self.input.is_empty() {
            self.fill().await?;
        }
        let bytes = self.input[..length_max.min(self.input.len())].to_vec();
        self.input.advance(bytes.len());
        Ok(bytes)
    }

    pub(super) async fn fill(&mut self) -> Result<(), Failure> {
        poll_fn(|cx| self.poll_fill(cx)).await
    }

    /// Reads once. The end of the input is an error.
    pub(super) fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        let read = ready!(poll_read_with(&mut self.stream, cx, |bytes| self.input.push(bytes)));
        let read = read.map_err(|error| Failure::of_transfer(self.side, &error))?;
        let closed = || Failure::Interrupted("the server has closed the connection".to_owned(), Symptom::Closed);
        Poll::Ready(read.ok_or_else(closed))
    }
}

/// The request AUTH, if the address has a user or a password.
pub(super) fn login(address: &Address) -> Option<Request> {
    let words = [Some(b"AUTH".to_vec()), address.user.clone(), Some(address.password.clone().unwrap_or_default())];
    (address.user.is_some() || address.password.is_some()).then(|| words.into_iter().flatten().collect())
}

fn check_login(reply: Result<OwnedFrame, Failure>) -> Result<(), Failure> {
    match reply {
        // The password may be set for other servers. redis-cli continues, too.
        Err(Failure::Refused(error)) if error.contains("without any password configured") => Ok(()),
        reply => reply.map(drop),
    }
}

/// Whether the server sends this error to a new connection, whatever its request, and then closes it.
fn refuses_connection(error: &str) -> bool {
    ["DENIED", "ERR max number of clients", "READONLY", "LOADING", "CLUSTERDOWN"]
        .iter()
        .any(|start| error.starts_with(start))
}
