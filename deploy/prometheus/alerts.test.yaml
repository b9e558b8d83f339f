# Tests for `promtool test rules`: a healthy cluster fires no alert, and each alert fires for its
# own condition and not earlier than intended.
rule_files: [alerts.yaml]
evaluation_interval: 15s

tests:
  - name: healthy cluster with a leader change after five minutes
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="a"}', values: 1x80}
      - {series: 'quorate_raft_is_leader{job="quorate", instance="a"}', values: 1x20 0x60}
      - {series: 'quorate_raft_is_leader{job="quorate", instance="b"}', values: 0x21 1x59}
      - {series: 'quorate_ready{job="quorate", instance="a"}', values: 1x20 0x2 1x56}
      - {series: 'quorate_raft_commit_index{job="quorate", instance="a"}', values: 0+5000x80}
      - {series: 'quorate_raft_applied_index{job="quorate", instance="a"}', values: 0+5000x80}
      - {series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="a", le="0.004"}', values: 0+99x80}
      - {series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="a", le="+Inf"}', values: 0+100x80}
      - {series: 'quorate_log_full{job="quorate", instance="a"}', values: 0x80}
      - {series: 'quorate_disk_suspended{job="quorate", instance="a"}', values: 0x80}
      - {series: 'quorate_requests_total{job="quorate", instance="a", operation="Publish", answer="Done"}', values: 0+900x80}
      - {series: 'quorate_requests_total{job="quorate", instance="a", operation="Publish", answer="Unavailable"}', values: 0x20 9x60}
      - {series: 'quorate_http_connections_refused_total{job="quorate", instance="a"}', values: 0x80}
      - {series: 'quorate_grpc_connections_refused_total{job="quorate", instance="a"}', values: 0x80}
      - {series: 'quorate_naming_held_back{job="quorate", instance="a"}', values: 0x80}
      - {series: 'quorate_peer_calls_refused_total{job="quorate", instance="a"}', values: 0x80}
      - {series: 'quorate_http_panics_total{job="quorate", instance="a"}', values: 0x80}
      - {series: 'quorate_certificate_expires_timestamp_seconds{job="quorate", instance="a", setting="tls_certificate_file"}', values: 1300000x80}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m}

  - name: a diverged node and a lasting repair, but not a short repair
    interval: 15s
    input_series:
      - {series: 'quorate_state_diverged{instance="a"}', values: 1x20}
      - {series: 'quorate_state_diverged{instance="b"}', values: 0x20}
      - {series: 'quorate_log_repairing{instance="b"}', values: 1x20}
      - {series: 'quorate_log_repairing{instance="c"}', values: 0x16 1x3}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="QuorateDataDiverged", instance="a"}', value: 1}
          - {labels: '{alertname="QuorateLogDamaged", instance="b"}', value: 1}

  - name: everything that can go wrong
    interval: 15s
    input_series:
      - {series: 'up{job="my-quorate", instance="a"}', values: 0x80}
      - {series: 'quorate_raft_is_leader{job="headless", instance="a"}', values: 0x80}
      - {series: 'quorate_raft_is_leader{job="torn", instance="a"}', values: 1x80}
      - {series: 'quorate_raft_is_leader{job="torn", instance="b"}', values: 1x80}
      - {series: 'quorate_ready{instance="a"}', values: 0x80}
      - {series: 'quorate_raft_commit_index{instance="a"}', values: 2000+10x80}
      - {series: 'quorate_raft_applied_index{instance="a"}', values: 0+10x80}
      - {series: 'quorate_log_fsync_seconds_bucket{instance="a", le="0.128"}', values: 0+50x80}
      - {series: 'quorate_log_fsync_seconds_bucket{instance="a", le="0.256"}', values: 0+100x80}
      - {series: 'quorate_log_fsync_seconds_bucket{instance="a", le="+Inf"}', values: 0+100x80}
      - {series: 'quorate_log_full{instance="a"}', values: 1x80}
      - {series: 'quorate_disk_suspended{instance="a"}', values: 1x80}
      - {series: 'quorate_requests_total{instance="a", operation="Publish", answer="Unavailable"}', values: 0+1x80}
      - {series: 'quorate_http_connections_refused_total{instance="a"}', values: 0x80}
      - {series: 'quorate_grpc_connections_refused_total{instance="a"}', values: 0+1x80}
      - {series: 'quorate_naming_held_back{instance="a"}', values: 3x80}
      - {series: 'quorate_peer_calls_refused_total{instance="a"}', values: 0+1x80}
      - {series: 'quorate_http_panics_total{instance="a"}', values: 0 1x80}
      - {series: 'quorate_certificate_expires_timestamp_seconds{instance="a", setting="peer_certificate_file"}', values: 1200000x80}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 45s
        exp_samples:
          - {labels: '{alertname="QuorateClientsTurnedAway"}', value: 1}
          - {labels: '{alertname="QuorateDiskFull"}', value: 1}
          - {labels: '{alertname="QuorateInstancesHeldBack"}', value: 1}
          - {labels: '{alertname="QuorateNoLeader"}', value: 1}
          - {labels: '{alertname="QuoratePanic"}', value: 1}
          - {labels: '{alertname="QuorateWrongSecret"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateApplyBehind"}', value: 1}
          - {labels: '{alertname="QuorateCertificateEnds"}', value: 1}
          - {labels: '{alertname="QuorateClientsTurnedAway"}', value: 1}
          - {labels: '{alertname="QuorateDiskFull"}', value: 1}
          - {labels: '{alertname="QuorateInstancesHeldBack"}', value: 1}
          - {labels: '{alertname="QuorateNoLeader"}', value: 1}
          - {labels: '{alertname="QuorateNodeDown"}', value: 1}
          - {labels: '{alertname="QuorateNotReady"}', value: 1}
          - {labels: '{alertname="QuoratePanic"}', value: 1}
          - {labels: '{alertname="QuorateSeveralLeaders"}', value: 1}
          - {labels: '{alertname="QuorateSlowDisk"}', value: 1}
          - {labels: '{alertname="QuorateStoreSuspended"}', value: 1}
          - {labels: '{alertname="QuorateUnavailable"}', value: 1}
          - {labels: '{alertname="QuorateWrongSecret"}', value: 1}

  - name: data quota
    interval: 1m
    input_series:
      - {series: 'quorate_data_bytes{job="low", instance="a"}', values: 79x10}
      - {series: 'quorate_data_quota_bytes{job="low", instance="a"}', values: 100x10}
      - {series: 'quorate_data_bytes{job="high", instance="a"}', values: 80x10}
      - {series: 'quorate_data_quota_bytes{job="high", instance="a"}', values: 100x10}
      - {series: 'quorate_data_bytes{job="full", instance="a"}', values: 99x10}
      - {series: 'quorate_data_quota_bytes{job="full", instance="a"}', values: 100x10}
    promql_expr_test:
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="QuorateDataQuotaFull", job="full"}', value: 1}
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="QuorateDataQuotaFull", job="full"}', value: 1}
          - {labels: '{alertname="QuorateDataQuotaHigh", job="full"}', value: 1}
          - {labels: '{alertname="QuorateDataQuotaHigh", job="high"}', value: 1}

  - name: backups and leader contact
    interval: 1m
    input_series:
      - {series: 'quorate_backup_interval_seconds{job="current", instance="a"}', values: 600x60}
      - {series: 'quorate_backup_last_success_timestamp_seconds{job="current", instance="a"}', values: 0+60x60}
      # A replica that is cut off reports an old backup.
      - {series: 'quorate_backup_last_success_timestamp_seconds{job="current", instance="b"}', values: 1x60}
      - {series: 'quorate_leader_contact_age_seconds{job="current", instance="a"}', values: 0.1x60}
      - {series: 'quorate_leader_contact_age_seconds{job="current", instance="b"}', values: 0+60x60}
      - {series: 'quorate_backup_interval_seconds{job="overdue", instance="c"}', values: 600x60}
      - {series: 'quorate_backup_last_success_timestamp_seconds{job="overdue", instance="c"}', values: 1x60}
    promql_expr_test:
      - expr: 'count by (alertname, job, instance) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="QuorateLeaderContactLost", job="current", instance="b"}', value: 1}
      - expr: 'count by (alertname, job, instance) (ALERTS{alertstate="firing"})'
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="QuorateBackupOverdue", job="overdue"}', value: 1}
          - {labels: '{alertname="QuorateLeaderContactLost", job="current", instance="b"}', value: 1}

  - name: webhooks
    interval: 1m
    input_series:
      - {series: 'quorate_webhook_lag_seconds{job="q", instance="a", webhook="current"}', values: 1x30}
      - {series: 'quorate_webhook_lag_seconds{job="q", instance="a", webhook="stuck"}', values: 0+60x30}
      - {series: 'quorate_webhook_lag_seconds{job="q", instance="b", webhook="stuck"}', values: 0+60x30}
    promql_expr_test:
      - expr: 'count by (alertname, webhook) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: []
      - expr: 'count by (alertname, webhook) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateWebhookLagging", webhook="stuck"}', value: 1}

  - name: rollouts
    interval: 1m
    input_series:
      - {series: 'quorate_rollouts_ended_total{job="q", instance="a", outcome="completed"}', values: 0+1x70}
      - {series: 'quorate_rollouts_ended_total{job="q", instance="a", outcome="rolled_back"}', values: 0x9 1x60}
      - {series: 'quorate_rollouts{job="q", instance="a", state="paused"}', values: 1x70}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateRolloutRolledBack"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="QuorateRolloutPaused"}', value: 1}

  - name: a rate limit rejects one burst, and later keeps rejecting requests
    interval: 1m
    input_series:
      - {series: 'quorate_requests_over_rate_total{job="q", instance="a"}', values: 0 9x9 9+9x10}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="QuorateRateLimited"}', value: 1}

  - name: passwords are checked throughout, and one user name is blocked
    interval: 1m
    input_series:
      - {series: 'quorate_password_checks_total{job="q", instance="a"}', values: 0+50x30}
      - {series: 'quorate_login_blocks_total{job="q", instance="a"}', values: 0x4 1x25}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="QuorateLoginBlocked"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples: []

  - name: a service is down on a majority of the nodes
    interval: 1m
    input_series:
      - {series: 'quorate_naming_services_down{job="q", instance="a"}', values: 1x20}
      - {series: 'quorate_naming_services_down{job="q", instance="b"}', values: 0x4 1x5 0x9}
      - {series: 'quorate_naming_services_down{job="q", instance="c"}', values: 0x20}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="QuorateServiceDown"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples: []
