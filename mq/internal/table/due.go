package table

import (
	"encoding/binary"
	"slices"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// What a row of Due is about. Its key holds the key of the thing.
const (
	dueDelivery byte = iota // a delayed message: revision, place
	dueAsk                  // a prepared message: revision, place
	dueExpiry               // messages of a group
	dueSeen                 // ids of a topic's window
	dueForget               // a message that was acknowledged and never released
	dueLog                  // what a topic keeps by age
	dueOverflow             // a group that drops its oldest messages and is still over its limit
	dueMessage              // the TTL of one message: its key
	dueDead                 // dead letters of a group
	dueAlias                // a row of Aliases
)

// The same for streams.
const (
	dueStream        byte = 0x40 + iota // the limits of a stream: its name
	dueStreamMessage                    // the TTL of a stream's message: revision, place, the stream's name
	dueFill                             // a consumer's group that lacks kept messages
)

func dueKey(at uint64, what byte, key []byte) []byte {
	b := make([]byte, 0, 9+len(key))
	return append(append(binary.BigEndian.AppendUint64(b, at), what), key...)
}

// dueSoon is the delay in milliseconds below which a publish wakes the leader's loop. Its ticks find
// the others in time.
const dueSoon = 1_000

// NextDue gives the first moment, in Unix milliseconds, at which something comes up.
func NextDue(r state.Reader) (at uint64, ok bool) {
	r.Scan(Due, nil, nil, func(k, _ []byte) bool {
		at, ok = binary.BigEndian.Uint64(k), true
		return false
	})
	return at, ok
}

// Come is the payload of KindCome: what is due at a moment of the leader's clock.
type Come struct{ Now uint64 }

// Fields defines the stored encoding.
func (c *Come) Fields(codec *record.Codec) { codec.Uint(&c.Now) }

func applyCome(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Come](cmd.Payload)
	if err != nil {
		return nil, err
	}

	due := coming{tx: tx, cmd: cmd, now: p.Now}
	var rows [][]byte
	var moved Moved
	tx.Scan(Due, nil, dueKey(p.Now+1, 0, nil), func(k, _ []byte) bool {
		if moved.More = len(rows) == chunk; !moved.More {
			rows = append(rows, k)
		}
		return !moved.More
	})
	for _, row := range rows {
		if tx.OverBudget() {
			moved.More = true
			break
		}
		done, err := due.handle(row[8], row[9:])
		if err != nil {
			return nil, err
		}
		if done {
			tx.Delete(Due, row) // its handler may have done that
		}
		moved.More = moved.More || !done
		moved.Count++
	}
	if err := due.flush(); err != nil {
		return nil, err
	}
	room := eviction{tx: tx, now: p.Now}
	for _, group := range due.crowded {
		queue := queueOf(tx, group)
		if err := room.dropOldest(&queue, group); err != nil {
			return nil, err
		}
	}
	return record.Encode(&moved), nil
}

// coming handles what has come up.
type coming struct {
	tx     *state.Tx
	cmd    *command.Command
	now    uint64
	counts counts
	// crowded are the groups with new messages whose queue drops old ones at a limit.
	crowded []uint64
}

// flush stores the counts.
func (c *coming) flush() error {
	if err := c.counts.limitDead(c.tx); err != nil {
		return err
	}
	c.counts.write(c.tx, true)
	c.counts = nil
	return nil
}

func (c *coming) handle(what byte, key []byte) (done bool, err error) {
	switch what {
	case dueDelivery:
		return true, c.deliver(readID(key))
	case dueAsk:
		return true, c.ask(readID(key))
	case dueExpiry:
		if err := c.flush(); err != nil { // the sweep has figures of its own
			return false, err
		}
		return sweep(c.tx, c.cmd, readGroup(key))
	case dueMessage:
		return true, c.expire(key)
	case dueDead:
		return c.expireDead(readGroup(key))
	case dueAlias:
		return true, c.expireAlias(key)
	case dueSeen:
		return c.expireSeen(key), nil
	case dueForget:
		if hold, there, err := readRow[Hold](c.tx, Held, key); err != nil || there && hold.Acked {
			c.tx.Delete(Held, key)
			return true, err
		}
		return true, nil
	case dueLog:
		return trimAge(c.tx, readGroup(key), c.now), nil
	case dueStream, dueStreamMessage, dueFill:
		return c.handleStream(what, key)
	case dueOverflow:
		queue := queueOf(c.tx, readGroup(key))
		c.noteCrowded(&queue, readGroup(key))
		return true, nil
	}
	return false, errs.Damaged("a timer record", "unknown kind %d", what)
}

// deleteSome deletes the first rows of a range and tells whether that were all.
func deleteSome(tx *state.Tx, t state.TableID, start, end []byte) (all bool) {
	var keys [][]byte
	all = true
	tx.Scan(t, start, end, func(k, _ []byte) bool {
		if all = len(keys) < chunk; all {
			keys = append(keys, k)
		}
		return all
	})
	for _, key := range keys {
		tx.DeleteFound(t, key)
	}
	return all
}

// Delay is a row of Delayed: a message that was routed and is not due yet.
type Delay struct {
	At       uint64 // Unix milliseconds
	Topic    string
	Number   uint64 // of the topic
	Time     uint64 // of the publish
	Order    uint64
	Priority uint64
	Groups   []uint64
	Message  []byte
	Listed   bool // DelayedFor says which of the groups still wait for it
}

// Fields defines the stored encoding.
func (d *Delay) Fields(c *record.Codec) {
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
}

// ScanDelayed calls fn with the delayed messages from an id on, until it returns false.
func ScanDelayed(r state.Reader, from ID, fn func(id ID, d Delay) bool) (err error) {
	r.Scan(Delayed, from.append(nil), nil, func(k, v []byte) bool {
		var delay Delay
		delay, err = record.Decode[Delay](v)
		return err == nil && fn(readID(k), delay)
	})
	return err
}

// delay keeps a message for later. Its groups are those of now, as of any other message.
func (p *publishing) delay(m *routed) {
	listed := p.tx.Budgeted()
	if len(m.targets) == 0 && !(listed && p.topic.Keeps()) {
		return
	}

	d := Delay{
		At: p.due, Topic: m.topic, Number: p.topic.Number, Time: p.wall, Order: m.message.orderOf(p.topic.OrderBy),
		Priority: uint64(m.message.Priority), Message: m.bytes, Listed: listed,
	}
	for _, to := range m.targets {
		d.Groups = append(d.Groups, to.group)
	}
	if listed {
		for _, owner := range p.owners(m) {
			listDelayed(p.tx, owner, p.counts.of(p.tx, owner), m.id)
		}
	}

	key := m.id.append(nil)
	p.tx.Put(Delayed, key, record.Encode(&d))
	p.tx.Put(Due, dueKey(d.At, dueDelivery, key), nil)
}

// deliver puts a delayed message into its groups.
func (c *coming) deliver(id ID) error {
	d, there, err := readRow[Delay](c.tx, Delayed, id.append(nil))
	if err != nil || !there {
		return err
	}
	c.tx.DeleteFound(Delayed, id.append(nil))
	c.tx.Spend(len(d.Message))
	m, err := DecodeMessage(d.Message)
	if err != nil {
		return err
	}

	at := slot{order: orderOfPriority(d.Priority), ID: id}
	entry := Entry{Time: d.Time, Order: d.Order, Topic: d.Topic, Bytes: uint64(len(d.Message)), Message: d.Message}
	groups := d.release(c.tx, &c.counts, id)
	topic, _ := topology(c.tx).topicByNumber(d.Number)
	if topic.Stream != nil && topic.Stream.retains(len(groups) > 0 && d.Topic == topic.Stream.Name) {
		entry.Body, entry.ID, entry.Message = d.Number, at.ID, nil
		putBody(c.tx, d.Number, at.ID, d.Message, Ref{Rows: uint64(len(groups)), Kept: true, Time: d.Time, Due: c.now})
		stream := openStream(c.tx, &topic)
		stream.add(c.now, arrival{id, &m, true})
		stream.checkAt(c.now+1, c.now)
	} else if topic.Stream == nil && topic.Keeps() && c.tx.Budgeted() {
		entry.Body, entry.ID, entry.Message = d.Number, at.ID, nil
		putBody(c.tx, d.Number, at.ID, d.Message, Ref{Rows: uint64(len(groups)), Kept: true, Time: d.Time, Due: c.now})
		keep := publishing{tx: c.tx, topic: topic, wall: c.now, messages: []routed{{id: id, bytes: d.Message}}}
		keep.log(&keep.messages[0])
		keep.trimLog()
	} else if len(groups) > 1 || len(groups) == 1 && len(d.Message) > inlineBytes && c.tx.Budgeted() {
		entry.Body, entry.ID, entry.Message = d.Number, at.ID, nil
		putBody(c.tx, d.Number, at.ID, d.Message, Ref{Rows: uint64(len(groups)), Time: d.Time})
	}
	for _, group := range groups {
		count := c.counts.of(c.tx, group)
		count.Messages++
		count.Bytes += entry.Bytes
		queue := queueOf(c.tx, group)
		putEntry(c.tx, target{group: group, ttl: queue.TTL, queue: &queue}, at, &entry, &m, c.now)
		c.noteCrowded(&queue, group)
	}
	return nil
}

func (c *coming) noteCrowded(queue *Queue, group uint64) {
	if queue.DropOldest && !slices.Contains(c.crowded, group) {
		c.crowded = append(c.crowded, group)
	}
}

// exists tells whether a group has not been deleted.
func exists(tx *state.Tx, group uint64) bool {
	_, ok := topology(tx).GetGroupByNumber(group)
	return ok
}

// Cancel is the payload of KindCancel.
type Cancel struct {
	Topic string
	IDs   []ID
}

// Fields defines the stored encoding.
func (p *Cancel) Fields(c *record.Codec) {
	c.String(&p.Topic)
	record.List(c, &p.IDs, record.Struct[ID])
}

// judgeCancel refuses a transaction over services in which a message is no longer delayed.
func judgeCancel(cmd *command.Command, result []byte) error {
	moved, err := record.Decode[Moved](result)
	if err == nil && moved.Count == 0 {
		err = errs.New(errs.NotFound, "id: no such delayed message; it was already delivered or cancelled").With(errs.Detail{Field: "id"})
	}
	return err
}

func applyCancel(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Cancel](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, ok := topology(tx).GetTopic(p.Topic)
	if !ok {
		return nil, missing("topic", p.Topic)
	}

	var moved Moved
	for _, id := range p.IDs {
		d, there, err := readRow[Delay](tx, Delayed, id.append(nil))
		if err != nil {
			return nil, err
		}
		if !there || d.Number != topic.Number {
			continue
		}

		tx.DeleteFound(Delayed, id.append(nil))
		tx.Delete(Due, dueKey(d.At, dueDelivery, id.append(nil)))
		var changed counts
		groups := d.release(tx, &changed, id)
		if tx.Budgeted() {
			for _, group := range groups {
				changed.of(tx, group).Dropped++
			}
			if err := forgetID(tx, &topic, id, d.Message); err != nil {
				return nil, err
			}
		}
		changed.write(tx, false)
		moved.Count++
	}
	return record.Encode(&moved), nil
}

// Sweep is the payload of KindSweep.
type Sweep struct{ Group uint64 }

// Fields defines the stored encoding.
func (s *Sweep) Fields(c *record.Codec) { c.Uint(&s.Group) }

func applySweep(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Sweep](cmd.Payload)
	if err != nil {
		return nil, err
	}
	all, err := sweep(tx, cmd, p.Group)
	return record.Encode(&Moved{More: !all}), err
}

// sweep ends the messages of a group whose last delivery has failed, and the expired ones
// that stand first. It is a take of nothing.
func sweep(tx *state.Tx, cmd *command.Command, group uint64) (all bool, err error) {
	if !exists(tx, group) {
		return true, nil
	}
	t := taking{tx: tx, cmd: cmd, work: workOf(tx), queue: queueOf(tx, group), group: group, count: readCount(tx, group)}
	t.begin()
	if err := t.run(nil); err != nil {
		return false, err
	}
	return !t.exhausted(), nil
}
