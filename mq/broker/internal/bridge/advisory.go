package bridge

import (
	"crypto/rand"
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/watch"
)

// advisoryBuffer holds the events of many commands, each of which can dead-letter a thousand messages.
const advisoryBuffer = 1 << 16

// PublishAdvisories announces the messages that have used up their deliveries. Every node gets the events,
// so only the leader publishes.
func (k *Keeper) PublishAdvisories() {
	exhausted := watch.Follow(k.deps.Events, watch.Filter{Topic: queuetable.TopicExhausted}, advisoryBuffer)
	defer exhausted.Close()

	for {
		events, _, err := exhausted.Next(k.ctx)
		if err != nil {
			return
		}

		isLeader, _ := k.deps.Service.Leads()
		if b := k.running.CurrentBridge(); b != nil && isLeader {
			for _, e := range events {
				b.adviseMaxDeliver(e.Data.(queuetable.Exhausted))
			}
		}
	}
}

func (b *Bridge) adviseMaxDeliver(m queuetable.Exhausted) {
	topo := b.streams.Topology()
	g, _ := topo.GetGroupByNumber(m.Group)
	consumer := g.ConsumerName(m.Topic)
	if found, ok := topo.FindConsumer(m.Topic, consumer); !ok || found.Number != m.Group {
		return
	}

	advisory, _ := json.Marshal(server.JSConsumerDeliveryExceededAdvisory{ // its fields always encode
		TypedEvent: server.TypedEvent{Type: server.JSConsumerDeliveryExceededAdvisoryType, ID: rand.Text(), Time: time.Now().UTC()},
		Stream:     m.Topic, Consumer: consumer, StreamSeq: streams.Sequence(m.ID), Deliveries: m.Deliveries, Domain: jsapi.Domain,
	})
	_ = b.Conn.Publish(server.JSAdvisoryConsumerMaxDeliveryExceedPre+"."+m.Topic+"."+consumer, advisory) // at most once, as in JetStream
}
