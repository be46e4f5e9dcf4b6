//! [`Timeouts`]: the limits that follow from the setting `cluster-election-timeout`, and their relations.

use super::timeline::{DEPARTURE_MS_MAX, ELECTION_MS_MAX, HANDOVER_MS_MAX, RELEASE_MS_MAX, RESUMPTION_MS_MAX, millis};
use crate::base::limits::{ELECTION_TIMEOUT_MS_MAX, ELECTION_TIMEOUT_MS_MIN, LEADER_TIMEOUT, PEER_SILENCE_MAX};

/// The time for the votes, and for the first commit of the new leader.
const VOTING_MS: i64 = 300;
/// The pause between two probes of TCP on an idle connection between nodes.
pub(crate) const PROBE_PAUSE_MS: i64 = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Timeouts {
    /// No follower begins an election before its leader has been silent for this time.
    pub(crate) election_ms: i64,
}

impl Timeouts {
    pub(crate) const DEFAULT: Self = Self { election_ms: 1000 };

    /// Within this time a leader answers, or another node has replaced it.
    pub(crate) const fn leader_ms(self) -> i64 {
        max(millis(LEADER_TIMEOUT), self.election_ms * 3 / 2 + VOTING_MS)
    }

    /// A node or a disk that does not answer for this time has failed.
    pub(crate) const fn silence_ms(self) -> i64 {
        max(millis(PEER_SILENCE_MAX), 2 * self.election_ms)
    }

    /// The same for the kernel, which counts the idle time before its first probe.
    pub(crate) const fn socket_silence_ms(self) -> i64 {
        self.silence_ms() + PROBE_PAUSE_MS
    }

    /// See [`ELECTION_MS_MAX`].
    pub(crate) const fn successor_ms(self) -> i64 {
        max(ELECTION_MS_MAX, 2 * self.election_ms)
    }

    /// See [`RELEASE_MS_MAX`].
    pub(crate) const fn release_ms(self) -> i64 {
        RELEASE_MS_MAX + self.successor_ms() - ELECTION_MS_MAX
    }

    const fn assert_relations(self) {
        assert!(self.election_ms < self.leader_ms(), "a stall that causes no election refuses no request");
        assert!(self.leader_ms() < self.silence_ms(), "a silent leader is replaced before its connections close");
        assert!(self.socket_silence_ms() > 2 * PROBE_PAUSE_MS, "one lost probe closes no connection");
        assert!(self.election_ms < self.successor_ms(), "Raft gives up a successor before the old leader does");
        assert!(self.leader_ms() < self.release_ms(), "a connection that moves waits longer than a new one");
        let moved_ms = self.release_ms() + DEPARTURE_MS_MAX + RESUMPTION_MS_MAX;
        assert!(moved_ms <= HANDOVER_MS_MAX, "a session outlasts its move");
    }
}

const fn max(one: i64, other: i64) -> i64 {
    if one > other { one } else { other }
}

const _: () = {
    let mut election_ms = ELECTION_TIMEOUT_MS_MIN;
    while election_ms <= ELECTION_TIMEOUT_MS_MAX {
        Timeouts { election_ms }.assert_relations();
        election_ms += 10;
    }

    let (stall_ms, heartbeat_ms_max, jedis_timeout_ms) = (700, Timeouts::DEFAULT.election_ms / 5, 2000);
    assert!(stall_ms + heartbeat_ms_max < Timeouts::DEFAULT.election_ms, "a stall of a cloud machine is no failure");
    assert!(Timeouts::DEFAULT.leader_ms() < jedis_timeout_ms, "a client learns that its request has not run");
};
