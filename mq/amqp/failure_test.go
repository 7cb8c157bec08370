package amqp_test

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
)

func TestAFailingMessageLeavesAQuorumQueueAsADeadLetter(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		declareQueue(t, ch, "default", amqp091.Table{"x-queue-type": "quorum"})
		declareQueue(t, ch, "unlimited", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": -1})
		declareQueue(t, ch, "classic", nil)

		for queue, dead := range map[string]int{"default": 1, "unlimited": 0, "classic": 0} {
			bodies := []string{"broken", "next"}
			publishBodies(t, ch, "", queue, bodies...)
			for range 21 {
				d, _, err := ch.Get(queue, false)
				require.NoError(t, err)
				require.Equal(t, "broken", string(d.Body))
				require.NoError(t, d.Reject(true))
			}
			require.Equal(t, bodies[dead:], drainQueue(t, ch, queue))
			require.EqualValues(t, dead, call(b, &api.GetQueue, &api.GetQueueRequest{Queue: queue}).Groups[0].Dead)
		}
	})
}

func TestAFullQueueDoesNotStarveTheOthers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		for queue, limit := range map[string]int64{"full": 1, "other": 0} {
			call(b, &api.SetQueue, &api.SetQueueRequest{Queue: queue, QueueSpec: api.QueueSpec{MaxMessages: limit}})
			require.NoError(t, ch.QueueBind(queue, "", "amq.fanout", false, nil))
		}
		for _, body := range []string{"a", "b", "c"} {
			publishBodies(t, ch, "amq.fanout", "", body)
			require.Equal(t, []string{body}, drainQueue(t, ch, "other"))
		}
	})
}

func TestAClientRecoversWhatItOwnedOnADeadNode(t *testing.T) {
	for name, recovery := range map[string]func(*amqp091.Channel) error{
		"queue": func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclare("own", false, true, true, false, nil)
			return err
		},
		"consumer": func(ch *amqp091.Channel) error {
			_, err := ch.Consume("shared", "", false, true, false, false, nil)
			return err
		},
		"auto-delete exchange": func(ch *amqp091.Channel) error {
			if err := ch.ExchangeDeclare("events", "fanout", false, true, false, false, nil); err != nil {
				return err
			}
			if _, err := ch.QueueDeclare("own", false, true, true, false, nil); err != nil {
				return err
			}
			return ch.QueueBind("own", "", "events", false, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCluster(t)
				ch, other := brokerOn(t, c.Nodes[0]).channel(), brokerOn(t, c.Nodes[1])
				declareQueue(t, ch, "shared", nil)
				require.NoError(t, recovery(ch))

				start := time.Now()
				require.ErrorContains(t, recovery(other.channel()), "exclusive")
				require.Less(t, time.Since(start), 2*time.Second, "the owner is alive")

				c.Isolate(c.Nodes[0])
				time.Sleep(4 * time.Second)
				require.NoError(t, recovery(other.channel()))
			})
		})
	}
}
