//! A request for a lock, and the rule that decides it.

use super::format::Holder;

/// The time after which a lock expires unless its owner renews it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lease {
    Ms(i64),
    /// The lock lasts as long as the connection of its owner.
    Session,
}

/// What a request does if the owner does not hold the lock yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Acquire {
    /// Takes the lock if it is free.
    Try,
    /// XX: does not take the lock.
    Never,
    /// BLOCK: waits until the lock is free, for at most this number of milliseconds, and takes it. `None` for no limit.
    Block(Option<i64>),
    /// The owner has waited, and the queue has granted the lock to it.
    Granted,
}

/// A LOCK request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LockRequest<'a> {
    pub(crate) db: usize,
    pub(crate) key: &'a [u8],
    pub(crate) owner: &'a [u8],
    pub(crate) lease: Lease,
    pub(crate) acquire: Acquire,
}

/// The change that a successful request makes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Creates the hold, with a new token.
    Take,
    /// Sets the deadline of the hold.
    Renew,
}

impl LockRequest<'_> {
    /// What the request does now; `None` if the lock is busy. `is_reserved` asks the queue.
    pub(crate) fn decide(&self, holder: Holder, is_reserved: impl FnOnce() -> bool) -> Option<Action> {
        match (holder, self.acquire) {
            (Holder::Owner, _) => Some(Action::Renew),
            (Holder::OwnerInOtherFormat | Holder::OtherOwner, _) | (Holder::None, Acquire::Never) => None,
            (Holder::None, Acquire::Granted) => Some(Action::Take),
            (Holder::None, Acquire::Try | Acquire::Block(_)) => (!is_reserved()).then_some(Action::Take),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_grant_takes_a_reserved_lock_and_a_renewal_never_waits() {
        let decide = |holder, acquire, is_reserved| {
            LockRequest { db: 0, key: b"k", owner: b"a", lease: Lease::Session, acquire }.decide(holder, || is_reserved)
        };
        for (acquire, takes_free, takes_reserved) in [
            (Acquire::Try, true, false),
            (Acquire::Block(None), true, false),
            (Acquire::Never, false, false),
            (Acquire::Granted, true, true),
        ] {
            assert_eq!(decide(Holder::None, acquire, false), takes_free.then_some(Action::Take), "{acquire:?}");
            assert_eq!(decide(Holder::None, acquire, true), takes_reserved.then_some(Action::Take), "{acquire:?}");
            assert_eq!(decide(Holder::Owner, acquire, true), Some(Action::Renew));
            assert_eq!(decide(Holder::OtherOwner, acquire, false), None);
            assert_eq!(decide(Holder::OwnerInOtherFormat, acquire, false), None);
        }
    }
}
