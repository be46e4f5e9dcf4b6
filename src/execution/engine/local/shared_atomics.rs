//! Settings and counters that I/O threads use without the engine's lock.

use crate::base::limits::MAXMEMORY_CLIENTS_BYTES_MIN;
use crate::config::{ClientShare, Config, ShutdownOptions};
use crate::execution::session::Session;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

/// Settings and counters that I/O threads use without the engine's lock.
#[derive(Debug, Default)]
#[allow(missing_docs, reason = "named as redis.conf and INFO name them")]
pub(crate) struct SharedAtomics {
    pub(crate) proto_max_bulk_len: AtomicU64,
    pub(crate) query_buffer_limit: AtomicU64,
    pub(crate) query_buffer_kills: AtomicU64,
    pub(crate) maxclients: AtomicU64,
    pub(crate) timeout_s: AtomicU64,
    pub(crate) tcp_keepalive_s: AtomicU64,
    pub(crate) lock_session_timeout_ms: AtomicU64,
    pub(crate) rejected_connections: AtomicU64,
    pub(crate) connections_received: AtomicU64,
    pub(crate) reads: AtomicU64,
    pub(crate) writes: AtomicU64,
    pub(crate) input_bytes: AtomicU64,
    pub(crate) output_bytes: AtomicU64,
    /// The rounds of all event loops, and their total duration.
    pub(crate) rounds: AtomicU64,
    pub(crate) round_us: AtomicU64,
    /// `maxmemory-clients` in bytes; 0 for none.
    pub(crate) client_limit_bytes: AtomicU64,
    /// Memory usage of all connections; updated only while there is such a limit.
    pub(crate) client_bytes: AtomicI64,
    /// The engine measures all connections again only when `client_bytes` has reached both this value and the limit.
    pub(in crate::execution::engine) measurement_threshold_bytes: AtomicI64,
    pub(crate) protected_mode: AtomicBool,
    /// A signal has requested a shutdown, and SHUTDOWN ABORT has not cancelled it.
    pub(crate) shutting_down: AtomicBool,
    /// The disk of this single server hangs.
    pub(crate) disk_hangs: AtomicBool,
    /// Whether the server saves all data after SIGINT and after SIGTERM.
    pub(crate) saves_on_shutdown: [AtomicBool; 2],
    /// Whether a leader ends after SIGINT and after SIGTERM without a transfer of its leadership.
    pub(crate) ends_at_once: [AtomicBool; 2],
    /// Whether the default user has a password.
    pub(crate) has_password: AtomicBool,
    /// Whether a new connection must log in first.
    pub(crate) auth_required: AtomicBool,
    /// `cluster-always-master`.
    always_says_master: AtomicBool,
    cluster_enabled: AtomicBool,
    /// The Unix time at which the certificate in use expires; 0 without one.
    certificate_expiry_s: AtomicI64,
}

impl SharedAtomics {
    /// Copies the settings.
    pub(crate) fn set(&self, config: &Config) {
        let numbers = [
            (&self.proto_max_bulk_len, config.proto_max_bulk_len_bytes),
            (&self.query_buffer_limit, config.client_query_buffer_limit_bytes),
            (&self.maxclients, u64::from(config.maxclients)),
            (&self.timeout_s, u64::from(config.timeout_s)),
            (&self.client_limit_bytes, client_limit_bytes(config)),
            (&self.tcp_keepalive_s, u64::from(config.tcp_keepalive_s)),
            (&self.lock_session_timeout_ms, config.lock_session_timeout_ms.unsigned_abs()),
        ];
        for (atomic, value) in numbers {
            atomic.store(value, Ordering::Relaxed);
        }
        self.reset_measurement_threshold();
        self.protected_mode.store(config.protected_mode, Ordering::Relaxed);
        self.always_says_master.store(config.always_says_master(), Ordering::Relaxed);
        self.cluster_enabled.store(config.is_cluster_enabled(), Ordering::Relaxed);
        for (signal, options) in [config.shutdown_on_sigint, config.shutdown_on_sigterm].into_iter().enumerate() {
            self.saves_on_shutdown[signal]
                .store(crate::execution::engine::commands::shutdown::wants_save(config, options), Ordering::Relaxed);
            self.ends_at_once[signal].store(options.contains(ShutdownOptions::NOW), Ordering::Relaxed);
        }
    }

    /// CONFIG RESETSTAT.
    pub(in crate::execution::engine) fn reset_counters(&self) {
        let connections = [&self.connections_received, &self.rejected_connections, &self.query_buffer_kills];
        let traffic = [&self.reads, &self.writes, &self.input_bytes, &self.output_bytes, &self.rounds, &self.round_us];
        connections.into_iter().chain(traffic).for_each(|counter| counter.store(0, Ordering::Relaxed));
    }

    pub(crate) fn certificate_expiry_s(&self) -> Option<i64> {
        Some(self.certificate_expiry_s.load(Ordering::Relaxed)).filter(|unix_s| *unix_s != 0)
    }

    pub(crate) fn set_certificate_expiry_s(&self, unix_s: Option<i64>) {
        self.certificate_expiry_s.store(unix_s.unwrap_or(0), Ordering::Relaxed);
    }

    /// `cluster-enabled`.
    #[inline]
    pub(crate) fn is_cluster_enabled(&self) -> bool {
        self.cluster_enabled.load(Ordering::Relaxed)
    }

    /// The address of the master that ROLE, INFO and HELLO show to this client; `None` if its node says `master`.
    pub(crate) fn shown_master(&self, session: &Session) -> Option<IpAddr> {
        session.forwarded_to().filter(|_| !session.is_link() && !self.always_says_master.load(Ordering::Relaxed))
    }

    /// Allows the next measurement at once: the memory usage of connections may have fallen since the last one.
    pub(in crate::execution::engine) fn reset_measurement_threshold(&self) {
        self.measurement_threshold_bytes.store(0, Ordering::Relaxed);
    }

    /// Whether `maxmemory-clients` limits the memory usage of connections.
    #[inline]
    pub(crate) fn limits_clients(&self) -> bool {
        self.client_limit_bytes.load(Ordering::Relaxed) > 0
    }

    /// Whether [`SharedAtomics::client_bytes`] has reached this limit, and has grown since the last measurement.
    pub(crate) fn clients_overrun(&self) -> bool {
        let limit = self.client_limit_bytes.load(Ordering::Relaxed);
        let next_measurement = self.measurement_threshold_bytes.load(Ordering::Relaxed);
        let threshold = i64::try_from(limit).unwrap_or(i64::MAX).max(next_measurement);
        limit > 0 && self.client_bytes.load(Ordering::Relaxed) >= threshold
    }
}

/// 0 (no limit) for a percentage without `maxmemory`.
fn client_limit_bytes(config: &Config) -> u64 {
    let limit = match config.maxmemory_clients {
        ClientShare::Bytes(bytes) => bytes,
        ClientShare::Percent(percent) => {
            (u128::from(config.effective_maxmemory_bytes()) * u128::from(percent) / 100) as u64
        }
    };
    if limit == 0 { 0 } else { limit.max(MAXMEMORY_CLIENTS_BYTES_MIN) }
}
