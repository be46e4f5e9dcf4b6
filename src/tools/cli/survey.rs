//! Asks all addresses at once for the nodes of their cluster, and refuses addresses of two clusters.

use super::address::Address;
use super::arguments::Servers;
use super::client::Client;
use super::identity::describe_separate;
use super::operator::ask_info;
use super::outcome::{Exit, Outcome};
use super::status::{ask_patiently, explain, text};
use super::system::{Uptime, now, sleep_until};
use crate::base::limits::CLI_SURVEY_TIME;
use crate::execution::status::{ClusterStatus, info_field};
use crate::node::net::tls::Connector;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A cluster, as one address describes it.
pub(super) struct Survey {
    pub(super) address: Address,
    pub(super) tls: Option<Connector>,
    pub(super) status: ClusterStatus,
    /// The ids of the cluster and its nodes, or of the process of a single server. Empty if they are unknown.
    ids: Vec<String>,
}

impl Survey {
    /// A node that has a leader decides, because another one may only be cut off.
    pub(super) async fn of(servers: &Servers) -> Result<Self, Outcome> {
        let (addresses, tls) = Client::new(servers)?.into_parts();
        let mut questions = JoinSet::new();
        for address in addresses {
            let tls = tls.clone();
            questions.spawn(async move {
                match ask_patiently(&address, tls.as_ref()).await {
                    Ok(status) => Ok(Self::new(address, tls, status).await),
                    Err(failure) => Err((address, failure)),
                }
            });
        }
        let (mut answers, mut failures, mut end) = (Vec::<Self>::new(), Vec::new(), Uptime::MAX);
        while let Some(ended) = tokio::select! { it = questions.join_next() => it, () = sleep_until(end) => None } {
            match ended.expect("a question does not panic") {
                Ok(answer) => {
                    answers.iter().try_for_each(|earlier| earlier.check_same_cluster(&answer))?;
                    if answer.status.leader().is_some() {
                        end = end.min(now() + CLI_SURVEY_TIME);
                    }
                    answers.push(answer);
                }
                Err(failure) => failures.push(failure),
            }
        }
        let best = answers
            .into_iter()
            .max_by_key(|it| (it.status.leader().map(|_| it.status.term), it.status.reachable_voters()));
        best.ok_or_else(|| explain(&failures))
    }

    async fn new(address: Address, tls: Option<Connector>, status: ClusterStatus) -> Self {
        let ids = status.ids();
        let mut survey = Self { address, tls, status, ids };
        if survey.ids.is_empty() && survey.status.leader().is_some() {
            let info = timeout(CLI_SURVEY_TIME, survey.info("server")).await.ok().flatten().unwrap_or_default();
            survey.ids.extend(info_field(&info, "run_id").map(str::to_owned));
        }
        survey
    }

    /// A section of INFO; `None` after a failure. It has no timeout.
    pub(super) async fn info(&self, section: &str) -> Option<String> {
        Some(text(&ask_info(&self.address, self.tls.as_ref(), section).await.ok()?.1))
    }

    fn check_same_cluster(&self, other: &Self) -> Result<(), Outcome> {
        if self.ids.is_empty() || other.ids.is_empty() || self.ids.iter().any(|id| other.ids.contains(id)) {
            return Ok(());
        }
        Err(Exit::Usage.because(describe_separate(&self.address, &other.address)))
    }
}

/// A client whose addresses are not known to belong to two clusters. The user may lack the permission to ask.
pub(super) async fn checked_client(servers: &Servers, name: Option<&'static [u8]>) -> Result<Client, Outcome> {
    let mut client = Client::new(servers)?.named(name);
    client.compare_addresses(CLI_SURVEY_TIME).await?;
    Ok(client)
}
