package bridge

import (
	"bytes"
	"encoding/json"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// nats-server sends API responses and stream deliveries to whichever subject a client names, which could
// belong to a topic that the client may not write. The filter checks that subject, but not
// for existing consumers. A message does not identify its sender, so the bridge
// recognizes these messages by their format and does not store them.

// dropServerResponse reports whether m comes from the server and must not be stored in a topic. If so, it
// logs a rate-limited warning.
func (b *Bridge) dropServerResponse(m *nats.Msg) bool {
	if !b.isServerResponse(m) {
		return false
	}
	if b.dropWarnings.Allow(1, 10*time.Second) {
		b.deps.Log.Warn("nats: a client directed JetStream responses to a topic; they are not stored", "subject", m.Subject)
	}
	return true
}

func (b *Bridge) isServerResponse(m *nats.Msg) bool {
	if m.Reply != "" {
		return strings.HasPrefix(m.Reply, "$JS.") // a delivery: clients cannot set such a reply subject
	}

	// Clients can send the remaining formats too, so these are dropped only while permissions are enforced.
	isStatus := len(m.Data) == 0 && len(m.Header.Get("Status")) == 3 && m.Header.Get("Description") != ""
	isAPIResponse := bytes.HasPrefix(m.Data, []byte(`{"type":"io.nats.jetstream.api.`))
	return (isStatus || isAPIResponse || b.isEventLogAck(m.Data)) && b.deps.Access.IsEnforced()
}

// isEventLogAck reports whether data is an event log's response to a publish.
func (b *Bridge) isEventLogAck(data []byte) bool {
	if !bytes.HasPrefix(data, []byte(`{"stream":"`)) && !bytes.HasPrefix(data, []byte(`{"error":{"code":`)) {
		return false
	}

	var ack server.JSPubAckResponse
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	return decoder.Decode(&ack) == nil && ack.PubAck != nil && b.deps.Service.IsLog(ack.Stream)
}
