package amqp_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
)

// topologyMethod is a method that a test sends on a channel of its choice.
type topologyMethod func(*amqp091.Channel) error

func declaring(name, kind string, args amqp091.Table) topologyMethod {
	return func(ch *amqp091.Channel) error {
		return ch.ExchangeDeclare(name, kind, true, false, false, false, args)
	}
}

func finding(name string) topologyMethod {
	return func(ch *amqp091.Channel) error {
		return ch.ExchangeDeclarePassive(name, "", false, false, false, false, nil)
	}
}

func deletingUnused(name string) topologyMethod {
	return func(ch *amqp091.Channel) error { return ch.ExchangeDelete(name, true /* ifUnused */, false) }
}

func bindingQueue(exchange, queue, key string, args amqp091.Table) topologyMethod {
	return func(ch *amqp091.Channel) error { return ch.QueueBind(queue, key, exchange, false, args) }
}

func bindingExchange(source, destination, key string) topologyMethod {
	return func(ch *amqp091.Channel) error { return ch.ExchangeBind(destination, key, source, false, nil) }
}

func requireMethods(t *testing.T, ch *amqp091.Channel, methods ...topologyMethod) {
	t.Helper()
	for i, method := range methods {
		require.NoError(t, method(ch), "method %d", i)
	}
}

func TestExchangeMistakes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		_, err := ch.QueueDeclare("mine", false, false, true /* exclusive */, false, nil)
		require.NoError(t, err)
		declareQueue(t, ch, "q", nil)
		requireMethods(t, ch, declaring("x\n", "direct", amqp091.Table{"unknown": 1}), bindingQueue("x", "mine", "k", nil),
			declaring("amq.topic", "topic", nil), finding("amq.match"), deletingUnused("missing"))
		require.NoError(t, errors.Join(ch.QueueUnbind("missing", "", "missing", nil), ch.ExchangeUnbind("missing", "", "x", false, nil)))

		for _, c := range []struct {
			method topologyMethod
			code   int
			text   string
		}{
			{declaring("", "direct", nil), 403, "operation not permitted on the default exchange"},
			{declaring("amq.new", "direct", nil), 403, "exchange name 'amq.new' contains reserved prefix 'amq.*'"},
			{declaring("y", "x-consistent-hash", nil), 503, "unknown exchange type 'x-consistent-hash'"},
			{declaring("y", "x-delayed-message", nil), 406, "'x-delayed-type' must be an existing exchange type"},
			{declaring("a\x00b", "direct", nil), 406, "without NUL"},
			{declaring("_INBOX", "direct", nil), 406, "reserved for replies"},
			{declaring("x", "topic", nil), 406, "inequivalent arg 'type' for exchange 'x' in vhost '/': received 'topic' but current is 'direct'"},
			{declaring("x", "direct", amqp091.Table{"alternate-exchange": "y"}), 406, "inequivalent arg 'alternate-exchange'"},
			{declaring("y", "direct", amqp091.Table{"alternate-exchange": 1}), 406, "invalid type"},
			{finding("y"), 404, "NOT_FOUND - no exchange 'y' in vhost '/'"},
			{deletingUnused(""), 403, "default exchange"},
			{deletingUnused("amq.direct"), 403, "deletion of system exchange"},
			{deletingUnused("x"), 406, "exchange 'x' in vhost '/' in use"},
			{bindingQueue("", "q", "k", nil), 403, "default exchange"},
			{bindingQueue("x", "", "k", nil), 404, "no previously declared queue"},
			{bindingQueue("x", "r", "k", nil), 404, "no queue 'r'"},
			{bindingQueue("y", "r", "k", nil), 404, "no exchange 'y'"},
			{bindingQueue("x", "mine", "k", nil), 405, "locked queue 'mine'"},
			{func(ch *amqp091.Channel) error { return ch.QueueUnbind("mine", "k", "x", nil) }, 405, "locked queue 'mine'"},
			{bindingQueue("amq.match", "q", "", amqp091.Table{"x-match": "some"}), 406, "Invalid x-match field value"},
			{bindingQueue("amq.match", "q", "", amqp091.Table{"a": strings.Repeat("a", 4096)}), 406, "limit of 4096"},
			{bindingExchange("x", "", "k"), 403, "default exchange"},
			{bindingExchange("x", "y", "k"), 404, "no exchange 'y'"},
		} {
			requireException(t, c.method(b.channel()), c.code, c.text)
		}
	})
}

func TestExchangesRouteForEveryProtocol(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "orders"})
		for _, name := range []string{"others", "large", "eu"} {
			declareQueue(t, ch, name, nil)
		}
		requireMethods(t, ch,
			declaring("orders", "topic", nil),
			declaring("regions", "direct", amqp091.Table{"alternate-exchange": "amq.fanout"}),
			bindingExchange("orders", "regions", "*.#"),
			bindingExchange("orders", "amq.headers", "#"),
			bindingQueue("regions", "", "", nil), // the last queue, by its name
			bindingQueue("amq.headers", "large", "", amqp091.Table{"size": int16(9)}),
		)
		call(b, &api.Bind, &api.Binding{Topic: "amq.fanout", Queue: "others"})

		for _, key := range []string{"eu", "us"} {
			m := client.NewMessageOf(key, []byte("sdk-"+key))
			m.Headers = []api.Header{{Name: "size", Value: "9"}}
			_, err := b.admin().MQ().Publish(t.Context(), "orders", m)
			require.NoError(t, err)
		}
		for body, headers := range map[string]amqp091.Table{
			"number": {"size": int64(9)}, "text": {"size": "9"}, "cc": {"CC": []any{"eu", "eu"}}, "bcc": {"BCC": []any{"eu"}},
		} {
			require.NoError(t, ch.PublishWithContext(t.Context(), "orders", "us", false, false, amqp091.Publishing{Headers: headers, Body: []byte(body)}))
		}
		assert.ElementsMatch(t, []string{"sdk-eu", "cc", "bcc"}, drainQueue(t, ch, "eu"))
		assert.ElementsMatch(t, []string{"sdk-eu", "sdk-us", "number"}, drainQueue(t, ch, "large"))
		assert.ElementsMatch(t, []string{"sdk-us", "number", "text"}, drainQueue(t, ch, "others"))

		bindings := call(b, &api.ListBindings, &api.ListBindingsRequest{}).Bindings
		require.Len(t, bindings, 5)
		for _, listed := range bindings {
			call(b, &api.Unbind, &api.UnbindRequest{Binding: listed})
		}
		assert.Empty(t, call(b, &api.ListBindings, &api.ListBindingsRequest{}).Bindings)
	})
}

func TestRepeatedExchangesAndBindingsCostNoLogEntry(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		logIndex := func() uint64 {
			view, _, err := b.App.Replica().View(t.Context(), replica.Stale)
			require.NoError(t, err)
			defer view.Release()
			return view.Index()
		}
		declareQueue(t, ch, "q", nil)

		const repeats = 50
		before := logIndex()
		for range repeats { // the client encodes a table in random order
			requireMethods(t, ch, declaring("x", "headers", nil), bindingQueue("x", "q", "", amqp091.Table{"a": 1, "b": 2, "c": 3}))
		}
		assert.Less(t, logIndex()-before, uint64(repeats/2))
		assert.Len(t, call(b, &api.ListBindings, &api.ListBindingsRequest{Topic: "x"}).Bindings, 1)
	})
}

func TestALaggingNodeDeclaresADeletedExchangeAgain(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		follower := c.Followers()[0]
		current, lagging := brokerOn(t, c.Leader()).channel(), brokerOn(t, follower).channel()
		requireMethods(t, lagging, declaring("x", "direct", nil))

		c.Slow(follower, 100*time.Millisecond)
		requireMethods(t, current, deletingUnused("x"))
		requireMethods(t, lagging, declaring("x", "direct", nil))
		requireMethods(t, current, finding("x"))
	})
}

func TestExchangeMethodsNeedEachPermission(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		token, root := b.addUser("ann"), b.channel()
		declareQueue(t, root, "q", nil)

		for _, c := range []struct {
			method topologyMethod
			rules  []string
		}{
			{declaring("x", "direct", amqp091.Table{"alternate-exchange": "y"}), []string{"allow admin topic/x", "allow write topic/y"}},
			{finding("x"), []string{"allow write topic/x"}},
			{bindingQueue("x", "q", "", nil), []string{"allow read topic/x", "allow admin queue/q"}},
			{bindingExchange("amq.topic", "x", ""), []string{"allow read topic/amq.topic", "allow admin topic/x", "allow write topic/x"}},
			{deletingUnused("y"), []string{"allow admin topic/y", "allow delete topic/y"}},
		} {
			try := func(rules []string) error {
				b.setRules("ann", rules...)
				return c.method(openChannel(t, b.dialAs("ann", token)))
			}
			require.NoError(t, try(c.rules))
			for i := range c.rules {
				requireException(t, try(slices.Delete(slices.Clone(c.rules), i, i+1)), 403, "refused for user 'ann'")
			}
		}
	})
}

func TestDelayedExchangeShowsAndCancelsItsMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		declare := func(matching string) error {
			return b.channel().ExchangeDeclare("timer", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": matching, "team": 7})
		}
		require.NoError(t, declare("direct"))
		requireException(t, declare("topic"), 406, "inequivalent arg 'x-delayed-type'")

		ch := b.channel()
		for _, body := range []string{"cancelled", "kept"} {
			require.NoError(t, tryPublish(t, b.dial(), "timer", "k", amqp091.Publishing{Headers: amqp091.Table{"x-delay": 5000}, Body: []byte(body)}))
		}
		topic := call(b, &api.GetTopic, &api.GetTopicRequest{Topic: "timer"})
		require.JSONEq(t, `{"x-delayed-type": "direct", "team": 7}`, string(*topic.Exchange.Arguments))
		require.EqualValues(t, 2, topic.Pending.Delayed)
		call(b, &api.Cancel, &api.CancelRequest{Topic: "timer", ID: call(b, &api.ListDelayed, &api.DelayedRequest{Topic: "timer"}).Messages[0].ID})

		declareQueue(t, ch, "q", nil)
		require.NoError(t, ch.QueueBind("q", "k", "timer", false, nil))
		deliveries, err := ch.Consume("q", "", true, false, false, false, nil)
		require.NoError(t, err)
		d := <-deliveries
		require.Equal(t, []any{"kept", amqp091.Table{"x-delay": int32(-5000)}}, []any{string(d.Body), d.Headers})
	})
}
