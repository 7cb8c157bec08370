package mq

import (
	"context"
	"fmt"
	"time"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/auth"
	"nekoq/services/state"
)

// Conditions returns the queue conditions that alert rules can use.
func (s *Service) Conditions() []alerts.Condition {
	return []alerts.Condition{
		s.queueCondition(alertsapi.Backlog, measureBacklog),
		s.queueCondition(alertsapi.DeadLetters, measureDeadLetters),
		s.queueCondition(alertsapi.OldestMessage, s.measureOldestMessage),
	}
}

// queueMeasure returns the value of a queue that a rule compares with its threshold, and a sentence about it.
type queueMeasure func(view *state.View, queue string) (value float64, text string)

func measureBacklog(view *state.View, queue string) (float64, string) {
	var largest uint64
	for g := range topology.Read(view).EachGroup(queue) {
		count := queuetable.ReadCount(view, g.Number)
		largest = max(largest, count.Messages-count.Held)
	}
	return float64(largest), fmt.Sprintf("Waiting messages in queue %s: %d", queue, largest)
}

func measureDeadLetters(view *state.View, queue string) (float64, string) {
	var sum uint64
	for g := range topology.Read(view).EachGroup(queue) {
		sum += queuetable.ReadCount(view, g.Number).Dead
	}
	return float64(sum), fmt.Sprintf("Dead letters in queue %s: %d", queue, sum)
}

func (s *Service) measureOldestMessage(view *state.View, queue string) (float64, string) {
	var age time.Duration
	for g := range topology.Read(view).EachGroup(queue) {
		if due, ok := queuetable.OldestDue(view, g.Number); ok {
			age = max(age, s.clock.Now().Sub(fromUnixMillis(due)))
		}
	}
	return age.Seconds(), fmt.Sprintf("Age of the oldest message in queue %s: %s", queue, age.Round(time.Second))
}

// queueCondition returns a condition that compares one value per queue with the rule's threshold.
func (s *Service) queueCondition(on string, measure queueMeasure) alerts.Condition {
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

			value, text := measure(view, queue)
			reading.Targets = append(reading.Targets, alerts.Measurement{Target: queue, Value: value, Holds: value > rule.Above, Text: text})
			return true
		})
		return reading, nil
	}}
}
