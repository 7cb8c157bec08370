package amqp_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestManagementShowsTheRealDeliveryLimit(t *testing.T) {
	const many = 30
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, `PUT policies/%2F/p {"pattern":"^policy$","definition":{"delivery-limit":3}}`)
		ch := b.channel()

		for _, c := range []struct {
			queue, arguments, shown string
			deliveries              int
		}{
			{"default", `{"x-queue-type":"quorum"}`, "20", 21},
			{"zero", `{"x-queue-type":"quorum","x-delivery-limit":0}`, "0", 1},
			{"policy", `{"x-queue-type":"quorum","x-delivery-limit":5}`, "3", 4},
			{"unlimited", `{"x-queue-type":"quorum","x-delivery-limit":-1}`, `"unlimited"`, many},
			{"classic", `{}`, "", many},
			{"limited", `{"x-delivery-limit":2}`, "2", 3},
		} {
			b.wantHTTP(201, `PUT queues/%2F/`+c.queue+` {"durable":true,"arguments":`+c.arguments+`}`)
			require.Equal(t, c.shown, b.wantHTTP(200, "GET queues/%2F/"+c.queue).Get("delivery_limit").Raw, c.queue)

			publishBodies(t, ch, "", c.queue, "order")
			deliveries := 0
			for ; deliveries < many; deliveries++ {
				d, ok, err := ch.Get(c.queue, false)
				require.NoError(t, err)
				if !ok {
					break
				}
				require.NoError(t, d.Reject(true))
			}
			require.Equal(t, c.deliveries, deliveries, c.queue)
		}
	})
}

// The requests are those with which NServiceBus starts.
func TestManagementLetsAClientLiftTheDeliveryLimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, `PUT queues/%2F/Sales {"durable":true,"arguments":{"x-queue-type":"quorum"}}`)

		b.wantJSON("GET overview", "[rabbitmq_version,disable_stats]", `["4.0.0",false]`)
		b.wantJSON("GET feature-flags", `[#(name=="quorum_queue").state,#(name=="stream_queue").state]`, `["enabled"]`)
		b.wantHTTP(201, `PUT policies/%2F/nsb.Sales.delivery-limit {"pattern":"^Sales$","apply-to":"quorum_queues","definition":{"delivery-limit":100000}}`)
		time.Sleep(time.Second)
		b.wantJSON("GET queues/%2F/Sales", "delivery_limit", "100000")
	})
}

func TestManagementCountsBytesAndDelayedMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, `PUT exchanges/%2F/later {"type":"x-delayed-message","arguments":{"x-delayed-type":"fanout"}}`)
		b.wantHTTP(201, `PUT queues/%2F/q`)
		b.wantHTTP(201, `PUT queues/%2F/limited {"arguments":{"x-max-length-bytes":30000}}`)
		b.wantHTTP(201, `POST bindings/%2F/e/later/q/q`)
		b.wantHTTP(201, `POST bindings/%2F/e/later/q/limited`)

		message := `{"payload":"` + strings.Repeat("x", 10_000) + `","payload_encoding":"string","properties":{"headers":{"x-delay":5000}}}`
		for range 3 {
			b.wantHTTP(200, `POST exchanges/%2F/later/publish `+message)
		}
		b.wantJSON("GET exchanges", "#.messages_delayed", "[3]")
		b.wantJSON("GET queues/%2F/q", "message_bytes", "0")

		time.Sleep(6 * time.Second)
		b.wantJSON("GET exchanges/%2F/later", "messages_delayed", "0")
		b.wantJSON("GET queues/%2F/q", "message_bytes", "30000")
		b.wantJSON("GET queues/%2F/limited", "message_bytes", "30000")

		b.wantHTTP(204, "DELETE queues/%2F/q/contents")
		b.wantJSON("GET queues/%2F/q", "message_bytes", "0")
	})
}
