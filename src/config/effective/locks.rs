//! The settings for locks, and the observation of locks and commands.

use crate::config::settings::Settings;
use crate::config::table::{SettingSpec, int, row, yes_no};
use crate::config::value::{Kind, Value};
use crate::config::watchdog;

pub(super) const LOCKS: &[SettingSpec] = &[
    row("lock-session-timeout", "10", Kind::Seconds)
        .replicated()
        .effect(|s, v| s.lock_session_timeout_ms = v.int() * 1000)
        .about(
            "A [session lock](../guides/locks.md#session-locks) is released this long after its client's machine has \
             disappeared. Existing connections may keep the old value after a change.",
        ),
    row(watchdog::NAME, "", Kind::Watchdog)
        .replicated()
        .effect(|s, v| s.lock_watchdog = watchdog::rules(v).expect("the value was checked"))
        .about(
            "Case-sensitive key patterns, each with a time. A matching lock [outlives its \
             lease](../operating/extend-leases.md) by at most that time while its holder is connected. The first \
             matching pattern applies.",
        ),
    row("lock-max-hold", "", Kind::MaxHold)
        .replicated()
        .effect(|s, v| s.lock_max_hold = watchdog::rules(v).expect("the value was checked"))
        .about(
            "Patterns and times as in `lock-watchdog`. A matching lock that has been held for longer [gets no further \
             lease](../operating/inspect-locks.md#limit-the-time-of-a-hold), even if its holder is only slow.",
        ),
    yes_no("lock-queue-durable", "yes")
        .replicated()
        .effect(|s, v| s.lock_queue_durable = v.bool())
        .about("Waiters [keep their place](../guides/locks.md#the-queue-after-a-crash) through a crash or a restart."),
    yes_no("lock-turns", "yes").replicated().effect(|s, v| s.lock_turns = v.bool()).about(
        "On a hot lock of Redisson, waiting callers [take turns](redisson.md#turns-on-a-hot-lock). With \
         `no`, they race, as on Redis.",
    ),
    yes_no("lock-end-forgotten", "yes").replicated().effect(|s, v| s.lock_end_forgotten = v.bool()).about(
        "After a crash or a stall, the server refuses to prolong a hold that its thread [may have \
         forgotten](../concepts/guarantees.md#forgotten-holds).",
    ),
    yes_no("lock-shared-tokens", "no").replicated().effect(|s, v| s.lock_shared_tokens = v.bool()).about(
        "Every `RFencedLock` of Redisson draws its fencing tokens from the counter of `LOCK`, so they keep \
         growing even after the loss of all data. Your storage then needs 64 bits for a token.",
    ),
];

pub(super) const OBSERVATION: &[SettingSpec] = &[
    int("slowlog-log-slower-than", "10000", -1, i64::MAX)
        .replicated()
        .effect(|s, v| s.slowlog_log_slower_than_us = v.int()),
    int("slowlog-max-len", "128", 0, i64::MAX).replicated().effect(|s, v| s.slowlog_max_len = v.int() as usize),
    int("latency-monitor-threshold", "0", 0, i64::MAX)
        .replicated()
        .effect(|s, v| s.latency_monitor_threshold_ms = v.int() as u64),
    yes_no("latency-tracking", "yes").replicated().effect(|s, v| s.latency_tracking = v.bool()),
    row("latency-tracking-info-percentiles", "50 99 99.9", Kind::Percentiles).replicated().effect(set_percentiles),
    row("lock-names", "*lock*", Kind::Patterns).replicated().effect(|s, v| s.lock_names = v.text().to_vec()).about(
        "Case-insensitive key patterns, separated by spaces or commas. A small matching key [counts as a \
         lock](recognition.md), and is never evicted.",
    ),
    row("lock-names-exclude", "", Kind::Patterns)
        .replicated()
        .effect(|s, v| s.lock_names_exclude = v.text().to_vec())
        .about("Such patterns for keys that only look like locks. They are left out of lists, statistics and alerts."),
    int("lock-log-slower-than", "10000", -1, i64::MAX)
        .replicated()
        .effect(|s, v| s.lock_log_slower_than_ms = Some(v.int()).filter(|ms| *ms >= 0))
        .about(
            "Holds and waits that take longer than this many milliseconds appear in `LOCKS SLOW`, the metrics and the \
             log; -1: none.",
        ),
];

fn set_percentiles(settings: &mut Settings, value: &Value) {
    if let Value::Percentiles(list) = value {
        settings.latency_tracking_info_percentiles = list.clone();
    }
}
