package mqtttable

import "nekoq/mq/internal/table/stored"

// A subscription from before clusterversion.MQTTOrder has a row in Feeds instead of a gap, and gets its retained
// messages between the live ones.

func (f feeder) startUnordered(key []byte) {
	f.endUnordered(key)
	f.tx.Put(Feeds, key, nil)
	f.backlog.Feeds++
}

// continueUnordered moves retained messages into the backlog, as far as that has drained.
func (f feeder) continueUnordered() {
	u := f.update
	b := f.backlog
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
			f.endUnordered(key)
		} else {
			u.tx.Put(Feeds, key, []byte(scan.From))
		}
		budget -= 1 + scanned
		return scan.Done && budget > 0
	})

	u.rows += (MaxScanned - budget) / 4
	b.sendable = b.sendable || b.Feeds > 0
}

func (f feeder) endUnordered(key []byte) {
	b := f.backlog
	if b.Feeds > 0 && f.has(Feeds, key) {
		f.tx.DeleteFound(Feeds, key)
		b.Feeds--
		b.changed = true
	}
}
