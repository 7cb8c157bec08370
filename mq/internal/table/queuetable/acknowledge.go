package queuetable

import (
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A receipt of NekoQ's own API is a fencing token: it settles only the latest delivery, apart from the exception in
// late.go. JetStream's acknowledgements name the message instead, and its clients rely on that: they prefetch more
// than they can handle within ack_wait, and so always acknowledge an earlier delivery.

// PullMember is the name under which JetStream clients hold messages.
const PullMember = "nats"

// Acknowledge is the payload of KindAcknowledge, which applies settlements in order and by JetStream's
// rules. It has no result, because JetStream also confirms those that have no effect.
type Acknowledge struct{ Settles []Settle }

// Fields defines the stored encoding.
func (a *Acknowledge) Fields(c *record.Codec) { record.List(c, &a.Settles, record.Struct[Settle]) }

func applyAcknowledge(tx *state.Tx, cmd *command.Command, p Acknowledge) ([]byte, error) {
	if err := checkSettleSize(tx, p.Settles...); err != nil {
		return nil, err
	}

	for i := range p.Settles {
		s := beginSettle(tx, &p.Settles[i], uint64(cmd.Time)/1e6)
		s.jetStream = true
		if _, err := s.run(); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// accepts reports whether a receipt's token may settle a message.
func (s *settleOp) accepts(hold *Hold, token uint64) bool {
	switch action := s.p.Action; {
	case hold.Token == token && !hold.Requeued:
		return true
	case !s.jetStream || !hold.hasIssued(token):
		return false
	case action == Ack, action == Reject:
		return true
	case !hold.Requeued && (hold.Member != PullMember || hold.Lease != 0):
		return false // the consumer of another protocol keeps its time
	case action == Extend:
		return !hold.Requeued || hold.timeLeft(s.now) > 0
	}
	return s.p.Action == Retry
}

// settleExhausted settles a message that has used up its deliveries or its TTL while one of them was being handled.
func (s *settleOp) settleExhausted(r Receipt) error {
	letter, present, err := statetable.Read[DeadLetter](s.tx, Dead, deadKey(r.Group, r.ID))
	if err == nil && present && letter.hasIssued(r.Token) {
		s.settleDeadLetter(r, &letter)
	}
	return err
}

// settleDeadLetter applies an acknowledgement, which deletes the dead letter, or a rejection, which keeps it.
func (s *settleOp) settleDeadLetter(r Receipt, letter *DeadLetter) {
	s.stream.finish()
	s.stream = nil
	applyRetention(s.tx, &Entry{Topic: letter.Topic, Body: letter.Body, ID: r.ID}, topology.RetainWorkQueue)
	if s.p.Action != Ack {
		return
	}

	count := s.count(r.Group)
	s.tx.Spend(int(unindexDead(s.tx, r.Group, count, r.ID, letter.Time)))
	s.tx.DeleteFound(Dead, deadKey(r.Group, r.ID))
	letter.release(s.tx, r.ID)
	count.Dead--
	count.RetriedBytes -= letter.RetriedBytes
	count.Acked++
}

// undoDelivery is Return without traces that a JetStream client could see: a message that was never sent
// is pending again, and the consumer's latest delivery number is used again.
func (s *settleOp) undoDelivery(at location, key []byte, hold *Hold, entry *Entry) {
	count := s.count(at.group)
	if pos := stored.MustRead[Position](s.tx, Positions, stored.GroupPrefix(at.group)); hold.Delivery == count.Taken-pos.Undone {
		pos.Undone++
		s.tx.Put(Positions, stored.GroupPrefix(at.group), record.Encode(&pos))
	}

	s.requeueUnused(at, key, hold, entry)
	if hold.Attempts == 0 {
		s.work.dropTimer(at, hold)
		s.tx.DeleteFound(Held, key)
		count.Held--
		s.work.removeEntry(at, entry.Order)
		s.work.addEntry(s.tx, at, entry.Order)
	}
}

// Exhausted is the data of a TopicExhausted event.
type Exhausted struct {
	Topic      string
	Group      uint64
	ID         stored.ID
	Deliveries uint64
}
