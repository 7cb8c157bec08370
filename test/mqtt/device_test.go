package mqtt_test

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
)

const (
	v311, v5 byte = 4, 5

	hour = 3600 // seconds

	// The subscription options beside the QoS.
	noLocal           byte = 0x04
	retainAsPublished byte = 0x08
	retainedIfNew     byte = 0x10
	noRetained        byte = 0x20

	noSubscribers byte = 0x10 // a reason code

	// closed is the type of the packet that stands for the end of a connection.
	closed byte = 0
)

// broker is a server, and what the clients of one scenario have seen of it.
type broker struct {
	t       *testing.T
	addr    string
	version byte // unless a client sets its own
	seen    []string
}

func (b *broker) note(values ...any) {
	b.seen = append(b.seen, strings.TrimSuffix(fmt.Sprintln(values...), "\n"))
}

// device is a connection that fails the test if the server does not respond.
type device struct {
	*mqtt.Client
	t       *testing.T
	connAck mqtt.Packet
	lastID  uint16
	unread  []mqtt.Packet // messages that arrived before an awaited response
}

func (b *broker) dial() net.Conn {
	conn, err := net.Dial("tcp", b.addr)
	require.NoError(b.t, err)
	b.t.Cleanup(func() { _ = conn.Close() })
	require.NoError(b.t, conn.SetDeadline(time.Now().Add(wait.Timeout)))
	return conn
}

// open sends a CONNECT, which the server may refuse.
func (b *broker) open(o mqtt.Options) *device {
	o.Version = cmp.Or(o.Version, b.version)
	client, connAck, err := mqtt.Open(b.dial(), o)
	require.NotErrorIs(b.t, err, os.ErrDeadlineExceeded)
	return &device{Client: client, t: b.t, connAck: connAck}
}

// connect opens a clean session.
func (b *broker) connect(properties ...mqtt.Property) *device {
	d := b.open(mqtt.Options{Properties: properties})
	require.Equal(b.t, "CONNACK 0x00", describe(d.connAck))
	return d
}

// resume opens a session that outlasts its connection.
func (b *broker) resume(id string, properties ...mqtt.Property) *device {
	return b.open(mqtt.Options{ID: id, Resume: true, Properties: append(properties, number(mqtt.SessionExpiry, hour))})
}

// subscriber opens a clean session with one subscription.
func (b *broker) subscriber(filter string, options byte) *device {
	d := b.connect()
	require.Equal(b.t, fmt.Sprintf("SUBACK %#02x", options&3), d.subscribe(filter, options))
	return d
}

// pass waits until the server's own clock has advanced, by means of a delayed will.
func (b *broker) pass(seconds uint32) {
	name := "$timer/" + rand.Text()
	watcher := b.subscriber(name, 1)
	b.open(withDelayedWill(name, seconds, hour)).drop()
	watcher.receive()
}

// withDelayedWill returns the options of a client whose ID is also the topic of its will.
func withDelayedWill(id string, delay, sessionExpiry uint32) mqtt.Options {
	return mqtt.Options{
		ID: id, Resume: true, Properties: mqtt.Properties{number(mqtt.SessionExpiry, sessionExpiry)},
		Will: &mqtt.Message{Topic: id, Payload: "gone", QoS: 1, Properties: mqtt.Properties{number(mqtt.WillDelay, delay)}},
	}
}

func number(id byte, n uint32) mqtt.Property { return mqtt.Property{ID: id, Number: n} }

func text(id byte, value string) mqtt.Property { return mqtt.Property{ID: id, Value: value} }

func message(topic, payload string, qos byte, properties ...mqtt.Property) mqtt.Message {
	return mqtt.Message{Topic: topic, Payload: payload, QoS: qos, Properties: properties}
}

func retained(topic, payload string, properties ...mqtt.Property) mqtt.Message {
	return mqtt.Message{Topic: topic, Payload: payload, QoS: 1, Retain: true, Properties: properties}
}

func (d *device) read() mqtt.Packet {
	p, err := d.Next()
	require.NotErrorIs(d.t, err, os.ErrDeadlineExceeded)
	if err != nil {
		require.Equal(d.t, closed, p.Type, err)
	}
	return p
}

// next returns the next packet without acknowledging it.
func (d *device) next() mqtt.Packet {
	if len(d.unread) == 0 {
		return d.read()
	}
	p := d.unread[0]
	d.unread = d.unread[1:]
	return p
}

// response returns the next packet that is not a message. sendErr is the result of sending the request.
func (d *device) response(sendErr error) mqtt.Packet {
	require.NoError(d.t, sendErr)
	for {
		p := d.read()
		if p.Type != mqtt.Publish {
			return p
		}
		d.unread = append(d.unread, p)
	}
}

func (d *device) newID() uint16 {
	d.lastID++
	return d.lastID
}

func (d *device) subscribe(filter string, options byte, properties ...mqtt.Property) string {
	return describe(d.response(d.Subscribe(d.newID(), properties, options, filter)))
}

func (d *device) unsubscribe(filter string) string {
	return describe(d.response(d.Unsubscribe(d.newID(), filter)))
}

// publish completes the exchange of the message's QoS, and describes the last response.
func (d *device) publish(m mqtt.Message) string {
	id := d.newID()
	if m.QoS == 0 {
		require.NoError(d.t, d.Publish(id, m))
		return ""
	}

	p := d.response(d.Publish(id, m))
	if p.Type == mqtt.PubRec && p.Code < 0x80 {
		p = d.response(d.Ack(mqtt.PubRel, id, 0))
	}
	if p.Code == noSubscribers { // one of the differences
		p.Code = 0
	}
	return describe(p)
}

// acknowledge completes the exchange of a delivery, and describes it.
func (d *device) acknowledge(p mqtt.Packet) string {
	switch p.QoS {
	case 1:
		require.NoError(d.t, d.Ack(mqtt.PubAck, p.ID, 0))
	case 2:
		require.Equal(d.t, mqtt.PubRel, d.response(d.Ack(mqtt.PubRec, p.ID, 0)).Type)
		require.NoError(d.t, d.Ack(mqtt.PubComp, p.ID, 0))
	}
	return describe(p)
}

func (d *device) receive() string { return d.acknowledge(d.next()) }

// receiveAll returns the messages that arrive before one that the device now sends to itself.
func (d *device) receiveAll() (messages []string) {
	sentinel := "$end/" + rand.Text() // wildcards do not match it
	d.subscribe(sentinel, 1)
	d.publish(message(sentinel, "", 1))

	for {
		p := d.next()
		require.Equal(d.t, mqtt.Publish, p.Type, "%s after %q", describe(p), messages)
		description := d.acknowledge(p)
		if p.Topic == sentinel {
			return messages
		}
		messages = append(messages, description)
	}
}

// ping returns how many messages are unread when the response arrives.
func (d *device) ping() int {
	require.Equal(d.t, mqtt.PingResp, d.response(d.Send(mqtt.PingReq<<4, "")).Type)
	return len(d.unread)
}

// disconnect sends a DISCONNECT, and waits until the server has closed the connection.
func (d *device) disconnect() { d.disconnectWith("") }

func (d *device) disconnectWith(body string) {
	require.Equal(d.t, closed, d.response(d.Send(mqtt.Disconnect<<4, body)).Type)
}

// drop ends the connection without a DISCONNECT, and waits until the server has noticed.
func (d *device) drop() {
	require.Equal(d.t, closed, d.response(d.Conn.(*net.TCPConn).CloseWrite()).Type)
}

var packetNames = map[byte]string{
	mqtt.ConnAck: "CONNACK", mqtt.PubAck: "PUBACK", mqtt.PubRec: "PUBREC", mqtt.PubRel: "PUBREL", mqtt.PubComp: "PUBCOMP",
	mqtt.SubAck: "SUBACK", mqtt.UnsubAck: "UNSUBACK", mqtt.PingResp: "PINGRESP", mqtt.Disconnect: "DISCONNECT",
}

// describe leaves out what a server may choose: packet IDs, reason strings, and its limits in CONNACK.
func describe(p mqtt.Packet) string {
	switch p.Type {
	case closed:
		return "closed"
	case mqtt.Publish:
		return fmt.Sprintf("%s=%s qos=%d", p.Topic, p.Payload, p.QoS) + flag(p.Retain, " retained") + flag(p.Dup, " dup") + describeProperties(p.Properties)
	case mqtt.SubAck, mqtt.UnsubAck:
		return fmt.Sprintf("%s % #x", packetNames[p.Type], p.Codes)
	}
	return fmt.Sprintf("%s %#02x", packetNames[p.Type], p.Code) + flag(p.Present, " present")
}

func flag(isSet bool, name string) string {
	if isSet {
		return name
	}
	return ""
}

func describeProperties(all mqtt.Properties) (s string) {
	for _, p := range slices.SortedStableFunc(slices.Values(all), func(a, b mqtt.Property) int { return cmp.Compare(a.ID, b.ID) }) {
		switch {
		case p.ID == mqtt.MessageExpiry:
			s += fmt.Sprintf(" expiry=%dh", (p.Number+hour/2)/hour)
		case p.ID == mqtt.SubscriptionID:
			s += fmt.Sprintf(" subscription=%d", p.Number)
		default:
			s += fmt.Sprintf(" %#02x=%d,%q,%q", p.ID, p.Number, p.Name, p.Value)
		}
	}
	return s
}

func sorted(texts []string) []string { return slices.Sorted(slices.Values(texts)) }
