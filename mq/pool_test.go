package mq_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
)

const (
	hop      = time.Millisecond // the delay between two nodes
	prompt   = 20 * hop         // a delivery that takes longer has waited for a timeout
	handling = 10 * hop         // from a delivery to its acknowledgement
	longWait = operation.Duration(20 * time.Second)
)

// sharedQueue is a cluster with the queue "work", which gets the messages of the topic "jobs".
type sharedQueue struct {
	*group
	t                 *testing.T
	leader, near, far *cluster.Member
	received          chan string // the node of each delivery
}

type queueOptions struct {
	orderBy       string
	maxAckPending uint64
}

func withSharedQueue(t *testing.T, o queueOptions, test func(*testing.T, *sharedQueue)) {
	virtual.Test(t, func(t *testing.T) {
		g := startGroup(t)
		q := &sharedQueue{g, t, g.WaitLeader(), g.Followers()[0], g.Followers()[1], make(chan string, 1000)}
		q.submit(t, state.SetClusterVersion(clusterversion.Latest))
		q.submit(t, command.Command{Kind: streamtable.KindSetStream, Payload: record.Encode(&streamtable.SetStream{
			Spec: topology.TopicSpec{OrderBy: o.orderBy}, Stream: topology.Stream{Name: "jobs", Subjects: []string{"jobs.>"}},
		})})

		view, _, err := q.leader.Replica.View(t.Context(), replica.Stale)
		require.NoError(t, err)
		topic, _ := topology.Read(view).GetTopic("jobs")
		view.Release()
		q.submit(t, command.Command{Kind: streamtable.KindSetConsumer, Payload: record.Encode(&streamtable.SetConsumer{Queue: "work", Consumer: topology.Consumer{
			Stream: "jobs", Topic: topic.Number, Name: "work", OwnsQueue: true, MaxAckPending: o.maxAckPending, HeldFor: 600_000,
		}})})
		_, err = q.of(q.leader).Bind(t.Context(), &api.Binding{Topic: "jobs", Queue: "work"})
		require.NoError(t, err)

		for _, m := range q.Members {
			q.Slow(m, hop)
			require.Empty(t, q.take(m, 0)) // opens the node's client session
		}
		q.takes.Store(0)
		test(t, q)
	})
}

func (q *sharedQueue) publish(n int) {
	_, err := q.of(q.WaitLeader()).Publish(q.t.Context(), &api.PublishRequest{Topic: "jobs", Messages: slices.Repeat([]api.NewMessage{{Key: "a"}}, n)})
	require.NoError(q.t, err)
}

func (q *sharedQueue) take(m *cluster.Member, wait operation.Duration) []api.Message {
	taken, err := q.of(m).Take(q.t.Context(), &api.TakeRequest{Queue: "work", Wait: wait})
	require.NoError(q.t, err)
	return taken.Messages
}

// consume starts a consumer on each of the nodes. Like a NATS client, it asks for more before it acknowledges.
func (q *sharedQueue) consume(batch int, nodes ...*cluster.Member) (stop func()) {
	ctx, cancel := context.WithCancel(q.t.Context())
	var running sync.WaitGroup
	for _, m := range nodes {
		running.Go(func() {
			for s := q.of(m); ; {
				taken, err := s.Take(ctx, &api.TakeRequest{Queue: "work", Max: batch, Wait: operation.Duration(5 * time.Second)})
				if ctx.Err() != nil || errs.Has(err, errs.ShuttingDown) || !assert.NoError(q.t, err) {
					return
				}

				ack := &api.SettleRequest{Queue: "work", Action: api.Ack}
				for _, message := range taken.Messages {
					q.received <- m.ID
					ack.Receipts = append(ack.Receipts, message.Receipt)
				}
				if len(ack.Receipts) > 0 {
					running.Go(func() {
						time.Sleep(handling)
						_, _ = s.Settle(ctx, ack)
					})
				}
			}
		})
	}
	time.Sleep(prompt)

	stop = func() { cancel(); running.Wait() }
	q.t.Cleanup(stop)
	return stop
}

// collect waits for n deliveries, and returns their nodes.
func (q *sharedQueue) collect(n int) (nodes []string) {
	for range n {
		select {
		case node := <-q.received:
			nodes = append(nodes, node)
		case <-time.After(10 * time.Second):
			require.FailNow(q.t, "a message was not delivered")
		}
	}
	return nodes
}

// trickle publishes n messages one by one. It returns the nodes that got them, and how many came late.
func (q *sharedQueue) trickle(n int, interval time.Duration) (nodes []string, late int) {
	for range n {
		q.publish(1)
		start := time.Now()
		nodes = append(nodes, q.collect(1)...)
		if time.Since(start) > prompt {
			late++
		}
		require.Less(q.t, time.Since(start), 3*prompt)
		time.Sleep(interval)
	}
	return nodes, late
}

func shareOf(m *cluster.Member, nodes []string) int {
	return len(slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return id != m.ID }))
}

func TestNodesShareATrickleByTheirConsumers(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		q.consume(500, q.leader, q.near, q.far, q.far)
		q.trickle(4, prompt)

		q.takes.Store(0)
		nodes, late := q.trickle(20, prompt)
		require.Equal(t, []int{5, 5, 10}, []int{shareOf(q.leader, nodes), shareOf(q.near, nodes), shareOf(q.far, nodes)})
		require.Zero(t, late)
		require.EqualValues(t, 20, q.takes.Swap(0))

		time.Sleep(11 * time.Second)
		require.Zero(t, q.takes.Load(), "idle consumers write nothing")

		nodes, late = q.trickle(4, 6*time.Second) // slower than the consumers renew their requests
		require.Subset(t, nodes, []string{q.leader.ID, q.near.ID, q.far.ID})
		require.Zero(t, late)
	})
}

func TestNodesTakeTurnsWithHeldTakes(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		q.consume(500, q.Members...)
		q.trickle(8, prompt)

		before, _ := q.leader.Machine.Applied()
		receivers, late := q.trickle(30, prompt)
		after, _ := q.leader.Machine.Applied()
		require.Equal(t, []int{10, 10, 10}, []int{shareOf(q.leader, receivers), shareOf(q.near, receivers), shareOf(q.far, receivers)})
		require.Zero(t, late)
		require.InDelta(t, 2*30, after-before, 4, "a publish with its take, and an acknowledgement")
	})
}

func TestHeldTakesShareATrickleByConsumers(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		q.consume(500, q.leader, q.near, q.near, q.far, q.far, q.far)
		q.trickle(18, prompt)

		receivers, late := q.trickle(60, prompt)
		require.Equal(t, []int{10, 20, 30}, []int{shareOf(q.leader, receivers), shareOf(q.near, receivers), shareOf(q.far, receivers)})
		require.Zero(t, late)
	})
}

func TestLoneConsumerWaitsForNoTurn(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		for _, m := range []*cluster.Member{q.near, q.far, q.leader, q.far, q.near} { // as behind a load balancer
			stop := q.consume(500, m)
			_, late := q.trickle(2, prompt)
			stop()
			require.Zero(t, late)
			require.LessOrEqual(t, q.takes.Swap(0), int64(3), "one for each message, and one that the leader holds")
		}
	})
}

func TestAbsentNodeDelaysFewMessages(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(q *sharedQueue, stopConsumer func())
		late  int
	}{
		"dead":                   {func(q *sharedQueue, _ func()) { q.far.Kill() }, 1},
		"consumer just left":     {func(_ *sharedQueue, stop func()) { stop() }, 0},
		"consumer left long ago": {func(_ *sharedQueue, stop func()) { stop(); time.Sleep(6 * time.Second) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
				q.consume(500, q.leader, q.near)
				stop := q.consume(500, q.far)
				q.trickle(4, prompt)

				c.fault(q, stop)
				nodes, late := q.trickle(60, 100*time.Millisecond)
				require.LessOrEqual(t, late, c.late)
				require.InDelta(t, 30, shareOf(q.near, nodes), 3)
			})
		})
	}
}

func TestOnlyReservedMessagesWaitForATurn(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		stop := q.consume(1, q.leader, q.far)
		q.trickle(1, prompt)
		stop()
		q.far.Kill() // it has the next turn, for one message

		for _, c := range []struct {
			published int
			wait      operation.Duration
		}{{1, 0}, {1, operation.Duration(hop)}, {2, longWait}} {
			q.publish(c.published)
			start := time.Now()
			require.Len(t, q.take(q.leader, c.wait), 1)
			require.Less(t, time.Since(start), prompt)
		}
	})
}

func TestNoNodeStarvesInABacklog(t *testing.T) {
	for name, c := range map[string]struct {
		queueOptions
		batch, messages, minShare int
	}{
		"unlimited":          {queueOptions{}, 10, 600, 60},
		"max_ack_pending 1":  {queueOptions{maxAckPending: 1}, 500, 60, 6},
		"max_ack_pending 20": {queueOptions{maxAckPending: 20}, 10, 600, 60},
		"one ordering key":   {queueOptions{orderBy: "key"}, 2, 120, 1}, // a node can lose its turn while the key is busy
	} {
		t.Run(name, func(t *testing.T) {
			withSharedQueue(t, c.queueOptions, func(t *testing.T, q *sharedQueue) {
				q.consume(c.batch, q.Members...)
				q.publish(c.messages)

				start := time.Now()
				nodes := q.collect(c.messages)
				for _, m := range q.Members {
					require.GreaterOrEqual(t, shareOf(m, nodes), c.minShare)
				}
				require.Less(t, time.Since(start), 60*(prompt+handling), "60 takes and their acknowledgements")
			})
		})
	}
}

func TestTakeOmitsIdleConsumers(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		q.consume(1, slices.Repeat([]*cluster.Member{q.leader}, 200)...)
		q.takeBytes.Store(0)
		q.trickle(1, prompt)
		require.Less(t, q.takeBytes.Load(), int64(400))

		q.publish(200)
		q.collect(200)
		require.LessOrEqual(t, q.takes.Load(), int64(4), "two that deliver, each followed by one that the leader holds")
	})
}

func TestWaitingTakeSurvivesALeaderChange(t *testing.T) {
	for name, fault := range map[string]func(*sharedQueue){
		"kill":   func(q *sharedQueue) { q.Cut(q.leader); q.leader.Kill() },
		"freeze": func(q *sharedQueue) { q.Isolate(q.leader) },
		"transfer": func(q *sharedQueue) {
			require.NoError(q.t, q.leader.Replica.TransferLeadership(q.t.Context(), q.near.ID))
		},
	} {
		t.Run(name, func(t *testing.T) {
			for delay := hop / 2; delay < 8*hop; delay += hop { // at each step of the take
				withSharedQueue(t, queueOptions{}, func(_ *testing.T, q *sharedQueue) {
					q.consume(1, q.far)
					q.publish(1)
					time.Sleep(delay)
					fault(q)
					q.collect(1)
				})
			}
		})
	}
}

func TestTakeIsReturnedAfterALongOutage(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		q.publish(1)
		q.Deafen(q.far)
		_, err := q.of(q.far).Take(t.Context(), &api.TakeRequest{Queue: "work"})
		require.Equal(t, errs.OutcomeUnknown, errs.CodeOf(err))
		require.Empty(t, q.take(q.near, 0))

		q.Heal()
		messages := q.take(q.near, longWait)
		require.Len(t, messages, 1)
		require.EqualValues(t, 1, messages[0].Attempt)
	})
}

func TestTakeReplacesAnExpiredSession(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		q.publish(1)
		q.submit(t, state.ExpireSessions(time.Now().Add(time.Hour)))
		require.Len(t, q.take(q.far, longWait), 1)
		require.Equal(t, 1, q.far.Machine.Sessions())
	})
}
