//! Clients that switch to a new leader by themselves.
//!
//! After a planned failover, the old leader delays the requests of these clients until they have switched, and drops
//! those whose connection closes: see [`Discovery`]. A node knows such clients only by the IP address from which they
//! use a Sentinel port, so other clients at that address wait too.

use crate::base::time::{Clock, Millis};
use crate::execution::planned_failover::libraries::{Discovery, awaits_last_replies, repeatable_bytes};
use crate::execution::planned_failover::timeline::{
    SENTINEL_FIRST_POLL_MS_MAX, SENTINEL_QUIT_MS, SENTINEL_SWITCH_MS_MAX, duration,
};
use crate::execution::session::ip_of;
use crate::node::cluster::forwarding::{read_more, write_start};
use crate::node::cluster::sentinel::lists_replicas;
use crate::protocol::request::ClientId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::future::pending;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::select;
use tokio::time::{sleep, timeout};

/// During its delay, the node reads this much from a client to find out whether the client has closed the connection.
const DELAYED_BYTES_MAX: usize = 256 * 1024;

/// How many milliseconds the clients at each address need to switch.
pub(in crate::node::cluster) type SwitchTimes = Vec<(IpAddr, i64)>;

pub(in crate::node::cluster) struct SwitchingClients {
    /// Unlike server time, it does not jump when this node begins to lead.
    clock: Clock,
    watchers: Mutex<HashMap<ClientId, (IpAddr, Discovery)>>,
    /// When a connection that has closed since has last asked, for each address.
    former_askers: Mutex<HashMap<IpAddr, Millis>>,
    /// Until when this node, as the old leader, delays the requests from each address.
    delays: Mutex<BTreeMap<IpAddr, Millis>>,
}

/// A connection to the Sentinel port.
pub(in crate::node::cluster) struct Watcher<'a> {
    clients: &'a SwitchingClients,
    id: ClientId,
    ip: Option<IpAddr>,
    /// Without that, a client that leaves has made a single lookup, and will not poll.
    has_listed_replicas: bool,
}

impl SwitchingClients {
    pub(in crate::node::cluster) fn new(clock: Clock) -> Self {
        Self { clock, watchers: Mutex::default(), former_askers: Mutex::default(), delays: Mutex::default() }
    }

    pub(in crate::node::cluster) fn watcher(&self, id: ClientId, addr: &str) -> Watcher<'_> {
        Watcher { clients: self, id, ip: ip_of(addr), has_listed_replicas: false }
    }

    /// The clients of the Sentinel port of this node that would switch.
    pub(in crate::node::cluster) fn switch_times(&self) -> SwitchTimes {
        let now = self.clock.now();
        let time = |&(ip, discovery): &(IpAddr, Discovery)| Some((ip, discovery.switch_ms(now)?));
        let mut times: SwitchTimes = self.watchers.lock().values().filter_map(time).collect();
        let former = self.former_askers.lock();
        let recent = former.iter().filter(|(_, at)| now.since(**at) <= SENTINEL_FIRST_POLL_MS_MAX);
        times.extend(recent.map(|(ip, _)| (*ip, SENTINEL_SWITCH_MS_MAX)));
        times
    }

    /// Delays exactly these addresses from now on, each for the longest of its times.
    pub(in crate::node::cluster) fn set_delays(&self, times: &[(IpAddr, i64)]) {
        let (now, mut delays) = (self.clock.now(), self.delays.lock());
        delays.clear();
        for (ip, ms) in times {
            let until = delays.entry(*ip).or_default();
            *until = Millis(now.0 + ms).max(*until);
        }
    }

    /// How long the requests of the client with this address must still wait. `None` if it does not switch.
    pub(in crate::node::cluster) fn delay_of(&self, addr: &str) -> Option<Duration> {
        let until = *self.delays.lock().get(&ip_of(addr)?)?;
        Some(duration(until.since(self.clock.now())))
    }
}

impl Watcher<'_> {
    /// Notes a request of a client that has logged in.
    pub(in crate::node::cluster) fn note_request(&mut self, argv: &[&[u8]]) {
        self.has_listed_replicas |= lists_replicas(argv);
        let Some(discovery) = Discovery::of(argv, self.clients.clock.now()) else { return };
        self.clients.watchers.lock().extend(self.ip.map(|ip| (self.id, (ip, discovery))));
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        let watcher = self.clients.watchers.lock().remove(&self.id);
        let Some((ip, Discovery::Polling(at))) = watcher.filter(|_| self.has_listed_replicas) else { return };
        let (now, mut former) = (self.clients.clock.now(), self.clients.former_askers.lock());
        if former.len() == former.capacity() {
            former.retain(|_, at| now.since(*at) <= SENTINEL_FIRST_POLL_MS_MAX);
        }
        former.entry(ip).and_modify(|newest| *newest = at.max(*newest)).or_insert(at);
    }
}

/// During `delay`, copies only requests that may run twice, and keeps the others in `input`. An error if the client
/// closes the connection meanwhile: it has not left, but uses the new leader now.
pub(in crate::node::cluster) async fn wait_for_switch(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    input: &mut Vec<u8>,
    delay: Duration,
) -> io::Result<()> {
    let ended = async {
        while input.len() <= DELAYED_BYTES_MAX {
            write_start(to, input, repeatable_bytes(input)).await?;
            let has_quit = awaits_last_replies(input);
            select! {
                read = read_more(from, input) => if !read.unwrap_or(false) {
                    return Err(io::Error::other("the client has switched to the new leader"));
                },
                () = sleep(duration(SENTINEL_QUIT_MS)), if has_quit => return Ok(()),
            }
        }
        pending().await
    };
    timeout(delay, ended).await.unwrap_or(Ok(()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, duplex};

    const QUIT: &[u8] = b"*1\r\n$4\r\nQUIT\r\n";

    #[tokio::test]
    async fn quit_ends_the_delay_unless_the_client_closes() {
        let (requests, long) = ([b"INCR count\r\n", QUIT].concat(), Duration::from_secs(3600));
        let (mut client, mut near) = duplex(1000);
        let (mut copied, mut input) = (Vec::new(), requests.clone());
        let waited = timeout(long / 60, wait_for_switch(&mut near, &mut copied, &mut input, long)).await;
        assert!(matches!(waited, Ok(Ok(()))) && copied.is_empty() && input == requests);
        client.shutdown().await.expect("open");
        assert!(wait_for_switch(&mut near, &mut copied, &mut input, long).await.is_err());
        assert!(wait_for_switch(&mut near, &mut copied, &mut QUIT.to_vec(), long).await.is_err());
        assert_eq!(copied, QUIT, "a QUIT that follows no delayed request passes at once");
    }

    #[test]
    fn only_clients_that_switch_are_delayed() {
        let clients = SwitchingClients::new(Clock::manual(Millis(1)));
        let [mut polling, mut subscribed, mut both, mut started, mut checks, mut other, mut ruby] =
            [(1, 1), (2, 2), (3, 1), (4, 3), (5, 4), (6, 4), (7, 4)]
                .map(|(id, host)| clients.watcher(id, &format!("10.0.0.{host}:1")));
        for watcher in [&mut polling, &mut subscribed, &mut started, &mut checks, &mut ruby] {
            watcher.note_request(&[b"sentinel", b"get-master-addr-by-name", b"mymaster"]);
        }
        for watcher in [&mut subscribed, &mut both] {
            watcher.note_request(&[b"SUBSCRIBE", b"+switch-master"]);
        }
        started.note_request(&[b"SENTINEL", b"SLAVES", b"mymaster"]);
        other.note_request(&[b"FAILOVER"]);
        ruby.note_request(&[b"SENTINEL", b"sentinels", b"mymaster"]);
        drop((started, checks, ruby));
        let delays = || [1, 2, 3, 4].map(|host| Some(clients.delay_of(&format!("10.0.0.{host}:2"))?.as_millis()));
        clients.set_delays(&clients.switch_times());
        assert_eq!(delays(), [Some(2300), Some(200), Some(2300), None]);
        clients.clock.advance_us(4_000_000);
        clients.set_delays(&clients.switch_times());
        assert_eq!(delays(), [Some(2300), Some(200), None, None]);
        clients.clock.advance_us(7_000_000);
        assert_eq!(delays(), [Some(0), Some(0), None, None]);
        clients.set_delays(&clients.switch_times());
        assert_eq!(delays(), [Some(200), Some(200), None, None]);
    }
}
