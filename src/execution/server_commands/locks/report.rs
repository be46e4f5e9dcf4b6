//! Describes one key for LOCKS LIST and LOCKS GET: its holders and its waiters.

use super::after_outage;
use super::fields::{client_fields, map, text};
use super::held::Held;
use crate::base::time::Millis;
use crate::database::keyspace::HeldLock;
use crate::execution::engine::{Confidence, LockView, Waiter};
use crate::lock::format::{Hold, Keys};
use crate::lock::is_revoked;
use crate::lock::leases::identity::Issuer;
use crate::lock::view::waiting::awaited_kind;
use crate::protocol::reply::Reply;

const HOW_TO_CONFIRM: &str = "If this is a lock, add a pattern for it to lock-names, so that it can raise alerts";

impl LockView<'_> {
    /// The description of a lock, of a string that `SET .. NX` created, or of any key for which owners wait; `None` for
    /// other keys. With `holders_from`, lists the waiters, and the holders after that many owners.
    pub(super) fn report(
        self,
        db: usize,
        key: &[u8],
        holders_from: Option<(usize, &Issuer)>,
        may_read: bool,
    ) -> Option<Reply> {
        let is_detailed = holders_from.is_some();
        let now = self.now;
        let lock = self.state.read_lock(db, key, now);
        let held = lock.and_then(|lock| Held::of(lock, may_read));
        let waiting = if is_detailed { self.waiters(db, key) } else { Vec::new() };
        let waiters =
            if is_detailed { waiting.len() + self.unread_waiters(db, key) } else { self.count_waiters(db, key) };
        let is_lock =
            held.as_ref().is_some_and(|held| self.observation.lists(held.lock.item) && !held.lock.is_counter());
        if waiters == 0 && !is_lock && held.as_ref().is_none_or(|held| !held.lock.item.is_nx()) {
            return None;
        }

        // The oldest hold stands for the lock. A format without owners has only its key.
        let holds = held.as_ref().map_or(&[][..], |held| &held.holds);
        let oldest = held.as_ref().zip(holds.first());
        let item = held.as_ref().map(|held| holds.first().map_or(held.lock.item, |hold| hold.item));
        let item = item.filter(|item| item.lease.has_begun());
        let held_ms = item.map_or(0, |item| item.lease.age_ms(now));
        let token = oldest.and_then(|(held, hold)| held.token(hold));

        let mut pairs = vec![
            ("key", Reply::Bulk(self.shown_key(db, key, may_read).into_owned())),
            ("db", Reply::Int(db as i64)),
            ("kind", text(self.kind(db, key, held.as_ref()))),
            ("owner", Reply::Bulk(oldest.map_or(Vec::new(), |(held, hold)| held.shown_owner(hold)))),
            ("owners", Reply::Int(holds.len() as i64)),
            ("holds", Reply::Int(holds.iter().map(|hold| hold.count).fold(0, i64::saturating_add))),
            ("token", token.map_or(Reply::Nil, Reply::Int)),
            ("held-ms", Reply::Int(held_ms)),
            ("renewed-ms", self.renewed_ms(db, key, item).map_or(Reply::Nil, Reply::Int)),
            ("left-ms", lock.map_or(Reply::Int(0), |lock| left_ms(lock.item, now))),
        ];
        pairs.extend(client_fields(item.and_then(|item| self.shown_client(item, may_read))));
        pairs.push(("waiters", Reply::Int(waiters as i64)));
        if let Some((skipped, issuer)) = holders_from {
            pairs.push(("waiting", Reply::Array(waiting.into_iter().map(|waiter| waiter.reply(now)).collect())));
            pairs.push((
                "holders",
                Reply::Array(held.as_ref().map_or(Vec::new(), |held| self.holders(held, skipped, issuer))),
            ));
        }
        let skipped = holders_from.map_or(0, |(skipped, _)| skipped);
        let next = held.as_ref().and_then(|held| held.lock.next_page(skipped));
        pairs.extend(next.map(|next| ("next-from", Reply::Int(next as i64))));

        pairs.extend(self.marks(holds));
        match self.confidence(db, key) {
            Confidence::Unconfirmed => pairs.push(("unconfirmed", Reply::Int(1))),
            Confidence::Likely if is_lock => pairs.extend([("likely", Reply::Int(1)), ("hint", text(HOW_TO_CONFIRM))]),
            Confidence::Likely | Confidence::Certain => {}
        }
        if let Some((past_ms, left_ms)) = self.state.extension_ms(db, key, now) {
            pairs.extend([("past-lease-ms", Reply::Int(past_ms)), ("watchdog-left-ms", Reply::Int(left_ms))]);
        }
        let own_lease = self.state.own_lease(db, key);
        pairs.extend(own_lease.and_then(|it| it.overdue_ms(now)).map(|ms| ("reentered-ms", Reply::Int(ms))));
        let blocking = holds.iter().find(|hold| !is_revoked(&hold.owner)).or(holds.first());
        pairs.extend(lock.and_then(|lock| self.stuck(lock, blocking)).map(|_| ("stuck", Reply::Int(1))));
        pairs.extend(item.and_then(|item| self.absence(item)));
        if is_detailed && let Some(answer) = self.state.after_outage(db, key, self.known, now) {
            pairs.extend(after_outage::fields(key, answer));
        }
        Some(map(pairs))
    }

    /// The time since the last renewal of the hold that has its lease in `item`; `None` if that is unknown.
    fn renewed_ms(self, db: usize, key: &[u8], item: Option<HeldLock<'_>>) -> Option<i64> {
        let now = self.now;
        let held_ms = item.map_or(0, |item| item.lease.age_ms(now));
        let expiring = item.filter(|item| item.left_ms(now).is_some());

        // A reentry sets the TTL too, but is no renewal. And a hold has no client until its first renewal after a
        // restart or a crash, so it was the server that has set its present TTL.
        match self.state.own_lease(db, key) {
            _ if item.is_some_and(|item| item.lease.client() == 0) => None,
            Some(lease) => Some(lease.renewed_ms(now)),
            None => Some(expiring.map_or(held_ms, |item| item.lease.renewed_ms(now, item.deadline))),
        }
    }

    /// The format of a lock. For data and for a counter, what its waiters take it for.
    fn kind(self, db: usize, key: &[u8], held: Option<&Held<'_>>) -> &'static str {
        if let Some(held) = held.filter(|held| !held.lock.is_counter()) {
            return held.kind;
        }

        let by_subscriber = self.subscribers(db, key).first().map(|(awaited, _)| *awaited);
        let has_queue = self.queues.owner_count(db, key) > 0;
        awaited_kind(by_subscriber, has_queue, self.value(db, key))
    }

    fn holders(self, held: &Held<'_>, skipped: usize, issuer: &Issuer) -> Vec<Reply> {
        held.lock.shown_holds(skipped).iter().map(|hold| self.holder(held, hold, issuer)).collect()
    }

    fn holder(self, held: &Held<'_>, hold: &Hold<'_>, issuer: &Issuer) -> Reply {
        let (state, now) = (self.state, self.now);
        let HeldLock { db, key, .. } = held.lock.item;
        let mut pairs = vec![
            ("owner", Reply::Bulk(held.shown_owner(hold))),
            ("token", held.token(hold).map_or(Reply::Nil, Reply::Int)),
            ("left-ms", left_ms(hold.item, now)),
        ];
        pairs.extend(client_fields(self.client(hold.item).filter(|_| hold.is_exact)));
        pairs.push(("revocable", Reply::Int(state.revocable_lease(db, key, &hold.owner).is_some().into())));

        let extension = state.extension_ms(db, hold.item.key, now);
        pairs.extend(extension.map(|(_, left_ms)| ("watchdog-left-ms", Reply::Int(left_ms))));

        let identity = state.identity(hold).map(|number| issuer.identity(number));
        pairs.push(("held-ms", if hold.is_exact { Reply::Int(hold.item.lease.age_ms(now)) } else { Reply::Nil }));
        pairs.push(("hold", identity.as_deref().map_or(Reply::Nil, text)));
        pairs.extend(self.marks(std::slice::from_ref(hold)));
        pairs.extend(self.absence(hold.item).filter(|_| hold.is_exact));
        map(pairs)
    }

    /// The field for a hold whose client has gone.
    fn absence(self, hold: HeldLock<'_>) -> Option<(&'static str, Reply)> {
        Some(("disconnected-ms", Reply::Int(self.absence_ms(&self.client(hold)?)?)))
    }

    /// The fields for holds that have no ordinary lease. What one reader is says nothing about the whole lock, so a
    /// field must apply to all of them.
    fn marks(self, holds: &[Hold<'_>]) -> impl Iterator<Item = (&'static str, Reply)> {
        let state = self.state;
        let all = |applies: &dyn Fn(&Hold<'_>) -> bool| !holds.is_empty() && holds.iter().all(applies);
        let marks = [
            ("revoked", all(&|hold| is_revoked(&hold.owner))),
            (
                "session",
                all(&|hold| !is_revoked(&hold.owner) && state.has_session(hold.item.db, hold.item.key, self.now)),
            ),
            ("max-hold", all(&|hold| state.ends_by_max_hold(hold.item.db, hold.item.key))),
        ];
        marks.into_iter().filter(|(_, applies)| *applies).map(|(mark, _)| (mark, Reply::Int(1)))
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
        pairs.extend(self.is_absent.then_some(("absent", Reply::Int(1))));
        map(pairs)
    }
}
