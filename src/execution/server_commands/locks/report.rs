//! Describes one key for LOCKS LIST and LOCKS GET: its holders and its waiters.

use super::fields::{client_fields, map, text};
use super::held::Held;
use super::readable::ShowsOwner;
use super::waits::{LockView, Waiter};
use crate::base::time::Millis;
use crate::data_types::value::Value;
use crate::database::keyspace::HeldLock;
use crate::lock::LockKind;
use crate::lock::libraries::channels::Awaited;
use crate::lock::libraries::redisson;
use crate::lock::usage::Evidence;
use crate::lock::view::clients::ClientLabel;
use crate::lock::view::shown::ShownKind;
use crate::lock::view::stuck::Stuck;
use crate::protocol::reply::Reply;

const HOW_TO_CONFIRM: &str = "If this is a lock, add a pattern for it to lock-names, so that it can raise alerts";

impl LockView<'_> {
    /// The description of a lock, of a string that `SET .. NX` created, or of any key for which owners wait; `None` for
    /// other keys. Includes all waiters and holders if `is_detailed`, and only their numbers otherwise.
    pub(super) fn report(
        self,
        db: usize,
        key: &[u8],
        is_detailed: bool,
        shows_owner: impl ShowsOwner,
    ) -> Option<Reply> {
        let (now, item) = (self.engine.replica.now, self.engine.replica.state.key_as_lock(db, key));
        let held = item.and_then(|lock| Held::of(lock, shows_owner));
        let waiting = if is_detailed { self.waiters(db, key) } else { Vec::new() };
        let waiters =
            if is_detailed { waiting.len() + self.unread_waiters(db, key) } else { self.count_waiters(db, key) };
        if waiters == 0 && held.as_ref().is_none_or(|held| !held.lock.lease.is_lock() && !held.lock.is_nx()) {
            return None;
        }
        let owners = held.as_ref().map_or(&[][..], |held| &held.holders.owners);
        let owner = held.as_ref().map_or(&[][..], |held| held.holders.first_owner());
        let kind = held.as_ref().map_or_else(|| self.kind_without_holder(db, key), |held| held.holders.kind.name());
        let hold = held.as_ref().map(|held| held.lock).filter(|lock| lock.lease.has_begun());
        let held_ms = hold.map_or(0, |lock| lock.lease.age_ms(now));
        let expiring = hold.filter(|lock| lock.left_ms(now).is_some());
        let mut pairs = vec![
            ("key", Reply::Bulk(key.to_vec())),
            ("db", Reply::Int(db as i64)),
            ("kind", text(kind)),
            ("owner", Reply::Bulk(owner.to_vec())),
            ("owners", Reply::Int(owners.len() as i64)),
            ("holds", Reply::Int(owners.iter().map(|(_, holds)| *holds).fold(0, i64::saturating_add))),
            ("token", held.as_ref().and_then(|held| self.token(held, owner)).map_or(Reply::Nil, Reply::Int)),
            ("held-ms", Reply::Int(held_ms)),
            ("renewed-ms", Reply::Int(expiring.map_or(held_ms, |lock| lock.lease.renewed_ms(now, lock.deadline)))),
            ("left-ms", item.map_or(Reply::Int(0), |item| left_ms(item, now))),
        ];
        pairs.extend(client_fields(hold.and_then(|lock| self.client(self.hold_of(lock, owner)))));
        pairs.push(("waiters", Reply::Int(waiters as i64)));
        if is_detailed {
            pairs.push(("waiting", Reply::Array(waiting.into_iter().map(|waiter| waiter.reply(now)).collect())));
            let holders = held.iter().flat_map(|held| owners.iter().map(|(owner, _)| self.holder(held, owner)));
            pairs.push(("holders", Reply::Array(holders.collect())));
        }
        if self.engine.replica.state.is_unconfirmed_lock(db, key, &self.engine.replica.recorder) {
            pairs.push(("unconfirmed", Reply::Int(1)));
        } else if hold.is_some_and(|lock| lock.lease.is_lock()) && !self.evidence(db, key).is_certain() {
            pairs.extend([("likely", Reply::Int(1)), ("hint", text(HOW_TO_CONFIRM))]);
        }
        if let Some((past_ms, left_ms)) = self.engine.replica.state.extension_ms(db, key, now) {
            pairs.extend([("past-lease-ms", Reply::Int(past_ms)), ("watchdog-left-ms", Reply::Int(left_ms))]);
        }
        pairs.extend(self.stuck(db, key).map(|_| ("stuck", Reply::Int(1))));
        Some(map(pairs))
    }

    pub(super) fn evidence(self, db: usize, key: &[u8]) -> Evidence {
        self.engine.replica.state.evidence(db, key, &self.engine.replica.recorder)
    }

    /// Why the lock `key` may be stuck now; `None` also if only failed attempts suggest that it is a lock.
    pub(super) fn stuck(self, db: usize, key: &[u8]) -> Option<Stuck> {
        let replica = &self.engine.replica;
        let lock =
            replica.state.lock(db, key).filter(|_| !replica.state.is_unconfirmed_lock(db, key, &replica.recorder))?;
        lock.stuck(&replica.state, self.count_waiters(db, key), replica.recorder.locks.slow_ms, replica.now)
    }

    /// What the waiters take a key for.
    fn kind_without_holder(self, db: usize, key: &[u8]) -> &'static str {
        match self.subscribers(db, key).first() {
            Some((Awaited::Semaphore, _)) => "redisson-semaphore",
            Some((Awaited::Latch, _)) => "redisson-latch",
            _ if self.engine.local.waiters.locks().owner_count(db, key) > 0 => LockKind::Lock.name(),
            _ if matches!(self.value(db, key), Some(Value::String(_))) => LockKind::String.name(),
            _ => LockKind::Redisson.name(),
        }
    }

    fn holder(self, held: &Held<'_>, owner: &[u8]) -> Reply {
        let hold = self.hold_of(held.lock, owner);
        let is_revocable = self.engine.replica.state.revocable_lease(held.lock.db, held.lock.key, owner).is_some();
        let mut pairs = vec![
            ("owner", Reply::Bulk(owner.to_vec())),
            ("token", self.token(held, owner).map_or(Reply::Nil, Reply::Int)),
            ("left-ms", left_ms(hold, self.engine.replica.now)),
        ];
        // Without hold keys, the server knows only the client of one holder.
        let is_known = hold.key != held.lock.key || held.holders.owners.len() == 1;
        pairs.extend(client_fields(self.client(hold).filter(|_| is_known)));
        pairs.push(("revocable", Reply::Int(is_revocable.into())));
        let extension = self.engine.replica.state.extension_ms(hold.db, hold.key, self.engine.replica.now);
        pairs.extend(extension.map(|(_, left_ms)| ("watchdog-left-ms", Reply::Int(left_ms))));
        map(pairs)
    }

    pub(super) fn client(self, hold: HeldLock<'_>) -> Option<ClientLabel> {
        self.monitor.clients.find(self.engine, hold.lease.client())
    }

    /// The fencing token of one holder; `None` if it has none.
    fn token(self, Held { lock, holders }: &Held<'_>, owner: &[u8]) -> Option<i64> {
        let state = &self.engine.replica.state;
        let ShownKind::Known(kind) = holders.kind else { return None };
        match kind {
            LockKind::Redisson => match self.value(lock.db, &redisson::token_counter(lock.key))? {
                Value::String(token) => token.as_int(),
                _ => None,
            },
            LockKind::Shared | LockKind::Read => {
                state.shared_hold(lock.db, lock.key, owner).map(|hold| hold.token as i64)
            }
            LockKind::Lock => state.token(lock.db, lock.key).map(|token| token.number as i64),
            _ => None,
        }
    }
}

/// As PTTL, -1 for a key that never expires.
fn left_ms(lock: HeldLock<'_>, now: Millis) -> Reply {
    Reply::Int(lock.left_ms(now).unwrap_or(-1))
}

impl Waiter {
    fn reply(self, now: Millis) -> Reply {
        let waited_ms = self.since.map_or(Reply::Nil, |since| Reply::Int(now.since(since)));
        let mut pairs = vec![("owner", Reply::Bulk(self.owner)), ("waited-ms", waited_ms)];
        pairs.extend(client_fields(self.client));
        map(pairs)
    }
}
