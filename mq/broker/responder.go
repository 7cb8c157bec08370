package broker

import (
	"encoding/json"
	"slices"
	"strings"

	"nekoq/internal/natsserver"
)

// send writes messages to the requester if the inbox is its own, and passes them to the server otherwise.
func (b *bridge) send(requester *localClient, inbox string, deliveries ...natsserver.Delivery) {
	if requester.send(inbox, deliveries...) {
		return
	}

	groups := natsserver.QueueGroups(b.subscriptions, inbox)
	groups = slices.DeleteFunc(groups, func(name string) bool { return strings.HasPrefix(name, wideGroups) })
	_ = b.leaf.Send(inbox, groups, deliveries...) // after a failure the keeper reconnects, and the messages are redelivered after ack_wait
}

func (b *bridge) sendStatus(requester *localClient, inbox, status string) {
	b.send(requester, inbox, natsserver.Delivery{Headers: []byte("NATS/1.0 " + status + "\r\n\r\n")})
}

// reply sends data to the reply subject of m.
func (b *bridge) reply(m inbound, data []byte) {
	if m.from.send(m.Reply, natsserver.Delivery{Data: data}) {
		return
	}
	if err := b.conn.Publish(m.Reply, data); err != nil && b.ctx.Err() == nil {
		b.log.Warn("nats: failed to send a response", "subject", m.Subject, "error", err)
	}
}

func (b *bridge) respond(m inbound, ack pubAck) {
	body, _ := json.Marshal(&ack) // strings and numbers always encode
	b.reply(m, body)
}

// replyNoResponders sends the status 503 to the reply subject of m, if there is one.
func (b *bridge) replyNoResponders(m inbound) {
	if m.Reply != "" && b.leaf != nil {
		b.sendStatus(m.from, m.Reply, statusNoResponders)
	}
}
