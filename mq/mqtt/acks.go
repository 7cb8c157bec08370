package mqtt

import (
	"slices"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
)

// onAck handles PUBACK, PUBREC, PUBREL and PUBCOMP. Credit is free at once, and the state follows in a batch.
func (c *connection) onAck(t packet.Type, body []byte) error {
	id, code, err := packet.DecodeAck(c.peer.Version, body)
	if err != nil {
		return err
	}
	if t == packet.TypePubRel {
		return c.onRelease(id)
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
		c.storeAck(mqtttable.Ack{Received: []uint64{f.sequence}})
	default: // a failure ends the delivery too [MQTT-4.4.0-2], even of a shared subscription [MQTT-4.8.2-6]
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
	f.awaits = 0
	f.usesCredit = false

	switch {
	case f.hold == nil:
		c.storeAck(mqtttable.Ack{Done: []uint64{f.sequence}})
	case code.Failed():
		d.settleLater(*f.hold, api.Reject, code.Errorf("the MQTT client refused it").Error())
	default:
		d.settleLater(*f.hold, api.Ack, "")
	}
	if f.hold != nil {
		delete(d.flights, id)
		d.held--
	}

	d.creditFreed.Notify()
	if d.blocked {
		c.out.wake()
	}
}

// onAckStored sends the PUBRELs [MQTT-4.3.3-4], and frees the packet IDs.
func (c *connection) onAckStored(ack *mqtttable.Ack) {
	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, sequence := range ack.Received {
		id, f := d.flightOf(sequence)
		f.awaits = packet.TypePubComp
		f.isSent = true
		c.out.send(c.peer.Ack(packet.TypePubRel, id, packet.Reason{}))
	}
	for _, sequence := range slices.Concat(ack.Done, ack.Declined) {
		if id, f := d.flightOf(sequence); f != nil {
			delete(d.flights, id)
		}
	}

	if d.blocked && d.credit > 0 {
		c.out.wake()
	}
}

// flightOf returns nil for an entry of QoS 0.
func (d *delivery) flightOf(sequence uint64) (uint16, *flight) {
	id := new(mqtttable.Entry).PacketID(sequence)
	if f := d.flights[id]; f != nil && f.sequence == sequence && f.hold == nil {
		return id, f
	}
	for id, f := range d.flights { // an entry can have an ID of its own
		if f.sequence == sequence && f.hold == nil {
			return id, f
		}
	}
	return 0, nil
}
