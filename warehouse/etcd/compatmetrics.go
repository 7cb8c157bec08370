package etcd

import (
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"nekoq/internal/leader"
)

// compatGatherer gathers the metrics for /metrics on the etcd port: NekoQ's own, and those that etcd's
// dashboards and alerts query, under etcd's names. An etcd metric is omitted unless it has the same
// meaning here.
type compatGatherer struct{ s *Door }

// metricAliases maps NekoQ's metrics to the equivalent etcd metrics.
var metricAliases = map[string]struct{ name, help string }{
	"nekoq_raftnode_log_sync_seconds":  {"etcd_disk_wal_fsync_duration_seconds", "Time to write and sync entries to the log."},
	"nekoq_state_commit_seconds":       {"etcd_disk_backend_commit_duration_seconds", "Time to write and sync one commit to the state file."},
	"nekoq_raftnode_commit_index":      {"etcd_server_proposals_committed_total", "Highest log index committed by a quorum."},
	"nekoq_raftnode_applied_index":     {"etcd_server_proposals_applied_total", "Highest applied log index."},
	"nekoq_raftnode_pending_commands":  {"etcd_server_proposals_pending", "Commands waiting to be appended to the log."},
	"nekoq_warehouse_revision":         {"etcd_debugging_mvcc_current_revision", "Key-value revision that this node has applied."},
	"nekoq_warehouse_compact_revision": {"etcd_debugging_mvcc_compact_revision", "Revision up to which the history is compacted."},
	"nekoq_warehouse_keys":             {"etcd_debugging_mvcc_keys_total", "Number of keys in the store."},
	"nekoq_etcd_watches":               {"etcd_debugging_mvcc_watcher_total", "Open watches on the etcd listener."},
}

// Gather implements prometheus.Gatherer.
func (g compatGatherer) Gather() ([]*dto.MetricFamily, error) {
	all, err := g.s.deps.Gatherer.Gather()
	for _, m := range all[:len(all):len(all)] {
		if alias, ok := metricAliases[m.GetName()]; ok {
			all = append(all, &dto.MetricFamily{Name: &alias.name, Help: &alias.help, Type: m.Type, Metric: m.Metric})
		}
	}
	all = append(all, g.s.computedFamilies()...)
	slices.SortFunc(all, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
	return all, err
}

func family(name, help string, kind dto.MetricType, values ...*dto.Metric) *dto.MetricFamily {
	return &dto.MetricFamily{Name: &name, Help: &help, Type: kind.Enum(), Metric: values}
}

func gauge(v float64, labels ...string) *dto.Metric {
	return &dto.Metric{Label: labelPairs(labels), Gauge: &dto.Gauge{Value: &v}}
}

func counter(v uint64, labels ...string) *dto.Metric {
	return &dto.Metric{Label: labelPairs(labels), Counter: &dto.Counter{Value: proto.Float64(float64(v))}}
}

// labelPairs converts alternating label names and values. The names must be sorted.
func labelPairs(labels []string) (out []*dto.LabelPair) {
	for i := 0; i+1 < len(labels); i += 2 {
		out = append(out, &dto.LabelPair{Name: &labels[i], Value: &labels[i+1]})
	}
	return out
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// computedFamilies returns the etcd metrics that are computed at each scrape instead of being aliases.
func (s *Door) computedFamilies() []*dto.MetricFamily {
	leader, term := s.deps.Replica.Leader()
	s.metrics.terms.observe(leader, term)
	sizes := s.store.Sizes()
	g, c := dto.MetricType_GAUGE, dto.MetricType_COUNTER

	out := []*dto.MetricFamily{
		family("etcd_server_has_leader", "1 if this node knows the leader.", g, gauge(boolValue(leader != ""))),
		family("etcd_server_is_leader", "1 if this node is the leader.", g, gauge(boolValue(s.deps.Replica.IsLeader()))),
		family("etcd_server_leader_changes_seen_total",
			"Terms in which this node saw a leader, sampled once per second.", c, counter(s.metrics.terms.seen.Load())),
		family("etcd_server_is_learner", "1 if this node is a learner (non-voter).", g, gauge(boolValue(s.hasRole(learnerRoles...)))),
		family("etcd_server_version", "etcd server version that this listener reports.", g, gauge(1, "server_version", ServerVersion)),
		family("etcd_cluster_version", "etcd cluster version that this listener reports.", g, gauge(1, "cluster_version", ClusterVersion)),
		family("etcd_server_health_success", "Successful health checks on the etcd listener.", c, counter(s.metrics.healthy.Load())),
		family("etcd_server_health_failures", "Failed health checks on the etcd listener.", c, counter(s.metrics.unhealthy.Load())),
		family("etcd_mvcc_db_total_size_in_bytes", "Size of the state file, which all services share, in bytes.", g, gauge(float64(sizes.File))),
		family("etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes of the state file that are in use.", g, gauge(float64(sizes.InUse))),
		family("etcd_server_quota_backend_bytes", "Size limit of the key-value store, in bytes.", g, gauge(float64(sizes.Limit))),
	}
	if h := s.metrics.handledFamily(); len(h.Metric) > 0 { // an empty family cannot be encoded
		out = append(out, h)
	}
	return out
}

// handledFamily returns grpc_server_handled_total, which etcd exports through gRPC's Prometheus middleware.
func (m *metrics) handledFamily() *dto.MetricFamily {
	var out []*dto.Metric
	for k, v := range m.handled.Range {
		service, method, _ := strings.Cut(strings.TrimPrefix(k.(string), "/"), "/")
		h, kind := v.(*handled), "unary"
		if h.stream {
			kind = "bidi_stream"
			if serverStreams[method] {
				kind = "server_stream"
			}
		}
		for code := range h.codes {
			if n := h.codes[code].Load(); n > 0 {
				out = append(out, counter(n, "grpc_code", codes.Code(code).String(), "grpc_method", method, "grpc_service", service, "grpc_type", kind))
			}
		}
	}
	return family("grpc_server_handled_total", "Completed requests by method and code, including those of the JSON gateway.",
		dto.MetricType_COUNTER, out...)
}

// serverStreams are the methods in which only the server streams.
var serverStreams = map[string]bool{"Snapshot": true, "Observe": true, "RangeStream": true}

// countLeaderChanges samples the leader every second, so that changes between scrapes are counted.
func (s *Door) countLeaderChanges() {
	observe := func() { s.metrics.terms.observe(s.deps.Replica.Leader()) }
	observe()
	leader.Every(s.ctx, s.clock, time.Second, observe)
}
