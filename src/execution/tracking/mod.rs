//! Client-side caching (CLIENT TRACKING): determines which clients must get an invalidation message. It sends nothing,
//! and stores clients as ids.
//!
//! By default the server remembers the keys that a client reads, and invalidates each of them once. In broadcast mode
//! it remembers nothing: a client gets all changed keys with certain prefixes, which [`Tracking::take_broadcasts`]
//! collects. As in Redis 7.0, keys with the same name in different databases count as one.

mod broadcast;
mod error;
mod table;

pub(crate) use broadcast::Broadcast;
pub(crate) use error::TrackingError;

use crate::base::limits::TRACKING_PREFIX_BYTES_MAX;
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use borsh::{BorshDeserialize, BorshSerialize};
use broadcast::Prefixes;
use rand::RngExt;
use std::collections::BTreeSet;
use std::ops::Bound;
use table::Table;

/// The keys for which a client gets invalidation messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Mode {
    /// The keys that it reads.
    #[default]
    Reads,
    /// The keys that it reads in the command after CLIENT CACHING YES.
    OptIn,
    /// The keys that it reads, except in the command after CLIENT CACHING NO.
    OptOut,
    /// All keys with one of its prefixes.
    Broadcast,
}

/// The options of CLIENT TRACKING ON.
#[derive(Debug, Default)]
pub(crate) struct TrackingOptions<'a> {
    /// OPTIN, OPTOUT, BCAST.
    pub(crate) mode: Mode,
    /// NOLOOP: no messages about the client's own changes.
    pub(crate) noloop: bool,
    /// REDIRECT: the client that gets the messages instead.
    pub(crate) redirect: Option<ClientId>,
    /// PREFIX, for broadcasts; empty means all keys.
    pub(crate) prefixes: Vec<&'a [u8]>,
}

/// A client that has tracking on.
#[derive(Debug, Clone, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Tracker {
    /// OPTIN, OPTOUT, BCAST.
    pub(crate) mode: Mode,
    /// NOLOOP: no messages about the client's own changes.
    pub(crate) noloop: bool,
    /// REDIRECT: the client that gets the messages instead.
    pub(crate) redirect: Option<ClientId>,
    /// A message was lost, because the client of `redirect` is gone.
    pub(crate) broken: bool,
    /// CLIENT CACHING applies to the next command.
    pub(crate) caching: bool,
    /// The prefixes of a broadcast client.
    pub(crate) prefixes: BTreeSet<Box<[u8]>>,
}

/// All clients that have tracking on, and the keys that they cache.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    trackers: AHashMap<ClientId, Tracker>,
    table: Table,
    prefixes: Prefixes,
}

impl Tracking {
    /// Whether no client has tracking on.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.trackers.is_empty()
    }

    /// Number of clients that have tracking on.
    pub(crate) fn len(&self) -> usize {
        self.trackers.len()
    }

    /// Number of remembered keys.
    pub(crate) fn keys(&self) -> usize {
        self.table.len()
    }

    /// Number of remembered pairs of a key and a client.
    pub(crate) fn items(&self) -> usize {
        self.table.items()
    }

    /// Number of different prefixes of broadcast clients.
    pub(crate) fn prefixes(&self) -> usize {
        self.prefixes.len()
    }

    /// The state of a client; `None` if it has tracking off.
    pub(crate) fn tracker(&self, client: ClientId) -> Option<&Tracker> {
        self.trackers.get(&client)
    }

    /// CLIENT TRACKING ON. Adds the prefixes to those that the client has; replaces the other options.
    ///
    /// # Errors
    /// The options contradict each other or the current mode of the client.
    pub(crate) fn start(&mut self, client: ClientId, options: &TrackingOptions<'_>) -> Result<(), TrackingError> {
        self.check(client, options)?;
        let tracker = self.trackers.entry(client).or_default();
        tracker.mode = options.mode;
        tracker.noloop = options.noloop;
        tracker.redirect = options.redirect;
        tracker.broken = false;
        if options.mode == Mode::Broadcast {
            let all: &[&[u8]] = &[b""];
            let prefixes = if options.prefixes.is_empty() { all } else { &options.prefixes };
            for prefix in prefixes {
                tracker.prefixes.insert(Box::from(*prefix));
                self.prefixes.listen(prefix, client);
            }
        }
        Ok(())
    }

    /// Adds a client that has turned tracking on at another server.
    pub(crate) fn import(&mut self, client: ClientId, tracker: Tracker) {
        tracker.prefixes.iter().for_each(|prefix| self.prefixes.listen(prefix, client));
        self.trackers.insert(client, tracker);
    }

    fn check(&self, client: ClientId, options: &TrackingOptions<'_>) -> Result<(), TrackingError> {
        if options.mode != Mode::Broadcast && !options.prefixes.is_empty() {
            return Err(TrackingError::PrefixWithoutBroadcast);
        }
        if options.prefixes.iter().any(|prefix| prefix.len() > TRACKING_PREFIX_BYTES_MAX) {
            return Err(TrackingError::LongPrefix);
        }
        let Some(tracker) = self.trackers.get(&client) else {
            return check_prefixes(&BTreeSet::new(), &options.prefixes);
        };
        match (tracker.mode, options.mode) {
            (old, new) if (old == Mode::Broadcast) != (new == Mode::Broadcast) => Err(TrackingError::SwitchesBroadcast),
            (Mode::OptIn, Mode::OptOut) | (Mode::OptOut, Mode::OptIn) => Err(TrackingError::SwitchesOption),
            _ => check_prefixes(&tracker.prefixes, &options.prefixes),
        }
    }

    /// Removes a client after CLIENT TRACKING OFF or when it disconnects. Its keys stay in the table until they change,
    /// or until no client has tracking on.
    pub(crate) fn stop(&mut self, client: ClientId) {
        let Some(tracker) = self.trackers.remove(&client) else { return };
        for prefix in &tracker.prefixes {
            self.prefixes.leave(prefix, client);
        }
        if self.trackers.is_empty() {
            self.table.clear();
        }
    }

    /// CLIENT CACHING: remembers, or does not remember, the keys that the next command reads.
    ///
    /// # Errors
    /// The mode of the client does not allow this option.
    pub(crate) fn cache_next(&mut self, client: ClientId, yes: bool) -> Result<(), TrackingError> {
        let tracker = self.trackers.get_mut(&client).ok_or(TrackingError::NotTracking)?;
        match (yes, tracker.mode) {
            (true, Mode::OptIn) | (false, Mode::OptOut) => tracker.caching = true,
            (true, _) => return Err(TrackingError::NotOptIn),
            (false, _) => return Err(TrackingError::NotOptOut),
        }
        Ok(())
    }

    /// Called after the command to which CLIENT CACHING applied.
    pub(crate) fn end_caching(&mut self, client: ClientId) {
        if let Some(tracker) = self.trackers.get_mut(&client) {
            tracker.caching = false;
        }
    }

    /// Whether to remember the keys that this client reads now.
    pub(crate) fn wants(&self, client: ClientId) -> bool {
        self.trackers.get(&client).is_some_and(|tracker| match tracker.mode {
            Mode::Reads => true,
            Mode::OptIn => tracker.caching,
            Mode::OptOut => !tracker.caching,
            Mode::Broadcast => false,
        })
    }

    /// Remembers that a client has read a key. Called only if [`Tracking::wants`]. O(log n) in the number of clients
    /// that cache this key.
    pub(crate) fn remember(&mut self, client: ClientId, key: &[u8]) {
        debug_assert!(self.wants(client), "only clients that want it have their keys remembered");
        let trackers = &self.trackers;
        self.table.add(key, client, |client| trackers.contains_key(&client));
    }

    /// Notes a changed key for broadcasts and forgets who read it. Returns the clients that cached it, by ascending id.
    ///
    /// `author` is the client that changed the key; `None` for scripts and expiry (Redis 7.0). `running` is the client
    /// whose request runs. With NOLOOP, `author` gets no broadcast and `running` is not returned.
    pub(crate) fn change(&mut self, key: &[u8], author: Option<ClientId>, running: ClientId) -> Vec<ClientId> {
        self.prefixes.change(key, author);
        let mut clients = self.table.remove(key);
        clients.retain(|client| {
            let tracker = self.trackers.get(client).filter(|tracker| tracker.mode != Mode::Broadcast);
            tracker.is_some_and(|tracker| !(tracker.noloop && *client == running))
        });
        clients
    }

    /// Forgets all keys, because all have changed. Returns all clients in every mode, by ascending id.
    pub(crate) fn flush(&mut self) -> Vec<ClientId> {
        self.table.clear();
        let mut clients: Vec<ClientId> = self.trackers.keys().copied().collect();
        clients.sort_unstable();
        clients
    }

    /// Whether more than `most` keys are remembered, or their names take more than 256 MB.
    pub(crate) fn is_full(&self, most: usize) -> bool {
        self.table.is_full(most)
    }

    /// If [`Tracking::is_full`], forgets a random key. Returns it and the clients that cached it.
    pub(crate) fn evict(&mut self, most: usize, random: &mut impl RngExt) -> Option<(Box<[u8]>, Vec<ClientId>)> {
        let (key, mut clients) = self.table.evict(most, random)?;
        clients.retain(|client| self.trackers.get(client).is_some_and(|tracker| tracker.mode != Mode::Broadcast));
        Some((key, clients))
    }

    /// Notes that a message for this client could not be redirected.
    pub(crate) fn mark_broken(&mut self, client: ClientId) {
        if let Some(tracker) = self.trackers.get_mut(&client) {
            tracker.broken = true;
        }
    }

    /// Whether [`Tracking::take_broadcasts`] has any.
    #[inline]
    pub(crate) fn has_broadcasts(&self) -> bool {
        self.prefixes.has_changes()
    }

    /// The changed keys since the last call, for each broadcast client, in order of the prefixes.
    pub(crate) fn take_broadcasts(&mut self) -> Vec<Broadcast> {
        let trackers = &self.trackers;
        self.prefixes.take(|client| trackers.get(&client).is_some_and(|tracker| tracker.noloop))
    }
}

/// Checks that no two prefixes of a client can match the same key. O(n log n).
fn check_prefixes(existing: &BTreeSet<Box<[u8]>>, wanted: &[&[u8]]) -> Result<(), TrackingError> {
    let overlapping = first_overlapping(wanted);
    for (at, prefix) in wanted.iter().enumerate() {
        if let Some(other) = overlap_with_existing(existing, prefix) {
            return Err(TrackingError::OverlapsExisting(prefix.to_vec(), other.to_vec()));
        }
        if Some(at) == overlapping {
            let overlaps = |other: &&&[u8]| other.starts_with(prefix) || prefix.starts_with(other);
            let other = wanted[at + 1..].iter().find(overlaps).expect("the first one overlaps with a later one");
            return Err(TrackingError::OverlapsWanted(prefix.to_vec(), other.to_vec()));
        }
    }
    Ok(())
}

/// The index of the first prefix that overlaps with another one.
fn first_overlapping(prefixes: &[&[u8]]) -> Option<usize> {
    // In sorted order, all prefixes that start with another one follow it directly.
    let mut sorted: Vec<usize> = (0..prefixes.len()).collect();
    sorted.sort_unstable_by_key(|at| prefixes[*at]);
    let (mut first, mut shortest) = (None, None);
    for at in sorted {
        match shortest {
            Some(short) if prefixes[at].starts_with(prefixes[short]) => {
                first = Some(first.unwrap_or(at).min(at).min(short));
            }
            _ => shortest = Some(at),
        }
    }
    first
}

/// An existing prefix that overlaps with `prefix`. Existing prefixes do not overlap, except with the empty one, which a
/// client without PREFIX has.
fn overlap_with_existing<'a>(existing: &'a BTreeSet<Box<[u8]>>, prefix: &[u8]) -> Option<&'a [u8]> {
    let before = existing.range::<[u8], _>((Bound::Unbounded, Bound::Included(prefix))).next_back();
    let after = existing.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded)).next();
    let empty = existing.first().filter(|first| first.is_empty());
    let shorter = empty.or(before.filter(|before| prefix.starts_with(before)));
    shorter.or(after.filter(|after| after.starts_with(prefix))).map(AsRef::as_ref)
}

#[cfg(test)]
mod tests;
