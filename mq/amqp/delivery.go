package amqp

import (
	"context"
	"slices"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/replica"
)

// contentHeaderOverhead is the size of a header frame without its properties.
const contentHeaderOverhead = frame.Overhead + 12

// toDeliver converts a taken message. The result has no tags, and aliases stored.
func (c *connection) toDeliver(queue string, slot queuetable.Delivery, entry *queuetable.Entry, encoded []byte) (frame.BasicDeliver, error) {
	m := frame.BasicDeliver{Redelivered: slot.Attempt > 1}
	message, err := stored.DecodeMessage(encoded)
	if err != nil {
		return m, err
	}
	m.Exchange, m.RoutingKey, m.Properties = message.ToAMQP(entry.Topic)
	m.Body = message.Data

	if m.Redelivered {
		if q, _ := c.listener.localTopology().GetQueue(queue); q.CountsDeliveries() {
			p, _ := content.ParseProperties(m.Properties) // validated by the publish
			p[content.Headers] = p.Headers().With("x-delivery-count", content.Int(int64(slot.Attempt-1)))
			m.Properties = p.Append(nil)
		}
	}

	if room := c.out.frameSize - contentHeaderOverhead; len(m.Properties) > room && slot.Attempt > maxOversizedDeliveries {
		m.Properties = omitHeaders(m.Properties, room)
	}
	return m, nil
}

// Properties cannot be split into frames. Like RabbitMQ, the listener sends them whole even above frame_max,
// which many clients accept. The others disconnect, so the message would block its queue without this limit.
const maxOversizedDeliveries = 5

// omitHeaders removes the largest headers until the properties fit, and adds one that counts them.
func omitHeaders(properties []byte, room int) []byte {
	p, _ := content.ParseProperties(properties) // validated by the publish
	var fields []content.Table
	for name, value := range p.Headers().All() {
		fields = append(fields, content.Table{}.Append(string(name), value))
	}
	slices.SortStableFunc(fields, func(a, b content.Table) int { return len(b) - len(a) })

	omitted := 0
	marker := func() content.Table { return content.Table{}.Append(stored.OmittedHeader, content.Int(int64(omitted))) }
	for size := len(properties) + len(marker()); size > room && omitted < len(fields); omitted++ {
		size -= len(fields[omitted])
	}
	p[content.Headers] = append(slices.Concat(fields[omitted:]...), marker()...)
	return p.Append(nil)
}

func receiptOf(taken *queuetable.Taken, slot queuetable.Delivery) queuetable.Receipt {
	return queuetable.Receipt{Group: taken.Group, Priority: slot.Priority, ID: slot.ID, Token: taken.Token}
}

// nextTagLocked numbers a delivery, and keeps it until it is settled. The caller sends it before unlocking.
func (s *channelConsuming) nextTagLocked(d delivery, noAck bool) uint64 {
	s.lastTag++
	if !noAck {
		s.unacked.Load(s.lastTag, d)
	}
	return s.lastTag
}

// deliverDirect sends a message that is in no queue and needs no acknowledgement. Any goroutine may call it.
func (ch *channel) deliverDirect(m *frame.BasicDeliver, properties, body []byte) {
	s := &ch.consuming
	s.mu.Lock()
	defer s.mu.Unlock()

	m.DeliveryTag, m.Properties, m.Body = s.nextTagLocked(delivery{}, true /* noAck */), properties, body
	ch.send(m)
}

func (ch *channel) basicGet(m *frame.BasicGet) error {
	c := ch.conn
	queue, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	if ch.consuming.countUnacked() >= maxUnacked {
		return frame.PreconditionFailed.Errorf("the channel has reached the limit of %d unacknowledged messages; acknowledge some", maxUnacked)
	}

	getter := queuetable.Receiver{Name: getterName, MaxMessages: 1, Holder: c.holder}
	get := amqptable.Deliver{Queue: queue, Client: c.session.Client(), Receivers: []queuetable.Receiver{getter}}
	for {
		got, err := submitToConsume[queuetable.Delivered](c, amqptable.KindDeliver, &get, queue)
		if err != nil {
			return err
		}
		if len(got.Slots) == 0 && !got.More {
			ch.send(&frame.BasicGetEmpty{})
			return nil
		}
		if len(got.Slots) == 0 {
			continue
		}

		var sent bool
		err = c.awaitResources(func() (err error) {
			sent, err = ch.sendGetOk(queue, &got, m.NoAck)
			return err
		})
		receipts := []queuetable.Receipt{receiptOf(&got.Taken, got.Slots[0])}
		if err != nil {
			c.listener.endHolds(c.session, queuetable.Return, receipts)
		} else if m.NoAck {
			c.listener.endHolds(c.session, queuetable.Ack, receipts)
		}
		if sent || err != nil {
			return err
		}
	}
}

func (s *channelConsuming) countUnacked() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unacked.Len() + len(s.settling)
}

// sendGetOk sends nothing if the message was removed after the take.
func (ch *channel) sendGetOk(queue string, got *queuetable.Delivered, noAck bool) (sent bool, err error) {
	c, s := ch.conn, &ch.consuming
	if !c.out.awaitReader() { // other channels may have filled the output during the take
		return false, errNotReading
	}

	err = c.listener.scanTaken(c.ctx, &got.Taken, func(slot queuetable.Delivery, entry *queuetable.Entry, stored []byte) error {
		if !c.out.affords(len(stored)) {
			return errLowMemory
		}
		m, err := c.toDeliver(queue, slot, entry, stored)
		if err != nil {
			return err
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		d := delivery{queue: queue, receipt: receiptOf(&got.Taken, slot), deadline: ch.deadlineLocked(c.listener.ackTimeout(queue, nil))}
		sent = ch.send(&frame.BasicGetOk{
			DeliveryTag: s.nextTagLocked(d, noAck),
			Redelivered: m.Redelivered, Exchange: m.Exchange, RoutingKey: m.RoutingKey, MessageCount: uint32(got.Ready), Content: m.Content,
		})
		if !sent {
			return errNotReading
		}
		return nil
	})
	return sent, err
}

// scanTaken reads taken messages. A stale view is enough, because this node has applied the take.
func (l *Listener) scanTaken(ctx context.Context, taken *queuetable.Taken, fn func(queuetable.Delivery, *queuetable.Entry, []byte) error) error {
	view, _, err := l.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	defer view.Release()
	return queuetable.ScanTaken(view, taken.Group, taken.Slots, fn)
}
