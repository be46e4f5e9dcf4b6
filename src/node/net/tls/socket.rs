//! A TCP socket with TLS, in two halves.
//!
//! Both halves share one TLS session under a lock. A thread encrypts a record and writes it to the socket under the
//! same lock, so records are sent in the order in which they were encrypted. Bytes that the socket does not accept stay
//! in the session and count as written. The next write, from any thread, starts with them.

use super::{OPERATOR_PROTOCOL, ServerConfig, Side};
use crate::base::limits::TLS_HANDSHAKE_BYTES_MAX;
use crate::node::net::tcp_io;
use parking_lot::Mutex;
use rustls::ServerConnection;
use rustls::pki_types::CertificateDer;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice, Read, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use tokio::net::{TcpStream, tcp};

/// The greatest size of a TLS record: 16 KiB of plaintext, plus encryption and header.
const MAX_RECORD_BYTES: usize = 16 * 1024 + 2048 + 5;

/// The greatest size of one read from the socket.
const MAX_READ_BYTES: usize = 32 * 1024;

/// The greatest amount of plaintext that is encrypted at once. The socket must accept it before more is encrypted.
const MAX_WRITE_BYTES: usize = 64 * 1024;

thread_local! {
    static CIPHERTEXT: RefCell<Vec<u8>> = RefCell::new(vec![0; MAX_READ_BYTES]);
}

/// The reading half.
pub(crate) struct TlsReader {
    half: tcp::OwnedReadHalf,
    session: Arc<Mutex<ServerConnection>>,
    has_announced_operator: Arc<AtomicBool>,
    /// The peer has closed its sending side.
    ended: bool,
    /// The bytes that were received since the last plaintext. The session may keep them.
    pub(crate) buffered_bytes: usize,
}

/// The writing half. Sends `close_notify` when dropped.
pub(crate) struct TlsWriter {
    half: tcp::OwnedWriteHalf,
    session: Arc<Mutex<ServerConnection>>,
    has_announced_operator: Arc<AtomicBool>,
}

/// Starts a TLS session on an accepted connection. The first reads do the handshake.
pub(crate) fn split(stream: TcpStream, config: Arc<ServerConfig>) -> io::Result<(TlsReader, TlsWriter)> {
    Ok(split_session(stream, ServerConnection::new(config).map_err(io::Error::other)?))
}

/// Continues a TLS session that contains no unread plaintext.
pub(crate) fn split_session(stream: TcpStream, mut session: ServerConnection) -> (TlsReader, TlsWriter) {
    // No limit is needed, because the writing half encrypts only when the socket has accepted everything before.
    session.set_buffer_limit(None);
    let session = Arc::new(Mutex::new(session));
    let (read_half, write_half) = stream.into_split();
    let has_announced_operator = Arc::default();
    let reader = TlsReader {
        half: read_half,
        session: Arc::clone(&session),
        has_announced_operator: Arc::clone(&has_announced_operator),
        ended: false,
        buffered_bytes: 0,
    };
    (reader, TlsWriter { half: write_half, session, has_announced_operator })
}

/// Does the handshake, sends `error` and closes the connection.
pub(crate) async fn refuse(stream: TcpStream, config: Arc<ServerConfig>, error: &[u8]) -> io::Result<()> {
    let (mut reader, writer) = split(stream, config)?;
    writer.try_write(error)?;
    let mut ignored = vec![0; 2 * MAX_RECORD_BYTES];
    // The session sends the error at the end of the handshake, that is, before this read can return a request.
    poll_fn(|cx| reader.poll_read(cx, &mut ignored, MAX_READ_BYTES)).await.map(drop)
}

impl TlsReader {
    /// Reads available plaintext; 0 bytes at the end of the stream. Also answers messages of the TLS protocol. `out`
    /// must be larger than a record. Reads at most `bytes_max` from the socket. Logs a failed handshake.
    pub(crate) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        out: &mut [u8],
        bytes_max: usize,
    ) -> Poll<io::Result<usize>> {
        // `out` has space for this read and for a record that was incomplete before it, so no plaintext stays in the
        // session.
        debug_assert!(out.len() > MAX_RECORD_BYTES, "the buffer is larger than a record");
        let room = out.len().saturating_sub(MAX_RECORD_BYTES).min(MAX_READ_BYTES).min(bytes_max);
        while !self.ended {
            let mut has_more = false;
            let count = CIPHERTEXT.with_borrow_mut(|bytes| {
                let count = ready!(tcp_io::poll_read(self.half.as_ref(), cx, &mut bytes[..room]))?;
                (self.ended, has_more) = (count == 0, count == room);
                self.buffered_bytes = TLS_HANDSHAKE_BYTES_MAX.min(self.buffered_bytes + count);
                Poll::Ready(self.decrypt(&bytes[..count], out))
            });
            let count = ready!(count).inspect_err(|error| self.log_error(error))?;
            if count > 0 {
                self.buffered_bytes = 0;
                return Poll::Ready(Ok(count));
            }
            ready!(self.poll_flush(cx))?;
            if has_more {
                // Otherwise a peer that sends only key updates and empty records would occupy this thread.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
        Poll::Ready(Ok(0))
    }

    /// Registers the socket of both halves with the reactor of the current tokio runtime.
    pub(crate) fn register_again(&mut self, writer: &mut TlsWriter) -> io::Result<()> {
        let (read_half, write_half) =
            TcpStream::from_std(writer.socket().as_fd().try_clone_to_owned()?.into())?.into_split();
        self.half = read_half;
        // Dropping it would end the stream.
        std::mem::replace(&mut writer.half, write_half).forget();
        Ok(())
    }

    /// Ready when more can be written.
    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.half.as_ref().poll_write_ready(cx)
    }

    /// Decrypts `bytes`, together with an incomplete record before them, into `out`. Returns the length of the
    /// plaintext.
    fn decrypt(&mut self, mut bytes: &[u8], out: &mut [u8]) -> io::Result<usize> {
        let mut session = self.session.lock();
        // The server negotiates no protocol, because rustls would then refuse a client that offers only others. So the
        // session does not keep the offer, but the ClientHello has it in plain text.
        if session.is_handshaking() && memchr::memmem::find(bytes, OPERATOR_PROTOCOL).is_some() {
            self.has_announced_operator.store(true, Ordering::Relaxed);
        }

        let mut filled = 0;
        while !bytes.is_empty() && session.read_tls(&mut bytes)? > 0 {
            match session.process_new_packets() {
                Ok(state) => {
                    if state.plaintext_bytes_to_read() > 0 {
                        filled += session.reader().read(&mut out[filled..])?;
                    }
                    self.ended |= state.peer_has_closed();
                }
                Err(error) => {
                    // Sends a TLS alert with the reason, except to a peer that does not use TLS: it would take the
                    // alert for a reply.
                    if !(session.is_handshaking() && matches!(error, rustls::Error::InvalidMessage(_))) {
                        let _ = drain(&mut session, self.half.as_ref());
                    }
                    return Err(io::Error::new(io::ErrorKind::InvalidData, error));
                }
            }
        }
        if session.is_handshaking() && self.buffered_bytes == TLS_HANDSHAKE_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the handshake is longer than 32 KB"));
        }

        // The session tickets must not wait for the reply to a request that came with the end of the handshake, because
        // they would count as unsent output for as long. The next write reports an error of the socket.
        let _ = drain(&mut session, self.half.as_ref());
        Ok(filled)
    }

    /// Ready when all answers of the TLS protocol are sent. The reader reads nothing before that.
    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            match drain(&mut self.session.lock(), self.half.as_ref()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                done => return Poll::Ready(done),
            }
            ready!(self.poll_write_ready(cx))?;
        }
    }

    fn log_error(&self, error: &io::Error) {
        let error = Side::Server.explain(error);
        let peer = self.half.peer_addr().map_or_else(|_| "unknown".to_owned(), |addr| addr.to_string());
        if self.session.lock().is_handshaking() {
            tracing::warn!(limited = true, "Error accepting a client connection: {error} (addr={peer})");
        } else {
            tracing::debug!("Reading from client: {error} (addr={peer})");
        }
    }
}

impl TlsWriter {
    /// Encrypts some of `bytes` and writes as much as the socket accepts. Returns how many bytes were encrypted.
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut session = self.session.lock();
        drain(&mut session, self.half.as_ref())?;
        let count = session.writer().write(&bytes[..bytes.len().min(MAX_WRITE_BYTES)])?;
        match drain(&mut session, self.half.as_ref()) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(count),
        }
    }

    /// Writes encrypted bytes that the socket has not accepted yet.
    pub(crate) fn try_flush(&self) -> io::Result<()> {
        drain(&mut self.session.lock(), self.half.as_ref())
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        self.half.as_ref()
    }

    /// Whether the socket has not accepted all encrypted bytes.
    pub(crate) fn has_output(&self) -> bool {
        self.session.lock().wants_write()
    }

    pub(super) fn peer_certificates(&self) -> Vec<CertificateDer<'static>> {
        self.session.lock().peer_certificates().unwrap_or_default().to_vec()
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        self.session.lock().is_handshaking()
    }

    pub(crate) fn has_announced_operator(&self) -> bool {
        self.has_announced_operator.load(Ordering::Relaxed)
    }
}

impl Drop for TlsWriter {
    fn drop(&mut self) {
        // Now, because dropping `half` ends the stream.
        let mut session = self.session.lock();
        if !session.is_handshaking() {
            session.send_close_notify();
            // Fails if the peer is gone or its buffer is full; the stream then ends without `close_notify`.
            let _ = drain(&mut session, self.half.as_ref());
        }
    }
}

/// Writes all encrypted bytes to the socket. An error of kind `WouldBlock` if the socket does not accept all.
fn drain(session: &mut ServerConnection, socket: &TcpStream) -> io::Result<()> {
    while session.wants_write() {
        if session.write_tls(&mut NonBlocking(socket))? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    Ok(())
}

/// Writes to a socket without waiting.
struct NonBlocking<'a>(&'a TcpStream);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    #[tokio::test]
    async fn reader_yields_while_the_input_contains_no_plaintext() -> io::Result<()> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let mut client = std::net::TcpStream::connect(listener.local_addr()?)?;
        let start_of_record = [22, 3, 3, 16, 0, 1, 0, 15];
        client.write_all(&start_of_record)?;
        let (stream, _) = listener.accept().await?;
        stream.readable().await?;
        let no_certificate = Arc::new(rustls::server::ResolvesServerCertUsingSni::new());
        let config = ServerConfig::builder_with_provider(super::super::certificates::provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_no_client_auth()
            .with_cert_resolver(no_certificate);
        let (mut reader, writer) = split(stream, Arc::new(config))?;
        // With this buffer, each read from the socket takes one byte.
        assert!(
            reader
                .poll_read(&mut Context::from_waker(Waker::noop()), &mut [0; MAX_RECORD_BYTES + 1], MAX_READ_BYTES)
                .is_pending()
        );
        assert_eq!(writer.socket().try_read(&mut [0; 100])?, start_of_record.len() - 1);
        Ok(())
    }
}
