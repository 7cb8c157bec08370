package queuetable

import (
	"cmp"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
)

// A handler that blocks its process cannot extend its deadline, and so its receipt is stale when it returns. If only
// the latest receipt counted, it would do its work at every delivery, and the message would still end as a dead letter.
//
// With Settle.Late, a consumer says that the work is done. The receipt of an earlier delivery then counts, except
// where that would break a promise:
//
//   - After a redrive or a seek, a user has asked for the work to be done again.
//   - On an exactly_once topic, only the latest delivery may succeed.
//   - While another delivery is running, the message keeps its ordering key busy, and uses a place of max_unacked.
//     Without it, the next message would start beside that handler.

// acceptsLate reports whether a receipt that is not the latest may acknowledge a held message.
func (s *settleOp) acceptsLate(r Receipt, key []byte, hold *Hold) (bool, error) {
	if !s.p.Late || hold.Acked || !hold.hasIssued(r.Token) {
		return false, nil
	}

	keepsOthersWaiting := hold.Order != 0 || s.limitsUnacked
	if keepsOthersWaiting && s.isRunningElsewhere(r, hold) {
		return false, nil
	}

	entry, err := s.readEntry(key)
	if err != nil {
		return false, err
	}
	return !s.isExactlyOnce(entry.Topic), nil
}

// isRunningElsewhere reports whether a handler may be working on the latest delivery of the message of r.
func (s *settleOp) isRunningElsewhere(r Receipt, hold *Hold) bool {
	latest := r
	latest.Token = hold.Token
	return hold.stateAt(s.now) == Running && !slices.Contains(s.p.Unstarted, latest)
}

func (s *settleOp) isExactlyOnce(topicName string) bool {
	topic := topology.Of(s.tx).SharedTopic(topicName)
	return topic != nil && topic.Level == topology.ExactlyOnce
}

// ackLateWithoutHold acknowledges a message that has become a dead letter while its handler was working.
func (s *settleOp) ackLateWithoutHold(r Receipt, key []byte) (reason RejectReason, accepted bool, err error) {
	if _, isQueuedAgain := s.messages.Get(key); isQueuedAgain {
		return Passed, false, nil
	}

	letter, isDead, err := statetable.Read[DeadLetter](s.tx, Dead, deadKey(r.Group, r.ID))
	if err != nil || !isDead {
		return Gone, false, err
	}
	if !letter.hasIssued(r.Token) || s.isExactlyOnce(letter.Topic) {
		return Passed, false, nil
	}

	s.settleDeadLetter(r, &letter)
	return 0, true, nil
}

// hasIssued reports whether a token is that of a delivery since the message was published, redriven or replayed.
func (h *Hold) hasIssued(token uint64) bool {
	return h.Attempts > 0 && token >= cmp.Or(h.FirstToken, h.Token) && token <= h.Token
}

// hasIssued is Hold.hasIssued for a message that has died although no consumer has rejected it.
func (d *DeadLetter) hasIssued(token uint64) bool {
	return d.LastToken != 0 && token >= d.FirstToken && token <= d.LastToken
}

// A seek adds no new copy of a message that is still in its group. So it marks the message's hold instead. Otherwise
// a handler from before the seek could acknowledge the delivery that the user has asked for.

// noteStillQueued remembers the hold of such a message. It writes nothing, because the seek may yet be rejected.
func (s *seekOp) noteStillQueued(key []byte) {
	if !s.tx.AtLeastVersion(clusterversion.CompletedWork) {
		return
	}
	if row, isHeld := s.tx.Get(Held, key); isHeld {
		s.heldKeys = append(s.heldKeys, key)
		s.tx.Spend(len(row))
	}
}

func (s *seekOp) fenceEarlierReceipts() {
	for _, key := range s.heldKeys {
		hold := stored.MustRead[Hold](s.tx, Held, key)
		hold.FirstToken = s.tx.Next()
		s.tx.Put(Held, key, record.Encode(&hold))
	}
}
