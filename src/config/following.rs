//! The settings for the connection to the source of REPLICAOF.
//!
//! Redis uses `masterauth` for this. Here that is the secret of the cluster, which no other server may get. The
//! settings belong to each node, so that no journal and no backup contains the password.

use super::Config;
use super::settings::SourceTls;
use super::table::{SettingSpec, one_of, text, yes_no};

pub(super) const SOURCE: &[SettingSpec] = &[
    text("source-user", "").effect(|s, v| s.source_user = v.text().to_vec()).about(
        "The user on the source, the Redis server given to `REPLICAOF`. It must be allowed `PSYNC`, `REPLCONF`, \
         `TIME` and `CLUSTER INFO`.",
    ),
    text("source-password", "")
        .sensitive()
        .effect(|s, v| s.source_password = v.text().to_vec())
        .about("The password of `source-user`. Each node needs these options in its own files."),
    one_of("source-tls", "no", &["no", "yes", "any-name"])
        .effect(|s, v| s.source_tls = SourceTls::of(v.choice()))
        .about(
            "Whether the connection to the source uses TLS, with the certificate and the CAs of the `tls-` options. \
             Without CAs, `yes` trusts those of the system. `any-name` does not check the host name, as in Redis.",
        ),
    yes_no("tls-replication", "no")
        .effect(|s, v| s.tls_replication = v.bool())
        .about("Turns `source-tls no` into `any-name`. A node of a cluster then needs `tls-cluster yes`."),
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
