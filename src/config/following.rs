//! The settings for the connection to the source of REPLICAOF.
//!
//! Redis uses `masterauth` for this. Here that is the secret of the cluster, which no other server may get. The
//! settings belong to each node, so that no journal and no backup contains the password.

use super::Config;
use super::settings::SourceTls;
use super::table::{SettingSpec, one_of, text, yes_no};

pub(super) const SOURCE: &[SettingSpec] = &[
    text("source-user", "").effect(|s, v| s.source_user = v.text().to_vec()).about(
        "The user name for logging in to the source, the Redis server given to `REPLICAOF`; by default `default`. It \
         needs permission to run `PSYNC`, `REPLCONF`, `TIME` and `CLUSTER INFO`. Only in holdfast.",
    ),
    text("source-password", "").sensitive().effect(|s, v| s.source_password = v.text().to_vec()).about(
        "The password of `source-user`. `masterauth` is never sent to the source. Each node of a cluster needs these \
         three options in its own files, because `CONFIG SET` changes only the leader. Only in holdfast.",
    ),
    one_of("source-tls", "no", &["no", "yes", "any-name"])
        .effect(|s, v| s.source_tls = SourceTls::of(v.choice()))
        .about(
            "`yes`: the connection to the source uses TLS, and its certificate must have the host of `REPLICAOF`; \
         `any-name`: it may have any name, as in Redis. It is verified with the certificate authorities (CAs) in \
         `tls-ca-cert-file` and `tls-ca-cert-dir`. If neither is set, `yes` uses the system's CAs. The server presents \
         `tls-cert-file` if it has one. Only in holdfast.",
        ),
    yes_no("tls-replication", "no").effect(|s, v| s.tls_replication = v.bool()).about(
        "Replication must use TLS. It turns `source-tls no` into `any-name`, and a node of a cluster then needs \
         `tls-cluster yes`.",
    ),
];

impl SourceTls {
    fn of(choice: &str) -> Self {
        match choice {
            "yes" => Self::Yes,
            "any-name" => Self::AnyName,
            _ => Self::No,
        }
    }
}

/// How this server connects to its source. Not `Debug`, so that no log can show the password.
#[derive(Clone)]
pub(crate) struct SourceLogin {
    /// Empty for the default user.
    pub(crate) user: Vec<u8>,
    /// Empty if there is none.
    pub(crate) password: Vec<u8>,
    pub(crate) uses_tls: bool,
    /// Whether the certificate of the source must have the name of its host.
    pub(crate) checks_name: bool,
}

impl Config {
    pub(crate) fn source_login(&self) -> SourceLogin {
        let tls = self.source_tls;
        SourceLogin {
            user: self.source_user.clone(),
            password: self.source_password.clone(),
            uses_tls: tls != SourceTls::No || self.tls_replication,
            checks_name: tls == SourceTls::Yes,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::config_of;

    #[test]
    fn tls_replication_encrypts_the_connection_to_the_source() {
        let login = config_of(&["--tls-replication", "yes"]).source_login();
        assert!(login.uses_tls && !login.checks_name);
        assert!(config_of(&["--tls-replication", "yes", "--source-tls", "yes"]).source_login().checks_name);
    }
}
