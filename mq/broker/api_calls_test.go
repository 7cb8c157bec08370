package broker_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	access "nekoq/services/access/api"
	audit "nekoq/services/audit/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// enableAuth enables authentication, creates the user alice with some rules, and returns her token. The
// node's client is then root.
func (n *node) enableAuth(rules ...string) string {
	call(n, &access.SetRole, &access.SetRoleRequest{Role: "alice", Rules: rules})
	tokens := map[string]string{}
	for _, user := range []string{"root", "alice"} {
		call(n, &access.SetUser, &access.SetUserRequest{User: user, Roles: &[]string{user}})
		tokens[user] = call(n, &access.CreateToken, &access.CreateTokenRequest{User: user}).Text
	}
	call(n, &access.Enable, &access.EnableRequest{})

	root := nodes.Connect(n.t, client.Config{Endpoints: []string{n.app.NativeAddr().String()}, Token: tokens["root"]})
	require.NoError(n.t, n.client.Close())
	n.client = root
	return tokens["alice"]
}

func TestTheFirstCallsDoNotRaceWithTheServersSubscription(t *testing.T) {
	t.Parallel()
	require.True(t, server.Find[*broker.Door](startNode(t, server.Deps{}, nil).app).RoutesAPIResponses())
}

func TestJetStreamCallsAreAuthorized(t *testing.T) {
	t.Parallel()
	n, ctx := startNode(t, server.Deps{}, nil), t.Context()
	n.makeQueue("payroll", "wages", api.QueueSpec{})
	token := n.enableAuth("allow * topic/shop*", "deny delete topic/shop", "allow * queue/shop*")
	js, err := jetstream.NewWithDomain(n.connect(nats.Token(token)), broker.Domain, patientAPI)
	require.NoError(t, err)

	// Permissions on a prefix let her create what she needs and use it immediately.
	_, err = js.Stream(ctx, "shop")
	require.ErrorIs(t, err, jetstream.ErrStreamNotFound)
	_, err = js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "shop"})
	require.NoError(t, err)
	work, err := js.CreateOrUpdateConsumer(ctx, "shop", jetstream.ConsumerConfig{Durable: "shop-work"})
	require.NoError(t, err)
	n.publish(js, &nats.Msg{Subject: "shop"})
	_, err = work.Next(jetstream.FetchMaxWait(wait.Timeout))
	require.NoError(t, err)

	// She can't lead another topic into a queue of hers, nor see it.
	_, err = js.CreateOrUpdateConsumer(ctx, "payroll", jetstream.ConsumerConfig{Durable: "shop-leak"})
	require.ErrorContains(t, err, "alice may not read topic/payroll")
	_, err = js.Stream(ctx, "payroll")
	require.ErrorContains(t, err, "alice may not read topic/payroll")
	for _, get := range []string{"STREAM.MSG.GET", "DIRECT.GET"} {
		response, err := js.Conn().Request("$JS.mq.API."+get+".payroll", []byte(`{"last_by_subj":">"}`), wait.Timeout)
		require.NoError(t, err)
		require.Contains(t, string(response.Data)+response.Header.Get("Description"), "alice may not read topic/payroll")
	}
	_, err = js.Consumer(ctx, "payroll", "wages")
	require.ErrorContains(t, err, "alice may not read queue/wages")
	require.ErrorContains(t, js.DeleteConsumer(ctx, "shop", "wages"), "alice may not admin queue/wages")
	require.ErrorContains(t, js.DeleteStream(ctx, "shop"), "denied by deny delete topic/shop")
	var listed []string
	for name := range js.StreamNames(ctx).Name() {
		listed = append(listed, name)
	}
	require.Equal(t, []string{"shop"}, listed)

	made := call(n, &audit.List, &audit.ListRequest{Filter: audit.Filter{Kind: "queue", Action: "create", Door: "nats"}}).Lines
	require.Len(t, made, 1)
	require.Equal(t, []string{"alice", "shop-work", "127.0.0.1"}, []string{made[0].Who, made[0].Name, made[0].From})
}

func TestTheSenderOfACallCannotBeForged(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{Auth: secretFor("ann")}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "secret"})
	ann, err := n.connect(nats.UserInfo("ann", "")).GetClientID()
	require.NoError(t, err)
	forged := fmt.Sprintf(`Nats-Request-Info: {"id":%d,"user":"ann"}`, ann)

	for _, headers := range []string{
		forged + "\r\n\r\n",
		forged + "\r\n" + forged + "\r\n\r\n",
		"A: b\n" + forged + "\r\n\r\n",
		"A: b\n" + forged + "\r\n\r\nC: d\r\n\r\n",
		"A: b\n" + forged + "\r\nC: d\r\n",
	} {
		conn, err := net.Dial("tcp", n.app.NATSAddr().String())
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, conn.SetDeadline(time.Now().Add(wait.Timeout)))

		headers = "NATS/1.0\r\n" + headers
		_, err = fmt.Fprintf(conn, "CONNECT {\"user\":\"dan\",\"headers\":true}\r\nSUB _INBOX.a 1\r\nHPUB $JS.mq.API.STREAM.DELETE.secret _INBOX.a %d %[1]d\r\n%s\r\n", len(headers), headers)
		require.NoError(t, err)
		lines := bufio.NewScanner(conn)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "{") {
		}
		require.Contains(t, lines.Text(), `"error":`, "%q", headers)
	}
	call(n, &api.GetTopic, &api.GetTopicRequest{Topic: "secret"})
}

func TestTheServersOwnStreamsAreNotAudited(t *testing.T) {
	t.Parallel()
	addr := freeAddr(t)
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQTT.Listen = addr })
	connectDevice(t, addr)
	_, err := n.connect().Request("$JS.API.STREAM.CREATE.own", []byte(`{"name":"own"}`), wait.Timeout)
	require.NoError(t, err)

	list := func(name string) []audit.Line {
		return call(n, &audit.List, &audit.ListRequest{Filter: audit.Filter{Kind: "topic", Name: name}}).Lines
	}
	wait.For(t, "the audit has the client's stream", func() bool { return len(list("own")) > 0 })
	require.Len(t, list(""), 1)
}

// countsConfirmed denies NATS clients everything, and counts the denials that would cost a linearizable read.
type countsConfirmed struct{ atomic.Int64 }

func (c *countsConfirmed) Allow(ctx context.Context, p auth.Principal, _ auth.Action, _ auth.Resource) error {
	if p.Door != "nats" {
		return nil
	}
	if !auth.IsUnconfirmed(ctx) {
		c.Add(1)
	}
	return errs.New(errs.Forbidden, "no")
}

func TestAuthorizingAClientCostsOneLinearizableRead(t *testing.T) {
	t.Parallel()
	var reads countsConfirmed
	n := startNode(t, server.Deps{Auth: &reads}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})

	n.connect(nats.UserInfo("dan", ""))
	require.EqualValues(t, 1, reads.Load())
}
