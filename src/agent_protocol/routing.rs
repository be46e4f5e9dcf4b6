//! [`Routing`]: decides from the answers to `AGENT LEADER` which node gets new links, and which nodes lose theirs.
//!
//! Within a cluster, no decision here is needed for safety: a link to the wrong node only gets no answer. But leaving a
//! node closes the connections that cannot be restored. So a slow command or a short stall of the leader, which delay
//! the answers of all nodes, are no reason for it.
//!
//! Servers that share no locks would each grant them. So the agent compares all its addresses before it uses one, in a
//! *survey*. Later it accepts other data only if no address has its own any more, and most addresses of the command
//! line have the new data: that is a restart or a restore.

use super::frame::{LeaderInfo, Refusal};
use crate::base::limits::AGENT_SILENCE_MS;
use crate::base::time::Millis;
use std::collections::BTreeMap;

#[cfg(test)]
mod tests;

/// An answer is late after this time, and twice the usual time of its node.
const PATIENCE_MS: i64 = 100;
const USUAL_MS_MAX: i64 = 1000;
/// After a planned failover, the nodes have this time to end their links themselves.
const LAST_FRAMES_MS: i64 = 1500;
/// How long the survey waits for the other addresses if a single server has answered.
const SINGLE_SURVEY_MS: i64 = 1000;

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

/// The questions since the last answer of a node.
#[derive(Clone, Copy)]
struct Silence {
    since: Millis,
    /// When another node first answered after that.
    overtaken_at: Option<Millis>,
    abandon_at: Millis,
    is_abandoned: bool,
}

#[derive(Default)]
struct Node {
    rank: Option<Rank>,
    silence: Option<Silence>,
    /// How long its last two answers have taken.
    answer_ms: Option<[i64; 2]>,
    /// The last leader that has answered through it. An error does not change it, because it may be due to an election.
    reported: Option<LeaderInfo>,
    /// It has failed or was abandoned since then.
    is_lost: bool,
    is_surveyed: bool,
    /// See [`Routing::received`].
    received_bytes: u64,
}

impl Node {
    /// One slow answer does not change it.
    fn usual_ms(&self) -> i64 {
        self.answer_ms.map_or(0, |[earlier, last]| earlier.min(last).min(USUAL_MS_MAX))
    }

    fn patience_ms(&self) -> i64 {
        PATIENCE_MS + 2 * self.usual_ms()
    }
}

/// What the agent knows about the nodes.
#[derive(Default)]
pub(crate) struct Routing {
    nodes: BTreeMap<NodeKey, Node>,
    /// The lower keys are those of the command line.
    given: usize,
    best: Option<NodeKey>,
    leader: Option<LeaderInfo>,
    has_leader_resigned: bool,
    /// Set from the first answer of a leader until the survey has ended.
    survey_until: Option<Millis>,
    separate: Option<[NodeKey; 2]>,
    /// A node is abandoned after this time without an answer, even if no other node answers.
    silence_ms_max: i64,
}

impl Routing {
    pub(crate) fn new(given: usize, silence_ms_max: i64) -> Self {
        Self { given, silence_ms_max, ..Self::default() }
    }

    /// The agent sends a question to `key`, or tries to connect for that.
    pub(crate) fn asked(&mut self, key: NodeKey, now: Millis) {
        let abandon_at = Millis(now.0 + self.silence_ms_max);
        let silence = Silence { since: now, overtaken_at: None, abandon_at, is_abandoned: false };
        self.nodes.entry(key).or_default().silence.get_or_insert(silence);
        self.decide(now);
    }

    /// So many bytes have arrived on the connection to `key`. While a leader sends anything, its late answer only means
    /// that the network is busy, and the same traffic would delay any other node too.
    pub(crate) fn received(&mut self, key: NodeKey, bytes: u64) {
        let Some(node) = self.nodes.get_mut(&key) else { return };
        let has_sent = std::mem::replace(&mut node.received_bytes, bytes) != bytes;
        if has_sent
            && node.rank == Some(Rank::Leads)
            && let Some(silence) = &mut node.silence
        {
            silence.overtaken_at = None;
        }
    }

    /// The connection for questions has failed. The links to that node may still work.
    pub(crate) fn failed(&mut self, key: NodeKey, now: Millis) {
        let node = self.nodes.entry(key).or_default();
        (node.rank, node.is_surveyed, node.is_lost) = (None, self.leader.is_some(), true);
        self.decide(now);
    }

    pub(crate) fn answered(&mut self, key: NodeKey, answer: Result<LeaderInfo, Refusal>, now: Millis) {
        let node = self.nodes.entry(key).or_default();
        let (before, asked_at) = (node.rank.take(), node.silence.take().map_or(now, |silence| silence.since));
        let ms = now.since(asked_at);
        node.answer_ms = Some([node.answer_ms.map_or(ms, |[_, last]| last), ms]);
        if let Ok(leader) = answer {
            (node.reported, node.is_lost) = (Some(leader), false);
        }
        let rank = match answer {
            Ok(leader) if !self.follow(key, leader, now) => None,
            Err(_) if self.is_foreign(key) => None,
            // Clients should learn of a wrong URL. But once a server has answered, they had better wait for it.
            Err(Refusal::NotHoldfast) => self.leader.is_none().then_some(Rank::Refuses),
            Ok(LeaderInfo { is_forwarded: false, .. }) => Some(Rank::Leads),
            Ok(_) => Some(Rank::Forwards),
            Err(Refusal::Busy | Refusal::Denied) => before.max(Some(Rank::Refuses)),
            Err(Refusal::Unavailable) => None,
        };
        if let (Some(_), Ok(leader)) = (rank, answer) {
            self.overtake(asked_at, leader.awaits_links, now);
        }
        let node = self.nodes.entry(key).or_default();
        (node.rank, node.is_surveyed) = (rank, self.leader.is_some());
        self.decide(now);
    }

    /// `leader` has ended a link, because another node leads. New links wait for the next answer.
    pub(crate) fn resigned(&mut self, leader: LeaderInfo, now: Millis) {
        self.has_leader_resigned |= self.leader().is_some_and(|known| known.is_same(&leader));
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
    pub(crate) fn leader(&self) -> Option<LeaderInfo> {
        self.leader
    }

    /// Whether `leader` has the data that the agent uses, or the agent knows no server yet.
    pub(crate) fn is_own(&self, leader: &LeaderInfo) -> bool {
        self.leader.is_none_or(|known| known.shares_locks_with(leader))
    }

    /// Whether `key` serves other data, and is not used for that reason.
    pub(crate) fn is_foreign(&self, key: NodeKey) -> bool {
        self.nodes.get(&key).and_then(|node| node.reported).is_some_and(|leader| !self.is_own(&leader))
    }

    /// Two addresses that share no locks, if the survey has found such. Then no node gets links.
    pub(crate) fn separate(&self) -> Option<[NodeKey; 2]> {
        self.separate
    }

    /// After this time, an answer of the node is late.
    pub(crate) fn patience_ms(&self, key: NodeKey) -> i64 {
        self.nodes.get(&key).map_or(PATIENCE_MS, Node::patience_ms)
    }

    /// Whether a leader serves, and has not left a question unanswered since `asked_before`.
    pub(crate) fn is_served(&self, asked_before: Millis) -> bool {
        let is_prompt = |node: &Node| node.silence.is_none_or(|silence| silence.since > asked_before);
        self.survey_until.is_none()
            && self.nodes.values().any(|node| node.rank > Some(Rank::Refuses) && is_prompt(node))
    }

    /// The nodes whose links must be given up, each with the time since which it is silent.
    pub(crate) fn abandoned(&self) -> impl Iterator<Item = (NodeKey, Millis)> {
        self.nodes.iter().filter_map(|(key, node)| Some((*key, node.silence.filter(|it| it.is_abandoned)?.since)))
    }

    /// Whether further answers may soon change a decision: no node serves, or one is late.
    pub(crate) fn is_in_doubt(&self, now: Millis) -> bool {
        let is_late =
            |node: &Node| node.silence.is_some_and(|it| !it.is_abandoned && now.since(it.since) >= node.patience_ms());
        self.best.is_none() || self.nodes.values().any(is_late)
    }

    /// Returns false for the late answer of an earlier leader, and for a server with other data.
    fn follow(&mut self, key: NodeKey, leader: LeaderInfo, now: Millis) -> bool {
        let known = *self.leader.get_or_insert_with(|| {
            let ms = if leader.cluster == 0 { SINGLE_SURVEY_MS } else { AGENT_SILENCE_MS };
            self.survey_until = Some(Millis(now.0 + ms));
            leader
        });
        let shares_locks = leader.shares_locks_with(&known);
        if !shares_locks && !self.is_replaced_by(&leader) {
            if key < self.given && self.survey_until.is_some() {
                let own = self.nodes.iter().find(|(_, node)| node.reported.is_some_and(|it| self.is_own(&it)));
                self.separate = self.separate.or(own.map(|(own, _)| [*own, key]));
            }
            return false;
        }
        if !known.is_same(&leader) {
            let is_successor = shares_locks && leader.term > known.term;
            if !is_successor && self.nodes.values().any(|node| node.rank > Some(Rank::Refuses)) {
                return false;
            }
            self.leave_leader(leader.awaits_links, now);
        }
        (self.leader, self.has_leader_resigned) = (Some(leader), false);
        true
    }

    /// Whether no address has the data of the agent any more, and most of the given ones have those of `new`.
    fn is_replaced_by(&self, new: &LeaderInfo) -> bool {
        let mut reports = self.nodes.iter().filter_map(|(key, it)| Some((*key, it.reported.filter(|_| !it.is_lost)?)));
        let agreeing = reports.clone().filter(|(key, it)| *key < self.given && it.shares_locks_with(new)).count();
        agreeing > self.given / 2 && !reports.any(|(_, it)| self.is_own(&it))
    }

    fn leave_leader(&mut self, is_planned: bool, now: Millis) {
        for node in self.nodes.values_mut() {
            if let (Some(Rank::Leads), Some(silence)) = (node.rank.take(), &mut node.silence) {
                // No slow command explains its silence.
                let at = if is_planned { now.0 + LAST_FRAMES_MS } else { silence.since.0 + AGENT_SILENCE_MS };
                silence.abandon_at = silence.abandon_at.min(Millis(at));
            }
        }
    }

    /// The leader has answered a question of `asked_at`. One answer proves nothing against the silent nodes, because
    /// the leader may have stalled right after it.
    fn overtake(&mut self, asked_at: Millis, is_planned: bool, now: Millis) {
        for node in self.nodes.values_mut() {
            let ms = node.usual_ms() + if is_planned { LAST_FRAMES_MS } else { AGENT_SILENCE_MS };
            if let Some(silence) = &mut node.silence
                && asked_at.since(*silence.overtaken_at.get_or_insert(now)) >= ms
            {
                silence.abandon_at = now;
            }
        }
    }

    fn decide(&mut self, now: Millis) {
        for node in self.nodes.values_mut() {
            if let Some(silence) = node.silence.as_mut().filter(|silence| silence.abandon_at <= now) {
                (node.rank, node.is_lost, silence.is_abandoned) = (None, true, true);
            }
        }
        let has_heard_all = (0..self.given).all(|key| self.nodes.get(&key).is_some_and(|node| node.is_surveyed));
        self.survey_until.take_if(|until| (has_heard_all || *until <= now) && self.separate.is_none());
        let waits = self.survey_until.is_some() || self.has_leader_resigned;
        let usable = self.nodes.iter().filter(|(_, node)| node.rank.is_some() && !waits);
        self.best = usable.max_by_key(|(key, node)| (node.rank, self.best == Some(**key))).map(|(key, _)| *key);
    }
}
