package mqtt

import (
	"math"
	"slices"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/mqtt/internal/packet"
)

// The messages of queues share the client's credit with those of its backlog.

// queueCredit returns how many messages a consumer takes now. If none, it wakes d when that may have changed.
func (s *subscription) queueCredit(d *dispatcher) int {
	c := s.conn
	if c.listener.service.isEnforced() && c.check(toConsume(d.queue)...) != nil {
		return 0
	}

	c.delivery.mu.Lock()
	defer c.delivery.mu.Unlock()
	if credit := c.delivery.queueCredit(); credit > 0 && c.out.hasRoom() {
		return credit
	}
	if !slices.Contains(c.delivery.starved, d) {
		c.delivery.starved = append(c.delivery.starved, d)
	}
	return 0
}

func (d *delivery) queueCredit() int {
	if d.paused || d.stopped {
		return 0
	}
	return min(d.credit, mqtttable.MaxPrefetch-d.held)
}

func (d *delivery) wakeDispatchers() {
	for _, dispatcher := range d.starved {
		dispatcher.wake()
	}
	d.starved = nil
}

// reserveCredit reserves credit for up to n messages, and returns for how many.
func (c *connection) reserveCredit(n int) int {
	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()

	n = min(n, d.queueCredit())
	d.credit, d.held = d.credit-n, d.held+n
	return n
}

func (c *connection) returnCredit(n int) {
	c.delivery.mu.Lock()
	defer c.delivery.mu.Unlock()
	c.returnCreditLocked(n)
}

func (c *connection) returnCreditLocked(n int) {
	d := &c.delivery
	d.credit, d.held = d.credit+n, d.held-n
	if n > 0 && (d.blocked || len(d.starved) > 0) {
		c.out.wake()
	}
}

// sendHeld uses reserved credit for a message of a queue. It returns false if the message must go back.
func (c *connection) sendHeld(p *packet.Publish, receipt queuetable.Receipt) bool {
	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		return false
	}

	p.ID = d.nextQueueID()
	switch result := c.offer(p); {
	case result == postponed:
		return false
	case result == skipped:
		c.settle(queuetable.Reject, errTooLarge.Error(), receipt)
	case p.QoS == 0:
		c.settle(queuetable.Ack, "", receipt)
	default:
		d.flights[p.ID] = &flight{receipt: &receipt, awaits: packet.TypePubAck, isSent: true, usesCredit: true}
		return true
	}
	c.returnCreditLocked(1)
	return true
}

// nextQueueID returns a free packet ID above those of the backlog.
func (d *delivery) nextQueueID() uint16 {
	for {
		d.lastQueueID = (d.lastQueueID + 1) % (math.MaxUint16 - mqtttable.BacklogIDs)
		if id := mqtttable.BacklogIDs + 1 + d.lastQueueID; d.flights[id] == nil {
			return id
		}
	}
}

// unacknowledged counts the messages that the client has from a consumer group.
func (c *connection) unacknowledged(group uint64) (n int) {
	c.delivery.mu.Lock()
	defer c.delivery.mu.Unlock()

	for _, f := range c.delivery.flights {
		if f.receipt != nil && f.receipt.Group == group {
			n++
		}
	}
	return n
}
