package queuetable

import (
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Limits of the delayed and prepared messages of a topic that no group waits for.
const (
	MaxUnroutedMessages = 1_000_000
	MaxUnroutedBytes    = 1 << 30
)

// Used returns the usage that counts toward a queue's limits: ready, unacknowledged, delayed and prepared messages.
func (c *Count) Used() (messages, bytes uint64) {
	return c.Messages + c.Delayed + c.Prepared, c.Bytes + c.PreparedBytes
}

// checkCapacity rejects a message that does not fit into a group, unless eviction can make space for it.
func checkCapacity(tx *state.Tx, to target, count *Count, size uint64) error {
	if !to.queue.DropOldest {
		messages, bytes := count.Used()
		return checkFits(tx, to, messages+1, bytes+size)
	}

	// A message above MaxBytes would evict all others, and then itself.
	if limit := to.queue.MaxBytes; limit > 0 && size > limit && tx.AtLeastVersion(clusterversion.StrictQueueLimits) {
		g, _ := topology.Of(tx).GetGroupByNumber(to.group)
		return errs.New(errs.QuotaExceeded,
			"a message of %d bytes does not fit into queue %q, whose max_bytes is %d; raise that limit", size, g.Queue, limit).
			With(errs.Detail{Field: "max_bytes", Value: g.Queue, Limit: strconv.FormatUint(limit, 10)})
	}
	return nil
}

// checkCapacity is like the function of the same name, but also limits the prepared messages of a
// drop_oldest queue. They cannot be evicted, since their commit must succeed, and must not evict others,
// since they may be rolled back. The queue's limits therefore apply to them separately.
//
// Only publishes are checked against the budget of dead letters. A redrive is a way back into it.
func (p *publishPlan) checkCapacity(to target, count *Count, size uint64) error {
	if err := checkDeadBudget(p.tx, to, count); err != nil {
		return err
	}
	if p.phase.prepare && to.queue.DropOldest && p.tx.AtLeastVersion(clusterversion.StrictQueueLimits) {
		return checkFits(p.tx, to, count.Prepared+1, count.PreparedBytes+size)
	}
	return checkCapacity(p.tx, to, count, size)
}

// checkFits rejects totals above the limits of a queue.
func checkFits(tx *state.Tx, to target, messages, bytes uint64) error {
	if limit := to.queue.MaxMessages; limit > 0 && messages > limit {
		return queueFull(tx, to, "messages", limit)
	}
	if limit := to.queue.MaxBytes; limit > 0 && bytes > limit {
		return queueFull(tx, to, "bytes", limit)
	}
	return nil
}

// queueFull returns the error for a queue at its limit. Sessions store the text, so it must be the same
// in every version.
func queueFull(tx *state.Tx, to target, unit string, limit uint64) error {
	g, _ := topology.Of(tx).GetGroupByNumber(to.group)
	subject := "it"
	if g.Name != topology.DefaultGroup {
		subject = "its consumer group " + strconv.Quote(g.Name)
	}
	return errs.New(errs.QuotaExceeded, "queue %q is full: %s has reached the limit on %s (%d); consume or purge messages, or raise max_%s",
		g.Queue, subject, unit, limit, unit).
		With(errs.Detail{Field: "max_" + unit, Value: g.Queue, Limit: strconv.FormatUint(limit, 10)})
}

// admitUnrouted counts a delayed or prepared message that matches no binding toward its topic's limits,
// if the message will be stored.
func (p *publishPlan) admitUnrouted(size uint64) error {
	if stored := p.phase.prepare || (p.due > 0 && p.topic.Keeps()); !stored || !p.tx.AtLeastVersion(clusterversion.StrictQueueLimits) {
		return nil
	}

	count := p.counts.get(p.tx, p.topic.Number)
	if !count.FitsUnrouted(size) {
		return errs.New(errs.QuotaExceeded,
			"topic %q has reached the limit of %d delayed and prepared messages, or %d bytes, that match no binding; bind a queue, or cancel, commit or roll back some",
			p.name, MaxUnroutedMessages, MaxUnroutedBytes).With(errs.Detail{Field: "topic", Value: p.name, Limit: strconv.Itoa(MaxUnroutedMessages)})
	}
	p.addToCount(count, size)
	return nil
}

func (c *Count) FitsUnrouted(size uint64) bool {
	messages, bytes := c.Used()
	return messages < MaxUnroutedMessages && bytes+size <= MaxUnroutedBytes
}

// owners returns the numbers under which a delayed or prepared message is counted: its groups, or its
// topic if it has no group.
func (p *publishPlan) owners(m *routedMessage) []uint64 {
	if len(m.targets) == 0 {
		return []uint64{p.topic.Number}
	}

	groups := make([]uint64, len(m.targets))
	for i, to := range m.targets {
		groups[i] = to.group
	}
	return groups
}

// UnroutedStats is a row of Unrouted. It counts a topic's messages that reached no queue, and has the time and
// key of the latest one.
type UnroutedStats struct {
	Messages uint64
	Time     uint64 // Unix milliseconds
	Key      string
}

// Fields defines the stored encoding.
func (m *UnroutedStats) Fields(c *record.Codec) {
	c.Uint(&m.Messages)
	c.Uint(&m.Time)
	c.String(&m.Key)
}

// ReadUnrouted returns the statistics of a topic's unrouted messages.
func ReadUnrouted(r state.Reader, topic uint64) (UnroutedStats, error) {
	m, _, err := statetable.Read[UnroutedStats](r, topology.Unrouted, stored.TopicKey(topic))
	return m, err
}

// recordUnrouted counts the messages that reached no queue, which would otherwise leave no trace.
func (p *publishPlan) recordUnrouted() {
	if len(p.result.Unrouted) == 0 || topology.IsDefaultExchange(p.name) {
		return
	}
	missed := stored.Intact(ReadUnrouted(p.tx, p.topic.Number))

	missed.Messages += uint64(len(p.result.Unrouted))
	missed.Time = p.wall
	for i := range p.messages {
		if m := &p.messages[i]; m.isUnrouted() {
			missed.Key = m.message.Key
		}
	}
	p.tx.Put(topology.Unrouted, stored.TopicKey(p.topic.Number), record.Encode(&missed))
}
