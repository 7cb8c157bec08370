// Package wiremetrics exports the nekoq_wire_* Prometheus metrics of a wire.Server. It is separate from
// wire so that the Go SDK does not depend on Prometheus.
package wiremetrics

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/errs"
	"nekoq/services/wire"
)

// Metrics holds the metrics of one listener. It is safe for concurrent use.
type Metrics struct {
	reg      prometheus.Registerer
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	in, out  *prometheus.CounterVec

	// byMethod is copied on write when a method is first seen, so a request finds its counters without a
	// lock or an allocation.
	byMethod atomic.Pointer[map[string]*counters]
	mu       sync.Mutex
}

type counters struct {
	ok, in, out prometheus.Counter
	seconds     prometheus.Observer
}

// New registers the metrics of one listener, whose name becomes the value of the "door" label. If reg is
// nil, nothing is recorded.
func New(reg prometheus.Registerer, listener string) *Metrics {
	m := &Metrics{}
	if reg == nil {
		return m
	}

	m.reg = prometheus.WrapRegistererWith(prometheus.Labels{"door": listener}, reg)
	m.requests = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_wire_requests_total", Help: "Completed requests and streams, by method and code (ok or the error code).",
	}, []string{"method", "code"})
	m.seconds = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "nekoq_wire_request_seconds", Help: "Time from the arrival of a request to its response, excluding long polls and streams.",
		Buckets: prometheus.ExponentialBuckets(20e-6, 3, 13), // 20 µs to 10 s
	}, []string{"method"})
	m.in = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_wire_received_bytes_total", Help: "Payload bytes of requests.",
	}, []string{"method"})
	m.out = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_wire_sent_bytes_total", Help: "Payload bytes of responses and stream messages.",
	}, []string{"method"})

	m.requests.WithLabelValues("none", string(errs.Internal)) // so that a sum of server errors starts at 0
	m.reg.MustRegister(m.requests, m.seconds, m.in, m.out)
	m.byMethod.Store(&map[string]*counters{})
	return m
}

// Connections registers a gauge of open connections, whose value comes from count.
func (m *Metrics) Connections(count func() int) {
	if m.reg == nil {
		return
	}
	m.reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "nekoq_wire_connections", Help: "Open connections.",
	}, func() float64 { return float64(count()) }))
}

// After records a completed request. Use it as wire.ServerOptions.After.
func (m *Metrics) After(r wire.Result) {
	if m.reg == nil {
		return
	}
	c := (*m.byMethod.Load())[r.Name]
	if c == nil {
		c = m.add(r.Name)
	}

	waited := r.Stream || r.Waited
	if !waited {
		c.seconds.Observe(r.Duration.Seconds())
	} else if r.Code == errs.DeadlineExceeded {
		r.Code = errs.Canceled // the client gave up waiting
	}

	if r.Code == "" {
		c.ok.Inc()
	} else {
		m.requests.WithLabelValues(r.Name, string(errs.InfoOf(r.Code).Code)).Inc()
	}
	c.in.Add(float64(r.RequestBytes))
	c.out.Add(float64(r.ResponseBytes))
}

func (m *Metrics) add(method string) *counters {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := *m.byMethod.Load()
	if c := known[method]; c != nil {
		return c
	}
	c := &counters{
		ok: m.requests.WithLabelValues(method, "ok"), seconds: m.seconds.WithLabelValues(method),
		in: m.in.WithLabelValues(method), out: m.out.WithLabelValues(method),
	}
	next := maps.Clone(known)
	next[method] = c
	m.byMethod.Store(&next)
	return c
}
