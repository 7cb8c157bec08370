package broker

import (
	"encoding/json"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/clock"
)

// A push consumer outlives its creator's permission, and delivers to whoever subscribes to its inbox. So the
// inboxes of consumers on streams outside topics are closed to clients that may not use such streams.

// pushSubject is where each node is asked for those inboxes, in the system account.
const pushSubject = "$NEKOQ.push"

func (b *bridge) servePushInboxes(m *nats.Msg) {
	var roots []string
	for _, stream := range replicas.LocalStreams(b.server, server.JSzOptions{Consumer: true}) {
		topic, _ := b.service.Streams().Topology().GetTopic(stream.Name)
		for _, c := range stream.Consumer {
			if !topic.Log && isInbox(c.Config.DeliverSubject) {
				roots = append(roots, inboxClaim{Subject: c.Config.DeliverSubject}.root())
			}
		}
	}

	data, _ := json.Marshal(roots) // strings always encode
	_ = m.Respond(data)            // fails only if the connection is closed
}

// pushInboxes caches the responses. Only a change of the policy takes a permission away.
type pushInboxes struct {
	mu      clock.Mutex
	version any
	remotes int
	roots   map[string]bool
}

// isPushInbox reports whether a subscription could receive from a push consumer of a stream outside topics.
func (a *accessControl) isPushInbox(subject string) bool {
	p, b := &a.pushInboxes, a.currentBridge()
	p.mu.Lock()
	defer p.mu.Unlock()

	if version := a.version(); b != nil && (p.roots == nil || version != p.version || b.server.NumRemotes() != p.remotes) {
		p.version, p.remotes, p.roots = version, b.server.NumRemotes(), map[string]bool{}
		responses, _ := b.ask(b.server.SystemAccount().Interest(pushSubject), pushSubject, nil, conflictTimeout) // a silent node must not block clients
		for _, data := range responses {
			var roots []string
			_ = json.Unmarshal(data, &roots) // servePushInboxes has encoded it
			for _, root := range roots {
				p.roots[root] = true
			}
		}
	}
	return p.roots[inboxClaim{Subject: subject}.root()]
}
