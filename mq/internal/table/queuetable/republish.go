package queuetable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// KindCome ends by publishing dead letters and the due messages of delayed exchanges. No publisher can be told
// of a failure, so a message that must not be lost keeps its row, and a timer retries it.

// The range of the time between two retries, in milliseconds.
const (
	minRetryDelay = 1_000
	maxRetryDelay = 180_000
)

// nextRetry backs off exponentially, without a counter that each retry would have to write.
func nextRetry(since, now uint64) uint64 {
	return now + min(max(remaining(now, since), minRetryDelay), maxRetryDelay)
}

// publishTimers plans the publishes of fired timers. It leaves half of the command to the forwarding list, and
// sets the remaining timers again.
func (t *transferOp) publishTimers(timers [][]byte) (err error) {
	for _, timer := range timers {
		switch kind, key := timer[8], timer[9:]; {
		case t.spent() >= state.CommandBudget/2 || t.next.Place >= MaxPublish/2:
			t.tx.Put(Due, timer, nil)
		case kind == dueDelivery:
			err = t.routeDelayed(key)
		default:
			err = t.retryDead(key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

const noRoute = "the dead-letter exchange routes it to no queue"

// republish plans the publish of m.message, and returns why a queue that should get it does not. If other queues
// got it, it also returns the groups to which the message is still owed. A retry passes those, and reaches no others.
func (t *transferOp) republish(exchange string, m *routedMessage, owed []uint64, retries bool) (_ []uint64, problem string) {
	m.bytes = stored.EncodeMessage(&m.message)
	plan, err := t.route(exchange, m)
	if err == nil {
		t.skipTargets(m, owed)
		_, err = t.reserve(plan, m)
	}
	switch {
	case err != nil && errs.From(err).Code == errs.NotFound:
		return owed, "the dead-letter exchange does not exist"
	case err != nil: // the text of an error may change, and so cannot be stored
		return owed, "the dead-letter exchange does not accept it"
	case m.isUnrouted() && owed != nil: // the full queues were unbound
		return nil, ""
	}

	var full []uint64
	for _, to := range m.rejectedBy {
		if !to.deadLettersRejected() {
			full = append(full, to.group)
		}
	}
	switch {
	case full != nil:
		problem = "a queue of the dead-letter exchange is full"
	case m.isUnrouted() && !plan.keeps(m):
		problem = noRoute
	}

	// An attempt that will be repeated in full must leave no trace in the topic.
	taken := len(m.targets)+len(m.delayedBy)+len(m.rejectedBy) > len(full)
	if retries && !taken && (full != nil || (problem == noRoute && m.needsQueue)) {
		return owed, problem
	}
	t.add(plan, m)
	return full, problem
}

// skipTargets keeps a message from the queues that have it already, and from those that would close a cycle.
func (t *transferOp) skipTargets(m *routedMessage, owed []uint64) {
	if owed != nil {
		m.delayedBy = nil
	}
	matched := len(m.targets)
	m.targets = slices.DeleteFunc(slices.Clone(m.targets), func(to target) bool {
		return (owed != nil && !slices.Contains(owed, to.group)) ||
			(m.message.AMQP != nil && slices.Contains(m.message.AMQP.DiedIn, topology.QueueNameOf(t.tx, to.group)))
	})
	m.narrowed = (owed != nil || len(m.targets) < matched) && t.tx.AtLeastVersion(clusterversion.AMQPManagement)
}
