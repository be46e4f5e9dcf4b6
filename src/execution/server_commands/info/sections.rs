//! The sections server, clients, memory, persistence, replication, cpu, keyspace and nodes of INFO.

use super::{Page, client_buffers, human};
use crate::base::platform::process::{THREAD_USAGE, kernel_name, machine_memory_bytes};
use crate::config::{Config, SentinelPort};
use crate::database::keyspace::Source;
use crate::execution::engine::persistence::follower_saves::SaveStatus;
use crate::execution::engine::{Engine, ScriptMemory, SnapshotKind};
use crate::execution::server_commands::cluster::status;
use crate::execution::server_commands::memory::memory_figures;
use crate::execution::server_commands::replicaof;
use crate::execution::server_commands::sync_stream::SyncStreams;
use crate::execution::status::VERSION;
use nix::sys::resource::{Usage, UsageWho, getrusage};
use nix::sys::time::TimeVal;
use std::sync::OnceLock;

pub(super) fn server(engine: &mut Engine, page: &mut Page) {
    let now = engine.clock().now();
    let uptime_s = now.since(engine.identity().started) / 1000;
    page.line("redis_version", page.redis_version);
    page.constants(&[
        ("redis_git_sha1", "00000000"),
        ("redis_git_dirty", "0"),
        ("redis_build_id", "0"),
        ("redis_mode", engine.config().mode()),
        ("server_name", "holdfast"),
        ("holdfast_version", VERSION),
    ]);
    page.line("os", operating_system());
    page.line("arch_bits", usize::BITS);
    page.constants(&[
        ("monotonic_clock", "POSIX clock_gettime"),
        ("multiplexing_api", "epoll"),
        ("atomicvar_api", "rust-core"),
        ("gcc_version", "0.0.0"),
    ]);
    page.line("process_id", std::process::id());
    page.line("process_supervised", if engine.config().is_supervised { "systemd" } else { "no" });
    page.line("run_id", &engine.identity().run_id);
    page.line("tcp_port", engine.config().main_port());
    page.line("server_time_usec", engine.clock().wall_us());
    page.line("uptime_in_seconds", uptime_s);
    page.line("uptime_in_days", uptime_s / 86_400);
    let hz = setting(engine, b"hz");
    page.line("hz", &hz);
    page.line("configured_hz", &hz);
    page.line("lru_clock", now.seconds() & 0x00ff_ffff);
    page.line("executable", path_text(std::env::current_exe().ok()));
    page.line("config_file", path_text(engine.config().file().map(ToOwned::to_owned)));
    page.line("io_threads_active", u8::from(engine.config().io_threads > 1));
    listeners(engine.config(), page);
}

/// As in Redis 7.2, each kind of listener has a fixed number.
fn listeners(config: &Config, page: &mut Page) {
    let addresses: String = config.bind.iter().map(|address| format!(",bind={address}")).collect();
    let network = |name, port| (port != 0 && !addresses.is_empty()).then(|| format!("{name}{addresses},port={port}"));
    let unix = config.unixsocket.clone().map(|path| format!("unix,bind={}", path_text(Some(path))));
    for (number, listener) in [network("tcp", config.port), unix, network("tls", config.tls.port)].iter().enumerate() {
        if let Some(listener) = listener {
            page.line(&format!("listener{number}"), format_args!("name={listener}"));
        }
    }
}

/// The value of a setting that [`Config`] has no typed field for.
fn setting(engine: &Engine, name: &[u8]) -> String {
    let found = engine.config().query(&[name]);
    found.first().map_or(String::new(), |(_, value)| String::from_utf8_lossy(value).into_owned())
}

/// A path, without characters that would break the format of INFO.
fn path_text(path: Option<std::path::PathBuf>) -> String {
    path.map_or(String::new(), |path| path.to_string_lossy().replace([':', '\r', '\n'], "_"))
}

fn operating_system() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(|| format!("{} {}", kernel_name(), std::env::consts::ARCH))
}

pub(super) fn clients(engine: &mut Engine, page: &mut Page) {
    let buffers = client_buffers(engine);
    page.line("connected_clients", engine.clients().sessions().len());
    page.line("cluster_connections", 0);
    page.line("maxclients", engine.config().maxclients);
    page.line("client_recent_max_input_buffer", buffers.largest_input);
    page.line("client_recent_max_output_buffer", buffers.largest_output);
    // Redis 7.0 counts clients paused by CLIENT PAUSE too.
    page.line("blocked_clients", engine.waiters().len() + engine.paused_client_count());
    page.line("tracking_clients", engine.clients().tracking().len());
    page.line("clients_in_timeout_table", engine.waiters().with_timeout());
    let (keys, keys_that_must_exist) = engine.waiters().key_counts();
    page.line("total_blocking_keys", keys);
    page.line("total_blocking_keys_on_nokey", keys_that_must_exist);
}

pub(super) fn memory(engine: &mut Engine, page: &mut Page) {
    let figures = memory_figures(engine);
    let total = total_system_memory();
    page.bytes("used_memory", figures.used);
    page.bytes("used_memory_rss", figures.resident);
    page.bytes("used_memory_peak", figures.peak);
    page.line("used_memory_peak_perc", percent(figures.used, figures.peak));
    page.line("used_memory_overhead", figures.overhead);
    page.line("used_memory_startup", figures.startup);
    page.line("used_memory_dataset", figures.dataset);
    page.line("used_memory_dataset_perc", percent(figures.dataset, figures.used.saturating_sub(figures.startup)));
    page.line("allocator_allocated", figures.used);
    page.line("allocator_active", figures.resident);
    page.line("allocator_resident", figures.resident);
    page.bytes("total_system_memory", total);
    scripting(engine.script_memory(), page);
    page.bytes("maxmemory", engine.config().effective_maxmemory_bytes());
    page.line("maxmemory_policy", engine.config().eviction_policy.name());
    page.constants(&[
        ("allocator_rss_ratio", "1.00"),
        ("allocator_rss_bytes", "0"),
        ("rss_overhead_ratio", "1.00"),
        ("rss_overhead_bytes", "0"),
    ]);
    // mimalloc has no separate figures for cached memory and for fragmentation.
    for name in ["allocator_frag", "mem_fragmentation"] {
        page.line(&format!("{name}_ratio"), format_args!("{:.2}", figures.fragmentation()));
        page.line(&format!("{name}_bytes"), figures.unused());
    }
    page.line("mem_not_counted_for_evict", engine.journal_memory_bytes());
    page.constants(&[
        ("mem_replication_backlog", "0"),
        ("mem_total_replication_buffers", "0"),
        ("mem_clients_slaves", "0"),
    ]);
    page.line("mem_clients_normal", figures.clients);
    page.constants(&[
        ("mem_cluster_links", "0"),
        ("mem_aof_buffer", "0"),
        ("mem_allocator", "mimalloc"),
        ("active_defrag_running", "0"),
        ("lazyfree_pending_objects", "0"),
        ("lazyfreed_objects", "0"),
    ]);
    let levels = engine.quota_levels();
    page.line("quota_level", levels.highest().name());
    page.line("quota_memory_level", levels.memory.name());
}

fn scripting(scripts: ScriptMemory, page: &mut Page) {
    page.line("used_memory_lua", scripts.vm_bytes);
    page.line("used_memory_vm_eval", scripts.vm_bytes);
    page.line("used_memory_lua_human", human(scripts.vm_bytes));
    page.line("used_memory_scripts_eval", scripts.cached_bytes);
    page.line("number_of_cached_scripts", scripts.cached_scripts);
    page.line("number_of_functions", scripts.functions);
    page.line("number_of_libraries", scripts.libraries);
    page.line("used_memory_vm_functions", scripts.functions_vm_bytes);
    page.bytes("used_memory_vm_total", scripts.vm_bytes + scripts.functions_vm_bytes);
    page.line("used_memory_functions", scripts.functions_bytes);
    page.bytes("used_memory_scripts", scripts.cached_bytes + scripts.functions_bytes);
}

fn percent(part: u64, whole: u64) -> String {
    format!("{:.2}%", if whole == 0 { 0.0 } else { part as f64 * 100.0 / whole as f64 })
}

fn total_system_memory() -> u64 {
    static TOTAL: OnceLock<u64> = OnceLock::new();
    *TOTAL.get_or_init(machine_memory_bytes)
}

pub(super) fn persistence(engine: &mut Engine, page: &mut Page) {
    let copied_bytes = engine.persistence().running_snapshot().map_or(0, |_| engine.transient_bytes());
    let (now, saves) = (engine.clock().now(), engine.persistence().saves());
    let progress = engine.persistence().snapshot_progress();
    let image = progress.filter(|(purpose, ..)| *purpose == SnapshotKind::Image);
    let (passed, keys) = progress.map_or((0, 0), |(_, _, passed, keys)| (passed, keys));
    let own_save =
        SaveStatus { is_running: engine.persistence().is_saving(), has_failed: saves.failed, last_save_s: None };
    let save = page.follower_save.unwrap_or(own_save);
    page.constants(&[("loading", "0"), ("async_loading", "0"), ("current_cow_peak", "0")]);
    page.line("current_cow_size", copied_bytes);
    page.constants(&[("current_cow_size_age", "0"), ("current_fork_perc", "0.00")]);
    page.line("current_save_keys_processed", passed);
    page.line("current_save_keys_total", keys);
    page.line("rdb_changes_since_last_save", engine.unsaved_changes());
    page.line("rdb_bgsave_in_progress", u8::from(save.is_running));
    // As in Redis, this is the start time until the server saves.
    page.line("rdb_last_save_time", save.last_save_s.unwrap_or(saves.last_save_s));
    page.line("rdb_last_bgsave_status", if save.has_failed { "err" } else { "ok" });
    page.line("rdb_last_bgsave_time_sec", saves.duration_s.unwrap_or(-1));
    page.line("rdb_current_bgsave_time_sec", image.map_or(-1, |(_, began, ..)| now.since(began) / 1000));
    page.line("rdb_saves", saves.count);
    page.constants(&[("rdb_last_cow_size", "0")]);
    page.line("rdb_last_load_keys_expired", saves.expired);
    page.line("rdb_last_load_keys_loaded", saves.loaded);
    let (log, compactions) = (engine.journal_status(), engine.persistence().compactions());
    let compaction = progress.filter(|(purpose, ..)| *purpose == SnapshotKind::Journal);
    let write_error = log.as_ref().is_some_and(|log| log.write_error.is_some());
    page.line("aof_enabled", u8::from(engine.config().appendonly));
    page.line("aof_rewrite_in_progress", u8::from(compaction.is_some() || engine.persistence().is_starting_journal()));
    page.line("aof_rewrite_scheduled", u8::from(compactions.scheduled));
    page.line("aof_last_rewrite_time_sec", compactions.duration_s.unwrap_or(-1));
    page.line("aof_current_rewrite_time_sec", compaction.map_or(-1, |(_, began, ..)| now.since(began) / 1000));
    page.line("aof_last_bgrewrite_status", if compactions.failures > 0 { "err" } else { "ok" });
    page.line("aof_rewrites", compactions.count);
    page.line("aof_rewrites_consecutive_failures", compactions.failures);
    page.line("aof_last_write_status", if write_error { "err" } else { "ok" });
    page.constants(&[("aof_last_cow_size", "0"), ("module_fork_in_progress", "0"), ("module_fork_last_cow_size", "0")]);
    if let Some(log) = log {
        page.line("aof_current_size", log.snapshot_bytes + log.log_bytes);
        page.line("aof_base_size", log.snapshot_bytes);
        page.line("aof_pending_rewrite", 0);
        page.line("aof_buffer_length", log.queued_bytes);
        page.line("aof_pending_bio_fsync", u8::from(log.unsynced));
        page.line("aof_delayed_fsync", 0);
        page.line("aof_fsyncs", log.syncs);
    }
    // Unlike `rdb_changes_since_last_save`, a save does not reset it.
    page.line("total_changes", engine.change_count());
    page.line("quota_disk_level", engine.quota_levels().disk.name());
}

/// The role of the node that the client is connected to, without a source.
fn role(engine: &Engine, page: &mut Page) {
    let client = engine.clients().sessions().get(&engine.clients().running());
    let leader = client.and_then(|session| engine.atomics().shown_master(&session));
    page.line("role", if leader.is_some() { "slave" } else { "master" });
    if let Some(leader) = leader {
        // The client is connected to another node.
        page.line("master_host", leader);
        page.line("master_port", engine.config().main_port());
        page.constants(&[("master_link_status", "up"), ("master_last_io_seconds_ago", "0")]);
        page.constants(&[("master_sync_in_progress", "0"), ("slave_read_only", "0")]);
        page.line("slave_repl_offset", engine.journal_offset());
    }
}

pub(super) fn replication(engine: &mut Engine, page: &mut Page) {
    match &engine.state().source {
        Some(source) => replicaof::write_info(engine, source, page),
        None => role(engine, page),
    }
    let replicas = SyncStreams::replicas(engine);
    page.line("connected_slaves", replicas.len());
    if engine.term() > 0 {
        page.line("cluster_term", engine.term());
        page.line("cluster_feature_level", engine.state().feature_level);
        if let Some(why) = engine.levels().obstacle() {
            page.line("cluster_feature_level_held", why);
        }
        let peers = engine.journal_status().map_or(Vec::new(), |status| status.peers);
        for (n, peer) in peers.iter().enumerate() {
            let state = if peer.is_online() { "online" } else { "offline" };
            page.line(&format!("cluster_peer{n}"), format!("id={:016x},state={state},lag={}", peer.node, peer.lag));
        }
    }
    if engine.config().requires_replicas() {
        page.line("min_slaves_good_slaves", engine.good_replicas());
    }
    let offset = engine.journal_offset();
    for (n, ip) in replicas.iter().enumerate() {
        page.line(&format!("slave{n}"), format!("ip={ip},port=0,state=online,offset={offset},lag=0"));
    }
    page.constants(&[("master_failover_state", "no-failover")]);
    // As on a replica of Redis, these are the id and the offset of the source.
    let (replid, offset) = match engine.state().source.as_ref().map(Source::position) {
        Some(Some(position)) => (&position.id, replicaof::shown_offset(engine)),
        Some(None) => (&engine.identity().replid, -1),
        None => (&engine.identity().replid, offset as i64),
    };
    page.line("master_replid", replid);
    page.line("master_replid2", "0".repeat(40));
    page.line("master_repl_offset", offset);
    page.line("second_repl_offset", -1);
    page.line("repl_backlog_active", 0);
    page.line("repl_backlog_size", setting(engine, b"repl-backlog-size"));
    page.line("repl_backlog_first_byte_offset", 0);
    page.line("repl_backlog_histlen", 0);
}

pub(super) fn cpu(_: &mut Engine, page: &mut Page) {
    let scopes = [("", UsageWho::RUSAGE_SELF), ("_children", UsageWho::RUSAGE_CHILDREN)];
    // The engine has no thread of its own: this is the I/O thread that runs INFO.
    for (suffix, who) in scopes.into_iter().chain(THREAD_USAGE.map(|who| ("_main_thread", who))) {
        let usage = getrusage(who).ok();
        page.line(&format!("used_cpu_sys{suffix}"), seconds(usage.as_ref().map(Usage::system_time)));
        page.line(&format!("used_cpu_user{suffix}"), seconds(usage.as_ref().map(Usage::user_time)));
    }
}

fn seconds(time: Option<TimeVal>) -> String {
    let (whole, micros) = time.map_or((0, 0), |time| (time.tv_sec(), time.tv_usec()));
    format!("{whole}.{micros:06}")
}

pub(super) fn cluster(engine: &mut Engine, page: &mut Page) {
    let is_enabled = engine.atomics().is_cluster_enabled();
    page.line("cluster_enabled", u8::from(is_enabled));
    if is_enabled {
        page.line("cluster_cross_slot_requests", engine.stats().cross_slot_requests);
    }
}

pub(super) fn nodes(engine: &mut Engine, page: &mut Page) {
    page.put(format_args!("{}", status(engine).to_info()));
    if engine.config().is_clustered() {
        page.put(format_args!("{}", SentinelPort::of(engine.config()).to_info()));
    }
}

pub(super) fn keyspace(engine: &mut Engine, page: &mut Page) {
    let now = engine.clock().now();
    for index in 0..engine.state().databases() {
        let db = engine.state().db(index);
        if !db.is_empty() {
            let ttl_ms = engine.state().mean_ttl_ms(index, now);
            page.line(
                &format!("db{index}"),
                format_args!("keys={},expires={},avg_ttl={ttl_ms}", db.len(), db.volatile()),
            );
        }
    }
}
