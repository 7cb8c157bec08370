package amqp

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	connections, channels, blocked prometheus.Gauge
	received, sent, dropped        prometheus.Counter
	exceptions                     *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer) metrics {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	counters := func(name, help, label string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
	}

	messages := counters("nekoq_amqp_messages_total", "Messages received from and sent to AMQP clients.", "direction")
	m := metrics{
		connections: gauge("nekoq_amqp_connections", "Open AMQP connections."),
		channels:    gauge("nekoq_amqp_channels", "Open AMQP channels."),
		blocked:     gauge("nekoq_amqp_blocked_connections", "AMQP connections whose publishes wait for a resource."),
		received:    messages.WithLabelValues("received"),
		sent:        messages.WithLabelValues("sent"),
		dropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "nekoq_amqp_dropped_total", Help: "Publishes without confirms that a queue missed at its max_messages or max_bytes, while others took them.",
		}),
		exceptions: counters("nekoq_amqp_exceptions_total", "AMQP channels and connections that the server closed, by reply code.", "code"),
	}
	r.MustRegister(m.connections, m.channels, m.blocked, messages, m.dropped, m.exceptions)
	return m
}
