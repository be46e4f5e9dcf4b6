//! Opens the log of this node: at the start of the server, or when the node has become a member.

use super::node_file::NodeFile;
use super::retirement::HOW_TO_REPLACE;
use super::{Cluster, backup, node_file};
use crate::base::allocator::release_free_memory;
use crate::base::time::LoggedTime;
use crate::config::Config;
use crate::execution::engine::{DataSource, DirectoryGuard, EarlierData, StoredData, open_member_journal};
use crate::execution::planned_failover::timeline::duration;
use crate::node::net::tls::PeerTls;
use crate::storage::journal::{Journal, Memory, Wal};
use crate::storage::replication::{Membership, RaftOptions};
use rand::TryRng;
use rand::rngs::SysRng;
use std::sync::Arc;

/// For `--check-config`: fails if a node would refuse to start with its files. Changes none of them.
pub(crate) fn check_node_files(config: &Config) -> Result<(), String> {
    if !config.is_clustered() {
        return Ok(());
    }
    match NodeFile::find(config)? {
        Some(NodeFile { retirement: Some(_), .. }) if config.rejoins_cluster() => {}
        Some(NodeFile { retirement: Some(retirement), .. }) => return Err(retirement.explain(false)),
        Some(file) if file.membership.is_some() => check_log_exists(config, &file)?,
        _ => check_no_node_log(config)?,
    }
    PeerTls::new(config).map(drop)
}

/// For a node that is no member yet.
fn check_no_node_log(config: &Config) -> Result<(), String> {
    if node_file::has_node_log(config) {
        return Err(format!(
            "The journal in {} belongs to a node, but {} is not the file of that node. Restore the file, or \
             replace the node: {HOW_TO_REPLACE}",
            config.journal_dir().display(),
            config.dir.join(&config.cluster.config_file).display()
        ));
    }
    Ok(())
}

fn check_log_exists(config: &Config, file: &NodeFile) -> Result<(), String> {
    if file.has_log && !Wal::exists(&config.journal_dir()) {
        let dir = config.journal_dir();
        return Err(format!(
            "The journal of this node is missing in {}. Without it, the node may have forgotten its Raft vote. \
             Restore it, or replace the node: {HOW_TO_REPLACE}",
            dir.display()
        ));
    }
    Ok(())
}

impl Cluster {
    /// The journal at the start of the server: the log of this node, or nothing until the cluster is bootstrapped.
    /// `check_data` loads the data of a single server.
    ///
    /// # Errors
    /// The log cannot be opened, or the log of a single server cannot be loaded.
    pub(crate) fn open_journal(
        self: &Arc<Self>,
        config: &Config,
        guard: &DirectoryGuard,
        check_data: fn(&Config) -> Result<(), String>,
    ) -> Result<(Box<dyn Journal>, LoggedTime), String> {
        if self.member.statement.lock().membership.is_none() {
            check_no_node_log(config)?;
            match StoredData::find(config).choose()? {
                DataSource::Nothing if self.member.statement.lock().data != EarlierData::Journal => {}
                // Load it first: after the bootstrap no single server can use it, and `databases` cannot change.
                DataSource::Nothing | DataSource::Journal => check_data(config)?,
                _ => {
                    backup::import(config, guard)?;
                    self.member.statement.lock().data = EarlierData::Journal;
                }
            }
            // The threads that start next would keep the memory of these data, and the node loads them once more.
            release_free_memory();
            return Ok((Box::new(Memory::following()), LoggedTime::default()));
        }

        let log = self.open_log(config, guard)?;
        self.avoid_former_addresses();
        self.connect_members();
        let time = log.logged_time();
        Ok((Box::new(log), time))
    }

    /// Opens the log of this node. [`Cluster::connect_members`] must follow.
    pub(super) fn open_log(self: &Arc<Self>, config: &Config, guard: &DirectoryGuard) -> Result<Wal, String> {
        let mut file = self.member.file.lock();
        check_log_exists(config, &file)?;

        let cluster = Arc::downgrade(self);
        let send = move |node, message| {
            if let Some(cluster) = cluster.upgrade() {
                cluster.network.queues.send(node, message);
            }
        };
        let seed = SysRng.try_next_u64().map_err(|error| format!("No randomness: {error}"))?;
        let is_first_leader = file.membership.as_ref().is_some_and(|membership| membership.seed == self.node);
        let options = RaftOptions::new(self.node, self.initial_members(), seed)
            .with_election_timeout(duration(self.timeouts.election_ms));
        let options = RaftOptions { is_first_leader, former: file.former, ..options };
        let log = open_member_journal(config, guard, Membership { options, send: Arc::new(send) })?;

        let cluster = Arc::downgrade(self);
        log.node().expect("it is a member").send_long_entries_with(move |node, parts| {
            if let Some(cluster) = cluster.upgrade() {
                cluster.network.queues.send_parts(node, parts);
            }
        });

        if !file.has_log {
            file.has_log = true;
            file.save()?;
        }
        if self.initial_members().contains(self.node) {
            self.member.since_entry.get_or_init(|| 0);
        }

        let node = log.node().expect("it is the log of a node");
        node.expect_loading();
        node.limit_backlog(config.backlog_bytes_max());
        assert!(self.log.set(node).is_ok(), "the log is opened once");
        Ok(log)
    }

    /// See [`Engine::set_token_floor`](crate::execution::engine::Engine::set_token_floor).
    pub(crate) fn token_floor(&self) -> u64 {
        self.member.file.lock().token_floor
    }

    pub(super) fn connect_members(self: &Arc<Self>) {
        self.expect_election();
        self.follow_members();
        self.threads.cluster.spawn(Arc::clone(self).return_to_names());
    }
}
