//! TLS for the subcommands that are clients. Unlike a node of a cluster, they check the name of the server.

use super::outgoing::{Trust, outgoing_config};
use crate::config::Tls;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The certificates of a client.
#[derive(Clone)]
pub(crate) struct Connector(TlsConnector);

impl Connector {
    /// Trusts the authorities in `ca_file`, or else those of the system. `own` are the files with the certificate and
    /// the private key of the client.
    ///
    /// # Errors
    /// An invalid file, in one line.
    pub(crate) fn new(ca_file: Option<&Path>, own: Option<(&Path, &Path)>) -> Result<Self, String> {
        Self::trusting(Trust::Name, ca_file, own)
    }

    /// Like [`Connector::new`], with another rule for the certificate of the server.
    pub(crate) fn trusting(trust: Trust, ca_file: Option<&Path>, own: Option<(&Path, &Path)>) -> Result<Self, String> {
        let (cert_file, key_file) = own.map(|(cert, key)| (cert.to_owned(), key.to_owned())).unzip();
        let tls = Tls { ca_cert_file: ca_file.map(Path::to_owned), cert_file, key_file, ..Tls::default() };
        Ok(Self(Arc::new(outgoing_config(&tls, trust)?).into()))
    }

    /// A connector whose handshakes say that the client is an operator's tool.
    pub(crate) fn announcing_operator(&self) -> Self {
        let mut config = ClientConfig::clone(self.0.config());
        config.alpn_protocols = vec![super::OPERATOR_PROTOCOL.to_vec()];
        Self(Arc::new(config).into())
    }

    /// Whether both are copies of one connector.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(self.0.config(), other.0.config())
    }

    /// Does the handshake with a server whose certificate must be valid for `host`.
    pub(crate) async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        self.0.connect(ServerName::try_from(host.to_owned()).map_err(io::Error::other)?, stream).await
    }
}
