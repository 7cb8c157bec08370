package amqp_test

import (
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// awaitMessage gets the next message of a queue without acknowledging it.
func awaitMessage(t *testing.T, ch *amqp091.Channel, queue string) (d amqp091.Delivery) {
	t.Helper()
	wait.For(t, "a message in "+queue, func() (ok bool) {
		var err error
		d, ok, err = ch.Get(queue, false)
		require.NoError(t, err)
		return ok
	})
	return d
}

func deadLetteringTo(queue string, args amqp091.Table) amqp091.Table {
	args["x-dead-letter-exchange"], args["x-dead-letter-routing-key"] = "", queue
	return args
}

func TestDeadLettersRecordTheirHistory(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ch := startBroker(t).channel()
		declareQueue(t, ch, "work", deadLetteringTo("wait", amqp091.Table{}))
		declareQueue(t, ch, "wait", deadLetteringTo("work", amqp091.Table{"x-message-ttl": 1000}))
		require.NoError(t, ch.Publish("", "work", false, false, amqp091.Publishing{
			Expiration: "5000", Headers: amqp091.Table{"own": true, "CC": []any{"cc"}, "BCC": []any{"bcc"}},
		}))

		d := awaitMessage(t, ch, "work")
		for range 2 {
			time.Sleep(2 * time.Second)
			rejected := time.Now()
			require.NoError(t, d.Reject(false))
			d = awaitMessage(t, ch, "work")
			require.GreaterOrEqual(t, time.Since(rejected), 999*time.Millisecond, "the TTL starts anew")
		}

		for _, death := range d.Headers["x-death"].([]any) {
			require.WithinDuration(t, time.Now(), death.(amqp091.Table)["time"].(time.Time), time.Minute)
			delete(death.(amqp091.Table), "time")
		}
		require.Empty(t, d.Expiration)
		require.Equal(t, amqp091.Table{
			"own": true,
			"x-death": []any{
				amqp091.Table{"queue": "wait", "reason": "expired", "count": int64(2), "exchange": "", "routing-keys": []any{"wait"}},
				amqp091.Table{
					"queue": "work", "reason": "rejected", "count": int64(2), "exchange": "", "routing-keys": []any{"work", "cc"},
					"original-expiration": "5000",
				},
			},
			"x-first-death-queue": "work", "x-first-death-reason": "rejected", "x-first-death-exchange": "",
			"x-last-death-queue": "wait", "x-last-death-reason": "expired", "x-last-death-exchange": "",
		}, d.Headers)
	})
}

func TestDeadLettersKeepTheirKeysAndWakeTheLeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ch := startBroker(t, func(cfg *configs.Config) { cfg.MQ.Tick = time.Minute }).channel()
		require.NoError(t, ch.ExchangeDeclare("dead", "direct", true, false, false, false, nil))
		declareQueue(t, ch, "none", amqp091.Table{"x-max-length": 0, "x-dead-letter-exchange": "dead"})
		keys := []string{"none", "cc", "bcc"}
		for _, key := range keys {
			declareQueue(t, ch, "dead."+key, nil)
			require.NoError(t, ch.QueueBind("dead."+key, key, "dead", false, nil))
		}

		message := amqp091.Publishing{Headers: amqp091.Table{"CC": []any{"cc"}, "BCC": []any{"bcc"}}, Body: []byte("m")}
		require.NoError(t, ch.Publish("", "none", false, false, message))
		time.Sleep(100 * time.Millisecond)
		for _, key := range keys {
			require.Equal(t, []string{"m"}, drainQueue(t, ch, "dead."+key))
		}
	})
}

func TestDeliveryLimitAppliesToEveryProtocol(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		declareQueue(t, ch, "dead", nil)
		declareQueue(t, ch, "work", deadLetteringTo("dead", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 1}))
		settle := func(action string) {
			m := call(b, &api.Take, &api.TakeRequest{Queue: "work", Wait: operation.Duration(time.Second)}).Messages[0]
			call(b, &api.Settle, &api.SettleRequest{Queue: "work", Action: action, Reason: "no stock", Receipts: []string{m.Receipt}})
		}
		requeue := func() { require.NoError(t, awaitMessage(t, ch, "work").Reject(true)) }

		for _, c := range []struct {
			last   func()
			reason string
		}{
			{requeue, "delivery_limit"},
			{func() { settle(api.Retry) }, "delivery_limit"},
			{func() { settle(api.Reject) }, "rejected"},
		} {
			call(b, &api.Enqueue, &api.EnqueueRequest{Queue: "work", Messages: []api.NewMessage{{}}})
			requeue()
			c.last()
			require.Equal(t, c.reason, awaitMessage(t, ch, "dead").Headers["x-first-death-reason"])
		}
	})
}

func TestOnlyReadyMessagesExpire(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ch := startBroker(t).channel()
		declareQueue(t, ch, "dead", nil)
		declareQueue(t, ch, "work", deadLetteringTo("dead", amqp091.Table{"x-message-ttl": 500}))
		publishBodies(t, ch, "", "work", "acked", "requeued", "ready")
		acked, requeued := awaitMessage(t, ch, "work"), awaitMessage(t, ch, "work")

		time.Sleep(time.Second)
		require.Equal(t, []string{"ready"}, drainQueue(t, ch, "dead"))
		require.NoError(t, acked.Ack(false))
		require.NoError(t, requeued.Reject(true))
		status, err := ch.QueueDeclarePassive("work", true, false, false, false, nil)
		require.NoError(t, err)
		require.Zero(t, status.Messages)

		time.Sleep(time.Second)
		require.Equal(t, []string{"requeued"}, drainQueue(t, ch, "dead"))
	})
}

func TestWaitingConsumersComeBeforeLimits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ch := startBroker(t).channel()
		for queue, args := range map[string]amqp091.Table{
			"ttl":    {"x-message-ttl": 0},
			"drop":   {"x-max-length": 0},
			"reject": {"x-max-length-bytes": 0, "x-overflow": "reject-publish"},
		} {
			declareQueue(t, ch, queue, args)
			publishBodies(t, ch, "", queue, "nobody waits")
			deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
			require.NoError(t, err)

			for i := range 50 {
				publishBodies(t, ch, "", queue, strconv.Itoa(i))
			}
			for i := range 50 {
				require.Equal(t, strconv.Itoa(i), string(wait.Receive(t, queue, deliveries).Body))
			}
		}
	})
}
