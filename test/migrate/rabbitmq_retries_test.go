package migrate_test

import (
	"regexp"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

var emptiedQueue = regexp.MustCompile(`queue "([^"]+)".*--follow will empty it`)

// emptiedQueues returns the queues that a dry run names.
func (h rabbitHost) emptiedQueues(n target) (names []string) {
	for _, match := range emptiedQueue.FindAllStringSubmatch(n.migrate(0, h.args("--dry-run")...), -1) {
		names = append(names, match[1])
	}
	return names
}

// A retry queue moves with its worker, whether that consumes or polls.
func rabbitRetries(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	source, worker := h.channel(), h.channel()
	delay := func(target string) amqp.Table {
		return amqp.Table{"x-message-ttl": 3_600_000, "x-dead-letter-exchange": "amq.direct", "x-dead-letter-routing-key": target}
	}
	for name, args := range map[string]amqp.Table{
		"jobs": delay("failed"), "failed": nil, "retry": delay("jobs"), "first": nil, "polled": nil, "later": delay("polled"), "private.retry": delay("private"), "idle": nil,
	} {
		source.queue(name, args)
		source.bind("amq.direct", name, name)
	}
	h.api("PUT", "policies/VHOST/first", `{"pattern": "^first$", "definition": {"dead-letter-exchange": "", "dead-letter-routing-key": "retry"}}`)
	_, err := source.QueueDeclare("private", false, false, true /* exclusive */, false, nil)
	require.NoError(t, err)
	source.bind("amq.direct", "private", "private")
	waiting := []string{"retry", "first", "later", "private.retry"}
	for _, name := range append(waiting, "idle") {
		source.publish("", name, "a")
	}

	worker.consume("jobs")
	source.consume("failed")
	poll := func() {
		_, _, err := source.Get("polled", false)
		require.NoError(t, err)
	}
	wait.For(t, "the statistics show the polls", func() bool {
		poll()
		return regexp.MustCompile(`"get_empty":[1-9]`).MatchString(h.api("GET", "queues/VHOST/polled", ""))
	})
	require.Equal(t, []string{"idle"}, h.emptiedQueues(n))

	follow := n.start(h.args("--follow")...)
	n.waitMoved("idle", 1)
	follow.waitOutput("lag: 4 messages")
	for _, name := range waiting {
		require.Equal(t, 1, source.ready(name), name)
	}

	// The consumer of its dead letters stays behind.
	require.NoError(t, worker.Close())
	moved.consume("jobs")
	n.waitMoved("retry", 1)
	n.waitMoved("first", 1)

	_, _, err = moved.Get("polled", false)
	require.NoError(t, err)
	n.waitMoved("later", 1)

	// RabbitMQ may never count the last reads of a connection that has ended.
	wait.For(t, "the statistics show the command's read", func() bool {
		return regexp.MustCompile(`"get":[1-9]`).MatchString(h.api("GET", "queues/VHOST/idle", ""))
	})
	follow.Kill()
	require.Contains(t, h.emptiedQueues(n), "idle")
}
