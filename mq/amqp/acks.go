package amqp

import (
	"slices"
	"sync"

	"nekoq/internal/piggyback"
	"nekoq/internal/wake"
	"nekoq/mq/internal/heldacks"
	"nekoq/mq/internal/table/queuetable"
)

// A busy consumer's acknowledgements travel in its dispatcher's next take. In commands of their own they
// would delay that take by a commit, and the channel could not restore more credit meanwhile.

// ackBuffer collects the acknowledgements for a dispatcher's next command.
type ackBuffer struct {
	mu    sync.Mutex
	batch *ackBatch // nil without receipts
}

// ackBatch is the acknowledgements of one command.
type ackBatch struct {
	receipts []queuetable.Receipt
	ticket   *piggyback.Ticket // applies if no take carries them
	applied  chan struct{}     // closed when they are, or the lease has ended
}

func (b *ackBatch) isApplied() bool { return wake.IsClosed(b.applied) }

// add returns the batch of the receipt.
func (b *ackBuffer) add(receipt queuetable.Receipt) *ackBatch {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.batch == nil {
		b.batch = &ackBatch{ticket: heldacks.NewTicket(), applied: make(chan struct{})}
	}
	b.batch.receipts = append(b.batch.receipts, receipt)
	return b.batch
}

func (b *ackBuffer) isEmpty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.batch == nil
}

// drain empties the buffer, and calls apply with its receipts.
func (b *ackBuffer) drain(apply func([]queuetable.Receipt)) {
	b.mu.Lock()
	batch := b.batch
	b.batch = nil
	b.mu.Unlock()

	if batch == nil {
		apply(nil)
		return
	}
	defer close(batch.applied)
	apply(batch.receipts)
}

// passOn offers the buffered batch to accept, which must not block, and reports whether the buffer is empty then.
func (b *ackBuffer) passOn(accept func(*ackBatch) bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.batch != nil && accept(b.batch) {
		b.batch = nil
	}
	return b.batch == nil
}

// handOverAcks passes the leading acknowledgements of running consumers to their dispatchers.
func (s *channelConsuming) handOverAcks() {
	s.mu.Lock() // a dispatcher that sees the receipts also sees their credit
	defer s.mu.Unlock()

	s.handedOver = slices.DeleteFunc(s.handedOver, (*ackBatch).isApplied)
	for ; len(s.settling) > 0; s.settling = s.settling[1:] {
		c := s.settling[0].consumer
		if s.settling[0].action != queuetable.Ack || c == nil || c.ctx.Err() != nil {
			return
		}

		c.dispatcher.consumers.mark(c)
		if batch := c.dispatcher.acks.add(s.settling[0].receipt); !slices.Contains(s.handedOver, batch) {
			s.handedOver = append(s.handedOver, batch)
		}
		c.useLocked(-1)
		c.dispatcher.wake()
	}
	s.settling = nil
}

// awaitAcks waits for the acknowledgements that were handed over, so that the next method acts after them.
func (ch *channel) awaitAcks() {
	for _, batch := range ch.consuming.handedOver {
		batch.ticket.End()
	}
	for _, batch := range ch.consuming.handedOver {
		<-batch.applied
	}
	ch.consuming.handedOver = nil
}
