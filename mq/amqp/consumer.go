package amqp

import (
	"context"
	"sync/atomic"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/internal/table/queuetable"
)

// starvedRetryDelay is how long a delivery waits before it asks for memory again.
const starvedRetryDelay = 250 * time.Millisecond

// consumer is the subscription that basic.consume starts.
type consumer struct {
	ch         *channel
	dispatcher *dispatcher
	id         queuetable.ConsumerID
	tag, queue string
	noAck      bool
	exclusive  bool
	priority   int64
	ackTimeout time.Duration
	charged    int64 // see chargeFor

	ctx     context.Context // ends when the consumer must get no more messages
	stop    context.CancelFunc
	window  window      // guarded by channelConsuming.mu
	marked  bool        // guarded by roster.mu
	blocked atomic.Bool // a goroutine waits for room in the connection's output
	starved atomic.Bool // a timer runs, because the budget lacked memory for a delivery

	// The dispatcher's lock guards these fields.
	lastServed uint64
	reserved   int              // credit for the take in progress, or for unsent
	unsent     queuetable.Taken // taken for the consumer, which gets no more until they are sent
}

// fail stops the deliveries at once, and closes the channel.
func (c *consumer) fail(err error) {
	if c.ctx.Err() == nil {
		c.stop()
		c.ch.fail(err)
	}
}

// wake makes the dispatcher look at the consumer again.
func (c *consumer) wake() {
	c.dispatcher.consumers.mark(c)
	c.dispatcher.wake()
}

// wakeAndInterrupt is wake for a change that must not wait for a held take. It returns when that has ended.
func (c *consumer) wakeAndInterrupt() {
	c.wake()
	c.dispatcher.interrupt()
	c.dispatcher.unlock()
}

// canReceive reports whether a take may include the consumer. Whatever makes it true calls wake.
func (c *consumer) canReceive() bool {
	return c.ctx.Err() == nil && len(c.unsent.Slots) == 0 && c.credit() > 0 && c.room() > 0
}

// room returns how many bytes the connection takes. If that is 0, the dispatcher is woken when it changes.
func (c *consumer) room() int {
	n, drained := c.ch.conn.out.room()
	if n == 0 && c.blocked.CompareAndSwap(false, true) {
		go func() {
			wake.Wait(c.ctx, drained)
			c.blocked.Store(false)
			c.wakeAndInterrupt()
		}()
	}
	return n
}

// affords reports whether there is memory to send n bytes. If not, the dispatcher is woken later.
func (c *consumer) affords(n int) bool {
	ok := c.ch.conn.out.affords(n)
	if !ok && c.starved.CompareAndSwap(false, true) {
		time.AfterFunc(starvedRetryDelay, func() {
			c.starved.Store(false)
			c.wakeAndInterrupt()
		})
	}
	return ok
}

// offer sends a taken message, and reports whether the consumer could receive it now.
func (c *consumer) offer(slot queuetable.Delivery, receipt queuetable.Receipt, entry *queuetable.Entry, stored []byte) bool {
	if len(c.unsent.Slots) > 0 || c.room() == 0 || !c.affords(len(stored)) {
		return false
	}
	m, err := c.ch.conn.toDeliver(c.queue, slot, entry, stored)
	if err != nil {
		c.fail(err)
		return false
	}

	s := &c.ch.consuming
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.ctx.Err() != nil {
		return false
	}

	m.ConsumerTag, m.DeliveryTag = c.tag, s.nextTagLocked(delivery{c.queue, receipt, c, c.ch.deadlineLocked(c.ackTimeout)}, c.noAck)
	if !c.ch.send(&m) {
		s.unacked.Delete(m.DeliveryTag)
		return false
	}
	c.reserved--
	return true
}

func (c *consumer) postpone(taken *queuetable.Taken, slot queuetable.Delivery) {
	c.unsent = queuetable.Taken{Group: taken.Group, Token: taken.Token, Slots: append(c.unsent.Slots, slot)}
}

// trimReservation restores the credit for the messages that a take did not find.
func (c *consumer) trimReservation() {
	c.unreserve(c.reserved - len(c.unsent.Slots))
	c.reserved = len(c.unsent.Slots)
}
