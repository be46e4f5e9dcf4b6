//! Tells whether the addresses of a client lead to the same locks. A server that does not say who it is, as to a user
//! without the right `+info`, matches every other one.

use super::address::Address;
use crate::status::{ClusterStatus, info_field};

/// The request whose reply [`Identity::from_info`] reads.
pub(super) const QUESTION: [&str; 4] = ["INFO", "server", "replication", "nodes"];

#[derive(Default)]
pub(super) struct Identity {
    /// The ids of the nodes, or of the process of a single server. Empty if they are unknown.
    ids: Vec<String>,
    pub(super) is_leader: bool,
}

impl Identity {
    pub(super) fn from_info(info: &str) -> Self {
        let nodes = ClusterStatus::from_info(info).into_iter().flat_map(|status| status.nodes);
        let mut ids: Vec<_> = nodes.filter_map(|node| node.id).collect();
        if ids.is_empty() {
            ids.extend(info_field(info, "run_id").map(str::to_owned));
        }
        Self { ids, is_leader: info_field(info, "role") == Some("master") }
    }
}

/// The cluster of a client: that of the first address that has answered.
#[derive(Default)]
pub(super) struct OwnCluster {
    ids: Vec<String>,
    /// Those that have matched once. They stay valid if a restart or a restore changes the ids.
    addresses: Vec<Address>,
}

impl OwnCluster {
    /// Fails with the message for the user if the address belongs to another cluster.
    pub(super) fn admit(&mut self, address: &Address, Identity { ids, .. }: &Identity) -> Result<(), String> {
        if ids.is_empty() {
            return Ok(());
        }
        if !self.addresses.contains(address) {
            if let Some(own) = self.addresses.first().filter(|_| !ids.iter().any(|id| self.ids.contains(id))) {
                return Err(describe_separate(own, address));
            }
            self.addresses.push(address.clone());
        }
        self.ids.clone_from(ids);
        Ok(())
    }
}

pub(super) fn describe_separate(one: &Address, other: &Address) -> String {
    format!(
        "{one} and {other} are not nodes of the same cluster, so each grants its own locks. Correct --url or \
         HOLDFAST_URL"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_that_has_matched_may_change_its_ids() {
        let mut own = OwnCluster::default();
        for (host, info, is_admitted) in [
            ("a", "run_id:1", true),
            ("b", "run_id:2", false),
            ("c", "", true),
            ("c", "run_id:2", false),
            ("a", "run_id:3\nnodes_term:1\nnode0:id=7,role=leader,state=online", true),
            ("b", "run_id:4\nnodes_term:2\nnode0:id=7,role=follower,state=online", true),
        ] {
            let result = own.admit(&Address::parse(host).expect("a host"), &Identity::from_info(info));
            assert_eq!(result.is_ok(), is_admitted, "{host}: {info}");
        }
    }
}
