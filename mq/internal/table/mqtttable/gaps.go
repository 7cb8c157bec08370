package mqtttable

import (
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Gap is a row of Gaps: the sequences of a backlog that are reserved for the retained messages of a subscription.
// No command could write them all, so the gap is filled as the client acknowledges, and later entries wait behind it.
//
// It takes only messages of QoS 1 and 2, since the node sends the others. And it takes only those from before the
// SUBSCRIBE, since a later one reaches the subscription when it is published.
type Gap struct {
	Position     uint64 // of the SUBSCRIBE
	Next, End    uint64 // the sequences that are left
	subscription Subscription
	scan         RetainedScan
}

// Fields defines the stored encoding.
func (g *Gap) Fields(c *record.Codec) {
	c.Uint(&g.Position)
	c.Uint(&g.Next)
	c.Uint(&g.End)
	nestedSubscription(c, &g.subscription)
	record.Uint(c, &g.subscription.Coverage)
	c.String(&g.scan.Filter)
	c.String(&g.scan.From)
}

// ReadFirstGap returns nil if a backlog has no gap.
func ReadFirstGap(r state.Reader, backlog uint64) (*Gap, error) { return readGapAfter(r, backlog, 0) }

// readGapAfter returns the first gap that ends after a sequence, or nil.
func readGapAfter(r state.Reader, backlog, sequence uint64) (first *Gap, err error) {
	err = statetable.Scan(r, Gaps, pairKey(backlog, sequence+1), numberKey(backlog+1), func(_ []byte, g Gap) bool {
		first = &g
		return false
	})
	return first, err
}

// ReadGapPositions returns the position of each subscription that has a gap, by its filter.
func ReadGapPositions(r state.Reader, backlog uint64) (map[string]uint64, error) {
	positions := map[string]uint64{}
	err := statetable.Scan(r, Gaps, numberKey(backlog), numberKey(backlog+1), func(_ []byte, g Gap) bool {
		positions[g.scan.Filter] = g.Position
		return true
	})
	return positions, err
}

// feeder gives a session the retained messages of its new subscriptions.
type feeder struct {
	*update
	backlog *backlog
}

// start begins to feed a subscription, or begins again.
func (f feeder) start(ch *Change, position uint64) {
	key := namedKey(f.backlog.number, ch.Filter)
	f.cancel(key)

	g := &Gap{Position: position, subscription: *ch.Subscription, scan: RetainedScan{Filter: ch.Filter}}
	switch {
	case ch.Subscription.QoS == 0:
	case position == 0:
		f.startUnordered(key)
	case statetable.Any(f.tx, Fanouts, nil, nil): // the session may have older values of the same topics there
		f.queueGap(f.backlog, g)
	default:
		f.appendGap(g)
	}
}

// appendGap puts a gap at the end of the backlog. Most are filled at once, and need no row.
func (f feeder) appendGap(g *Gap) {
	b := f.backlog
	key := namedKey(b.number, g.scan.Filter)
	if !f.has(Subscriptions, key) {
		return
	}
	f.cancel(key)
	f.endUnordered(key)

	g.Next = b.Next
	g.End = b.Next + f.totals.Retained + 1
	isNext := b.Gaps == 0 && b.Messages == b.Open
	f.fill(g, isNext)
	b.changed = true
	if g.scan.Done {
		b.Next = g.Next
		return
	}

	b.Next = g.End
	b.Gaps++
	b.sendable = true
	f.tx.Put(Gaps, pairKey(b.number, g.End), record.Encode(g))
	f.tx.Put(Cursors, key, record.Encode(&cursor{sequence: g.End}))
}

// fillGaps opens the entries up to the end of the last gap, as far as the window and the budget allow.
func (f feeder) fillGaps() {
	b := f.backlog
	filled := uint64(0) // a scan from the start would pass all deleted gaps again
	for b.Gaps > 0 && b.HasRoom() {
		g := stored.Intact(readGapAfter(f.tx, b.number, filled))
		filled = g.End
		f.openUpTo(b, g.Next)
		f.fill(g, true /* isNext */)
		b.sendable = true // the node asks for the rest, or sends what has waited for the gap

		if !g.scan.Done {
			f.tx.Put(Gaps, pairKey(b.number, g.End), record.Encode(g))
			return
		}
		f.cancel(namedKey(b.number, g.scan.Filter))
	}
}

// fill adds open entries to a gap. Unless that is next to be sent, it only looks for its first message.
func (f feeder) fill(g *Gap, isNext bool) {
	b := f.backlog
	if b.scanned >= MaxScanned {
		return
	}

	rows, err := g.scan.Next(f.tx, MaxScanned-b.scanned, f.now, func(topic string, m *RetainedMessage) bool {
		e := Entry{Content: m.Content, Options: g.subscription.ForRetained(m)}
		if e.QoS == 0 || m.Position > g.Position {
			return true
		}

		if b.scanned >= MaxScanned {
			return false
		}
		if g.subscription.isPartial() && !f.mayRead(topic) {
			return true
		}

		if !isNext || !b.HasRoom() {
			return false
		}

		e.Position = g.Position
		f.insert(b, g.Next, &e)
		f.open(b, g.Next, &e)
		g.Next++
		return true
	})
	must(err)

	b.scanned += 1 + rows
	f.rows += rows / 4
}

// mayRead checks a retained message. That counts towards the rows that are scanned.
func (f feeder) mayRead(topic string) bool {
	start := f.rows
	readers := audienceOf(f.update, topic)
	allowed := readers.includesSession(f.backlog)
	f.backlog.scanned += f.rows - start
	return allowed
}

// cancel deletes the gap of a subscription, if it has one. Its entries stay.
func (f feeder) cancel(key []byte) {
	b := f.backlog
	if b.Gaps == 0 {
		return
	}

	if end := stored.Intact(statetable.Get[cursor](f.tx, Cursors, key)); end != nil {
		f.tx.DeleteFound(Cursors, key)
		f.tx.DeleteFound(Gaps, pairKey(b.number, end.sequence))
		b.Gaps--
		b.changed = true
		b.sendable = true
	}
}
