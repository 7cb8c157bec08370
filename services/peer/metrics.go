package peer

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/errs"
)

// metrics holds the metrics of the node-to-node port. Without a registerer they are collected but not exported.
type metrics struct {
	reg           prometheus.Registerer
	all           []prometheus.Collector
	calls         prometheus.Counter
	failures      *prometheus.CounterVec
	latency       prometheus.Histogram
	dialFailures  *prometheus.CounterVec
	rejections    *prometheus.CounterVec
	diskHandovers *prometheus.CounterVec
	comparisons   prometheus.Counter
	diverged      prometheus.Gauge
}

func newMetrics() *metrics {
	return &metrics{
		calls: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "nekoq_peer_calls_total",
			Help: "Calls made to other nodes.",
		}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_peer_call_failures_total", Help: "Calls to other nodes that failed, by error code.",
		}, []string{"code"}),
		latency: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "nekoq_peer_call_seconds", Help: "Duration of calls to other nodes, in seconds, excluding long polls.",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, 1, 5},
		}),
		dialFailures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_peer_dial_failures_total", Help: "Failed attempts to open a call connection, by node.",
		}, []string{"node"}),
		rejections: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_peer_refusals_total", Help: "Handshakes that either side rejected, by reason.",
		}, []string{"reason"}),
		diskHandovers: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_peer_disk_handovers_total",
			Help: "Attempts by this node to transfer leadership because its disk was full or slow, by outcome: done, failed, nobody.",
		}, []string{"outcome"}),
		comparisons: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "nekoq_peer_hash_comparisons_total",
			Help: "State hash comparisons known to this node.",
		}),
		diverged: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "nekoq_peer_diverged_nodes",
			Help: "Nodes whose state differed in the last comparison; any value above 0 is critical.",
		}),
	}
}

// register exports the metrics, with gauges that read the given parts. reg may be nil.
func (m *metrics) register(reg prometheus.Registerer, roster *roster, health *health, clocks *clockSync) {
	clockOffset := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "nekoq_peer_clock_offset_seconds",
		Help: "How far this node's clock is ahead of the cluster's time.",
	}, func() float64 { return clocks.offset(clocks.nodeID).Seconds() })
	nodes := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "nekoq_peer_nodes",
		Help: "Other nodes that this node monitors.",
	}, func() float64 { return float64(len(roster.others())) })
	nodesAlive := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "nekoq_peer_nodes_alive",
		Help: "Other nodes that have responded recently.",
	}, func() float64 { return float64(health.countAlive()) })

	m.reg = reg
	m.all = []prometheus.Collector{
		m.calls, m.failures, m.latency, m.dialFailures, m.rejections, m.diskHandovers, m.comparisons, m.diverged,
		clockOffset, nodes, nodesAlive,
	}
	if reg != nil {
		reg.MustRegister(m.all...)
	}
}

func (m *metrics) unregister() {
	if m.reg != nil {
		for _, c := range m.all {
			m.reg.Unregister(c)
		}
	}
}

func (m *metrics) observeCall(err error, elapsed time.Duration, waited bool) {
	m.calls.Inc()
	if !waited {
		m.latency.Observe(elapsed.Seconds())
	}

	gaveUp := waited && (errs.Has(err, errs.Canceled) || errs.Has(err, errs.DeadlineExceeded))
	if err != nil && !gaveUp {
		m.failures.WithLabelValues(string(errs.CodeOf(err))).Inc()
	}
}

func (m *metrics) countDialFailure(node string) { m.dialFailures.WithLabelValues(node).Inc() }
func (m *metrics) countRejection(reason string) { m.rejections.WithLabelValues(reason).Inc() }

func (m *metrics) countHandover(outcome string) { m.diskHandovers.WithLabelValues(outcome).Inc() }

func (m *metrics) observeComparison(divergedNodes int) {
	m.comparisons.Inc()
	m.diverged.Set(float64(divergedNodes))
}
