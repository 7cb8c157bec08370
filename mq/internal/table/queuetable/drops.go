package queuetable

import (
	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// DropReason says why a message or a dead letter left its group without an acknowledgement.
type DropReason uint8

// The reasons. Their numbers are stored, so a new one goes at the end.
const (
	DropQueueFull           DropReason = iota // a full queue made room for a newer message
	DropExpired                               // its TTL passed, and it did not become a dead letter
	DropDeadLettersOff                        // it failed in a queue that keeps no dead letters
	DropDeadLetterLimit                       // the group had too many dead letters
	DropDeadLetterRetention                   // it was a dead letter for too long
	DropDeadLetterUnrouted                    // the dead-letter exchange routed it to no queue
	DropPurged                                // a user purged or deleted it
	DropCancelled                             // a user cancelled it before it was due
	DropSeek                                  // a seek skipped it
	DropReplayed                              // the group has a replayed copy in place of the dead letter
	DropStreamLimit                           // its stream removed it at a limit
	DropFiltered                              // a JetStream consumer no longer selects it

	// DropReasonCount is the number of reasons.
	DropReasonCount
)

var dropReasonNames = [DropReasonCount]string{
	DropQueueFull:           "queue_full",
	DropExpired:             "expired",
	DropDeadLettersOff:      "dead_letters_off",
	DropDeadLetterLimit:     "dead_letter_limit",
	DropDeadLetterRetention: "dead_letter_retention",
	DropDeadLetterUnrouted:  "dead_letter_unrouted",
	DropPurged:              "purged",
	DropCancelled:           "cancelled",
	DropSeek:                "seek",
	DropReplayed:            "replayed",
	DropStreamLimit:         "stream_limit",
	DropFiltered:            "filtered",
}

// String returns the name of the reason in the API and in the metrics.
func (r DropReason) String() string { return dropReasonNames[r] }

// Drops explains Count.Dropped. It omits what was dropped before cluster version 6.
type Drops struct {
	ByReason   [DropReasonCount]uint64
	LastReason DropReason
	LastTime   uint64 // Unix milliseconds
}

// drop counts a dropped message or dead letter. Nothing else may raise Dropped, or users would see a loss
// without a reason.
func (c *Count) drop(tx *state.Tx, reason DropReason) {
	c.Dropped++
	if reason == DropDeadLetterLimit || reason == DropDeadLetterRetention {
		c.DeadDropped++
	}

	if tx.AtLeastVersion(clusterversion.DropReasons) {
		c.Drops.ByReason[reason]++
		c.Drops.LastReason = reason
		c.Drops.LastTime = stored.WallOf(tx)
	}
}

// dropReasonOf returns why a queue without dead letters drops a message, given its cause of death.
func dropReasonOf(cause string) DropReason {
	switch cause {
	case reasonMaxLength:
		return DropQueueFull
	case reasonExpired:
		return DropExpired
	default:
		return DropDeadLettersOff
	}
}

// append encodes the counters up to the last one that is not zero, so that a new reason changes no stored row.
func (d *Drops) append(row []byte) []byte {
	counters := d.ByReason[:]
	for len(counters) > 0 && counters[len(counters)-1] == 0 {
		counters = counters[:len(counters)-1]
	}

	row = record.AppendUints(row, uint64(d.LastReason), d.LastTime, uint64(len(counters)))
	return record.AppendUints(row, counters...)
}

func (d *Drops) decode(r *record.Reader) {
	var lastReason, counters uint64
	r.Uints(&lastReason, &d.LastTime, &counters)
	if lastReason >= max(counters, 1) || counters > uint64(DropReasonCount) {
		r.Fail("unknown reason for a drop")
		return
	}

	d.LastReason = DropReason(lastReason)
	for i := range counters {
		d.ByReason[i] = r.Uint()
	}
}
