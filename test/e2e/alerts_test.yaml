# When the alerts of contrib/monitoring fire. monitoring_test.py runs this file with `promtool test rules`.
rule_files: [../../contrib/monitoring/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: one of three members has been down for hours
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: '1x200'}
      - {series: 'up{job="etcd", instance="b"}', values: '1x200'}
      - {series: 'up{job="etcd", instance="c"}', values: '1x5 0x194'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: '1x200'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="b"}', values: '1x200'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="c"}', values: '1x5'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3h
        exp_samples:
          - {labels: 'ALERTS{alertname="EtcdMemberDown", alertstate="firing", job="etcd", instance="c", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="EtcdMajorityAtRisk", alertstate="firing", job="etcd", severity="critical"}', value: 1}

  - name: one of five members is down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: '0x20'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: '1'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="b"}', values: '1x20'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="c"}', values: '1x20'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="d"}', values: '1x20'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="e"}', values: '1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EtcdMemberDown", alertstate="firing", job="etcd", instance="a", severity="warning"}', value: 1}

  - name: a single member is in a crash loop
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: '1x20'}
      - {series: 'process_start_time_seconds{job="etcd", instance="a"}', values: '0+60x20'}
      - {series: 'process_start_time_seconds{job="other", instance="a"}', values: '0+60x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="EtcdMemberRestartsOften", alertstate="firing", job="etcd", instance="a", severity="warning"}', value: 1}

  - name: a member is cut off
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: '1x20'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="b"}', values: '0x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="EtcdMemberHasNoLeader", alertstate="firing", job="etcd", instance="b", severity="warning"}', value: 1}

  - name: no leader, a full database and an alarm
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: '0x20'}
      - {series: 'holdfast_server_quota_used_ratio{job="etcd", instance="a"}', values: '0.95x20'}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="a", alarm_type="NOSPACE"}', values: '1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="EtcdNoLeader", alertstate="firing", job="etcd", severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="EtcdAlarm", alertstate="firing", job="etcd", alarm_type="NOSPACE", severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="EtcdDatabaseNearlyFull", alertstate="firing", job="etcd", instance="a", severity="warning"}', value: 1}

  - name: b has slow watchers, and only etcd counts free pages
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_mvcc_slow_watcher_total{job="etcd", instance="b"}', values: '3x20'}
      - {series: 'holdfast_server_quota_used_ratio{job="etcd", instance="a"}', values: '0.1x20'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="a"}', values: '90x20'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="a"}', values: '100x20'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="c"}', values: '90x20'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="c"}', values: '100x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 18m
        exp_samples:
          - {labels: 'ALERTS{alertname="EtcdSlowWatchers", alertstate="firing", job="etcd", instance="b", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="EtcdDatabaseNearlyFull", alertstate="firing", job="etcd", instance="c", severity="warning"}', value: 1}

  - name: the backup of one member stops
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_age_seconds{job="etcd", instance="a"}', values: '5+60x20'}
      - {series: 'holdfast_backup_age_seconds{job="etcd", instance="b"}', values: '19x20'}
      - {series: 'holdfast_backup_interval_seconds{job="etcd", instance="a"}', values: '10x20'}
      - {series: 'holdfast_backup_interval_seconds{job="etcd", instance="b"}', values: '10x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="HoldfastBackupOld", alertstate="firing", job="etcd", instance="a", severity="warning"}', value: 1}

  - name: a is corrupt and completes no scrub, b was repaired long ago, and c scrubs only on request
    interval: 1m
    input_series:
      - {series: 'holdfast_wal_corrupt{job="etcd", instance="a"}', values: '1x600'}
      - {series: 'holdfast_backend_repairs_total{job="etcd", instance="a", kind="page"}', values: '0x570 1x30'}
      - {series: 'holdfast_backend_repairs_total{job="etcd", instance="b", kind="page"}', values: '1x600'}
      - {series: 'holdfast_scrub_last_completed_timestamp_seconds{job="etcd", instance="a"}', values: '0x600'}
      - {series: 'holdfast_scrub_last_completed_timestamp_seconds{job="etcd", instance="b"}', values: '0+60x600'}
      - {series: 'holdfast_scrub_last_completed_timestamp_seconds{job="etcd", instance="c"}', values: '0x600'}
      - {series: 'holdfast_scrub_interval_seconds{job="etcd", instance="a"}', values: '3600x600'}
      - {series: 'holdfast_scrub_interval_seconds{job="etcd", instance="b"}', values: '3600x600'}
      - {series: 'holdfast_scrub_interval_seconds{job="etcd", instance="c"}', values: '0x600'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10h
        exp_samples:
          - {labels: 'ALERTS{alertname="HoldfastCorruption", alertstate="firing", job="etcd", instance="a", severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="HoldfastCorruptionRepaired", alertstate="firing", job="etcd", instance="a", kind="page", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="HoldfastScrubOverdue", alertstate="firing", job="etcd", instance="a", severity="warning"}', value: 1}

  - name: a prefix is full
    interval: 1m
    input_series:
      - {series: 'holdfast_prefix_quota_used_bytes{job="etcd", instance="a", rule="x"}', values: '90x20'}
      - {series: 'holdfast_prefix_quota_limit_bytes{job="etcd", instance="a", rule="x"}', values: '100x20'}
      - {series: 'holdfast_prefix_quota_refusals_total{job="etcd", instance="a", rule="x"}', values: '0+1x20'}
      - {series: 'holdfast_prefix_quota_used_bytes{job="etcd", instance="a", rule="y"}', values: '70x20'}
      - {series: 'holdfast_prefix_quota_limit_bytes{job="etcd", instance="a", rule="y"}', values: '100x20'}
      - {series: 'holdfast_prefix_quota_refusals_total{job="etcd", instance="a", rule="y"}', values: '5x20'}
      - {series: 'holdfast_prefix_quota_file_invalid{job="etcd", instance="a"}', values: '1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="HoldfastPrefixNearlyFull", alertstate="firing", job="etcd", rule="x", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="HoldfastPrefixRefusesWrites", alertstate="firing", job="etcd", rule="x", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="HoldfastPrefixRulesInvalid", alertstate="firing", job="etcd", instance="a", severity="warning"}', value: 1}

  - name: lasting findings fire, but not notes, etcd members or a rolling restart
    interval: 1m
    input_series:
      - {series: 'holdfast_finding{job="etcd", id="disk-full", member="a", severity="critical"}', values: '1x20'}
      - {series: 'holdfast_finding{job="etcd", id="settings-differ", severity="warning"}', values: '1x20'}
      - {series: 'holdfast_finding{job="etcd", id="not-examined", member="a", severity="unknown"}', values: '1x20'}
      - {series: 'holdfast_finding{job="etcd", id="not-examined", severity="unknown"}', values: '1x20'}
      - {series: 'holdfast_finding{job="etcd", id="learner", member="d", severity="note"}', values: '1x20'}
      - {series: 'holdfast_finding{job="etcd", id="member-down", member="b", severity="critical"}', values: '_x12 1x3 stale'}
      - {series: 'holdfast_finding{job="etcd", id="member-down", member="c", severity="critical"}', values: '_x16 1x3 stale'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 19m
        exp_samples:
          - {labels: 'ALERTS{alertname="HoldfastCriticalFinding", alertstate="firing", job="etcd", id="disk-full", member="a", severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="HoldfastFinding", alertstate="firing", job="etcd", id="settings-differ", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="HoldfastFinding", alertstate="firing", job="etcd", id="not-examined", member="a", severity="warning"}', value: 1}
