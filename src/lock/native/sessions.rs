//! [`SessionLocks`]: the connections that hold locks with LOCK .. SESSION, and their holds.
//!
//! A *keeper* stands for one such connection. It differs from a `Session`, because it can outlast the connection:
//!
//! ```text
//! Open ── interrupted ──> Grace(until) ── timer ──> Ended ── holds released ──> removed
//!   └──────── closed, or RESET ─────────────────────┘
//! ```
//!
//! A hold lasts until the last of its keepers has ended: its owner may have renewed it on several connections. Until
//! then it does not expire, and its deadline appears to be `lock-session-timeout` from now. All keepers share that one
//! value, so extending any number of holds is one assignment, and the journal gets no entry for it.
//!
//! The client of an interrupted connection may still work. It has `lock-session-timeout` to connect again.
//!
//! After a restart or a failover, a session lock has no keeper. It gets one whole lease, in which its owner can take
//! it again.

use crate::base::limits::SESSIONS_PER_LOCK_MAX;
use crate::base::shrink::Shrink;
use crate::base::time::{Deadline, Millis};
use crate::lock::leases::outage::Outage;
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::{BTreeSet, VecDeque};

#[cfg(test)]
mod tests;

/// The number of holds that [`SessionLocks::take_ended`] visits. Other clients wait meanwhile.
const HOLDS_AT_ONCE: usize = 1000;
/// The bytes of the keys that it returns. The entry that deletes them must fit into the reserve of a full disk.
const KEY_BYTES_AT_ONCE: usize = 256 << 10;
/// How long after a pause no grace ends. The pause may have delayed the LOCK of the owner.
const AFTER_PAUSE_MS: i64 = 1000;

/// Identifies a hold as long as its key exists: the database, and the handle of the key in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HoldId {
    db: u32,
    item: u32,
}

impl HoldId {
    pub(crate) fn new(db: usize, item: u32) -> Self {
        Self { db: db as u32, item }
    }

    pub(crate) fn db(self) -> usize {
        self.db as usize
    }

    pub(crate) fn item(self) -> u32 {
        self.item
    }
}

pub(crate) type KeeperId = u64;

#[derive(Debug, Clone, Copy)]
enum Phase {
    /// `timeout_ms` is the one that applied to the last LOCK, on which the client relies.
    Open { client: ClientId, last_lock: Millis, timeout_ms: i64 },
    /// [`SessionLocks::graces`] has its end.
    Grace,
    /// Its holds wait for their release. A pause or a full disk can delay that, so they expire after `lease_end`.
    Ended { lease_end: Millis },
}

/// A connection from its first session lock until it ends or sends RESET.
struct Keeper {
    phase: Phase,
    holds: BTreeSet<HoldId>,
    /// See [`SessionLocks::holds_of`].
    version: u64,
}

/// How a connection has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The client has closed it or sent RESET, or an operator has closed it.
    Closed,
    /// The server or a proxy has closed it. The grace begins now.
    Interrupted,
    /// The client has stopped answering. The grace began with its last LOCK.
    Unreachable,
}

/// A session lock, for the next leader. Nodes of different versions exchange it.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct HandedLock {
    pub(crate) db: usize,
    pub(crate) key: Box<[u8]>,
    pub(crate) token: u64,
    /// See [`SessionLocks::clients_of`].
    pub(crate) clients: Vec<Option<ClientId>>,
}

/// All keepers.
#[derive(Default)]
pub(crate) struct SessionLocks {
    by_id: AHashMap<KeeperId, Keeper>,
    by_client: AHashMap<ClientId, KeeperId>,
    /// Invariant: it has the same pairs as [`Keeper::holds`].
    by_hold: BTreeSet<(HoldId, KeeperId)>,
    /// The end of each grace.
    graces: BTreeSet<(Millis, KeeperId)>,
    /// The ended keepers. They lose one hold each in rotation, because a keeper may have millions.
    ended: VecDeque<KeeperId>,
    /// Only some holds of `ended` were taken. The rest waits for the timer, so that commands stay fast.
    is_release_unfinished: bool,
    /// The deadline of the holds of all keepers that have not ended.
    lease_end: Millis,
    timeout_ms: i64,
    last_id: KeeperId,
    last_version: u64,
}

/// Events.
impl SessionLocks {
    /// Time has passed: gives all holds a whole lease.
    #[inline]
    pub(crate) fn extend(&mut self, now: Millis, timeout_ms: i64) {
        (self.lease_end, self.timeout_ms) = (Millis(now.0 + timeout_ms), timeout_ms);
    }

    /// This server no longer leads. Until [`SessionLocks::extend`], each hold has the deadline of the journal.
    pub(crate) fn suspend(&mut self) {
        self.lease_end = Millis::default();
    }

    /// `client` has taken or renewed a lock for as long as its connection is open.
    pub(crate) fn add_hold(&mut self, hold: HoldId, client: ClientId, now: Millis) {
        let phase = Phase::Open { client, last_lock: now, timeout_ms: self.timeout_ms };
        let id = self.by_client.get(&client).copied().unwrap_or_else(|| self.begin(phase));
        self.by_client.insert(client, id);
        self.keeper_mut(id).phase = phase;
        self.link(hold, id);
    }

    /// The owner of a session lock with the deadline `stored` is about to renew it. If it has no keeper, the owner
    /// took it before a restart. It then stays until that deadline even if the new connection closes, because the owner
    /// may have given up this attempt and still work.
    pub(crate) fn adopt(&mut self, hold: HoldId, stored: Deadline, now: Millis) {
        if self.keepers_of(hold).next().is_some() || stored.is_too_late(now) {
            return;
        }
        let shared = self.graces.range((stored.at, 0)..=(stored.at, KeeperId::MAX)).next().map(|(_, id)| *id);
        let id = shared.unwrap_or_else(|| self.begin(Phase::Grace));
        self.graces.insert((stored.at, id));
        self.link(hold, id);
    }

    /// The key was deleted, or has lost its token, or has a lease of its own. No effect if no keeper holds it.
    #[inline]
    pub(crate) fn remove_hold(&mut self, hold: HoldId) {
        if self.has_holds() {
            self.unlink_all(hold);
        }
    }

    /// A connection has ended. O(log n), however many holds it has.
    pub(crate) fn end_client(&mut self, client: ClientId, ending: Ending, now: Millis) {
        let Some(id) = self.by_client.remove(&client) else { return };
        self.by_client.shrink_if_sparse();
        let Keeper { phase, holds, .. } = self.keeper_mut(id);
        let Phase::Open { last_lock, timeout_ms, .. } = std::mem::replace(phase, Phase::Grace) else {
            unreachable!("the keeper of a client is open")
        };
        match ending {
            _ if holds.is_empty() => self.remove(id),
            Ending::Closed => self.end(id, now),
            Ending::Interrupted => drop(self.graces.insert((Millis(now.0 + timeout_ms), id))),
            Ending::Unreachable => drop(self.graces.insert((Millis(last_lock.0 + timeout_ms), id))),
        }
    }

    /// The timer runs: ends the graces that have passed, and allows the next [`SessionLocks::take_ended`]. `is_paused`:
    /// a pause delays the requests of clients, or has done so since the last call.
    pub(crate) fn run_timers(&mut self, now: Millis, is_paused: bool) {
        self.is_release_unfinished = false;
        if is_paused {
            let end = Millis(now.0 + AFTER_PAUSE_MS);
            let later = self.graces.split_off(&(end, 0));
            let earlier = std::mem::replace(&mut self.graces, later);
            self.graces.extend(earlier.into_iter().map(|(_, id)| (end, id)));
        }
        while self.next_timer().is_some_and(|at| at <= now)
            && let Some((_, id)) = self.graces.pop_first()
        {
            self.end(id, now);
        }
    }

    /// No owner could take its locks again during an outage, so a grace gets time as a lease does.
    pub(crate) fn extend_graces(&mut self, outage: Outage) {
        let extend = |(at, id): (Millis, KeeperId)| (Millis(at.0 + outage.extension_ms(at).unwrap_or(0)), id);
        self.graces = std::mem::take(&mut self.graces).into_iter().map(extend).collect();
    }

    /// SWAPDB.
    pub(crate) fn swap_databases(&mut self, a: usize, b: usize) {
        let moved = |from, to| self.holds_in(from).map(move |hold| (hold, Some(HoldId::new(to, hold.item))));
        let moves: Vec<_> = moved(a, b).chain(moved(b, a)).collect();
        self.move_holds(moves);
    }

    /// Holds have got other ids, all at once. `None` for one that no longer exists.
    pub(crate) fn move_holds(&mut self, moves: impl IntoIterator<Item = (HoldId, Option<HoldId>)>) {
        let mut links = Vec::new();
        for (old, new) in moves {
            links.extend(self.keepers_of(old).filter_map(|id| Some((new?, id))));
            self.unlink_all(old);
        }
        links.into_iter().for_each(|(hold, id)| self.link(hold, id));
    }

    /// The leader before has handed over a hold, with its [`SessionLocks::clients_of`]. For clients that have not come
    /// to this server, it lasts as after a restart.
    pub(crate) fn import(
        &mut self,
        hold: HoldId,
        stored: Deadline,
        clients: &[Option<ClientId>],
        has_come: impl Fn(ClientId) -> bool,
        now: Millis,
    ) {
        if clients.is_empty() {
            // Its last client has left during the change.
            let id = self.begin(Phase::Grace);
            self.link(hold, id);
            self.end(id, now);
        }
        if !clients.iter().all(|client| client.is_some_and(&has_come)) {
            self.adopt(hold, stored, now);
        }
        clients.iter().flatten().filter(|client| has_come(**client)).for_each(|it| self.add_hold(hold, *it, now));
    }

    /// All connections were closed, and their clients will take their locks again.
    pub(crate) fn clear(&mut self) {
        let Self { lease_end, timeout_ms, last_version, .. } = *self;
        *self = Self { lease_end, timeout_ms, last_version, ..Self::default() };
    }
}

/// Decisions.
impl SessionLocks {
    /// Whether a keeper keeps the hold from expiring.
    #[inline]
    pub(crate) fn keeps(&self, hold: HoldId, now: Millis) -> bool {
        self.has_holds()
            && self.phases_of(hold).any(|phase| !matches!(phase, Phase::Ended { lease_end } if lease_end < now))
    }

    /// The deadline of a key that has the deadline `stored`: the lease of its keepers, if that is longer.
    #[inline]
    pub(crate) fn deadline(&self, hold: HoldId, stored: Deadline) -> Deadline {
        if !self.has_holds() || stored.at >= self.lease_end {
            return stored;
        }
        self.lease(hold).map_or(stored, |lease| longer_of(stored, lease))
    }

    /// The end of the lease that the keepers of a hold give it; `None` if it has none.
    pub(crate) fn lease(&self, hold: HoldId) -> Option<Millis> {
        let mut latest = None;
        for phase in self.phases_of(hold) {
            let Phase::Ended { lease_end } = phase else { return Some(self.lease_end) };
            latest = latest.max(Some(lease_end.min(self.lease_end)));
        }
        latest
    }

    /// Whether [`SessionLocks::take_ended`] may run now, and has work.
    #[inline]
    pub(crate) fn is_release_due(&self) -> bool {
        !self.ended.is_empty() && !self.is_release_unfinished
    }

    /// Removes some holds whose last keeper has ended. Returns each with the end of its lease; the caller must release
    /// them. If [`SessionLocks::has_ended`] is still true, the caller must run the timer soon.
    pub(crate) fn take_ended(&mut self, key_bytes: impl Fn(HoldId) -> usize) -> Vec<(HoldId, Millis)> {
        let (mut released, mut bytes) = (Vec::new(), 0);
        for _ in 0..HOLDS_AT_ONCE {
            let Some(id) = self.ended.pop_front() else { break };
            let Keeper { phase: Phase::Ended { lease_end }, holds, .. } = self.keeper_mut(id) else {
                unreachable!("a keeper does not begin again")
            };
            let (lease_end, Some(hold)) = (*lease_end, holds.pop_first()) else {
                self.remove(id);
                continue;
            };
            self.ended.push_back(id);
            self.by_hold.remove(&(hold, id));
            if self.keepers_of(hold).next().is_none() {
                bytes += key_bytes(hold);
                released.push((hold, lease_end));
            }
            if bytes >= KEY_BYTES_AT_ONCE {
                break;
            }
        }
        self.ended.shrink_if_sparse();
        self.is_release_unfinished = self.has_ended();
        released
    }
}

/// Queries.
impl SessionLocks {
    #[inline]
    pub(crate) fn has_holds(&self) -> bool {
        !self.by_hold.is_empty()
    }

    /// Whether holds may wait for their release.
    #[inline]
    pub(crate) fn has_ended(&self) -> bool {
        !self.ended.is_empty()
    }

    /// Whether this client holds a lock.
    pub(crate) fn is_holder(&self, client: ClientId) -> bool {
        self.by_client.get(&client).is_some_and(|id| !self.by_id[id].holds.is_empty())
    }

    /// The holds of this client, and a number above 0 that changes with them. `None` if it has no keeper.
    #[inline]
    pub(crate) fn holds_of(&self, client: ClientId) -> Option<(&BTreeSet<HoldId>, u64)> {
        let keeper = &self.by_id[self.by_client.get(&client)?];
        Some((&keeper.holds, keeper.version))
    }

    /// Whether unusually many connections have this hold, and that of `client` is none of them.
    pub(crate) fn is_crowded_without(&self, hold: HoldId, client: ClientId) -> bool {
        self.keepers_of(hold).nth(SESSIONS_PER_LOCK_MAX - 1).is_some()
            && self.by_client.get(&client).is_none_or(|id| !self.by_hold.contains(&(hold, *id)))
    }

    /// When the next grace ends.
    pub(crate) fn next_timer(&self) -> Option<Millis> {
        self.graces.first().map(|(at, _)| *at)
    }

    /// All holds, each once.
    pub(crate) fn holds(&self) -> impl Iterator<Item = HoldId> {
        distinct_holds(self.by_hold.iter())
    }

    /// The holds in one database, each once.
    pub(crate) fn holds_in(&self, db: usize) -> impl Iterator<Item = HoldId> {
        distinct_holds(self.by_hold.range((HoldId::new(db, 0), 0)..=(HoldId::new(db, u32::MAX), KeeperId::MAX)))
    }

    /// The client of each keeper of a hold that has not ended; `None` if its connection was interrupted.
    pub(crate) fn clients_of(&self, hold: HoldId) -> Vec<Option<ClientId>> {
        let client = |phase| match phase {
            Phase::Open { client, .. } => Some(Some(client)),
            Phase::Grace => Some(None),
            Phase::Ended { .. } => None,
        };
        self.phases_of(hold).filter_map(client).collect()
    }

    /// Whether this keeper no longer keeps its holds.
    #[cfg(test)]
    pub(in crate::lock) fn is_over(&self, id: KeeperId) -> bool {
        self.by_id.get(&id).is_none_or(|keeper| matches!(keeper.phase, Phase::Ended { .. }))
    }

    /// Newest first, because those are most likely open.
    pub(crate) fn keepers_of(&self, hold: HoldId) -> impl Iterator<Item = KeeperId> {
        self.by_hold.range((hold, 0)..=(hold, KeeperId::MAX)).rev().map(|(_, id)| *id)
    }

    fn phases_of(&self, hold: HoldId) -> impl Iterator<Item = Phase> {
        self.keepers_of(hold).map(|id| self.by_id[&id].phase)
    }

    fn keeper_mut(&mut self, id: KeeperId) -> &mut Keeper {
        self.by_id.get_mut(&id).expect("a keeper stays until it has no client, no timer and no hold")
    }

    fn begin(&mut self, phase: Phase) -> KeeperId {
        self.last_id += 1;
        self.by_id.insert(self.last_id, Keeper { phase, holds: BTreeSet::new(), version: 0 });
        self.last_id
    }

    fn end(&mut self, id: KeeperId, now: Millis) {
        self.keeper_mut(id).phase = Phase::Ended { lease_end: Millis(now.0 + self.timeout_ms) };
        self.ended.push_back(id);
    }

    fn remove(&mut self, id: KeeperId) {
        let keeper = self.by_id.remove(&id);
        debug_assert!(keeper.is_some_and(|keeper| keeper.holds.is_empty()), "its holds refer to a keeper");
        self.by_id.shrink_if_sparse();
    }

    fn change_holds(&mut self, id: KeeperId) -> &mut BTreeSet<HoldId> {
        self.last_version += 1;
        let version = self.last_version;
        let keeper = self.keeper_mut(id);
        keeper.version = version;
        &mut keeper.holds
    }

    fn link(&mut self, hold: HoldId, id: KeeperId) {
        if self.by_hold.insert((hold, id)) {
            let is_new = self.change_holds(id).insert(hold);
            debug_assert!(is_new, "both indexes have the same pairs");
        }
    }

    fn unlink_all(&mut self, hold: HoldId) {
        while let Some(id) = { self.keepers_of(hold).next() } {
            self.by_hold.remove(&(hold, id));
            self.change_holds(id).remove(&hold);
        }
    }
}

/// The later of a key's own deadline and the end of a keeper's lease.
pub(crate) fn longer_of(stored: Deadline, lease: Millis) -> Deadline {
    if lease > stored.at { Deadline { at: lease, wall: false } } else { stored }
}

fn distinct_holds<'a>(pairs: impl Iterator<Item = &'a (HoldId, KeeperId)>) -> impl Iterator<Item = HoldId> {
    let mut last = None;
    pairs.map(|(hold, _)| *hold).filter(move |hold| last.replace(*hold) != Some(*hold))
}
