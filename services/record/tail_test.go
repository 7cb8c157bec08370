package record_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/services/record"
)

// limits is nested, in a list and as the last untagged field of queue.
type limits struct {
	length uint64
	bytes  uint64
}

func (l *limits) Fields(c *record.Codec) {
	c.Uint(&l.length)
	record.Tagged(c, 1, 6, &l.bytes, record.Uint)
}

// queue has both forms of optional fields, as a row that is older than the tail does.
type queue struct {
	name   string
	groups []limits
	limits limits

	owner string
	rate  uint64

	isStrict *bool
	note     string
	delay    time.Duration
	labels   map[string]string
	reserve  inner
}

func (q *queue) untaggedFields(c *record.Codec) {
	c.String(&q.name)
	record.List(c, &q.groups, record.Struct)
	q.limits.Fields(c)
	if c.More(q.owner != "" || q.rate != 0) {
		c.String(&q.owner)
	}
	if c.Since(5, q.rate != 0) {
		c.Uint(&q.rate)
	}
}

func (q *queue) Fields(c *record.Codec) {
	q.untaggedFields(c)
	record.Tagged(c, 2, 6, &q.isStrict, (*record.Codec).OptionalBool)
	record.Tagged(c, 3, 6, &q.note, record.String)
	record.Tagged(c, 300, 7, &q.delay, record.Int)
	record.Tagged(c, 4, 6, &q.labels, (*record.Codec).StringMap)
	record.Tagged(c, 5, 6, &q.reserve, record.Struct)
}

// olderQueue is the queue of a binary that knows none of its tail.
type olderQueue struct{ queue }

func (q *olderQueue) Fields(c *record.Codec) { q.untaggedFields(c) }

// drawQueue sets any subset of the optional fields, and returns the cluster version that they need.
func drawQueue(t *rapid.T) (q queue, version uint32) {
	text := rapid.SampledFrom([]string{"a", "\x00", "\x80\x00\x03"})
	number := rapid.OneOf(rapid.Uint64Range(1, 1<<40), rapid.Just[uint64](0x80))
	sets := func(field string, since uint32) bool {
		isSet := rapid.Bool().Draw(t, "sets "+field)
		if isSet {
			version = max(version, since)
		}
		return isSet
	}

	q.name = text.Draw(t, "name")
	for range rapid.IntRange(0, 2).Draw(t, "groups") {
		var group limits
		if sets("a group's bytes", 6) {
			group.bytes = number.Draw(t, "a group's bytes")
		}
		q.groups = append(q.groups, group)
	}
	if sets("bytes", 6) {
		q.limits.bytes = number.Draw(t, "bytes")
	}
	if sets("owner", 0) {
		q.owner = text.Draw(t, "owner")
	}
	if sets("rate", 5) {
		q.rate = number.Draw(t, "rate")
	}
	if sets("isStrict", 6) {
		q.isStrict = new(rapid.Bool().Draw(t, "isStrict"))
	}
	if sets("note", 6) {
		q.note = text.Draw(t, "note")
	}
	if sets("delay", 7) {
		q.delay = -time.Duration(number.Draw(t, "delay"))
	}
	if sets("labels", 6) {
		q.labels = map[string]string{"": ""}
	}
	if sets("reserve", 6) {
		q.reserve.text = text.Draw(t, "reserve")
	}
	return q, version
}

func TestEverySubsetOfOptionalFieldsRoundTrips(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		in, wantVersion := drawQueue(t)
		b := record.Encode(&in)

		out, err := record.Decode[queue](b)
		require.NoError(t, err)
		require.Equal(t, in, out)

		version, err := record.Version[queue](b)
		require.NoError(t, err)
		require.Equal(t, wantVersion, version)
	})
}

func TestTailOnlyAppendsAndOlderBinariesRejectIt(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q, _ := drawQueue(t)
		b, older := record.Encode(&q), record.Encode(&olderQueue{q})
		require.True(t, bytes.HasPrefix(b, older), "%x does not start with %x", b, older)

		hasTail := q.isStrict != nil || q.note != "" || q.delay != 0 || q.labels != nil || q.reserve != inner{}
		_, err := record.Decode[olderQueue](b)
		if hasTail {
			require.ErrorContains(t, err, "this binary does not support")
		} else {
			require.NoError(t, err)
			require.Equal(t, older, b)
		}
	})
}

func TestTailHasOneEncoding(t *testing.T) {
	const untagged, isStrict, note = "\x01q\x00\x00", "\x80\x00\x02\x01\x00", "\x80\x00\x03\x01n"
	assert.Equal(t, untagged+isStrict+note, string(record.Encode(&queue{name: "q", isStrict: new(false), note: "n"})))

	for name, tail := range map[string]string{
		"a zero value":              "\x80\x00\x03\x00",
		"a struct of zero values":   "\x80\x00\x05\x00\x00",
		"another order":             note + isStrict,
		"a field twice":             note + note,
		"an unknown number":         "\x80\x00\x09\x01",
		"a number that is too long": "\x80\x00\x83\x00\x01n",
		"no number":                 "\x80\x00",
		"no value":                  "\x80\x00\x03",
	} {
		_, err := record.Decode[queue]([]byte(untagged + tail))
		assert.Error(t, err, name)
	}
}
