//! The title of the process, which `ps` shows.

use crate::base::platform::process;
use crate::config::Config;
use std::sync::OnceLock;

/// Sets the title as `proc-title-template` demands.
pub(super) fn set_title(config: &Config) {
    static PROGRAM: OnceLock<String> = OnceLock::new();
    let program = PROGRAM.get_or_init(|| {
        let name = std::env::args_os().next().unwrap_or_default();
        // As in redis-server: the absolute path, unless the program was found through PATH.
        let path = std::path::absolute(&name).ok().filter(|_| name.as_encoded_bytes().contains(&b'/'));
        path.unwrap_or_else(|| name.into()).display().to_string()
    });
    if let Err(error) = process::set_title(config.title(program).as_bytes()) {
        tracing::debug!("Cannot change the title of the process: {error}");
    }
}
