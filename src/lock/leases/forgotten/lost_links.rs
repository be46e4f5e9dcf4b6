//! [`LostLinks`]: the connections whose agent has ended without draining them.
//!
//! No index leads from a client to its holds. So the leader remembers the clients, and asks at the first reentry of a
//! hold whether one of them has got it.

use crate::base::time::Millis;
use crate::lock::leases::lease_info::{CLIENT_BITS, LeaseInfo};
use crate::protocol::request::ClientId;
use std::collections::BTreeMap;

/// A hold has only the low bits of its client's id, which a later client can have too.
const KEPT_MS: i64 = 10 * 60_000;
const LINKS_MAX: usize = 65_536;

/// The links that have ended without a word from their agent, and were not replaced.
#[derive(Default)]
pub(crate) struct LostLinks {
    /// When each client was lost, by [`LeaseInfo::client`].
    clients: BTreeMap<u64, Millis>,
    /// These clients, by the id that the agent has given their connection.
    links: BTreeMap<u128, u64>,
}

impl LostLinks {
    /// Event: the link of a client has ended.
    pub(crate) fn add(&mut self, link: u128, client: ClientId, now: Millis) {
        if self.links.len() < LINKS_MAX {
            let client = client % (1 << CLIENT_BITS);
            self.links.insert(link, client);
            self.clients.insert(client, now);
        }
    }

    /// Event: the agent continues a connection on a new link, so its client loses no request and no reply.
    pub(crate) fn restore(&mut self, link: u128) {
        if let Some(client) = self.links.remove(&link) {
            self.clients.remove(&client);
        }
    }

    /// Whether a hold was granted on a lost link.
    pub(crate) fn has_granted(&self, hold: LeaseInfo) -> bool {
        self.clients.contains_key(&hold.client())
    }

    /// O(number of lost links).
    pub(crate) fn forget_old(&mut self, now: Millis) {
        self.clients.retain(|_, lost_at| now.since(*lost_at) < KEPT_MS);
        self.links.retain(|_, client| self.clients.contains_key(client));
    }
}
