//! Gives each channel of an agent a port, so that its `addr` names one client, and programs can parse it as usual.
//!
//! Beyond 65,535 channels from one IP address, further ones share the address of their agent's connection.

use ahash::AHashMap;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

/// Kernels choose higher ports for outgoing connections, so these are used first.
const LOW_PORTS: u16 = 32767;

/// The ports that are in use for each IP address.
#[derive(Default)]
pub(super) struct ChannelPorts(Mutex<AHashMap<IpAddr, Ports>>);

struct Ports {
    /// Random, so that two nodes seldom choose the same port.
    offset: u16,
    /// How many different ports have been used.
    count: u16,
    /// Oldest first, so that the address of a closed channel does not soon name another client.
    free: VecDeque<u16>,
}

impl ChannelPorts {
    /// `None` if all ports of this address are in use.
    pub(super) fn take(&self, ip: IpAddr) -> Option<SocketAddr> {
        let mut all = self.0.lock();
        let offset = all.hasher().hash_one(ip) as u16 % LOW_PORTS;
        let ports = all.entry(ip).or_insert(Ports { offset, count: 0, free: VecDeque::new() });
        let port = if ports.count < LOW_PORTS {
            ports.count += 1;
            1 + (ports.offset + ports.count) % LOW_PORTS
        } else if let Some(port) = ports.free.pop_front() {
            port
        } else {
            ports.count = ports.count.checked_add(1)?;
            ports.count
        };
        Some(SocketAddr::new(ip, port))
    }

    pub(super) fn give_back(&self, address: SocketAddr) {
        let mut all = self.0.lock();
        let ports = all.get_mut(&address.ip()).expect("the port was taken");
        ports.free.push_back(address.port());
        if ports.free.len() == usize::from(ports.count) {
            all.remove(&address.ip());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn open_channels_never_share_a_port() {
        let (ports, ip) = (ChannelPorts::default(), IpAddr::from([10, 0, 0, 1]));
        let taken: Vec<_> = std::iter::from_fn(|| ports.take(ip)).collect();
        assert!(taken.iter().map(SocketAddr::port).collect::<BTreeSet<_>>().into_iter().eq(1..=u16::MAX));
        assert!(taken[..LOW_PORTS.into()].iter().all(|address| address.port() <= LOW_PORTS));
        ports.give_back(taken[7]);
        assert_eq!([ports.take(ip), ports.take(ip)], [Some(taken[7]), None]);
        taken.into_iter().for_each(|address| ports.give_back(address));
        assert!(ports.0.lock().is_empty());
    }
}
