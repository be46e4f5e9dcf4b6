//! Tells whether the addresses of a client lead to the same locks. A server that does not say who it is matches every
//! other one. Before version 0.4, a server says that only to a user with the permission `+info`.

use super::address::Address;
use super::client::is_temporary;
use super::connection::{Connection, Failure};
use super::entry::Entry;
use super::status::text;
use crate::execution::status::{ClusterStatus, info_field};
use redis_protocol::resp2::types::OwnedFrame;

#[derive(Default)]
pub(super) struct Identity {
    /// The ids of the nodes, or of the process of a single server. Empty if they are unknown.
    ids: Vec<String>,
    pub(super) is_leader: bool,
}

impl Identity {
    pub(super) async fn ask(connection: &mut Connection) -> Result<Self, Failure> {
        if let Some(hello) = try_call(connection, &["HELLO", "2", "WITHIDS"]).await?.as_ref().and_then(Entry::of) {
            let ids = hello.text("ids").unwrap_or_default().split_whitespace().map(str::to_owned).collect();
            return Ok(Self { ids, is_leader: hello.bytes("role") == Some(b"master") });
        }
        let info = try_call(connection, &["INFO", "server", "replication", "nodes"]).await?;
        Ok(info.map_or_else(Self::default, |info| Self::from_info(&text(&info))))
    }

    fn from_info(info: &str) -> Self {
        let nodes = ClusterStatus::from_info(info).into_iter().flat_map(|status| status.nodes);
        let mut ids: Vec<_> = nodes.filter_map(|node| node.id).collect();
        if ids.is_empty() {
            ids.extend(info_field(info, "run_id").map(str::to_owned));
        }
        Self { ids, is_leader: info_field(info, "role") == Some("master") }
    }
}

/// `None` if the server does not know the request, or does not allow it.
async fn try_call(connection: &mut Connection, words: &[&str]) -> Result<Option<OwnedFrame>, Failure> {
    match connection.call(&words.iter().copied().map(Vec::from).collect::<Vec<_>>()).await {
        Err(Failure::Refused(error)) if !is_temporary(&error) => Ok(None),
        reply => reply.map(Some),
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
