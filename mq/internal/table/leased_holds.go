package table

import (
	"cmp"

	"nekoq/services/errs"
	"nekoq/services/state"
)

// An AMQP consumer keeps a message for as long as its channel is open. Its hold therefore has no deadline,
// and ends with the lease of the node's listener. The work index finds the holds of a lease, so they need
// no rows besides those of Held.

// leasedHold is a message in flight under a lease. It sorts by lease, group and slot.
type leasedHold struct {
	lease uint64
	location
}

func (h leasedHold) less(other leasedHold) bool {
	if h.lease != other.lease {
		return h.lease < other.lease
	}
	return h.location.less(other.location)
}

type leasedCount struct{ group, messages uint64 }

func (w *workIndex) countLeased(group uint64) uint64 {
	count, _ := w.leasedCounts.Get(leasedCount{group: group})
	return count.messages
}

func (w *workIndex) addLeased(at location, h *Hold) {
	w.leased.SetHint(leasedHold{h.Lease, at}, &w.leasedHint)
	w.leasedCounts.Set(leasedCount{at.group, w.countLeased(at.group) + 1})
	if h.Order != 0 {
		w.holdKey(orderingKey{at.group, h.Order})
	}
}

func (w *workIndex) dropLeased(at location, h *Hold) (found bool) {
	if _, found = w.leased.DeleteHint(leasedHold{h.Lease, at}, &w.leasedHint); !found {
		return false
	}

	if left := w.countLeased(at.group) - 1; left > 0 {
		w.leasedCounts.Set(leasedCount{at.group, left})
	} else {
		w.leasedCounts.Delete(leasedCount{group: at.group})
	}
	w.releaseKey(orderingKey{at.group, h.Order})
	return true
}

func (w *workIndex) firstLeased(lease uint64) (at location, ok bool) {
	w.leased.Ascend(leasedHold{lease: lease}, func(h leasedHold) bool {
		at, ok = h.location, h.lease == lease
		return false
	})
	return at, ok
}

// releaseHolds requeues a batch of the messages that an ended lease held, and reports whether none is left.
func releaseHolds(tx *state.Tx, lease uint64) (done bool, err error) {
	s := beginSettle(tx, &Settle{Action: Retry, Reason: "the consumer's node was lost"}, wallOf(tx))
	defer s.close()

	for released := 0; ; released++ {
		at, more := s.work.firstLeased(lease)
		if !more || released == maxRowsPerCommand || tx.OverBudget() {
			return !more, s.finish()
		}
		if err := s.releaseHold(at); err != nil {
			return false, err
		}
	}
}

func (s *settleOp) releaseHold(at location) error {
	key := at.key(at.group)
	hold, err := s.readHold(key)
	if hold == nil {
		return cmp.Or[error](err, errs.Damaged("an unacknowledged message", "its delivery record is missing"))
	}
	entry, err := s.readEntry(key)
	if err != nil {
		return err
	}

	s.work.dropLeased(at, hold)
	s.wakeConsumers = true
	hold.Final = hold.Final && groupExists(s.tx, at.group) // a deleted group gets no dead letters
	return s.retry(at, key, hold, entry)
}
