package mq

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/lease"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
)

// testNode is the leader of a cluster of one node. It runs no Service, so that a test can run one part alone.
type testNode struct {
	node
	t *testing.T
}

// startNode returns a node whose topic "orders" is bound to the queue "work".
func startNode(t *testing.T) *testNode {
	hubs := cluster.NewHubs(t)
	leader := cluster.New(t, cluster.Options{
		Nodes:  1,
		Events: hubs.Events,
		Register: func(reg *state.Registry) {
			lease.Register(reg)
			migrationtable.Register(reg)
			Register(reg)
		},
	}).WaitLeader()
	_, err := leader.Replica.Propose(t.Context(), state.SetClusterVersion(clusterversion.Latest))
	require.NoError(t, err)

	n := &testNode{t: t, node: node{
		replica: leader.Replica,
		events:  hubs.Of(leader.ID),
		clock:   clock.System(),
		log:     slog.New(slog.DiscardHandler),
	}}
	n.submit(topology.KindSetTopic, &topology.SetTopic{Name: "orders"})
	n.submit(topology.KindSetQueue, &topology.SetQueue{Name: "work"})
	n.submit(topology.KindBind, &topology.Binding{Topic: "orders", Queue: "work"})
	return n
}

func (n *testNode) submit(kind command.Kind, payload record.Fields) []byte {
	n.t.Helper()
	result, err := replica.Submit(n.t.Context(), n.replica, kind, record.Encode(payload))
	require.NoError(n.t, err)
	return result.Data
}

// publish sends a message of size bytes to the topic "orders".
func (n *testNode) publish(size int, delay time.Duration) {
	message, err := encodeMessage(&api.NewMessage{Content: api.Content{Data: make([]byte, size)}}, topicRules)
	require.NoError(n.t, err)

	p := queuetable.Publish{Topic: "orders", After: record.Millis(delay), Messages: [][]byte{message}}
	_, err = replica.Submit(n.t.Context(), n.replica, queuetable.KindPublish, p.Encode())
	require.NoError(n.t, err)
}

// queued returns the number of messages in the default group of a queue.
func (n *testNode) queued(queue string) int {
	view, err := n.view(n.t.Context(), false /* stale */)
	require.NoError(n.t, err)
	defer view.Release()

	group, err := findGroup(view, queue, topology.DefaultGroup)
	require.NoError(n.t, err)
	return int(queuetable.ReadCount(view, group.Number).Messages)
}

// beginMigration starts a migration or takes it over, and returns the new token.
func (n *testNode) beginMigration(system string) uint64 {
	result := n.submit(migrationtable.KindBegin, &migrationtable.Begin{System: system, Source: "old"})
	migration, err := record.Decode[migrationtable.Record](result)
	require.NoError(n.t, err)
	return migration.Token
}

func (n *testNode) limiter(cfg Config) *publishLimiter {
	return &publishLimiter{node: n.node, cfg: liveConfig(cfg)}
}

func liveConfig(cfg Config) *atomic.Pointer[Config] {
	var live atomic.Pointer[Config]
	live.Store(&cfg)
	return &live
}

func linkTo(network Network) *natsLink {
	var link natsLink
	link.network.Store(&network)
	return &link
}
