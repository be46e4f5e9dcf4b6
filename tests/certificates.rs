//! Certificates and keys for TLS tests, and a client that uses them.

use crate::harness::Connection;
use pkcs8::der::pem::LineEnding;
use pkcs8::pkcs5::pbes2;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A certificate authority and the certificates that it signed, in a temporary directory.
pub(crate) struct Certificates {
    directory: PathBuf,
    authority: CertifiedIssuer<'static, KeyPair>,
}

/// A certificate of a client, with its key.
pub(crate) struct Identity {
    /// The certificate of the client comes first.
    chain: Vec<CertificateDer<'static>>,
    key: KeyPair,
}

impl Certificates {
    /// Creates the files `ca.crt`, `server.crt` and `server.key`.
    pub(crate) fn new() -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let directory = std::env::temp_dir().join(format!("holdfast-tls-{}-{count}", std::process::id()));
        std::fs::create_dir(&directory).expect("a directory");
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // OpenSSL takes a certificate with the subject of its issuer for a self-signed one.
        params.distinguished_name.push(DnType::CommonName, "authority");
        let authority =
            CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("an authority");
        let certificates = Self { directory, authority };
        certificates.write("ca.crt", &certificates.authority.pem());
        certificates.issue("server");
        certificates
    }

    /// Signs a new certificate for `localhost`, in the files `NAME.crt` and `NAME.key`.
    pub(crate) fn issue(&self, name: &str) -> Identity {
        self.issue_until(name, 5000)
    }

    /// Like [`Certificates::issue`], valid until `year` begins. The authority expires in 4096.
    pub(crate) fn issue_until(&self, name: &str, year: i32) -> Identity {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let certificate = params.signed_by(&key, &self.authority).expect("a certificate");
        self.write(&format!("{name}.crt"), &certificate.pem());
        self.write(&format!("{name}.key"), &key.serialize_pem());
        Identity { chain: vec![certificate.der().clone()], key }
    }

    /// A certificate that an intermediate authority has signed. The client sends so many others before that of the
    /// authority.
    pub(crate) fn issue_with_intermediate(&self, others: usize) -> Identity {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "intermediate");
        let [authority_key, key] = [(); 2].map(|()| KeyPair::generate().expect("a key"));
        let intermediate = CertifiedIssuer::signed_by(params, authority_key, &self.authority).expect("an authority");
        let params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        let mut chain = vec![params.signed_by(&key, &intermediate).expect("a certificate").der().clone(); 1 + others];
        chain.push(intermediate.der().clone());
        Identity { chain, key }
    }

    /// Writes the key in `FROM` into the file `TO`, encrypted with `pass`.
    pub(crate) fn encrypt(&self, from: &str, to: &str, pass: &str) {
        let der = PrivatePkcs8KeyDer::from_pem_file(self.directory.join(from)).expect("a key");
        let plain = pkcs8::PrivateKeyInfoRef::try_from(der.secret_pkcs8_der()).expect("a key");
        let cipher = pbes2::Parameters::generate_pbkdf2_sha256_aes256cbc(2048, b"saltsalt", [7; 16]).expect("a cipher");
        let sealed = plain.encrypt_with_params(cipher, pass).expect("an encrypted key");
        self.write(to, &sealed.to_pem("ENCRYPTED PRIVATE KEY", LineEnding::LF).expect("text"));
    }

    /// Writes a file.
    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.join(name), text).expect("a file");
    }

    /// The absolute path of a file.
    pub(crate) fn path(&self, name: &str) -> String {
        self.directory.join(name).to_str().expect("a plain name").to_owned()
    }

    /// Arguments of a server that listens on `port` with the files of [`Certificates::new`].
    pub(crate) fn args(&self, port: u16, auth_clients: &str) -> Vec<String> {
        let words = [
            ("--tls-port", port.to_string()),
            ("--tls-cert-file", self.path("server.crt")),
            ("--tls-key-file", self.path("server.key")),
            ("--tls-ca-cert-file", self.path("ca.crt")),
            ("--tls-auth-clients", auth_clients.to_owned()),
        ];
        words.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }

    /// Connects with the certificate `identity`, or without one. The first request does the handshake.
    pub(crate) fn connect(&self, port: u16, identity: Option<&Identity>) -> Connection {
        self.connect_with(port, identity, rustls::ALL_VERSIONS)
    }

    /// Like [`Certificates::connect`], with these versions of the protocol.
    pub(crate) fn connect_with(
        &self,
        port: u16,
        identity: Option<&Identity>,
        versions: &[&'static SupportedProtocolVersion],
    ) -> Connection {
        let socket = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
        socket.set_nodelay(true).expect("an option");
        let below = socket.try_clone().expect("a descriptor");
        Connection::through(Box::new(StreamOwned::new(self.session(identity, versions), socket)), below)
    }

    /// Whether the server on `port` has a certificate of this authority.
    pub(crate) fn accept_server(&self, port: u16) -> bool {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the server accepts");
        let mut session = self.session(None, rustls::ALL_VERSIONS);
        while session.is_handshaking() {
            if session.complete_io(&mut socket).is_err() {
                return false;
            }
        }
        true
    }

    /// The TLS session of a client.
    pub(crate) fn session(
        &self,
        identity: Option<&Identity>,
        versions: &[&'static SupportedProtocolVersion],
    ) -> ClientConnection {
        let mut roots = RootCertStore::empty();
        roots.add(self.authority.der().clone()).expect("a root");
        #[expect(deprecated, reason = "as in the server")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .expect("known versions")
            .with_root_certificates(roots);
        let config = match identity {
            None => builder.with_no_client_auth(),
            Some(Identity { chain, key }) => {
                let key = PrivateKeyDer::try_from(key.serialize_der()).expect("a key");
                builder.with_client_auth_cert(chain.clone(), key).expect("they fit")
            }
        };
        ClientConnection::new(Arc::new(config), "localhost".try_into().expect("a name")).expect("a session")
    }
}

/// Runs the handshake of `session` to its end.
pub(crate) fn finish_handshake(session: &mut ClientConnection, socket: &mut TcpStream) {
    while session.is_handshaking() {
        session.complete_io(socket).expect("a handshake");
    }
}

impl Drop for Certificates {
    fn drop(&mut self) {
        // After an error the temporary directory stays.
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
