//! Mistakes that a test makes on purpose, to show that the simulator finds them.
//!
//! A mistake stands apart from the rule that it breaks, so that the rule can be read without it: in an `if` of its own
//! with [`is_made`], or on a line of its own with [`Mistake::replace`].

/// A mistake in replication, in a planned failover or in the rules of locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mistake {
    /// The receipt of a write is not in the entry of that write, but in a later one.
    ReceiptInLaterEntry,
    /// A receipt omits the replies to earlier requests that have changed nothing.
    OmitReads,
    /// A receipt omits the changes of the connection's state.
    OmitState,
    /// The reply to a blocked command gets no receipt.
    ServeWithoutReceipt,
    /// PUBLISH gets no receipt.
    PublishAsRead,
    /// ATTACH leaves the earlier link of the connection open.
    KeepEarlierLink,
    /// The agent sends the first requests of a connection without waiting for the answer to ATTACH.
    SendBeforeAttached,
    /// ATTACH returns receipts that are not committed.
    SendUncommittedReceipts,
    /// A leader answers ATTACH without waiting for the other nodes.
    AttachUnconfirmed,
    /// A missing row of receipts always means that no request has written.
    IgnoreHorizon,
    /// ATTACH sends the new stamp before the replies from the receipts.
    StampFirst,
    /// A connection accepts a shared stamp although it lacks earlier replies.
    SharedStampFirst,
    /// A shared stamp counts receipts that are not committed.
    ShareUncommittedStamp,
    /// A handover confirms the copy of a session that has run a request since.
    ConfirmOutdatedCopy,
    /// ATTACH accepts a row of receipts that lacks replies.
    AcceptGap,
    /// After a leader was deposed, later commits release its replies, though their entries were replaced.
    RevealAfterDeposition,
    /// A new leader runs commands before an entry of its own is committed.
    ServeEarly,
    /// A deposed leader keeps its State, though its last entries were replaced.
    KeepState,
    /// A leader replies to reads without confirming that it still leads.
    ReadLocally,
    /// A leader replies to reads without confirmation, if by its own clock no other node can have been elected.
    ReadByLease,
    /// A node runs a command without checking that it leads.
    ExecuteUnasked,
    /// A node is elected before it has rebuilt its State, and proposes entries that it executed in an earlier term.
    ProposeLater,
    /// A node confirms entries before they are durable.
    ConfirmBeforeSync,
    /// After a sync, a node also confirms the entries that have arrived during it.
    ConfirmLaterEntries,
    /// A node sends its vote before that is durable.
    VoteBeforeSync,
    /// A deposed leader expects all committed entries in its files, although its disk lags.
    ReadUnstoredEntries,
    /// A new leader continues its own clock, not the server time of the leader before it.
    TrustOwnClock,
    /// A node does not store its vote.
    ForgetVote,
    /// A leader compacts its log to a snapshot with entries that are not committed.
    SaveUncommitted,
    /// A node counts on a snapshot of the leader before it is durable.
    InstallBeforeSync,
    /// A follower does not ask again for a part of a snapshot that was lost.
    AskOnce,
    /// A follower ignores the offer of a snapshot that is older than its own entries.
    IgnoreOldSnapshot,
    /// After a restart, a node counts fewer entries as committed than its snapshot contains.
    ForgetCommitted,
    /// A leader continues to lead after it was removed from the cluster.
    LeadAfterRemoval,
    /// A node does not store which entries are committed when it stores those. After a restart it counts the majority
    /// of earlier members.
    ForgetMembers,
    /// A leader takes each committed entry for one of its own commands, though the Raft node adds entries itself.
    CountAllEntries,
    /// A handover names a position in the journal of the old leader, which the successor compares with its own.
    CompareOwnPositions,
    /// A handover contains the remaining watches of a client, although one of them is broken.
    HandOverBrokenWatch,
    /// A new leader deletes expired keys before it takes over the watches.
    ExpireBeforeWatch,
    /// A change breaks only the watches of the sessions whose connection has arrived.
    MissChangeWhileDetached,
    /// A node that stops does not wait for the replies to the requests that it has forwarded.
    ExitBeforeLastReply,
    /// A node that stops closes its connections without telling the leader why.
    StopUnannounced,
    /// The maximum of the watchdog counts from the time at which a leader last found the lease expired.
    RestartMaximum,
    /// The journal does not say that a script has created a string.
    ForgetScriptedOrigin,
    /// Eviction takes short strings that are not marked as cache entries.
    EvictShortStrings,

    // Forgotten holds: these harm a program that knows of its hold.
    /// Each reentered hold is in doubt.
    DoubtWithoutBreak,
    /// A planned failover and a short restart count as breaks.
    BreakAtPlannedChange,
    /// A hold is in doubt although it was reentered before the break.
    DoubtReenteredHold,
    /// A hold is in doubt although it was renewed before the break.
    DoubtRenewedHold,
    /// A hold from a snapshot counts as newly granted.
    DoubtLoadedHold,
    /// A stall also concerns the grants that were committed in time.
    DoubtPromptGrant,
    /// A grant is in doubt although its client has not lost its agent.
    DoubtAnyClient,
    /// A reentry is refused although the hold has an inner hold.
    RefuseInnerHold,
    /// The own count stays when the count falls below it.
    KeepOwnCount,
    /// A renewal does not move the own deadline.
    IgnoreRenewal,
    /// A hold in doubt gets its own deadline back after each reentry and release.
    ShortenLease,
    /// A refused hold can be released.
    AllowRefusedRelease,
    /// The journal does not contain the refusals.
    ForgetRefusal,

    // Forgotten holds: these keep one.
    /// The journal does not contain the breaks.
    ForgetBreak,
    /// A clean stop is no break, however long it lasts.
    IgnoreLongStop,
    /// A request that has waited for the end of a stall counts as prompt.
    IgnoreBacklog,
    /// The count omits the read lock of a writer.
    CountOnlyWriter,
    /// The own count omits the reentries during a stall.
    CountOnlyFirstGrant,
    /// The TTL that a reentry or its release sets counts as a renewal.
    RenewByReentry,
    /// The time that a restart adds to a lease counts as a renewal.
    RenewByExtension,
    /// A renewal ends the doubt.
    RenewalEndsDoubt,

    // Outages.
    /// A cluster stops its clock during each outage.
    StopClockInOutage,
    /// No lock gets time to renew.
    SkipExtension,
    /// The time after an outage is logged before the extensions.
    LogTimeBeforeExtension,
    /// An outage that only the wall clock knows counts like a measured one.
    TrustWallClock,
    /// The journal does not contain what the server has learned about names.
    ForgetNames,
    /// The journal does not say which keys their holders have renewed.
    ForgetRenewal,

    // Stalls.
    /// A disk that hangs causes no stall.
    IgnoreHangingDisk,
    /// A long time between two readings of the clock is no stall.
    IgnoreGap,
    /// Requests for keys run while the disk hangs.
    RunRequestsInStall,
    /// The first second of a stall counts for no lease either.
    GiveBackWholeStall,
}

impl Mistake {
    /// If the test of this thread makes the mistake, replaces the right value by a wrong one.
    #[inline(always)]
    pub(crate) fn replace<T>(self, right: &mut T, wrong: T) {
        if is_made(self) {
            *right = wrong;
        }
    }
}

/// Whether the test that runs in this thread makes the mistake.
#[cfg(not(test))]
pub(crate) const fn is_made(_: Mistake) -> bool {
    false
}

#[cfg(test)]
pub(crate) use in_tests::{is_made, make};

#[cfg(test)]
mod in_tests {
    use super::Mistake;
    use std::cell::Cell;

    thread_local! {
        static MADE: Cell<Option<Mistake>> = const { Cell::new(None) };
    }

    pub(crate) fn is_made(mistake: Mistake) -> bool {
        MADE.get() == Some(mistake)
    }

    /// Has this thread make the mistake, or none, from now on.
    pub(crate) fn make(mistake: Option<Mistake>) {
        MADE.set(mistake);
    }
}
