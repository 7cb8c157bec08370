package mq

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// othersLabel is the label value under which the groups and topics beyond Config.MetricsSeries are summed.
// So is a queue or topic of that name, because a duplicate series would fail the scrape.
// These series always exist, so that a new cluster has the metrics too.
const othersLabel = "(others)"

// groupMetrics lists the metrics of each consumer group. They come from the replicated state, so only the
// leader exports them, which keeps a sum over all nodes correct.
var groupMetrics = []groupMetric{
	gauge("waiting", "Ready and blocked messages.", func(c *queuetable.Count) uint64 { return c.Messages - c.Held }),
	gauge("held", "Running and retrying messages.", func(c *queuetable.Count) uint64 { return c.Held }),
	gauge("delayed", "Delayed messages that are not due yet.", func(c *queuetable.Count) uint64 { return c.Delayed }),
	gauge("dead", "Dead letters.", func(c *queuetable.Count) uint64 { return c.Dead }),
	gauge("dead_bytes", "Size of the dead letters that count towards dead_max_bytes.", func(c *queuetable.Count) uint64 { return c.DeadBytes }),
	gauge("prepared", "Prepared messages that the consumer group will receive if they are committed.",
		func(c *queuetable.Count) uint64 { return c.Prepared }),
	gauge("prepared_bytes", "Size of the prepared messages, in bytes.", func(c *queuetable.Count) uint64 { return c.PreparedBytes }),
	gauge("bytes", "Size of the stored messages, in bytes.", func(c *queuetable.Count) uint64 { return c.Bytes }),
	counter("published_total", "Messages routed to the consumer group.", func(c *queuetable.Count) uint64 { return c.Published }),
	counter("delivered_total", "Deliveries to consumers, including redeliveries.", func(c *queuetable.Count) uint64 { return c.Taken }),
	counter("acked_total", "Messages that consumers acknowledged.", func(c *queuetable.Count) uint64 { return c.Acked }),
	counter("expired_total", "Messages that expired before a consumer received them.", func(c *queuetable.Count) uint64 { return c.Expired }),
	counter("dropped_total", "Messages and dead letters that were dropped, purged, cancelled or deleted.",
		func(c *queuetable.Count) uint64 { return c.Dropped }),
	counter("forwarded_total", "Dead letters that a dead-letter exchange has passed on.", func(c *queuetable.Count) uint64 { return c.Forwarded }),
	counter("dead_dropped_total", "Dead letters dropped because of a limit or their retention period.",
		func(c *queuetable.Count) uint64 { return c.DeadDropped }),
}

type groupMetric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*queuetable.Count) uint64
}

func gauge(name, help string, value func(*queuetable.Count) uint64) groupMetric {
	return groupMetric{newGroupDesc(name, help), prometheus.GaugeValue, value}
}

func counter(name, help string, value func(*queuetable.Count) uint64) groupMetric {
	return groupMetric{newGroupDesc(name, help), prometheus.CounterValue, value}
}

var (
	oldestDesc    = newGroupDesc("oldest_seconds", "Time since the publish of the oldest message that is not delayed or dead.")
	oldestDueDesc = newGroupDesc("oldest_due_seconds", "Time for which the oldest message has been due. A delay does not count.")
	consumersDesc = newGroupDesc("consumers", "Consumers on the nodes that respond.")
	pausedDesc    = newGroupDesc("paused", "1 if the consumer group or its queue is paused.")
	limitedDesc   = newGroupDesc("limited", "1 if ready messages wait for the rate or the max_unacked of the queue.")
	unroutedDesc  = prometheus.NewDesc("nekoq_mq_unrouted_total", "Messages that were not routed to any queue.", []string{"topic"}, nil)

	messagesDesc = prometheus.NewDesc("nekoq_mq_messages",
		"Messages in each state: ready, running, retrying, blocked, delayed or dead.", []string{"queue", "group", "state"}, nil)
	droppedByReasonDesc = prometheus.NewDesc("nekoq_mq_dropped_by_reason_total",
		"Dropped messages and dead letters, for each reason that has occurred.", []string{"queue", "group", "reason"}, nil)
)

func newGroupDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("nekoq_mq_"+name, help, []string{"queue", "group"}, nil)
}

// collector reads the metrics from the state on each scrape.
type collector struct{ service *Service }

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, metric := range groupMetrics {
		ch <- metric.desc
	}
	ch <- oldestDesc
	ch <- oldestDueDesc
	ch <- consumersDesc
	ch <- pausedDesc
	ch <- limitedDesc
	ch <- unroutedDesc
	ch <- messagesDesc
	ch <- droppedByReasonDesc
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	if !c.service.replica.IsLeader() {
		return
	}

	var queues []string
	for name := range c.service.topology().Queues() {
		queues = append(queues, name)
	}
	consumers := c.service.consumers.count(c.service.stopCtx, queues)

	view, err := c.service.view(context.Background(), true /* stale */)
	if err != nil {
		return // the node is starting or stopping
	}
	defer view.Release()

	maxSeries := c.service.cfg.Load().MetricsSeries
	c.collectGroups(ch, view, consumers.Groups, maxSeries)
	collectTopics(ch, view, maxSeries)
}

// groupSeries holds the values of one group, or of all those that share othersLabel.
type groupSeries struct {
	counters  []uint64 // in the order of groupMetrics
	oldest    time.Duration
	oldestDue time.Duration
	consumers int
	paused    int // groups
	limited   int // groups
	states    map[string]uint64
	dropped   [queuetable.DropReasonCount]uint64
}

func newGroupSeries() *groupSeries {
	series := &groupSeries{counters: make([]uint64, len(groupMetrics)), states: map[string]uint64{}}
	series.addStates(queuetable.StateCounts{}, &queuetable.Count{}) // a state without messages has a series too
	return series
}

func (s *groupSeries) addStates(queued queuetable.StateCounts, count *queuetable.Count) {
	s.states[api.StateReady] += queued.Ready
	s.states[api.StateRunning] += queued.Running
	s.states[api.StateRetrying] += queued.Retrying
	s.states[api.StateBlocked] += queued.Blocked
	s.states[api.StateDelayed] += count.Delayed
	s.states[api.StateDead] += count.Dead
}

// collectGroups exports the first maxSeries groups in name order individually, and the rest together.
func (c collector) collectGroups(ch chan<- prometheus.Metric, view *state.View, consumers map[uint64]int, maxSeries int) {
	seen, all := 0, map[groupKey]*groupSeries{{queue: othersLabel}: newGroupSeries()}
	for g := range topology.Read(view).AscendGroups {
		key := groupKey{g.Queue, g.Name}
		if seen++; seen > maxSeries || g.Queue == othersLabel {
			key = groupKey{queue: othersLabel}
		}
		if all[key] == nil {
			all[key] = newGroupSeries()
		}

		series, count := all[key], queuetable.ReadCount(view, g.Number)
		for i, metric := range groupMetrics {
			series.counters[i] += metric.value(&count)
		}
		series.addStates(queuetable.CountStates(view, g.Number), &count)
		for reason, dropped := range count.Drops.ByReason {
			series.dropped[reason] += dropped
		}
		series.consumers += consumers[g.Number]
		if published, ok := queuetable.OldestTime(view, g.Number); ok {
			series.oldest = max(series.oldest, c.service.clock.Now().Sub(fromUnixMillis(published)))
		}
		if due, ok := queuetable.OldestDue(view, g.Number); ok {
			series.oldestDue = max(series.oldestDue, c.service.clock.Now().Sub(fromUnixMillis(due)))
		}

		switch waitReasonOf(view, g.Number, c.service.clock.Now()) {
		case api.WaitQueuePaused, api.WaitGroupPaused:
			series.paused++
		case api.WaitMaxUnacked, api.WaitRate:
			series.limited++
		}
	}

	for key, series := range all {
		for i, metric := range groupMetrics {
			ch <- prometheus.MustNewConstMetric(metric.desc, metric.kind, float64(series.counters[i]), key.queue, key.group)
		}
		ch <- prometheus.MustNewConstMetric(oldestDesc, prometheus.GaugeValue, series.oldest.Seconds(), key.queue, key.group)
		ch <- prometheus.MustNewConstMetric(oldestDueDesc, prometheus.GaugeValue, series.oldestDue.Seconds(), key.queue, key.group)
		ch <- prometheus.MustNewConstMetric(consumersDesc, prometheus.GaugeValue, float64(series.consumers), key.queue, key.group)
		ch <- prometheus.MustNewConstMetric(pausedDesc, prometheus.GaugeValue, float64(series.paused), key.queue, key.group)
		ch <- prometheus.MustNewConstMetric(limitedDesc, prometheus.GaugeValue, float64(series.limited), key.queue, key.group)

		for name, messages := range series.states {
			ch <- prometheus.MustNewConstMetric(messagesDesc, prometheus.GaugeValue, float64(messages), key.queue, key.group, name)
		}
		for reason := range queuetable.DropReasonCount {
			if dropped := series.dropped[reason]; dropped > 0 || key.queue == othersLabel {
				ch <- prometheus.MustNewConstMetric(droppedByReasonDesc, prometheus.CounterValue, float64(dropped), key.queue, key.group, reason.String())
			}
		}
	}
}

// collectTopics exports the number of unrouted messages for the topics that have any.
func collectTopics(ch chan<- prometheus.Metric, view *state.View, maxSeries int) {
	seen, rest := 0, uint64(0)
	for name, topic := range topology.Read(view).Topics() {
		unrouted, err := queuetable.ReadUnrouted(view, topic.Number)
		if err != nil || unrouted.Messages == 0 {
			continue
		}
		if seen++; seen > maxSeries || name == othersLabel {
			rest += unrouted.Messages
			continue
		}
		ch <- prometheus.MustNewConstMetric(unroutedDesc, prometheus.CounterValue, float64(unrouted.Messages), name)
	}
	ch <- prometheus.MustNewConstMetric(unroutedDesc, prometheus.CounterValue, float64(rest), othersLabel)
}
