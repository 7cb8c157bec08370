package traces

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/traces/otlp"
)

// The outcomes by which records are counted.
const (
	outcomeAccepted  = "accepted"
	outcomeInvalid   = "invalid"
	outcomeForbidden = "forbidden"
)

// noticeFor is how long a problem needs attention after it last occurred.
const noticeFor = time.Minute

// counters are the metrics of the intake.
type counters struct {
	clock             clock.Clock
	records, requests *prometheus.CounterVec
	lastOverload      atomic.Pointer[overload]
}

type overload struct {
	time   time.Time
	reason string
}

func newCounters(c clock.Clock, reg prometheus.Registerer) *counters {
	m := &counters{
		clock: c,
		records: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_otlp_records_total", Help: "Received spans and log records, by signal and outcome: accepted, invalid or forbidden.",
		}, []string{"signal", "outcome"}),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_otlp_rejected_requests_total", Help: "OTLP requests of authorized senders that were rejected as a whole, by error code.",
		}, []string{"code"}),
	}
	reg.MustRegister(m.records, m.requests)
	return m
}

func (m *counters) add(s otlp.Signal, outcome string, records int) {
	if records > 0 {
		m.records.WithLabelValues(string(s), outcome).Add(float64(records))
	}
}

// rejectedRequest counts err unless it is nil, and returns it.
func (m *counters) rejectedRequest(err error) error {
	if err == nil {
		return nil
	}

	e := errs.From(err)
	m.requests.WithLabelValues(string(e.Code)).Inc()
	if e.Code == errs.TooManyRequests || e.Code == errs.StorageFull {
		m.lastOverload.Store(&overload{m.clock.Now(), e.Message})
	}
	return err
}

// Rules returns what needs attention about this node's intake.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{
		s.rule("telemetry_rejected", "is rejecting spans or logs: ",
			"Lower the sampling rates, or raise the limit", func() (time.Time, string) {
				if o := s.counters.lastOverload.Load(); o != nil {
					return o.time, o.reason
				}
				return time.Time{}, ""
			}),
		s.rule("telemetry_not_forwarded", "cannot forward spans and logs: ",
			"Check traces.forward_endpoint and traces.forward_headers", func() (time.Time, string) {
				if s.forwarder == nil {
					return time.Time{}, ""
				}
				return s.forwarder.LastFailure()
			}),
	}
}

func (s *Service) rule(code, text, remedy string, last func() (at time.Time, reason string)) console.Rule {
	return console.Rule{Code: code, Judge: func(context.Context) []console.Notice {
		at, reason := last()
		if reason == "" || s.deps.Clock.Now().Sub(at) > noticeFor {
			return nil
		}

		node := s.deps.Nodes.Self()
		return []console.Notice{{
			Code: code, Severity: console.Warn, Subject: "node " + node, Text: "Node " + node + " " + text + reason,
			Remedy: remedy, Link: console.Link("cluster", node) + "/settings?filter=key:traces.",
		}}
	}}
}
