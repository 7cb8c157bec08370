package mqtt

import (
	"github.com/zeebo/xxh3"

	"nekoq/mq/internal/table/mqtttable"
)

// supersededTopics has the position of the last entry that was sent, by the hash of its topic. A late scan leaves out
// the retained messages that are older, or the client would end with them.
type supersededTopics map[uint64]uint64

// add does nothing on a nil map. A retained entry needs no record, since it has replaced any older message.
func (t supersededTopics) add(topic string, sent *mqtttable.Entry) {
	if t != nil && !sent.Retain && sent.Position != 0 {
		t[xxh3.HashString(topic)] = sent.Position
	}
}

func (t supersededTopics) has(topic string, m *mqtttable.RetainedMessage) bool {
	return t[xxh3.HashString(topic)] > m.Position
}
