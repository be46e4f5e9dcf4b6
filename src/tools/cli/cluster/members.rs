//! `holdfast members`: lists, adds and removes nodes, and continues after the loss of a majority.

use super::retry::{Unfinished, retry};
use super::sentinel::Sentinel;
use super::{ListedNode, POLL_PAUSE, bootstrap, find_member, member_list, name_of, survey_cluster, survey_with_leader};
use crate::base::limits::{CLI_NEW_NODE_TIMEOUT, CLI_STALL_TIMEOUT};
use crate::base::time::Clock;
use crate::execution::status::{ClusterStatus, NodeStatus, Role};
use crate::tools::cli::arguments::{MemberAction, MembersArguments, Servers};
use crate::tools::cli::columns::table;
use crate::tools::cli::console::{self, Progress};
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::status::COLUMNS;
use crate::tools::cli::survey::Survey;
use crate::tools::cli::system::now;
use serde_json::json;

pub(in crate::tools::cli) async fn run(arguments: MembersArguments) -> Result<Outcome, Outcome> {
    let MembersArguments { action, json, servers } = arguments;
    let (node, sentence) = match action {
        None => {
            let status = survey_cluster(&servers).await?.status;
            return Ok(Outcome::done(json, &status.to_json(&Clock::system())["nodes"], list(&status).trim_end()));
        }
        Some(MemberAction::Set(arguments)) => {
            let status = ClusterStatus { nodes: member_list::run(&servers, &arguments).await?, ..Default::default() };
            return Ok(Outcome::done(json, &status.to_json(&Clock::system())["nodes"], list(&status).trim_end()));
        }
        Some(MemberAction::Bootstrap { timeout }) => {
            let is_new = bootstrap::run(&servers, timeout).await?;
            let text = if is_new { "The new cluster has a leader." } else { "The cluster exists already." };
            return Ok(Outcome::done(json, &json!({ "bootstrapped": is_new }), text));
        }
        Some(MemberAction::Add { address }) => {
            (add(&servers, &address).await?, "votes. Make sure that `cluster-nodes` of all nodes has its address.")
        }
        Some(MemberAction::Remove { node }) => {
            (remove(&servers, &node).await?, "was removed. Delete its address from `cluster-nodes` of all nodes.")
        }
        Some(MemberAction::Reset { yes }) => (
            reset(&servers, yes).await?,
            "stops. Start it again: it then runs as a one-node cluster, to which you can add nodes.",
        ),
    };
    let result = json!({ "id": node.id, "address": node.address });
    Ok(Outcome::done(json, &result, format_args!("{} {sentence}", name_of(&node))))
}

fn list(status: &ClusterStatus) -> String {
    table(COLUMNS, &status.nodes.iter().collect::<Vec<_>>())
}

async fn add(servers: &Servers, text: &str) -> Result<NodeStatus, Outcome> {
    let before = survey_with_leader(servers).await?;
    let listed = ListedNode::parse(text, &before.status)?;
    // The node may be starting, and DNS may still have an earlier address.
    let is_early = |outcome: &Outcome| outcome.errors.contains("cannot be reached");
    retry(CLI_NEW_NODE_TIMEOUT, async || {
        listed.add(&before).await.map_err(|it| if is_early(&it) { it.into() } else { Unfinished::Failed(it) })
    })
    .await?;

    let (mut progress, mut seen_at) = (Progress::new(), now());
    while now() < seen_at + CLI_STALL_TIMEOUT {
        let status = Survey::of(servers).await.map(|survey| survey.status).unwrap_or_default();
        // The node may announce another address.
        let new = status.nodes.iter().find(|node| before.status.nodes.iter().all(|old| old.id != node.id));
        match find_member(&status, &listed.address.to_string()).await.ok().or(new).filter(|node| node.is_reachable) {
            Some(node) if node.role != Role::Learner && !node.is_loading => return Ok(node.clone()),
            Some(node) => {
                seen_at = now();
                let lag = node.lag.map(|lag| format!(", and lacks {lag} entries")).unwrap_or_default();
                progress.show(format_args!("{text} {} the data{lag}", if node.is_loading { "loads" } else { "gets" }));
            }
            None => progress.show(format_args!("waiting for {text} to connect")),
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
    Err(Exit::NOT_DONE.because(format_args!(
        "{text} is a member, but does not answer. Read its log, or run `holdfast members remove {text}`"
    )))
}

async fn remove(servers: &Servers, name: &str) -> Result<NodeStatus, Outcome> {
    let survey = survey_with_leader(servers).await?;
    let node = find_member(&survey.status, name).await?;
    Sentinel::connect(&survey).await?.run(&["CLUSTER", "FORGET", node.id.as_deref().unwrap_or_default()]).await?;
    Ok(node.clone())
}

async fn reset(servers: &Servers, is_confirmed: bool) -> Result<NodeStatus, Outcome> {
    let ambiguous = || Exit::Usage.because("give one --url, which must point only to the node that you want to keep");
    if servers.urls.len() > 1 {
        return Err(ambiguous());
    }
    let survey = survey_cluster(servers).await?;
    if survey.status.leader().is_some() {
        return Err(Exit::NOT_DONE.because("the cluster has a leader. Replace a lost node with `holdfast members add`"));
    }
    let mut sentinel = Sentinel::connect(&survey).await?;
    let node = survey.status.nodes.iter().find(|node| node.id == sentinel.node && node.id == survey.status.seen_by);
    let node = node.ok_or_else(ambiguous)?;
    if !is_confirmed {
        console::write(&format!("{}\n", list(&survey.status)));
        console::confirm(&format!("{} may lack the newest locks. Continue with this node alone?", name_of(node)))?;
    }
    sentinel.run(&["CLUSTER", "RESET"]).await?;
    Ok(node.clone())
}
