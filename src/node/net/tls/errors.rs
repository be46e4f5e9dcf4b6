//! Says in words why a TLS connection has failed, and what to change. rustls only prints the name of its error.

use crate::config::ConfigError;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};
use std::io;

/// The side of a connection that reports an error. Each has its own options.
#[derive(Clone, Copy)]
pub(crate) enum Side {
    /// A subcommand or the agent.
    Client,
    /// The proxy of `holdfast migrate`, which connects to Redis.
    MigrationProxy,
    /// A server that accepts a client.
    Server,
    /// A server that connects to another node, or to the source of REPLICAOF.
    Node,
}

impl Side {
    /// Like [`ConfigError::reason`], but an error of TLS comes with its cause and its remedy.
    pub(crate) fn explain(self, error: &io::Error) -> String {
        match tls_error(error) {
            None => ConfigError::reason(error),
            Some(Error::InvalidCertificate(why)) => {
                format!("invalid peer certificate: {}", self.explain_certificate(why))
            }
            Some(Error::AlertReceived(alert)) => self.explain_alert(*alert),
            Some(Error::NoCertificatesPresented) => {
                "the client has sent no certificate. Give it one, or set `tls-auth-clients no`".to_owned()
            }
            Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => self.explain_plaintext().to_owned(),
            Some(Error::PeerIncompatible(_)) => INCOMPATIBLE.to_owned(),
            Some(other) => format!("the TLS data are invalid ({other}). Check the network, and any proxy in between"),
        }
    }

    /// Why this side refuses the certificate of the other.
    fn explain_certificate(self, error: &CertificateError) -> String {
        use CertificateError as E;

        // rustls passes these errors on from the crate webpki, whose types it does not export.
        let is_named = |name| error.to_string().contains(name);
        let text = match error {
            E::UnknownIssuer | E::BadSignature | E::NotValidForNameContext { .. } | E::Other(_)
                if matches!(self, Self::MigrationProxy) && !is_named("UnsupportedCertVersion") =>
            {
                "no trusted certificate authority (CA) has issued it for this host name. Pass its CA, or the \
                 certificate itself, with --from-cacert"
            }
            E::UnknownIssuer | E::BadSignature => &format!(
                "no trusted certificate authority (CA) has signed it. Pass its CA with {}",
                if let Self::Client = self { "--cacert" } else { "`tls-ca-cert-file`" }
            ),
            E::NotValidForNameContext { expected, .. } => &format!(
                "it is not valid for name \"{}\". Use a host name from its subjectAltName, or add this one",
                expected.to_str()
            ),
            E::Expired | E::ExpiredContext { .. } => "it has expired. Renew it, or correct the clock of this machine",
            E::NotValidYet | E::NotValidYetContext { .. } => "it is not valid yet. Check the clock of this machine",
            E::InvalidPurpose | E::InvalidPurposeContext { .. } => &format!("it is meant for another use. {USAGES}"),
            E::Other(_) if is_named("CaUsedAsEndEntity") => {
                "it is marked as a certificate authority (CA), as `openssl req -x509` does by default. Create it again \
                 with `-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:HOST`"
            }
            E::Other(_) if is_named("UnsupportedCertVersion") => {
                "it is older than X.509 version 3. Issue it again with an extension, such as subjectAltName"
            }
            E::UnsupportedSignatureAlgorithmContext { .. }
            | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                "its algorithm is not supported. Issue it again with SHA-256, and an RSA or P-256 key"
            }
            _ => &format!("it is malformed or unsupported ({error}). Examine it with `openssl x509 -text`"),
        };
        text.to_owned()
    }

    /// Why the other side refuses this one.
    fn explain_alert(self, alert: AlertDescription) -> String {
        use AlertDescription as A;

        let (cert, key) = match self {
            Self::Client => ("--cert", "--key"),
            Self::MigrationProxy => ("--from-cert", "--from-key"),
            Self::Server | Self::Node => ("`tls-cert-file`", "`tls-key-file`"),
        };
        let peer = if let Self::Server = self { "the client" } else { "the server" };
        let refuses = format!("{peer} refuses the certificate in {cert}");

        match alert {
            A::CertificateRequired => format!("{peer} needs a client certificate. Give {cert} and {key}"),
            A::UnknownCA | A::DecryptError => {
                format!("{refuses}, because it does not trust its certificate authority (CA). Give that CA to {peer}")
            }
            A::CertificateExpired => format!("{refuses} as expired or not yet valid. Renew it, or check the clocks"),
            A::UnsupportedCertificate => format!("{refuses}, because it is meant for another use. {USAGES}"),
            A::BadCertificate | A::CertificateUnknown | A::CertificateRevoked | A::AccessDenied => {
                format!("{refuses}. Check that it has X.509 version 3, CA:FALSE and the right host names")
            }
            A::ProtocolVersion | A::InsufficientSecurity => INCOMPATIBLE.to_owned(),
            // OpenSSL sends this alert for both causes in TLS 1.2.
            A::HandshakeFailure => format!("{peer} needs a certificate in {cert}, or {INCOMPATIBLE}"),
            _ => format!("{peer} has ended the connection with TLS alert {}. Its log may say why", u8::from(alert)),
        }
    }

    fn explain_plaintext(self) -> &'static str {
        match self {
            Self::Client | Self::MigrationProxy => {
                "this port has no TLS. Write redis://, or use the server's `tls-port`"
            }
            Self::Server => "the client does not use TLS. Enable TLS in the client, for example with rediss://",
            Self::Node => "this port has no TLS. Check the port, and that both sides have the same TLS settings",
        }
    }
}

const INCOMPATIBLE: &str = "the two sides have no TLS version or cipher in common. Allow TLS 1.3 on both";
const USAGES: &str = "A server needs the extended key usage serverAuth, a client clientAuth, and a cluster node both";

pub(super) fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}
