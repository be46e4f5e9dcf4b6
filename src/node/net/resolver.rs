//! Looks up the host names of nodes, for other nodes and for agents. Only the first lookup of a name makes its caller
//! wait, because DNS may fail together with a node. Later callers get the last known addresses, and start a new lookup.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

/// With more names than this, the resolver forgets all names. Commands can contain any name.
const HOSTS_MAX: usize = 1024;

static RESOLVER: Resolver = Resolver(Mutex::new(BTreeMap::new()));

struct Resolver(Mutex<BTreeMap<String, watch::Sender<Host>>>);

#[derive(Default)]
struct Host {
    /// The result of the last lookup that succeeded.
    addresses: Vec<SocketAddr>,
    /// The error of the last lookup that failed.
    error: String,
    has_running_lookup: bool,
}

/// The addresses of `host`, each with this port.
///
/// # Errors
/// No lookup of this name has succeeded.
pub(crate) async fn socket_addresses(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let name = host.to_owned();
    let mut addresses = RESOLVER.resolve(host, move || Ok((name, 0).to_socket_addrs()?.collect())).await?;
    addresses.iter_mut().for_each(|address| address.set_port(port));
    Ok(addresses)
}

/// The IP addresses of a host; none if its name is unknown.
pub(crate) async fn resolve(host: &str) -> Vec<IpAddr> {
    socket_addresses(host, 0).await.into_iter().flatten().map(|address| address.ip().to_canonical()).collect()
}

/// Looks up `host` again, and waits for the result.
pub(crate) async fn refresh(host: &str) {
    resolve(host).await;
    // Fails only if the resolver has forgotten the name.
    let _ = RESOLVER.host(host).subscribe().wait_for(|host| !host.has_running_lookup).await;
}

impl Resolver {
    /// Starts `look_up` unless a lookup of `name` runs. Waits for it only if no address is known. The lookup
    /// continues if the caller stops waiting.
    async fn resolve(
        &self,
        name: &str,
        look_up: impl FnOnce() -> io::Result<Vec<SocketAddr>> + Send + 'static,
    ) -> io::Result<Vec<SocketAddr>> {
        let host = self.host(name);
        let mut changes = host.subscribe();
        if host.send_if_modified(|host| !std::mem::replace(&mut host.has_running_lookup, true)) {
            let host = host.clone();
            spawn_blocking(move || {
                let found = look_up();
                host.send_modify(|host| {
                    host.has_running_lookup = false;
                    match found {
                        Ok(addresses) => host.addresses = addresses,
                        Err(error) => host.error = error.to_string(),
                    }
                });
            });
        }
        let host = changes.wait_for(|host| !host.has_running_lookup || !host.addresses.is_empty()).await;
        let host = host.map_err(io::Error::other)?;
        if host.addresses.is_empty() { Err(io::Error::other(host.error.clone())) } else { Ok(host.addresses.clone()) }
    }

    fn host(&self, name: &str) -> watch::Sender<Host> {
        let mut hosts = self.0.lock();
        if hosts.len() > HOSTS_MAX {
            hosts.clear();
        }
        hosts.entry(name.to_owned()).or_default().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;
    use std::time::Duration;
    use tokio::time::timeout;

    fn addresses(last_byte: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([10, 0, 0, last_byte], 0))]
    }

    #[tokio::test]
    async fn last_addresses_are_used_while_lookups_are_slow_or_fail() {
        let resolver = Resolver(Mutex::default());
        let fail = || Err(io::Error::other("no server answers"));
        assert_eq!(resolver.resolve("node", fail).await.expect_err("it is unknown").to_string(), "no server answers");

        let (answer, wait) = channel();
        let first = resolver.resolve("node", move || wait.recv().map_err(io::Error::other));
        assert!(timeout(Duration::from_millis(100), first).await.is_err(), "no address is known");
        answer.send(addresses(1)).expect("the lookup continues");
        assert_eq!(resolver.resolve("node", fail).await.ok(), Some(addresses(1)));
        let mut host = resolver.host("node").subscribe();
        assert!(host.wait_for(|host| !host.has_running_lookup).await.is_ok());

        let (answer, wait) = channel();
        let slow = resolver.resolve("node", move || wait.recv().map_err(io::Error::other));
        assert_eq!(timeout(Duration::ZERO, slow).await.expect("it does not wait").ok(), Some(addresses(1)));
        assert_eq!(resolver.resolve("node", || Ok(addresses(9))).await.ok(), Some(addresses(1)), "one lookup runs");
        answer.send(addresses(2)).expect("the lookup continues");
        assert!(host.wait_for(|host| !host.has_running_lookup).await.is_ok());
        assert_eq!(resolver.resolve("node", fail).await.ok(), Some(addresses(2)));
    }
}
