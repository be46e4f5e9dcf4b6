//! TLS between the nodes of a cluster. Both sides need a certificate of the configured authorities.
//!
//! As in Redis, the name in a certificate does not matter: nodes also prove that they know the shared secret, for this
//! very session.

use super::certificates::{client_config, server_config};
use super::errors::tls_error;
use crate::config::{ClientCerts, Config, Tls};
use rustls::pki_types::ServerName;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// Opens encrypted connections between nodes.
#[derive(Clone)]
pub(crate) struct PeerTls {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    /// Whether this node opens its connections with TLS. If that fails, it never tries without.
    pub(crate) connects: bool,
    /// Whether other nodes may connect without TLS.
    is_optional: bool,
}

impl PeerTls {
    /// Reads the certificates that the settings name. `None` without `tls-cluster` and `tls-cluster-optional`.
    ///
    /// # Errors
    /// As [`server_config`].
    pub(crate) fn new(config: &Config) -> Result<Option<Self>, String> {
        let (connects, is_optional) = (config.cluster.tls, config.is_cluster_tls_optional());
        if !config.is_clustered() || !(connects || is_optional) {
            return Ok(None);
        }
        let tls = Tls { auth_clients: ClientCerts::Required, ..config.tls.clone() };
        Ok(Some(Self {
            acceptor: server_config(&tls)?.into(),
            connector: Arc::new(client_config(&tls)?).into(),
            connects,
            is_optional,
        }))
    }

    /// Whether a connection that another node has opened needs [`PeerTls::accept`].
    pub(crate) async fn applies_to(&self, stream: &TcpStream) -> io::Result<bool> {
        /// The first byte of TLS. A greeting begins with its length, which is another number.
        const HANDSHAKE_RECORD: u8 = 22;
        let mut first = [0];
        Ok(!self.is_optional || stream.peek(&mut first).await? == 1 && first == [HANDSHAKE_RECORD])
    }

    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        Ok(self.acceptor.accept(stream).await?.into())
    }

    pub(crate) async fn connect(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        // A resumed session needs no signatures, which take milliseconds with RSA. rustls keeps only eight tickets for
        // each name, and a follower opens more connections at the same time. So the node uses several names in turn.
        const NAMES: u32 = 4;
        static CONNECTIONS: AtomicU32 = AtomicU32::new(0);
        let any_name = ServerName::from(Ipv4Addr::from_bits(CONNECTIONS.fetch_add(1, Ordering::Relaxed) % NAMES));
        Ok(self.connector.connect(any_name, stream).await?.into())
    }
}

/// Bytes that only the two sides of this session know.
pub(crate) fn session_key(stream: &TlsStream<TcpStream>) -> io::Result<[u8; 32]> {
    let (key, label) = ([0; 32], b"EXPERIMENTAL holdfast cluster");
    let exported = match stream {
        TlsStream::Client(stream) => stream.get_ref().1.export_keying_material(key, label, None),
        TlsStream::Server(stream) => stream.get_ref().1.export_keying_material(key, label, None),
    };
    exported.map_err(io::Error::other)
}

/// Whether a read has failed because a record was damaged on its way.
pub(crate) fn is_damaged(error: &io::Error) -> bool {
    use rustls::Error::{DecryptError, InvalidMessage, PeerSentOversizedRecord};
    matches!(tls_error(error), Some(DecryptError | InvalidMessage(_) | PeerSentOversizedRecord))
}
