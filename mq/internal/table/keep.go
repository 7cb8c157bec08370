package table

import (
	"slices"
	"strings"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Log is a row of Logs: what a topic keeps for replays. Its messages stand in Bodies from
// First on; Refs says which of them are kept, and since when.
type Log struct {
	First    ID
	Messages uint64
	Bytes    uint64
}

// Fields defines the stored encoding.
func (l *Log) Fields(c *record.Codec) {
	l.First.Fields(c)
	c.Uint(&l.Messages)
	c.Uint(&l.Bytes)
}

// ReadLog gives what a topic keeps.
func ReadLog(r state.Reader, topic uint64) (Log, error) {
	l, _, err := readRow[Log](r, Logs, topicKey(topic))
	return l, err
}

// NewestKept gives the newest message that a topic keeps; there is one.
func NewestKept(r state.Reader, topic uint64) (id ID) {
	prefix := topicKey(topic)
	r.ScanReverse(Bodies, prefix, after(prefix), func(k, _ []byte) bool {
		id = readID(k[prefixBytes:])
		return false
	})
	return id
}

// log counts a message as kept.
func (p *publishing) log(m *routed) {
	l, _, err := readRow[Log](p.tx, Logs, topicKey(p.topic.Number))
	if err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}
	if l.Messages == 0 || m.id.less(l.First) { // a delayed message has an older ID
		l.First = m.id
	}
	l.Messages++
	l.Bytes += uint64(len(m.bytes))
	p.tx.Put(Logs, topicKey(p.topic.Number), record.Encode(&l))
	if age := p.topic.KeepAge; age > 0 {
		p.tx.Put(Due, dueKey((p.wall+age)/60_000*60_000+60_000, dueLog, topicKey(p.topic.Number)), nil)
	}
}

// trimLog drops what a topic keeps beyond its limits. It drops at most twice as many as were
// published, so that a publish after a change of the limits is no slower.
func (p *publishing) trimLog() {
	if p.topic.Stream != nil {
		openStream(p.tx, &p.topic).enforceLimits(p.wall)
		return
	}
	if !p.topic.Keeps() {
		return
	}
	over := func(l *Log) bool {
		return p.topic.KeepMessages > 0 && l.Messages > p.topic.KeepMessages || p.topic.KeepBytes > 0 && l.Bytes > p.topic.KeepBytes
	}
	full := func(dropped int) bool { return dropped == 2*len(p.messages) }
	trim(p.tx, p.topic.Number, full, func(l *Log, _ uint64) bool { return over(l) })
}

// chunkFull is the limit of trim for a command of the leader's loop.
func chunkFull(tx *state.Tx) func(dropped int) bool {
	return func(dropped int) bool { return dropped == chunk || tx.OverBudget() }
}

// trim drops the oldest kept messages while drop says so and the command is not full, and reports
// whether it came to one that stays.
func trim(tx *state.Tx, topic uint64, full func(dropped int) bool, drop func(l *Log, sent uint64) bool) (all bool) {
	l, there, err := readRow[Log](tx, Logs, topicKey(topic))
	if err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}
	if !there {
		return true
	}

	next, stays := l.First, false
	var dropped []ID
	tx.Scan(Refs, bodyKey(topic, l.First), after(topicKey(topic)), func(k, v []byte) bool {
		ref, err := record.Decode[Ref](v)
		if err != nil {
			panic(err)
		}
		if !ref.Kept { // it came while the topic kept nothing
			return true
		}
		next = readID(k[prefixBytes:])
		if stays = !drop(&l, ref.keptSince()); stays || full(len(dropped)) {
			return false
		}
		dropped = append(dropped, next)
		l.Messages--
		size := sizeOf(tx, topic, next)
		l.Bytes -= size
		tx.Spend(int(size))
		return true
	})
	for _, id := range dropped {
		releaseBody(tx, topic, id, true)
	}

	if l.First = next; l.Messages == 0 {
		tx.DeleteFound(Logs, topicKey(topic))
		return true
	}
	tx.Put(Logs, topicKey(topic), record.Encode(&l))
	return stays
}

func sizeOf(r state.Reader, topic uint64, id ID) uint64 {
	body, _ := r.Get(Bodies, bodyKey(topic, id))
	return uint64(len(body))
}

// trimAge drops what a topic has kept for long enough.
func trimAge(tx *state.Tx, number, now uint64) (done bool) {
	topic, _ := topology(tx).topicByNumber(number)
	age := topic.KeepAge
	return age == 0 || topic.Stream != nil || trim(tx, number, chunkFull(tx), func(_ *Log, sent uint64) bool { return sent+age <= now })
}

// Seek is the payload of KindSeek: a group gets again what a topic keeps from some place
// on, but for messages that it has already. What lies before that place is purged apart.
type Seek struct {
	Queue, Group string
	Topic        string
	From         ID     // where to begin; or
	Time         uint64 // Unix milliseconds
	Until        uint64 // store revision up to which messages come again; 0 begins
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

// Sought is the result of KindSeek. While More is set, the same command with From and Until as
// they are here goes on.
type Sought struct {
	Count uint64
	From  ID
	Until uint64
	More  bool
}

// Fields defines the stored encoding.
func (s *Sought) Fields(c *record.Codec) {
	c.Uint(&s.Count)
	s.From.Fields(c)
	c.Uint(&s.Until)
	c.Bool(&s.More)
}

func applySeek(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Seek](cmd.Payload)
	if err != nil {
		return nil, err
	}
	queue, group, err := findGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}
	topic, err := topology(tx).Replayable(p.Topic)
	if err != nil {
		return nil, err
	}

	s := seeking{tx: tx, p: &p, topic: topic, to: target{group: group.Number, ttl: queue.TTL, queue: &queue, consumer: group.Consumer}, wall: uint64(cmd.Time) / 1e6, count: readCount(tx, group.Number)}
	if s.result.Until = p.Until; p.Until == 0 {
		s.result.Until = tx.Next()
	}
	if err := s.run(); err != nil {
		return nil, err
	}
	s.count.write(tx, group.Number)
	if queue.DropOldest && tx.Budgeted() {
		room := eviction{tx: tx, now: s.wall}
		if err := room.dropOldest(&queue, group.Number); err != nil {
			return nil, err
		}
	}
	workOf(tx).restart(tx, group.Number)
	emitReady(tx, group.Number)

	var n state.Note // of the first part only
	if p.Until == 0 {
		n = state.Note{Kind: "queue", Name: []byte(strings.TrimSuffix(p.Queue+"/"+p.Group, "/")), Action: "replay", Detail: "from the topic " + p.Topic}
	}
	tx.Note(n)
	return record.Encode(&s.result), nil
}

// Replayable returns a topic, or the reason why a group cannot seek in it.
func (t *Topology) Replayable(name string) (Topic, error) {
	topic, ok := t.GetTopic(name)
	if !ok {
		return topic, missing("topic", name)
	}
	if !topic.Keeps() {
		return topic, errs.New(errs.FailedPrecond, "topic: %q retains no messages for replay; set keep_age, keep_bytes or keep_messages to retain future messages", name).
			With(errs.Detail{Field: "topic", Value: name})
	}
	return topic, nil
}

// seeking is one step of a replay.
type seeking struct {
	tx     *state.Tx
	p      *Seek
	topic  Topic
	to     target
	wall   uint64
	count  Count
	result Sought
}

func (s *seeking) run() error {
	var failure error
	looked := 0
	s.tx.Scan(Refs, bodyKey(s.topic.Number, s.p.From), after(topicKey(s.topic.Number)), func(k, v []byte) bool {
		s.result.From = readID(k[prefixBytes:])
		if s.result.From.Revision >= s.result.Until {
			return false
		}
		if looked++; looked > chunk || s.tx.OverBudget() {
			s.result.More = true
			return false
		}

		ref, err := record.Decode[Ref](v)
		if err == nil && ref.Kept && ref.keptSince() >= s.p.Time {
			err = s.replay(s.result.From, ref)
		}
		failure = err
		return err == nil && !s.result.More
	})
	return failure
}

// replay gives the group a message again, if its queue is bound to it now.
func (s *seeking) replay(id ID, ref Ref) error {
	body, ok := s.tx.Get(Bodies, bodyKey(s.topic.Number, id))
	if !ok {
		return missingBody(s.topic.Number, id)
	}
	m, err := DecodeMessage(body)
	if err != nil {
		return err
	}
	s.tx.Spend(len(body) - len(m.Data)) // decoding has copied the headers

	at := slot{order: orderOfPriority(uint64(m.Priority)), ID: id}
	if !s.to.consumer.accepts(s.p.Topic, &m) {
		return nil
	}
	if _, there := s.tx.Get(Messages, at.key(s.to.group)); there || !slices.Contains(topology(s.tx).Route(s.p.Topic, m.Key, m.header), s.p.Queue) {
		return nil
	}

	if s.tx.Budgeted() {
		if err := checkRoom(s.tx, s.to, &s.count, uint64(len(body))); err != nil {
			if s.result.More = s.result.Count > 0; s.result.More {
				return nil // a rejected command changes nothing, so the next one reports it
			}
			return err
		}
		s.count.Published++
	}

	s.tx.Delete(Held, at.key(s.to.group)) // of a message that was acknowledged and not released
	entry := Entry{Time: ref.Time, Order: m.orderOf(s.topic.OrderBy), Topic: s.p.Topic, Body: s.topic.Number, ID: id, Bytes: uint64(len(body))}
	putEntry(s.tx, s.to, at, &entry, &m, s.wall)
	ref.Rows++
	s.tx.Put(Refs, bodyKey(s.topic.Number, id), record.Encode(&ref))
	s.count.Messages++
	s.count.Bytes += entry.Bytes
	s.result.Count++
	return nil
}
