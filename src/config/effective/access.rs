//! The settings for passwords and permissions.

use crate::config::settings::Permission;
use crate::config::table::{SettingSpec, int, one_of, text, yes_no};
use crate::config::value::Value;

pub(super) const ACCESS: &[SettingSpec] = &[
    text("requirepass", "")
        .sensitive()
        .effect(|s, v| s.requirepass = v.text().to_vec())
        .about("The password of the user `default`. In a cluster, `CONFIG GET` may show an older one."),
    text("requirepass-alternate", "")
        .sensitive()
        .immutable()
        .effect(|s, v| s.alternate_password = v.text().to_vec())
        .about(
            "A second password of the user `default`, while you [rotate the \
             password](../operating/security.md#rotate-a-password).",
        ),
    text("aclfile", "").immutable().effect(|s, v| s.aclfile = v.path_if_any()),
    int("acllog-max-len", "128", 0, i64::MAX).replicated().effect(|s, v| s.acllog_max_len = v.int() as usize),
    one_of("acl-pubsub-default", "resetchannels", &["allchannels", "resetchannels"])
        .replicated()
        .effect(|s, v| s.acl_pubsub_default_all_channels = v.choice() == "allchannels"),
    yes_no("hide-user-data-from-log", "no")
        .immutable()
        .effect(|s, v| s.hide_user_data_from_log = v.bool())
        .about("The log and the metrics show only hashes of keys, owners and client names."),
    one_of("enable-debug-command", "no", PERMISSIONS).immutable().effect(|s, v| s.enable_debug_command = permission(v)),
    one_of("enable-protected-configs", "no", PERMISSIONS)
        .immutable()
        .effect(|s, v| s.enable_protected_configs = permission(v)),
];

pub(in crate::config) const PERMISSIONS: &[&str] = &["no", "yes", "local"];

fn permission(value: &Value) -> Permission {
    match value.choice() {
        "yes" => Permission::Yes,
        "local" => Permission::Local,
        _ => Permission::No,
    }
}
