// Package mqttlink is what the MQTT listener and the NATS listener know of each other.
package mqttlink

import (
	"context"
	"encoding/base64"
	"net"

	"github.com/nats-io/nats.go"

	"nekoq/mq/api"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/services/record"
)

// Broker is the NATS listener.
type Broker interface {
	// InProcessConn connects to the server that runs now.
	nats.InProcessConnProvider
	// Login logs in with unlimited permissions.
	Login() nats.Option
	// AwaitHold blocks while a stream that captures the subject is gaining replicas.
	AwaitHold(ctx context.Context, subject string)
	// StreamOf returns the stream of the embedded server that captures a subject and acknowledges it, or "".
	StreamOf(subject string) string
	// Resend sends a message to its stream, but not to the subscribers of its subject. The stream responds to m.Reply.
	Resend(stream string, m *nats.Msg) error
	// Attach passes the WebSocket connections of MQTT clients to l, and lists its clients beside those of NATS.
	Attach(l Listener)
}

// Listener is the MQTT listener.
type Listener interface {
	// Serve serves a connection until it has closed.
	Serve(conn net.Conn)
	Connections() []api.NATSConnection
	// Disconnect closes the connection with an ID from Connections, and reports whether it was open.
	Disconnect(id uint64) bool
}

// InboxPrefix begins the reply subjects of the MQTT listener. No client may subscribe to them.
const InboxPrefix = "_INBOX_.%.mqtt."

// The headers of an MQTT client's message in NATS and in queues.
const (
	QoSHeader    = "Nmqtt-Pub"
	OriginHeader = "Nekoq-Mqtt" // an Origin; the NATS listener keeps clients from setting it
)

// Origin is the part of an MQTT message that its subject and text headers cannot express.
type Origin struct {
	Topic      string
	Properties []byte // as in a PUBLISH packet
	// Logged marks the copy for NATS of a message that the log has given to MQTT subscribers and to queues.
	Logged bool
}

// Fields defines the encoding, which queues store too.
func (o *Origin) Fields(c *record.Codec) {
	c.String(&o.Topic)
	c.Bytes(&o.Properties)
	c.Bool(&o.Logged)
}

// Header returns the value of OriginHeader.
func (o *Origin) Header() string { return base64.RawStdEncoding.EncodeToString(record.Encode(o)) }

// ParseOrigin decodes the header of a message. It does not apply after a stream has republished the message
// on another subject.
func ParseOrigin(header, subject string) (o Origin, applies bool) {
	if header == "" {
		return o, false
	}
	encoded, err := base64.RawStdEncoding.DecodeString(header)
	if err == nil {
		o, err = record.Decode[Origin](encoded)
	}
	return o, err == nil && mqtttopic.IsName(o.Topic) && mqtttopic.HasSubject(o.Topic, subject)
}
