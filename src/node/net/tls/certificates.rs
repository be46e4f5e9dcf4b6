//! Makes the TLS configuration from settings and PEM files. Error texts are those of Redis's log.

use super::ServerConfig;
use super::outgoing::{Trust, outgoing_config};
use crate::base::limits::{TLS_FILE_BYTES_MAX, TLS_INTERMEDIATES_MAX};
use crate::config::{ClientCerts, Tls};
use pkcs8::{EncryptedPrivateKeyInfoRef, SecretDocument, pkcs5};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
    SupportedProtocolVersion,
};
use std::fmt::Display;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Reads the certificates and keys that the settings name.
///
/// # Errors
/// A missing setting or an invalid file, in one line.
pub(crate) fn server_config(tls: &Tls) -> Result<Arc<ServerConfig>, String> {
    let cert_file = tls.cert_file.as_ref().ok_or("No tls-cert-file configured!")?;
    let key_file = tls.key_file.as_ref().ok_or("No tls-key-file configured!")?;
    let provider = provider();
    let verifier = client_verifier(tls, &provider)?;
    let versions = versions(&tls.protocols)?;
    let identity = identity(cert_file, key_file, &tls.key_file_pass, &provider)?;
    let builder = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(|error| format!("Failed to configure protocols: {error}"))?;
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };

    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    if tls.forgets_sessions {
        config.session_storage = Arc::new(NoServerSessionStorage {});
    }
    Ok(Arc::new(config))
}

/// The configuration for connections to other nodes. They need a certificate of the configured authorities, with any
/// name.
///
/// # Errors
/// As [`server_config`].
pub(super) fn client_config(tls: &Tls) -> Result<ClientConfig, String> {
    tls.cert_file.as_ref().ok_or("No tls-cert-file configured!")?;
    tls.key_file.as_ref().ok_or("No tls-key-file configured!")?;
    outgoing_config(tls, Trust::AnyName)
}

/// The methods that the verifiers of clients and of servers have in common. They call the wrapped verifier.
macro_rules! delegate_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0.verify_tls12_signature(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0.verify_tls13_signature(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.0.supported_verify_schemes()
        }
    };
}

pub(super) use delegate_signatures;

/// The certificates that the server uses among those that a peer has sent after its own: of the first few, one for each
/// subject. The verifier checks signatures on all paths through them, on the thread that serves clients. That takes
/// minutes for 50 forged ones, and still 70 ms for four that have the subject of the authority.
pub(super) fn first_intermediates<'der>(all: &[CertificateDer<'der>]) -> Vec<CertificateDer<'der>> {
    // This store trusts nothing. It only parses the subjects.
    let mut parsed = RootCertStore::empty();
    let has_new_subject = |certificate: &&CertificateDer<'_>| {
        parsed.add((*certificate).clone()).is_ok()
            && parsed.roots.split_last().is_some_and(|(new, old)| old.iter().all(|old| old.subject != new.subject))
    };
    all.iter().take(TLS_INTERMEDIATES_MAX).filter(has_new_subject).cloned().collect()
}

/// Checks the certificate of a client with [`first_intermediates`].
#[derive(Debug)]
struct ShortChains(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for ShortChains {
    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(certificate, &first_intermediates(intermediates), now)
    }

    delegate_signatures!();
}

#[expect(
    deprecated,
    reason = "it has no post-quantum key exchange; a provider that has one needs more than a C compiler to build"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

pub(super) fn versions(protocols: &str) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let mut found = Vec::new();
    for word in protocols.split_whitespace() {
        found.push(match word.to_ascii_lowercase().as_str() {
            "tlsv1.2" => &TLS12,
            "tlsv1.3" => &TLS13,
            _ => return Err("Invalid tls-protocols specified. Use 'TLSv1.2', 'TLSv1.3', or both.".to_owned()),
        });
    }
    Ok(if found.is_empty() { vec![&TLS12, &TLS13] } else { found })
}

/// A certificate and its private key.
pub(super) fn identity(
    cert_file: &Path,
    key_file: &Path,
    pass: &[u8],
    provider: &CryptoProvider,
) -> Result<CertifiedKey, String> {
    let chain = certificates(cert_file)
        .map_err(|error| format!("Failed to load certificate: {}: {error}", cert_file.display()))?;
    let refused = |error: &dyn Display| format!("Failed to load private key: {}: {error}", key_file.display());
    let der = private_key(key_file, pass).map_err(|error| refused(&error))?;
    let key = provider.key_provider.load_private_key(der).map_err(|error| refused(&error))?;
    // A certificate contains the bytes of its public key. The same check in rustls refuses certificates older than
    // version 3, which clients may accept.
    let matches = |public: &[u8]| chain[0].windows(public.len()).any(|window| window == public);
    if key.public_key().is_some_and(|public| !matches(&public)) {
        return Err(refused(&"key values mismatch"));
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Checks the certificates of clients. `None` if clients need none.
pub(super) fn client_verifier(
    tls: &Tls,
    provider: &Arc<CryptoProvider>,
) -> Result<Option<Arc<dyn ClientCertVerifier>>, String> {
    if tls.auth_clients == ClientCerts::NotRequested {
        return Ok(None);
    }
    if tls.ca_cert_file.is_none() && tls.ca_cert_dir.is_none() {
        return Err(
            "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-cluster, tls-replication or \
                    tls-auth-clients are enabled!"
                .to_owned(),
        );
    }
    let refused = |error: &dyn Display| format!("Failed to configure CA certificate(s) file/directory: {error}");
    let roots = roots(tls).map_err(|error| refused(&error))?;
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
    let builder = match tls.auth_clients {
        ClientCerts::Optional => builder.allow_unauthenticated(),
        ClientCerts::Required | ClientCerts::NotRequested => builder,
    };
    Ok(Some(Arc::new(ShortChains(builder.build().map_err(|error| refused(&error))?))))
}

pub(super) fn roots(tls: &Tls) -> Result<RootCertStore, String> {
    let with_path = |path: &Path, error: &dyn Display| format!("{}: {error}", path.display());
    let mut roots = RootCertStore::empty();
    if let Some(file) = &tls.ca_cert_file {
        for certificate in certificates(file).map_err(|error| with_path(file, &error))? {
            roots.add(certificate).map_err(|error| with_path(file, &error))?;
        }
    }
    if let Some(directory) = &tls.ca_cert_dir {
        let files = std::fs::read_dir(directory).and_then(|entries| {
            entries.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<PathBuf>, _>>()
        });
        for file in files.map_err(|error| with_path(directory, &error))?.iter().filter(|path| path.is_file()) {
            // Files without certificates are skipped, for example revocation lists.
            roots.add_parsable_certificates(certificates(file).unwrap_or_default());
        }
    }
    Ok(roots)
}

/// The certificates of a PEM file, at least one.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = read(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    match found {
        Ok(found) if found.is_empty() => Err("the file contains no certificate".to_owned()),
        found => found.map_err(|error| error.to_string()),
    }
}

/// The private key of a PEM file, encrypted or not.
fn private_key(path: &Path, pass: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    const BEGIN: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
    const END: &str = "-----END ENCRYPTED PRIVATE KEY-----";
    const OLD_FORMAT: &str = "the key is encrypted in an old format; convert it with `openssl pkcs8 -topk8`";
    let pem = read(path)?;
    let text = String::from_utf8_lossy(&pem);
    let Some(begin) = text.find(BEGIN) else {
        if text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(OLD_FORMAT.to_owned());
        }
        return PrivateKeyDer::from_pem_slice(&pem).map_err(|error| error.to_string());
    };
    let end = text[begin..].find(END).ok_or("no end of the encrypted key")?;
    let (_, encrypted) = SecretDocument::from_pem(&text[begin..begin + end + END.len()]).map_err(text_of)?;
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(encrypted.as_bytes()).map_err(|_| OLD_FORMAT)?;
    if pass.is_empty() {
        return Err("the key is encrypted, and tls-key-file-pass is not set".to_owned());
    }
    let key = encrypted.decrypt(pass).map_err(|error| match error {
        pkcs8::Error::EncryptedPrivateKey(
            pkcs5::Error::NoPbes1CryptSupport | pkcs5::Error::UnsupportedAlgorithm { .. },
        ) => OLD_FORMAT,
        _ => "tls-key-file-pass does not decrypt it",
    })?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}

/// Reads a regular file. All clients wait meanwhile, and reading a pipe or a device may never end.
fn read(path: &Path) -> Result<Vec<u8>, String> {
    let reason = |error| crate::config::ConfigError::reason(&error);
    let file = std::fs::metadata(path).map_err(reason)?;
    if !file.is_file() || file.len() > TLS_FILE_BYTES_MAX {
        return Err("it must be a regular file of at most 16 MB".to_owned());
    }
    // Files in /proc have the length 0, whatever they contain.
    let mut bytes = Vec::new();
    std::fs::File::open(path).and_then(|opened| opened.take(file.len()).read_to_end(&mut bytes)).map_err(reason)?;
    Ok(bytes)
}

fn text_of(error: impl Display) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    #[test]
    fn one_intermediate_certificate_is_used_for_each_subject() {
        let [first, same, other] = ["authority", "authority", "other"].map(|subject| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, subject);
            params.self_signed(&KeyPair::generate().expect("a key")).expect("a certificate").der().clone()
        });
        let sent = [first.clone(), same, b"invalid"[..].into(), other.clone()];
        assert_eq!(super::first_intermediates(&sent), [first, other]);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn no_more_than_the_length_of_a_file_is_read() {
        assert_eq!(super::read("/proc/self/maps".as_ref()), Ok(Vec::new()));
    }
}
