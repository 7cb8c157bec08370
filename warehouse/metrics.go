package warehouse

import (
	"context"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/replica"
	"nekoq/warehouse/internal/table"
)

type metrics struct {
	puts, deletes, gets, lists, txns     prometheus.Counter
	rejected                             prometheus.Counter
	watches, events, caughtUp, compacted prometheus.Counter
	swept                                prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, s *Service) *metrics {
	ops := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_warehouse_operations_total", Help: "Key-value requests on this node, by operation.",
	}, []string{"op"})
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "nekoq_warehouse_" + name, Help: help})
	}

	m := &metrics{
		puts: ops.WithLabelValues("put"), deletes: ops.WithLabelValues("delete"),
		txns: ops.WithLabelValues("txn"),
		gets: ops.WithLabelValues("get"), lists: ops.WithLabelValues("list"), watches: ops.WithLabelValues("watch"),
		rejected:  counter("writes_refused_total", "Writes that failed or were rejected after being proposed."),
		events:    counter("watch_events_total", "Events delivered to watchers."),
		caughtUp:  counter("watch_catchups_total", "Times that a watcher caught up from the history."),
		compacted: counter("watch_compacted_total", "Watches cancelled because their revision was compacted."),
		swept:     counter("compaction_rows_total", "History rows that this node removed by compaction as leader."),
	}

	if reg == nil {
		return m
	}
	reg.MustRegister(ops, m.rejected, m.events, m.caughtUp, m.compacted, m.swept, quotaCollector{s},
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "nekoq_warehouse_watchers", Help: "Open key watches on this node."},
			func() float64 { return float64(s.shares.watchers.Used()) }))

	for _, g := range []struct {
		name, help string
		value      func(m table.Meta) uint64
	}{
		{"revision", "Key-value revision that this node has applied.", func(m table.Meta) uint64 { return m.Revision }},
		{"compact_revision", "Revision up to which the history is compacted.", func(m table.Meta) uint64 { return m.Compact }},
		{"keys", "Number of keys in the store.", func(m table.Meta) uint64 { return m.Keys }},
		{"bytes", "Size of the keys and their current values, in bytes.", func(m table.Meta) uint64 { return m.Bytes }},
		{
			"used_bytes",
			"Size of keys, values and history, in bytes. It counts towards the store's size limit.",
			func(m table.Meta) uint64 { return m.Used() },
		},
		{"history_bytes", "Size of the history of all keys, in bytes.", func(m table.Meta) uint64 { return m.HistoryBytes }},
		{"limit_bytes", "Size limit of the key-value store, in bytes.", func(m table.Meta) uint64 { return m.StoreLimit() }},
	} {
		reg.MustRegister(prometheus.NewGaugeFunc(
			prometheus.GaugeOpts{Name: "nekoq_warehouse_" + g.name, Help: g.help},
			func() float64 { return float64(g.value(s.localMeta())) }))
	}
	return m
}

var quotaHistoryDesc = prometheus.NewDesc("nekoq_warehouse_quota_history_bytes",
	"Size of the history that the keys of a quota have written, in bytes.", []string{"prefix"}, nil)

// quotaCollector exports one series for each quota.
type quotaCollector struct{ s *Service }

func (quotaCollector) Describe(ch chan<- *prometheus.Desc) { ch <- quotaHistoryDesc }

func (c quotaCollector) Collect(ch chan<- prometheus.Metric) {
	quotas, err := c.s.Quotas(context.Background(), true /* stale */)
	if err != nil {
		return
	}
	for _, q := range quotas {
		if utf8.ValidString(q.Prefix) { // as a label must be
			ch <- prometheus.MustNewConstMetric(quotaHistoryDesc, prometheus.GaugeValue, float64(q.HistoryBytes), q.Prefix)
		}
	}
}

func (s *Service) localMeta() table.Meta {
	v, _, err := s.replica.View(context.Background(), replica.Stale)
	if err != nil {
		return table.Meta{}
	}
	defer v.Release()

	m, err := table.ReadMeta(v)
	if err == nil {
		m.Keys = table.ListedKeys(v, m)
	}
	return m
}
