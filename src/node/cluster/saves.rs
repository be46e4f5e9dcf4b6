//! Carries SAVE, BGSAVE and LASTSAVE from the leader back to the follower that has the client.
//!
//! The leader opens a connection for each order. It sends the entry up to which the file must have all changes, or
//! `None` for LASTSAVE. The follower answers with one [`SaveOutcome`], and with another when a save that it has begun
//! ends. Its reports (`reports.rs`) say the same to all nodes.

use super::peers::{receive, send};
use super::{Cluster, ConnectionKind, PeerStream};
use crate::base::limits::CLUSTER_OPERATION_TIMEOUT;
use crate::execution::engine::Engine;
use crate::execution::engine::persistence::follower_saves::{
    Followers, SaveCommand, SaveOrder, SaveOutcome, SaveStatus,
};
use crate::node::net::SharedServer;
use crate::storage::journal::NodeId;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

const CHECK_PAUSE: Duration = Duration::from_millis(20);

/// What the engine of the leader sees of the other nodes.
struct OtherNodes {
    cluster: Arc<Cluster>,
    shared: Arc<SharedServer>,
}

impl Followers for OtherNodes {
    fn order_save(&self, order: SaveOrder) {
        self.cluster.threads.cluster.spawn(Arc::clone(&self.cluster).order_save(order, Arc::clone(&self.shared)));
    }

    fn save_status(&self, node: NodeId) -> Option<SaveStatus> {
        self.cluster.reports.save_status(node)
    }
}

impl Cluster {
    pub(crate) fn followers(self: &Arc<Self>, shared: &Arc<SharedServer>) -> Box<dyn Followers> {
        Box::new(OtherNodes { cluster: Arc::clone(self), shared: Arc::clone(shared) })
    }

    async fn order_save(self: Arc<Self>, order: SaveOrder, shared: Arc<SharedServer>) {
        let lost = |error: io::Error| Err(format!("ERR The leader has no answer from this node: {error}"));
        let saves = order.command != SaveCommand::LastSave;
        let asked = async {
            let entry = timeout(CLUSTER_OPERATION_TIMEOUT, until(&shared, move |engine| engine.entry_to_save(order)));
            let committed = if saves { Some(entry.await?) } else { None };
            let mut stream = self.connect(order.node, ConnectionKind::Save).await?;
            send(&mut stream, &committed).await?;
            Ok((receive::<SaveOutcome>(&mut stream).await?, Some(stream)))
        };
        let (began, stream) = asked.await.unwrap_or_else(|error| (lost(error), None));
        let stream = stream.filter(|_| began.is_ok() && saves);
        if saves {
            self.wait_for_report(order.node).await;
        }
        until(&shared, move |engine| engine.can_end_waits().then(|| engine.follower_save_began(order, &began))).await;

        let Some(mut stream) = stream else { return };
        let ended = receive(&mut stream).await.unwrap_or_else(lost);
        self.wait_for_report(order.node).await;
        until(&shared, move |engine| engine.can_end_waits().then(|| engine.follower_save_ended(order, &ended))).await;
    }

    /// The client's next INFO must agree with the reply that it is about to get.
    async fn wait_for_report(&self, node: NodeId) {
        // It fails only if the node cannot be reached, and then its client loses the connection.
        let _ = self.reports.ask_now(node).await;
    }

    /// Runs an order of the leader.
    pub(super) async fn run_save(
        self: &Arc<Self>,
        mut stream: PeerStream,
        shared: &Arc<SharedServer>,
    ) -> io::Result<()> {
        let Some(committed) = receive::<Option<u64>>(&mut stream).await? else {
            let last_save_s = until(shared, |engine| Some(engine.persistence().saves().last_save_s)).await;
            return send(&mut stream, &SaveOutcome::Ok(last_save_s)).await;
        };

        // Entries are applied under the lock of the engine, so State has all that count as applied.
        let log = self.log.get().ok_or(io::ErrorKind::NotConnected)?.clone();
        let applied = until(shared, move |_| (!log.is_loading() && log.has_applied(committed)).then_some(()));
        let began = match timeout(CLUSTER_OPERATION_TIMEOUT, applied).await {
            Ok(()) => until(shared, Engine::begin_ordered_save).await,
            Err(_) => Err("ERR This node lags behind the leader, so its file would be out of date".to_owned()),
        };
        self.publish_save_status(shared).await;
        send(&mut stream, &began).await?;

        if began.is_ok() {
            let ended = until(shared, |engine| engine.persistence().background_save_outcome()).await;
            self.publish_save_status(shared).await;
            send(&mut stream, &ended).await?;
        }
        Ok(())
    }

    async fn publish_save_status(self: &Arc<Self>, shared: &Arc<SharedServer>) {
        let cluster = Arc::clone(self);
        let publish = move |engine: &mut Engine| {
            cluster.follow_saves(engine);
            Some(())
        };
        until(shared, publish).await;
    }

    /// Keeps the status of this node's save for the next reports. Under the lock of the engine, so that no older status
    /// replaces a newer one.
    pub(crate) fn follow_saves(&self, engine: &Engine) {
        self.reports.set_save_status(engine.save_status());
    }
}

/// Repeats `attempt` until it has a result. It runs on another thread, because Raft must not wait for the engine.
async fn until<T: Send + 'static>(
    shared: &Arc<SharedServer>,
    attempt: impl Fn(&mut Engine) -> Option<T> + Clone + Send + 'static,
) -> T {
    loop {
        let (shared, attempt) = (Arc::clone(shared), attempt.clone());
        let attempted = spawn_blocking(move || {
            let mut result = None;
            shared.with_engine(|engine| result = attempt(engine));
            result
        });
        match attempted.await {
            Ok(Some(result)) => return result,
            _ => sleep(CHECK_PAUSE).await,
        }
    }
}
