//! The settings for passwords and permissions.

use crate::config::settings::Permission;
use crate::config::table::{SettingSpec, int, one_of, text, yes_no};
use crate::config::value::Value;

pub(super) const ACCESS: &[SettingSpec] = &[
    text("requirepass", "").sensitive().effect(|s, v| s.requirepass = v.text().to_vec()).about(
        "The password of the user `default`. In a cluster, `CONFIG GET` shows the one in the files of the leader, \
         which may be older.",
    ),
    text("requirepass-alternate", "")
        .sensitive()
        .immutable()
        .effect(|s, v| s.alternate_password = v.text().to_vec())
        .about(
            "A second password of the user `default`, so that you can \
         [rotate the password](../operating/security.md#rotate-the-password) without locking clients out. It needs \
         `requirepass` from a file or an environment variable. Only in holdfast.",
        ),
    text("aclfile", "").immutable().effect(|s, v| s.aclfile = v.path_if_any()).about(
        "A file with users and their permissions, as in Redis. Alternatively, put `user NAME RULE ...` lines in the \
         config file.",
    ),
    int("acllog-max-len", "128", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.acllog_max_len = v.int() as usize)
        .about("The number of entries that `ACL LOG` keeps."),
    one_of("acl-pubsub-default", "resetchannels", &["allchannels", "resetchannels"])
        .replicated()
        .effect(|s, v| s.acl_pubsub_default_all_channels = v.choice() == "allchannels")
        .about("Whether a new user may use all channels or none."),
    yes_no("hide-user-data-from-log", "no").immutable().effect(|s, v| s.hide_user_data_from_log = v.bool()).about(
        "The log and the metrics of slow locks show only hashes of keys, owners and client names, instead of \
         [their words and small numbers](lock-tracking.md#which-keys-count-as-locks). As in Redis 8 and Valkey.",
    ),
    one_of("enable-debug-command", "no", PERMISSIONS)
        .immutable()
        .effect(|s, v| s.enable_debug_command = permission(v))
        .about("Who may use `DEBUG`; `local`: clients on the Unix socket or a loopback address."),
    one_of("enable-protected-configs", "no", PERMISSIONS)
        .immutable()
        .effect(|s, v| s.enable_protected_configs = permission(v))
        .about("Who may change protected settings with `CONFIG SET`; `local` as above."),
];

pub(in crate::config) const PERMISSIONS: &[&str] = &["no", "yes", "local"];

fn permission(value: &Value) -> Permission {
    match value.choice() {
        "yes" => Permission::Yes,
        "local" => Permission::Local,
        _ => Permission::No,
    }
}
