// Package warehousetest is the conformance suite of the key-value store. It runs against any set of
// replicas: LocalSwitch, or Raft with one or three nodes.
//
// Only tests import it. Call [Register] for each state machine's registry and [NewNode] for each replica
// before it starts, and return the nodes from the function passed to [Run].
package warehousetest

import (
	"testing"
	"time"

	"nekoq/services/clock"
	"nekoq/services/lease"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/watch"
	"nekoq/warehouse"
)

// Register declares the tables and commands of the key-value store and of leases.
func Register(reg *state.Registry) { warehouse.Register(reg, lease.Register(reg)) }

// Node holds the replica and the services of one node.
type Node struct {
	Replica replica.Replica
	KV      *warehouse.Service
	Leases  *lease.Service

	sessions sessionPool
}

// NewNode creates the services of one node. Call it before the replica starts. A nil clk selects the system clock.
func NewNode(tb testing.TB, r replica.Replica, events watch.Source, clk clock.Clock) *Node {
	tb.Helper()
	cfg := warehouse.DefaultConfig()
	cfg.WatchBuffer = 64 // small, so that every run exercises slow watchers and catch-up
	cfg.WatchProgress = 50 * time.Millisecond
	cfg.SweepPollInterval = 20 * time.Millisecond
	cfg.SweepRows = 50
	cfg.MaxAnswerBytes = 16 << 20
	leases, err := lease.New(lease.Deps{Replica: r, Clock: clk}, lease.DefaultConfig())
	if err != nil {
		tb.Fatalf("lease: %v", err)
	}
	kv, err := warehouse.New(warehouse.Deps{Replica: r, Events: events, Leases: leases, Clock: clk}, cfg)
	if err != nil {
		tb.Fatalf("warehouse: %v", err)
	}
	return &Node{Replica: r, KV: kv, Leases: leases}
}

// Start starts a cluster, waits for a leader and returns the nodes. The cluster must stop when the test ends.
type Start func(tb testing.TB) []*Node

// Run runs the suite in virtual time. Each test starts a cluster of its own.
func Run(t *testing.T, start Start) {
	for _, c := range []struct {
		name string
		run  func(t *testing.T, nodes []*Node)
	}{
		{"Writes", testWrites},
		{"Refusals", testRejectedRequests},
		{"CompareAndSet", testCompareAndSet},
		{"Lists", testLists},
		{"History", testHistory},
		{"Watches", testWatches},
		{"WatchLargeValues", testWatchLargeValues},
		{"WatchRefusals", testRejectedWatches},
		{"WaitForKey", testWaitForKey},
		{"TTL", testTTL},
		{"Leases", testLeases},
		{"KeepAlives", testKeepAlives},
		{"MassExpiry", testMassExpiry},
		{"Compaction", testCompaction},
		{"Transactions", testTransactions},
		{"Locks", testLocks},
		{"Acquire", testElectionFailover},
		{"Folder", testDirectoryWatch},
		{"ManyWatches", testManyWatches},
		{"ProgressHasOwnWrites", testProgressHasOwnWrites},
		{"Quotas", testQuotas},
	} {
		virtual.Run(t, c.name, func(t *testing.T) { c.run(t, start(t)) })
	}
}
