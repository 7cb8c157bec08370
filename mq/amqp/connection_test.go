package amqp_test

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/server"
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// ping checks that channel 1 is open, and has run all earlier methods.
func (r *rawClient) ping() {
	r.t.Helper()
	r.send(1, &frame.ChannelFlow{Active: true})
	expect[*frame.ChannelFlowOk](r)
}

func publishOfSize(queue string, size int) *frame.BasicPublish {
	return &frame.BasicPublish{RoutingKey: queue, Content: frame.Content{Body: make([]byte, size)}}
}

// publishFrame is a basic.publish without its content.
func publishFrame(channel uint16) []byte {
	return frame.AppendFrame(nil, frame.TypeMethod, channel, []byte("\x00\x3c\x00\x28\x00\x00\x00\x01q\x00"))
}

// announce is a basic.publish to the queue q without its body.
func announce(channel uint16, size uint64) []byte {
	return frame.AppendContentHeader(publishFrame(channel), channel, size, nil)
}

var heartbeatFrame = frame.AppendFrame(nil, frame.TypeHeartbeat, 0, nil)

func TestBadHandshakes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		r := b.rawSocket()
		r.write([]byte("GET / HTTP/1.1\r\n\r\n"))
		response, err := io.ReadAll(r.socket)
		require.NoError(t, err)
		require.Equal(t, frame.ProtocolHeader, string(response))

		for code, input := range map[frame.Code][]byte{
			frame.ConnectionForced: nil,
			frame.FrameError:       []byte("\x01\x00\x00\x00\x01\x00\x00"),
			frame.SyntaxError:      encodeMethods(0, &frame.ConnectionStartOk{Mechanism: "PLAIN"}),
			frame.CommandInvalid:   encodeMethods(0, &frame.ConnectionOpen{VirtualHost: "/"}),
			frame.UnexpectedFrame:  encodeMethods(1, &frame.ChannelOpen{}),
			frame.AccessRefused:    encodeMethods(0, &frame.ConnectionStartOk{Mechanism: "EXTERNAL"}),
		} {
			r := b.rawSocket()
			r.write(append([]byte(frame.ProtocolHeader), input...))
			expect[*frame.ConnectionStart](r)
			r.expectClose(code, "")
		}

		for text, tune := range map[string]frame.ConnectionTuneOk{
			"frame_max = 4095": {FrameMax: 4095}, "frame_max = 131073": {FrameMax: 131073},
			"channel_max = 2048": {ChannelMax: 2048}, "vhost shop not found": {},
		} {
			r := b.rawSocket().logIn(b.login())
			expect[*frame.ConnectionTune](r)
			r.send(0, &tune, &frame.ConnectionOpen{VirtualHost: "shop"})
			r.expectClose(frame.NotAllowed, text)
		}
	})
}

func TestBadFramesCloseOnlyTheirConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		bystander := b.raw()
		for _, c := range []struct {
			code  frame.Code
			text  string
			input []byte
		}{
			{501, "4294967295 bytes", []byte("\x01\x00\x01\xff\xff\xff\xff")},
			{501, "unknown frame type 9", frame.AppendFrame(nil, 9, 1, nil)},
			{501, "end marker", []byte("\x08\x00\x00\x00\x00\x00\x00\x00")},
			{501, "heartbeat", frame.AppendFrame(nil, frame.TypeHeartbeat, 1, nil)},
			{501, "unknown field type", encodeMethods(1, &frame.QueueDeclare{Arguments: content.Table("\x01aZ")})},
			{501, "properties", frame.AppendContentHeader(publishFrame(1), 1, 0, []byte("\x20\x00\x00\x00\x00\x01\x09"))},
			{501, "only 1 remain", frame.AppendFrame(announce(1, 1), frame.TypeBody, 1, []byte("ab"))},
			{501, "incomplete after 30s", []byte{1}},
			{501, "incomplete after 30s", announce(1, 1<<20)},
			{503, "basic.qos-ok", encodeMethods(1, &frame.BasicQosOk{})},
			{504, "expected 'channel.open'", encodeMethods(2, &frame.BasicQos{})},
			{504, "second 'channel.open'", encodeMethods(1, &frame.ChannelOpen{})},
			{504, "unexpected method", encodeMethods(0, &frame.ChannelOpen{})},
			{505, "expected method frame", frame.AppendFrame(nil, frame.TypeBody, 1, nil)},
			{505, "expected content header", slices.Repeat(publishFrame(1), 2)},
			{505, "expected content body", slices.Repeat(announce(1, 1), 2)},
			{530, "channel_max (2047)", encodeMethods(2048, &frame.ChannelOpen{})},
			{540, "unknown method 7.7", frame.AppendFrame(nil, frame.TypeMethod, 1, []byte{0, 7, 0, 7})},
			{540, "active=false", encodeMethods(1, &frame.ChannelFlow{})},
		} {
			r := b.raw()
			r.write(c.input)
			r.expectClose(c.code, c.text)
			_, err := r.frames.Next()
			require.ErrorIs(t, err, io.EOF)
		}
		bystander.ping()

		response, err := loopback.Client(t).Get(b.URL("/metrics"))
		require.NoError(t, err)
		defer response.Body.Close()
		metrics, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.Contains(t, string(metrics), "nekoq_amqp_channels 1\n")
		require.Contains(t, string(metrics), `nekoq_amqp_exceptions_total{code="505"} 3`)
	})
}

func TestHeartbeats(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		r := b.rawSocket().logIn(b.login()).open(frame.ConnectionTuneOk{Heartbeat: 2})
		slow := b.raw()
		slow.write(announce(1, 1))

		start := time.Now()
		for range 31 {
			h, err := r.frames.Next()
			require.NoError(t, err)
			require.Equal(t, frame.TypeHeartbeat, h.Type)
			r.write(heartbeatFrame)
			slow.write(heartbeatFrame)
		}
		slow.expectClose(frame.FrameError, "incomplete")
		r.expectClose(frame.ConnectionForced, "missed heartbeats")
		require.InDelta(t, 31+4, time.Since(start).Seconds(), 0.1)
	})
}

func TestOversizedMessageClosesOnlyItsChannel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		r := b.raw()
		r.send(1, publishOfSize("q", 1<<20+1), &frame.BasicQos{})
		closed := expect[*frame.ChannelClose](r)
		require.Contains(t, closed.ReplyText, "PRECONDITION_FAILED - message size 1048577 is larger than configured max size 1048576")
		require.Equal(t, "basic.publish", closed.Method.String())

		// The client's own close crosses the server's, and the number is reused at once.
		r.send(1, &frame.ChannelClose{}, &frame.ChannelCloseOk{}, &frame.ChannelOpen{})
		expect[*frame.ChannelCloseOk](r)
		expect[*frame.ChannelOpenOk](r)

		r.write(announce(1, 1<<64-1))
		require.Equal(t, frame.PreconditionFailed, expect[*frame.ChannelClose](r).ReplyCode)
	})
}

func TestContentIsInterleavedAndSplit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		declareQueue(t, b.channel(), "q", nil)
		r := b.rawSocket().logIn(b.login()).open(frame.ConnectionTuneOk{FrameMax: frame.MinSize})
		r.frames.MaxSize = frame.MinSize - frame.Overhead
		first, second := slices.Repeat([]byte("a"), 4000), slices.Repeat([]byte("b"), 4000)

		r.write(frame.AppendFrame(announce(1, 8000), frame.TypeBody, 1, first))
		r.send(2, &frame.ChannelOpen{}, publishOfSize("other", 100))
		expect[*frame.ChannelOpenOk](r)
		r.write(frame.AppendFrame(nil, frame.TypeBody, 1, second))
		r.send(1, &frame.BasicGet{Queue: "q"})
		require.Equal(t, slices.Concat(first, second), expect[*frame.BasicGetOk](r).Body)
	})
}

func TestPublishesBeforeTheEndTakeEffect(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		declareQueue(t, ch, "q", nil)
		for name, end := range map[string]func(r *rawClient){
			"channel.close":    func(r *rawClient) { r.send(1, &frame.ChannelClose{}); expect[*frame.ChannelCloseOk](r) },
			"connection.close": func(r *rawClient) { r.send(0, &frame.ConnectionClose{}); expect[*frame.ConnectionCloseOk](r) },
			"exception":        func(r *rawClient) { r.write(make([]byte, 8)); r.expectClose(frame.FrameError, "") },
			"EOF":              func(r *rawClient) { _ = r.socket.Close(); time.Sleep(time.Second) },
		} {
			r := b.raw()
			r.write(slices.Repeat(encodeMethods(1, publishOfSize("q", 10)), 100))
			end(r)
			purged, err := ch.QueuePurge("q", false)
			require.NoError(t, err)
			require.Equal(t, 100, purged, name)
		}
	})
}

type panickingAuthorizer struct{}

func (panickingAuthorizer) Allow(_ context.Context, _ auth.Principal, _ auth.Action, r auth.Resource) error {
	if r.Name == "panic" {
		panic("a bug")
	}
	return nil
}

func TestPanicCostsOneConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		cfg := nodes.Config(t)
		configure(t, nil)(&cfg)
		b := brokerOn(t, nodes.New(t, cfg, server.Deps{Auth: panickingAuthorizer{}}).Start())
		bystander := b.raw()
		for _, m := range []frame.Method{&frame.QueueDeclare{Queue: "panic"}, publishOfSize("panic", 1)} {
			r := b.raw()
			r.send(1, m)
			r.expectClose(frame.InternalError, "INTERNAL_ERROR")
		}
		bystander.ping()
	})
}

func TestLostLeaseAndShutdownCloseConnections(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		isolated, stopped := brokerOn(t, c.Followers()[0]), brokerOn(t, c.Followers()[1])
		r := isolated.raw()
		c.Isolate(isolated.Node)
		r.expectClose(frame.ConnectionForced, "lost contact with the cluster")

		r = stopped.raw()
		r.send(1, &frame.QueueDeclare{Exclusive: true})
		expect[*frame.QueueDeclareOk](r)
		c.Isolate(stopped.Node) // the shutdown cannot delete the queue
		stopped.Stop()
		r.expectClose(frame.ConnectionForced, "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'")
	})
}

func TestConnectionsOutlastAStallIfMessagesAreLarge(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *configs.Config) {
			cfg.MQ.MaxMessageBytes, cfg.MQ.MaxPublishBytes, cfg.Native.Limits.MaxFrameBytes = 17<<20, 17<<20, 32<<20
		})
		b := brokerOn(t, c.Followers()[0])
		conn := b.dial()
		c.Isolate(b.Node)
		time.Sleep(15 * time.Second)
		require.False(t, conn.IsClosed())
		time.Sleep(10 * time.Second)
		require.True(t, conn.IsClosed())
	})
}

func TestDeliveriesOfAKilledNodeReturnAtItsRestart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		declareQueue(t, b.channel(), "q", nil)
		r := b.raw()
		r.send(1, rawPublish("q", "held"), &frame.BasicGet{Queue: "q"})
		expect[*frame.BasicGetOk](r)

		b.Kill()
		b.Start()
		require.Len(t, call(b, &api.Take, &api.TakeRequest{Queue: "q", Wait: operation.Duration(time.Second)}).Messages, 1)
	})
}
