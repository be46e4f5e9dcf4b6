//! Renewed certificates. CONFIG SET reads the files of the leader only, so each node also does it when they change.

use super::listener::ListenerHandle;
use crate::execution::engine::Engine;
use crate::node::net::SharedServer;
use crate::node::net::tls::Renewal;
use std::thread::sleep;

/// Reads the certificates of this node again each time that their files have changed. While the new ones are invalid,
/// the old ones stay in use. Returns at once if the node has no certificate.
pub(super) fn follow_certificates(shared: &SharedServer, listeners: &ListenerHandle) {
    let mut renewal = Renewal::default();
    loop {
        let mut tls = None;
        shared.with_engine(|engine| tls = Some(engine.config().tls.clone()));
        if let Some(tls) = tls {
            if tls.cert_file.is_none() {
                return;
            }
            // After an error the log contains the reason.
            let read = |engine: &mut Engine| _ = listeners.listen(engine.config(), true);
            renewal.check(&tls, || shared.with_engine(read));
        }
        sleep(Renewal::INTERVAL);
    }
}
