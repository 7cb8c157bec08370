package broker

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// syncAllTopics calls syncTopic for every topic that exists or still has subscriptions.
func (b *bridge) syncAllTopics() {
	b.mu.Lock()
	names := slices.Collect(maps.Keys(b.followed))
	b.mu.Unlock()

	for name := range b.streams.Topology().Topics() {
		names = append(names, name)
	}
	b.syncTopics(names...)
}

// syncTopics calls syncTopic for each name.
func (b *bridge) syncTopics(names ...string) {
	for _, name := range names {
		b.syncTopic(name)
	}
}

// syncTopic updates a topic's subscriptions and batcher to match its current definition.
func (b *bridge) syncTopic(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()

	prev := b.followed[name]
	topic, exists := b.streams.Topology().GetTopic(name)
	handle := b.handlerOf(name, &topic)
	if old := b.topics[name]; old != nil && (!exists || handle == nil || prev.Log != topic.Log) {
		old.release()
		delete(b.topics, name)
		delete(b.followed, name)
	}

	var subjects []string
	if exists && handle != nil {
		b.followed[name], subjects = topic, topic.Subjects(name)
		if b.topics[name] == nil {
			b.topics[name] = newBatcher(b, handle)
		}
	}

	for _, subject := range subjects {
		b.owners[subject] = name
		if _, subscribed := b.subjects[subject]; subscribed {
			continue
		}
		if err := b.listen(subject); err != nil {
			b.log.Warn("nats: failed to subscribe for a topic; it receives no NATS messages until the listener reconnects",
				"topic", name, "error", err)
		}
	}

	// A subject that has moved to another topic may have been claimed by that one already.
	for _, subject := range prev.Subjects(name) {
		if b.owners[subject] == name && !slices.Contains(subjects, subject) {
			b.unlisten(subject, b.subjects[subject])
			delete(b.subjects, subject)
			delete(b.owners, subject)
		}
	}
}

// followTimeout bounds the wait for the leader's subscriptions. The topic exists either way.
const followTimeout = 2 * time.Second

// followRequest asks the leader to subscribe for a topic at this revision or a later one.
type followRequest struct {
	Topic    string `json:"topic"`
	Revision uint64 `json:"revision"`
}

// followSubject returns the subject on which a node receives followRequests. It is an inbox, which hides
// it from clients.
func followSubject(node string) string {
	return internalInboxes + ".follow." + inboxEscaper.Replace(node)
}

// awaitTopic waits until this node's server knows the leader's subscriptions for a topic. Before that, a
// publish would reach no bridge, or a follower's, where later messages could overtake it (intake.go).
func (b *bridge) awaitTopic(ctx context.Context, name string) {
	b.syncTopic(name)
	b.flush()

	topic, exists := b.streams.Topology().GetTopic(name)
	leader, _ := b.streams.Leader()
	if exists && leader != "" && leader != b.nodeID {
		_ = b.requestFollow(ctx, leader, followRequest{name, topic.Revision})
	}
}

// requestFollow sends r to a node and waits for the response. It fails immediately if the node has no
// NATS listener or runs an older release.
func (b *bridge) requestFollow(ctx context.Context, node string, r followRequest) error {
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()

	request, _ := json.Marshal(r) // strings and numbers always encode
	_, err := b.conn.RequestWithContext(ctx, followSubject(node), request)
	return err
}

// serveFollow handles a followRequest. It responds on the connection that subscribes, so that the
// response crosses the route after the subscriptions.
func (b *bridge) serveFollow(m *nats.Msg) {
	var r followRequest
	if !strings.HasPrefix(m.Reply, internalInboxes+".") || json.Unmarshal(m.Data, &r) != nil {
		return
	}

	// A follower may apply an entry before the leader does, so catch up with a linearizable read.
	if topic, _ := b.streams.Topology().GetTopic(r.Topic); topic.Revision < r.Revision {
		ctx, cancel := context.WithTimeout(b.ctx, followTimeout)
		defer cancel()
		_ = b.streams.CatchUp(ctx)
	}

	b.syncTopic(r.Topic)
	_ = m.Respond(nil) // fails only if the connection is closed
}
