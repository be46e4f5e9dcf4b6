//! Serves clients while the engine loads its data: at the start, after a deposition, and after a snapshot of the
//! leader.
//!
//! The engine is locked for seconds then, and its I/O threads wait. Forwarding needs neither. At the start the node
//! also lacks the users of the cluster, and those of its files may be outdated. So only the leader checks logins.

use super::forwarding::LeaderRoute;
use super::{ClientOrigin, Cluster};
use crate::execution::session::Attachment;
use crate::node::net::SharedServer;
use crate::node::net::frames::FrameReader;
use crate::storage::replication::NodeHandle;
use socket2::SockRef;
use std::io;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

const CHECK_PAUSE: Duration = Duration::from_millis(20);

impl Cluster {
    /// Whether the engine has loaded its data once, and so has the stored users.
    pub(crate) fn has_users(&self) -> bool {
        *self.start.has_users.borrow()
    }

    /// Returns once [`Cluster::has_users`].
    pub(crate) async fn wait_for_users(&self) {
        // Fails only without the sender, which the cluster owns.
        let _ = self.start.has_users.subscribe().wait_for(|has_users| *has_users).await;
    }

    /// The engine has loaded its data for the first time.
    pub(crate) fn note_loaded(&self) {
        self.start.has_users.send_replace(true);
    }

    /// Does what the engine cannot while it loads: follows the leader, and closes the connections of a leadership that
    /// has ended, so that their clients connect again. Runs until the process ends.
    pub(super) async fn serve_while_loading(self: Arc<Self>, shared: Arc<SharedServer>) {
        let is_loading = || self.log.get().is_some_and(NodeHandle::loads_as_follower);
        loop {
            sleep(CHECK_PAUSE).await;
            if !is_loading() {
                continue;
            }
            self.set_leadership(false);
            let mut links = shared.links();
            // Other nodes close the connections that they forward. Those of a planned failover go to the next leader.
            links.retain(|link| link.session.info.lock().forwarded_by.is_none());
            links.retain(|link| matches!(link.session.attachment(), Attachment::Fixed | Attachment::Movable));
            // Asked again, because the connections could otherwise be those of a new leadership.
            if is_loading() {
                for link in links {
                    link.session.interrupt_for_node();
                    // An error means that the socket is closed already. An agent leaves a silent node by itself.
                    let _ = link.writer.socket().map(|socket| SockRef::from(&socket).shutdown(Shutdown::Both));
                    link.wake();
                }
            }
        }
    }

    /// Whether the leader makes new clients log in. `None` if no leader says so in time.
    pub(super) async fn asks_for_login(self: &Arc<Self>, origin: &ClientOrigin, shared: &SharedServer) -> Option<bool> {
        let LeaderRoute::Peer(_, mut leader) = self.find_leader_for(origin).await? else {
            return Some(shared.atomics.has_password.load(Ordering::Relaxed));
        };
        let ping = async {
            leader.write_all(b"PING\r\n").await?;
            leader.flush().await?;
            let mut start = [0; 7];
            FrameReader::new(leader).read_exact(&mut start).await?;
            io::Result::Ok(start)
        };
        match &timeout(self.leader_timeout(), ping).await.ok()?.ok()? {
            b"-NOAUTH" => Some(true),
            b"+PONG\r\n" => Some(false),
            _ => None,
        }
    }
}
