//! `holdfast status`: the reply of `INFO nodes` as a table or as JSON, and the health of the cluster as the exit code.

use super::address::Address;
use super::advice;
use super::arguments::StatusArguments;
use super::client::{ClientError, is_temporary};
use super::columns::{Align, Column, table};
use super::connection::{Failure, Symptom};
use super::operator::ask_info;
use super::outcome::{Exit, Outcome};
use super::survey::Survey;
use crate::base::limits::CLI_SERVER_TIMEOUT;
use crate::base::time::Clock;
use crate::execution::status::{ClusterStatus, Health, NodeStatus, Role};
use crate::node::net::tls::Connector;
use redis_protocol::resp2::types::OwnedFrame;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The pause before a node is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

type Cell = fn(&NodeStatus) -> Option<String>;

pub(super) const COLUMNS: &[Column<Cell>] = &[
    ("ADDRESS", Align::Left, |node| node.address.clone()),
    ("ID", Align::Left, |node| node.id.clone()),
    ("ROLE", Align::Left, |node| Some(node.role.name().to_owned())),
    ("STATE", Align::Left, |node| Some(node.state().to_owned())),
    ("VERSION", Align::Left, |node| node.version.clone()),
    ("LEVEL", Align::Right, |node| Some(node.feature_level?.to_string())),
    ("LAG", Align::Right, |node| Some(node.lag?.to_string())),
];

/// Each of these is shown only if a node has a value for it.
const OPTIONAL_COLUMNS: &[Column<Cell>] = &[
    ("CERTIFICATE-EXPIRES", Align::Left, |node| Some(node.certificate?.to_string())),
    ("PRIORITY", Align::Right, |node| Some(node.priority?.to_string())),
    ("SYNC", Align::Right, |node| node.sync_us.map(milliseconds)),
    ("ROUND-TRIP", Align::Right, |node| node.round_trip_us.map(milliseconds)),
];

fn milliseconds(us: u64) -> String {
    format!("{:.1}ms", us as f64 / 1000.0)
}

pub(super) async fn run(arguments: StatusArguments) -> Result<Outcome, Outcome> {
    let status = Survey::of(&arguments.servers).await?.status;
    let outcome = show(&status, arguments.json);
    Ok(if status.lacks_quorum() && !arguments.json { outcome.with_message(advice::NO_MAJORITY) } else { outcome })
}

fn show(status: &ClusterStatus, as_json: bool) -> Outcome {
    let clock = Clock::system();
    let output = if as_json {
        format!("{:#}\n", status.to_json(&clock))
    } else {
        let known = OPTIONAL_COLUMNS.iter().filter(|(_, _, cell)| status.nodes.iter().any(|node| cell(node).is_some()));
        let columns: Vec<_> = COLUMNS.iter().chain(known).copied().collect();
        let lines = [vec![status.summary()], status.warnings(&clock)].concat().join("\n");
        format!("{lines}\n{}", table(&columns, &status.nodes.iter().collect::<Vec<_>>()))
    };
    let code = match status.health() {
        Health::Healthy => 0,
        Health::Degraded => Exit::Degraded as u8,
        Health::NoLeader => Exit::NoLeader as u8,
        Health::RefusingLocks => Exit::RefusingLocks as u8,
    };
    Outcome { output, ..Outcome::silent(code) }
}

/// The outcome if no address has described its cluster.
pub(super) fn explain(failures: &[(Address, Failure)]) -> Outcome {
    let mut errors = failures.iter().filter(|(_, failure)| matches!(failure, Failure::Refused(_)));
    if let Some((address, _)) = errors.clone().find(|(_, failure)| has_no_leader(failure.text())) {
        return Exit::NoLeader.because(format_args!("{address} has no leader"));
    }
    if let Some((_, failure)) = errors.find(|(_, failure)| !is_temporary(failure.text())) {
        return ClientError::Refused(failure.text().to_owned()).into();
    }
    let lines: Vec<_> = failures.iter().map(|(address, failure)| advice::explain(address, failure)).collect();
    ClientError::NoServer { failures: lines.join("; "), advice: None }.into()
}

fn has_no_leader(error: &str) -> bool {
    error.starts_with("READONLY") || error.starts_with("CLUSTERDOWN") || error.contains("(no leader")
}

/// Asks again while the node is busy or closes the connection, as it does when the leader changes.
pub(super) async fn ask_patiently(address: &Address, tls: Option<&Connector>) -> Result<ClusterStatus, Failure> {
    let mut last = Failure::no_reply();
    let attempts = async {
        loop {
            last = match ask(address, tls).await {
                Err(failure @ Failure::Interrupted(..)) => failure,
                Err(Failure::Refused(error)) if is_temporary(&error) && !has_no_leader(&error) => {
                    Failure::Refused(error)
                }
                result => return result,
            };
            sleep(RETRY_PAUSE).await;
        }
    };
    timeout(CLI_SERVER_TIMEOUT, attempts).await.unwrap_or(Err(last))
}

async fn ask(address: &Address, tls: Option<&Connector>) -> Result<ClusterStatus, Failure> {
    let (_, reply) = ask_info(address, tls, "nodes").await?;
    let mut status = ClusterStatus::from_info(&text(&reply))
        .ok_or_else(|| Failure::Unreachable("it is not a holdfast server".to_owned(), Symptom::Other))?;
    if let Some(leader) = status.nodes.iter_mut().find(|node| node.role == Role::Leader) {
        // A single server does not know the address at which clients reach it.
        leader.address.get_or_insert_with(|| address.to_string());
    }
    Ok(status)
}

/// The text of a reply, without the characters that control a terminal.
pub(super) fn text(reply: &OwnedFrame) -> String {
    let OwnedFrame::BulkString(bytes) = reply else { return String::new() };
    String::from_utf8_lossy(bytes).replace(|char: char| char.is_control() && char != '\n', "")
}
