package queuetable

import (
	"encoding/binary"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// slot is a message's position in the delivery order of a group. It is the part of the row key after the
// group number.
type slot struct {
	rank byte // 255 - priority, so that higher priorities sort first
	stored.ID
}

// slotOf returns the slot of a message in the queue, which limits its priority.
func slotOf(q *topology.Queue, m *stored.Message, id stored.ID) slot {
	limit := uint8(stored.MaxPriority)
	if q.AMQP != nil {
		limit = q.AMQP.MaxPriority
	}
	return slot{rankOfPriority(uint64(min(m.Priority, limit))), id}
}

func (s slot) priority() uint64 { return uint64(255 - s.rank) }

func (s slot) less(t slot) bool {
	if s.rank != t.rank {
		return s.rank < t.rank
	}
	return s.ID.Less(t.ID)
}

const entryKeyBytes = stored.PrefixBytes + 1 + stored.IdBytes

func (s slot) key(group uint64) []byte { return s.appendKey(make([]byte, 0, entryKeyBytes), group) }

func (s slot) appendKey(b []byte, group uint64) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(group))
	return s.Append(append(b, s.rank))
}

func readSlot(key []byte) slot {
	return slot{rank: key[stored.PrefixBytes], ID: stored.ReadID(key[stored.PrefixBytes+1:])}
}

// MessageID returns the ID in a key of Messages or Held.
func MessageID(key []byte) stored.ID { return readSlot(key).ID }

// Entry is a row of Messages: one message in one group. The message is stored either inline or in Bodies.
type Entry struct {
	Time    uint64 // publish time in Unix milliseconds
	Expires uint64 // Unix milliseconds, 0 for never
	Order   uint64 // hash of the ordering key, 0 for none
	Topic   string
	Body    uint64    // number of the topic or group that owns the message in Bodies; 0 if inline
	ID      stored.ID // the message's ID in Bodies
	Bytes   uint64    // size of the encoded message
	Message []byte    // the inline message, encoded by EncodeMessage

	DataBytes uint64 // size of the message's Data if countsDataBytes, otherwise 0
	Due       uint64 // Unix milliseconds at which a delay, a redrive or a replay put it into the group; otherwise 0
}

const (
	entryExpires = 1 << iota
	entryOrdered
	entryExternalBody
	entryDataBytes
	entryDue
)

// maxEncodedSize returns the buffer capacity to reserve for append.
func (e *Entry) maxEncodedSize() int { return 28 + len(e.Topic) + max(len(e.Message), 20) }

func (e *Entry) append(b []byte) []byte {
	flags := byte(0)
	if e.Expires != 0 {
		flags |= entryExpires
	}
	if e.Order != 0 {
		flags |= entryOrdered
	}
	if e.Body != 0 {
		flags |= entryExternalBody
	}
	if e.DataBytes != 0 {
		flags |= entryDataBytes
	}
	if e.Due != 0 {
		flags |= entryDue
	}

	b = record.AppendUints(append(b, flags), e.Time)
	if e.Expires != 0 {
		b = record.AppendUints(b, e.Expires)
	}
	if e.Order != 0 {
		b = binary.BigEndian.AppendUint64(b, e.Order)
	}
	if e.DataBytes != 0 {
		b = record.AppendUints(b, e.DataBytes)
	}
	if e.Due != 0 {
		b = record.AppendUints(b, e.Due)
	}
	b = record.AppendBytes(b, e.Topic)
	if e.Body != 0 {
		return record.AppendUints(b, e.Body, e.ID.Revision, uint64(e.ID.Place), e.Bytes)
	}
	return append(b, e.Message...)
}

func DecodeEntry(b []byte) (e Entry, err error) {
	err = e.decode(b)
	return e, err
}

// decode overwrites e. It allocates only if the topic changes.
func (e *Entry) decode(b []byte) error {
	*e = Entry{Topic: e.Topic}
	r := record.NewReader(b)
	flags := r.Flags(entryExpires | entryOrdered | entryExternalBody | entryDataBytes | entryDue)
	e.Time = r.Uint()
	if flags&entryExpires != 0 {
		e.Expires = r.Uint()
	}
	if flags&entryOrdered != 0 {
		if hash := r.Take(8); len(hash) == 8 {
			e.Order = binary.BigEndian.Uint64(hash)
		}
	}
	if flags&entryDataBytes != 0 {
		e.DataBytes = r.Uint()
	}
	if flags&entryDue != 0 {
		e.Due = r.Uint()
	}

	e.Topic = r.StringLike(e.Topic)
	if flags&entryExternalBody != 0 {
		var place uint64
		r.Uints(&e.Body, &e.ID.Revision, &place, &e.Bytes)
		e.ID.Place = uint32(place)
	} else {
		e.Message = r.Rest()
		e.Bytes = uint64(len(e.Message))
	}

	return r.Err("a queue entry")
}

// readMessage returns the entry's encoded message, from Bodies if it is not inline.
func (e *Entry) readMessage(r state.Reader) ([]byte, error) {
	if e.Body == 0 {
		return e.Message, nil
	}
	body, ok := r.Get(Bodies, stored.BodyKey(e.Body, e.ID))
	if !ok {
		return nil, missingBody(e.Body, e.ID)
	}
	return body, nil
}

func missingBody(topic uint64, id stored.ID) error {
	return errs.Damaged("a message", "the body %d of topic %d is missing", id.Revision, topic)
}

// Ref is a row of Refs: the reference count of a message in Bodies.
type Ref struct {
	Rows uint64 // references from entries and dead letters
	Kept bool   // the topic retains the message for replay
	Time uint64 // publish time in Unix milliseconds
	Due  uint64 // when a retained message's delay ended; 0 if it had none
}

// keptSince returns when the topic began to keep the message.
func (r *Ref) keptSince() uint64 { return max(r.Time, r.Due) }

// Fields defines the stored encoding.
func (r *Ref) Fields(c *record.Codec) {
	c.Uint(&r.Rows)
	c.Bool(&r.Kept)
	c.Uint(&r.Time)
	if c.More(r.Due != 0) {
		c.Uint(&r.Due)
	}
}

// putBody stores a message in Bodies with its initial references.
func putBody(tx *state.Tx, topic uint64, id stored.ID, message []byte, ref Ref) {
	key := stored.BodyKey(topic, id)
	tx.Put(Bodies, key, message)
	tx.Put(Refs, key, record.Encode(&ref))
}

// retainBody adds a reference to a stored message.
func retainBody(tx *state.Tx, topic uint64, id stored.ID) error {
	key := stored.BodyKey(topic, id)
	ref, present, err := statetable.Read[Ref](tx, Refs, key)
	if err != nil {
		return err
	}
	if !present {
		return missingBody(topic, id)
	}

	ref.Rows++
	tx.Put(Refs, key, record.Encode(&ref))
	return nil
}

// releaseBody drops one reference to a message: the topic's if topicRef is set, and a row's otherwise. It
// deletes the message with the last reference.
func releaseBody(tx *state.Tx, topic uint64, id stored.ID, topicRef bool) (deleted bool) {
	key := stored.BodyKey(topic, id)
	ref, present, err := statetable.Read[Ref](tx, Refs, key)
	if err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}
	if !present {
		return false
	}

	if topicRef {
		ref.Kept = false
	} else {
		ref.Rows--
	}
	return storeRef(tx, key, ref)
}

// storeRef updates an existing row of Refs, or deletes the row and its message if no reference is left.
func storeRef(tx *state.Tx, key []byte, ref Ref) (deleted bool) {
	if ref.Rows > 0 || ref.Kept {
		tx.Put(Refs, key, record.Encode(new(ref)))
		return false
	}
	tx.DeleteFound(Refs, key)
	tx.DeleteFound(Bodies, key)
	return true
}

// arena allocates the small keys and values of one command in blocks. The blocks double in size, so a
// command that writes few rows retains little unused memory.
type arena struct{ block []byte }

const maxArenaBlock = 4 << 10

// alloc returns an empty slice with capacity n.
func (a *arena) alloc(n int) []byte {
	if cap(a.block)-len(a.block) < n {
		a.block = make([]byte, 0, max(n, min(2*cap(a.block), maxArenaBlock)))
	}
	start := len(a.block)
	a.block = a.block[:start+n]
	return a.block[start : start : start+n]
}

func (a *arena) clone(b []byte) []byte { return append(a.alloc(len(b)), b...) }

func (a *arena) entryKey(at location) []byte { return at.appendKey(a.alloc(entryKeyBytes), at.group) }

func (a *arena) bodyKey(topic uint64, id stored.ID) []byte {
	return stored.AppendBodyKey(a.alloc(stored.BodyKeyBytes), topic, id)
}
