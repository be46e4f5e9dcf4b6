//! Renewed certificates. CONFIG SET reads the files of the leader only, so each node also does it when they change.

use super::listener::ListenerHandle;
use crate::config::Tls;
use crate::engine::Engine;
use crate::net::Shared;
use std::fs::metadata;
use std::os::unix::fs::MetadataExt;
use std::thread::sleep;
use std::time::Duration;

/// The time between two checks of the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Number and last change of the files with certificates and the key; `None` for a missing one.
type Changes = [Option<(u64, i64, i64)>; 4];

/// Reads the certificates of this node again each time that their files have changed. While the new ones are invalid,
/// the old ones stay in use. Returns at once if the node has no certificate.
pub(super) fn follow_certificates(shared: &Shared, listeners: &ListenerHandle) {
    let (mut used, mut last) = (None, None);
    loop {
        let mut tls = None;
        shared.with_engine(|engine| tls = Some(engine.config().tls.clone()));
        if let Some(tls) = tls {
            if tls.cert_file.is_none() {
                return;
            }
            let changes = Some(changes(&tls));
            // Files that have just changed may be incomplete.
            let are_complete = std::mem::replace(&mut last, changes) == changes;
            if are_complete && changes != used {
                // After an error the log contains the reason.
                let read = |engine: &mut Engine| _ = listeners.listen(engine.config(), true);
                used = if shared.with_engine(read) { changes } else { used };
            }
        }
        sleep(CHECK_INTERVAL);
    }
}

fn changes(tls: &Tls) -> Changes {
    let files = [&tls.cert_file, &tls.key_file, &tls.ca_cert_file, &tls.ca_cert_dir];
    files.map(|file| metadata(file.as_ref()?).ok().map(|file| (file.ino(), file.mtime(), file.mtime_nsec())))
}
