package bridge

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"

	"nekoq/services/errs"
)

const commitTime, thinkTime = 4 * time.Millisecond, 100 * time.Microsecond

// timePerMessage returns the mean virtual time for a message of senders that wait for each response.
func timePerMessage(t *testing.T, senders int) (mean time.Duration) {
	const rounds = 50
	synctest.Test(t, func(t *testing.T) {
		responses := map[string]chan struct{}{}
		for i := range senders {
			responses[strconv.Itoa(i)] = make(chan struct{}, 1)
		}

		group := &batcherGroup{ctx: t.Context(), tasks: &taskGroup{}}
		defer group.tasks.wait()
		q := group.newBatcher(func(msgs []inbound) {
			time.Sleep(commitTime)
			for _, m := range msgs {
				responses[m.Reply] <- struct{}{}
			}
		})

		var wg sync.WaitGroup
		var total atomic.Int64
		start := time.Now()
		for i := range senders {
			wg.Go(func() {
				inbox := strconv.Itoa(i)
				time.Sleep(time.Duration(i) * time.Microsecond)
				for range rounds {
					time.Sleep(thinkTime)
					q.add(inbound{Msg: &nats.Msg{Reply: inbox}}, true /* wait */)
					<-responses[inbox]
				}
				total.Add(int64(time.Since(start)))
			})
		}
		wg.Wait()
		mean = time.Duration(total.Load()) / time.Duration(senders*rounds)
	})
	return mean
}

func TestLoneSenderNeverWaitsForABatch(t *testing.T) {
	require.Equal(t, commitTime+thinkTime, timePerMessage(t, 1))
}

func TestConcurrentSendersShareABatch(t *testing.T) {
	require.Less(t, timePerMessage(t, 32), commitTime*3/2, "two groups that alternate take two commits")
}

func TestOverloadIsRetriedForALimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		overloadedUntil := func(_ context.Context, end time.Time) (stored bool, _ error) {
			if time.Now().Before(end) {
				return false, errs.New(errs.TooManyRequests, "busy")
			}
			return true, nil
		}

		stored, err := retryOverload(t.Context(), overloadedUntil, time.Now().Add(overloadTimeout/2))
		require.NoError(t, err)
		require.True(t, stored)

		_, err = retryOverload(t.Context(), overloadedUntil, time.Now().Add(2*overloadTimeout))
		require.True(t, errs.Has(err, errs.TooManyRequests))
	})
}

func TestBatchersShareTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 1000
		group := &batcherGroup{
			ctx:       t.Context(),
			tasks:     &taskGroup{},
			metrics:   NewMetrics(nil, nil, &Running{}),
			queued:    semaphore.NewWeighted(limit),
			maxQueued: limit,
		}
		defer group.tasks.wait()

		q := group.newBatcher(func([]inbound) { time.Sleep(commitTime) })
		q.add(inbound{Msg: &nats.Msg{}, reserved: group.reserve(2 * limit)}, true /* wait */)

		start := time.Now()
		group.reserve(1)
		require.Equal(t, commitTime, time.Since(start), "the next client waits until the large message is stored")
	})
}
