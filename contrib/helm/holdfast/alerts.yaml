# Prometheus alerting rules for Holdfast and etcd members. Use one scrape job per cluster. See docs/monitoring.md.
#
# Each runbook_url points to the page that the package installs. If you host the documentation, replace the part before the "#".
# `holdfastctl doctor --explain=NAME` prints the same runbook.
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
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#{{ $labels.id }}"
          description: Run `holdfastctl doctor` for the details and a suggested fix.

      - alert: HoldfastFinding
        # The repaired-* findings last until a restart, and have their own alert. Checks of etcd members are always unknown.
        expr: >-
          max by (job, id, member) (holdfast_finding{severity="warning", id!~"repaired-.*"}
          or holdfast_finding{severity="unknown", member!=""})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.id }} {{ $labels.member }}"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#{{ $labels.id }}"
          description: Run `holdfastctl doctor` for the details and a suggested fix.

      # --- the cluster can't accept writes, or soon won't ---
      - alert: EtcdNoLeader
        expr: max by (job) (etcd_server_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the cluster has no leader, so all writes and linearizable reads fail"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdnoleader"
          description: A majority of the members must be running and able to reach each other. Start the members that are down, and check the network on the peer port (2380).

      - alert: EtcdMemberHasNoLeader
        expr: etcd_server_has_leader == 0 and on (job) max by (job) (etcd_server_has_leader) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} can't reach the leader"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdmemberhasnoleader"
          description: The other members have a leader. Check the network between this member and the others, and their peer certificates.

      - alert: EtcdMemberDown
        # A target that is down exports no metrics, so recognize members by their metrics from the last seven days.
        expr: up == 0 and on (job, instance) max_over_time(etcd_server_has_leader[7d])
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} is down or can't be scraped"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdmemberdown"
          description: Start the member. If its data is lost, replace the member.

      - alert: EtcdMemberRestartsOften
        expr: changes(process_start_time_seconds[1h]) > 4 and on (job, instance) max_over_time(etcd_server_has_leader[1h])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has restarted {{ $value }} times in an hour"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdmemberrestartsoften"
          description: Read the end of its previous server log. Look for the OOM killer, and for failing liveness probes.

      - alert: EtcdMajorityAtRisk
        expr: >-
          count by (job) (up == 0 and on (job, instance) max_over_time(etcd_server_has_leader[7d]))
          >= on (job) (floor((count by (job) (max_over_time(etcd_server_has_leader[1h])
          or max_over_time(etcd_server_has_leader[7d]) and on (job, instance) up) - 1) / 2) > 0)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the cluster can't tolerate another member failure"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdmajorityatrisk"
          description: Start the members that are down before you do anything else to this cluster.

      - alert: EtcdAlarm
        expr: max by (job, alarm_type) (etcd_debugging_server_alarms) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the {{ $labels.alarm_type }} alarm is active, so writes fail"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdalarm"
          description: >-
            NOSPACE: the database or a disk is full. Free space, or raise the quota.
            CORRUPT: the members have diverged. Run `holdfastctl doctor` before you replace any member.

      - alert: EtcdDatabaseNearlyFull
        # etcd counts the whole file towards the quota; Holdfast counts only the space in use.
        expr: (holdfast_server_quota_used_ratio or etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the database of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcddatabasenearlyfull"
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
          summary: "{{ $labels.job }}: {{ $value | humanize }} leader changes in 15 minutes"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdleaderchangesoften"
          description: The usual causes are slow disks and an overloaded network or CPU. Each change stops writes for about a second.

      - alert: EtcdSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: p99 WAL fsync latency is {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdslowdisk"
          description: Every write waits for an fsync. Move the data directory to a dedicated SSD.

      - alert: EtcdSlowPeer
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket[5m])) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: p99 round-trip time from {{ $labels.instance }} to member {{ $labels.To }} is {{ $value | humanizeDuration }}"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdslowpeer"
          description: If the members are far apart, raise `--heartbeat-interval` and `--election-timeout`.

      - alert: EtcdProposalsFail
        expr: rate(etcd_server_proposals_failed_total[15m]) * 900 > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} writes failed in 15 minutes on {{ $labels.instance }}"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdproposalsfail"
          description: Writes fail while there is no leader or no quorum. Look for elections in the server logs.

      - alert: EtcdRequestsFail
        expr: >-
          sum by (job, instance, grpc_method) (rate(grpc_server_handled_total{grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum by (job, instance, grpc_method) (rate(grpc_server_handled_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of the {{ $labels.grpc_method }} requests to {{ $labels.instance }} fail"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdrequestsfail"
          description: Check the server log. Invalid client requests aren't counted.

      - alert: EtcdFewFileDescriptors
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) etcd_server_has_leader
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdfewfiledescriptors"
          description: Without a free descriptor, the member can't accept connections. Raise the limit (`LimitNOFILE` in the systemd unit), or look for a client that opens too many connections.

      - alert: EtcdSlowWatchers
        expr: etcd_debugging_mvcc_slow_watcher_total > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has {{ $value }} slow watchers"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#etcdslowwatchers"
          description: Their clients see changes late. `holdfastctl top --cluster --sort=slow` names them.

      - alert: HoldfastFailedLogins
        expr: rate(holdfast_auth_failed_logins_total[5m]) * 60 > 30
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} failed logins per minute on {{ $labels.instance }}"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#holdfastfailedlogins"
          description: A client has an outdated password, or someone is guessing passwords. The server log has the user names and addresses ("invalid authentication was requested").

      - alert: HoldfastCorruption
        expr: holdfast_wal_corrupt > 0 or holdfast_backend_damaged_structure > 0 or holdfast_backend_damaged_records > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has corruption that it hasn't been able to repair"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#holdfastcorruption"
          description: Keep the member running, and start any members that are down. `holdfastctl doctor` says what is corrupt.

      - alert: HoldfastCorruptionRepaired
        # increase() would miss a repair at startup, which precedes the first scrape.
        expr: holdfast_backend_repairs_total > 0 unless holdfast_backend_repairs_total == holdfast_backend_repairs_total offset 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has repaired corruption ({{ $labels.kind }}) in the last hour"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#holdfastcorruptionrepaired"
          description: Its disk or memory may be failing. Check them with `dmesg` and `smartctl -a`.

      - alert: HoldfastScrubOverdue
        expr: time() - holdfast_scrub_last_completed_timestamp_seconds > 2 * (holdfast_scrub_interval_seconds > 0)
        for: 6h  # a new member needs time for its first scrub
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} hasn't completed a scrub within twice its --scrub-interval"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#holdfastscruboverdue"
          description: Corruption may go unnoticed. Run `holdfastctl scrub` against this member to see the error.

      - alert: HoldfastBackupOld
        expr: holdfast_backup_age_seconds > 10 * holdfast_backup_interval_seconds
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has seen no new restore point for {{ $value | humanizeDuration }}"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#holdfastbackupold"
          description: Newer writes can't be restored. `holdfastctl doctor` shows the upload error.

      - alert: HoldfastPrefixNearlyFull
        expr: max by (job, rule) (holdfast_prefix_quota_used_bytes / holdfast_prefix_quota_limit_bytes) > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a prefix under the rule {{ $labels.rule }} uses {{ $value | humanizePercentage }} of its limit"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#holdfastprefixnearlyfull"
          description: At the limit, its writes fail, unless the rule only warns. `holdfastctl doctor` names the prefix, and `holdfastctl du` shows what is in it.

      - alert: HoldfastPrefixRefusesWrites
        expr: sum by (job, rule) (rate(holdfast_prefix_quota_refusals_total[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the rule {{ $labels.rule }} is rejecting writes"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#holdfastprefixrefuseswrites"
          description: Stop the writer or raise the limit. History counts until it is compacted. `holdfastctl doctor` names the prefix.

      - alert: HoldfastPrefixRulesInvalid
        expr: holdfast_prefix_quota_file_invalid > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} can't load its --prefix-quotas-file"
          runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#holdfastprefixrulesinvalid"
          description: The last valid rules remain in effect, but the member would fail to restart. `holdfastctl doctor` names the line.
