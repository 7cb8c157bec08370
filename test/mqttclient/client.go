// Package mqttclient is a plain client of MQTT 3.1.1 and 5 for tests and benchmarks. It shows every packet,
// acknowledges nothing by itself, and shares no code with the server.
package mqttclient

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
)

// The packet types.
const (
	Connect byte = iota + 1
	ConnAck
	Publish
	PubAck
	PubRec
	PubRel
	PubComp
	Subscribe
	SubAck
	Unsubscribe
	UnsubAck
	PingReq
	PingResp
	Disconnect
)

// Options are the fields of CONNECT.
type Options struct {
	Version        byte // 4 for MQTT 3.1.1; the default is 5
	ID             string
	Resume         bool // not Clean Start
	KeepAlive      uint16
	User, Password string
	Properties     Properties
	Will           *Message
}

// Message is a PUBLISH, or a will.
type Message struct {
	Topic, Payload string
	QoS            byte
	Retain, Dup    bool
	Properties     Properties
}

// Packet is a packet from the server. Only a PUBLISH sets more of the Message than its Properties.
type Packet struct {
	Type byte
	ID   uint16
	Message
	Code    byte
	Codes   []byte // of SUBACK and UNSUBACK
	Present bool   // of CONNACK
}

// Client is a connection. One goroutine may read while others send.
type Client struct {
	net.Conn
	version byte
	reader  *bufio.Reader
	mu      sync.Mutex
}

// New returns a client that has sent nothing yet.
func New(conn net.Conn, version byte) *Client {
	return &Client{Conn: conn, version: cmp.Or(version, 5), reader: bufio.NewReader(conn)}
}

// Open sends CONNECT and returns the CONNACK, whose Code may be a refusal.
func Open(conn net.Conn, o Options) (*Client, Packet, error) {
	c := New(conn, o.Version)
	flags, payload := bit(!o.Resume, 0x02), Text(o.ID)
	if w := o.Will; w != nil {
		flags, payload = flags|0x04|w.QoS<<3|bit(w.Retain, 0x20), payload+c.block(w.Properties)+Text(w.Topic)+Text(w.Payload)
	}
	if o.User != "" {
		flags, payload = flags|0x80, payload+Text(o.User)
	}
	if o.Password != "" {
		flags, payload = flags|0x40, payload+Text(o.Password)
	}

	if err := c.Send(Connect<<4, Text("MQTT")+string([]byte{c.version, flags})+number(uint32(o.KeepAlive), 2)+c.block(o.Properties)+payload); err != nil {
		return c, Packet{}, err
	}
	ack, err := c.Next()
	return c, ack, err
}

func bit(set bool, value byte) byte {
	if set {
		return value
	}
	return 0
}

// Text encodes a string.
func Text(s string) string { return number(uint32(len(s)), 2) + s }

func number(n uint32, size int) string { return string(binary.BigEndian.AppendUint32(nil, n)[4-size:]) }

func varint(n int) string { return string(binary.AppendUvarint(nil, uint64(n))) }

func (c *Client) block(p Properties) string {
	if c.version != 5 {
		return ""
	}
	encoded := p.encode()
	return varint(len(encoded)) + encoded
}

// Send sends a packet with any first byte and body.
func (c *Client) Send(first byte, body string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.Write(append(binary.AppendUvarint([]byte{first}, uint64(len(body))), body...))
	return err
}

// Publish sends a PUBLISH. QoS 0 ignores the ID.
func (c *Client) Publish(id uint16, m Message) error {
	head := Text(m.Topic)
	if m.QoS > 0 {
		head += number(uint32(id), 2)
	}
	return c.Send(Publish<<4|bit(m.Dup, 8)|m.QoS<<1|bit(m.Retain, 1), head+c.block(m.Properties)+m.Payload)
}

// Ack sends a PUBACK, PUBREC, PUBREL or PUBCOMP.
func (c *Client) Ack(kind byte, id uint16, code byte) error {
	body := number(uint32(id), 2)
	if code != 0 {
		body += string([]byte{code})
	}
	return c.Send(kind<<4|bit(kind == PubRel, 2), body)
}

// Subscribe sends a SUBSCRIBE. The lowest two bits of options are the QoS.
func (c *Client) Subscribe(id uint16, p Properties, options byte, filters ...string) error {
	body := number(uint32(id), 2) + c.block(p)
	for _, filter := range filters {
		body += Text(filter) + string([]byte{options})
	}
	return c.Send(Subscribe<<4|2, body)
}

// Unsubscribe sends an UNSUBSCRIBE.
func (c *Client) Unsubscribe(id uint16, filter string) error {
	return c.Send(Unsubscribe<<4|2, number(uint32(id), 2)+c.block(nil)+Text(filter))
}

// Next reads the next packet.
func (c *Client) Next() (Packet, error) {
	first, err := c.reader.ReadByte()
	if err != nil {
		return Packet{}, err
	}
	length, err := binary.ReadUvarint(c.reader)
	if err != nil {
		return Packet{}, err
	}
	body := make([]byte, length)
	if _, err := io.ReadFull(c.reader, body); err != nil {
		return Packet{}, err
	}

	r := reader{rest: string(body), hasProperties: c.version == 5}
	p := r.packet(first)
	if r.failed {
		return p, fmt.Errorf("malformed packet %#x %.100q", first, body)
	}
	return p, nil
}

type reader struct {
	rest                  string
	hasProperties, failed bool
}

func (r *reader) packet(first byte) (p Packet) {
	p.Type = first >> 4
	switch p.Type {
	case ConnAck:
		p.Present, p.Code, p.Properties = r.number(1) == 1, byte(r.number(1)), r.properties()
	case Publish:
		p.Topic, p.QoS, p.Retain, p.Dup = r.text(), first>>1&3, first&1 != 0, first&8 != 0
		if p.QoS > 0 {
			p.ID = uint16(r.number(2))
		}
		p.Properties = r.properties()
		p.Payload = r.rest
	case SubAck, UnsubAck:
		p.ID, p.Properties = uint16(r.number(2)), r.properties()
		p.Codes = []byte(r.rest)
	case PubAck, PubRec, PubRel, PubComp, Disconnect:
		if p.Type != Disconnect {
			p.ID = uint16(r.number(2))
		}
		if r.rest != "" {
			p.Code, p.Properties = byte(r.number(1)), r.properties()
		}
	}
	return p
}

func (r *reader) take(n int) (taken string) {
	r.failed = r.failed || n > len(r.rest)
	n = min(n, len(r.rest))
	taken, r.rest = r.rest[:n], r.rest[n:]
	return taken
}

func (r *reader) number(size int) (n uint32) {
	for _, b := range []byte(r.take(size)) {
		n = n<<8 | uint32(b)
	}
	return n
}

func (r *reader) varint() uint32 {
	low := r.number(1)
	if low < 0x80 {
		return low
	}
	return low&0x7f | r.varint()<<7
}

func (r *reader) text() string { return r.take(int(r.number(2))) }
