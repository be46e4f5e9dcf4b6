//! TLS on a blocking connection to the source of REPLICAOF.

use super::outgoing::{Trust, outgoing_config};
use crate::config::Tls;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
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
    if !checks_name && tls.ca_cert_file.is_none() && tls.ca_cert_dir.is_none() {
        // Anyone can get a certificate from a public authority.
        return Err(io::Error::other("source-tls any-name needs tls-ca-cert-file or tls-ca-cert-dir"));
    }

    let trust = if checks_name { Trust::Name } else { Trust::AnyName };
    let config = outgoing_config(tls, trust).map_err(io::Error::other)?;
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut session = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
    while session.is_handshaking() {
        session.complete_io(&mut socket)?;
    }
    Ok(StreamOwned::new(session, socket))
}
