package queuetable

import (
	"hash/fnv"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// A delivery is lost if it times out or its consumer disconnects, which makes the message a suspect. A consumer that
// crashes loses all that it has prefetched, and the server cannot know which message killed it. A loss therefore
// makes a dead letter only if the message was the first that its consumer held, so that a handler has seen it.
//
// A holder is a consumer with an identity. It settles all that it gets, so a loss means that it has crashed or is cut
// off. Up to the queue's limit, it gets messages without restrictions. A message that it lost beside others at the
// limit gets a retrial, and if that is lost beside others too, a verdict.
//
// Other consumers may report a failure by letting a message time out, so they get no delivery beyond the limit. Each
// of their requests gets at most one suspect's last delivery, as its first message.

// A Retry with one of these reasons reports a loss, and not a handler's failure. The SDKs send the first one too.
const (
	ReasonDisconnected = "the client disconnected"
	reasonNodeLost     = "the consumer's node was lost"
)

// HolderOf returns the value that stands for a consumer's ID in holds. It is 0 for an empty ID.
func HolderOf(id string) uint64 {
	if id == "" {
		return 0
	}
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(id)) // never fails
	return max(hash.Sum64(), 1)
}

// isolates reports whether a group isolates suspects. A limit of one promises that no message is delivered twice,
// and a consumer that was created as JetStream's keeps the rules of max_deliver.
func isolates(tx *state.Tx, queue *topology.Queue, consumer *topology.Consumer) bool {
	return tx.AtLeastVersion(clusterversion.PrefetchedMessages) && mayIsolate(queue, consumer)
}

func mayIsolate(queue *topology.Queue, consumer *topology.Consumer) bool {
	return queue.MaxDeliveries != 1 && consumer == nil
}

// PrefetchHarms reports whether the consumers of a group should hold no message that they cannot start at once.
// Without isolation, a crash makes dead letters of messages that no handler has seen. Under max_unacked, the messages
// that wait in one consumer keep the others idle.
func PrefetchHarms(topo *topology.Topology, queueName, groupName string) bool {
	group, _ := topo.GetGroup(queueName, groupName)
	queue, _ := topo.GetQueue(queueName)
	queue = group.Consumer.Tune(queue)

	blamesUnseen := !mayIsolate(&queue, group.Consumer) && queue.MaxDeliveries != topology.UnlimitedDeliveries
	return blamesUnseen || queue.Limits.MaxUnacked > 0
}

// Stage says how far a message is kept apart from others. The values are stored.
type Stage uint8

const (
	stageOrdinary Stage = iota
	stageLast           // the delivery at the limit
	stageRetrial        // the next one, of which a holder has one at a time
	stageVerdict        // any later one, which goes to an idle holder and keeps all other suspects away
	stageWaiting        // the message waits for a consumer that can take it
)

// candidate describes the next delivery of a message.
type candidate struct {
	stage   Stage
	suspect bool
}

func candidateOf(tx *state.Tx, queue *topology.Queue, hold *Hold) candidate {
	attempt := hold.Attempts + 1
	if !hold.Suspect {
		attempt -= hold.SharedLosses
	}
	exceedsLimitBy := func(n uint64) bool { return attempt > n && isLastDelivery(tx, queue, attempt-n) }

	c := candidate{suspect: hold.Suspect}
	switch {
	case !exceedsLimitBy(0):
		c.stage = stageOrdinary
	case !hold.Suspect || !exceedsLimitBy(1):
		c.stage = stageLast
	case !exceedsLimitBy(2):
		c.stage = stageRetrial
	default:
		c.stage = stageVerdict
	}
	return c
}

// recipient describes the consumer that is next in line.
type recipient struct {
	isHolder   bool
	busy       bool // it holds other messages
	hasRetrial bool
	hasVerdict bool
}

// admission is the way in which a message goes to a consumer.
type admission struct {
	stage Stage
	final bool // its loss makes a dead letter; before stageVerdict, only until the holder gets another message
}

func (r recipient) admit(c candidate) admission {
	wait := admission{stage: stageWaiting}
	if !r.isHolder {
		isLast := c.stage != stageOrdinary
		if isLast && c.suspect && r.busy {
			return wait
		}
		return admission{final: isLast}
	}

	switch {
	case c.suspect && r.hasVerdict:
		return wait
	case c.stage == stageVerdict && r.busy:
		return wait
	case c.stage == stageRetrial && r.hasRetrial:
		return wait
	case c.stage == stageOrdinary:
		return admission{}
	case c.stage == stageLast && r.busy:
		return admission{}
	}
	return admission{stage: c.stage, final: !r.busy}
}

// noteLoss records that the latest delivery was lost. holds is the number of holds in the group, with this one.
func (h *Hold) noteLoss(holds uint64) {
	h.Suspect = true
	mayBeShared := holds > 1 || h.SharedLosses > 0
	if h.Holder != 0 && mayBeShared {
		h.SharedLosses++
	}
}

// blame judges a delivery that ends in a Retry, and reports whether the message has no delivery left. Shared losses
// do not count when a consumer reports a failure.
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
