package workloads_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	jobsapi "nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// setUpUnbound is setUpQueue without the binding.
func setUpUnbound(s *site) *queueSite {
	w := &queueSite{s}
	call(w, &api.SetTopic, &api.SetTopicRequest{Topic: "orders"})
	call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "work"})
	return w
}

func (w *queueSite) bind() { call(w, &api.Bind, &api.Binding{Topic: "orders", Queue: "work"}) }

func TestEveryNodeRejectsPublishesUntilTheFirstBinding(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		cluster := startCluster(t, 3)
		w := setUpUnbound(siteOf(t, cluster.Nodes[0]))
		before := call(w, &api.GetTopic, &api.GetTopicRequest{Topic: "orders"})
		require.True(t, before.AwaitsBinding)

		message := client.NewMessage{Key: "a", ID: "order-1"}
		for _, node := range cluster.Nodes {
			c := siteOf(t, node).root
			_, err := c.MQ().Publish(t.Context(), "orders", message)
			require.Equal(t, errs.NoBinding, errs.CodeOf(err), "%v", err)
			_, err = c.Transact(t.Context(), client.PublishStep("orders", message))
			require.Equal(t, errs.NoBinding, errs.CodeOf(err), "%v", err)
		}

		w.bind()
		after := call(w, &api.GetTopic, &api.GetTopicRequest{Topic: "orders"})
		require.False(t, after.AwaitsBinding)
		require.Equal(t, before.Revision, after.Revision, "a binding does not change the topic's definition")

		_, err := siteOf(t, cluster.Nodes[2]).root.MQ().Publish(t.Context(), "orders", message)
		require.NoError(t, err)
		require.Equal(t, []string{"a"}, keysOf(w.take(5)))
	})
}

func TestNoBindingLeavesTheIdempotencyKeyFree(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := setUpUnbound(startSite(t))
		d := &queueREST{t, loopback.Client(t), w.root.MQ(), w.node.URL("/v1/mq/")}

		_, problem := d.post(http.StatusConflict, "topics/orders/publish?key=a", "early", "Idempotency-Key: k")
		require.Contains(t, problem, `"retryable":true`)

		w.bind()
		d.post(http.StatusCreated, "topics/orders/publish?key=a", "early", "Idempotency-Key: k")
		require.Equal(t, []string{"a"}, keysOf(w.take(5)))
	})
}

func TestJobSucceedsOnlyOnceItsTopicIsBound(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := setUpUnbound(startSite(t))
		target := jobsapi.Target{Message: &jobsapi.MessageTarget{Topic: "orders", Key: "closed"}}
		call(w, &jobsapi.Apply, &jobsapi.ApplyRequest{Jobs: []jobsapi.NamedSpec{{Name: "close", JobSpec: jobsapi.JobSpec{Target: target}}}})
		runUntil := func(state string, meanwhile func()) {
			status, response := w.http("POST", "/v1/scheduling/jobs/close/run", "")
			require.Equal(t, http.StatusCreated, status, response)
			time.Sleep(10 * time.Second)
			meanwhile()
			wait.For(t, "the run has "+state, func() bool {
				return call(w, &jobsapi.ListRuns, &jobsapi.ListRunsRequest{Job: "close"}).Runs[0].State == state
			})
		}

		runUntil("failed", func() { time.Sleep(time.Minute) })
		runUntil("succeeded", w.bind)
		require.Equal(t, []string{"closed"}, keysOf(w.take(5)))
	})
}

func TestTopicAwaitsTheFirstBindingOfItsAlternates(t *testing.T) {
	for name, last := range map[string]api.TopicSpec{"plain": {}, "retaining": {KeepMessages: 10}} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				w := &queueSite{startSite(t)}
				call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "work"})
				call(w, &api.SetTopic, &api.SetTopicRequest{Topic: "orders", TopicSpec: last})
				call(w, &api.SetTopic, &api.SetTopicRequest{Topic: "middle", TopicSpec: api.TopicSpec{Alternate: "orders"}})
				created := call(w, &api.SetTopic, &api.SetTopicRequest{Topic: "front", TopicSpec: api.TopicSpec{Alternate: "middle"}})
				require.True(t, created.AwaitsBinding)
				require.True(t, call(w, &api.GetTopic, &api.GetTopicRequest{Topic: "front"}).AwaitsBinding)

				_, err := w.root.MQ().Publish(t.Context(), "front", client.NewMessage{Key: "a"})
				require.Equal(t, errs.NoBinding, errs.CodeOf(err), "%v", err)

				w.bind()
				require.False(t, call(w, &api.GetTopic, &api.GetTopicRequest{Topic: "front"}).AwaitsBinding)
				_, err = w.root.MQ().Publish(t.Context(), "front", client.NewMessage{Key: "a"})
				require.NoError(t, err)
				require.Equal(t, []string{"a"}, keysOf(w.take(5)))
			})
		})
	}
}
