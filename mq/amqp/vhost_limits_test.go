package amqp_test

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func (b *broker) limitHost(host string, limits api.VirtualHostSpec) {
	current := call(b, &api.GetVirtualHost, &api.GetVirtualHostRequest{VirtualHost: host})
	call(b, &api.SetVirtualHost, &api.SetVirtualHostRequest{VirtualHost: host, VirtualHostSpec: limits, IfRevision: &current.Revision})
}

func TestVirtualHostLimitsConnectionsAndQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		first := b.openHost("shop")
		b.limitHost("shop", api.VirtualHostSpec{MaxQueues: new(int64(1)), MaxConnections: new(int64(1))})

		ch := openChannel(t, first)
		declareQueue(t, ch, "one", nil)
		declareQueue(t, ch, "one", nil)
		_, err := ch.QueueDeclare("two", true, false, false, false, nil)
		requireException(t, err, amqp091.PreconditionFailed, "queue limit in vhost 'shop' (1) is reached")

		user, secret := b.login()
		_, err = b.tryOpenHost("shop", user, secret)
		requireException(t, err, amqp091.NotAllowed, "connection limit (1) is reached")
		declareQueue(t, b.channel(), "two", nil)

		hosts := call(b, &api.ListVirtualHosts, &api.ListVirtualHostsRequest{Usage: true}).VirtualHosts
		require.Equal(t, &api.VirtualHostUsage{Queues: 1, Connections: 1}, hosts[1].Usage)

		require.NoError(t, first.Close())
		b.openHost("shop")
	})
}

func TestFullVirtualHostRejectsPublishes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		conn := b.openHost("shop")
		b.limitHost("shop", api.VirtualHostSpec{MaxBytes: new(int64(1500))})

		ch := openChannel(t, conn)
		declareQueue(t, ch, "q", nil)
		require.NoError(t, ch.Confirm(false))
		message := amqp091.Publishing{Body: []byte(strings.Repeat("x", 1000))}
		isConfirmed := func() bool {
			confirmation, err := ch.PublishWithDeferredConfirm("", "q", false, false, message)
			require.NoError(t, err)
			return confirmation.Wait()
		}
		require.True(t, isConfirmed())
		require.False(t, isConfirmed())

		enqueue := &api.EnqueueRequest{Queue: client.InVirtualHost("shop", "q"), Messages: []api.NewMessage{{Content: api.Content{Data: message.Body}}}}
		_, err := client.Call(t.Context(), b.admin(), &api.Enqueue, enqueue)
		require.True(t, errs.Has(err, errs.QuotaExceeded), "%v", err)

		unconfirmed := openChannel(t, conn)
		closed := unconfirmed.NotifyClose(make(chan *amqp091.Error, 1))
		require.NoError(t, unconfirmed.Publish("", "q", false, false, message))
		requireException(t, <-closed, amqp091.PreconditionFailed, "vhost 'shop' is full")

		require.Len(t, drainQueue(t, ch, "q"), 1)
		require.True(t, isConfirmed())
	})
}

func TestManagementSetsVirtualHostLimits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, `PUT vhosts/shop {"description": "Shop"}`)
		b.wantJSON("GET vhost-limits", "@this", `[]`)

		b.wantHTTP(204, `PUT vhost-limits/shop/max-queues {"value": 1}`)
		b.wantHTTP(204, `PUT vhost-limits/shop/max-connections {"value": 0}`)
		b.wantHTTP(400, `PUT vhost-limits/shop/max-channels {"value": 1}`)
		b.wantHTTP(400, `PUT vhost-limits/shop/max-queues {}`)
		b.wantHTTP(404, `PUT vhost-limits/missing/max-queues {"value": 1}`)
		b.wantJSON("GET vhosts/shop", "description", `"Shop"`)

		b.wantHTTP(204, `PUT vhosts/shop {"description": "The shop"}`)
		const both = `{"max-connections": 0, "max-queues": 1}`
		b.wantJSON("GET vhost-limits/shop", "@this", `[{"vhost": "shop", "value": `+both+`}]`)
		b.wantJSON("GET definitions", "parameters", `[{"vhost": "shop", "component": "vhost-limits", "name": "limits", "value": `+both+`}]`)

		b.wantHTTP(204, `PUT vhost-limits/shop/max-queues {"value": -1}`)
		b.wantHTTP(204, "DELETE vhost-limits/shop/max-connections")
		b.wantJSON("GET vhost-limits", "@this", `[]`)
	})
}

func TestDefinitionsSetVirtualHostLimits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		load := func(file string) error {
			_, err := client.Call(t.Context(), b.admin(), &api.ImportDefinitionsFile, &api.ImportDefinitionsFileRequest{File: []byte(file)})
			return err
		}

		require.NoError(t, load(`{"vhosts": [{"name": "shop", "limits": {"max-connections": 7}}],
			"parameters": [{"vhost": "shop", "component": "vhost-limits", "name": "limits", "value": {"max-queues": 1}}]}`))
		require.NoError(t, load(`{"vhosts": [{"name": "shop", "limits": []}]}`))
		host := call(b, &api.GetVirtualHost, &api.GetVirtualHostRequest{VirtualHost: "shop"})
		require.Equal(t, api.VirtualHostSpec{MaxQueues: new(int64(1)), MaxConnections: new(int64(7))}, host.VirtualHostSpec)

		require.ErrorContains(t, load(`{"vhosts": [{"name": "shop", "limits": {"max-queues": null}}]}`), "integers")

		const queues = `"queues": [{"vhost": "shop", "name": "a"}, {"vhost": "shop", "name": "b"}]`
		require.ErrorContains(t, load(`{`+queues+`}`), "queue limit in vhost 'shop' (1)")
		require.Empty(t, call(b, &api.ListQueues, &api.ListQueuesRequest{VirtualHost: "shop"}).Queues)

		// A file can have more queues than its own limit allows, and its parameter replaces all limits.
		require.NoError(t, load(`{`+queues+`,
			"parameters": [{"vhost": "shop", "component": "vhost-limits", "name": "limits", "value": {"max-queues": 1}}]}`))
		require.Len(t, call(b, &api.ListQueues, &api.ListQueuesRequest{VirtualHost: "shop"}).Queues, 2)
		host = call(b, &api.GetVirtualHost, &api.GetVirtualHostRequest{VirtualHost: "shop"})
		require.Equal(t, api.VirtualHostSpec{MaxQueues: new(int64(1))}, host.VirtualHostSpec)
		b.wantHTTP(400, `PUT queues/shop/c {}`)
	})
}
