package amqp

import (
	"cmp"

	"nekoq/mq/amqp/internal/frame"
)

// maxUnacked limits the unacknowledged deliveries of a channel without a prefetch limit.
const maxUnacked = 1_000_000

// window counts the messages that are unacknowledged or being taken, for a consumer or a channel.
type window struct {
	limit uint16 // 0 for none
	used  int
}

func (w *window) credit() int { return max(0, cmp.Or(int(w.limit), maxUnacked)-w.used) }

// setLimit reports whether the new limit is lower than the old one.
func (w *window) setLimit(limit uint16) (isLower bool) {
	isLower = limit != 0 && (w.limit == 0 || limit < w.limit)
	w.limit = limit
	return isLower
}

// basicQos applies a limit per consumer to later consumers, as RabbitMQ does. For py-amqp it also changes the
// running ones: Celery raises the limit for each countdown, and sets global only if the product is RabbitMQ.
func (ch *channel) basicQos(m *frame.BasicQos) error {
	if m.PrefetchSize != 0 {
		return frame.NotImplemented.Errorf("prefetch_size!=0 (%d)", m.PrefetchSize)
	}

	for _, c := range ch.setPrefetch(m) {
		c.wakeAndInterrupt() // a held take would still use the old credit
	}
	ch.send(&frame.BasicQosOk{})

	ch.consuming.mu.Lock()
	defer ch.consuming.mu.Unlock()
	ch.consuming.wakeAllLocked()
	return nil
}

// setPrefetch applies basic.qos, and returns the consumers that it leaves with less credit.
func (ch *channel) setPrefetch(m *frame.BasicQos) (restricted []*consumer) {
	s := &ch.consuming
	s.mu.Lock()
	defer s.mu.Unlock()

	sharedLimit := uint16(0)
	if m.Global {
		sharedLimit = m.PrefetchCount
	} else {
		s.prefetch = m.PrefetchCount
	}
	isSharedLower := s.window.setLimit(sharedLimit)

	for _, c := range s.consumers {
		isOwnLower := false
		if !m.Global && ch.conn.capabilities.pyAMQP {
			isOwnLower = c.window.setLimit(m.PrefetchCount)
		}
		if isSharedLower || isOwnLower {
			restricted = append(restricted, c)
		}
	}
	return restricted
}

func (s *channelConsuming) wakeAllLocked() {
	for _, c := range s.consumers {
		c.wake()
	}
}

// credit returns how many more messages the consumer may get.
func (c *consumer) credit() int {
	c.ch.consuming.mu.Lock()
	defer c.ch.consuming.mu.Unlock()
	return c.creditLocked()
}

// sharesCredit reports whether the consumer's channel has a limit for all its consumers together.
func (c *consumer) sharesCredit() bool {
	c.ch.consuming.mu.Lock()
	defer c.ch.consuming.mu.Unlock()
	return c.ch.consuming.window.limit != 0
}

func (c *consumer) creditLocked() int {
	if c.noAck {
		return maxUnacked
	}
	return min(c.window.credit(), c.ch.consuming.window.credit())
}

// reserve uses the credit for one message, and reports whether there was any.
func (c *consumer) reserve() bool {
	c.ch.consuming.mu.Lock()
	defer c.ch.consuming.mu.Unlock()

	if c.creditLocked() == 0 {
		return false
	}
	c.useLocked(1)
	return true
}

// unreserve restores the credit for messages that the consumer did not get.
func (c *consumer) unreserve(messages int) {
	c.ch.consuming.mu.Lock()
	defer c.ch.consuming.mu.Unlock()
	c.useLocked(-messages)
}

func (c *consumer) useLocked(messages int) {
	if c.noAck {
		return
	}

	s := &c.ch.consuming
	wasFull := s.window.credit() == 0
	c.window.used += messages
	s.window.used += messages
	if wasFull && s.window.credit() > 0 {
		s.wakeAllLocked()
	}
}

// restore gives back the credit that the settled deliveries still use.
func (s *channelConsuming) restore(settlements []settlement) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for i := range settlements {
		if c := settlements[i].consumer; c != nil {
			settlements[i].consumer = nil
			c.useLocked(-1)
			c.wake()
		}
	}
}
