package system

import (
	"maps"
	"math"
	"slices"

	dto "github.com/prometheus/client_model/go"

	"nekoq/services/errs"
)

// series is a line of the history, made from the node's metrics.
type series struct {
	name, text string
	// from are the families of metrics that count together, orFrom the one that stands in
	// for them on a node that has none of them.
	from   []string
	orFrom string
	// only leaves out metrics; nil takes all.
	only func(m *dto.Metric) bool
	read func(now, before reading, seconds float64) float64
	// merge makes one value of those of several steps, across of those of several nodes.
	merge, across func(values []float64) float64
}

// reading is what the metrics of a series say at one moment.
type reading struct {
	known  bool
	sum    float64             // of counters and gauges
	counts map[float64]float64 // of histograms, by the upper bound of the bucket
}

// nothing stands where a series has no value: no write is not a write that took no time.
var nothing = math.NaN()

// allSeries is what the history keeps, in the order of the documentation.
var allSeries = []series{
	{name: "writes", text: "state changes per second, from all clients and nodes", from: []string{"nekoq_state_revision"}, read: rate, merge: mean, across: worst},
	{name: "requests", text: "requests per second on this node's listeners", from: requestCounts, read: rate, merge: mean, across: sum},
	{name: "errors", text: "requests per second that failed with a server error", from: requestCounts, only: isServerError, read: rate, merge: mean, across: sum},
	{name: "request_p99", text: "99th percentile of request latency in seconds, excluding long polls and streams", from: []string{"nekoq_http_request_seconds", "nekoq_wire_request_seconds"}, read: p99, merge: worst, across: worst},
	{name: "commit_p99", text: "99th percentile of the commit latency of write batches in seconds; in a cluster, measured on the leader", from: []string{"nekoq_raftnode_commit_seconds", "nekoq_local_commit_seconds"}, read: p99, merge: worst, across: worst},
	{name: "sync_p99", text: "99th percentile of disk sync latency in seconds", from: []string{"nekoq_raftnode_log_sync_seconds"}, orFrom: "nekoq_state_commit_seconds", read: p99, merge: worst, across: worst},
	{name: "ids", text: "IDs issued per second by this node", from: []string{"nekoq_numgen_ids_total"}, read: rate, merge: mean, across: sum},
	{name: "cpu", text: "CPU cores used by the process", from: []string{"process_cpu_seconds_total"}, read: rate, merge: mean, across: sum},
	{name: "memory", text: "memory used by the process, in bytes", from: []string{"process_resident_memory_bytes"}, read: value, merge: worst, across: sum},
	{name: "state_bytes", text: "size of the state file, in bytes", from: []string{"nekoq_state_file_bytes"}, read: value, merge: worst, across: sum},
	{name: "files", text: "open file descriptors", from: []string{"process_open_fds"}, read: value, merge: worst, across: sum},
	{name: "files_limit", text: "maximum number of open file descriptors", from: []string{"process_max_fds"}, read: value, merge: worst, across: sum},
}

var requestCounts = []string{"nekoq_http_requests_total", "nekoq_wire_requests_total", "nekoq_etcd_requests_total", "nekoq_grpc_requests_total"}

// isServerError tells the requests that failed by the fault of a server.
func isServerError(m *dto.Metric) bool {
	for _, l := range m.GetLabel() {
		switch l.GetName() {
		case "class":
			return l.GetValue() == "5xx"
		case "code":
			return l.GetValue() != "ok" && errs.InfoOf(errs.Code(l.GetValue())).Status >= 500
		}
	}
	return false
}

// take reads the metrics of a series.
func (s *series) take(families map[string]*dto.MetricFamily) (r reading) {
	for _, name := range s.from {
		s.add(&r, families[name])
	}
	if !r.known {
		s.add(&r, families[s.orFrom])
	}
	return r
}

func (s *series) add(r *reading, family *dto.MetricFamily) {
	r.known = r.known || family != nil
	for _, m := range family.GetMetric() {
		if s.only != nil && !s.only(m) {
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
		below := uint64(0)
		for _, b := range h.GetBucket() {
			r.counts[b.GetUpperBound()] += float64(b.GetCumulativeCount() - below)
			below = b.GetCumulativeCount()
		}
		r.counts[math.Inf(1)] += float64(h.GetSampleCount() - below)
	}
}

func value(now, _ reading, _ float64) float64 {
	if !now.known {
		return nothing
	}
	return now.sum
}

// rate is the growth in a second. What began anew has none.
func rate(now, before reading, seconds float64) float64 {
	if !now.known || now.sum < before.sum {
		return nothing
	}
	return (now.sum - before.sum) / seconds
}

// p99 is the time within which 99 % of what came since the last look was done.
func p99(now, before reading, _ float64) float64 {
	counts := map[float64]float64{}
	maps.Copy(counts, now.counts)
	for bound, n := range before.counts {
		counts[bound] -= n
	}
	return quantile(counts, 0.99)
}

// quantile looks for the bucket of the quantile and takes it as evenly filled. counts has
// every bound, also of buckets without a count.
func quantile(counts map[float64]float64, q float64) float64 {
	total := 0.0
	for _, n := range counts {
		total += n
	}
	if total <= 0 {
		return nothing
	}

	lower, left := 0.0, q*total
	for _, bound := range slices.Sorted(maps.Keys(counts)) {
		n := counts[bound]
		if n > 0 && left <= n {
			if math.IsInf(bound, 1) {
				return lower // that is all the histogram can tell
			}
			return lower + (bound-lower)*left/n
		}
		left -= n
		lower = bound
	}
	return lower
}

func sum(values []float64) (all float64) {
	for _, v := range values {
		all += v
	}
	return all
}

func mean(values []float64) float64 { return sum(values) / float64(len(values)) }

func worst(values []float64) float64 { return slices.Max(values) }
