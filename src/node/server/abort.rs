//! Writes a report into the log after SIGABRT from another process, and then aborts.
//!
//! systemd sends this signal to a service that hangs. Therefore a separate thread waits for it, and that thread waits
//! for no lock without a time limit.

use crate::base::platform::process::describe_threads;
use crate::execution::server_commands;
use crate::node::net::SharedServer;
use std::backtrace::Backtrace;
use std::io;
use std::sync::Arc;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

const SIGABRT: i32 = nix::libc::SIGABRT;

/// Starts the thread that waits for the signal.
pub(super) fn report_on_signal(shared: &Arc<SharedServer>) -> io::Result<()> {
    let shared = Arc::clone(shared);
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let mut aborts = {
        let _context = runtime.enter();
        signal(SignalKind::from_raw(SIGABRT))?
    };
    let wait = move || {
        if runtime.block_on(aborts.recv()).is_some() {
            report(&shared);
            super::flush_log();
            std::process::abort();
        }
    };
    std::thread::Builder::new().name("reporter".to_owned()).spawn(wait).map(drop)
}

fn report(shared: &SharedServer) {
    let trace = Backtrace::force_capture();
    tracing::error!("holdfast crashed by signal: {SIGABRT}\n------ STACK TRACE ------\n{trace}");
    tracing::error!("------ THREADS ------\n{}", describe_threads());
    let report = shared.lock_for_report().map(|mut engine| server_commands::report(&mut engine));
    match report {
        Some(text) => tracing::error!("------ INFO OUTPUT AND CLIENT LIST ------\n{text}"),
        None => tracing::error!("The engine is locked: a command or script does not end"),
    }
}
