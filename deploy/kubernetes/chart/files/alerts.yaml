# Prometheus alert rules. Each scrape job whose name contains "quorate" is treated as one cluster:
#
#   scrape_configs:
#     - job_name: quorate
#       static_configs: [{targets: ["node-1:8848", "node-2:8848", "node-3:8848"]}]
#   rule_files: [alerts.yaml]
#
# See docs/reference/metrics.md for the metrics and docs/operations/troubleshooting.md for remedies.
groups:
  - name: quorate
    rules:
      - alert: QuorateNodeDown
        expr: up{job=~".*quorate.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
          description: Restart the node. The cluster accepts writes while it has a quorum.

      - alert: QuorateNoLeader
        expr: max by (job) (quorate_raft_is_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader, so writes fail"
          description: Restore a majority of the voters. Reads and long polls still work.

      - alert: QuorateSeveralLeaders
        expr: sum by (job) (quorate_raft_is_leader) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} leaders"
          description: >-
            The nodes form separate clusters, and their data is diverging.
            Compare the output of `quorate cluster status` on each node.

      - alert: QuorateDataDiverged
        expr: quorate_state_diverged == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has different data than its cluster"
          description: >-
            The node serves no clients, and may have the only copy of a write.
            Save its data with `quorate backup --stale` before you replace it.

      - alert: QuorateLogDamaged
        expr: quorate_log_repairing == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a damaged Raft log"
          description: Start all other members so that they can repair it, and check its disk.

      - alert: QuorateNotReady
        expr: quorate_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: The node has no leader or is far behind. Check its log for the cause.

      - alert: QuorateLeaderContactLost
        expr: quorate_leader_contact_age_seconds > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had no contact with a leader for {{ $value | humanizeDuration }}"
          description: Reads from this node may be stale. Check the voters and the network to them.

      - alert: QuorateBackupOverdue
        expr: >-
          time() - max by (job) (quorate_backup_last_success_timestamp_seconds)
          > 2 * max by (job) (quorate_backup_interval_seconds)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has had no verified backup for two intervals"
          description: Run `quorate backup ls` to see the last error.

      - alert: QuorateProblem
        expr: quorate_problems > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} active alarms"
          description: Run `quorate cluster status` to see each alarm and the recommended action.

      - alert: QuorateApplyBehind
        expr: quorate_raft_commit_index - quorate_raft_applied_index > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} committed log entries that are not applied"
          description: Reads from this node are stale. Check its CPU and memory usage.

      - alert: QuorateSlowDisk
        expr: >-
          histogram_quantile(0.99,
          sum by (job, instance, le) (rate(quorate_log_fsync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a p99 fsync latency of {{ $value | humanizeDuration }}"
          description: Every write waits for a majority to fsync. Use a faster or dedicated disk.

      - alert: QuorateDiskFull
        expr: quorate_log_full > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no disk space for the Raft log"
          description: Free up space on the volume of the data directory.

      - alert: QuorateDataQuotaHigh
        expr: max by (job) (quorate_data_bytes / quorate_data_quota_bytes) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} uses {{ $value | humanizePercentage }} of its data quota"
          description: Writes that exceed the quota fail. Delete unused data, or add memory to every voter.

      - alert: QuorateDataQuotaFull
        expr: max by (job) (quorate_data_bytes / quorate_data_quota_bytes) >= 0.95
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} uses {{ $value | humanizePercentage }} of its data quota"
          description: Writes that exceed the quota fail. Delete unused data, or add memory to every voter.

      - alert: QuorateStoreSuspended
        expr: quorate_disk_suspended > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its store"
          description: No data is lost, but the next startup will be slower. Check the node's log.

      - alert: QuorateUnavailable
        expr: sum by (job, instance) (rate(quorate_requests_total{answer="Unavailable"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is returning status 503"
          description: The cluster has no quorum, or the node has reached a client limit.

      - alert: QuorateClientsTurnedAway
        expr: >-
          increase(quorate_http_connections_refused_total[5m])
          + increase(quorate_grpc_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting new connections"
          description: Raise the hard open-file limit or max_grpc_connections.

      - alert: QuorateInstancesHeldBack
        expr: quorate_naming_held_back > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still lists {{ $value }} instances that registered through a failed node"
          description: They are removed after 3 minutes unless their clients reconnect. See held_back_percent.

      - alert: QuorateRolloutRolledBack
        expr: sum by (job) (increase(quorate_rollouts_ended_total{outcome="rolled_back"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a configuration change was rolled back"
          description: Run `quorate rollout ls --state rolled_back`, then `quorate rollout show ID` to see why.

      - alert: QuorateRolloutPaused
        expr: max by (job) (quorate_rollouts{state="paused"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a rollout has been paused for an hour"
          description: >-
            Its clients have different versions, and its configurations are locked. Run
            `quorate rollout ls --state paused`, then resume or abort it.

      # The median ignores a node that is partitioned from the majority, or is starting.
      - alert: QuorateServiceDown
        expr: quantile by (job) (0.5, quorate_naming_services_down) >= 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} services have no healthy instance"
          description: Run `quorate doctor` to list them, and `quorate service delete` for a retired service.

      - alert: QuorateWebhookLagging
        expr: max by (job, webhook) (quorate_webhook_lag_seconds) > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: webhook {{ $labels.webhook }} is {{ $value | humanizeDuration }} behind"
          description: Run `quorate webhook ls` to see its state and last error.

      - alert: QuorateRateLimited
        expr: sum by (job) (increase(quorate_requests_over_rate_total[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a rate limit keeps rejecting requests"
          description: Run `quorate client list --problems` to see the clients and the setting.

      - alert: QuorateLoginBlocked
        expr: increase(quorate_login_blocks_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has blocked a user name after ten wrong passwords from one address"
          description: The node's log has the address. Run `quorate audit --refused` to see the failed logins.

      - alert: QuorateWrongSecret
        expr: increase(quorate_peer_calls_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting peer requests with a wrong cluster secret"
          description: >-
            Use the same cluster_secret_file on all nodes and restart them. If the nodes use
            certificates, check that peer_ca_file trusts all of them.

      - alert: QuorateCertificateEnds
        expr: quorate_certificate_expires_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a certificate in {{ $labels.setting }} expires in {{ $value | humanizeDuration }}"
          description: Renew the certificate. Server and peer certificates are reloaded without a restart.

      - alert: QuoratePanic
        expr: increase(quorate_http_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} panicked while handling a request"
          description: Report the bug, with the panic message from the node's log.
