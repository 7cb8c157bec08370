package amqp

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/doors"
)

const (
	handshakeTimeout = 10 * time.Second
	// maxHandshakeFrame limits the frames of a client that has not logged in. It has room for a token.
	maxHandshakeFrame = 16 << 10
	// maxClientName limits what is kept of the name that a client gives its connection.
	maxClientName = 256

	// The server's offer in connection.tune, which is RabbitMQ's.
	maxChannels      = 2047
	maxFrameSize     = 128 << 10
	heartbeatSeconds = 60
)

// capabilities say what a client understands and expects.
type capabilities struct {
	blocked      bool // connection.blocked
	cancelNotify bool // basic.cancel from the server
	pyAMQP       bool // the library under Celery; see basicQos
}

func capabilitiesOf(clientProperties content.Table) capabilities {
	field, _ := clientProperties.Get("capabilities")
	table, _ := field.AsTable()
	has := func(name string) bool {
		value, _ := table.Get(name)
		on, _ := value.AsBool()
		return on
	}

	product := clientProperties.GetString("product")
	return capabilities{blocked: has("connection.blocked"), cancelNotify: has("consumer_cancel_notify"), pyAMQP: product == "py-amqp"}
}

func clientNameOf(clientProperties content.Table) string {
	name := clientProperties.GetString("connection_name")
	return strings.ToValidUTF8(name[:min(len(name), maxClientName)], "")
}

func (l *Listener) serverProperties() content.Table {
	var supported content.Table
	for _, name := range []string{
		"publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify",
		"connection.blocked", "authentication_failure_close", "per_consumer_qos", "direct_reply_to", "consumer_priorities",
	} {
		supported = supported.Append(name, content.Bool(true))
	}

	return content.Table{}.
		Append("capabilities", content.Nested(supported)).
		Append("product", content.String("NekoQ")).
		Append("version", content.String(l.deps.Version)).
		Append("platform", content.String("Go"))
}

// handshake negotiates the connection. If it succeeds, the connection has a session.
func (c *connection) handshake() error {
	timeout := time.AfterFunc(handshakeTimeout, func() {
		c.fail(frame.ConnectionForced.Errorf("the handshake took more than %s", handshakeTimeout))
	})
	defer timeout.Stop()

	for _, step := range []func() error{c.readProtocolHeader, c.start, c.tune, c.open} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// readProtocolHeader responds to another protocol or version with the one that the server speaks.
func (c *connection) readProtocolHeader() error {
	var header [len(frame.ProtocolHeader)]byte
	if _, err := io.ReadFull(&c.in, header[:]); err != nil {
		return err
	}

	// Older versions of py-amqp announce 0-9, as RabbitMQ allows.
	if got := string(header[:]); got == frame.ProtocolHeader || got == "AMQP\x01\x01\x00\x09" {
		return nil
	}
	_, _ = io.WriteString(c.socket, frame.ProtocolHeader)
	if socket, ok := c.socket.(interface{ CloseWrite() error }); ok && socket.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, &c.in) // see awaitClose
	}
	return errDisconnected
}

func (c *connection) start() error {
	if doors.CheckTLS(c.socket) != nil { // before the client sends its password
		return frame.AccessRefused.Errorf("this port requires TLS: use amqps://, and trust the server's CA, ca.pem under its data directory")
	}

	c.out.send(0, &frame.ConnectionStart{
		Minor: 9, ServerProperties: c.listener.serverProperties(), Mechanisms: c.mechanisms(), Locales: "en_US",
	})
	m, err := expect[*frame.ConnectionStartOk](c)
	if err != nil {
		return err
	}

	c.clientName = clientNameOf(m.ClientProperties)
	c.capabilities = capabilitiesOf(m.ClientProperties)
	if err := c.listener.deps.Service.AwaitDefinitions(c.reading); err != nil {
		return err
	}
	return c.logIn(m.Mechanism, m.Response)
}

func (c *connection) tune() error {
	c.out.send(0, &frame.ConnectionTune{ChannelMax: maxChannels, FrameMax: maxFrameSize, Heartbeat: heartbeatSeconds})
	m, err := expect[*frame.ConnectionTuneOk](c)
	if err != nil {
		return err
	}

	frameSize := cmp.Or(m.FrameMax, maxFrameSize)
	switch {
	case frameSize < frame.MinSize:
		err = frame.NotAllowed.Errorf("negotiated frame_max = %d is lower than the minimum allowed value (%d)", frameSize, frame.MinSize)
	case frameSize > maxFrameSize:
		err = frame.NotAllowed.Errorf("negotiated frame_max = %d is higher than the maximum allowed value (%d)", frameSize, maxFrameSize)
	case m.ChannelMax > maxChannels:
		err = frame.NotAllowed.Errorf("negotiated channel_max = %d is higher than the maximum allowed value (%d)", m.ChannelMax, maxChannels)
	}
	if err != nil {
		return exceptionOf(err, m)
	}

	c.channelMax = cmp.Or(m.ChannelMax, maxChannels)
	c.in.frames.MaxSize, c.in.heartbeat = int(frameSize), time.Duration(m.Heartbeat)*time.Second
	c.out.tune(int(frameSize), c.in.heartbeat)
	return nil
}

func (c *connection) open() error {
	m, err := expect[*frame.ConnectionOpen](c)
	if err != nil {
		return err
	}
	if err := c.listener.deps.Admit(); err != nil {
		return c.exception(err, m)
	}
	if err := c.openHost(m.VirtualHost); err != nil {
		return c.exception(err, m)
	}
	if c.session, err = c.listener.sessions.Join(c.reading); err != nil {
		return c.exception(err, m)
	}
	c.holder = queuetable.HolderOf(fmt.Sprint(Name, c.session.Client()))

	c.out.send(0, &frame.ConnectionOpenOk{})
	return nil
}

// expect reads the next method of the handshake.
func expect[M frame.Method](c *connection) (want M, err error) {
	h, err := c.in.next()
	if err != nil {
		return want, err
	}
	if h.Type != frame.TypeMethod || h.Channel != 0 {
		return want, frame.UnexpectedFrame.Errorf("expected '%s', got a frame of type %d on channel %d", frame.IDOf(want), h.Type, h.Channel)
	}

	m, err := c.in.readMethod()
	switch m := m.(type) {
	case nil:
		return want, err
	case M:
		return m, nil
	case *frame.ConnectionClose:
		return want, errClientClosed
	}
	return want, exceptionOf(frame.CommandInvalid.Errorf("expected '%s', got '%s'", frame.IDOf(want), frame.IDOf(m)), m)
}
