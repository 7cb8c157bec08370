package broker_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/wait"
)

// scenarios are what the random calls of TestDifferentialJetStream cannot do: they let time run out, speak
// the protocol themselves, or reach a rare state. Each gets the name of a stream, and must pass on both peers.
var scenarios = map[string]func(p *peer, stream string){
	"slow-handler":      slowHandlerIsOneDeliveryBehind,
	"max-deliver":       lastDeliveryIsAnnouncedAndSettledLate,
	"delayed-nak":       ackEndsTheDelayOfANak,
	"drain":             drainedPullTakesNoMore,
	"queue-group":       pullReachesAQueueSubscription,
	"malformed-headers": malformedHeaderLineKeepsTheMessageID,
	"max-payload":       messageOfMaxPayloadIsReadable,
	"deleted-last":      deliverLastAfterTheLastMessageIsGone,
	"request":           requestGetsThePubAckAndTheReply,
	"two-filters":       messageOfTwoFiltersIsDeliveredOnce,
}

func TestDifferentialScenarios(t *testing.T) {
	t.Parallel()
	ours, theirs := startPeers(t)
	for name, scenario := range scenarios {
		for _, p := range []*peer{ours, theirs} {
			t.Run(name+" at "+p.prefix, func(t *testing.T) {
				p.t = t
				scenario(p, name)
			})
		}
	}
}

// createWorkQueue creates a workqueue stream with the consumer work.
func (p *peer) createWorkQueue(stream string, consumer object) {
	p.createStream(stream, object{"retention": "workqueue"})
	p.createConsumer(stream, "work", consumer)
}

func (p *peer) createStream(name string, config object) {
	config["name"] = name
	require.Nil(p.t, p.call("STREAM.CREATE."+name, config)["why"])
}

func (p *peer) createConsumer(stream, name string, config object) (info object) {
	config["durable_name"], config["ack_policy"] = name, "explicit"
	info = p.call("CONSUMER.CREATE."+stream+"."+name, object{"stream_name": stream, "config": config})
	require.Nil(p.t, info["why"])
	return info
}

// deleteMessage deletes the nth message that was published to a stream.
func (p *peer) deleteMessage(stream string, n int) {
	require.Nil(p.t, p.call("STREAM.MSG.DELETE."+stream, object{"seq": p.sequences[stream][n-1], "no_erase": true})["why"])
}

func (p *peer) pullOne(stream string) *nats.Msg {
	messages, status := p.pull(stream, "work", object{"batch": 1})
	require.Empty(p.t, status)
	return messages[0]
}

func (p *peer) awaitStored(stream string, messages float64) {
	wait.For(p.t, fmt.Sprint("the stream has ", messages), func() bool {
		return p.call("STREAM.INFO."+stream, nil)["state"].(object)["messages"] == messages
	})
}

func slowHandlerIsOneDeliveryBehind(p *peer, s string) {
	p.createWorkQueue(s, object{"ack_wait": 20 * time.Millisecond})
	for _, verb := range []string{"+ACK", "+TERM"} {
		first, second := p.deliverOne(s), p.pullOne(s)
		require.True(p.t, p.settle(first, verb))
		p.awaitStored(s, 0)
		require.True(p.t, p.settle(second, "+ACK"), "a duplicate is confirmed too")
	}
}

func lastDeliveryIsAnnouncedAndSettledLate(p *peer, s string) {
	p.createWorkQueue(s, object{"ack_wait": 1500 * time.Millisecond, "max_deliver": 2}) // the last delivery must be sent within it
	advisories := subscribe(p.t, p.nc, natsserver.JSAdvisoryConsumerMaxDeliveryExceedPre+"."+s+".work", "")
	first := p.deliverOne(s)
	p.pullOne(s)
	waiting := subscribe(p.t, p.nc, p.nc.NewInbox(), "") // JetStream notices only when it could deliver again
	require.NoError(p.t, p.nc.PublishRequest(p.prefix+"CONSUMER.MSG.NEXT."+s+".work", waiting.Subject, nil))

	var advisory object
	require.NoError(p.t, json.Unmarshal(next(p.t, advisories).Data, &advisory))
	require.Equal(p.t, object{
		"type": natsserver.JSConsumerDeliveryExceededAdvisoryType, "stream": s, "consumer": "work",
		"stream_seq": float64(p.sequences[s][0]), "deliveries": 2.0,
	}, pick(advisory, "type", "stream", "consumer", "stream_seq", "deliveries"))

	p.awaitStored(s, 1)
	require.True(p.t, p.settle(first, "+ACK"))
	p.awaitStored(s, 0)
}

func ackEndsTheDelayOfANak(p *peer, s string) {
	p.createWorkQueue(s, object{"ack_wait": time.Hour})
	m := p.deliverOne(s)
	require.True(p.t, p.settle(m, "-NAK 1h"))
	require.True(p.t, p.settle(m, "+ACK"))
	p.awaitStored(s, 0)
}

// Only a filter makes JetStream look for the last message that is still there.
func deliverLastAfterTheLastMessageIsGone(p *peer, s string) {
	p.createStream(s, object{"subjects": []string{s + ".*"}})
	for range 3 {
		p.publish(&nats.Msg{Subject: s + ".a"})
	}
	require.EqualValues(p.t, 1, p.createConsumer(s, "early", object{"deliver_policy": "last"})["num_pending"])
	p.deleteMessage(s, 3)

	require.EqualValues(p.t, 1, p.createConsumer(s, "filtered", object{"deliver_policy": "last", "filter_subject": s + ".a"})["num_pending"])
	require.EqualValues(p.t, 0, p.createConsumer(s, "wildcard", object{"deliver_policy": "last", "filter_subject": ">"})["num_pending"])
	require.EqualValues(p.t, 0, p.createConsumer(s, "work", object{"deliver_policy": "last"})["num_pending"])
	p.publish(&nats.Msg{Subject: s + ".a"})
	require.Contains(p.t, p.describe(p.pullOne(s)), "message 4 of")
}

func messageOfTwoFiltersIsDeliveredOnce(p *peer, s string) {
	p.createStream(s, object{"subjects": []string{s + ".*"}})
	p.publish(&nats.Msg{Subject: s + ".a"})
	p.createConsumer(s, "work", object{"filter_subjects": []string{"*.a", s + ".*"}})
	p.publish(&nats.Msg{Subject: s + ".a"})
	p.publish(&nats.Msg{Subject: s + ".b"})

	for n := 1; n <= 3; n++ {
		require.Contains(p.t, p.describe(p.pullOne(s)), fmt.Sprintf("message %d of", n))
	}
}

func drainedPullTakesNoMore(p *peer, s string) {
	p.createWorkQueue(s, object{"ack_wait": time.Hour, "max_deliver": 1})
	sub := subscribe(p.t, p.nc, p.nc.NewInbox(), "")
	require.NoError(p.t, p.nc.PublishRequest(p.prefix+"CONSUMER.MSG.NEXT."+s+".work", sub.Subject, []byte("100")))
	p.publish(&nats.Msg{Subject: s})
	next(p.t, sub)
	require.NoError(p.t, sub.Unsubscribe())
	wait.For(p.t, "no pull waits", func() bool { return p.call("CONSUMER.INFO."+s+".work", nil)["num_waiting"] == 0.0 })

	require.Contains(p.t, p.describe(p.deliverOne(s)), "message 2 of drain.work, delivery 2, attempt 1, 0 pending")
}

// The batch is larger than the buffers between the node and a client that does not read.
func TestDrainReturnsTheUnsentRestOfABatch(t *testing.T) {
	t.Parallel()
	const all = 100
	p := startPeer(t, "$JS.mq.API.")
	p.createWorkQueue("scans", object{"ack_wait": time.Hour, "max_deliver": 1})
	for range all {
		p.publish(&nats.Msg{Subject: "scans", Data: make([]byte, 128<<10)})
	}

	c, received := p.node.dialRaw(`{"verbose":false,"headers":true}`), 0
	c.send("SUB _INBOX.a 1", "PUB $JS.mq.API.CONSUMER.MSG.NEXT.scans.work _INBOX.a 3", "100")
	for line := c.next(); line != "PONG"; line = c.next() {
		if received == 0 {
			c.send("UNSUB 1", "PING")
		}
		c.next()
		received++
	}
	wait.For(t, "the pull ends", func() bool { return !p.node.door().HasPulls() })

	info := p.call("CONSUMER.INFO.scans.work", nil)
	require.EqualValues(t, received, info["num_ack_pending"])
	if received < all {
		want := fmt.Sprintf("message %d of scans.work, delivery %[1]d, attempt 1, %d pending", received+1, all-received-1)
		require.True(t, strings.HasSuffix(p.describe(p.pullOne("scans")), want), want)
	}
}

func pullReachesAQueueSubscription(p *peer, s string) {
	p.createWorkQueue(s, object{"ack_wait": time.Hour})
	for _, inbox := range []string{"_INBOX.shared", "shared"} {
		member := subscribe(p.t, p.node.connect(), inbox, "workers")
		p.publish(&nats.Msg{Subject: s, Data: []byte(inbox)})
		wait.For(p.t, "the consumer has the message", func() bool { // nats-server tells it after the PubAck
			return p.call("CONSUMER.INFO."+s+".work", nil)["num_pending"] == 1.0
		})
		require.NoError(p.t, p.nc.PublishRequest(p.prefix+"CONSUMER.MSG.NEXT."+s+".work", inbox, []byte(`{"batch":2,"no_wait":true}`)))

		m := next(p.t, member)
		require.Equal(p.t, []string{s, inbox}, []string{m.Subject, string(m.Data)})
		require.NotEmpty(p.t, next(p.t, member).Header.Get("Status"))
		require.True(p.t, p.settle(m, "+ACK"))
	}
	p.awaitStored(s, 0)
}

func requestGetsThePubAckAndTheReply(p *peer, s string) {
	p.createWorkQueue(s, object{})
	requests, replies := subscribe(p.t, p.node.connect(), s, ""), subscribe(p.t, p.nc, "_INBOX.replies", "")
	require.NoError(p.t, p.nc.PublishRequest(s, replies.Subject, nil))

	require.Contains(p.t, string(next(p.t, replies).Data), `"seq":`)
	require.NoError(p.t, next(p.t, requests).Respond([]byte("reply")))
	require.Equal(p.t, "reply", string(next(p.t, replies).Data))
}

func malformedHeaderLineKeepsTheMessageID(p *peer, s string) {
	p.createWorkQueue(s, object{})
	c := p.node.dialRaw(`{"verbose":false,"headers":true}`)
	c.send("SUB _INBOX." + s + " 1")

	for _, path := range []string{"direct", "routed"} {
		for i, block := range []string{"NATS/1.0\r\nbroken\r\n%s\r\n\r\n", "NATS/1.0\r\n\r\n%s\r\n\r\n", "HTTP/1.1\r\n%s\r\n\r\n", "NATS/1.0\r\n%s\r\n"} {
			headers := fmt.Sprintf(block, fmt.Sprint("Nats-Msg-Id: ", path, i))
			for _, duplicate := range []bool{false, true} {
				c.send(fmt.Sprintf("HPUB %s _INBOX.%[1]s %d %d", s, len(headers), len(headers)+2), headers+"hi")
				c.expect("MSG .*")
				require.Equal(p.t, duplicate, strings.Contains(c.next(), "duplicate"), "%s %q", path, headers)
			}
		}

		subscriber := p.node.dialRaw(`{"verbose":false}`)
		subscriber.send("SUB "+s+" 1", "PING")
		subscriber.expect("PONG")
	}
	p.awaitStored(s, 8)
}

func messageOfMaxPayloadIsReadable(p *peer, s string) {
	p.createStream(s, object{"allow_direct": true})
	p.createConsumer(s, "work", object{})
	sub := subscribe(p.t, p.nc, "not-an-inbox", "")
	for _, header := range []nats.Header{nil, {nats.MsgIdHdr: {"a"}}} {
		m := &nats.Msg{Subject: s, Header: header}
		m.Data = make([]byte, int(p.nc.MaxPayload())-m.Size()+len(s))
		require.Nil(p.t, p.publish(m)["error"])

		require.NoError(p.t, p.nc.PublishRequest(p.prefix+"CONSUMER.MSG.NEXT."+s+".work", sub.Subject, nil))
		require.Equal(p.t, len(m.Data), len(next(p.t, sub).Data))

		stored := p.call("STREAM.MSG.GET."+s, object{"last_by_subj": s})
		require.Nil(p.t, stored["why"])
		require.Equal(p.t, base64.StdEncoding.EncodedLen(len(m.Data)), len(stored["message"].(object)["data"].(string)))

		direct, err := p.nc.Request(p.prefix+"DIRECT.GET."+s+"."+s, nil, wait.Timeout)
		require.NoError(p.t, err)
		require.Equal(p.t, len(m.Data), len(direct.Data))
		require.Equal(p.t, []string{s, header.Get(nats.MsgIdHdr)}, []string{direct.Header.Get(natsserver.JSStream), direct.Header.Get(nats.MsgIdHdr)})
	}
}

// NATS consumers get an event's content type twice, so this one outgrows max_payload after it was accepted.
func TestAMessageAboveMaxPayloadNeedsTheClientsOwnInbox(t *testing.T) {
	t.Parallel()
	p := startPeer(t, "$JS.mq.API.")
	p.createWorkQueue("big", object{"ack_wait": time.Hour, "max_deliver": 1})
	call(p.node, &api.Publish, publication("big", "a",
		api.Header{Name: "ce-specversion", Value: "1.0"}, api.Header{Name: "ce-id", Value: "1"},
		api.Header{Name: "ce-source", Value: "a"}, api.Header{Name: "ce-type", Value: "a"},
		api.Header{Name: "content-type", Value: "text/" + strings.Repeat("a", 700<<10)}))

	sub := subscribe(t, p.nc, "not-an-inbox", "")
	reject := func(call, body string) *nats.Msg {
		require.NoError(t, p.nc.PublishRequest(p.prefix+call, sub.Subject, []byte(body)))
		return next(t, sub)
	}
	want := fmt.Sprintf("max_payload of %d.*_INBOX", p.nc.MaxPayload())
	require.Regexp(t, want, string(reject("STREAM.MSG.GET.big", `{"last_by_subj":"big.a"}`).Data))
	require.Regexp(t, want, reject("DIRECT.GET.big.big.a", "").Header.Get("Description"))
	require.Regexp(t, want, reject("CONSUMER.MSG.NEXT.big.work", "").Header.Get("Description"))

	require.Nil(t, p.call("STREAM.MSG.GET.big", object{"last_by_subj": "big.a"})["why"])
	direct, err := p.nc.Request(p.prefix+"DIRECT.GET.big.big.a", nil, wait.Timeout)
	require.NoError(t, err)
	for _, m := range []*nats.Msg{direct, p.pullOne("big")} {
		require.Equal(t, "a", string(m.Data))
		require.Greater(t, int64(m.Size()), p.nc.MaxPayload())
	}
}
