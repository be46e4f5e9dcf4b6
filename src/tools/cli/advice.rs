//! The next step after a failure. rustls and the system name what they saw, but not what the user must change.

use super::address::Address;
use super::connection::Failure;
use crate::node::net::endpoint::Socket;

pub(super) const NO_MAJORITY: &str = "A cluster needs a majority of its nodes (a quorum): start the nodes that \
    `holdfast status` shows as unreachable. If they or their data are permanently lost, see `holdfast help members \
    reset`";

/// Parts of the text of a failure, and the advice for them.
type Hint = (&'static [&'static str], &'static str);

const WITH_TLS: &[Hint] = &[
    (&["InvalidContentType"], "this port has no TLS: write redis://, or use the server's `tls-port`"),
    (&["no reply", "handshake eof"], "if this port has no TLS, write redis://"),
    (
        &["UnknownIssuer", "BadSignature"],
        "pass the certificate authority (CA) of the server's certificate with --cacert",
    ),
    (&["CertificateRequired"], "the server needs a client certificate: give --cert and --key"),
    (&["fatal alert", "reset", "Broken pipe", "closed"], "check that the server accepts the certificate in --cert"),
    (&["not valid for name"], "use a host name that is listed in the certificate"),
];
const WITHOUT_TLS: &[Hint] =
    &[(&["closed the connection", "reset", "not in the Redis protocol"], "if this port has TLS, write rediss://")];
const ALWAYS: &[Hint] =
    &[(&["Connection refused"], "check that the server is running, and that --url or HOLDFAST_URL is correct")];

/// Describes the failure of an address that has never answered.
pub(super) fn explain(address: &Address, failure: &Failure) -> String {
    let hints: &[Hint] = match (failure, &address.socket) {
        (Failure::Refused(_), _) | (_, Socket::Unix(_)) => &[],
        _ if address.uses_tls() => WITH_TLS,
        _ => WITHOUT_TLS,
    };
    let text = failure.text();
    match hints.iter().chain(ALWAYS).find(|(parts, _)| parts.iter().any(|part| text.contains(part))) {
        Some((_, hint)) => format!("{address}: {text} ({hint})"),
        None => format!("{address}: {text}"),
    }
}
