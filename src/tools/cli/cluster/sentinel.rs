//! Finds a Sentinel port of the cluster, and sends an operation to it.

use super::address_of;
use crate::base::limits::{CLI_SERVER_TIMEOUT, CLUSTER_OPERATION_TIMEOUT};
use crate::config::SentinelPort;
use crate::execution::status::{ClusterStatus, info_field};
use crate::node::net::endpoint::Socket;
use crate::tools::cli::address::Address;
use crate::tools::cli::advice::explain;
use crate::tools::cli::client::ClientError;
use crate::tools::cli::connection::{Connection, Failure, Symptom};
use crate::tools::cli::operator::ask_info;
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::status::text;
use crate::tools::cli::survey::Survey;
use tokio::time::timeout;

pub(super) struct Sentinel {
    connection: Connection,
    /// The id of its node.
    pub(super) node: Option<String>,
}

impl Sentinel {
    pub(super) async fn connect(survey: &Survey) -> Result<Self, Outcome> {
        let mut failures = Vec::new();
        for address in candidates(survey).await? {
            match timeout(CLI_SERVER_TIMEOUT, Self::open(&address, survey)).await.unwrap_or(Err(Failure::no_reply())) {
                Ok(sentinel) => return Ok(sentinel),
                Err(failure) => failures.push(explain(&address, &failure)),
            }
        }
        Err(Exit::Unavailable.because(format_args!(
            "cannot use the `sentinel-port`, which manages the cluster: {}. Open that port to this machine",
            failures.join("; ")
        )))
    }

    async fn open(address: &Address, survey: &Survey) -> Result<Self, Failure> {
        let (connection, reply) = ask_info(address, survey.tls.as_ref(), "nodes").await?;
        let node = ClusterStatus::from_info(&text(&reply)).and_then(|status| status.seen_by);
        // After a tunnel or a port mapping, the address may lead to another cluster.
        if node != survey.status.seen_by && !survey.status.nodes.iter().any(|member| member.id == node) {
            return Err(Failure::Unreachable("it is no node of this cluster".to_owned(), Symptom::Other));
        }
        Ok(Self { connection, node })
    }

    pub(super) async fn run(&mut self, words: &[&str]) -> Result<(), Outcome> {
        self.call(words).await.map(drop).map_err(explain_failure)
    }

    /// Returns the text of the reply.
    pub(super) async fn call(&mut self, words: &[&str]) -> Result<String, Failure> {
        let request: Vec<_> = words.iter().copied().map(Vec::from).collect();
        let reply = timeout(CLUSTER_OPERATION_TIMEOUT + CLI_SERVER_TIMEOUT, self.connection.call(&request)).await;
        reply.unwrap_or(Err(Failure::no_reply())).map(|reply| text(&reply))
    }
}

/// The outcome after an operation has failed.
pub(super) fn explain_failure(failure: Failure) -> Outcome {
    match failure {
        Failure::Refused(error) => match error.split_once(' ') {
            Some(("ERR" | "NOQUORUM", why)) => Exit::NOT_DONE.because(why),
            _ => ClientError::Refused(error).into(),
        },
        _ => Exit::Unavailable
            .because(format_args!("{}. `holdfast members` shows whether the change was made", failure.text())),
    }
}

/// Where the port may be. The host of the URL comes first, because the user can reach it, and its certificate fits.
/// Then comes the node that has described the cluster, at the address that it gives to clients of Sentinel.
async fn candidates(survey: &Survey) -> Result<Vec<Address>, Outcome> {
    let Survey { address: url, status, .. } = survey;
    let info = timeout(CLI_SERVER_TIMEOUT, survey.info("nodes")).await.ok().flatten();
    let info = info.ok_or_else(|| Exit::Unavailable.because(format_args!("{url} no longer answers: try again")))?;
    let node = status.nodes.iter().find(|node| node.id.as_deref() == info_field(&info, "nodes_seen_by"));
    // Before the bootstrap, the node has no address as a member.
    let node = node.and_then(address_of);
    let SentinelPort { port, offset, uses_tls } = info_field(&info, SentinelPort::INFO_FIELD)
        .and_then(SentinelPort::parse)
        .ok_or_else(|| Exit::NOT_DONE.because(format_args!("{url} is no member")))?;
    if port == 0 {
        return Err(
            Exit::NOT_DONE.because("the cluster has no port for this command: set `sentinel-port` on all nodes")
        );
    }
    if uses_tls && survey.tls.is_none() {
        return Err(Exit::Usage.because("the port that manages the cluster has TLS: use rediss:// and the `tls-port`"));
    }
    if !uses_tls && url.uses_tls() && url.password.is_some() {
        return Err(Exit::Usage.because(
            "the port that manages the cluster has no TLS, so the password would not be encrypted: set `tls-sentinel \
             yes` on all nodes, or use redis:// and the `port`",
        ));
    }
    let at_url = if let Socket::Tcp { host, .. } = &url.socket { Some((host.clone(), port)) } else { None };
    let at_node = node.and_then(|node| Some((node.host, u16::try_from(i32::from(node.port) + offset).ok()?)));
    let at_node = at_node.filter(|at_node| Some(at_node) != at_url.as_ref());
    let address = |(host, port)| Address { socket: Socket::Tcp { host, port, uses_tls }, ..url.clone() };
    Ok(at_url.into_iter().chain(at_node).map(address).collect())
}
