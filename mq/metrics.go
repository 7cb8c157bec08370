package mq

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/mq/internal/table"
	"nekoq/services/state"
)

// others is the queue under which the figures of all groups stand that are not shown one by one.
const others = "(others)"

// figures are what /metrics tells of each group. They come from the replicated state, so the
// leader alone tells them: a sum over all nodes is right.
var figures = []struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	of   func(*table.Count) uint64
}{
	{describe("waiting", "Messages ready for delivery."), prometheus.GaugeValue, func(c *table.Count) uint64 { return c.Messages - c.Held }},
	{describe("held", "Unacknowledged messages."), prometheus.GaugeValue, func(c *table.Count) uint64 { return c.Held }},
	{describe("delayed", "Delayed messages that are not due yet."), prometheus.GaugeValue, func(c *table.Count) uint64 { return c.Delayed }},
	{describe("dead", "Dead letters."), prometheus.GaugeValue, func(c *table.Count) uint64 { return c.Dead }},
	{describe("dead_bytes", "Size of the dead letters that count towards dead_max_bytes."), prometheus.GaugeValue, func(c *table.Count) uint64 { return c.DeadBytes }},
	{describe("prepared", "Prepared messages that the consumer group will receive if they are committed."), prometheus.GaugeValue, func(c *table.Count) uint64 { return c.Prepared }},
	{describe("prepared_bytes", "Size of the prepared messages, in bytes."), prometheus.GaugeValue, func(c *table.Count) uint64 { return c.PreparedBytes }},
	{describe("bytes", "Size of the stored messages, in bytes."), prometheus.GaugeValue, func(c *table.Count) uint64 { return c.Bytes }},
	{describe("published_total", "Messages routed to the consumer group."), prometheus.CounterValue, func(c *table.Count) uint64 { return c.Published }},
	{describe("delivered_total", "Deliveries to consumers, including redeliveries."), prometheus.CounterValue, func(c *table.Count) uint64 { return c.Taken }},
	{describe("acked_total", "Messages that consumers acknowledged."), prometheus.CounterValue, func(c *table.Count) uint64 { return c.Acked }},
	{describe("expired_total", "Messages that expired before a consumer received them."), prometheus.CounterValue, func(c *table.Count) uint64 { return c.Expired }},
	{describe("dropped_total", "Messages and dead letters that were dropped, purged, cancelled or deleted."), prometheus.CounterValue, func(c *table.Count) uint64 { return c.Dropped }},
	{describe("dead_dropped_total", "Dead letters dropped because of a limit or their retention period."), prometheus.CounterValue, func(c *table.Count) uint64 { return c.DeadDropped }},
}

var (
	oldestDesc   = describe("oldest_seconds", "Age of the oldest stored message.")
	unroutedDesc = prometheus.NewDesc("nekoq_mq_unrouted_total", "Messages that were not routed to any queue.", []string{"topic"}, nil)
)

func describe(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("nekoq_mq_"+name, help, []string{"queue", "group"}, nil)
}

// collector reads the figures when /metrics is asked.
type collector struct{ service *Service }

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, f := range figures {
		ch <- f.desc
	}
	ch <- oldestDesc
	ch <- unroutedDesc
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	if !c.service.replica.IsLeader() {
		return
	}
	view, err := c.service.view(context.Background(), true)
	if err != nil {
		return // the node starts or stops
	}
	defer view.Release()

	most := c.service.cfg.Load().MetricsSeries
	c.collectGroups(ch, view, most)
	collectTopics(ch, view, most)
}

// collectGroups tells the first groups by name one by one, and adds up the others.
func (c collector) collectGroups(ch chan<- prometheus.Metric, view *state.View, most int) {
	told, rest := 0, make([]uint64, len(figures))
	table.ReadTopology(view).AscendGroups(func(g table.NamedGroup) bool {
		count := table.ReadCount(view, g.Number)
		if told++; told > most {
			for i, f := range figures {
				rest[i] += f.of(&count)
			}
			return true
		}

		for _, f := range figures {
			ch <- prometheus.MustNewConstMetric(f.desc, f.kind, float64(f.of(&count)), g.Queue, g.Name)
		}
		age := time.Duration(0)
		if sent, ok := table.OldestTime(view, g.Number); ok {
			age = max(0, c.service.clock.Now().Sub(moment(sent)))
		}
		ch <- prometheus.MustNewConstMetric(oldestDesc, prometheus.GaugeValue, age.Seconds(), g.Queue, g.Name)
		return true
	})
	if told <= most {
		return
	}
	for i, f := range figures {
		ch <- prometheus.MustNewConstMetric(f.desc, f.kind, float64(rest[i]), others, "")
	}
}

// collectTopics tells what no queue got, of those topics that have such messages.
func collectTopics(ch chan<- prometheus.Metric, view *state.View, most int) {
	told, rest := 0, uint64(0)
	table.ReadTopology(view).AscendTopics("", func(name string, topic table.Topic) bool {
		missed, err := table.ReadUnrouted(view, topic.Number)
		if err != nil || missed.Messages == 0 {
			return true
		}
		if told++; told > most {
			rest += missed.Messages
			return true
		}
		ch <- prometheus.MustNewConstMetric(unroutedDesc, prometheus.CounterValue, float64(missed.Messages), name)
		return true
	})
	if rest > 0 {
		ch <- prometheus.MustNewConstMetric(unroutedDesc, prometheus.CounterValue, float64(rest), others)
	}
}
