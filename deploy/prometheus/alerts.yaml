# Alert rules for Prometheus, for its setting rule_files. They take each job whose name has "quorate"
# in it for one cluster:
#
#   scrape_configs:
#     - job_name: quorate
#       static_configs: [{targets: ["node-1:8848", "node-2:8848", "node-3:8848"]}]
#   rule_files: [alerts.yaml]
#
# See docs/metrics.md for the metrics and docs/operations/troubleshooting.md for remedies.
groups:
  - name: quorate
    rules:
      - alert: QuorateNodeDown
        expr: up{job=~".*quorate.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Start it again. The cluster takes writes as long as a majority is up.

      - alert: QuorateNoLeader
        expr: max by (job) (quorate_raft_is_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no node leads, and writes are refused"
          description: Bring back a majority of the voters. Reads and polls go on.

      - alert: QuorateSeveralLeaders
        expr: sum by (job) (quorate_raft_is_leader) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} nodes lead"
          description: >-
            They are clusters of their own, and each takes writes that the others do not have.
            Compare what `quorate cluster status` says at each.

      - alert: QuorateNotReady
        expr: quorate_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows no leader or is far behind"
          description: Its log says what it waits for.

      - alert: QuorateProblem
        expr: quorate_problems > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows of {{ $value }} states that somebody must act on"
          description: "`quorate cluster status` and the node's log say what is wrong and what to do."

      - alert: QuorateApplyBehind
        expr: quorate_raft_commit_index - quorate_raft_applied_index > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} committed writes still to apply"
          description: Its processor or memory is short. What it reads is old by as much.

      - alert: QuorateSlowDisk
        expr: >-
          histogram_quantile(0.99,
          sum by (job, instance, le) (rate(quorate_log_fsync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} waits {{ $value | humanizeDuration }} for its disk"
          description: Each write waits for the fsync of a majority. Give the log a disk of its own.

      - alert: QuorateDiskFull
        expr: quorate_log_full > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no room for its log"
          description: Make room on the disk of its data directory.

      - alert: QuorateStoreSuspended
        expr: quorate_disk_suspended > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its store"
          description: Nothing is lost, but the next start takes longer. Its log says why.

      - alert: QuorateUnavailable
        expr: sum by (job, instance) (rate(quorate_requests_total{answer="Unavailable"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers requests with 503"
          description: No majority confirms writes, or a limit of clients is reached.

      - alert: QuorateClientsTurnedAway
        expr: >-
          increase(quorate_http_connections_refused_total[5m])
          + increase(quorate_grpc_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no room for more connections"
          description: Raise the hard limit of open files, or max_grpc_connections.

      - alert: QuorateInstancesHeldBack
        expr: quorate_naming_held_back > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still lists {{ $value }} instances of a lost node"
          description: They go after 3 minutes unless their clients come back. See held_back_percent.

      - alert: QuorateWrongSecret
        expr: increase(quorate_peer_calls_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses calls of another node, whose secret is wrong"
          description: >-
            Give all nodes the same cluster_secret_file, and certificates of one peer_ca_file if they
            have some, and start them again.

      - alert: QuorateCertificateEnds
        expr: quorate_certificate_expires_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a certificate of {{ $labels.setting }} ends in {{ $value | humanizeDuration }}"
          description: Renew the file. Those of ports are taken over without a restart.

      - alert: QuoratePanic
        expr: increase(quorate_http_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} ended a request in a panic"
          description: Its log has the place. Report it.
