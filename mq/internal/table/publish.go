package table

import (
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/zeebo/xxh3"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Publish is the payload of KindPublish and KindPrepare.
type Publish struct {
	Topic    string
	Producer string // publish group
	At       uint64 // Unix milliseconds at which the messages are delivered, 0 for now
	After    uint64 // the same as milliseconds from now
	Messages [][]byte
}

// Encode gives the payload.
func (p *Publish) Encode() []byte {
	size := 40 + len(p.Topic) + len(p.Producer)
	for _, m := range p.Messages {
		size += 5 + len(m)
	}
	b := record.AppendBytes(make([]byte, 0, size), p.Topic)
	b = record.AppendUints(record.AppendBytes(b, p.Producer), p.At, p.After, uint64(len(p.Messages)))
	for _, m := range p.Messages {
		b = record.AppendBytes(b, m)
	}
	return b
}

func decodePublish(b []byte) (p Publish, err error) {
	r := record.NewReader(b)
	p.Topic, p.Producer = string(r.Bytes()), string(r.Bytes())
	r.Uints(&p.At, &p.After)
	p.Messages = make([][]byte, r.CountOf(7)) // an empty message has 6 bytes and its length
	for i := range p.Messages {
		p.Messages[i] = r.Bytes()
	}
	return p, r.Err("a publish")
}

// Published is the result of KindPublish and of a commit: the messages have the places 0, 1, …
// at the revision.
type Published struct {
	Revision uint64
	Unrouted []uint64 // places of the messages that no queue got
	// Twice has what was published before under the same id, by its place here.
	Twice []Repeat
}

// Repeat is a message that was there already.
type Repeat struct {
	Place uint64
	As    ID
}

// Fields defines the stored encoding.
func (p *Published) Fields(c *record.Codec) {
	c.Uint(&p.Revision)
	record.List(c, &p.Unrouted, (*record.Codec).Uint)
	record.List(c, &p.Twice, func(c *record.Codec, r *Repeat) {
		c.Uint(&r.Place)
		r.As.Fields(c)
	})
}

func applyPublish(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := decodePublish(cmd.Payload)
	if err != nil {
		return nil, err
	}
	plan, err := planPublish(tx, cmd, &p, phase{})
	if err != nil {
		return nil, err
	}
	return record.Encode(plan.carryOut()), nil
}

// publishing is a publish that was checked and has written nothing yet.
type publishing struct {
	tx       *state.Tx
	wall     uint64
	due      uint64 // Unix milliseconds, 0 for now
	topic    Topic
	name     string
	messages []routed
	ids      map[string]ID // of messages that have one; nil while none has
	counts   countCache
	result   Published
	phase    phase
	buckets  []uint64 // of Seen, in which ids are looked up; nil until the first one

	all         *Topology
	lastQueues  []string
	lastTargets []target

	streamLog *Log // what the stream would have with the messages so far; nil until needed
}

// routed is a message with the groups that get it.
type routed struct {
	bytes   []byte
	topic   string // where it was routed: that of the publish, or an alternate
	message Message
	id      ID
	targets []target
}

type target struct {
	group uint64
	ttl   uint64 // of the queue
	queue *Queue

	consumer *Consumer // of the group, or nil
}

// planPublish judges the bindings of all messages and the limits of the queues that they
// reach.
func planPublish(tx *state.Tx, cmd *command.Command, p *Publish, phase phase) (*publishing, error) {
	all := topology(tx)
	t, ok := all.GetTopic(p.Topic)
	if !ok {
		return nil, missing("topic", p.Topic)
	}
	if t.Level == AtMostOnce || t.Log {
		return nil, errs.New(errs.FailedPrecond, "topic: %q is at_most_once or an event log, so its messages cannot be prepared or stored in queues; if the topic was just changed, publish them again", p.Topic).
			With(errs.Detail{Field: "topic", Value: p.Topic})
	}
	if err := t.CheckProducer(p.Topic, p.Producer); err != nil {
		return nil, err
	}

	plan := &publishing{
		tx: tx, all: all, wall: uint64(cmd.Time) / 1e6, topic: t, name: p.Topic, phase: phase, counts: phase.released,
		messages: make([]routed, 0, len(p.Messages)), result: Published{Revision: tx.Next()},
	}
	if due := max(p.At, plan.wall+p.After); p.At+p.After > 0 && due > plan.wall {
		plan.due = due
	}
	reached := 0
	for i, bytes := range p.Messages {
		if as, aliased := phase.aliased(i); aliased {
			plan.result.Twice = append(plan.result.Twice, Repeat{uint64(i), as})
			continue
		}

		m := routed{bytes: bytes, id: ID{plan.result.Revision, uint32(i)}}
		var err error
		if m.message, err = DecodeMessage(bytes); err != nil {
			return nil, err
		}
		if as, twice := plan.findTwice(&m.message); twice {
			plan.result.Twice = append(plan.result.Twice, Repeat{uint64(i), as})
			continue
		}

		plan.route(&m)
		if reached += len(m.targets); reached > MaxTargets {
			return nil, errs.New(errs.TooLarge, "messages: they are routed to more than %d consumer groups in total; publish fewer per request", MaxTargets).
				With(errs.Detail{Field: "messages", Limit: strconv.Itoa(MaxTargets)})
		}
		if err := plan.admitToStream(&m); err != nil {
			return nil, err
		}
		if err := plan.admit(&m); err != nil {
			return nil, err
		}
		if m.message.UniqueID != "" {
			if plan.ids == nil {
				plan.ids = map[string]ID{}
			}
			plan.ids[m.message.UniqueID] = m.id
		}
		plan.messages = append(plan.messages, m)
	}
	return plan, nil
}

// CheckProducer refuses a publish group that may not publish to the topic.
func (t *Topic) CheckProducer(name, producer string) error {
	if len(t.Producers) == 0 || slices.Contains(t.Producers, producer) {
		return nil
	}
	return errs.New(errs.Forbidden, "producer: topic %q accepts messages only from its producer groups, and %q is not one of them", name, producer).
		With(errs.Detail{Field: "producer", Value: producer})
}

// route finds the groups that get a message, over the alternates of its topic if nobody does.
func (p *publishing) route(m *routed) {
	if n := len(p.messages); n > 0 {
		last := &p.messages[n-1]
		if len(last.targets) > 0 && last.message.Key == m.message.Key && slices.Equal(last.message.Headers, m.message.Headers) {
			m.topic, m.targets = last.topic, last.targets
			return
		}
	}

	for topic := p.name; topic != ""; {
		m.topic, m.targets = topic, filterTargets(p.findTargets(p.all.Route(topic, m.message.Key, m.message.header)), topic, m)
		if len(m.targets) > 0 {
			return
		}
		next, _ := p.all.GetTopic(topic)
		topic = next.Alternate
	}

	m.topic = p.name
	p.result.Unrouted = append(p.result.Unrouted, uint64(m.id.Place))
}

// findTargets gives the groups of queues. Most messages reach the same ones as the message before.
func (p *publishing) findTargets(queues []string) []target {
	if slices.Equal(queues, p.lastQueues) {
		return p.lastTargets
	}

	var targets []target
	for _, name := range queues {
		queue, _ := p.all.GetQueue(name)
		for _, g := range p.all.groupsOf(name) {
			targets = append(targets, target{group: g.Number, ttl: queue.TTL, queue: &queue, consumer: g.Consumer})
		}
	}
	p.lastQueues, p.lastTargets = queues, targets
	return targets
}

// admit counts a message toward the limits of its queues.
func (p *publishing) admit(m *routed) error {
	size := uint64(len(m.bytes))
	if len(m.targets) == 0 {
		return p.admitUnrouted(size)
	}

	reserved := p.phase.reserved(int(m.id.Place))
	for _, to := range m.targets {
		count := p.counts.get(p.tx, to.group)
		if !slices.Contains(reserved, to.group) {
			if err := p.checkCapacity(to, count, size); err != nil {
				return err
			}
		}
		p.count(count, size)
	}
	return nil
}

// count adds a message in the state that it gets.
func (p *publishing) count(count *Count, size uint64) {
	if p.phase.prepare {
		count.Prepared++
		count.PreparedBytes += size
		return
	}

	count.Published++
	count.Bytes += size
	if p.due > 0 {
		count.Delayed++
	} else {
		count.Messages++
	}
}

// carryOut writes what was planned.
func (p *publishing) carryOut() *Published {
	for i := range p.messages {
		m := &p.messages[i]
		p.noteSeen(m)
		if p.due > 0 {
			p.storeDelayed(m)
		} else {
			p.write(m)
		}
	}
	if p.due == 0 && p.topic.Stream != nil {
		p.addToStream()
	}
	p.counts.write(p.tx, p.due == 0)
	p.recordUnrouted()
	p.dropOldest()
	if p.due == 0 {
		p.trimLog()
	} else if p.due < p.wall+dueSoon && len(p.messages) > 0 && p.tx.Budgeted() {
		p.tx.Emit(TopicDue, nil, nil)
	}
	return &p.result
}

// keeps reports whether the topic retains a message, beside the queues that get it.
func (p *publishing) keeps(m *routed) bool {
	if p.topic.Stream != nil {
		return p.topic.Stream.retains(len(m.targets) > 0 && m.topic == p.name)
	}
	return p.topic.Keeps()
}

func (p *publishing) addToStream() {
	all := make([]arrival, len(p.messages))
	for i := range p.messages {
		m := &p.messages[i]
		all[i] = arrival{m.id, &m.message, p.keeps(m)}
	}
	openStream(p.tx, &p.topic).add(p.wall, all...)
}

// inlineBytes is the longest message that stands in the row of its only group.
const inlineBytes = 3 << 10

// write puts a message into its groups.
func (p *publishing) write(m *routed) {
	keeps := p.keeps(m)
	if len(m.targets) == 0 && !keeps {
		return
	}

	entry := Entry{Time: p.wall, Order: m.message.orderingHash(p.topic.OrderBy), Topic: m.topic, Bytes: uint64(len(m.bytes)), Message: m.bytes}
	if len(m.targets) != 1 || keeps || len(m.bytes) > inlineBytes {
		entry.Body, entry.ID, entry.Message = p.topic.Number, m.id, nil
		putBody(p.tx, entry.Body, m.id, m.bytes, Ref{Rows: uint64(len(m.targets)), Kept: keeps, Time: p.wall})
		if keeps && p.topic.Stream == nil {
			p.appendToLog(m)
		}
	}

	at := slot{order: orderOfPriority(uint64(m.message.Priority)), ID: m.id}
	for _, to := range m.targets {
		putEntry(p.tx, to, at, &entry, &m.message, p.wall)
	}
}

// putEntry writes the row of a message in one group.
func putEntry(tx *state.Tx, to target, at slot, entry *Entry, m *Message, wall uint64) {
	entry.Expires = 0
	if ttl := m.TTL; ttl > 0 || to.ttl > 0 {
		if ttl == 0 || to.ttl > 0 && to.ttl < ttl {
			ttl = to.ttl
		}
		entry.Expires = wall + ttl
		if tx.Budgeted() {
			tx.Put(Due, expiryKey(entry.Expires, at.key(to.group)), nil)
		} else { // a sweep each second, which finds the expired messages that stand first
			tx.Put(Due, dueKey((entry.Expires/1000+1)*1000, dueExpiry, groupPrefix(to.group)), nil)
		}
	}

	row := at.appendKey(make([]byte, 0, entryKeyBytes+entry.maxEncodedSize()), to.group) // one allocation for both
	tx.Put(Messages, row[:entryKeyBytes:entryKeyBytes], entry.append(row[entryKeyBytes:]))
	workOf(tx).addEntry(tx, place{to.group, at}, entry.Order)
}

func emitReady(tx *state.Tx, group uint64) { tx.Emit(TopicReady, groupPrefix(group), nil) }

// dropOldest makes room in the queues that want that.
func (p *publishing) dropOldest() {
	done, room := map[uint64]bool{}, eviction{tx: p.tx, now: p.wall}
	for i := range p.messages {
		for _, to := range p.messages[i].targets {
			if to.queue.DropOldest && !done[to.group] {
				done[to.group] = true
				if err := room.dropOldest(to.queue, to.group); err != nil {
					panic(err) // corrupt row: the state machine stops the node
				}
			}
		}
	}
}

// findTwice looks for a message with the same id within the topic's window. Ids are kept by
// the window in which they came, so that old ones can be dropped together.
func (p *publishing) findTwice(m *Message) (ID, bool) {
	window := p.topic.DedupeWindow
	if m.UniqueID == "" || window == 0 {
		return ID{}, false
	}
	if p.buckets == nil {
		p.buckets = seenBuckets(p.tx, &p.topic, p.wall)
	}
	for _, at := range p.buckets {
		row, ok := p.tx.Get(Seen, seenKey(p.topic.Number, at, m.UniqueID))
		if !ok {
			continue
		}
		if since := binary.BigEndian.Uint64(row[idBytes:]); since+window > p.wall {
			return readID(row), true
		}
	}
	if p.phase.prepare {
		if row, ok := p.tx.Get(PreparedIDs, preparedIDKey(p.topic.Number, m.UniqueID)); ok {
			return readID(row), true
		}
	}
	earlier, twice := p.ids[m.UniqueID] // in the same publish
	return earlier, twice
}

func (p *publishing) noteSeen(m *routed) {
	window := p.topic.DedupeWindow
	if m.message.UniqueID == "" || window == 0 {
		return
	}
	row := binary.BigEndian.AppendUint64(m.id.append(make([]byte, 0, idBytes+8)), p.wall)
	p.tx.Put(Seen, seenKey(p.topic.Number, p.wall/window, m.message.UniqueID), row)
	end := (p.wall/window + 2) * window
	p.tx.Put(Due, dueKey(end, dueSeen, seenPrefix(p.topic.Number, p.wall/window)), nil)
}

func seenPrefix(topic, at uint64) []byte { return binary.BigEndian.AppendUint64(topicKey(topic), at) }

func seenKey(topic, at uint64, id string) []byte {
	hash := xxh3.HashString128(id).Bytes()
	return append(seenPrefix(topic, at), hash[:]...)
}
