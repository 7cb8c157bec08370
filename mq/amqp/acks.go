package amqp

import (
	"slices"
	"sync"

	"nekoq/internal/wake"
	"nekoq/mq/internal/table/queuetable"
)

// A busy consumer's acknowledgements travel in its dispatcher's next take. In commands of their own they
// would delay that take by a commit, and the channel could not restore more credit meanwhile.

// ackBuffer collects the acknowledgements for a dispatcher's next command.
type ackBuffer struct {
	mu       sync.Mutex
	receipts []queuetable.Receipt
	applied  chan struct{} // nil without receipts
}

// add returns a channel that is closed when the receipt is applied, or the lease has ended.
func (b *ackBuffer) add(receipt queuetable.Receipt) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.applied == nil {
		b.applied = make(chan struct{})
	}
	b.receipts = append(b.receipts, receipt)
	return b.applied
}

func (b *ackBuffer) isEmpty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.applied == nil
}

// drain empties the buffer, and calls apply with its receipts.
func (b *ackBuffer) drain(apply func([]queuetable.Receipt)) {
	b.mu.Lock()
	receipts, applied := b.receipts, b.applied
	b.receipts, b.applied = nil, nil
	b.mu.Unlock()

	if applied != nil {
		defer close(applied)
	}
	apply(receipts)
}

// handOverAcks passes the leading acknowledgements of running consumers to their dispatchers.
func (s *channelConsuming) handOverAcks() {
	s.mu.Lock() // a dispatcher that sees the receipts also sees their credit
	defer s.mu.Unlock()

	s.handedOver = slices.DeleteFunc(s.handedOver, wake.IsClosed)
	for ; len(s.settling) > 0; s.settling = s.settling[1:] {
		c := s.settling[0].consumer
		if s.settling[0].action != queuetable.Ack || c == nil || c.ctx.Err() != nil {
			return
		}

		c.dispatcher.consumers.mark(c)
		if applied := c.dispatcher.acks.add(s.settling[0].receipt); !slices.Contains(s.handedOver, applied) {
			s.handedOver = append(s.handedOver, applied)
		}
		c.useLocked(-1)
		c.dispatcher.wake()
	}
	s.settling = nil
}

// awaitAcks waits for the acknowledgements that were handed over, so that the next method acts after them.
func (ch *channel) awaitAcks() {
	for _, applied := range ch.consuming.handedOver {
		<-applied
	}
	ch.consuming.handedOver = nil
}
