//! The replies that describe the only shard: its leader is the master of all slots, and the followers are replicas.

use super::ClusterMode;
use crate::config::{Config, NodeAddress};
use crate::database::command::CommandError;
use crate::database::command::slot::SLOTS;
use crate::execution::engine::{Flow, ServerContext, ServerResult};
use crate::execution::session::{SessionFlags, ip_of};
use crate::protocol::reply::Sink;
use crate::storage::journal::NodeId;
use std::net::Ipv4Addr;

/// The id of a single server, and of its shard. It is the same after a restart.
const SINGLE_ID: NodeId = 1;

/// The nodes, as the leader knows them.
#[derive(Debug, Clone)]
pub(crate) struct Shard {
    pub(crate) id: u128,
    pub(crate) leader: ShardNode,
    pub(crate) followers: Vec<ShardNode>,
}

/// A node of a [`Shard`].
#[derive(Debug, Clone)]
pub(crate) struct ShardNode {
    pub(crate) id: NodeId,
    pub(crate) address: NodeAddress,
    /// Whether it answers the leader.
    pub(crate) is_online: bool,
    /// The entries that it has not confirmed.
    pub(crate) lag: u64,
}

impl Shard {
    /// A single server. `laddr` is the address to which the client has connected.
    fn single(config: &Config, laddr: &str) -> Self {
        let host = match config.cluster.announce_ip.as_str() {
            "" => ip_of(laddr).unwrap_or(Ipv4Addr::LOCALHOST.into()).to_string(),
            host => host.to_owned(),
        };
        let port = Some(config.cluster.announce_port).filter(|port| *port > 0).unwrap_or(config.main_port());
        let address = NodeAddress { host, port, cluster_port: 0 };
        let leader = ShardNode { id: SINGLE_ID, address, is_online: true, lag: 0 };
        Self { id: SINGLE_ID.into(), leader, followers: Vec::new() }
    }
}

/// The shard as one client must see it.
struct View {
    shard: Shard,
    /// The node to which the client has connected.
    myself: NodeId,
    /// The term of the leader. Of two descriptions, clients believe the one with the higher epoch.
    epoch: u64,
    is_tls: bool,
}

impl View {
    fn of(cx: &mut ServerContext<'_>) -> Result<Self, CommandError> {
        let described = cx.engine.observer::<ClusterMode>().describe.as_ref().map(|describe| describe());
        let (config, info) = (cx.engine.config(), cx.client.session.info.lock());
        let mut shard = match described {
            Some(shard) => shard.ok_or(CommandError::Text("CLUSTERDOWN The cluster is down"))?,
            None => Shard::single(config, &info.laddr),
        };
        let is_tls = cx.client.session.has(SessionFlags::TLS);
        if is_tls {
            // Otherwise followers refuse such a client.
            shard.followers.retain(|_| config.cluster.tls);
            let distance = config.tls.port.wrapping_sub(config.main_port());
            for node in std::iter::once(&mut shard.leader).chain(&mut shard.followers) {
                node.address.port = node.address.port.wrapping_add(distance);
            }
        }
        let myself = info.forwarded_by.unwrap_or(shard.leader.id);
        // It has just forwarded this request.
        shard.followers.iter_mut().for_each(|node| node.is_online |= node.id == myself);
        Ok(Self { shard, myself, epoch: cx.engine.term(), is_tls })
    }

    /// The leader, then the followers.
    fn nodes(&self) -> impl Iterator<Item = &ShardNode> {
        std::iter::once(&self.shard.leader).chain(&self.shard.followers)
    }

    /// The line of a node in CLUSTER NODES. As in Redis, an IPv6 address has no brackets.
    fn line(&self, node: &ShardNode) -> String {
        let NodeAddress { host, port, cluster_port } = &node.address;
        let myself = if node.id == self.myself { "myself," } else { "" };
        let (fail, link) = if node.is_online { ("", "connected") } else { (",fail", "disconnected") };
        let (role, master, slots) = match self.shard.leader.id {
            leader if leader == node.id => ("master", "-".to_owned(), format!(" 0-{}", SLOTS - 1)),
            leader => ("slave", padded(leader), String::new()),
        };
        let (id, epoch) = (padded(node.id), self.epoch);
        format!("{id} {host}:{port}@{cluster_port} {myself}{role}{fail} {master} 0 0 {epoch} {link}{slots}")
    }
}

/// An id with 40 digits, as in Redis.
fn padded(id: impl Into<u128>) -> String {
    format!("{:040x}", id.into())
}

pub(super) fn myid(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    out.bulk(padded(View::of(cx)?.myself).as_bytes());
    Ok(Flow::Next)
}

pub(super) fn myshardid(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    out.bulk(padded(View::of(cx)?.shard.id).as_bytes());
    Ok(Flow::Next)
}

/// The state is always `ok`, because only a leader runs commands.
pub(super) fn info(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let view = View::of(cx)?;
    let (nodes, epoch) = (view.nodes().count(), view.epoch);
    let text = format!(
        "cluster_state:ok\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_slots_ok:{SLOTS}\r\ncluster_slots_pfail:0\r\n\
         cluster_slots_fail:0\r\ncluster_known_nodes:{nodes}\r\ncluster_size:1\r\ncluster_current_epoch:{epoch}\r\n\
         cluster_my_epoch:{epoch}\r\ncluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n\
         total_cluster_links_buffer_limit_exceeded:0\r\n"
    );
    out.verbatim(b"txt", text.as_bytes());
    Ok(Flow::Next)
}

pub(super) fn nodes(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let view = View::of(cx)?;
    out.verbatim(b"txt", view.nodes().map(|node| view.line(node) + "\n").collect::<String>().as_bytes());
    Ok(Flow::Next)
}

pub(super) fn replicas(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (view, id) = (View::of(cx)?, cx.args[2]);
    match view.nodes().position(|node| padded(node.id).as_bytes() == id) {
        None => return Err(CommandError::quoting(&[b"ERR Unknown node ", id])),
        Some(0) => {}
        Some(_) => return Err(CommandError::Text("ERR The specified node is not a master")),
    }
    out.array(view.shard.followers.len());
    view.shard.followers.iter().for_each(|node| out.bulk(view.line(node).as_bytes()));
    Ok(Flow::Next)
}

/// Omits failed nodes, as Redis does.
pub(super) fn slots(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let view = View::of(cx)?;
    let online: Vec<_> = view.nodes().filter(|node| node.is_online).collect();
    out.array(1);
    out.array(2 + online.len());
    write_slot_range(out);
    for node in online {
        out.array(4);
        out.bulk(node.address.host.as_bytes());
        out.int(node.address.port.into());
        out.bulk(padded(node.id).as_bytes());
        out.map(0);
    }
    Ok(Flow::Next)
}

pub(super) fn shards(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let view = View::of(cx)?;
    out.array(1);
    out.map(2);
    out.bulk(b"slots");
    out.array(2);
    write_slot_range(out);
    out.bulk(b"nodes");
    out.array(view.nodes().count());
    for node in view.nodes() {
        let text = |out: &mut dyn Sink, name: &[u8], value: &str| {
            out.bulk(name);
            out.bulk(value.as_bytes());
        };
        out.map(7);
        text(out, b"id", &padded(node.id));
        out.bulk(if view.is_tls { b"tls-port" } else { b"port" });
        out.int(node.address.port.into());
        text(out, b"ip", &node.address.host);
        text(out, b"endpoint", &node.address.host);
        text(out, b"role", if node.id == view.shard.leader.id { "master" } else { "replica" });
        out.bulk(b"replication-offset");
        out.int(cx.engine.journal_offset().saturating_sub(node.lag) as i64);
        text(out, b"health", if node.is_online { "online" } else { "fail" });
    }
    Ok(Flow::Next)
}

fn write_slot_range(out: &mut dyn Sink) {
    out.int(0);
    out.int((SLOTS - 1).into());
}
