package streamtable

import (
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// KeptMessage is a message that a topic retains.
type KeptMessage struct {
	ID   stored.ID
	Time uint64 // publish time in Unix milliseconds
	stored.Message
}

// ScanKept calls fn for each retained message of a topic whose ID is at least from, until fn returns false.
func ScanKept(r state.Reader, topic uint64, from stored.ID, newestFirst bool, fn func(m *KeptMessage) bool) (err error) {
	scan := r.Scan
	if newestFirst {
		scan = r.ScanReverse
	}
	scan(queuetable.Refs, stored.BodyKey(topic, from), stored.PrefixEnd(stored.TopicKey(topic)), func(k, v []byte) bool {
		var ref queuetable.Ref
		if ref, err = record.Decode[queuetable.Ref](v); err != nil || !ref.Kept {
			return err == nil
		}

		m := KeptMessage{ID: stored.ReadID(k[stored.PrefixBytes:]), Time: ref.Time}
		body, _ := r.Get(queuetable.Bodies, k)
		m.Message, err = stored.DecodeMessage(body)
		return err == nil && fn(&m)
	})
	return err
}

// ReadStreamState returns the state of a stream.
func ReadStreamState(r state.Reader, topic uint64) (queuetable.StreamState, error) {
	s, _, err := statetable.Read[queuetable.StreamState](r, topology.StreamStates, stored.TopicKey(topic))
	return s, err
}

// ScanSubjects calls fn for each subject of a stream, in order, with its number of messages.
func ScanSubjects(r state.Reader, topic uint64, fn func(subject string, messages uint64)) error {
	prefix := stored.TopicKey(topic)
	return statetable.Scan(r, queuetable.SubjectCounts, prefix, stored.PrefixEnd(prefix), func(k []byte, count queuetable.SubjectCount) bool {
		fn(string(k[stored.PrefixBytes:]), count.Messages)
		return true
	})
}

// Progress is the delivery state of a group in JetStream's terms.
type Progress struct {
	queuetable.Position
	Filling     bool
	Deliveries  uint64 // cumulative
	Pending     uint64 // messages that were not delivered yet
	AckPending  uint64 // delivered and not acknowledged
	Redelivered uint64 // the part of AckPending that was delivered more than once

	// The unacknowledged message that was published first, and the number of its first delivery.
	Oldest         stored.ID
	OldestDelivery uint64
}

// ReadProgress returns the progress of a group. It reads the row of each unacknowledged message.
func ReadProgress(r state.Reader, group uint64) (p Progress, err error) {
	prefix := stored.GroupPrefix(group)
	if p.Position, _, err = statetable.Read[queuetable.Position](r, queuetable.Positions, prefix); err != nil {
		return p, err
	}

	err = statetable.Scan(r, queuetable.Held, prefix, stored.PrefixEnd(prefix), func(k []byte, hold queuetable.Hold) bool {
		if hold.Acked || hold.Attempts == 0 {
			return true
		}

		id := queuetable.MessageID(k)
		if p.AckPending == 0 || id.Less(p.Oldest) {
			p.Oldest = id
			p.OldestDelivery = hold.FirstDelivery
		}
		if !id.Less(p.Next) {
			p.Next = id.Next()
		}
		p.AckPending++
		if hold.Attempts > 1 {
			p.Redelivered++
		}
		return true
	})

	r.Scan(queuetable.Messages, prefix, stored.PrefixEnd(prefix), func(k, _ []byte) bool {
		if id := queuetable.MessageID(k); p.AckPending == 0 && id.Less(p.Next) { // it was returned or replayed
			p.Next = id
		}
		return false
	})

	count := queuetable.StoredCount(r, group)
	p.Filling = p.IsFilling()
	p.Deliveries = count.Taken - p.Undone
	p.Pending = count.Messages - p.AckPending
	return p, err
}

// maxCounted limits the rows that ReadQueued scans.
const maxCounted = 100_000

// ReadQueued summarizes the distinct messages of a topic that are in its queues, and returns the newest
// ID. Above maxCounted rows it estimates: the totals are those of the largest group, and the IDs come
// from the first and last row of each group.
func ReadQueued(v *state.View, topic string) (l queuetable.Log, last stored.ID, err error) {
	groups := topology.Read(v).GroupsBoundTo(topic)
	rows := uint64(0)
	var longest queuetable.Count
	for _, g := range groups {
		count := queuetable.StoredCount(v, g.Number)
		rows += count.Messages
		if count.Messages > longest.Messages {
			longest = count
		}
	}

	seen := map[stored.ID]bool{}
	add := func(k, row []byte) bool {
		var entry queuetable.Entry
		if entry, err = queuetable.DecodeEntry(row); err != nil {
			return false
		}
		if id := queuetable.MessageID(k); entry.Topic == topic && !seen[id] {
			seen[id] = true
			if l.Messages == 0 || id.Less(l.First) {
				l.First = id
			}
			if last.Less(id) {
				last = id
			}
			l.Messages++
			l.Bytes += entry.Bytes
		}
		return rows <= maxCounted
	}
	for i := 0; i < len(groups) && err == nil; i++ {
		prefix := stored.GroupPrefix(groups[i].Number)
		v.Scan(queuetable.Messages, prefix, stored.PrefixEnd(prefix), add)
		if rows > maxCounted && err == nil {
			v.ScanReverse(queuetable.Messages, prefix, stored.PrefixEnd(prefix), add)
		}
	}

	if rows > maxCounted {
		l.Messages = longest.Messages
		l.Bytes = longest.Bytes
	}
	return l, last, err
}
