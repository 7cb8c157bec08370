package mqtt

import (
	"cmp"
	"math"
	"time"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// pump sends what the state and the waitlist have for the client, as far as its credit and its output allow.
func (c *connection) pump() {
	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.paused || d.stopped || c.ctx.Err() != nil {
		return
	}

	// In this order, the view has all that the position and the version stand for.
	s := sender{connection: c, position: c.listener.progress.Position(), version: c.waitlist.version()}
	view, _, err := c.listener.service.deps.Replica.View(c.ctx, replica.Stale)
	if err == nil {
		defer view.Release()
		s.view = view
		s.now = c.listener.service.now(view)
		err = s.run()
	}
	if err != nil {
		c.fail(err)
	}
}

// sender is one run of pump.
type sender struct {
	*connection
	position uint64 // the node's; nothing later is sent, since a live message could precede it
	version  uint64 // of the waitlist
	view     *state.View
	now      uint64
	row      mqtttable.Backlog

	nextPosition uint64 // no entry before it can be sent in this run
	scanned      int    // retained messages
	err          error
}

func (s *sender) run() (err error) {
	d := &s.delivery
	s.row, err = mqtttable.ReadBacklog(s.view, s.backlog)
	if err != nil || s.row.Client != s.session.Client() {
		return cmp.Or[error](err, errTakenOver)
	}

	if !s.waitlist.hasLateScan.Load() {
		d.superseded = nil
	} else if d.superseded == nil {
		d.superseded = supersededTopics{}
	}

	d.blocked = false
	s.merge()

	b := &s.row
	hasIdleFeed := b.Feeds > 0 && b.Messages == 0
	hasIdleGap := b.Gaps > 0 && b.HasRoom()
	if hasIdleFeed || hasIdleGap { // the applier has stopped at its budget
		s.storeAck(mqtttable.Ack{})
	}
	if d.next >= b.Next && b.HasRoom() { // with a full window, no event tells of the next entry
		d.pending = pendingTopics{}
		s.waitlist.noteDrained(s.version)
	}
	return s.err
}

// merge sends the entries of the backlog and the items of the waitlist, the oldest first.
func (s *sender) merge() {
	for s.err == nil {
		item := s.waitlist.first()
		if item == nil || item.after > s.position {
			s.sendBacklog(s.position)
			return
		}

		s.sendBacklog(item.after)
		if !s.sendItem(item) {
			return
		}
		s.waitlist.remove(item)
	}
}

// sendBacklog sends the open entries up to a position.
func (s *sender) sendBacklog(upTo uint64) {
	d := &s.delivery
	if upTo < s.nextPosition {
		return
	}

	next := max(d.next, s.row.Opened)
	s.nextPosition = math.MaxUint64
	err := mqtttable.ScanEntries(s.view, s.backlog, d.next, s.row.Opened, func(sequence uint64, e *mqtttable.Entry) bool {
		if e.Position > upTo {
			s.nextPosition = e.Position
		} else if s.sendEntry(sequence, e) {
			return true
		}
		next = sequence
		return false
	})
	d.next = next
	s.err = cmp.Or(s.err, err)
}

// sendItem returns false if the item, or the rest of it, has to wait.
func (s *sender) sendItem(item *waitingItem) (done bool) {
	if item.scan != nil {
		return s.sendRetained(item.scan, item.after)
	}

	m := item.message
	properties, isExpired := afterWaiting(m.Properties, time.Since(item.since))
	switch {
	case isExpired: // [MQTT-3.3.2-5]
		s.out.discardReserved(m)
	case s.wouldOvertake(m.Topic, item.after):
		return false
	default:
		m.Properties = properties
		s.out.sendReserved(m)
	}
	return true
}

func (s *sender) sendRetained(scan *retainedScan, after uint64) (done bool) {
	mayGoOn := true
	rows, err := scan.Next(s.view, mqtttable.MaxScanned-s.scanned, s.now, func(topic string, m *mqtttable.RetainedMessage) bool {
		if scan.isLate && s.delivery.superseded.has(topic, m) {
			return true
		}
		if options, applies := scan.optionsFor(m, s.backlog); applies {
			entry := mqtttable.Entry{Content: m.Content, Options: options}
			mayGoOn = !s.wouldOvertake(topic, after) && s.send(&entry, 0 /* id */, false /* isRepeat */) != postponed
		}
		return mayGoOn
	})
	s.scanned += rows
	s.err = cmp.Or(s.err, err)

	if !scan.Done && mayGoOn {
		s.out.wake()
	}
	return scan.Done
}

// wouldOvertake reports whether a message of QoS 0 that follows a position must wait for an entry of its topic.
// It passes the entries of other topics, so that a client without credit still gets it.
func (s *sender) wouldOvertake(topic string, after uint64) bool {
	d := &s.delivery
	hasSentOlder := s.nextPosition != math.MaxUint64 || d.next >= s.row.Next
	if hasSentOlder {
		return false
	}

	mayBePending, err := d.pending.mayHave(s, topic, after)
	s.err = cmp.Or(s.err, err)
	d.blocked = d.blocked || mayBePending
	return mayBePending
}
