package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
)

func TestCommandsStayInTheirVirtualHost(t *testing.T) {
	s := mqTerminal(t)
	inHost := func(args ...string) string { return s.mq("", append(args, "--vhost", "a/b")...) }
	for _, list := range []string{"queues", "topics", "bindings", "delayed", "webhooks", "lag"} {
		require.Equal(t, exit.NotFound, s.run("", "mq", list, "--vhost", "a/b").code, list)
	}
	s.mq("", "vhosts", "create", "a/b", "--tags", "test")
	require.Regexp(t, `a/b +classic +test +Staging`, s.mq("", "vhosts", "update", "a/b", "--description", "Staging"))

	inHost("topics", "create", "orders", "--alternate", "amq.fanout")
	inHost("queues", "create", "mail")
	inHost("bind", "orders", "mail")
	inHost("pub", "orders", "staged", "-k", "order.a")
	s.mq("", "pub", "orders", "live", "-k", "order.a")
	require.Regexp(t, `\norders +mail`, inHost("bindings", "--queue", "mail"))
	require.Regexp(t, `\nmail `, inHost("queues"))
	require.NotContains(t, s.mq("", "queues", "-o", "json"), "amq.vhost")
	require.Equal(t, "staged\n", inHost("sub", "mail", "-n", "1", "--raw"))
	require.Contains(t, s.run("", "mq", "mqtt", "status", "--vhost", "a/b").errOut, "leave the flag out")
	require.Contains(t, s.run("", "mq", "definitions", "export", "--vhost", "a/b").errOut, "omits 3 definitions")
	require.Contains(t, s.run(strings.Repeat(" ", 33<<20), "mq", "definitions", "import", "-").errOut, "limit of 10485760 bytes")

	inHost("purge", "mail")
	s.mq("", "vhosts", "delete", "a/b")
	require.Equal(t, "live\n", s.mq("", "sub", "mail", "-n", "1", "--raw"))
}
