//! The [`Environment`] of the engine in a running server: threads, sockets, log and process title.

use super::listener::ListenerHandle;
use super::{logging, migrate_client, title};
use crate::config::{Config, LogLevel};
use crate::database::keyspace::{Garbage, PendingGarbage};
use crate::execution::engine::{Environment, ListenError, MigrateBatch, MigrateReply};
use crate::node::net::{io_thread, request_shutdown};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::Builder;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;

/// How long all clients wait for [`Environment::run_disk_access`].
const DISK_WAIT_MAX: Duration = Duration::from_millis(500);

pub(super) struct ServerProcess {
    pub(super) listeners: Arc<ListenerHandle>,
    /// Notified when the engine needs a link to its source.
    pub(super) link_requests: Arc<Notify>,
    /// Sends the exit status to the thread that has started the server.
    exit: UnboundedSender<i32>,
    /// Sends large values to a thread that frees them, so that clients do not wait.
    lazy_free: Sender<PendingGarbage>,
}

impl ServerProcess {
    pub(super) fn new(exit: UnboundedSender<i32>) -> Self {
        let (lazy_free, garbage) = channel::<PendingGarbage>();
        // If the thread cannot start, the receiver is dropped. Then `discard` frees values itself.
        let started = Builder::new().name("lazy-free".to_owned()).spawn(move || garbage.into_iter().for_each(drop));
        if let Err(error) = started {
            tracing::warn!("Cannot start the thread that frees memory: {error}");
        }
        Self { listeners: Arc::default(), link_requests: Arc::default(), exit, lazy_free }
    }
}

impl Environment for ServerProcess {
    fn discard(&self, garbage: Garbage) {
        // Without the thread, `send` returns the garbage in an error, and `drop` frees it here.
        drop(self.lazy_free.send(PendingGarbage::new(garbage)));
    }

    fn hand_over_connections(&self) {
        io_thread::hand_over_connections();
    }

    fn shut_down(&self, status: i32) {
        // Closed first, because the client that sent SHUTDOWN may reconnect at once.
        self.listeners.close();
        // Fails only if the server is exiting already.
        let _ = self.exit.send(status);
    }

    fn begin_shutdown(&self) {
        request_shutdown();
    }

    fn set_log_level(&self, level: LogLevel) {
        logging::set_level(level);
    }

    fn run_in_background(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        Builder::new().name("background".to_owned()).spawn(work).map(drop)
    }

    fn run_disk_access(&self, work: Box<dyn FnOnce() + Send>) {
        let (running, ended) = channel::<()>();
        // If the thread cannot start, `running` is dropped, too.
        let _ = self.run_in_background(Box::new(move || {
            work();
            drop(running);
        }));
        if ended.recv_timeout(DISK_WAIT_MAX) == Err(RecvTimeoutError::Timeout) {
            let waited_ms = DISK_WAIT_MAX.as_millis();
            tracing::warn!(limited = true, "The disk has not answered within {waited_ms} ms; the server continues");
        }
    }

    fn listen(&self, config: &Config, renew_tls: bool) -> Result<(), ListenError> {
        self.listeners.listen(config, renew_tls)
    }

    fn set_title(&self, config: &Config) {
        title::set_title(config);
    }

    fn request_source_link(&self) {
        self.link_requests.notify_one();
    }

    fn send_migrate(&self, batch: &MigrateBatch) -> MigrateReply {
        migrate_client::send_migrate(batch)
    }
}
