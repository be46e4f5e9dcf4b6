//! The *blocker* of a name in LOCKS STATS: the lock whose present hold keeps callers out.
//!
//! An operator may release that hold. So it is never one that is merely long, or that began after the callers had left.

use crate::base::time::Millis;
use crate::execution::engine::LockView;
use crate::lock::LockName;
use crate::lock::format::Keys;
use crate::protocol::reply::Reply;

/// Describes the blocker as LOCKS LIST does. Of the `awaited` keys that are held, it is the one with the most waiters.
/// Callers that have given up are no waiters, so the key with the `last_waits` counts too if its hold has refused one.
pub(super) fn report(
    view: LockView<'_>,
    awaited: &[(LockName, usize)],
    last_waits: Option<&[u8]>,
    may_read: impl Fn(&[u8]) -> bool,
) -> Option<Reply> {
    let has_refused = |db, key| view.state.note(db, key).is_some_and(|note| note.refused_at != Millis::default());
    let deserted = last_waits.into_iter().flat_map(|key| (0..view.state.databases()).map(move |db| (db, key, 0)));
    let deserted = deserted.filter(|(db, key, _)| has_refused(*db, key));
    let awaited = awaited.iter().map(|((db, key), waiters)| (*db, &**key, *waiters));

    let held = awaited.chain(deserted).filter_map(|(db, key, waiters)| {
        let item = view.lock(db, key).filter(|item| !view.read(*item).is_counter() && !view.is_unconfirmed(db, key))?;
        may_read(key).then(|| (waiters, item.lease.age_ms(view.now), db, key))
    });
    let (.., db, key) = held.max()?;
    view.report(db, key, None, true)
}
