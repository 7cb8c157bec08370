package queuetable

import (
	"cmp"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Log is a row of Logs. It summarizes the messages that a topic retains for replay. They are in Bodies,
// starting at First; Refs records which bodies are retained, and since when.
type Log struct {
	First    stored.ID
	Messages uint64
	Bytes    uint64
}

// Fields defines the stored encoding.
func (l *Log) Fields(c *record.Codec) {
	l.First.Fields(c)
	c.Uint(&l.Messages)
	c.Uint(&l.Bytes)
}

// ReadLog returns the summary of a topic's retained messages.
func ReadLog(r state.Reader, topic uint64) (Log, error) {
	l, _, err := statetable.Read[Log](r, Logs, stored.TopicKey(topic))
	return l, err
}

// write stores the summary of a topic that retains messages.
func (l *Log) write(tx *state.Tx, topic uint64) {
	l.chargeHost(tx, topic)
	tx.Put(Logs, stored.TopicKey(topic), record.Encode(l))
}

// deleteLog deletes the existing summary of a topic that retains no more messages.
func deleteLog(tx *state.Tx, topic uint64) {
	var empty Log
	empty.chargeHost(tx, topic)
	tx.DeleteFound(Logs, stored.TopicKey(topic))
}

// NewestKept returns the ID of a topic's newest message in Bodies. The topic must retain at least one message.
func NewestKept(r state.Reader, topic uint64) (id stored.ID) {
	prefix := stored.TopicKey(topic)
	r.ScanReverse(Bodies, prefix, stored.PrefixEnd(prefix), func(k, _ []byte) bool {
		id = stored.ReadID(k[stored.PrefixBytes:])
		return false
	})
	return id
}

// appendToLog counts a message as retained. If the topic has a maximum age, it schedules a trim for the
// first full minute after the message reaches that age.
func (p *publishPlan) appendToLog(m *routedMessage) {
	l := stored.MustRead[Log](p.tx, Logs, stored.TopicKey(p.topic.Number))
	if l.Messages == 0 || m.id.Less(l.First) { // a delayed message has an older ID
		l.First = m.id
	}
	l.Messages++
	l.Bytes += uint64(len(m.bytes))
	l.write(p.tx, p.topic.Number)
	if age := p.topic.KeepAge; age > 0 {
		p.tx.Put(Due, DueKey(nextMinute(p.wall+age), dueLog, stored.TopicKey(p.topic.Number)), nil)
	}
}

func nextMinute(at uint64) uint64 { return at/60_000*60_000 + 60_000 }

// trimLog drops the retained messages that exceed the topic's limits. Unless the topic is a stream, it
// drops at most twice as many as were published, so that lowering a limit does not slow down the next
// publish.
func (p *publishPlan) trimLog() {
	if p.topic.Stream != nil {
		openStream(p.tx, &p.topic).enforceLimits(p.wall)
		return
	}
	if !p.topic.Keeps() {
		return
	}
	overLimit := func(l *Log, _ uint64) bool {
		return (p.topic.KeepMessages > 0 && l.Messages > p.topic.KeepMessages) || (p.topic.KeepBytes > 0 && l.Bytes > p.topic.KeepBytes)
	}
	full := func(dropped int) bool { return dropped == 2*len(p.messages) }
	trimRetained(p.tx, p.topic.Number, full, overLimit)
}

// batchLimit returns the stop condition of trimRetained for a command of the leader's loop.
func batchLimit(tx *state.Tx) func(dropped int) bool {
	return func(dropped int) bool { return dropped == MaxRowsPerCommand || tx.OverBudget() }
}

// trimRetained drops a topic's oldest retained messages while drop returns true and full returns false.
// It reports whether nothing is left to drop.
func trimRetained(tx *state.Tx, topic uint64, full func(dropped int) bool, drop func(l *Log, keptSince uint64) bool) (done bool) {
	l, present, err := statetable.Read[Log](tx, Logs, stored.TopicKey(topic))
	if err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}
	if !present {
		return true
	}

	next := l.First
	stays := false
	var dropped []stored.ID
	tx.Scan(Refs, stored.BodyKey(topic, l.First), stored.PrefixEnd(stored.TopicKey(topic)), func(k, v []byte) bool {
		ref := stored.Intact(record.Decode[Ref](v))
		if !ref.Kept { // published while the topic had no retention
			return true
		}
		next = stored.ReadID(k[stored.PrefixBytes:])
		if stays = !drop(&l, ref.keptSince()); stays || full(len(dropped)) {
			return false
		}
		dropped = append(dropped, next)
		l.Messages--
		size := bodySize(tx, topic, next)
		l.Bytes -= size
		tx.Spend(int(size))
		return true
	})
	for _, id := range dropped {
		releaseBody(tx, topic, id, true /* topicRef */)
	}

	l.First = next
	if l.Messages == 0 {
		deleteLog(tx, topic)
		return true
	}
	l.write(tx, topic)
	return stays
}

func bodySize(r state.Reader, topic uint64, id stored.ID) uint64 {
	body, _ := r.Get(Bodies, stored.BodyKey(topic, id))
	return uint64(len(body))
}

// trimAge drops a batch of retained messages older than the topic's KeepAge, and reports whether it finished.
func trimAge(tx *state.Tx, number, now uint64) (done bool) {
	topic, _ := topology.Of(tx).TopicByNumber(number)
	age := topic.KeepAge
	return age == 0 || topic.Stream != nil ||
		trimRetained(tx, number, batchLimit(tx), func(_ *Log, keptSince uint64) bool {
			at := stored.KeptUntil(tx, keptSince, keptSince+age, now)
			return at <= now || !Postpone(tx, nextMinute(at), now, dueLog, stored.TopicKey(number))
		})
}

// Seek is the payload of KindSeek, which replays a topic's retained messages into a group, starting at an
// ID or a time. It skips messages that the group already has. A seek that skips first purges the
// messages before the start, in a separate command.
type Seek struct {
	Queue, Group string
	Topic        string
	From         stored.ID // first ID to replay
	Time         uint64    // earliest time to replay, in Unix milliseconds
	Until        uint64    // store revision at which the replay ends; 0 in the first command
}

// Fields defines the stored encoding.
func (s *Seek) Fields(c *record.Codec) {
	c.String(&s.Queue)
	c.String(&s.Group)
	c.String(&s.Topic)
	s.From.Fields(c)
	c.Uint(&s.Time)
	c.Uint(&s.Until)
}

// SeekResult is the result of KindSeek. If More is set, the caller repeats the command with this From and Until.
type SeekResult struct {
	Count uint64
	From  stored.ID
	Until uint64
	More  bool
}

// Fields defines the stored encoding.
func (s *SeekResult) Fields(c *record.Codec) {
	c.Uint(&s.Count)
	s.From.Fields(c)
	c.Uint(&s.Until)
	c.Bool(&s.More)
}

func applySeek(tx *state.Tx, cmd *command.Command, p Seek) ([]byte, error) {
	queue, group, err := topology.FindGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}
	topic, err := topology.Of(tx).Replayable(p.Topic)
	if err != nil {
		return nil, err
	}

	s := seekOp{
		tx:    tx,
		p:     &p,
		topic: topic,
		to:    target{group: group.Number, queue: &queue, consumer: group.Consumer},
		wall:  uint64(cmd.Time) / 1e6,
		count: StoredCount(tx, group.Number),
	}
	s.result.Until = cmp.Or(p.Until, tx.Next())
	if err := s.run(); err != nil {
		return nil, err
	}
	s.fenceEarlierReceipts()
	s.count.write(tx, group.Number)
	if queue.Evicts() && tx.AtLeastVersion(clusterversion.StrictQueueLimits) {
		evictor := eviction{tx: tx, now: s.wall}
		if err := evictor.enforce(&queue, group.Number); err != nil {
			return nil, err
		}
	}
	workIndexOf(tx).resetScan(tx, group.Number)
	EmitReady(tx, group.Number)

	var n state.Note // only the first command of a replay is audited
	if p.Until == 0 {
		n = topology.GroupNote(p.Queue, p.Group, "replay", "from the topic "+p.Topic)
	}
	tx.Note(n)
	return record.Encode(&s.result), nil
}

// seekOp is the state of one KindSeek command.
type seekOp struct {
	tx     *state.Tx
	p      *Seek
	topic  topology.Topic
	to     target
	wall   uint64
	count  Count
	result SeekResult

	heldKeys [][]byte // of the messages that the group still has, and has delivered before
}

func (s *seekOp) run() (err error) {
	scanned := 0
	s.tx.Scan(Refs, stored.BodyKey(s.topic.Number, s.p.From), stored.PrefixEnd(stored.TopicKey(s.topic.Number)), func(k, v []byte) bool {
		s.result.From = stored.ReadID(k[stored.PrefixBytes:])
		if s.result.From.Revision >= s.result.Until {
			return false
		}
		if scanned++; scanned > MaxRowsPerCommand || s.tx.OverBudget() {
			s.result.More = true
			return false
		}

		var ref Ref
		ref, err = record.Decode[Ref](v)
		if err == nil && ref.Kept && ref.keptSince() >= s.p.Time {
			err = s.replay(s.result.From, ref)
		}
		return err == nil && !s.result.More
	})
	return err
}

// replay adds a retained message to the group, if it matches the current bindings and filters and the
// group does not have it.
func (s *seekOp) replay(id stored.ID, ref Ref) error {
	body, ok := s.tx.Get(Bodies, stored.BodyKey(s.topic.Number, id))
	if !ok {
		return missingBody(s.topic.Number, id)
	}
	m, err := stored.DecodeMessage(body)
	if err != nil {
		return err
	}
	s.tx.Spend(len(body) - len(m.Data)) // decoding has copied the headers

	at := slotOf(s.to.queue, &m, id)
	if !s.to.consumer.Accepts(s.p.Topic, &m) {
		return nil
	}
	if _, present := s.tx.Get(Messages, at.key(s.to.group)); present {
		s.noteStillQueued(at.key(s.to.group))
		return nil
	}
	if !topology.Of(s.tx).RoutesTo(s.p.Topic, &m, s.p.Queue) {
		return nil
	}

	if s.tx.AtLeastVersion(clusterversion.StrictQueueLimits) {
		err := checkCapacity(s.tx, s.to, &s.count, uint64(len(body)))
		if err == nil && s.to.queue.RejectsPublishes() {
			err = checkLength(s.tx, s.to, &s.count, &m)
		}
		if err == nil {
			err = s.count.checkHostRoom(s.tx, s.to.group, uint64(len(body)))
		}
		if err != nil {
			if s.result.More = s.result.Count > 0; s.result.More {
				return nil // a rejected command must write nothing, so the next one returns the error
			}
			return err
		}
		s.count.Published++
	}

	s.tx.Delete(Held, at.key(s.to.group)) // left if the message was acknowledged but not released
	entry := Entry{
		Time:  ref.Time,
		Order: m.OrderingHash(s.topic.OrderBy),
		Topic: s.p.Topic,
		Body:  s.topic.Number,
		ID:    id,
		Bytes: uint64(len(body)),
	}
	putEntry(s.tx, s.to, &s.count, at, &entry, &m, s.wall)
	ref.Rows++
	s.tx.Put(Refs, stored.BodyKey(s.topic.Number, id), record.Encode(&ref))
	s.count.Messages++
	s.count.Bytes += entry.Bytes
	s.result.Count++
	return nil
}
