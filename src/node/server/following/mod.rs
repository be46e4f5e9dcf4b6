//! The link to the Redis server that this one follows after REPLICAOF (`execution/engine/following/`).
//!
//! A link is one thread with blocking sockets. It reads from the source only as fast as the engine stores batches, so
//! the source buffers what this server cannot take yet. `connection.rs` connects and logs in, `clock.rs` reads the time
//! of the source, `sync.rs` speaks the replication protocol, and `target.rs` is the way to the engine.

mod clock;
mod connection;
mod sync;
mod target;

use crate::base::limits::SOURCE_RETRY;
use crate::database::exchange::SourceBatch;
use crate::database::keyspace::SourceProgress;
use crate::node::net::SharedServer;
use crate::node::net::threads::STACK_BYTES;
use std::sync::Arc;
use std::thread::{Builder, sleep};
use target::{Interruption, Target};
use tokio::sync::Notify;

/// Starts a link each time that the engine asks for one. After a failure, the engine asks again with its next tick.
pub(super) async fn start_links(shared: Arc<SharedServer>, requests: Arc<Notify>) {
    loop {
        requests.notified().await;
        let Some(target) = Target::begin(&shared) else { continue };
        // The thread compiles the functions of the source.
        let thread = Builder::new().name("source".to_owned()).stack_size(STACK_BYTES);
        if let Err(error) = thread.spawn(move || run_link(&target)) {
            tracing::warn!(limited = true, "Cannot start the thread that follows the source: {error}");
        }
    }
}

/// Connects again and again, until the link ends.
fn run_link(target: &Target) {
    loop {
        let Err(interruption) = sync::follow(target);
        match interruption {
            Interruption::Ended => return,
            Interruption::Failed(error) => target.report(error),
            Interruption::Unusable(why) => {
                // This batch ends the link.
                let _ = target.store(&SourceBatch::of(SourceProgress::Stopped { why }), || ());
                return;
            }
        }
        sleep(SOURCE_RETRY);
    }
}
