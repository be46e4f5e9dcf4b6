//! [`Observation`]: all that a server remembers about the locks of its clients, beyond the keys themselves.
//!
//! Only commands of clients are observed. Code that applies entries, such as a follower, a restart or the import of an
//! RDB file, has no `Observation`. Each table is bounded and may forget, so no grant and no expiry may depend on one.

use super::activity::EndDetails;
use super::attempts::Refusals;
use super::extensions::ExtensionCounts;
use super::history::{EndedHold, Ring};
use super::learned::{LearnedNames, LearnedScripts};
use super::stats::LockStats;
use crate::base::limits::FAILOVER_DELAY_MS_MAX;
use crate::base::time::Millis;
use crate::lock::libraries::token_sharing::MixedTokens;
use crate::lock::overlap::{KeyClass, LateHolder, LostHold, LostHolds};
use crate::lock::usage::Use;
use crate::lock::watchdog::ExpiryReason;

/// The client of a grant that may be part of an overlap.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Grantee {
    /// [`LeaseInfo::client`](super::lease_info::LeaseInfo::client).
    pub(crate) id: u64,
    /// Whether the key that it has lost was more than a string. When it returns, the key is gone.
    pub(crate) has_lock_format: bool,
    /// The last deadline that a client gave that key. The server may have deleted it later.
    pub(crate) deadline: Millis,
    /// Why the watchdog has not kept that key.
    pub(crate) watchdog: ExpiryReason,
}

/// The tables behind LOCKS and the metrics. The keyspace reports events, and the view reads the results.
#[derive(Default)]
pub(crate) struct Observation {
    pub(crate) stats: LockStats,
    pub(crate) names: LearnedNames,
    pub(crate) scripts: LearnedScripts,
    pub(crate) extensions: ExtensionCounts,
    pub(crate) mixed_tokens: MixedTokens,
    /// The history of short holds that their holders have released. They are too frequent for an event each.
    pub(crate) fast_holds: Ring<()>,
    ended_count: u64,
    /// The details of each [`LockEvent::Ended`](super::activity::LockEvent::Ended), at the index of that event.
    end_details: Vec<Option<EndDetails>>,
    refusals: Refusals,
    lost_holds: LostHolds<Grantee>,
    leads_since: Millis,
}

/// Holds.
impl Observation {
    /// This server begins to lead. It forgets its statistics, which lack the time of the other leader, and its lost
    /// holds, whose owners may have made attempts that only that leader has seen.
    pub(crate) fn restart(&mut self, now: Millis) {
        self.stats.restart(now);
        self.lost_holds = LostHolds::default();
        self.leads_since = now;
    }

    /// A client has got `key`, which is only likely a lock if `is_guess`.
    #[inline]
    pub(crate) fn granted(&mut self, key: &[u8], is_guess: bool, now: Millis) {
        self.stats.count_grant(key, is_guess, now);
    }

    /// A client has failed to create a key that is not known as a lock. Returns whether clients keep trying.
    pub(crate) fn refused(&mut self, key_hash: u64, now: Millis) -> bool {
        self.refusals.is_repeated(key_hash, now)
    }

    /// The [`EndedHold::order`] of a hold that is ending.
    #[inline]
    pub(crate) fn next_order(&mut self) -> u64 {
        self.ended_count += 1;
        self.ended_count
    }

    /// A hold has ended.
    #[inline]
    pub(crate) fn ended(&mut self, key: &[u8], owner: &[u8], hold: &EndedHold, has_expired: bool) {
        self.stats.count_hold(key, owner, hold, has_expired);
    }

    /// Keeps what the event with this index cannot carry, because its type is public.
    pub(crate) fn describe_end(&mut self, event_index: usize, details: EndDetails) {
        self.end_details.resize(event_index, None);
        self.end_details.push(Some(details));
    }

    pub(crate) fn take_end_details(&mut self) -> Vec<Option<EndDetails>> {
        std::mem::take(&mut self.end_details)
    }
}

/// The steps that prove an [overlap](crate::lock::overlap).
impl Observation {
    #[inline]
    pub(crate) fn lost_holds(&self) -> &LostHolds<Grantee> {
        &self.lost_holds
    }

    /// A lease has expired.
    pub(crate) fn lost(&mut self, db: usize, key: &[u8], hold: LostHold<Grantee>, class: KeyClass) {
        // The failover may have delayed the release of a holder that had finished in time.
        let spans_failover = hold.grant.at < self.leads_since;
        if !spans_failover || hold.lost_at.since(self.leads_since) >= FAILOVER_DELAY_MS_MAX {
            self.lost_holds.lost(db, key, hold, class);
        }
    }

    /// `owner` has got a lock that another owner may have lost.
    pub(crate) fn entered(&mut self, db: usize, key: &[u8], owner: &[u8], is_shared: bool, client: u64, now: Millis) {
        let client = Grantee { id: client, ..Grantee::default() };
        self.lost_holds.granted(db, key, owner, is_shared, &client, now);
    }

    /// A request has tried to take a lock. `names` says whether it contains an owner.
    #[inline]
    pub(crate) fn attempted(&mut self, db: usize, key: &[u8], names: impl Fn(&[u8]) -> bool) {
        self.lost_holds.attempted(db, key, names);
    }

    /// A request has tried to release, renew or check a lock. `names` says whether it contains an owner.
    pub(crate) fn returned(
        &mut self,
        db: usize,
        key: &[u8],
        names: impl Fn(&[u8]) -> bool,
        now: Millis,
    ) -> Option<LateHolder<Grantee>> {
        let late = self.lost_holds.returned(db, key, names, now)?;
        self.names.count(key, Use::CheckedRelease);
        Some(late)
    }
}
