package etcd

import (
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"nekoq/services/grpcserver"
)

type metrics struct {
	ranges, puts, deletes, txns, keepAlives, streams, events prometheus.Counter
	watches                                                  prometheus.Gauge
	failed                                                   *prometheus.CounterVec

	handled   sync.Map // full method name → *handled
	healthy   atomic.Uint64
	unhealthy atomic.Uint64
	terms     leaderTerms
}

func newMetrics(reg prometheus.Registerer) *metrics {
	ops := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_etcd_requests_total", Help: "Requests to the etcd listener, by kind.",
	}, []string{"kind"})
	m := &metrics{
		ranges: ops.WithLabelValues("range"), puts: ops.WithLabelValues("put"), deletes: ops.WithLabelValues("delete_range"),
		txns: ops.WithLabelValues("txn"), keepAlives: ops.WithLabelValues("lease_keep_alive"), streams: ops.WithLabelValues("watch_stream"),
		events: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "nekoq_etcd_watch_events_total",
			Help: "Events sent to watchers on the etcd listener.",
		}),
		watches: prometheus.NewGauge(prometheus.GaugeOpts{Name: "nekoq_etcd_watches", Help: "Open watches on the etcd listener."}),
		failed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_etcd_failed_requests_total", Help: "Failed requests to the etcd listener, excluding streams, by gRPC status code.",
		}, []string{"code"}),
	}
	for code := codes.Canceled; code <= codes.Unauthenticated; code++ { // so that the first failure is an increase
		m.failed.WithLabelValues(code.String())
	}
	if reg != nil {
		reg.MustRegister(ops, m.events, m.watches, m.failed)
	}
	return m
}

// handled counts the completed requests of one method by status code.
type handled struct {
	stream bool
	codes  [codes.Unauthenticated + 1]atomic.Uint64
}

func (m *metrics) recordRequest(r grpcserver.Result) {
	if r.Method == "" {
		return // an unknown method
	}
	if r.Code != codes.OK && !r.Stream {
		m.failed.WithLabelValues(r.Code.String()).Inc()
	}

	v, ok := m.handled.Load(r.Method)
	if !ok {
		v, _ = m.handled.LoadOrStore(r.Method, &handled{stream: r.Stream})
	}
	if int(r.Code) < len(v.(*handled).codes) {
		v.(*handled).codes[r.Code].Add(1)
	}
}

func (m *metrics) recordHealthCheck(ok bool) {
	if ok {
		m.healthy.Add(1)
	} else {
		m.unhealthy.Add(1)
	}
}

// leaderTerms counts the terms in which this node saw a leader.
type leaderTerms struct {
	last, seen atomic.Uint64
}

func (t *leaderTerms) observe(leader string, term uint64) {
	if leader != "" && t.last.Swap(term) != term {
		t.seen.Add(1)
	}
}
