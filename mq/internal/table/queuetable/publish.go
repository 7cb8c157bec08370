package queuetable

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Publish is the payload of KindPublish, KindPublishLive, KindEnqueue and KindPrepare.
type Publish struct {
	Topic    string
	Producer string // producer group
	At       uint64 // Unix milliseconds at which the messages are delivered, 0 for now
	After    uint64 // delivery delay in milliseconds; the later of At and After applies
	Messages [][]byte

	firstPlace uint32
	queue      string // the queue that ignores duplicates, in place of the topic
	isLive     bool   // the messages are for subscribers too, so the topic needs no binding
}

// Encode returns the command payload.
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
	p.Topic = string(r.Bytes())
	p.Producer = string(r.Bytes())
	r.Uints(&p.At, &p.After)
	p.Messages = make([][]byte, r.CountOf(7)) // an empty message has 6 bytes and its length
	for i := range p.Messages {
		p.Messages[i] = r.Bytes()
	}
	return p, r.Err("a publish")
}

// Published is the result of KindPublish and of a commit. Message i has the ID {Revision, i}, unless it
// is a duplicate.
type Published struct {
	Revision uint64
	Unrouted []uint64 // indexes of the messages that reached no queue
	// Duplicates lists the duplicates: messages whose unique ID was published before.
	Duplicates []Duplicate
}

// Duplicate records that the message at Index is a duplicate of the message Original.
type Duplicate struct {
	Index    uint64
	Original stored.ID
}

// Fields defines the stored encoding.
func (p *Published) Fields(c *record.Codec) {
	c.Uint(&p.Revision)
	record.List(c, &p.Unrouted, (*record.Codec).Uint)
	record.List(c, &p.Duplicates, func(c *record.Codec, r *Duplicate) {
		c.Uint(&r.Index)
		r.Original.Fields(c)
	})
}

func applyPublish(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := decodePublish(cmd.Payload)
	if err != nil {
		return nil, err
	}
	return p.apply(tx, cmd)
}

func applyPublishLive(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := decodePublish(cmd.Payload)
	if err != nil {
		return nil, err
	}
	p.isLive = true
	return p.apply(tx, cmd)
}

// apply publishes all messages or none, and returns the result of the command.
func (p *Publish) apply(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	plan, err := planPublish(tx, cmd, p, phase{})
	if err != nil {
		return nil, err
	}
	return record.Encode(plan.execute()), nil
}

// PublishAt publishes one of several MQTT messages of a command, each of which may be rejected alone. place is
// its part of the ID, which must ascend and stay below MaxPublish.
func PublishAt(tx *state.Tx, topic string, message []byte, place uint32) error {
	cmd := command.Command{Time: tx.Time()}
	p := Publish{Topic: topic, Messages: [][]byte{message}, firstPlace: place, isLive: true}
	plan, err := planPublish(tx, &cmd, &p, phase{})
	if err == nil {
		plan.execute()
	}
	return err
}

// publishBatch is what the plans of one command share. A command has one plan for each topic.
type publishBatch struct {
	tx         *state.Tx
	topo       *topology.Topology
	wall       uint64
	counts     countCache
	lengths    map[uint64]*queueLength // by group, for the queues that reject publishes; allocated on first use
	settled    map[uint64]uint64       // group → deliveries that the same command settles
	hostBytes  uint64                  // what admitToHost has admitted; a client's command stays within one virtual host
	wakeLeader bool                    // a timer is due soon

	routing      stored.Message // a copy of the message being routed, which would otherwise escape to the heap
	routingSteps int
	delayedBytes int // size of the copies for delayed exchanges
	lastQueues   []string
	lastTargets  []target
	lastRef      Ref
	lastRefRow   []byte
	arena        arena
}

// publishPlan is a publish that has been routed and checked. Nothing is written until execute.
type publishPlan struct {
	*publishBatch
	due      uint64 // delivery time in Unix milliseconds, 0 for now
	relative bool   // due results from a delay
	topic    topology.Topic
	name     string
	messages []routedMessage
	ids      map[string]stored.ID // unique ID → message of this publish; allocated on first use
	result   Published
	phase    phase
	dedupe   dedupeScope
	buckets  []uint64 // the buckets of Seen to search; nil until needed

	streamLog *Log // the stream's totals including the messages planned so far; nil until needed
}

// routedMessage is a message with the groups that receive it.
type routedMessage struct {
	bytes       []byte
	topic       string // the topic whose bindings matched: the published topic or an alternate
	message     stored.Message
	id          stored.ID
	targets     []target
	rejectedBy  []target // the full groups, if the others get the message anyway
	delayedBy   []string // the delayed exchanges that route it later
	wasDelayed  bool     // a delayed exchange has accepted it earlier
	needsQueue  bool     // it is an at-least-once dead letter, which is kept until a queue takes it
	republished bool     // it is a dead letter or was delayed, so no client is publishing it
	narrowed    bool     // targets lacks groups that its bindings match
}

func (m *routedMessage) isUnrouted() bool {
	return len(m.targets)+len(m.rejectedBy)+len(m.delayedBy) == 0
}

// target is a group that receives a message.
type target struct {
	group uint64
	queue *topology.Queue

	consumer *topology.Consumer // nil unless the group has a Consumer
}

// planPublish deduplicates and routes the messages, and checks the limits of the stream and the queues
// that they reach. It writes nothing.
func planPublish(tx *state.Tx, cmd *command.Command, p *Publish, phase phase) (*publishPlan, error) {
	if topology.IsDefaultExchange(p.Topic) && phase.prepare {
		return nil, topology.NotFound("topic", p.Topic)
	}
	batch := &publishBatch{tx: tx, topo: topology.Of(tx), wall: uint64(cmd.Time) / 1e6, counts: phase.released}
	plan, err := batch.newPlan(p.Topic, p.Producer)
	if err != nil {
		return nil, err
	}
	if err := plan.checkNotInternal(); err != nil {
		return nil, err
	}
	if !p.isLive {
		if err := batch.topo.CheckBound(p.Topic, &plan.topic); err != nil {
			return nil, err
		}
	}

	if p.queue != "" {
		if plan.dedupe, err = dedupeScopeOfQueue(tx, p.queue); err != nil {
			return nil, err
		}
	}

	plan.phase = phase
	plan.messages = make([]routedMessage, 0, len(p.Messages))
	if due := max(p.At, plan.wall+p.After); p.At+p.After > 0 && due > plan.wall {
		plan.due = due
		plan.relative = due > p.At && tx.AtLeastVersion(clusterversion.ClockSteps)
	}
	targetCount := 0
	var m routedMessage
	for i, encoded := range p.Messages {
		if original, aliased := phase.aliased(i); aliased {
			plan.result.Duplicates = append(plan.result.Duplicates, Duplicate{uint64(i), original})
			continue
		}

		m = routedMessage{bytes: encoded, message: m.message, id: stored.ID{Revision: plan.result.Revision, Place: p.firstPlace + uint32(i)}}
		if err := m.message.Decode(encoded); err != nil {
			return nil, err
		}
		if original, duplicate := plan.findDuplicate(&m.message); duplicate {
			plan.result.Duplicates = append(plan.result.Duplicates, Duplicate{uint64(i), original})
			continue
		}

		if err := plan.route(&m); err != nil {
			return nil, err
		}
		if topology.IsDefaultExchange(p.Topic) && len(m.targets) == 0 {
			return nil, topology.NotFound("queue", p.Topic+m.message.Key)
		}
		if targetCount += len(m.targets); targetCount > MaxTargets {
			return nil, errs.New(errs.TooLarge,
				"messages: they are routed to more than %d consumer groups in total; publish fewer per request", MaxTargets).
				With(errs.Detail{Field: "messages", Limit: strconv.Itoa(MaxTargets)})
		}
		if err := plan.admitToHost(&m); err != nil {
			return nil, err
		}
		if err := plan.admitToStream(&m); err != nil {
			return nil, err
		}
		if err := plan.admit(&m); err != nil {
			return nil, err
		}
		plan.add(&m)
	}
	return plan, nil
}

// defaultExchangeNumber owns the bodies of the messages of the default exchange, which has no row.
const defaultExchangeNumber = math.MaxUint32

// newPlan returns an empty plan, or the reason why the producer group cannot publish to the topic.
func (b *publishBatch) newPlan(topic, producer string) (*publishPlan, error) {
	t, ok := b.topo.GetTopic(topic)
	if (topic == topology.DefaultExchange && b.tx.AtLeastVersion(clusterversion.AMQP)) ||
		(topology.IsDefaultExchange(topic) && b.tx.AtLeastVersion(clusterversion.AMQPManagement)) {
		t.Number = defaultExchangeNumber
	} else if !ok {
		return nil, topology.NotFound("topic", topic)
	}

	if t.Level == topology.AtMostOnce || t.Log {
		return nil, errs.New(errs.FailedPrecond,
			"topic: %q is at_most_once or an event log, so its messages cannot be prepared or stored in queues; if the topic was just changed, publish them again", topic).
			With(errs.Detail{Field: "topic", Value: topic})
	}
	if err := t.CheckProducer(topic, producer); err != nil {
		return nil, err
	}
	return &publishPlan{publishBatch: b, topic: t, name: topic, dedupe: dedupeScopeOfTopic(&t), result: Published{Revision: b.tx.Next()}}, nil
}

func (p *publishPlan) checkNotInternal() error {
	if p.topic.AsExchange().Internal {
		return errs.New(errs.Forbidden, "cannot publish to internal %s", topology.DescribeExchange(p.name))
	}
	return nil
}

// add appends a message that has been routed and admitted.
func (p *publishPlan) add(m *routedMessage) {
	if m.isUnrouted() {
		p.result.Unrouted = append(p.result.Unrouted, uint64(m.id.Place))
	}
	if m.message.UniqueID != "" && p.usesUpID(m) {
		if p.ids == nil {
			p.ids = map[string]stored.ID{}
		}
		p.ids[m.message.UniqueID] = m.id
	}
	p.messages = append(p.messages, *m)
}

// route sets the groups that receive m. While there are none, it follows the chain of alternate topics.
func (p *publishPlan) route(m *routedMessage) error {
	if n := len(p.messages); n > 0 {
		last := &p.messages[n-1]
		if len(last.targets) > 0 && len(last.rejectedBy) == 0 && !last.narrowed && last.message.RoutesLike(&m.message) {
			m.topic = last.topic
			m.targets = last.targets
			m.delayedBy = last.delayedBy
			return nil
		}
	}

	p.routing = m.message
	r := p.topo.NewRouter(p.name, p.routing.RoutingKeys(), &p.routing, topology.MaxRoutingSteps)
	for topic, queues := range r.Routes() {
		m.topic = topic
		m.targets = filterTargets(p.findTargets(queues), topic, m)
		if len(m.targets) > 0 {
			break
		}
	}
	if len(m.targets) == 0 {
		m.topic = p.name
	}
	m.delayedBy = r.DelayedBy

	p.tx.Spend(r.Steps)
	if p.routingSteps += r.Steps; r.Steps > topology.MaxRoutingSteps || p.routingSteps > state.MaxAtomicBytes {
		return errs.New(errs.TooLarge, "routing through %q exceeds the limit of %d comparisons for a message or %d for a batch; "+
			"use fewer routing keys, wildcard or header bindings, or messages", p.name, topology.MaxRoutingSteps, state.MaxAtomicBytes)
	}
	return nil
}

// findTargets returns the groups of the given queues. It caches the last result, because consecutive
// messages usually reach the same queues.
func (b *publishBatch) findTargets(queues []string) []target {
	if slices.Equal(queues, b.lastQueues) {
		return b.lastTargets
	}

	var targets []target
	for _, name := range queues {
		queue, _ := b.topo.GetQueue(name)
		for g := range b.topo.EachGroup(name) {
			targets = append(targets, target{group: g.Number, queue: &queue, consumer: g.Consumer})
		}
	}
	b.lastQueues = queues
	b.lastTargets = targets
	return targets
}

// filterTargets returns targets without the consumers whose start position or filters exclude m. It does
// not modify targets.
func filterTargets(targets []target, topic string, m *routedMessage) []target {
	rejects := func(to target) bool {
		return to.consumer != nil && (m.id.Less(to.consumer.Start) || !to.consumer.Accepts(topic, &m.message))
	}
	if !slices.ContainsFunc(targets, rejects) {
		return targets
	}
	return slices.DeleteFunc(slices.Clone(targets), rejects)
}

// admit checks a message against the limits of its groups and adds it to their counters.
func (p *publishPlan) admit(m *routedMessage) error {
	if err := p.admitToExchanges(m); err != nil || (p.postpones(m) && !p.phase.prepare) {
		return err
	}
	size := uint64(len(m.bytes))
	if len(m.targets) == 0 {
		return p.admitUnrouted(size)
	}

	reserved := p.phase.reserved(int(m.id.Place))
	for _, to := range m.targets {
		if _, err := p.admitTo(to, m, slices.Contains(reserved, to.group)); err != nil {
			return err
		}
	}
	return nil
}

// admitTo adds a message to the counters of one group, unless the group is full and has reserved no capacity for it.
func (p *publishPlan) admitTo(to target, m *routedMessage, reserved bool) (Outcome, error) {
	size := uint64(len(m.bytes))
	count := p.counts.get(p.tx, to.group)
	length := p.lengthOf(to, count)
	if !reserved {
		if err := length.checkFits(p.tx, to, &m.message); err != nil {
			return OutcomeOverflow, err
		}
		if err := p.checkCapacity(to, count, size); err != nil {
			return OutcomeFull, err
		}
	}

	length.add(&m.message)
	p.addToCount(count, size)
	return OutcomeRouted, nil
}

// addToCount counts a message as prepared, delayed or ready.
func (p *publishPlan) addToCount(count *Count, size uint64) {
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

// execute writes the planned messages, and then enforces the limits of the queues that evict messages and
// of the topic's retention.
func (p *publishPlan) execute() *Published {
	for i := range p.messages {
		p.store(&p.messages[i])
	}
	p.addToStream()
	p.counts.write(p.tx, p.due == 0)
	p.finish(&eviction{tx: p.tx, now: p.wall})
	return &p.result
}

// store writes a planned message, but not the counters.
func (p *publishPlan) store(m *routedMessage) {
	if !m.wasDelayed && p.usesUpID(m) {
		p.recordUniqueID(m)
	}
	if m.delayedBy != nil {
		p.storeInExchanges(m)
	}

	switch {
	case p.postpones(m):
	case p.due > 0:
		p.storeDelayed(m)
	default:
		p.write(m)
	}
}

// finish is the part of execute that follows the write of the counters.
func (p *publishPlan) finish(evictor *eviction) {
	p.recordUnrouted()
	p.evict(evictor)
	if p.due == 0 {
		p.trimLog()
	} else {
		p.wakeLeader = p.due < p.wall+dueSoon && len(p.messages) > 0 && p.tx.AtLeastVersion(clusterversion.MessageTimers)
	}
	if p.wakeLeader {
		p.tx.Emit(TopicDue, nil, nil)
	}
}

// keeps reports whether the topic retains m independently of its queues.
func (p *publishPlan) keeps(m *routedMessage) bool {
	if p.topic.Stream != nil {
		return p.topic.Stream.Retains(len(m.targets) > 0 && m.topic == p.name)
	}
	return p.topic.Keeps()
}

func (p *publishPlan) addToStream() {
	if p.due > 0 || p.topic.Stream == nil {
		return
	}

	arrivals := make([]arrival, 0, len(p.messages))
	for i := range p.messages {
		if m := &p.messages[i]; !p.postpones(m) {
			arrivals = append(arrivals, arrival{m.id, &m.message, p.keeps(m)})
		}
	}
	openStream(p.tx, &p.topic).add(p.wall, arrivals...)
}

// MaxInlineBytes is the size up to which a message for a single group is stored in its Entry.
const MaxInlineBytes = 3 << 10

// write puts a message into its groups.
func (p *publishPlan) write(m *routedMessage) {
	keeps := p.keeps(m)
	dead := m.deadOnArrival()
	copies := len(m.targets) + len(dead)
	if copies == 0 && !keeps {
		return
	}

	entry := Entry{Time: p.wall, Order: m.message.OrderingHash(p.topic.OrderBy), Topic: m.topic, Bytes: uint64(len(m.bytes)), Message: m.bytes}
	if copies != 1 || keeps || len(m.bytes) > MaxInlineBytes {
		entry.Body = p.topic.Number
		entry.ID = m.id
		entry.Message = nil
		p.putBody(m, Ref{Rows: uint64(len(m.targets)), Kept: keeps, Time: p.wall})
		if keeps && p.topic.Stream == nil {
			p.appendToLog(m)
		}
	}

	for _, to := range dead {
		p.deadLetterRejected(to, m, &entry)
	}
	for _, to := range m.targets {
		if !m.republished {
			endAbortedSuspension(p.tx, to)
		}

		at := slotOf(to.queue, &m.message, m.id)
		putEntry(p.tx, to, p.counts.get(p.tx, to.group), at, &entry, &m.message, p.wall)
		if entry.Expires != 0 && (to.queue.AMQP != nil || m.message.AMQP != nil) {
			p.expirePromptly(to, at, &entry)
		}
	}
}

// putBody is like the function putBody. Consecutive messages with the same references share their encoding.
func (p *publishPlan) putBody(m *routedMessage, ref Ref) {
	if p.lastRefRow == nil || ref != p.lastRef {
		p.lastRef = ref
		p.lastRefRow = slices.Clip(record.Encode(&p.lastRef))
	}

	key := p.arena.bodyKey(p.topic.Number, m.id)
	p.tx.Put(Bodies, key, m.bytes)
	p.tx.Put(Refs, key, p.lastRefRow)
}

// putEntry writes and indexes the row of a message in one group, and schedules its expiry. It sets the
// fields of entry that depend on the queue. Of the counters, it changes only DataBytes.
func putEntry(tx *state.Tx, to target, count *Count, at slot, entry *Entry, m *stored.Message, wall uint64) {
	entry.Expires = 0
	entry.DataBytes = 0
	if wall > entry.Time && tx.AtLeastVersion(clusterversion.QueueAgeAlerts) {
		entry.Due = wall
	}
	if countsDataBytes(tx, to.queue) {
		entry.DataBytes = uint64(len(m.Data))
		count.DataBytes += entry.DataBytes
	}
	if ttl := timeToLive(tx, to, m); ttl != Forever {
		entry.Expires = wall + ttl
		if tx.AtLeastVersion(clusterversion.MessageTimers) {
			tx.Put(Due, expiryKey(entry.Expires, at.key(to.group)), nil)
		} else { // cluster version 1 sweeps the head of the group at the next full second
			tx.Put(Due, DueKey((entry.Expires/1000+1)*1000, dueExpiry, stored.GroupPrefix(to.group)), nil)
		}
	}

	row := at.appendKey(make([]byte, 0, entryKeyBytes+entry.maxEncodedSize()), to.group) // one allocation for key and value
	tx.Put(Messages, row[:entryKeyBytes:entryKeyBytes], entry.append(row[entryKeyBytes:]))
	workIndexOf(tx).addEntry(tx, location{to.group, at}, entry.Order)
}

// EmitReady wakes the consumers that wait for messages of a group.
func EmitReady(tx *state.Tx, group uint64) { tx.Emit(TopicReady, stored.GroupPrefix(group), nil) }

// evict enforces the limits of the queues that the publish has reached and that evict messages.
func (p *publishPlan) evict(evictor *eviction) {
	done := map[uint64]bool{}
	for i := range p.messages {
		for _, to := range p.messages[i].targets {
			if to.queue.Evicts() && !done[to.group] {
				done[to.group] = true
				if err := evictor.enforce(to.queue, to.group); err != nil {
					panic(err) // corrupt row: the state machine stops the node
				}
			}
		}
	}
}

// findDuplicate returns the earlier message with m's unique ID within the deduplication window,
// if any. Unique IDs are stored in one bucket per window, so that old ones can be deleted together.
func (p *publishPlan) findDuplicate(m *stored.Message) (stored.ID, bool) {
	window := p.dedupe.window
	if m.UniqueID == "" || window == 0 {
		return stored.ID{}, false
	}
	if p.buckets == nil {
		p.buckets = p.dedupe.liveBuckets(p.tx, p.wall)
	}
	for _, bucket := range p.buckets {
		row, ok := p.tx.Get(Seen, p.dedupe.key(bucket, m.UniqueID))
		if !ok {
			continue
		}
		if since := binary.BigEndian.Uint64(row[stored.IdBytes:]); since+window > p.wall {
			return stored.ReadID(row), true
		}
	}
	if p.phase.prepare {
		if row, ok := p.tx.Get(PreparedIDs, preparedIDKey(p.topic.Number, m.UniqueID)); ok {
			return stored.ReadID(row), true
		}
	}
	earlier, duplicate := p.ids[m.UniqueID] // in the same publish
	return earlier, duplicate
}

// usesUpID reports whether later messages with m's unique ID are duplicates. If m is stored nowhere they are not, or
// its producer could not publish it again after correcting the key or the bindings.
//
// Every stream counts as retaining, because JetStream also remembers the ID of a message that no consumer wants.
func (p *publishPlan) usesUpID(m *routedMessage) bool {
	isStored := len(m.targets) > 0 || len(m.delayedBy) > 0 || p.topic.Keeps() || p.phase.prepare
	return isStored || !p.tx.AtLeastVersion(clusterversion.StoredIDsOnly)
}

// recordUniqueID adds m's unique ID to Seen, and schedules the deletion of its bucket.
func (p *publishPlan) recordUniqueID(m *routedMessage) {
	window := p.dedupe.window
	if m.message.UniqueID == "" || window == 0 {
		return
	}
	row := binary.BigEndian.AppendUint64(m.id.Append(make([]byte, 0, stored.IdBytes+8)), p.wall)
	p.tx.Put(Seen, p.dedupe.key(p.wall/window, m.message.UniqueID), row)
	end := (p.wall/window + 2) * window
	p.tx.Put(Due, DueKey(end, dueSeen, p.dedupe.bucketPrefix(p.wall/window)), nil)
}
