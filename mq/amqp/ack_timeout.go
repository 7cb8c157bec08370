package amqp

import (
	"time"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/content"
)

const (
	// consumerTimeout is the argument of a queue or consumer that limits how long a delivery stays unacknowledged.
	consumerTimeout = "x-consumer-timeout"
	// deadlineCheckInterval is RabbitMQ's.
	deadlineCheckInterval = time.Minute
)

var checkConsumerTimeout = integerIn(1, maxQueueMillis)

// ackTimeout returns the timeout in a consumer's arguments, or else that of its queue, or 0 for none.
func (l *Listener) ackTimeout(queue string, arguments content.Table) time.Duration {
	millis := uintArgument(arguments, consumerTimeout)
	if q, _ := l.localTopology().GetQueue(queue); millis == nil && q.AMQP != nil {
		millis = uintArgument(q.AMQP.Arguments, consumerTimeout)
	}
	return time.Duration(orZero(millis)) * time.Millisecond
}

// deadlineLocked returns the deadline of a new delivery, and has it checked.
func (ch *channel) deadlineLocked(timeout time.Duration) time.Time {
	if timeout == 0 {
		return time.Time{}
	}
	ch.scheduleDeadlineCheckLocked()
	return time.Now().Add(timeout)
}

func (ch *channel) scheduleDeadlineCheckLocked() {
	if s := &ch.consuming; !s.checkScheduled {
		s.checkScheduled = true
		time.AfterFunc(deadlineCheckInterval, func() { ch.post(ch.checkDeadlines) })
	}
}

// checkDeadlines closes the channel, which requeues all its deliveries, if one is overdue.
func (ch *channel) checkDeadlines() (err error) {
	s, now := &ch.consuming, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	s.unacked.Scan(func(tag uint64, d delivery) bool {
		if !d.deadline.IsZero() && now.After(d.deadline) {
			err = frame.PreconditionFailed.Errorf("delivery acknowledgement on channel %d timed out; settle sooner, or raise %s (tag %d of %s)",
				ch.number, consumerTimeout, tag, describe("queue", d.queue))
		}
		return err == nil
	})

	s.checkScheduled = false
	if err == nil && s.unacked.Len()+len(s.settling) > 0 { // a rollback undoes settlements
		ch.scheduleDeadlineCheckLocked()
	}
	return err
}
