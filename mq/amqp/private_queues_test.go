package amqp_test

import (
	"reflect"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/server"
	authorizer "nekoq/services/access"
	access "nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

const uuid = "0b9f6a52-3c1d-3e7a-9d44-5f0c2e8b7a61"

// queueMethods returns the methods that use an existing queue, the deletion last.
func queueMethods(queue string) []func(*amqp091.Channel) error {
	return []func(*amqp091.Channel) error{
		func(ch *amqp091.Channel) error { return errorOf(declarePassively(ch, queue)) },
		func(ch *amqp091.Channel) error { return ch.QueueBind(queue, "k", "amq.direct", false, nil) },
		func(ch *amqp091.Channel) error { return ch.QueueUnbind(queue, "k", "amq.direct", nil) },
		func(ch *amqp091.Channel) error { _, _, err := ch.Get(queue, true); return err },
		func(ch *amqp091.Channel) error { return errorOf(ch.Consume(queue, "", true, false, false, false, nil)) },
		func(ch *amqp091.Channel) error { return errorOf(ch.QueuePurge(queue, false)) },
		func(ch *amqp091.Channel) error { return errorOf(ch.QueueDelete(queue, false, false, false)) },
	}
}

// sendTo publishes through the default exchange, and returns the error of a closed channel.
func sendTo(t *testing.T, ch *amqp091.Channel, queue string) error {
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	require.NoError(t, ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{Body: []byte("reply")})
	require.NoError(t, err)
	if confirm.Wait() {
		return nil
	}
	return <-closed
}

// permittedOperations returns the operations on one queue that a token may run.
func (b *broker) permittedOperations(token, queue string) (names []string) {
	rules := server.Find[*authorizer.Service](b.App)
	caller, err := rules.Identify(b.t.Context(), token, "")
	require.NoError(b.t, err)

	for _, op := range b.App.Operations() {
		req := op.NewRequest()
		if _, isPublish := req.(*api.PublishRequest); isPublish {
			continue // its Queue exists only in the Go SDK
		}
		field := reflect.ValueOf(req).Elem().FieldByName("Queue")
		if !strings.HasPrefix(op.Name, "mq.") || !field.IsValid() || op.Partial {
			continue
		}
		field.SetString(queue)
		if auth.May(auth.NewContext(b.t.Context(), caller), rules, op.Demands(req)) {
			names = append(names, op.Name)
		}
	}
	return names
}

func TestServerNamedQueueBelongsToItsUser(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		rules := []string{"allow * queue/amq.gen-*", "allow * topic", "allow * reply"}
		ann, bob := b.addUser("ann", rules...), b.addUser("bob", append(rules, "allow write queue")...)
		as := func(token string) *amqp091.Channel { return openChannel(t, b.dialAs("user", token)) }
		sdk := func(token string) *client.Client {
			return nodes.Connect(t, client.Config{Endpoints: []string{b.Config.Native.Listen}, NoDiscovery: true, Token: token, OnPartialList: func(string) {}})
		}
		declare := func() string {
			q, err := as(ann).QueueDeclare("", false, false, false, false, nil)
			require.NoError(t, err)
			return q.Name
		}

		queue := declare()
		for _, method := range queueMethods(queue) {
			requireException(t, method(as(bob)), 403, "another user")
		}
		require.Equal(t, []string{"mq.enqueue"}, b.permittedOperations(bob, queue))
		require.Subset(t, b.permittedOperations(ann, queue), []string{"mq.take", "mq.settle", "mq.peek", "mq.bind", "mq.queue_delete"})
		for token, visible := range map[string]int{ann: 1, bob: 0, b.addUser("reader", "allow read *"): 1} {
			list, err := client.Call(t.Context(), sdk(token), &api.ListQueues, &api.ListQueuesRequest{Prefix: "amq.gen-"})
			require.NoError(t, err)
			require.Len(t, list.Queues, visible)
		}

		require.NoError(t, sendTo(t, as(bob), queue))
		require.NoError(t, sendTo(t, as(b.addUser("responder", "allow write reply")), queue))
		_, err := client.Call(t.Context(), sdk(bob), &api.Enqueue, &api.EnqueueRequest{Queue: queue, Messages: []api.NewMessage{{}}})
		require.NoError(t, err)
		require.Len(t, drainQueue(t, as(ann), queue), 3)

		for _, token := range []string{ann, b.addUser("operator", "allow * queue", "allow read topic")} {
			for _, method := range queueMethods(declare()) {
				require.NoError(t, method(as(token)))
			}
		}

		call(b, &access.DeleteUser, &access.UserRequest{User: "ann"})
		requireException(t, errorOf(as(b.tokenFor("ann")).QueuePurge(queue, false)), 403, "another user")
	})
}

func TestRulesOnRepliesCoverOnlyOwnTemporaryQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		rules := []string{"allow write,admin reply", "allow read topic/amq.direct", "deny * queue/closed.*"}
		ann, bob := b.addUser("ann", append(rules, "allow admin topic/ann.pidbox")...), b.addUser("bob", rules...)
		as := func(token string) *amqp091.Channel { return openChannel(t, b.dialAs("user", token)) }

		for _, queue := range []string{uuid, "celeryev." + uuid, "celery@host.ann.pidbox", uuid + ".reply.ann.pidbox"} {
			declare := declaration{name: queue, autoDelete: true}.on
			require.NoError(t, declare(as(ann)))
			for _, method := range append(queueMethods(queue), declare) {
				requireException(t, method(as(bob)), 403, queue)
			}
			require.NoError(t, declare(as(ann)))
			for _, method := range queueMethods(queue) {
				require.NoError(t, method(as(ann)), queue)
			}
		}

		for _, d := range []declaration{
			{name: uuid}, {name: "orders", autoDelete: true}, {name: "closed." + uuid, autoDelete: true}, {name: "celery@host.ann.pidbox", autoDelete: true},
		} {
			requireException(t, d.on(as(bob)), 403, d.name)
		}

		require.NoError(t, sendTo(t, as(bob), uuid), "a late reply")
		require.NoError(t, declaration{name: uuid, autoDelete: true}.on(as(ann)))
		require.NoError(t, sendTo(t, as(bob), uuid))
		require.Equal(t, []string{"reply"}, drainQueue(t, as(ann), uuid))
		declareQueue(t, b.channel(), "tenant-"+uuid, nil)
		requireException(t, sendTo(t, as(bob), "tenant-"+uuid), 403, "tenant-")

		narrowed := call(b, &access.CreateToken, &access.CreateTokenRequest{User: "bob", Rules: []string{"allow * reply"}}).Text
		requireException(t, sendTo(t, as(narrowed), "closed."+uuid), 403, "deny * queue/closed.*")
	})
}
