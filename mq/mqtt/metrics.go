package mqtt

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/replica"
)

// Values of the label "reason" of dropped messages.
const (
	droppedForbidden  = "forbidden"      // the publisher or the subscriber lacks the permission
	droppedRejected   = "rejected"       // by NekoQ's topic, or for lack of disk space
	droppedSlow       = "slow"           // QoS 0 for a subscriber that does not read
	droppedTooLarge   = "too_large"      // for the subscriber
	droppedForNATS    = "nats"           // the copy for NATS, or those from it
	droppedUnretained = "retained_limit" // subscribers have the message, but it is not retained
	droppedLate       = "late"           // QoS 0 that cannot be delivered in order
	droppedWill       = "outdated_will"  // its topic has a newer retained message
)

type metrics struct {
	service        *Service
	connections    prometheus.Gauge
	received, sent prometheus.Counter
	dropped        *prometheus.CounterVec
	lastLog        map[string]*atomic.Int64 // Unix seconds, by reason
	lastWaitLog    atomic.Int64
}

// totalMetrics come from the state, so they are the same on all nodes.
func totalMetrics(t mqtttable.Totals, retainedBytes uint64) []prometheus.Metric {
	metric := func(name, help string, kind prometheus.ValueType, value uint64) prometheus.Metric {
		return prometheus.MustNewConstMetric(prometheus.NewDesc("nekoq_mqtt_"+name, help, nil, nil), kind, float64(value))
	}
	return []prometheus.Metric{
		metric("sessions", "MQTT sessions of the cluster.", prometheus.GaugeValue, t.Sessions),
		metric("retained_messages", "Retained MQTT messages.", prometheus.GaugeValue, t.Retained),
		metric("retained_bytes", "Size of the retained MQTT messages, as mq.mqtt.total_retained_bytes counts it.", prometheus.GaugeValue, retainedBytes),
		metric("backlog_messages", "Messages in all MQTT backlogs.", prometheus.GaugeValue, t.Messages),
		metric("backlog_bytes", "Size of all MQTT backlogs.", prometheus.GaugeValue, t.Bytes),
		metric("backlog_dropped_total", "Messages that full MQTT backlogs have dropped.", prometheus.CounterValue, t.Dropped),
	}
}

func newMetrics(s *Service) *metrics {
	messages := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_mqtt_messages_total", Help: "Messages received from and sent to MQTT clients.",
	}, []string{"direction"})
	m := &metrics{
		service: s, lastLog: map[string]*atomic.Int64{},
		connections: prometheus.NewGauge(prometheus.GaugeOpts{Name: "nekoq_mqtt_connections", Help: "Open MQTT connections."}),
		received:    messages.WithLabelValues("received"), sent: messages.WithLabelValues("sent"),
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_mqtt_dropped_total", Help: "MQTT messages that this node dropped without an error for the publisher.",
		}, []string{"reason"}),
	}

	for _, reason := range []string{droppedForbidden, droppedRejected, droppedSlow, droppedTooLarge, droppedForNATS, droppedUnretained, droppedLate, droppedWill} {
		m.dropped.WithLabelValues(reason)
		m.lastLog[reason] = new(atomic.Int64)
	}
	s.deps.Metrics.MustRegister(m.connections, messages, m.dropped, m)
	return m
}

// drop counts a dropped message, and logs at most one in 10 s for each reason.
func (m *metrics) drop(reason, topic string, cause error) {
	m.dropped.WithLabelValues(reason).Inc()
	if period := time.Now().Unix() / 10; m.lastLog[reason].Swap(period) != period {
		m.service.deps.Logger.Warn("mqtt: a message was dropped; see nekoq_mqtt_dropped_total for the total", "reason", reason, "topic", topic, "error", cause)
	}
}

// noteWait logs at most once in 10 s why a publisher waits that cannot be told.
func (m *metrics) noteWait(topic string, cause error) {
	if period := time.Now().Unix() / 10; m.lastWaitLog.Swap(period) != period {
		m.service.deps.Logger.Warn("mqtt: a publish waits at a limit, or for its stream", "topic", topic, "error", cause)
	}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(descs chan<- *prometheus.Desc) {
	for _, total := range totalMetrics(mqtttable.Totals{}, 0) {
		descs <- total.Desc()
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(values chan<- prometheus.Metric) {
	o, err := m.service.overview(context.Background(), replica.Stale)
	if err != nil {
		return // the node is starting or stopping
	}
	for _, total := range totalMetrics(o.totals, o.retained.Bytes) {
		values <- total
	}
}
