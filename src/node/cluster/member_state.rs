//! [`MemberState`]: this node as a member of its cluster. `formation.rs` begins it, and `members.rs` keeps it current.

use super::bootstrap::Statement;
use super::formation::first_statement;
use super::node_file::NodeFile;
use crate::config::Config;
use crate::execution::acl::Users;
use crate::storage::replication::Members;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;

pub(super) struct MemberState {
    /// What this node tells others that ask. It has the addresses at which this node reaches the members.
    pub(super) statement: Mutex<Statement>,
    /// What a restart must know of that.
    pub(super) file: Mutex<NodeFile>,
    /// The members that this node has found in its log.
    pub(super) logged_members: Mutex<Arc<Members>>,
    /// A committed entry as of which this node is a member, once it knows one.
    pub(super) since_entry: OnceLock<u64>,
    /// The users of this node's files, once their logins need no further check.
    pub(super) own_users: Mutex<Option<Arc<Users>>>,
    /// Notified when this node must stop for good.
    pub(super) retirement: Notify,
}

impl MemberState {
    pub(super) fn new(config: &Config, file: NodeFile) -> Self {
        Self {
            statement: Mutex::new(first_statement(config, &file)),
            since_entry: file.member_at.map(OnceLock::from).unwrap_or_default(),
            file: Mutex::new(file),
            logged_members: Mutex::default(),
            own_users: Mutex::default(),
            retirement: Notify::new(),
        }
    }
}
