package mqtttable

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// tombstones remembers when a client has cleared a topic, so that a late will does not undo that. A tombstone lasts
// as long as a retained will names its topic. Both are rows of Meta:
//
//	"will/", topic, 0, number of the will → nothing
//	"cleared/", topic                     → RetainedMessage without a content
type tombstones struct{ *update }

func willsOnKey(topic string) []byte   { return []byte("will/" + topic + "\x00") }
func tombstoneKey(topic string) []byte { return []byte("cleared/" + topic) }

// rowOf returns the topic of a will, and the key of its row. That is nil unless the will needs tombstones.
func (t tombstones) rowOf(willKey []byte, will *Will) (topic string, key []byte) {
	m, err := record.Decode[Message](will.Message)
	if err != nil || !will.Retain || !t.tx.AtLeastVersion(clusterversion.MQTTOrder) {
		return "", nil
	}

	number := willKey[len(willKey)-8:]
	return m.Topic, append(willsOnKey(m.Topic), number...)
}

func (t tombstones) addWill(willKey []byte, will *Will) {
	if _, key := t.rowOf(willKey, will); key != nil {
		t.tx.Put(Meta, key, nil)
	}
}

func (t tombstones) removeWill(willKey []byte, will *Will) {
	topic, key := t.rowOf(willKey, will)
	if key == nil {
		return
	}

	t.tx.Delete(Meta, key)
	if t.has(Meta, tombstoneKey(topic)) && !t.hasWillOn(topic) {
		t.tx.DeleteFound(Meta, tombstoneKey(topic))
	}
}

func (t tombstones) hasWillOn(topic string) bool {
	prefix := willsOnKey(topic)
	return t.tx.AtLeastVersion(clusterversion.MQTTOrder) && statetable.Any(t.tx, Meta, prefix, stored.PrefixEnd(prefix))
}

// clearTopic deletes the retained message of a topic for a publish. from is the publisher's backlog, or 0 for a will.
func (t tombstones) clearTopic(topic string, position, from uint64) {
	t.deleteRetained(topic)
	if !t.hasWillOn(topic) {
		return
	}

	tombstone := RetainedMessage{Content: Content{Position: position}, Time: t.now, From: from}
	t.tx.Put(Meta, tombstoneKey(topic), record.Encode(&tombstone))
	if from != 0 {
		t.changes.Retained = append(t.changes.Retained, topic)
	}
}

// latestOn returns the retained message of a topic, or else its tombstone, or else the zero value.
func latestOn(tx *state.Tx, topic string) RetainedMessage {
	if m := stored.Intact(statetable.Get[RetainedMessage](tx, Retained, []byte(topic))); m != nil {
		return *m
	}
	return stored.MustRead[RetainedMessage](tx, Meta, tombstoneKey(topic))
}
