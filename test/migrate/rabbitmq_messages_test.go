package migrate_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

func rabbitGuideWithCelery(t *testing.T, h rabbitHost) {
	n, _ := rabbitTarget(t)
	modules, err := filepath.Abs("../amqp/testdata/python")
	require.NoError(t, err)
	python := func(broker string, args ...string) command {
		env := []string{"CELERY_BROKER_URL=pyamqp://" + broker, "PYTHONPATH=" + modules, "PYTHONDONTWRITEBYTECODE=1"}
		return n.startProgram(env, "/usr/bin/python3", append([]string{"-m"}, args...)...)
	}
	python(h.Addrs[0], "celery_orders", "0", "300").waitExit(0)

	g := n.guide("migrate-rabbitmq.md", "rabbit1:15672", h.Management, "admin:PASSWORD", "guest:guest")
	g.env = append(g.env, "NEKOQ_SOURCE_USER=guest:guest")
	require.Contains(t, g.next("--dry-run").waitExit(0), "300")

	follow := g.next("--follow")
	n.waitMoved("celery", 1)
	worker := python(n.Nodes[0].AMQP, "celery", "-A", "celery_orders", "worker", "--pool", "solo")
	worker.waitOutput("shipped 299;")
	require.NoError(t, follow.Signal(os.Interrupt))
	follow.waitExit(0)

	python(h.Addrs[0], "celery_orders", "300", "310").waitExit(0)
	g.next("--cut-over").waitExit(0)
	g.next("--verify").waitExit(0)
	require.False(t, h.channel().confirmed("", "celery", amqp.Publishing{}))
	python(n.Nodes[0].AMQP, "celery_orders", "310", "320").waitExit(0)
	worker.waitOutput("shipped 319;")

	var shipped []string
	for _, match := range regexp.MustCompile(`shipped (\d+);`).FindAllStringSubmatch(worker.Logs(), -1) {
		shipped = append(shipped, match[1])
	}
	require.Equal(t, numberedBodies(0, 320), shipped)

	g.next("permissions.json").waitExit(0)
	h.channel().publish("", "celery", "late")
	require.Regexp(t, "celery.*still in RabbitMQ", n.migrate(4, "rabbitmq", "http://"+h.Management, "--verify"))
}

func rabbitMessages(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	source := h.channel()
	source.exchange("gone", "fanout")
	for _, name := range []string{"typed", "reference"} {
		source.queue(name, amqp.Table{"x-max-priority": 9})
		source.bind("gone", "", name)
	}
	require.True(t, source.confirmed("gone", "key\xff", amqp.Publishing{
		ContentType: "a", ContentEncoding: "b", DeliveryMode: 2, Priority: 7, CorrelationId: "c", ReplyTo: "d", Expiration: "9000000",
		MessageId: "e", Timestamp: time.Unix(1e9, 0), Type: "f", UserId: "guest", AppId: "g", Body: make([]byte, 300_000),
		Headers: amqp.Table{"CC": []any{"reference"}, "t": amqp.Table{"i": int16(1), "d": amqp.Decimal{Scale: 1, Value: 5}, "b": []byte{0}, "v": nil}},
	}))
	want, _, err := source.Get("reference", true)
	require.NoError(t, err)
	require.NoError(t, source.ExchangeDelete("gone", false, false))

	source.queue("quorum", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 3})
	source.queue("single", amqp.Table{"x-queue-type": "quorum", "x-single-active-consumer": true})
	source.queue("unacknowledged", nil)
	source.autoDeleteQueue("temporary")
	backlogs := []string{"quorum", "single", "unacknowledged", "temporary"}
	for _, name := range backlogs {
		source.bind("amq.fanout", "", name)
	}
	source.publish("amq.fanout", "", numberedBodies(0, 600)...)
	wait.Receive(t, "a delivery", source.consume("unacknowledged"))

	// This message dies when the freeze closes its consumer.
	source.queue("dead", nil)
	source.queue("dying", amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	dying := source.consume("dying")
	source.publish("", "dying", "letter")
	wait.Receive(t, "a delivery", dying)

	n.migrate(0, h.cutOver()...)
	source = h.channel()
	for _, name := range backlogs {
		require.Equal(t, numberedBodies(0, 600), moved.drain(name), name)
		require.Zero(t, source.ready(name))
	}
	require.Equal(t, []string{"letter"}, moved.drain("dead"))
	require.Zero(t, moved.ready("reference"))

	moved.publish("", "typed", "of lower priority")
	got, _, err := moved.Get("typed", true)
	require.NoError(t, err)
	got.Acknowledger, got.DeliveryTag, got.MessageCount = want.Acknowledger, want.DeliveryTag, want.MessageCount
	require.Equal(t, want, got)
}

func rabbitFollow(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	source := h.channel()
	limits := map[string]amqp.Table{"few": {"x-max-length": 3}, "small": {"x-max-length-bytes": 3, "x-queue-type": "quorum", "x-delivery-limit": 3}}
	for name, limit := range limits {
		source.queue(name, limit)
		source.publish("", name, "2", "3", "4")
		moved.queue(name, limit)
		moved.publish("", name, "0", "1")
	}
	source.queue("busy", nil)
	source.bind("amq.direct", "busy", "busy")
	source.publish("", "busy", "a", "b")
	consumer := h.channel()
	require.NoError(t, consumer.Qos(1, 0, false))
	wait.Receive(t, "a delivery", consumer.consume("busy"))

	follow := n.start(h.args("--follow")...)
	follow.waitOutput("lag: 6 messages")
	for name := range limits {
		require.Equal(t, numberedBodies(0, 5), moved.take(name, 5), "a length limit drops nothing")
	}
	require.Zero(t, moved.ready("busy"))

	require.NoError(t, consumer.Close())
	n.waitMoved("busy", 2)
	require.Regexp(t, "in use.*stays in NekoQ", n.migrate(0, h.args("--abort")...))
	follow.waitExit(0)
	moved.publish("amq.direct", "busy", "c")
	require.Equal(t, []string{"a", "b", "c"}, moved.drain("busy"))
}

func rabbitOversized(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t, "mq.max_message_bytes=2048", "mq.max_publish_bytes=2048")
	source, large, fitting := h.channel(), strings.Repeat("x", 200_000), strings.Repeat("y", 1500)
	queues := map[string]amqp.Table{
		"classic": nil, "limited": {"x-queue-type": "quorum", "x-delivery-limit": 3}, "single": {"x-queue-type": "quorum", "x-single-active-consumer": true},
	}
	for name, args := range queues {
		source.queue(name, args)
		source.bind("amq.fanout", "", name)
	}
	rest := append([]string{fitting, fitting}, numberedBodies(0, 300)...)
	source.publish("amq.fanout", "", large)
	source.publish("amq.fanout", "", rest...)

	report := n.migrate(0, h.cutOver()...)
	source = h.channel()
	for name := range queues {
		require.Regexp(t, name+" #1.*raise mq.max_message_bytes", report)
		require.Equal(t, rest, moved.drain(name), name)
		require.Equal(t, []string{large}, source.take(name, 1), name)
	}
}

func rabbitDeliveryLimit(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t, "mq.max_message_bytes=2048", "mq.max_publish_bytes=2048")
	source, large := h.channel(), strings.Repeat("x", 3000)
	for name, limit := range map[string]int{"none": 0, "few": 3} {
		source.queue(name, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": limit})
		source.publish("", name, large, "small")
	}
	require.Regexp(t, "left.*none.*limit of 0 is below 3.*consumers empty it", n.migrate(0, h.args("--dry-run")...))

	// Each crash returns the large message.
	for _, want := range []string{"few #1", "few #1", "close to the delivery limit", "close to the delivery limit"} {
		wait.For(t, "the return", func() bool { return source.ready("few") > 0 })
		follow := n.start(h.args("--follow")...)
		follow.waitOutput(want)
		follow.Kill()
	}
	require.Equal(t, []string{"small"}, moved.take("few", 1))
	require.Equal(t, []string{large}, source.take("few", 1))
	require.Equal(t, 2, source.ready("none"))

	wait.Receive(t, "a delivery", source.consume("none"))
	require.Contains(t, n.migrate(4, h.cutOver()...), "stop them first")
}

// The producer shares the command's user, and its channel has cached the permission.
func rabbitUnderLoad(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	producer, result := h.channel(), make(chan int, 1)
	producer.queue("jobs", nil)
	go func() {
		sent := 0
		for range time.Tick(5 * time.Millisecond) {
			if !producer.confirmed("", "jobs", amqp.Publishing{Body: []byte(strconv.Itoa(sent))}) {
				break
			}
			sent++
		}
		result <- sent
	}()

	follow := n.start(h.args("--follow")...)
	n.waitMoved("jobs", 50)
	n.migrate(0, h.cutOver()...)
	follow.waitExit(0)

	confirmed := wait.Receive(t, "the end of the producer", result)
	require.Equal(t, numberedBodies(0, confirmed), moved.take("jobs", confirmed))
	require.Zero(t, h.channel().ready("jobs"))
}

// A consumer reconnects, but its end would delete an auto-delete queue with a message.
func rabbitStall(t *testing.T, h rabbitHost) {
	n, _ := rabbitTarget(t)
	source := h.channel()
	source.queue("held", amqp.Table{"x-queue-type": "quorum"})
	source.autoDeleteQueue("temporary")
	source.publish("", "temporary", "a")
	source.publish("", "held", "b")
	_, _, err := source.Get("temporary", false)
	require.NoError(t, err)
	wait.Receive(t, "a delivery", source.consume("held"))

	gate := newRabbitGate(h, false)
	cutOver := gate.startUntil(n, rabbitDraining)
	source = h.channel()
	for _, queue := range []string{"temporary", "held"} {
		wait.Receive(t, "a delivery after the reconnect", source.consume(queue))
	}
	gate.resume()

	report := cutOver.waitExit(4)
	require.Regexp(t, "held.*unacknowledged", report)
	h.requireWrite(".*")
}
