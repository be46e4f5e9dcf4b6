//! `--restore-users`: the way out if no user of the cluster may run ACL any more. The node sends the users of its own
//! files to the leader, which gives them to all nodes.

use super::Cluster;
use super::operations::{OK, RESTORE_USERS, Request, Running};
use crate::database::command::CommandError;
use crate::execution::engine::Engine;
use crate::node::net::SharedServer;
use crate::storage::journal::Ticket;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long the change may take until it is committed.
const LIMIT: Duration = Duration::from_secs(10);
/// The pause between two looks at the journal.
const PAUSE: Duration = Duration::from_millis(10);

impl Cluster {
    /// Gives all nodes the users of this node's files, as soon as a node leads.
    pub(super) async fn restore_users(self: &Arc<Self>, shared: &Arc<SharedServer>) {
        let mut users = Vec::new();
        while !shared.try_with_engine(|engine| users = engine.file_users().lines_for_file().join(&b'\n')) {
            sleep(PAUSE).await;
        }
        let argv: [&[u8]; 3] = [b"ACL", b"RESTORE", &users];
        loop {
            let reply = RESTORE_USERS.run(&argv, self, shared).await;
            if reply == OK {
                tracing::warn!("All nodes have the users of this node's files now. Start it without --restore-users");
                return;
            }
            let why = String::from_utf8_lossy(&reply);
            tracing::warn!(limited = true, "Cannot restore the users yet: {}", why.trim_start_matches('-').trim_end());
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// On the leader: gives all nodes the users that another one has sent.
pub(super) fn restore_users(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let mut restored = Err(CommandError::Text("ERR A slow script runs on the leader"));
        request.shared.try_with_engine(|engine: &mut Engine| restored = engine.restore_users(request.args[0]));
        let change = Ticket { position: restored?, read_index_id: 0 };
        let committed = timeout(LIMIT, async {
            while !change.is_covered_by(request.shared.commits.committed()) {
                sleep(PAUSE).await;
            }
        });
        committed.await.map_err(|_| CommandError::Text("ERR No majority has confirmed the change yet"))?;
        Ok(OK.to_vec())
    })
}
