package amqp_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	warehouse "nekoq/warehouse/api"
)

func (b *broker) tryOpenHost(host, user, secret string) (*amqp091.Connection, error) {
	return amqp091.Open(b.socket(), amqp091.Config{SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: user, Password: secret}}, Vhost: host})
}

// openHost connects to a virtual host with all permissions, and creates it if necessary.
func (b *broker) openHost(host string) *amqp091.Connection {
	b.t.Helper()
	call(b, &api.SetVirtualHost, &api.SetVirtualHostRequest{VirtualHost: host})
	user, secret := b.login()
	conn, err := b.tryOpenHost(host, user, secret)
	require.NoError(b.t, err)
	return conn
}

func TestVirtualHostsKeepEqualNamesApart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b, dead := startBroker(t), strings.Repeat("d", 255)
		channels := map[string]*amqp091.Channel{}
		for _, host := range []string{"/", "a", "a/b", strings.Repeat("h", 255)} {
			ch := openChannel(t, b.openHost(host))
			declareQueue(t, ch, "tasks", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
			declareQueue(t, ch, dead, nil)
			require.NoError(t, ch.ExchangeDeclare("orders", "direct", true, false, false, false, amqp091.Table{"alternate-exchange": "amq.fanout"}))
			require.NoError(t, ch.QueueBind("tasks", "", "amq.fanout", false, nil))
			channels[host] = ch
		}
		for host, ch := range channels {
			publishBodies(t, ch, "orders", "new", host)
		}

		for host, ch := range channels {
			d, _, err := ch.Get("tasks", false)
			require.NoError(t, err)
			require.Equal(t, []string{host, "orders"}, []string{string(d.Body), d.Exchange})
			require.NoError(t, d.Reject(false))
			time.Sleep(time.Second)
			call(b, &api.Enqueue, &api.EnqueueRequest{Queue: client.InVirtualHost(host, dead), Messages: []api.NewMessage{{Content: api.Content{Data: []byte("REST")}}}})

			d, _, err = ch.Get(dead, true)
			require.NoError(t, err)
			require.Equal(t, []any{host, "", "tasks", "orders"}, []any{string(d.Body), d.Exchange, d.Headers["x-first-death-queue"], d.Headers["x-first-death-exchange"]})
			require.Equal(t, []string{"REST"}, drainQueue(t, ch, dead))
			require.Empty(t, drainQueue(t, ch, "tasks"))

			require.Len(t, call(b, &api.ListQueues, &api.ListQueuesRequest{VirtualHost: host}).Queues, 2)
			require.Len(t, call(b, &api.ListTopics, &api.ListTopicsRequest{VirtualHost: host}).Topics, 6)
			require.Len(t, call(b, &api.ListBindings, &api.ListBindingsRequest{VirtualHost: host}).Bindings, 1)
		}
	})
}

func TestNoNameLeadsIntoAnotherVirtualHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		owner := openChannel(t, b.openHost("live"))
		declareQueue(t, owner, "q", nil)
		require.NoError(t, owner.QueueBind("q", "", "amq.fanout", false, nil))
		const prefix = "amq.vhost/live/"

		for _, host := range []string{"/", "other"} {
			conn := b.openHost(host)
			ch := openChannel(t, conn)
			publishBodies(t, ch, "", prefix+"q", "by key")
			require.NoError(t, ch.Publish("", "none", false, false, amqp091.Publishing{Headers: amqp091.Table{"CC": []any{prefix + "q"}}}))
			for i, to := range [][2]string{{"", prefix + "q"}, {prefix + "amq.fanout", "q"}} {
				name := "n" + strconv.Itoa(i)
				declareQueue(t, ch, name, amqp091.Table{"x-message-ttl": 0, "x-dead-letter-exchange": to[0], "x-dead-letter-routing-key": to[1]})
				publishBodies(t, ch, "", name, "as a dead letter")
			}
			for i, alternate := range []string{prefix, prefix + "amq.fanout"} {
				name := "x" + strconv.Itoa(i)
				require.NoError(t, ch.ExchangeDeclare(name, "direct", true, false, false, false, amqp091.Table{"alternate-exchange": alternate}))
				publishBodies(t, ch, name, "q", "by an alternate")
			}
			requireException(t, errorOf(declarePassively(ch, prefix+"q")), amqp091.NotFound, "no queue '"+prefix+"q' in vhost '"+host+"'")
			requireException(t, openChannel(t, conn).QueueBind("n0", "", prefix+"amq.fanout", false, nil), amqp091.NotFound, "no exchange")
		}
		time.Sleep(time.Second)
		require.Empty(t, drainQueue(t, owner, "q"))

		mq := b.admin().MQ()
		require.ErrorContains(t, errorOf(mq.Bind(t.Context(), client.Binding{Topic: "amq.topic", Queue: prefix + "q"})), "different virtual hosts")
		require.ErrorContains(t, errorOf(mq.CreateTopic(t.Context(), "t", client.TopicSpec{Alternate: prefix + "amq.fanout"})), "different virtual hosts")
		_, err := client.Call(t.Context(), b.admin(), &api.Publish, &api.PublishRequest{Topic: prefix, Messages: []api.NewMessage{{Key: "q"}}})
		require.Equal(t, errs.NotFound, errs.CodeOf(err))
		for name, code := range map[string]errs.Code{
			"amq.vhost/missing/q": errs.NotFound, "amq.vhost/live": errs.InvalidArgument, prefix: errs.InvalidArgument,
			"amq.vhost//q": errs.InvalidArgument, "amq.vhost/%2F/q": errs.InvalidArgument, "amq.vhost/%2F/" + prefix + "q": errs.InvalidArgument,
		} {
			require.Equal(t, code, errs.CodeOf(errorOf(mq.CreateQueue(t.Context(), name, client.QueueSpec{}))), name)
			require.Equal(t, code, errs.CodeOf(errorOf(mq.CreateTopic(t.Context(), name, client.TopicSpec{}))), name)
		}
	})
}

func TestDeletingAVirtualHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		b, other := brokerOn(t, c.Nodes[0]), brokerOn(t, c.Nodes[1])
		conn, neighbour := other.openHost("a"), openChannel(t, other.openHost("ab"))
		closed, ch := conn.NotifyClose(make(chan *amqp091.Error, 1)), openChannel(t, conn)
		for i := range 130 { // more than one batch
			declareQueue(t, ch, strconv.Itoa(i), nil)
		}
		declareQueue(t, neighbour, "0", nil)
		require.NoError(t, sendTo(t, ch, "0"))
		require.NoError(t, sendTo(t, neighbour, "0"))

		require.NoError(t, b.admin().MQ().DeleteVirtualHost(t.Context(), "a"))
		requireException(t, <-closed, amqp091.ConnectionForced, "vhost 'a' is deleted")
		require.Error(t, errorOf(other.tryOpenHost("a", "guest", "guest")))
		require.ErrorContains(t, b.admin().MQ().DeleteVirtualHost(t.Context(), "/"), "cannot be deleted")
		require.Len(t, drainQueue(t, neighbour, "0"), 1)

		ch = openChannel(t, other.openHost("a"))
		require.Empty(t, call(b, &api.ListQueues, &api.ListQueuesRequest{VirtualHost: "a"}).Queues)
		declareQueue(t, ch, "0", nil)
		require.Empty(t, drainQueue(t, ch, "0"))
	})
}

func TestDefaultQueueType(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		declareQueue(t, ch, "before", nil)
		call(b, &api.SetVirtualHost, &api.SetVirtualHostRequest{VirtualHost: "/", VirtualHostSpec: api.VirtualHostSpec{DefaultQueueType: "quorum"}, IfRevision: new(uint64)})
		for _, name := range []string{"before", "after", "after"} {
			declareQueue(t, ch, name, nil)
		}
		require.NoError(t, errorOf(ch.QueueDeclare("", false, false, true /* exclusive */, false, nil)))
		require.JSONEq(t, `{"x-queue-type": "quorum"}`, string(call(b, &api.GetQueue, &api.GetQueueRequest{Queue: "after"}).AMQP.Arguments))
	})
}

func TestAConnectionEndsWithThePermissionToOpenItsHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.openHost("live")
		token := b.addUser("app", "allow * queue/*", "allow * topic/*")
		require.Error(t, errorOf(b.tryOpenHost("live", "app", token)))

		b.setRules("app", "allow * queue/*", "allow read vhost/live/open")
		conn, err := b.tryOpenHost("live", "app", token)
		require.NoError(t, err)
		closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
		requireException(t, errorOf(openChannel(t, conn).QueueDeclare("q", true, false, false, false, nil)), amqp091.AccessRefused, "queue 'q' in vhost 'live'")

		b.setRules("app", "allow * queue/*")
		requireException(t, <-closed, amqp091.AccessRefused, "vhost/live/open")
	})
}

func TestTheListenersLeaseBelongsToAllVirtualHosts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ops := &broker{Node: b.Node, t: t, token: b.addUser("ops", "allow * queue/*", "allow * lease")}
		b.openHost("live")
		leases, err := replica.Read(t.Context(), b.App.Replica(), replica.Stale, func(v *state.View) map[uint64]string { return amqptable.ListenerNodes(v) })
		require.NoError(t, err)
		require.Len(t, leases, 1)

		for id := range leases {
			_, err := client.Call(t.Context(), ops.admin(), &warehouse.RevokeLease, &warehouse.LeaseRequest{ID: id})
			require.ErrorContains(t, err, "vhost")
		}
	})
}
