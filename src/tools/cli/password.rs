//! Finds the password for URLs that contain none.

use super::arguments::Servers;
use super::outcome::{Exit, Outcome};
use crate::config::read_secret;
use std::env::var_os;
use std::os::unix::ffi::OsStringExt;

/// The first of: `--password-file`, `REDISCLI_AUTH`, and the password file of a server in the same container.
///
/// # Errors
/// The file of `--password-file` has no password.
pub(super) fn find(servers: &Servers) -> Result<Option<Vec<u8>>, Outcome> {
    if let Some(path) = &servers.password_file {
        let unreadable =
            |why| Exit::Usage.because(format_args!("cannot read a password from {}: {why}", path.display()));
        return read_secret(path).map(Some).map_err(unreadable);
    }
    let mut password = var_os("REDISCLI_AUTH").unwrap_or_default().into_vec();
    // A Secret of Kubernetes keeps the line end of the file from which it was made. The server omits it, too.
    while password.pop_if(|byte| matches!(byte, b'\n' | b'\r')).is_some() {}
    // This user may not be meant to read the server's file, and the server then says that it needs a password.
    let of_server = || read_secret(var_os("HOLDFAST_REQUIREPASS_FILE")?.as_ref()).ok();
    Ok(if password.is_empty() { of_server() } else { Some(password) })
}
