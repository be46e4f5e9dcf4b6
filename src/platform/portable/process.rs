//! This process and its machine: names, memory, threads, signals, children.

use nix::sys::resource::UsageWho;
use nix::sys::signal::Signal;
use nix::sys::utsname::uname;
use std::io;
use std::path::PathBuf;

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

/// Not needed: process 1 of macOS waits for orphans.
pub(crate) fn adopt_orphans() {}

/// macOS has no such call.
pub(crate) fn end_with_parent() {}

/// macOS has no transparent huge pages.
pub(crate) fn avoid_huge_pages() {}
