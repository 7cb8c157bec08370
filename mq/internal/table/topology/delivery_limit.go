package topology

import (
	"math"

	"nekoq/internal/clusterversion"
	"nekoq/services/record"
	"nekoq/services/state"
)

// UnlimitedDeliveries is the MaxDeliveries of a queue without x-delivery-limit.
const UnlimitedDeliveries = math.MaxInt32

// QuorumDeliveries replaces UnlimitedDeliveries where HasDefaultLimit, so that a message that always fails
// cannot block the others. It is RabbitMQ's default of 20 redeliveries.
const QuorumDeliveries = 21

// keyLastUnlimited is a key of Numbers. The queues that were created up to its store revision have no default limit.
var keyLastUnlimited = []byte("last_unlimited")

// HasDefaultLimit reports whether q has the limit QuorumDeliveries.
func (q *Queue) HasDefaultLimit(r state.Reader) bool {
	return q.lacksChosenLimit() && !q.isOlderThanDefaultLimit(r)
}

// PredatesDefaultLimit reports whether q is unlimited only because of its age, so that a new queue with the same
// definition would have a limit.
func (q *Queue) PredatesDefaultLimit(r state.Reader) bool {
	return q.lacksChosenLimit() && q.MaxDeliveries == UnlimitedDeliveries && q.isOlderThanDefaultLimit(r)
}

// lacksChosenLimit reports whether q is a quorum queue for which nobody has chosen a delivery limit.
func (q *Queue) lacksChosenLimit() bool {
	if q.AMQP == nil || (q.MaxDeliveries != UnlimitedDeliveries && q.MaxDeliveries != QuorumDeliveries) {
		return false
	}
	queueType, _ := q.AMQP.Arguments.Get("x-queue-type")
	_, chosen := q.EffectiveArguments().Get("x-delivery-limit")
	return string(queueType.Data) == "quorum" && !chosen
}

func (q *Queue) isOlderThanDefaultLimit(r state.Reader) bool {
	switch {
	case r.ClusterVersion() < clusterversion.AMQPManagement:
		return true
	case r.ClusterVersion() < clusterversion.UnlimitedOldQueues:
		return false
	}

	var lastUnlimited uint64
	row, exists := r.Get(Numbers, keyLastUnlimited)
	return exists && record.DecodeUints("a revision", row, &lastUnlimited) == nil && q.Created <= lastUnlimited
}

// registerDeliveryLimit keeps the default limit from the queues of a cluster that has never had it, since their
// applications may retry a message for as long as they need.
func registerDeliveryLimit(reg *state.Registry) {
	reg.OnUpgrade(clusterversion.UnlimitedOldQueues, func(tx *state.Tx) {
		if tx.ClusterVersion() == clusterversion.AMQP {
			tx.Put(Numbers, keyLastUnlimited, record.AppendUints(nil, tx.Revision()))
		}
	})
}
