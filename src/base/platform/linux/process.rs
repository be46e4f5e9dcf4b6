//! This process and its machine: names, memory, threads, signals, children.

use crate::base::platform::Process;
use nix::sys::prctl;
use nix::sys::resource::UsageWho;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::fmt::Write;
use std::fs::{read, read_dir, read_link, read_to_string};
use std::io;
use std::path::PathBuf;

pub(crate) use super::cgroup::memory_limit_bytes;
pub(crate) use super::title::set_title;

/// Asks `getrusage` about the calling thread; `None` if the system cannot answer that.
pub(crate) const THREAD_USAGE: Option<UsageWho> = Some(UsageWho::RUSAGE_THREAD);

/// The name of the machine; empty if it is unknown.
pub(crate) fn host_name() -> String {
    kernel_text("hostname")
}

/// The name and the release of the kernel.
pub(crate) fn kernel_name() -> String {
    format!("{} {}", kernel_text("ostype"), kernel_text("osrelease"))
}

fn kernel_text(name: &str) -> String {
    read_to_string(format!("/proc/sys/kernel/{name}")).unwrap_or_default().trim().to_owned()
}

/// Bytes of RAM in the machine; 0 if this is unknown.
pub(crate) fn machine_memory_bytes() -> u64 {
    bytes_in("/proc/meminfo", "MemTotal:")
}

/// Bytes of this process that are in RAM; 0 if this is unknown.
pub(crate) fn resident_bytes() -> u64 {
    // Not `statm`, which counts pages: on Arm they have 4, 16 or 64 KiB.
    bytes_in("/proc/self/status", "VmRSS:")
}

fn bytes_in(path: &str, label: &str) -> u64 {
    let text = read_to_string(path).unwrap_or_default();
    let kib = field(&text, label).and_then(|value| value.strip_suffix(" kB")?.parse::<u64>().ok());
    kib.unwrap_or(0) * 1024
}

/// The rest of the line that starts with `label`.
fn field<'a>(text: &'a str, label: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(label)).map(str::trim)
}

/// A line for each thread: its name, its state, and the kernel function in which it waits.
pub(crate) fn describe_threads() -> String {
    let mut text = String::new();
    for task in read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let read = |name: &str| read_to_string(task.path().join(name)).unwrap_or_default();
        let status = read("status");
        let state = field(&status, "State:").unwrap_or_default();
        // Writing into a String cannot fail.
        let _ = writeln!(text, "{}: {state}, {}", read("comm").trim(), read("wchan"));
    }
    text
}

/// Continues in a new process and session, with the same directory, and with the standard streams on `/dev/null`. No
/// other thread may exist.
pub(crate) fn daemonize() -> io::Result<()> {
    Ok(nix::unistd::daemon(true, false)?)
}

/// A path that starts the program of this process, even if an upgrade has replaced its file.
pub(crate) fn program_path() -> PathBuf {
    PathBuf::from("/proc/self/exe")
}

/// Whether `sigwait` can return the signal although this process ignores it, for example under nohup(1).
pub(crate) fn receives_ignored(signal: Signal) -> bool {
    let status = read_to_string("/proc/self/status").unwrap_or_default();
    let mask = field(&status, "SigIgn:").and_then(|mask| u128::from_str_radix(mask, 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal as i32 - 1)) != 0)
}

/// The processes that this one may see. Those that start or end meanwhile may be missing.
pub(crate) fn list_processes() -> Vec<Process> {
    // The ids of another namespace would name other processes.
    if read_link("/proc/self").ok() != Some(std::process::id().to_string().into()) {
        return Vec::new();
    }
    let entries = read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| read_process(entry.file_name().to_str()?.parse().ok()?)).collect()
}

fn read_process(id: i32) -> Option<Process> {
    let stat = read(format!("/proc/{id}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The name may contain any character.
    let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
    // The numbers are those of proc_pid_stat(5).
    let field = |number: usize| rest.split(' ').nth(number - 3);
    let pid = |number| field(number)?.parse().ok().map(Pid::from_raw);
    Some(Process {
        id: Pid::from_raw(id),
        start: field(22)?.to_owned(),
        parent: pid(4)?,
        group: pid(5)?,
        name: name.to_owned(),
        // The state is that of the first thread, and others may still run.
        is_zombie: field(3)? == "Z" && field(20)? == "1",
    })
}

/// Makes this process the parent of its descendants whose parent ends. Returns whether the system does so.
pub(crate) fn adopt_orphans() -> bool {
    prctl::set_child_subreaper(true).is_ok()
}

/// Makes the system kill this process when its parent ends. Ignores errors.
pub(crate) fn end_with_parent() {
    let _ = prctl::set_pdeathsig(Signal::SIGKILL);
}

/// Turns off transparent huge pages for this process, as Redis does. With them, 10 MB or more of freed memory would not
/// return to the system. Ignores errors.
pub(crate) fn avoid_huge_pages() {
    let _ = prctl::set_thp_disable(true);
}

/// Returns to the system's setting for transparent huge pages. The allocator turns them off before `main`, and another
/// program would inherit that. Ignores errors.
pub(crate) fn allow_huge_pages() {
    let _ = prctl::set_thp_disable(false);
}
