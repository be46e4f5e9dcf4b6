//! The process of the server: working directory, background, limit of open files, pid file, panics.

use super::directory_check::{Volume, check_directories, choose_data, unusable};
use super::listener::BoundListeners;
use crate::base::platform::process::{avoid_huge_pages, daemonize, memory_limit_bytes};
use crate::config::{Config, Settings};
use crate::execution::engine::{DirectoryGuard, DirectoryLocks, StoredData};
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::stat::{Mode, umask};
use nix::unistd::close;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// Why the server did not start. `Display` gives one line for the user.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    /// An address that cannot be bound.
    #[error("Could not create server TCP listening socket {address}: bind: {reason}")]
    Bind {
        /// Host and port.
        address: String,
        /// The error of the system and a remedy.
        reason: String,
    },
    /// Any other reason, as a complete sentence.
    #[error("{0}")]
    Other(String),
    /// A failed system call.
    #[error("Cannot start: {0}")]
    Io(#[from] io::Error),
}

impl StartError {
    pub(super) fn bind(host: &str, port: u16, error: &io::Error) -> Self {
        let text = error.to_string();
        // Without the error number that Rust appends, as in redis-server.
        let reason = text.split(" (os error").next().unwrap_or_default();
        let remedy = match error.kind() {
            io::ErrorKind::AddrInUse => ". Stop the other server or choose another port",
            io::ErrorKind::AddrNotAvailable => ". `bind` must name addresses of this machine",
            io::ErrorKind::PermissionDenied => ". Choose a port above 1023",
            _ => "",
        };
        Self::Bind { address: format!("{host}:{port}"), reason: format!("{reason}{remedy}") }
    }
}

/// Signals that end a process unless it handles them, and that must not end the server. A terminal sends SIGHUP when it
/// closes. Scripts for log rotation send SIGHUP, SIGUSR1 or SIGUSR2 to have files reopened. The kernel sends SIGXFSZ if
/// a file would exceed `ulimit -f`; the write fails, too, as on a full disk. Redis survives SIGALRM.
const BLOCKED_SIGNALS: [Signal; 5] =
    [Signal::SIGHUP, Signal::SIGUSR1, Signal::SIGUSR2, Signal::SIGXFSZ, Signal::SIGALRM];

/// In the background, only the owner may change new files, and only its group may also read them.
const BACKGROUND_UMASK: Mode = Mode::from_bits_truncate(0o027);

/// Changes to the directory `dir`, and continues in the background if `daemonize` is on. Must be called before threads
/// start, because `daemonize` forks.
///
/// # Errors
/// A missing directory, or one that another server uses. With `daemonize` also a port that cannot be opened.
pub(crate) fn prepare(config: &Config) -> Result<(), StartError> {
    // The allocator does this only with the options in .cargo/config.toml, which `cargo install --git` does not read.
    avoid_huge_pages();
    BLOCKED_SIGNALS.into_iter().collect::<SigSet>().thread_block().map_err(io::Error::from)?;
    enter_dir(config)?;
    if config.runs_in_background() {
        // Tried here, because the terminal does not show errors of the background process, which does all this again.
        let locks = claim_directories(config)?;
        drop((BoundListeners::bind(config)?, locks));
        daemonize().map_err(|error| StartError::Other(format!("Cannot go into the background: {error}")))?;
        umask(BACKGROUND_UMASK);
    }
    Ok(())
}

pub(super) fn enter_dir(config: &Config) -> Result<(), StartError> {
    std::env::set_current_dir(&config.dir)
        .map_err(|error| StartError::Other(format!("Can't chdir to '{}': {error}", config.dir.display())))
}

/// Raises the limit of open files to what `maxclients` needs. If that is not possible, reduces `maxclients`. Returns
/// its earlier value.
///
/// # Errors
/// The limit allows not even one client.
pub(super) fn raise_file_limit(config: &mut Config) -> Result<u32, StartError> {
    let requested = config.maxclients;
    fit_file_limit(config)?;
    if let Err(error) = grow_file_table(config.files_needed()) {
        tracing::warn!("Cannot grow the table of open files. New connections may delay other clients: {error}");
    }
    Ok(requested)
}

/// Locks the directories that a server with these settings writes to, and checks that it may use the data in them.
pub(super) fn claim_directories(config: &Config) -> Result<(DirectoryLocks, DirectoryGuard), StartError> {
    // Before the lock creates the directory of the journal, which would hide `dump.rdb` from these checks.
    check_directories(config).map_err(StartError::Other)?;
    let mut locks = DirectoryLocks::default();
    let guard = locks.lock_for(config).and_then(|guard| guard.lock_files().map(|()| guard));
    let guard = guard.map_err(|error| StartError::Other(unusable(config, error)))?;

    choose_data(config, StoredData::find).map_err(StartError::Other)?;
    Ok((locks, guard))
}

/// Tells `config` the memory limit of the container or service. Returns the warnings about that limit and the volume.
pub(super) fn fit_to_machine(config: &mut Config) -> Vec<String> {
    let volume = Volume::of_journal(config);
    config.set_memory_limit(memory_limit_bytes());
    if let Some(bytes) = volume.as_ref().and_then(Volume::memory_bytes) {
        config.set_journal_in_memory(bytes);
    }
    let of_size = volume.and_then(|volume| volume.size_warning(config));
    [config.memory_warning(), config.journal_memory_warning(), of_size].into_iter().flatten().collect()
}

/// Makes the kernel allocate the table of open files in its final size. Otherwise the kernel doubles the table whenever
/// it is full, and each time that blocks all threads that open a file or accept a client for ten milliseconds.
fn grow_file_table(files: u64) -> io::Result<()> {
    const MAX_FILES: u64 = 64 * 1024;
    let last = i32::try_from(files.min(MAX_FILES) - 1).map_err(io::Error::other)?;
    let file = std::fs::File::open("/dev/null")?;
    close(fcntl(&file, FcntlArg::F_DUPFD_CLOEXEC(last))?)?;
    Ok(())
}

fn fit_file_limit(config: &mut Config) -> Result<(), StartError> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).map_err(io::Error::from)?;
    let wanted = config.files_needed();
    // For connections that are about to be closed, if the hard limit allows it.
    const SPARE_FILES: u64 = 128;
    if soft >= wanted + SPARE_FILES
        || setrlimit(Resource::RLIMIT_NOFILE, wanted + SPARE_FILES, hard).is_ok()
        || soft >= wanted
    {
        return Ok(());
    }
    // Only root can raise the hard limit.
    let got = if setrlimit(Resource::RLIMIT_NOFILE, wanted, hard.max(wanted)).is_ok() {
        wanted
    } else {
        let allowed = hard.min(wanted);
        setrlimit(Resource::RLIMIT_NOFILE, allowed, hard).map_err(io::Error::from)?;
        allowed
    };
    let clients = config.clients_for(got);
    if clients == 0 {
        return Err(StartError::Other(format!(
            "Your current 'ulimit -n' of {soft} is not enough for the server to start. Please increase your open file \
             limit to at least {wanted}. Exiting."
        )));
    }
    if clients < config.maxclients {
        tracing::warn!(
            "You requested maxclients of {} requiring at least {wanted} max file descriptors. Current maximum open files \
             is {got}. maxclients has been reduced to {clients} to compensate for low ulimit.",
            config.maxclients
        );
        let text = clients.to_string();
        config.set(&[(b"maxclients", text.as_bytes())], true).map_err(|error| StartError::Other(error.to_string()))?;
    }
    Ok(())
}

/// Whether standard output and standard error are the same file, such as a terminal.
pub(crate) fn has_one_output() -> bool {
    let file = |path| std::fs::metadata(path).map(|file| (file.dev(), file.ino())).ok();
    let output = file("/dev/stdout");
    output.is_some() && output == file("/dev/stderr")
}

/// From this call on, a panic in any thread is logged and aborts the process. If only the thread ended, the engine
/// would be unlocked with a command applied in part, while the entries in the journal are always complete.
pub(crate) fn crash_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let trace = std::backtrace::Backtrace::force_capture();
        tracing::error!("holdfast crashed by a bug: {panic}\n------ STACK TRACE ------\n{trace}");
        super::flush_log();
        std::process::abort();
    }));
}

/// The path of the pid file. As in Redis, there is one if `pidfile` is set or the server runs in the background.
pub(super) fn pid_file(settings: &Settings) -> Option<PathBuf> {
    match &settings.pidfile {
        Some(path) => Some(path.clone()),
        None if settings.runs_in_background() => Some(PathBuf::from("/var/run/redis.pid")),
        None => None,
    }
}

/// Writes the pid file. As in Redis, a failure is only logged.
pub(super) fn write_pid_file(settings: &Settings) {
    if let Some(path) = pid_file(settings)
        && let Err(error) = std::fs::write(&path, format!("{}\n", std::process::id()))
    {
        tracing::warn!("Failed to write PID file {}: {error}", path.display());
    }
}
