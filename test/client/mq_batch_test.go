package client_test

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// slowConn delays what it receives, so that concurrent calls overlap.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	time.Sleep(time.Millisecond)
	return n, err
}

// startWarmQueues creates queues, and enqueues a message to each, since the first request of a lane goes alone.
func startWarmQueues(t *testing.T, spec client.QueueSpec, names ...string) client.MQ {
	host := loopback.For(t)
	mq := nodes.Connect(t, client.Config{
		Endpoints: []string{nodes.Local(t).Config.Native.Listen},
		Dialer: func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := host.Dial(ctx, address)
			return slowConn{conn}, err
		},
	}).MQ()

	for _, name := range names {
		require.NoError(t, second(mq.CreateQueue(t.Context(), name, spec)))
		require.NoError(t, second(mq.Enqueue(t.Context(), name, client.NewMessage{})))

		taken, err := mq.Take(t.Context(), client.TakeMessages{Queue: name})
		require.NoError(t, err)
		require.NoError(t, mq.Ack(t.Context(), name, taken...))
	}
	return mq
}

// enqueueAtOnce runs count calls concurrently, and returns their results.
func enqueueAtOnce(count int, call func(i int) (client.Published, error)) ([]client.Published, []error) {
	results, failures := make([]client.Published, count), make([]error, count)
	var callers sync.WaitGroup
	for i := range count {
		callers.Go(func() { results[i], failures[i] = call(i) })
	}
	callers.Wait()
	return results, failures
}

func TestMergedEnqueuesKeepTheirQueueResultAndTrace(t *testing.T) {
	const callers = 40
	queues := []string{"even", "odd"}
	traceOf := func(i int) string {
		if i%3 == 0 {
			return ""
		}
		return fmt.Sprintf("00-%032x-%016x-01", i, i)
	}

	virtual.Test(t, func(t *testing.T) {
		mq := startWarmQueues(t, client.QueueSpec{}, queues...)
		results, failures := enqueueAtOnce(callers, func(i int) (client.Published, error) {
			ctx := client.WithTraceparent(t.Context(), traceOf(i), "")
			return mq.Enqueue(ctx, queues[i%2], client.NewMessageOf("", []byte(strconv.Itoa(i))))
		})

		revisions := map[uint64]bool{}
		for i, result := range results {
			require.NoError(t, failures[i])
			revisions[result.Revision] = true
		}
		require.Less(t, len(revisions), callers/2, "the number of requests")

		for parity, queue := range queues {
			taken, err := mq.Take(t.Context(), client.TakeMessages{Queue: queue, Max: callers})
			require.NoError(t, err)
			require.Len(t, taken, callers/2)

			for _, m := range taken {
				i, err := strconv.Atoi(string(m.Bytes()))
				require.NoError(t, err)
				assert.Equal(t, parity, i%2, "the queue of message %d", i)
				assert.Equal(t, []string{m.ID}, results[i].IDs)
				assert.Equal(t, traceOf(i), m.Headers.Get("traceparent"))
			}
		}
	})
}

func TestInvalidEnqueueFailsAlone(t *testing.T) {
	for name, invalid := range map[string]client.NewMessage{
		"the server rejects it": {Key: "another.queue"},
		"it cannot be encoded":  {Headers: api.Headers{{Name: "name", Value: "caf\xe9"}}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				mq := startWarmQueues(t, client.QueueSpec{}, "work")
				_, failures := enqueueAtOnce(20, func(i int) (client.Published, error) {
					if i%2 == 1 {
						return mq.Enqueue(t.Context(), "work", invalid)
					}
					return mq.Enqueue(t.Context(), "work", client.NewMessage{})
				})

				for i, err := range failures {
					if i%2 == 1 {
						require.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
						continue
					}
					require.NoError(t, err)
				}
				taken, err := mq.Take(t.Context(), client.TakeMessages{Queue: "work", Max: 20})
				require.NoError(t, err)
				require.Len(t, taken, 10)
			})
		})
	}
}

func TestMergedEnqueuesFillAQueueAndAreDeduplicated(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		mq := startWarmQueues(t, client.QueueSpec{MaxMessages: 10}, "limited", "unique")

		_, failures := enqueueAtOnce(30, func(int) (client.Published, error) {
			return mq.Enqueue(t.Context(), "limited", client.NewMessage{})
		})
		codes := map[errs.Code]int{}
		for _, err := range failures {
			codes[errs.CodeOf(err)]++
		}
		require.Equal(t, map[errs.Code]int{"": 10, errs.QuotaExceeded: 20}, codes)

		results, failures := enqueueAtOnce(30, func(i int) (client.Published, error) {
			return mq.Enqueue(t.Context(), "unique", client.NewMessage{ID: strconv.Itoa(i % 5)})
		})
		duplicates := 0
		for i, result := range results {
			require.NoError(t, failures[i])
			require.Equal(t, results[i%5].IDs, result.IDs)
			duplicates += result.Duplicates
		}
		require.Equal(t, 25, duplicates)
	})
}
