//! The settings for locks, and the observation of locks and commands.

use crate::config::settings::Settings;
use crate::config::table::{SettingSpec, int, row, text, yes_no};
use crate::config::value::{Kind, Value};
use crate::config::watchdog;

pub(super) const LOCKS: &[SettingSpec] = &[
    row("lock-session-timeout", "10", Kind::Seconds)
        .replicated()
        .effect(|s, v| s.lock_session_timeout_ms = v.int() * 1000)
        .about(
            "The number of seconds until a session lock (`LOCK .. SESSION`) is released if its client's machine has \
             disappeared. It takes twice as long if the client is connected through a follower. A new value applies to \
             a connection from its next `LOCK`, but on a follower only to new connections, and a lower one only to \
             agents that connect later. After a restart or a \
             failover it applies to all locks, but never shortens a lease. Only in holdfast.",
        ),
    row(watchdog::NAME, "", Kind::Watchdog)
        .replicated()
        .effect(|s, v| s.lock_watchdog = watchdog::rules(v).expect("the value was checked"))
        .about(
            "Case-sensitive key patterns, each followed by a time in `ms`, `s`, `m`, `h` or `d`, such as \
             `orders:* 5m stock:* 30s`. A matching lock outlives its lease while its holder is connected, by at most \
             that time. The holder is an address and a client name, or with `connection` after the time, the \
             connection that took the lock. The first matching pattern applies, and `off` removes all rules. A \
             matching key that is never released stays for the whole time. Only in holdfast.",
        ),
    yes_no("lock-queue-durable", "yes").replicated().effect(|s, v| s.lock_queue_durable = v.bool()).about(
        "Waiters keep their place in the queue after a leader crash or a restart, once they have waited for one \
         second. Only in holdfast.",
    ),
    yes_no("lock-shared-tokens", "no").replicated().effect(|s, v| s.lock_shared_tokens = v.bool()).about(
        "Every `RFencedLock` of Redisson draws its fencing tokens from the counter of `LOCK`, so they keep growing \
         even after a restore. Your storage then needs 64 bits for a token. Only in holdfast.",
    ),
];

pub(super) const OBSERVATION: &[SettingSpec] = &[
    int("slowlog-log-slower-than", "10000", -1, i64::MAX)
        .replicated()
        .effect(|s, v| s.slowlog_log_slower_than_us = v.int())
        .about("`SLOWLOG` records commands that take at least this many microseconds; -1: none."),
    int("slowlog-max-len", "128", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.slowlog_max_len = v.int() as usize)
        .about("The number of entries that `SLOWLOG` keeps."),
    int("latency-monitor-threshold", "0", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.latency_monitor_threshold_ms = v.int() as u64)
        .about("`LATENCY` records events that take at least this many milliseconds; 0: none."),
    yes_no("latency-tracking", "yes")
        .replicated()
        .effect(|s, v| s.latency_tracking = v.bool())
        .about("The server counts the durations of each command, for `LATENCY HISTOGRAM` and `INFO latencystats`."),
    row("latency-tracking-info-percentiles", "50 99 99.9", Kind::Percentiles)
        .replicated()
        .effect(set_percentiles)
        .about("The percentiles in `INFO latencystats`."),
    text("lock-names", "*lock*").replicated().effect(|s, v| s.lock_names = v.text().to_vec()).about(
        "Case-insensitive key patterns, separated by spaces. `LOCKS` lists a small key as a lock if it matches a \
         pattern, and either has a TTL or was created with `SET NX`. `*lock*` matches `redlock`, but not `clock`, \
         `block` or `unlock`. For collections and a plain `SET`, it matches only `lock` as a whole word. It also \
         covers Laravel's locks. Logs and metrics show a matching key in full. `LOCKS STATS` uses a pattern such as \
         `orders:*` as a name. A matching key is never evicted. Only in holdfast.",
    ),
    text("lock-names-exclude", "").replicated().effect(|s, v| s.lock_names_exclude = v.text().to_vec()).about(
        "Case-insensitive key patterns, separated by spaces, for keys that only look like locks. They are left \
             out of the list of locks, the history, the statistics and the alerts. Only in holdfast.",
    ),
    int("lock-log-slower-than", "10000", -1, i64::MAX)
        .replicated()
        .effect(|s, v| s.lock_log_slower_than_ms = Some(v.int()).filter(|ms| *ms >= 0))
        .about(
            "Holds and waits that take longer than this many milliseconds appear in `LOCKS SLOW` and in the \
             metrics. The log warns of such waits, and of holds that may be stuck; -1: none. Only in holdfast.",
        ),
];

fn set_percentiles(settings: &mut Settings, value: &Value) {
    if let Value::Percentiles(list) = value {
        settings.latency_tracking_info_percentiles = list.clone();
    }
}
