//! The clients that hold locks. A leader passes these types to its successor, which may have another version.

use crate::base::secrets::hash_unless_host_name;
use crate::lock::LockName;
use crate::lock::quoted;
use crate::protocol::request::ClientId;
use borsh::{BorshDeserialize, BorshSerialize};
use std::fmt;

/// The name of the connections of `holdfast unlock`. Each release on such a connection is forced.
pub(crate) const UNLOCK_CLIENT_NAME: &[u8] = b"holdfast-unlock";
/// The name of the connection on which `holdfast migrate` copies locks. It stands for their holders, which are unknown.
pub(crate) const MIGRATE_CLIENT_NAME: &[u8] = b"holdfast-migrate";

/// A client, as CLIENT LIST shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct ClientLabel {
    pub(crate) id: ClientId,
    pub(crate) addr: String,
    pub(crate) name: Vec<u8>,
    /// `None` for the default user.
    pub(crate) user: Option<Vec<u8>>,
    /// Equal for clients with the same `lib-name`, on all nodes.
    pub(crate) library_hash: u64,
}

impl ClientLabel {
    pub(crate) fn user_name(&self) -> &[u8] {
        self.user.as_deref().unwrap_or(b"default")
    }

    /// With its name as the log shows it.
    pub(crate) fn redacted(self) -> Self {
        Self { name: hash_unless_host_name(&self.name), ..self }
    }
}

/// For the log.
impl fmt::Display for ClientLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {} {}", self.addr, quoted(&hash_unless_host_name(&self.name)))
    }
}

/// The holds of one client, for the next leader.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct HandedHolds {
    /// It may have disconnected. `None` if it is unknown: the next leader may remember an outdated one.
    pub(crate) client: Option<ClientLabel>,
    /// Locks and hold keys.
    pub(crate) keys: Vec<LockName>,
}
