//! The settings for ports, connections and TLS.

use super::addresses;
use crate::config::settings::{ClientCerts, Settings};
use crate::config::table::{I32, I64, SettingSpec, U32, int, memory, one_of, row, text, yes_no};
use crate::config::value::{Kind, Value};

pub(super) const NETWORK: &[SettingSpec] = &[
    int("port", "6379", 0, 65535)
        .effect(|s, v| s.port = v.int() as u16)
        .about("The TCP port for clients; 0 disables it."),
    row("bind", "* -::*", Kind::Bind).effect(|s, v| s.bind = addresses(v)).about(
        "The addresses to listen on. `*` is all of IPv4 and `::*` all of IPv6; a leading `-` skips an address \
         that the machine does not have.",
    ),
    int("http-port", "0", 0, 65535).effect(|s, v| s.http_port = v.int() as u16).about(
        "The port for the dashboard, the metrics and the health checks; 0 disables it. If `tls-port` is set, it \
         uses HTTPS.",
    ),
    row("http-bind", "127.0.0.1 -::1", Kind::Bind)
        .effect(|s, v| s.http_bind = addresses(v))
        .about("The addresses for `http-port`, as in `bind`."),
    text("unixsocket", "").immutable().effect(|s, v| s.unixsocket = v.path_if_any()),
    row("unixsocketperm", "0", Kind::Octal { max: 0o777 }).immutable().effect(|s, v| s.unixsocketperm = v.int() as u32),
    yes_no("protected-mode", "yes")
        .effect(|s, v| s.protected_mode = v.bool())
        .about("While the user `default` has no password, the server accepts only clients on the same machine."),
    int("tcp-backlog", "511", 0, I32).immutable().effect(|s, v| s.tcp_backlog = v.int() as i32),
    int("timeout", "0", 0, I32).replicated().effect(|s, v| s.timeout_s = v.int() as u32),
    int("tcp-keepalive", "300", 0, I32).replicated().effect(|s, v| s.tcp_keepalive_s = v.int() as u32),
    int("maxclients", "10000", 1, U32).effect(|s, v| s.maxclients = v.int() as u32).about(
        "The maximum number of connections, including the clients of agents. A low [limit on open \
         files](../operating/sizing.md#connections) lowers it.",
    ),
    int("io-threads", "1", 1, 128)
        .immutable()
        .effect(|s, v| s.io_threads = v.int() as usize)
        .about("The number of threads that read and write sockets. Commands still run one at a time."),
    memory("client-query-buffer-limit", "1073741824", 1 << 20, I64)
        .replicated()
        .effect(|s, v| s.client_query_buffer_limit_bytes = v.size())
        .about(
            "A client is disconnected if its pending requests exceed this size. It also limits the writes of one \
             script or transaction.",
        ),
    row("client-output-buffer-limit", OUTPUT_LIMITS, Kind::OutputLimits).replicated().effect(set_output_limits).about(
        "A client is disconnected when its unread output reaches the hard limit, or stays above the soft limit \
         for that many seconds. `pubsub` also applies to `MONITOR`.",
    ),
    memory("proto-max-bulk-len", "536870912", 1 << 20, I64)
        .replicated()
        .effect(|s, v| s.proto_max_bulk_len_bytes = v.size()),
];

pub(super) const TLS: &[SettingSpec] = &[
    int("tls-port", "0", 0, 65535)
        .effect(|s, v| s.tls.port = v.int() as u16)
        .about("The port for TLS; 0: none. `port` stays open unless it is 0."),
    text("tls-cert-file", "").names_file().effect(|s, v| s.tls.cert_file = v.path_if_any()).about(
        "The certificate chain of the server, in PEM format. See [Renew a \
         certificate](../operating/security.md#renew-a-certificate).",
    ),
    text("tls-key-file", "")
        .names_file()
        .effect(|s, v| s.tls.key_file = v.path_if_any())
        .about("The private key of the server, in PEM format."),
    text("tls-key-file-pass", "").sensitive().effect(|s, v| s.tls.key_file_pass = v.text().to_vec()),
    text("tls-ca-cert-file", "")
        .names_file()
        .effect(|s, v| s.tls.ca_cert_file = v.path_if_any())
        .about("The certificate authorities (CAs) that verify client certificates."),
    text("tls-ca-cert-dir", "").names_file().effect(|s, v| s.tls.ca_cert_dir = v.path_if_any()),
    one_of("tls-auth-clients", "yes", &["no", "yes", "optional"]).effect(set_tls_auth_clients).about(
        "Whether a client needs a certificate (X.509 version 3). With `optional`, it is checked if the client \
         sends one.",
    ),
    yes_no("tls-session-caching", "yes").effect(|s, v| s.tls.forgets_sessions = !v.bool()),
    row("tls-protocols", "", Kind::Names)
        .effect(|s, v| s.tls.protocols = String::from_utf8_lossy(v.text()).into_owned())
        .about(
            "The allowed TLS versions. The default is `TLSv1.2 TLSv1.3`, and older ones are not supported. With TLS \
             1.2 and AES-GCM, the server closes a connection after about 16 million replies.",
        ),
];

const OUTPUT_LIMITS: &str = "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60";

fn set_output_limits(settings: &mut Settings, value: &Value) {
    if let Value::Limits(limits) = value {
        settings.client_output_buffer_limit = *limits;
    }
}

fn set_tls_auth_clients(settings: &mut Settings, value: &Value) {
    settings.tls.auth_clients = match value.choice() {
        "no" => ClientCerts::NotRequested,
        "optional" => ClientCerts::Optional,
        _ => ClientCerts::Required,
    };
}
