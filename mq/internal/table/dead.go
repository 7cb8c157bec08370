package table

import (
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// DeadLetter is a row of Dead: a message that could not be delivered.
type DeadLetter struct {
	Reason   string
	Time     uint64 // Unix milliseconds
	Attempts uint64
	Past     []Attempt
	Priority uint64
	Topic    string
	Message  []byte // as EncodeMessage made it; not stored here if Body is set
	Sent     uint64 // Unix milliseconds of the publish
	Body     uint64 // as in Entry; the body has the ID of the dead letter
}

// Fields defines the stored encoding.
func (d *DeadLetter) Fields(c *record.Codec) {
	c.String(&d.Reason)
	c.Uint(&d.Time)
	c.Uint(&d.Attempts)
	record.List(c, &d.Past, record.Struct[Attempt])
	c.Uint(&d.Priority)
	c.String(&d.Topic)
	c.Bytes(&d.Message)
	c.Uint(&d.Sent)
	if c.More(d.Body != 0) {
		c.Uint(&d.Body)
	}
}

// load sets Message if the dead letter refers to a body. It copies nothing.
func (d *DeadLetter) load(r state.Reader, id ID) (err error) {
	entry := Entry{Body: d.Body, ID: id, Message: d.Message}
	d.Message, err = entry.readMessage(r)
	return err
}

// release gives up the body of a dead letter that is deleted or replaced.
func (d *DeadLetter) release(tx *state.Tx, id ID) {
	if d.Body != 0 {
		releaseBody(tx, d.Body, id, false)
	}
}

func deadKey(group uint64, id ID) []byte { return id.append(groupPrefix(group)) }

// ScanDead calls fn with the dead letters of a group from an id on, until it returns false.
func ScanDead(r state.Reader, group uint64, from ID, fn func(id ID, d DeadLetter) bool) (err error) {
	r.Scan(Dead, deadKey(group, from), after(groupPrefix(group)), func(k, v []byte) bool {
		var letter DeadLetter
		id := readID(k[prefixBytes:])
		if letter, err = record.Decode[DeadLetter](v); err == nil {
			err = letter.load(r, id)
		}
		return err == nil && fn(id, letter)
	})
	return err
}

// GetDead gives one dead letter.
func GetDead(r state.Reader, group uint64, id ID) (DeadLetter, bool, error) {
	letter, there, err := readRow[DeadLetter](r, Dead, deadKey(group, id))
	if err == nil && there {
		err = letter.load(r, id)
	}
	return letter, there, err
}

// buryMessage takes a message out of its group, and keeps it as a dead letter if the queue
// wants that. The index has no hold of it any more.
func buryMessage(tx *state.Tx, queue *Queue, group uint64, count *Count, at slot, entry *Entry, reason string, wall uint64) error {
	key := at.key(group)
	hold, held, err := readRow[Hold](tx, Held, key)
	if err != nil {
		return err
	}

	if queue.DropDead {
		count.Dropped++
	} else {
		letter := DeadLetter{
			Reason: reason, Time: wall, Attempts: hold.Attempts, Past: hold.Past, Priority: uint64(255 - at.order), Topic: entry.Topic,
			Sent: entry.Time,
		}
		if held && !hold.Resting && (len(hold.Past) == 0 || hold.Past[len(hold.Past)-1].Time != hold.Since) {
			letter.Past = append(letter.Past, Attempt{Time: hold.Since, Member: hold.Member, Reason: reason})
		}
		if err := putDead(tx, group, count, at.ID, &letter, entry); err != nil {
			return err
		}
	}
	removeMessage(tx, count, key, entry, held)
	return nil
}

// putDead stores a dead letter with the message of an entry. Before cluster version 2 it has a copy
// of the body.
func putDead(tx *state.Tx, group uint64, count *Count, id ID, letter *DeadLetter, entry *Entry) (err error) {
	if entry.Body != 0 && tx.Budgeted() {
		letter.Body = entry.Body
		err = retainBody(tx, entry.Body, id)
	} else {
		letter.Message, err = entry.readMessage(tx)
	}
	if err != nil {
		return err
	}

	// A replay can bring the message of a dead letter again.
	before, replaces, err := readRow[DeadLetter](tx, Dead, deadKey(group, id))
	if err != nil {
		return err
	}
	if replaces {
		before.release(tx, id)
		unlistDead(tx, group, count, id, before.Time)
	} else {
		count.Dead++
	}

	tx.Put(Dead, deadKey(group, id), record.Encode(letter))
	if tx.Budgeted() {
		if replaces {
			count.Dropped++
		}
		listDead(tx, group, count, id, letter.Time, entry.Bytes)
	}
	return nil
}

// dropDead deletes the first dead letters of a deleted group, and reports whether those were all.
func dropDead(tx *state.Tx, group uint64) (all bool, err error) {
	prefix, dropped := groupPrefix(group), 0
	all = true
	tx.Scan(Dead, prefix, after(prefix), func(k, v []byte) bool {
		if all = dropped < chunk && !tx.OverBudget(); !all {
			return false
		}
		var letter DeadLetter
		if letter, err = record.Decode[DeadLetter](v); err != nil {
			return false
		}

		tx.DeleteFound(Dead, k)
		tx.Spend(len(v) + int(sizeOf(tx, letter.Body, readID(k[prefixBytes:]))))
		letter.release(tx, readID(k[prefixBytes:]))
		dropped++
		return true
	})
	return all, err
}

// Redrive is the payload of KindRedrive: dead letters go back into their group.
type Redrive struct {
	Queue, Group string
	IDs          []ID   // none: the oldest ones
	Most         uint64 // of the oldest ones
	Message      []byte // in place of what it was, for a single one; nil keeps it
	Drop         bool   // delete them instead
}

// Fields defines the stored encoding.
func (p *Redrive) Fields(c *record.Codec) {
	c.String(&p.Queue)
	c.String(&p.Group)
	record.List(c, &p.IDs, record.Struct[ID])
	c.Uint(&p.Most)
	c.Bytes(&p.Message)
	c.Bool(&p.Drop)
}

// Moved is the result of commands that move or delete many messages.
type Moved struct {
	Count uint64
	More  bool // the same command again does the rest
}

// Fields defines the stored encoding.
func (m *Moved) Fields(c *record.Codec) {
	c.Uint(&m.Count)
	c.Bool(&m.More)
}

func applyRedrive(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Redrive](cmd.Payload)
	if err != nil {
		return nil, err
	}
	queue, group, err := findGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}

	ids, more := p.IDs, false
	if len(ids) == 0 {
		ids, more, err = oldestDead(tx, group.Number, min(p.Most, chunk))
		if err != nil {
			return nil, err
		}
	}
	count := readCount(tx, group.Number)
	moved := Moved{More: more}
	for _, id := range ids {
		if tx.OverBudget() {
			moved.More = true
			break
		}
		letter, there, err := GetDead(tx, group.Number, id)
		if err != nil {
			return nil, err
		}
		if !there {
			continue
		}
		if err := p.checkRoom(tx, target{group: group.Number, queue: &queue}, &count, id, &letter); err != nil {
			if moved.Count == 0 {
				return nil, err
			}
			moved.More = true // a rejected command changes nothing, so the next one reports it
			break
		}

		unlistDead(tx, group.Number, &count, id, letter.Time)
		tx.DeleteFound(Dead, deadKey(group.Number, id))
		tx.Spend(len(letter.Message))
		count.Dead--
		if p.Message != nil || p.Drop {
			letter.release(tx, id)
			letter.Body, letter.Message = 0, p.Message
		}
		if !p.Drop {
			if err := revive(tx, cmd, &queue, group.Number, &count, id, &letter); err != nil {
				return nil, err
			}
		} else if tx.Budgeted() {
			count.Dropped++
		}
		moved.Count++
	}
	if moved.Count == 0 {
		return record.Encode(&moved), nil
	}
	count.write(tx, group.Number)
	emitReady(tx, group.Number)
	action := "redrive"
	if p.Drop {
		action = "drop"
	}
	noteMessages(tx, p.Queue, p.Group, action, moved.Count)
	return record.Encode(&moved), nil
}

// checkRoom rejects a dead letter that does not fit into its group. That holds for drop_oldest too,
// which would drop the very message that is redriven.
func (p *Redrive) checkRoom(tx *state.Tx, to target, count *Count, id ID, letter *DeadLetter) error {
	if p.Drop || !tx.Budgeted() {
		return nil
	}
	if _, replayed := tx.Get(Messages, slot{orderOfPriority(letter.Priority), id}.key(to.group)); replayed {
		return nil
	}

	message := letter.Message
	if p.Message != nil {
		message = p.Message
	}
	messages, bytes := count.Used()
	return checkFits(tx, to, messages+1, bytes+uint64(len(message)))
}

func oldestDead(tx *state.Tx, group, most uint64) (ids []ID, more bool, err error) {
	err = ScanDead(tx, group, ID{}, func(id ID, _ DeadLetter) bool {
		if more = uint64(len(ids)) == most; !more {
			ids = append(ids, id)
		}
		return !more
	})
	return ids, more, err
}

// revive puts a dead letter back into its group alone, with all deliveries before it. The entry
// takes over its reference to the body.
func revive(tx *state.Tx, cmd *command.Command, queue *Queue, group uint64, count *Count, id ID, letter *DeadLetter) error {
	m, err := DecodeMessage(letter.Message)
	if err != nil {
		return err
	}
	topic, _ := topology(tx).GetTopic(letter.Topic)
	entry := Entry{
		Time: letter.Sent, Order: m.orderOf(topic.OrderBy), Topic: letter.Topic, Bytes: uint64(len(letter.Message)), Message: letter.Message,
	}
	at := slot{order: orderOfPriority(letter.Priority), ID: id}
	if _, there := tx.Get(Messages, at.key(group)); there {
		letter.release(tx, id)
		if tx.Budgeted() {
			count.Dropped++
		}
		return nil // a replay has brought it already
	}
	if tx.Budgeted() {
		tx.Delete(Held, at.key(group)) // of a replay that was acknowledged and not released
	}

	if letter.Body == 0 && len(letter.Message) > inlineBytes && tx.Budgeted() {
		// The message may differ from the one that the topic has under this ID, so the group owns it.
		letter.Body = group
		putBody(tx, group, id, letter.Message, Ref{Rows: 1, Time: letter.Sent})
	}
	if letter.Body != 0 {
		entry.Body, entry.ID, entry.Message = letter.Body, id, nil
	}
	putEntry(tx, target{group: group, ttl: queue.TTL, queue: queue}, at, &entry, &m, uint64(cmd.Time)/1e6)
	count.Messages++
	count.Bytes += entry.Bytes
	return nil
}
