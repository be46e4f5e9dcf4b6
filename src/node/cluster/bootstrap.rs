//! How separate nodes become a cluster.
//!
//! Each node asks all addresses of `cluster-nodes` what they know ([`Statement`]), and [`decide`]s. It bootstraps the
//! cluster when every address has answered, all nodes have found the same nodes, and none belongs to a cluster. A node
//! that hears of a cluster with its own id joins it: it was there when the others bootstrapped the cluster.
//!
//! A node stores one membership in its life, and nodes exchange Raft messages only if their clusters began with the
//! same nodes. So two clusters never share a majority, whatever gets lost meanwhile. A node that comes later joins when
//! the cluster has made it a member (`members.rs`).
//!
//! This module has no sockets and no files.

use super::authentication::ClusterId;
use super::names::is_name_of_other;
use crate::config::NodeAddress;
use crate::execution::engine::EarlierData;
use crate::storage::journal::NodeId;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// The nodes of a cluster, and what is fixed for its life.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Membership {
    /// The members, and where this node reaches each one. Not the same on all nodes.
    pub(super) nodes: BTreeMap<NodeId, NodeAddress>,
    /// The members that the cluster began with.
    pub(super) initial_members: BTreeSet<NodeId>,
    /// The node whose data the cluster begins with.
    pub(super) seed: NodeId,
    pub(super) databases: usize,
}

/// What a node says about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Statement {
    pub(super) node: NodeId,
    pub(super) databases: usize,
    pub(super) data: EarlierData,
    /// The ports on which the node listens: for clients, and for other nodes.
    pub(super) ports: [u16; 2],
    pub(super) announced: Announced,
    /// The nodes at the addresses of its list; empty until all have answered, and while it may not bootstrap.
    pub(super) found: BTreeSet<NodeId>,
    pub(super) membership: Option<Membership>,
    /// A committed entry of its log, and the members as of that entry.
    pub(super) committed_members: Option<(u64, BTreeSet<NodeId>)>,
    /// Whether it offers to replace the member at its address (`rejoining.rs`).
    pub(super) rejoins: bool,
    /// Whether an administrator has just allowed a bootstrap (`bootstrap.rs`).
    pub(super) allows_bootstrap: bool,
}

/// The settings `cluster-announce-..`. Empty and 0 mean that others know the address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Announced {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) cluster_port: u16,
}

/// What came of the question to one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Answer {
    /// The address leads to the node that asked.
    Own,
    Other(Statement),
    /// Why there is no answer.
    Missing(String),
}

/// What a node without a cluster does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Decision {
    /// It belongs to this cluster.
    Join(Membership),
    /// It asks again. The text says what is missing.
    Wait(String),
}

impl Membership {
    /// A hash of what is fixed for the life of the cluster.
    pub(super) fn id(&self) -> ClusterId {
        let mut hash = Sha256::new();
        for number in [self.databases as u64, self.seed].iter().chain(&self.initial_members) {
            hash.update(number.to_le_bytes());
        }
        *hash.finalize().first_chunk().expect("a hash has 32 bytes")
    }
}

impl Statement {
    /// Where others reach the node if it is on this host, whichever host it announces.
    pub(super) fn address_on(&self, host: &str) -> NodeAddress {
        let [port, cluster_port] = self.ports;
        let own = NodeAddress { host: host.to_owned(), port, cluster_port };
        NodeAddress { host: host.to_owned(), ..self.address(&own) }
    }

    /// Where others reach the node, after this one has reached it at `reached`.
    pub(super) fn address(&self, reached: &NodeAddress) -> NodeAddress {
        let Announced { host, port, cluster_port } = &self.announced;
        let [own_port, own_cluster_port] = self.ports;
        // If a container or a router gives the node other ports, the node does not know them.
        let known_port = if reached.cluster_port == own_cluster_port { own_port } else { reached.port };
        let or = |announced: u16, known: u16| if announced == 0 { known } else { announced };
        NodeAddress {
            host: if host.is_empty() { reached.host.clone() } else { host.clone() },
            port: or(*port, known_port),
            cluster_port: or(*cluster_port, reached.cluster_port),
        }
    }
}

/// The nodes that have answered; `None` if one is missing.
pub(super) fn found(own: NodeId, answers: &[(NodeAddress, Answer)]) -> Option<BTreeSet<NodeId>> {
    let node = |(_, answer): &(_, Answer)| match answer {
        Answer::Own => Some(own),
        Answer::Other(statement) => Some(statement.node),
        Answer::Missing(_) => None,
    };
    answers.iter().map(node).collect()
}

/// A committed entry as of which node `own` is a member, if one of the answers has one.
pub(super) fn member_at(own: NodeId, answers: &[(NodeAddress, Answer)]) -> Option<u64> {
    let entry = |(_, answer): &(_, Answer)| match answer {
        Answer::Other(Statement { committed_members: Some((number, members)), .. }) => {
            members.contains(&own).then_some(*number)
        }
        _ => None,
    };
    answers.iter().filter_map(entry).max()
}

/// Decides what node `own` does after it has asked all addresses of its list.
pub(super) fn decide(own: &Statement, answers: &[(NodeAddress, Answer)]) -> Decision {
    let mut nodes: BTreeMap<NodeId, (NodeAddress, &Statement)> = BTreeMap::new();
    for (address, answer) in answers {
        let statement = match answer {
            Answer::Own => own,
            Answer::Other(statement) => statement,
            Answer::Missing(_) => continue,
        };
        let reached = statement.address(address);
        if let Some((other, _)) = nodes.insert(statement.node, (reached, statement)) {
            return Decision::Wait(format!(
                "{other} and {address} in `cluster-nodes` lead to the same node. List each node only once. If its \
                 cluster port is not the client port plus 10000, write host:port@cluster-port"
            ));
        }
    }
    let bootstrapped = || nodes.values().filter_map(|(_, other)| other.membership.as_ref());
    // Some nodes may not know yet that this one is a member.
    let member = bootstrapped().find(|membership| membership.nodes.contains_key(&own.node));
    if let Some(membership) = member.or_else(|| bootstrapped().next()) {
        return join(own, membership, &nodes);
    }
    if let Some(why) = obstacle(own, answers, &nodes) {
        return Decision::Wait(why);
    }
    let seed = nodes
        .values()
        .find(|(_, node)| node.data != EarlierData::Absent)
        .map_or_else(|| nodes.keys().next(), |(_, node)| Some(&node.node));
    let seed = *seed.expect("this node is listed");
    let initial_members = nodes.keys().copied().collect();
    let nodes = nodes.iter().map(|(node, (address, _))| (*node, address.clone())).collect();
    Decision::Join(Membership { nodes, initial_members, seed, databases: own.databases })
}

/// Joins the cluster of another node, if this node is a member.
fn join(own: &Statement, membership: &Membership, reached: &BTreeMap<NodeId, (NodeAddress, &Statement)>) -> Decision {
    if membership.databases != own.databases {
        return Decision::Wait(format!(
            "the cluster has {} databases. Set `databases` to this number",
            membership.databases
        ));
    }
    if !membership.nodes.contains_key(&own.node) {
        return Decision::Wait(match reached.get(&own.node) {
            None => NOT_LISTED.to_owned(),
            Some(_) if own.data != EarlierData::Absent => {
                "this node has data, and the cluster exists already. To add this node, empty its `dir`".to_owned()
            }
            Some((address, _)) => {
                let answering = membership.nodes.keys().filter(|member| reached.contains_key(member)).count();
                let replaces = own.rejoins && membership.nodes.values().any(|member| member == address);
                how_to_join(address, replaces, answering, membership.nodes.len())
            }
        });
    }
    let mut joined = membership.clone();
    for (node, address) in &mut joined.nodes {
        if let Some((own_way, _)) = reached.get(node)
            && !is_name_of_other(&membership.nodes, *node, own_way)
        {
            address.clone_from(own_way);
        }
    }
    Decision::Join(joined)
}

/// What must happen so that the node at `address` becomes a member. If it `replaces` one, the leader does that.
fn how_to_join(address: &NodeAddress, replaces: bool, answering: usize, members: usize) -> String {
    let mut text = if replaces {
        "this node is empty, and waits until the leader replaces the member at its address".to_owned()
    } else {
        format!(
            "this node is no member yet. To add it, run `holdfast members add {address}` with the --url of a member"
        )
    };
    if answering <= members / 2 {
        text += &format!(
            ". That needs a majority, but this node finds only {answering} of {members} members. If the other nodes or \
             their data are permanently lost, see `holdfast help members reset`"
        );
    }
    text
}

const NOT_LISTED: &str = "no address in `cluster-nodes` leads to this node. Add its own address: host:port, or \
    host:port@cluster-port if the cluster port is not the port plus 10000. If its host name is already listed, DNS \
    does not resolve it to the new address yet";

/// Why no cluster can be bootstrapped yet.
fn obstacle(
    own: &Statement,
    answers: &[(NodeAddress, Answer)],
    nodes: &BTreeMap<NodeId, (NodeAddress, &Statement)>,
) -> Option<String> {
    let missing = answers.iter().filter_map(|(address, answer)| match answer {
        Answer::Missing(why) => Some(format!("{address}: {why}")),
        _ => None,
    });
    let missing: Vec<String> = missing.collect();
    if !missing.is_empty() {
        return Some(missing.join("; "));
    }
    if !nodes.contains_key(&own.node) {
        return Some(NOT_LISTED.to_owned());
    }
    let with_data: Vec<_> = nodes.values().filter(|(_, node)| node.data != EarlierData::Absent).collect();
    match with_data[..] {
        [(first, _), (second, _), ..] => {
            return Some(format!("{first} and {second} have data. Empty the `dir` of all nodes but one"));
        }
        [(address, node)] if node.data == EarlierData::Other => {
            return Some(format!(
                "{address} has data, but no holdfast journal. Remove the unknown files from its `appenddirname`"
            ));
        }
        _ => {}
    }
    let ids: BTreeSet<NodeId> = nodes.keys().copied().collect();
    nodes.values().find_map(|(address, node)| {
        if node.databases != own.databases {
            let (other, own) = (node.databases, own.databases);
            Some(format!(
                "{address} has {other} databases, and this node has {own}. Set `databases` to the same number"
            ))
        } else if node.found.is_empty() {
            Some(format!("{address} has not reached all nodes yet, or may not bootstrap. Its log says why"))
        } else if node.found != ids {
            Some(format!("{address} has other nodes in `cluster-nodes`. Use the same list on all nodes"))
        } else {
            None
        }
    })
}

/// Kinds of data by name.
const DATA: [(&str, EarlierData); 3] =
    [("none", EarlierData::Absent), ("log", EarlierData::Journal), ("other", EarlierData::Other)];

// Both messages and the file of the membership consist of lines: a name, and values separated by spaces.

impl Membership {
    pub(super) fn write(&self, text: &mut String) {
        let _ = writeln!(text, "databases {}\nseed {:016x}", self.databases, self.seed);
        for (node, address) in &self.nodes {
            let _ = writeln!(text, "member {node:016x} {address}");
        }
        for node in &self.initial_members {
            let _ = writeln!(text, "founder {node:016x}");
        }
    }

    /// `None` if the lines are incomplete.
    pub(super) fn read(text: &str) -> Option<Self> {
        let member = |line: &str| {
            let (node, address) = line.split_once(' ')?;
            Some((read_id(node)?, NodeAddress::parse(address, 0, None)?))
        };
        let nodes: BTreeMap<_, _> = values(text, "member").map(member).collect::<Option<_>>()?;
        let mut initial_members: BTreeSet<_> = values(text, "founder").map(read_id).collect::<Option<_>>()?;
        if initial_members.is_empty() {
            // Of a version in which the members could not change.
            initial_members = nodes.keys().copied().collect();
        }
        let seed = read_id(value(text, "seed")?)?;
        let databases = value(text, "databases")?.parse().ok()?;
        initial_members.contains(&seed).then_some(Self { nodes, initial_members, seed, databases })
    }
}

impl Statement {
    pub(super) fn encode(&self) -> String {
        let Self { node, databases, data, ports: [own_port, own_cluster_port], announced, found, membership, .. } =
            self;
        let Announced { host, port, cluster_port } = announced;
        let data = DATA.iter().find_map(|(name, kind)| (kind == data).then_some(name)).expect("all kinds are listed");
        let mut text = format!("node {node:016x}\nhas-databases {databases}\ndata {data}\n");
        let _ = writeln!(text, "listens {own_port} {own_cluster_port}\nannounced {port} {cluster_port} {host}");
        for node in found {
            let _ = writeln!(text, "found {node:016x}");
        }
        if let Some(membership) = membership {
            membership.write(&mut text);
        }
        if let Some((number, members)) = &self.committed_members {
            let _ = writeln!(text, "committed {number}");
            text.extend(members.iter().map(|node| format!("committed-member {node:016x}\n")));
        }
        text.extend(self.rejoins.then_some("rejoins yes\n"));
        text.extend(self.allows_bootstrap.then_some("allows-bootstrap yes\n"));
        text
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let mut announced = value(text, "announced")?.splitn(3, ' ');
        let ports = value(text, "listens")?.split_once(' ')?;
        let membership = if value(text, "seed").is_some() { Some(Membership::read(text)?) } else { None };
        let committed = value(text, "committed").map(str::parse).transpose().ok()?;
        Some(Self {
            node: read_id(value(text, "node")?)?,
            databases: value(text, "has-databases")?.parse().ok()?,
            data: value(text, "data").and_then(|data| DATA.iter().find(|(name, _)| *name == data))?.1,
            ports: [ports.0.parse().ok()?, ports.1.parse().ok()?],
            announced: Announced {
                port: announced.next()?.parse().ok()?,
                cluster_port: announced.next()?.parse().ok()?,
                host: announced.next()?.to_owned(),
            },
            found: values(text, "found").map(read_id).collect::<Option<_>>()?,
            membership,
            committed_members: committed.zip(values(text, "committed-member").map(read_id).collect()),
            rejoins: value(text, "rejoins").is_some(),
            allows_bootstrap: value(text, "allows-bootstrap").is_some(),
        })
    }
}

/// The values of all lines with this name.
fn values<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix(' '))
}

/// The value of the first line with this name.
pub(super) fn value<'a>(text: &'a str, name: &'a str) -> Option<&'a str> {
    values(text, name).next()
}

/// Reads the id of a node, which is never 0.
pub(super) fn read_id(text: &str) -> Option<NodeId> {
    u64::from_str_radix(text, 16).ok().filter(|node| *node > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 3] = [3, 5, 9];

    fn address(node: NodeId) -> NodeAddress {
        NodeAddress::parse(&format!("10.0.0.{node}"), 6379, None).expect("an address")
    }

    /// A node that has found all others.
    fn statement(node: NodeId) -> Statement {
        let announced = Announced::default();
        let (data, ports) = (EarlierData::Absent, [6379, 16379]);
        Statement {
            node,
            databases: 16,
            data,
            ports,
            announced,
            found: NODES.into(),
            membership: None,
            committed_members: None,
            rejoins: false,
            allows_bootstrap: false,
        }
    }

    /// What node `own` decides after these answers.
    fn decision(own: &Statement, others: &[Statement]) -> Decision {
        let mut answers = vec![(address(own.node), Answer::Own)];
        answers.extend(others.iter().map(|other| (address(other.node), Answer::Other(other.clone()))));
        decide(own, &answers)
    }

    fn reason(decision: Decision) -> String {
        match decision {
            Decision::Wait(why) => why,
            other => panic!("{other:?}"),
        }
    }

    fn bootstrapped() -> Membership {
        let nodes = NODES.map(|node| (node, address(node))).into();
        Membership { nodes, initial_members: NODES.into(), seed: 3, databases: 16 }
    }

    #[test]
    fn statement_keeps_its_text() {
        let text = String::from_utf8(crate::testing::transcript::recorded_messages("statement").concat().concat())
            .expect("text");
        let statement = Statement::decode(&text).expect("a statement");
        assert_eq!((statement.ports, statement.encode()), ([16202, 16222], text));
    }

    #[test]
    fn nodes_that_have_found_each_other_found_the_same_cluster() {
        for own in NODES {
            let others: Vec<_> = NODES.into_iter().filter(|node| *node != own).map(statement).collect();
            assert_eq!(decision(&statement(own), &others), Decision::Join(bootstrapped()));
        }
    }

    #[test]
    fn cluster_begins_with_the_data_of_one_node() {
        let with_data = |node| Statement { data: EarlierData::Journal, ..statement(node) };
        let Decision::Join(joined) = decision(&statement(3), &[statement(5), with_data(9)]) else {
            panic!("all agree");
        };
        assert_eq!(joined.seed, 9);
        let both = reason(decision(&statement(3), &[with_data(5), with_data(9)]));
        assert!(both.starts_with("10.0.0.5:6379@16379 and 10.0.0.9:6379@16379 have data"));
    }

    #[test]
    fn no_cluster_is_bootstrapped_while_something_is_missing_or_contradicts() {
        let good = [statement(5), statement(9)];
        let with = |change: fn(&mut Statement)| {
            let mut others = good.clone();
            change(&mut others[1]);
            reason(decision(&statement(3), &others))
        };
        assert!(with(|other| other.found.clear()).contains("has not reached all nodes yet"));
        assert!(with(|other| other.found = [3, 5, 8].into()).contains("has other nodes in `cluster-nodes`"));
        assert!(with(|other| other.databases = 4).contains("has 4 databases, and this node has 16"));
        assert!(
            with(|other| other.data = EarlierData::Other)
                .starts_with("10.0.0.9:6379@16379 has data, but no holdfast journal")
        );
        assert!(with(|other| other.node = 5).contains("lead to the same node"));
        let missing = [(address(3), Answer::Own), (address(5), Answer::Missing("it does not answer".to_owned()))];
        assert_eq!(reason(decide(&statement(3), &missing)), "10.0.0.5:6379@16379: it does not answer");
        let without_own = good.clone().map(|other| (address(other.node), Answer::Other(other)));
        assert!(reason(decide(&statement(3), &without_own)).contains("leads to this node"));
    }

    #[test]
    fn member_joins_later_and_keeps_its_own_way_to_the_others() {
        let mut member = statement(5);
        member.membership = Some(bootstrapped());
        let local = NodeAddress::parse("localhost:7000", 0, None).expect("an address");
        let answers = [(local.clone(), Answer::Own), (address(5), Answer::Other(member.clone()))];
        let Decision::Join(joined) = decide(&statement(3), &answers) else { panic!("it is a member") };
        assert_eq!((joined.id(), &joined.nodes[&3], &joined.nodes[&9]), (bootstrapped().id(), &local, &address(9)));
        let wiped = statement(4);
        let why = reason(decision(&wiped, &[member.clone()]));
        assert!(why.contains("run `holdfast members add 10.0.0.4:6379@16379`"), "{why}");
        assert!(why.contains("only 1 of 3 members") && why.contains("members reset"), "{why}");
        let mut later = Statement { node: 9, ..member.clone() };
        later.membership.as_mut().expect("a member").nodes.insert(4, address(4));
        let Decision::Join(joined) = decision(&wiped, &[member.clone(), later]) else { panic!("it is a member") };
        assert_eq!(joined.id(), bootstrapped().id());
        let other_databases = Statement { databases: 4, ..statement(3) };
        assert!(reason(decision(&other_databases, &[member])).contains("the cluster has 16 databases"));
    }

    #[test]
    fn new_node_learns_an_entry_as_of_which_it_is_a_member() {
        let answer = |node, committed_members| {
            (address(node), Answer::Other(Statement { committed_members, ..statement(node) }))
        };
        let answers = [answer(3, None), answer(5, Some((8, NODES.into()))), answer(9, Some((12, [3, 4, 5, 9].into())))];
        assert_eq!((member_at(4, &answers[..2]), member_at(4, &answers)), (None, Some(12)));
    }

    #[test]
    fn announced_address_replaces_the_listed_one() {
        let mut other = statement(5);
        other.announced = Announced { host: "public".to_owned(), port: 0, cluster_port: 7 };
        let Decision::Join(joined) = decision(&statement(3), &[other, statement(9)]) else { panic!("all agree") };
        assert_eq!(joined.nodes[&5].to_string(), "public:6379@7");
    }

    #[test]
    fn node_knows_its_client_port_unless_it_has_other_ports_outside() {
        let address = |reached| {
            let reached = NodeAddress::parse(reached, 0, None).expect("an address");
            statement(5).address(&reached).to_string()
        };
        assert_eq!(address("10.0.0.5:9999@16379"), "10.0.0.5:6379@16379");
        assert_eq!(address("router:7001@17001"), "router:7001@17001");
    }

    #[test]
    fn statement_survives_encoding() {
        let mut sent = statement(3);
        sent.announced = Announced { host: "::1".to_owned(), port: 1, cluster_port: 2 };
        sent.ports = [3, 4];
        sent.data = EarlierData::Journal;
        assert_eq!(Statement::decode(&sent.encode()).as_ref(), Some(&sent));
        sent.membership = Some(bootstrapped());
        (sent.committed_members, sent.rejoins, sent.allows_bootstrap) = (Some((7, NODES.into())), true, true);
        let text = sent.encode();
        assert_eq!(Statement::decode(&text).as_ref(), Some(&sent));
        assert_eq!(Statement::decode(""), None);
        assert_eq!(Statement::decode(text.split("member").next().expect("a part")), None);
    }
}
