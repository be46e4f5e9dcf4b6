//! Who belongs to a cluster. Entries of the Raft log change that, one at a time: the body of such an entry lists all
//! members from then on.
//!
//! A new node is a *learner* until it has caught up. A node with an empty disk gets a new id, because under its old one
//! it could vote twice, and lose locks.
//!
//! If the leader fails just after it has made a learner a voter, it can happen that no other node knows of this, and
//! none can lead. The old leader must then start again. If its files are lost, `holdfast members reset` on the other
//! old node lets the cluster continue.

use crate::storage::journal::{MEMBERS_MAGIC, NodeId, SoundSnapshot};
use bytes::Bytes;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState};
use std::collections::BTreeMap;
use std::fmt::Write;

/// The members of a cluster, with the addresses at which others reach them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Members {
    /// The nodes whose majority decides.
    pub(crate) voters: BTreeMap<NodeId, String>,
    /// New nodes, which get all entries and do not vote yet.
    pub(crate) learners: BTreeMap<NodeId, String>,
}

/// A change of the members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MemberChange {
    /// A new node begins as a learner. It votes once it has caught up. A member only gets the new address.
    Add {
        /// The new node.
        node: NodeId,
        /// Where others reach it.
        address: String,
        /// A member that is removed in the same step.
        replaces: Option<NodeId>,
    },
    /// A member has another address now. Does nothing if the node was removed meanwhile.
    Move {
        /// The member.
        node: NodeId,
        /// Where others reach it.
        address: String,
    },
    /// A learner votes from now on.
    Promote(NodeId),
    /// A node belongs to the cluster no longer.
    Remove(NodeId),
}

impl Members {
    /// Members that all vote, without addresses.
    #[cfg(test)]
    pub(crate) fn voting(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let voters = nodes.into_iter().map(|node| (node, String::new())).collect();
        Self { voters, learners: BTreeMap::new() }
    }

    /// All members with their addresses.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.voters.iter().chain(&self.learners).map(|(node, address)| (*node, address.as_str()))
    }

    /// Where others reach a member.
    pub(crate) fn address(&self, node: NodeId) -> Option<&str> {
        self.voters.get(&node).or_else(|| self.learners.get(&node)).map(String::as_str)
    }

    /// Whether the node belongs to the cluster.
    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.voters.contains_key(&node) || self.learners.contains_key(&node)
    }

    /// The members after a change; the same ones if the change is impossible or has been made.
    #[must_use]
    pub(crate) fn with(&self, change: &MemberChange) -> Self {
        let mut next = self.clone();
        let removed = match change {
            MemberChange::Move { node, address } => {
                let known = next.voters.get_mut(node).or_else(|| next.learners.get_mut(node));
                known.into_iter().for_each(|known| known.clone_from(address));
                None
            }
            MemberChange::Add { node, address, .. } if self.contains(*node) => {
                return self.with(&MemberChange::Move { node: *node, address: address.clone() });
            }
            MemberChange::Add { node, address, replaces } => {
                next.learners.insert(*node, address.clone());
                *replaces
            }
            MemberChange::Promote(node) => {
                next.voters.extend(next.learners.remove_entry(node));
                None
            }
            MemberChange::Remove(node) => Some(*node),
        };
        if let Some(node) = removed {
            next.voters.remove(&node);
            next.learners.remove(&node);
        }
        if next.voters.is_empty() { self.clone() } else { next }
    }

    /// The changes that lead from these members to `next`. At most one of them concerns a voter.
    pub(super) fn steps_to(&self, next: &Self) -> impl Iterator<Item = ConfChangeV2> {
        let new = |nodes: &BTreeMap<NodeId, String>, before: &BTreeMap<NodeId, String>| {
            nodes.keys().copied().filter(|node| !before.contains_key(node)).collect::<Vec<_>>()
        };
        let kinds = [
            (new(&next.voters, &self.voters), ConfChangeType::AddNode),
            (new(&next.learners, &self.learners), ConfChangeType::AddLearnerNode),
            (self.iter().map(|it| it.0).filter(|it| !next.contains(*it)).collect(), ConfChangeType::RemoveNode),
        ];
        kinds.into_iter().flat_map(|(nodes, kind)| nodes.into_iter().map(move |node| (node, kind))).map(
            |(node_id, kind)| {
                let (mut single, mut change) = (ConfChangeSingle::default(), ConfChangeV2::default());
                single.node_id = node_id;
                single.set_change_type(kind);
                change.changes.push(single);
                change
            },
        )
    }

    pub(super) fn to_conf_state(&self) -> ConfState {
        let nodes = |nodes: &BTreeMap<NodeId, String>| nodes.keys().copied().collect::<Vec<_>>();
        ConfState::from((nodes(&self.voters), nodes(&self.learners)))
    }

    /// The body of an entry that makes these the members.
    pub(super) fn to_body(&self) -> Bytes {
        let mut text = String::new();
        for (kind, nodes) in [("voter", &self.voters), ("learner", &self.learners)] {
            for (node, address) in nodes {
                let _ = writeln!(text, "{kind} {node:016x} {address}");
            }
        }
        [&MEMBERS_MAGIC[..], text.as_bytes()].concat().into()
    }

    /// Reads the body of an entry; `None` if it does not list valid members.
    pub(super) fn from_body(body: &[u8]) -> Option<Self> {
        let mut members = Self::default();
        for line in std::str::from_utf8(body.strip_prefix(&MEMBERS_MAGIC)?).ok()?.lines() {
            let mut words = line.splitn(3, ' ');
            let nodes = match words.next()? {
                "voter" => &mut members.voters,
                "learner" => &mut members.learners,
                _ => return None,
            };
            nodes.insert(u64::from_str_radix(words.next()?, 16).ok()?, words.next()?.to_owned());
        }
        Some(members).filter(|members| !members.voters.is_empty())
    }

    /// The members as of the last entry of `snapshot`; `None` if they never changed.
    pub(super) fn of_snapshot(snapshot: &SoundSnapshot) -> Result<Option<Self>, &'static str> {
        let parse = |list| Self::from_body(list).ok_or("has a snapshot with an invalid list of members");
        snapshot.members.as_deref().map(parse).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::journal::changes_members;

    fn add(node: NodeId, replaces: Option<NodeId>) -> MemberChange {
        MemberChange::Add { node, address: format!("10.0.0.{node}:6379@16379"), replaces }
    }

    #[test]
    fn new_node_learns_and_then_votes() {
        let three = Members::voting([1, 2, 3]);
        let learning = three.with(&add(4, Some(3)));
        assert_eq!((learning.voters.len(), learning.learners.len(), learning.contains(3)), (2, 1, false));
        let voting = learning.with(&MemberChange::Promote(4));
        assert_eq!(voting.voters[&4], "10.0.0.4:6379@16379");
        assert_eq!(voting.with(&MemberChange::Promote(4)), voting);
        assert_eq!(voting.with(&add(4, None)), voting);
        let moved = MemberChange::Add { node: 4, address: "10.0.0.9:1@2".to_owned(), replaces: Some(1) };
        let moved = voting.with(&moved);
        assert_eq!((moved.address(4), moved.voters.len(), moved.contains(1)), (Some("10.0.0.9:1@2"), 3, true));
        // A removed node does not return because it has moved.
        assert_eq!(three.with(&MemberChange::Move { node: 4, address: "10.0.0.9:1@2".to_owned() }), three);
        assert_eq!(Members::from_body(&learning.to_body()), Some(learning));
    }

    #[test]
    fn last_voter_stays() {
        let one = Members::voting([1]);
        assert_eq!(one.with(&MemberChange::Remove(1)), one);
        assert_eq!(one.with(&add(2, Some(1))), one);
    }

    #[test]
    fn invalid_bodies_are_refused() {
        let body = Members::voting([1, 2]).to_body();
        assert!(changes_members(&body) && !changes_members(&[0; 16]));
        for invalid in [
            &body[8..],
            &MEMBERS_MAGIC,
            &[&MEMBERS_MAGIC[..], b"voter"].concat(),
            &[&MEMBERS_MAGIC[..], b"other 1 a"].concat(),
        ] {
            assert_eq!(Members::from_body(invalid), None);
        }
    }
}
