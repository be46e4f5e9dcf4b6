# Alert rules for locks, the cluster and its resources. Add this file to `rule_files` in prometheus.yml. The rules
# HoldfastDown and HoldfastAllDown expect the `job_name` holdfast, and HoldfastAgentDown expects holdfast-agent.
#
# A leader's lock looks stuck while standbys wait for it. To hide it from all reports, add it to the server's option
# `lock-names-exclude`. To keep its overlaps, exclude it only in the first two rules:
# holdfast_stuck_lock_seconds{key!~"leader:.*"}
#
# `increase` misses the value with which a counter begins, after a restart or with the first events of a name. So the
# rules take the whole value of a counter that is younger than their period.
groups:
  - name: holdfast
    rules:
      - alert: LockHeldTooLong
        expr: holdfast_stuck_lock_seconds > 60
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.key }} has been held for {{ humanizeDuration $value }} by {{ $labels.owner }}'
          description: >-
            Client {{ $labels.client }} holds the lock {{ $labels.key }} (database {{ $labels.db }} of
            {{ $labels.instance }}). It has waiters, has no TTL, or has refused callers, so check whether this client
            hangs. `holdfast locks 'KEY'` shows the lock, and `holdfast unlock 'KEY'` ends the hold. Both accept the key
            as it stands here, also with a hash.
            If it is held on purpose, as by a leader with standbys, add it to the server's option `lock-names-exclude`.

      - alert: LockWaitedTooLong
        # Unless LockHeldTooLong already reports this lock.
        expr: >-
          holdfast_slow_lock_seconds{what="wait"} > 30
          unless on (job, instance, db, key) (holdfast_stuck_lock_seconds > 60)
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.owner }} has waited for {{ $labels.key }} for {{ humanizeDuration $value }}'
          description: >-
            {{ with printf "holdfast_slow_lock_seconds{what='hold', instance=%q, db=%q, key=%q}" $labels.instance
            $labels.db $labels.key | query -}}
            {{ with first . }}Owner {{ .Labels.owner }}, client {{ .Labels.client }}, has held the lock for
            {{ humanizeDuration .Value }}.{{ end }}
            {{- else -}}
            No single owner has held the lock for long, so many owners are competing for it.
            {{- end }}

      - alert: LockCallersGiveUp
        # Single attempts do not count, because a scheduled job that runs on one of several hosts makes them.
        expr: >-
          sum by (job, name) (
          holdfast_lock_callers_total{outcome="gave_up"} and ignoring (outcome) holdfast_lock_name_age_seconds < 300
          or increase(holdfast_lock_callers_total{outcome="gave_up"}[5m])) >= 10
          > 0.05 * sum by (job, name) (
          holdfast_lock_callers_total{outcome!="refused"} and ignoring (outcome) holdfast_lock_name_age_seconds < 300
          or increase(holdfast_lock_callers_total{outcome!="refused"}[5m]))
        labels:
          severity: warning
        annotations:
          summary: '{{ printf "%.0f" $value }} callers gave up waiting for {{ $labels.name }} in five minutes'
          description: >-
            That is more than 5% of its callers. `holdfast locks --stats` names the key at which they wait, and the
            holder that blocks it. The holdfast dashboard also shows when the problem began.

      - alert: LockOverlap
        expr: >-
          sum by (job, name) (
          holdfast_lock_overlaps_total > 0 and holdfast_lock_name_age_seconds < 600
          or increase(holdfast_lock_overlaps_total[10m]) > 0)
        labels:
          severity: critical
        annotations:
          summary: 'A lock {{ if ne $labels.name "other" }}of {{ $labels.name }} {{ end }}had two holders'
          description: >-
            A lease expired or lock-max-hold ended a hold, and another client acquired the lock before the first one had
            released it. `holdfast locks --overlaps` shows both clients, the cause, and how long the first holder took.

      - alert: LockReleasedByForce
        expr: >-
          sum by (job, name) (
          holdfast_lock_forced_releases_total > 0 and holdfast_lock_name_age_seconds < 600
          or increase(holdfast_lock_forced_releases_total[10m]) > 0)
        labels:
          severity: warning
        annotations:
          summary: 'A lock {{ if ne $labels.name "other" }}of {{ $labels.name }} {{ end }}was taken from its holder'
          description: >-
            Somebody other than its holder has deleted, released or revoked it. If the holder was still working, the
            lock may have had two holders. The server's log and `holdfast locks --history` name the user and the client.

      - alert: LockMaxHoldReached
        expr: >-
          holdfast_lock_holds_overdue_total > 0 and holdfast_uptime_seconds < 600
          or increase(holdfast_lock_holds_overdue_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'lock-max-hold has ended {{ humanize $value }} holds on {{ $labels.instance }}'
          description: >-
            Their holders hang, or are slow and now work without their lock. The server's log and
            `holdfast locks --history` name the locks and their clients.

      - alert: LockLeasesExpired
        expr: >-
          holdfast_lock_leases_expired_total > 0 and holdfast_uptime_seconds < 300
          or increase(holdfast_lock_leases_expired_total[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: '{{ humanize $value }} locks expired on {{ $labels.instance }} while they were held'
          description: >-
            Their holders crashed, paused, or worked for longer than the lease. If one returns after another client has
            taken the lock, LockOverlap fires too. The server's log names the locks and their clients.

  - name: holdfast-cluster
    rules:
      - alert: HoldfastDown
        expr: up{job="holdfast"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} returns no metrics'
          description: The server is down, or Prometheus cannot reach it or log in.

      - alert: HoldfastAllDown
        expr: max by (job) (up{job="holdfast"}) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: No holdfast server returns metrics
          description: Clients probably cannot take or renew locks. Check the servers with `holdfast status`.

      - alert: HoldfastNodeUnreachable
        expr: count by (job, peer, id) (holdfast_peer_reachable == 0)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.peer }} cannot be reached by {{ $value }} of the other nodes'
          description: >-
            The cluster can survive one failure less. Start or replace the node, and do not stop another node until it
            is back.

      - alert: HoldfastNoMajority
        expr: holdfast_voters_reachable <= holdfast_voters / 2 and holdfast_voters > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} reaches no majority: only {{ $value }} of the voters, itself included'
          description: >-
            Without a quorum, its clients cannot use locks. Start the nodes that `holdfast status` lists as unreachable,
            or repair the network.

      - alert: HoldfastNoLeader
        expr: holdfast_has_leader == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} has no leader'
          description: >-
            Its clients cannot take or renew locks. Run `holdfast status`. If a majority of the nodes is reachable,
            check their disks and logs.

      - alert: HoldfastLeaderChangesOften
        # A rolling restart of five nodes can cause five changes.
        expr: round(increase(holdfast_leader_changes_total[15m])) > 5
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has seen {{ $value }} changes of the leader in 15 minutes'
          description: Frequent failovers point to slow disks, large writes, or an overloaded machine or network.

      - alert: HoldfastSlowDisk
        expr: holdfast_node_sync_seconds > 0.1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'An fsync takes {{ $value | humanizeDuration }} on {{ $labels.instance }}'
          description: >-
            On a single server, or if the quorum depends on this node, every lock takes at least that long. Check the
            I/O limits of its disk, and whether other programs are using it.

      - alert: HoldfastNodeLags
        expr: holdfast_peer_lag_entries > 1000 and holdfast_peer_reachable == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.peer }} is {{ $value }} entries behind the leader'
          description: Do not stop another node until it has caught up. Check whether its disk is slow or full.

  - name: holdfast-resources
    rules:
      - alert: HoldfastLocksRefused
        # A counter also shows a shortage that begins and ends between two scrapes.
        expr: >-
          holdfast_refused_writes_total{kind="lock"} > 0 and ignoring (resource, kind) holdfast_uptime_seconds < 300
          or increase(holdfast_refused_writes_total{kind="lock"}[5m]) > 0
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} has refused locks, because it was short of {{ $labels.resource }}'
          description: >-
            About {{ printf "%.0f" $value }} requests for locks got an error in the last five minutes. Raise maxmemory,
            add disk space, or delete keys. If the locks have no `lock` in their names, add them to the server's option
            `lock-names`, so that they can use all of the memory that is reserved for locks.

      - alert: HoldfastQuotaReached
        expr: holdfast_quota_level > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} is short of {{ $labels.resource }}'
          description: >-
            If it is the leader or a single server, it refuses new data. New locks fail too if the disk is full, or once
            they have used up their reserve of memory. Raise maxmemory, add disk space, or delete keys.

      - alert: HoldfastCacheNotEvictable
        # The quota level of such a server rises and falls too quickly for HoldfastQuotaReached.
        expr: >-
          sum without (resource, kind) (increase(holdfast_refused_writes_total{resource="memory"}[5m])) > 0
          and holdfast_eviction_enabled == 1
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has refused writes, although it evicts keys'
          description: >-
            Keys that cannot be evicted fill its memory. If they are a cache in hashes, in sets or from SET NX, add
            their pattern to the server's option `cache-names`. Otherwise raise maxmemory, or delete keys.

      - alert: HoldfastMemoryNearlyFull
        # A cache with eviction is always full.
        expr: >-
          holdfast_memory_used_bytes / (holdfast_memory_max_bytes > 0) > 0.9
          unless holdfast_eviction_enabled == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} uses {{ humanizePercentage $value }} of maxmemory'
          description: >-
            Above maxmemory, holdfast refuses new data, and new locks depend on a small reserve. Raise the limit, or
            delete keys. If a cache takes the memory, set maxmemory-policy.

      - alert: HoldfastDiskNearlyFull
        # On a large volume, a tenth is still more than holdfast needs.
        expr: >-
          holdfast_disk_free_bytes / (holdfast_disk_size_bytes > 0) < 0.1
          and holdfast_disk_free_bytes < 5e9
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Only {{ humanizePercentage $value }} of the disk of {{ $labels.instance }} is free'
          description: On a full disk, holdfast refuses new locks. Add disk space, or delete keys or other files.

      - alert: HoldfastClientsNearLimit
        expr: holdfast_clients / holdfast_clients_max > 0.9
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} uses {{ humanizePercentage $value }} of maxclients'
          description: At maxclients, holdfast refuses new connections. Check that clients close their connections.

      - alert: HoldfastCertificateExpiresSoon
        expr: (holdfast_certificate_expiry_timestamp_seconds > 0) - time() > 0 < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: 'The certificate of {{ $labels.instance }} expires in {{ humanizeDuration $value }}'
          description: >-
            New TLS connections will fail after that. Renew the certificate, or that of its certificate authority (CA)
            if that one expires first.

      - alert: HoldfastCertificateExpired
        expr: (holdfast_certificate_expiry_timestamp_seconds > 0) <= time()
        labels:
          severity: critical
        annotations:
          summary: 'The certificate of {{ $labels.instance }} has expired'
          description: New TLS connections fail, including those between nodes. Renew it before you restart a node.

  - name: holdfast-agents
    rules:
      - alert: HoldfastAgentDown
        expr: up{job="holdfast-agent"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The agent {{ $labels.instance }} returns no metrics'
          description: If it is down, its application cannot take or renew locks.

      - alert: HoldfastAgentNoLeader
        expr: holdfast_agent_has_leader == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'The agent {{ $labels.instance }} reaches no leader'
          description: >-
            Its application cannot take or renew locks. If `holdfast status` shows a leader, the agent's log says why
            it cannot connect, as after a change of a password or a certificate.

      - alert: HoldfastAgentClosedConnections
        expr: increase(holdfast_agent_closed_connections_total{reason!~"client|server|stop"}[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'The agent {{ $labels.instance }} has closed connections ({{ $labels.reason }})'
          description: >-
            Its application has noticed a failure, and may have sent a request twice. Look for stuck locks with
            `holdfast locks`. The guide to the agent explains each reason.
