//! [`History`]: the holds that have ended. Each class of holds has a [`Ring`] of its own, so that frequent ones do not
//! replace rare ones.

use super::ring::{Remembered, Ring};
use crate::base::limits::LONG_HOLD_MS_MIN;
use crate::base::time::Millis;
use crate::lock::leases::clients::ClientLabel;
use crate::lock::leases::extras::HoldNote;
use crate::lock::leases::hold_end::{EndReason, HoldEnd};
use crate::lock::leases::overlap::LateHolder;
use crate::lock::leases::watchdog::ExpiryReason;
use crate::lock::native::revocation::placeholder;
use crate::protocol::request::ClientId;
use std::cmp::Reverse;

/// How a hold ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Outcome {
    Released,
    #[default]
    Expired,
    /// It has expired although it was reentered, because its thread had [forgotten](crate::lock::leases::forgotten) it.
    Forgotten,
    /// The last connection of LOCK .. SESSION has ended.
    SessionClosed,
    /// Another program than the holder has ended it.
    Forced,
    /// LOCKREVOKE has ended it.
    Revoked,
    /// It was revoked, or has expired, because of `lock-max-hold`.
    MaxHold,
}

impl Outcome {
    /// What the keyspace knows of an end. Only the clients tell a forced or revoked hold from a released one.
    pub(crate) fn of(end: HoldEnd, note: Option<HoldNote>) -> Self {
        match (end, note.and_then(|note| note.end_reason)) {
            (_, Some(EndReason::MaxHold)) => Self::MaxHold,
            (HoldEnd::Expired, Some(EndReason::Forgotten)) => Self::Forgotten,
            (HoldEnd::Expired, _) => Self::Expired,
            (HoldEnd::Released, Some(EndReason::SessionClosed)) => Self::SessionClosed,
            (HoldEnd::Released, _) => Self::Released,
        }
    }

    /// Whether the counters and the alerts call it an expired lease. `lock-max-hold` has its own.
    pub(crate) fn is_expiry(self) -> bool {
        matches!(self, Self::Expired | Self::Forgotten)
    }

    /// The name in LOCKS HISTORY, in LOCKS SLOW and in the log.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Released => "released",
            Self::Expired => "expired",
            Self::Forgotten => "forgotten",
            Self::SessionClosed => "session-closed",
            Self::Forced => "forced",
            Self::Revoked => "revoked",
            Self::MaxHold => "max-hold",
        }
    }

    /// Whether a placeholder may have replaced the hold.
    pub(crate) fn may_leave_placeholder(self) -> bool {
        matches!(self, Self::Revoked | Self::MaxHold)
    }
}

/// A hold that has ended, without its key and owner.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EndedHold {
    /// Later holds have greater numbers, also within one millisecond.
    pub(crate) order: u64,
    pub(crate) db: usize,
    pub(crate) ended: Millis,
    pub(crate) held_ms: i64,
    /// [`LeaseInfo::client`](crate::lock::leases::lease_info::LeaseInfo::client).
    pub(crate) client: u64,
    /// The client whose request has ended the hold; 0 for none.
    pub(crate) ended_by: ClientId,
}

impl EndedHold {
    /// Its place in the history. Later holds have greater ones.
    pub(crate) fn position(&self) -> (Millis, u64) {
        (self.ended, self.order)
    }
}

/// The client of a grant that may be part of an overlap.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Grantee {
    /// [`LeaseInfo::client`](crate::lock::leases::lease_info::LeaseInfo::client).
    pub(crate) id: u64,
    /// Whether the key that it has lost was more than a string. When it returns, the key is gone.
    pub(crate) has_lock_format: bool,
    /// The last deadline that a client gave that key. The server may have deleted it later.
    pub(crate) deadline: Millis,
    /// Why the watchdog has not kept that key.
    pub(crate) watchdog: ExpiryReason,
    /// How it has lost that key.
    pub(crate) outcome: Outcome,
}

/// A late holder with the clients that the server knew when it returned.
pub(crate) struct LateReport {
    pub(crate) late: LateHolder<Grantee>,
    pub(crate) client: Option<ClientLabel>,
    pub(crate) next_client: Option<ClientLabel>,
}

/// The client that held a lock, and the one whose request ended the hold.
#[derive(Debug, Clone, Default)]
pub(crate) struct Participants {
    pub(crate) holder: Option<ClientLabel>,
    pub(crate) ended_by: Option<ClientLabel>,
}

/// What the history keeps of a hold that was not fast, had waiters, or was not released by its holder.
pub(crate) struct Details {
    pub(crate) outcome: Outcome,
    pub(crate) waited_ms: i64,
    /// `None` for routine holds. Other holds stay in the history for longer than the server remembers their clients.
    pub(crate) participants: Option<Box<Participants>>,
    /// Set if the holder has returned after its lease.
    pub(crate) late: Option<Box<LateReport>>,
    /// For a revoked hold, until when its placeholder keeps the lock taken.
    pub(crate) blocked_until: Option<Millis>,
    /// [`EndDetails::is_unconfirmed`](super::activity::EndDetails::is_unconfirmed).
    pub(crate) is_unconfirmed: bool,
}

impl Details {
    const fn new(outcome: Outcome, waited_ms: i64) -> Self {
        Self { outcome, waited_ms, participants: None, late: None, blocked_until: None, is_unconfirmed: false }
    }
}

/// A hold in the history.
pub(crate) type PastHold<'a> = Remembered<'a, Details>;

const OF_FAST_HOLD: &Details = &Details::new(Outcome::Released, 0);

/// A hold for [`History::add`].
pub(crate) struct NewEntry<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) owner: &'a [u8],
    pub(crate) hold: EndedHold,
    pub(crate) note: Option<HoldNote>,
    pub(crate) outcome: Outcome,
    pub(crate) is_unconfirmed: bool,
}

impl NewEntry<'_> {
    /// Whether the hold was released, and both it and the wait for it were short.
    pub(crate) fn is_routine(&self) -> bool {
        self.outcome == Outcome::Released && self.hold.held_ms.max(self.waited_ms()) < LONG_HOLD_MS_MIN
    }

    fn waited_ms(&self) -> i64 {
        self.note.map_or(0, |note| note.waited_ms)
    }
}

/// The newest holds of each class.
#[derive(Default)]
pub(crate) struct History {
    /// Short holds without waiters that their holders have released.
    fast: Ring<()>,
    contended: Ring<Details>,
    long: Ring<Details>,
    /// Expired, or released with its connection.
    abandoned: Ring<Details>,
    forced: Ring<Details>,
    /// Expired holds move to one of these two when their holders return.
    outlived: Ring<Details>,
    overlaps: Ring<Details>,
}

impl History {
    #[inline(always)]
    pub(super) fn add_fast(&mut self, key: &[u8], owner: &[u8], hold: EndedHold) {
        self.fast.add(key, owner, hold, ());
    }

    pub(crate) fn add(&mut self, entry: NewEntry<'_>, participants: Option<Box<Participants>>) {
        let NewEntry { key, owner, hold, note, outcome, is_unconfirmed } = entry;
        let ring = match outcome {
            Outcome::Forced | Outcome::Revoked | Outcome::MaxHold => &mut self.forced,
            Outcome::Expired | Outcome::Forgotten | Outcome::SessionClosed => &mut self.abandoned,
            Outcome::Released if !entry.is_routine() => &mut self.long,
            Outcome::Released if note.is_some() => &mut self.contended,
            Outcome::Released => return self.add_fast(key, owner, hold),
        };
        ring.add(
            key,
            owner,
            hold,
            Details { participants, is_unconfirmed, ..Details::new(outcome, entry.waited_ms()) },
        );
    }

    /// `owner` is that of a revoked hold, or of its placeholder.
    pub(crate) fn set_blocked_until(&mut self, db: usize, key: &[u8], owner: &[u8], until: Millis) {
        let owner = placeholder(owner);
        let is_same = |it: PastHold<'_>| {
            it.data.outcome.may_leave_placeholder()
                && (it.hold.db, it.key) == (db, key)
                && placeholder(it.owner) == owner
        };
        if let Some(details) = self.forced.find_mut(is_same) {
            details.blocked_until = Some(until);
        }
    }

    pub(super) fn add_late(&mut self, db: usize, key: &[u8], report: LateReport) {
        let (grant, ended) = (report.late.hold.grant.clone(), report.late.hold.lost_at);
        let is_same =
            |it: PastHold<'_>| (it.hold.ended, it.hold.db, it.key, it.owner) == (ended, db, key, &*grant.owner);
        let outcome = grant.client.outcome;
        let earlier = if outcome == Outcome::MaxHold { &mut self.forced } else { &mut self.abandoned };
        let (order, waited_ms) = earlier.remove(is_same).map_or((0, 0), |(hold, it)| (hold.order, it.waited_ms));

        let hold = EndedHold { order, db, ended, held_ms: ended.since(grant.at), client: grant.client.id, ended_by: 0 };
        let ring = if report.late.successor.is_some() { &mut self.overlaps } else { &mut self.outlived };
        let late = Some(Box::new(report));
        ring.add(key, &grant.owner, hold, Details { late, ..Details::new(outcome, waited_ms) });
    }

    pub(super) fn without_fast_holds(self) -> Self {
        Self { fast: Ring::default(), ..self }
    }

    /// The end of the last hold that it has forgotten.
    pub(super) fn forgotten_until(&self, only_overlaps: bool) -> Millis {
        let of_overlaps = self.overlaps.forgotten_until;
        if only_overlaps {
            return of_overlaps;
        }
        let others = [&self.contended, &self.long, &self.abandoned, &self.forced, &self.outlived];
        others.iter().map(|ring| ring.forgotten_until).fold(of_overlaps.max(self.fast.forgotten_until), Millis::max)
    }

    /// At most `count` holds, newest first.
    pub(crate) fn newest(
        &self,
        count: usize,
        only_overlaps: bool,
        is_wanted: impl Fn(&PastHold<'_>) -> bool,
    ) -> Vec<PastHold<'_>> {
        // The late holds are in the order in which their holders returned, so any of them may be the newest.
        let mut found: Vec<_> = self.overlaps.iter().filter(&is_wanted).collect();
        if !only_overlaps {
            found.extend(self.outlived.iter().filter(&is_wanted));

            let fast = self.fast.iter();
            let fast =
                fast.map(|Remembered { key, owner, hold, .. }| Remembered { key, owner, hold, data: OF_FAST_HOLD });
            found.extend(fast.filter(&is_wanted).take(count));
            for ring in [&self.contended, &self.long, &self.abandoned, &self.forced] {
                found.extend(ring.iter().filter(&is_wanted).take(count));
            }
        }

        found.sort_unstable_by_key(|found| Reverse(found.hold.position()));
        found.truncate(count);
        found
    }
}
