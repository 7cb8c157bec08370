package amqp

import (
	"context"

	"nekoq/internal/sleep"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/content"
	"nekoq/services/errs"
)

var errBanned = errs.New(errs.Forbidden, "this client is banned, or its rate limit is 0 (limits.rules)")

// assembly is a publish whose content is arriving. Only the reader uses it.
type assembly struct {
	publish   *frame.BasicPublish // nil between messages
	hasHeader bool
	rejected  bool   // the body is skipped
	missing   uint64 // bytes of the body
	cost      int
}

// read handles frames until it has a reason to close the connection.
func (c *connection) read() error {
	for {
		h, err := c.in.next()
		if err != nil {
			return err
		}

		c.mu.Lock()
		ch := c.channels[h.Channel]
		c.mu.Unlock()
		if err = checkOrder(h, ch); err != nil {
			return err
		}

		switch h.Type {
		case frame.TypeMethod:
			err = c.readMethod(h, ch)
		case frame.TypeHeader:
			err = c.readContentHeader(h, ch)
		default:
			err = c.readBody(h, ch)
		}
		if err != nil {
			return err
		}
	}
}

// checkOrder rejects a frame of a type that cannot come next on its channel, which may be nil.
func checkOrder(h frame.Header, ch *channel) error {
	want, name := frame.TypeMethod, "method frame"
	switch {
	case ch == nil || ch.arriving.publish == nil:
	case ch.arriving.hasHeader:
		want, name = frame.TypeBody, "content body"
	default:
		want, name = frame.TypeHeader, "content header"
	}

	if h.Type != want {
		return frame.UnexpectedFrame.Errorf("expected %s, got a frame of type %d on channel %d", name, h.Type, h.Channel)
	}
	return nil
}

func (c *connection) readMethod(h frame.Header, ch *channel) error {
	cost := methodCost + h.Size
	if err := c.in.reserve(cost); err != nil {
		return err
	}

	m, err := c.in.readMethod()
	if err == nil {
		err = c.throttle(m)
	}
	if err != nil {
		c.in.release(cost)
		return err
	}
	if ch == nil || ch.inputEnded {
		c.in.release(cost)
		if err = c.handle(h.Channel, ch, m); err != nil && err != errClientClosed {
			return exceptionOf(err, m)
		}
		return err
	}

	switch m := m.(type) {
	case *frame.BasicPublish:
		ch.arriving = assembly{publish: m, cost: cost}
		c.in.addIncomplete(cost)
		return nil
	case *frame.ChannelClose, *frame.ChannelCloseOk:
		ch.inputEnded = true
	}
	ch.enqueue(task{method: m, cost: cost, last: ch.inputEnded})
	return nil
}

// throttle applies the client's rate limit. AMQP cannot reject a single method, so it waits instead.
func (c *connection) throttle(m frame.Method) error {
	switch m.(type) {
	case *frame.BasicAck, *frame.ChannelClose, *frame.ConnectionClose: // these only release things
		return nil
	}

	for {
		pause, ok := c.rate.Take()
		switch {
		case !ok && c.listener.deps.Door.Rates.Refuses(c.caller.Load()):
			return errBanned
		case pause > 0 && !sleep.For(c.reading, pause):
			return context.Cause(c.reading)
		case ok:
			return nil
		}
	}
}

// handle runs a method that belongs to no open channel. closing is the number's previous channel, or nil.
func (c *connection) handle(number uint16, closing *channel, m frame.Method) error {
	if number == 0 {
		switch m := m.(type) {
		case *frame.ConnectionClose:
			return errClientClosed
		case *frame.ConnectionUpdateSecret:
			if !c.out.awaitReader() {
				return errNotReading
			}
			return c.updateSecret(m)
		}
		return frame.ChannelError.Errorf("unexpected method in connection state running")
	}

	switch m.(type) {
	case *frame.ChannelOpen:
		return c.openChannel(number, closing)
	case *frame.ChannelCloseOk: // both sides closed the channel at once
		return nil
	}
	if closing != nil {
		return nil
	}
	return frame.ChannelError.Errorf("expected 'channel.open'")
}

func (c *connection) readContentHeader(h frame.Header, ch *channel) error {
	if err := c.in.reserveContent(ch, h.Size); err != nil {
		return err
	}
	payload, err := c.in.frames.Payload()
	if err != nil {
		return err
	}
	size, properties, err := frame.ParseContentHeader(payload)
	if err != nil {
		return err
	}
	if err := checkProperties(properties); err != nil {
		return frame.FrameError.Errorf("cannot decode the properties of a message: %v", err)
	}

	a, limit := &ch.arriving, uint64(c.listener.deps.MaxMessageBytes)
	a.hasHeader, a.missing, a.rejected = true, size, size > limit
	if a.rejected {
		ch.fail(exceptionOf(frame.PreconditionFailed.Errorf(
			"message size %d is larger than configured max size %d (mq.max_message_bytes)", size, limit), a.publish))
		return nil
	}

	if err := c.in.reserveContent(ch, int(size)); err != nil {
		return err
	}
	buffer := make([]byte, len(properties)+int(size))
	n := copy(buffer, properties)
	a.publish.Content = frame.Content{Properties: buffer[:n:n], Body: buffer[n:]}
	c.advanceContent(ch)
	return nil
}

func checkProperties(encoded []byte) error {
	properties, err := content.ParseProperties(encoded)
	if err != nil {
		return err
	}
	return properties.Headers().Validate()
}

func (c *connection) readBody(h frame.Header, ch *channel) error {
	a := &ch.arriving
	if uint64(h.Size) > a.missing {
		return frame.FrameError.Errorf("a body frame has %d bytes, but only %d remain of the message", h.Size, a.missing)
	}

	var rest []byte
	if !a.rejected {
		rest = a.publish.Body[len(a.publish.Body)-int(a.missing):]
	}
	if err := c.in.frames.ReadPayload(rest); err != nil || h.Size == 0 {
		return err
	}

	a.missing -= uint64(h.Size)
	c.advanceContent(ch)
	return nil
}

// advanceContent restarts the frame timeout, and passes a complete message to the worker.
func (c *connection) advanceContent(ch *channel) {
	c.in.waited = 0

	switch a := ch.arriving; {
	case a.missing > 0:
	case a.rejected:
		c.in.dropContent(ch)
	default:
		ch.arriving = assembly{}
		c.in.addIncomplete(-a.cost)
		c.listener.metrics.received.Inc()
		ch.enqueue(task{method: a.publish, cost: a.cost})
	}
}

func (in *input) reserveContent(ch *channel, n int) error {
	if in.incomplete+n > maxIncomplete {
		return frame.ResourceError.Errorf("incomplete messages need %d bytes, but the limit is %d; publish on fewer channels at once",
			in.incomplete+n, maxIncomplete)
	}
	if err := in.reserve(n); err != nil {
		return err
	}

	ch.arriving.cost += n
	in.addIncomplete(n)
	return nil
}

func (in *input) dropContent(ch *channel) {
	in.addIncomplete(-ch.arriving.cost)
	in.release(ch.arriving.cost)
	ch.arriving = assembly{}
}
