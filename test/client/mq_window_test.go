package client_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
)

// workQueue is the queue "work". Each of its messages says how long its handler takes.
type workQueue struct {
	t      *testing.T
	client *client.Client

	mu       sync.Mutex
	enqueued int
	handled  []int // the number of each message, in the order in which the handlers have started
}

type task struct {
	Number int
	Takes  time.Duration
}

func startWorkQueue(t *testing.T, spec client.QueueSpec) *workQueue {
	c := startServer(t, client.Config{})
	require.NoError(t, second(c.MQ().CreateQueue(t.Context(), "work", spec)))
	return &workQueue{t: t, client: c}
}

func (q *workQueue) enqueue(count int, takes time.Duration) {
	messages := make([]client.NewMessage, count)
	for i := range messages {
		var err error
		messages[i], err = client.NewMessageJSON("", task{q.enqueued, takes})
		require.NoError(q.t, err)
		q.enqueued++
	}
	require.NoError(q.t, second(q.client.MQ().Enqueue(q.t.Context(), "work", messages...)))
}

// consume starts a consumer, and returns a function that ends it. Every delivery must be a first one.
func (q *workQueue) consume(s client.Subscription) (stop func()) {
	s.Queue = "work"
	s.Handle = client.HandleJSON(func(_ context.Context, m *client.Message, work task) error {
		assert.EqualValues(q.t, 1, m.Attempt, "the attempt of message %d", work.Number)
		q.mu.Lock()
		q.handled = append(q.handled, work.Number)
		q.mu.Unlock()

		time.Sleep(work.Takes)
		return nil
	})

	ctx, cancel := context.WithCancel(q.t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(q.t, q.client.MQ().Subscribe(ctx, s)) })

	stop = func() {
		cancel()
		running.Wait()
	}
	q.t.Cleanup(stop)
	return stop
}

func (q *workQueue) started() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.handled)
}

// unacknowledged returns how many messages the consumers hold.
func (q *workQueue) unacknowledged() int {
	request := api.PeekRequest{Queue: "work", State: api.StateRunning}
	request.Limit = 1000
	running, err := client.Call(q.t.Context(), q.client, &api.Peek, &request)
	require.NoError(q.t, err)
	return len(running.Messages)
}

// quick is the duration of a handler for which the window reaches its maximum.
const quick = 500 * time.Microsecond

func TestWindowFitsTheHandlersAndTheQueue(t *testing.T) {
	for name, test := range map[string]struct {
		queue        client.QueueSpec
		subscription client.Subscription
		takes        time.Duration
		least, most  int
	}{
		"quick handlers":             {takes: quick, least: 128, most: 256},
		"moderate handlers":          {takes: 25 * time.Millisecond, least: 5, most: 10},
		"slow handlers":              {takes: 300 * time.Millisecond, subscription: client.Subscription{Workers: 3}, least: 3, most: 3},
		"Prefetch":                   {takes: quick, subscription: client.Subscription{Prefetch: 1}, least: 1, most: 1},
		"one delivery":               {takes: quick, queue: client.QueueSpec{MaxDeliveries: 1}, least: 1, most: 1},
		"one delivery, and Prefetch": {takes: quick, queue: client.QueueSpec{MaxDeliveries: 1}, subscription: client.Subscription{Prefetch: 8}, least: 4, most: 8},
		"two deliveries":             {takes: quick, queue: client.QueueSpec{MaxDeliveries: 2}, least: 128, most: 256},
		"max_unacked":                {takes: quick, queue: client.QueueSpec{MaxUnacked: 50}, least: 1, most: 1},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				q := startWorkQueue(t, test.queue)
				q.enqueue(500, test.takes)
				q.consume(test.subscription)

				time.Sleep(20*test.takes + test.takes/2)
				held := q.unacknowledged()
				require.GreaterOrEqual(t, held, test.least)
				require.LessOrEqual(t, held, test.most)
			})
		})
	}
}

func TestHandlersThatTurnSlowGiveTheirMessagesBackInOrder(t *testing.T) {
	for _, slow := range []time.Duration{400 * time.Millisecond, 5 * time.Second} {
		t.Run(slow.String(), func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				q := startWorkQueue(t, client.QueueSpec{MaxDeliveries: 2})
				q.enqueue(20, quick)
				q.enqueue(300, slow)
				stop := q.consume(client.Subscription{})

				time.Sleep(100 * time.Millisecond)
				require.Greater(t, q.unacknowledged(), 100, "before the consumer can know")
				time.Sleep(stallTime)
				require.Equal(t, 1, q.unacknowledged())

				time.Sleep(5 * slow)
				stop()
				for i, number := range q.handled {
					require.Equal(t, i, number, "the message that started in place %d", i)
				}
			})
		})
	}
}

// stallTime is how long a message may wait in a consumer.
const stallTime = time.Second

func TestConsumersShareSlowMessagesAfterQuickOnes(t *testing.T) {
	const consumers = 4
	virtual.Test(t, func(t *testing.T) {
		q := startWorkQueue(t, client.QueueSpec{})
		for range consumers {
			q.consume(client.Subscription{})
		}
		q.enqueue(1000, quick)
		time.Sleep(time.Second)
		require.Equal(t, 1000, q.started())

		// At worst, each consumer in turn gets all that are left, and returns those that it cannot start.
		q.enqueue(consumers, time.Minute)
		time.Sleep(consumers * stallTime)
		require.Equal(t, 1000+consumers, q.started())
	})
}

func TestQuietQueueKeepsTakesSmall(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		q := startWorkQueue(t, client.QueueSpec{})
		q.consume(client.Subscription{})
		for range 5 {
			q.enqueue(1, quick)
			time.Sleep(time.Second)
		}

		q.enqueue(1, time.Minute)
		time.Sleep(time.Millisecond)
		q.enqueue(10, time.Minute)
		time.Sleep(time.Millisecond)
		require.Equal(t, 1, q.unacknowledged(), "a busy consumer leaves new messages to the others")
	})
}

func TestShutdownUsesUpNoDeliveryOfPrefetchedMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		q := startWorkQueue(t, client.QueueSpec{})
		q.enqueue(400, quick)
		stop := q.consume(client.Subscription{})
		time.Sleep(20 * quick)
		stop()
		require.Zero(t, q.unacknowledged())

		q.consume(client.Subscription{})
		time.Sleep(time.Second)
		require.Equal(t, 400, q.started())
	})
}

func TestWindowFollowsAChangeOfMaxDeliveries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		q := startWorkQueue(t, client.QueueSpec{})
		setMaxDeliveries := func(limit int64) {
			queue, err := q.client.MQ().GetQueue(t.Context(), "work")
			require.NoError(t, err)
			require.NoError(t, second(q.client.MQ().UpdateQueue(t.Context(), "work", queue.Revision, client.QueueSpec{MaxDeliveries: limit})))
		}
		q.enqueue(100, quick)
		q.consume(client.Subscription{})
		time.Sleep(time.Second) // now a large take waits

		setMaxDeliveries(1)
		q.enqueue(500, quick)
		time.Sleep(2*quick + quick/2)
		require.Equal(t, 1, q.unacknowledged())

		setMaxDeliveries(5)
		time.Sleep(20 * quick)
		require.Greater(t, q.unacknowledged(), 100)

		time.Sleep(time.Second)
		require.Equal(t, 600, q.started())
	})
}
