//! All calls that differ between operating systems, in two versions with the same names.
//!
//! `linux/` documents what each call must do. `portable/` runs on macOS, and says where it does less. The cargo feature
//! `portable` selects it on Linux too, so that the tests can run it.
//!
//! Syncs are not here: on macOS, `sync_all` and `sync_data` of the standard library use `F_FULLFSYNC`, which also
//! empties the cache of the drive.

pub(crate) mod keepalive;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;
#[cfg(test)]
mod tests;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::{clock, files, process, sockets};
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) use portable::{clock, files, process, sockets};

/// What the kernel knows about the peer of a TCP connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Silence {
    /// The time since the peer's last packet.
    pub(crate) duration: std::time::Duration,
    /// Whether the kernel has sent data or a probe, and waits for the answer.
    pub(crate) awaits_answer: bool,
}

/// A process of this machine.
#[derive(Debug, Clone)]
pub(crate) struct Process {
    pub(crate) id: nix::unistd::Pid,
    /// When it has started, in any format. A later process with the same id has another text.
    pub(crate) start: String,
    pub(crate) parent: nix::unistd::Pid,
    pub(crate) group: nix::unistd::Pid,
    pub(crate) name: String,
    /// It has ended, but its parent has not waited for it yet.
    pub(crate) is_zombie: bool,
}
