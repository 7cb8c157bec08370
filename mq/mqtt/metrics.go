package mqtt

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Values of the label "reason" of dropped messages.
const (
	droppedForbidden = "forbidden" // the publisher or the subscriber lacks the permission
	droppedRejected  = "rejected"  // by NekoQ's topic, or for lack of disk space
	droppedSlow      = "slow"      // QoS 0 for a subscriber that does not read
	droppedTooLarge  = "too_large" // for the subscriber
	droppedForNATS   = "nats"      // the copy for NATS
)

type metrics struct {
	service        *Service
	log            *slog.Logger
	connections    prometheus.Gauge
	received, sent prometheus.Counter
	dropped        *prometheus.CounterVec
	lastLog        map[string]*atomic.Int64 // Unix seconds, by reason
}

// totalMetrics are read from the state, so they are the same on all nodes.
var totalMetrics = []struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*mqtttable.Totals) uint64
}{
	{describe("sessions", "MQTT sessions of the cluster."), prometheus.GaugeValue, func(t *mqtttable.Totals) uint64 { return t.Sessions }},
	{describe("retained_messages", "Retained MQTT messages."), prometheus.GaugeValue, func(t *mqtttable.Totals) uint64 { return t.Retained }},
	{describe("backlog_messages", "Messages in all MQTT backlogs."), prometheus.GaugeValue, func(t *mqtttable.Totals) uint64 { return t.Messages }},
	{describe("backlog_bytes", "Size of all MQTT backlogs."), prometheus.GaugeValue, func(t *mqtttable.Totals) uint64 { return t.Bytes }},
	{describe("backlog_dropped_total", "Messages that full MQTT backlogs have dropped."), prometheus.CounterValue, func(t *mqtttable.Totals) uint64 { return t.Dropped }},
}

func describe(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("nekoq_mqtt_"+name, help, nil, nil)
}

func newMetrics(s *Service) *metrics {
	messages := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_mqtt_messages_total", Help: "Messages received from and sent to MQTT clients.",
	}, []string{"direction"})
	m := &metrics{
		service: s, log: s.deps.Logger, lastLog: map[string]*atomic.Int64{},
		connections: prometheus.NewGauge(prometheus.GaugeOpts{Name: "nekoq_mqtt_connections", Help: "Open MQTT connections."}),
		received:    messages.WithLabelValues("received"), sent: messages.WithLabelValues("sent"),
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_mqtt_dropped_total", Help: "MQTT messages that this node dropped without an error for the publisher.",
		}, []string{"reason"}),
	}

	for _, reason := range []string{droppedForbidden, droppedRejected, droppedSlow, droppedTooLarge, droppedForNATS} {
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
		m.log.Warn("mqtt: a message was dropped; see nekoq_mqtt_dropped_total for the total", "reason", reason, "topic", topic, "error", cause)
	}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(descs chan<- *prometheus.Desc) {
	for _, total := range totalMetrics {
		descs <- total.desc
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(values chan<- prometheus.Metric) {
	totals, err := m.service.totals(context.Background())
	if err != nil {
		return // the node is starting or stopping
	}
	for _, total := range totalMetrics {
		values <- prometheus.MustNewConstMetric(total.desc, total.kind, float64(total.value(&totals)))
	}
}

// totals returns the totals as this node knows them.
func (s *Service) totals(ctx context.Context) (totals mqtttable.Totals, err error) {
	err = s.read(ctx, replica.Stale, func(view *state.View) error {
		totals, err = mqtttable.ReadTotals(view)
		return err
	})
	return totals, err
}
