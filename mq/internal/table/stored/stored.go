// Package stored has the formats that all parts of the messaging state share: a message, its ID, and the
// parts of keys. It also decodes their rows and payloads.
//
// Numbers in keys are big-endian. Groups and topics take 4 bytes, times (Unix milliseconds) and revisions 8,
// and a place (a message's index in its publish) 4.
package stored

import (
	"encoding/binary"

	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ID identifies a message by the store revision of its publish and its index (Place) in that publish.
type ID struct {
	Revision uint64
	Place    uint32
}

// Fields defines the stored encoding.
func (i *ID) Fields(c *record.Codec) {
	c.Uint(&i.Revision)
	record.Uint(c, &i.Place)
}

// Next returns the smallest ID after i.
func (i ID) Next() ID { return ID{i.Revision, i.Place + 1} }

// Less reports whether i was published before j.
func (i ID) Less(j ID) bool {
	return i.Revision < j.Revision || (i.Revision == j.Revision && i.Place < j.Place)
}

// Append appends the ID as a part of a key, which sorts like less.
func (i ID) Append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, i.Revision), i.Place)
}

func ReadID(b []byte) ID {
	return ID{Revision: binary.BigEndian.Uint64(b), Place: binary.BigEndian.Uint32(b[8:])}
}

// The sizes of keys and their parts.
const (
	PrefixBytes  = 4
	IdBytes      = 12
	BodyKeyBytes = PrefixBytes + IdBytes
)

// GroupPrefix returns the key prefix of a group's rows, and TopicKey that of a topic's rows. They cannot
// collide, because groups and topics are numbered from one sequence. The prefix is also the key of a
// group's TopicReady events.
func GroupPrefix(group uint64) []byte { return binary.BigEndian.AppendUint32(nil, uint32(group)) }

func TopicKey(topic uint64) []byte { return GroupPrefix(topic) }

func ReadGroup(key []byte) uint64 { return uint64(binary.BigEndian.Uint32(key)) }

// PrefixEnd returns an exclusive upper bound for the keys that start with prefix, or nil if there is none.
func PrefixEnd(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return end
		}
	}
	return nil
}

// BodyKey returns the key of a message of a topic.
func BodyKey(topic uint64, id ID) []byte {
	return AppendBodyKey(make([]byte, 0, BodyKeyBytes), topic, id)
}

func AppendBodyKey(b []byte, topic uint64, id ID) []byte {
	return id.Append(binary.BigEndian.AppendUint32(b, uint32(topic)))
}

// MustRead returns a row, or the zero value if it is missing. It panics on a corrupt row, which stops the node.
func MustRead[T any, P record.Pointer[T]](tx *state.Tx, t state.TableID, key []byte) T {
	row, _, err := statetable.Read[T, P](tx, t, key)
	return Intact(row, err)
}

// FirstKeys returns up to limit keys of a range, and reports whether it has more.
func FirstKeys(r state.Reader, t state.TableID, start, end []byte, limit int) (keys [][]byte, more bool) {
	r.Scan(t, start, end, func(key, _ []byte) bool {
		more = len(keys) == limit
		if !more {
			keys = append(keys, key)
		}
		return !more
	})
	return keys, more
}

// DeleteRows deletes up to limit rows of a range, and reports whether none are left.
func DeleteRows(tx *state.Tx, t state.TableID, start, end []byte, limit int) (done bool) {
	keys, more := FirstKeys(tx, t, start, end, limit)
	for _, key := range keys {
		tx.DeleteFound(t, key)
	}
	return !more
}

// Intact returns a decoded row. It panics on a corrupt one, which stops the node.
func Intact[T any](row T, err error) T {
	if err != nil {
		panic(err)
	}
	return row
}

// WallOf returns the replicated time in Unix milliseconds, the unit of the times below.
func WallOf(r state.Reader) uint64 { return uint64(r.Time()) / 1e6 }

// DueAt returns the end of a wait from since to until. It starts over if the clock has gone back before since.
func DueAt(r state.Reader, since, until uint64) uint64 {
	if since <= WallOf(r) || until < since {
		return until
	}
	return until - since + uint64(state.AgesFrom(r, int64(since)*1e6))/1e6
}

// KeptUntil is DueAt for a wait that ends in a deletion. If a step of the clock has ended it, it returns when
// retention may resume. What was stored after the step ages normally.
func KeptUntil(r state.Reader, since, until, now uint64) uint64 {
	at := DueAt(r, since, until)
	if at > now {
		return at
	}
	step, _ := state.LastClockStep(r)
	if step.Hold > 0 && at > uint64(step.HeldAt)/1e6 && DueAt(r, since, since) < uint64(step.To)/1e6 {
		return now + uint64(step.Hold.Milliseconds()) + 1
	}
	return at
}

// ReviewTimers calls fn for a batch of the timers that are not yet due, and returns the key below which the next
// batch starts, or nil. It begins with the latest, so that it ends although fn sets new timers.
func ReviewTimers(tx *state.Tx, t state.TableID, below []byte, limit int, fn func(key []byte)) (next []byte) {
	tx.ScanReverse(t, binary.BigEndian.AppendUint64(nil, WallOf(tx)+1), below, func(key, _ []byte) bool {
		fn(key)
		limit--
		if limit == 0 || tx.OverBudget() {
			next = key
		}
		return next == nil
	})
	return next
}
