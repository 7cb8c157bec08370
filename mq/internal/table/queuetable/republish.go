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

// heldRetryDelay is the time by which FireTimers.HoldsForwards postpones a retry, in milliseconds.
const heldRetryDelay = 10_000

// nextRetry backs off exponentially, without a counter that each retry would have to write.
func nextRetry(since, now uint64) uint64 {
	waited := remaining(now, since)
	return now + min(max(waited, minRetryDelay), maxRetryDelay)
}

// publishTimers plans the publishes of fired timers. It leaves half of the command to the forwarding list, and
// sets the remaining timers again.
func (t *transferOp) publishTimers(timers [][]byte) error {
	for _, timer := range timers {
		isHalfUsed := t.spent() >= state.CommandBudget/2 || t.next.Place >= MaxPublish/2
		if isHalfUsed {
			t.tx.Put(Due, timer, nil)
			continue
		}
		if err := t.publishTimer(timer); err != nil {
			return err
		}
	}
	return nil
}

func (t *transferOp) publishTimer(timer []byte) error {
	_, kind, key := splitDueKey(timer)
	if kind == dueDelivery {
		return t.routeDelayed(key)
	}
	return t.retryDead(key)
}

// The problems that republish returns. Dead letters store them, so unlike the text of an error they must not change.
const (
	noExchange  = "the dead-letter exchange does not exist"
	notAccepted = "the dead-letter exchange does not accept it"
	noRoute     = "the dead-letter exchange routes it to no queue"
	noRoom      = "a queue of the dead-letter exchange is full"
)

// republish plans the publish of m.message, and returns why a queue that should get it does not.
//
// If other queues got it, stillOwed has the groups that did not. A retry passes those as owed, and reaches no others;
// nil stands for all groups. retries says that the caller will try again after a problem.
func (t *transferOp) republish(exchange string, m *routedMessage, owed []uint64, retries bool) (stillOwed []uint64, problem string) {
	m.republished = true
	m.bytes = stored.EncodeMessage(&m.message)
	plan, err := t.route(exchange, m)
	if err != nil {
		return owed, republishProblem(err)
	}
	t.skipTargets(m, owed)
	if _, err := t.reserve(plan, m); err != nil {
		return owed, republishProblem(err)
	}
	if m.isUnrouted() && owed != nil { // the full queues were unbound
		return nil, ""
	}

	full := m.fullGroups()
	isRetried := false
	switch {
	case full != nil:
		problem = noRoom
		isRetried = retries
	case m.isUnrouted() && !plan.keeps(m):
		problem = noRoute
		isRetried = retries && m.needsQueue
	}

	// An attempt that will be repeated in full must leave no trace in the topic.
	deadLettered := len(m.rejectedBy) - len(full)
	isTaken := len(m.targets) > 0 || len(m.delayedBy) > 0 || deadLettered > 0
	if isRetried && !isTaken {
		return owed, problem
	}

	t.add(plan, m)
	return full, problem
}

func republishProblem(err error) string {
	if errs.From(err).Code == errs.NotFound {
		return noExchange
	}
	return notAccepted
}

// fullGroups returns the groups that have rejected the message, except those that dead-letter it.
func (m *routedMessage) fullGroups() (full []uint64) {
	for _, to := range m.rejectedBy {
		if !to.deadLettersRejected() {
			full = append(full, to.group)
		}
	}
	return full
}

// skipTargets keeps a message from the queues that have it already, and from those that would close a cycle.
func (t *transferOp) skipTargets(m *routedMessage, owed []uint64) {
	isPartlyDelivered := owed != nil
	if isPartlyDelivered {
		m.delayedBy = nil
	}

	// A delay ends once, so the message cannot keep circling. RabbitMQ's plug-in checks for no cycle either.
	mayReturn := m.wasDelayed && t.tx.AtLeastVersion(clusterversion.WaitingMessages)

	matched := len(m.targets)
	m.targets = slices.DeleteFunc(slices.Clone(m.targets), func(to target) bool {
		hasIt := isPartlyDelivered && !slices.Contains(owed, to.group)
		closesCycle := !mayReturn && m.diedIn(t.tx, to.group)
		return hasIt || closesCycle
	})

	isNarrowed := isPartlyDelivered || len(m.targets) < matched
	m.narrowed = isNarrowed && t.tx.AtLeastVersion(clusterversion.AMQPManagement)
}

// diedIn reports whether the message was dead-lettered by the queue of a group.
func (m *routedMessage) diedIn(tx *state.Tx, group uint64) bool {
	envelope := m.message.AMQP
	return envelope != nil && slices.Contains(envelope.DiedIn, topology.QueueNameOf(tx, group))
}
