package queuetable

import (
	"maps"
	"slices"
	"strconv"

	"nekoq/internal/bytesize"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// HostBytes has a row for each virtual host with a limit on its bytes. That row is the sum of the rows in Counts
// and Logs of the host's groups and topics. It follows each write of those rows, so no applier has to remember it.
//
// Only what brings bytes in is checked against the limit. A commit, a forwarded dead letter and a due message
// were admitted earlier, and pass even if they reach more queues than before.
const HostBytes state.TableID = 0x15e // virtual host → bytes

// TotalBytes returns what a group or topic counts toward the limit of its virtual host, besides retained messages.
func (c *Count) TotalBytes() uint64 { return c.Bytes + c.PreparedBytes + c.DeadBytes + c.RetriedBytes }

// topicBytes returns the size of the messages that a topic retains, delays or has prepared.
func topicBytes(r state.Reader, topic uint64) uint64 {
	count := StoredCount(r, topic)
	retained, _ := ReadLog(r, topic) // the applier that changes a damaged row reports it
	return count.TotalBytes() + retained.Bytes
}

// MeasureHost returns the bytes of each queue and each topic of a virtual host that has any, by stored name.
func MeasureHost(r state.Reader, t *topology.Topology, host string) (queues, topics map[string]uint64) {
	queues = map[string]uint64{}
	for name := range t.QueuesIn(host) {
		for group := range t.EachGroup(name) {
			if count := StoredCount(r, group.Number); count.TotalBytes() > 0 {
				queues[name] += count.TotalBytes()
			}
		}
	}

	topics = map[string]uint64{}
	for name, topic := range t.TopicsIn(host) {
		if size := topicBytes(r, topic.Number); size > 0 {
			topics[name] = size
		}
	}
	return queues, topics
}

// recountHost adds up the bytes of a virtual host. It reads one row for each group, and two for each topic.
func recountHost(r state.Reader, t *topology.Topology, host string) (total uint64) {
	queues, topics := MeasureHost(r, t, host)
	for _, sizes := range []map[string]uint64{queues, topics} {
		for _, name := range slices.Sorted(maps.Keys(sizes)) {
			total += sizes[name]
		}
	}
	return total
}

// ReadHostBytes returns the bytes of a virtual host. For one without a limit, it must add them up.
func ReadHostBytes(r state.Reader, t *topology.Topology, host string) uint64 {
	if row, counted := r.Get(HostBytes, []byte(host)); counted {
		counter := record.NewReader(row)
		return counter.Uint()
	}
	return recountHost(r, t, host)
}

// CountHostBytes starts or stops the counter of a virtual host, after a change of its limits.
func CountHostBytes(tx *state.Tx, host string, isLimited bool) {
	if isLimited {
		putHostBytes(tx, host, ReadHostBytes(tx, topology.Of(tx), host))
	} else {
		tx.Delete(HostBytes, []byte(host))
	}
}

func putHostBytes(tx *state.Tx, host string, bytes uint64) {
	tx.Put(HostBytes, []byte(host), record.AppendUints(nil, bytes))
}

// changeHostBytes records that a part of a virtual host has changed its size.
func changeHostBytes(tx *state.Tx, host string, before, after uint64) {
	if before != after {
		putHostBytes(tx, host, remaining(ReadHostBytes(tx, topology.Of(tx), host)+after, before))
	}
}

// ReleaseBytes takes a group or topic out of its host's counter, just before it is deleted. So the room is free
// at once, although the leader's loop deletes the messages later.
func ReleaseBytes(tx *state.Tx, owner uint64) {
	if limit, isLimited := topology.Of(tx).ByteLimitOfOwner(owner); isLimited {
		changeHostBytes(tx, limit.Host, topicBytes(tx, owner), 0)
	}
}

// chargeHost must precede each write of a row of Counts.
func (c *Count) chargeHost(tx *state.Tx, owner uint64) {
	if limit, isLimited := topology.Of(tx).ByteLimitOfOwner(owner); isLimited {
		before := StoredCount(tx, owner)
		changeHostBytes(tx, limit.Host, before.TotalBytes(), c.TotalBytes())
	}
}

// chargeHost must precede each write or deletion of a row of Logs.
func (l *Log) chargeHost(tx *state.Tx, topic uint64) {
	if limit, isLimited := topology.Of(tx).ByteLimitOfOwner(topic); isLimited {
		before := stored.MustRead[Log](tx, Logs, stored.TopicKey(topic))
		changeHostBytes(tx, limit.Host, before.Bytes, l.Bytes)
	}
}

// checkHostRoom rejects added bytes that exceed the limit. planned is what the command has admitted but not written.
func checkHostRoom(tx *state.Tx, limit topology.ByteLimit, planned, added uint64) error {
	used := ReadHostBytes(tx, topology.Of(tx), limit.Host)
	if added == 0 || used+planned+added <= limit.Max {
		return nil
	}
	return errs.New(errs.QuotaExceeded,
		"virtual host %q is full: it has %s of %s, and no room for %s more; consume or purge messages, delete dead letters, or raise its max_bytes",
		limit.Host, bytesize.Format(int64(used)), bytesize.Format(int64(limit.Max)), bytesize.Format(int64(planned+added))).
		With(errs.Detail{Field: "max_bytes", Value: limit.Host, Limit: strconv.FormatUint(limit.Max, 10)})
}

// checkHostRoom rejects bytes that are added to a group, whose counters c are not written yet.
func (c *Count) checkHostRoom(tx *state.Tx, group, added uint64) error {
	limit, isLimited := topology.Of(tx).ByteLimitOfOwner(group)
	if !isLimited {
		return nil
	}

	written := StoredCount(tx, group)
	return checkHostRoom(tx, limit, remaining(c.TotalBytes(), written.TotalBytes()), added)
}

// admitToHost counts a routed message toward the limit of its virtual host. All its queues get it, or none.
func (p *publishPlan) admitToHost(m *routedMessage) error {
	limit, isLimited := p.topo.ByteLimitOf(p.name)
	if !isLimited || p.phase.commit != nil {
		return nil
	}

	size := uint64(len(m.bytes))
	added := size * p.countCopies(m, size)
	if err := checkHostRoom(p.tx, limit, p.hostBytes, added); err != nil {
		return err
	}
	p.hostBytes += added
	return nil
}

// countCopies returns how often a message adds its size to its host. A copy adds nothing to a queue or topic that
// is at its own limit on bytes, and discards older messages for it. A dead-letter exchange keeps those in the host.
func (p *publishPlan) countCopies(m *routedMessage, size uint64) (copies uint64) {
	if p.phase.prepare {
		return uint64(max(len(m.targets), 1))
	}

	for _, to := range m.targets {
		isAtLimit := to.queue.MaxBytes > 0 && StoredCount(p.tx, to.group).Bytes+size > to.queue.MaxBytes
		discardsOldest := to.queue.DropOldest && !to.queue.Forwards()
		if !isAtLimit || !discardsOldest {
			copies++
		}
	}

	if p.keeps(m) {
		retained := stored.MustRead[Log](p.tx, Logs, stored.TopicKey(p.topic.Number))
		isAtLimit := p.topic.KeepBytes > 0 && retained.Bytes+size > p.topic.KeepBytes
		if !isAtLimit || p.due > 0 {
			copies++
		}
	}
	return copies + uint64(len(m.delayedBy))
}
