package queuetable

import (
	"cmp"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A stream's messages are the messages that its topic retains (retention.go). A plain topic removes only
// its oldest messages, but a stream can remove them in any order.

// StreamState is a row of StreamStates.
type StreamState struct {
	Last     stored.ID // the last published message, retained or not
	LastTime uint64    // Unix milliseconds
	Subjects uint64    // rows in SubjectCounts
	CheckAt  uint64    // time of the next dueStream timer in Unix milliseconds, 0 for none
}

// Fields defines the stored encoding.
func (s *StreamState) Fields(c *record.Codec) {
	s.Last.Fields(c)
	c.Uint(&s.LastTime)
	c.Uint(&s.Subjects)
	c.Uint(&s.CheckAt)
}

// SubjectCount is a row of SubjectCounts.
type SubjectCount struct{ Messages uint64 }

func (s *SubjectCount) Fields(c *record.Codec) { c.Uint(&s.Messages) }

// admitToStream counts a message toward the limits of its stream.
func (p *publishPlan) admitToStream(m *routedMessage) error {
	if m.message.AMQP != nil && !canNumber(&p.topic, m.id) {
		return errs.New(errs.TooLarge,
			"topic %q retains messages, so they must be among the first %d of a transaction; commit more often", p.name, MaxPublish)
	}

	s := p.topic.Stream
	if s == nil {
		return nil
	}
	headers, size := m.message.WireSizes(s.Name)
	if wireSize := headers + uint64(len(m.message.Data)); s.MaxMessageSize > 0 && wireSize > s.MaxMessageSize {
		return s.LimitError(errs.TooLarge, "message size exceeds maximum allowed", "max_msg_size", s.MaxMessageSize)
	}
	if p.due > 0 && s.DiscardNew && p.topic.KeepMessages+p.topic.KeepBytes > 0 {
		return errs.New(errs.FailedPrecond,
			"delay, at: stream %q rejects messages at its limits and cannot reserve space for later; publish without a delay", s.Name).
			With(errs.Detail{Field: "delay"})
	}
	if !p.keeps(m) {
		return nil
	}

	if p.streamLog == nil {
		p.streamLog = new(stored.MustRead[Log](p.tx, Logs, stored.TopicKey(p.topic.Number)))
	}
	p.streamLog.Messages++
	p.streamLog.Bytes += size
	if limit := p.topic.KeepMessages; limit > 0 && s.DiscardNew && p.streamLog.Messages > limit {
		return s.LimitError(errs.QuotaExceeded, "maximum messages exceeded", "max_msgs", limit)
	}
	if limit := p.topic.KeepBytes; limit > 0 && (size > limit || (s.DiscardNew && p.streamLog.Bytes > limit)) {
		return s.LimitError(errs.QuotaExceeded, "maximum bytes exceeded", "max_bytes", limit)
	}
	return nil
}

// StreamTx changes the messages of one stream within a command. It reads and writes group counters
// directly, so a caller must first write any counters that it has cached.
type StreamTx struct {
	tx      *state.Tx
	topic   *topology.Topic
	key     []byte
	groups  []topology.NamedGroup // the stream's consumers; nil until needed
	removed int
}

// maxRemoved limits how many messages one command removes from a stream.
const maxRemoved = 2 * MaxPublish

func openStream(tx *state.Tx, topic *topology.Topic) *StreamTx {
	return &StreamTx{tx: tx, topic: topic, key: stored.TopicKey(topic.Number)}
}

// FindStream returns nil if there is no stream of that name.
func FindStream(tx *state.Tx, name string) *StreamTx {
	topic := topology.Of(tx).SharedTopic(name)
	if topic == nil || topic.Stream == nil {
		return nil
	}
	return openStream(tx, topic)
}

func (s *StreamTx) consumers() []topology.NamedGroup {
	if s.groups == nil {
		s.groups = topology.Of(s.tx).GroupsBoundTo(s.topic.Stream.Name)
	}
	return s.groups
}

func (s *StreamTx) OverBudget() bool { return s.removed >= maxRemoved || s.tx.OverBudget() }

// arrival is a message that is published to a stream.
type arrival struct {
	id      stored.ID
	message *stored.Message
	kept    bool
}

// add records messages published at now, in Unix milliseconds, and batches the updates of the stream's
// counters. arrivals must be sorted by ID. The caller stores the bodies of the retained messages.
func (s *StreamTx) add(now uint64, arrivals ...arrival) {
	if len(arrivals) == 0 {
		return
	}

	last := arrivals[len(arrivals)-1].id
	if st := stored.MustRead[StreamState](s.tx, topology.StreamStates, s.key); st.Last.Less(last) {
		st.Last = last
		st.LastTime = now
		s.tx.Put(topology.StreamStates, s.key, record.Encode(&st))
	}

	l := stored.MustRead[Log](s.tx, Logs, s.key)
	before := l.Messages
	var subject string // its counter has yet to be raised by pending
	var pending int
	for _, a := range arrivals {
		if !a.kept {
			continue
		}
		if l.Messages == 0 || a.id.Less(l.First) {
			l.First = a.id
		}
		l.Messages++
		l.Bytes += s.sizeOf(a.id, a.message)
		if ttl := a.message.TTL; ttl > 0 {
			s.tx.Put(Due, DueKey(now+ttl, dueStreamMessage, append(a.id.Append(nil), s.topic.Stream.Name...)), nil)
		}

		if s.predates(a.id) {
			continue
		}
		if next := a.message.Subject(s.topic.Stream.Name); next != subject {
			s.countSubject(subject, pending)
			subject = next
			pending = 0
		}
		pending++
	}

	s.countSubject(subject, pending)
	if l.Messages > before {
		l.write(s.tx, s.topic.Number)
	}
}

// predates reports whether a message was published before the topic became a stream. Such a message is
// still counted with its encoded size, and toward no subject.
func (s *StreamTx) predates(id stored.ID) bool { return id.Revision < s.topic.Stream.Since }

// sizeOf returns the size with which a message counts toward max_bytes.
func (s *StreamTx) sizeOf(id stored.ID, m *stored.Message) uint64 {
	if s.predates(id) {
		return uint64(len(stored.EncodeMessage(m)))
	}
	_, size := m.WireSizes(s.topic.Stream.Name)
	return size
}

// countSubject changes the number of messages that have a subject.
func (s *StreamTx) countSubject(subject string, delta int) {
	if delta == 0 {
		return
	}

	key := append(stored.TopicKey(s.topic.Number), subject...)
	prev := stored.MustRead[SubjectCount](s.tx, SubjectCounts, key)
	updated := SubjectCount{prev.Messages + uint64(delta)}
	if updated.Messages == 0 {
		s.tx.DeleteFound(SubjectCounts, key)
	} else {
		s.tx.Put(SubjectCounts, key, record.Encode(&updated))
	}

	if prev.Messages == 0 || updated.Messages == 0 {
		st := stored.MustRead[StreamState](s.tx, topology.StreamStates, s.key)
		st.Subjects += uint64(cmp.Compare(delta, 0))
		s.tx.Put(topology.StreamStates, s.key, record.Encode(&st))
	}
}

// Read returns a message, and false if the stream does not keep it.
func (s *StreamTx) Read(id stored.ID) (m stored.Message, ref Ref, kept bool) {
	key := stored.BodyKey(s.topic.Number, id)
	if ref = stored.MustRead[Ref](s.tx, Refs, key); !ref.Kept {
		return m, ref, false
	}
	body, _ := s.tx.Get(Bodies, key)
	return stored.Intact(stored.DecodeMessage(body)), ref, true
}

// release removes a retained message from the stream but leaves it in the queues.
func (s *StreamTx) release(id stored.ID, m *stored.Message) {
	size := s.sizeOf(id, m)
	if !s.predates(id) {
		s.countSubject(m.Subject(s.topic.Stream.Name), -1)
	}
	releaseBody(s.tx, s.topic.Number, id, true /* topicRef */)
	s.tx.Spend(int(size))

	l := stored.MustRead[Log](s.tx, Logs, s.key)
	l.Messages--
	l.Bytes -= size
	s.storeLog(l, l.First == id)
}

// storeLog writes a stream's Log after messages were removed, and advances First if firstRemoved is set.
func (s *StreamTx) storeLog(l Log, firstRemoved bool) {
	if l.Messages == 0 {
		deleteLog(s.tx, s.topic.Number)
		return
	}
	if firstRemoved {
		l.First, _ = s.Next(l.First)
	}
	l.write(s.tx, s.topic.Number)
}

// Next returns the ID of the first retained message at or after from.
func (s *StreamTx) Next(from stored.ID) (id stored.ID, found bool) {
	s.tx.Scan(Refs, stored.BodyKey(s.topic.Number, from), stored.PrefixEnd(s.key), func(k, v []byte) bool {
		ref := stored.Intact(record.Decode[Ref](v))
		id = stored.ReadID(k[stored.PrefixBytes:])
		found = ref.Kept
		return !found
	})
	return id, found
}

// Remove removes a message from the stream and all its consumers, and reports whether the stream had it.
func (s *StreamTx) Remove(id stored.ID, reason DropReason) bool {
	m, ref, kept := s.Read(id)
	if !kept {
		return false
	}
	s.removed++
	s.release(id, &m)

	if ref.Rows > 0 {
		for _, g := range s.consumers() {
			removeFromGroup(s.tx, g.Number, slotIn(s.tx, g.Number, &m, id), reason)
		}
	}
	return true
}

// slotIn is slotOf for the queue of a group.
func slotIn(tx *state.Tx, group uint64, m *stored.Message, id stored.ID) slot {
	var queue topology.Queue
	if m.Priority > 0 {
		queue = topology.QueueOf(tx, group)
	}
	return slotOf(&queue, m, id)
}

// removeFromGroup removes a message from a group, even if it is in flight, and counts it as dropped.
func removeFromGroup(tx *state.Tx, group uint64, at slot, reason DropReason) {
	key := at.key(group)
	tx.Spend(len(key))
	row, present := tx.Get(Messages, key)
	if !present {
		return
	}
	entry := stored.Intact(DecodeEntry(row))

	_, held := tx.Get(Held, key)
	if held {
		workIndexOf(tx).dropTimer(location{group, at}, new(stored.MustRead[Hold](tx, Held, key)))
		EmitReady(tx, group)
	}
	count := StoredCount(tx, group)
	removeMessage(tx, &count, key, &entry, held)
	count.drop(tx, reason)
	count.write(tx, group)
}

// enforceLimits removes the oldest messages while the stream exceeds a limit at now, in Unix
// milliseconds. It reports whether it finished, and otherwise schedules the rest for the leader's loop.
func (s *StreamTx) enforceLimits(now uint64) (done bool) {
	for t := s.topic; ; {
		l := stored.MustRead[Log](s.tx, Logs, s.key)
		if l.Messages == 0 {
			return true
		}

		// With DiscardNew, only age removes messages, even after a size limit was lowered.
		messagesFit := t.KeepMessages == 0 || l.Messages <= t.KeepMessages
		bytesFit := t.KeepBytes == 0 || l.Bytes <= t.KeepBytes
		if t.Stream.DiscardNew || (messagesFit && bytesFit) {
			if t.KeepAge == 0 {
				return true
			}
			since := stored.MustRead[Ref](s.tx, Refs, stored.BodyKey(t.Number, l.First)).Time
			if expires := stored.KeptUntil(s.tx, since, since+t.KeepAge, now); expires > now {
				s.scheduleCheck(expires, now)
				return true
			}
		}
		if s.OverBudget() {
			s.scheduleCheck(now+1, now)
			return false
		}
		if !s.Remove(l.First, DropStreamLimit) {
			panic(errs.Damaged("a stream", "its first message %d-%d is missing", l.First.Revision, l.First.Place))
		}
	}
}

// EnforceStreamLimits removes the messages that exceed the limits which cmd has given a stream.
func EnforceStreamLimits(tx *state.Tx, cmd *command.Command, stream *topology.Topic) {
	openStream(tx, stream).enforceLimits(uint64(cmd.Time) / 1e6)
}

// scheduleCheck schedules enforceLimits for the time at, unless an earlier check is pending.
func (s *StreamTx) scheduleCheck(at, now uint64) {
	st := stored.MustRead[StreamState](s.tx, topology.StreamStates, s.key)
	if now < st.CheckAt && st.CheckAt <= at {
		return
	}
	st.CheckAt = at
	s.tx.Put(topology.StreamStates, s.key, record.Encode(&st))
	s.tx.Put(Due, DueKey(at, dueStream, []byte(s.topic.Stream.Name)), nil)
}

// handleStream fires a timer of a stream or a consumer.
func (r *dueRunner) handleStream(kind byte, key []byte) (done bool, err error) {
	if err := r.flush(); err != nil {
		return false, err
	}

	switch kind {
	case dueFill:
		return backfill(r.tx, stored.ReadGroup(key)), nil
	case dueStream:
		if s := FindStream(r.tx, string(key)); s != nil {
			s.enforceLimits(r.now)
		}
	case dueStreamMessage:
		if s := FindStream(r.tx, string(key[stored.IdBytes:])); s != nil {
			m, ref, _ := s.Read(stored.ReadID(key))
			at := stored.KeptUntil(r.tx, ref.keptSince(), ref.keptSince()+m.TTL, r.now)
			if !r.tx.AtLeastVersion(clusterversion.ClockSteps) || !Postpone(r.tx, at, r.now, kind, key) {
				s.Remove(stored.ReadID(key), DropExpired)
			}
		}
	}
	return true, nil
}

// applyRetention is called after a message was removed from a group. If the message's stream has the
// given retention policy and no longer needs the message, the stream releases it.
func applyRetention(tx *state.Tx, entry *Entry, retention topology.Retention) {
	if entry.Body == 0 {
		return
	}
	s := FindStream(tx, entry.Topic)
	if s == nil || s.topic.Stream.Retention != retention || s.topic.Number != entry.Body {
		return
	}

	m, _, kept := s.Read(entry.ID)
	if kept && (retention == topology.RetainWorkQueue || !s.hasInterest(entry.ID, &m)) {
		s.release(entry.ID, &m)
	}
}

// hasInterest reports whether any consumer has the message, or will get it from a running backfill.
func (s *StreamTx) hasInterest(id stored.ID, m *stored.Message) bool {
	for _, g := range s.consumers() {
		if _, present := s.tx.Get(Messages, slotIn(s.tx, g.Number, m, id).key(g.Number)); present {
			return true
		}
		if p := stored.MustRead[Position](s.tx, Positions, stored.GroupPrefix(g.Number)); p.IsFilling() &&
			!id.Less(p.FillFrom) && g.Consumer.Accepts(s.topic.Stream.Name, m) {
			return true
		}
	}
	return false
}

// canNumber reports whether a message of the topic may have the ID. JetStream clients address retained
// messages by sequence numbers, which have room for MaxPublish messages in each revision.
func canNumber(t *topology.Topic, id stored.ID) bool { return id.Place < MaxPublish || !t.Keeps() }

// streamAcks applies a stream's retention to the messages that one command acknowledges. It batches the
// updates of the stream's counters, so no other code may change them until finish.
type streamAcks struct {
	*StreamTx
	refs, bodies *state.Lookup
	lastRef      record.Decoder[Ref, *Ref]
	lastMessage  stored.Message
	arena        arena

	log          Log
	released     bool
	firstRemoved bool
	subject      string // its counter has yet to be reduced by pending
	pending      int
}

func beginStreamAcks(tx *state.Tx, topic *topology.Topic) *streamAcks {
	s := openStream(tx, topic)
	return &streamAcks{StreamTx: s, refs: tx.Lookup(Refs), bodies: tx.Lookup(Bodies), log: stored.MustRead[Log](tx, Logs, s.key)}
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
	if retention := a.topic.Stream.Retention; ref.Kept && retention != topology.RetainLimits {
		body, _ := a.bodies.Get(key)
		m := &a.lastMessage
		if err := m.Decode(body); err != nil {
			return err
		}
		if ref.Kept = retention == topology.RetainInterest && a.hasInterest(entry.ID, m); !ref.Kept {
			a.countRemoval(entry.ID, m)
		}
	}

	if storeRef(a.tx, key, ref) {
		a.tx.Spend(int(entry.Bytes))
	}
	return nil
}

func (a *streamAcks) countRemoval(id stored.ID, m *stored.Message) {
	a.log.Messages--
	a.log.Bytes -= a.sizeOf(id, m)
	a.released = true
	a.firstRemoved = a.firstRemoved || id == a.log.First
	if a.predates(id) {
		return
	}

	if subject := m.Subject(a.topic.Stream.Name); subject != a.subject {
		a.countSubject(a.subject, -a.pending)
		a.subject = subject
		a.pending = 0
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
