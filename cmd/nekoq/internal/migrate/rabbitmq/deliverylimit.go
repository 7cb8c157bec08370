package rabbitmq

import (
	"context"
	"encoding/json"
	"fmt"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/rabbitpolicy"
	"nekoq/services/errs"
)

// A quorum queue drops a message that returns to it more often than its delivery limit, and the end of a
// connection returns all that it has not acknowledged. A crash can record nothing, so the mover counts a return
// before it takes messages, and does not read a queue that has none to spare.

const (
	// minDeliveryLimit allows for a crash, an oversized message, and the attempt after NekoQ's limit was raised.
	minDeliveryLimit = 3
	// returnsType tracks the returns of each queue with a delivery limit.
	returnsType = "queue returns"
)

// returns is how often the first messages of a queue may have returned once the mover's connection has ended.
type returns struct {
	Count      int64
	RejectedAt int `json:",omitempty"` // NekoQ's size limit when it rejected one of them
}

func decodeReturns(data []byte) (r returns) {
	_ = json.Unmarshal(data, &r) // an untracked queue has no data
	return r
}

func (q *queue) deliveryLimit() (limit int64, limited bool) {
	limit, ok := rabbitpolicy.Integer(q.effective("x-delivery-limit"))
	return limit, ok && limit >= 0
}

// risk returns why reading a queue could lose a message, or "".
func (r returns) risk(q *queue, maxBytes int) string {
	const wayOut = "let its consumers empty it in RabbitMQ, or raise the delivery limit if a policy sets it"

	switch limit, limited := q.deliveryLimit(); {
	case !limited:
	case limit < minDeliveryLimit:
		return fmt.Sprintf("its delivery limit of %d is below %d, so an interrupted move could lose them; %s", limit, minDeliveryLimit, wayOut)
	case r.Count >= limit:
		return "earlier attempts to move them have used up its delivery limit; " + wayOut
	case r.Count+1 == limit && r.RejectedAt == maxBytes:
		return "one that cannot move is close to the delivery limit; raise mq.max_message_bytes, " + wayOut
	}
	return ""
}

// splitByRisk separates the queues that the mover may read from the others, which it reports.
func (m *mover) splitByRisk(run *migrate.Run, queues []*queue, maxBytes int) (safe, risky []*queue) {
	tracked := run.Tracked(returnsType)
	for _, q := range queues {
		r := decodeReturns(tracked[q.stored])
		if m.held[q.stored].returns.Count > 0 || q.Messages == 0 { // reading on adds no return
			r = returns{}
		}

		switch risk := r.risk(q, maxBytes); {
		case risk == "":
			safe = append(safe, q)
			continue
		case q.Messages > 0:
			run.Report.Leave("queue", q.stored, "its messages stay: %s", risk)
		default:
			run.Report.Change("queue", q.stored, "new messages will stay: %s", risk)
		}
		risky = append(risky, q)
	}
	return safe, risky
}

// forgetReturns resets the counts of the queues that others have emptied.
func (m *mover) forgetReturns(ctx context.Context, run *migrate.Run, queues []*queue) error {
	tracked := run.Tracked(returnsType)
	var empty []string
	for _, q := range queues {
		if tracked[q.stored] != nil && q.Messages == 0 && m.held[q.stored].returns.Count == 0 {
			empty = append(empty, q.stored)
		}
	}
	return run.Untrack(ctx, returnsType, empty...)
}

// checkNoConsumers keeps a freeze from closing consumers whose messages must not return.
func (m *mover) checkNoConsumers(ctx context.Context, queues []*queue) error {
	consumed, err := m.withConsumers(ctx, queues)
	if err != nil || len(consumed) == 0 {
		return err
	}
	return errs.New(errs.FailedPrecond, "the cut-over would close the consumers of RabbitMQ's queue %q, "+
		"whose delivery limit could then drop their messages; stop them first", consumed[0].stored)
}

// countReturn must precede a take. It counts one return for each connection.
func (w *window) countReturn(ctx context.Context) error {
	if _, limited := w.queue.deliveryLimit(); !limited || w.returns.Count > 0 {
		return nil
	}
	return w.setReturns(ctx, returns{Count: decodeReturns(w.run.Tracked(returnsType)[w.queue.stored]).Count + 1})
}

func (w *window) setReturns(ctx context.Context, r returns) error {
	if _, limited := w.queue.deliveryLimit(); !limited || r == w.returns {
		return nil
	}
	w.returns = r
	data, _ := json.Marshal(r) // it has only numbers
	return w.run.Track(ctx, migrate.Object{Type: returnsType, Name: w.queue.stored, Data: data})
}
