//! The notification protocol of systemd (`sd_notify`): datagrams to the socket that `NOTIFY_SOCKET` names.

use crate::base::platform::sockets::abstract_address;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

pub(super) const LOADING: &str = "STATUS=Loading the data";
pub(crate) const READY: &str = "READY=1\nSTATUS=Ready to accept connections";
/// Sent only when the server exits on request. Otherwise the service manager sees a failure.
pub(crate) const STOPPING: &str = "STOPPING=1";

/// Sends `state` to the service manager that listens on `socket`. Does nothing without a service manager.
pub(crate) fn notify(socket: Option<&Path>, state: &str) {
    if let Some(socket) = socket
        && let Err(error) = send(socket, state)
    {
        tracing::warn!("Cannot notify the service manager at {}: {error}", socket.display());
    }
}

fn send(socket: &Path, state: &str) -> io::Result<()> {
    // A leading @ marks an abstract address, which has no file.
    let address = match socket.as_os_str().as_bytes() {
        [b'@', name @ ..] => abstract_address(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address).map(drop)
}
