package kafka

import (
	"encoding/hex"
	"encoding/json"
	"fmt"

	"nekoq/pipelines/connector"
)

// position is stored as JSON.
type position struct {
	TopicID string  `json:"topic_id,omitempty"`
	Offsets []int64 `json:"offsets"` // of the next record, by partition
}

func (p *position) encode() []byte {
	encoded, _ := json.Marshal(p) // cannot fail for these types
	return encoded
}

func decodePosition(encoded []byte) (p position, err error) {
	if err := json.Unmarshal(encoded, &p); err != nil {
		return p, lost("the stored position is not one of a Kafka source")
	}
	return p, nil
}

func (t *topicState) topicID() string {
	if t.id == [16]byte{} {
		return ""
	}
	return hex.EncodeToString(t.id[:])
}

// checkIdentity fails if the topic is not the one that a position was taken from.
func (p *position) checkIdentity(topic string, now *topicState) error {
	if id := now.topicID(); id != "" && p.TopicID != "" && id != p.TopicID {
		return lost("the Kafka topic %s was deleted and created again", topic)
	}
	return nil
}

// checkRange fails unless the topic has all records after a position.
func (p *position) checkRange(topic string, now *topicState) error {
	if len(p.Offsets) > len(now.ends) {
		return lost("the Kafka topic %s had %d partitions and now has %d", topic, len(p.Offsets), len(now.ends))
	}
	for i, offset := range p.Offsets {
		if offset < now.starts[i] || offset > now.ends[i] {
			return lost("offset %d is out of range: partition %d of the Kafka topic %s now starts at %d and ends at %d",
				offset, i, topic, now.starts[i], now.ends[i])
		}
	}
	return nil
}

// backlog counts the offsets from a position up to the ends.
func (p *position) backlog(t *topicState) (n uint64) {
	for i, end := range t.ends {
		next := t.starts[i]
		if i < len(p.Offsets) {
			next = p.Offsets[i]
		}
		n += uint64(max(end-next, 0))
	}
	return n
}

func lost(format string, args ...any) error {
	return connector.Permanent(fmt.Errorf(format+"; records may have been missed, so start over with `nekoq pipeline reset`", args...))
}
