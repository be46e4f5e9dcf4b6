//! The process of a server: start and shutdown, ports, signals, periodic tasks, HTTP, log.
//!
//! It connects the modules below it: it starts the engine and the I/O threads of `net`, and passes each new connection
//! to them, or to `cluster`.

mod abort;
mod acceptor;
mod certificate_expiry;
mod certificate_renewal;
mod config_check;
mod directory_check;
mod early_clients;
mod environment;
mod export;
mod following;
mod housekeeping;
mod http;
mod listener;
mod log_output;
mod logging;
mod migrate_client;
mod process;
mod readiness;
mod signals;
pub(crate) mod supervisor;
mod title;

pub(crate) use crate::execution::server_commands::may_write;
pub(crate) use acceptor::pause_after;
pub(crate) use config_check::{check_config, config_warnings, read_command_line};
pub(crate) use directory_check::explain_failure;
pub(crate) use export::export_aof;
pub(crate) use logging::{flush_log, start_log};
pub(crate) use process::{StartError, crash_on_panic, has_one_output, prepare};

use crate::base::time::{Clock, Machine};
use crate::config::Config;
use crate::execution::engine::{Engine, open_journal};
use crate::execution::server_commands::FAMILIES;
use crate::node::cluster::Cluster;
use crate::node::net::threads::STACK_BYTES;
use crate::node::net::timer::Timer;
use crate::node::net::{SharedServer, io_thread};
use environment::ServerProcess;
use listener::BoundListeners;
use signals::ShutdownSignals;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use tokio::sync::mpsc::unbounded_channel;
use tokio::sync::oneshot;

/// Serves clients until SHUTDOWN, SIGTERM or SIGINT. Returns the exit status.
///
/// # Errors
/// The reason why the server could not start.
pub(crate) fn run(config: Config) -> Result<i32, StartError> {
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
    let requested_maxclients = process::raise_file_limit(&mut config)?;
    process::fit_to_machine(&mut config).iter().for_each(|warning| tracing::warn!("{warning}"));
    config.memory_notice().inspect(|notice| tracing::info!("{notice}"));
    if config.set_proc_title {
        title::set_title(&config);
    }
    // First, because binding removes the Unix socket of a server that runs in the same directory.
    let (locks, guard) = process::claim_directories(&config)?;
    let listeners = BoundListeners::bind(&config)?;
    let early_clients = listeners.accept_early_clients(&config)?;
    // After the ports are bound, because the file may belong to a server that uses them.
    process::write_pid_file(&config);
    let threads = config.io_threads.max(1);
    let cleanup = Cleanup { pid_file: process::pid_file(&config), socket: config.unixsocket.clone() };
    let (sender, exit) = unbounded_channel();
    let process = Arc::new(ServerProcess::new(sender));
    let is_supervised = config.is_supervised;
    if is_supervised {
        supervisor::notify(supervisor::LOADING);
    }
    let cluster = config.is_clustered().then(|| Cluster::new(&mut config)).transpose().map_err(StartError::Other)?;
    let opened = match &cluster {
        Some(cluster) => cluster.open_journal(&config, &guard, export::check_data),
        None => open_journal(&config, &guard),
    };
    let (journal, logged_time) = opened.map_err(StartError::Other)?;
    let clock = Arc::new(Clock::resume(Machine::Real, logged_time));
    let mut engine = Engine::without_data(config, clock, journal, Arc::default(), process.clone(), FAMILIES)
        .map_err(StartError::Other)?;
    engine.keep_locks(locks, guard);
    if let Some(cluster) = &cluster {
        cluster.describe_shard_to(&mut engine);
        engine.set_token_floor(cluster.token_floor());
    }

    let shared = Arc::new(SharedServer::new(engine, threads, Timer::new()?, cluster.clone().map(|it| it as _)));
    shared.limiter.allow_channels_up_to(requested_maxclients);
    let handles = (0..threads).map(|number| io_thread::start(&shared, number)).collect::<io::Result<Vec<_>>>()?;
    handles[0].spawn(Arc::clone(&shared).adopt_loaded_pages());
    let status = handles[0].block_on(async {
        abort::report_on_signal(&shared)?;
        let mut signals = ShutdownSignals::receive(Arc::clone(&process.listeners), cluster.clone())?;
        let loading = load_in_background(&shared)?;

        // A node forwards its clients while it loads. Those of a single server wait.
        let mut listen =
            Some(|| listeners.serve(early_clients, &shared, cluster.clone(), &handles, &process.listeners));
        if let Some(cluster) = &cluster {
            listen.take().map_or(Ok(()), |listen| listen())?;
            start_cluster_tasks(cluster, &shared, &process)?;
        }

        let Some(loaded) = signals.unless_stopped(loading, &shared).await else { return Ok(0) };
        loaded.map_err(io::Error::other)?.map_err(StartError::Other)?;
        cluster.iter().for_each(|cluster| cluster.note_loaded());
        housekeeping::start(&shared, cluster.clone(), Arc::clone(&process.link_requests))?;
        if let Some(listen) = listen {
            let _engine = shared.lock();
            listen()?;
        }

        tracing::info!("Ready to accept connections");
        if is_supervised {
            readiness::report_start(cluster.as_ref());
        }
        let status = signals::wait_for_shutdown(Arc::clone(&shared), exit, signals).await;
        Ok::<_, StartError>(close_journal(&shared, status, is_supervised))
    })?;
    cleanup.run();
    tracing::warn!("holdfast is now ready to exit, bye bye...");
    Ok(status)
}

/// Begins to load the data. Returns when the engine is locked for that.
fn load_in_background(shared: &Arc<SharedServer>) -> io::Result<oneshot::Receiver<Result<(), String>>> {
    let ((sender, loaded), (has_locked, locked)) = (oneshot::channel(), mpsc::channel::<()>());
    let shared = Arc::clone(shared);
    std::thread::Builder::new().name("loading".to_owned()).stack_size(STACK_BYTES).spawn(move || {
        let outcome = shared.load_data(|engine| {
            drop(has_locked);
            let start_us = shared.clock.now_us();
            engine.load().and_then(|()| engine.finish_startup(shared.clock.now_us() - start_us))
        });
        // Fails if the process ends.
        let _ = sender.send(outcome);
    })?;

    // Nothing is sent: this returns when the sender is dropped, which also happens if the load cannot begin.
    let _ = locked.recv();
    Ok(loaded)
}

/// Returns the exit status. After a failure the journal stays open, because the engine may be locked. Replies to
/// entries that are not on disk were not sent.
fn close_journal(shared: &SharedServer, mut status: i32, is_supervised: bool) -> i32 {
    shared.stopping.store(true, std::sync::atomic::Ordering::Relaxed);
    if status == 0 {
        if is_supervised {
            supervisor::notify(supervisor::STOPPING);
        }
        shared.with_engine(|engine| status = i32::from(engine.close_journal().is_err()));
    }
    status
}

/// Starts what a node of a cluster does in the background.
fn start_cluster_tasks(cluster: &Arc<Cluster>, shared: &Arc<SharedServer>, process: &ServerProcess) -> io::Result<()> {
    cluster.form(shared);
    let (shared, listeners) = (Arc::clone(shared), Arc::clone(&process.listeners));
    let thread = std::thread::Builder::new().name("certificates".to_owned()).stack_size(STACK_BYTES);
    thread.spawn(move || certificate_renewal::follow_certificates(&shared, &listeners))?;
    Ok(())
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
