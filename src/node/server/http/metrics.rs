//! Metrics in the text format that Prometheus reads.

use super::json_bytes;
use crate::base::limits::SLOW_LOCK_SERIES_MAX;
use crate::database::keyspace::{BOUNDS_MS, Histogram};
use crate::database::quota::Levels;
use crate::execution::engine::RefusedWrites;
use crate::execution::server_commands::{DeadlockCounts, LockMetrics};
use crate::execution::status::{ClusterStatus, NodeStatus, OwnStatus};
use crate::lock::leases::stall::StallCause;
use crate::lock::view::extensions::ExtensionCounts;
use crate::lock::view::fair_order::fair_order;
use crate::lock::view::stats::{Counts, label_text};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeMetric, NoLabelSet, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};
use std::fmt;

type Labels = [(&'static str, String); 5];

/// The values of this node for one response.
#[derive(Debug, Default)]
pub(super) struct Figures {
    pub(super) server: LockMetrics,
    pub(super) by_name: Vec<(String, Counts)>,
    pub(super) name_ages_s: BTreeMap<String, i64>,
    pub(super) uptime_s: i64,
    pub(super) extensions: ExtensionCounts,
    pub(super) levels: Levels,
    pub(super) refused_writes: RefusedWrites,
    pub(super) evicts: bool,
    pub(super) evicted_keys: u64,
    pub(super) evicted_idle_s: u32,
    pub(super) deadlocks: DeadlockCounts,
    pub(super) cluster: ClusterStatus,
    pub(super) own: OwnStatus,
    pub(super) leader_changes: u64,
    pub(super) dropped_handovers: u64,
    pub(super) damaged_connections: u64,
    pub(super) used_bytes: u64,
    pub(super) resident_bytes: u64,
    pub(super) maxmemory_bytes: u64,
    pub(super) clients: u64,
    pub(super) maxclients: u64,
    pub(super) disk: DiskSpace,
}

/// The volume of the data. Both values are 0 if they are unknown.
#[derive(Debug, Default)]
pub(super) struct DiskSpace {
    pub(super) free_bytes: u64,
    pub(super) size_bytes: u64,
}

#[derive(Debug)]
struct Metrics {
    figures: Figures,
    slow: Vec<(Labels, f64)>,
    stuck: Vec<(Labels, f64)>,
}

/// The body of a response, as OpenMetrics. `slow` is the reply to LOCKS SLOW.
pub(super) fn text(figures: Figures, slow: &Value) -> String {
    let mut registry = Registry::with_prefix("holdfast");
    registry.register_collector(Box::new(Metrics { figures, slow: slow_locks(slow), stuck: stuck_locks(slow) }));
    let mut out = String::new();
    text::encode(&mut out, &registry).expect("a string takes all text");
    out
}

fn key(slow: &Value) -> Vec<u8> {
    json_bytes::decode(&slow["key"]).unwrap_or_default()
}

fn in_fair_order<'a>(entries: impl IntoIterator<Item = &'a Value>) -> Vec<&'a Value> {
    let keyed = entries.into_iter().map(|slow| (key(slow), slow)).collect();
    fair_order(keyed, |(key, _)| &key[..]).into_iter().map(|(_, slow)| slow).collect()
}

/// Labels and seconds of the holds that may be stuck.
fn stuck_locks(reply: &Value) -> Vec<(Labels, f64)> {
    let stuck = reply.as_array().into_iter().flatten().filter(|slow| slow["stuck"] == 1);
    with_labels(in_fair_order(stuck))
}

/// Labels and seconds of slow holds and waits: the longest wait of each lock together with its holder, and other holds.
/// Names take turns, so that locks which are held for days on purpose do not hide a stuck one.
fn slow_locks(reply: &Value) -> Vec<(Labels, f64)> {
    let current = |what: &'static str| {
        reply.as_array().into_iter().flatten().filter(move |slow| slow["state"] == "lasts" && slow["what"] == what)
    };
    let lock = |slow: &Value| (slow["db"].as_i64(), key(slow));
    let mut awaited = HashSet::new();
    let mut chosen = in_fair_order(current("wait").filter(|wait| awaited.insert(lock(wait))));
    chosen.truncate(SLOW_LOCK_SERIES_MAX / 3);
    let awaited: HashSet<_> = chosen.iter().map(|wait| lock(wait)).collect();
    let (holders, others): (Vec<_>, _) = current("hold").partition(|hold| awaited.contains(&lock(hold)));
    chosen.extend(holders.into_iter().chain(in_fair_order(others)));
    with_labels(chosen)
}

/// At most [`SLOW_LOCK_SERIES_MAX`] holds and waits with different labels.
fn with_labels(chosen: Vec<&Value>) -> Vec<(Labels, f64)> {
    let label = |value: &Value| label_text(&json_bytes::decode(value).unwrap_or_default());
    let mut seen = HashSet::new();
    let all = chosen.into_iter().map(|slow| {
        // Without the port, because a pool renews a lock on any of its connections, and each would begin a new series.
        let address = label(&slow["client-addr"]);
        let client =
            format!("{} {}", address.rsplit_once(':').map_or(&*address, |(host, _)| host), label(&slow["client-name"]));
        let labels = [
            ("what", label(&slow["what"])),
            ("key", label(&slow["key"])),
            ("db", slow["db"].to_string()),
            ("owner", label(&slow["owner"])),
            ("client", client.trim().to_owned()),
        ];
        (labels, slow["ms"].as_f64().unwrap_or_default() / 1000.0)
    });
    // Two long keys may be equal once cut, and Prometheus refuses a response that names a time series twice.
    all.filter(|(labels, _)| seen.insert(labels.clone())).take(SLOW_LOCK_SERIES_MAX).collect()
}

/// Writes metrics into a response.
struct Writer<'a>(DescriptorEncoder<'a>);

impl Writer<'_> {
    fn write(&mut self, name: &str, help: &str, metric: &impl EncodeMetric) -> fmt::Result {
        metric.encode(self.0.encode_descriptor(name, help, None, metric.metric_type())?)
    }

    fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.write(name, help, &ConstGauge::new(value as i64))
    }

    fn cluster(&mut self, figures: &Figures) -> fmt::Result {
        let Figures { server, cluster, leader_changes, dropped_handovers, .. } = figures;
        self.gauge("leader", "1 if this server is the leader, otherwise 0", server.leader.into())?;
        self.gauge(
            "has_leader",
            "1 if this node is the leader or can reach it, otherwise 0",
            cluster.leader().is_some().into(),
        )?;
        let help = "Leader changes seen by this node, including planned failovers";
        self.write("leader_changes", help, &ConstCounter::new(*leader_changes))?;
        let help = "Planned failovers in which this node, as the successor, did not take over the client connections";
        self.write("dropped_handovers", help, &ConstCounter::new(*dropped_handovers))?;
        let help = "Connections to other nodes that this node closed because it received corrupted data";
        self.write("damaged_connections", help, &ConstCounter::new(figures.damaged_connections))?;
        self.gauge("term", "The newest Raft term that this node has seen; 0 on a single server", cluster.term)?;
        self.gauge(
            "voters",
            "Number of voting members; 0 until the node belongs to a cluster",
            cluster.voters() as u64,
        )?;
        let help = "Voting members that this node can reach, including itself";
        self.gauge("voters_reachable", help, cluster.reachable_voters() as u64)?;
        let help = "1 if the peer responds to both this node and the leader, otherwise 0";
        self.peers("peer_reachable", help, cluster, |peer| Some(i64::from(peer.is_reachable)))?;
        let seconds = |us: u64| us as f64 / 1e6;
        let help = "Shortest of the last ten round-trip times from this node to the peer";
        self.peers("peer_round_trip_seconds", help, cluster, |peer| peer.round_trip_us.map(seconds))?;
        let own = cluster.nodes.iter().find(|node| node.id == cluster.seen_by).and_then(|node| node.sync_us);
        let help = "Duration of recent fsyncs on this node, or the age of the current fsync if that is longer";
        self.write("node_sync_seconds", help, &ConstGauge::new(own.map_or(0.0, seconds)))?;
        let help = "Number of entries by which the peer lags behind the leader; reported only by the leader";
        self.peers("peer_lag_entries", help, cluster, |peer| Some(peer.lag.filter(|_| server.leader)? as i64))
    }

    /// A gauge with a series for each other member that has a `value`.
    fn peers<T: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        cluster: &ClusterStatus,
        value: impl Fn(&NodeStatus) -> Option<T>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for peer in cluster.nodes.iter().filter(|node| node.id != cluster.seen_by) {
            if let (Some(address), Some(id), Some(value)) = (peer.address.as_deref(), peer.id.as_deref(), value(peer)) {
                ConstGauge::new(value).encode(family.encode_family(&[("peer", address), ("id", id)])?)?;
            }
        }
        Ok(())
    }

    fn own(&mut self, OwnStatus { certificate, source, .. }: &OwnStatus) -> fmt::Result {
        let help = "1 while this server replicates from a Redis server and refuses all locks, otherwise 0";
        self.gauge("following", help, source.is_some().into())?;
        let help = "Unix time at which the TLS certificate of this node or its certificate authority (CA) expires; 0 \
            without TLS";
        self.gauge("certificate_expiry_timestamp_seconds", help, certificate.map_or(0, |expiry| expiry.unix_s as u64))
    }

    fn resources(&mut self, figures: &Figures) -> fmt::Result {
        self.write("uptime_seconds", "Time since this server started", &ConstGauge::new(figures.uptime_s))?;
        self.gauge("memory_used_bytes", "Memory that counts toward maxmemory", figures.used_bytes)?;
        self.gauge("memory_resident_bytes", "Resident memory (RSS) of the process", figures.resident_bytes)?;
        self.gauge("memory_max_bytes", "Value of the maxmemory option; 0 means no limit", figures.maxmemory_bytes)?;
        let help = "Free space on the volume of the data, without the blocks that are reserved for root";
        self.gauge("disk_free_bytes", help, figures.disk.free_bytes)?;
        let help = "Size of that volume; 0 if the server writes no files, or if the volume does not answer";
        self.gauge("disk_size_bytes", help, figures.disk.size_bytes)?;
        let help =
            "Connections that count toward maxclients; on the leader, this includes those forwarded by followers";
        self.gauge("clients", help, figures.clients)?;
        self.gauge("clients_max", "Value of the maxclients option", figures.maxclients)?;
        let help = "Memory or disk space pressure: 0 normal, 1 tight (no new data), 2 critical, 3 exhausted";
        let mut levels = self.0.encode_descriptor("quota_level", help, None, MetricType::Gauge)?;
        for (resource, level) in [("memory", figures.levels.memory), ("disk", figures.levels.disk)] {
            ConstGauge::new(level as i64).encode(levels.encode_family(&[("resource", resource)])?)?;
        }

        let help = "Writes that got OOM or MISCONF, by whether they concern a lock, a possible lock or other data";
        let mut family = self.0.encode_descriptor("refused_writes", help, None, MetricType::Counter)?;
        for (resource, kind, count) in figures.refused_writes.series() {
            ConstCounter::new(count).encode(family.encode_family(&[("resource", resource), ("kind", kind)])?)?;
        }
        let help = "1 if maxmemory-policy evicts keys above maxmemory, otherwise 0";
        self.gauge("eviction_enabled", help, figures.evicts.into())?;
        let help = "How long the last evicted key had been idle. It falls when little memory is left for the cache";
        self.gauge("evicted_key_idle_seconds", help, figures.evicted_idle_s.into())?;
        self.write(
            "evicted_keys",
            "Keys that this node has evicted as the leader",
            &ConstCounter::new(figures.evicted_keys),
        )
    }

    fn by_name(&mut self, Figures { by_name: totals, name_ages_s, uptime_s, .. }: &Figures) -> fmt::Result {
        let help = "Callers that acquired a lock, gave up waiting, or left after a single attempt";
        let mut family = self.0.encode_descriptor("lock_callers", help, None, MetricType::Counter)?;
        for (name, Counts { granted, gave_up, refused, .. }) in totals {
            for (outcome, count) in [("granted", granted), ("gave_up", gave_up), ("refused", refused)] {
                ConstCounter::new(*count).encode(family.encode_family(&[("name", &**name), ("outcome", outcome)])?)?;
            }
        }
        let mut family = self.0.encode_descriptor("lock_holds", "Holds that have ended", None, MetricType::Counter)?;
        for (name, Counts { holds, expired, overdue, .. }) in totals {
            for (end, count) in [("released", holds - expired - overdue), ("expired", *expired), ("max_hold", *overdue)]
            {
                ConstCounter::new(count).encode(family.encode_family(&[("name", &**name), ("end", end)])?)?;
            }
        }

        let mut events = |metric, help, count: fn(&Counts) -> u64| {
            let mut family = self.0.encode_descriptor(metric, help, None, MetricType::Counter)?;
            totals.iter().try_for_each(|(name, counts)| {
                ConstCounter::new(count(counts)).encode(family.encode_family(&[("name", &**name)])?)
            })
        };
        let help = "Holders that had not released a lock when its lease expired and another holder acquired it";
        events("lock_overlaps", help, |counts| counts.overlaps)?;
        let help = "Holds that somebody other than their holder has released, revoked, deleted or flushed";
        events("lock_forced_releases", help, |counts| counts.forced)?;

        let help = "Time since the counters of this name began, to the minute. Alerts need it, because `increase` \
            misses the first value of a counter";
        let mut family = self.0.encode_descriptor("lock_name_age_seconds", help, None, MetricType::Gauge)?;
        for (name, _) in totals {
            let age_s = *name_ages_s.get(name).unwrap_or(uptime_s);
            ConstGauge::new(age_s).encode(family.encode_family(&[("name", &**name)])?)?;
        }

        let mut seconds = |metric, help, ms: fn(&Counts) -> u64| {
            let mut family = self.0.encode_descriptor(metric, help, None, MetricType::Counter)?;
            totals.iter().try_for_each(|(name, counts)| {
                ConstCounter::new(ms(counts) as f64 / 1000.0).encode(family.encode_family(&[("name", &**name)])?)
            })
        };
        seconds("lock_held_seconds", "Total time for which locks were held, counted when a hold ends", |counts| {
            counts.hold_ms
        })?;
        seconds(
            "lock_waited_seconds",
            "Total time spent waiting for locks, counted when a wait ends, with or without the lock",
            |counts| counts.wait_ms,
        )
    }

    fn stalls(&mut self, server: &LockMetrics) -> fmt::Result {
        let help = "Times that the server confirmed no write for more than two seconds";
        let mut stalls = self.0.encode_descriptor("stalls", help, None, MetricType::Counter)?;
        for (cause, count) in StallCause::LABELS.into_iter().zip(server.stalls) {
            ConstCounter::new(count).encode(stalls.encode_family(&[("cause", cause)])?)?;
        }

        let help = "Total length of the stalls that have ended";
        let mut seconds = self.0.encode_descriptor("stall_seconds", help, None, MetricType::Counter)?;
        for (cause, ms) in StallCause::LABELS.into_iter().zip(server.stall_ms) {
            ConstCounter::new(ms as f64 / 1e3).encode(seconds.encode_family(&[("cause", cause)])?)?;
        }
        Ok(())
    }

    fn extensions(&mut self, counts: &ExtensionCounts) -> fmt::Result {
        let help = "Holds that lock-watchdog kept past their lease, counted when they end";
        let mut family = self.0.encode_descriptor("lock_extensions", help, None, MetricType::Counter)?;
        counts.series().try_for_each(|(name, end, count)| {
            ConstCounter::new(count).encode(family.encode_family(&[("name", name), ("end", end)])?)
        })
    }

    fn durations(&mut self, name: &str, help: &str, durations: &Histogram) -> fmt::Result {
        let bounds = BOUNDS_MS.iter().map(|bound| *bound as f64 / 1000.0).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = bounds.zip(durations.counts).collect();
        let count = durations.counts.iter().sum();
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        metric.encode_histogram::<NoLabelSet>(durations.sum_ms as f64 / 1000.0, count, &buckets, None)
    }
}

impl Collector for Metrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (Figures { server, deadlocks, .. }, mut out) = (&self.figures, Writer(encoder));
        // Followers have copies of the locks. They must not count in the sum of all nodes.
        let (locks, waiters) = if server.leader { (server.locks, server.waiters) } else { (0, 0) };
        out.write("locks", "Locks currently held; 0 on followers", &ConstGauge::new(locks as i64))?;
        let help = "Owners currently waiting for a lock; 0 on followers";
        out.write("lock_waiters", help, &ConstGauge::new(waiters as i64))?;
        let mut attempts =
            out.0.encode_descriptor("lock_attempts", "Attempts to acquire a lock", None, MetricType::Counter)?;
        for (outcome, count) in [("taken", server.taken), ("refused", server.refused)] {
            ConstCounter::new(count).encode(attempts.encode_family(&[("outcome", outcome)])?)?;
        }
        out.durations("lock_wait_seconds", "How long callers waited before they acquired a lock", &server.waits)?;
        out.durations("lock_hold_seconds", "How long locks were held, in steps of 16 ms", &server.holds)?;
        let help = "Expired leases of locks acquired with LOCK or Redisson, except those that lock-max-hold has ended";
        out.write("lock_leases_expired", help, &ConstCounter::new(server.expired))?;
        let help = "Holds that expired because the server refused a reentry after an outage or a stall";
        out.write("lock_holds_forgotten", help, &ConstCounter::new(server.forgotten))?;
        out.write("lock_holds_overdue", "Holds that lock-max-hold has ended", &ConstCounter::new(server.overdue))?;
        out.by_name(&self.figures)?;
        out.extensions(&self.figures.extensions)?;
        let help = "Probable deadlocks that are still unresolved; 0 on followers";
        out.write("deadlocks", help, &ConstGauge::new(deadlocks.lasting as i64))?;
        let help = "Deadlocks detected, both probable ones and those that ended with a DEADLOCK error";
        out.write("deadlocks_found", help, &ConstCounter::new(deadlocks.found))?;
        out.durations(
            "expiry_lag_seconds",
            "Delay between the expiry time of a key and its deletion",
            &server.expiry_lag,
        )?;
        out.stalls(server)?;
        out.write("journal_syncs", "Number of fsyncs of the journal", &ConstCounter::new(server.syncs))?;
        let seconds = ConstCounter::new(server.sync_us as f64 / 1e6);
        out.write("journal_sync_seconds", "Total time spent on fsyncs of the journal", &seconds)?;
        out.write(
            "journal_lag_entries",
            "Journal entries that are not committed yet",
            &ConstGauge::new(server.lag as i64),
        )?;
        out.cluster(&self.figures)?;
        out.own(&self.figures.own)?;
        out.resources(&self.figures)?;
        let help = "Holds and waits that last longer than lock-log-slower-than";
        let mut slow = out.0.encode_descriptor("slow_lock_seconds", help, None, MetricType::Gauge)?;
        for (labels, seconds) in &self.slow {
            ConstGauge::new(*seconds).encode(slow.encode_family(labels)?)?;
        }
        let help = "Slow holds that may be stuck: the lock has waiters, has no TTL, or has refused callers";
        let mut stuck = out.0.encode_descriptor("stuck_lock_seconds", help, None, MetricType::Gauge)?;
        for ([_what, labels @ ..], seconds) in &self.stuck {
            ConstGauge::new(*seconds).encode(stuck.encode_family(labels)?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::SHOWN_NAME_BYTES_MAX;
    use serde_json::json;

    fn slow(key: impl AsRef<[u8]>, state: &str) -> Value {
        let key = json_bytes::encode(key.as_ref());
        json!({"what": "hold", "key": key, "db": 0, "owner": "a", "ms": 12_500, "state": state,
               "client-addr": "127.0.0.1:1", "client-name": "billing", "stuck": 1})
    }

    #[test]
    fn hostile_names_stay_labels() {
        let long = "x".repeat(5000);
        let reply = json!([
            slow("a\"} 1\n\\", "lasts"),
            slow(b"\xff", "lasts"),
            slow(&long, "lasts"),
            slow(format!("{long}2"), "lasts"),
            slow("b", "released")
        ]);
        let out = super::text(Figures::default(), &reply);
        let lines: Vec<&str> = out.lines().filter(|line| line.starts_with("holdfast_slow_lock_seconds{")).collect();
        let line = |key: &str| {
            format!(
                "holdfast_slow_lock_seconds{{what=\"hold\",key=\"{key}\",db=\"0\",owner=\"a\",client=\"127.0.0.1 billing\"}} 12.5"
            )
        };
        assert_eq!(lines, [line("a\\\"} 1\u{fffd}\\\\"), line("\u{fffd}"), line(&long[..SHOWN_NAME_BYTES_MAX])]);
    }

    #[test]
    fn dashboard_and_alerts_use_only_metrics_that_exist() {
        let name = Some("a".to_owned());
        let peer = NodeStatus {
            id: name.clone(),
            address: name,
            lag: Some(0),
            round_trip_us: Some(0),
            ..NodeStatus::default()
        };
        let cluster = ClusterStatus { nodes: vec![peer], ..ClusterStatus::default() };
        let server = LockMetrics { leader: true, ..LockMetrics::default() };
        let metrics = super::text(
            Figures { server, cluster, by_name: vec![Default::default()], ..Figures::default() },
            &json!([slow("a", "lasts")]),
        );
        let dashboard = include_str!("../../../../docs/deploy/chart/monitoring/grafana-dashboard.json");
        assert!(serde_json::from_str::<Value>(dashboard).is_ok());
        for file in [dashboard, include_str!("../../../../docs/deploy/chart/monitoring/prometheus-alerts.yml")] {
            let words = file.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
            let names: HashSet<&str> =
                words.filter(|word| word.starts_with("holdfast_") && !word.starts_with("holdfast_agent_")).collect();
            let exists =
                |name: &&str| metrics.contains(&format!("\n{name} ")) || metrics.contains(&format!("\n{name}{{"));
            let missing: Vec<&str> = names.into_iter().filter(|name| !exists(name)).collect();
            assert!(missing.is_empty(), "{missing:?}");
        }
    }

    #[test]
    fn a_stuck_lock_is_named_among_many_that_are_held_for_long() {
        let mut all: Vec<Value> = (0..500).map(|n| slow(n.to_string(), "lasts")).collect();
        all.push(slow("stuck", "lasts"));
        for owner in 0..100 {
            let mut wait = slow("stuck", "lasts");
            (wait["what"], wait["owner"]) = ("wait".into(), owner.to_string().into());
            all.push(wait);
        }
        let chosen = slow_locks(&all.into());
        let named: Vec<[&str; 3]> = chosen.iter().map(|(labels, _)| [0, 1, 3].map(|at| &*labels[at].1)).collect();
        assert_eq!(named[..3], [["wait", "stuck", "0"], ["hold", "stuck", "a"], ["hold", "0", "a"]]);
        assert_eq!(named.len(), SLOW_LOCK_SERIES_MAX);
    }

    #[test]
    fn elections_with_standbys_hide_no_stuck_lock() {
        let elections = (0..60).map(|n| format!("partition:{n}"));
        let keys = elections.chain(["orders:42".to_owned()]).chain((60..120).map(|n| format!("partition:{n}")));
        let mut all: Vec<Value> = keys.flat_map(|key| [slow(&key, "lasts"), slow(&key, "lasts")]).collect();
        all.iter_mut().step_by(2).for_each(|wait| wait["what"] = "wait".into());
        all.push(slow("backup", "lasts"));
        let chosen = slow_locks(&all.into());
        let named: Vec<[&str; 2]> = chosen.iter().map(|(labels, _)| [0, 1].map(|at| &*labels[at].1)).collect();
        for series in [["wait", "orders:42"], ["hold", "orders:42"], ["hold", "backup"]] {
            assert!(named.contains(&series), "{series:?} in {named:?}");
        }
    }
}
