package binary_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// Nodes are killed, frozen and stopped while the leader holds the takes and acknowledgements of their consumers.
func TestSoakHeldTakes(t *testing.T) {
	parallelUnlessSoaking(t)
	c := startCluster(t, 3, process.WithAMQP)
	ledger := c.startPacedLedger()

	restartAfter := func(end func(*process.Nekoq), n *process.Nekoq) {
		end(n)
		c.Restart(n)
	}
	faults := []func(){
		func() { restartAfter((*process.Nekoq).Kill, c.Leader()) },
		func() { restartAfter((*process.Nekoq).Kill, c.Follower()) },
		func() { restartAfter(func(n *process.Nekoq) { n.Terminate() }, c.Leader()) },
		func() {
			leader := c.Leader()
			require.NoError(t, leader.Freeze())
			pause(t.Context(), 2*time.Second)
			require.NoError(t, leader.Thaw())
		},
		c.RestartAll,
	}

	end := time.Now().Add(soak(t, 0))
	for i := 0; i < len(faults) || time.Now().Before(end); i++ {
		ledger.awaitHolds()
		faults[i%len(faults)]()
		c.WaitReady()
	}
	ledger.check()
	c.RequireEqualHashes()
}

const (
	pacedTopic = "paced"
	pace       = 10 * time.Millisecond
)

// pacedLedger publishes slowly enough for its consumers to keep up. Each protocol has a queue that gets all messages,
// and a consumer on every node.
type pacedLedger struct {
	c             *cluster
	stopProducer  func()
	stopConsumers func()

	mu         sync.Mutex
	confirmed  []string
	deliveries map[pacedMessage]int
	ackedFirst []pacedMessage // their first delivery is known to be acknowledged
}

type pacedMessage struct{ queue, body string }

// pacedConsumers has a function for each queue, which consumes until its first error.
var pacedConsumers = map[string]func(l *pacedLedger, ctx context.Context, n *process.Nekoq, queue string){
	"paced-native": (*pacedLedger).consumeNative,
	"paced-amqp":   (*pacedLedger).consumeAMQP,
	"paced-nats":   (*pacedLedger).consumeNATS,
}

// startPacedLedger needs the setting process.WithAMQP.
func (c *cluster) startPacedLedger() *pacedLedger {
	ctx, mq := c.T.Context(), c.Client.MQ()
	_, err := mq.CreateTopic(ctx, pacedTopic, client.TopicSpec{})
	require.NoError(c.T, err)

	l := &pacedLedger{c: c, deliveries: map[pacedMessage]int{}}
	var consumers []func(context.Context)
	for queue, consume := range pacedConsumers {
		_, err = mq.CreateQueue(ctx, queue, client.QueueSpec{AckWait: operation.Duration(2 * time.Second), MaxDeliveries: 1000})
		require.NoError(c.T, err)
		_, err = mq.Bind(ctx, client.Binding{Topic: pacedTopic, Queue: queue})
		require.NoError(c.T, err)
		for _, n := range c.Nodes {
			consumers = append(consumers, func(ctx context.Context) { consume(l, ctx, n, queue) })
		}
	}

	l.stopConsumers = l.repeat(100*time.Millisecond, consumers...)
	l.stopProducer = l.repeat(pace, l.publish)
	return l
}

// repeat calls each step in the background, and again after every interval.
func (l *pacedLedger) repeat(interval time.Duration, steps ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(l.c.T.Context())
	var running sync.WaitGroup
	for _, step := range steps {
		running.Go(func() {
			for ; ctx.Err() == nil; pause(ctx, interval) {
				step(ctx)
			}
		})
	}

	stop = func() { cancel(); running.Wait() }
	l.c.T.Cleanup(stop)
	return stop
}

func (l *pacedLedger) publish(ctx context.Context) {
	body := rand.Text()
	if _, err := l.c.Client.MQ().Publish(ctx, pacedTopic, client.NewMessageOf("", []byte(body))); err != nil {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed = append(l.confirmed, body)
}

func (l *pacedLedger) noteDelivery(queue string, body []byte) pacedMessage {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := pacedMessage{queue, string(body)}
	l.deliveries[m]++
	return m
}

func (l *pacedLedger) noteAckedFirst(messages ...pacedMessage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ackedFirst = append(l.ackedFirst, messages...)
}

// consumeNative waits for about as long as its next message takes, so that many withdrawals race with a publish.
func (l *pacedLedger) consumeNative(ctx context.Context, n *process.Nekoq, queue string) {
	c, err := client.New(client.Config{Endpoints: []string{n.Native}, NoDiscovery: true, TLS: n.TLS, Token: n.Token})
	if err != nil {
		return
	}
	defer c.Close()

	for {
		batch, err := c.MQ().Take(ctx, client.TakeMessages{Queue: queue, Max: 100, Wait: operation.Duration(4 * pace)})
		if err != nil {
			return
		}

		var first []pacedMessage
		for _, m := range batch {
			noted := l.noteDelivery(queue, m.Bytes())
			if m.Attempt == 1 {
				first = append(first, noted)
			}
		}
		if len(batch) > 0 && c.MQ().Ack(ctx, queue, batch...) == nil {
			l.noteAckedFirst(first...)
		}
	}
}

// consumeAMQP acknowledges each message without waiting. The response to a later method shows that those are stored.
func (l *pacedLedger) consumeAMQP(ctx context.Context, n *process.Nekoq, queue string) {
	conn, err := dialAMQP(n)
	if err != nil {
		return
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return
	}
	deliveries, err := ch.ConsumeWithContext(ctx, queue, "", false, false, false, false, nil)
	if err != nil {
		return
	}

	var first []pacedMessage
	for d := range deliveries {
		noted := l.noteDelivery(queue, d.Body)
		if !d.Redelivered {
			first = append(first, noted)
		}
		if d.Ack(false) != nil {
			return
		}
		if len(first) < 5 {
			continue
		}

		if _, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil); err != nil {
			return
		}
		l.noteAckedFirst(first...)
		first = nil
	}
}

// consumeNATS never learns whether an acknowledgement is stored, so only the queue's counters check them.
func (l *pacedLedger) consumeNATS(ctx context.Context, n *process.Nekoq, queue string) {
	nc, err := nats.Connect(n.NATS, nats.Token(n.Token), nats.Secure(n.TLS), nats.NoReconnect())
	if err != nil {
		return
	}
	defer nc.Close()
	js, err := jetstream.NewWithDomain(nc, "mq")
	if err != nil {
		return
	}
	consumer, err := js.Consumer(ctx, pacedTopic, queue)
	if err != nil {
		return
	}

	for ctx.Err() == nil {
		batch, err := consumer.Fetch(100, jetstream.FetchMaxWait(time.Second))
		if err != nil {
			return
		}
		for m := range batch.Messages() {
			l.noteDelivery(queue, m.Data())
			_ = m.Ack() // after a failure, the message is delivered again
		}
	}
}

// awaitHolds waits until every node has had further takes and acknowledgements held, so that the next fault meets some.
func (l *pacedLedger) awaitHolds() {
	l.c.T.Helper()
	for _, n := range l.c.Nodes {
		for _, series := range []string{nodes.HeldTakes, nodes.HeldAcks} {
			before := l.count(n, series)
			wait.For(l.c.T, series+" grows on "+n.ID, func() bool { return l.count(n, series) > before+2 })
		}
	}
}

// count returns the value of a counter, which has no sample while it is 0.
func (l *pacedLedger) count(n *process.Nekoq, series string) int {
	metrics, err := n.Get(l.c.T.Context(), "/metrics")
	require.NoError(l.c.T, err)
	sample := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (\S+)$`).FindSubmatch(metrics)
	if sample == nil {
		return 0
	}

	value, err := strconv.ParseFloat(string(sample[1]), 64)
	require.NoError(l.c.T, err)
	return int(value)
}

// check stops the load. Every confirmed message must have been delivered, and none again after its acknowledgement.
func (l *pacedLedger) check() {
	t := l.c.T
	l.awaitHolds()
	l.stopProducer()
	for name := range pacedConsumers {
		wait.NoError(t, "each message of "+name+" is acknowledged once", func() error {
			queue, err := l.c.Client.MQ().GetQueue(t.Context(), name)
			if err == nil && queue.Groups[0].Acked != queue.Groups[0].Published {
				return fmt.Errorf("%+v", queue.Groups[0].Counts)
			}
			return err
		})
	}
	l.stopConsumers()

	for queue := range pacedConsumers {
		for _, body := range l.confirmed {
			require.Positive(t, l.deliveries[pacedMessage{queue, body}], "%s has lost %s", queue, body)
		}
	}
	for _, m := range l.ackedFirst {
		require.Equal(t, 1, l.deliveries[m], "%s has delivered %s after its acknowledgement", m.queue, m.body)
	}
	require.NotEmpty(t, l.ackedFirst)
	t.Logf("%d paced messages confirmed, %d first deliveries known to be acknowledged", len(l.confirmed), len(l.ackedFirst))
}
