//! [`Renewal`]: notices when the files of certificates have changed.

use crate::config::Tls;
use std::fs::metadata;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

/// Number and last change of the files with certificates and the key; `None` for a missing one.
type Changes = [Option<(u64, i64, i64)>; 4];

#[derive(Default)]
pub(crate) struct Renewal {
    used: Option<Changes>,
    last: Option<Changes>,
}

impl Renewal {
    /// The time between two checks.
    pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

    /// Calls `read` after each change of the files, until it returns true. The files may have changed before the first
    /// check, so that counts as a change.
    pub(crate) fn check(&mut self, tls: &Tls, read: impl FnOnce() -> bool) {
        let changes = Some(changes(tls));
        // Files that have just changed may be incomplete.
        let are_complete = std::mem::replace(&mut self.last, changes) == changes;
        if are_complete && changes != self.used && read() {
            self.used = changes;
        }
    }
}

fn changes(tls: &Tls) -> Changes {
    let files = [&tls.cert_file, &tls.key_file, &tls.ca_cert_file, &tls.ca_cert_dir];
    files.map(|file| metadata(file.as_ref()?).ok().map(|file| (file.ino(), file.mtime(), file.mtime_nsec())))
}
