package disk

import "github.com/prometheus/client_golang/prometheus"

type metrics struct{ dropped, rejected *prometheus.CounterVec }

func newMetrics(a *Account) metrics {
	m := metrics{
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_disk_dropped_bytes_total",
			Help: "Bytes of spans, logs, metrics and output that were deleted early for lack of disk space, by writer.",
		}, []string{"writer"}),
		rejected: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_disk_rejected_writes_total", Help: "Writes that were rejected to keep the disk reserve free, by writer.",
		}, []string{"writer"}),
	}
	if a.opts.Metrics != nil {
		a.opts.Metrics.MustRegister(m.dropped, m.rejected, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "nekoq_disk_room_bytes",
			Help: "Free disk space above the reserve and its headroom. At 0, packages, streams and backups are rejected.",
		}, func() float64 { return float64(max(a.Room(Durable), 0)) }))
	}
	return m
}
