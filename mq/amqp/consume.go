package amqp

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"sync"

	"github.com/tidwall/btree"

	"nekoq/internal/sleep"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/amqp/internal/replyto"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

const maxConsumersPerConnection = 10_000

// channelConsuming holds a channel's consumers and deliveries. The lock order is the dispatcher's lock, mu,
// and the mutex of the connection's output.
type channelConsuming struct {
	// Only the worker uses these fields.
	settling   []settlement
	handedOver []*ackBatch // see handOverAcks

	mu             sync.Mutex
	consumers      map[string]*consumer // by tag; only the worker changes it
	prefetch       uint16               // for new consumers; only the worker changes it
	window         window               // shared by the consumers
	lastTag        uint64
	unacked        btree.Map[uint64, delivery] // by delivery tag
	checkScheduled bool                        // checkDeadlines will run
}

// submitToConsume applies a command if the client may consume from the queue.
func submitToConsume[R any, P record.Pointer[R]](c *connection, kind command.Kind, payload record.Fields, queue string) (result R, err error) {
	err = c.guarded(func(ctx context.Context) (err error) {
		if err = c.authorize(permission.ToConsume(queue)...); err != nil {
			return err
		}
		for b := range c.listener.localTopology().DirectBindings(queue) {
			return frame.PreconditionFailed.Errorf("%s is bound to the at_most_once topic '%s', whose messages AMQP does not deliver",
				topology.Describe("queue", queue), b.Topic)
		}
		result, err = session.SubmitFor[R, P](ctx, c.session, kind, payload)
		return err
	})

	if errs.Has(err, errs.NotFound) {
		return result, notFound("queue", queue)
	}
	if errs.Has(err, errs.InvalidArgument) {
		if _, hasDefault := c.listener.localTopology().GetGroup(queue, topology.DefaultGroup); !hasDefault {
			err = frame.PreconditionFailed.Errorf("%s has only named consumer groups, which AMQP cannot select; use a queue for each group",
				topology.Describe("queue", queue))
		}
	}
	return result, err
}

// localTopology returns this node's topology, which may be stale.
func (l *Listener) localTopology() *topology.Topology {
	topo, _ := l.deps.Replica.Current(topology.Index).(*topology.Topology)
	return topo
}

// basicConsume ignores no-local, as RabbitMQ does.
func (ch *channel) basicConsume(m *frame.BasicConsume) (err error) {
	s := &ch.consuming
	c := &consumer{ch: ch, tag: m.ConsumerTag, noAck: m.NoAck, exclusive: m.Exclusive, window: window{limit: s.prefetch}}
	if c.tag == "" {
		c.tag = "amq.ctag-" + rand.Text()
	}
	if s.consumers[c.tag] != nil || ch.hasReplyConsumer(c.tag) {
		return frame.NotAllowed.Errorf("attempt to reuse consumer tag '%s'", c.tag)
	}
	if m.Queue == replyto.Queue {
		return ch.consumeReplies(c.tag, m)
	}
	if c.queue, err = ch.queueName(m.Queue); err != nil {
		return err
	}
	if err := c.setArguments(m.Arguments); err != nil {
		return err
	}

	if c.charged, err = ch.conn.objects.chargeFor("consumer", int(ch.conn.consumers.Load())); err != nil {
		return err
	}
	group, err := c.register()
	if err != nil {
		ch.conn.objects.refund(c.charged)
		return err
	}
	c.ackTimeout = ch.conn.listener.ackTimeout(c.queue, m.Arguments)
	c.ctx, c.stop = context.WithCancel(ch.conn.reading)
	c.dispatcher = ch.conn.listener.acquireDispatcher(ch.conn.session, c.queue, group)
	c.followPermissions()
	s.add(c)

	_ = ch.reply(m.NoWait, &frame.BasicConsumeOk{ConsumerTag: c.tag})
	c.dispatcher.add(c)
	return nil
}

func (s *channelConsuming) add(c *consumer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.consumers == nil {
		s.consumers = map[string]*consumer{}
	}
	s.consumers[c.tag] = c
}

// setArguments ignores the arguments that mean nothing to RabbitMQ either.
func (c *consumer) setArguments(arguments content.Table) error {
	for name, value := range arguments.All() {
		problem := "NekoQ does not support it"
		switch string(name) {
		case "x-priority":
			if priority, ok := value.AsInt(); ok {
				c.priority = priority
				continue
			}
			problem = "expected integer"
		case declaration.ConsumerTimeout:
			err := declaration.CheckConsumerTimeout(value)
			if err == nil {
				continue
			}
			problem = err.Error()
		case "x-stream-offset", "x-stream-filter", "x-stream-match-unfiltered", "x-credit":
		default:
			continue
		}
		return frame.PreconditionFailed.Errorf("invalid arg '%s' for %s: %s", name, topology.Describe("queue", c.queue), problem)
	}
	return nil
}

// register adds the consumer to the replicated state, and returns the number of its queue's group.
func (c *consumer) register() (_ uint64, err error) {
	conn := c.ch.conn
	defer func() {
		if err != nil {
			conn.consumers.Add(-1)
		}
	}()
	if conn.consumers.Add(1) > maxConsumersPerConnection {
		return 0, frame.NotAllowed.Errorf("reached maximum (%d) of consumers per connection; open another one", maxConsumersPerConnection)
	}

	c.id = queuetable.ConsumerID{Client: conn.session.Client(), Number: conn.lastConsumer.Add(1)}
	row := amqptable.AMQPConsumer{ConsumerID: c.id, Tag: c.tag, Exclusive: c.exclusive, Priority: c.priority}
	if !c.noAck {
		row.Prefetch = uint64(cmp.Or(c.window.limit, c.ch.consuming.window.limit))
	}
	group, err := submitToConsume[topology.Group](conn, amqptable.KindAddConsumer, &amqptable.AddConsumer{Queue: c.queue, AMQPConsumer: row}, c.queue)
	return group.Number, err
}

// followPermissions closes the channel when the client may no longer consume from the queue. After a
// denial it checks again, because the client may have replaced the credential that expired.
func (c *consumer) followPermissions() {
	unfollow := c.ch.conn.follow(func(error) { c.followPermissions() }, permission.ToConsume(c.queue)...)
	context.AfterFunc(c.ctx, unfollow)
	c.failIfDenied()
}

// failIfDenied closes the channel if the client may not consume from the queue, and reports whether it did.
func (c *consumer) failIfDenied() bool {
	err := c.ch.conn.authorize(permission.ToConsume(c.queue)...)
	if err != nil {
		c.fail(err)
	}
	return err != nil
}

// basicCancel leaves the consumer's deliveries with the channel.
func (ch *channel) basicCancel(m *frame.BasicCancel) error {
	if ch.hasReplyConsumer(m.ConsumerTag) {
		ch.removeRequester()
	}
	if c := ch.consuming.consumers[m.ConsumerTag]; c != nil {
		ch.consuming.stop(c)
		c.dispatcher.remove(c)
		ch.conn.unregister(c.id.Number)
	}
	return ch.reply(m.NoWait, &frame.BasicCancelOk{ConsumerTag: m.ConsumerTag})
}

// cancelFromServer ends a consumer that was deleted with its queue.
func (c *consumer) cancelFromServer() {
	if c.ctx.Err() != nil {
		return
	}
	c.stop()

	c.ch.post(func() error {
		if c.ch.consuming.consumers[c.tag] != c { // the client was faster
			return nil
		}
		c.ch.consuming.stop(c)
		c.dispatcher.remove(c)
		if c.ch.conn.capabilities.cancelNotify {
			c.ch.send(&frame.BasicCancel{ConsumerTag: c.tag, NoWait: true})
		}
		return nil
	})
}

// closeConsuming runs once on the worker, before the client gets channel.close or close-ok. It requeues
// first, so that the next single active consumer starts with the oldest message.
func (ch *channel) closeConsuming() {
	consumers := slices.Collect(maps.Values(ch.consuming.consumers))
	for _, c := range consumers {
		ch.consuming.stop(c)
	}

	// A client that closes its channel or connection has not crashed, so its deliveries count as in RabbitMQ.
	reason := ""
	if ch.conn.reading.Err() != nil {
		reason = queuetable.ReasonDisconnected
	}
	ch.requeueUnacked(0, reason)

	var numbers []uint64
	for _, c := range consumers {
		c.dispatcher.remove(c)
		numbers = append(numbers, c.id.Number)
	}
	ch.conn.unregister(numbers...)
}

// stop takes a consumer off the channel. No delivery follows.
func (s *channelConsuming) stop(c *consumer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	c.stop()
	delete(s.consumers, c.tag)
	c.ch.conn.consumers.Add(-1)
	c.ch.conn.objects.refund(c.charged)
}

// unregister removes consumers from the replicated state. Like endHolds, it retries until the lease ends.
func (c *connection) unregister(numbers ...uint64) {
	remove := amqptable.RemoveConsumers{Client: c.session.Client(), Numbers: numbers}
	for more := len(numbers) > 0; more; {
		result, err := session.SubmitFor[queuetable.BatchResult](c.ctx, c.session, amqptable.KindRemoveConsumers, &remove)
		more = result.More || (err != nil && sleep.For(c.session.Context(), commandRetryDelay))
	}
}

// getterName stands for the consumer tag in the deliveries of basic.get.
const getterName = "basic.get"

type consumerName struct{ queue, tag string }

// Consumers calls fn for each consumer, and for each channel that has unacknowledged messages from basic.get.
func (l *Listener) Consumers(fn func(queue, tag string, client api.ConsumerClient)) {
	for _, c := range l.connections() {
		c.mu.Lock()
		channels := slices.Collect(maps.Values(c.channels))
		c.mu.Unlock()

		client := api.ConsumerClient{Protocol: Name, Address: c.socket.RemoteAddr().String(), Node: l.deps.Replica.NodeID()}
		for _, ch := range channels {
			for name, unacked := range ch.consuming.unackedByConsumer() {
				client.Unacknowledged = unacked
				fn(name.queue, name.tag, client)
			}
		}
	}
}

func (s *channelConsuming) unackedByConsumer() map[consumerName]int {
	s.mu.Lock()
	defer s.mu.Unlock()

	counts := map[consumerName]int{}
	for _, c := range s.consumers {
		counts[consumerName{c.queue, c.tag}] = 0
	}
	s.unacked.Scan(func(_ uint64, d delivery) bool {
		if d.consumer == nil {
			counts[consumerName{d.queue, getterName}]++
		} else if s.consumers[d.consumer.tag] == d.consumer {
			counts[consumerName{d.queue, d.consumer.tag}]++
		}
		return true
	})
	return counts
}
