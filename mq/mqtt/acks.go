package mqtt

import (
	"slices"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/mqtt/internal/packet"
)

// onAck handles PUBACK, PUBREC, PUBREL and PUBCOMP. Credit is free at once, and the state follows in a batch.
func (c *connection) onAck(t packet.Type, body []byte) error {
	id, code, err := packet.DecodeAck(c.peer.Version, body)
	if err != nil {
		return err
	}
	if t == packet.TypePubRel {
		c.onRelease(id)
		return nil
	}

	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()

	switch f := d.flights[id]; {
	case f == nil && t == packet.TypePubRec && !code.Failed():
		c.out.send(c.peer.Ack(packet.TypePubRel, id, packet.Reason{Code: packet.IDNotFound}))
	case f == nil || f.awaits == 0: // a repetition
	case f.awaits == packet.TypePubComp && t == packet.TypePubRec:
		c.out.send(c.peer.Ack(packet.TypePubRel, id, packet.Reason{}))
	case f.awaits != t:
		return packet.ProtocolError.Errorf("the message with the packet identifier %d awaits a packet of type %d, not %d", id, f.awaits, t)
	case t == packet.TypePubRec && !code.Failed():
		f.awaits = 0
		c.storeAckLocked(func(a *mqtttable.Ack) { a.Received = append(a.Received, f.sequence) })
	default:
		c.land(id, f, code)
	}
	return nil
}

// land ends a flight.
func (c *connection) land(id uint16, f *flight, code packet.Code) {
	d := &c.delivery
	if f.usesCredit {
		d.credit++
	}
	f.awaits, f.usesCredit = 0, false

	switch {
	case f.receipt == nil:
		c.storeAckLocked(func(a *mqtttable.Ack) { a.Done = append(a.Done, f.sequence) })
	case code.Failed():
		c.settle(queuetable.Reject, code.Errorf("the MQTT client refused it").Error(), *f.receipt)
	default:
		c.settle(queuetable.Ack, "", *f.receipt)
	}
	if f.receipt != nil {
		delete(d.flights, id)
		d.held--
	}

	if d.blocked {
		c.out.wake()
	} else {
		d.wakeDispatchers()
	}
}

// storeAck lets add extend the next operation with the connection's acknowledgements.
func (c *connection) storeAck(add func(*mqtttable.Ack)) {
	c.delivery.mu.Lock()
	defer c.delivery.mu.Unlock()
	c.storeAckLocked(add)
}

func (c *connection) storeAckLocked(add func(*mqtttable.Ack)) {
	c.listener.batcher.merge(c, func(last *request) bool {
		if last.op.Ack != nil {
			add(last.op.Ack)
		}
		return last.op.Ack != nil
	}, func() *request {
		ack := new(mqtttable.Ack)
		add(ack)
		c.delivery.unstored++
		return &request{op: mqtttable.Op{Backlog: c.backlog, Ack: ack}, done: func(result mqtttable.Result, err error) {
			if err == nil && result.Outcome == mqtttable.OK {
				c.onAckStored(ack)
			}
		}}
	})
}

// onAckStored sends the PUBRELs, and frees the packet IDs.
func (c *connection) onAckStored(ack *mqtttable.Ack) {
	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, sequence := range ack.Received {
		id, f := d.flightOf(sequence)
		f.awaits, f.isSent = packet.TypePubComp, true
		c.out.send(c.peer.Ack(packet.TypePubRel, id, packet.Reason{}))
	}
	for _, sequence := range ack.Done {
		if id, f := d.flightOf(sequence); f != nil {
			delete(d.flights, id)
		}
	}

	d.unstored--
	if d.blocked && d.credit > 0 || d.isFeeding {
		c.out.wake()
	}
}

// flightOf returns nil for an entry of QoS 0.
func (d *delivery) flightOf(sequence uint64) (uint16, *flight) {
	id := new(mqtttable.Entry).PacketID(sequence)
	if f := d.flights[id]; f != nil && f.sequence == sequence && f.receipt == nil {
		return id, f
	}
	for id, f := range d.flights { // an imported entry has an ID of its own
		if f.sequence == sequence && f.receipt == nil {
			return id, f
		}
	}
	return 0, nil
}

// settle ends the holds of messages from queues.
func (c *connection) settle(action queuetable.Action, reason string, receipts ...queuetable.Receipt) {
	c.listener.batcher.merge(c, func(last *request) bool {
		s := last.op.Settle
		fits := s != nil && s.Action == action && s.Reason == reason && len(s.Receipts) < mqtttable.MaxWindow
		if fits {
			s.Receipts = append(s.Receipts, receipts...)
		}
		return fits
	}, func() *request {
		s := &queuetable.Settle{Action: action, Reason: reason, Receipts: slices.Clone(receipts)}
		return &request{op: mqtttable.Op{Settle: s}, done: func(mqtttable.Result, error) {}}
	})
}
