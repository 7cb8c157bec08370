package kafka

import (
	"encoding/hex"
	"encoding/json"
	"fmt"

	"nekoq/pipelines/connector"
)

const noEpoch = -1

// position is stored as JSON.
type position struct {
	TopicID string  `json:"topic_id,omitempty"`
	Offsets []int64 `json:"offsets"` // of the next record, by partition
	// Epochs reveal a partition that was truncated below its offset, even if it has grown again.
	Epochs []int32 `json:"epochs,omitempty"`
}

func (p *position) encode() []byte {
	encoded, _ := json.Marshal(p) // cannot fail for these types
	return encoded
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
		return connector.Permanent(fmt.Errorf("the Kafka topic %s was deleted and created again, or is that of another cluster; "+
			"correct the brokers, or start over with `nekoq pipeline reset`", topic))
	}
	return nil
}

// checkRange fails unless the topic has all records after a position.
func (p *position) checkRange(topic string, now *topicState) error {
	if len(p.Offsets) > len(now.ends) {
		return fmt.Errorf("the Kafka topic %s had %d partitions and now has %d", topic, len(p.Offsets), len(now.ends))
	}
	for i, offset := range p.Offsets {
		if offset < now.starts[i] || offset > now.ends[i] {
			return fmt.Errorf("offset %d is out of range: partition %d of the Kafka topic %s now starts at %d and ends at %d",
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

// move sets the next offset of a partition, and the leader epoch of the record before it.
func (p *position) move(partition int32, offset int64, epoch int32) {
	for len(p.Epochs) <= int(partition) {
		p.Epochs = append(p.Epochs, noEpoch)
	}
	p.Offsets[partition], p.Epochs[partition] = offset, epoch
}

// epoch returns what a broker should validate an offset with. One that has no topic IDs may be too old for that.
func (p *position) epoch(partition int) int32 {
	if partition >= len(p.Epochs) || p.TopicID == "" {
		return noEpoch
	}
	return p.Epochs[partition]
}
