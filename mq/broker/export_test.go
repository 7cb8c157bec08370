package broker

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/clientauth"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/inbox"
	"nekoq/services/memory"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/wait"
)

func (d *Door) probe() bridge.Probe { return bridge.Probe{Bridge: d.running.CurrentBridge()} }

// Subscriptions returns the number of subscriptions on the bridge's connection.
func (d *Door) Subscriptions() int { return d.running.CurrentBridge().Conn.NumSubscriptions() }

// SetLeading makes the bridge subscribe as a leader or as a follower, until the leadership changes.
func (d *Door) SetLeading(leads bool) { d.probe().SetLeading(leads) }

// CatchUp returns when the embedded server has this node's subscriptions for its topics.
func (d *Door) CatchUp() error {
	d.running.CurrentBridge().CatchUp()
	return d.running.CurrentBridge().Conn.FlushTimeout(wait.Timeout)
}

// ReconnectOutside forces a reconnect to the external cluster.
func (d *Door) ReconnectOutside() { _ = d.logs.ExternalClient().Conn().ForceReconnect() }

// Peers is how many nodes the group that keeps JetStream's streams has, 0 where another node leads it.
func (d *Door) Peers() int {
	srv := d.running.CurrentServer()
	if srv == nil || !srv.JetStreamIsLeader() {
		return 0
	}
	info, err := srv.Jsz(nil)
	if err != nil || info.Meta == nil {
		return 0
	}
	return info.Meta.Size
}

// ClaimedInboxes is how many inboxes the clients of this node have.
func (d *Door) ClaimedInboxes() int {
	claimed, _ := inbox.Probe{Registry: d.inboxes}.Counts()
	return claimed
}

// ReservedInboxes is how many inboxes this node keeps for their users.
func (d *Door) ReservedInboxes() int {
	_, reserved := inbox.Probe{Registry: d.inboxes}.Counts()
	return reserved
}

// RoutesAPIResponses reports whether the server subscribes to the responses of its APIs.
func (d *Door) RoutesAPIResponses() bool {
	subs, _ := d.running.CurrentServer().Subsz(&server.SubszOptions{Subscriptions: true, Account: server.DEFAULT_SYSTEM_ACCOUNT})
	return slices.ContainsFunc(subs.Subs, func(s server.SubDetail) bool { return strings.HasPrefix(s.Subject, "_R_.") })
}

// InboxPeers is how many nodes this one would ask about an inbox, itself included.
func (d *Door) InboxPeers() int {
	return d.running.CurrentServer().SystemAccount().Interest(inbox.ConflictSubject)
}

// InboxReplicas is how many read replicas this node would also ask about an inbox that is in use.
func (d *Door) InboxReplicas() int {
	return d.running.CurrentServer().SystemAccount().Interest(inbox.ReplicaConflictSubject)
}

// FreezeInboxes keeps this node from responding about inboxes until thaw is called.
func (d *Door) FreezeInboxes() (thaw func()) {
	return inbox.Probe{Registry: d.inboxes}.Freeze()
}

// AskAboutInbox fails if a node that is asked about an inbox does not respond.
func (d *Door) AskAboutInbox(subject string) error {
	return inbox.Probe{Registry: d.inboxes}.Ask("alice", subject)
}

// HasInterest reports whether this node knows of a subscription to a subject.
func (d *Door) HasInterest(subject string) bool {
	return d.running.CurrentServer().GlobalAccount().SubscriptionInterest(subject)
}

// HasBuffer reports whether this node takes a subject in as the leader does.
func (d *Door) HasBuffer(subject string) bool { return d.probe().Subscription(subject) != nil }

// LimitBuffer sets how many messages of a subject may wait before further ones are dropped.
func (d *Door) LimitBuffer(subject string, messages int) error {
	return d.probe().Subscription(subject).SetPendingLimits(messages, -1)
}

// FlushBridge returns when the server knows the bridge's subscriptions.
func (d *Door) FlushBridge() error { return d.running.CurrentBridge().Conn.FlushTimeout(wait.Timeout) }

// StallTopic stores nothing that is published to an idle topic until resume is called.
func (d *Door) StallTopic(topic string) (resume func()) { return d.probe().StallTopic(topic) }

// Follows reports whether this node has subscribed for a topic.
func (d *Door) Follows(topic string) bool { return d.probe().Follows(topic) }

// AskToFollow asks a node what a follower asks the leader after it has set a topic.
func (d *Door) AskToFollow(node, topic string, revision uint64) error {
	return d.probe().AskToFollow(node, topic, revision)
}

// MayPublish reports whether a connected client of the user may publish to a subject.
func (d *Door) MayPublish(user, subject string) bool {
	return clientauth.Probe{Control: d.access}.MayPublish(user, subject)
}

// SyncsEachWrite reports whether the embedded server syncs a message before it acknowledges it.
func (d *Door) SyncsEachWrite() bool { return d.running.CurrentServer().JetStreamConfig().SyncAlways }

// RoutedMessages returns how many messages have reached the bridge through the server.
func (d *Door) RoutedMessages() uint64 { return d.running.CurrentBridge().Conn.Stats().InMsgs }

// IsBatcherFull reports whether further publishes to a topic must wait.
func (d *Door) IsBatcherFull(topic string) bool { return d.probe().IsBatcherFull(topic) }

// ReplaceBridge opens a new bridge, and returns when the old one has begun to drain.
func (d *Door) ReplaceBridge(t testing.TB) {
	old := d.running.CurrentBridge()
	b, err := d.bridges.Open(old.Server)
	require.NoError(t, err)
	require.True(t, d.running.ReplaceBridge(old, b))

	d.wg.Go(func() {
		old.Drain(wait.Timeout)
		old.Close()
	})
	wait.For(t, "the old bridge drains", bridge.Probe{Bridge: old}.IsDraining)
}

// FailDelivery closes the leaf connection, as a failed write does. isReplaced reports whether there is a new bridge since.
func (d *Door) FailDelivery() (isReplaced func() bool) {
	b := d.running.CurrentBridge()
	bridge.Probe{Bridge: b}.CloseLeaf()
	return func() bool { return d.running.CurrentBridge() != b }
}

// RequestMemory returns the node's memory budget for requests.
func (d *Door) RequestMemory() *memory.Budget { return d.deps.Door.Requests }

// IsQueueMemoryFree reports whether no message holds a share of the batchers' common limit.
func (d *Door) IsQueueMemoryFree() bool { return d.probe().IsQueueMemoryFree() }

// HasPulls reports whether this node serves a pull.
func (d *Door) HasPulls() bool { return d.probe().HasPulls() }

// Directory returns the broker's directory, and the one of a standalone server's streams in it.
func (d *Door) Directory() (dir, store string) {
	return d.deps.Folder, filepath.Join(d.deps.Folder, custody.StandaloneDir)
}

// SlowConsumers returns the value of the metric.
func (d *Door) SlowConsumers() float64 { return d.running.SlowConsumers() }

// Reload makes a standalone server reload its options, as a node does when a member joins.
func (d *Door) Reload() error { return d.supervisor.reloadRoutes(nil) }

// ExpireLog checks the age of an event log's messages now. Like the leader, it tries again after a failure.
func (d *Door) ExpireLog(t testing.TB, name string) {
	wait.NoError(t, "the log is checked", func() error { return d.logs.Expire(t.Context(), name) })
}

// EndRetentionHold lets the running time pass for which retention waits after a step of the clock.
func (d *Door) EndRetentionHold(t testing.TB) {
	tick := state.ClockTick(state.RetentionHold)
	_, err := replica.Submit(replica.AsNode(t.Context(), "clock"), d.deps.Service.Streams(), tick.Kind, tick.Payload)
	require.NoError(t, err)
}

// Reauthorize recomputes the permissions of all clients, as the next poll would.
func (d *Door) Reauthorize() { d.access.ReauthorizeAll() }

// StallMove begins to move a stream into the cluster, but sends no data.
func (d *Door) StallMove(ctx context.Context, stream string) error {
	config := server.StreamConfig{Name: stream, Storage: server.FileStorage}
	_, err := d.supervisor.newMover(ctx).BeginRestore(ctx, natsserver.Over(d.running.CurrentBridge().Conn), &server.JSApiStreamRestoreRequest{Config: config})
	return err
}

// MoveStream moves a stream from another server with a new mover, as after a restart.
func (d *Door) MoveStream(ctx context.Context, from jetstream.JetStream, info *jetstream.StreamInfo) error {
	return d.supervisor.newMover(ctx).MoveStream(from, from.Conn(), info)
}
