//! Starts the servers, each pinned to the same core, and reads their resource usage.

use crate::wire::Talk;
use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// The core of the servers; the load generator uses [`LOAD_CORE`].
const SERVER_CORE: &str = "0";

/// The core of the load generator.
pub(crate) const LOAD_CORE: usize = 1;

/// A running server. Dropping it ends the server and deletes its directory. The server also ends with this process,
/// even if that is killed.
pub(crate) struct Server {
    /// The name in tables.
    pub(crate) name: &'static str,
    /// The version that it reports.
    pub(crate) version: String,
    pub(crate) binary: PathBuf,
    args: Vec<String>,
    child: Child,
    dir: PathBuf,
    pub(crate) address: SocketAddr,
}

impl Server {
    /// Starts `binary` with the options of `redis-server`: those for all servers, followed by `args`.
    pub(crate) fn start(name: &'static str, binary: &Path, args: &[&str]) -> io::Result<Self> {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let dir = std::env::temp_dir().join(format!("holdfast-bench-{}-{port}", std::process::id()));
        std::fs::create_dir_all(&dir)?;
        let mut command = on_server_core(binary);
        command
            .args(["--port", &port.to_string(), "--save", "", "--maxclients", "20000", "--dir"])
            .arg(&dir)
            .args(args);
        let child = command.spawn()?;
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        let mut server = Self { name, version: String::new(), binary: binary.to_owned(), args, child, dir, address };
        server.version = server.wait_until_ready()?;
        Ok(server)
    }

    /// Starts another server of the same kind.
    pub(crate) fn fresh(&self) -> io::Result<Self> {
        self.fresh_with(&[])
    }

    /// Starts another server of the same kind with additional arguments, which take precedence.
    pub(crate) fn fresh_with(&self, more: &[&str]) -> io::Result<Self> {
        let args: Vec<_> = self.args.iter().map(String::as_str).chain(more.iter().copied()).collect();
        Self::start(self.name, &self.binary, &args)
    }

    fn wait_until_ready(&mut self) -> io::Result<String> {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Err(io::Error::other(format!("{} ended at its start: {status}", self.name)));
            }
            if let Ok(mut talk) = Talk::to(self.address) {
                let info = String::from_utf8_lossy(&talk.ask(&[b"INFO", b"server"])?).into_owned();
                let field = |name: &str| {
                    info.lines().find_map(|line| line.strip_prefix(name)).map(|value| value.trim().to_owned())
                };
                let own = ["holdfast_version:", "valkey_version:", "redis_version:"];
                return Ok(own.iter().find_map(|name| field(name)).unwrap_or_default());
            }
            if Instant::now() > deadline {
                return Err(io::Error::other(format!("{} does not answer", self.name)));
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// See [`cpu_seconds`].
    pub(crate) fn cpu_seconds(&self) -> f64 {
        cpu_seconds(&self.child)
    }

    /// Resident memory in bytes.
    pub(crate) fn resident_bytes(&self) -> u64 {
        memory_bytes(&self.child, RESIDENT)
    }

    /// Opens a connection for single requests.
    pub(crate) fn talk(&self) -> io::Result<Talk> {
        Talk::to(self.address)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The server may already have ended, so errors are ignored.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// The program in `HOLDFAST_BIN`, or the one that cargo has built with this benchmark.
pub(crate) fn holdfast_binary() -> PathBuf {
    std::env::var_os("HOLDFAST_BIN").map_or_else(|| env!("CARGO_BIN_EXE_holdfast").into(), PathBuf::from)
}

/// The CPU time of a process since its start, in seconds. It includes the threads that have ended.
pub(crate) fn cpu_seconds(process: &Child) -> f64 {
    let time = clock_getcpuclockid(Pid::from_raw(process.id().cast_signed())).and_then(ClockId::now);
    time.map_or(f64::NAN, |time| Duration::from(time).as_secs_f64())
}

/// The fields of [`memory_bytes`]: the resident memory, and its greatest value so far.
pub(crate) const RESIDENT: &str = "VmRSS:";
pub(crate) const PEAK: &str = "VmHWM:";

/// A field of the status of a process; 0 if the process has ended.
pub(crate) fn memory_bytes(process: &Child, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.id())).unwrap_or_default();
    let kilobytes =
        status.lines().find_map(|line| line.strip_prefix(field)?.trim_end_matches("kB").trim().parse().ok());
    kilobytes.unwrap_or(0_u64) * 1024
}

/// Runs `binary` on the core of the servers. It ends with this process, even if that is killed.
pub(crate) fn on_server_core(binary: &Path) -> Command {
    // Each of these programs replaces itself by the next, so the server is the process whose CPU time is read.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]);
    if has_cores() {
        command.args(["taskset", "-c", SERVER_CORE]);
    }
    command.arg(binary).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// Whether server and load generator have separate cores. Determined at the start, because a pinned process sees only
/// its own core.
fn has_cores() -> bool {
    static CORES: OnceLock<bool> = OnceLock::new();
    *CORES.get_or_init(|| std::thread::available_parallelism().is_ok_and(|cores| cores.get() > LOAD_CORE))
}

/// Pins this thread to the core of the load generator, if there are several cores.
pub(crate) fn pin_load() -> nix::Result<()> {
    if has_cores() {
        let mut cores = nix::sched::CpuSet::new();
        cores.set(LOAD_CORE)?;
        nix::sched::sched_setaffinity(Pid::from_raw(0), &cores)?;
    }
    Ok(())
}
