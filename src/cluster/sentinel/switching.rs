//! Clients that switch to a new leader by themselves.
//!
//! Such a client closes its connections to the old leader at once, and sends the requests without a reply again. If the
//! old leader had forwarded them, they would run twice. So after a planned change it delays the requests of these
//! clients until they have switched, and drops those whose connection closes. A node knows such clients only by the IP
//! address from which they use a Sentinel port.

use super::requests::lists_nodes;
use crate::limits::SENTINEL_SWITCH_MS_MAX;
use crate::request::ClientId;
use crate::resp::{Limits, Parsed, Parser};
use crate::session::ip_of;
use crate::time::{Clock, Millis};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::time::Duration;

/// A client polls if it has asked within this time, and stays connected. Redisson asks a random node each time.
const POLLING_INTERVAL_MS_MAX: i64 = 10_000;
/// A client also polls if it has asked for the leader and the other nodes within this time, and then left. Redisson
/// does that at its start. A health check or an administrator asks only for the leader.
const FIRST_POLL_MS_MAX: i64 = 3000;
/// The delay for a client that gets a message about the new leader.
const SUBSCRIBER_DELAY_MS: i64 = 200;

/// How many milliseconds the clients at each address need to switch.
pub(in crate::cluster) type SwitchTimes = Vec<(IpAddr, i64)>;

/// How a connection to the Sentinel port learns of a new leader.
#[derive(Clone, Copy)]
enum Method {
    AskedAt(Millis),
    Subscription,
}

pub(in crate::cluster) struct SwitchingClients {
    /// Unlike server time, it does not jump when this node begins to lead.
    clock: Clock,
    watchers: Mutex<HashMap<ClientId, (IpAddr, Method)>>,
    /// When a connection that has closed since has last asked, for each address.
    former_askers: Mutex<HashMap<IpAddr, Millis>>,
    /// Until when this node, as the old leader, delays the requests from each address.
    delays: Mutex<BTreeMap<IpAddr, Millis>>,
}

/// A connection to the Sentinel port.
pub(super) struct Watcher<'a> {
    clients: &'a SwitchingClients,
    id: ClientId,
    ip: Option<IpAddr>,
    has_listed_nodes: bool,
}

/// The length of the requests at the start of `input` that need no delay, because they concern only their connection.
/// Redisson 3 fails to take a lock if the SUBSCRIBE or the QUIT of its subscriber has no reply when it switches.
pub(in crate::cluster) fn repeatable_bytes(input: &[u8]) -> usize {
    const NAMES: [&[u8]; 9] =
        [b"AUTH", b"CLIENT", b"HELLO", b"INFO", b"PING", b"QUIT", b"READONLY", b"ROLE", b"SELECT"];
    let (mut parser, mut bytes) = (Parser::new(), 0);
    while let Ok(Parsed::Request { consumed }) = parser.parse(&input[bytes..], &Limits::default()) {
        let name = parser.source(&input[bytes..])[parser.args()[0].clone()].to_ascii_uppercase();
        if !name.ends_with(b"SUBSCRIBE") && !NAMES.contains(&&*name) {
            break;
        }
        bytes += consumed;
    }
    bytes
}

impl SwitchingClients {
    pub(in crate::cluster) fn new(clock: Clock) -> Self {
        Self { clock, watchers: Mutex::default(), former_askers: Mutex::default(), delays: Mutex::default() }
    }

    pub(super) fn watcher(&self, id: ClientId, addr: &str) -> Watcher<'_> {
        Watcher { clients: self, id, ip: ip_of(addr), has_listed_nodes: false }
    }

    /// The clients of the Sentinel port of this node that would switch.
    pub(in crate::cluster) fn switch_times(&self) -> SwitchTimes {
        let now = self.clock.now();
        let time = |&(ip, method): &(IpAddr, Method)| match method {
            Method::AskedAt(at) => (now.since(at) <= POLLING_INTERVAL_MS_MAX).then_some((ip, SENTINEL_SWITCH_MS_MAX)),
            Method::Subscription => Some((ip, SUBSCRIBER_DELAY_MS)),
        };
        let mut times: SwitchTimes = self.watchers.lock().values().filter_map(time).collect();
        let former = self.former_askers.lock();
        let recent = former.iter().filter(|(_, at)| now.since(**at) <= FIRST_POLL_MS_MAX);
        times.extend(recent.map(|(ip, _)| (*ip, SENTINEL_SWITCH_MS_MAX)));
        times
    }

    /// Delays exactly these addresses from now on, each for the longest of its times.
    pub(in crate::cluster) fn set_delays(&self, times: &[(IpAddr, i64)]) {
        let (now, mut delays) = (self.clock.now(), self.delays.lock());
        delays.clear();
        for (ip, ms) in times {
            let until = delays.entry(*ip).or_default();
            *until = Millis(now.0 + ms).max(*until);
        }
    }

    /// How long the requests of the client with this address must still wait. `None` if it does not switch.
    pub(in crate::cluster) fn delay_of(&self, addr: &str) -> Option<Duration> {
        let until = *self.delays.lock().get(&ip_of(addr)?)?;
        Some(Duration::from_millis(u64::try_from(until.since(self.clock.now())).unwrap_or(0)))
    }
}

impl Watcher<'_> {
    /// Notes a request of a client that has logged in.
    pub(super) fn note_request(&mut self, argv: &[&[u8]]) {
        self.has_listed_nodes |= lists_nodes(argv);
        let is = |at: usize, word: &str| argv.get(at).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
        // Clients that send SENTINEL MASTERS ask only for a new connection.
        let method = if is(0, "SENTINEL") && is(1, "GET-MASTER-ADDR-BY-NAME") {
            Method::AskedAt(self.clients.clock.now())
        } else if is(0, "SUBSCRIBE") || is(0, "PSUBSCRIBE") {
            Method::Subscription
        } else {
            return;
        };
        self.clients.watchers.lock().extend(self.ip.map(|ip| (self.id, (ip, method))));
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        let watcher = self.clients.watchers.lock().remove(&self.id);
        let Some((ip, Method::AskedAt(at))) = watcher.filter(|_| self.has_listed_nodes) else { return };
        let (now, mut former) = (self.clients.clock.now(), self.clients.former_askers.lock());
        if former.len() == former.capacity() {
            former.retain(|_, at| now.since(*at) <= FIRST_POLL_MS_MAX);
        }
        former.entry(ip).and_modify(|newest| *newest = at.max(*newest)).or_insert(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_request_overtakes_a_delayed_one() {
        assert_eq!(repeatable_bytes(b"ping\r\nUNSUBSCRIBE\r\nINCR a\r\nPING\r\n"), "ping\r\nUNSUBSCRIBE\r\n".len());
        assert_eq!(repeatable_bytes(b"PING"), 0);
    }

    #[test]
    fn only_clients_that_switch_are_delayed() {
        let clients = SwitchingClients::new(Clock::manual(Millis(1)));
        let [mut polling, mut subscribed, mut both, mut started, mut checks, mut other] =
            [(1, 1), (2, 2), (3, 1), (4, 3), (5, 4), (6, 4)]
                .map(|(id, host)| clients.watcher(id, &format!("10.0.0.{host}:1")));
        for watcher in [&mut polling, &mut subscribed, &mut started, &mut checks] {
            watcher.note_request(&[b"sentinel", b"get-master-addr-by-name", b"mymaster"]);
        }
        for watcher in [&mut subscribed, &mut both] {
            watcher.note_request(&[b"SUBSCRIBE", b"+switch-master"]);
        }
        started.note_request(&[b"SENTINEL", b"SLAVES", b"mymaster"]);
        other.note_request(&[b"FAILOVER"]);
        drop((started, checks));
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
