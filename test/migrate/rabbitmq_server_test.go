package migrate_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// TestRabbitMQ shares one broker, which takes seconds to start. The guide needs it without other virtual hosts,
// and the last tests restart it and add users.
func TestRabbitMQ(t *testing.T) {
	broker, err := process.StartManagedRabbitMQ(t.Context(), t.TempDir(), "ERL_FLAGS=+S 1")
	require.NoError(t, err)
	t.Cleanup(broker.Kill)
	t.Parallel() // only now, so that the start does not compete with the other tests

	t.Run("guide", func(t *testing.T) { rabbitGuideWithCelery(t, rabbitHost{t, broker, "/"}) })
	t.Run("all hosts", func(t *testing.T) {
		rabbitAllHosts(t, newRabbitHost(t, broker, "production"), newRabbitHost(t, broker, "staging/100%"))
	})
	t.Run("shared", func(t *testing.T) {
		for name, test := range map[string]func(*testing.T, rabbitHost){
			"definitions": rabbitDefinitions, "policies": rabbitPolicies, "changes": rabbitChanges, "rejections": rabbitRejections,
			"messages": rabbitMessages, "follow": rabbitFollow, "oversized": rabbitOversized, "load": rabbitUnderLoad, "stall": rabbitStall,
			"reconnect": rabbitReconnect, "closing order": rabbitClosingOrder, "risks": rabbitRisks, "unbind": rabbitUnbind,
			"kill command": rabbitKillCommand, "delivery limit": rabbitDeliveryLimit, "claims": rabbitClaims, "expiry": rabbitExpiry,
			"preflight": rabbitPreflight, "temporary": rabbitTemporary, "ledger": rabbitLedgerTest(false), "ledger with abort": rabbitLedgerTest(true),
			"retries": rabbitRetries,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t, newRabbitHost(t, broker, name+"/1"))
			})
		}
	})
	t.Run("kill source", func(t *testing.T) { rabbitKillSource(t, newRabbitHost(t, broker, "kill source")) })
	t.Run("kill leader", func(t *testing.T) { rabbitSecureWithLeaderKills(t, newRabbitHost(t, broker, "secure")) })
	t.Run("accounts", func(t *testing.T) {
		rabbitAccounts(t, newRabbitHost(t, broker, "first/1"), newRabbitHost(t, broker, "second"))
	})
}

// rabbitHost is a virtual host in which guest may do everything.
type rabbitHost struct {
	t *testing.T
	*process.RabbitMQ
	name string
}

func newRabbitHost(t *testing.T, broker *process.RabbitMQ, name string) rabbitHost {
	h := rabbitHost{t, broker, name}
	h.api("PUT", "vhosts/VHOST", "{}")
	h.permit("guest", ".*", ".*")
	return h
}

func (h rabbitHost) api(method, path, body string) string {
	h.t.Helper()
	req, err := http.NewRequest(method, "http://guest:guest@"+h.Management+"/api/"+strings.Replace(path, "VHOST", url.PathEscape(h.name), 1), strings.NewReader(body))
	require.NoError(h.t, err)
	req.Close = true
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	require.NoError(h.t, err)
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	require.NoError(h.t, err)
	require.Less(h.t, resp.StatusCode, 300, "%s: %s", path, text)
	return string(text)
}

func (h rabbitHost) permit(user, write, read string) {
	h.api("PUT", "permissions/VHOST/"+user, fmt.Sprintf(`{"configure": %q, "write": %[1]q, "read": %q}`, write, read))
}

func (h rabbitHost) requireWrite(pattern string) {
	h.t.Helper()
	require.Contains(h.t, h.api("GET", "permissions/VHOST/guest", ""), `"write":`+strconv.Quote(pattern))
}

func (h rabbitHost) url(scheme, addr string) string {
	return scheme + "://" + addr + "/" + url.PathEscape(h.name)
}

// args moves the virtual host into /, where a test may have declared queues.
func (h rabbitHost) args(flags ...string) []string {
	return h.ownArgs(append(flags, "--into", "/", "--merge")...)
}

// ownArgs moves the virtual host into one of the same name.
func (h rabbitHost) ownArgs(flags ...string) []string {
	return append([]string{"rabbitmq", h.url("http", h.Management)}, flags...)
}

// cutOver accepts what is left.
func (h rabbitHost) cutOver() []string { return h.args("--cut-over", "--allow-partial") }

func (h rabbitHost) channel() rabbitChannel {
	return dialAMQP(h.t, h.url("amqp", h.Addrs[0]), amqp.Config{})
}

func (h rabbitHost) channelTo(n target) rabbitChannel {
	return dialAMQP(h.t, h.url("amqp", n.Nodes[0].AMQP), amqp.Config{})
}

// proxyAMQP forwards the connections of a listener to the broker.
func (h rabbitHost) proxyAMQP(listener net.Listener) *faultproxy.Link {
	link := faultproxy.New(func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", h.Addrs[0])
	})
	go link.Serve(listener)
	h.t.Cleanup(func() {
		_ = listener.Close()
		link.Close()
	})
	return link
}

func rabbitTarget(t *testing.T, settings ...string) (target, rabbitChannel) {
	n := localTarget(t, append(settings, process.WithAMQP)...)
	return n, dialAMQP(t, "amqp://"+n.Nodes[0].AMQP, amqp.Config{})
}

// queues returns NekoQ's queues by name.
func (n target) queues() map[string]mqapi.Queue {
	list, err := client.Call(n.T.Context(), n.Client, &mqapi.ListQueues, &mqapi.ListQueuesRequest{})
	require.NoError(n.T, err)
	queues := map[string]mqapi.Queue{}
	for _, q := range list.Queues {
		queues[q.Name] = q
	}
	return queues
}

func (n target) waitMoved(queue string, atLeast uint64) {
	n.T.Helper()
	wait.For(n.T, "messages arrive in "+queue, func() bool {
		q, exists := n.queues()[queue]
		return exists && q.Groups[0].Published >= atLeast
	})
}

// rabbitChannel is a channel with confirms, on a connection of its own to either broker.
type rabbitChannel struct {
	t *testing.T
	*amqp.Channel
}

func dialAMQP(t *testing.T, url string, config amqp.Config) rabbitChannel {
	t.Helper()
	conn, err := amqp.DialConfig(url, config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })

	ch, err := conn.Channel()
	require.NoError(t, err)
	require.NoError(t, ch.Confirm(false))
	return rabbitChannel{t, ch}
}

func (c rabbitChannel) queue(name string, args amqp.Table) {
	c.t.Helper()
	_, err := c.QueueDeclare(name, true, false, false, false, args)
	require.NoError(c.t, err)
}

func (c rabbitChannel) autoDeleteQueue(name string) {
	c.t.Helper()
	_, err := c.QueueDeclare(name, false, true, false, false, nil)
	require.NoError(c.t, err)
}

func (c rabbitChannel) exchange(name, kind string) {
	c.t.Helper()
	require.NoError(c.t, c.ExchangeDeclare(name, kind, true, false, false, false, nil))
}

func (c rabbitChannel) bind(exchange, key, queue string) {
	c.t.Helper()
	require.NoError(c.t, c.QueueBind(queue, key, exchange, false, nil))
}

// consume starts a consumer whose tag is the name of its queue.
func (c rabbitChannel) consume(queue string) <-chan amqp.Delivery {
	c.t.Helper()
	deliveries, err := c.Consume(queue, queue, false, false, false, false, nil)
	require.NoError(c.t, err)
	return deliveries
}

// confirmed publishes messages, and reports whether the broker has confirmed the last one.
func (c rabbitChannel) confirmed(exchange, key string, messages ...amqp.Publishing) bool {
	var last *amqp.DeferredConfirmation
	for _, m := range messages {
		var err error
		if last, err = c.PublishWithDeferredConfirm(exchange, key, false, false, m); err != nil {
			return false
		}
	}
	return last.Wait()
}

func (c rabbitChannel) publish(exchange, key string, bodies ...string) {
	c.t.Helper()
	var messages []amqp.Publishing
	for _, body := range bodies {
		messages = append(messages, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)})
	}
	require.True(c.t, c.confirmed(exchange, key, messages...))
}

func (c rabbitChannel) ready(queue string) int {
	c.t.Helper()
	q, err := c.QueueDeclarePassive(queue, false, false, false, false, nil)
	require.NoError(c.t, err)
	return q.Messages
}

// take consumes a number of messages.
func (c rabbitChannel) take(queue string, count int) (bodies []string) {
	c.t.Helper()
	deliveries := c.consume(queue)
	for range count {
		d := wait.Receive(c.t, "a message of "+queue, deliveries)
		require.NoError(c.t, d.Ack(false))
		bodies = append(bodies, string(d.Body))
	}
	require.NoError(c.t, c.Cancel(queue, false))
	return bodies
}

func (c rabbitChannel) drain(queue string) []string { return c.take(queue, c.ready(queue)) }

func numberedBodies(from, to int) (bodies []string) {
	for i := from; i < to; i++ {
		bodies = append(bodies, strconv.Itoa(i))
	}
	return bodies
}
