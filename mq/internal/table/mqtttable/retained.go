package mqtttable

import (
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
)

// retain replaces the retained message of a topic. from is the publisher's backlog, or 0.
func (u *update) retain(topic string, content Content, qos uint8, from uint64) {
	replaced := u.removeRetained(topic)

	u.tx.Put(Retained, []byte(topic), record.Encode(&RetainedMessage{Content: content, QoS: qos, Time: u.now, From: from}))
	u.bodies.setRetained(&content, true)
	u.setTimer(content.Expires, timerRetained, []byte(topic))
	u.totals.Retained++
	retainedCounter{u.tx}.count(topic, retainedBytes(topic, content.Size)-replaced)
	if from != 0 {
		u.changes.Retained = append(u.changes.Retained, topic)
	}
}

func (u *update) deleteRetained(topic string) (existed bool) {
	freed := u.removeRetained(topic)
	retainedCounter{u.tx}.count(topic, -freed)
	return freed > 0
}

// removeRetained returns the bytes that the caller must count, which are 0 if the topic had no message.
func (u *update) removeRetained(topic string) (freed int64) {
	old := stored.Intact(statetable.Get[RetainedMessage](u.tx, Retained, []byte(topic)))
	if old == nil {
		return 0
	}

	u.tx.DeleteFound(Retained, []byte(topic))
	u.bodies.setRetained(&old.Content, false)
	u.cancelTimer(old.Expires, timerRetained, []byte(topic))
	u.totals.Retained--
	return retainedBytes(topic, old.Size)
}
