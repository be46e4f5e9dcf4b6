//! Compares tracking with a naive model under random operations.

use super::*;
use proptest::prelude::*;
use rand::SeedableRng;
use rand::rngs::SmallRng;

/// The naive model: plain lists without indexes.
#[derive(Default)]
struct Model {
    trackers: Vec<ModelTracker>,
    /// Remembered pairs of a key and a client. The real table may forget pairs of removed clients earlier.
    reads: Vec<(Vec<u8>, ClientId)>,
    /// Prefix, key, author.
    stale: Vec<(Vec<u8>, Vec<u8>, Option<ClientId>)>,
}

#[derive(Clone)]
struct ModelTracker {
    client: ClientId,
    mode: Mode,
    noloop: bool,
    caching: bool,
    prefixes: Vec<Vec<u8>>,
}

impl Model {
    fn find(&mut self, client: ClientId) -> Option<&mut ModelTracker> {
        self.trackers.iter_mut().find(|tracker| tracker.client == client)
    }

    fn start(&mut self, client: ClientId, mode: Mode, noloop: bool, prefixes: &[&[u8]]) {
        if self.find(client).is_none() {
            self.trackers.push(ModelTracker { client, mode, noloop, caching: false, prefixes: Vec::new() });
        }
        let tracker = self.find(client).expect("just added");
        (tracker.mode, tracker.noloop) = (mode, noloop);
        if mode == Mode::Broadcast {
            tracker.prefixes.extend(prefixes.iter().map(|prefix| prefix.to_vec()));
            if prefixes.is_empty() {
                tracker.prefixes.push(Vec::new());
            }
            tracker.prefixes.sort();
            tracker.prefixes.dedup();
        }
    }

    fn stop(&mut self, client: ClientId) {
        self.trackers.retain(|tracker| tracker.client != client);
        if self.trackers.is_empty() {
            self.reads.clear();
        }
        let listened = self.prefixes();
        self.stale.retain(|(prefix, ..)| listened.contains(prefix));
    }

    fn prefixes(&self) -> BTreeSet<Vec<u8>> {
        self.trackers.iter().flat_map(|tracker| tracker.prefixes.clone()).collect()
    }

    fn wants(&mut self, client: ClientId) -> bool {
        let Some(tracker) = self.find(client) else { return false };
        match tracker.mode {
            Mode::Broadcast => false,
            Mode::Reads => true,
            Mode::OptIn => tracker.caching,
            Mode::OptOut => !tracker.caching,
        }
    }

    /// Forgets a key and returns the clients that cached it, without `running` if that has NOLOOP.
    fn drop_key(&mut self, key: &[u8], running: ClientId) -> Vec<ClientId> {
        let mut clients: Vec<ClientId> =
            self.reads.iter().filter(|(read, _)| read == key).map(|(_, client)| *client).collect();
        self.reads.retain(|(read, _)| read != key);
        clients.sort_unstable();
        clients.retain(|client| {
            let tracker = self.trackers.iter().find(|tracker| tracker.client == *client);
            tracker.is_some_and(|it| it.mode != Mode::Broadcast && !(it.noloop && *client == running))
        });
        clients
    }

    fn change(&mut self, key: &[u8], author: Option<ClientId>, running: ClientId) -> Vec<ClientId> {
        for prefix in self.prefixes().into_iter().filter(|prefix| key.starts_with(prefix)) {
            self.stale.retain(|(of, changed, _)| *of != prefix || changed != key);
            self.stale.push((prefix, key.to_vec(), author));
        }
        self.drop_key(key, running)
    }

    fn take_broadcasts(&mut self) -> Vec<(ClientId, Vec<Vec<u8>>)> {
        let mut broadcasts = Vec::new();
        let mut trackers = self.trackers.clone();
        trackers.sort_by_key(|tracker| tracker.client);
        for prefix in self.prefixes() {
            for tracker in trackers.iter().filter(|tracker| tracker.prefixes.contains(&prefix)) {
                let gets = |author: Option<ClientId>| !tracker.noloop || author != Some(tracker.client);
                let mut keys: Vec<Vec<u8>> = self
                    .stale
                    .iter()
                    .filter(|(of, _, author)| *of == prefix && gets(*author))
                    .map(|(_, key, _)| key.clone())
                    .collect();
                keys.sort();
                if !keys.is_empty() {
                    broadcasts.push((tracker.client, keys));
                }
            }
        }
        self.stale.clear();
        broadcasts
    }
}

#[derive(Debug, Clone)]
enum Step {
    Start(ClientId, Mode, bool, Vec<&'static str>),
    Stop(ClientId),
    Caching(ClientId, bool),
    EndCaching(ClientId),
    Read(ClientId, &'static str),
    Change(&'static str, Option<ClientId>, ClientId),
    Flush,
    Evict(usize, u64),
    Broadcast,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let client = || 1..6_u64;
    let key = || prop::sample::select(vec!["a", "b", "ab", "abc", "b1", "c", ""]);
    let mode = prop::sample::select(vec![Mode::Reads, Mode::OptIn, Mode::OptOut, Mode::Broadcast]);
    let prefixes = prop::collection::vec(prop::sample::select(vec!["a", "b", "ab", ""]), 0..3);
    let step = prop_oneof![
        3 => (client(), mode, any::<bool>(), prefixes).prop_map(|(c, m, n, p)| Step::Start(c, m, n, p)),
        1 => client().prop_map(Step::Stop),
        1 => (client(), any::<bool>()).prop_map(|(c, yes)| Step::Caching(c, yes)),
        1 => client().prop_map(Step::EndCaching),
        8 => (client(), key()).prop_map(|(c, k)| Step::Read(c, k)),
        4 => (key(), prop::option::of(client()), client()).prop_map(|(k, a, r)| Step::Change(k, a, r)),
        1 => Just(Step::Flush),
        1 => (0..5_usize, any::<u64>()).prop_map(|(most, seed)| Step::Evict(most, seed)),
        1 => Just(Step::Broadcast),
    ];
    prop::collection::vec(step, 0..120)
}

/// Whether the options are valid, by the rules of Redis's documentation.
fn are_valid(model: &mut Model, client: ClientId, mode: Mode, prefixes: &[&[u8]]) -> bool {
    let overlap = |a: &[u8], b: &[u8]| a.starts_with(b) || b.starts_with(a);
    let existing = model.find(client).map_or(Vec::new(), |tracker| tracker.prefixes.clone());
    let switches = model.find(client).is_some_and(|tracker| {
        tracker.mode != mode && ![tracker.mode, mode].contains(&Mode::Reads)
            || (tracker.mode == Mode::Broadcast) != (mode == Mode::Broadcast)
    });
    let twice = (0..prefixes.len()).any(|i| (0..i).any(|j| overlap(prefixes[i], prefixes[j])));
    let again = prefixes.iter().any(|prefix| existing.iter().any(|existing| overlap(existing, prefix)));
    (mode == Mode::Broadcast || prefixes.is_empty()) && !switches && !twice && !again
}

fn start(tracking: &mut Tracking, model: &mut Model, client: ClientId, options: TrackingOptions<'_>) {
    let valid = are_valid(model, client, options.mode, &options.prefixes);
    assert_eq!(tracking.start(client, &options).is_ok(), valid, "{client} {options:?}");
    if valid {
        model.start(client, options.mode, options.noloop, &options.prefixes);
    }
}

/// The step with the current ids of its clients. A client gets a new id after it has stopped. With the same id the
/// result would depend on whether the table has forgotten the keys that it read before.
fn with_ids(step: Step, stops: &[ClientId; 6]) -> Step {
    let id = |client: ClientId| client + 10 * stops[client as usize];
    match step {
        Step::Start(client, mode, noloop, prefixes) => Step::Start(id(client), mode, noloop, prefixes),
        Step::Stop(client) => Step::Stop(id(client)),
        Step::Caching(client, yes) => Step::Caching(id(client), yes),
        Step::EndCaching(client) => Step::EndCaching(id(client)),
        Step::Read(client, key) => Step::Read(id(client), key),
        Step::Change(key, author, running) => Step::Change(key, author.map(id), id(running)),
        Step::Flush | Step::Evict(..) | Step::Broadcast => step,
    }
}

fn play(steps: Vec<Step>) {
    let mut tracking = Tracking::default();
    let mut model = Model::default();
    let mut stops = [0; 6];
    for step in steps {
        match with_ids(step, &stops) {
            Step::Start(client, mode, noloop, prefixes) => {
                let prefixes = prefixes.iter().map(|prefix| prefix.as_bytes()).collect();
                start(&mut tracking, &mut model, client, TrackingOptions { mode, noloop, redirect: None, prefixes });
            }
            Step::Stop(client) => {
                tracking.stop(client);
                model.stop(client);
                stops[client as usize % 10] += 1;
            }
            Step::Caching(client, yes) => {
                let fits = if yes { Mode::OptIn } else { Mode::OptOut };
                let found = model.find(client).filter(|tracker| tracker.mode == fits);
                assert_eq!(tracking.cache_next(client, yes).is_ok(), found.is_some());
                if let Some(tracker) = found {
                    tracker.caching = true;
                }
            }
            Step::EndCaching(client) => {
                tracking.end_caching(client);
                if let Some(tracker) = model.find(client) {
                    tracker.caching = false;
                }
            }
            Step::Read(client, key) => {
                let wants = model.wants(client);
                assert_eq!(tracking.wants(client), wants);
                let read = (key.as_bytes().to_vec(), client);
                if wants {
                    tracking.remember(client, key.as_bytes());
                    if !model.reads.contains(&read) {
                        model.reads.push(read);
                    }
                }
            }
            Step::Change(key, author, running) => {
                let clients = tracking.change(key.as_bytes(), author, running);
                assert_eq!(clients, model.change(key.as_bytes(), author, running), "{key}");
            }
            Step::Flush => {
                let mut all: Vec<ClientId> = model.trackers.iter().map(|tracker| tracker.client).collect();
                all.sort_unstable();
                model.reads.clear();
                assert_eq!(tracking.flush(), all);
            }
            Step::Evict(most, seed) => {
                let before = tracking.keys();
                let evicted = tracking.evict(most, &mut SmallRng::seed_from_u64(seed));
                assert_eq!(evicted.is_some(), before > most);
                if let Some((key, clients)) = evicted {
                    assert_eq!(clients, model.drop_key(&key, 0));
                }
            }
            Step::Broadcast => {
                let broadcasts = tracking.take_broadcasts().into_iter();
                let broadcasts: Vec<_> = broadcasts
                    .map(|it| (it.client, it.keys.expect("few keys").iter().map(|key| key.to_vec()).collect()))
                    .collect();
                assert_eq!(broadcasts, model.take_broadcasts());
                assert!(!tracking.has_broadcasts());
            }
        }
        compare(&tracking, &model);
    }
}

fn compare(tracking: &Tracking, model: &Model) {
    let keys: BTreeSet<&Vec<u8>> = model.reads.iter().map(|(key, _)| key).collect();
    assert_eq!(tracking.keys(), keys.len());
    assert_eq!(tracking.prefixes(), model.prefixes().len());
    assert_eq!(tracking.len(), model.trackers.len());
    assert_eq!(tracking.is_empty(), model.trackers.is_empty());
    let lives = |client: ClientId| model.trackers.iter().any(|tracker| tracker.client == client);
    let alive = model.reads.iter().filter(|(_, client)| lives(*client)).count();
    assert!((alive..=model.reads.len()).contains(&tracking.items()), "{} of {alive}", tracking.items());
    assert!(model.stale.is_empty() || tracking.has_broadcasts());
}

proptest! {
    #[test]
    fn tracking_agrees_with_the_naive_model(steps in steps()) {
        play(steps);
    }
}

#[test]
fn readers_that_have_stopped_are_removed() {
    let mut tracking = Tracking::default();
    tracking.start(1, &TrackingOptions::default()).expect("no contradiction");
    for client in 2..10_000 {
        tracking.start(client, &TrackingOptions::default()).expect("no contradiction");
        tracking.remember(client, b"k");
        tracking.stop(client);
    }
    assert!(tracking.items() <= 4, "{}", tracking.items());
}
