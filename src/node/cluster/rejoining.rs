//! The setting `cluster-rejoin`: a node without usable files returns as a new member, with no step of an administrator.
//!
//! The node only offers this, in its [`Statement`]. The leader decides, so nothing happens to a cluster that has lost
//! its majority. The node always has a new id, because its former self may have voted and confirmed entries.

use super::Cluster;
use super::bootstrap::{Answer, Statement};
use super::node_file::NodeFile;
use crate::config::{Config, NodeAddress};
use crate::database::command::CommandError;
use crate::execution::engine::EarlierData;
use crate::node::net::ClusterNode;
use crate::storage::journal::NodeId;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The directory in `dir` for the files of a retired node.
const SET_ASIDE: &str = "set-aside";
/// The pause between two searches for empty nodes.
const SEARCH_PAUSE: Duration = Duration::from_secs(1);

/// Moves the data of a retired node away, and returns the file of a new node.
///
/// # Errors
/// A file cannot be moved or written. The text is complete.
pub(super) fn set_files_aside(config: &Config, retired: &NodeFile) -> Result<NodeFile, String> {
    let target = config.dir.join(SET_ASIDE).join(format!("{:016x}", retired.node));
    let path = target.display();
    move_data(config, &target).map_err(|error| format!("Cannot move the files of this node to {path}: {error}"))?;
    // Last, so that a start after a crash continues the move.
    let file = retired.successor()?;
    file.save_instead_of(retired)?;
    tracing::warn!("This node starts as a new node. Its earlier files are in {path}, and you can delete them");
    Ok(file)
}

/// Also deletes what earlier nodes have set aside, because that would fill the disk in the end.
fn move_data(config: &Config, target: &Path) -> io::Result<()> {
    let parent = config.dir.join(SET_ASIDE);
    // The files leave the directory of the log, which has kept other users out.
    fs::DirBuilder::new().recursive(true).mode(0o700).create(target)?;
    for entry in fs::read_dir(&parent)? {
        let path = entry?.path();
        if path != target && path.is_dir() {
            fs::remove_dir_all(path)?;
        }
    }
    for path in EarlierData::files(config)? {
        fs::rename(&path, target.join(path.file_name().unwrap_or_default()))?;
    }
    let dirs = [target, &parent, &config.journal_dir(), &config.dir];
    dirs.into_iter().filter(|dir| dir.exists()).try_for_each(|dir| File::open(dir)?.sync_all())
}

impl Cluster {
    /// While this node leads, replaces each member at whose address an empty node offers that. Runs until the process
    /// ends.
    pub(super) async fn replace_emptied_members(self: Arc<Self>) {
        loop {
            sleep(SEARCH_PAUSE).await;
            for (member, address) in self.named_nodes() {
                if self.leads() && member != self.node && !self.network.queues.is_connected(member) {
                    self.replace_if_emptied(member, &address).await;
                }
            }
        }
    }

    async fn replace_if_emptied(self: &Arc<Self>, member: NodeId, address: &NodeAddress) {
        let Answer::Other(Statement { node, rejoins: true, membership: None, .. }) = self.ask(address).await else {
            return;
        };
        if self.address(node).is_some() {
            // It is a member, and does not know that yet.
            return;
        }
        let replaced = async {
            let (node, stated) = self.find_new_node(address).await?;
            // While DNS lags, the name of a member can lead to a node that announces another one.
            if stated.host.eq_ignore_ascii_case(&address.host) {
                self.add_member(node, stated, Some(member)).await?;
            }
            Ok::<_, CommandError>(())
        };
        if let Err(error) = replaced.await {
            tracing::warn!(limited = true, "Cannot replace node {} by the new node there: {error}", self.name(member));
        }
    }
}
