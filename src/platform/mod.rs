//! All calls that differ between operating systems, in two versions with the same names.
//!
//! `linux/` documents what each call must do. `portable/` runs on macOS, and says where it does less. The cargo feature
//! `portable` selects it on Linux too, so that the tests can run it.
//!
//! Syncs are not here: on macOS, `sync_all` and `sync_data` of the standard library use `F_FULLFSYNC`, which also
//! empties the cache of the drive.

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
