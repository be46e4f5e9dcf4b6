//! Each duration of a planned failover, and how the durations depend on each other.
//!
//! Many were tuned with the libraries in `libraries.rs`: after a change, run the tests that its table names.

use crate::base::limits::FAILOVER_TIMEOUT;
use crate::base::time::Millis;
use std::time::Duration;

// The steps of a planned failover

/// A node must confirm the announcement of the failover within this time and four round trips. Otherwise its clients
/// may lose their connections.
pub(crate) const ANNOUNCEMENT_MS_MAX: i64 = 1000;
/// Until it resigns, the leader holds new requests for at most this long, in all attempts together. Meanwhile it
/// commits the earlier ones, and sends the state of the connections to the successor. Otherwise the change
/// fails, and the old leader runs the requests.
pub(crate) const HOLD_MS_MAX: i64 = 1000;
/// Requests wait this long for the election, or twice `cluster-election-timeout` if that is longer. A successor that is
/// not elected gives up earlier, so this matters only if no node leads.
pub(crate) const ELECTION_MS_MAX: i64 = 2000;
/// A connection closes if the new leader takes longer to accept it.
pub(crate) const RESUMPTION_MS_MAX: i64 = 3000;
/// The memory for the keys that one connection watches. With more, its next `EXEC` fails after the change.
pub(crate) const HANDOVER_WATCH_BYTES_MAX: usize = 64 * 1024;
/// The old leader delays requests from the addresses of clients that poll the Sentinel port for up to this time, so
/// that they switch first. After three seconds Redisson would repeat a request.
pub(crate) const SENTINEL_SWITCH_MS_MAX: i64 = 2300;
/// The corresponding delay for clients that subscribe on the Sentinel port, and so get a message about the new leader.
pub(crate) const SENTINEL_MESSAGE_MS_MAX: i64 = 200;
/// A node must say within this time and two round trips whether it can lead. Otherwise the leader prefers another
/// successor.
pub(crate) const READINESS_MS_MAX: i64 = 300;
/// The leader waits this long for the best successor to get ready. Then it takes the next best.
pub(crate) const BEST_SUCCESSOR_MS_MAX: i64 = 300;
/// While it still serves, the leader sends the idle connections of agents to its successor for up to this long. The
/// rest follow while requests wait.
pub(crate) const COPY_MS_MAX: i64 = 1500;
/// For this time after the announcement, the nodes keep connections open that have no leader. It grows with the wait
/// for the election (`ELECTION_MS_MAX`).
pub(crate) const RELEASE_MS_MAX: i64 = 5000;
/// A forwarded connection closes if the old leader takes longer to return its unexecuted requests.
pub(crate) const DEPARTURE_MS_MAX: i64 = 5000;
/// The new leader keeps the state of connections that have not arrived for this time, because a client must first read
/// all replies of the old leader. Then these connections close.
pub(crate) const HANDOVER_MS_MAX: i64 = 30_000;
/// The corresponding timeout for blocked clients. If their node has failed, they would take locks that no client gets.
pub(crate) const HANDOVER_BLOCKED_MS_MAX: i64 = 2000;
/// The rest of the delay for a client of the Sentinel port after it has sent `QUIT`. It must first move its
/// subscriptions, because a reply can make it subscribe.
pub(crate) const SENTINEL_QUIT_MS: i64 = 300;
/// A client polls if it has asked for the leader within this time, and stays connected. Redisson asks a random node
/// each time.
pub(crate) const SENTINEL_POLL_MS_MAX: i64 = 10_000;
/// A client also polls if it has asked for the leader and the replicas within this time, and then left. Redisson does
/// that at its start.
pub(crate) const SENTINEL_FIRST_POLL_MS_MAX: i64 = 3000;

// The steps of a graceful shutdown

/// After SIGTERM, a leader looks for a successor for up to this long. Then it stops without one.
pub(crate) const STOP_TRANSFER_MS_MAX: i64 = 3000;
/// The process ends this long after SIGTERM, even if a client has not read its reply.
pub(crate) const STOP_MS_MAX: i64 = 4700;
/// Until this time after SIGTERM, the node waits for its connections to reach the successor.
pub(crate) const STOP_MOVE_MS_MAX: i64 = 3200;
/// Until this time after SIGTERM, the leader *drains* the connections of the node: it closes each one when its client
/// waits for no reply.
pub(crate) const STOP_DRAIN_MS_MAX: i64 = 4400;
/// The node waits this long for the leader to confirm that it keeps the session locks of the remaining connections.
/// Otherwise these end with a reset.
pub(crate) const STOP_NOTICE_MS_MAX: i64 = 1000;
/// The remaining connections have this time to get their last replies.
pub(crate) const STOP_CLOSE_MS_MAX: i64 = 2000;
/// The drain closes subscribers that name no library after this time. They come first, because Redisson opens only two
/// connections at a time, in the order in which they have closed.
pub(crate) const DRAIN_SUBSCRIBERS_MS: i64 = 150;
/// It closes another connection after this time without a byte.
pub(crate) const DRAIN_REST_MS: i64 = 200;
/// The writes of clients that name no library wait this long if they have the address of such a subscriber, so that it
/// can subscribe again first. So do their drained pipelines.
pub(crate) const DRAIN_DELAY_MS: i64 = 700;
/// An agent that stops closes such a subscriber last. Then the writes through the next agent wait this long.
pub(crate) const DRAIN_AGENT_DELAY_MS: i64 = 1500;
/// After this time the drain closes all connections, after the replies to the requests that have run.
pub(crate) const DRAIN_MS_MAX: i64 = 1000;
/// These two times for a single server that stops. No client can replace a connection, and all wait for the next
/// server. So a busy connection gets hardly more time than an idle one.
pub(crate) const SINGLE_DRAIN_DELAY_MS: i64 = 220;
pub(crate) const SINGLE_DRAIN_MS_MAX: i64 = 300;

// Automatic choice of the leader

/// Another node must be better for this time before the leader hands over, unless its disk is full or hangs.
pub(crate) const BETTER_NODE_MS_MIN: i64 = 10_000;
/// A node of the same priority is better if its commits are shorter by this time, and by a third. Smaller differences
/// are not worth a change.
pub(crate) const COMMIT_GAIN_MS_MIN: i64 = 10;
/// After a leader has tried to hand over to a better node, none does so for this time, unless its disk is full or
/// hangs.
pub(crate) const MOVE_COOLDOWN_MS: i64 = 60_000;
/// After a manual failover, the leader does not hand over by itself for this long, unless its disk is full or hangs, so
/// that the operator can work on the old leader.
pub(crate) const FAILOVER_COOLDOWN_MS: i64 = 600_000;

// Pauses

/// The pause between two looks at the other nodes, at a slow script, or at a leader that changes again.
pub(crate) const RETRY_PAUSE_MS: i64 = 20;
/// The pause between two checks whether the last replies are confirmed. Clients wait meanwhile.
pub(crate) const REPLY_PAUSE_MS: i64 = 1;
/// The pause between two looks at the connections of a node that stops.
pub(crate) const DRAIN_PAUSE_MS: i64 = 10;
/// The pause before a node asks for the drain again, because the leader changes.
pub(crate) const DRAIN_RETRY_PAUSE_MS: i64 = 200;
/// The old leader ends the links of idle clients over this time, or over the shorter one if it stops.
pub(crate) const IDLE_LINKS_MS: i64 = 2500;
pub(crate) const STOP_IDLE_LINKS_MS: i64 = 700;
/// How often the leader checks whether another node is better.
pub(crate) const PLACEMENT_PAUSE_MS: i64 = 1000;

/// The defaults of Redisson: its wait for a reply, and its shortest pause after an error.
const CLIENT_TIMEOUT_MS: i64 = 3000;
const CLIENT_RETRY_MS_MIN: i64 = 500;
/// The manual promises that a process ends within this time.
const PROMISED_STOP_MS: i64 = 5000;

const _: () = {
    let held_ms = HOLD_MS_MAX + ELECTION_MS_MAX;
    assert!(
        COPY_MS_MAX + held_ms <= RELEASE_MS_MAX,
        "followers keep their connections while the old leader holds requests"
    );
    assert!(HANDOVER_BLOCKED_MS_MAX <= HANDOVER_MS_MAX);

    assert!(SENTINEL_SWITCH_MS_MAX < CLIENT_TIMEOUT_MS, "no client repeats a request that is still delayed");
    assert!(SENTINEL_MESSAGE_MS_MAX < SENTINEL_SWITCH_MS_MAX && SENTINEL_QUIT_MS < SENTINEL_SWITCH_MS_MAX);
    assert!(SENTINEL_FIRST_POLL_MS_MAX <= SENTINEL_POLL_MS_MAX);
    let chosen_ms = SENTINEL_SWITCH_MS_MAX + READINESS_MS_MAX + BEST_SUCCESSOR_MS_MAX;
    assert!(chosen_ms < STOP_TRANSFER_MS_MAX, "a node that has just begun to lead can still choose a successor");
    assert!(chosen_ms + ANNOUNCEMENT_MS_MAX + COPY_MS_MAX + held_ms <= millis(FAILOVER_TIMEOUT), "one attempt fits");

    assert!(STOP_MS_MAX < BETTER_NODE_MS_MIN, "a node that stops has ended before it would lead again");
    assert!(BETTER_NODE_MS_MIN < MOVE_COOLDOWN_MS && MOVE_COOLDOWN_MS < FAILOVER_COOLDOWN_MS);

    assert!(STOP_TRANSFER_MS_MAX < STOP_MOVE_MS_MAX, "connections move after the transfer");
    assert!(COPY_MS_MAX + HOLD_MS_MAX + STOP_IDLE_LINKS_MS <= STOP_MOVE_MS_MAX, "idle links end before the drain");
    assert!(SENTINEL_SWITCH_MS_MAX < STOP_MOVE_MS_MAX, "clients of Sentinel switch before the drain");
    assert!(STOP_MOVE_MS_MAX + DRAIN_RETRY_PAUSE_MS + DRAIN_MS_MAX <= STOP_DRAIN_MS_MAX, "a whole drain fits");
    assert!(STOP_DRAIN_MS_MAX < STOP_MS_MAX, "clients get their last replies after the drain");
    assert!(STOP_NOTICE_MS_MAX + STOP_CLOSE_MS_MAX <= STOP_MS_MAX, "a stop without a drain has time for both");
    assert!(STOP_MS_MAX < PROMISED_STOP_MS);

    assert!(DRAIN_SUBSCRIBERS_MS + DRAIN_PAUSE_MS < DRAIN_REST_MS, "subscribers close first");
    assert!(DRAIN_REST_MS + DRAIN_PAUSE_MS < CLIENT_RETRY_MS_MIN, "a refused client comes to rest before it retries");
    assert!(DRAIN_REST_MS < DRAIN_DELAY_MS, "idle connections are replaced before delayed requests run");
    assert!(DRAIN_DELAY_MS + DRAIN_REST_MS < DRAIN_MS_MAX, "a delayed connection can still come to rest");
    assert!(
        DRAIN_REST_MS + DRAIN_PAUSE_MS < SINGLE_DRAIN_DELAY_MS,
        "idle connections close before delayed requests run"
    );
    assert!(SINGLE_DRAIN_DELAY_MS + DRAIN_PAUSE_MS < SINGLE_DRAIN_MS_MAX, "delayed requests still run");
    assert!(DRAIN_AGENT_DELAY_MS < CLIENT_TIMEOUT_MS);
    assert!(DRAIN_DELAY_MS < CLIENT_TIMEOUT_MS, "no client repeats a request that is still delayed");
};

/// Zero if `ms` is negative, as after a deadline.
pub(crate) fn duration(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

pub(crate) const fn millis(duration: Duration) -> i64 {
    duration.as_millis() as i64
}

pub(crate) fn after(start: Millis, ms: i64) -> Millis {
    Millis(start.0 + ms)
}
