package table

import (
	"nekoq/services/record"
	"nekoq/services/state"
)

// streamAcks applies a stream's retention to the messages that one command acknowledges. It batches the
// updates of the stream's counters, so no other code may change them until finish.
type streamAcks struct {
	*streamTx
	refs, bodies *state.Lookup
	lastRef      record.Decoder[Ref, *Ref]
	lastMessage  Message
	arena        arena

	log          Log
	released     bool
	firstRemoved bool
	subject      string // its counter has yet to be reduced by pending
	pending      int
}

func beginStreamAcks(tx *state.Tx, topic *Topic) *streamAcks {
	s := openStream(tx, topic)
	return &streamAcks{streamTx: s, refs: tx.Lookup(Refs), bodies: tx.Lookup(Bodies), log: mustRead[Log](tx, Logs, s.key)}
}

// ack drops an acknowledged entry's reference to its body. It also drops the stream's reference if the
// retention policy allows that.
func (a *streamAcks) ack(entry *Entry) error {
	key := a.arena.bodyKey(entry.Body, entry.ID)
	row, present := a.refs.Get(key)
	if !present {
		return nil
	}
	ref, err := a.lastRef.Decode(row)
	if err != nil {
		return err
	}

	ref.Rows--
	if retention := a.topic.Stream.Retention; ref.Kept && retention != RetainLimits {
		body, _ := a.bodies.Get(key)
		m := &a.lastMessage
		if err := m.decode(body); err != nil {
			return err
		}
		if ref.Kept = retention == RetainInterest && a.hasInterest(entry.ID, m); !ref.Kept {
			a.countRemoval(entry.ID, m)
		}
	}

	if storeRef(a.tx, key, ref) {
		a.tx.Spend(int(entry.Bytes))
	}
	return nil
}

func (a *streamAcks) countRemoval(id ID, m *Message) {
	a.log.Messages--
	a.log.Bytes -= a.sizeOf(id, m)
	a.released, a.firstRemoved = true, a.firstRemoved || id == a.log.First
	if a.predates(id) {
		return
	}

	if subject := m.Subject(a.topic.Stream.Name); subject != a.subject {
		a.countSubject(a.subject, -a.pending)
		a.subject, a.pending = subject, 0
	}
	a.pending++
}

// finish writes the counts. a may be nil.
func (a *streamAcks) finish() {
	if a == nil {
		return
	}
	a.refs.Close()
	a.bodies.Close()

	if a.released {
		a.countSubject(a.subject, -a.pending)
		a.storeLog(a.log, a.firstRemoved)
	}
}

// storeLog writes a stream's Log after messages were removed, and advances First if firstRemoved is set.
func (s *streamTx) storeLog(l Log, firstRemoved bool) {
	if l.Messages == 0 {
		s.tx.DeleteFound(Logs, s.key)
		return
	}
	if firstRemoved {
		l.First, _ = s.next(l.First)
	}
	s.tx.Put(Logs, s.key, record.Encode(&l))
}
