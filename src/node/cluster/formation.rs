//! Asks the other nodes until this one belongs to a cluster, and opens its log then.

use super::bootstrap::{Announced, Answer, Decision, Membership, Statement, decide, found, member_at};
use super::bootstrap_permission::{BootstrapPermission, explain_refusal, has_cluster};
use super::connecting::is_own;
use super::node_file::NodeFile;
use super::peers::read_frame;
use super::{Cluster, ConnectionKind, list};
use crate::config::{Config, NodeAddress};
use crate::execution::engine::EarlierData;
use crate::node::net::SharedServer;
use crate::node::net::tls::Side;
use crate::storage::replication::NodeHandle;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// The pause between two rounds of questions.
const ROUND: Duration = Duration::from_millis(200);
/// After so many rounds, the log repeats what is missing.
const ROUNDS_PER_NOTE: u32 = 25;
/// No statement is longer.
const STATEMENT_BYTES_MAX: u32 = 64 << 10;

/// How this node may become a member.
pub(super) struct Formation {
    /// The addresses in `cluster-nodes`.
    pub(super) listed: Vec<NodeAddress>,
    /// Whether this node takes part in a new cluster without the permission of an administrator.
    pub(super) bootstraps: bool,
    pub(super) permission: Mutex<BootstrapPermission>,
    /// The setting `cluster-rejoin`.
    pub(super) rejoins: bool,
    /// `--restore-users`.
    pub(super) restores_users: bool,
}

impl Formation {
    pub(super) fn new(config: &Config, file: &NodeFile) -> Self {
        Self {
            listed: config.cluster_nodes(),
            bootstraps: config.bootstraps_cluster() && !file.was_member,
            permission: Mutex::default(),
            rejoins: config.rejoins_cluster(),
            restores_users: config.restore_users,
        }
    }
}

/// What the node says at its start.
pub(super) fn first_statement(config: &Config, file: &NodeFile) -> Statement {
    let host = config.cluster.announce_ip.split_whitespace().next().unwrap_or_default().to_owned();
    let (port, cluster_port) = (config.cluster.announce_port, config.cluster.announce_bus_port);
    Statement {
        node: file.node,
        databases: config.databases,
        data: if file.membership.is_none() { EarlierData::find(config) } else { EarlierData::Absent },
        ports: [config.main_port(), config.cluster_port()],
        announced: Announced { host, port, cluster_port },
        found: Default::default(),
        membership: file.membership.clone(),
        committed_members: None,
        rejoins: config.rejoins_cluster() && !file.was_copy,
        allows_bootstrap: false,
    }
}

/// Why the cluster port of another node cannot be used, and what to check.
pub(super) fn explain(error: &io::Error, port: u16) -> String {
    let why = Side::Node.explain(error);
    match error.kind() {
        io::ErrorKind::ConnectionRefused => format!(
            "{why}. Check that holdfast is running there with the option `cluster-nodes`, that its `bind` includes \
             this address, and that its `cluster-port` is {port}"
        ),
        io::ErrorKind::TimedOut => format!("{why}. Check the address, and that no firewall blocks port {port}"),
        io::ErrorKind::UnexpectedEof => {
            "it closes the connection. Its log may say why. Check that `tls-cluster` is the same on all nodes"
                .to_owned()
        }
        _ => why,
    }
}

impl Cluster {
    /// Bootstraps or joins a cluster, unless this node belongs to one. The server continues without one until then.
    pub(crate) fn form(self: &Arc<Self>, shared: &Arc<SharedServer>) {
        self.threads.cluster.spawn(Arc::clone(self).watch_retirement(Arc::clone(shared)));
        self.threads.operations.spawn(Arc::clone(self).replace_emptied_members());
        self.threads.cluster.spawn(Arc::clone(self).forget_removed_nodes());
        self.threads.cluster.spawn(Arc::clone(self).follow_reports());
        self.threads.cluster.spawn(Arc::clone(self).log_missing_leader());
        self.threads.forwarding.spawn(Arc::clone(self).serve_while_loading(Arc::clone(shared)));
        self.threads.forwarding.spawn(Arc::clone(self).watch_silence(Arc::clone(shared)));
        self.threads.operations.spawn(Arc::clone(self).place_leader(Arc::clone(shared)));
        if self.formation.restores_users {
            let (cluster, shared) = (Arc::clone(self), Arc::clone(shared));
            self.threads.sentinel.spawn(async move { cluster.restore_users(&shared).await });
        }
        let (cluster, shared) = (Arc::clone(self), Arc::clone(shared));
        if self.log.get().is_some() {
            self.threads.cluster.spawn(async move { cluster.find_moved_nodes().await });
            return;
        }
        self.threads.cluster.spawn(async move {
            let membership = cluster.find_members().await;
            // On another thread, because the disk may be slow.
            let joined = spawn_blocking(move || {
                if let Err(error) = membership.and_then(|membership| cluster.join(membership, &shared)) {
                    tracing::error!("{error}");
                    shared.with_engine(|engine| engine.shut_down(1));
                }
            });
            // A panic has ended the process.
            let _ = joined.await;
        });
    }

    /// Asks all listed nodes until they agree. Fails if the file of this node is replaced meanwhile.
    async fn find_members(self: &Arc<Self>) -> Result<Membership, String> {
        // Several, because the reason of a failed connection may alternate.
        let (mut noted, mut rounds) = (BTreeSet::new(), 0);
        loop {
            let questions: Vec<_> = self
                .formation
                .listed
                .iter()
                .map(|address| {
                    let (cluster, address) = (Arc::clone(self), address.clone());
                    self.threads.cluster.spawn(async move {
                        let answer = cluster.ask(&address).await;
                        (address, answer)
                    })
                })
                .collect();
            let mut answers = Vec::new();
            for question in questions {
                answers.extend(question.await);
            }
            let file = self.member.file.lock().clone();
            spawn_blocking(move || file.check_not_replaced()).await.unwrap_or(Ok(()))?;
            let may_bootstrap = self.may_bootstrap(&answers);
            let statement = {
                let mut statement = self.member.statement.lock();
                statement.found = found(self.node, &answers).filter(|_| may_bootstrap).unwrap_or_default();
                statement.clone()
            };
            match decide(&statement, &answers) {
                Decision::Join(membership) => {
                    if let Some(number) = member_at(self.node, &answers) {
                        self.member.since_entry.get_or_init(|| number);
                    }
                    return Ok(membership);
                }
                Decision::Wait(why) => {
                    let why = if may_bootstrap || has_cluster(&answers) { why } else { explain_refusal(&answers) };
                    self.formation.permission.lock().obstacle.clone_from(&why);
                    if rounds >= ROUNDS_PER_NOTE {
                        (noted, rounds) = (BTreeSet::new(), 0);
                    }
                    if !noted.contains(&why) {
                        tracing::warn!("Waiting for the cluster: {why}");
                        noted.insert(why);
                    }
                }
            }
            rounds += 1;
            sleep(ROUND).await;
        }
    }

    /// What this node answers to [`Cluster::ask`].
    pub(super) fn answer(&self) -> String {
        let dated = self.log.get().map(NodeHandle::dated_members);
        let committed_members = dated.map(|(number, members)| (number, members.iter().map(|(node, _)| node).collect()));
        Statement { committed_members, ..self.member.statement.lock().clone() }.encode()
    }

    pub(super) async fn ask(&self, address: &NodeAddress) -> Answer {
        let asked = async {
            let (mut stream, _) = self.dial(address, None, &ConnectionKind::Bootstrap).await?;
            let text = read_frame(&mut stream, STATEMENT_BYTES_MAX).await?;
            let statement = std::str::from_utf8(&text).ok().and_then(Statement::decode);
            statement.ok_or(io::Error::new(io::ErrorKind::InvalidData, "its answer is invalid"))
        };
        match asked.await {
            Ok(statement) => Answer::Other(statement),
            Err(error) if is_own(&error) => Answer::Own,
            Err(error) => Answer::Missing(explain(&error, address.cluster_port)),
        }
    }

    /// Stores the membership, and gives the log to the engine.
    fn join(self: &Arc<Self>, membership: Membership, shared: &SharedServer) -> Result<(), String> {
        tracing::info!("This node belongs to a cluster of {} nodes", membership.nodes.len());
        {
            let mut file = self.member.file.lock();
            file.membership = Some(membership.clone());
            file.listed = list(&self.formation.listed);
            file.member_at = self.member.since_entry.get().copied();
            file.directory = file.current_directory();
            file.save()?;
        }
        self.member.statement.lock().membership = Some(membership);
        shared.load_data(|engine| {
            engine.join_cluster(|config, guard| self.open_log(config, guard).inspect(|_| self.connect_members()))
        })
    }
}
