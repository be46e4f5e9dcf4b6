//! [`Network`]: what the connections between this node and the others need.

use super::cluster_port::{Handshakes, KnownAddresses};
use super::names::LaggingNames;
use super::node_file::NodeFile;
use super::peers::Queues;
use super::relocation::AvoidedAddresses;
use crate::config::Config;
use crate::node::net::tls::PeerTls;
use parking_lot::Mutex;

pub(super) struct Network {
    /// See [`Config::cluster_secrets`].
    pub(super) secrets: Vec<Vec<u8>>,
    /// For new connections; `None` if none uses TLS.
    pub(super) tls: Mutex<Option<PeerTls>>,

    // For the connections that this node opens.
    pub(super) queues: Queues,
    pub(super) avoided: AvoidedAddresses,
    pub(super) lagging_names: Mutex<LaggingNames>,

    // For those that it accepts.
    pub(super) handshakes: Handshakes,
    pub(super) known_addresses: KnownAddresses,
}

impl Network {
    pub(super) fn new(config: &Config, file: &NodeFile) -> Result<Self, String> {
        Ok(Self {
            secrets: config.cluster_secrets(),
            tls: Mutex::new(PeerTls::new(config)?),
            queues: Queues::default(),
            avoided: AvoidedAddresses::default(),
            lagging_names: Mutex::new(file.lagging_names.clone()),
            handshakes: Handshakes::default(),
            known_addresses: KnownAddresses::default(),
        })
    }
}
