// Package simulation checks the guarantees of docs/concepts.md. It runs all workloads at once on a secure
// cluster of whole nodes, in virtual time and under a seeded schedule of faults.
//
// A seed fixes the schedule and each client's random numbers. It does not fix the order of goroutines or
// the nodes' own random numbers, so leaders and histories differ, and a failure may take several runs to recur.
//
// Not simulated: clock skew, the loss of unsynced data in a power failure, disk errors, the real agent and
// its processes, sinks other than topics, and the etcd, NATS, DNS and Consul listeners.
package simulation

import (
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// Each function starts the clients of a workload, and returns the check that follows the last fault.
var workloads = map[string]func(*workload) (check func()){
	"commands":  startCommands,
	"discovery": startDiscovery,
	"ids":       startIDs,
	"jobs":      startJobs,
	"keys":      startKeys,
	"leases":    startLeases,
	"locks":     startLocks,
	"pipelines": startPipelines,
	"queues":    startQueues,
	"rollouts":  startRollouts,
	"traces":    startTraces,
	"writes":    startWrites,
}

// TestSimulation runs three fixed seeds, or the one in NEKOQ_SEED.
func TestSimulation(t *testing.T) {
	seeds := []uint64{1, 2, 3}
	if text := os.Getenv("NEKOQ_SEED"); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		require.NoError(t, err, "NEKOQ_SEED")
		seeds = []uint64{seed}
	}
	for _, seed := range seeds {
		simulate(t, seed)
	}
}

// TestSimulationSoak runs random seeds for the time in NEKOQ_SOAK, or until one fails.
func TestSimulationSoak(t *testing.T) {
	soak := cluster.SoakTime(t)
	if soak == 0 {
		t.Skip("make soak runs it")
	}
	for start := time.Now(); time.Since(start) < soak && !t.Failed(); {
		simulate(t, uint64(rand.Uint32()))
	}
}

const (
	clusterSize   = 3
	snapshotBytes = 256 << 10
)

// simulation is the run of one seed.
type simulation struct {
	t       *testing.T
	seed    uint64
	cluster *nodes.Cluster
	admin   *client.Client // for setup and checks; no fault affects its links
	history *eventLog

	// members is the cluster as clients see it. A new node takes the index of the one that it replaces.
	members     [clusterSize]atomic.Pointer[nodes.Node]
	clientHosts []string
	// withoutQuorum has the checks that run while no node reaches another.
	withoutQuorum []func()

	stopping       atomic.Bool
	load, services sync.WaitGroup // see actor.repeat and actor.serve
}

func simulate(t *testing.T, seed uint64) {
	t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
		s := &simulation{seed: seed, history: &eventLog{}}
		defer func() {
			if t.Failed() {
				s.history.print(t)
				t.Logf("Seed %d failed. It fixes the faults, but not the order of goroutines, so run it several times:\n"+
					"NEKOQ_SEED=%[1]d make test PACKAGES=./test/simulation TESTFLAGS='-run TestSimulation -count 20 -failfast'", seed)
			}
		}()
		virtual.Test(t, s.run)
	})
}

func (s *simulation) run(t *testing.T) {
	s.cluster = nodes.NewCluster(t, nodes.Options{Nodes: clusterSize, Secure: true, Setup: s.configure})
	s.t, s.admin = t, s.cluster.Client()
	for i, n := range s.cluster.Nodes {
		s.members[i].Store(n)
	}
	t.Cleanup(s.services.Wait)
	t.Cleanup(s.stopLoad)

	var running []*workload
	for _, name := range slices.Sorted(maps.Keys(workloads)) {
		w := &workload{TB: t, simulation: s, name: name}
		w.check = workloads[name](w)
		running = append(running, w)
	}

	// Every workload must get further between any two faults, so that no check passes for lack of operations.
	awaitProgress(running)
	for _, f := range newSchedule(s.random("schedule")) {
		s.inject(f)
		awaitProgress(running)
	}
	s.stopLoad()

	for _, w := range running {
		w.check()
	}
	hashes, err := client.Call(wait.Context(t), s.admin, &api.CompareHashes, &api.HashRequest{Content: true})
	require.NoError(t, err)
	require.Len(t, hashes.Nodes, clusterSize)
	for _, n := range hashes.Nodes {
		assert.Equal(t, api.HashEqual, n.Verdict, "state hashes: %+v", hashes.Nodes)
	}
	t.Log(s.history.summary())
}

// configure keeps Raft's default timeouts. It shortens the log and the leases of services, so that a fault of
// a few seconds causes snapshots to be installed and work to be reassigned.
func (s *simulation) configure(n *nodes.Node) {
	n.Deps.Log = nodeLog{s.history, n.ID()}

	cfg := &n.Config
	cfg.Cluster.Raft.SnapshotLogBytes, cfg.Cluster.Raft.TrailingLogBytes = snapshotBytes, 0
	cfg.Cluster.Raft.SegmentBytes, cfg.Cluster.Raft.CacheBytes = 64<<10, 64<<10
	cfg.Pipelines.HeartbeatInterval, cfg.Pipelines.Lease = time.Second, 3*time.Second
	cfg.Scheduling.WorkerLease = 3 * time.Second
	cfg.Naming.ReadyAfter = 2 * time.Second
	cfg.Hosts.OfflineAfter = time.Minute // an offline host would not count against a rollout's batch
}

// random returns a generator that depends only on the seed and the name.
func (s *simulation) random(name string) *rand.Rand {
	return rand.New(rand.NewPCG(s.seed, uint64(crc32.ChecksumIEEE([]byte(name)))))
}

func (s *simulation) stopLoad() {
	s.stopping.Store(true)
	s.load.Wait()
}
