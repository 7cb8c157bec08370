package connect

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/quota"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// takeWait bounds a take. One that is under way is never cancelled, because its messages would stay
// unacknowledged, so this is also how long a stop can take.
const takeWait = 500 * time.Millisecond

// takeBytes is about the size of the largest batch.
const takeBytes = 4 << 20

// queueSource reads a queue. The position of a batch is its receipts, which the commit acknowledges.
type queueSource struct {
	mq      client.MQ
	take    client.TakeMessages
	follows bool
	pool    *quota.Pool
	owner   string

	ctx      context.Context // until the source is closed
	stop     context.CancelFunc
	watching sync.WaitGroup

	mu       sync.Mutex
	held     [][]byte       // positions that are not committed, oldest first
	claims   []*quota.Claim // one for each held position
	kept     []byte         // position that Close must not return
	progress api.Progress
}

// newQueueSource holds messages for ackWait at a time, so that those of a dead runtime are free when its task moves.
func newQueueSource(c *client.Client, pool *quota.Pool, env connector.Env, queue string, ackWait time.Duration) *queueSource {
	return &queueSource{mq: c.MQ(), pool: pool, owner: env.Task.Pipeline, follows: env.Task.Spec.Follows(), take: client.TakeMessages{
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
		claim, err := q.pool.Reserve(ctx, q.owner, takeBytes)
		if err != nil {
			return connector.Batch{}, err
		}

		// When memory is short, an idle task waits between takes, where it needs no reservation.
		take, busy := q.take, claim.Busy()
		if busy {
			take.Wait = operation.Duration(time.Millisecond)
		}
		messages, err := q.mq.Take(q.ctx, take)
		if len(messages) > 0 {
			return q.hold(messages, claim), nil
		}
		claim.Release()
		if err != nil && (q.ctx.Err() != nil || !errs.From(err).Retryable()) {
			return connector.Batch{}, err
		}
		if busy {
			sleep(ctx, takeWait)
		}

		if err != nil {
			sleep(ctx, pollPause)
		} else if !q.follows {
			if progress, err := q.measure(ctx); err == nil && progress.Backlog == 0 {
				return connector.Batch{}, io.EOF
			}
		}
	}
	return connector.Batch{}, ctx.Err()
}

func (q *queueSource) hold(messages []client.Message, claim *quota.Claim) connector.Batch {
	size := 0
	b := connector.Batch{Records: make([]connector.Record, len(messages))}
	for i := range messages {
		b.Records[i] = connector.RecordOf(&messages[i])
		b.Position = append(append(b.Position, messages[i].Receipt...), ' ')
		size += quota.Footprint(1, len(b.Records[i].Headers), b.Records[i].Size())
	}
	claim.Shrink(size)

	q.mu.Lock()
	defer q.mu.Unlock()
	q.held = append(q.held, b.Position)
	q.claims = append(q.claims, claim)
	return b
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
	for ok := true; ok; ok = sleep(q.ctx, time.Duration(q.take.AckWait)/4) {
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

// keep marks the batch that a transactional sink may have stored. Its receipts must stay valid for the next attempt.
func (q *queueSource) keep(position []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.kept = position
}

func (q *queueSource) Committed([]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.claims[0].Release()
	q.held, q.claims = q.held[1:], q.claims[1:]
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
	for _, claim := range q.claims {
		claim.Release()
	}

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
