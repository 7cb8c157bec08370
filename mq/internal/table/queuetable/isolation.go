package queuetable

import (
	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A delivery is lost if it times out or its consumer disconnects. A consumer that dies loses all that it has
// prefetched, and the server cannot know which message killed it. A message that may have been lost beside others is
// therefore a suspect, and its last delivery is isolated: the consumer gets it when it holds nothing else, and
// gets nothing else until it has settled it.
//
// A loss makes a dead letter only if the message was the first that its consumer held, so that a handler
// has seen it. Shared losses do not count when a consumer reports a failure.

// A Retry with one of these reasons reports a loss, and not a handler's failure.
const (
	ReasonDisconnected = "the client disconnected"
	reasonNodeLost     = "the consumer's node was lost"
)

// GetMember is the name under which AMQP's basic.get holds messages.
const GetMember = "basic.get"

const (
	// isolationLimit is how long a hold can keep other messages from its consumer, in milliseconds. A handler
	// may take hours, and the holds of a dead process may have the name of its successor.
	isolationLimit = 30_000
	// maxExtraDeliveries ends the life of a suspect whose consumers are never idle.
	maxExtraDeliveries = 16
	// maxScannedHolds bounds a take's search for the consumers that hold messages.
	maxScannedHolds = 10 * MaxRowsPerCommand
)

// isolates reports whether a group isolates suspects. A limit of one promises that no message is delivered twice,
// and a consumer that was created as JetStream's keeps the rules of max_deliver.
func isolates(tx *state.Tx, queue *topology.Queue, consumer *topology.Consumer) bool {
	return tx.AtLeastVersion(clusterversion.PrefetchedMessages) && queue.MaxDeliveries != 1 && consumer == nil
}

// noteLoss records that the latest delivery was lost. holds is the number of holds in the group, with this one.
func (h *Hold) noteLoss(holds uint64) {
	if holds > 1 || h.SharedLosses > 0 {
		h.SharedLosses++
		h.Suspect = true
	}
}

// noteTimeout is noteLoss for a loss that is noticed at the redelivery, when its neighbours may be gone already.
func (h *Hold) noteTimeout(holds uint64) {
	h.noteLoss(holds)
	h.Suspect = true
}

// isolation is what a take knows about the holds of its group's consumers.
type isolation struct {
	enabled bool
	// occupied has the members that hold an isolated delivery.
	occupied map[string]bool
	// heldSince has the time of each member's oldest running hold. It is nil until a last delivery needs it.
	heldSince map[string]uint64
}

// hasIdentity reports whether the requests with a member's name come from one consumer. Otherwise, each
// request counts as a consumer of its own.
func hasIdentity(member string) bool { return member != "" && member != GetMember }

func (h *Hold) isRunning(now instant) bool { return !h.Acked && !h.Requeued && h.timeLeft(now) > 0 }

// isRecent reports whether a hold that began at since may still keep messages from its consumer.
func (t *takeOp) isRecent(since uint64) bool { return since <= t.wall && t.wall < since+isolationLimit }

// beginIsolation prepares a take that delivers messages.
func (t *takeOp) beginIsolation(group *topology.Group) {
	t.isolation.enabled = isolates(t.tx, &t.queue, group.Consumer)
	if !t.isolation.enabled {
		return
	}

	for _, hold := range t.work.isolatedHolds(t.tx, t.group) {
		if hold.Final && hold.isRunning(t.now) && t.isRecent(hold.Since) {
			t.isolation.occupy(hold.Member)
		}
	}
}

func (i *isolation) occupy(member string) {
	if !hasIdentity(member) {
		return
	}
	if i.occupied == nil {
		i.occupied = map[string]bool{}
	}
	i.occupied[member] = true
}

// noteHold keeps heldSince current, once it is loaded.
func (i *isolation) noteHold(h *Hold) {
	if i.heldSince == nil {
		return
	}
	if since, holds := i.heldSince[h.Member]; !holds || h.Since < since {
		i.heldSince[h.Member] = h.Since
	}
}

// admission is the way in which a message may go to a consumer.
type admission uint8

const (
	admitOrdinary admission = iota // the message survives the loss of this delivery
	admitFinal                     // the loss of this delivery makes a dead letter
	admitIsolated                  // as admitFinal, and the consumer gets nothing else meanwhile
	admitLater                     // the consumer must first settle what it holds
)

// lastDelivery describes a message that has reached its queue's limit, and the consumer that is next in line.
type lastDelivery struct {
	suspect     bool
	overdue     bool // it has used up its extra deliveries
	busy        bool // the consumer holds other messages
	busyForLong bool // and it has held one of them beyond isolationLimit
}

func (d lastDelivery) admission() admission {
	switch {
	case !d.busy && d.suspect:
		return admitIsolated
	case !d.busy:
		return admitFinal
	case d.suspect && !d.busyForLong:
		return admitLater
	case d.overdue:
		return admitFinal
	}
	return admitOrdinary
}

// admit decides on the next delivery of a message to the current worker, which has got delivered messages in this take.
func (t *takeOp) admit(hold *Hold, delivered uint64) admission {
	counted := hold.Attempts + 1
	if t.isolation.enabled && !hold.Suspect {
		counted -= hold.SharedLosses
	}
	if !isLastDelivery(t.tx, &t.queue, counted) {
		return admitOrdinary
	}
	if !t.isolation.enabled {
		return admitFinal
	}

	d := lastDelivery{
		suspect: hold.Suspect,
		overdue: counted > maxExtraDeliveries && isLastDelivery(t.tx, &t.queue, counted-maxExtraDeliveries),
		busy:    delivered > 0,
	}
	if hasIdentity(t.worker.Name) {
		since, holds := t.oldestHolds()[t.worker.Name]
		d.busy = d.busy || holds
		d.busyForLong = holds && !t.isRecent(since)
	}
	return d.admission()
}

// oldestHolds loads and returns isolation.heldSince.
func (t *takeOp) oldestHolds() map[string]uint64 {
	if t.isolation.heldSince != nil {
		return t.isolation.heldSince
	}
	t.isolation.heldSince = map[string]uint64{}

	var holds record.Decoder[Hold, *Hold]
	scanned := 0
	prefix := stored.GroupPrefix(t.group)
	t.tx.Scan(Held, prefix, stored.PrefixEnd(prefix), func(_, row []byte) bool {
		if hold := stored.Intact(holds.Decode(row)); hold.isRunning(t.now) {
			t.isolation.noteHold(&hold)
		}
		scanned++
		return scanned < maxScannedHolds
	})
	return t.isolation.heldSince
}

// awaitIdleConsumer leaves a suspect at the head of its group, where it stops every busy consumer.
func (t *takeOp) awaitIdleConsumer(at location) {
	t.work.free.Set(at) // the cursor has moved past it, so the index must track it

	key := at.key(t.group)
	hold := stored.MustRead[Hold](t.tx, Held, key)
	if hold.Isolated {
		return
	}
	hold.Isolated = true
	t.tx.Put(Held, key, record.Encode(&hold))
	t.trackIsolated(at)
}

// trackIsolated arranges for the group's consumers to be woken: by every settlement, and after isolationLimit.
func (t *takeOp) trackIsolated(at location) {
	t.work.isolated.Set(at)
	t.tx.Put(Due, DueKey(t.wall+isolationLimit, dueIsolation, stored.GroupPrefix(t.group)), nil)
}

// isolatedHolds returns the holds of a group that have Isolated set, and drops the outdated entries of the index.
func (w *workIndex) isolatedHolds(tx *state.Tx, group uint64) (holds []Hold) {
	var outdated []location
	w.isolated.Ascend(location{group: group}, func(at location) bool {
		if at.group != group {
			return false
		}
		if hold := stored.MustRead[Hold](tx, Held, at.key(group)); hold.Isolated && !hold.Acked {
			holds = append(holds, hold)
		} else {
			outdated = append(outdated, at)
		}
		return true
	})

	for _, at := range outdated {
		w.isolated.Delete(at)
	}
	return holds
}

// blame judges a delivery that ends in a Retry, and reports whether the message has no delivery left.
func (s *settleOp) blame(at location, hold *Hold) (exhausted bool) {
	group, exists := topology.Of(s.tx).GetGroupByNumber(at.group)
	if !exists {
		return hold.Final
	}
	queue := topology.QueueOf(s.tx, at.group)
	if !isolates(s.tx, &queue, group.Consumer) {
		return hold.Final
	}

	if s.p.Reason != ReasonDisconnected && s.p.Reason != reasonNodeLost {
		hold.Suspect = false
		return isLastDelivery(s.tx, &queue, hold.Attempts-hold.SharedLosses)
	}
	if !hold.Requeued {
		hold.noteLoss(s.count(at.group).Held)
	}
	return hold.Final
}
