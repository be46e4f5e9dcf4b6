//! Compares subscriptions with a naive model under random operations.

use proptest::prelude::*;

use super::*;

const KINDS: [Kind; 3] = [Kind::Channel, Kind::Pattern, Kind::Shard];

/// The naive model: a list of subscriptions, and the patterns in order of their first subscription.
#[derive(Default)]
struct Model {
    subscriptions: Vec<(Kind, ClientId, Vec<u8>)>,
    patterns: Vec<Vec<u8>>,
}

impl Model {
    fn subscribe(&mut self, kind: Kind, client: ClientId, name: &[u8]) -> bool {
        let wanted = (kind, client, name.to_vec());
        let new = !self.subscriptions.contains(&wanted);
        if new {
            self.subscriptions.push(wanted);
            if kind == Kind::Pattern && !self.patterns.iter().any(|pattern| pattern == name) {
                self.patterns.push(name.to_vec());
            }
        }
        new
    }

    fn leave(&mut self, goes: impl Fn(&(Kind, ClientId, Vec<u8>)) -> bool) -> Vec<Vec<u8>> {
        let (gone, left) = std::mem::take(&mut self.subscriptions).into_iter().partition(goes);
        self.subscriptions = left;
        let listened = |pattern: &Vec<u8>| self.subscriptions.iter().any(|s| s.0 == Kind::Pattern && s.2 == *pattern);
        self.patterns.retain(listened);
        let gone: Vec<(Kind, ClientId, Vec<u8>)> = gone;
        gone.into_iter().map(|(_, _, name)| name).collect()
    }

    fn receivers(&self, kind: Kind, name: &[u8]) -> Vec<ClientId> {
        self.subscriptions.iter().filter(|s| s.0 == kind && s.2 == name).map(|s| s.1).collect()
    }

    fn deliveries(&self, channel: &[u8]) -> Vec<(ClientId, Option<Vec<u8>>)> {
        let mut all: Vec<_> = self.receivers(Kind::Channel, channel).into_iter().map(|client| (client, None)).collect();
        for pattern in self.patterns.iter().filter(|pattern| glob::matches(pattern, channel)) {
            let clients = self.receivers(Kind::Pattern, pattern);
            all.extend(clients.into_iter().map(|client| (client, Some(pattern.clone()))));
        }
        all
    }

    fn active(&self, kind: Kind) -> Vec<Vec<u8>> {
        let mut names: Vec<_> = self.subscriptions.iter().filter(|s| s.0 == kind).map(|s| s.2.clone()).collect();
        names.sort();
        names.dedup();
        names
    }
}

#[derive(Debug, Clone)]
enum Step {
    Subscribe(Kind, ClientId, &'static [u8]),
    Unsubscribe(Kind, ClientId, &'static [u8]),
    UnsubscribeAll(Kind, ClientId),
    Drop(ClientId),
}

const NAMES: [&[u8]; 6] = [b"a", b"ab", b"a*", b"*", b"", b"?b"];

fn any_step() -> impl Strategy<Value = Step> {
    let kind = || prop::sample::select(&KINDS[..]);
    let name = || prop::sample::select(&NAMES[..]);
    let client = || 1..12u64;
    prop_oneof![
        8 => (kind(), client(), name()).prop_map(|(kind, client, name)| Step::Subscribe(kind, client, name)),
        6 => (kind(), client(), name()).prop_map(|(kind, client, name)| Step::Unsubscribe(kind, client, name)),
        1 => (kind(), client()).prop_map(|(kind, client)| Step::UnsubscribeAll(kind, client)),
        1 => client().prop_map(Step::Drop),
    ]
}

fn owned(names: Vec<Name>) -> Vec<Vec<u8>> {
    names.iter().map(|name| name.to_vec()).collect()
}

fn assert_same(pubsub: &PubSub<ClientId>, model: &Model) {
    for name in NAMES {
        for kind in KINDS {
            let receivers: Vec<_> = pubsub.receivers(kind, name).copied().collect();
            assert_eq!(receivers, model.receivers(kind, name));
            assert_eq!(pubsub.receiver_count(kind, name), receivers.len());
        }
        let direct = pubsub.receivers(Kind::Channel, name).map(|to| (*to, None));
        let matching = pubsub.pattern_receivers(name).map(|(pattern, to)| (*to, Some(pattern.to_vec())));
        let deliveries: Vec<_> = direct.chain(matching).collect();
        assert_eq!(deliveries, model.deliveries(name));
    }
    for kind in KINDS {
        assert_eq!(pubsub.active(kind, None), model.active(kind));
        assert_eq!(pubsub.active_count(kind), model.active(kind).len());
        for client in 1..12 {
            let names: Vec<_> =
                model.subscriptions.iter().filter(|s| s.0 == kind && s.1 == client).map(|s| s.2.clone()).collect();
            assert_eq!(pubsub.count(kind, client), names.len());
            assert_eq!(owned(pubsub.names(kind, client)), names);
        }
    }
}

proptest! {
    #[test]
    fn subscriptions_agree_with_the_naive_model(steps in prop::collection::vec(any_step(), 0..120)) {
        let (mut pubsub, mut model) = (PubSub::default(), Model::default());
        for step in steps {
            match step {
                Step::Subscribe(kind, client, name) => {
                    prop_assert_eq!(pubsub.subscribe(kind, client, client, name), model.subscribe(kind, client, name));
                }
                Step::Unsubscribe(kind, client, name) => {
                    let gone = model.leave(|s| s.0 == kind && s.1 == client && s.2 == name);
                    prop_assert_eq!(pubsub.unsubscribe(kind, client, name), !gone.is_empty());
                }
                Step::UnsubscribeAll(kind, client) => {
                    let gone = model.leave(|s| s.0 == kind && s.1 == client);
                    prop_assert_eq!(owned(pubsub.unsubscribe_all(kind, client)), gone);
                }
                Step::Drop(client) => {
                    model.leave(|s| s.1 == client);
                    pubsub.drop_client(client);
                }
            }
            assert_same(&pubsub, &model);
        }
        (1..12).for_each(|client| pubsub.drop_client(client));
        prop_assert!(pubsub.clients.is_empty() && pubsub.channels.is_empty() && pubsub.shards.is_empty());
        prop_assert!(pubsub.patterns.ordered.is_empty() && pubsub.patterns.ids.is_empty());
    }
}

#[test]
fn client_gets_one_message_for_each_subscription() {
    let mut pubsub = PubSub::default();
    pubsub.subscribe(Kind::Pattern, 1, 1, b"n*");
    pubsub.subscribe(Kind::Pattern, 2, 2, b"*s");
    pubsub.subscribe(Kind::Channel, 2, 2, b"news");
    pubsub.subscribe(Kind::Channel, 1, 1, b"news");
    pubsub.subscribe(Kind::Shard, 3, 3, b"news");
    assert!(pubsub.receivers(Kind::Channel, b"news").eq(&[2, 1]));
    assert!(pubsub.pattern_receivers(b"news").eq([(&b"n*"[..], &1), (&b"*s"[..], &2)]));
    assert_eq!(pubsub.subscription_count(1), 2);
    assert_eq!(pubsub.shard_subscription_count(3), 1);
    assert_eq!(pubsub.active(Kind::Channel, Some(b"x*")), Vec::<&[u8]>::new());
    assert_eq!(pubsub.active(Kind::Channel, Some(b"n*")), [b"news"]);
}

#[test]
fn many_clients_unsubscribe_from_one_channel_in_any_order() {
    let mut pubsub = PubSub::default();
    let clients = 10_000;
    (0..clients).for_each(|client| assert!(pubsub.subscribe(Kind::Channel, client, client, b"lock")));
    // Clients with odd ids in ascending order, then those with even ids in descending order.
    for client in (0..clients).filter(|client| client % 2 == 1) {
        assert!(pubsub.unsubscribe(Kind::Channel, client, b"lock"));
    }
    assert!(pubsub.receivers(Kind::Channel, b"lock").copied().eq((0..clients).filter(|client| client % 2 == 0)));
    for client in (0..clients).rev().filter(|client| client % 2 == 0) {
        pubsub.drop_client(client);
    }
    assert_eq!(pubsub.active_count(Kind::Channel), 0);
}
