package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/configs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestPurgeOfAnEventLog(t *testing.T) {
	n := nodes.Local(t, func(c *configs.Config) { c.NATS.Listen = loopback.Addr(t) })
	s := &terminal{t, n.Client(), n.App}
	awaitWords := func(want string, args ...string) {
		wait.For(t, want, func() bool { return strings.Contains(strings.Join(strings.Fields(s.run("", args...).out), " "), want) })
	}

	s.mq("", "topics", "create", "clicks", "--kind", "log")
	s.mq("", "pub", "clicks", strings.Repeat("x", 100<<10))
	awaitWords("clicks at_least_once log - 1 100 KiB", "mq", "topics")
	awaitWords("100 KiB event log clicks", "cluster", "disk")

	require.Equal(t, exit.NotFound, s.run("", "mq", "purge", "clicks", "--group", "typo").code)
	require.Equal(t, "1 message deleted\n", s.mq("", "purge", "clicks"))
	awaitWords("clicks at_least_once log - 0 0 bytes", "mq", "topics")
	awaitWords("purged topic clicks", "audit")

	// A queue of the same name comes first.
	s.mq("", "pub", "clicks", "x")
	s.mq("", "queues", "create", "clicks")
	require.Equal(t, "0 messages deleted\n", s.mq("", "purge", "clicks"))
	require.Equal(t, "1 message deleted\n", s.mq("", "purge", "clicks", "--log"))

	s.mq("", "topics", "create", "orders")
	require.Equal(t, exit.NotFound, s.run("", "mq", "purge", "orders").code)
	require.Contains(t, s.run("", "mq", "purge", "orders", "--log").errOut, "is not an event log")
}

func TestPublishToAnAtMostOnceTopicCountsItsMessages(t *testing.T) {
	n := nodes.Local(t, func(c *configs.Config) { c.NATS.Listen = loopback.Addr(t) })
	s := &terminal{t, n.Client(), n.App}
	s.mq("", "topics", "create", "ticks", "--level", "at_most_once")
	require.Equal(t, "2 messages sent\n", s.mq("a\nb\n", "pub", "ticks", "--lines"))
}
