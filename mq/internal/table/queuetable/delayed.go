package queuetable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// DelayedFor indexes the delayed messages of each group in publish order. A full group can thus drop its
// oldest delayed message without changing the row of Delayed that it shares with other groups. An owner
// is the number of a group, or of the topic if no group waits for the message.

func delayedKey(owner uint64, id stored.ID) []byte { return id.Append(stored.GroupPrefix(owner)) }

func indexDelayed(tx *state.Tx, owner uint64, count *Count, id stored.ID) {
	tx.Put(DelayedFor, delayedKey(owner, id), nil)
	count.DelayedListed++
}

func isDelayedFor(tx *state.Tx, owner uint64, id stored.ID) bool {
	_, listed := tx.Get(DelayedFor, delayedKey(owner, id))
	return listed
}

func (d *DelayedMessage) subtractFrom(count *Count) {
	count.Delayed--
	count.Bytes -= uint64(len(d.Message))
	if d.Listed {
		count.DelayedListed--
	}
}

// release removes a due or cancelled message from DelayedFor and from its owners' counters. It returns
// the groups that were still waiting for it.
func (d *DelayedMessage) release(tx *state.Tx, changed *countCache, id stored.ID) (groups []uint64) {
	owners := d.Groups
	if d.Listed {
		owners = append(slices.Clip(owners), d.Number)
	}

	for _, owner := range owners {
		if d.Listed {
			if !isDelayedFor(tx, owner, id) {
				continue
			}
			tx.DeleteFound(DelayedFor, delayedKey(owner, id))
		}
		if !topology.OwnerExists(tx, owner) {
			continue
		}

		d.subtractFrom(changed.get(tx, owner))
		if owner != d.Number {
			groups = append(groups, owner)
		}
	}

	if d.Unrouted {
		d.leaveExchange(tx, changed)
	}
	return groups
}

// dropDelayed drops a delayed message from one full group.
func dropDelayed(tx *state.Tx, group uint64, count *Count, id stored.ID) error {
	if _, err := withdrawDelayed(tx, group, count, id); err != nil {
		return err
	}
	count.drop(tx, DropQueueFull)
	return nil
}

// withdrawDelayed takes a delayed message from one group, and returns it. If no other group waits for it, the message
// is deleted, unless its topic retains messages for replay and is within the limits for unrouted messages.
func withdrawDelayed(tx *state.Tx, group uint64, count *Count, id stored.ID) (DelayedMessage, error) {
	d, err := readIndexedDelayed(tx, id)
	if err != nil {
		return d, err
	}

	tx.DeleteFound(DelayedFor, delayedKey(group, id))
	d.subtractFrom(count)
	for _, other := range slices.Backward(d.Groups) { // groups evict in order, so the last is most likely to still have it
		if isDelayedFor(tx, other, id) {
			return d, nil
		}
	}

	size := uint64(len(d.Message))
	topic, _ := topology.Of(tx).TopicByNumber(d.Number)
	if unrouted := StoredCount(tx, d.Number); topic.Keeps() && unrouted.FitsUnrouted(size) {
		indexDelayed(tx, d.Number, &unrouted, id)
		unrouted.Delayed++
		unrouted.Bytes += size
		unrouted.write(tx, d.Number)
		return d, nil
	}

	tx.DeleteFound(Delayed, id.Append(nil))
	tx.Delete(Due, DueKey(d.At, dueDelivery, id.Append(nil)))
	tx.Spend(len(d.Message))
	return d, nil
}

// readIndexedDelayed reads the message that a row of DelayedFor names.
func readIndexedDelayed(r state.Reader, id stored.ID) (DelayedMessage, error) {
	d, present, err := statetable.Read[DelayedMessage](r, Delayed, id.Append(nil))
	if err == nil && !present {
		err = errs.Damaged("a delayed message", "%d-%d is indexed but missing", id.Revision, id.Place)
	}
	return d, err
}

// DelayedMessage is a row of Delayed: a message that is not due yet.
type DelayedMessage struct {
	At       uint64 // Unix milliseconds
	Topic    string
	Number   uint64 // topic number
	Time     uint64 // publish time in Unix milliseconds
	Order    uint64
	Priority uint64
	Groups   []uint64
	Message  []byte
	Listed   bool // DelayedFor records which of Groups still wait for the message
	Relative bool // At results from a delay

	Unrouted   bool     // it waits in a delayed exchange, and has no Groups
	Owed       []uint64 // see republish
	NeedsQueue bool     // see routedMessage
}

// DueAt returns when the message is delivered. A time that its producer chose does not follow the clock back.
func (d *DelayedMessage) DueAt(r state.Reader) uint64 {
	if d.Relative {
		return stored.DueAt(r, d.Time, d.At)
	}
	return d.At
}

// Fields defines the stored encoding.
func (d *DelayedMessage) Fields(c *record.Codec) {
	c.Uint(&d.At)
	c.String(&d.Topic)
	c.Uint(&d.Number)
	c.Uint(&d.Time)
	c.Uint(&d.Order)
	c.Uint(&d.Priority)
	record.List(c, &d.Groups, (*record.Codec).Uint)
	c.Bytes(&d.Message)
	if c.More(d.Listed) {
		c.Bool(&d.Listed)
	}
	if c.More(d.Relative || d.Unrouted) {
		c.Bool(&d.Relative)
	}
	if c.More(d.Unrouted) {
		c.Bool(&d.Unrouted)
		record.List(c, &d.Owed, (*record.Codec).Uint)
	}
	if c.More(d.NeedsQueue) {
		c.Bool(&d.NeedsQueue)
	}
}

// ScanDelayed calls fn for each delayed message, starting at from, until fn returns false.
func ScanDelayed(r state.Reader, from stored.ID, fn func(id stored.ID, d DelayedMessage) bool) error {
	return statetable.Scan(r, Delayed, from.Append(nil), nil, func(k []byte, d DelayedMessage) bool { return fn(stored.ReadID(k), d) })
}

// ScanDelayedFor is ScanDelayed for the messages that one group waits for.
func ScanDelayedFor(r state.Reader, group uint64, from stored.ID, fn func(id stored.ID, d DelayedMessage) bool) (err error) {
	r.Scan(DelayedFor, delayedKey(group, from), stored.PrefixEnd(stored.GroupPrefix(group)), func(key, _ []byte) bool {
		id := stored.ReadID(key[stored.PrefixBytes:])
		var d DelayedMessage
		d, err = readIndexedDelayed(r, id)
		return err == nil && fn(id, d)
	})
	return err
}

// storeDelayed stores a message for later delivery. Like any other message, it is routed when it is published.
func (p *publishPlan) storeDelayed(m *routedMessage) {
	listed := p.tx.AtLeastVersion(clusterversion.DelayedMessageIndex)
	if len(m.targets) == 0 && !(listed && p.topic.Keeps()) {
		return
	}

	d := DelayedMessage{
		At: p.due, Topic: m.topic, Number: p.topic.Number, Time: p.wall, Order: m.message.OrderingHash(p.topic.OrderBy),
		Priority: uint64(m.message.Priority), Message: m.bytes, Listed: listed, Relative: p.relative,
	}
	for _, to := range m.targets {
		d.Groups = append(d.Groups, to.group)
	}
	if listed {
		for _, owner := range p.owners(m) {
			indexDelayed(p.tx, owner, p.counts.get(p.tx, owner), m.id)
		}
	}

	key := m.id.Append(nil)
	p.tx.Put(Delayed, key, record.Encode(&d))
	p.tx.Put(Due, DueKey(d.At, dueDelivery, key), nil)
}

// deliverDelayed moves a delayed message into the groups that still wait for it, and adds it to the
// retained messages if its topic retains any.
func (r *dueRunner) deliverDelayed(at uint64, id stored.ID) error {
	d, present, err := statetable.Read[DelayedMessage](r.tx, Delayed, id.Append(nil))
	if err != nil || !present || Postpone(r.tx, d.DueAt(r.tx), r.now, dueDelivery, id.Append(nil)) {
		return err
	}
	r.tx.Spend(len(d.Message))
	if d.Unrouted {
		r.publishes = append(r.publishes, DueKey(at, dueDelivery, id.Append(nil)))
		return nil
	}

	r.tx.DeleteFound(Delayed, id.Append(nil))
	m, err := stored.DecodeMessage(d.Message)
	if err != nil {
		return err
	}

	entry := Entry{Time: d.Time, Order: d.Order, Topic: d.Topic, Bytes: uint64(len(d.Message)), Message: d.Message}
	groups := d.release(r.tx, &r.counts, id)
	topic, _ := topology.Of(r.tx).TopicByNumber(d.Number)
	if topic.Stream != nil && topic.Stream.Retains(len(groups) > 0 && d.Topic == topic.Stream.Name) {
		entry.Body = d.Number
		entry.ID = id
		entry.Message = nil
		putBody(r.tx, d.Number, id, d.Message, Ref{Rows: uint64(len(groups)), Kept: true, Time: d.Time, Due: r.now})
		stream := openStream(r.tx, &topic)
		stream.add(r.now, arrival{id: id, message: &m, kept: true})
		stream.scheduleCheck(r.now+1, r.now)
	} else if topic.Stream == nil && topic.Keeps() && r.tx.AtLeastVersion(clusterversion.DelayedMessageIndex) {
		entry.Body = d.Number
		entry.ID = id
		entry.Message = nil
		putBody(r.tx, d.Number, id, d.Message, Ref{Rows: uint64(len(groups)), Kept: true, Time: d.Time, Due: r.now})
		plan := publishPlan{publishBatch: &publishBatch{tx: r.tx, wall: r.now}, topic: topic, messages: []routedMessage{{id: id, bytes: d.Message}}}
		plan.appendToLog(&plan.messages[0])
		plan.trimLog()
	} else if len(groups) > 1 || (len(groups) == 1 && len(d.Message) > MaxInlineBytes && r.tx.AtLeastVersion(clusterversion.SharedBodies)) {
		entry.Body = d.Number
		entry.ID = id
		entry.Message = nil
		putBody(r.tx, d.Number, id, d.Message, Ref{Rows: uint64(len(groups)), Time: d.Time})
	}
	for _, group := range groups {
		count := r.counts.get(r.tx, group)
		count.Messages++
		count.Bytes += entry.Bytes
		queue := topology.QueueOf(r.tx, group)
		putEntry(r.tx, target{group: group, queue: &queue}, count, slotOf(&queue, &m, id), &entry, &m, r.now)
		r.markForEviction(&queue, group)
	}
	return nil
}

// Cancel is the payload of KindCancel, which deletes delayed messages before they are due.
type Cancel struct {
	Topic string
	IDs   []stored.ID
	Queue string // replaces Topic for messages that were published straight to a queue
}

// Fields defines the stored encoding.
func (p *Cancel) Fields(c *record.Codec) {
	c.String(&p.Topic)
	record.List(c, &p.IDs, record.Struct[stored.ID])
	record.Tagged(c, 23, clusterversion.QueueDeduplication, &p.Queue, (*record.Codec).String)
}

// scope returns the topic or the queue that the messages must have been published to.
func (p *Cancel) scope(tx *state.Tx) (dedupeScope, error) {
	if p.Queue != "" {
		return dedupeScopeOfQueue(tx, p.Queue)
	}

	topic, ok := topology.Of(tx).GetTopic(p.Topic)
	if !ok {
		return dedupeScope{}, topology.NotFound("topic", p.Topic)
	}
	return dedupeScopeOfTopic(&topic), nil
}

// checkCancelStep fails a cross-service transaction whose cancel step found no delayed message.
func checkCancelStep(cmd *command.Command, result []byte) error {
	moved, err := record.Decode[BatchResult](result)
	if err == nil && moved.Count == 0 {
		err = errs.New(errs.NotFound, "id: no such delayed message; it was already delivered or cancelled").With(errs.Detail{Field: "id"})
	}
	return err
}

func applyCancel(tx *state.Tx, p Cancel) ([]byte, error) {
	scope, err := p.scope(tx)
	if err != nil {
		return nil, err
	}

	var moved BatchResult
	for _, id := range p.IDs {
		d, present, err := statetable.Read[DelayedMessage](tx, Delayed, id.Append(nil))
		if err != nil {
			return nil, err
		}
		if !present || d.Number != scope.topic || d.Queue() != scope.queue {
			continue
		}

		tx.DeleteFound(Delayed, id.Append(nil))
		tx.Delete(Due, DueKey(d.At, dueDelivery, id.Append(nil)))
		var changed countCache
		groups := d.release(tx, &changed, id)
		if tx.AtLeastVersion(clusterversion.BalancedCounters) {
			for _, group := range groups {
				changed.get(tx, group).drop(tx, DropCancelled)
			}
			if err := scope.forgetUniqueID(tx, id, d.Message); err != nil {
				return nil, err
			}
		}
		changed.write(tx, false /* ready */)
		moved.Count++
	}
	return record.Encode(&moved), nil
}
