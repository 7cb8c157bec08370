package amqp_test

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

const (
	methodFrame, headerFrame, bodyFrame = 1, 2, 3

	frameEnd      = 0xce
	frameOverhead = 8
	frameMax      = 4096
)

// broker is one test's view of a server. Unlike a client library, its connections send invalid methods
// and have no goroutines, so a reply proves that all earlier frames have been recorded.
type broker struct {
	t    *testing.T
	addr string
	// tamper changes each received method, to test the comparison itself.
	tamper func(method)

	generated []string // the names that the server chose, in order of appearance
	sockets   []net.Conn
	deletes   map[string]method // they undo the test's declarations
}

// newBroker returns a broker that deletes its queues and exchanges when the test ends.
func newBroker(t *testing.T, addr string) *broker {
	b := &broker{t: t, addr: addr, tamper: func(method) {}, deletes: map[string]method{}}
	t.Cleanup(func() {
		for _, socket := range b.sockets {
			_ = socket.Close()
		}

		conn := b.connect()
		defer conn.socket.Close()
		for _, m := range b.deletes {
			wait.For(t, "no queue is exclusive", func() bool { return conn.channel(1).call(m.name, m.table).number("code") != 405 })
		}
	})
	return b
}

// alias replaces a name that the server chose with one that is the same on all brokers.
func (b *broker) alias(name string) string {
	for _, prefix := range []string{"amq.gen-", "amq.ctag-", "amq.rabbitmq.reply-to."} {
		if strings.HasPrefix(name, prefix) {
			if !slices.Contains(b.generated, name) {
				b.generated = append(b.generated, name)
			}
			return fmt.Sprint(prefix, slices.Index(b.generated, name))
		}
	}
	return name
}

// resolve is the inverse of alias.
func (b *broker) resolve(alias string) string {
	if strings.HasPrefix(alias, "amq.") {
		for _, name := range b.generated {
			if b.alias(name) == alias {
				return name
			}
		}
	}
	return alias
}

func replaceNames(m method, replace func(string) string) method {
	m.table = maps.Clone(m.table)
	for _, field := range []string{"queue", "consumer", "key", "reply-to"} {
		if m.has(field) {
			m.table[field] = replace(m.text(field))
		}
	}
	return m
}

type connection struct {
	*broker
	product  string
	socket   net.Conn
	reader   *bufio.Reader
	channels map[int]*channel
}

type channel struct {
	*connection
	number int

	replies []method
	events  []method // deliveries, returns, cancels, and one confirm for each publish
	closed  *method

	confirming           bool
	published, delivered int
	unconfirmed          []int
}

func (b *broker) connect() *connection {
	socket, err := net.Dial("tcp", b.addr)
	require.NoError(b.t, err)
	b.sockets = append(b.sockets, socket)
	c := &connection{broker: b, socket: socket, reader: bufio.NewReader(socket)}
	control := &channel{connection: c}
	c.channels = map[int]*channel{0: control}

	c.write([]byte("AMQP\x00\x00\x09\x01"))
	c.product = control.reply().nested("properties").text("product")
	tune := control.must("connection.start-ok", table{
		"mechanism": "PLAIN", "response": "\x00guest\x00guest", "locale": "en_US",
		"properties": table{"capabilities": table{"consumer_cancel_notify": yes}},
	})
	control.send("connection.tune-ok", table{"channel-max": tune.number("channel-max"), "frame-max": frameMax})
	control.must("connection.open", table{"virtual-host": "/"})
	return c
}

// channel returns the channel with a number, and opens it if necessary.
func (c *connection) channel(number int) *channel {
	if ch := c.channels[number]; ch == nil || ch.closed != nil {
		c.channels[number] = &channel{connection: c, number: number}
		c.channels[number].must("channel.open", nil)
	}
	return c.channels[number]
}

func (c *connection) write(b []byte) {
	_, err := c.socket.Write(b)
	require.NoError(c.t, err)
}

func (c *connection) readFrame(kind int) (number int, payload decoder) {
	read := func(size int) []byte {
		b := make([]byte, size)
		_, err := io.ReadFull(c.reader, b)
		require.NoError(c.t, err, "reading from %s", c.addr)
		return b
	}
	require.NoError(c.t, c.socket.SetDeadline(time.Now().Add(*patience)))

	header := decode(read(7))
	require.Equal(c.t, kind, header.int(1), "frame type")
	number, size := header.int(2), header.int(4)
	require.LessOrEqual(c.t, size+frameOverhead, frameMax)
	payload = decode(read(size))
	require.Equal(c.t, []byte{frameEnd}, read(1))
	return number, payload
}

// receive reads one method with its content, and records it in its channel.
func (c *connection) receive() {
	number, payload := c.readFrame(methodFrame)
	m := payload.method()
	if m.is("basic.deliver", "basic.get-ok", "basic.return") {
		_, header := c.readFrame(headerFrame)
		var body []byte
		for size := header.contentHeader(m.table); len(body) < size; {
			_, part := c.readFrame(bodyFrame)
			body = append(body, part.Bytes()...)
		}
		m.table["body"] = string(body)
	}

	c.tamper(m)
	require.NotNil(c.t, c.channels[number], "%s on the unknown channel %d", m, number)
	c.channels[number].record(replaceNames(m, c.alias))
}

func (ch *channel) record(m method) {
	if m.is("basic.deliver", "basic.get-ok") {
		ch.delivered++
		require.Equal(ch.t, ch.delivered, m.number("tag"), "delivery tags count from 1")
	}
	if m.is("channel.close", "connection.close") {
		ch.send(m.name+"-ok", nil)
	}

	switch m.name {
	case "channel.close", "channel.close-ok":
		ch.closed = &m
	case "connection.close", "connection.close-ok":
		for _, each := range ch.channels {
			each.closed = &m
		}
	case "basic.deliver", "basic.return", "basic.cancel":
		ch.events = append(ch.events, m)
	case "basic.ack", "basic.nack":
		require.Contains(ch.t, ch.unconfirmed, m.number("tag"), "%s", m)
		ch.unconfirmed = slices.DeleteFunc(ch.unconfirmed, func(n int) bool {
			covered := n == m.number("tag") || (n < m.number("tag") && m.flag("multiple"))
			if covered {
				ch.events = append(ch.events, method{m.name, table{"publish": n}})
			}
			return covered
		})
	default:
		ch.replies = append(ch.replies, m)
	}
}

func (ch *channel) appendFrame(b []byte, kind byte, payload []byte) []byte {
	return append(appendSized(appendInt(append(b, kind), 2, ch.number), 4, payload), frameEnd)
}

// send writes the method once for each table, in one write.
func (ch *channel) send(name string, batch ...table) {
	var b []byte
	for _, fields := range batch {
		m := replaceNames(method{name, fields}, ch.resolve)
		b = ch.appendFrame(b, methodFrame, encodeMethod(m))

		switch name {
		case "queue.declare", "exchange.declare":
			class := strings.TrimSuffix(name, ".declare")
			ch.deletes[class+fields.text(class)] = method{class + ".delete", table{class: fields.text(class)}}
		case "confirm.select":
			ch.confirming = true
		case "basic.publish":
			b = ch.appendFrame(b, headerFrame, encodeContentHeader(m.table))
			for part := range slices.Chunk([]byte(m.text("body")), frameMax-frameOverhead) {
				b = ch.appendFrame(b, bodyFrame, part)
			}
			if ch.confirming {
				ch.published++
				ch.unconfirmed = append(ch.unconfirmed, ch.published)
			}
		}
	}
	ch.write(b)
}

// next removes the first method of a list, or returns the one that closed the channel.
func (ch *channel) next(list *[]method) (m method) {
	for len(*list) == 0 {
		if ch.closed != nil {
			return *ch.closed
		}
		ch.receive()
	}
	m, *list = (*list)[0], (*list)[1:]
	return m
}

func (ch *channel) reply() method { return ch.next(&ch.replies) }
func (ch *channel) event() method { return ch.next(&ch.events) }

// call sends a method and returns the reply or the exception. If the method has no reply, call returns "done"
// once the server has accepted it. Only such methods may come in a batch.
func (ch *channel) call(name string, batch ...table) method {
	ch.send(name, batch...)
	if m := (method{name, batch[0]}); m.flag("no-wait") || m.is("basic.publish", "basic.ack", "basic.nack", "basic.reject") {
		return ch.sync()
	}
	return ch.reply()
}

// must is call for a method that must succeed.
func (ch *channel) must(name string, batch ...table) method {
	ch.t.Helper()
	reply := ch.call(name, batch...)
	require.False(ch.t, reply.has("code"), "%s at %s: %s", name, ch.addr, reply)
	return reply
}

// sync makes a round trip that changes nothing, and waits for all confirms.
func (ch *channel) sync() method {
	if ch.closed == nil {
		ch.send("channel.flow", table{"active": true})
	}
	if reply := ch.reply(); !reply.is("channel.flow-ok") {
		return reply
	}

	for len(ch.unconfirmed) > 0 && ch.closed == nil {
		ch.receive()
	}
	return method{name: "done"}
}
