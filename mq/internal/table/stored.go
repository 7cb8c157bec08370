package table

import (
	"encoding/binary"

	"nekoq/services/record"
	"nekoq/services/state"
)

// AMQPVersion is the cluster version that the AMQP commands need.
const AMQPVersion = 3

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

// less reports whether i was published before j.
func (i ID) less(j ID) bool {
	return i.Revision < j.Revision || i.Revision == j.Revision && i.Place < j.Place
}

// append appends the ID as a part of a key, which sorts like less.
func (i ID) append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, i.Revision), i.Place)
}

func readID(b []byte) ID {
	return ID{Revision: binary.BigEndian.Uint64(b), Place: binary.BigEndian.Uint32(b[8:])}
}

// The sizes of keys and their parts.
const (
	prefixBytes  = 4
	idBytes      = 12
	bodyKeyBytes = prefixBytes + idBytes
)

// groupPrefix returns the key prefix of a group's rows, and topicKey that of a topic's rows. They cannot
// collide, because groups and topics are numbered from one sequence. The prefix is also the key of a
// group's TopicReady events.
func groupPrefix(group uint64) []byte { return binary.BigEndian.AppendUint32(nil, uint32(group)) }

func topicKey(topic uint64) []byte { return groupPrefix(topic) }

func readGroup(key []byte) uint64 { return uint64(binary.BigEndian.Uint32(key)) }

// prefixEnd returns an exclusive upper bound for the keys that start with prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return end
		}
	}
	return nil
}

// bodyKey returns the key of a message of a topic.
func bodyKey(topic uint64, id ID) []byte {
	return appendBodyKey(make([]byte, 0, bodyKeyBytes), topic, id)
}

func appendBodyKey(b []byte, topic uint64, id ID) []byte {
	return id.append(binary.BigEndian.AppendUint32(b, uint32(topic)))
}

// readRow reads a row that may be missing.
func readRow[T any, P record.Pointer[T]](r state.Reader, t state.TableID, key []byte) (row T, exists bool, err error) {
	stored, exists := r.Get(t, key)
	if !exists {
		return row, false, nil
	}
	row, err = record.Decode[T, P](stored)
	return row, true, err
}

// mustRead returns a row, or the zero value if it is missing. It panics on a corrupt row, which stops the node.
func mustRead[T any, P record.Pointer[T]](tx *state.Tx, t state.TableID, key []byte) T {
	row, _, err := readRow[T, P](tx, t, key)
	if err != nil {
		panic(err)
	}
	return row
}

// intact returns a decoded row. It panics on a corrupt one, which stops the node.
func intact[T any](row T, err error) T {
	if err != nil {
		panic(err)
	}
	return row
}

// wallOf returns the replicated time in Unix milliseconds. It never goes back.
func wallOf(r state.Reader) uint64 { return uint64(r.Time()) / 1e6 }
