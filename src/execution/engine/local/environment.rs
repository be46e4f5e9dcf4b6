//! The interface between the engine and the process that it runs in.

use crate::config::{Config, LogLevel};
use crate::database::keyspace::Garbage;
use std::io;

/// What the engine needs from the process: sockets, logging and threads. The default methods are for tests: they free
/// memory at once, never end the process and use no network.
pub(crate) trait Environment: Send + Sync {
    /// Frees large values on another thread.
    fn discard(&self, _garbage: Garbage) {}

    /// Moves the other connections of this thread to another thread, because a script has run for longer than
    /// `busy-reply-threshold`.
    fn hand_over_connections(&self) {}

    /// Closes the sockets and ends the process with this exit status.
    fn shut_down(&self, _status: i32) {}

    /// Does what SIGTERM does.
    fn begin_shutdown(&self) {}

    /// CONFIG SET loglevel.
    fn set_log_level(&self, _level: LogLevel) {}

    /// Runs work that waits for the disk or the network on a new thread.
    ///
    /// # Errors
    /// The system cannot start a thread. The work is dropped.
    fn run_in_background(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        std::thread::Builder::new().spawn(work).map(drop)
    }

    /// Runs a short access to the disk on a new thread, and waits a limited time for its end, because the disk may
    /// hang. Drops the work if the system cannot start a thread.
    fn run_disk_access(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }

    /// Applies changed ports, addresses or TLS settings to the listening sockets. With `renew_tls`, reads certificates
    /// and keys again. Open connections stay open.
    ///
    /// # Errors
    /// The setting that cannot be used. The listening sockets are then unchanged, and the log has the reason.
    fn listen(&self, _config: &Config, _renew_tls: bool) -> Result<(), ListenError> {
        Err(ListenError::Address)
    }

    /// CONFIG SET proc-title-template: sets the title that the system shows for the process.
    fn set_title(&self, _config: &Config) {}

    /// REPLICAOF: starts a thread that connects to the source, and passes its changes to the engine.
    fn request_source_link(&self) {}

    /// MIGRATE: sends requests to another server and waits for its replies.
    fn send_migrate(&self, _batch: &MigrateBatch) -> MigrateReply {
        MigrateReply { error: Some(MigrateError::Connecting), ..MigrateReply::default() }
    }
}

/// Which settings the server cannot listen with. The log has the reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListenError {
    /// Certificates, keys or other TLS settings.
    Tls,
    /// A port or an address.
    Address,
}

/// Requests that MIGRATE sends to another server.
#[derive(Debug)]
pub(crate) struct MigrateBatch {
    /// Name or address of the other server.
    pub(crate) host: String,
    /// Port of the other server.
    pub(crate) port: u16,
    /// The time limit for connecting, for sending the requests, and for each reply.
    pub(crate) timeout_ms: u64,
    /// The requests, encoded.
    pub(crate) requests: Vec<u8>,
    /// The number of expected replies; each is one line.
    pub(crate) replies: usize,
}

impl MigrateBatch {
    /// The longest time that clients wait for MIGRATE, whatever its timeout is. They cannot renew their locks
    /// meanwhile, and some leases last only a few seconds.
    pub(crate) const DURATION_MS_MAX: u64 = crate::base::limits::MIGRATE_MS_MAX;
}

/// The replies to a [`MigrateBatch`].
#[derive(Debug, Default)]
pub(crate) struct MigrateReply {
    /// The received lines, without line ends.
    pub(crate) replies: Vec<Vec<u8>>,
    /// Why there are fewer replies than expected.
    pub(crate) error: Option<MigrateError>,
}

/// The step that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MigrateError {
    /// Connecting to the other server.
    Connecting,
    /// Sending the requests.
    Writing,
    /// Reading the replies.
    Reading,
}

/// The environment of an engine without a server, for tests.
pub(crate) struct NoEnvironment;

impl Environment for NoEnvironment {}
