package amqp_test

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"nekoq/services/testkit/virtual"
)

func TestUndefinedQueueTypeIsTheDefault(t *testing.T) {
	for hostType, want := range map[string]string{"undefined": "classic", "quorum": "quorum"} {
		virtual.Test(t, func(t *testing.T) {
			b := startBroker(t, managementOn(t))
			b.wantHTTP(204, `PUT vhosts/%2F {"default_queue_type":"`+hostType+`"}`)
			const fields = `"durable":true,"arguments":{"x-queue-type":"undefined"}`

			ch := b.channel()
			declareQueue(t, ch, "declared", amqp091.Table{"x-queue-type": "undefined"})
			b.wantHTTP(201, `PUT queues/%2F/put {`+fields+`}`)
			for range 2 {
				b.wantHTTP(204, `POST definitions/%2F {"queues":[{"name":"imported",`+fields+`},{"name":"typed","type":"quorum",`+fields+`}]}`)
			}

			for _, name := range []string{"declared", "put", "imported"} {
				b.wantJSON("GET queues/%2F/"+name, "type", `"`+want+`"`)
				b.wantHTTP(204, `PUT queues/%2F/`+name+` {`+fields+`}`)
				for _, queueType := range []string{"undefined", "", want} {
					declareQueue(t, ch, name, amqp091.Table{"x-queue-type": queueType})
				}
				declareQueue(t, ch, name, nil)
			}
			b.wantJSON("GET queues/%2F/typed", "type", `"quorum"`)
		})
	}
}
