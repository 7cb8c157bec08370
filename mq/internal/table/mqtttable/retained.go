package mqtttable

import (
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
)

// retain replaces the retained message of a topic.
func (u *update) retain(topic string, content Content, qos uint8) {
	replaced := u.removeRetained(topic)

	u.tx.Put(Retained, []byte(topic), record.Encode(&RetainedMessage{Content: content, QoS: qos, Time: u.now}))
	u.bodies.setRetained(&content, true)
	u.setTimer(content.Expires, timerRetained, []byte(topic))
	u.totals.Retained++
	retainedCounter{u.tx}.count(topic, retainedBytes(topic, content.Size)-replaced)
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

// feed moves retained messages for new subscriptions into the backlog, as far as that has drained. The node
// sends those of QoS 0 itself.
func (u *update) feed(b *backlog) {
	if b.Feeds == 0 {
		return
	}

	added := 0
	budget := MaxScanned
	hasRoom := func() bool { return added == 0 || (b.Messages < b.Window && b.Bytes < maxOpenBytes) } // live messages must not starve it
	u.tx.Scan(Feeds, numberKey(b.number), numberKey(b.number+1), func(key, from []byte) bool {
		s := stored.MustRead[Subscription](u.tx, Subscriptions, key)
		scan := RetainedScan{Filter: string(key[8:]), From: string(from), readsAll: true}
		scanned, err := scan.Next(u.tx, budget, u.now, func(_ string, m *RetainedMessage) bool {
			if options := s.ForRetained(m); options.QoS > 0 {
				if !hasRoom() {
					return false
				}
				u.push(b, &Entry{Content: m.Content, Options: options})
				added++
			}
			return true
		})
		must(err)

		if scan.Done {
			u.endFeed(b, key)
		} else {
			u.tx.Put(Feeds, key, []byte(scan.From))
		}
		budget -= 1 + scanned
		return scan.Done && budget > 0
	})

	u.rows += (MaxScanned - budget) / 4
	b.sendable = b.sendable || b.Feeds > 0
}

func (u *update) endFeed(b *backlog, key []byte) {
	if b.Feeds > 0 && u.has(Feeds, key) {
		u.tx.DeleteFound(Feeds, key)
		b.Feeds--
		b.changed = true
	}
}
