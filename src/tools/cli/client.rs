//! Sends a request to whichever node of a cluster answers. Each request must be safe to repeat.
//!
//! After a failure, the client tries the next address. If a reply is only late, it does so too, but lets the earlier
//! attempt continue, and takes the first reply. So a hung node costs little time, and a slow one is never cut off.

use super::address::Address;
use super::advice::explain;
use super::arguments::Servers;
use super::connection::{Connection, Failure, Request};
use super::console;
use super::identity::{Identity, OwnCluster, describe_separate};
use super::outcome::{Exit, Outcome};
use super::quorum_check::QuorumCheck;
use super::system::{Uptime, now, sleep_until};
use crate::base::limits::{CLI_LIST_TIMEOUT, CLI_SURVEY_TIME};
use crate::node::net::tls::Connector;
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// An attempt ends if its reply is late by this time, so that the connections to a hung node do not add up.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);
/// The starts of errors that another node, or a later attempt, may not have.
const TEMPORARY_ERRORS: &[&str] = &[
    "READONLY",
    "LOADING",
    "BUSY ",
    "MOVED",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "MASTERDOWN",
    "NOREPLICAS",
    "ERR max number of clients",
];

/// The times of one request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timing {
    /// How long a healthy server may delay its reply.
    pub(super) blocks_for: Duration,
    /// The time after that until the client also tries the next address.
    pub(super) patience: Duration,
    pub(super) give_up_at: Uptime,
}

impl Timing {
    /// For a request on which no lease depends.
    pub(super) fn of_operator() -> Self {
        /// Longer than most scans take, because each further attempt makes the leader scan all keys again.
        const PATIENCE: Duration = Duration::from_secs(3);
        Self { blocks_for: Duration::ZERO, patience: PATIENCE, give_up_at: now() + CLI_LIST_TIMEOUT }
    }
}

pub(super) struct Answer {
    pub(super) reply: OwnedFrame,
    /// The server has run the request after this moment.
    pub(super) sent_at: Uptime,
    /// The request may have run before.
    pub(super) is_repeated: bool,
}

#[derive(Debug)]
pub(super) enum ClientError {
    /// No server has answered in time. `failures` has the last failure of each address.
    NoServer { failures: String, advice: Option<&'static str> },
    /// The error reply of a server.
    Refused(String),
}

impl From<ClientError> for Outcome {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::NoServer { failures, advice } => {
                let outcome = Exit::Unavailable.because(format_args!("no server: {failures}"));
                if let Some(advice) = advice { outcome.with_message(advice) } else { outcome }
            }
            ClientError::Refused(error) => match error.split(' ').next() {
                Some("NOAUTH") => {
                    Exit::NoPermission.because("the server needs a password: set REDISCLI_AUTH or --password-file")
                }
                Some("WRONGPASS" | "NOPERM" | "DENIED") => Exit::NoPermission.because(error),
                Some("WRONGTYPE" | "CROSSSLOT") => Exit::Usage.because(error),
                _ => Exit::Unavailable.because(error),
            },
        }
    }
}

pub(super) struct Client {
    /// Those of the user, then those to which servers have redirected.
    addresses: Vec<Address>,
    tls: Option<Connector>,
    /// The index of the address for the next attempt.
    next: usize,
    /// An idle connection to that address.
    connection: Option<Connection>,
    /// The last failure of each address that was tried since the last answer.
    failures: BTreeMap<usize, Failure>,
    has_answer: bool,
    /// `None` if the user has given only one address.
    cluster: Option<Arc<OwnCluster>>,
    /// The name of each connection.
    name: Option<&'static [u8]>,
}

impl Client {
    /// Checks the URLs and reads the certificates. Connects to nothing yet.
    pub(super) fn new(servers: &Servers) -> Result<Self, Outcome> {
        let mut addresses = Address::parse_list(&servers.urls).map_err(|why| Exit::Usage.because(why))?;
        let password = super::password::find(servers)?;
        addresses.iter_mut().for_each(|address| address.complete_login(password.as_deref()));
        if (servers.cacert.is_some() || servers.cert.is_some()) && !addresses.iter().all(Address::uses_tls) {
            return Err(Exit::Usage.because("with --cacert or --cert, each URL must begin with rediss://"));
        }
        let identity = servers.cert.as_deref().zip(servers.key.as_deref());
        let tls = addresses.iter().any(Address::uses_tls).then(|| Connector::new(servers.cacert.as_deref(), identity));
        let tls = tls.transpose().map_err(|error| Exit::Usage.because(error))?;
        let cluster = (addresses.len() > 1).then(|| Arc::new(OwnCluster::new(&addresses, tls.clone())));
        Ok(Self {
            addresses,
            tls,
            cluster,
            next: 0,
            connection: None,
            failures: BTreeMap::new(),
            has_answer: false,
            name: None,
        })
    }

    /// Asks all addresses at once, and fails if two share no locks. After the first answer, the others have the time
    /// `patience`. The next request goes to the leader, or else to the first address of the list that has answered.
    pub(super) async fn compare_addresses(&mut self, patience: Duration) -> Result<(), Outcome> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let mut questions = JoinSet::new();
        for index in 0..self.addresses.len() {
            let open = self.open(index);
            questions.spawn(async move { (index, async { Identity::ask(&mut open.await?).await }.await) });
        }
        let (mut end, mut answers) = (now() + CLI_SURVEY_TIME, Vec::new());
        while let Some(ended) = tokio::select! { it = questions.join_next() => it, () = sleep_until(end) => None } {
            if let (index, Ok(identity)) = ended.expect("a question does not panic") {
                let address = &self.addresses[index];
                cluster
                    .compare(address, &identity)
                    .map_err(|own| Exit::Usage.because(describe_separate(&own, address)))?;
                end = end.min(now() + patience);
                answers.push((!identity.is_leader, index));
            }
        }
        // The order of the answers must not decide: if the servers are separate, each process would use another one.
        self.next = answers.into_iter().min().map_or(0, |(_, index)| index);
        Ok(())
    }

    /// The addresses with their logins, and what those with TLS need.
    pub(super) fn into_parts(self) -> (Vec<Address>, Option<Connector>) {
        (self.addresses, self.tls)
    }

    pub(super) fn named(self, name: Option<&'static [u8]>) -> Self {
        Self { name, ..self }
    }

    /// Ignores the database in the URLs, so that the user needs no permission for SELECT.
    pub(super) fn without_database(mut self) -> Self {
        self.addresses.iter_mut().for_each(|address| address.db = 0);
        self
    }

    /// The connection of the last answer.
    pub(super) fn into_connection(self) -> Option<Connection> {
        self.connection
    }

    /// The database of the last answer.
    pub(super) fn db(&self) -> u32 {
        self.addresses[self.next].db
    }

    pub(super) fn address_count(&self) -> usize {
        self.addresses.len()
    }

    /// What has failed since the last answer; `None` if nothing has.
    pub(super) fn failures(&self) -> Option<String> {
        let lines = self.failures.iter().map(|(at, failure)| {
            let address = &self.addresses[*at];
            if self.has_answer { format!("{address}: {}", failure.text()) } else { explain(address, failure) }
        });
        (!self.failures.is_empty()).then(|| lines.collect::<Vec<_>>().join("; "))
    }

    /// Sends the request that `make_request` returns for each attempt, until a server answers. Gives up early if no
    /// address has ever been reachable. The future may be dropped.
    pub(super) async fn ask(
        &mut self,
        make_request: impl Fn() -> Request,
        mut timing: Timing,
    ) -> Result<Answer, ClientError> {
        let mut attempts = JoinSet::new();
        let mut quorum_check = QuorumCheck::default();
        let (mut next_attempt_at, mut started) = (now(), 0_u64);
        let mut has_contact = self.has_answer;
        if !has_contact {
            // Each address gets another attempt before the client gives up early.
            self.failures.clear();
        }
        loop {
            let (index, sent_at, result) = tokio::select! {
                biased;
                Some(ended) = attempts.join_next() => ended.expect("an attempt does not panic"),
                // Before the limit, so that a process that was stopped for long still makes one attempt.
                () = sleep_until(next_attempt_at) => {
                    self.failures.entry(self.next).or_insert_with(Failure::no_reply);
                    attempts.spawn(self.attempt(make_request(), timing.blocks_for + ATTEMPT_TIMEOUT));
                    (next_attempt_at, started) = (now() + timing.blocks_for + timing.patience, started + 1);
                    continue;
                }
                () = sleep_until(timing.give_up_at) => break,
            };
            match result {
                Ok((connection, reply)) => {
                    (self.next, self.connection, self.has_answer) = (index, Some(connection), true);
                    self.failures.clear();
                    return Ok(Answer { reply, sent_at, is_repeated: started > 1 });
                }
                Err(failure) => {
                    has_contact |= !matches!(failure, Failure::Unreachable(..));
                    if failure.is_refused_login() {
                        // Each other address gets one attempt.
                        let round = timing.blocks_for + timing.patience * self.addresses.len() as u32;
                        timing.give_up_at = timing.give_up_at.min(now() + round);
                    }
                    if failure.may_lack_leader() {
                        quorum_check.ask(index, &self.addresses[index], self.tls.as_ref());
                    }
                    self.note_failure(index, failure)?;
                }
            }
            let is_final =
                |failure: &&Failure| matches!(failure, Failure::Unreachable(..)) || failure.is_refused_login();
            let have_all_failed = self.failures.values().filter(is_final).count() == self.addresses.len();
            if have_all_failed && (!has_contact || self.refused_login().is_some()) {
                break;
            }
            next_attempt_at = next_attempt_at.min(now() + RETRY_PAUSE);
        }

        let advice = quorum_check.advice(&self.failures);
        let failures = self.failures().unwrap_or_default();
        Err(self.refused_login().unwrap_or(ClientError::NoServer { failures, advice }))
    }

    fn refused_login(&self) -> Option<ClientError> {
        let refusal = self.failures.values().find(|failure| failure.is_refused_login())?;
        Some(ClientError::Refused(refusal.text().to_owned()))
    }

    fn open(&self, index: usize) -> impl Future<Output = Result<Connection, Failure>> + use<> {
        let (address, tls, name) = (self.addresses[index].clone(), self.tls.clone(), self.name);
        async move {
            match name {
                Some(name) => super::operator::open(&address, tls.as_ref(), name).await,
                None => Connection::open(&address, tls.as_ref(), None).await,
            }
        }
    }

    /// Sends the request to the next address. The future returns the index of that address and the start time.
    fn attempt(
        &mut self,
        request: Request,
        timeout: Duration,
    ) -> impl Future<Output = (usize, Uptime, Result<(Connection, OwnedFrame), Failure>)> + use<> {
        let (index, idle, open) = (self.next, self.connection.take(), self.open(self.next));
        self.next = (index + 1) % self.addresses.len();
        let (address, cluster) = (self.addresses[index].clone(), self.cluster.clone());
        let call = async move {
            let mut connection = match idle {
                Some(connection) => connection,
                None => {
                    let mut connection = open.await?;
                    if let Some(cluster) = cluster {
                        cluster.admit(&address, &Identity::ask(&mut connection).await?).await?;
                    }
                    connection
                }
            };
            let reply = connection.call(&request).await?;
            Ok((connection, reply))
        };
        async move { (index, now(), tokio::time::timeout(timeout, call).await.unwrap_or(Err(Failure::no_reply()))) }
    }

    /// Records the failure, and follows a redirection. Fails if another attempt would not help.
    fn note_failure(&mut self, index: usize, failure: Failure) -> Result<(), ClientError> {
        let mut result = Ok(());
        if let Failure::Refused(error) = &failure {
            if let Some(target) = self.addresses[index].redirected(error) {
                self.next = self.addresses.iter().position(|known| *known == target).unwrap_or_else(|| {
                    self.addresses.push(target);
                    self.addresses.len() - 1
                });
            } else if !is_temporary(error) && !failure.is_refused_login() {
                result = Err(ClientError::Refused(error.clone()));
            }
        }
        if let Failure::Separate(why) = &failure
            && !matches!(self.failures.get(&index), Some(Failure::Separate(_)))
        {
            console::note(format_args!("warning: {why}"));
        }
        self.failures.insert(index, failure);
        result
    }
}

/// Whether another node, or a later attempt, may not have this error.
pub(super) fn is_temporary(error: &str) -> bool {
    TEMPORARY_ERRORS.iter().any(|start| error.starts_with(start))
}
