package connect

import (
	"cmp"
	"context"
	"crypto/rand"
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

// takeTimeout lets a take outlast an election.
const takeTimeout = 10 * time.Second

// lostTakePause lets a take whose connection was lost end, and the server return what it could not deliver.
const lostTakePause = 2 * takeWait

// errQueueIdle ends a Read that has found no messages, so that the task can give up its reservation.
var errQueueIdle = errors.New("the queue has no messages")

// queueSource reads a queue. The position of a batch is its receipts, which the commit acknowledges.
type queueSource struct {
	client  *client.Client
	mq      client.MQ
	take    client.TakeMessages
	follows bool
	ordered bool // the pipeline has one task, so it keeps the queue's order
	// forwardsAMQP says that a record is to be published with its original.
	forwardsAMQP bool
	// mayHaveOrphans says that the queue may hold messages for this task that the task does not have.
	mayHaveOrphans bool
	// lostAt is when a take last ended without a response. The server may carry it out later.
	lostAt time.Time
	// takenAt is when the last take was requested.
	takenAt time.Time

	ctx      context.Context // until the source is closed
	stop     context.CancelFunc
	watching sync.WaitGroup

	mu       sync.Mutex
	held     []heldBatch // not committed, oldest first
	kept     []string    // receipts that Close must not return
	progress api.Progress
	orphaned bool // Read waits for orphans
	waypoint waypoint
}

// heldBatch describes the messages of one take. Only its start changes.
type heldBatch struct {
	ids, receipts, orders []string
	start                 *holdStart
}

// newQueueSource holds messages for ackWait at a time, so that those of a dead runtime are free when its task moves.
func newQueueSource(c *client.Client, env connector.Env, queue string, ackWait time.Duration) *queueSource {
	take := client.TakeMessages{
		Queue: queue, Group: env.Task.Spec.Source.Group, Max: env.MaxRecords(),
		Wait: operation.Duration(takeWait), AckWait: operation.Duration(ackWait),
		Member: "pipeline " + env.Task.Pipeline + "/" + strconv.Itoa(env.Task.Index), ConsumerID: rand.Text(),
	}
	return &queueSource{
		client: c, mq: c.MQ(), take: take, follows: env.Task.Spec.Follows(), ordered: env.Task.Spec.Parallel <= 1, mayHaveOrphans: true,
		waypoint: waypoint{queue: queue, topic: env.Task.Spec.Source.Topic},
	}
}

// open acknowledges the batch that a transactional sink has last stored, if any.
func (q *queueSource) open(ctx context.Context, _ connector.Env, position []byte) (connector.Source, error) {
	if err := q.settle(ctx, mqapi.Ack, strings.Fields(string(position))); err != nil {
		return nil, err
	}
	q.ctx, q.stop = context.WithCancel(ctx)
	q.watching.Go(q.watch)
	return q, nil
}

func (q *queueSource) Read(ctx context.Context) (connector.Batch, error) {
	for ctx.Err() == nil {
		messages, err := q.takeInOrder(ctx)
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

// takeOnce reports a lost connection, where the client would repeat the take.
func (q *queueSource) takeOnce() (*mqapi.Taken, error) {
	once := mqapi.Take
	once.Effect = operation.ReadMuch
	ctx, cancel := context.WithTimeout(q.ctx, takeTimeout)
	defer cancel()

	return client.Call(ctx, q.client, &once, new(q.take))
}

// takeInOrder takes nothing while there are orphans, because later messages would overtake them.
func (q *queueSource) takeInOrder(ctx context.Context) ([]client.Message, error) {
	if q.ordered && q.mayHaveOrphans {
		sleep.For(ctx, lostTakePause-time.Since(q.lostAt))
		if found, err := q.awaitOrphans(ctx, nil); found || err != nil {
			return nil, err
		}
	}

	q.takenAt = time.Now()
	taken, err := q.takeOnce()
	q.mayHaveOrphans = err != nil
	if err != nil {
		q.lostAt = time.Now()
		return nil, err
	}
	if !q.ordered || len(taken.Messages) == 0 || time.Since(q.lostAt) > time.Duration(q.take.AckWait)+takeTimeout {
		return taken.Messages, nil
	}

	// The lost take may have been slower still, and have got the messages before these.
	found, err := q.awaitOrphans(ctx, taken.Messages)
	if !found && err == nil {
		return taken.Messages, nil
	}
	q.mayHaveOrphans = true
	q.hold(taken.Messages)
	return nil, cmp.Or(q.unread(ctx), err)
}

// awaitOrphans is findOrphans with a reason in the status and a pause, if there are any.
func (q *queueSource) awaitOrphans(ctx context.Context, taken []client.Message) (bool, error) {
	found, err := q.findOrphans(ctx, taken)
	q.mu.Lock()
	q.orphaned = found
	q.mu.Unlock()
	if found {
		sleep.For(ctx, takeWait)
	}
	return found, err
}

// findOrphans reports whether messages are held in this task's name after a lost response or a crash. Their receipts
// are unknown, so they stay held until their time ends.
func (q *queueSource) findOrphans(ctx context.Context, taken []client.Message) (bool, error) {
	own := map[string]bool{}
	for i := range taken {
		own[taken[i].ID] = true
	}
	for _, b := range q.heldBatches() {
		for _, id := range b.ids {
			own[id] = true
		}
	}

	request := mqapi.PeekRequest{Queue: q.take.Queue, Group: q.take.Group, Held: new(true)}
	for {
		page, err := client.Call(ctx, q.client, &mqapi.Peek, &request)
		if err != nil {
			return false, err
		}
		found := slices.ContainsFunc(page.Messages, func(m client.Message) bool {
			return m.Holder.Member == q.take.Member && !m.Holder.Resting && !own[m.ID]
		})
		if found || len(page.Messages) == 0 || page.NextPageToken == "" { // held messages are at the head of a queue
			return found, nil
		}
		request.PageToken = page.NextPageToken
	}
}

func (q *queueSource) hold(messages []client.Message) connector.Batch {
	n := len(messages)
	held := heldBatch{ids: make([]string, n), receipts: make([]string, n), orders: make([]string, n), start: newHoldStart(q.takenAt)}
	b := connector.Batch{Records: make([]connector.Record, n), Locate: func(i int) string { return held.ids[i] }}
	recordOf := connector.RecordOf
	if q.forwardsAMQP {
		recordOf = recordWithOriginal
	}

	q.mu.Lock()
	waypoint := q.waypoint
	q.mu.Unlock()

	for i := range messages {
		m := &messages[i]
		b.Records[i], held.ids[i], held.receipts[i], held.orders[i] = recordOf(m), m.ID, m.Receipt, m.Order
		waypoint.notePath(&b.Records[i], m)
		b.Position = append(append(b.Position, m.Receipt...), ' ')
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.held = append(q.held, held)
	return b
}

func (q *queueSource) heldBatches() []heldBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Clone(q.held)
}

// oldest returns the batch that is being written.
func (q *queueSource) oldest() heldBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.held[0]
}

// unread returns the messages of the last Read to the queue. It outlasts an overloaded server, because
// later messages would overtake those that stay held.
func (q *queueSource) unread(ctx context.Context) error {
	q.mu.Lock()
	last := q.held[len(q.held)-1].receipts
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

func (q *queueSource) ackStep(receipts []string) client.Step {
	return client.NewStep(&mqapi.Settle, &client.SettleMessages{Queue: q.take.Queue, Action: mqapi.Ack, Receipts: receipts})
}

// settle ignores receipts that no longer count.
func (q *queueSource) settle(ctx context.Context, action string, receipts []string) error {
	if len(receipts) == 0 {
		return nil
	}
	request := client.SettleMessages{Queue: q.take.Queue, Action: action, Receipts: receipts}
	if action == mqapi.Extend {
		request.Delay = q.take.AckWait // the queue's own ack_wait may end before the next extension
	}

	_, err := q.mq.Settle(ctx, request)
	if errs.Has(err, errs.NotFound) || errs.Has(err, errs.StaleToken) {
		return nil
	}
	return err
}

// watch keeps the held messages from being delivered again, and measures the backlog.
func (q *queueSource) watch() {
	interval := time.Duration(q.take.AckWait) / 4
	for ok := true; ok; ok = sleep.For(q.ctx, interval) {
		for _, b := range q.heldBatches() {
			if b.start.age() >= interval/2 {
				_ = q.extend(q.ctx, b) // whileHeld notices if that keeps failing
			}
		}

		if progress, err := q.measure(q.ctx); err == nil {
			q.mu.Lock()
			q.progress = progress
			q.mu.Unlock()
		}
	}
}

// measure returns the backlog, and notes whether the queue has other groups.
func (q *queueSource) measure(ctx context.Context) (p api.Progress, err error) {
	queue, err := q.mq.GetQueue(ctx, q.take.Queue)
	if err != nil {
		return p, err
	}

	q.mu.Lock()
	q.waypoint.hasOtherGroups = len(queue.Groups) > 1
	q.mu.Unlock()

	for _, g := range queue.Groups {
		if g.Name != q.take.Group {
			continue
		}
		p.Backlog = g.Waiting + g.Held
		if g.Oldest != nil {
			p.Lag = operation.Duration(max(time.Since(*g.Oldest), 0))
		}
		if g.Paused {
			p.Waiting = "waiting for the paused consumer group of the queue " + q.take.Queue + " to be resumed"
		}
	}
	return p, nil
}

func (q *queueSource) isEmpty(ctx context.Context) bool {
	progress, err := q.measure(ctx)
	return err == nil && progress.Backlog == 0
}

// keep marks messages that the sink may have. Their receipts must stay valid for the next attempt.
func (q *queueSource) keep(receipts []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.kept = receipts
}

func (q *queueSource) Committed([]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held = q.held[1:]
}

func (q *queueSource) Progress() api.Progress {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := q.progress
	if q.orphaned {
		p.Waiting = "waiting for the queue to redeliver messages that were held when a connection or a runtime was lost"
	}
	return p
}

// Close returns the held messages, so that they keep their place and lose no delivery attempt.
func (q *queueSource) Close() error {
	q.stop()
	q.watching.Wait()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(q.ctx), pollTimeout)
	defer cancel()
	for _, b := range q.held {
		receipts := slices.DeleteFunc(slices.Clone(b.receipts), func(r string) bool { return slices.Contains(q.kept, r) })
		if err := q.settle(ctx, mqapi.Return, receipts); err != nil {
			return err
		}
	}
	return nil
}
