// Package content reads and writes the field tables and message properties of AMQP 0-9-1.
//
// Both are kept in their wire encoding, so a consumer gets the bytes that the producer sent, and reading
// allocates nothing. The value types are RabbitMQ's, which differ from the specification's
// (https://www.rabbitmq.com/amqp-0-9-1-errata). Appliers use this package, so its results must not change.
package content

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
)

const (
	// MaxShortString is the maximum length of a field name or another short string, in bytes.
	MaxShortString = 255
	// MaxDepth limits the nesting of tables and arrays.
	MaxDepth = 64
)

var errTruncated = errors.New("a field is longer than the data that contains it")

// Table is an encoded field table without its length prefix. Names may repeat. Its methods stop at the
// first malformed field, so a table from a client must pass Validate.
type Table []byte

// Validate checks the table and all tables and arrays in it.
func (t Table) Validate() error { return Value{TypeTable, t}.validate(1) }

// All returns the fields in their encoded order. Names and values alias t.
func (t Table) All() iter.Seq2[[]byte, Value] {
	return func(yield func([]byte, Value) bool) {
		for t := t; len(t) > 0; {
			name, value, rest, err := cutField(t)
			if err != nil || !yield(name, value) {
				return
			}
			t = rest
		}
	}
}

// Get returns the first field with the name.
func (t Table) Get(name string) (Value, bool) {
	for n, value := range t.All() {
		if string(n) == name {
			return value, true
		}
	}
	return Value{}, false
}

// GetString returns the named field, or "" if it is missing or not a string.
func (t Table) GetString(name string) string {
	value, _ := t.Get(name)
	text, _ := value.AsString()
	return text
}

// Append adds a field. Like the built-in function, it may write to the spare capacity of t.
func (t Table) Append(name string, value Value) Table {
	return value.append(AppendShortString(t, name))
}

// Without returns a copy of t without the fields with the name. The copy is never nil.
func (t Table) Without(name string) Table {
	rest := make(Table, 0, len(t))
	for n, value := range t.All() {
		if string(n) != name {
			rest = rest.Append(string(n), value)
		}
	}
	return rest
}

// With returns a copy of t in which value is the only field with the name.
func (t Table) With(name string, value Value) Table { return t.Without(name).Append(name, value) }

// AppendShortString appends s with its length, and truncates it to MaxShortString bytes.
func AppendShortString(b []byte, s string) []byte {
	s = s[:min(len(s), MaxShortString)]
	return append(append(b, byte(len(s))), s...)
}

func appendLongString(b, s []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(s))), s...)
}

// The cut functions split b after its first item. The item has no spare capacity.

func cut(b []byte, size uint64) (item, rest []byte, err error) {
	if size > uint64(len(b)) {
		return nil, nil, errTruncated
	}
	return b[:size:size], b[size:], nil
}

func cutShortString(b []byte) (item, rest []byte, err error) {
	if len(b) == 0 {
		return nil, nil, errTruncated
	}
	return cut(b[1:], uint64(b[0]))
}

func cutLongString(b []byte) (item, rest []byte, err error) {
	if len(b) < 4 {
		return nil, nil, errTruncated
	}
	return cut(b[4:], uint64(binary.BigEndian.Uint32(b)))
}

func cutField(b []byte) (name []byte, value Value, rest []byte, err error) {
	if name, rest, err = cutShortString(b); err == nil {
		value, rest, err = cutValue(rest)
	}
	return name, value, rest, err
}

func cutValue(b []byte) (value Value, rest []byte, err error) {
	if len(b) == 0 {
		return value, nil, errTruncated
	}

	value.Type = Type(b[0])
	switch size := value.Type.size(); size {
	case unknownType:
		err = fmt.Errorf("unknown field type %q", b[0])
	case variableSize:
		value.Data, rest, err = cutLongString(b[1:])
	default:
		value.Data, rest, err = cut(b[1:], uint64(size))
	}
	return value, rest, err
}
