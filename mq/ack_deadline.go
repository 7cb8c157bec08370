package mq

import (
	"cmp"
	"slices"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
)

// holderTimeout replaces the default ack_wait for holders, in milliseconds. An SDK cancels a handler when it has
// not reached a leader for about half of its timeout, so with 5 s an election or a short stall would cancel
// healthy handlers.
const holderTimeout = 15_000

// holderDeadline is the acknowledgement timeout that a take proposes for a holder that has asked for none. A holder
// reports its failures, so unlike other consumers it needs no timeout to wait out a step of the back-off.
type holderDeadline struct {
	heldFor, minHeldFor uint64 // as in queuetable.Worker
}

// holderDeadlineOf returns the deadline for a queue, to which the settings of the group have been applied.
func holderDeadlineOf(queue *topology.Queue) holderDeadline {
	ackWait := cmp.Or(queue.HeldFor, topology.DefaultAckTimeout)

	switch {
	case ackWait != topology.DefaultAckTimeout:
		return holderDeadline{heldFor: ackWait}
	case queue.Limits.MaxUnacked > 0: // a crashed consumer would keep its places for a whole step of the back-off
		return holderDeadline{heldFor: holderTimeout}
	case len(queue.BackOff) == 0:
		return holderDeadline{heldFor: holderTimeout}
	case slices.Min(queue.BackOff) >= holderTimeout:
		return holderDeadline{}
	}
	return holderDeadline{minHeldFor: holderTimeout}
}

func (d holderDeadline) applyTo(w *queuetable.Worker) {
	if w.Holder != 0 && w.HeldFor == 0 {
		w.HeldFor, w.MinHeldFor = d.heldFor, d.minHeldFor
	}
}
