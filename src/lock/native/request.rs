//! A request for one or more locks, and the table that says with which holds it conflicts.

/// The time after which a lock expires unless its owner renews it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lease {
    Ms(i64),
    /// The lock lasts as long as the connection of its owner.
    Session,
}

/// With how many others an owner is willing to hold a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Exclusive,
    /// With other shared holds, if fewer than `limit` exist. With a small limit, the lock is a semaphore.
    Shared {
        limit: usize,
    },
}

/// What a request does if the owner does not hold all of its locks yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Acquire<'a> {
    /// Takes the locks if it can have all of them now.
    Try,
    /// XX: takes no lock.
    Never,
    /// BLOCK: waits until it can have all, for at most this number of milliseconds. `None` for no limit.
    Block(Option<i64>),
    /// QUEUE: replies at once, and waits for a message on the channel, for this time. `None` for no limit.
    Queue { ttl_ms: Option<i64>, channel: &'a [u8] },
    /// The owner has waited, and the queue has granted the locks to it.
    Granted,
}

/// A request of LOCK or MLOCK. It gets all of its keys or none.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LockRequest<'a> {
    pub(crate) db: usize,
    /// At least one, all different.
    pub(crate) keys: &'a [&'a [u8]],
    pub(crate) owner: &'a [u8],
    pub(crate) mode: Mode,
    pub(crate) lease: Lease,
    pub(crate) acquire: Acquire<'a>,
    /// NODEADLOCK: the owner releases nothing while this request waits, and prefers an error to a deadlock.
    pub(crate) refuses_deadlock: bool,
}

/// The holds of one lock, seen from one owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occupancy {
    /// The key is missing.
    Free,
    /// This owner has taken the lock with LOCK.
    Own { is_shared: bool },
    /// So many other owners share the lock.
    Shared(usize),
    /// Another owner holds the lock alone, or this one has taken it with another library.
    Exclusive,
}

/// The change that a successful request makes to one lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Creates the hold, with a new token.
    Take,
    /// Sets the deadline of the hold.
    Renew,
}

impl Mode {
    /// SHARED without LIMIT.
    pub(crate) const SHARED: Self = Self::Shared { limit: usize::MAX };

    pub(crate) fn is_shared(self) -> bool {
        self != Self::Exclusive
    }

    /// The number of shared holds of others beside which a request of this mode can take a lock.
    pub(crate) fn tolerated_holds(self) -> usize {
        match self {
            Self::Exclusive => 0,
            Self::Shared { limit } => limit - 1,
        }
    }

    /// The conflict table: what a request of this mode does to a lock if no queue stops it. `None` if it must wait.
    #[inline]
    pub(crate) fn action(self, occupancy: Occupancy) -> Option<Action> {
        match occupancy {
            Occupancy::Free => Some(Action::Take),
            Occupancy::Own { .. } => Some(Action::Renew),
            Occupancy::Shared(holds) => (self.is_shared() && holds <= self.tolerated_holds()).then_some(Action::Take),
            Occupancy::Exclusive => None,
        }
    }

    /// Whether the request would have to change the mode of a hold. That is an error: two owners that both wait to
    /// upgrade would wait forever, and a downgrade would make a repeated request harmful.
    #[inline]
    pub(crate) fn changes_mode(self, occupancy: Occupancy) -> bool {
        occupancy == Occupancy::Own { is_shared: !self.is_shared() }
    }
}

#[cfg(test)]
mod tests {
    use super::Action::{Renew, Take};
    use super::*;

    #[test]
    fn only_shared_holds_below_the_limit_are_compatible() {
        let modes = [Mode::Exclusive, Mode::SHARED, Mode::Shared { limit: 2 }];
        for (occupancy, actions) in [
            (Occupancy::Free, [Some(Take); 3]),
            (Occupancy::Shared(1), [None, Some(Take), Some(Take)]),
            (Occupancy::Shared(2), [None, Some(Take), None]),
            (Occupancy::Exclusive, [None; 3]),
            (Occupancy::Own { is_shared: true }, [Some(Renew); 3]),
        ] {
            assert_eq!(modes.map(|mode| mode.action(occupancy)), actions, "{occupancy:?}");
        }
        assert_eq!(modes.map(|mode| mode.changes_mode(Occupancy::Own { is_shared: true })), [true, false, false]);
    }
}
