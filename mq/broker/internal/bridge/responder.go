package bridge

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"strings"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
)

// responder sends responses and deliveries: straight to a local client if it can, and otherwise through the server.
type responder struct {
	ctx  context.Context
	link *link
	log  *slog.Logger
}

// send writes messages to the requester if the inbox is its own, and passes them to the server otherwise.
func (r *responder) send(requester *embedded.LocalClient, inbox string, deliveries ...natsserver.Delivery) {
	if requester.Send(inbox, deliveries...) {
		return
	}

	groups := natsserver.QueueGroups(r.link.subscriptions, inbox)
	groups = slices.DeleteFunc(groups, func(name string) bool { return strings.HasPrefix(name, protocol.WideGroups) })
	_ = r.link.leaf.Send(inbox, groups, deliveries...) // after a failure the keeper reconnects, and the messages are redelivered after ack_wait
}

func (r *responder) sendStatus(requester *embedded.LocalClient, inbox, status string) {
	r.send(requester, inbox, natsserver.Delivery{Headers: []byte("NATS/1.0 " + status + "\r\n\r\n")})
}

// reply sends data to the reply subject of m.
func (r *responder) reply(m inbound, data []byte) {
	if m.from.Send(m.Reply, natsserver.Delivery{Data: data}) {
		return
	}
	if err := r.link.Conn.Publish(m.Reply, data); err != nil && r.ctx.Err() == nil {
		r.log.Warn("nats: failed to send a response", "subject", m.Subject, "error", err)
	}
}

func (r *responder) respond(m inbound, ack pubAck) {
	body, _ := json.Marshal(&ack) // strings and numbers always encode
	r.reply(m, body)
}

// replyNoResponders sends the status 503 to the reply subject of m, if there is one.
func (r *responder) replyNoResponders(m inbound) {
	if m.Reply != "" && r.link.leaf != nil {
		r.sendStatus(m.from, m.Reply, statusNoResponders)
	}
}
