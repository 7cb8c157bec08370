package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"

	"nekoq/client"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// Alone in the cluster, the workload's held commands wait for each other, and the metrics count no others.
func TestHeldTakesSurviveKillsAndPartitions(t *testing.T) {
	schedule := func(r *rand.Rand) []fault { return shuffledFaults(r, killsAndPartitions) }
	for _, seed := range seeds(t, 1) {
		simulate(t, seed, scenario{workloads: []string{"paced"}, schedule: schedule})
	}
}

const (
	pacedNative = "paced"
	pacedAMQP   = "paced-amqp"
	// pace is the mean time between two messages of a queue.
	pace = 200 * time.Millisecond
)

// startPaced has consumers that keep up with their queues, so that the leader holds their takes and acknowledgements.
// It checks that it does so between any two faults, that no message is lost or returns after its acknowledgement, and
// that a withdrawn take gets nothing.
func startPaced(w *workload) (check func()) {
	f := &pacedFlow{messageFlow: messageFlow{w: w}}
	for _, queue := range []string{pacedNative, pacedAMQP} {
		f.createQueue(queue)
		producer := w.newActor("paced-producer", anyNode)
		producer.repeat(pace, func(ctx context.Context, body string) {
			_, err := producer.MQ().Publish(ctx, queue, client.NewMessageOf("", []byte(body)))
			f.sent.put(body, producer.note(err, "publish %s", body))
		})
	}

	for member := range clusterSize {
		f.poll(w.newActor("paced-poller", member))
		subscriber := w.newHost("paced-subscriber")
		subscriber.serve(func(ctx context.Context) error {
			return subscriber.withChannel(ctx, member, func(ch *amqp.Channel) error { return f.subscribe(subscriber, ch) })
		})
	}

	f.noteHolders(w.newActor("paced-observer", anyNode))
	w.betweenFaults = append(w.betweenFaults, f.awaitHolds)
	return f.check
}

type pacedFlow struct {
	messageFlow
	repeated   table[bool]   // the bodies that were delivered more than once
	ackedFirst table[bool]   // the bodies whose first delivery is known to be acknowledged
	emptyPolls table[bool]   // by the member name, which each poll has for itself
	holders    table[string] // member name → a body that the queue has listed as delivered to that poll
}

func (f *pacedFlow) awaitHolds() {
	for _, series := range []string{nodes.HeldTakes, nodes.HeldAcks} {
		before := f.w.cluster.Metric(series)
		wait.For(f.w, series+" grows", func() bool {
			time.Sleep(pace)
			return f.w.cluster.Metric(series) > before
		})
	}
}

func (f *pacedFlow) receive(a *actor, body string) {
	a.record(nil, "handle %s", body)
	if _, again := f.handled.put(body, a.name); again {
		f.repeated.put(body, true)
	}
}

// noteHolders looks more often than ack_wait, so that it finds the messages that a take has left behind.
func (f *pacedFlow) noteHolders(a *actor) {
	a.repeat(500*time.Millisecond, func(ctx context.Context, _ string) {
		messages, _ := a.MQ().Peek(ctx, client.PeekMessages{Queue: pacedNative}) // it fails during some faults
		for _, m := range messages {
			if m.Holder != nil {
				f.holders.put(m.Holder.Member, string(m.Bytes()))
			}
		}
	})
}

// poll waits for about as long as the next message takes, so that many withdrawals race with a publish.
func (f *pacedFlow) poll(a *actor) {
	polls := 0
	a.serve(func(ctx context.Context) error {
		for ctx.Err() == nil {
			polls++
			if err := f.pollOnce(ctx, a, fmt.Sprint(a.name, "-", polls)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (f *pacedFlow) pollOnce(ctx context.Context, a *actor, member string) error {
	start, dialed, timeout := now(), a.lastDial.Load(), between(a.rand, pace/2, 4*pace)
	batch, err := a.MQ().Take(ctx, client.TakeMessages{Queue: pacedNative, Member: member, Max: 20, Wait: operation.Duration(timeout)})
	if len(batch) == 0 {
		// Otherwise the SDK may have hidden an attempt that failed, which can have taken messages.
		if err == nil && a.lastDial.Load() == dialed && now()-start < timeout+10*time.Millisecond {
			f.emptyPolls.put(member, true)
		}
		return err
	}

	for _, m := range batch {
		f.receive(a, string(m.Bytes()))
	}
	if a.rand.IntN(8) == 0 { // it crashes, so that noteHolders has something to find
		return nil
	}

	if err := a.MQ().Ack(ctx, pacedNative, batch...); err != nil {
		return err
	}
	for _, m := range batch {
		if m.Attempt == 1 {
			f.ackedFirst.put(string(m.Bytes()), true)
		}
	}
	return nil
}

// subscribe acknowledges each message without waiting. The response to a later method shows that those are stored.
func (f *pacedFlow) subscribe(a *actor, ch *amqp.Channel) error {
	deliveries, err := ch.Consume(pacedAMQP, "", false, false, false, false, nil)
	if err != nil {
		return err
	}

	var unconfirmed []string
	for d := range deliveries {
		f.receive(a, string(d.Body))
		if !d.Redelivered {
			unconfirmed = append(unconfirmed, string(d.Body))
		}
		if err := d.Ack(false); err != nil {
			return err
		}
		if a.rand.IntN(4) > 0 {
			continue
		}

		// Unlike basic.qos, this fails on a node that has lost its lease, and with it the acknowledgements.
		if _, err := ch.QueueDeclarePassive(pacedAMQP, true, false, false, false, nil); err != nil {
			return err
		}
		for _, body := range unconfirmed {
			f.ackedFirst.put(body, true)
		}
		unconfirmed = nil
	}
	return amqp.ErrClosed
}

func (f *pacedFlow) check() {
	f.checkAllHandled()

	ackedFirst := f.ackedFirst.all()
	for body := range f.repeated.all() {
		assert.False(f.w, ackedFirst[body], "%s was delivered again after its acknowledgement", body)
	}
	assert.NotEmpty(f.w, ackedFirst, "no acknowledgement was confirmed")

	emptyPolls, holders := f.emptyPolls.all(), f.holders.all()
	for member, body := range holders {
		assert.False(f.w, emptyPolls[member], "the poll %s got no messages, but its take has received %s", member, body)
	}
	assert.NotEmpty(f.w, emptyPolls, "no poll has timed out")
	assert.NotEmpty(f.w, holders, "no message was seen with its holder")
}
