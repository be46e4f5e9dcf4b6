//! TLS with rustls. `certificates` loads certificates and keys; `socket` encrypts a TCP connection, `peers` one
//! between two nodes of a cluster. `pacing` lets other tasks run between handshakes.

mod certificates;
mod pacing;
mod peers;
mod socket;

pub(super) use certificates::server_config;
use pacing::YieldingReader;
pub(super) use pacing::pace;
pub(super) use peers::{PeerTls, session_key};
pub(super) use rustls::ServerConfig;
pub(super) use socket::{TlsReader, TlsWriter, refuse, split, split_session};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, join};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// The server closes a connection whose handshake takes longer, because it counts towards `maxclients`.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Does the handshake of a connection that is not split into halves.
pub(super) async fn accept(stream: TcpStream, config: Arc<ServerConfig>) -> io::Result<impl AsyncRead + AsyncWrite> {
    let (reader, writer) = stream.into_split();
    pace(TlsAcceptor::from(config).accept(join(YieldingReader::new(reader), writer))).await
}
