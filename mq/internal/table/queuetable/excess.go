package queuetable

import (
	"cmp"

	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// MaxCountedByAge limits Excess.ByAge, which takes a scan.
const MaxCountedByAge = 100_000

// Excess is what lies beyond limits that are enforced by dropping. The amounts overlap. No applier uses it: it
// predicts what a definition would drop.
type Excess struct {
	ByCount uint64 // messages
	BySize  uint64 // bytes
	ByAge   uint64 // messages, up to MaxCountedByAge
}

// Add adds the excess of another group.
func (e *Excess) Add(other Excess) {
	e.ByCount += other.ByCount
	e.BySize += other.BySize
	e.ByAge = min(e.ByAge+other.ByAge, MaxCountedByAge)
}

// beyond returns the part of amount that exceeds a limit. A limit of 0 is none.
func beyond(amount, limit uint64) uint64 {
	if limit == 0 {
		return 0
	}
	return remaining(amount, limit)
}

// ExcessMessages returns what a group of a queue with this definition would evict.
func ExcessMessages(r state.Reader, queue *topology.Queue, group uint64) (e Excess) {
	count := StoredCount(r, group)
	if queue.DropOldest {
		e.ByCount = beyond(count.Messages+count.DelayedListed, queue.MaxMessages)
		e.BySize = beyond(count.Bytes, queue.MaxBytes)
	}
	if !queue.DropsHead() {
		return e
	}

	if limit := queue.AMQP.MaxLength; limit != nil {
		e.ByCount = max(e.ByCount, remaining(count.Messages, *limit))
	}
	if limit := queue.AMQP.MaxLengthBytes; limit != nil {
		size := cmp.Or(count.DataBytes, count.Bytes) // the bodies may not be measured yet
		e.BySize = max(e.BySize, remaining(size, *limit))
	}
	return e
}

// ExcessDeadLetters returns the dead letters that a group of a queue with this definition would drop. now is in
// Unix milliseconds.
func ExcessDeadLetters(v *state.View, queue *topology.Queue, group *topology.Group, now uint64) (e Excess) {
	count := StoredCount(v, group.Number)
	rules := newDeadRules(v, queue, group)
	for _, limit := range rules.limits() {
		letters, bytes := limit.usage(&count)
		e.ByCount = max(e.ByCount, beyond(letters, limit.maxLetters))
		e.BySize = max(e.BySize, beyond(bytes, limit.maxBytes))
		e.ByAge = max(e.ByAge, limit.countTooOld(v, group.Number, now))
	}
	return e
}

// countTooOld returns how many dead letters are beyond the retention, up to MaxCountedByAge.
func (l deadLimit) countTooOld(r state.Reader, group, now uint64) (letters uint64) {
	if l.retention == Forever {
		return 0
	}

	prefix := stored.GroupPrefix(group)
	r.Scan(l.index, prefix, stored.PrefixEnd(prefix), func(key, _ []byte) bool {
		deadSince, _ := splitDeadOrderKey(key)
		if deadSince+l.retention > now {
			return false
		}
		letters++
		return letters < MaxCountedByAge
	})
	return letters
}

// ExcessRetained returns the retained messages that a topic with this definition would drop. now is in Unix
// milliseconds.
func ExcessRetained(r state.Reader, topic *topology.Topic, now uint64) (e Excess, err error) {
	kept, err := ReadLog(r, topic.Number)
	if err != nil {
		return e, err
	}
	e.ByCount = beyond(kept.Messages, topic.KeepMessages)
	e.BySize = beyond(kept.Bytes, topic.KeepBytes)
	if topic.KeepAge == 0 || kept.Messages == 0 {
		return e, nil
	}

	r.Scan(Refs, stored.BodyKey(topic.Number, kept.First), stored.PrefixEnd(stored.TopicKey(topic.Number)), func(_, row []byte) bool {
		var ref Ref
		ref, err = record.Decode[Ref](row)
		if err != nil || ref.keptSince()+topic.KeepAge > now {
			return false
		}
		if ref.Kept {
			e.ByAge++
		}
		return e.ByAge < MaxCountedByAge
	})
	return e, err
}
