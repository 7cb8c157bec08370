package stats

import (
	"maps"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// exportedLimits bound /metrics. A name keeps its place while it is in use, so that counters only rise.
var exportedLimits = limits{services: 100, operationsPerService: 50, operations: 400}

var (
	labels       = []string{"service", "operation", "request"}
	durationDesc = prometheus.NewDesc("nekoq_traces_span_duration_seconds",
		"Duration of the spans that this node received, weighted by sampling.", labels, nil)
	errorsDesc = prometheus.NewDesc("nekoq_traces_span_errors_total",
		"Failed spans that this node received, weighted by sampling.", labels, nil)
)

// exported is the running totals for /metrics. They are histograms, which can be summed over nodes.
type exported struct {
	flush func()

	mu     sync.Mutex
	names  *names
	totals Summaries[series] // without roleCall

	hasRequests map[string]bool // by service
}

func newExported(flush func()) *exported {
	return &exported{flush: flush, names: newNames(exportedLimits), totals: Summaries[series]{}, hasRequests: map[string]bool{}}
}

func (e *exported) add(summaries Summaries[series], now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()

	e.names.expire(now)
	maps.DeleteFunc(e.totals, func(s series, _ *Summary) bool { return !e.names.has(s) })
	for s := range summaries {
		if s.role == roleRequest {
			e.hasRequests[s.service] = true
		}
	}

	for _, s := range byFrequency(summaries) {
		key := e.names.admit(s, now)
		if key.role == roleCall && e.hasRequests[s.service] {
			key.role = roleNone
		} else if key.role == roleCall {
			key.role = roleRequest
		}
		e.totals.At(key).Merge(summaries[s])
	}
	maps.DeleteFunc(e.hasRequests, func(service string, _ bool) bool { return e.names.byService[service] == nil })
}

// Describe implements prometheus.Collector.
func (e *exported) Describe(out chan<- *prometheus.Desc) {
	out <- durationDesc
	out <- errorsDesc
}

// Collect implements prometheus.Collector.
func (e *exported) Collect(out chan<- prometheus.Metric) {
	e.flush()
	e.mu.Lock()
	defer e.mu.Unlock()

	for s, total := range e.totals {
		values := []string{s.service, s.operation, strconv.FormatBool(s.role == roleRequest)}
		sum, buckets := histogram(total)
		out <- prometheus.MustNewConstHistogram(durationDesc, uint64(math.Round(total.Count)), sum, buckets, values...)
		out <- prometheus.MustNewConstMetric(errorsDesc, prometheus.CounterValue, total.Errors, values...)
	}
}

// histogram returns the sum in seconds and the cumulative count for each upper bound.
func histogram(s *Summary) (sum float64, buckets map[float64]uint64) {
	counts := make([]float64, len(prometheus.DefBuckets))
	s.durations().ForEach(func(nanoseconds, count float64) (stop bool) {
		seconds := nanoseconds / 1e9
		sum += seconds * count
		for i, bound := range prometheus.DefBuckets {
			if seconds <= bound {
				counts[i] += count
			}
		}
		return false
	})

	buckets = make(map[float64]uint64, len(counts))
	for i, bound := range prometheus.DefBuckets {
		buckets[bound] = uint64(math.Round(min(counts[i], s.Count)))
	}
	return sum, buckets
}
