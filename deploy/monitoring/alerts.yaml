# Prometheus alerting rules for NekoQ; see docs/run/monitoring.md.
# Each cluster is one scrape job. In Kubernetes, the label namespace separates jobs of the same name.
groups:
  - name: nekoq-attention
    rules:
      - alert: NekoQProblem
        expr: max by (namespace, job, code) (nekoq_attention{severity="bad"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "NekoQ reports {{ $labels.code }}. Run nekoq cluster attention for the remedy."
          runbook: docs/run/runbooks.md#find-the-problem

      - alert: NekoQWarning
        expr: max by (namespace, job, code) (nekoq_attention{severity="warn",code!~"maintenance|versions_differ|upgrade_pending|migration_in_progress"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "NekoQ warns of {{ $labels.code }}. Run nekoq cluster attention for the remedy."
          runbook: docs/run/runbooks.md#find-the-problem

      - alert: NekoQChangeUnfinished
        expr: max by (namespace, job, code) (nekoq_attention{code=~"maintenance|versions_differ|upgrade_pending|migration_in_progress"}) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "NekoQ has reported {{ $labels.code }} for a day."
          runbook: docs/run/runbooks.md#unfinished-change

  - name: nekoq-nodes
    rules:
      # A target is a node if it has the label that the Helm chart adds, if its job says so, or if it has responded as one.
      - alert: NekoQNodeDown
        expr: |
          up{product="nekoq"} == 0
          or up{job=~".*nekoq.*"} == 0
          or (up == 0 and on (namespace, job, instance) last_over_time(nekoq_build_info[1w]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: docs/run/runbooks.md#node-down

      # Without pods there are no targets, so none is down.
      - alert: NekoQClusterGone
        expr: group by (namespace, job) (last_over_time(nekoq_build_info[1d])) unless group by (namespace, job) (up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus finds no node of {{ $labels.job }} any more."
          runbook: docs/run/runbooks-resources.md#no-metrics

      - alert: NekoQNotMonitored
        expr: absent(nekoq_build_info)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No NekoQ node reports metrics, so the rules that need them are silent."
          runbook: docs/run/runbooks-resources.md#no-metrics

      - alert: NekoQCertificateExpires
        expr: nekoq_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} has less than a week left."
          runbook: docs/run/runbooks-security.md#expired-certificate

      - alert: NekoQLeaderUnstable
        expr: max by (namespace, job) (increase(nekoq_raftnode_leadership_changes_total[1h])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The leader keeps changing. Check the network and the disks."
          runbook: docs/run/runbooks-resources.md#unstable-leader-or-stalled-node

      - alert: NekoQWritesSlow
        expr: histogram_quantile(0.99, sum by (namespace, job, instance, le) (rate(nekoq_raftnode_commit_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The slowest 1% of writes on {{ $labels.instance }} take over 250 ms."
          runbook: docs/run/runbooks-resources.md#slow-disk

      - alert: NekoQWritesQueued
        expr: nekoq_raftnode_pending_commands > 8192
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets more writes than it can commit."
          runbook: docs/run/runbooks-resources.md#overload-or-memory-pressure

      - alert: NekoQStateFileBehind
        expr: nekoq_state_durable_index < nekoq_state_applied_index offset 10m
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The state file of {{ $labels.instance }} is over 10 minutes behind the log."
          runbook: docs/run/runbooks-resources.md#slow-disk

      - alert: NekoQNodeStalls
        expr: increase(nekoq_lease_clock_lost_seconds_total[10m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} stalls, so leases expire late."
          runbook: docs/run/runbooks-resources.md#unstable-leader-or-stalled-node

      - alert: NekoQSessionsEvicted
        expr: max by (namespace, job) (increase(nekoq_state_sessions_evicted_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Too many clients write, or they exit without closing their sessions."
          runbook: docs/run/runbooks-resources.md#sessions-evicted

  - name: nekoq-requests
    rules:
      - alert: NekoQRESTErrors
        expr: increase(nekoq_http_server_errors_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "REST requests keep failing on {{ $labels.instance }}."
          runbook: docs/run/runbooks-resources.md#requests-fail

      - alert: NekoQClientPortErrors
        expr: sum by (namespace, job, instance) (increase(nekoq_wire_requests_total{code=~"internal|unavailable|no_leader|deadline_exceeded|storage_full|corrupt"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests of the Go SDK or the CLI keep failing on {{ $labels.instance }}."
          runbook: docs/run/runbooks-resources.md#requests-fail

      - alert: NekoQEtcdErrors
        expr: sum by (namespace, job, instance) (increase(nekoq_etcd_failed_requests_total{code=~"Unknown|Internal|Unavailable|DataLoss"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests of etcd clients keep failing on {{ $labels.instance }}."
          runbook: docs/run/runbooks-resources.md#requests-fail

      - alert: NekoQConsulErrors
        expr: sum by (namespace, job, instance) (increase(nekoq_consul_requests_total{code=~"internal|unavailable|no_leader|deadline_exceeded|storage_full|corrupt"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests of Consul clients keep failing on {{ $labels.instance }}."
          runbook: docs/run/runbooks-resources.md#requests-fail

  - name: nekoq-work
    rules:
      - alert: NekoQQueueBehind
        expr: max by (namespace, job, queue) (nekoq_mq_oldest_due_seconds and nekoq_mq_waiting > 0) > 900
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Messages in {{ $labels.queue }} wait for over 15 minutes."
          runbook: docs/run/runbooks-services.md#my-message-was-not-delivered

      - alert: NekoQDeadLettersDropped
        expr: max by (namespace, job, queue) (increase(nekoq_mq_dead_dropped_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} drops dead letters."
          runbook: docs/run/runbooks-services.md#my-message-was-not-delivered

      - alert: NekoQMessagesUnrouted
        expr: max by (namespace, job, topic) (increase(nekoq_mq_unrouted_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Messages of {{ $labels.topic }} keep reaching no queue."
          runbook: docs/run/runbooks-services.md#my-message-was-not-delivered

      - alert: NekoQNATSMessagesLost
        expr: sum by (namespace, job, instance) (increase(nekoq_nats_dropped_total[10m])) > 0 or increase(nekoq_nats_slow_consumers_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops core NATS messages."
          runbook: docs/run/runbooks-services.md#core-nats-messages-lost

      - alert: NekoQJobsMissed
        expr: max by (namespace, job) (increase(nekoq_jobs_due_total{as="missed"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Scheduled runs were missed."
          runbook: docs/run/runbooks-services.md#jobs-late-or-missed

      - alert: NekoQJobsLate
        expr: histogram_quantile(0.99, sum by (namespace, job, instance, le) (rate(nekoq_jobs_late_seconds_bucket[5m]))) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} starts runs over 5 s late."
          runbook: docs/run/runbooks-services.md#jobs-late-or-missed
