//! Who belongs to the cluster while it runs. The log decides that; this module follows it.

use super::bootstrap::{Answer, Statement};
use super::{Cluster, Leadership};
use crate::config::NodeAddress;
use crate::storage::journal::NodeId;
use crate::storage::replication::Members;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How long a node continues to run after it was removed or reset.
pub(super) const REPLY_TIME: Duration = Duration::from_secs(1);

/// The pause between two searches for removed nodes whose address this node still has.
const FORGET_PAUSE: Duration = Duration::from_millis(500);

impl Cluster {
    /// Follows the members that the log knows. Must be called after each change of the journal; cheap if they
    /// have not changed.
    pub(crate) fn follow_members(self: &Arc<Self>) {
        let Some(node) = self.log.get() else { return };
        let (number, members) = node.dated_members();
        let before = std::mem::replace(&mut *self.member.logged_members.lock(), Arc::clone(&members));
        if Arc::ptr_eq(&before, &members) {
            return;
        }
        // The file of this node has the members of the time when it joined.
        let is_start = before.voters.is_empty() && members.contains(self.node);
        let mut must_save = members.contains(self.node) && self.member.since_entry.set(number).is_ok();
        if let Some(membership) = &mut self.member.statement.lock().membership {
            // Others stay: a node that has not caught up may know newer members than its log.
            membership.nodes.retain(|node, _| members.contains(*node) || !is_start && !before.contains(*node));
            for (node, text) in members.iter() {
                let Some(address) = NodeAddress::parse(text, 0, None) else { continue };
                let is_news = before.address(node).is_some_and(|before| before != text);
                if is_news {
                    self.network.lagging_names.lock().retain(|named, name| *named != node || *name == address.host);
                }
                // This node may reach a member at another address than the leader does.
                if is_news && !self.network.queues.is_connected(node) {
                    must_save |= membership.nodes.insert(node, address.clone()) != Some(address);
                } else {
                    membership.nodes.entry(node).or_insert(address);
                }
            }
        }
        if must_save {
            self.save_members();
        }
        self.update_queues();
    }

    /// Connects to all members, and to no other node.
    pub(super) fn update_queues(self: &Arc<Self>) {
        self.network.queues.update(self, self.known_nodes().into_keys().filter(|node| *node != self.node));
    }

    /// Whether this node leads, and knows that `node` is no member. Other nodes may not know the newest members.
    pub(super) fn has_removed(&self, node: NodeId) -> bool {
        *self.leader.leadership.borrow() == Leadership::Own
            && self.log.get().is_some_and(|log| !log.members().contains(node))
    }

    /// Whether the leader states that `node` is no member. False if no leader answers.
    pub(super) async fn has_leader_removed(&self, node: NodeId) -> bool {
        let Leadership::Peer(leader) = *self.leader.leadership.borrow() else { return self.has_removed(node) };
        let Some(address) = self.address(leader) else { return false };
        let Answer::Other(statement) = self.ask(&address).await else { return false };
        statement.node == leader && statement.membership.is_some_and(|it| !it.nodes.contains_key(&node))
    }

    /// Forgets the addresses of removed nodes, until the process ends. While no node leads, [`Cluster::find_address`]
    /// cannot tell a removed node from a new one.
    pub(super) async fn forget_removed_nodes(self: Arc<Self>) {
        let is_unknown = |node| node != self.node && self.log.get().is_some_and(|log| !log.members().contains(node));
        loop {
            sleep(FORGET_PAUSE).await;
            for node in self.known_nodes().into_keys().filter(|node| is_unknown(*node)) {
                if self.has_leader_removed(node).await {
                    // The log may have added the node during the question.
                    if let Some(membership) =
                        self.member.statement.lock().membership.as_mut().filter(|_| is_unknown(node))
                    {
                        membership.nodes.remove(&node);
                    }
                    self.update_queues();
                }
            }
        }
    }

    /// What the other voting nodes that answer state. Another node may have the address of one.
    pub(super) async fn ask_voters(&self, members: &Members) -> Vec<(NodeId, Statement)> {
        let mut statements = Vec::new();
        for node in members.voters.keys().copied().filter(|node| *node != self.node) {
            if let Some(address) = self.address(node)
                && let Answer::Other(statement) = self.ask(&address).await
            {
                statements.push((node, statement));
            }
        }
        statements
    }

    /// Bootstraps a new cluster of this node alone, with its data, at the next start.
    ///
    /// # Errors
    /// The file of the node cannot be written. The text is complete.
    pub(super) fn leave_others(&self, token_floor: u64) -> Result<(), String> {
        let address = self.address(self.node).ok_or("This node has no address")?;
        let databases = self.member.statement.lock().databases;
        let mut file = self.member.file.lock();
        if file.node != self.node {
            // The command came twice.
            return Ok(());
        }
        let alone = file.alone(address, databases, token_floor)?;
        alone.save_instead_of(&file)?;
        *file = alone;
        Ok(())
    }

    /// The members at the beginning, for the log.
    pub(super) fn initial_members(&self) -> Members {
        let nodes = self.named_nodes();
        let address = |node| (node, nodes.get(&node).map(NodeAddress::to_string).unwrap_or_default());
        let statement = self.member.statement.lock();
        let initial_members = statement.membership.iter().flat_map(|membership| &membership.initial_members);
        Members { voters: initial_members.copied().map(address).collect(), ..Members::default() }
    }
}
