package amqp

import (
	"sync"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/buffers"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/errs"
)

const (
	// maxUncommitted limits the memory of a connection's open transactions, in bytes.
	maxUncommitted = 64 << 20
	// keyCost is the memory of a routing key from CC or BCC beyond its text.
	keyCost = 16
)

var errNotTransactional = frame.PreconditionFailed.Errorf("channel is not transactional")

// transactional reports whether publishes and settlements wait for tx.commit.
func (ch *channel) transactional() bool { return ch.publishing.mode == modeTx }

func (ch *channel) txSelect() error {
	if ch.publishing.mode == modeConfirm {
		return frame.PreconditionFailed.Errorf("cannot switch from confirm to tx mode")
	}
	ch.publishing.setMode(modeTx)
	ch.send(&frame.TxSelectOk{})
	return nil
}

// txCommit applies all publishes and settlements in one command, or none of them.
func (ch *channel) txCommit() error {
	if !ch.transactional() {
		return errNotTransactional
	}
	settles, receipts := ch.pendingSettles(queuetable.MaxTransfer + 1)
	if receipts > queuetable.MaxTransfer {
		return frame.PreconditionFailed.Errorf("the transaction settles more than %d deliveries; commit more often", queuetable.MaxTransfer)
	}

	defer ch.discardPending()
	result, err := ch.transfer(ch.publishing.pending, settles)
	if errs.Has(err, errs.QuotaExceeded) { // RabbitMQ commits the rest, and says "partial tx completion"
		return frame.PreconditionFailed.Errorf("the transaction was rolled back: %s", errs.From(err).Message)
	}
	if err != nil {
		return err
	}

	ch.settled(receipts)
	if _, err := ch.reportOutcomes(ch.publishing.pending, result); err != nil {
		return err
	}
	ch.send(&frame.TxCommitOk{})
	return nil
}

// txRollback requeues nothing: the deliveries that the transaction has settled are unacknowledged again.
func (ch *channel) txRollback() error {
	if !ch.transactional() {
		return errNotTransactional
	}
	ch.discardPending()
	ch.rollbackSettles()
	ch.send(&frame.TxRollbackOk{})
	return nil
}

// growTransaction checks that one more message fits into the transaction, and reserves its memory.
func (ch *channel) growTransaction(pub *publication, size int) error {
	c, p := ch.conn, &ch.publishing
	if len(p.pending) == queuetable.MaxTransfer {
		return frame.PreconditionFailed.Errorf("the transaction has more than %d messages; commit more often", queuetable.MaxTransfer)
	}
	if total, limit := p.pendingBytes+size, c.listener.deps.Service.MaxPublishBytes(); total > limit {
		return frame.PreconditionFailed.Errorf(
			"the transaction has %d bytes, over the limit of %d (mq.max_publish_bytes); commit more often", total, limit)
	}

	cost := methodCost + len(pub.AMQP.Exchange) + size + keyCost*(len(pub.AMQP.CC)+len(pub.AMQP.BCC))
	if err := c.awaitResources(func() error { return c.uncommitted.reserve(cost) }); err != nil {
		return err
	}
	p.reserved += cost
	return nil
}

// txMemory charges the uncommitted messages of a connection to the listener's budget. They cannot stay in
// the input's backlog, or the reader would pause before it reaches tx.commit.
type txMemory struct {
	mu     sync.Mutex
	memory buffers.Reservation // waits for the client while the budget is charged, and again when a transaction ends
}

func (t *txMemory) reserve(n int) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if total := t.memory.Used + n; total > maxUncommitted {
		return frame.PreconditionFailed.Errorf(
			"the connection's open transactions need %d bytes, over the limit of %d; commit more often", total, maxUncommitted)
	}
	if !t.memory.Add(n) {
		return errLowMemory
	}
	if t.memory.Taken > 0 {
		t.memory.BeginWait()
		t.memory.Advance(n)
	}
	return nil
}

func (t *txMemory) release(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.memory.Add(-n)
	t.memory.EndWait()
	if t.memory.Taken > 0 {
		t.memory.BeginWait()
	}
}
