package queuetable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/services/record"
)

// Hold is a row of Held: the delivery state of a message that was delivered and is not yet finished.
type Hold struct {
	Token         uint64 // fencing token: the store revision of the take
	LeaseDeadline uint64 // deadline in lease-clock milliseconds
	Attempts      uint64
	Member        string // name of the consumer
	Requeued      bool   // requeued by the consumer; deliverable again at the deadline
	Final         bool   // the loss of this delivery makes a dead letter
	Order         uint64 // hash of the ordering key
	Since         uint64 // delivery time in Unix milliseconds
	Acked         bool   // acknowledged (exactly_once) or evicted; kept so that acknowledgements succeed
	History       []Attempt
	WallDeadline  uint64 // wall-clock deadline in Unix milliseconds (deadline.go); 0 if only LeaseDeadline applies

	// In a group with a Consumer, these are the group-wide sequence numbers of the message's latest and
	// first delivery.
	Delivery, FirstDelivery uint64

	// Lease is the listener's lease with which the hold ends, instead of at a deadline (leased_holds.go).
	Lease uint64

	// FirstToken is the Token of the first delivery, once there has been another one, or the revision of a later
	// seek. Receipts with a lower token never count late (late.go).
	FirstToken uint64

	// These keep a message from being blamed for another one (suspects.go).
	Holder       uint64 // identity of the consumer; 0 if it has none
	SharedLosses uint64 // deliveries that a holder lost while the group had other holds
	Suspect      bool   // the last failed delivery was lost
	Stage        Stage
	WaitingSince uint64 // start of stageWaiting in Unix milliseconds

	// TakeID is the holder's number for the request that took the message, or 0. A holder that gets no response
	// has no receipt, and returns the message by this number.
	TakeID uint64

	RequeuedAt uint64 // when Requeued was set, in Unix milliseconds; 0 before cluster version 6
	Stack      string // the frames of the latest exception in a handler
}

// Attempt records a failed delivery.
type Attempt struct {
	Time   uint64 // Unix milliseconds
	Member string
	Reason string
}

// Fields defines the stored encoding.
func (a *Attempt) Fields(c *record.Codec) {
	c.Uint(&a.Time)
	c.String(&a.Member)
	c.String(&a.Reason)
}

// Fields defines the stored encoding.
func (h *Hold) Fields(c *record.Codec) {
	c.Uint(&h.Token)
	c.Uint(&h.LeaseDeadline)
	c.Uint(&h.Attempts)
	c.String(&h.Member)
	c.Bool(&h.Requeued)
	c.Bool(&h.Final)
	c.Uint(&h.Order)
	c.Uint(&h.Since)
	c.Bool(&h.Acked)
	record.List(c, &h.History, record.Struct[Attempt])

	needsLosses := h.SharedLosses != 0 || h.Suspect || h.Stage != stageOrdinary || h.TakeID != 0
	hasHolder := h.Holder != 0 || needsLosses
	if c.More(h.WallDeadline != 0 || h.Delivery != 0 || h.Lease != 0 || h.FirstToken != 0 || hasHolder) {
		c.Uint(&h.WallDeadline)
	}
	if c.More(h.Delivery != 0 || h.Lease != 0 || h.FirstToken != 0 || hasHolder) {
		c.Uint(&h.Delivery)
		c.Uint(&h.FirstDelivery)
	}
	if c.More(h.Lease != 0 || h.FirstToken != 0 || hasHolder) {
		c.Uint(&h.Lease)
	}
	if c.More(h.FirstToken != 0 || hasHolder) {
		c.Uint(&h.FirstToken)
	}
	if c.More(hasHolder) {
		c.Uint(&h.Holder)
	}
	if c.More(needsLosses) {
		c.Uint(&h.SharedLosses)
		c.Bool(&h.Suspect)
		record.Uint(c, &h.Stage)
		c.Uint(&h.WaitingSince)
	}
	if c.More(h.TakeID != 0) {
		c.Uint(&h.TakeID)
	}
	record.Tagged(c, 30, clusterversion.MessageStates, &h.RequeuedAt, (*record.Codec).Uint)
	record.Tagged(c, 503, clusterversion.HandlerStacks, &h.Stack, (*record.Codec).String)
}

// reasonTimedOut is the reason of a delivery whose hold has expired.
const reasonTimedOut = "not acknowledged in time"

// recordFailure adds the latest delivery to the history, which keeps the last MaxHistory attempts.
func (h *Hold) recordFailure(reason string) {
	h.History = append(slices.Clone(h.History), Attempt{Time: h.Since, Member: h.Member, Reason: reason})
	h.History = h.History[max(0, len(h.History)-MaxHistory):]
}

// forgetFailures shrinks a hold that outlasts its message.
func (h *Hold) forgetFailures() {
	h.History = nil
	h.Stack = ""
}
