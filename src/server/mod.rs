//! The server around the engine: listeners, connections, timer, signals, log. Only this module and `journal` use tokio.
//!
//! Each I/O thread is a tokio runtime with one worker. All of them share the engine and lock it once for each batch of
//! requests. When a script is slow, tokio's `block_in_place` moves the other connections of its thread to a new thread.

mod abort;
mod acceptor;
mod cluster;
mod connection;
mod early_clients;
mod environment;
mod event_loop;
mod export;
mod frames;
mod housekeeping;
mod http;
mod leaving;
mod link;
mod listener;
mod log_output;
mod logging;
mod migrate_client;
mod process;
mod shared;
mod signals;
mod stream;
mod supervisor;
mod tcp_io;
mod timer;
mod title;
mod tls;

pub use export::export_aof;
pub use logging::{flush_log, start_log};
pub use process::{StartError, crash_on_panic, has_one_output, prepare};

use crate::config::Config;
use crate::engine::{Engine, open_journal};
use crate::server_commands::FAMILIES;
use crate::time::{Clock, Machine};
use cluster::Cluster;
use environment::ServerProcess;
use listener::BoundListeners;
use shared::Shared;
use signals::ShutdownSignals;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc::unbounded_channel;

/// The stack of a thread that may use the engine, and so run Lua. Lua can nest 200 C calls, each with a few kilobytes
/// of state for pattern matching.
const STACK_BYTES: usize = 16 << 20;

/// Serves clients until SHUTDOWN, SIGTERM or SIGINT. Returns the exit status.
///
/// # Errors
/// The reason why the server could not start.
pub fn run(config: Config) -> Result<i32, StartError> {
    with_large_stack(|| serve(config))
}

/// Runs `work` on a thread with [`STACK_BYTES`]. Loading data runs Lua, and `ulimit -s` limits the main thread.
fn with_large_stack<T: Send>(work: impl FnOnce() -> Result<T, StartError> + Send) -> Result<T, StartError> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work)?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn serve(mut config: Config) -> Result<i32, StartError> {
    process::raise_file_limit(&mut config)?;
    if config.set_proc_title {
        title::set_title(&config);
    }
    // First, because binding removes the Unix socket of a server that runs in the same directory.
    let (locks, guard) = process::lock_directories(&config)?;
    cluster::check_directory(&config).map_err(StartError::Other)?;
    let listeners = BoundListeners::bind(&config)?;
    let early_clients = listeners.accept_early_clients(&config)?;
    // After the ports are bound, because the file may belong to a server that uses them.
    process::write_pid_file(&config);
    let threads = config.io_threads.max(1);
    let cleanup = Cleanup { pid_file: process::pid_file(&config), socket: config.unixsocket.clone() };
    let (sender, exit) = unbounded_channel();
    let process = Arc::new(ServerProcess::new(sender));
    let manager = config.notify_socket.clone();
    supervisor::notify(manager.as_deref(), supervisor::LOADING);
    let cluster = config.is_clustered().then(|| Cluster::new(&mut config)).transpose().map_err(StartError::Other)?;
    let opened = cluster.as_ref().map_or_else(|| open_journal(&config, &guard), |it| it.open_journal(&config, &guard));
    let (journal, logged_time) = opened.map_err(StartError::Other)?;
    let clock = Arc::new(Clock::resume(Machine::Real, logged_time));
    let start_us = clock.now_us();
    let mut engine = Engine::new(config, Arc::clone(&clock), journal, Arc::default(), process.clone(), FAMILIES)
        .map_err(StartError::Other)?;
    engine.keep_locks(locks, guard);
    engine.finish_startup(clock.now_us() - start_us).map_err(StartError::Other)?;
    let runtimes: Vec<Runtime> = (0..threads).map(io_thread).collect::<io::Result<_>>()?;
    let shared = Arc::new(Shared::new(engine, threads, timer::Timer::new()?, cluster));
    for (thread, runtime) in runtimes.iter().enumerate() {
        runtime.spawn(event_loop::serve(Arc::clone(&shared), thread, 0));
    }
    let handles: Vec<_> = runtimes.iter().map(|runtime| runtime.handle().clone()).collect();
    let first = &runtimes[0];
    let signals = {
        let _context = first.enter();
        housekeeping::start(&shared)?;
        abort::report_on_signal(&shared)?;
        let signals = ShutdownSignals::receive(Arc::clone(&process.listeners))?;
        let engine = shared.lock();
        listeners.serve(early_clients, &shared, &handles, &process.listeners)?;
        drop(engine);
        if let Some(cluster) = &shared.cluster {
            cluster.form(&shared);
            cluster.operations_runtime().spawn(cluster::leave_full_disks(Arc::clone(cluster), Arc::clone(&shared)));
            let (shared, listeners) = (Arc::clone(&shared), Arc::clone(&process.listeners));
            let thread = std::thread::Builder::new().name("certificates".to_owned()).stack_size(STACK_BYTES);
            thread.spawn(move || cluster::follow_certificates(&shared, &listeners))?;
        }
        signals
    };
    tracing::info!("Ready to accept connections");
    supervisor::notify(manager.as_deref(), supervisor::READY);
    let mut status = first.block_on(signals::wait_for_shutdown(Arc::clone(&shared), exit, signals));
    shared.stopping.store(true, std::sync::atomic::Ordering::Relaxed);
    if status == 0 {
        supervisor::notify(manager.as_deref(), supervisor::STOPPING);
        // Skipped after a failure, because the engine may be locked. Replies to entries that are not on disk were not
        // sent.
        shared.with_engine(|engine| status = i32::from(engine.close_journal().is_err()));
    }
    cleanup.run();
    tracing::warn!("holdfast is now ready to exit, bye bye...");
    runtimes.into_iter().for_each(Runtime::shutdown_background);
    Ok(status)
}

/// Starts a thread that runs tasks which take no time from the I/O threads. It runs until the process ends.
fn run_thread(name: &str) -> io::Result<Handle> {
    let (sender, receiver) = channel();
    let mut builder = Builder::new_current_thread();
    builder.thread_name(name);
    std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(move || {
        let runtime = build_runtime(&mut builder)?;
        // The caller waits for this handle, so the receiver exists.
        let _ = sender.send(runtime.handle().clone());
        runtime.block_on(std::future::pending::<io::Result<()>>())
    })?;
    receiver.recv().map_err(io::Error::other)
}

fn io_thread(number: usize) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).thread_name(format!("io-{number}"));
    // For `block_in_place`. Only one slow script can run at a time.
    build_runtime(builder.max_blocking_threads(8))
}

fn build_runtime(builder: &mut Builder) -> io::Result<Runtime> {
    let forever = Duration::from_secs(u32::MAX.into());
    let runtime = builder.thread_stack_size(STACK_BYTES).thread_keep_alive(forever).enable_all().build()?;
    // Starts a spare thread for slow scripts, lookups of host names and other blocking work. tokio would panic if it
    // needed such a thread, and the system could start none.
    runtime.spawn_blocking(|| ());
    Ok(runtime)
}

/// Files that the server removes when it exits.
struct Cleanup {
    pid_file: Option<PathBuf>,
    socket: Option<PathBuf>,
}

impl Cleanup {
    fn run(&self) {
        if let Some(path) = &self.pid_file {
            tracing::info!("Removing the pid file.");
            remove(path);
        }
        if let Some(path) = &self.socket {
            tracing::info!("Removing the unix socket file.");
            remove(path);
        }
    }
}

fn remove(path: &std::path::Path) {
    if let Err(error) = std::fs::remove_file(path) {
        tracing::warn!("Cannot remove {}: {error}", path.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{read_dir, read_to_string};

    #[test]
    fn each_runtime_has_a_spare_thread() {
        let _runtime = io_thread(77).expect("a thread");
        wait_for_two_threads("io-77\n");
        run_thread("other-77").expect("a thread");
        wait_for_two_threads("other-77\n");
    }

    fn wait_for_two_threads(wanted: &str) {
        let is_named = |path: PathBuf| read_to_string(path.join("comm")).is_ok_and(|name| name == wanted);
        let threads =
            || read_dir("/proc/self/task").expect("threads").flatten().filter(|it| is_named(it.path())).count();
        let clock = Clock::system();
        let start_us = clock.now_us();
        while threads() < 2 {
            assert!(clock.now_us() - start_us < 60_000_000, "there is no second thread");
            std::thread::yield_now();
        }
    }
}
