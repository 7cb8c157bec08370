package mq

import (
	"fmt"
	"time"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/table"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// Change is the state before and after a manifest. Its methods predict what the new definitions will destroy, because
// limits take effect only at a later publish or timer. Each loss is a clause for a warning.
type Change struct {
	Before, After *state.View
	Now           time.Time
}

// MessagesOfQueue returns how many messages and dead letters a queue holds in a view.
func MessagesOfQueue(v *state.View, queue string) uint64 {
	return table.MessagesOfQueue(v, topology.Read(v), queue)
}

// MessagesOfTopic returns how many messages a topic holds in a view, which has none of an event log.
func MessagesOfTopic(v *state.View, name string) (uint64, error) {
	topic, exists := topology.Read(v).GetTopic(name)
	if !exists {
		return 0, nil
	}
	return table.MessagesOfTopic(v, &topic)
}

// TopicLosses returns the retained messages that a topic's new limits drop.
func (c Change) TopicLosses(name string) ([]string, error) {
	old, existed := topology.Read(c.Before).GetTopic(name)
	topic, exists := topology.Read(c.After).GetTopic(name)
	if !existed || !exists {
		return nil, nil
	}

	was, err := queuetable.ExcessRetained(c.Before, &old, c.millis())
	if err != nil {
		return nil, err
	}
	excess, err := queuetable.ExcessRetained(c.Before, &topic, c.millis())
	return describeGrowth("retained messages", was, excess), err
}

// QueueLosses returns what a queue loses by its new limits, settings and policies.
func (c Change) QueueLosses(name string) ([]string, error) {
	old, existed := topology.Read(c.Before).GetQueue(name)
	queue, exists, err := c.effectiveQueue(name)
	if err != nil || !existed || !exists {
		return nil, err
	}

	return c.lossesByLimits(name, &old, &queue), nil
}

// PolicyLoss is what a queue loses by the policies that apply to it before or after a change.
type PolicyLoss struct {
	Queue                      string
	Policies, OperatorPolicies []string
	Losses                     []string
}

// PolicyLosses returns the losses of the queues in a virtual host whose policies change.
func (c Change) PolicyLosses(host string) (all []PolicyLoss, _ error) {
	for name, old := range topology.Read(c.Before).QueuesIn(host) {
		if MessagesOfQueue(c.Before, name) == 0 && c.countWebhooks(name) == 0 {
			continue // before the policies are matched, which costs more
		}
		queue, exists, err := c.effectiveQueue(name)
		if err != nil {
			return nil, err
		}
		if !exists || queue.Applied == old.Applied {
			continue
		}

		if losses := c.lossesByLimits(name, &old, &queue); len(losses) > 0 {
			all = append(all, PolicyLoss{
				Queue:            name,
				Policies:         []string{old.Applied.Name, queue.Applied.Name},
				OperatorPolicies: []string{old.Applied.Operator, queue.Applied.Operator},
				Losses:           losses,
			})
		}
	}
	return all, nil
}

// effectiveQueue returns a queue as it is once the leader has applied the new policies to it.
func (c Change) effectiveQueue(name string) (queue topology.Queue, exists bool, err error) {
	topo := topology.Read(c.After)
	queue, exists = topo.GetQueue(name)
	if queue.AMQP == nil {
		return queue, exists, nil
	}

	config, err := declaration.Configure(topo, name, &queue, queue.AMQP.Settings)
	queue.AMQP = &config.Definition
	queue.Applied = config.Applied
	return queue, exists, err
}

func (c Change) lossesByLimits(name string, old, queue *topology.Queue) []string {
	wasLive, wasDead := c.excessOf(name, old)
	live, dead := c.excessOf(name, queue)
	losses := append(describeGrowth("messages", wasLive, live), describeGrowth("dead letters", wasDead, dead)...)

	expiresSooner := queue.Expires() != 0 && (old.Expires() == 0 || queue.Expires() < old.Expires())
	if !expiresSooner {
		return losses
	}
	unused := time.Duration(queue.Expires()) * time.Millisecond
	if messages := MessagesOfQueue(c.Before, name); messages > 0 {
		losses = append(losses, fmt.Sprintf("it will be deleted with its messages (%d) once it is unused for %s", messages, unused))
	}
	if webhooks := c.countWebhooks(name); webhooks > 0 {
		losses = append(losses, fmt.Sprintf("it will be deleted with its webhooks (%d) once it is unused for %s", webhooks, unused))
	}
	return losses
}

func (c Change) countWebhooks(queue string) int {
	prefix := topology.GroupKey(queue, "")
	return statetable.Count(c.Before, topology.Webhooks, prefix, stored.PrefixEnd(prefix))
}

// excessOf returns what the groups of a queue would drop under a definition.
func (c Change) excessOf(name string, queue *topology.Queue) (live, dead queuetable.Excess) {
	for group := range topology.Read(c.Before).EachGroup(name) {
		live.Add(queuetable.ExcessMessages(c.Before, queue, group.Number))
		dead.Add(queuetable.ExcessDeadLetters(c.Before, queue, &group.Group, c.millis()))
	}
	return live, dead
}

func (c Change) millis() uint64 { return uint64(c.Now.UnixMilli()) }

// describeGrowth returns a loss for each limit that is exceeded by more than the old one was.
func describeGrowth(noun string, was, excess queuetable.Excess) (losses []string) {
	if excess.ByCount > was.ByCount {
		losses = append(losses, fmt.Sprintf("its new limit drops %s (%d)", noun, excess.ByCount))
	}
	if excess.BySize > was.BySize {
		losses = append(losses, fmt.Sprintf("its new size limit drops %s (%d bytes)", noun, excess.BySize))
	}
	if excess.ByAge > was.ByAge {
		amount := fmt.Sprint(excess.ByAge)
		if excess.ByAge == queuetable.MaxCountedByAge {
			amount += " or more"
		}
		losses = append(losses, fmt.Sprintf("its new retention period drops %s (%s)", noun, amount))
	}
	return losses
}
