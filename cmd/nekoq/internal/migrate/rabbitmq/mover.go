package rabbitmq

import (
	"context"
	"fmt"
	"slices"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/vhost"
	"nekoq/mq/amqp/pull"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

const (
	// turnLength limits a pass of --follow, so that one backlog does not delay the news of other queues.
	turnLength = 2 * time.Second
	// interruptGrace lets an interrupted command finish its window, so that no message is repeated.
	interruptGrace = 3 * time.Second
)

// mover moves messages in windows of up to api.MaxImport. It acknowledges a window after NekoQ has committed it.
type mover struct {
	broker *broker
	conns  connections        // an error closes all
	held   map[string]holding // by stored name; it ends with the connections
	moved  int64

	taken      map[string]bool // the queues that this command has tracked as takenType
	emptyReads map[string]emptyReads
}

func newMover(b *broker) mover {
	return mover{broker: b, conns: connections{}, held: map[string]holding{}, taken: map[string]bool{}, emptyReads: map[string]emptyReads{}}
}

// holding is what the mover has taken from a queue, and could not move. Requeuing it would use up the delivery
// limit, and put it in front of the other messages again.
type holding struct {
	rejected []uint64        // the tags of messages that NekoQ does not accept
	waiting  []pull.Delivery // for room in NekoQ's queue
	// A quorum queue counts a cancelled consumer until its messages are settled. These hold rejected ones.
	consumers int
	returns   returns // as tracked; zero before the first take
}

func (h holding) count() int { return len(h.rejected) + len(h.waiting) }

// connected runs a step that uses the connections for some queues, and closes all if the step fails.
func (m *mover) connected(ctx context.Context, queues []*queue, step func(context.Context) error) (err error) {
	for _, q := range queues {
		if err := m.conns.open(ctx, m.broker, q.VHost); err != nil {
			return err
		}
	}

	stepCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(interruptGrace, cancel) })()
	for _, conn := range m.conns {
		defer context.AfterFunc(stepCtx, conn.Abort)()
	}

	if err = step(stepCtx); err != nil {
		m.close()
	}
	return err
}

func (m *mover) close() {
	m.conns.close()
	clear(m.held)
}

func (m *mover) withConsumers(ctx context.Context, queues []*queue) (consumed []*queue, err error) {
	err = m.connected(ctx, queues, func(context.Context) error {
		for _, q := range queues {
			switch status, err := m.conns[q.VHost].Status(q.Name); {
			case err != nil:
				return err
			case status.Consumers > 0:
				consumed = append(consumed, q)
			}
		}
		return nil
	})
	return consumed, err
}

// recount corrects the ready messages of quorum queues, which report their totals only every five seconds.
func (m *mover) recount(ctx context.Context, queues []*queue, frozen bool) error {
	return m.connected(ctx, queues, func(context.Context) error {
		for _, q := range queues {
			if q.Type != quorum {
				continue
			}
			switch status, err := m.conns[q.VHost].Status(q.Name); {
			case err != nil:
				return err
			case frozen: // what is no longer ready may be unacknowledged, so the old total stays
				q.Messages, q.Ready = max(q.Messages, status.Ready), status.Ready
			default:
				q.Messages, q.Ready = q.Messages-q.Ready+status.Ready, status.Ready
			}
		}
		return nil
	})
}

// catchUp moves the messages that are ready now. The queues take turns.
func (m *mover) catchUp(ctx context.Context, run *migrate.Run, snap *snapshot, queues []*queue) (err error) {
	queues = slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return q.Ready+m.held[q.stored].count() == 0 })
	var used []*queue
	if !isFrozen(run) {
		if queues, used, err = m.splitByUse(ctx, run, snap, queues); err != nil {
			return err
		}
	}

	return m.connected(ctx, slices.Concat(queues, used), func(windowCtx context.Context) (err error) {
		for _, q := range used {
			if err := m.giveBack(q); err != nil {
				return err
			}
		}

		backlog := map[*queue]int{}
		for _, q := range queues {
			if backlog[q], err = m.available(q, isFrozen(run)); err != nil {
				return err
			}
		}

		turns := slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return backlog[q] == 0 })
		for start, total := time.Now(), m.moved+int64(totalMessages(turns)); len(turns) > 0 && ctx.Err() == nil; turns = turns[1:] {
			q := turns[0]
			taken, err := m.moveWindow(windowCtx, run, q, backlog[q])
			if err != nil {
				return err
			}
			if backlog[q] -= taken; taken > 0 && backlog[q] > 0 && (run.Mode != migrate.Follow || time.Since(start) < turnLength) {
				turns = append(turns, q)
				run.Progress("moved %d of %d messages", m.moved, max(total, m.moved))
			}
		}
		return ctx.Err()
	})
}

// status returns the state of a queue without the mover's own consumers.
func (m *mover) status(q *queue) (pull.Status, error) {
	status, err := m.conns[q.VHost].Status(q.Name)
	if q.Type == quorum {
		h := m.held[q.stored]
		status.Consumers -= h.consumers + min(len(h.waiting), 1)
	}
	return status, err
}

// available returns how many messages of a queue may move. Until the freeze, other clients come first.
func (m *mover) available(q *queue, frozen bool) (int, error) {
	h := m.held[q.stored]
	status, err := m.status(q)
	switch {
	case err != nil:
		return 0, err
	case frozen:
	case status.Consumers > 0:
		return 0, m.giveBack(q)
	case q.Type == classic && q.Messages-q.Ready > h.count(): // those of another client may return to the head
		return 0, nil
	}
	return status.Ready + len(h.waiting), nil
}

// giveBack returns what the mover holds of a queue to its clients in RabbitMQ.
func (m *mover) giveBack(q *queue) error {
	h := m.held[q.stored]
	delete(m.held, q.stored)
	return m.conns[q.VHost].Requeue(append(h.rejected, tagsOf(h.waiting)...))
}

func tagsOf(deliveries []pull.Delivery) (tags []uint64) {
	for _, d := range deliveries {
		tags = append(tags, d.Tag)
	}
	return tags
}

// moveWindow handles up to count messages, and returns their number. It takes no more than NekoQ has room for.
func (m *mover) moveWindow(ctx context.Context, run *migrate.Run, q *queue, count int) (int, error) {
	c, err := compare(ctx, run, q.definition())
	if err != nil || c.Results[0].Room == 0 {
		return 0, err
	}
	count = min(count, c.Results[0].Room)
	if err := m.trackTake(ctx, run, q); err != nil {
		return 0, err
	}

	before := m.held[q.stored]
	w := &window{run: run, queue: q, maxBytes: c.MaxMessageBytes, holding: before}
	if len(w.waiting) > 0 {
		err = w.commit(ctx, 1)
	} else {
		err = w.take(ctx, m.conns[q.VHost], count)
		m.emptyReads[q.stored] = m.emptyReads[q.stored].add(count - w.received)
	}
	ackErr := m.conns[q.VHost].Ack(w.committed)
	if err == nil && w.fresh && len(w.rejected)+len(w.waiting) == 0 {
		err = w.setReturns(ctx, returns{Count: 1}) // returned messages come first, so they have all moved
	}

	rejected := len(w.rejected) - len(before.rejected)
	w.consumers += min(rejected, 1)
	m.held[q.stored] = w.holding
	q.moved += len(w.committed)
	m.moved += int64(len(w.committed))
	if err != nil {
		return 0, err
	}
	return len(w.committed) + rejected, ackErr
}

// window is the messages between one take and its acknowledgement.
type window struct {
	run      *migrate.Run
	queue    *queue
	maxBytes int // of a message, and of a batch

	holding
	received  int
	committed []uint64
	full      bool
	fresh     bool // it has a message that has never returned
}

func (w *window) take(ctx context.Context, conn *pull.Conn, count int) error {
	if err := w.countReturn(ctx); err != nil {
		return err
	}

	bytes := 0
	for d, err := range conn.Take(pull.Request{Queue: w.queue.Name, Count: count, MaxBytes: w.maxBytes, Quorum: w.queue.Type == quorum}) {
		w.received++
		switch {
		case err != nil:
		case d.Problem != nil:
			err = w.reject(ctx, d)
		default:
			if bytes += d.Size(); bytes > w.maxBytes {
				bytes, err = d.Size(), w.commit(ctx, len(w.waiting))
			}
			w.waiting, w.fresh = append(w.waiting, d), w.fresh || d.Returned == 0
		}
		if err != nil {
			return err
		}
	}
	return w.commit(ctx, len(w.waiting))
}

// commit imports the first waiting messages. They keep waiting if NekoQ's clients have filled or deleted the queue.
func (w *window) commit(ctx context.Context, count int) error {
	if w.full || count == 0 {
		return nil
	}
	req := &api.ImportMessagesRequest{Queue: w.queue.stored}
	for _, d := range w.waiting[:count] {
		d.Exchange = vhost.Sibling(req.Queue, d.Exchange)
		req.Messages = append(req.Messages, d.AMQPMessage)
	}

	_, err := migrate.Commit(ctx, w.run, &api.ImportMessages, req, &req.Fence)
	if w.full = errs.Has(err, errs.QuotaExceeded) || errs.Has(err, errs.NotFound); w.full {
		return nil
	}
	if err == nil {
		w.committed = append(w.committed, tagsOf(w.waiting[:count])...)
		w.waiting = slices.Clone(w.waiting[count:])
	}
	return err
}

func (w *window) reject(ctx context.Context, d pull.Delivery) error {
	w.rejected = append(w.rejected, d.Tag)
	w.run.Report.Leave("message", fmt.Sprintf("%s #%d", w.queue.stored, len(w.rejected)), "%s", errs.From(d.Problem).Message)
	return w.setReturns(ctx, returns{Count: max(w.returns.Count, d.Returned+1), RejectedAt: w.maxBytes})
}
