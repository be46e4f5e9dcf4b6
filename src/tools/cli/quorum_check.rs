//! [`QuorumCheck`]: asks the nodes that refuse a request whether they reach a quorum, so that a failure can end with
//! the right advice.
//!
//! A lease may depend on the request. So the questions run while the client repeats it, and nothing waits for them.

use super::address::Address;
use super::advice::without_leader;
use super::connection::Failure;
use super::status::ask_patiently;
use super::system::{Uptime, now};
use crate::execution::status::ClusterStatus;
use crate::node::net::tls::Connector;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;

/// The minimum time between two questions to one node.
const PAUSE: Duration = Duration::from_secs(1);

/// The questions for one request. An index stands for an address of the client.
#[derive(Default)]
pub(super) struct QuorumCheck {
    questions: JoinSet<(usize, Option<ClusterStatus>)>,
    asked_at: BTreeMap<usize, Uptime>,
    newest_answers: BTreeMap<usize, Option<ClusterStatus>>,
}

impl QuorumCheck {
    /// Asks a node that has just refused the request.
    pub(super) fn ask(&mut self, index: usize, address: &Address, tls: Option<&Connector>) {
        self.collect_answers();
        if self.asked_at.get(&index).is_some_and(|at| now() < *at + PAUSE) {
            return;
        }

        let address = address.clone();
        let tls = tls.cloned();
        self.questions.spawn(async move { (index, ask_patiently(&address, tls.as_ref()).await.ok()) });
        self.asked_at.insert(index, now());
    }

    /// The advice for a request that has ended with these failures.
    pub(super) fn advice(mut self, failures: &BTreeMap<usize, Failure>) -> Option<&'static str> {
        self.collect_answers();
        let refusals = failures.iter().filter(|(_, failure)| failure.may_lack_leader());
        let views: Vec<_> = refusals.map(|(index, _)| self.newest_answers.get(index)?.as_ref()).collect();
        without_leader(&views)
    }

    fn collect_answers(&mut self) {
        while let Some(ended) = self.questions.try_join_next() {
            let (index, status) = ended.expect("a question does not panic");
            self.newest_answers.insert(index, status);
        }
    }
}
