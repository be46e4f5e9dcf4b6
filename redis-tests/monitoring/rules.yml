# For `promtool test rules`: the alert rules with their real times.
rule_files: [../../docs/deploy/chart/monitoring/prometheus-alerts.yml]
evaluation_interval: 15s
tests:
  - name: an election and a restart raise no alert
    interval: 15s
    input_series:
      - { series: 'holdfast_has_leader{instance="a"}', values: 1 0 1 1 1 1 }
      - { series: 'holdfast_peer_reachable{instance="a", peer="b", id="2"}', values: 1 0 0 0 1 1 }
      - { series: 'up{job="holdfast", instance="a"}', values: 1 1 1 1 1 1 }
      - { series: 'up{job="holdfast", instance="b"}', values: 1 0 0 0 1 1 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[5m])
        eval_time: 75s
        exp_samples: []

  - name: only a node that answers counts as lagging
    interval: 15s
    input_series:
      - { series: 'holdfast_peer_lag_entries{instance="a", peer="b", id="2"}', values: 5000x8 }
      - { series: 'holdfast_peer_reachable{instance="a", peer="b", id="2"}', values: 1x8 }
      - { series: 'holdfast_peer_lag_entries{instance="a", peer="c", id="3"}', values: 5000x8 }
      - { series: 'holdfast_peer_reachable{instance="a", peer="c", id="3"}', values: 0x8 }
    promql_expr_test:
      - expr: count by (peer) (ALERTS{alertname="HoldfastNodeLags", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{peer="b"}', value: 1 }]

  - name: a disk that stays slow raises an alert, and a stall does not
    interval: 15s
    input_series:
      - { series: 'holdfast_node_sync_seconds{instance="slow"}', values: 0.2x8 }
      - { series: 'holdfast_node_sync_seconds{instance="stalls"}', values: 0.002x6 0.7 0.7 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="HoldfastSlowDisk", instance="slow"}', value: 1 }]

  - name: half of four voters is no majority
    interval: 15s
    input_series:
      - { series: 'holdfast_voters{instance="a"}', values: 4x8 }
      - { series: 'holdfast_voters_reachable{instance="a"}', values: 2x8 }
      - { series: 'holdfast_voters{instance="b"}', values: 5x8 }
      - { series: 'holdfast_voters_reachable{instance="b"}', values: 3x8 }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HoldfastNoMajority", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{instance="a"}', value: 1 }]

  - name: only a certificate in its last 14 days or after them raises an alert
    interval: 15s
    input_series:
      - { series: 'holdfast_certificate_expiry_timestamp_seconds{instance="plain"}', values: 0x8 }
      - { series: 'holdfast_certificate_expiry_timestamp_seconds{instance="expired"}', values: 60x8 }
      - { series: 'holdfast_certificate_expiry_timestamp_seconds{instance="soon"}', values: 1209600x8 }
      - { series: 'holdfast_certificate_expiry_timestamp_seconds{instance="later"}', values: 1210000x8 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="HoldfastCertificateExpired", instance="expired"}', value: 1 }
          - { labels: '{alertname="HoldfastCertificateExpiresSoon", instance="soon"}', value: 1 }

  - name: only a name on which many callers and a large share give up raises an alert
    interval: 15s
    input_series:
      - { series: 'holdfast_lock_callers_total{name="stock:*", outcome="gave_up"}', values: 0+5x20 }
      - { series: 'holdfast_lock_callers_total{name="stock:*", outcome="granted"}', values: 0+20x20 }
      - { series: 'holdfast_lock_callers_total{name="stock:*", outcome="refused"}', values: 0+900x20 }
      - { series: 'holdfast_lock_callers_total{name="orders:*", outcome="gave_up"}', values: 0+5x20 }
      - { series: 'holdfast_lock_callers_total{name="orders:*", outcome="granted"}', values: 0+900x20 }
      - { series: 'holdfast_lock_callers_total{name="leader:*", outcome="gave_up"}', values: 0x10 2x9 }
      - { series: 'holdfast_lock_callers_total{name="job:*", outcome="gave_up"}', values: 0x20 }
      - { series: 'holdfast_lock_callers_total{name="job:*", outcome="refused"}', values: 0+50x20 }
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{alertname="LockCallersGiveUp", name="stock:*"}', value: 1 }]

  - name: callers that give up raise an alert for five minutes, also if they are the first of their name
    interval: 1m
    input_series:
      - { series: 'holdfast_lock_callers_total{name="new", outcome="gave_up"}', values: _x10 40x10 }
      - { series: 'holdfast_lock_callers_total{name="new", outcome="granted"}', values: _x10 1x10 }
      - { series: 'holdfast_lock_name_age_seconds{name="new"}', values: _x10 30+60x10 }
      - { series: 'holdfast_lock_callers_total{name="busy", outcome="gave_up"}', values: _x10 40x10 }
      - { series: 'holdfast_lock_callers_total{name="busy", outcome="granted"}', values: _x10 900x10 }
      - { series: 'holdfast_lock_name_age_seconds{name="busy"}', values: _x10 30+60x10 }
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{alertname="LockCallersGiveUp", name="new"}', value: 1 }]
      - expr: ALERTS
        eval_time: 16m
        exp_samples: []

  - name: each new overlap raises an alert, also the first one of a name or after a restart
    interval: 1m
    input_series:
      - { series: 'holdfast_lock_overlaps_total{name="first"}', values: _x19 1 1 }
      - { series: 'holdfast_lock_name_age_seconds{name="first"}', values: _x19 30 90 }
      - { series: 'holdfast_lock_overlaps_total{name="again"}', values: 3x18 4 4 }
      - { series: 'holdfast_lock_name_age_seconds{name="again"}', values: 0+60x20 }
      - { series: 'holdfast_lock_overlaps_total{name="old"}', values: 3x8 stale _ _ 3x8 }
      - { series: 'holdfast_lock_name_age_seconds{name="old"}', values: 900+60x20 }
      - { series: 'holdfast_lock_overlaps_total{name="none"}', values: _x19 0 0 }
      - { series: 'holdfast_lock_name_age_seconds{name="none"}', values: _x19 30 90 }
      - { series: 'holdfast_lock_overlaps_total{name="restart"}', values: 1 stale _x16 1x2 }
      - { series: 'holdfast_lock_name_age_seconds{name="restart"}', values: 900 stale _x16 30+60x2 }
      - { series: 'holdfast_lock_overlaps_total{name="quick"}', values: 1x20 }
      - { series: 'holdfast_lock_name_age_seconds{name="quick"}', values: 900+60x17 30+60x2 }
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="LockOverlap", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{name="first"}', value: 1 }
          - { labels: '{name="again"}', value: 1 }
          - { labels: '{name="restart"}', value: 1 }
          - { labels: '{name="quick"}', value: 1 }

  - name: each new forced release raises an alert, also the first one of a name or after a restart
    interval: 1m
    input_series:
      - { series: 'holdfast_lock_forced_releases_total{name="first"}', values: _x19 1 1 }
      - { series: 'holdfast_lock_name_age_seconds{name="first"}', values: _x19 30 90 }
      - { series: 'holdfast_lock_forced_releases_total{name="again"}', values: 3x18 4 4 }
      - { series: 'holdfast_lock_name_age_seconds{name="again"}', values: 0+60x20 }
      - { series: 'holdfast_lock_forced_releases_total{name="old"}', values: 3x8 stale _ _ 3x8 }
      - { series: 'holdfast_lock_name_age_seconds{name="old"}', values: 900+60x20 }
      - { series: 'holdfast_lock_forced_releases_total{name="none"}', values: _x19 0 0 }
      - { series: 'holdfast_lock_name_age_seconds{name="none"}', values: _x19 30 90 }
      - { series: 'holdfast_lock_forced_releases_total{name="restart"}', values: 1 stale _x16 1x2 }
      - { series: 'holdfast_lock_name_age_seconds{name="restart"}', values: 900 stale _x16 30+60x2 }
      - { series: 'holdfast_lock_forced_releases_total{name="quick"}', values: 1x20 }
      - { series: 'holdfast_lock_name_age_seconds{name="quick"}', values: 900+60x17 30+60x2 }
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="LockReleasedByForce", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{name="first"}', value: 1 }
          - { labels: '{name="again"}', value: 1 }
          - { labels: '{name="restart"}', value: 1 }
          - { labels: '{name="quick"}', value: 1 }

  - name: what happens before the first scrape after a restart raises an alert, and older events do not
    interval: 1m
    input_series:
      - { series: 'holdfast_uptime_seconds{instance="new"}', values: _x10 20 }
      - { series: 'holdfast_lock_leases_expired_total{instance="new"}', values: _x10 2 }
      - { series: 'holdfast_refused_writes_total{instance="new", resource="disk", kind="lock"}', values: _x10 2 }
      - { series: 'holdfast_uptime_seconds{instance="old"}', values: _x10 9000 }
      - { series: 'holdfast_lock_leases_expired_total{instance="old"}', values: _x10 2 }
      - { series: 'holdfast_refused_writes_total{instance="old", resource="disk", kind="lock"}', values: _x10 2 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="LockLeasesExpired", instance="new"}', value: 1 }
          - { labels: '{alertname="HoldfastLocksRefused", instance="new"}', value: 1 }

  - name: a stuck lock with a waiter is one alert, and a long hold is none
    interval: 15s
    input_series:
      - { series: 'holdfast_stuck_lock_seconds{key="stuck", owner="a"}', values: 90x4 }
      - { series: 'holdfast_slow_lock_seconds{what="hold", key="leader", owner="d"}', values: 900x4 }
      - { series: 'holdfast_slow_lock_seconds{what="hold", key="stuck", owner="a"}', values: 90x4 }
      - { series: 'holdfast_slow_lock_seconds{what="wait", key="stuck", owner="b"}', values: 80x4 }
      - { series: 'holdfast_slow_lock_seconds{what="wait", key="hot", owner="c"}', values: 40x4 }
    promql_expr_test:
      - expr: count by (alertname, key) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="LockHeldTooLong", key="stuck"}', value: 1 }
          - { labels: '{alertname="LockWaitedTooLong", key="hot"}', value: 1 }

  - name: a refused lock raises an alert for five minutes, and other refused writes do not
    interval: 1m
    input_series:
      - { series: 'holdfast_refused_writes_total{instance="new", resource="disk", kind="lock"}', values: 0x8 1 1 }
      - { series: 'holdfast_refused_writes_total{instance="old", resource="memory", kind="lock"}', values: 0 7x9 }
      - { series: 'holdfast_refused_writes_total{instance="reset", resource="memory", kind="lock"}', values: 7x8 0 0 }
      - { series: 'holdfast_refused_writes_total{resource="memory", kind="possible_lock"}', values: 0x8 9 }
      - { series: 'holdfast_refused_writes_total{resource="memory", kind="data"}', values: 0+9x10 }
    promql_expr_test:
      - expr: count by (alertname, instance, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{alertname="HoldfastLocksRefused", instance="new", severity="critical"}', value: 1 }]

  - name: a server that evicts raises an alert when it refuses a write for lack of memory
    interval: 1m
    input_series:
      - { series: 'holdfast_refused_writes_total{instance="cache", resource="memory", kind="data"}', values: 0x8 1 1 }
      - { series: 'holdfast_refused_writes_total{instance="disk", resource="disk", kind="data"}', values: 0x8 1 1 }
      - { series: 'holdfast_refused_writes_total{instance="queue", resource="memory", kind="data"}', values: 0x8 1 1 }
      - { series: 'holdfast_eviction_enabled{instance="cache"}', values: 1x10 }
      - { series: 'holdfast_eviction_enabled{instance="disk"}', values: 1x10 }
      - { series: 'holdfast_eviction_enabled{instance="queue"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{alertname="HoldfastCacheNotEvictable", instance="cache"}', value: 1 }]

  - name: full memory raises an alert unless the server evicts, also in a version without eviction
    interval: 1m
    input_series:
      - { series: 'holdfast_memory_used_bytes{instance="evicts"}', values: 101x10 }
      - { series: 'holdfast_memory_max_bytes{instance="evicts"}', values: 100x10 }
      - { series: 'holdfast_eviction_enabled{instance="evicts"}', values: 1x10 }
      - { series: 'holdfast_memory_used_bytes{instance="keeps"}', values: 95x10 }
      - { series: 'holdfast_memory_max_bytes{instance="keeps"}', values: 100x10 }
      - { series: 'holdfast_eviction_enabled{instance="keeps"}', values: 0x10 }
      - { series: 'holdfast_memory_used_bytes{instance="old"}', values: 95x10 }
      - { series: 'holdfast_memory_max_bytes{instance="old"}', values: 100x10 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HoldfastMemoryNearlyFull", instance="keeps"}', value: 1 }
          - { labels: '{alertname="HoldfastMemoryNearlyFull", instance="old"}', value: 1 }

  - name: a disk is nearly full if little is free, both as a share and in bytes
    interval: 1m
    input_series:
      - { series: 'holdfast_disk_free_bytes{instance="full"}', values: 50000000x5 }
      - { series: 'holdfast_disk_size_bytes{instance="full"}', values: 1000000000x5 }
      - { series: 'holdfast_disk_free_bytes{instance="small"}', values: 800000000x5 }
      - { series: 'holdfast_disk_size_bytes{instance="small"}', values: 1000000000x5 }
      - { series: 'holdfast_disk_free_bytes{instance="large"}', values: 50000000000x5 }
      - { series: 'holdfast_disk_size_bytes{instance="large"}', values: 1000000000000x5 }
      - { series: 'holdfast_disk_free_bytes{instance="none"}', values: 0x5 }
      - { series: 'holdfast_disk_size_bytes{instance="none"}', values: 0x5 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{alertname="HoldfastDiskNearlyFull", instance="full"}', value: 1 }]

  - name: a failover and clients that leave raise no alert of an agent, but a connection that it closes does
    interval: 15s
    input_series:
      - { series: 'holdfast_agent_has_leader{instance="a"}', values: 1 1 1 1 1 1 1 0 1 }
      - { series: 'holdfast_agent_closed_connections_total{instance="a", reason="client"}', values: 0+5x8 }
      - { series: 'holdfast_agent_closed_connections_total{instance="b", reason="no_receipt"}', values: 0 0 1x6 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="HoldfastAgentClosedConnections", instance="b"}', value: 1 }]
