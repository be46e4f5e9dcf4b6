//! Logs when the certificate of this server expires: at each load, and once a day when the end is near.

use crate::execution::status::CertificateExpiry;
use crate::node::net::SharedServer;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Notes that the server now uses a certificate that expires at this Unix time, or none.
pub(super) fn note_loaded(shared: &SharedServer, unix_s: Option<i64>) {
    shared.atomics.set_certificate_expiry_s(unix_s);
    if let Some(expiry) = current(shared) {
        tracing::info!("Loaded the TLS certificate. It is valid until {expiry}");
        if let Some(warning) = expiry.warning(&shared.clock) {
            warn(&warning);
        }
    }
}

/// `None` without TLS.
pub(super) fn current(shared: &SharedServer) -> Option<CertificateExpiry> {
    shared.atomics.certificate_expiry_s().map(|unix_s| CertificateExpiry { unix_s })
}

/// Logs the warning each time that its text changes.
pub(super) async fn repeat_warnings(shared: Arc<SharedServer>) {
    let read = || current(&shared)?.warning(&shared.clock);
    let mut last = read();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let previous = std::mem::replace(&mut last, read());
        if let Some(warning) = last.as_ref().filter(|_| last != previous) {
            warn(warning);
        }
    }
}

fn warn(warning: &str) {
    tracing::warn!(
        "The TLS certificate or its authority {warning}. Renew the certificate or its certificate authority (CA), \
         because TLS connections need valid ones"
    );
}
