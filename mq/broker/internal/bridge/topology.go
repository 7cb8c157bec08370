package bridge

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/protocol"
)

// syncAllTopics calls syncTopic for every topic that exists or still has subscriptions.
func (in *intake) syncAllTopics() {
	in.mu.Lock()
	names := slices.Collect(maps.Keys(in.followed))
	in.mu.Unlock()

	for name := range in.streams.Topology().Topics() {
		names = append(names, name)
	}
	in.syncTopics(names...)
}

// syncTopics calls syncTopic for each name.
func (in *intake) syncTopics(names ...string) {
	for _, name := range names {
		in.syncTopic(name)
	}
}

// syncTopic updates a topic's subscriptions and batcher to match its current definition.
func (in *intake) syncTopic(name string) {
	in.mu.Lock()
	defer in.mu.Unlock()

	prev := in.followed[name]
	topic, exists := in.streams.Topology().GetTopic(name)
	handle := in.handlerOf(name, &topic)
	if old := in.topics[name]; old != nil && (!exists || handle == nil || prev.Log != topic.Log) {
		old.release()
		delete(in.topics, name)
		delete(in.followed, name)
	}

	var subjects []string
	if exists && handle != nil {
		in.followed[name] = topic
		subjects = topic.Subjects(name)
		if in.topics[name] == nil {
			in.topics[name] = in.batchers.newBatcher(handle)
		}
	}

	for _, subject := range subjects {
		in.owners[subject] = name
		if _, subscribed := in.subjects[subject]; subscribed {
			continue
		}
		if err := in.listen(subject); err != nil {
			in.log.Warn("nats: failed to subscribe for a topic; it receives no NATS messages until the listener reconnects",
				"topic", name, "error", err)
		}
	}

	// A subject that has moved to another topic may have been claimed by that one already.
	for _, subject := range prev.Subjects(name) {
		if in.owners[subject] == name && !slices.Contains(subjects, subject) {
			in.unlisten(subject, in.subjects[subject])
			delete(in.subjects, subject)
			delete(in.owners, subject)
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
	return protocol.InternalInboxes + ".follow." + protocol.InboxEscaper.Replace(node)
}

// AwaitTopic waits until this node's server knows the leader's subscriptions for a topic. Before that, a
// publish would reach no bridge, or a follower's, where later messages could overtake it (intake.go).
func (in *intake) awaitTopic(ctx context.Context, name string) {
	in.syncTopic(name)
	in.flush()

	topic, exists := in.streams.Topology().GetTopic(name)
	leader, _ := in.streams.Leader()
	if exists && leader != "" && leader != in.nodeID {
		_ = in.requestFollow(ctx, leader, followRequest{name, topic.Revision})
	}
}

// requestFollow sends r to a node and waits for the response. It fails immediately if the node has no
// NATS listener.
func (in *intake) requestFollow(ctx context.Context, node string, r followRequest) error {
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()

	request, _ := json.Marshal(r) // strings and numbers always encode
	_, err := in.link.Conn.RequestWithContext(ctx, followSubject(node), request)
	return err
}

// serveFollow handles a followRequest. It responds on the connection that subscribes, so that the
// response crosses the route after the subscriptions.
func (in *intake) serveFollow(m *nats.Msg) {
	var r followRequest
	if !strings.HasPrefix(m.Reply, protocol.InternalInboxes+".") || json.Unmarshal(m.Data, &r) != nil {
		return
	}

	// A follower may apply an entry before the leader does, so catch up with a linearizable read.
	if topic, _ := in.streams.Topology().GetTopic(r.Topic); topic.Revision < r.Revision {
		ctx, cancel := context.WithTimeout(in.ctx, followTimeout)
		defer cancel()
		_ = in.streams.CatchUp(ctx)
	}

	in.syncTopic(r.Topic)
	_ = m.Respond(nil) // fails only if the connection is closed
}
