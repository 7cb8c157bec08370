package queuetable

import (
	"slices"

	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// Applications delay a message in a queue without consumers, whose TTL sends it on to their work queue. A
// suspension must not stop that once the workers have moved. But a work queue whose workers have not moved has the
// same arguments, so only the message's route tells the two apart.

// maxDelayQueues limits the queues through which the route of one message is followed.
const maxDelayQueues = 64

// isDelayedForConsumer reports whether the expiry of a message would take it to a queue that has a consumer,
// possibly through further delay queues. If its route also leads back, it is in the work queue of a retry loop,
// and would be dropped as a cycle.
func (e *Entry) isDelayedForConsumer(tx *state.Tx, group uint64) bool {
	encoded := stored.Intact(e.readMessage(tx))
	tx.Spend(len(encoded))
	message := stored.Intact(stored.DecodeMessage(encoded))

	route := deadLetterRoute{tx: tx}
	route.expireIn(target{group: group, queue: new(topology.QueueOf(tx, group))}, &message)
	return route.reachesConsumer && !route.hasCycle
}

// deadLetterRoute follows a message from one expiry to the next. It writes nothing.
type deadLetterRoute struct {
	tx     *state.Tx
	groups []uint64 // in which the message has expired

	reachesConsumer bool
	hasCycle        bool
}

func (r *deadLetterRoute) expireIn(in target, m *stored.Message) {
	if len(r.groups) == maxDelayQueues || slices.Contains(r.groups, in.group) {
		return
	}
	r.groups = append(r.groups, in.group)

	f := newForward(r.tx, in, stored.ID{}, &DeadLetter{}, reasonExpired)
	letter, _ := f.recordDeath(m)
	r.tx.Spend(len(letter.AMQP.Properties))
	r.publish(f.exchange, &letter)
}

func (r *deadLetterRoute) publish(exchange string, m *stored.Message) {
	router := topology.Of(r.tx).NewRouter(exchange, m.RoutingKeys(), m, topology.MaxRoutingSteps)
	var queues []string
	for _, queues = range router.Routes() {
		break // the alternates get nothing
	}
	r.tx.Spend(router.Steps)

	for _, name := range queues {
		r.enter(name, m)
	}

	for _, delayedExchange := range router.DelayedBy {
		due := *m
		due.AMQP = new(*m.AMQP)
		due.NegateDelay()
		r.publish(delayedExchange, &due)
	}
}

func (r *deadLetterRoute) enter(name string, m *stored.Message) {
	if slices.Contains(m.AMQP.DiedIn, name) {
		r.hasCycle = true
		return
	}

	queue, _ := topology.Of(r.tx).GetQueue(name)
	group, _ := topology.Of(r.tx).GetGroup(name, topology.DefaultGroup)
	switch s, isCopy := ReadSuspension(r.tx, &queue, group.Number); {
	case !isCopy || s.Consumed:
		r.reachesConsumer = true
	case queue.Forwards() && queue.AMQP.MessageTTL != nil: // a dead letter has no TTL of its own
		r.expireIn(target{group: group.Number, queue: &queue}, m)
	}
}
