package amqp_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// subscriber is a consumer of the queue "q".
type subscriber struct {
	*amqp091.Channel
	deliveries <-chan amqp091.Delivery
	last       amqp091.Delivery
}

func subscribeTo(t *testing.T, ch *amqp091.Channel, tag string, args amqp091.Table) *subscriber {
	t.Helper()
	deliveries, err := ch.Consume("q", tag, false, false, false, false, args)
	require.NoError(t, err)
	return &subscriber{Channel: ch, deliveries: deliveries}
}

func (b *broker) subscribeWithPrefetch(prefetch int, args amqp091.Table) *subscriber {
	b.t.Helper()
	ch := b.channel()
	require.NoError(b.t, ch.Qos(prefetch, 0, false))
	return subscribeTo(b.t, ch, "c", args)
}

// got returns the bodies that arrive until there is a pause. A * marks a redelivery.
func (s *subscriber) got() string {
	var bodies []string
	for {
		select {
		case d, open := <-s.deliveries:
			if !open {
				return strings.Join(append(bodies, "end"), " ")
			}
			s.last, bodies = d, append(bodies, string(d.Body))
			if d.Redelivered {
				bodies[len(bodies)-1] += "*"
			}
		case <-time.After(300 * time.Millisecond):
			return strings.Join(bodies, " ")
		}
	}
}

// queueOfNumbers declares the queue "q" with the messages 1 to n.
func (b *broker) queueOfNumbers(n int, args amqp091.Table) *amqp091.Channel {
	b.t.Helper()
	ch := b.channel()
	declareQueue(b.t, ch, "q", args)
	for i := range n {
		publishBodies(b.t, ch, "", "q", strconv.Itoa(i+1))
	}
	declareQueue(b.t, ch, "q", args) // waits for the publishes
	return ch
}

func TestConsumersTakeTurns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.queueOfNumbers(0, nil)
		first, second, limited := b.subscribeWithPrefetch(0, nil), b.subscribeWithPrefetch(0, nil), b.subscribeWithPrefetch(1, nil)
		publishBodies(t, ch, "", "q", "1", "2", "3", "4", "5", "6")
		require.Equal(t, []string{"1 4 6", "2 5", "3"}, []string{first.got(), second.got(), limited.got()})

		preferred := b.subscribeWithPrefetch(2, amqp091.Table{"x-priority": 1})
		publishBodies(t, ch, "", "q", "7", "8", "9")
		require.Equal(t, []string{"7 8", "9"}, []string{preferred.got(), second.got()})
	})
}

func TestSettlementsRestoreCredit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.queueOfNumbers(9, nil)
		s := b.subscribeWithPrefetch(3, nil)
		require.Equal(t, "1 2 3", s.got())

		require.NoError(t, s.Ack(2, false))
		require.Equal(t, "4", s.got())
		require.NoError(t, s.Nack(3, true, true))
		require.Equal(t, "1* 3*", s.got())
		require.Empty(t, s.last.Headers)
		require.NoError(t, s.Reject(4, false))
		require.Equal(t, "5", s.got())
		require.NoError(t, s.Ack(0, true))
		require.Equal(t, "6 7 8", s.got())

		require.NoError(t, s.Cancel("c", false))
		require.Equal(t, []string{"9"}, drainQueue(t, ch, "q"), "deliveries outlast their consumer")
		require.NoError(t, s.last.Ack(false))
		require.NoError(t, s.Close())
		require.NoError(t, ch.Ack(0, true), "with nothing to acknowledge")
		require.Equal(t, "6* 7*", subscribeTo(t, ch, "", nil).got())
	})
}

func TestCeleryConsumerGetsNewPrefetch(t *testing.T) {
	for _, global := range []bool{false, true} {
		virtual.Run(t, "global="+strconv.FormatBool(global), func(t *testing.T) {
			b := startBroker(t)
			declareQueue(t, b.queueOfNumbers(9, nil), "added", nil)
			conn, err := amqp091.Open(b.socket(), amqp091.Config{
				SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: "guest", Password: "guest"}}, Vhost: "/",
				Properties: amqp091.Table{"product": "py-amqp"},
			})
			require.NoError(t, err)

			ch := openChannel(t, conn)
			require.NoError(t, ch.Qos(1, 0, global))
			s := subscribeTo(t, ch, "", nil)
			require.Equal(t, "1", s.got())

			require.NoError(t, ch.Qos(3, 0, global))
			require.Equal(t, "2 3", s.got())
			require.NoError(t, ch.Qos(2, 0, global))
			require.NoError(t, errorOf(ch.Consume("added", "", false, false, false, false, nil)))
			require.NoError(t, ch.Ack(2, true))
			require.Equal(t, "4", s.got())
		})
	}
}

func TestPrefetchOfLaterConsumerIsItsOwn(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.queueOfNumbers(5, nil)
		first := b.subscribeWithPrefetch(1, nil)
		require.NoError(t, first.Qos(3, 0, false))
		require.Equal(t, "1", first.got())
		require.Equal(t, "2 3 4", subscribeTo(t, first.Channel, "", nil).got())
	})
}

func TestConsumerTimeoutClosesTheChannel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		getter := b.queueOfNumbers(4, amqp091.Table{"x-consumer-timeout": 30_000})
		closed := getter.NotifyClose(make(chan *amqp091.Error, 1))
		_, _, err := getter.Get("q", false)
		require.NoError(t, err)
		stuck := b.subscribeWithPrefetch(1, nil)
		require.Equal(t, "2", stuck.got())
		patient := b.subscribeWithPrefetch(1, amqp091.Table{"x-consumer-timeout": 90_000})
		require.Equal(t, "3", patient.got())
		prompt := b.subscribeWithPrefetch(1, nil)
		require.Equal(t, "4", prompt.got())
		require.NoError(t, prompt.last.Ack(false))
		require.NoError(t, prompt.Cancel("c", false))

		time.Sleep(time.Minute)
		require.Equal(t, []string{"end", ""}, []string{stuck.got(), patient.got()})
		requireException(t, <-closed, 406, "delivery acknowledgement on channel 1 timed out")
		time.Sleep(time.Minute)
		require.Equal(t, "end", patient.got())
		require.Equal(t, []string{"1", "2", "3"}, drainQueue(t, prompt.Channel, "q"))
	})
}

func TestGlobalPrefetchSpansQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ch := startBroker(t).queueOfNumbers(2, nil)
		declareQueue(t, ch, "other", nil)
		publishBodies(t, ch, "", "other", "a", "b", "c")
		require.NoError(t, ch.Qos(3, 0, true))
		first := subscribeTo(t, ch, "", nil)
		deliveries, err := ch.Consume("other", "", false, false, false, false, nil)
		require.NoError(t, err)
		second := subscriber{deliveries: deliveries}

		require.Equal(t, []string{"1 2", "a"}, []string{first.got(), second.got()})
		require.NoError(t, ch.Ack(1, false))
		require.Equal(t, "b", second.got())
	})
}

func TestGetAndRecover(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch, r := b.queueOfNumbers(3, nil), b.raw()
		r.send(1, &frame.BasicGet{Queue: "q"}, &frame.BasicGet{Queue: "q", NoAck: true}, &frame.BasicRecover{Requeue: true})
		require.EqualValues(t, 2, expect[*frame.BasicGetOk](r).MessageCount)
		require.EqualValues(t, 2, expect[*frame.BasicGetOk](r).DeliveryTag)
		expect[*frame.BasicRecoverOk](r)
		require.Equal(t, "1* 3", subscribeTo(t, ch, "", nil).got())

		r.send(1, &frame.BasicGet{Queue: "q"}, &frame.BasicAck{DeliveryTag: 1, Multiple: true})
		expect[*frame.BasicGetEmpty](r)
		require.Equal(t, "PRECONDITION_FAILED - unknown delivery tag 1", expect[*frame.ChannelClose](r).ReplyText)
	})
}

func TestDeliveryCountEndsAtTheLimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.queueOfNumbers(2, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 2})
		s := b.subscribeWithPrefetch(1, nil)
		for _, count := range []any{nil, int64(1), int64(2)} {
			require.Contains(t, s.got(), "1")
			require.Equal(t, count, s.last.Headers["x-delivery-count"])
			require.NoError(t, s.last.Reject(true))
		}
		require.Equal(t, "2", s.got())
	})
}

func TestClosedChannelDeadLettersAllThatItHeld(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.queueOfNumbers(4, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
		for _, held := range []string{"1 2 3", "1* 2* 3*", "4"} {
			s := b.subscribeWithPrefetch(3, nil)
			require.Equal(t, held, s.got())
			require.NoError(t, s.Close())
		}
	})
}

func TestLostConnectionDeadLettersOnlyWhatItHeldAlone(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.queueOfNumbers(3, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
		for _, held := range []string{"1 2 3", "1* 2* 3*", "1*"} {
			socket := b.socket()
			user, secret := b.login()
			conn, err := amqp091.Open(socket, amqp091.Config{
				SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: user, Password: secret}}, Vhost: "/",
			})
			require.NoError(t, err)
			require.Equal(t, held, subscribeTo(t, openChannel(t, conn), "c", nil).got())
			require.NoError(t, socket.Close())
			time.Sleep(time.Second)
		}

		// Consumers with one tag do not wait for each other.
		require.Equal(t, "2*", b.subscribeWithPrefetch(3, nil).got())
		require.Equal(t, "3*", b.subscribeWithPrefetch(3, nil).got())
	})
}

func TestConsumeRejections(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.queueOfNumbers(0, nil)
		_, err := b.subscribeWithPrefetch(0, nil).QueueDeclare("private", false, false, true /* exclusive */, false, nil)
		require.NoError(t, err)
		call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "grouped"})
		call(b, &api.SetGroup, &api.SetGroupRequest{Queue: "grouped", Group: "g"})
		call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "direct"})
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "t", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
		call(b, &api.Bind, &api.Binding{Topic: "t", Queue: "direct"})

		for _, c := range []struct {
			queue string
			args  amqp091.Table
			code  int
			text  string
		}{
			{"missing", nil, 404, "NOT_FOUND - no queue 'missing' in vhost '/'"},
			{"private", nil, 405, "cannot obtain exclusive access"},
			{"q", nil, 403, "in exclusive use"},
			{"q", amqp091.Table{"x-priority": "high"}, 406, "invalid arg 'x-priority'"},
			{"q", amqp091.Table{"x-stream-offset": "first"}, 406, "invalid arg 'x-stream-offset'"},
			{"grouped", nil, 406, "named consumer groups"},
			{"direct", nil, 406, "at_most_once"},
		} {
			_, err := b.channel().Consume(c.queue, "", false, true /* exclusive */, false, false, c.args)
			requireException(t, err, c.code, c.text)
		}

		_, _, err = b.channel().Get("private", true)
		requireException(t, err, 405, "cannot obtain exclusive access")

		consume := &frame.BasicConsume{Queue: "q", ConsumerTag: "c", NoWait: true}
		r := b.raw()
		r.send(1, consume, consume)
		r.expectClose(frame.NotAllowed, "attempt to reuse consumer tag 'c'")
		r = b.raw()
		r.send(1, &frame.BasicQos{PrefetchSize: 5})
		r.expectClose(frame.NotImplemented, "prefetch_size!=0 (5)")
		r = b.raw()
		r.send(1, &frame.BasicRecover{})
		r.expectClose(frame.NotImplemented, "requeue=false")
	})
}

func TestDeletedQueueCancelsItsConsumers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.queueOfNumbers(1, nil)
		s := b.subscribeWithPrefetch(1, nil)
		cancelled := s.NotifyCancel(make(chan string, 1))
		require.Equal(t, "1", s.got())

		call(b, &api.DeleteQueue, &api.DeleteQueueRequest{Queue: "q"})
		b.queueOfNumbers(2, nil)
		require.Equal(t, "c", wait.Receive(t, "basic.cancel", cancelled))
		require.NoError(t, s.last.Ack(false))
		require.Equal(t, "1", subscribeTo(t, s.Channel, "c", nil).got())
	})
}

func TestSingleActiveConsumerHandsOverInOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.queueOfNumbers(3, amqp091.Table{"x-single-active-consumer": true})
		active, standby := b.subscribeWithPrefetch(2, nil), b.subscribeWithPrefetch(0, nil)
		require.Equal(t, []string{"1 2", ""}, []string{active.got(), standby.got()})

		require.NoError(t, active.Close())
		require.Equal(t, "1* 2* 3", standby.got())
	})
}

func TestLostPermissionEndsConsumer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		token := b.addUser("ann", "allow read,consume queue/q")
		ch, conn := b.queueOfNumbers(2, nil), b.dialAs("ann", token)
		getter := openChannel(t, conn)
		held, _, err := getter.Get("q", false)
		require.NoError(t, err)
		s := subscribeTo(t, openChannel(t, conn), "", nil)
		closed := s.NotifyClose(make(chan *amqp091.Error, 1))
		require.Equal(t, "2", s.got())

		b.setRules("ann", "allow read queue/q")
		requireException(t, wait.Receive(t, "channel.close", closed), 403, "access to queue 'q'")
		closed = getter.NotifyClose(make(chan *amqp091.Error, 1))
		require.NoError(t, held.Ack(false))
		requireException(t, wait.Receive(t, "channel.close", closed), 403, "access to queue 'q'")
		_, _, err = openChannel(t, conn).Get("q", true)
		requireException(t, err, 403, "access to queue 'q'")
		_, err = openChannel(t, conn).Consume("q", "", true, false, false, false, nil)
		requireException(t, err, 403, "access to queue 'q'")
		require.Equal(t, []string{"1", "2"}, drainQueue(t, ch, "q"))
	})
}

func TestConsumerGetsNothingAfterARevocation(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		token := b.addUser("ann", "allow read,consume queue/q")
		ch := b.queueOfNumbers(0, nil)
		deliveries, err := openChannel(t, b.dialAs("ann", token)).Consume("q", "", true /* autoAck */, false, false, false, nil)
		require.NoError(t, err)

		b.setRules("ann")
		require.NoError(t, ch.Publish("", "q", false, false, amqp091.Publishing{Body: []byte("secret")}))
		for d := range deliveries {
			t.Errorf("the consumer got %s", d.Body)
		}
		require.Equal(t, []string{"secret"}, drainQueue(t, ch, "q"))
	})
}

func TestConsumerFollowsPausesOrderingKeysAndOtherProtocols(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "t", TopicSpec: api.TopicSpec{OrderBy: "key"}})
		call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "q"})
		call(b, &api.Bind, &api.Binding{Topic: "t", Queue: "q"})
		ch := b.channel()
		publishBodies(t, ch, "t", "a", "a1", "a2")
		publishBodies(t, ch, "t", "b", "b1")
		call(b, &api.Take, &api.TakeRequest{Queue: "q", Wait: operation.Duration(time.Second), AckWait: operation.Duration(3 * time.Second)})

		call(b, &api.SetGroup, &api.SetGroupRequest{Queue: "q", Paused: new(true)})
		s := b.subscribeWithPrefetch(2, nil)
		require.Empty(t, s.got())
		call(b, &api.SetGroup, &api.SetGroupRequest{Queue: "q", Paused: new(false)})
		require.Equal(t, "b1", s.got())
		time.Sleep(3 * time.Second)
		require.Equal(t, "a1*", s.got())

		other := b.subscribeWithPrefetch(0, nil)
		require.NoError(t, s.Cancel("c", false))
		require.Empty(t, other.got())
		require.NoError(t, s.last.Ack(false))
		require.Equal(t, "a2", other.got())
	})
}

func TestPropertiesAboveFrameMaxNeverBlockTheQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.queueOfNumbers(0, nil)
		whole := amqp091.Table{"large": strings.Repeat("x", frame.MinSize), "small": "y"}
		require.NoError(t, tryPublish(t, b.dial(), "", "q", amqp091.Publishing{Headers: whole}))

		for attempt := 1; attempt <= 6; attempt++ {
			r := b.rawSocket().logIn(b.login()).open(frame.ConnectionTuneOk{FrameMax: frame.MinSize})
			r.send(1, &frame.BasicGet{Queue: "q"})
			properties := string(expect[*frame.BasicGetOk](r).Properties)
			require.Contains(t, properties, "small")
			require.Equal(t, attempt == 6, len(properties) < frame.MinSize)
			require.Equal(t, attempt == 6, strings.Contains(properties, "x-nekoq-omitted-headers"))
			r.send(1, &frame.ChannelClose{})
			expect[*frame.ChannelCloseOk](r)
		}

		d, _, err := b.channel().Get("q", true)
		require.NoError(t, err)
		require.Equal(t, whole, d.Headers)
	})
}

func TestConsumerThatDoesNotReadDelaysNobody(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const messages = 200
		b := startBroker(t)
		ch, stuck := b.queueOfNumbers(0, nil), b.raw()
		stuck.send(1, &frame.BasicConsume{Queue: "q", NoAck: true, NoWait: true}, &frame.BasicConsume{Queue: "q", NoAck: true})
		expect[*frame.BasicConsumeOk](stuck)
		for range messages {
			publishBodies(t, ch, "", "q", strings.Repeat("x", 50_000))
		}

		received := len(strings.Fields(subscribeTo(t, ch, "", nil).got()))
		require.Greater(t, received, messages/2)
		for range messages - received {
			require.False(t, expect[*frame.BasicDeliver](stuck).Redelivered)
		}
		stuck.send(1, &frame.ChannelClose{})
		expect[*frame.ChannelCloseOk](stuck)
		require.EqualValues(t, received, call(b, &api.GetQueue, &api.GetQueueRequest{Queue: "q"}).Groups[0].Held)
	})
}
