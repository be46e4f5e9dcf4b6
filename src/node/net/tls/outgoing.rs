//! The TLS configuration of each connection that holdfast opens: to another node, to a source, or as a subcommand.

use super::certificates::{
    certificates, delegate_signatures, first_intermediates, identity, provider, roots, versions,
};
use super::expiry::has_expired;
use crate::config::Tls;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use std::sync::Arc;

/// Which certificate a server may have.
#[derive(Clone, Copy)]
pub(crate) enum Trust {
    /// One that a trusted CA has issued for the name of the server. Without a configured CA, those of the system count.
    Name,
    /// Like `Name`, or exactly one of the certificates in the CA file, whatever its names.
    NameOrPinned,
    /// One that a configured CA has issued, for any name.
    AnyName,
}

/// # Errors
/// An invalid setting or file, in one line.
pub(super) fn outgoing_config(tls: &Tls, trust: Trust) -> Result<ClientConfig, String> {
    let mut roots = roots(tls)?;
    if tls.ca_cert_file.is_none() && tls.ca_cert_dir.is_none() && !matches!(trust, Trust::AnyName) {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    let roots = Arc::new(roots);

    let provider = provider();
    let verifier = || {
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        verifier.build().map_err(|error| format!("Failed to configure CA certificates: {error}"))
    };
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions(&tls.protocols)?)
        .map_err(|error| format!("Failed to configure protocols: {error}"))?;
    let builder = match (trust, &tls.ca_cert_file) {
        (Trust::AnyName, _) => builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyName(verifier()?))),
        (Trust::NameOrPinned, Some(file)) => {
            builder.dangerous().with_custom_certificate_verifier(Arc::new(Pinned(verifier()?, certificates(file)?)))
        }
        _ => builder.with_root_certificates(roots),
    };

    let Some((cert_file, key_file)) = tls.cert_file.as_ref().zip(tls.key_file.as_ref()) else {
        return Ok(builder.with_no_client_auth());
    };
    let identity = identity(cert_file, key_file, &tls.key_file_pass, &provider)?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
}

/// Checks a certificate, but not the name in it.
#[derive(Debug)]
struct AnyName(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use CertificateError::{NotValidForName, NotValidForNameContext};
        match self.0.verify_server_cert(certificate, &first_intermediates(intermediates), name, ocsp, now) {
            // The name is checked last.
            Err(Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
                Ok(ServerCertVerified::assertion())
            }
            checked => checked,
        }
    }

    delegate_signatures!();
}

/// Also accepts these certificates. The handshake still proves that the server has the private key.
#[derive(Debug)]
struct Pinned(Arc<WebPkiServerVerifier>, Vec<CertificateDer<'static>>);

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.1.contains(certificate) {
            return self.0.verify_server_cert(certificate, intermediates, name, ocsp, now);
        }
        if has_expired(certificate, now.as_secs() as i64) {
            return Err(CertificateError::Expired.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    delegate_signatures!();
}
