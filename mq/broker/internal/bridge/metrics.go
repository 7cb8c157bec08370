package bridge

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/mq/broker/internal/loglimit"
)

// Values of the label "reason" of dropped messages.
const (
	droppedBacklog  = "backlog"  // messages arrived faster than they could be stored or forwarded
	droppedRejected = "rejected" // by the topic or a queue, and the publisher asked for no response
)

// Metrics counts message loss and throttling that are not reported to publishers.
type Metrics struct {
	log       *slog.Logger
	warnings  loglimit.Limit
	dropped   *prometheus.CounterVec
	Throttled prometheus.Counter
}

// NewMetrics registers the metrics, unless registry is nil.
func NewMetrics(registry prometheus.Registerer, log *slog.Logger, r *Running) *Metrics {
	m := &Metrics{
		log: log,
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_nats_dropped_total", Help: "Messages from NATS clients that were dropped without an error for the publisher.",
		}, []string{"reason"}),
		Throttled: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "nekoq_nats_throttled_seconds_total",
			Help: "Time for which NATS clients were throttled because they published faster than messages could be stored.",
		}),
	}
	m.dropped.WithLabelValues(droppedBacklog)
	m.dropped.WithLabelValues(droppedRejected)

	slowConsumers := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "nekoq_nats_slow_consumers_total",
		Help: "Slow consumer events on NATS connections. A slow client is disconnected and loses its pending messages.",
	}, r.SlowConsumers)
	if registry != nil {
		registry.MustRegister(m.dropped, m.Throttled, slowConsumers)
	}
	return m
}

// drop counts dropped messages, and logs at most five times in 10 s.
func (m *Metrics) drop(reason, subject string, messages int, cause error) {
	m.dropped.WithLabelValues(reason).Add(float64(messages))
	if m.warnings.Allow(5, 10*time.Second) {
		m.log.Warn("nats: messages were dropped; see nekoq_nats_dropped_total for the total",
			"reason", reason, "subject", subject, "messages", messages,
			"error", cause, "help", "publish with JetStream, which acknowledges or rejects each message")
	}
}
