package broker_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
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
	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// addUser creates a user with rules of its own, and returns its token.
func (n *node) addUser(name string, rules ...string) string {
	call(n, &access.SetRole, &access.SetRoleRequest{Role: name, Rules: rules})
	call(n, &access.SetUser, &access.SetUserRequest{User: name, Roles: &[]string{name}})
	return call(n, &access.CreateToken, &access.CreateTokenRequest{User: name}).Text
}

func (n *node) rootToken() string {
	return call(n, &access.CreateToken, &access.CreateTokenRequest{User: "root"}).Text
}

// connectAs connects with a token and otherwise default options.
func connectAs(t testing.TB, url, token string, o ...nats.Option) *nats.Conn {
	t.Helper()
	quiet := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	var nc *nats.Conn
	wait.For(t, "the client is admitted", func() bool {
		var err error
		nc, err = dialNATS(url, append(o, nats.Token(token), quiet)...)
		return err == nil
	})
	t.Cleanup(nc.Close)
	return nc
}

// requireViolation checks that the server has rejected the client's last operation, which names a subject.
func requireViolation(t *testing.T, nc *nats.Conn, subject string) {
	t.Helper()
	require.NoError(t, nc.FlushTimeout(wait.Timeout))
	require.ErrorIs(t, nc.LastError(), nats.ErrPermissionViolation, subject)
	require.ErrorContains(t, nc.LastError(), subject+`"`)
}

func subscribe(t *testing.T, nc *nats.Conn, subject, group string) *nats.Subscription {
	t.Helper()
	sub, err := nc.QueueSubscribeSync(subject, group)
	require.NoError(t, err)
	require.NoError(t, nc.FlushTimeout(wait.Timeout))
	return sub
}

func next(t *testing.T, sub *nats.Subscription) *nats.Msg {
	t.Helper()
	m, err := sub.NextMsg(wait.Timeout)
	require.NoError(t, err)
	return m
}

func TestInboxesArePrivate(t *testing.T) {
	t.Parallel()
	web, mqtt := freeAddr(t), freeAddr(t)
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.WebSocket.Listen, cfg.MQTT.Listen = web, mqtt })
	n.makeQueue("pay", "pay", api.QueueSpec{})
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "calls", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
	tcp := n.app.NATSAddr().String()
	alice := connectAs(t, tcp, n.enableAuth("allow read,write topic/calls"))
	responder := n.addUser("responder", "allow read topic/calls")

	_, err := connectAs(t, tcp, responder).Subscribe("calls.ask", func(m *nats.Msg) { _ = m.Respond([]byte("private")) })
	require.NoError(t, err)
	wait.For(t, "alice gets a reply", func() bool { _, err := alice.Request("calls.ask", nil, wait.Timeout); return err == nil })
	inbox := alice.NewRespInbox()
	prefix := inbox[:strings.LastIndex(inbox, ".")]

	for _, token := range []string{n.addUser("guest"), responder, n.addUser("streams", "allow admin system/mq/*")} {
		for _, url := range []string{tcp, "ws://" + web} {
			other := connectAs(t, url, token)
			for _, group := range []string{"", "group"} {
				for _, subject := range []string{">", "_INBOX.>", "*.*.*", "_INBOX.*", "*.>", "_INBOX.*.*", "_INBOX_.>", "_INBOX_.alice.>", prefix + ".*", prefix + ".>", inbox} {
					subscribe(t, other, subject, group)
					requireViolation(t, other, subject)
				}
			}
		}
	}

	// Root may subscribe to everything, over MQTT too, and gets no replies by that.
	rootToken := n.rootToken()
	root := connectAs(t, tcp, rootToken)
	wide := []*nats.Subscription{subscribe(t, root, ">", ""), subscribe(t, root, "*.*.>", "odd..group")}
	conn, err := net.Dial("tcp", mqtt)
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(wait.Timeout)))
	d := &device{conn, t}
	require.Equal(t, "\x20\x02\x00\x00", d.exchange(0x10, mqttText("MQTT")+"\x04\xc2\x00\x3c"+mqttText("device")+mqttText("root")+mqttText(rootToken)))
	require.Equal(t, "\x90\x03"+packetID, d.exchange(0x82, packetID+mqttText("#")+"\x00"))

	_, err = alice.Request("calls.ask", nil, wait.Timeout)
	require.NoError(t, err)
	require.NoError(t, alice.Publish("calls.the.end", []byte("~")))
	for _, sub := range wide {
		for m := next(t, sub); m.Subject != "calls.the.end"; m = next(t, sub) {
			require.NotContains(t, m.Subject, "_INBOX")
		}
	}
	for heard, r := "", bufio.NewReader(conn); !strings.Contains(heard, "calls/the/end"); {
		heard, err = r.ReadString('~')
		require.NoError(t, err)
		require.NotContains(t, heard, "private")
	}

	// Nor can root have replies stored.
	js, err := jetstream.New(root, patientAPI)
	require.NoError(t, err)
	for _, subject := range []string{"_INBOX.>", "*.*.*", "_INBOX_.alice.x"} {
		_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "replies", Subjects: []string{subject}, NoAck: true})
		require.ErrorContains(t, err, "match no inbox")
	}
	_, err = client.Call(t.Context(), n.client, &api.SetTopic, &api.SetTopicRequest{Topic: "_INBOX"})
	require.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
}

func TestInboxesArePrivateInACluster(t *testing.T) {
	t.Parallel()
	nodes := startThree(t)
	token := nodes[0].enableAuth("allow read,write topic")
	guest := nodes[0].addUser("guest")
	for _, n := range nodes {
		wait.For(t, "authentication is on, and the nodes know each other", func() bool {
			nc, err := dialNATS(n.app.NATSAddr().String())
			nc.Close()
			return err != nil && server.Find[*broker.Door](n.app).InboxPeers() == len(nodes)
		})
	}

	alice := connectAs(t, nodes[0].app.NATSAddr().String(), token)
	subscribe(t, alice, "_INBOX.one.*", "")
	subscribe(t, alice, "_INBOX.two.1", "")
	wait.For(t, "the other node knows the subscriptions", func() bool { return server.Find[*broker.Door](nodes[1].app).HasInterest("_INBOX.two.1") })

	for _, subject := range []string{"_INBOX.one.*", "_INBOX.one.1", "_INBOX.two.1", "_INBOX.two.*", "_INBOX.two.>"} {
		other := connectAs(t, nodes[1].app.NATSAddr().String(), guest)
		subscribe(t, other, subject, "")
		requireViolation(t, other, subject)
	}
	other := connectAs(t, nodes[1].app.NATSAddr().String(), guest)
	require.NoError(t, other.PublishRequest("$JS.API.INFO", "_INBOX.one.1", nil))
	requireViolation(t, other, "_INBOX.one.1")

	// The same user may, as when it reconnects to another node. Once it has left, everybody may.
	again := connectAs(t, nodes[1].app.NATSAddr().String(), token)
	subscribe(t, again, "_INBOX.one.*", "")
	require.NoError(t, again.LastError())
	alice.Close()
	again.Close()
	for _, n := range nodes {
		wait.For(t, "the claims have ended", func() bool { return server.Find[*broker.Door](n.app).ClaimedInboxes() == 0 })
	}

	// A random inbox waits for its user on every node.
	inbox := nats.NewInbox()
	alice = connectAs(t, nodes[0].app.NATSAddr().String(), token)
	subscribe(t, alice, inbox+".*", "")
	alice.Close()
	for _, n := range nodes {
		door := server.Find[*broker.Door](n.app)
		wait.For(t, "only the reservation remains", func() bool { return door.ClaimedInboxes() == 0 && door.ReservedInboxes() == 1 })
		for _, subject := range []string{inbox + ".*", inbox + ".1"} {
			other := connectAs(t, n.app.NATSAddr().String(), guest)
			subscribe(t, other, subject, "")
			requireViolation(t, other, subject)
		}
	}
	again = connectAs(t, nodes[2].app.NATSAddr().String(), token)
	subscribe(t, again, inbox+".*", "")
	require.NoError(t, again.LastError())
}

func TestTokensShareInboxesOnlyIfTheirRulesAreEqual(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	url, full := n.app.NATSAddr().String(), n.enableAuth("allow read,write topic")
	narrowed := func(rule string) string {
		return call(n, &access.CreateToken, &access.CreateTokenRequest{User: "alice", Rules: []string{rule}}).Text
	}
	first, second, other := narrowed("allow read topic/a"), narrowed("allow read topic/a"), narrowed("allow read topic/b")
	requireAllowed := func(token, subject string) {
		nc := connectAs(t, url, token)
		subscribe(t, nc, subject, "")
		require.NoError(t, nc.LastError(), subject)
	}

	for _, prefix := range []string{"_INBOX.", "_INBOX_.alice."} {
		requireAllowed(full, prefix+"full.*")
		requireAllowed(first, prefix+"narrow.*")
		requireAllowed(second, prefix+"narrow.*")
		for _, rest := range []string{"full.*", "full.1", "narrow.>", ">", "*.*"} {
			nc := connectAs(t, url, other)
			subscribe(t, nc, prefix+rest, "")
			requireViolation(t, nc, prefix+rest)
		}
	}
	requireAllowed(full, "_INBOX_.alice.>")
}

func TestQueueGroupsOfQueuesAreReserved(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "calls", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
	url, token := n.app.NATSAddr().String(), n.enableAuth("allow read topic/calls")

	for group, reserved := range map[string]bool{"nekoq": true, "mq.work.": true, "mq.work.audit": true, "mq.workers": false} {
		nc := connectAs(t, url, token)
		subscribe(t, nc, "calls.>", group)
		require.Equal(t, reserved, nc.LastError() != nil, group)
	}
}

func TestResponsesGoOnlyWhereTheClientMayPublish(t *testing.T) {
	t.Parallel()
	web := freeAddr(t)
	n, ctx := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.WebSocket.Listen = web }), t.Context()
	for _, log := range []string{"shop", "bank"} {
		call(n, &api.SetTopic, &api.SetTopicRequest{Topic: log, TopicSpec: api.TopicSpec{Kind: "log"}})
	}
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "calls", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
	n.makeQueue("orders", "work", api.QueueSpec{})
	tcp := n.app.NATSAddr().String()
	token := n.enableAuth("allow read,write topic/shop", "allow read,write topic/calls", "allow read,write queue/work", "allow read topic/bank")

	for _, url := range []string{tcp, "ws://" + web} {
		alice := connectAs(t, url, token)
		requests := []string{"shop.order", "calls.ask", "$JS.API.INFO", "$JS.mq.API.INFO", "$JS.mq.API.CONSUMER.MSG.NEXT.orders.work", "$JS.ACK.shop.c.1.1.1.1.0"}
		for i, subject := range requests {
			for _, reply := range []string{"bank.paid", "orders.new", "$MQTT.sess.a", "$KV.bucket.key"} {
				m := &nats.Msg{Subject: subject, Reply: fmt.Sprint(reply, i), Data: []byte("1")}
				if i%2 == 0 {
					m.Header = nats.Header{"A": {"b"}}
				}
				require.NoError(t, alice.PublishMsg(m))
				requireViolation(t, alice, m.Reply)
			}
		}

		js, err := jetstream.New(alice, patientAPI)
		require.NoError(t, err)
		_, err = js.CreatePushConsumer(ctx, "shop", jetstream.ConsumerConfig{DeliverSubject: "bank.paid"})
		require.ErrorContains(t, err, `deliver_subject: alice may not publish to "bank.paid"`)

		own := subscribe(t, alice, "calls.reply", "")
		require.NoError(t, alice.PublishRequest("shop.order", own.Subject, nil))
		require.Contains(t, string(next(t, own).Data), `"stream":"shop"`)
	}

	maker := connectAs(t, tcp, n.addUser("maker", "allow read,write,admin topic"))
	for request, field := range map[string]string{
		`{"name":"shop","republish":{"dest":"$MQTT.sess.a"}}`:                       "republish.dest",
		`{"name":"shop","republish":{"src":"shop.*","dest":"{{wildcard(1)}}"}}`:     "republish.dest",
		`{"name":"shop","subjects":["$KV.>"]}`:                                      "subjects",
		`{"name":"shop","sources":[{"external":{"api":"other"}}]}`:                  "external.api",
		`{"name":"shop","mirror":{"consumer":{"deliver_subject":"_INBOX.a"}}}`:      "consumer.deliver_subject",
		`{"name":"shop"} {"name":"shop","republish":{"dest":"$MQTT.sess.another"}}`: "invalid JSON",
	} {
		response, err := maker.Request("$JS.API.STREAM.UPDATE.shop", []byte(request), wait.Timeout)
		require.NoError(t, err)
		require.Contains(t, string(response.Data), field+":")
	}

	native := nodes.Connect(t, client.Config{Endpoints: []string{n.app.NativeAddr().String()}, Token: token})
	for reply, code := range map[string]errs.Code{"bank.paid": errs.Forbidden, "_INBOX.a 0\r\n": errs.InvalidArgument} {
		_, err := client.Call(ctx, native, &api.Publish, &api.PublishRequest{Topic: "calls", Messages: []api.NewMessage{{ReplyTo: reply}}})
		require.Equal(t, code, errs.CodeOf(err), reply)
	}
	require.Empty(t, call(n, &api.ReadLog, &api.LogRequest{Topic: "bank"}).Messages)
}

func TestDefaultClientsWorkBehindTheFilter(t *testing.T) {
	t.Parallel()
	web := freeAddr(t)
	n, ctx := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.WebSocket.Listen = web }), t.Context()
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	tcp, token := n.app.NATSAddr().String(), n.enableAuth("allow read,write topic/events")
	large := bytes.Repeat([]byte("SUB > 1\r\n"), 20_000)

	for i, nc := range []*nats.Conn{
		connectAs(t, tcp, token), connectAs(t, "ws://"+web, token), connectAs(t, tcp, token, nats.UseOldRequestStyle()),
		connectAs(t, tcp, token, nats.CustomInboxPrefix("_INBOX_.alice")), connectAs(t, tcp, token, nats.CustomInboxPrefix("_INBOX.shop")),
		connectAs(t, tcp, n.rootToken(), nats.CustomInboxPrefix("elsewhere")),
	} {
		subject := fmt.Sprint("events.", i)
		legacy, err := nc.JetStream(nats.MaxWait(wait.Timeout))
		require.NoError(t, err)
		_, err = legacy.Publish(subject, large)
		require.NoError(t, err)

		for _, o := range []nats.SubOpt{nats.AckExplicit(), nats.OrderedConsumer()} {
			push, err := legacy.SubscribeSync(subject, nats.BindStream("events"), o)
			require.NoError(t, err)
			require.Equal(t, large, next(t, push).Data)
		}

		js, err := jetstream.New(nc, patientAPI)
		require.NoError(t, err)
		pull, err := js.CreateConsumer(ctx, "events", jetstream.ConsumerConfig{FilterSubject: subject})
		require.NoError(t, err)
		m, err := pull.Next(jetstream.FetchMaxWait(wait.Timeout))
		require.NoError(t, err)
		require.NoError(t, m.DoubleAck(ctx))
		require.NoError(t, nc.LastError())
	}

	js, err := jetstream.New(connectAs(t, tcp, n.rootToken()), patientAPI)
	require.NoError(t, err)
	bucket, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "own"})
	require.NoError(t, err)
	_, err = bucket.PutString(ctx, "key", "value")
	require.NoError(t, err)
	keys, err := bucket.Keys(ctx)
	require.NoError(t, err)
	require.Equal(t, []string{"key"}, keys)
}

// The filter and the server must agree on every line, however it is written.
func TestUnusualLinesDoNotPassTheFilter(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	connect := fmt.Sprintf("CONNECT {\"verbose\":false,\"auth_token\":%q}\r\n", n.enableAuth())

	for lines, want := range map[string]string{
		"sub\t_INBOX.>  1\n":                        "Permissions Violation",
		"pUb $JS.API.INFO\tbank.paid 0\n\r\n":       "Permissions Violation",
		"SUB _INB\rOX.> 1\r\n":                      "Unknown Protocol Operation",
		"SUB \n_INBOX.> 1\r\n":                      "Unknown Protocol Operation",
		"PUB $JS.API.INFO 1x\r\n":                   "Unknown Protocol Operation",
		connect:                                     "Unknown Protocol Operation",
		"SUB " + strings.Repeat("a", 5000) + " 1\n": "maximum control line exceeded",
	} {
		conn, err := net.Dial("tcp", n.app.NATSAddr().String())
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, conn.SetDeadline(time.Now().Add(wait.Timeout)))
		_, err = io.WriteString(conn, connect+lines)
		require.NoError(t, err)

		response := bufio.NewScanner(conn)
		for response.Scan() && !strings.HasPrefix(response.Text(), "-ERR") {
		}
		require.Contains(t, response.Text(), want, "%.40q", lines)
	}
}

func TestReaderOfATopicGetsNothingElse(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("pay", "pay", api.QueueSpec{})
	rules := []string{"allow read topic/pay"}
	for _, log := range []string{"NEXT", "CREATE", "mq", "bank"} {
		call(n, &api.SetTopic, &api.SetTopicRequest{Topic: log, TopicSpec: api.TopicSpec{Kind: "log"}})
		if log != "bank" {
			rules = append(rules, "allow read topic/"+log)
		}
	}
	n.enableAuth("allow read topic/pay")
	reader := connectAs(t, n.app.NATSAddr().String(), n.addUser("reader", rules...))

	for _, subject := range []string{
		"$JS.API.CONSUMER.MSG.NEXT.bank.audit", "$JS.API.CONSUMER.DURABLE.CREATE.bank.audit", "$JS.ACK.mq.x.pay.pay.1.1.1.1.0.receipt",
	} {
		require.NoError(t, reader.Publish(subject, []byte("{}")))
		requireViolation(t, reader, subject)
	}
	subscribe(t, reader, "pay.>", "nekoq")
	requireViolation(t, reader, "pay.>")
}
