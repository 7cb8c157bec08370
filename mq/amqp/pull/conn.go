// Package pull takes messages out of RabbitMQ's queues for nekoq migrate. It is not a stable API.
//
// Client libraries decode a message's properties. amqp091-go loses the difference between absent and zero
// values, fails on the 64-bit integers of py-amqp, and buffers bodies of any size. This client keeps the
// encoded properties, and reads one message at a time.
package pull

import (
	"context"
	"errors"
	"net"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/content"
	"nekoq/services/errs"
)

const (
	maxFrameSize = 128 << 10
	heartbeat    = 20 * time.Second
	replyTimeout = time.Minute
	closeTimeout = 2 * time.Second
)

// A missing queue closes the channel that asks for it, so that one holds no deliveries.
const (
	statusChannel   = 1
	deliveryChannel = 2
)

// Conn is a connection to a virtual host. It is not safe for concurrent use. Its errors are errs errors,
// and after one it can only be closed.
type Conn struct {
	Cluster string // the broker's cluster name

	socket         net.Conn
	frames         frame.Reader
	consumers      int // numbers the consumer tags
	stopHeartbeats context.CancelFunc
}

// Open logs in. The Conn owns the socket, and Open closes it after an error.
func Open(ctx context.Context, socket net.Conn, virtualHost, user, password string) (*Conn, error) {
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()

	c := &Conn{socket: socket, frames: frame.Reader{Source: socket, MaxSize: maxFrameSize}}
	if err := c.handshake(virtualHost, user, password); err != nil {
		_ = socket.Close()
		return nil, translate(err)
	}

	ctx, c.stopHeartbeats = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		for sleep.For(ctx, heartbeat/2) {
			_ = c.write(frame.AppendFrame(nil, frame.TypeHeartbeat, 0, nil)) // the next call notices a broken socket
		}
	}()
	return c, nil
}

func (c *Conn) handshake(virtualHost, user, password string) error {
	if err := c.write([]byte(frame.ProtocolHeader)); err != nil {
		return err
	}
	start, err := call[*frame.ConnectionStart](c, 0)
	if err != nil {
		return err
	}
	c.Cluster = start.ServerProperties.GetString("cluster_name")

	capabilities := content.Table{}.Append("authentication_failure_close", content.Bool(true))
	tune, err := call[*frame.ConnectionTune](c, 0, &frame.ConnectionStartOk{
		ClientProperties: content.Table{}.Append("connection_name", content.String("nekoq migrate")).Append("capabilities", content.Nested(capabilities)),
		Mechanism:        "PLAIN", Response: "\x00" + user + "\x00" + password, Locale: "en_US",
	})
	if err != nil {
		return err
	}

	tuned := &frame.ConnectionTuneOk{ChannelMax: deliveryChannel, FrameMax: maxFrameSize, Heartbeat: uint16(heartbeat / time.Second)}
	if tune.FrameMax > 0 {
		tuned.FrameMax = min(tune.FrameMax, maxFrameSize)
	}
	_, err = call[*frame.ConnectionOpenOk](c, 0, tuned, &frame.ConnectionOpen{VirtualHost: virtualHost})
	for channel := uint16(statusChannel); channel <= deliveryChannel && err == nil; channel++ {
		_, err = call[*frame.ChannelOpenOk](c, channel, &frame.ChannelOpen{})
	}
	if err == nil {
		_, err = call[*frame.TxSelectOk](c, deliveryChannel, &frame.TxSelect{}) // for settle
	}
	return err
}

// Abort makes a blocked call fail. Any goroutine may call it.
func (c *Conn) Abort() { _ = c.socket.Close() }

// Close ends the connection, which requeues the unacknowledged messages.
func (c *Conn) Close() {
	c.stopHeartbeats()
	defer c.socket.Close()
	defer time.AfterFunc(closeTimeout, c.Abort).Stop()

	// A socket that closes with unread data is reset, which can discard acknowledgements.
	for err := c.send(0, &frame.ConnectionClose{ReplyCode: frame.ReplySuccess}); err == nil; {
		var h frame.Header
		if h, err = c.nextFrame(closeTimeout); h.Channel == 0 {
			return
		}
	}
}

func (c *Conn) write(b []byte) error {
	_ = c.socket.SetWriteDeadline(time.Now().Add(replyTimeout))
	_, err := c.socket.Write(b)
	return err
}

func (c *Conn) send(channel uint16, methods ...frame.Method) error {
	var b []byte
	for _, m := range methods {
		b = frame.Append(b, channel, m, maxFrameSize)
	}
	return c.write(b)
}

// nextFrame waits for the header of a frame that is not a heartbeat.
func (c *Conn) nextFrame(timeout time.Duration) (frame.Header, error) {
	_ = c.socket.SetReadDeadline(time.Now().Add(timeout))
	for {
		if h, err := c.frames.Next(); err != nil || h.Type != frame.TypeHeartbeat {
			_ = c.socket.SetReadDeadline(time.Now().Add(replyTimeout))
			return h, err
		}
	}
}

// payload returns the next frame's payload, which is valid until the next read.
func (c *Conn) payload(want frame.Type, timeout time.Duration) ([]byte, error) {
	h, err := c.nextFrame(timeout)
	if err != nil {
		return nil, err
	}
	if h.Type != want {
		return nil, frame.UnexpectedFrame.Errorf("expected a frame of type %d, got type %d", want, h.Type)
	}
	return c.frames.Payload()
}

// receive returns the next method without its content. One that closes a channel or the connection is an error.
func (c *Conn) receive(timeout time.Duration) (frame.Method, error) {
	payload, err := c.payload(frame.TypeMethod, timeout)
	if err != nil {
		return nil, err
	}

	m, err := frame.ParseMethod(payload)
	switch m := m.(type) {
	case *frame.ChannelClose:
		return nil, &frame.Exception{Code: m.ReplyCode, Text: m.ReplyText}
	case *frame.ConnectionClose:
		_ = c.send(0, &frame.ConnectionCloseOk{})
		return nil, &frame.Exception{Code: m.ReplyCode, Text: m.ReplyText}
	}
	return m, err
}

// call sends the methods, and reads a reply that must be an M.
func call[M frame.Method](c *Conn, channel uint16, methods ...frame.Method) (reply M, _ error) {
	if err := c.send(channel, methods...); err != nil {
		return reply, err
	}
	m, err := c.receive(replyTimeout)
	reply, ok := m.(M)
	if err == nil && !ok {
		err = unexpected(m)
	}
	return reply, err
}

func unexpected(m frame.Method) error {
	return frame.UnexpectedFrame.Errorf("unexpected method %s", frame.IDOf(m))
}

func translate(err error) error {
	switch e, closed := errors.AsType[*frame.Exception](err); {
	case err == nil:
		return nil
	case !closed:
		return errs.New(errs.Unavailable, "the AMQP connection to RabbitMQ failed: %v", err)
	case e.Code == frame.AccessRefused, e.Code == frame.NotAllowed:
		return errs.New(errs.Forbidden, "RabbitMQ denies access: %q", e.Text)
	default:
		return errs.New(errs.Unavailable, "the AMQP connection to RabbitMQ failed: %q", e.Text)
	}
}
