package query

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/traces/api"
	"nekoq/traces/internal/stats"
)

// minErrorRateSpans is the number of received spans below which an error rate says too little.
const minErrorRateSpans = 20

// forgottenAfter is how long a service or an operation must have been silent to count as missing. One that is
// idle over a weekend is not.
const forgottenAfter = 7 * 24 * time.Hour

// withoutCalls ends the text of an alert that is about the requests of a service which also makes calls of its own.
const withoutCalls = " Its background calls are not counted."

// Conditions returns the alert conditions on span metrics.
func (s *Service) Conditions() []alerts.Condition {
	return []alerts.Condition{
		s.condition(alertsapi.ErrorRate, minErrorRateSpans, func(summary *stats.Summary, threshold float64) (float64, string) {
			rate := summary.Errors / summary.Count
			return rate, fmt.Sprintf("an error rate of %.3g%% (threshold %.3g%%)", 100*rate, 100*threshold)
		}),
		s.condition(alertsapi.P99, 1, func(summary *stats.Summary, threshold float64) (float64, string) {
			p99 := time.Duration(summary.Figures().P99)
			return p99.Seconds(), fmt.Sprintf("a p99 of %s (threshold %s)",
				p99.Round(time.Microsecond), time.Duration(threshold*float64(time.Second)))
		}),
	}
}

// condition watches a value of each service. Missing data never resolves an alert: no reading is complete,
// because a service without spans may be down, and while a node is missing an alert can only fire.
func (s *Service) condition(
	on string, minSpans uint64, measure func(*stats.Summary, float64) (value float64, text string),
) alerts.Condition {
	return alerts.Condition{
		On:    on,
		Needs: func(rule *alertsapi.Rule) []auth.Demand { return needRead(rule.Target) },
		Measure: func(ctx context.Context, rule *alertsapi.Rule) (reading alerts.Reading, err error) {
			request := api.MetricsRequest{Service: rule.Target, Operation: rule.Operation, Period: api.Period{Since: rule.Window}}
			services, coverage, err := s.totals(replica.AsNode(ctx, "traces"), request)
			if err != nil {
				return reading, err
			}

			if reading.TargetMissing, err = s.isMissing(ctx, rule, services); err != nil {
				return reading, err
			}

			for _, service := range slices.Sorted(maps.Keys(services.Requests)) {
				summary, areCalls := requestsOrCalls(services, service)
				if summary.Spans < minSpans {
					continue
				}
				subject := "Service " + service
				if rule.Operation != "" {
					subject = fmt.Sprintf("Operation %q of service %s", rule.Operation, service)
				}

				value, text := measure(summary, rule.Above)
				holds := value > rule.Above
				m := alerts.Measurement{
					Target: service, Value: value, Holds: holds, Unknown: !holds && len(coverage.MissingNodes) > 0,
					Text: fmt.Sprintf("%s has %s over the last %s.", subject, text, time.Duration(rule.Window)),
				}

				// A service whose requests fail often gets no more of them. Its polls succeed all the same.
				if areCalls {
					m.CannotResolve = func(text string) bool { return strings.HasSuffix(text, withoutCalls) }
				} else if services.Calls[service] != nil {
					m.Text += withoutCalls
				}
				reading.Targets = append(reading.Targets, m)
			}
			return reading, nil
		},
	}
}

// isMissing reports whether a rule names a service or an operation of which no node has had a span for long.
// inWindow has the spans of the rule's window.
func (s *Service) isMissing(ctx context.Context, rule *alertsapi.Rule, inWindow stats.Matches[string]) (bool, error) {
	watchesAll := rule.Target == "" && rule.Operation == ""
	if watchesAll || hasSpans(inWindow) {
		return false, nil
	}

	period := api.Period{Since: operation.Duration(forgottenAfter)}
	request := api.MetricsRequest{Service: rule.Target, Operation: rule.Operation, Period: period, Step: api.Day}
	matches, coverage, err := s.totals(replica.AsNode(ctx, "traces"), request)
	return err == nil && !hasSpans(matches) && len(coverage.MissingNodes) == 0, err
}

func hasSpans(matches stats.Matches[string]) bool {
	for service := range matches.Requests {
		if summary, _ := requestsOrCalls(matches, service); summary.Spans > 0 {
			return true
		}
	}
	return false
}
