//! TLS for the subcommands that are clients. Unlike a node of a cluster, they check the name of the server.

use super::certificates::{identity, provider, roots};
use crate::config::Tls;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, RootCertStore};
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
        let authorities = match ca_file {
            Some(file) => roots(&Tls { ca_cert_file: Some(file.to_owned()), ..Tls::default() })?,
            None => {
                let mut authorities = RootCertStore::empty();
                authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
                authorities
            }
        };
        let provider = provider();
        let own = own.map(|(cert_file, key_file)| identity(cert_file, key_file, b"", &provider)).transpose()?;
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| error.to_string())?.with_root_certificates(authorities);
        let config = match own {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => builder.with_no_client_auth(),
        };
        Ok(Self(Arc::new(config).into()))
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
