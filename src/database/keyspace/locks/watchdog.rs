//! The items that the [watchdog](crate::lock::leases::watchdog) keeps past their deadline.
//!
//! An *item* is a key with its value, and a *handle* is its number in the database. When the timer of a watched item
//! fires, it leaves the timer wheel, and an *extension* says how long the item stays. After that time, or when its
//! holder leaves, the timer is *relinked* into the wheel and the same decision is made again. So there is only one way
//! to expire.
//!
//! For example, under the rule `orders:* 5m`:
//!
//! | time | event | effect |
//! |---|---|---|
//! | 0 s | `SET orders:1 a NX EX 10` | The client becomes the *holder* (`watch_grant`). |
//! | 10 s | The timer fires. | The item stays until its *limit* of 310 s (`outlives_timer`). |
//! | 20 s | `PTTL orders:1` | The reply is one second (`visible_deadline`). |
//! | 30 s | The holder is gone. | The timer fires again, and the item expires (`end_abandoned_extensions`). |
//!
//! After a failover, the holder is unknown, and the lock is *in doubt*. The first client that then changes it becomes
//! its *claimant* (`claim`), and becomes its holder if it also names the owner (`confirm_claim`).

use crate::base::mistake::{Mistake, is_made};
use crate::base::secrets::hash_secrets_of_label;
use crate::base::time::{Deadline, Millis};
use crate::data_types::value::{IntBuffer, Value};
use crate::database::keyspace::{Db, DbHandle, HoldEnd, State};
use crate::lock::format::named_owners;
use crate::lock::leases::watchdog::{
    ExpiryReason, ExtensionEnd, Presence, Rule, Rules, VISIBLE_TTL_MS, WatchedHolds, covers,
};
use crate::lock::recognition::logged_key::logged_key;
use crate::lock::recognition::naming::shorten_key;
use crate::lock::recognition::values::may_identify_holder;
use crate::lock::{HoldId, quoted};
use crate::protocol::request::Argv;

impl Db {
    pub(super) fn watched_mut(&mut self) -> &mut WatchedHolds {
        self.locks.watched.get_or_insert_default()
    }

    /// Whether a rule that matches the item would extend it.
    fn suits_watchdog(&self, handle: u32) -> bool {
        let item = &self.items[handle];
        covers(item.key.as_bytes(), &item.value, self.origin(handle))
    }

    #[inline]
    pub(in crate::database::keyspace) fn was_extended(&self, handle: u32) -> bool {
        self.locks.watched.as_ref().is_some_and(|watched| watched.was_extended(handle))
    }

    fn is_holder_gone(&self, handle: u32) -> bool {
        self.locks.watched.as_ref().is_some_and(|watched| watched.is_holder_gone(handle))
    }

    fn lease_end(&self, handle: u32) -> Option<Millis> {
        let extension = self.locks.watched.as_ref().and_then(|watched| watched.extension(handle));
        extension.map(|it| it.lease_end).or_else(|| Some(self.deadline(handle)?.at))
    }

    /// The last millisecond of an item, unless its holder leaves; `None` if it ends with its lease.
    pub(in crate::database::keyspace) fn watchdog_limit(&self, handle: u32, rules: &Rules) -> Option<Millis> {
        let rule = rules.find(self.items[handle].key.as_bytes())?;
        let limit = Millis(self.lease_end(handle)?.0.saturating_add(rule.maximum_ms));
        (self.suits_watchdog(handle) && !self.is_holder_gone(handle)).then_some(limit)
    }

    /// Why the watchdog does not keep an item that is expiring.
    pub(super) fn expiry_reason(&self, handle: u32, rules: &Rules) -> ExpiryReason {
        match rules.find(self.items[handle].key.as_bytes()) {
            _ if !self.suits_watchdog(handle) => ExpiryReason::NotCovered,
            None if self.was_extended(handle) => ExpiryReason::RuleRemoved,
            None => ExpiryReason::NoRule,
            Some(_) if !self.is_holder_gone(handle) => ExpiryReason::MaximumReached,
            Some(rule) if rule.follows_connection => ExpiryReason::ConnectionClosed,
            Some(_) => ExpiryReason::HolderGone,
        }
    }

    /// Returns the timer of one extension that has passed to the wheel. False if there is none.
    pub(in crate::database::keyspace) fn relink_due_extension(&mut self, now: Millis) -> bool {
        let handle = self.locks.watched.as_mut().and_then(|watched| watched.pop_due(now));
        handle.map(|handle| self.relink(handle)).is_some()
    }

    fn relink(&mut self, handle: u32) {
        let deadline = self.deadline(handle).expect("an extension ends when its key loses the deadline");
        self.set_deadline(handle, deadline);
    }
}

impl State {
    /// Whether the watchdog keeps an item whose deadline has passed.
    #[inline(never)]
    pub(super) fn is_extended(&self, db: usize, handle: u32, now: Millis) -> bool {
        let db = &self.dbs[db];
        let extension = db.locks.watched.as_ref().and_then(|watched| watched.extension(handle));
        extension.is_some_and(|it| now <= it.until) || db.watchdog_limit(handle, &self.locks.watchdog) >= Some(now)
    }

    /// The time since the lease of `key` has ended, and the time until its maximum; `None` unless it is extended now.
    pub(crate) fn extension_ms(&self, db: usize, key: &[u8], now: Millis) -> Option<(i64, i64)> {
        let db = &self.dbs[db];
        let handle = db.find(self.hash(key), key).filter(|handle| db.is_expired(*handle, now))?;
        let limit = db.watchdog_limit(handle, &self.locks.watchdog).filter(|limit| now <= *limit)?;
        Some((now.since(db.lease_end(handle)?), limit.since(now)))
    }

    pub(crate) fn set_watchdog_rules(&mut self, rules: Rules) {
        if self.locks.watchdog != rules {
            self.locks.watchdog = rules;
            self.dbs.iter_mut().filter_map(|db| db.locks.watched.as_mut()).for_each(|watched| watched.review(false));
        }
    }

    /// Some holders are gone: their extended locks count as expired from now on.
    pub(crate) fn end_abandoned_extensions(&mut self) {
        self.dbs.iter_mut().filter_map(|db| db.locks.watched.as_mut()).for_each(|watched| watched.review(true));
    }

    /// Keeps a new rule from reviving the keys that have expired but are not deleted yet. Clients have seen them as
    /// missing, and the snapshot on a full disk may have omitted them.
    pub(crate) fn confirm_expiries(&mut self, now: Millis) {
        for db in 0..self.dbs.len() {
            while self.dbs[db].relink_due_extension(now) {}
            let due: Vec<_> = std::iter::from_fn(|| self.dbs[db].pop_due(now)).collect();

            for handle in due {
                if self.is_expired(db, handle, now) && self.dbs[db].suits_watchdog(handle) {
                    self.dbs[db].watched_mut().set_holder(handle, Presence::gone());
                }
                self.dbs[db].relink(handle);
            }
        }
    }
}

/// Extensions.
impl DbHandle<'_> {
    /// The timer of an item has left the wheel. Returns whether a session or the watchdog keeps the item.
    pub(in crate::database::keyspace) fn outlives_timer(&mut self, handle: u32) -> bool {
        if self.state.locks.sessions.keeps(HoldId::new(self.db, handle), self.now) {
            return true;
        }

        let limit = self.state.dbs[self.db].watchdog_limit(handle, &self.state.locks.watchdog);
        let Some(limit) = limit.filter(|limit| self.now <= *limit) else { return false };
        self.extend_until(handle, limit);
        true
    }

    /// A command has found an item whose deadline has passed. Returns whether a session or the watchdog keeps it.
    ///
    /// The answer stays the same for this millisecond, and so for a whole script. That matters because Redisson's
    /// release of a write lock continues with the hash after it has removed the owner, when it is no lock any more.
    #[cold]
    pub(in crate::database::keyspace) fn outlives_deadline(&mut self, handle: u32) -> bool {
        if self.state.locks.sessions.keeps(HoldId::new(self.db, handle), self.now) {
            return true;
        }

        let is_extended = self.state.is_extended(self.db, handle, self.now);
        if is_extended {
            self.extend_until(handle, self.now);
        }
        is_extended
    }

    fn extend_until(&mut self, handle: u32, until: Millis) {
        let db = &mut self.state.dbs[self.db];
        let lease_end = db.lease_end(handle).expect("its deadline has passed");
        let lease_end = if is_made(Mistake::RestartMaximum) { self.now } else { lease_end };
        db.watched_mut().extend(handle, lease_end, until);
        self.recorder.wake_at(Millis(until.0 + 1));

        // LOCKS must show the extension, even if nothing else suggests that the key is a lock.
        let item = &db.items[handle];
        if item.lease.has_begun() && !self.recorder.locks.known.names.excludes(item.key.as_bytes()) {
            db.set_lock(handle, true);
        }
    }

    /// The deadline that commands see of an item that they have found.
    #[inline]
    pub(in crate::database::keyspace) fn visible_deadline(&self, handle: u32) -> Option<Deadline> {
        let deadline = self.state.deadline(self.db, handle)?;
        if !deadline.passed(self.now) || self.recorder.is_applying() {
            return Some(deadline);
        }

        let limit = self.state.dbs[self.db].watchdog_limit(handle, &self.state.locks.watchdog).unwrap_or(self.now);
        let soon = Millis(self.now.0 + self.recorder.caller().elapsed_ms + VISIBLE_TTL_MS);
        Some(Deadline { at: limit.min(soon), wall: false })
    }
}

/// Holders.
impl DbHandle<'_> {
    /// The running command has created a key that may be a lock.
    #[inline]
    pub(in crate::database::keyspace) fn watch_grant(&mut self, handle: u32) {
        if let Some(holder) = self.author_as_holder(handle) {
            self.state.dbs[self.db].watched_mut().set_holder(handle, holder);
        }
    }

    /// The presence of the running command's client under the rule for an item. `None` without such a rule or client.
    #[inline]
    fn author_as_holder(&mut self, handle: u32) -> Option<Presence> {
        if self.recorder.locks.holders.is_none() || self.recorder.is_applying() {
            return None;
        }

        let rule = self.state.locks.watchdog.find(self.state.dbs[self.db].items[handle].key.as_bytes())?;
        let client = self.recorder.caller().client;
        self.recorder.locks.holders.as_mut()?.grant(client, rule.follows_connection)
    }

    /// The running command stores another value or deadline in an item. Returns whether its client would become the
    /// holder by naming the owner.
    #[inline]
    fn watch_change(&mut self, handle: u32) -> bool {
        let db = &mut self.state.dbs[self.db];
        let Some(holders) = self.recorder.locks.holders.as_ref().filter(|_| !self.recorder.is_applying()) else {
            db.locks.watched.iter_mut().for_each(|watched| watched.forget_holder(handle));
            return false;
        };

        let claims = match db.locks.watched.as_mut().filter(|watched| !watched.is_unclaimed(handle)) {
            Some(watched) => watched.check_author(handle, |it| holders.is_holder(self.recorder.caller().client, it)),
            None => self.claim(handle),
        };
        self.recorder.locks.has_claimed |= claims;
        claims
    }

    /// Makes the running command's client the claimant of an item, if that is a lock with a rule.
    fn claim(&mut self, handle: u32) -> bool {
        let is_covered = self.state.dbs[self.db].suits_watchdog(handle);
        let Some(claimant) = is_covered.then(|| self.author_as_holder(handle)).flatten() else { return false };
        self.state.dbs[self.db].watched_mut().set_claimant(handle, claimant);
        true
    }

    /// The running command replaces the value of an item. Only a client that knows the owner can store it again.
    #[inline]
    pub(in crate::database::keyspace) fn watch_replacement(&mut self, handle: u32, value: &Value) {
        if self.watch_change(handle)
            && let Value::String(owner) = value
        {
            self.confirm_claim(handle, &[owner.bytes(&mut IntBuffer::new())]);
        }
    }

    /// A script with these keys and arguments has changed a lock that is in doubt.
    #[cold]
    pub(super) fn confirm_claims(&mut self, keys: Argv<'_>, args: Argv<'_>) {
        for key in keys {
            if let Some(handle) = self.state.dbs[self.db].find(self.state.hash(key), key) {
                self.confirm_claim(handle, args);
            }
        }
    }

    /// Ends the doubt about a lock if the running command's client has claimed it, and has its owner among `words`.
    #[cold]
    fn confirm_claim(&mut self, handle: u32, words: &[&[u8]]) {
        let db = &mut self.state.dbs[self.db];
        let is_named = |owner: &[u8]| may_identify_holder(owner) && words.contains(&owner);
        if let Some(holders) = &self.recorder.locks.holders
            && named_owners(&db.items[handle].value).iter().any(|(owner, _)| is_named(owner))
        {
            db.watched_mut()
                .confirm_claim(handle, |claimant| holders.is_holder(self.recorder.caller().client, claimant));
        }
    }

    /// A command such as PEXPIRE is about to set the deadline of an item.
    #[inline]
    pub(in crate::database::keyspace) fn watch_deadline(&mut self, handle: u32) {
        // Redisson's script creates the hash, and then gives it the first deadline.
        let is_new_hash = |db: &Db| matches!(db.items[handle].value, Value::Hash(_)) && db.deadline(handle).is_none();
        if self.recorder.locks.holders.is_some()
            && self.recorder.caller().is_scripted
            && is_new_hash(&self.state.dbs[self.db])
        {
            self.watch_grant(handle);
        } else {
            self.watch_change(handle);
        }
    }

    /// A lock is about to be overwritten with data, which may keep its deadline.
    pub(super) fn unwatch(&mut self, handle: u32) {
        self.count_extension(handle, HoldEnd::Released);

        let db = &mut self.state.dbs[self.db];
        let Some(watched) = &mut db.locks.watched else { return };
        let is_past_lease = watched.extension(handle).is_some();
        watched.remove(handle);
        if is_past_lease {
            db.relink(handle);
        }
    }

    /// The hold of an item ends. No effect unless it was extended.
    #[inline]
    pub(super) fn count_extension(&mut self, handle: u32, end: HoldEnd) {
        if self.state.dbs[self.db].was_extended(handle) && self.recorder.observation.is_some() {
            self.report_extension(handle, end);
        }
    }

    #[cold]
    fn report_extension(&mut self, handle: u32, end: HoldEnd) {
        let db = &self.state.dbs[self.db];
        let key = db.items[handle].key.as_bytes();
        self.recorder.output.locks.announcements.extension_ended(key, &db.items[handle].value);

        // Without a rule, an operator has ended the extension.
        let Some(rule @ Rule { pattern, .. }) = self.state.locks.watchdog.find(key) else { return };
        let end = match end {
            HoldEnd::Expired if db.is_holder_gone(handle) => ExtensionEnd::HolderGone,
            HoldEnd::Expired if db.suits_watchdog(handle) => ExtensionEnd::MaximumReached,
            _ => ExtensionEnd::Released,
        };

        // A key that is not certainly a lock may be a secret, so only the operator's pattern names it.
        let verdict = self.state.judge_shown(self.db, key, &self.recorder.locks.known, self.now);
        let is_named = verdict.is_certain() && pattern.starts_with(b"*");
        let name = if is_named { hash_secrets_of_label(&shorten_key(key)) } else { pattern.to_vec() };
        self.recorder.observed_mut().extensions.count(&name, end);

        if end == ExtensionEnd::MaximumReached {
            let key = if verdict.is_certain() {
                logged_key(key, verdict, &self.recorder.locks.known.names)
            } else {
                pattern.to_vec()
            };
            let key = quoted(&key);
            let after_crash = match rule.follows_connection {
                true => "",
                false => {
                    ". If its worker has crashed, others with the same address and client name may have kept the lock, \
                     which `connection` after the time prevents"
                }
            };
            tracing::warn!(
                limited = true,
                "Lock {key} was not released, and has reached the maximum of the lock-watchdog rule '{}'. If such keys \
                 are meant to expire, narrow the pattern. If the work takes longer, raise the maximum{after_crash}",
                rule.text()
            );
        }
    }
}
