package cli

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	node "nekoq/server"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestMessagingFiguresMatchAKnownState(t *testing.T) {
	clock := fakeclock.New(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))
	n := nodes.New(t, nodes.Config(t), node.Deps{Clock: clock}).Start()
	s := &terminal{t, n.Client(), n.App}
	words := func(args ...string) string { return strings.Join(strings.Fields(s.mq("", args...)), " ") }
	s.mq("", "topics", "create", "orders")
	s.mq("", "queues", "create", "mail", "--ack-wait", "1h")
	s.mq("", "bind", "orders", "mail")
	require.Contains(t, words("queues"), "CONSUMERS IN/S DELIVER/S ACK/S BYTES STATE mail - 0 0 0 0 0 0 0 - 0 - - - 0 bytes active", "rates are unknown at first")

	s.mq(strings.Repeat("x\n", 9), "pub", "orders", "--lines")
	s.mq("", "pub", "orders", "later", "--delay", "1h")
	_, err := client.Call(t.Context(), s.c, &mqapi.Prepare, &mqapi.PublishRequest{Topic: "orders", Producer: "shop", Messages: make([]mqapi.NewMessage, 2)})
	require.NoError(t, err)
	taken, err := s.c.MQ().Take(t.Context(), client.TakeMessages{Queue: "mail", Max: 6, Member: "mailer"})
	require.NoError(t, err)
	s.mq("", "ack", "mail", taken[0].Receipt)
	_, err = client.Call(t.Context(), s.c, &mqapi.Settle, &mqapi.SettleRequest{Queue: "mail", Action: mqapi.Reject, Receipts: []string{taken[1].Receipt}})
	require.NoError(t, err)

	clock.Advance(5 * time.Second)
	wait.For(t, "the first rates", func() bool { return !strings.Contains(words("queues"), "- - -") })
	s.mq("", "pub", "orders", "urgent, but not the oldest", "--priority", "5")

	require.Contains(t, words("queues"), "mail - 4 4 0 0 1 2 1 - 1 2.0 1.2 0.2")
	require.Contains(t, words("lag"), "mail - 4 4 0 0 1 2 1 0 2030-01-01T00:00:00Z 1 active 1 2.0 1.2 0.2")
	require.Regexp(t, `NAME - native 127\.[\d.]+:\d+ \S+ 4 mailer$`, words("consumers", "mail"))

	resp, err := http.Get(n.URL("/metrics"))
	require.NoError(t, err)
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	for name, want := range map[string]string{
		"waiting": "4", "held": "4", "delayed": "1", "prepared": "2", "dead": "1", "consumers": "1", "oldest_seconds": "5", "oldest_due_seconds": "5",
		"published_total": "11", "delivered_total": "6", "acked_total": "1", "expired_total": "0", "dropped_total": "0",
	} {
		require.Contains(t, string(metrics), "nekoq_mq_"+name+`{group="",queue="mail"} `+want+"\n")
	}
	for state, want := range map[string]string{"ready": "4", "running": "4", "retrying": "0", "blocked": "0", "delayed": "1", "dead": "1"} {
		require.Contains(t, string(metrics), `nekoq_mq_messages{group="",queue="mail",state="`+state+`"} `+want+"\n")
	}
}
