//! Tells the user for whom the wrapper waits: always if that is an enclosing wrapper, and otherwise in a terminal.

use super::nesting;
use crate::tools::cli::client::{Client, Timing};
use crate::tools::cli::console;
use crate::tools::cli::entry::{Entry, duration, shown};
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

pub(super) async fn announce_wait(client: &mut Client, keys: &[OsString], timing: Timing) {
    if !console::is_watched() && nesting::enclosing_owner().is_none() {
        return;
    }
    for key in keys {
        let request = || vec![b"LOCKS".into(), b"GET".into(), key.as_bytes().into()];
        let (is_enclosing, holder) = match client.ask(request, timing).await {
            Ok(answer) => {
                let Some(lock) = Entry::of(&answer.reply) else { continue };
                let mut owners = lock.list("holders").into_iter().filter_map(|holder| holder.bytes("owner"));
                (owners.any(nesting::is_enclosing_owner), describe_holder(lock))
            }
            // The user may lack the right.
            Err(_) => (nesting::is_enclosing_key(key), None),
        };
        let key = shown(key.as_bytes());
        if is_enclosing {
            console::note(format_args!(
                "waiting for {key}, which an enclosing `holdfast lock` holds until its own command ends"
            ));
        } else if console::is_watched() {
            console::note(format_args!("waiting for {key}{}", holder.unwrap_or_default()));
        }
    }
}

fn describe_holder(lock: Entry<'_>) -> Option<String> {
    let client = lock.client().map(|client| format!(" from {client}")).unwrap_or_default();
    Some(format!(", held for {} by {}{client}", duration(lock.number("held-ms")?), lock.owner()?))
}
