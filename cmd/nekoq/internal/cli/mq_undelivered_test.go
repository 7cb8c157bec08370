package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	mqapi "nekoq/mq/api"
)

// publishedID publishes a message and returns its ID.
func (s *terminal) publishedID(args ...string) string {
	s.t.Helper()
	return strings.TrimSpace(strings.TrimPrefix(s.mq("", append([]string{"pub"}, args...)...), "id "))
}

// failNext receives a message of the queue mail, and asks for a retry after the back-off.
func (s *terminal) failNext(reason string) {
	s.t.Helper()
	taken, err := s.c.MQ().Take(s.t.Context(), client.TakeMessages{Queue: "mail"})
	require.NoError(s.t, err)
	_, err = s.c.MQ().Settle(s.t.Context(),
		client.SettleMessages{Queue: "mail", Action: mqapi.Retry, Receipts: []string{taken[0].Receipt}, Delay: -1, Reason: reason})
	require.NoError(s.t, err)
}

// These are the situations of the runbook "My message was not delivered". stage returns the ID of the message.
func TestPeekNamesWhyAMessageWasNotDelivered(t *testing.T) {
	for name, c := range map[string]struct {
		stage func(s *terminal) string
		want  string
	}{
		"no binding matches": {
			func(s *terminal) string { return s.publishedID("orders", "x", "-k", "orders.created") },
			`1 message of topic orders matched no binding, .* key "orders.created"; this queue is bound to "order.\*"`,
		},
		"the queue is paused": {
			func(s *terminal) string {
				s.mq("", "queues", "pause", "mail")
				return s.publishedID("--queue", "mail", "x")
			},
			`the queue is paused`,
		},
		"an ordering key is blocked": {
			func(s *terminal) string {
				s.mq("", "topics", "update", "orders", "--order-by", "key")
				s.publishedID("orders", "first", "-k", "order.a")
				s.failNext("no route")
				return s.publishedID("orders", "second", "-k", "order.a")
			},
			`blocked by \d+-0`,
		},
		"a retry is pending": {
			func(s *terminal) string {
				id := s.publishedID("--queue", "mail", "x")
				s.failNext("no route")
				return id
			},
			`(?s)retrying.*delivery 2 in (1h|59m).*no route`,
		},
		"a handler hangs": {
			func(s *terminal) string {
				id := s.publishedID("--queue", "mail", "x")
				s.mq("", "pull", "mail")
				return id
			},
			`(?s)running.*delivery 1, to nekoq-cli`,
		},
		"a limit dropped it": {
			func(s *terminal) string {
				s.mq("", "queues", "update", "mail", "--max-messages", "1", "--when-full", "drop_oldest")
				id := s.publishedID("--queue", "mail", "x")
				s.publishedID("--queue", "mail", "y")
				return id
			},
			`1 message dropped \(queue_full\), .*: the queue was full`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := mqTerminal(t)
			id := c.stage(s)
			for _, args := range [][]string{{"mq", "peek", "mail"}, {"mq", "peek", "mail", id}} {
				r := s.run("", args...)
				require.Regexp(t, c.want, r.out+r.errOut, args)
			}
		})
	}
}

func TestRetryAndRejectTakeIDs(t *testing.T) {
	s := mqTerminal(t)
	id := s.publishedID("--queue", "mail", "x")
	s.failNext("no route")

	require.Equal(t, "1 message ready\n", s.mq("", "retry", "mail", id))
	r := s.run("", "mq", "reject", "mail", id, "1-0", "--reason", "given up")
	require.Equal(t, exit.NotFound, r.code)
	require.Contains(t, r.out, "1 message rejected\nskipped: message 1-0 not found")
	require.Regexp(t, `dead .* given up, after 1 delivery +no route`, s.mq("", "peek", "mail", "--state", "dead"))
	require.Contains(t, s.run("", "mq", "peek", "mail").errOut, "not listed: 0 delayed, 1 dead")
	require.Contains(t, s.run("", "mq", "purge", "mail").errOut, "kept: 0 running, 0 delayed, 1 dead")

	require.Contains(t, s.run("", "mq", "retry", "mail", id, "--delay", "1m").errOut, "apply only to receipts")
	require.Contains(t, s.run("", "mq", "retry", "mail", id, "a-receipt").errOut, "give receipts alone")
	require.Contains(t, s.run("", "mq", "peek", "mail", "--state", "held").errOut, "running")
}
