package traces

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/share"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/traces/internal/table"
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
		s.limitRule("traces.max_records_per_second", "spans and log records in a second",
			"Lower the sampling rates, or raise the limit", s.throttle.usage),
		s.limitRule("traced services", "services with span metrics",
			"Keep IDs out of service names; an unused name is freed after 15 minutes", s.stats.ServiceUsage),
		s.limitRule("traced operations", "operations with span metrics",
			"Keep IDs out of span names; an unused name is freed after 15 minutes", s.stats.OperationUsage),
		s.limitRule("log followers", "requests that follow logs", "End the commands that follow logs", s.query.FollowerUsage),
		s.limitRule("traces.forward_queue_bytes", "spans and logs that wait to be forwarded",
			"Check the endpoint, or lower the sampling rates", s.forwardUsage),
		console.SharedLimit{
			Name: "sampling rates", Items: "sampling rates of services", Usage: s.samplingUsage,
			Remedy: "Delete the rates that are not needed, or set the default rate", Link: "/portal/traces",
		}.Rule(),
	}
}

// limitRule warns of a limit that the users of this node share.
func (s *Service) limitRule(name, items, remedy string, usage func() share.Usage) console.Rule {
	return console.SharedLimit{
		Name: name, Items: items, Node: s.deps.Nodes.Self(), Remedy: remedy, Link: "/portal/traces",
		Usage: func(context.Context) share.Usage { return usage() },
	}.Rule()
}

func (s *Service) forwardUsage() share.Usage {
	if s.forwarder == nil {
		return share.Usage{}
	}
	return s.forwarder.Usage()
}

func (s *Service) samplingUsage(ctx context.Context) (usage share.Usage) {
	_ = replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) (err error) {
		usage, err = table.Usage(view)
		return err
	})
	return usage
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
