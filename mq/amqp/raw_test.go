package amqp_test

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/content"
	"nekoq/services/testkit/wait"
)

const rawFrameSize = 128 << 10

// rawClient sends any frames, and reads only when asked to.
type rawClient struct {
	t      *testing.T
	socket net.Conn
	frames frame.Reader
}

// rawSocket connects without a handshake.
func (b *broker) rawSocket() *rawClient {
	b.t.Helper()
	socket := b.socket()
	return &rawClient{b.t, socket, frame.Reader{Source: socket, MaxSize: rawFrameSize - frame.Overhead}}
}

// raw connects without heartbeats, and opens channel 1.
func (b *broker) raw() *rawClient {
	b.t.Helper()
	return b.rawSocket().logIn(b.login()).open(frame.ConnectionTuneOk{})
}

// logIn runs the handshake up to connection.start-ok.
func (r *rawClient) logIn(user, secret string) *rawClient {
	r.t.Helper()
	r.write([]byte(frame.ProtocolHeader))
	expect[*frame.ConnectionStart](r)

	capabilities := content.Table{}.Append("connection.blocked", content.Bool(true)).Append("consumer_cancel_notify", content.Bool(true))
	r.send(0, &frame.ConnectionStartOk{
		ClientProperties: content.Table{}.Append("capabilities", content.Nested(capabilities)),
		Mechanism:        "PLAIN", Response: "\x00" + user + "\x00" + secret,
	})
	return r
}

// open completes the handshake after logIn, and opens channel 1.
func (r *rawClient) open(tune frame.ConnectionTuneOk) *rawClient {
	r.t.Helper()
	expect[*frame.ConnectionTune](r)
	r.send(0, &tune, &frame.ConnectionOpen{VirtualHost: "/"})
	expect[*frame.ConnectionOpenOk](r)
	r.send(1, &frame.ChannelOpen{})
	expect[*frame.ChannelOpenOk](r)
	return r
}

func encodeMethods(channel uint16, methods ...frame.Method) (b []byte) {
	for _, m := range methods {
		b = frame.Append(b, channel, m, rawFrameSize)
	}
	return b
}

// send writes the methods at once.
func (r *rawClient) send(channel uint16, methods ...frame.Method) {
	r.t.Helper()
	r.write(encodeMethods(channel, methods...))
}

func (r *rawClient) write(b []byte) {
	r.t.Helper()
	_, err := r.socket.Write(b)
	require.NoError(r.t, err)
}

// payload reads the next frame that is not a heartbeat.
func (r *rawClient) payload(want frame.Type) []byte {
	r.t.Helper()
	require.NoError(r.t, r.socket.SetReadDeadline(time.Now().Add(wait.Timeout)))
	for {
		h, err := r.frames.Next()
		require.NoError(r.t, err)
		if h.Type != frame.TypeHeartbeat {
			require.Equal(r.t, want, h.Type)
			payload, err := r.frames.Payload()
			require.NoError(r.t, err)
			return bytes.Clone(payload)
		}
	}
}

// receive reads the next method of any channel, with its content.
func (r *rawClient) receive() frame.Method {
	r.t.Helper()
	m, err := frame.ParseMethod(r.payload(frame.TypeMethod))
	require.NoError(r.t, err)

	if c := frame.ContentOf(m); c != nil {
		var size uint64
		size, c.Properties, err = frame.ParseContentHeader(r.payload(frame.TypeHeader))
		require.NoError(r.t, err)
		for uint64(len(c.Body)) < size {
			c.Body = append(c.Body, r.payload(frame.TypeBody)...)
		}
	}
	return m
}

// expect reads the next method, which must be an M.
func expect[M frame.Method](r *rawClient) M {
	r.t.Helper()
	got := r.receive()
	m, ok := got.(M)
	require.True(r.t, ok, "want %s, got %s %+v", frame.IDOf(m), frame.IDOf(got), got)
	return m
}

// expectClose reads connection.close, and checks its code and a part of its text.
func (r *rawClient) expectClose(code frame.Code, text string) {
	r.t.Helper()
	m := expect[*frame.ConnectionClose](r)
	require.Equal(r.t, code, m.ReplyCode, m.ReplyText)
	require.Contains(r.t, m.ReplyText, text)
}
