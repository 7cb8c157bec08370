package table

import (
	"nekoq/services/record"
	"nekoq/services/state"
)

// Missed is a row of Unrouted: how many messages of a topic no queue got, and the last of them.
type Missed struct {
	Messages uint64
	Time     uint64 // Unix milliseconds
	Key      string
}

// Fields defines the stored encoding.
func (m *Missed) Fields(c *record.Codec) {
	c.Uint(&m.Messages)
	c.Uint(&m.Time)
	c.String(&m.Key)
}

// ReadMissed gives what no queue got of a topic's messages.
func ReadMissed(r state.Reader, topic uint64) (Missed, error) {
	m, _, err := readRow[Missed](r, Unrouted, topicKey(topic))
	return m, err
}

// noteMissed counts the messages that no queue gets: they leave no other trace.
func (p *publishing) noteMissed() {
	if len(p.result.Unrouted) == 0 {
		return
	}
	missed, err := ReadMissed(p.tx, p.topic.Number)
	if err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}

	missed.Messages += uint64(len(p.result.Unrouted))
	missed.Time = p.wall
	for i := range p.messages {
		if m := &p.messages[i]; len(m.targets) == 0 {
			missed.Key = m.message.Key
		}
	}
	p.tx.Put(Unrouted, topicKey(p.topic.Number), record.Encode(&missed))
}
