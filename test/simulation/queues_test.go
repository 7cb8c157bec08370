package simulation

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// startQueues checks that every acknowledged message is stored once and handled at least once.
func startQueues(w *workload) (check func()) {
	flow := &messageFlow{w: w}
	flow.createQueue("orders")
	for member := range clusterSize {
		flow.produce(w.newActor("producer", member), "orders")
	}
	flow.consume(w.newActor("consumer", 0), "orders")
	flow.consume(w.newActor("consumer", anyNode), "orders")
	return flow.check
}

// messageFlow follows messages from producers to consumers by their unique bodies.
type messageFlow struct {
	w           *workload
	queues      []string      // in the order in which messages pass them
	sent        table[bool]   // whether the publish was acknowledged
	handled     table[string] // the message's ID, which a redelivery keeps
	redelivered atomic.Int64
}

// createQueue binds a queue to a topic of the same name.
func (f *messageFlow) createQueue(name string) {
	ctx, mq := f.w.Context(), f.w.admin.MQ()
	_, err := mq.CreateTopic(ctx, name, client.TopicSpec{})
	require.NoError(f.w, err)
	_, err = mq.CreateQueue(ctx, name, client.QueueSpec{AckWait: operation.Duration(2 * time.Second), MaxDeliveries: 1000})
	require.NoError(f.w, err)
	_, err = mq.Bind(ctx, client.Binding{Topic: name, Queue: name})
	require.NoError(f.w, err)
	f.queues = append(f.queues, name)
}

func (f *messageFlow) produce(a *actor, topic string) {
	a.repeat(500*time.Millisecond, func(ctx context.Context, body string) {
		_, err := a.MQ().Publish(ctx, topic, client.NewMessageOf("", []byte(body)))
		f.sent.put(body, a.note(err, "publish %s", body))
	})
}

// consume handles messages, but abandons one batch in four, like a consumer that crashes.
func (f *messageFlow) consume(a *actor, queue string) {
	a.serve(func(ctx context.Context) error {
		batch, err := a.MQ().Take(ctx, client.TakeMessages{Queue: queue, Max: 20, Wait: operation.Duration(time.Second)})
		if len(batch) == 0 || a.rand.IntN(4) == 0 {
			return err
		}

		for _, m := range batch {
			body := string(m.Bytes())
			a.record(nil, "handle %s: message %s, attempt %d", body, m.ID, m.Attempt)
			if id, again := f.handled.put(body, m.ID); again && id != m.ID {
				f.w.Errorf("%s was stored twice, as messages %s and %s", body, id, m.ID)
			}
			if m.Attempt > 1 {
				f.redelivered.Add(1)
			}
		}
		return a.MQ().Ack(ctx, queue, batch...)
	})
}

func (f *messageFlow) check() {
	f.checkAllHandled()
	assert.Positive(f.w, f.redelivered.Load(), "no message was redelivered")
}

func (f *messageFlow) checkAllHandled() {
	for _, name := range f.queues {
		wait.For(f.w, "queue "+name+" is empty", func() bool {
			queue, err := f.w.admin.MQ().GetQueue(f.w.Context(), name)
			return err == nil && !slices.ContainsFunc(queue.Groups, func(g client.QueueGroup) bool { return g.Waiting+g.Held+g.Delayed > 0 })
		})
	}

	handled := f.handled.all()
	for body, acknowledged := range f.sent.all() {
		if acknowledged && handled[body] == "" {
			f.w.Errorf("%s was acknowledged, but never handled", body)
		}
		delete(handled, body)
	}
	assert.Empty(f.w, handled, "messages that nobody sent")
}
