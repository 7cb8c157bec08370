package workloads_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestConsumersAreListed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(time.Hour)})
		list := func() []api.Consumer {
			return call(w, &api.ListConsumers, &api.ListConsumersRequest{Queue: "work"}).Consumers
		}
		require.Empty(t, list())
		requireRejected(w, &api.ListConsumers, &api.ListConsumersRequest{Queue: "nope"}, errs.NotFound)

		// A consumer that polls is listed for as long as it has unacknowledged messages.
		w.publish("a", "b", "c")
		taken := call(w, &api.Take, &api.TakeRequest{Queue: "work", Max: 3, Member: "busy"}).Messages
		w.settle(api.Ack, taken[0])
		require.Equal(t, []api.Consumer{{Name: "busy", Unacknowledged: 2}}, list())
		w.settle(api.Ack, taken[1:]...)
		require.Empty(t, list())

		// A consumer without a name is listed only while it waits.
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			_, _ = client.Call(ctx, w.root, &api.Take, &api.TakeRequest{Queue: "work", Wait: operation.Duration(time.Minute)})
		}()
		wait.For(t, "the consumer waits", func() bool { all := list(); return len(all) == 1 && all[0].Waiting == 1 })
		cancel()
		wait.For(t, "the consumer is gone", func() bool { return len(list()) == 0 })
	})
}

func TestRatesCoverTenMinutes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		requireRejected(w, &api.GetRates, &api.GetRatesRequest{Queue: "work", Group: "nope"}, errs.NotFound)

		due := virtual.Start
		sample := func() []api.RateSample {
			due = due.Add(5 * time.Second)
			time.Sleep(time.Until(due))
			all := call(w, &api.GetRates, &api.GetRatesRequest{Queue: "work"}).Samples
			require.NotEmpty(t, all)
			require.WithinDuration(t, due, all[len(all)-1].Time, 0)
			return all
		}

		w.publish("a", "b", "c", "d", "e")
		w.settle(api.Ack, w.take(2)[0])
		first := sample()[0]
		require.Equal(t, api.RateSample{Time: first.Time, Published: 1, Delivered: 0.4, Acked: 0.2}, first)
		require.Zero(t, sample()[1].Published)

		for range 118 {
			sample()
		}
		all := sample()
		require.Len(t, all, 120)
		require.True(t, all[0].Time.After(first.Time))
	})
}
