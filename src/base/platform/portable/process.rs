//! This process and its machine: names, memory, threads, signals, children.

use crate::base::platform::Process;
use nix::sys::resource::UsageWho;
use nix::sys::signal::Signal;
use nix::sys::utsname::uname;
use nix::unistd::Pid;
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

pub(crate) const THREAD_USAGE: Option<UsageWho> = None;

pub(crate) fn host_name() -> String {
    uname().map_or(String::new(), |names| names.nodename().display().to_string())
}

pub(crate) fn kernel_name() -> String {
    uname().map_or(String::new(), |names| format!("{} {}", names.sysname().display(), names.release().display()))
}

pub(crate) fn machine_memory_bytes() -> u64 {
    super::kernel_value("hw.memsize").and_then(|bytes| bytes.parse().ok()).unwrap_or(0)
}

pub(crate) fn resident_bytes() -> u64 {
    memory_stats::memory_stats().map_or(0, |memory| memory.physical_mem as u64)
}

pub(crate) fn describe_threads() -> String {
    "Only Linux lists them.\n".to_owned()
}

pub(crate) fn set_title(_: &[u8]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn daemonize() -> io::Result<()> {
    fork::daemon(true, false).map(drop)
}

/// After an upgrade, the path starts the new program.
pub(crate) fn program_path() -> PathBuf {
    std::env::current_exe().unwrap_or_else(|_| std::env::args_os().next().unwrap_or_default().into())
}

/// macOS discards an ignored signal even if it is blocked.
pub(crate) fn receives_ignored(_: Signal) -> bool {
    false
}

/// Asks ps(1), because the calls for this are not available in safe Rust.
pub(crate) fn list_processes() -> Vec<Process> {
    let mut ps = Command::new("/bin/ps");
    ps.arg("-A").args(["pid=", "ppid=", "pgid=", "stat=", "lstart=", "ucomm="].into_iter().flat_map(|it| ["-o", it]));
    ps.env_clear().stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let Ok(ps) = ps.spawn() else { return Vec::new() };
    let ps_id = Pid::from_raw(ps.id().cast_signed());
    let lines = ps.wait_with_output().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&lines).lines().filter_map(parse_process).filter(|process| process.id != ps_id).collect()
}

fn parse_process(line: &str) -> Option<Process> {
    /// As in `Thu Jan 1 00:00:00 1970`.
    const DATE_WORDS: usize = 5;
    let words: Vec<_> = line.split_whitespace().collect();
    let ([id, parent, group, state], rest) = words.split_first_chunk()?;
    let (start, name) = rest.split_at_checked(DATE_WORDS)?;
    let pid = |word: &str| word.parse().ok().map(Pid::from_raw);
    Some(Process {
        id: pid(id)?,
        start: start.join(" "),
        parent: pid(parent)?,
        group: pid(group)?,
        name: name.join(" "),
        is_zombie: state.starts_with('Z'),
    })
}

/// macOS has no control groups.
pub(crate) fn memory_limit_bytes() -> Option<u64> {
    None
}

/// On macOS, process 1 adopts all orphans.
pub(crate) fn adopt_orphans() -> bool {
    false
}

/// macOS has no such call.
pub(crate) fn end_with_parent() {}

/// macOS has no transparent huge pages.
pub(crate) fn avoid_huge_pages() {}

pub(crate) fn allow_huge_pages() {}
