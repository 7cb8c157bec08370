package workloads_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

// outcome is what one of many callers got.
type outcome struct {
	client.Published
	err error
}

// publishTogether publishes 10 times from each of 200 goroutines that share a client.
func publishTogether(publish func(n int) (client.Published, error)) []outcome {
	all := make([]outcome, 2000)
	var callers sync.WaitGroup
	for first := range 200 {
		callers.Go(func() {
			for n := first; n < len(all); n += 200 {
				all[n].Published, all[n].err = publish(n)
			}
		})
	}
	callers.Wait()
	return all
}

// takeAll returns the IDs of the queue's messages by key, and requires the keys to be unique.
func (w *queueSite) takeAll() map[string]string {
	ids := map[string]string{}
	for {
		taken := call(w, &api.Take, &api.TakeRequest{Queue: "work", Max: 1000}).Messages
		if len(taken) == 0 {
			return ids
		}
		for _, m := range taken {
			require.NotContains(w.t, ids, m.Key)
			ids[m.Key] = m.ID
		}
		w.settle(api.Ack, taken...)
	}
}

func TestBatchedPublishesGetTheirOwnResponses(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		require.NoError(t, w.root.MQ().Unbind(t.Context(), api.Binding{Topic: "orders", Queue: "work"}))
		call(w, &api.Bind, &api.Binding{Topic: "orders", Queue: "work", Key: "good.*"})
		repeated := api.NewMessage{Key: "good.first", ID: "once"}
		first, err := w.root.MQ().Publish(t.Context(), "orders", repeated)
		require.NoError(t, err)

		all := publishTogether(func(n int) (client.Published, error) {
			second := []api.NewMessage{{Key: "unbound"}, repeated}[n%2]
			if n%500 == 499 {
				second.Key = "not a key"
			}
			return w.root.MQ().Publish(t.Context(), "orders", api.NewMessage{Key: fmt.Sprint("good.", n)}, second)
		})

		stored, revisions := w.takeAll(), map[uint64]bool{}
		for n, got := range all {
			id := stored[fmt.Sprint("good.", n)]
			if n%500 == 499 {
				require.Equal(t, errs.InvalidArgument, errs.CodeOf(got.err))
				require.Empty(t, id)
				continue
			}

			require.NoError(t, got.err)
			want := client.Published{Revision: got.Revision, IDs: []string{id, got.IDs[1]}, Unrouted: 1, UnroutedAt: []int{1}}
			if n%2 == 1 {
				want = client.Published{Revision: got.Revision, IDs: []string{id, first.IDs[0]}, Duplicates: 1, DuplicatesAt: []int{1}}
			}
			require.Equal(t, want, got.Published)
			revisions[got.Revision] = true
		}
		require.Less(t, len(revisions), len(stored)-1, "no publishes shared a request")
	})
}

func TestBatchedPublishesFillAQueueToItsLimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{MaxMessages: 777})
		all := publishTogether(func(n int) (client.Published, error) {
			return w.root.MQ().Publish(t.Context(), "orders", api.NewMessage{Key: fmt.Sprint(n)})
		})

		stored := w.takeAll()
		require.Len(t, stored, 777)
		for n, got := range all {
			if _, there := stored[fmt.Sprint(n)]; there {
				require.NoError(t, got.err)
			} else {
				require.Equal(t, errs.QuotaExceeded, errs.CodeOf(got.err))
			}
		}
	})
}

// A caller that cancels a batched publish does not affect the other callers, gets an accurate outcome,
// and may reuse its buffers.
func TestCancellingABatchedPublish(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		all := publishTogether(func(n int) (client.Published, error) {
			timeout := time.Minute
			if n%3 == 0 {
				timeout = time.Duration(n) * time.Microsecond
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			messages := []api.NewMessage{client.NewMessageOf(fmt.Sprint(n), []byte("x"))}
			defer clear(messages)
			return w.root.MQ().Publish(ctx, "orders", messages...)
		})

		stored := w.takeAll()
		require.NotContains(t, stored, "")
		for n, got := range all {
			switch {
			case n%3 != 0 || got.err == nil:
				require.NoError(t, got.err)
				require.Equal(t, []string{stored[fmt.Sprint(n)]}, got.IDs)
			case !errs.Has(got.err, errs.OutcomeUnknown):
				require.Empty(t, stored[fmt.Sprint(n)], "%v", got.err)
			}
		}
	})
}
