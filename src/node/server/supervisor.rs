//! What the process tells a service manager such as systemd (`sd_notify`).

use sd_notify::NotifyState;

pub(super) const LOADING: &[NotifyState<'_>] = &[NotifyState::Status("Loading the data")];
pub(crate) const READY: &[NotifyState<'_>] = &[NotifyState::Ready, NotifyState::Status("Ready to accept connections")];
/// Sent only when the server exits on request. Otherwise the service manager sees a failure.
pub(crate) const STOPPING: &[NotifyState<'_>] = &[NotifyState::Stopping];

/// Sends `state` to the socket that `NOTIFY_SOCKET` names. Does nothing without that environment variable.
pub(crate) fn notify(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        tracing::warn!("Cannot notify the service manager at NOTIFY_SOCKET: {error}");
    }
}
