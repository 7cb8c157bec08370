package connect

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/client"
	"nekoq/internal/sleep"
	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// takeWait bounds a take. One that is under way is never cancelled, because its messages would stay
// unacknowledged, so this is also how long a stop can take.
const takeWait = 500 * time.Millisecond

// errQueueIdle ends a Read that has found no messages, so that the task can give up its reservation.
var errQueueIdle = errors.New("the queue has no messages")

// queueSource reads a queue. The position of a batch is its receipts, which the commit acknowledges.
type queueSource struct {
	mq      client.MQ
	take    client.TakeMessages
	follows bool

	ctx      context.Context // until the source is closed
	stop     context.CancelFunc
	watching sync.WaitGroup

	mu       sync.Mutex
	held     [][]byte // positions that are not committed, oldest first
	kept     []byte   // position that Close must not return
	progress api.Progress
}

// newQueueSource holds messages for ackWait at a time, so that those of a dead runtime are free when its task moves.
func newQueueSource(c *client.Client, env connector.Env, queue string, ackWait time.Duration) *queueSource {
	return &queueSource{mq: c.MQ(), follows: env.Task.Spec.Follows(), take: client.TakeMessages{
		Queue: queue, Group: env.Task.Spec.Source.Group, Max: env.MaxRecords(),
		Wait: operation.Duration(takeWait), AckWait: operation.Duration(ackWait),
		Member: "pipeline " + env.Task.Pipeline + "/" + strconv.Itoa(env.Task.Index),
	}}
}

// open acknowledges the batch that a transactional sink has last stored, if any.
func (q *queueSource) open(ctx context.Context, _ connector.Env, position []byte) (connector.Source, error) {
	if err := q.settle(ctx, mqapi.Ack, position); err != nil {
		return nil, err
	}
	q.ctx, q.stop = context.WithCancel(ctx)
	q.watching.Go(q.watch)
	return q, nil
}

func (q *queueSource) Read(ctx context.Context) (connector.Batch, error) {
	for ctx.Err() == nil {
		messages, err := q.mq.Take(q.ctx, q.take)
		if len(messages) > 0 {
			return q.hold(messages), nil
		}
		if err != nil && (q.ctx.Err() != nil || !errs.From(err).Retryable()) {
			return connector.Batch{}, err
		}

		if err != nil {
			sleep.For(ctx, pollPause)
			continue
		}

		if !q.follows && q.isEmpty(ctx) {
			return connector.Batch{}, io.EOF
		}
		return connector.Batch{}, errQueueIdle
	}
	return connector.Batch{}, ctx.Err()
}

func (q *queueSource) hold(messages []client.Message) connector.Batch {
	b := connector.Batch{Records: make([]connector.Record, len(messages))}
	for i := range messages {
		b.Records[i] = connector.RecordOf(&messages[i])
		b.Position = append(append(b.Position, messages[i].Receipt...), ' ')
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.held = append(q.held, b.Position)
	return b
}

// unread returns the messages of the last Read to the queue. It outlasts an overloaded server, because
// later messages would overtake those that stay held.
func (q *queueSource) unread(ctx context.Context) error {
	q.mu.Lock()
	last := q.held[len(q.held)-1]
	q.mu.Unlock()

	err := q.settle(q.ctx, mqapi.Return, last)
	for err != nil && errs.From(err).Retryable() && sleep.For(ctx, pollPause) {
		err = q.settle(q.ctx, mqapi.Return, last)
	}
	if err != nil {
		return err
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.held = q.held[:len(q.held)-1]
	return nil
}

func (q *queueSource) request(action string, position []byte) client.SettleMessages {
	return client.SettleMessages{Queue: q.take.Queue, Action: action, Receipts: strings.Fields(string(position))}
}

func (q *queueSource) ackStep(position []byte) client.Step {
	r := q.request(mqapi.Ack, position)
	return client.NewStep(&mqapi.Settle, &r)
}

// settle ignores receipts that no longer count.
func (q *queueSource) settle(ctx context.Context, action string, position []byte) error {
	if len(position) == 0 {
		return nil
	}
	_, err := q.mq.Settle(ctx, q.request(action, position))
	if errs.Has(err, errs.NotFound) || errs.Has(err, errs.StaleToken) {
		return nil
	}
	return err
}

// watch keeps the held messages from being delivered again, and measures the backlog.
func (q *queueSource) watch() {
	var before [][]byte
	for ok := true; ok; ok = sleep.For(q.ctx, time.Duration(q.take.AckWait)/4) {
		q.mu.Lock()
		held := slices.Clone(q.held)
		q.mu.Unlock()

		for _, position := range held {
			if slices.ContainsFunc(before, func(p []byte) bool { return bytes.Equal(p, position) }) {
				_ = q.settle(q.ctx, mqapi.Extend, position) // after a failure, the commit is rejected or it is not too late
			}
		}
		before = held

		if progress, err := q.measure(q.ctx); err == nil {
			q.mu.Lock()
			q.progress = progress
			q.mu.Unlock()
		}
	}
}

func (q *queueSource) measure(ctx context.Context) (p api.Progress, err error) {
	queue, err := q.mq.GetQueue(ctx, q.take.Queue)
	for _, g := range queue.Groups {
		if g.Name != q.take.Group {
			continue
		}
		if p.Backlog = g.Waiting + g.Held; g.Oldest != nil {
			p.Lag = operation.Duration(max(time.Since(*g.Oldest), 0))
		}
	}
	return p, err
}

func (q *queueSource) isEmpty(ctx context.Context) bool {
	progress, err := q.measure(ctx)
	return err == nil && progress.Backlog == 0
}

// keep marks the batch that a transactional sink may have stored. Its receipts must stay valid for the next attempt.
func (q *queueSource) keep(position []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.kept = position
}

func (q *queueSource) Committed([]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held = q.held[1:]
}

func (q *queueSource) Progress() api.Progress {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.progress
}

// Close returns the held messages, so that they keep their place and lose no delivery attempt.
func (q *queueSource) Close() error {
	q.stop()
	q.watching.Wait()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(q.ctx), pollTimeout)
	defer cancel()
	for _, position := range q.held {
		if bytes.Equal(position, q.kept) {
			continue
		}
		if err := q.settle(ctx, mqapi.Return, position); err != nil {
			return err
		}
	}
	return nil
}
