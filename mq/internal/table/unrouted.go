package table

import (
	"nekoq/services/record"
	"nekoq/services/state"
)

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
	m, _, err := readRow[UnroutedStats](r, Unrouted, topicKey(topic))
	return m, err
}

// recordUnrouted counts the messages that reached no queue, which would otherwise leave no trace.
func (p *publishPlan) recordUnrouted() {
	if len(p.result.Unrouted) == 0 || p.name == DefaultExchange {
		return
	}
	missed, err := ReadUnrouted(p.tx, p.topic.Number)
	if err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}

	missed.Messages += uint64(len(p.result.Unrouted))
	missed.Time = p.wall
	for i := range p.messages {
		if m := &p.messages[i]; len(m.targets)+len(m.rejectedBy) == 0 {
			missed.Key = m.message.Key
		}
	}
	p.tx.Put(Unrouted, topicKey(p.topic.Number), record.Encode(&missed))
}
