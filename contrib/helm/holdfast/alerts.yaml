# Alerts for Prometheus. They work with members of Holdfast and of etcd. Each scrape job must contain one cluster:
#
#   rule_files: [alerts.yaml]
#   scrape_configs:
#     - job_name: etcd
#       static_configs: [{targets: ["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"]}]
#
# `promtool check rules alerts.yaml` checks the file after a change.
groups:
  - name: etcd
    rules:
      # --- the findings of Holdfast members; the delays are longer than a restart ---
      - alert: HoldfastCriticalFinding
        expr: max by (job, id, member) (holdfast_finding{severity="critical"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.id }} {{ $labels.member }}"
          description: Run `holdfastctl doctor` for the evidence and the remedy.

      - alert: HoldfastFinding
        # The ID repaired-* lasts until a restart, and has an alert of its own. Members that run etcd are always unknown.
        expr: >-
          max by (job, id, member) (holdfast_finding{severity="warning", id!~"repaired-.*"}
          or holdfast_finding{severity="unknown", member!=""})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.id }} {{ $labels.member }}"
          description: Run `holdfastctl doctor` for the evidence and the remedy.

      # --- the cluster can't accept writes, or soon won't ---
      - alert: EtcdNoLeader
        expr: max by (job) (etcd_server_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no member knows a leader, so all writes and linearizable reads fail"
          description: A majority of the members must be running and able to reach each other. Start the members that are down, and check the network on the peer port (2380).

      - alert: EtcdMemberHasNoLeader
        expr: etcd_server_has_leader == 0 and on (job) max by (job) (etcd_server_has_leader) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} can't reach the leader"
          description: The other members have a leader. Check the network between this member and the others, and their peer certificates.

      - alert: EtcdMemberDown
        # A target that is down has no metrics of etcd any more, so it is found by its last ones.
        expr: up == 0 and on (job, instance) max_over_time(etcd_server_has_leader[1h])
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} doesn't answer"
          description: Start the member again. If its disk is lost, remove it with `etcdctl member remove`, and add a new one.

      - alert: EtcdMemberRestartsOften
        expr: changes(process_start_time_seconds[1h]) > 4 and on (job, instance) max_over_time(etcd_server_has_leader[1h])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has restarted {{ $value }} times in an hour"
          description: Read the end of its previous server log. Look for the OOM killer, and for failing liveness probes.

      - alert: EtcdMajorityAtRisk
        expr: >-
          count by (job) (up == 0 and on (job, instance) max_over_time(etcd_server_has_leader[1h]))
          >= on (job) (floor((count by (job) (max_over_time(etcd_server_has_leader[1h])) - 1) / 2) > 0)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: if one more member fails, the cluster stops"
          description: Start the members that are down before you do anything else to this cluster.

      - alert: EtcdAlarm
        expr: max by (job, alarm_type) (etcd_debugging_server_alarms) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the alarm {{ $labels.alarm_type }} is active, so writes fail"
          description: >-
            NOSPACE: the database is full. Compact it, run `etcdctl defrag`, then `etcdctl alarm disarm`.
            CORRUPT: the members' data differ. `etcdctl alarm list` names the member to replace.

      - alert: EtcdDatabaseNearlyFull
        # etcd counts the whole file, Holdfast what is in use.
        expr: (holdfast_server_quota_used_ratio or etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the database of {{ $labels.instance }} fills {{ $value | humanizePercentage }} of its quota"
          description: Delete keys, compact old revisions (`--auto-compaction-retention`), or raise `--quota-backend-bytes`.

      # --- the cluster is slow or unstable ---
      - alert: EtcdLeaderChangesOften
        # Each restart can explain one change, as in a rolling restart.
        expr: >-
          max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) > 3
          unless max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) <= 3 + sum by (job) (changes(process_start_time_seconds[15m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} changes of the leader in 15 minutes"
          description: The usual causes are slow disks and an overloaded network or CPU. Each change stops writes for about a second.

      - alert: EtcdSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: one in 100 syncs of the log takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: Every write waits for such a sync. Give the data directory a disk of its own, preferably an SSD.

      - alert: EtcdSlowPeer
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket[5m])) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: messages from {{ $labels.instance }} to member {{ $labels.To }} take {{ $value | humanizeDuration }}"
          description: If the members are far apart, raise `--heartbeat-interval` and `--election-timeout`.

      - alert: EtcdProposalsFail
        expr: rate(etcd_server_proposals_failed_total[15m]) * 900 > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} writes failed in 15 minutes on {{ $labels.instance }}"
          description: Writes fail while there is no leader or no majority. Look for elections in the members' logs.

      - alert: EtcdRequestsFail
        expr: >-
          sum by (job, instance, grpc_method) (rate(grpc_server_handled_total{grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum by (job, instance, grpc_method) (rate(grpc_server_handled_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of the {{ $labels.grpc_method }} calls to {{ $labels.instance }} fail"
          description: The member's log has the errors. An invalid request of a client isn't counted here.

      - alert: EtcdFewFileDescriptors
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) etcd_server_has_leader
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: Without a free descriptor, the member can't accept connections. Raise the limit (`LimitNOFILE` in the unit), or look for a client that opens too many connections.

      - alert: EtcdSlowWatchers
        expr: etcd_debugging_mvcc_slow_watcher_total > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} watchers of {{ $labels.instance }} stay behind"
          description: Their clients see changes late. `holdfastctl top --cluster --sort=slow` names them.

      - alert: HoldfastFailedLogins
        expr: rate(holdfast_auth_failed_logins_total[5m]) * 60 > 30
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} failed logins a minute on {{ $labels.instance }}"
          description: Somebody guesses passwords, or a client has an old one. The log has the user names and addresses ("invalid authentication was requested").

      - alert: HoldfastCorruption
        expr: holdfast_wal_corrupt > 0 or holdfast_backend_damaged_structure > 0 or holdfast_backend_damaged_records > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has corruption that it hasn't been able to repair"
          description: Keep the member running, and start any members that are down. `holdfastctl doctor` says what is corrupt.

      - alert: HoldfastCorruptionRepaired
        # increase() would miss a repair at startup, which precedes the first scrape.
        expr: holdfast_backend_repairs_total > 0 unless holdfast_backend_repairs_total == holdfast_backend_repairs_total offset 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has repaired corruption ({{ $labels.kind }}) in the last hour"
          description: Its disk or memory may be failing. Check them with `dmesg` and `smartctl -a`.

      - alert: HoldfastScrubOverdue
        expr: time() - holdfast_scrub_last_completed_timestamp_seconds > 2 * (holdfast_scrub_interval_seconds > 0)
        for: 6h  # a new member needs time for its first scrub
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has completed no scrub for twice its --scrub-interval"
          description: Corruption may go unnoticed. Run `holdfastctl scrub` on this member, which reports what stops the scrub.

      - alert: HoldfastBackupOld
        expr: holdfast_backup_age_seconds > 10 * holdfast_backup_interval_seconds
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} knows no backup of the last {{ $value | humanizeDuration }}"
          description: A disaster may lose the writes of that time. `holdfastctl doctor` has the error of the upload.

      - alert: HoldfastPrefixNearlyFull
        expr: max by (job, rule) (holdfast_prefix_quota_used_bytes / holdfast_prefix_quota_limit_bytes) > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a prefix of the rule {{ $labels.rule }} fills {{ $value | humanizePercentage }} of its limit"
          description: At the limit, its writes fail, unless the rule only warns. `holdfastctl doctor` names the prefix, and `holdfastctl du` shows what is in it.

      - alert: HoldfastPrefixRefusesWrites
        expr: sum by (job, rule) (rate(holdfast_prefix_quota_refusals_total[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the rule {{ $labels.rule }} refuses writes"
          description: Stop the writer or raise the limit. History counts until it is compacted. `holdfastctl doctor` names the prefix.

      - alert: HoldfastPrefixRulesInvalid
        expr: holdfast_prefix_quota_file_invalid > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} can't use its --prefix-quotas-file"
          description: Its last valid rules stay, but it wouldn't start again. `holdfastctl doctor` names the line.
