package amqp_test

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// entriesDuring returns how many log entries the node applies in a period.
func (b *broker) entriesDuring(period time.Duration) uint64 {
	index := func() uint64 {
		view, _, err := b.App.Replica().View(b.t.Context(), replica.Stale)
		require.NoError(b.t, err)
		defer view.Release()
		return view.Index()
	}
	before := index()
	time.Sleep(period)
	return index() - before
}

func TestNodesShareATrickle(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader, follower := brokerOn(t, c.Leader()), brokerOn(t, c.Followers()[0])
		c.Slow(follower.Node, 2*time.Millisecond)
		ch := leader.queueOfNumbers(0, nil)
		follower.dial()
		baseline := leader.entriesDuring(3 * time.Second)
		trickle := func(messages int) {
			for i := range messages {
				time.Sleep(50 * time.Millisecond)
				publishBodies(t, ch, "", "q", strconv.Itoa(i+1))
			}
		}

		all := []*subscriber{leader.subscribeWithPrefetch(0, nil), follower.subscribeWithPrefetch(0, nil), follower.subscribeWithPrefetch(0, nil)}
		trickle(12)
		for _, s := range all {
			require.Len(t, strings.Fields(s.got()), 4)
		}
		require.InDelta(t, baseline, leader.entriesDuring(3*time.Second), 5, "idle consumers submit nothing")

		preferred := follower.subscribeWithPrefetch(3, amqp091.Table{"x-priority": 5})
		trickle(4)
		require.Equal(t, []string{"1 2 3", "4"}, []string{preferred.got(), all[0].got()})

		c.Isolate(follower.Node)
		trickle(3)
		require.Equal(t, "1 2 3", all[0].got(), "a node that misses its turn is overtaken")
		c.Heal()
	})
}

func TestTakeThatRacesWithCancelChangesNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		follower := brokerOn(t, c.Followers()[0])
		ch := brokerOn(t, c.Leader()).queueOfNumbers(4, nil)
		c.Slow(follower.Node, 10*time.Millisecond)

		r := follower.raw()
		r.send(1, &frame.BasicQos{PrefetchCount: 1}, &frame.BasicConsume{Queue: "q", ConsumerTag: "c"}, &frame.BasicQos{PrefetchCount: 3})
		expect[*frame.BasicQosOk](r)
		expect[*frame.BasicConsumeOk](r)
		expect[*frame.BasicDeliver](r)
		expect[*frame.BasicQosOk](r)
		time.Sleep(5 * time.Millisecond) // the take is on its way to the leader
		r.send(1, &frame.BasicCancel{ConsumerTag: "c"}, &frame.ChannelClose{})
		expect[*frame.BasicCancelOk](r)
		expect[*frame.ChannelCloseOk](r)

		require.Equal(t, "1* 2 3 4", subscribeTo(t, ch, "", nil).got())
	})
}

func TestDeathOfTheLeaderReturnsOnlyItsDeliveries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader, follower := brokerOn(t, c.Leader()), brokerOn(t, c.Followers()[0])
		ch := follower.queueOfNumbers(5, nil)
		require.Equal(t, "1 2", leader.subscribeWithPrefetch(2, nil).got())
		survivor := follower.subscribeWithPrefetch(2, nil)
		require.Equal(t, "3 4", survivor.got())

		died := time.Now()
		c.Isolate(leader.Node)
		require.NoError(t, survivor.Ack(1, false))
		require.Equal(t, "5", string(wait.Receive(t, "a delivery under the new leader", survivor.deliveries).Body))

		heir := subscribeTo(t, ch, "", nil)
		require.Equal(t, "1", string(wait.Receive(t, "a delivery of the dead node", heir.deliveries).Body))
		require.Less(t, time.Since(died), 10*time.Second)
		time.Sleep(5 * time.Second)
		require.Equal(t, "2*", heir.got())

		require.NoError(t, survivor.Ack(2, false))
		require.NoError(t, survivor.Close())
		require.Equal(t, "5*", heir.got())
		c.Heal()
	})
}

// An acknowledgement waits for at most the command in progress, and shares the next one with the take for its credit.
func TestTakesOverlapWithSettlements(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const prefetch, windows, commit = 50, 20, 10 * time.Millisecond
		c := startCluster(t)
		leader := brokerOn(t, c.Leader())
		leader.queueOfNumbers(prefetch*windows, nil)
		c.Slow(leader.Node, commit/2)

		s := leader.subscribeWithPrefetch(prefetch, nil)
		start := time.Now()
		for i := range prefetch * windows {
			d := wait.Receive(t, "a delivery", s.deliveries)
			require.Equal(t, strconv.Itoa(i+1), string(d.Body))
			time.Sleep(10 * time.Microsecond)
			require.NoError(t, d.Ack(false))
		}

		commitsPerWindow := float64(time.Since(start)) / float64(commit) / windows
		t.Logf("%.2f commits for each window", commitsPerWindow)
		require.Less(t, commitsPerWindow, 2.5)
	})
}

func TestConsumersThatComeAndGoLoseNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const messages = 200
		c := startCluster(t)
		ch := brokerOn(t, c.Leader()).queueOfNumbers(0, nil)
		c.Slow(c.Leader(), time.Millisecond)

		acked := make(chan string, 2*messages)
		var clients sync.WaitGroup
		for i := range 6 {
			conn, r := brokerOn(t, c.Nodes[i%3]).dial(), rand.New(rand.NewPCG(1, uint64(i)))
			clients.Go(func() {
				for range 5 {
					assert.NoError(t, consumeBriefly(conn, r, acked))
				}
			})
		}
		var want []string
		for i := range messages {
			want = append(want, strconv.Itoa(i))
			publishBodies(t, ch, "", "q", want[i])
			time.Sleep(time.Millisecond / 2)
		}
		clients.Wait()
		close(acked)

		require.NotEmpty(t, acked)
		got := strings.Fields(strings.ReplaceAll(subscribeTo(t, ch, "", nil).got(), "*", ""))
		for body := range acked {
			got = append(got, body)
		}
		require.ElementsMatch(t, want, got)
	})
}

// consumeBriefly acknowledges or requeues a few messages, and closes its channel with others in flight.
func consumeBriefly(conn *amqp091.Connection, r *rand.Rand, acked chan<- string) error {
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Qos(r.IntN(4), 0, r.IntN(2) == 0)
	}
	if err != nil {
		return err
	}

	deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
	for left := r.IntN(20); left > 0 && err == nil; left-- {
		select {
		case d := <-deliveries:
			if r.IntN(4) == 0 {
				err = d.Reject(true)
			} else {
				err = d.Ack(false)
				acked <- string(d.Body)
			}
		case <-time.After(10 * time.Millisecond):
		}
	}
	return errors.Join(err, ch.Close())
}

func TestMethodsActAfterEarlierAcks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader := brokerOn(t, c.Leader())
		leader.queueOfNumbers(1, nil)
		s := leader.subscribeWithPrefetch(1, nil)
		require.Equal(t, "1", s.got())
		c.Slow(leader.Node, 10*time.Millisecond)

		require.NoError(t, s.last.Ack(false))
		require.NoError(t, s.Qos(1, 0, false)) // it needs no command
		view, _, err := leader.App.Replica().View(t.Context(), replica.Stale)
		require.NoError(t, err)
		defer view.Release()
		require.Empty(t, queuetable.ListNonEmptyGroups(view))
	})
}
