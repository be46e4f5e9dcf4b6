//! The variables with which the images of Bitnami and Redis Stack configure a server. The image of holdfast does not
//! read them, so it refuses to start if one asks for something that the settings lack.
//!
//! A variable that the settings satisfy passes, because a server often shares a file of variables with an application.

use super::image::is_same_folder;
use super::source::Loader;
use super::{Config, ConfigError, Variable};
use std::path::Path;

impl Loader<'_> {
    /// Must be called when all sources are loaded.
    pub(super) fn check_bitnami_variables(&mut self, variables: &[Variable]) {
        if !self.config.is_in_image() {
            return;
        }

        for (name, value) in variables {
            let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
            let value = value.trim().trim_matches(['"', '\'']);
            let suffix = name.strip_prefix("REDIS_").or_else(|| name.strip_prefix("VALKEY_"));
            if let Some(lack) = suffix.filter(|_| !value.is_empty()).and_then(|it| self.config.lack(it, value)) {
                self.refuse(ConfigError::Other(format!("The server does not read {name}, so {lack}, or unset {name}")));
            }
        }
    }
}

impl Config {
    /// What the server would do against the variable with this name after the prefix, and the remedy.
    fn lack(&self, suffix: &str, value: &str) -> Option<String> {
        let is_on = ["yes", "true", "1"].iter().any(|word| value.eq_ignore_ascii_case(word));
        let is_node =
            matches!((suffix, value), ("REPLICATION_MODE", "slave" | "replica") | ("NODES" | "SENTINEL_QUORUM", _));
        match suffix {
            "DATA_DIR" if !is_same_folder(Path::new(value), &self.dir) => Some(format!(
                "it would use the data in {}. If the newest data are in {value}, set HOLDFAST_DIR={value}",
                self.dir.display()
            )),
            "DISABLE_COMMANDS" => self.enabled_commands(value),
            "TLS_ENABLED" if is_on && self.tls.port == 0 => Some(
                "it would have no TLS. Set HOLDFAST_PORT=0, HOLDFAST_TLS_PORT, HOLDFAST_TLS_CERT_FILE, \
                 HOLDFAST_TLS_KEY_FILE and HOLDFAST_TLS_CA_CERT_FILE"
                    .to_owned(),
            ),
            "ACLFILE" if self.aclfile.is_none() => {
                Some(format!("it would lack the users of that file. Set HOLDFAST_ACLFILE={value}"))
            }
            "PORT_NUMBER" if value.parse().is_ok_and(|port: u16| port != self.port && self.port != 0) => {
                Some(format!("it would listen on port {}. Set HOLDFAST_PORT={value}", self.port))
            }
            _ if is_node && !self.is_clustered() => Some(
                "each server would grant the same locks as the others. Set HOLDFAST_CLUSTER_NODES to the addresses of \
                 all nodes"
                    .to_owned(),
            ),
            _ => None,
        }
    }

    /// [`Self::lack`] for a list of commands that must not run.
    fn enabled_commands(&self, list: &str) -> Option<String> {
        let is_renamed = |name: &str| self.renames.iter().any(|it| it.from.eq_ignore_ascii_case(name.as_bytes()));
        let enabled = list.split([',', ' ']).filter(|name| !name.is_empty() && !is_renamed(name));
        let options: Vec<_> = enabled.map(|name| format!("--rename-command {name} \"\"")).collect();
        (!options.is_empty())
            .then(|| format!("clients could run those commands. Add `{}` to its command line", options.join(" ")))
    }
}
