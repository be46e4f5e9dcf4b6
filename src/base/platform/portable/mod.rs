//! The version for macOS. It uses only calls that Linux has too; some names of clocks and settings differ.
//!
//! On macOS, INFO lacks the CPU times of the main thread, `set-proc-title` has no effect, and the report after SIGABRT
//! lists no threads. APFS needs new space for each write, so the disk reserve cannot work.

pub(crate) mod clock;
pub(crate) mod files;
pub(crate) mod process;
pub(crate) mod sockets;

use std::process::{Command, Stdio};

/// Reads a value of the kernel with sysctl(8), because the call of that name is not available in safe Rust.
fn kernel_value(name: &str) -> Option<String> {
    let output = Command::new("/usr/sbin/sysctl").args(["-n", name]).stdin(Stdio::null()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
