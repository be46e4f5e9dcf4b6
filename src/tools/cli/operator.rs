//! Connects the tools that a server admits at `maxclients`. Its few spare connections may be taken for a moment by an
//! application that keeps reconnecting, so a tool that is pushed out tries again.

use super::address::Address;
use super::connection::{Connection, Failure, Symptom};
use crate::node::net::tls::Connector;
use redis_protocol::resp2::types::OwnedFrame;
use std::time::Duration;
use tokio::time::sleep;

const RETRIES: usize = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Opens a connection whose first request asks for a section of INFO. Also returns the reply.
pub(super) async fn ask_info(
    address: &Address,
    tls: Option<&Connector>,
    section: &str,
) -> Result<(Connection, OwnedFrame), Failure> {
    let request = &["INFO", section].map(Vec::from);
    retry(tls, |tls| async move { Connection::open_with(address, tls.as_ref(), request).await }).await
}

/// Opens a connection whose first request gives it the `name` of a tool.
pub(super) async fn open(address: &Address, tls: Option<&Connector>, name: &[u8]) -> Result<Connection, Failure> {
    retry(tls, |tls| async move { Connection::open(address, tls.as_ref(), Some(name)).await }).await
}

async fn retry<T, F: Future<Output = Result<T, Failure>>>(
    tls: Option<&Connector>,
    attempt: impl Fn(Option<Connector>) -> F,
) -> Result<T, Failure> {
    // The first attempt announces nothing, because a proxy that ends TLS may refuse a protocol that it does not know.
    let mut result = attempt(tls.cloned()).await;
    for _ in 0..RETRIES {
        if !result.as_ref().is_err_and(may_be_pushed_out) {
            break;
        }
        sleep(RETRY_PAUSE).await;
        result = attempt(tls.map(Connector::announcing_operator)).await;
    }
    result
}

/// During a TLS handshake, the server can send no error, and only closes the connection.
fn may_be_pushed_out(failure: &Failure) -> bool {
    matches!(failure.symptom(), Symptom::Closed) || failure.text().starts_with("ERR max number of clients")
}
