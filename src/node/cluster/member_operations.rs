//! CLUSTER NODES, MEET, FORGET, BOOTSTRAP and RESET: an administrator looks at the members, and changes them.

use super::bootstrap::{Answer, Statement, read_id};
use super::copies::ProcessKind;
use super::members::REPLY_TIME;
use super::operations::{OK, Operation, Request, Running};
use super::{Cluster, Leadership};
use crate::base::limits::MEMBER_CHANGE_TIMEOUT;
use crate::config::NodeAddress;
use crate::database::command::{CommandError, args};
use crate::execution::engine::EarlierData;
use crate::node::net::resolver::refresh;
use crate::protocol::reply::Sink;
use crate::protocol::resp::Encoder;
use crate::storage::journal::{NodeId, PeerStatus};
use crate::storage::replication::{ElectionReason, MemberChange, Members, NodeHandle};
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// How long the other nodes may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The pause between two looks at the members.
const PAUSE: Duration = Duration::from_millis(10);

const ONLY_OWN_ADDRESS: CommandError = CommandError::Text(
    "ERR `cluster-nodes` of the leader has only one address, so it would create a second cluster after the loss of its \
     files. Add the other nodes to that setting, and start the leader again",
);

/// CLUSTER NODES: a line for each member, as in Redis, but without slots.
pub(super) fn nodes(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        // The log may have changed the members just now.
        request.cluster.follow_members();
        let mut reply = Vec::new();
        Encoder::new(&mut reply, false).verbatim(b"txt", request.cluster.nodes().as_bytes());
        Ok(reply)
    })
}

/// CLUSTER INFO: the fields of Redis that make sense without slots, and the feature levels.
pub(super) fn info(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let cluster = request.cluster;
        let leader = *cluster.leader.named.borrow();
        let members = cluster.log.get().map(NodeHandle::members).unwrap_or_default();
        let text = format!(
            "cluster_state:{}\r\ncluster_known_nodes:{}\r\ncluster_size:{}\r\ncluster_current_epoch:{epoch}\r\n\
             cluster_my_epoch:{epoch}\r\ncluster_feature_level:{}\r\ncluster_my_feature_level:{}\r\n",
            if leader.is_current { "ok" } else { "fail" },
            cluster.known_nodes().len().max(1),
            members.voters.len(),
            cluster.levels.current(),
            cluster.levels.own.supported,
            epoch = leader.term,
        );
        let mut reply = Vec::new();
        Encoder::new(&mut reply, false).verbatim(b"txt", text.as_bytes());
        Ok(reply)
    })
}

/// CLUSTER MEET. Replies when the new node is a member; it votes once it has caught up.
pub(super) fn meet(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let cluster = request.cluster;
        let (node, address) = cluster.find_new_node(&parse_address(request.args)?).await?;
        if cluster.formation.listed.len() == 1 && cluster.formation.bootstraps && cluster.address(node).is_none() {
            return Err(ONLY_OWN_ADDRESS);
        }
        let replaces = cluster.find_replaced(&address).await.filter(|member| *member != node);
        cluster.add_member(node, address, replaces).await?;
        Ok(OK.to_vec())
    })
}

/// CLUSTER FORGET. To remove the leader, it first transfers the leadership to another node, which then removes it.
pub(super) fn forget(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let (cluster, id) = (request.cluster, request.args[0]);
        let unknown = || CommandError::quoting(&[b"ERR Unknown node ", id, b". CLUSTER NODES lists the ids"]);
        let node = std::str::from_utf8(id).ok().and_then(read_id).ok_or_else(unknown)?;
        let members = cluster.log.get().map(NodeHandle::members).unwrap_or_default();
        if !members.contains(node) {
            return Err(unknown());
        }
        let change = MemberChange::Remove(node);
        if node == cluster.node {
            cluster.check_majority(&members, &change).await?;
            let moved =
                cluster.transfer_leadership(request.shared, None, MEMBER_CHANGE_TIMEOUT, ElectionReason::Removal).await;
            moved.map_err(|why| CommandError::Owned(format!("ERR {why}")))?;
            let argv: [&[u8]; 3] = [b"CLUSTER", b"FORGET", id];
            let operation = Operation::find(&argv).ok_or(CommandError::Syntax)??;
            return Ok(operation.run(&argv, cluster, request.shared).await);
        }
        let name = cluster.name(node);
        cluster.change_members(&change).await?;
        tracing::info!("Node {name} was removed from the cluster");
        Ok(OK.to_vec())
    })
}

/// CLUSTER BOOTSTRAP. Replies with the reason why the node has been waiting.
pub(super) fn bootstrap(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        const EXISTS: CommandError = CommandError::Text("EXISTS The cluster exists already");
        let mut reply = Vec::new();
        Encoder::new(&mut reply, false).bulk(request.cluster.allow_bootstrap().ok_or(EXISTS)?.as_bytes());
        Ok(reply)
    })
}

/// The reply to CLUSTER RESET.
const RESET: &str = "This node stops now. When it starts again, it has all changes that it had received, and is a \
                     cluster of its own. Changes that only other nodes had are missing: two clients may hold the same \
                     lock until the leases from before have ended. Never start the other nodes with their old files";

/// CLUSTER RESET: this node continues without the others, because the cluster has lost its majority for good.
pub(super) fn reset(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let cluster = Arc::clone(request.cluster);
        cluster.check_majority_is_lost().await?;
        // On another thread, because the disk may be slow.
        let shared = Arc::clone(request.shared);
        let left = spawn_blocking(move || {
            let mut token_floor = None;
            shared.with_engine(|engine| token_floor = Some(engine.token_floor()));
            cluster.leave_others(token_floor.ok_or("This node is busy. Try again")?)
        })
        .await;
        left.unwrap_or_else(|ended| Err(ended.to_string())).map_err(|why| CommandError::Owned(format!("ERR {why}")))?;
        tracing::warn!("CLUSTER RESET: {RESET}");
        let shared = Arc::clone(request.shared);
        request.cluster.runtime().spawn(async move {
            sleep(REPLY_TIME).await;
            // On another thread, because a slow script may hold the engine.
            spawn_blocking(move || shared.with_engine(|engine| engine.shut_down(1))).await
        });
        let mut reply = Vec::new();
        Encoder::new(&mut reply, false).bulk(RESET.as_bytes());
        Ok(reply)
    })
}

/// Reads `host port [cluster-port]`.
fn parse_address(words: &[&[u8]]) -> Result<NodeAddress, CommandError> {
    const INVALID: &str = "ERR Invalid node address specified. Write CLUSTER MEET host port, and then the cluster port \
                           if it is not the port plus 10000";
    let invalid = || CommandError::Text(INVALID);
    let port = |word: &&[u8]| u16::try_from(args::int(word)?).map_err(|_| invalid());
    let host = std::str::from_utf8(words[0]).map_err(|_| invalid())?;
    let host = if host.contains(':') && !host.starts_with('[') { format!("[{host}]") } else { host.to_owned() };
    let cluster_port = words.get(2).map(port).transpose()?;
    NodeAddress::parse(&format!("{host}:{}", port(&words[1])?), 0, cluster_port).ok_or_else(invalid)
}

impl Cluster {
    /// The id of the node at `address`, and where others reach it, if it can become a member.
    pub(super) async fn find_new_node(&self, address: &NodeAddress) -> Result<(NodeId, NodeAddress), CommandError> {
        let refuse = |why: &str| Err(CommandError::Owned(format!("ERR {address} {why}")));
        // The name may have changed just now. If DNS is slow, the last known addresses are used.
        let _ = timeout(ANSWER_TIME, refresh(&address.host)).await;
        let statement = match self.ask(address).await {
            Answer::Own => return refuse("is the leader, which belongs to the cluster already"),
            Answer::Missing(why) => return refuse(&format!("cannot be reached: {why}")),
            Answer::Other(statement) => statement,
        };
        let Statement { node, databases, data, ref membership, .. } = statement;
        let own = self
            .member
            .statement
            .lock()
            .membership
            .clone()
            .ok_or(CommandError::Text("ERR No node leads the cluster"))?;
        match membership {
            Some(other) if other.id() != own.id() => {
                refuse("belongs to another cluster. To add it, empty its `dir` and start it again")
            }
            Some(_) if !own.nodes.contains_key(&node) => refuse("was removed. Empty its `dir` and start it again"),
            None if data != EarlierData::Absent => refuse("has data. Empty its `dir` and start it again"),
            _ if databases != own.databases => refuse(&format!(
                "has {databases} databases, and the cluster has {}. Change its `databases`",
                own.databases
            )),
            _ if self.is_stale_name(node, address).await => {
                refuse(&format!("leads to the member {}. Repeat this when DNS is up to date", self.name(node)))
            }
            _ => {
                match self.identify_at(address).await {
                    ProcessKind::Member => {}
                    ProcessKind::Copy => {
                        return refuse("is a copy of a running member. Empty its `dir` and start it again");
                    }
                    ProcessKind::Undecided => {
                        return refuse("cannot be reached, or another process still has its id. Stop that process");
                    }
                }
                let stated = self.public_address(&statement, address).await;
                if self.is_at(node, &stated).await {
                    return Ok((node, stated));
                }
                refuse(&format!(
                    "states that other nodes reach it at {stated}, but this node does not. Check its settings \
                     `cluster-announce-ip` and `cluster-announce-bus-port`"
                ))
            }
        }
    }

    /// Makes `node` a member, and removes the member that it `replaces` in the same step.
    pub(super) async fn add_member(
        self: &Arc<Self>,
        node: NodeId,
        address: NodeAddress,
        replaces: Option<NodeId>,
    ) -> Result<(), CommandError> {
        // If it is a member already, it has another address now.
        self.set_address(node, address.clone());
        self.change_members(&MemberChange::Add { node, address: address.to_string(), replaces }).await?;
        let name = self.name(node);
        match replaces {
            None => tracing::info!("Node {name} is a member now"),
            Some(old) => tracing::info!("Node {name} is a member now, instead of node {old:016x} at the same address"),
        }
        Ok(())
    }

    /// Proposes a change of the members, and waits until it is committed.
    async fn change_members(&self, change: &MemberChange) -> Result<(), CommandError> {
        let log = self.log.get().ok_or(CommandError::Text("ERR No node leads the cluster"))?;
        self.check_majority(&log.members(), change).await?;
        log.change_members(change.clone());
        let is_made = || {
            let members = log.members();
            members.with(change) == *members
        };
        let made = timeout(MEMBER_CHANGE_TIMEOUT, async {
            while !is_made() && *self.leader.leadership.borrow() == Leadership::Own {
                sleep(PAUSE).await;
            }
        });
        if made.await.is_ok() && is_made() {
            return Ok(());
        }
        Err(CommandError::Text(
            "ERR No majority has confirmed the change yet. `holdfast members` shows whether it happens",
        ))
    }

    /// Refuses a change after which less than a majority of the voting nodes would answer.
    async fn check_majority(&self, members: &Members, change: &MemberChange) -> Result<(), CommandError> {
        let next = members.with(change);
        if next == *members && *change == MemberChange::Remove(self.node) {
            return Err(CommandError::Text("ERR The last node cannot be removed"));
        }
        let count = || {
            let online = self.online();
            next.voters.keys().filter(|node| online.contains(node)).count()
        };
        // A new leader has just begun to ask the others.
        let answer = timeout(ANSWER_TIME, async {
            while count() <= next.voters.len() / 2 {
                sleep(PAUSE).await;
            }
        });
        answer.await.map_err(|_| {
            CommandError::Owned(format!(
                "NOQUORUM Only {} of the {} nodes that would be left answer. The cluster could not continue",
                count(),
                next.voters.len()
            ))
        })
    }

    /// Refuses CLUSTER RESET if the cluster may still elect a leader, or if this node lacks its data.
    async fn check_majority_is_lost(&self) -> Result<(), CommandError> {
        let members = self.log.get().map(NodeHandle::members).unwrap_or_default();
        if !members.voters.contains_key(&self.node) {
            return Err(CommandError::Text("ERR This node has not received the data of a cluster"));
        }
        let others = self.ask_voters(&members).await;
        let answering = 1 + others.iter().filter(|(node, statement)| statement.node == *node).count();
        if answering > members.voters.len() / 2 || *self.leader.leadership.borrow() != Leadership::Unknown {
            return Err(CommandError::Owned(format!(
                "ERR {answering} of {} nodes answer. CLUSTER RESET is only for a cluster that has lost its majority",
                members.voters.len()
            )));
        }
        Ok(())
    }

    /// On the leader, all nodes that answer, itself included.
    fn online(&self) -> Vec<NodeId> {
        let peers = self.log.get().map(NodeHandle::peers).unwrap_or_default();
        // The connection of a process that has ended closes at once.
        let is_online =
            |peer: &&PeerStatus| peer.has_answered && peer.is_online() && self.network.queues.is_connected(peer.node);
        let online = peers.iter().filter(is_online).map(|peer| peer.node);
        online.chain([self.node]).collect()
    }

    /// The text of CLUSTER NODES.
    fn nodes(&self) -> String {
        let members = self.log.get().map(NodeHandle::members).unwrap_or_default();
        let leader = *self.leader.named.borrow();
        let leader_id = if leader.is_current { leader.node } else { 0 };
        let mut text = String::new();
        for (node, address) in self.named_nodes() {
            let mut flags = if node == self.node { "myself,".to_owned() } else { String::new() };
            flags.push_str(if node == leader_id { "master" } else { "slave" });
            if !members.voters.contains_key(&node) {
                flags.push_str(",learner");
            }
            let master = match leader_id {
                0 => "-".to_owned(),
                leader if leader == node => "-".to_owned(),
                leader => format!("{leader:016x}"),
            };
            let is_connected = node == self.node || self.network.queues.is_connected(node);
            let link = if is_connected { "connected" } else { "disconnected" };
            let _ = writeln!(text, "{node:016x} {address} {flags} {master} 0 0 {} {link}", leader.term);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_of_a_new_node_has_two_or_three_words() {
        let parse = |line: &str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            parse_address(&words).map(|address| address.to_string()).map_err(|error| error.to_string())
        };
        assert_eq!(parse("10.0.0.4 6379").as_deref(), Ok("10.0.0.4:6379@16379"));
        assert_eq!(parse("::1 7000 7001").as_deref(), Ok("[::1]:7000@7001"));
        for invalid in ["10.0.0.4 0", "10.0.0.4 70000", "10.0.0.4 60000", "10.0.0.4 x", "a 1 0"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
