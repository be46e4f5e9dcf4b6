//! Whether a node may take part in a new cluster: the setting `cluster-bootstrap`, and CLUSTER BOOTSTRAP.
//!
//! A new cluster knows none of the locks of an earlier one. A node that may not bootstrap states that it has found no
//! nodes, so the others wait for it, whatever their version is.

use super::Cluster;
use super::bootstrap::Answer;
use crate::base::limits::BOOTSTRAP_PERMISSION_TIME;
use crate::base::time::Millis;
use crate::config::NodeAddress;

/// For the log of a node that waits for the permission.
const NOT_ALLOWED: &str = "no node that answers belongs to a cluster, and this node does not bootstrap a new one by \
    itself, because it has `cluster-bootstrap no` or was a member before. If the cluster is new, or if it has lost all \
    its data and no client still holds a lock, run `holdfast members bootstrap`";

/// What a node without a cluster knows about the bootstrap.
#[derive(Default)]
pub(super) struct BootstrapPermission {
    /// The end of the permission that an administrator has given to this node.
    allowed_until: Option<Millis>,
    /// Whether a listed node belonged to a cluster when this one last asked.
    has_found_cluster: bool,
    /// Why the node still waits.
    pub(super) obstacle: String,
}

/// Whether a node that has answered belongs to a cluster.
pub(super) fn has_cluster(answers: &[(NodeAddress, Answer)]) -> bool {
    answers.iter().any(|(_, answer)| matches!(answer, Answer::Other(other) if other.membership.is_some()))
}

/// Why a node waits that has found no cluster and may not bootstrap. The cluster may be among the silent nodes.
pub(super) fn explain_refusal(answers: &[(NodeAddress, Answer)]) -> String {
    let silent = answers.iter().filter_map(|(address, answer)| match answer {
        Answer::Missing(why) => Some(format!(". {address}: {why}")),
        _ => None,
    });
    std::iter::once(NOT_ALLOWED.to_owned()).chain(silent).collect()
}

impl Cluster {
    /// Allows a bootstrap for some time, and returns why the node has been waiting; `None` if there is a cluster.
    pub(super) fn allow_bootstrap(&self) -> Option<String> {
        let is_member = self.member.statement.lock().membership.is_some();
        let mut bootstrap = self.formation.permission.lock();
        if is_member || bootstrap.has_found_cluster {
            return None;
        }
        bootstrap.allowed_until = Some(Millis(self.clock.now().0 + BOOTSTRAP_PERMISSION_TIME.as_millis() as i64));
        Some(bootstrap.obstacle.clone())
    }

    /// Whether this node may bootstrap, after these answers of the listed nodes. Passes the permission of an
    /// administrator on to the nodes that ask.
    pub(super) fn may_bootstrap(&self, answers: &[(NodeAddress, Answer)]) -> bool {
        let is_allowed = {
            let mut bootstrap = self.formation.permission.lock();
            bootstrap.has_found_cluster = has_cluster(answers);
            bootstrap.allowed_until.is_some_and(|end| self.clock.now() < end)
        };
        self.member.statement.lock().allows_bootstrap = is_allowed;
        let other_allows = answers.iter().any(|(_, it)| matches!(it, Answer::Other(other) if other.allows_bootstrap));
        self.formation.bootstraps || is_allowed || other_allows
    }
}
