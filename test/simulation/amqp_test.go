package simulation

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/wait"
)

func TestAMQPSurvives50KillsAndPartitions(t *testing.T) {
	schedule := func(r *rand.Rand) (faults []fault) {
		for _, i := range r.Perm(50) {
			f := newFault(r, killsAndPartitions[i%len(killsAndPartitions)])
			if i < len(killsAndPartitions) {
				// The clients reconnect and hold deliveries, and then the fault outlasts their listener's lease.
				f.calm, f.length = 4*time.Second, 10*time.Second
			}
			faults = append(faults, f)
		}
		return faults
	}

	for _, seed := range seeds(t, 1) {
		simulate(t, seed, scenario{workloads: []string{"amqp"}, schedule: schedule})
	}
}

const (
	amqpQueue       = "amqp.orders"
	temporaryPrefix = "amqp.temporary."
)

// startAMQP checks that every confirmed message is stored once and handled, that no two live consumers
// hold the same message, and that temporary queues last exactly as long as their connection.
func startAMQP(w *workload) (check func()) {
	require.NoError(w, w.newHost("amqp-setup").withChannel(w.Context(), 0, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(amqpQueue, true /* durable */, false, false, false, nil)
		return errors.Join(err, ch.QueueBind(amqpQueue, "order.#", "amq.topic", false, nil))
	}))

	f := &amqpFlow{w: w, holds: map[string][]*hold{}}
	for member := range clusterSize {
		producer, consumer, visitor := w.newHost("amqp-producer"), w.newHost("amqp-consumer"), w.newHost("amqp-visitor")
		producer.repeat(time.Second, func(ctx context.Context, unique string) {
			producer.note(producer.withChannel(ctx, member, func(ch *amqp.Channel) error { return f.produce(producer, ch, unique) }), "produce")
		})
		consumer.serve(func(ctx context.Context) error {
			return consumer.withChannel(ctx, member, func(ch *amqp.Channel) error { return f.consume(consumer, ch) })
		})
		visitor.repeat(time.Second, func(ctx context.Context, unique string) {
			visitor.note(visitor.withChannel(ctx, member, func(ch *amqp.Channel) error { return f.visit(visitor, ch, unique) }), "visit %s", unique)
		})
	}
	return f.check
}

// withChannel calls use with a channel of a new connection to a member. Then it closes the connection, in
// half of the cases without a handshake.
func (a *actor) withChannel(ctx context.Context, member int, use func(*amqp.Channel) error) error {
	dialing, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	addr := a.w.members[member].Load().Config.AMQP.Listen
	socket, err := a.host.Dial(dialing, addr)
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()

	secure := a.w.cluster.TLS.Clone()
	secure.ServerName, _, _ = net.SplitHostPort(addr)
	encrypted := tls.Client(socket, secure)
	if err := encrypted.HandshakeContext(dialing); err != nil {
		return err
	}
	login := &amqp.PlainAuth{Password: a.w.cluster.Token}
	conn, err := amqp.Open(encrypted, amqp.Config{SASL: []amqp.Authentication{login}, Vhost: "/", Heartbeat: 4 * time.Second})
	if err != nil {
		return err
	}
	if pick(a.rand, true, false) {
		defer conn.Close()
	}

	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return use(ch)
}

// amqpFlow follows messages by their unique bodies.
type amqpFlow struct {
	w         *workload
	sent      table[bool] // whether the publish was confirmed
	handled   table[bool] // a consumer has sent an ack
	temporary table[bool] // the queues that must go away

	mu    sync.Mutex
	holds map[string][]*hold
}

// hold is a delivery. The consumer is known to have held it from its arrival until the start of the last
// round trip that succeeded; until is 0 without one.
type hold struct {
	consumer    string
	redelivered bool
	from, until time.Duration
}

// produce publishes without waiting for confirms, so that faults find some in flight.
func (f *amqpFlow) produce(a *actor, ch *amqp.Channel, unique string) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}

	var pending sync.WaitGroup
	defer pending.Wait()
	for i := 0; i < 50 && !f.w.stopping.Load(); i++ {
		body := fmt.Sprint(unique, "-", i)
		f.sent.put(body, false)
		confirm, err := ch.PublishWithDeferredConfirm("amq.topic", "order", false, false, amqp.Publishing{Body: []byte(body)})
		if err != nil {
			return err
		}
		pending.Go(func() {
			f.sent.put(body, confirm.Wait())
			a.note(nil, "publish %s: confirmed=%t", body, confirm.Acked())
		})
		time.Sleep(between(a.rand, 0, 500*time.Millisecond))
	}
	return nil
}

// consume acknowledges most messages, and requeues the others.
func (f *amqpFlow) consume(a *actor, ch *amqp.Channel) error {
	deliveries, err := subscribe(ch, 20)
	if err != nil {
		return err
	}

	for d := range deliveries {
		if err := f.extend(f.receive(a, &d), ch); err != nil {
			return err
		}
		if a.rand.IntN(8) == 0 {
			a.note(d.Reject(true), "requeue %s", d.Body)
			continue
		}
		f.handled.put(string(d.Body), true)
		a.record(d.Ack(false), "handle %s", d.Body)
	}
	return amqp.ErrClosed
}

func subscribe(ch *amqp.Channel, prefetch int) (<-chan amqp.Delivery, error) {
	if err := ch.Qos(prefetch, 0, false); err != nil {
		return nil, err
	}
	return ch.Consume(amqpQueue, "", false, false, false, false, nil)
}

// visit keeps temporary queues and one delivery briefly or through several faults, and releases neither.
func (f *amqpFlow) visit(a *actor, ch *amqp.Channel, unique string) error {
	queues, err := f.declareTemporary(ch, temporaryPrefix+unique)
	if err != nil {
		return err
	}
	deliveries, err := subscribe(ch, 1)
	if err != nil {
		return err
	}

	held := &hold{}
	for end := now() + pick(a.rand, 2*time.Second, time.Minute); now() < end && !f.w.stopping.Load(); {
		select {
		case d, open := <-deliveries:
			if open {
				held = f.receive(a, &d)
			}
		case <-time.After(500 * time.Millisecond):
		}
		if err := f.extend(held, ch); err != nil {
			return err
		}
	}

	for _, name := range queues {
		_, err = ch.QueueDeclarePassive(name, false, false, false, false, nil)
		if e := (*amqp.Error)(nil); errors.As(err, &e) && e.Code == amqp.NotFound {
			f.w.Errorf("%s was deleted while its connection was open", name)
		}
	}
	return err
}

// declareTemporary declares an exclusive queue, and an auto-delete queue with a consumer.
func (f *amqpFlow) declareTemporary(ch *amqp.Channel, prefix string) ([]string, error) {
	exclusive, autoDelete := prefix+".exclusive", prefix+".auto-delete"
	f.temporary.put(exclusive, true)
	if _, err := ch.QueueDeclare(exclusive, false, false, true /* exclusive */, false, nil); err != nil {
		return nil, err
	}
	if err := ch.QueueBind(exclusive, "", "amq.fanout", false, nil); err != nil {
		return nil, err
	}

	if _, err := ch.QueueDeclare(autoDelete, false, true /* autoDelete */, false, false, nil); err != nil {
		return nil, err
	}
	_, err := ch.Consume(autoDelete, "", false, false, false, false, nil)
	f.temporary.put(autoDelete, err == nil) // it stays if it never had a consumer
	return []string{exclusive, autoDelete}, err
}

func (f *amqpFlow) receive(a *actor, d *amqp.Delivery) *hold {
	a.note(nil, "receive %s: redelivered=%t", d.Body, d.Redelivered)
	h := &hold{consumer: a.name, redelivered: d.Redelivered, from: now()}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.holds[string(d.Body)] = append(f.holds[string(d.Body)], h)
	return h
}

// extend proves that the channel is still open. A node answers basic.qos without a quorum, so an isolated
// one must close the connection before the others release its deliveries.
func (f *amqpFlow) extend(h *hold, ch *amqp.Channel) error {
	start := now()
	if err := ch.Qos(0, 0, true /* global */); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	h.until = start
	return nil
}

func (f *amqpFlow) check() {
	mq, temporary := f.w.admin.MQ(), f.temporary.all()
	wait.For(f.w, "the queue is empty", func() bool {
		queue, err := mq.GetQueue(f.w.Context(), amqpQueue)
		return err == nil && queue.Groups[0].Waiting+queue.Groups[0].Held == 0
	})
	wait.NoError(f.w, "the temporary queues are gone", func() error {
		queues, err := mq.Queues(f.w.Context(), temporaryPrefix)
		if i := slices.IndexFunc(queues, func(q client.Queue) bool { return temporary[q.Name] }); i >= 0 {
			return fmt.Errorf("%s remains", queues[i].Name)
		}
		return err
	})
	bindings, err := mq.Bindings(f.w.Context(), "amq.fanout", "")
	require.NoError(f.w, err)
	assert.Empty(f.w, bindings, "bindings of temporary queues")

	handled, confirms := f.handled.all(), 0
	for body, confirmed := range f.sent.all() {
		if confirmed {
			confirms++
			assert.True(f.w, handled[body], "%s was confirmed, but never handled", body)
		}
		delete(handled, body)
	}
	assert.Empty(f.w, handled, "messages that nobody sent")
	assert.Positive(f.w, confirms, "no message was confirmed")
	assert.NotEmpty(f.w, temporary, "no temporary queue was declared")
	f.checkHolds()
	f.w.Logf("AMQP: %d confirmed messages, %d temporary queues", confirms, len(temporary))
}

func (f *amqpFlow) checkHolds() {
	f.mu.Lock()
	defer f.mu.Unlock()

	var longest time.Duration
	for body, holds := range f.holds {
		for i, a := range holds {
			longest = max(longest, a.until-a.from)
			for _, b := range holds[:i] {
				if a.from < b.until && b.from < a.until {
					f.w.Errorf("two live consumers held %s: %+v and %+v", body, *b, *a)
				}
				if !a.redelivered && !b.redelivered {
					f.w.Errorf("%s was delivered twice without the flag redelivered: %+v and %+v", body, *b, *a)
				}
			}
		}
	}
	assert.Greater(f.w, longest, time.Second, "no delivery was held for long")
}
