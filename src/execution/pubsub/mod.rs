//! Publish and subscribe: the subscriptions of all clients.
//!
//! This module determines which subscribers get a message. It sends nothing. It stores a handle for each subscriber
//! (`S`), because looking up ten thousand clients by their ids would take as long as everything else that PUBLISH does.

mod subscribers;

use std::collections::BTreeMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use ahash::AHashMap as HashMap;

use crate::base::glob;
use crate::base::shrink::Shrink;
use crate::lock::libraries::channels::{AwaitedChannels, Subscriptions};
use crate::lock::libraries::turns::SubscriptionId;
use crate::protocol::request::ClientId;
use subscribers::Subscribers;

/// The three kinds of subscription. They are separate: a shard channel `x` is not the channel `x`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    /// SUBSCRIBE, PUBLISH.
    Channel,
    /// PSUBSCRIBE: all channels, but no shard channels, that match a glob pattern.
    Pattern,
    /// SSUBSCRIBE, SPUBLISH.
    Shard,
}

/// The name of a channel or pattern, shared by all tables.
type Name = Arc<[u8]>;

/// All subscriptions of the server.
///
/// Subscribing costs a few hash lookups; unsubscribing also costs a binary search among the subscribers of the name.
/// Finding the receivers of a message costs one lookup, and one match for each pattern. A client without subscriptions
/// takes no memory.
#[derive(Debug)]
pub(crate) struct PubSub<S> {
    channels: HashMap<Name, Subscribers<S>>,
    shards: HashMap<Name, Subscribers<S>>,
    patterns: Patterns<S>,
    clients: HashMap<ClientId, ClientSubscriptions>,
    next_id: SubscriptionId,
    /// The channels on which the clients of lock libraries wait.
    awaited: AwaitedChannels,
}

/// Patterns in the order of their first subscription.
#[derive(Debug)]
struct Patterns<S> {
    ordered: BTreeMap<SubscriptionId, (Name, Subscribers<S>)>,
    /// The id of each pattern: that of its first subscription.
    ids: HashMap<Name, SubscriptionId>,
}

/// The subscriptions of one client, by name.
#[derive(Debug, Default)]
struct ClientSubscriptions {
    channels: HashMap<Name, SubscriptionId>,
    patterns: HashMap<Name, SubscriptionId>,
    shards: HashMap<Name, SubscriptionId>,
}

impl ClientSubscriptions {
    fn of(&self, kind: Kind) -> &HashMap<Name, SubscriptionId> {
        match kind {
            Kind::Channel => &self.channels,
            Kind::Pattern => &self.patterns,
            Kind::Shard => &self.shards,
        }
    }

    fn of_mut(&mut self, kind: Kind) -> &mut HashMap<Name, SubscriptionId> {
        match kind {
            Kind::Channel => &mut self.channels,
            Kind::Pattern => &mut self.patterns,
            Kind::Shard => &mut self.shards,
        }
    }

    fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shards.is_empty()
    }
}

impl<S> Default for PubSub<S> {
    fn default() -> Self {
        let patterns = Patterns { ordered: BTreeMap::new(), ids: HashMap::new() };
        let (channels, shards, clients) = (HashMap::new(), HashMap::new(), HashMap::new());
        Self { channels, shards, patterns, clients, next_id: 0, awaited: AwaitedChannels::default() }
    }
}

impl<S> Shrink for PubSub<S> {
    fn shrink_if_sparse(&mut self) {
        self.channels.shrink_if_sparse();
        self.shards.shrink_if_sparse();
        self.patterns.ids.shrink_if_sparse();
        for client in self.clients.values_mut() {
            client.channels.shrink_if_sparse();
            client.patterns.shrink_if_sparse();
            client.shards.shrink_if_sparse();
        }
    }
}

impl<S> PubSub<S> {
    /// Subscribes `client` to `name`; messages go to `subscriber`. `false` if it is subscribed already.
    pub(crate) fn subscribe(&mut self, kind: Kind, client: ClientId, subscriber: S, name: &[u8]) -> bool {
        let subscriptions = self.clients.entry(client).or_default().of_mut(kind);
        if subscriptions.contains_key(name) {
            return false;
        }
        let id = self.next_id;
        self.next_id += 1;
        let (name, subscribers) = match kind {
            Kind::Channel => subscribers_mut(&mut self.channels, name),
            Kind::Shard => subscribers_mut(&mut self.shards, name),
            Kind::Pattern => self.patterns.subscribers_mut(name, id),
        };
        subscribers.insert(id, subscriber);
        if subscribers.len() == 1 && kind != Kind::Pattern {
            self.awaited.opened(&name);
        }
        subscriptions.insert(name, id);
        true
    }

    /// Ends a subscription; `false` if there is none.
    pub(crate) fn unsubscribe(&mut self, kind: Kind, client: ClientId, name: &[u8]) -> bool {
        let Entry::Occupied(mut subscriptions) = self.clients.entry(client) else {
            return false;
        };
        let Some(id) = subscriptions.get_mut().of_mut(kind).remove(name) else {
            return false;
        };
        if subscriptions.get().is_empty() {
            subscriptions.remove();
        }
        self.remove(kind, name, id);
        true
    }

    /// Ends all subscriptions of one kind, and returns their names in order of subscription.
    pub(crate) fn unsubscribe_all(&mut self, kind: Kind, client: ClientId) -> Vec<Arc<[u8]>> {
        let Entry::Occupied(mut subscriptions) = self.clients.entry(client) else {
            return Vec::new();
        };
        let mut left: Vec<_> = std::mem::take(subscriptions.get_mut().of_mut(kind)).into_iter().collect();
        if subscriptions.get().is_empty() {
            subscriptions.remove();
        }
        left.sort_unstable_by_key(|(_, id)| *id);
        for (name, id) in &left {
            self.remove(kind, name, *id);
        }
        left.into_iter().map(|(name, _)| name).collect()
    }

    /// Ends all subscriptions of a client whose connection is closed.
    pub(crate) fn drop_client(&mut self, client: ClientId) {
        let Some(mut subscriptions) = self.clients.remove(&client) else {
            return;
        };
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for (name, id) in std::mem::take(subscriptions.of_mut(kind)) {
                self.remove(kind, &name, id);
            }
        }
    }

    /// Number of channels and patterns that `client` subscribed to: the count in replies to SUBSCRIBE, PSUBSCRIBE,
    /// UNSUBSCRIBE and PUNSUBSCRIBE. Above 0, a RESP2 client is in subscriber mode.
    pub(crate) fn subscription_count(&self, client: ClientId) -> usize {
        self.count(Kind::Channel, client) + self.count(Kind::Pattern, client)
    }

    /// Number of shard channels that `client` subscribed to: the count in replies to SSUBSCRIBE and SUNSUBSCRIBE.
    pub(crate) fn shard_subscription_count(&self, client: ClientId) -> usize {
        self.count(Kind::Shard, client)
    }

    /// Number of subscriptions of one kind that `client` has: `sub`, `psub` and `ssub` in CLIENT LIST.
    pub(crate) fn count(&self, kind: Kind, client: ClientId) -> usize {
        self.clients.get(&client).map_or(0, |subscriptions| subscriptions.of(kind).len())
    }

    /// The names that `client` subscribed to, in order of subscription.
    pub(crate) fn names(&self, kind: Kind, client: ClientId) -> Vec<Arc<[u8]>> {
        let Some(subscriptions) = self.clients.get(&client) else {
            return Vec::new();
        };
        let mut names: Vec<_> = subscriptions.of(kind).iter().map(|(name, id)| (*id, name.clone())).collect();
        names.sort_unstable_by_key(|(id, _)| *id);
        names.into_iter().map(|(_, name)| name).collect()
    }

    /// The subscribers of exactly this name, in order of subscription.
    pub(crate) fn receivers(&self, kind: Kind, name: &[u8]) -> impl Iterator<Item = &S> {
        self.subscriptions(kind, name).map(|(_, to)| to)
    }

    /// The same, each with the number of its subscription.
    pub(crate) fn subscriptions(&self, kind: Kind, name: &[u8]) -> impl Iterator<Item = (SubscriptionId, &S)> {
        self.subscribers(kind, name).into_iter().flat_map(Subscribers::iter)
    }

    /// The subscribers of all patterns that match `channel`, each with its pattern: patterns in the order of their
    /// first subscription, the subscribers of each in order of subscription. (Redis 7.0 has no particular order.)
    pub(crate) fn pattern_receivers<'a>(&'a self, channel: &'a [u8]) -> impl Iterator<Item = (&'a [u8], &'a S)> {
        self.patterns
            .ordered
            .values()
            .filter(move |(pattern, _)| glob::matches(pattern, channel))
            .flat_map(|(pattern, subscribers)| subscribers.iter().map(|(_, to)| (&pattern[..], to)))
    }

    /// Number of subscribers of a name: PUBSUB NUMSUB, PUBSUB SHARDNUMSUB. Cost: one lookup.
    pub(crate) fn receiver_count(&self, kind: Kind, name: &[u8]) -> usize {
        self.subscribers(kind, name).map_or(0, Subscribers::len)
    }

    /// The names with subscribers, all or those that match a glob pattern, sorted (in Redis their order is undefined):
    /// PUBSUB CHANNELS, PUBSUB SHARDCHANNELS.
    pub(crate) fn active(&self, kind: Kind, pattern: Option<&[u8]>) -> Vec<&[u8]> {
        let wanted = |name: &&Name| pattern.is_none_or(|pattern| glob::matches(pattern, name));
        let mut names: Vec<&[u8]> = match kind {
            Kind::Channel => self.channels.keys().filter(wanted).map(|name| &name[..]).collect(),
            Kind::Shard => self.shards.keys().filter(wanted).map(|name| &name[..]).collect(),
            Kind::Pattern => self.patterns.ids.keys().filter(wanted).map(|name| &name[..]).collect(),
        };
        names.sort_unstable();
        names
    }

    /// Number of names with subscribers: PUBSUB NUMPAT, and the three figures of INFO.
    pub(crate) fn active_count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Channel => self.channels.len(),
            Kind::Shard => self.shards.len(),
            Kind::Pattern => self.patterns.ids.len(),
        }
    }

    /// Whether the channel or the shard channel with this name has a subscriber. Patterns do not count.
    pub(crate) fn has_receivers(&self, channel: &[u8]) -> bool {
        [Kind::Channel, Kind::Shard].iter().any(|kind| self.receiver_count(*kind, channel) > 0)
    }

    fn subscribers(&self, kind: Kind, name: &[u8]) -> Option<&Subscribers<S>> {
        match kind {
            Kind::Channel => self.channels.get(name),
            Kind::Shard => self.shards.get(name),
            Kind::Pattern => {
                let id = self.patterns.ids.get(name)?;
                self.patterns.ordered.get(id).map(|(_, subscribers)| subscribers)
            }
        }
    }

    fn remove(&mut self, kind: Kind, name: &[u8], id: SubscriptionId) {
        match kind {
            Kind::Channel => remove_from(&mut self.channels, name, id),
            Kind::Shard => remove_from(&mut self.shards, name, id),
            Kind::Pattern => self.patterns.remove(name, id),
        }
        if kind != Kind::Pattern && self.receiver_count(kind, name) == 0 {
            self.awaited.closed(name);
        }
    }

    pub(crate) fn awaited(&self) -> &AwaitedChannels {
        &self.awaited
    }

    pub(crate) fn awaited_mut(&mut self) -> &mut AwaitedChannels {
        &mut self.awaited
    }

    /// Whether a client may wait for a lock on a channel.
    #[inline]
    pub(crate) fn has_lock_channels(&self) -> bool {
        self.awaited.has_locks()
    }

    /// The channels and shard channels on which clients may wait for a lock.
    pub(crate) fn lock_channels(&self) -> impl Iterator<Item = &[u8]> {
        self.awaited.of_locks()
    }
}

impl<S> Subscriptions for PubSub<S> {
    fn has(&self, name: &[u8], is_pattern: bool) -> bool {
        if is_pattern { self.receiver_count(Kind::Pattern, name) > 0 } else { self.has_receivers(name) }
    }
}

impl<S> Patterns<S> {
    /// The subscribers of a pattern. A new pattern gets the id of its first subscription.
    fn subscribers_mut(&mut self, name: &[u8], id: SubscriptionId) -> (Name, &mut Subscribers<S>) {
        let pattern = match self.ids.get(name) {
            Some(pattern) => *pattern,
            None => {
                let name = Name::from(name);
                self.ids.insert(name.clone(), id);
                self.ordered.insert(id, (name, Subscribers::default()));
                id
            }
        };
        let (name, subscribers) = self.ordered.get_mut(&pattern).expect("each id has its pattern");
        (name.clone(), subscribers)
    }

    fn remove(&mut self, name: &[u8], id: SubscriptionId) {
        let pattern = *self.ids.get(name).expect("a subscription has its pattern");
        let (_, subscribers) = self.ordered.get_mut(&pattern).expect("each id has its pattern");
        subscribers.remove(id);
        if subscribers.len() == 0 {
            self.ordered.remove(&pattern);
            self.ids.remove(name);
        }
    }
}

fn subscribers_mut<'a, S>(table: &'a mut HashMap<Name, Subscribers<S>>, name: &[u8]) -> (Name, &'a mut Subscribers<S>) {
    let name = table.get_key_value(name).map_or_else(|| Name::from(name), |(name, _)| name.clone());
    let subscribers = table.entry(name.clone()).or_default();
    (name, subscribers)
}

fn remove_from<S>(table: &mut HashMap<Name, Subscribers<S>>, name: &[u8], id: SubscriptionId) {
    let subscribers = table.get_mut(name).expect("a subscription has its subscribers");
    subscribers.remove(id);
    if subscribers.len() == 0 {
        table.remove(name);
    }
}

#[cfg(test)]
mod tests;
