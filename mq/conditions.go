package mq

import (
	"context"
	"fmt"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/auth"
)

// Conditions returns the queue conditions that alert rules can use.
func (s *Service) Conditions() []alerts.Condition {
	return []alerts.Condition{
		s.queueCondition(alertsapi.Backlog, "Waiting messages", func(largest uint64, c queuetable.Count) uint64 {
			return max(largest, c.Messages-c.Held)
		}),
		s.queueCondition(alertsapi.DeadLetters, "Dead letters", func(sum uint64, c queuetable.Count) uint64 { return sum + c.Dead }),
	}
}

// queueCondition returns a condition that compares one value per queue with the rule's threshold. add
// folds the counters of each consumer group into that value.
func (s *Service) queueCondition(on, label string, add func(value uint64, c queuetable.Count) uint64) alerts.Condition {
	needs := func(rule *alertsapi.Rule) []auth.Demand {
		return api.GetQueue.Needs(&api.GetQueueRequest{Queue: rule.Target})
	}

	return alerts.Condition{On: on, Needs: needs, Measure: func(ctx context.Context, rule *alertsapi.Rule) (alerts.Reading, error) {
		view, err := s.view(ctx, true /* stale */)
		if err != nil {
			return alerts.Reading{}, err
		}
		defer view.Release()

		reading, topo := alerts.Reading{Complete: true}, topology.Read(view)
		topo.AscendQueues(rule.Target, func(queue string, _ topology.Queue) bool {
			if rule.Target != "" && queue != rule.Target {
				return false
			}
			if !vhost.Same(queue, rule.Target) { // the permission on all queues covers one host
				return true
			}

			var value uint64
			for _, g := range topo.GroupsOf(queue) {
				value = add(value, queuetable.ReadCount(view, g.Number))
			}
			reading.Targets = append(reading.Targets, alerts.Measurement{
				Target: queue, Value: float64(value), Holds: float64(value) > rule.Above, Text: fmt.Sprintf("%s in queue %s: %d", label, queue, value),
			})
			return true
		})
		return reading, nil
	}}
}
