//! The version for Linux.

mod cgroup;
pub(crate) mod clock;
pub(crate) mod files;
pub(crate) mod process;
pub(crate) mod sockets;
mod title;
