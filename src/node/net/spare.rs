//! Decides what becomes of a spare connection at `maxclients`, by its first bytes ([`Newcomer`]). An operator's tool
//! keeps it, a client that an agent moves here gets its place back, and any other client is refused.

use super::dispatcher::{Dispatcher, NewClient};
use super::leaving::Departure;
use super::limiter::{ClientPermit, ConnectionLimiter};
use super::stream::{NewSocket, WriteHalf, poll_read_with};
use super::tls;
use crate::agent_protocol::newcomer::{MAXCLIENTS_REACHED, Newcomer};
use crate::base::limits::{LOGIN_ARGUMENT_BYTES_MAX, SPARE_CONNECTION_TIMEOUT};
use std::future::{pending, poll_fn};
use std::pin::pin;
use tokio::io::AsyncRead;
use tokio::select;
use tokio::time::sleep;

/// How a spare connection has arrived.
#[derive(Clone, Copy)]
pub(crate) enum Arrival<'a> {
    /// It needs no file.
    Channel,
    /// On a socket of its own, to this node.
    Socket(&'a WriteHalf),
}

/// Takes a client with a spare permit. Returns it with the bytes that it has sent if it may stay. Otherwise it gets the
/// error of `maxclients`.
pub(crate) async fn admit(mut client: NewClient, dispatcher: &Dispatcher) -> Option<(NewClient, Departure)> {
    let (mut reader, writer) = client.socket.open().ok()?;
    let arrival = if matches!(writer, WriteHalf::Channel(_)) { Arrival::Channel } else { Arrival::Socket(&writer) };
    let decision = decide(&mut reader, arrival, &mut client.permit, &dispatcher.shared.limiter);
    let input = if writer.is_handshaking() { tls::pace(decision).await } else { decision.await };

    let Some(input) = input else {
        dispatcher.count_refusal(&client.info.addr, "maxclients is reached");
        if !writer.is_handshaking() {
            // A new socket has room for the error. If this fails, the client only sees a closed connection.
            let _ = writer.try_write(MAXCLIENTS_REACHED).and_then(|_| writer.try_flush());
        }
        return None;
    };
    client.socket = NewSocket::Open(reader, writer);
    Some((client, Departure { input, resumption: None }))
}

/// Reads the first bytes of a connection with a spare `permit`. Returns them if it may stay.
pub(crate) async fn decide(
    stream: &mut (impl AsyncRead + Unpin),
    arrival: Arrival<'_>,
    permit: &mut ClientPermit,
    limiter: &ConnectionLimiter,
) -> Option<Vec<u8>> {
    let mut late = pin!(sleep(SPARE_CONNECTION_TIMEOUT));
    let mut displaced = pin!(wait_until_displaced(arrival, limiter));
    let mut input = Vec::new();
    while input.len() < LOGIN_ARGUMENT_BYTES_MAX {
        select! {
            biased;
            read = poll_fn(|cx| poll_read_with(stream, cx, |bytes| input.extend_from_slice(bytes))) => read.ok()??,
            () = &mut late => break,
            () = &mut displaced => break,
        }

        let may_stay = match Newcomer::of(&input) {
            None => continue,
            Some(Newcomer::Operator) => true,
            // The process may have no file for a further socket.
            Some(Newcomer::MovingAgent) => matches!(arrival, Arrival::Channel) && permit.keep_as_channel(),
            Some(Newcomer::Other) => false,
        };
        return may_stay.then_some(input);
    }
    None
}

/// Returns when the connection must give up its spare permit for a newer one. With TLS, a tool needs a further round
/// trip for its first request, so it would always lose against an application that reconnects from nearby.
async fn wait_until_displaced(arrival: Arrival<'_>, limiter: &ConnectionLimiter) {
    limiter.wait_for_shortage_of_spares().await;
    if matches!(arrival, Arrival::Socket(writer) if writer.has_announced_operator()) {
        limiter.displace_spare();
        pending().await
    }
}
