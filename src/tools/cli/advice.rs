//! The next step after a failure. The system names what it saw, but not what the user must change.

use super::address::Address;
use super::connection::Failure;
use crate::node::net::endpoint::Socket;

pub(super) const NO_MAJORITY: &str = "A cluster needs a majority of its nodes (a quorum): start the nodes that \
    `holdfast status` shows as unreachable. If they or their data are permanently lost, see `holdfast help members \
    reset`";
const NO_LEADER_YET: &str = "A majority of the nodes answers, so try again. If they elect no leader, check their logs \
    and disks: they may be loading their data, or be unable to write";

/// The advice for a cluster without a leader. `reports` has what nodes have said, such as `2 of 3 nodes reachable`.
pub(super) fn without_leader(reports: &str) -> &'static str {
    let words: Vec<_> = reports.split(' ').collect();
    let is_quorum = |words: &[&str]| match words {
        [reachable, "of", voters, "node" | "nodes"] => {
            matches!((reachable.parse::<usize>(), voters.parse::<usize>()), (Ok(count), Ok(all)) if count > all / 2)
        }
        _ => false,
    };
    if words.windows(4).any(is_quorum) { NO_LEADER_YET } else { NO_MAJORITY }
}

/// Parts of the text of a failure, and the advice for them.
type Hint = (&'static [&'static str], &'static str);

const WITH_TLS: &[Hint] = &[
    (&["no reply", "handshake eof"], "if this port has no TLS, write redis://"),
    (&["reset", "Broken pipe", "closed"], "check that the server accepts the certificate in --cert"),
];
const WITHOUT_TLS: &[Hint] =
    &[(&["closed the connection", "reset", "not in the Redis protocol"], "if this port has TLS, write rediss://")];
const ALWAYS: &[Hint] =
    &[(&["Connection refused"], "check that the server is running, and that --url or HOLDFAST_URL is correct")];

/// Describes the failure of an address that has never answered.
pub(super) fn explain(address: &Address, failure: &Failure) -> String {
    let hints: &[Hint] = match (failure, &address.socket) {
        (Failure::Refused(_), _) | (_, Socket::Unix(_)) => &[],
        _ if address.uses_tls() => WITH_TLS,
        _ => WITHOUT_TLS,
    };
    let text = failure.text();
    match hints.iter().chain(ALWAYS).find(|(parts, _)| parts.iter().any(|part| text.contains(part))) {
        Some((_, hint)) => format!("{address}: {text} ({hint})"),
        None => format!("{address}: {text}"),
    }
}

#[cfg(test)]
mod tests {
    use super::without_leader;

    #[test]
    fn reset_is_suggested_only_if_no_node_reaches_a_quorum() {
        for (reports, suggests_reset) in [
            ("1 of 3 nodes reachable", true),
            ("2 of 4 nodes reachable", true),
            ("1 of 1 node reachable", false),
            ("a: (no leader: 1 of 3 nodes reachable); b: (no leader: 2 of 3 nodes reachable)", false),
        ] {
            assert_eq!(without_leader(reports).contains("members reset"), suggests_reset, "{reports}");
        }
    }
}
