//! TLS with rustls. `certificates` loads certificates and keys; `socket` encrypts a TCP connection, `peers` one
//! between two nodes of a cluster, `connector` one of a subcommand, `source` one to the source of REPLICAOF.
//! `outgoing` configures these three. `https` accepts clients of the HTTP port. `pacing` lets other tasks run between
//! handshakes. `expiry` reads how long the own certificate is valid, and `renewal` notices a new one. `errors` explains
//! a failure.

mod certificates;
mod connector;
mod errors;
mod expiry;
mod https;
mod outgoing;
mod pacing;
mod peers;
mod renewal;
mod socket;
mod source;

use certificates::server_config;
pub(crate) use connector::Connector;
pub(crate) use errors::Side;
pub(crate) use expiry::expiry_s;
pub(crate) use https::PortTls;
pub(crate) use outgoing::Trust;
use pacing::YieldingReader;
pub(crate) use pacing::pace;
pub(crate) use peers::{PeerTls, is_damaged, session_key};
pub(crate) use renewal::Renewal;
pub(crate) use rustls::ServerConfig;
pub(crate) use socket::{TlsReader, TlsWriter, refuse, split};
pub(crate) use source::connect_to_source;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite, join};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// The protocol (ALPN) that an operator's tool offers, so that a server at `maxclients` lets it finish the handshake.
const OPERATOR_PROTOCOL: &[u8] = b"holdfast-operator";

/// Does the handshake of a connection that is not split into halves.
pub(crate) async fn accept(stream: TcpStream, config: Arc<ServerConfig>) -> io::Result<impl AsyncRead + AsyncWrite> {
    let (reader, writer) = stream.into_split();
    pace(TlsAcceptor::from(config).accept(join(YieldingReader::new(reader), writer))).await
}
