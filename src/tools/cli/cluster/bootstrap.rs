//! `holdfast members bootstrap`: lets nodes with `cluster-bootstrap no` form a new cluster.

use super::check_cluster;
use super::retry::{Unfinished, retry};
use super::sentinel::{Sentinel, explain_failure};
use crate::tools::cli::arguments::Servers;
use crate::tools::cli::connection::Failure;
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::survey::Survey;
use std::time::Duration;

const NEEDS_ALL_NODES: &str = "a new cluster needs all of its nodes. If one has not started, its log says why, as in \
                               `journalctl -u holdfast`. Start it, and repeat this command";

/// Returns false if the cluster has existed before. The permission expires, so each attempt gives it again.
pub(super) async fn run(servers: &Servers, limit: Duration) -> Result<bool, Outcome> {
    let mut is_new = false;
    retry(limit, async || {
        let survey = check_cluster(Survey::of(servers).await?).map_err(Unfinished::Failed)?;
        if survey.status.nodes.is_empty() {
            match Sentinel::connect(&survey).await?.call(&["CLUSTER", "BOOTSTRAP"]).await {
                Ok(obstacle) => {
                    is_new = true;
                    let outcome = Exit::NOT_DONE.because(format_args!("the cluster has not formed: {obstacle}"));
                    return Err(outcome.with_message(NEEDS_ALL_NODES).into());
                }
                Err(Failure::Refused(error)) if error.starts_with("EXISTS") => {}
                Err(failure) => return Err(explain_failure(failure).into()),
            }
        }
        if is_new && survey.status.leader().is_none() {
            return Err(Exit::Unavailable.because(survey.status.summary()).into());
        }
        Ok(is_new)
    })
    .await
}
