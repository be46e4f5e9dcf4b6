//! Follows a failover of Redis. Many libraries notice one only because the address of their host name changes, which
//! the address of the proxy never does. So the proxy closes their connections, and they reconnect to the new primary.

use super::check::is_replica;
use super::error::{Result, Server};
use super::proxy::Proxy;
use super::wire::{Wire, within};
use crate::execution::status::info_field;
use crate::node::net::endpoint::Socket;
use crate::tools::cli::status::text;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

const PROBE_PAUSE: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Stays with one server until it fails, becomes a replica or loses its name, and then looks for the primary again.
pub(super) async fn follow_primary(proxy: &Proxy) -> Infallible {
    let mut was_replica = false;
    let mut primary = None;
    loop {
        // The relays log a failure of Redis.
        if let Ok(mut probe) = open_probe(proxy).await {
            proxy.failover_probe.set(probe.ends);
            let peer = probe.ends.map(|ends| ends.peer);

            while let Ok(is_replica) = within(PROBE_TIMEOUT, Server::Redis, is_replica(&mut probe)).await {
                if is_replica {
                    was_replica = true;
                    break;
                }
                // Behind a virtual address, the old primary and the new one have the same address.
                let previous = std::mem::replace(&mut primary, peer);
                let has_moved = previous != peer;
                if std::mem::take(&mut was_replica) || has_moved {
                    proxy.has_failed_over.set(previous.is_some());
                    if previous.is_some() {
                        proxy.failovers.notify_waiters();
                    }
                    close_clients(proxy, peer.filter(|_| has_moved));
                }

                sleep(PROBE_PAUSE).await;
                if !matches!(has_lost_name(proxy, &mut probe).await, Ok(false)) {
                    break;
                }
            }
        }
        sleep(PROBE_PAUSE).await;
    }
}

async fn open_probe(proxy: &Proxy) -> Result<Wire> {
    let probe = proxy.route.log_in(Server::Redis).await?;
    proxy.traffic.borrow_mut().note_connection(probe.ends);
    Ok(probe)
}

/// Whether the host name now leads to another Redis. Another address alone proves nothing, because a load balancer can
/// have several.
async fn has_lost_name(proxy: &Proxy, probe: &mut Wire) -> Result<bool> {
    let (Socket::Tcp { host, port, .. }, Some(ends)) = (&proxy.route.redis.socket, probe.ends) else {
        return Ok(false);
    };
    let Ok(Ok(mut addresses)) = timeout(PROBE_TIMEOUT, lookup_host((host.as_str(), *port))).await else {
        return Ok(false);
    };
    if addresses.any(|address| address == ends.peer) {
        return Ok(false);
    }

    let compare = async { Ok(run_id(probe).await? != run_id(&mut open_probe(proxy).await?).await?) };
    within(PROBE_TIMEOUT, Server::Redis, compare).await
}

async fn run_id(redis: &mut Wire) -> Result<Option<String>> {
    Ok(info_field(&text(&redis.call(&[b"INFO", b"server"]).await?), "run_id").map(str::to_owned))
}

/// Closes the clients that are connected to Redis as the source, except those that use the address `spared`.
fn close_clients(proxy: &Proxy, spared: Option<SocketAddr>) {
    let mut stale = proxy.gate.places();
    stale.retain(|place| place.upstream.get().is_some_and(|ends| Some(ends.peer) != spared));

    if !stale.is_empty() {
        tracing::warn!("Redis has a new primary. Closing {} connections, so that they reconnect to it", stale.len());
    }
    stale.iter().for_each(|place| place.close());
}
