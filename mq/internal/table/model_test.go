package table

import (
	"cmp"
	"maps"
	"slices"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/lease/leasetable"
)

// The reference model of queues: plain maps, and the rules of the manual. simulation_test.go runs it
// beside the appliers.

// sample is a message as its producer sends it.
type sample struct {
	id       stored.ID
	name     string // its unique id, "" for none
	priority uint8
	ttl      uint64
	bytes    []byte
}

func (s *sample) size() uint64 { return uint64(len(s.bytes)) }

// modelMessage is a message in one queue that is neither prepared nor dead.
type modelMessage struct {
	sample
	due      uint64 // while it is delayed
	expires  uint64
	attempts uint64
	token    uint64 // of the last delivery, 0 once it is given back
	until    uint64 // end of the delivery or of the retry delay

	suspect bool // its last failed delivery has timed out

	issued []uint64 // the tokens of its deliveries since it was added or replayed
	stack  string
}

type modelLetter struct {
	sample
	died    uint64
	expired bool
	issued  []uint64 // empty if it was rejected
	stack   string
}

func (l *modelLetter) size() uint64 { return l.sample.size() + uint64(len(l.stack)) }

type modelQueue struct {
	topology.QueueSpec
	name     string
	now      *uint64
	messages map[stored.ID]*modelMessage
	dead     map[stored.ID]modelLetter
	prepared map[stored.ID]sample
	lateAcks map[stored.ID]uint64 // tokens of messages that were dropped in flight
	totals   queuetable.Count     // Published, Taken, Acked, Expired, Dropped and DeadDropped
}

func compareIDs(a, b stored.ID) int {
	return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Place, b.Place))
}

func sortedIDs[V any](m map[stored.ID]V) []stored.ID {
	return slices.SortedFunc(maps.Keys(m), compareIDs)
}

// where returns the messages that match, the oldest first.
func (q *modelQueue) where(match func(*modelMessage) bool) (found []*modelMessage) {
	for _, id := range sortedIDs(q.messages) {
		if match(q.messages[id]) {
			found = append(found, q.messages[id])
		}
	}
	return found
}

func (q *modelQueue) inFlight(m *modelMessage) bool { return m.token != 0 && m.until > *q.now }
func (q *modelQueue) ready(m *modelMessage) bool    { return m.due == 0 && m.until <= *q.now }
func (q *modelQueue) final(m *modelMessage) bool {
	return m.token != 0 && m.attempts >= q.MaxDeliveries
}

// count returns what ReadCount must report.
func (q *modelQueue) count() queuetable.Count {
	c := q.totals
	for _, m := range q.messages {
		c.Bytes += m.size()
		if m.due != 0 {
			c.Delayed++
			c.DelayedListed++
			continue
		}
		c.Messages++
		if !q.ready(m) {
			c.Held++
		}
	}
	for _, s := range q.prepared {
		c.Prepared++
		c.PreparedBytes += s.size()
	}
	for _, letter := range q.dead {
		c.Dead++
		c.DeadListed++
		c.DeadBytes += letter.size()
		if letter.expired {
			c.Expendable++
			c.ExpendableBytes += letter.size()
		}
	}
	return c
}

func (q *modelQueue) within(messages, bytes uint64) bool {
	return (q.MaxMessages == 0 || messages <= q.MaxMessages) && bytes <= q.MaxBytes
}

// hasCapacity reports whether more messages fit without dropping any.
func (q *modelQueue) hasCapacity(more ...sample) bool {
	c := q.count()
	return q.within(c.Messages+c.Delayed+c.Prepared+uint64(len(more)), c.Bytes+c.PreparedBytes+sizeOfAll(more))
}

func sizeOfAll(samples []sample) (size uint64) {
	for _, s := range samples {
		size += s.size()
	}
	return size
}

// accepts reports whether a publish or a prepare succeeds.
func (q *modelQueue) accepts(prepare bool, more ...sample) bool {
	c := q.count()
	switch {
	case len(more) == 0:
		return true
	case !q.DropOldest:
		return q.hasCapacity(more...)
	case prepare:
		return q.within(c.Prepared+uint64(len(more)), c.PreparedBytes+sizeOfAll(more))
	}
	return !slices.ContainsFunc(more, func(s sample) bool { return s.size() > q.MaxBytes })
}

func (q *modelQueue) add(s sample, due uint64) {
	m := &modelMessage{sample: s, due: due}
	if due == 0 {
		q.startTTL(m)
	}
	q.messages[s.id] = m
	delete(q.lateAcks, s.id)
}

func (q *modelQueue) startTTL(m *modelMessage) {
	if ttl := min(cmp.Or(m.ttl, q.TTL), cmp.Or(q.TTL, m.ttl)); ttl > 0 {
		m.expires = *q.now + ttl
	}
}

func (q *modelQueue) drop(m *modelMessage) {
	delete(q.messages, m.id)
	q.totals.Dropped++
}

// evict drops the oldest messages of a full queue. Those in flight go last, but before the newest other one.
func (q *modelQueue) evict() {
	order := q.where(func(m *modelMessage) bool { return !q.inFlight(m) })
	if !q.DropOldest || len(order) == 0 {
		return
	}
	newest := order[len(order)-1]
	order = append(order[:len(order)-1], q.where(func(m *modelMessage) bool { return m == newest || q.inFlight(m) })...)

	for _, m := range order {
		if c := q.count(); q.within(c.Messages+c.Delayed, c.Bytes) {
			return
		}
		q.drop(m)
		if q.inFlight(m) {
			q.lateAcks[m.id] = m.token
		}
	}
}

func (q *modelQueue) bury(m *modelMessage) {
	delete(q.messages, m.id)
	if _, replaces := q.dead[m.id]; replaces || q.DropDead {
		q.totals.Dropped++
	}
	if !q.DropDead {
		q.dead[m.id] = modelLetter{sample: m.sample, died: *q.now, issued: m.issued, stack: m.stack}
	}
}

func (q *modelQueue) reject(m *modelMessage) {
	m.issued = nil
	q.bury(m)
	q.trimDead()
}

func (q *modelQueue) expire(m *modelMessage) {
	q.totals.Expired++
	q.bury(m)
	if !q.DropDead {
		q.dead[m.id] = modelLetter{sample: m.sample, died: *q.now, expired: true, issued: m.issued, stack: m.stack}
	}
}

// trimDead applies the default limits to expired messages, and to failed ones only in a drop_oldest queue.
func (q *modelQueue) trimDead() {
	defaults := topology.QueueOptions{
		DeadMaxMessages: cmp.Or(q.DeadMaxMessages, q.MaxMessages),
		DeadMaxBytes:    cmp.Or(q.DeadMaxBytes, q.MaxBytes),
		DeadRetention:   cmp.Or(q.DeadRetention, queuetable.DefaultDeadRetention),
	}
	q.trimDeadTo(defaults, true /* onlyExpired */)
	if q.DropOldest {
		q.trimDeadTo(defaults, false /* onlyExpired */)
	} else {
		q.trimDeadTo(q.QueueOptions, false /* onlyExpired */)
	}
}

// trimDeadTo drops the dead letters that died first, while they are too many or too old.
func (q *modelQueue) trimDeadTo(limits topology.QueueOptions, onlyExpired bool) {
	ids := slices.DeleteFunc(sortedIDs(q.dead), func(id stored.ID) bool { return onlyExpired && !q.dead[id].expired })
	slices.SortStableFunc(ids, func(a, b stored.ID) int { return cmp.Compare(q.dead[a].died, q.dead[b].died) })
	for _, id := range ids {
		c := q.count()
		letters, bytes := c.Dead, c.DeadBytes
		if onlyExpired {
			letters, bytes = c.Expendable, c.ExpendableBytes
		}
		fits := letters <= cmp.Or(limits.DeadMaxMessages, letters) && bytes <= cmp.Or(limits.DeadMaxBytes, bytes)
		if fits && *q.now-q.dead[id].died < cmp.Or(limits.DeadRetention, queuetable.Forever) {
			return
		}
		delete(q.dead, id)
		q.totals.Dropped++
		q.totals.DeadDropped++
	}
}

// catchUp does what time does.
func (q *modelQueue) catchUp() {
	for _, m := range q.where(func(*modelMessage) bool { return true }) {
		if m.due != 0 && m.due <= *q.now {
			m.due = 0
			q.startTTL(m)
		}
		if m.expires != 0 && m.expires <= *q.now && !q.inFlight(m) && !q.final(m) {
			q.expire(m)
		}
	}
	q.trimDead()

	for _, m := range q.where(func(m *modelMessage) bool { return q.final(m) && !q.inFlight(m) }) {
		q.bury(m)
	}
	q.trimDead()
}

// take delivers the ready messages of the highest priority. A suspect has its last delivery only as the first of them.
func (q *modelQueue) take(limit int, token uint64) (slots []queuetable.Delivery) {
	ready := q.where(q.ready)
	slices.SortStableFunc(ready, func(a, b *modelMessage) int { return cmp.Compare(b.priority, a.priority) })
	for _, m := range ready {
		if len(slots) == limit {
			break
		}
		suspect := m.suspect || m.token != 0
		if suspect && m.attempts+1 >= q.MaxDeliveries && q.MaxDeliveries != 1 && len(slots) > 0 {
			continue
		}

		m.suspect = suspect
		m.attempts++
		m.issued = append(m.issued, token)
		m.token, m.until = token, *q.now+q.HeldFor+queuetable.ResponseGrace
		q.totals.Taken++
		slots = append(slots, queuetable.Delivery{Priority: uint64(m.priority), ID: m.id, Attempt: m.attempts, HeldFor: q.HeldFor})
	}
	return slots
}

// settle reports whether a receipt is valid.
func (q *modelQueue) settle(r queuetable.Receipt, action queuetable.Action, delay uint64, stack string) bool {
	m := q.messages[r.ID]
	if m == nil || m.token != r.Token {
		return action == queuetable.Ack && q.lateAcks[r.ID] == r.Token
	}

	m.suspect = m.suspect && action != queuetable.Retry
	m.stack = cmp.Or(stack, m.stack)
	switch {
	case action == queuetable.Ack:
		delete(q.messages, m.id)
		q.totals.Acked++
	case action == queuetable.Reject:
		q.reject(m)
	case action == queuetable.Retry && m.attempts >= q.MaxDeliveries:
		q.bury(m)
		q.trimDead()
	case action == queuetable.Extend:
		m.until = *q.now + delay + leasetable.Slack
	case action == queuetable.Retry && delay > 0:
		m.token, m.until = 0, *q.now+delay+queuetable.ResponseGrace
	case action == queuetable.Retry:
		m.token, m.until = 0, 0
	case action == queuetable.Return:
		m.token, m.until, m.attempts = 0, 0, m.attempts-1
	}
	return true
}

// ackLate reports whether the receipt of a handler that has completed counts.
func (q *modelQueue) ackLate(r queuetable.Receipt) bool {
	if q.settle(r, queuetable.Ack, 0, "") {
		return true
	}

	m := q.messages[r.ID]
	switch {
	case m != nil && m.attempts > 0 && slices.Contains(m.issued, r.Token):
		delete(q.messages, r.ID)
	case m == nil && q.lateAcks[r.ID] == 0 && slices.Contains(q.dead[r.ID].issued, r.Token):
		delete(q.dead, r.ID)
	default:
		return false
	}
	q.totals.Acked++
	return true
}

// redrive moves or deletes dead letters, the oldest first, and reports whether the queue became full.
func (q *modelQueue) redrive(drop bool) (moved uint64, full bool) {
	for _, id := range sortedIDs(q.dead) {
		switch letter := q.dead[id]; {
		case drop || q.messages[id] != nil:
			q.totals.Dropped++
		case q.hasCapacity(letter.sample):
			q.add(letter.sample, 0)
		default:
			return moved, true
		}
		delete(q.dead, id)
		moved++
	}
	return moved, false
}

// retryByID makes a message ready that waits for some time, or is dead.
func (q *modelQueue) retryByID(id stored.ID) queuetable.IDOutcome {
	m := q.messages[id]
	letter, isDead := q.dead[id]
	switch {
	case m == nil && !isDead:
		return queuetable.IDNotFound
	case m == nil && !q.hasCapacity(letter.sample):
		return queuetable.IDNoRoom
	case m == nil:
		delete(q.dead, id)
		q.add(letter.sample, 0)
	case q.inFlight(m):
		return queuetable.IDRunning
	case q.ready(m):
		return queuetable.IDUnchanged
	case m.due != 0:
		m.due = 0
		q.startTTL(m)
	default:
		m.until = 0
	}
	return queuetable.IDDone
}

// rejectByID buries a message that no consumer has.
func (q *modelQueue) rejectByID(id stored.ID) queuetable.IDOutcome {
	m := q.messages[id]
	_, isDead := q.dead[id]
	switch {
	case m == nil && isDead:
		return queuetable.IDUnchanged
	case m == nil:
		return queuetable.IDNotFound
	case q.inFlight(m):
		return queuetable.IDRunning
	}

	q.reject(m)
	return queuetable.IDDone
}

// replay adds the kept messages that the queue lacks, and reports whether it became full.
func (q *modelQueue) replay(kept map[stored.ID]sample) (moved uint64, full bool) {
	for _, id := range sortedIDs(kept) {
		if m := q.messages[id]; m != nil {
			m.issued = nil
			continue
		}
		if full = !q.accepts(false, kept[id]); full {
			break
		}
		q.add(kept[id], 0)
		q.totals.Published++
		moved++
	}
	q.evict()
	return moved, full
}
