package broker

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/mq"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/watch"
)

// followTopology updates the bridge's subscriptions and the clients' permissions when topics, queues or
// groups change. It scans all of them only at the start and after it has missed events.
func (k *bridgeKeeper) followTopology() {
	changes := watch.Follow(k.events, watch.Filter{Topic: mq.TopicTopology}, 0)
	defer changes.Close()

	k.syncAll()
	for {
		events, missed, err := changes.Next(k.ctx)
		switch {
		case err != nil:
			return
		case missed:
			k.syncAll()
		default:
			k.syncChanged(events)
		}
	}
}

func (k *bridgeKeeper) syncAll() {
	k.access.reauthorizeAll()
	if b := k.currentBridge(); b != nil {
		b.syncAllTopics()
		k.service.RenewListening(false /* resubscribe */)
	}
}

func (k *bridgeKeeper) syncChanged(events []watch.Event) {
	if topics, queues := namesIn(slices.DeleteFunc(slices.Clone(events), changesNoGrant)); len(topics)+len(queues) > 0 {
		k.access.reauthorizeAffected(topics, queues)
	}
	if b := k.currentBridge(); b != nil {
		topics, queues := namesIn(events)
		b.syncTopics(topics...)
		k.service.RenewListeningOf(queues)
	}
}

// changesNoGrant reports whether an event concerns only topics and queues that NATS clients cannot name.
func changesNoGrant(e watch.Event) bool {
	change := e.Data.(topology.Event)
	if change.Kind == "topic" {
		return !topology.IsPlainName(change.Name)
	}
	return change.Temporary || !slices.ContainsFunc(change.Queues, topology.IsPlainName)
}

// namesIn returns the topics and queues that events affect, each once.
func namesIn(events []watch.Event) (topics, queues []string) {
	for _, e := range events {
		change := e.Data.(topology.Event)
		if change.Kind == "topic" {
			topics = append(topics, change.Name)
		}
		queues = append(queues, change.Queues...)
	}

	slices.Sort(topics)
	slices.Sort(queues)
	return slices.Compact(topics), slices.Compact(queues)
}

// reauthorizeAffected reauthorizes the clients whose subjects can depend on the given topics and queues.
func (a *accessControl) reauthorizeAffected(topics, queues []string) {
	hasAccess := map[identity]bool{}
	a.reauthorize(func(client *clientState) bool {
		switch g := client.grant; {
		case g == nil || g.publish == nil:
			return false // no subjects are listed
		case g.allowsByDefault():
			return true
		}

		key := client.identity()
		if _, cached := hasAccess[key]; !cached {
			hasAccess[key] = a.mayUseAny(a.ctx, client.principal, topics, queues)
		}
		return hasAccess[key]
	})
}

// allowsByDefault reports whether g allows all subjects but those that it lists.
func (g *grant) allowsByDefault() bool { return len(g.publish.Allow) > 0 && g.publish.Allow[0] == ">" }

// mayUseAny reports whether one of the topics or queues adds to the subjects that a client is allowed.
func (a *accessControl) mayUseAny(ctx context.Context, p auth.Principal, topics, queues []string) bool {
	ctx = auth.Unconfirmed(auth.NewContext(ctx, p))
	may := func(kind, name string, actions ...auth.Action) bool {
		return slices.ContainsFunc(actions, func(action auth.Action) bool {
			return a.deps.Auth.Allow(ctx, p, action, resourceOf(kind, name)) == nil
		})
	}
	return slices.ContainsFunc(topics, func(name string) bool { return may("topic", name, auth.Read, auth.Write, auth.Admin) }) ||
		slices.ContainsFunc(queues, func(name string) bool { return may("queue", name, auth.Read) })
}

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

// handlerOf returns the function that stores the messages of a topic, nil if the bridge does not receive them.
func (b *bridge) handlerOf(name string, topic *topology.Topic) func([]inbound) {
	switch {
	case !topology.IsPlainName(name):
		return nil
	case isInbox(name + "."):
		return nil // an earlier release allowed such a topic, which would store all users' replies
	case topic.Log && b.logs.external != nil:
		return b.forwardToExternal
	case topic.Log || topic.Level == topology.AtMostOnce:
		return nil // NATS delivers or stores these messages itself
	}
	return func(msgs []inbound) { b.publish(name, msgs) }
}

// AwaitTopic implements mq.Network.
func (d *Door) AwaitTopic(ctx context.Context, name string) {
	if b := d.currentBridge(); b != nil && topology.IsPlainName(name) {
		b.awaitTopic(ctx, name)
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
