package bridge

import (
	"bytes"
	"cmp"
	"maps"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
)

// Handoff passes one connection's publishes to topics, pulls, gets and acknowledgements straight to this
// node's bridge, which saves their way through the server, a route and an internal client (intake.go). What
// the server would reject is left to it, so that clients get its errors.
//
// A publish that others subscribe to goes through the server as well. So do the connection's later
// publishes to that topic, because they could overtake it.
//
// Only the connection's reading goroutine uses a handoff.
type Handoff struct {
	running *Running
	client  *embedded.LocalClient
	// proxied says that the server gets the input with a delay. Publishes then stay in the input, or they
	// could miss a subscription that precedes them.
	proxied bool

	bridge *Bridge
	routed map[string]bool // the topics whose publishes go through the server
}

// NewHandoff returns the handoff of a client that has logged in.
func NewHandoff(r *Running, client *embedded.LocalClient, proxied bool) *Handoff {
	return &Handoff{running: r, client: client, proxied: proxied}
}

// Wants reports whether messages for a subject should be offered to Take. topic is the topic that stores
// them, or "". With a rejection, it is the topic that must not get a message of this size through the server.
func (h *Handoff) Wants(subject string, size int) (topic string, wanted bool, rejection error) {
	if h.bridge == nil {
		h.bridge = h.running.CurrentBridge()
	}

	switch {
	case h.bridge == nil || protocol.IsInbox(subject):
		return "", false, nil
	case isAckSubject(subject), strings.HasPrefix(subject, protocol.NextPrefix), isGet(subject):
		return "", true, nil
	case strings.HasPrefix(subject, restorePrefix):
		return "", h.bridge.Server.ClusterAddr() != nil, nil
	}

	topic = h.bridge.TopicOf(subject)
	if topic == "" {
		return "", false, nil
	}
	if h.bridge.deps.Service.IsStored(topic) {
		return topic, !h.proxied && !h.routed[topic], nil
	}
	if err := h.bridge.deps.Service.CheckDirect(topic, size); err != nil {
		return topic, true, err
	}
	return "", false, nil
}

// Take handles a message, or returns false if the server must. It blocks while the message's batcher is
// full. The server must have processed the connection's earlier operations.
func (h *Handoff) Take(topic, subject, reply string, headers, data []byte, rejection error) bool {
	if !server.IsValidPublishSubject(subject) || !h.client.MayPublish(permissionSubject(subject)) || (len(headers) > 0 && !h.client.SupportsHeaders()) {
		return false
	}
	if isGet(subject) && !h.client.Subscribes(reply) {
		return false
	}
	isRestore := strings.HasPrefix(subject, restorePrefix) // of its chunks, only the empty last one is taken
	if isRestore && (len(data) > 0 || reply == "" || h.bridge.restores.Load() >= maxRestores) {
		return false
	}

	b := h.lockBridge()
	defer b.drainMu.RUnlock()
	if rejection != nil {
		h.client.Confirm()
		b.publisher.ackPublish(topic, inbound{Msg: &nats.Msg{Subject: subject, Reply: reply}, from: h.client}, nil, 0, rejection)
		return true
	}
	if b.draining || natsserver.IsReservedReply(reply) || (topic != "" && b.needsServer(subject, headers)) {
		h.route(topic)
		return false
	}

	h.client.Confirm()
	m := &nats.Msg{Subject: subject, Reply: reply, Data: bytes.Clone(data)}
	if isRestore {
		b.restores.Add(1)
		b.tasks.start(func() {
			b.endRestore(m)
			b.restores.Add(-1)
		})
		return true
	}
	if len(headers) > 0 {
		m.Header, _ = protocol.DecodeHeaders(headers)
	}
	b.dispatch(topic, inbound{Msg: m, headerBytes: len(headers), from: h.client}, true /* wait */)
	return true
}

// needsServer reports whether the server must see a publish to a topic, to trace it or to deliver it to others.
func (b *Bridge) needsServer(subject string, headers []byte) bool {
	isTraced := bytes.Contains(headers, []byte(server.MsgTraceDest))
	return isTraced || b.HasSubscribers(subject)
}

// HasSubscribers reports whether a client of any node, other than the bridges, subscribes to a subject.
func (b *Bridge) HasSubscribers(subject string) bool {
	return natsserver.HasOtherSubscribers(b.subscriptions, subject, protocol.BridgeGroup)
}

// lockBridge returns the bridge with drainMu locked for reading. It moves on to a replacement only when
// the old bridge has stored the connection's earlier messages.
func (h *Handoff) lockBridge() *Bridge {
	for {
		b := h.bridge
		b.drainMu.RLock()
		if !b.draining {
			return b
		}
		if h.bridge = cmp.Or(h.running.CurrentBridge(), b); h.bridge == b {
			return b
		}

		b.drainMu.RUnlock()
		b.flushBatchers()
	}
}

// route leaves the connection's publishes to a topic to the server, once its earlier ones are stored.
func (h *Handoff) route(topic string) {
	if topic == "" {
		return
	}
	h.bridge.intake.batcherOf(topic).flush()

	if n := len(h.routed); n == 0 {
		h.routed = map[string]bool{}
	} else if n&(n-1) == 0 { // whenever the set has doubled
		maps.DeleteFunc(h.routed, func(topic string, _ bool) bool { return !h.bridge.deps.Service.IsTopic(topic) })
	}
	h.routed[topic] = true
}

// End leaves all further operations of the connection to the server.
func (h *Handoff) End() {
	h.client.ForgetInboxes()
	if h.bridge != nil {
		h.bridge.flushBatchers()
	}
}

// permissionSubject returns a subject that needs the same permission. All acknowledgements of a consumer
// get the same one (see subjectsToPull in package grant), so that the server finds the result in its cache.
func permissionSubject(subject string) string {
	if _, id, isAck := parseAckSubject(subject); isAck {
		return protocol.AckPrefix + "_." + id.stream + "." + id.consumer + "._"
	}
	return subject
}
