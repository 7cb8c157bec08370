package system

import (
	"maps"
	"math"
	"slices"

	dto "github.com/prometheus/client_model/go"

	"nekoq/services/errs"
	"nekoq/services/telemetry"
)

// series defines one time series of the history in terms of the node's metrics.
type series struct {
	name string
	// metrics names the metric families that are added up. fallback names the family to use on a node
	// that has none of them.
	metrics  []string
	fallback string
	// filter selects metrics within the families; nil selects all. compute derives a point from two
	// consecutive readings and the time between them.
	filter  func(m *dto.Metric) bool
	compute func(cur, prev reading, seconds float64) float64
	// overTime merges the values of consecutive points, and overNodes the values of several nodes.
	overTime, overNodes func(values []float64) float64
}

// reading holds the raw values of a series' metrics at one moment.
type reading struct {
	found  bool
	sum    float64             // sum of counters and gauges
	counts map[float64]float64 // histogram counts by upper bound, not cumulative
}

// noValue marks a point without a value. It differs from zero: an interval without writes has no latency,
// not a latency of zero.
var noValue = math.NaN()

// allSeries lists the series of the history, in the order of the documentation.
var allSeries = []series{
	{
		name:      "writes", // state changes per second, from all clients and nodes
		metrics:   []string{"nekoq_state_revision"},
		compute:   rate,
		overTime:  mean,
		overNodes: median, // every node applies each change, and one that catches up applies many at once
	},
	{
		name:      "requests", // requests per second on this node's listeners, except for AMQP, NATS and MQTT
		metrics:   requestCounts,
		compute:   rate,
		overTime:  mean,
		overNodes: sum,
	},
	{
		name:      "errors", // requests per second that failed with a server error
		metrics:   errorCounts,
		filter:    isServerError,
		compute:   rate,
		overTime:  mean,
		overNodes: sum,
	},
	{
		name:      "request_p99", // 99th percentile of request latency in seconds, excluding long polls and streams
		metrics:   []string{"nekoq_http_request_seconds", "nekoq_wire_request_seconds"},
		compute:   p99,
		overTime:  maximum,
		overNodes: maximum,
	},
	{
		name:      "commit_p99", // 99th percentile of the commit latency of write batches in seconds; in a cluster, measured on the leader
		metrics:   []string{"nekoq_raftnode_commit_seconds", "nekoq_local_commit_seconds"},
		compute:   p99,
		overTime:  maximum,
		overNodes: maximum,
	},
	{
		name:      "sync_p99", // 99th percentile of disk sync latency in seconds
		metrics:   []string{"nekoq_raftnode_log_sync_seconds"},
		fallback:  "nekoq_state_commit_seconds",
		compute:   p99,
		overTime:  maximum,
		overNodes: maximum,
	},
	{
		name:      "ids", // IDs issued per second by this node
		metrics:   []string{"nekoq_numgen_ids_total"},
		compute:   rate,
		overTime:  mean,
		overNodes: sum,
	},
	{
		name:      "cpu", // CPU cores used by the process
		metrics:   []string{"process_cpu_seconds_total"},
		compute:   rate,
		overTime:  mean,
		overNodes: sum,
	},
	{
		name:      "memory", // memory used by the process, in bytes
		metrics:   []string{"process_resident_memory_bytes"},
		compute:   gauge,
		overTime:  maximum,
		overNodes: sum,
	},
	{
		name:      "state_bytes", // size of the state file, in bytes
		metrics:   []string{"nekoq_state_file_bytes"},
		compute:   gauge,
		overTime:  maximum,
		overNodes: sum,
	},
	{
		name:      "files", // open file descriptors
		metrics:   []string{"process_open_fds"},
		compute:   gauge,
		overTime:  maximum,
		overNodes: sum,
	},
	{
		name:      "files_limit", // maximum number of open file descriptors
		metrics:   []string{"process_max_fds"},
		compute:   gauge,
		overTime:  maximum,
		overNodes: sum,
	},
}

var requestCounts = []string{
	"nekoq_http_requests_total",
	"nekoq_wire_requests_total",
	"nekoq_etcd_requests_total",
	"nekoq_grpc_requests_total",
	"nekoq_consul_requests_total",
	"nekoq_dns_answers_total",
}

var errorCounts = []string{
	"nekoq_http_server_errors_total",
	"nekoq_wire_requests_total",
	"nekoq_etcd_failed_requests_total",
	"nekoq_grpc_requests_total",
	"nekoq_consul_requests_total",
	"nekoq_dns_answers_total",
}

// isServerError reports whether m, a metric of errorCounts, counts requests that failed with a server error.
func isServerError(m *dto.Metric) bool {
	for _, l := range m.GetLabel() {
		switch l.GetName() {
		case "rcode":
			return l.GetValue() == "SERVFAIL"
		case "code":
			if code := errs.Code(l.GetValue()); errs.InfoOf(code).Code == code {
				return telemetry.IsServerFault(code)
			}
			return slices.Contains(grpcServerErrors, l.GetValue())
		}
	}
	return true
}

// grpcServerErrors lacks DeadlineExceeded, with which a client gives up waiting for a lock or a message.
var grpcServerErrors = []string{"Unknown", "Internal", "Unavailable", "DataLoss"}

// collect returns the current reading of the series.
func (s *series) collect(families map[string]*dto.MetricFamily) (r reading) {
	for _, name := range s.metrics {
		s.add(&r, families[name])
	}
	if !r.found {
		s.add(&r, families[s.fallback])
	}
	return r
}

func (s *series) add(r *reading, family *dto.MetricFamily) {
	r.found = r.found || family != nil
	for _, m := range family.GetMetric() {
		if s.filter != nil && !s.filter(m) {
			continue
		}
		r.sum += m.GetGauge().GetValue() + m.GetCounter().GetValue()

		h := m.GetHistogram()
		if h.GetSampleCount() == 0 {
			continue
		}
		if r.counts == nil {
			r.counts = map[float64]float64{}
		}
		cumulative := uint64(0)
		for _, b := range h.GetBucket() {
			r.counts[b.GetUpperBound()] += float64(b.GetCumulativeCount() - cumulative)
			cumulative = b.GetCumulativeCount()
		}
		r.counts[math.Inf(1)] += float64(h.GetSampleCount() - cumulative)
	}
}

func gauge(cur, _ reading, _ float64) float64 {
	if !cur.found {
		return noValue
	}
	return cur.sum
}

// rate returns a counter's increase per second, or noValue if the counter is missing or was reset.
func rate(cur, prev reading, seconds float64) float64 {
	if !cur.found || cur.sum < prev.sum {
		return noValue
	}
	return (cur.sum - prev.sum) / seconds
}

// p99 returns the 99th percentile of the observations since the previous reading.
func p99(cur, prev reading, _ float64) float64 {
	counts := map[float64]float64{}
	maps.Copy(counts, cur.counts)
	for bound, n := range prev.counts {
		counts[bound] -= n
	}
	return quantile(counts, 0.99)
}

// quantile estimates a quantile by linear interpolation within its bucket. counts must have every upper
// bound, including those of empty buckets.
func quantile(counts map[float64]float64, q float64) float64 {
	total := sum(slices.Collect(maps.Values(counts)))
	if total <= 0 {
		return noValue
	}

	lower, remaining := 0.0, q*total
	for _, bound := range slices.Sorted(maps.Keys(counts)) {
		n := counts[bound]
		if n > 0 && remaining <= n {
			if math.IsInf(bound, 1) {
				return lower // the last bucket has no upper bound
			}
			return lower + (bound-lower)*remaining/n
		}
		remaining -= n
		lower = bound
	}
	return lower
}

func sum(values []float64) (total float64) {
	for _, v := range values {
		total += v
	}
	return total
}

func mean(values []float64) float64 { return sum(values) / float64(len(values)) }

func maximum(values []float64) float64 { return slices.Max(values) }

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
