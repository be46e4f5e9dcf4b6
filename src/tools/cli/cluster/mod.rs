//! The subcommands that change a cluster: `members` and `failover`. Both send their request to a `sentinel` port.

mod bootstrap;
pub(super) mod failover;
mod member_list;
pub(super) mod members;
mod retry;
mod sentinel;

use super::advice::without_leader;
use super::arguments::Servers;
use super::outcome::{Exit, Outcome};
use super::survey::Survey;
use super::system::now;
use crate::base::limits::CLI_SERVER_TIMEOUT;
use crate::config::NodeAddress;
use crate::execution::status::{ClusterStatus, NodeStatus};
use sentinel::Sentinel;
use std::net::IpAddr;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

/// The pause between two looks at the cluster.
const POLL_PAUSE: Duration = Duration::from_millis(250);

async fn survey_cluster(servers: &Servers) -> Result<Survey, Outcome> {
    check_cluster(Survey::of(servers).await?)
}

/// Fails for a single server.
fn check_cluster(survey: Survey) -> Result<Survey, Outcome> {
    if survey.status.seen_by.is_some() {
        return Ok(survey);
    }
    let why = format!("{} is a single server. To run a cluster, set the option `cluster-nodes`", survey.address);
    Err(Exit::NOT_DONE.because(why))
}

/// Waits for the end of an election.
async fn survey_with_leader(servers: &Servers) -> Result<Survey, Outcome> {
    let give_up_at = now() + CLI_SERVER_TIMEOUT;
    loop {
        let survey = survey_cluster(servers).await?;
        if survey.status.leader().is_some() {
            return Ok(survey);
        }
        if now() >= give_up_at {
            return Err(missing_leader(&survey));
        }
        sleep(POLL_PAUSE).await;
    }
}

fn missing_leader(survey: &Survey) -> Outcome {
    let advice = if survey.status.nodes.is_empty() {
        "Give the URL of a member"
    } else {
        without_leader(&[Some(&survey.status)]).unwrap_or_default()
    };
    Exit::Unavailable.because(format_args!("{}: {}. {advice}", survey.address, survey.status.summary()))
}

/// Reads `HOST[:PORT]`. The cluster port of the result has no meaning.
fn parse_address(text: &str, default_port: u16) -> Option<NodeAddress> {
    NodeAddress::parse(text, default_port, Some(1))
}

/// A node that the user names as in `cluster-nodes`.
struct ListedNode<'a> {
    text: &'a str,
    address: NodeAddress,
}

impl<'a> ListedNode<'a> {
    /// The default port is that of the leader, or else of any member.
    fn parse(text: &'a str, status: &ClusterStatus) -> Result<Self, Outcome> {
        let usual_port = status.leader().or(status.nodes.first()).and_then(address_of).map_or(1, |node| node.port);
        let address = parse_address(text, usual_port).filter(|address| !address.host.contains('/'));
        let invalid = || Exit::Usage.because(format_args!("'{text}' is no node: write HOST[:PORT][@CLUSTER-PORT]"));
        Ok(Self { text, address: address.ok_or_else(invalid)? })
    }

    /// Makes it a member. Returns before it votes.
    async fn add(&self, survey: &Survey) -> Result<(), Outcome> {
        let port = self.address.port.to_string();
        let mut request = vec!["CLUSTER", "MEET", &self.address.host, &port];
        request.extend(self.text.rsplit_once('@').map(|(_, cluster_port)| cluster_port));
        Sentinel::connect(survey).await?.run(&request).await
    }
}

fn address_of(node: &NodeStatus) -> Option<NodeAddress> {
    parse_address(node.address.as_deref()?, 0)
}

fn name_of(node: &NodeStatus) -> &str {
    node.address.as_deref().unwrap_or_default()
}

/// The member that `name` means: its id, its host and port, or a host that has only this member.
async fn find_member<'a>(status: &'a ClusterStatus, name: &str) -> Result<&'a NodeStatus, Outcome> {
    let is_named = |node: &&NodeStatus| node.id.as_deref() == Some(name) || name_of(node) == name;
    let mut found: Vec<_> = status.nodes.iter().filter(is_named).collect();
    if found.is_empty() {
        for node in &status.nodes {
            found.extend(is_at(node, name).await.then_some(node));
        }
    }
    let members = status.nodes.iter().map(name_of).collect::<Vec<_>>().join(", ");
    match found[..] {
        [node] => Ok(node),
        [] => Err(Exit::NOT_DONE.because(format_args!("{name} is no member. The members are {members}"))),
        _ => {
            Err(Exit::Usage.because(format_args!("{name} has several of the members {members}: give a port or an id")))
        }
    }
}

async fn is_at(node: &NodeStatus, name: &str) -> bool {
    let Some(own) = address_of(node) else { return false };
    let Some(named) = parse_address(name, own.port).filter(|named| named.port == own.port) else { return false };
    named.host == own.host || {
        let (named, own) = tokio::join!(resolve(&named.host), resolve(&own.host));
        named.iter().any(|ip| own.contains(ip))
    }
}

async fn resolve(host: &str) -> Vec<IpAddr> {
    let found = timeout(CLI_SERVER_TIMEOUT, lookup_host((host, 0))).await;
    found.into_iter().flatten().flatten().map(|address| address.ip()).collect()
}
