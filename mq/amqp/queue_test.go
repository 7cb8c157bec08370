package amqp_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	audit "nekoq/services/audit/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// declaration holds the parameters of queue.declare.
type declaration struct {
	name                           string
	durable, autoDelete, exclusive bool
	args                           amqp091.Table
}

func (d declaration) on(ch *amqp091.Channel) error {
	return errorOf(ch.QueueDeclare(d.name, d.durable, d.autoDelete, d.exclusive, false, d.args))
}

func errorOf[T any](_ T, err error) error { return err }

func declarePassively(ch *amqp091.Channel, name string) (amqp091.Queue, error) {
	return ch.QueueDeclarePassive(name, false, false, false, false, nil)
}

// hasQueue does not count as a use of the queue.
func (b *broker) hasQueue(name string) bool {
	return slices.ContainsFunc(call(b, &api.ListQueues, &api.ListQueuesRequest{}).Queues, func(q api.Queue) bool { return q.Name == name })
}

func TestQueueArgumentsAreRejectedByName(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		for name, values := range map[string][]any{
			"x-expires": {0, "1", int64(1) << 50}, "x-message-ttl": {-1, 1.5, nil}, "x-max-length": {-1}, "x-max-length-bytes": {true},
			"x-max-priority": {256}, "x-overflow": {"drop-tail", 1}, "x-single-active-consumer": {1}, "x-queue-type": {"stream"},
			"x-dead-letter-exchange": {1, "a\x00", strings.Repeat("x", 256)}, "x-dead-letter-routing-key": {"alone"},
			"x-dead-letter-strategy": {"twice"}, "x-delivery-limit": {"1"}, "x-consumer-timeout": {0, "1"}, "x-max-age": {"1D"},
		} {
			for _, value := range values {
				requireException(t, declaration{name: "q", args: amqp091.Table{name: value}}.on(b.channel()), 406, name)
			}
		}
		requireException(t, declaration{name: "q", args: amqp091.Table{"note": make([]byte, 5000)}}.on(b.channel()), 406, "limit of 4096")
		requireException(t, declaration{name: "q", args: amqp091.Table{"x-queue-type": "quorum"}}.on(b.channel()), 406, "non-durable")
		requireException(t, declaration{name: "amq.q"}.on(b.channel()), 403, "reserved prefix")
		requireException(t, declaration{name: "q\x00"}.on(b.channel()), 406, "NUL")
		requireException(t, errorOf(declarePassively(b.channel(), "q")), 404, "NOT_FOUND - no queue 'q' in vhost '/'")

		declareQueue(t, b.channel(), "q", amqp091.Table{
			"x-queue-type": "quorum", "x-delivery-limit": -1, "x-quorum-initial-group-size": 5, "x-ha-policy": "all", "team": []any{1},
		})
	})
}

func TestRedeclaringAQueueIsARead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		logIndex := func() uint64 {
			view, _, err := b.App.Replica().View(t.Context(), replica.Linearizable)
			require.NoError(t, err)
			defer view.Release()
			return view.Index()
		}
		ch, args := b.channel(), amqp091.Table{"x-max-length": int64(9)}
		declareQueue(t, ch, "q", args)
		require.NoError(t, ch.QueueBind("q", "k", "amq.direct", false, nil))

		before := logIndex()
		for range 20 {
			declareQueue(t, ch, "q", amqp091.Table{"x-max-length": int16(9), "x-queue-type": "classic", "x-queue-leader-locator": "balanced", "team": "a"})
		}
		require.Less(t, logIndex()-before, uint64(5), "only background work may write")
		publishBodies(t, ch, "amq.direct", "k", "still bound")
		require.Equal(t, []string{"still bound"}, drainQueue(t, ch, "q"))

		requireException(t, declaration{name: "q", args: args}.on(b.channel()), 406,
			"inequivalent arg 'durable' for queue 'q' in vhost '/': received 'false' but current is 'true'")
		requireException(t, declaration{name: "q", durable: true, autoDelete: true, args: args}.on(b.channel()), 406, "'auto_delete'")
		requireException(t, declaration{name: "q", durable: true}.on(b.channel()), 406, "'x-max-length'")
		requireException(t, declaration{name: "q", exclusive: true, args: args}.on(b.channel()), 405, "RESOURCE_LOCKED")
	})
}

func TestOtherProtocolsKeepAQueuesDeclaration(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch, args := b.channel(), amqp091.Table{"x-max-length": 1}
		call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "rest"})
		declareQueue(t, ch, "rest", nil)
		declareQueue(t, ch, "rest", amqp091.Table{"x-queue-type": "quorum"})
		requireException(t, declaration{name: "rest", durable: true, args: args}.on(b.channel()), 406, "'x-max-length'")

		declareQueue(t, ch, "q", args)
		revision := call(b, &api.GetQueue, &api.GetQueueRequest{Queue: "q"}).Revision
		call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "q", IfRevision: &revision, QueueSpec: api.QueueSpec{Description: "changed"}})
		call(b, &api.SetGroup, &api.SetGroupRequest{Queue: "q", Group: "copy"})
		declareQueue(t, ch, "q", args)
		publishBodies(t, ch, "", "q", "a", "b")
		require.Equal(t, []string{"b"}, drainQueue(t, ch, "q"))
	})
}

func TestPurgeAndDeleteCountReadyMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch, consumer := b.channel(), b.channel()
		requireCount := func(want int) func(int, error) {
			return func(got int, err error) {
				t.Helper()
				require.NoError(t, err)
				require.Equal(t, want, got)
			}
		}
		declareQueue(t, ch, "q", nil)
		publishBodies(t, ch, "", "q", make([]string, 2501)...)
		require.NoError(t, consumer.Qos(1, 0, false))
		deliveries, err := consumer.Consume("q", "", false, false, false, false, nil)
		require.NoError(t, err)
		<-deliveries

		status, err := declarePassively(ch, "q")
		require.NoError(t, err)
		require.Equal(t, amqp091.Queue{Name: "q", Messages: 2500, Consumers: 1}, status)
		requireException(t, errorOf(b.channel().QueueDelete("q", false, true, false)), 406, "not empty")
		requireException(t, errorOf(b.channel().QueueDelete("q", true, false, false)), 406, "in use")
		requireException(t, errorOf(b.channel().QueuePurge("", false)), 404, "no previously declared queue")

		requireCount(2500)(ch.QueuePurge("", false))
		require.NoError(t, consumer.Close())
		requireCount(1)(ch.QueueDelete("q", true, false, false))
		requireCount(0)(ch.QueueDelete("q", true, true, false))
		requireException(t, errorOf(ch.QueuePurge("q", false)), 404, "no queue 'q'")
	})
}

func TestExclusiveQueueIsLockedOnEveryNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		followers := startCluster(t).Followers()
		owner, b := brokerOn(t, followers[0]).dial(), brokerOn(t, followers[1])
		own := declaration{name: "q", exclusive: true}
		require.NoError(t, own.on(openChannel(t, owner)))
		require.NoError(t, own.on(openChannel(t, owner)))

		for _, err := range []error{
			own.on(b.channel()),
			errorOf(declarePassively(b.channel(), "q")),
			errorOf(b.channel().QueuePurge("q", false)),
			errorOf(b.channel().QueueDelete("q", false, false, false)),
			errorOf(b.channel().Consume("q", "", false, false, false, false, nil)),
		} {
			requireException(t, err, 405, "cannot obtain exclusive access to locked queue 'q'")
		}

		call(b, &api.Enqueue, &api.EnqueueRequest{Queue: "q", Messages: []api.NewMessage{{Content: api.Content{Data: []byte("a")}}}})
		require.Len(t, call(b, &api.Peek, &api.PeekRequest{Queue: "q"}).Messages, 1)
		require.Equal(t, errs.Conflict, errs.CodeOf(errorOf(client.Call(t.Context(), b.admin(), &api.Take, &api.TakeRequest{Queue: "q"}))))
		require.Equal(t, []string{"a"}, drainQueue(t, openChannel(t, owner), "q"))

		require.NoError(t, owner.Close())
		require.NoError(t, own.on(b.channel()))
	})
}

func TestAutoDeleteFollowsTheLastConsumerWithoutAudit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		first, second := b.channel(), b.channel()
		require.NoError(t, declaration{name: "q", autoDelete: true}.on(first))
		require.NoError(t, first.QueueBind("q", "", "amq.fanout", false, nil))
		for _, ch := range []*amqp091.Channel{first, second} {
			require.NoError(t, errorOf(ch.Consume("q", "tag", false, false, false, false, nil)))
		}

		require.NoError(t, first.Close())
		require.True(t, b.hasQueue("q"))
		require.NoError(t, second.Cancel("tag", false))
		require.False(t, b.hasQueue("q"))

		declareQueue(t, second, "lasting", nil)
		time.Sleep(5 * time.Second)
		lines := call(b, &audit.List, &audit.ListRequest{Filter: audit.Filter{Door: "amqp"}}).Lines
		require.Len(t, lines, 1)
		require.Equal(t, "lasting", lines[0].Name)
	})
}

func TestQueueExpiresAfterItsLastUse(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch, args := b.channel(), amqp091.Table{"x-expires": 1000}
		for name, use := range map[string]func(){
			"declare": func() { declareQueue(t, ch, "q", args) },
			"passive": func() { require.NoError(t, errorOf(declarePassively(ch, "q"))) },
			"get":     func() { drainQueue(t, ch, "q") },
			"take":    func() { call(b, &api.Take, &api.TakeRequest{Queue: "q"}) },
			"wait": func() {
				call(b, &api.Take, &api.TakeRequest{Queue: "q", Wait: operation.Duration(2600 * time.Millisecond)})
			},
			"consume": func() {
				require.NoError(t, errorOf(ch.Consume("q", "tag", false, false, false, false, nil)))
				time.Sleep(3 * time.Second)
				require.NoError(t, ch.Cancel("tag", false))
			},
		} {
			declareQueue(t, ch, "q", args)
			time.Sleep(700 * time.Millisecond)
			use()
			time.Sleep(900 * time.Millisecond)
			require.True(t, b.hasQueue("q"), name)

			publishBodies(t, ch, "", "q", "not a use")
			time.Sleep(300 * time.Millisecond)
			require.False(t, b.hasQueue("q"), name)
		}
	})
}

func TestExclusiveQueueEndsWithABrokenConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		socket := b.socket()
		conn, err := amqp091.Open(socket, amqp091.Config{Vhost: "/", SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: "guest", Password: "guest"}}})
		require.NoError(t, err)
		b.dial() // keeps the node's lease
		require.NoError(t, declaration{name: "q", exclusive: true}.on(openChannel(t, conn)))

		require.NoError(t, socket.Close())
		wait.For(t, "the deletion", func() bool { return !b.hasQueue("q") })
	})
}

func TestQueueMethodsNeedEachOfTheirPermissions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		token := b.addUser("ann")
		withArgs := func(name string, args amqp091.Table) func(*amqp091.Channel) error {
			return declaration{name: name, args: args}.on
		}
		const exchange, key = "x-dead-letter-exchange", "x-dead-letter-routing-key"

		for _, c := range []struct {
			method func(*amqp091.Channel) error
			rules  []string
		}{
			{declaration{name: "q"}.on, []string{"allow admin queue/q"}},
			{declaration{name: "q"}.on, []string{"allow admin queue/q"}}, // now it exists
			{declaration{exclusive: true}.on, []string{"allow admin queue/amq.gen-*", "allow delete queue/amq.gen-*"}},
			{declaration{name: "a", autoDelete: true}.on, []string{"allow admin queue/a", "allow delete queue/a"}},
			{withArgs("b", amqp091.Table{"x-expires": 1}), []string{"allow admin queue/b", "allow delete queue/b"}},
			{withArgs("c", amqp091.Table{exchange: "x"}), []string{"allow admin queue/c", "allow read queue/c", "allow write topic/x"}},
			{withArgs("d", amqp091.Table{exchange: "", key: "q"}), []string{"allow admin queue/d", "allow read queue/d", "allow publish queue/q"}},
			{withArgs("e", amqp091.Table{exchange: ""}), []string{"allow admin queue/e", "allow read queue/e", "allow publish queue/*"}},
			{func(ch *amqp091.Channel) error { return errorOf(declarePassively(ch, "q")) }, []string{"allow publish queue/q"}},
			{
				func(ch *amqp091.Channel) error { return errorOf(ch.Consume("c", "", true, false, false, false, nil)) },
				[]string{"allow read queue/c", "allow consume queue/c"},
			},
			{func(ch *amqp091.Channel) error { return errorOf(ch.QueuePurge("q", false)) }, []string{"allow delete queue/q"}},
			{
				func(ch *amqp091.Channel) error { return errorOf(ch.QueueDelete("q", false, false, false)) },
				[]string{"allow admin queue/q", "allow delete queue/q"},
			},
		} {
			for i := range c.rules {
				b.setRules("ann", slices.Concat(c.rules[:i], c.rules[i+1:], []string{"allow write queue/other*"})...)
				requireException(t, c.method(openChannel(t, b.dialAs("ann", token))), 403, "ACCESS_REFUSED")
			}
			b.setRules("ann", c.rules...)
			require.NoError(t, c.method(openChannel(t, b.dialAs("ann", token))), c.rules)
		}

		b.setRules("ann", "allow admin queue/*", "allow read queue/*", "allow write queue/*", "deny write queue/secret")
		requireException(t, withArgs("f", amqp091.Table{exchange: ""})(openChannel(t, b.dialAs("ann", token))), 403, "ACCESS_REFUSED")
	})
}
