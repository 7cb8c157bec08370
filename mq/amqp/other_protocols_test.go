package amqp_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

func TestMessagesCrossProtocols(t *testing.T) {
	const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"
	const traceparent = "00-" + traceID + "-00f067aa0ba902b7-01"

	b := startBroker(t, func(cfg *configs.Config) { cfg.NATS.Listen, cfg.NATS.Routes.Listen = "127.0.0.1:0", "127.0.0.1:0" })
	ch := b.channel()
	require.NoError(t, ch.ExchangeDeclare("orders", "topic", true, false, false, false, nil))
	declareQueue(t, ch, "work", nil)
	require.NoError(t, ch.QueueBind("work", "#.new", "orders", false, nil))

	send := func(t *testing.T) {
		require.NoError(t, ch.Publish("orders", "eu.new", false, false, amqp091.Publishing{
			ContentType: "text/csv", CorrelationId: "c", Body: []byte("a,b"),
			Headers: amqp091.Table{"traceparent": traceparent, "tries": 3, "note": "one\r\nTwo: lines"},
		}))
	}
	receive := func(t *testing.T) {
		d := awaitMessage(t, ch, "work")
		require.Equal(t, []string{"orders", "eu.new", "text/csv", "a,b"}, []string{d.Exchange, d.RoutingKey, d.ContentType, string(d.Body)})
		require.Contains(t, d.Headers["traceparent"], traceID)
		require.NoError(t, d.Ack(false))
	}
	checkHeaders := func(t *testing.T, get func(name string) string) {
		for name, want := range map[string]string{
			"Content-Type": "text/csv", "Amqp-Correlation-Id": "c", "traceparent": traceparent, "tries": "3",
			"note": `"one\u000d\u000aTwo: lines"`, "Two": "",
		} {
			require.Equal(t, want, get(name), name)
		}
	}

	t.Run("REST", func(t *testing.T) {
		post := func(path, body string) http.Header {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, b.URL("/v1/mq"+path), strings.NewReader(body))
			require.NoError(t, err)
			req.Header = http.Header{"Content-Type": {"text/csv"}, "Traceparent": {traceparent}}
			resp, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			defer resp.Body.Close()
			require.Less(t, resp.StatusCode, 300)
			return resp.Header
		}
		post("/topics/orders/publish?key=eu.new", "a,b")
		receive(t)
		send(t)
		require.Equal(t, "text/csv", post("/queues/work/next?wait=30s&ack_wait=1h", "").Get("Content-Type"))
	})

	t.Run("transaction", func(t *testing.T) {
		send(t)
		m := call(b, &api.Take, &api.TakeRequest{Queue: "work", Wait: operation.Duration(wait.Timeout)}).Messages[0]
		checkHeaders(t, m.Headers.Get)

		c := b.admin()
		commit := func(value string) error {
			_, err := c.Transact(t.Context(), c.KV().Txn().Then(client.OpPut("order", []byte(value))).Step(), client.AckStep("work", m))
			return err
		}
		require.NoError(t, commit("first"))
		require.ErrorContains(t, commit("second"), "already acknowledged")
		stored, err := c.KV().Get(t.Context(), "order")
		require.NoError(t, err)
		require.Equal(t, "first", string(stored.Value))
	})

	t.Run("NATS", func(t *testing.T) {
		conn, err := nats.Connect("nats://"+b.App.NATSAddr().String(), nats.Timeout(wait.Timeout))
		require.NoError(t, err)
		defer conn.Close()
		js, err := jetstream.New(conn)
		require.NoError(t, err)
		domain, err := jetstream.NewWithDomain(conn, "mq")
		require.NoError(t, err)
		consumer, err := domain.Consumer(wait.Context(t), "orders", "work")
		require.NoError(t, err)

		header := nats.Header{"Content-Type": {"text/csv"}, "traceparent": {traceparent}}
		_, err = js.PublishMsg(wait.Context(t), &nats.Msg{Subject: "orders.eu.new", Header: header, Data: []byte("a,b")})
		require.NoError(t, err)
		receive(t)

		send(t)
		m, err := consumer.Next()
		require.NoError(t, err)
		require.Equal(t, []string{"orders.eu.new", "a,b"}, []string{m.Subject(), string(m.Data())})
		checkHeaders(t, m.Headers().Get)
		require.NoError(t, m.DoubleAck(wait.Context(t)))
	})

	t.Run("webhook", func(t *testing.T) {
		headers := make(chan http.Header, 16)
		endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { headers <- r.Header }))
		defer endpoint.Close()
		call(b, &api.SetWebhook, &api.Webhook{Queue: "work", URL: endpoint.URL})

		send(t)
		header := wait.Receive(t, "the webhook", headers)
		require.Equal(t, "text/csv", header.Get("Content-Type"))
		require.Contains(t, header.Get("Traceparent"), traceID)
	})
}
