//! The sections stats, commandstats, errorstats and latencystats of INFO.

use super::Page;
use crate::execution::acl::Reason;
use crate::execution::engine::{Engine, RegisteredCommand};
use crate::execution::pubsub::Kind;
use crate::execution::server_commands::latency;
use std::sync::atomic::Ordering;

pub(super) fn stats(engine: &mut Engine, page: &mut Page) {
    let totals = engine.stats().totals(&engine.atomics());
    let [ops, input, output, rounds, round_us] = engine.stats().rates.per_second(engine.clock().now_us(), totals);
    engine.sample_rates();
    let (stats, atomics, keys) = (engine.stats(), &engine.atomics(), engine.keyspace_stats());
    page.line("total_connections_received", atomics.connections_received.load(Ordering::Relaxed));
    page.line("total_commands_processed", totals[0]);
    page.line("instantaneous_ops_per_sec", ops.round() as u64);
    page.line("total_net_input_bytes", totals[1]);
    page.line("total_net_output_bytes", totals[2]);
    page.constants(&[("total_net_repl_input_bytes", "0"), ("total_net_repl_output_bytes", "0")]);
    page.line("instantaneous_input_kbps", format_args!("{:.2}", input / 1024.0));
    page.line("instantaneous_output_kbps", format_args!("{:.2}", output / 1024.0));
    page.constants(&[("instantaneous_input_repl_kbps", "0.00"), ("instantaneous_output_repl_kbps", "0.00")]);
    page.line("rejected_connections", atomics.rejected_connections.load(Ordering::Relaxed));
    page.constants(&[("sync_full", "0"), ("sync_partial_ok", "0"), ("sync_partial_err", "0")]);
    page.line("expired_keys", keys.expired);
    page.constants(EXPIRY_CYCLES);
    page.line("evicted_keys", engine.evicted_keys());
    page.constants(&[("total_eviction_exceeded_time", "0"), ("current_eviction_exceeded_time", "0")]);
    page.line("evicted_clients", engine.clients().closed().evicted);
    page.line("keyspace_hits", keys.hits);
    page.line("keyspace_misses", keys.misses);
    page.line("pubsub_channels", engine.clients().pubsub().active_count(Kind::Channel));
    page.line("pubsub_patterns", engine.clients().pubsub().active_count(Kind::Pattern));
    page.line("pubsubshard_channels", engine.clients().pubsub().active_count(Kind::Shard));
    page.line("total_forks", engine.persistence().background_jobs());
    page.constants(FORKS_AND_DEFRAGMENTATION);
    page.line("tracking_total_keys", engine.clients().tracking().keys());
    page.line("tracking_total_items", engine.clients().tracking().items());
    page.line("tracking_total_prefixes", engine.clients().tracking().prefixes());
    page.line("unexpected_error_replies", 0);
    page.line("total_error_replies", stats.error_replies);
    page.constants(&[("dump_payload_sanitizations", "0")]);
    page.line("total_reads_processed", atomics.reads.load(Ordering::Relaxed));
    page.line("total_writes_processed", atomics.writes.load(Ordering::Relaxed));
    page.constants(&[
        ("io_threaded_reads_processed", "0"),
        ("io_threaded_writes_processed", "0"),
        ("reply_buffer_shrinks", "0"),
        ("reply_buffer_expands", "0"),
    ]);
    page.line("client_query_buffer_limit_disconnections", atomics.query_buffer_kills.load(Ordering::Relaxed));
    page.line("client_output_buffer_limit_disconnections", engine.clients().closed().for_output);
    page.line("eventloop_cycles", totals[3]);
    page.line("eventloop_duration_sum", totals[4]);
    page.line("eventloop_duration_cmd_sum", stats.command_us);
    page.line("instantaneous_eventloop_cycles_per_sec", rounds.round() as u64);
    page.line("instantaneous_eventloop_duration_usec", if rounds > 0.0 { (round_us / rounds) as u64 } else { 0 });
    page.line("lock_turns", stats.lock_turns);
    page.line("lock_turns_missed", stats.lock_turns_missed);
    page.line("lock_reader_delays", stats.lock_reader_delays);
    page.line("lock_reader_delays_failed", stats.lock_reader_delays_failed);
    for (reason, name) in DENIED {
        page.line(&format!("acl_access_denied_{name}"), stats.denied[*reason as usize]);
    }
}

/// Names and order of Redis 7.2; Redis 7.0 does not have these lines.
const DENIED: &[(Reason, &str)] =
    &[(Reason::Auth, "auth"), (Reason::Command, "cmd"), (Reason::Key, "key"), (Reason::Channel, "channel")];

/// Zero, as holdfast deletes expired keys by exact timers.
const EXPIRY_CYCLES: &[(&str, &str)] =
    &[("expired_stale_perc", "0.00"), ("expired_time_cap_reached_count", "0"), ("expire_cycle_cpu_milliseconds", "0")];

const FORKS_AND_DEFRAGMENTATION: &[(&str, &str)] = &[
    ("latest_fork_usec", "0"),
    ("migrate_cached_sockets", "0"),
    ("slave_expires_tracked_keys", "0"),
    ("active_defrag_hits", "0"),
    ("active_defrag_misses", "0"),
    ("active_defrag_key_hits", "0"),
    ("active_defrag_key_misses", "0"),
    ("total_active_defrag_time", "0"),
    ("current_active_defrag_time", "0"),
];

/// Visits all rows, each followed by its subcommands.
pub(in crate::execution::server_commands) fn each_row<'a>(
    rows: &'a [RegisteredCommand],
    visit: &mut impl FnMut(&'a RegisteredCommand),
) {
    for row in rows {
        visit(row);
        each_row(&row.subcommands, visit);
    }
}

pub(super) fn commandstats(engine: &mut Engine, page: &mut Page) {
    let stats = engine.stats();
    each_row(engine.commands().rows(), &mut |row| {
        let calls = stats.calls[row.id];
        if calls.any() {
            let mean_us = if calls.calls == 0 { 0.0 } else { calls.total_us as f64 / calls.calls as f64 };
            page.line(
                &format!("cmdstat_{}", row.full_name),
                format_args!(
                    "calls={},usec={},usec_per_call={mean_us:.2},rejected_calls={},failed_calls={}",
                    calls.calls, calls.total_us, calls.rejected, calls.failed
                ),
            );
        }
    });
}

pub(super) fn errorstats(engine: &mut Engine, page: &mut Page) {
    for (code, count) in &engine.stats().errors {
        // A script can return an error code with characters that break the format. Redis 7.0 replaces the same ones.
        let safe = |byte: &u8| if b"#:\n\r".contains(byte) { b'_' } else { *byte };
        let name: Vec<u8> = b"errorstat_".iter().chain(code).map(safe).collect();
        page.line(&name, format_args!("count={count}"));
    }
}

pub(super) fn latencystats(engine: &mut Engine, page: &mut Page) {
    if !engine.config().latency_tracking {
        return;
    }
    let percentiles = &engine.config().latency_tracking_info_percentiles;
    let stats = engine.stats();
    each_row(engine.commands().rows(), &mut |row| {
        if let Some(durations) = stats.durations(row.id) {
            let text = latency::percentiles(&durations, percentiles);
            page.line(&format!("latency_percentiles_usec_{}", row.full_name), text);
        }
    });
}

/// Memory usage of the clients' buffers, in bytes.
#[derive(Debug, Default)]
pub(in crate::execution::server_commands) struct Buffers {
    pub(in crate::execution::server_commands) largest_input: usize,
    pub(in crate::execution::server_commands) largest_output: usize,
    /// Of all clients, with their sessions.
    pub(in crate::execution::server_commands) total: usize,
}

/// O(clients).
pub(in crate::execution::server_commands) fn client_buffers(engine: &Engine) -> Buffers {
    let mut buffers = Buffers::default();
    for session in engine.clients().sessions().iter() {
        let input = session.query_buffer_bytes();
        let (output, output_buffer) = {
            let outbox = session.outbox.lock();
            (outbox.buffered_len(), outbox.memory_usage())
        };
        buffers.largest_input = buffers.largest_input.max(input);
        buffers.largest_output = buffers.largest_output.max(output);
        buffers.total += input + output_buffer + size_of::<crate::execution::session::Session>();
    }
    buffers
}
