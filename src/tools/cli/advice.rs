//! The next step after a failure. The system names what it saw, but not what the user must change.
//!
//! No advice depends on the wording of an error, which differs between versions and operating systems.

use super::address::Address;
use super::connection::{Failure, Symptom};
use crate::execution::status::ClusterStatus;
use crate::node::net::endpoint::Socket;

pub(super) const NO_MAJORITY: &str = "A cluster needs a majority of its nodes (a quorum): start the nodes that \
    `holdfast status` shows as unreachable. If they or their data are permanently lost, see `holdfast help members \
    reset`";
const NO_LEADER_YET: &str = "A majority of the nodes answers, so try again. If they elect no leader, check their logs \
    and disks: they may be loading their data, or be unable to write";
const ASK_STATUS: &str = "Run `holdfast status` to see whether the cluster has a leader and a quorum";

/// The advice after nodes have refused a request as if they had no leader. `views` has the reply of each to
/// `INFO nodes`, or `None` if its version or the user's permissions allow none.
///
/// A reset can lose data, so it is mentioned only if each of these nodes has confirmed that it reaches no quorum.
pub(super) fn without_leader(views: &[Option<&ClusterStatus>]) -> Option<&'static str> {
    let known = || views.iter().flatten();
    if views.is_empty() || known().any(|status| status.leader().is_some()) {
        None
    } else if known().any(|status| status.voters() > 0 && !status.lacks_quorum()) {
        Some(NO_LEADER_YET)
    } else if views.iter().all(Option::is_some) && known().any(|status| status.lacks_quorum()) {
        Some(NO_MAJORITY)
    } else {
        Some(ASK_STATUS)
    }
}

/// Describes the failure of an address that has never answered.
pub(super) fn explain(address: &Address, failure: &Failure) -> String {
    let text = failure.text();
    match hint(address, failure) {
        Some(hint) => format!("{address}: {text} ({hint})"),
        None => format!("{address}: {text}"),
    }
}

fn hint(address: &Address, failure: &Failure) -> Option<&'static str> {
    // In TLS 1.3, a server checks the client's certificate after the client has finished its handshake.
    let is_in_handshake = matches!(failure, Failure::Unreachable(..));
    match (failure.symptom(), address.uses_tls()) {
        (Symptom::NoListener, _) => Some("check that the server is running, and that --url or HOLDFAST_URL is correct"),
        _ if matches!(address.socket, Socket::Unix(_)) => None,
        (Symptom::NoReply, true) => Some("if this port has no TLS, write redis://"),
        (Symptom::Closed, true) if is_in_handshake => Some("the server may have reached `maxclients`"),
        (Symptom::Closed, true) => {
            Some("the server may have reached `maxclients`, or refuse the certificate in --cert")
        }
        (Symptom::Closed | Symptom::OtherProtocol, false) => Some("if this port has TLS, write rediss://"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execution::status::NodeStatus;

    fn reaching(reachable: usize, voters: usize) -> Option<ClusterStatus> {
        let nodes = (0..voters).map(|nth| NodeStatus { is_reachable: nth < reachable, ..NodeStatus::default() });
        Some(ClusterStatus { nodes: nodes.collect(), ..ClusterStatus::default() })
    }

    #[test]
    fn reset_is_suggested_only_if_no_node_reaches_a_quorum() {
        for (views, expected) in [
            (vec![reaching(1, 3)], Some(NO_MAJORITY)),
            (vec![reaching(2, 4), reaching(0, 0)], Some(NO_MAJORITY)),
            (vec![reaching(1, 1)], Some(NO_LEADER_YET)),
            (vec![reaching(1, 3), reaching(2, 3)], Some(NO_LEADER_YET)),
            (vec![reaching(1, 3), None], Some(ASK_STATUS)),
            (vec![reaching(0, 0)], Some(ASK_STATUS)),
            (vec![reaching(1, 3), Some(ClusterStatus::of_single_server())], None),
            (vec![], None),
        ] {
            assert_eq!(without_leader(&views.iter().map(Option::as_ref).collect::<Vec<_>>()), expected, "{views:?}");
        }
    }
}
