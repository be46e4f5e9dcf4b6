//! [`Routing`]: decides from the answers to `AGENT LEADER` which node gets new links, and which nodes lose theirs.
//!
//! No decision here is needed for safety: a link to the wrong node only gets no answer. But leaving a node closes the
//! connections that cannot be restored, so a slow command, which delays the answers of all nodes, is no reason for it.

use super::frame::{Leader, Refusal};
use crate::limits::AGENT_SILENCE_MS;
use crate::time::Millis;
use std::collections::BTreeMap;

/// Identifies an address that the agent asks.
pub(crate) type NodeKey = usize;

/// How useful a node is for links, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// It answers with an error that clients should see.
    Refuses,
    Forwards,
    Leads,
}

#[derive(Default)]
struct Node {
    rank: Option<Rank>,
    /// The time of the first question since its last answer.
    asked_at: Option<Millis>,
    /// When another node first answered after that.
    overtaken_at: Option<Millis>,
    is_abandoned: bool,
}

/// What the agent knows about the nodes.
pub(crate) struct Routing {
    nodes: BTreeMap<NodeKey, Node>,
    best: Option<NodeKey>,
    leader: Option<Leader>,
    /// A node is abandoned after this time without an answer, even if no other node answers.
    silence_ms_max: i64,
}

impl Routing {
    pub(crate) fn new(silence_ms_max: i64) -> Self {
        Self { nodes: BTreeMap::new(), best: None, leader: None, silence_ms_max }
    }

    /// The agent sends a question to `key`, or tries to connect for that.
    pub(crate) fn asked(&mut self, key: NodeKey, now: Millis) {
        self.nodes.entry(key).or_default().asked_at.get_or_insert(now);
        self.decide(now);
    }

    /// The connection for questions has failed. The links to that node may still work.
    pub(crate) fn failed(&mut self, key: NodeKey, now: Millis) {
        self.nodes.entry(key).or_default().rank = None;
        self.decide(now);
    }

    pub(crate) fn answered(&mut self, key: NodeKey, answer: Result<Leader, Refusal>, now: Millis) {
        let before = self.nodes.remove(&key).and_then(|node| node.rank);
        let rank = match answer {
            Ok(leader) if !self.follow(leader) => None,
            Ok(Leader { is_forwarded: false, .. }) => Some(Rank::Leads),
            Ok(_) | Err(Refusal::TooOld) => Some(Rank::Forwards),
            Err(Refusal::Busy | Refusal::Denied) => before.max(Some(Rank::Refuses)),
            Err(Refusal::Unavailable) => None,
        };
        if rank.is_some() && matches!(answer, Ok(_) | Err(Refusal::TooOld)) {
            for waiting in self.nodes.values_mut().filter(|node| node.asked_at.is_some()) {
                waiting.overtaken_at.get_or_insert(now);
            }
        }
        self.nodes.insert(key, Node { rank, ..Node::default() });
        self.decide(now);
    }

    /// The node is no member any more.
    pub(crate) fn remove(&mut self, key: NodeKey, now: Millis) {
        self.nodes.remove(&key);
        self.decide(now);
    }

    /// The node for new links.
    pub(crate) fn best(&self) -> Option<NodeKey> {
        self.best
    }

    /// The newest leader that has answered.
    pub(crate) fn leader(&self) -> Option<Leader> {
        self.leader
    }

    /// Whether a leader serves, and has not left a question unanswered since `asked_before`.
    pub(crate) fn is_served(&self, asked_before: Millis) -> bool {
        let is_prompt = |node: &Node| node.asked_at.is_none_or(|at| at > asked_before);
        self.nodes.values().any(|node| node.rank > Some(Rank::Refuses) && is_prompt(node))
    }

    /// The nodes whose links must be given up, each with the time since which it is silent.
    pub(crate) fn abandoned(&self) -> impl Iterator<Item = (NodeKey, Millis)> {
        self.nodes.iter().filter(|(_, node)| node.is_abandoned).filter_map(|(key, node)| Some((*key, node.asked_at?)))
    }

    /// Whether further answers may soon change a decision: no node serves, or one is silent since `asked_before`.
    pub(crate) fn is_in_doubt(&self, asked_before: Millis) -> bool {
        let is_late = |node: &Node| !node.is_abandoned && node.asked_at.is_some_and(|at| at <= asked_before);
        self.best.is_none() || self.nodes.values().any(is_late)
    }

    /// Returns false for the late answer of an earlier leader, and for a server of another cluster.
    fn follow(&mut self, leader: Leader) -> bool {
        if let Some(known) = self.leader.filter(|known| !known.is_same(&leader)) {
            let is_successor = leader.cluster == known.cluster && leader.term > known.term;
            if !is_successor && self.nodes.values().any(|node| node.rank > Some(Rank::Refuses)) {
                return false;
            }
            for node in self.nodes.values_mut() {
                if node.rank.take() == Some(Rank::Leads) {
                    // No slow command explains its silence.
                    node.overtaken_at = node.asked_at;
                }
            }
        }
        self.leader = Some(leader);
        true
    }

    fn decide(&mut self, now: Millis) {
        let has_passed = |since: Option<Millis>, ms| since.is_some_and(|since| now.since(since) >= ms);
        for node in self.nodes.values_mut() {
            if has_passed(node.overtaken_at, AGENT_SILENCE_MS) || has_passed(node.asked_at, self.silence_ms_max) {
                (node.rank, node.is_abandoned) = (None, true);
            }
        }
        let usable = self.nodes.iter().filter(|(_, node)| node.rank.is_some());
        self.best = usable.max_by_key(|(key, node)| (node.rank, self.best == Some(**key))).map(|(key, _)| *key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(term: u64, is_forwarded: bool) -> Result<Leader, Refusal> {
        Ok(Leader { cluster: 1, term, run: term, is_forwarded, ..Leader::default() })
    }

    /// Node 0 leads, and all three were asked again at the time 1000.
    fn asked_cluster() -> Routing {
        let mut routing = Routing::new(10_000);
        (0..3).rev().for_each(|key| routing.answered(key, answer(1, key != 0), Millis(0)));
        (0..3).for_each(|key| routing.asked(key, Millis(1000)));
        assert_eq!(routing.best(), Some(0));
        routing
    }

    #[test]
    fn a_slow_command_moves_no_link() {
        let mut routing = asked_cluster();
        routing.answered(1, answer(1, true), Millis(5000));
        assert_eq!((routing.best(), routing.abandoned().count()), (Some(0), 0));
    }

    #[test]
    fn a_leader_that_only_other_nodes_reach_is_used_through_them() {
        let mut routing = asked_cluster();
        (1..3).for_each(|key| routing.answered(key, answer(1, true), Millis(1001)));
        routing.asked(1, Millis(1001 + AGENT_SILENCE_MS));
        assert_eq!((routing.best(), routing.abandoned().collect()), (Some(2), vec![(0, Millis(1000))]));
        routing.answered(0, answer(1, false), Millis(3000));
        assert_eq!((routing.best(), routing.abandoned().count()), (Some(0), 0));
    }

    #[test]
    fn a_frozen_leader_is_left_at_the_first_answer_of_its_successor_and_its_late_answer_is_ignored() {
        let mut routing = asked_cluster();
        routing.answered(1, answer(2, false), Millis(1500));
        assert_eq!((routing.best(), routing.abandoned().collect()), (Some(1), vec![(0, Millis(1000))]));
        routing.answered(0, answer(1, false), Millis(1600));
        assert_eq!(routing.best(), Some(1));
    }

    #[test]
    fn all_links_end_after_a_long_silence() {
        let mut routing = asked_cluster();
        routing.asked(0, Millis(11_000));
        assert_eq!((routing.best(), routing.abandoned().count()), (None, 3));
    }
}
