# Run with: promtool test rules alerts_test.yaml
# Each alert is silent at 30m, and fires later.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - series: nekoq_attention{job="nekoq",instance="n1",code="no_majority",severity="bad"}
        values: 0+0x30 1+0x30
    alert_rule_test:
      - {alertname: NekoQProblem, eval_time: 30m}
      - alertname: NekoQProblem
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: critical, code: no_majority}
            exp_annotations:
              summary: "NekoQ reports no_majority. Run nekoq cluster attention for the remedy."
              runbook: docs/run/runbooks.md#find-the-problem

  - interval: 1m
    input_series:
      - series: nekoq_attention{job="nekoq",instance="n1",code="member_down",severity="warn"}
        values: 0+0x30 1+0x30
      - series: nekoq_attention{job="nekoq",instance="n1",code="maintenance",severity="warn"}
        values: 1+0x60
    alert_rule_test:
      - {alertname: NekoQWarning, eval_time: 30m}
      - alertname: NekoQWarning
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, code: member_down}
            exp_annotations:
              summary: "NekoQ warns of member_down. Run nekoq cluster attention for the remedy."
              runbook: docs/run/runbooks.md#find-the-problem

  - interval: 1m
    input_series:
      - series: nekoq_attention{job="nekoq",instance="n1",code="upgrade_pending",severity="warn"}
        values: 1+0x1500
    alert_rule_test:
      - {alertname: NekoQChangeUnfinished, eval_time: 30m}
      - alertname: NekoQChangeUnfinished
        eval_time: 25h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, code: upgrade_pending}
            exp_annotations:
              summary: "NekoQ has reported upgrade_pending for a day."
              runbook: docs/run/runbooks.md#unfinished-change

  - interval: 1m
    input_series:
      - series: up{job="nekoq",instance="n1"}
        values: 1+0x30 0+0x30
    alert_rule_test:
      - {alertname: NekoQNodeDown, eval_time: 30m}
      - alertname: NekoQNodeDown
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: critical, instance: n1}
            exp_annotations:
              summary: "Prometheus cannot scrape n1."
              runbook: docs/run/runbooks.md#node-down

  # Under any name: a node of the chart that never responds, a node that stops, and another program.
  - interval: 1m
    input_series:
      - series: up{job="queue",instance="queue-0",product="nekoq"}
        values: 0+0x60
      - series: up{job="pods",instance="node"}
        values: 1+0x30 0+0x30
      - series: nekoq_build_info{job="pods",instance="node"}
        values: 1+0x30 stale
      - series: up{job="pods",instance="other"}
        values: 0+0x60
    alert_rule_test:
      - alertname: NekoQNodeDown
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: queue, severity: critical, instance: queue-0, product: nekoq}
            exp_annotations:
              summary: "Prometheus cannot scrape queue-0."
              runbook: docs/run/runbooks.md#node-down
          - exp_labels: {job: pods, severity: critical, instance: node}
            exp_annotations:
              summary: "Prometheus cannot scrape node."
              runbook: docs/run/runbooks.md#node-down

  # A healthy cluster of the same name does not hide the one that is gone.
  - interval: 1m
    input_series:
      - series: up{namespace="shop",job="queue",instance="queue-0"}
        values: 1+0x30 stale
      - series: nekoq_build_info{namespace="shop",job="queue",instance="queue-0"}
        values: 1+0x30 stale
      - series: up{namespace="staging",job="queue",instance="queue-0"}
        values: 1+0x60
      - series: nekoq_build_info{namespace="staging",job="queue",instance="queue-0"}
        values: 1+0x60
    alert_rule_test:
      - {alertname: NekoQClusterGone, eval_time: 30m}
      - alertname: NekoQClusterGone
        eval_time: 1h
        exp_alerts:
          - exp_labels: {namespace: shop, job: queue, severity: critical}
            exp_annotations:
              summary: "Prometheus finds no node of queue any more."
              runbook: docs/run/runbooks-resources.md#no-metrics

  - interval: 1m
    input_series:
      - series: nekoq_build_info{job="nekoq",instance="n1"}
        values: 1+0x30 stale
    alert_rule_test:
      - {alertname: NekoQNotMonitored, eval_time: 30m}
      - alertname: NekoQNotMonitored
        eval_time: 1h
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "No NekoQ node reports metrics, so the rules that need them are silent."
              runbook: docs/run/runbooks-resources.md#no-metrics

  - interval: 1m
    input_series:
      - series: nekoq_certificate_expiry_timestamp_seconds{job="nekoq",instance="n1",certificate="ca"}
        values: 607200+0x60
    alert_rule_test:
      - {alertname: NekoQCertificateExpires, eval_time: 30m}
      - alertname: NekoQCertificateExpires
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: critical, instance: n1, certificate: ca}
            exp_annotations:
              summary: "The ca certificate of n1 has less than a week left."
              runbook: docs/run/runbooks-security.md#expired-certificate

  - interval: 1m
    input_series:
      - series: nekoq_raftnode_leadership_changes_total{job="nekoq",instance="n1"}
        values: 0+0x30 1+1x30
    alert_rule_test:
      - {alertname: NekoQLeaderUnstable, eval_time: 30m}
      - alertname: NekoQLeaderUnstable
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning}
            exp_annotations:
              summary: "The leader keeps changing. Check the network and the disks."
              runbook: docs/run/runbooks-resources.md#unstable-leader-or-stalled-node

  - interval: 1m
    input_series:
      - series: nekoq_raftnode_commit_seconds_bucket{job="nekoq",instance="n1",le="0.05"}
        values: 0+10x30 300+0x30
      - series: nekoq_raftnode_commit_seconds_bucket{job="nekoq",instance="n1",le="1"}
        values: 0+10x60
      - series: nekoq_raftnode_commit_seconds_bucket{job="nekoq",instance="n1",le="+Inf"}
        values: 0+10x60
    alert_rule_test:
      - {alertname: NekoQWritesSlow, eval_time: 30m}
      - alertname: NekoQWritesSlow
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "The slowest 1% of writes on n1 take over 250 ms."
              runbook: docs/run/runbooks-resources.md#slow-disk

  - interval: 1m
    input_series:
      - series: nekoq_raftnode_pending_commands{job="nekoq",instance="n1"}
        values: 10+0x30 9000+0x30
    alert_rule_test:
      - {alertname: NekoQWritesQueued, eval_time: 30m}
      - alertname: NekoQWritesQueued
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "n1 gets more writes than it can commit."
              runbook: docs/run/runbooks-resources.md#overload-or-memory-pressure

  - interval: 1m
    input_series:
      - series: nekoq_state_applied_index{job="nekoq",instance="n1"}
        values: 5+9x60
      - series: nekoq_state_durable_index{job="nekoq",instance="n1"}
        values: 0+9x30 270+0x30
    alert_rule_test:
      - {alertname: NekoQStateFileBehind, eval_time: 30m}
      - alertname: NekoQStateFileBehind
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "The state file of n1 is over 10 minutes behind the log."
              runbook: docs/run/runbooks-resources.md#slow-disk

  - interval: 1m
    input_series:
      - series: nekoq_lease_clock_lost_seconds_total{job="nekoq",instance="n1"}
        values: 0+0x30 1+1x30
    alert_rule_test:
      - {alertname: NekoQNodeStalls, eval_time: 30m}
      - alertname: NekoQNodeStalls
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "n1 stalls, so leases expire late."
              runbook: docs/run/runbooks-resources.md#unstable-leader-or-stalled-node

  - interval: 1m
    input_series:
      - series: nekoq_state_sessions_evicted_total{job="nekoq",instance="n1"}
        values: 0+0x54 1+0x5
    alert_rule_test:
      - {alertname: NekoQSessionsEvicted, eval_time: 30m}
      - alertname: NekoQSessionsEvicted
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning}
            exp_annotations:
              summary: "Too many clients write, or they exit without closing their sessions."
              runbook: docs/run/runbooks-resources.md#sessions-evicted

  - interval: 1m
    input_series:
      - series: nekoq_http_server_errors_total{job="nekoq",instance="n1"}
        values: 0+0x30 1+1x30
    alert_rule_test:
      - {alertname: NekoQRESTErrors, eval_time: 30m}
      - alertname: NekoQRESTErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "REST requests keep failing on n1."
              runbook: docs/run/runbooks-resources.md#requests-fail

  - interval: 1m
    input_series:
      - series: nekoq_wire_requests_total{job="nekoq",instance="n1",code="internal"}
        values: 0+0x30 1+1x30
      - series: nekoq_wire_requests_total{job="nekoq",instance="n1",code="not_found"}
        values: 0+1x60
    alert_rule_test:
      - {alertname: NekoQClientPortErrors, eval_time: 30m}
      - alertname: NekoQClientPortErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "Requests of the Go SDK or the CLI keep failing on n1."
              runbook: docs/run/runbooks-resources.md#requests-fail

  - interval: 1m
    input_series:
      - series: nekoq_etcd_failed_requests_total{job="nekoq",instance="n1",code="Internal"}
        values: 0+0x30 1+1x30
      - series: nekoq_etcd_failed_requests_total{job="nekoq",instance="n1",code="NotFound"}
        values: 0+1x60
    alert_rule_test:
      - {alertname: NekoQEtcdErrors, eval_time: 30m}
      - alertname: NekoQEtcdErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "Requests of etcd clients keep failing on n1."
              runbook: docs/run/runbooks-resources.md#requests-fail

  - interval: 1m
    input_series:
      - series: nekoq_consul_requests_total{job="nekoq",instance="n1",code="no_leader"}
        values: 0+0x30 1+1x30
      - series: nekoq_consul_requests_total{job="nekoq",instance="n1",code="ok"}
        values: 0+1x60
    alert_rule_test:
      - {alertname: NekoQConsulErrors, eval_time: 30m}
      - alertname: NekoQConsulErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "Requests of Consul clients keep failing on n1."
              runbook: docs/run/runbooks-resources.md#requests-fail

  - interval: 1m
    input_series:
      - series: nekoq_mq_oldest_due_seconds{job="nekoq",instance="n1",queue="mail"}
        values: 1000+0x60
      - series: nekoq_mq_waiting{job="nekoq",instance="n1",queue="mail"}
        values: 0+0x30 1+0x30
    alert_rule_test:
      - {alertname: NekoQQueueBehind, eval_time: 30m}
      - alertname: NekoQQueueBehind
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, queue: mail}
            exp_annotations:
              summary: "Messages in mail wait for over 15 minutes."
              runbook: docs/run/runbooks-services.md#my-message-was-not-delivered

  - interval: 1m
    input_series:
      - series: nekoq_mq_dead_dropped_total{job="nekoq",instance="n1",queue="mail"}
        values: 0+0x54 1+0x5
    alert_rule_test:
      - {alertname: NekoQDeadLettersDropped, eval_time: 30m}
      - alertname: NekoQDeadLettersDropped
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, queue: mail}
            exp_annotations:
              summary: "mail drops dead letters."
              runbook: docs/run/runbooks-services.md#my-message-was-not-delivered

  - interval: 1m
    input_series:
      - series: nekoq_mq_unrouted_total{job="nekoq",instance="n1",topic="orders"}
        values: 0+0x30 1+1x30
    alert_rule_test:
      - {alertname: NekoQMessagesUnrouted, eval_time: 30m}
      - alertname: NekoQMessagesUnrouted
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, topic: orders}
            exp_annotations:
              summary: "Messages of orders keep reaching no queue."
              runbook: docs/run/runbooks-services.md#my-message-was-not-delivered

  - interval: 1m
    input_series:
      - series: nekoq_nats_dropped_total{job="nekoq",instance="n1",reason="backlog"}
        values: 0+0x60
      - series: nekoq_nats_slow_consumers_total{job="nekoq",instance="n1"}
        values: 0+0x54 1+0x5
    alert_rule_test:
      - {alertname: NekoQNATSMessagesLost, eval_time: 30m}
      - alertname: NekoQNATSMessagesLost
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "n1 drops core NATS messages."
              runbook: docs/run/runbooks-services.md#core-nats-messages-lost

  - interval: 1m
    input_series:
      - series: nekoq_jobs_due_total{job="nekoq",instance="n1",as="missed"}
        values: 0+0x54 1+0x5
    alert_rule_test:
      - {alertname: NekoQJobsMissed, eval_time: 30m}
      - alertname: NekoQJobsMissed
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning}
            exp_annotations:
              summary: "Scheduled runs were missed."
              runbook: docs/run/runbooks-services.md#jobs-late-or-missed

  - interval: 1m
    input_series:
      - series: nekoq_jobs_late_seconds_bucket{job="nekoq",instance="n1",le="0.05"}
        values: 0+10x30 300+0x30
      - series: nekoq_jobs_late_seconds_bucket{job="nekoq",instance="n1",le="30"}
        values: 0+10x60
      - series: nekoq_jobs_late_seconds_bucket{job="nekoq",instance="n1",le="+Inf"}
        values: 0+10x60
    alert_rule_test:
      - {alertname: NekoQJobsLate, eval_time: 30m}
      - alertname: NekoQJobsLate
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: nekoq, severity: warning, instance: n1}
            exp_annotations:
              summary: "n1 starts runs over 5 s late."
              runbook: docs/run/runbooks-services.md#jobs-late-or-missed
