package recovery

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// standbyGauge is a metric of a standby.
type standbyGauge struct {
	desc  *prometheus.Desc
	value func(*Standby) float64
}

func newStandbyGauge(name, help string, value func(*Standby) float64) standbyGauge {
	return standbyGauge{prometheus.NewDesc(name, help, nil, nil), value}
}

var standbyGauges = []standbyGauge{
	newStandbyGauge("nekoq_standby_failing", "1 while the health check of the standby fails.",
		func(s *Standby) float64 { return oneIf(s.Check() != nil) }),
	newStandbyGauge("nekoq_standby_current_timestamp_seconds", "The standby has every write before this time; 0 for none. An idle cluster advances it each minute.",
		func(s *Standby) float64 { return unixSeconds(s.Moment) }),
	newStandbyGauge("nekoq_standby_streams_timestamp_seconds", "Time of the standby's oldest copy of a JetStream stream; 0 before it has the streams.",
		func(s *Standby) float64 { return unixSeconds(oldestOf(s.Ages())) }),
	newStandbyGauge("nekoq_standby_missing_streams", "JetStream streams of which the standby has no copy.",
		func(s *Standby) float64 { return float64(len(s.Ages().Missing)) }),
	newStandbyGauge("nekoq_standby_handed_over", "1 if the standby's cluster was handed over.",
		func(s *Standby) float64 { return oneIf(s.HandedOver) }),
	newStandbyGauge("nekoq_standby_loses_nothing", "1 if the standby has all that its cluster had at a handover, and is current with the store.",
		func(s *Standby) float64 { return oneIf(s.LosesNothing) }),
	newStandbyGauge("nekoq_standby_replaced", "1 if another standby has replaced the standby's cluster.",
		func(s *Standby) float64 { return oneIf(s.Replaced) }),
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}

func unixSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1000
}

// StandbyCollector returns the metrics of the standby in dir. It reads the same status as ReadStandby.
func StandbyCollector(dir string) prometheus.Collector { return standbyCollector(dir) }

type standbyCollector string

func (standbyCollector) Describe(out chan<- *prometheus.Desc) {
	for _, g := range standbyGauges {
		out <- g.desc
	}
}

func (dir standbyCollector) Collect(out chan<- prometheus.Metric) {
	status, err := ReadStandby(string(dir))
	if err != nil {
		status = &Standby{} // it counts as failing
	}
	for _, g := range standbyGauges {
		out <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, g.value(status))
	}
}
