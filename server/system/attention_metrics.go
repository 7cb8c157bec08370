package system

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/peer/api"
)

// noticeCodes lists the code of every notice, so that its series exist before the first one. test/archtest checks it.
var noticeCodes = []string{
	"alert_delivery_failing", "alert_firing", "alert_rule_failing", "app_config_blocked", "app_crash_loop", "app_host_behind",
	"app_rollback_failing", "app_rollout_failed", "backup_failed", "backup_forked", "backup_gap", "backup_lagging", "backup_lost",
	"backup_overdue",
	"certificate_ends", "clock_behind_ids", "clock_off", "clock_stepped", "cluster_handed_over", "cluster_held", "cluster_key_missing",
	"config_schedule_conflict",
	"dead_letters", "definitions_failed", "disk_data_dropped", "disk_full", "disk_nearly_full", "disk_slow", "doors_open",
	"files_nearly_used", "history_large", "hosts_offline", "ids_ahead_of_restore", "ids_run_out", "ids_waiting", "insecure",
	"jobs_failing", "limit_nearly_reached", "limit_reached", "maintenance", "member_behind", "member_down",
	"migration_in_progress", "mqtt_backlog_full", "mqtt_import_failed", "naming_not_ready", "no_backup", "no_leader", "no_majority",
	"no_spare", "no_status", "no_worker", "node_certificate_ends", "not_ready", "oidc_role_missing", "old_site_not_fenced",
	"owner_not_permitted",
	"pipeline_exceeds_limits", "pipeline_failed", "pipeline_loses_runtimes", "pipeline_pending", "pipeline_retains_log",
	"promoted_twice", "promotion_unchecked", "queue_full", "queue_nearly_full",
	"quota_nearly_used", "quota_used", "service_down", "service_protected", "state_differs", "store_full", "store_nearly_full",
	"stored_token_ends", "stored_token_unusable",
	"streams_damaged", "streams_disk_full", "streams_expired", "streams_future_messages", "streams_given_up", "streams_lost",
	"streams_no_leader", "streams_not_moved", "streams_stuck", "streams_under_replicated", "telemetry_not_forwarded", "telemetry_rejected", "upgrade_pending",
	"versions_differ", "webhook_failing",
}

var attentionDesc = prometheus.NewDesc("nekoq_attention",
	"Problems that need attention, as this node saw them at its last check. Each node reports its own and those of the cluster.",
	[]string{"code", "severity"}, nil)

// attentionMetrics exports the notices that sampleLoop found last, so a scrape evaluates no rule.
type attentionMetrics struct{ notices atomic.Pointer[[]api.Notice] }

// Collector returns the metrics of the notices.
func (s *Service) Collector() prometheus.Collector { return &s.metrics }

func (m *attentionMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- attentionDesc }

func (m *attentionMetrics) Collect(ch chan<- prometheus.Metric) {
	type labels struct {
		code     string
		severity api.Severity
	}
	counts := map[labels]float64{}
	for _, code := range noticeCodes {
		counts[labels{code, api.Warn}] = 0
		counts[labels{code, api.Bad}] = 0
	}
	if notices := m.notices.Load(); notices != nil {
		for _, n := range *notices {
			counts[labels{n.Code, n.Severity}]++
		}
	}

	for l, count := range counts {
		ch <- prometheus.MustNewConstMetric(attentionDesc, prometheus.GaugeValue, count, l.code, string(l.severity))
	}
}
