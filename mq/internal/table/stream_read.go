package table

import (
	"nekoq/services/record"
	"nekoq/services/state"
)

// KeptMessage is a message that a topic retains.
type KeptMessage struct {
	ID   ID
	Time uint64 // publish time in Unix milliseconds
	Message
}

// ScanKept calls fn for each retained message of a topic whose ID is at least from, until fn returns false.
func ScanKept(r state.Reader, topic uint64, from ID, newestFirst bool, fn func(m *KeptMessage) bool) (err error) {
	scan := r.Scan
	if newestFirst {
		scan = r.ScanReverse
	}
	scan(Refs, bodyKey(topic, from), prefixEnd(topicKey(topic)), func(k, v []byte) bool {
		var ref Ref
		if ref, err = record.Decode[Ref](v); err != nil || !ref.Kept {
			return err == nil
		}

		m := KeptMessage{ID: readID(k[prefixBytes:]), Time: ref.Time}
		body, _ := r.Get(Bodies, k)
		m.Message, err = DecodeMessage(body)
		return err == nil && fn(&m)
	})
	return err
}

// ReadStreamState returns the state of a stream.
func ReadStreamState(r state.Reader, topic uint64) (StreamState, error) {
	s, _, err := readRow[StreamState](r, StreamStates, topicKey(topic))
	return s, err
}

// ScanSubjects calls fn for each subject of a stream, in order, with its number of messages.
func ScanSubjects(r state.Reader, topic uint64, fn func(subject string, messages uint64)) (err error) {
	prefix := topicKey(topic)
	r.Scan(SubjectCounts, prefix, prefixEnd(prefix), func(k, v []byte) bool {
		var count subjectCount
		if count, err = record.Decode[subjectCount](v); err == nil {
			fn(string(k[prefixBytes:]), count.messages)
		}
		return err == nil
	})
	return err
}

// Progress is the delivery state of a group in JetStream's terms.
type Progress struct {
	Position
	Filling     bool
	Deliveries  uint64 // cumulative
	Pending     uint64 // messages that were not delivered yet
	AckPending  uint64 // delivered and not acknowledged
	Redelivered uint64 // the part of AckPending that was delivered more than once

	// The unacknowledged message that was published first, and the number of its first delivery.
	Oldest         ID
	OldestDelivery uint64
}

// ReadProgress returns the progress of a group. It reads the row of each unacknowledged message.
func ReadProgress(r state.Reader, group uint64) (p Progress, err error) {
	prefix := groupPrefix(group)
	if p.Position, _, err = readRow[Position](r, Positions, prefix); err != nil {
		return p, err
	}

	r.Scan(Held, prefix, prefixEnd(prefix), func(k, v []byte) bool {
		var hold Hold
		if hold, err = record.Decode[Hold](v); err != nil || hold.Acked || hold.Attempts == 0 {
			return err == nil
		}

		id := MessageID(k)
		if p.AckPending == 0 || id.less(p.Oldest) {
			p.Oldest, p.OldestDelivery = id, hold.FirstDelivery
		}
		if !id.less(p.Next) {
			p.Next = id.Next()
		}
		p.AckPending++
		if hold.Attempts > 1 {
			p.Redelivered++
		}
		return true
	})

	count := storedCount(r, group)
	p.Filling, p.Deliveries, p.Pending = p.isFilling(), count.Taken, count.Messages-p.AckPending
	return p, err
}

// maxCounted limits the rows that ReadQueued scans.
const maxCounted = 100_000

// ReadQueued summarizes the distinct messages of a topic that are in its queues, and returns the newest
// ID. Above maxCounted rows it estimates: the totals are those of the largest group, and the IDs come
// from the first and last row of each group.
func ReadQueued(v *state.View, topic string) (l Log, last ID, err error) {
	groups, rows := ReadTopology(v).GroupsBoundTo(topic), uint64(0)
	var longest Count
	for _, g := range groups {
		count := storedCount(v, g.Number)
		rows += count.Messages
		if count.Messages > longest.Messages {
			longest = count
		}
	}

	seen := map[ID]bool{}
	add := func(k, row []byte) bool {
		var entry Entry
		if entry, err = decodeEntry(row); err != nil {
			return false
		}
		if id := MessageID(k); entry.Topic == topic && !seen[id] {
			seen[id] = true
			if l.Messages == 0 || id.less(l.First) {
				l.First = id
			}
			if last.less(id) {
				last = id
			}
			l.Messages++
			l.Bytes += entry.Bytes
		}
		return rows <= maxCounted
	}
	for i := 0; i < len(groups) && err == nil; i++ {
		prefix := groupPrefix(groups[i].Number)
		v.Scan(Messages, prefix, prefixEnd(prefix), add)
		if rows > maxCounted && err == nil {
			v.ScanReverse(Messages, prefix, prefixEnd(prefix), add)
		}
	}

	if rows > maxCounted {
		l.Messages, l.Bytes = longest.Messages, longest.Bytes
	}
	return l, last, err
}
