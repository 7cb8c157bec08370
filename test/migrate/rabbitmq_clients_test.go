package migrate_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

func rabbitAllHosts(t *testing.T, hosts ...rabbitHost) {
	n, _ := rabbitTarget(t)
	for _, h := range hosts {
		source := h.channel()
		source.queue("tasks", nil)
		source.bind("amq.direct", "key", "tasks")
		source.publish("amq.direct", "key", h.name)
	}
	hosts[0].api("PUT", "policies/VHOST/short", `{"pattern": "^later", "definition": {"max-length": 1}}`)
	all := []string{"rabbitmq", "http://" + hosts[0].Management}

	n.migrate(0, all...)
	n.migrate(0, append(all, "--abort")...)
	require.NotContains(t, n.MustNekoq("mq", "vhosts", "list"), hosts[0].name)

	n.migrate(0, append(all, "--cut-over")...)
	for i, h := range hosts {
		h.requireWrite("^$")
		moved := h.channelTo(n)
		first, _, err := moved.Get("tasks", true)
		require.NoError(t, err)
		require.Equal(t, []string{"amq.direct", h.name}, []string{first.Exchange, string(first.Body)})
		moved.publish("amq.direct", "key", "new")
		require.Equal(t, []string{"new"}, moved.drain("tasks"))

		moved.queue("later", nil)
		moved.publish("", "later", "a", "b")
		require.Equal(t, i == 0, moved.ready("later") == 1, "the policy applies in its own virtual host")
	}

	require.Contains(t, n.migrate(4, hosts[1].ownArgs("--into", hosts[0].name)...), "--merge")
	n.migrate(0, hosts[1].ownArgs("--into", hosts[0].name, "--merge")...)
}

// RabbitMQ loses everything, and NekoQ only what no client needs.
func rabbitClaims(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	declare := func(c rabbitChannel) {
		require.NoError(t, c.ExchangeDeclare("events", "fanout", false, true, false, false, nil))
		c.queue("idle", amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
	}
	source := h.channel()
	declare(source)
	queues := map[string]string{"unused": "events", "dead": "amq.fanout", "bound": "amq.direct", "consumed": "amq.topic"}
	for queue, exchange := range queues {
		source.queue(queue, nil)
		source.bind(exchange, "key", queue)
	}
	n.migrate(0, h.args()...)

	declare(moved)
	moved.bind("amq.direct", "key", "bound")
	consumed := moved.consume("consumed")
	for _, queue := range []string{"idle", "unused", "dead", "bound"} {
		h.api("DELETE", "queues/VHOST/"+queue, "")
	}
	require.NoError(t, source.QueueUnbind("consumed", "key", "amq.topic", nil))
	n.migrate(0, h.args()...)

	require.NotContains(t, n.queues(), "unused")
	moved.publish("events", "", "the exchange exists")
	moved.publish("", "idle", "a")
	require.Equal(t, []string{"a"}, moved.take("dead", 1))
	moved.publish("amq.direct", "key", "b")
	require.Equal(t, []string{"b"}, moved.drain("bound"))
	moved.publish("amq.topic", "key", "c")
	require.Equal(t, "c", string(wait.Receive(t, "a delivery", consumed).Body))
}

// The queues outlive a later one in a virtual host that does not move, even while NekoQ is down.
func rabbitExpiry(t *testing.T, h rabbitHost) {
	const expires = 6000
	n, _ := rabbitTarget(t)
	consumer, control := h.channel(), newRabbitHost(t, h.RabbitMQ, "control")
	queues := map[string]amqp.Table{"classic": {}, "quorum": {"x-queue-type": "quorum"}, "single": {"x-queue-type": "quorum", "x-single-active-consumer": true}}
	for name, args := range queues {
		args["x-expires"] = expires
		consumer.queue(name, args)
		consumer.consume(name)
	}
	n.start(h.args("--follow", "--allow-risk")...).waitOutput("following") // RabbitMQ 4 sets a delivery limit
	n.Nodes[0].Kill()

	require.NoError(t, consumer.Close())
	control.channel().queue("later", amqp.Table{"x-expires": expires + 5500}) // a quorum queue checks every 5 s
	wait.For(t, "the control expires", func() bool { return !strings.Contains(control.api("GET", "queues/VHOST?columns=name", ""), "later") })
	n.Restart(n.Nodes[0])
	for name := range queues {
		h.channel().publish("", name, "late")
	}
	for name := range queues {
		n.waitMoved(name, 1)
	}
}

func rabbitPreflight(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	source := h.channel()
	source.queue("holding", amqp.Table{
		"x-queue-type": "quorum", "x-message-ttl": 1, "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": "amq.fanout",
	})
	source.publish("", "holding", "letter")
	for _, c := range []rabbitChannel{source, moved} {
		for name, limit := range map[string]amqp.Table{"few": {"x-max-length": 1}, "small": {"x-max-length-bytes": 3}, "nearly": {"x-max-length": 3}} {
			c.queue(name, limit)
			c.publish("", name, "aa", "bb")
		}
	}
	source.consume("nearly") // these move only after the freeze
	wait.For(t, "the message dies", func() bool { return source.ready("holding") == 0 })

	report := n.migrate(4, h.cutOver()...)
	for _, obstacle := range []string{"few.*too full", "small.*too full", "nearly.*too full", "holding.*dead letters"} {
		require.Regexp(t, obstacle, report)
	}
	source.publish("", "few", "the connection is still open")
	require.Regexp(t, "few.*too full", n.migrate(0, h.args("--dry-run")...))
}

// No flag lets a cut-over delete a backlog, and --follow reports one that RabbitMQ deletes.
func rabbitTemporary(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	source, gate := h.channel(), newRabbitGate(h, false)
	source.autoDeleteQueue("events")
	require.NoError(t, source.ExchangeDeclare("news", "fanout", false, true /* autoDelete */, false, false, nil))
	require.NoError(t, source.ExchangeBind("news", "k", "amq.direct", false, nil))
	source.bind("news", "", "events")
	_, err := source.QueueDeclare("private", false, false, true, false, nil)
	require.NoError(t, err)
	source.consume("events")

	// The backlogs arise after the preflight.
	gate.args = append(gate.args, "--allow-risk")
	cutOver := gate.startUntil(n, rabbitFreezing)
	h.permit("guest", ".*", ".*")
	source.publish("", "events", "a", "b")
	source.publish("", "private", "c")
	gate.resume()
	require.Regexp(t, "(?s)events.*its 2 messages.*private.*its 1 messages", cutOver.waitExit(4))
	require.Regexp(t, "events.*its 2 messages", n.migrate(0, h.args("--dry-run")...))

	follow := n.start(h.args("--follow", "--allow-risk")...)
	follow.waitOutput("lag: 2 messages")
	require.NoError(t, source.Close())
	follow.waitOutput("up to 2 messages")
	follow.waitOutput("lag: 0 messages, without")

	// Its consumer arrives in NekoQ, and a producer that has not moved reaches it again.
	moved.autoDeleteQueue("events")
	deliveries := moved.consume("events")
	follow.waitOutput("declared in RabbitMQ again")
	h.channel().publish("amq.direct", "k", "later")
	n.waitMoved("events", 1)
	require.Equal(t, "later", string((<-deliveries).Body))
}

func rabbitRisks(t *testing.T, h rabbitHost) {
	n, _ := rabbitTarget(t)
	source, gate := h.channel(), newRabbitGate(h, false)
	source.autoDeleteQueue("events")

	// The consumer arrives after the preflight, and keeps its connection.
	cutOver := gate.startUntil(n, rabbitFreezing)
	source.consume("events")
	gate.resume()
	require.Regexp(t, "risk.*events", cutOver.waitExit(4))
	n.migrate(0, h.args("--abort")...)

	source.queue("expiring", amqp.Table{"x-queue-type": "quorum", "x-expires": 600_000, "x-delivery-limit": 5})
	_, err := source.QueueDeclare("private", false, false, true, false, nil)
	require.NoError(t, err)
	require.Regexp(t, "(?s)left.*private.*loses.*risk.*events", n.migrate(0, h.args("--dry-run")...))
	for _, args := range [][]string{h.args("--follow"), h.cutOver()} {
		report := n.migrate(4, args...)
		require.Regexp(t, "risk.*events.*move its producers", report)
		require.Regexp(t, "risk.*expiring.*delivery limit", report)
		require.Contains(t, report, "--allow-risk")
		require.NotRegexp(t, "risk.*private", report)
	}
	require.Empty(t, n.phase("rabbitmq"))
}

// A message enters a temporary queue after the cut-over has found it empty.
func rabbitClosingOrder(t *testing.T, h rabbitHost) {
	n, _ := rabbitTarget(t)
	consumer, gate := h.channel(), newRabbitGate(h, false)
	consumer.autoDeleteQueue("events")
	deliveries := consumer.consume("events")
	wait.For(t, "the statistics show the consumer", func() bool { return strings.Contains(h.api("GET", "consumers/VHOST", ""), "connection_name") })

	gate.args = append(gate.args, "--allow-risk")
	cutOver := gate.startUntil(n, []string{"GET /api/consumers"})
	h.permit("guest", ".*", ".*")
	producer := h.channel()
	producer.publish("", "events", "late")
	gate.resume()

	require.Regexp(t, "events.*its 1 messages", cutOver.waitExit(4))
	wait.For(t, "the producer is closed", producer.IsClosed)
	require.NoError(t, wait.Receive(t, "the message", deliveries).Ack(false))
	n.migrate(0, gate.args...)
	wait.For(t, "the consumer is closed", consumer.IsClosed)
}

// A consumer reconnects to the frozen broker, and acknowledges nothing.
func rabbitReconnect(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	source, gate := h.channel(), newRabbitGate(h, false)
	source.queue("held", nil)
	source.publish("", "held", "a", "b")
	source.consume("held")
	lockOut := func() command {
		cutOver := gate.startUntil(n, rabbitDraining)
		wait.Receive(t, "a delivery after the reconnect", h.channel().consume("held"))
		gate.await([]string{"PUT /api/vhost-limits"})
		gate.resume()
		gate.waitReached(cutOver)
		_, err := amqp.Dial(h.url("amqp", h.Addrs[0]))
		require.Error(t, err, "it cannot reconnect again")
		return cutOver
	}

	h.api("PUT", "vhost-limits/VHOST/max-connections", `{"value": 77}`)
	lockOut().Kill()
	gate.resume()
	n.migrate(0, h.args("--abort")...)
	require.Contains(t, h.api("GET", "vhost-limits/VHOST", ""), `"max-connections":77`)

	h.api("DELETE", "vhost-limits/VHOST/max-connections", "")
	lockOut().Kill()
	gate.resume()
	resumed := lockOut()
	gate.resume()
	resumed.waitExit(0)
	require.Equal(t, []string{"a", "b"}, moved.drain("held"))
	require.NotContains(t, h.api("GET", "vhost-limits/VHOST", ""), "max-connections")
}
