//! TLS on a blocking connection to the source of REPLICAOF.

use super::certificates::{AnyName, identity, provider, roots, versions};
use crate::config::Tls;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

/// Does the handshake with `host`. Unless `checks_name` is set, its certificate may have any name.
///
/// # Errors
/// An invalid setting or file, a certificate that is refused, or the error of the socket.
pub(crate) fn connect_to_source(
    mut socket: TcpStream,
    host: &str,
    tls: &Tls,
    checks_name: bool,
) -> io::Result<impl Read + Write + Send + use<>> {
    let config = client_config(tls, checks_name).map_err(io::Error::other)?;
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut session = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
    while session.is_handshaking() {
        session.complete_io(&mut socket)?;
    }
    Ok(StreamOwned::new(session, socket))
}

fn client_config(tls: &Tls, checks_name: bool) -> Result<ClientConfig, String> {
    let (provider, mut roots) = (provider(), roots(tls)?);
    if tls.ca_cert_file.is_none() && tls.ca_cert_dir.is_none() {
        if !checks_name {
            // Anyone can get a certificate from a public authority.
            return Err("source-tls any-name needs tls-ca-cert-file or tls-ca-cert-dir".to_owned());
        }
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
    let verifier = verifier.build().map_err(|error| format!("Failed to configure CA certificates: {error}"))?;
    let verifier: Arc<dyn ServerCertVerifier> = if checks_name { verifier } else { Arc::new(AnyName(verifier)) };
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions(&tls.protocols)?)
        .map_err(|error| format!("Failed to configure protocols: {error}"))?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let Some((cert_file, key_file)) = tls.cert_file.as_ref().zip(tls.key_file.as_ref()) else {
        return Ok(builder.with_no_client_auth());
    };
    let identity = identity(cert_file, key_file, &tls.key_file_pass, &provider)?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
}
