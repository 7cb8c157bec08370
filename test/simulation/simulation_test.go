// Package simulation checks the guarantees of docs/start/concepts.md. It runs all workloads at once on a secure
// cluster of whole nodes, in virtual time and under a seeded schedule of faults.
//
// A seed fixes the schedule and each client's random numbers. It does not fix the order of goroutines or
// the nodes' own random numbers, so leaders and histories differ, and a failure may take several runs to recur.
//
// Not simulated: the drift of clocks, the loss of unsynced data in a power failure, disk errors, the real agent and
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
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// Each function starts the clients of a workload, and returns the check that follows the last fault.
var workloads = map[string]func(*workload) (check func()){
	"amqp":      startAMQP,
	"commands":  startCommands,
	"discovery": startDiscovery,
	"ids":       startIDs,
	"jobs":      startJobs,
	"keys":      startKeys,
	"leases":    startLeases,
	"locks":     startLocks,
	"mqtt":      startMQTT,
	"paced":     startPaced,
	"pipelines": startPipelines,
	"queues":    startQueues,
	"rollouts":  startRollouts,
	"traces":    startTraces,
	"writes":    startWrites,
}

// scenario selects the workloads and the faults of a run.
type scenario struct {
	workloads  []string
	schedule   func(*rand.Rand) []fault
	hasReplica bool // see replicaMember
}

var everything = scenario{workloads: slices.Sorted(maps.Keys(workloads)), schedule: newSchedule}

func TestSimulation(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		simulate(t, seed, everything)
	}
}

func TestSimulationWithMoreSeeds(t *testing.T) {
	for _, seed := range seeds(t, 2, 3) {
		simulate(t, seed, everything)
	}
}

// seeds returns the seed in NEKOQ_SEED, or else the fixed ones.
func seeds(t *testing.T, fixed ...uint64) []uint64 {
	text := os.Getenv("NEKOQ_SEED")
	if text == "" {
		return fixed
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	require.NoError(t, err, "NEKOQ_SEED")
	return []uint64{seed}
}

// TestSimulationSoak runs random seeds for the time in NEKOQ_SOAK, or until one fails.
func TestSimulationSoak(t *testing.T) {
	soak := cluster.SoakTime(t)
	if soak == 0 {
		t.Skip("make soak runs it")
	}
	for start := time.Now(); time.Since(start) < soak && !t.Failed(); {
		simulate(t, uint64(rand.Uint32()), everything)
	}
}

const (
	clusterSize   = 3
	snapshotBytes = 256 << 10
)

// simulation is the run of one seed.
type simulation struct {
	t        *testing.T
	seed     uint64
	scenario scenario
	cluster  *nodes.Cluster
	admin    *client.Client // for setup and checks; no fault affects its links
	history  *eventLog

	// members is the cluster as clients see it. A new node takes the index of the one that it replaces.
	members     [clusterSize]atomic.Pointer[nodes.Node]
	clientHosts []string
	// withoutQuorum has the checks that run while no node reaches another.
	withoutQuorum []func()
	// betweenFaults has the checks that run before the first fault, and after each repair.
	betweenFaults []func()
	// steppedFrom and steppedTo enclose the times that a step of all clocks can make the cluster pass twice.
	steppedFrom, steppedTo time.Time

	stopping       atomic.Bool
	load, services sync.WaitGroup // see actor.repeat and actor.serve
}

func simulate(t *testing.T, seed uint64, scenario scenario) {
	test := strings.TrimSuffix(t.Name(), "Soak")
	t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
		s := &simulation{seed: seed, scenario: scenario, history: &eventLog{}}
		defer func() {
			if t.Failed() {
				s.history.print(t)
				t.Logf("Seed %d failed. It fixes the faults, but not the order of goroutines, so run it several times:\n"+
					"NEKOQ_SEED=%[1]d make test PACKAGES=./test/simulation TESTFLAGS='-run %s -count 20 -failfast'", seed, test)
			}
		}()
		virtual.Test(t, s.run)
	})
}

func (s *simulation) run(t *testing.T) {
	s.t = t
	s.cluster = nodes.NewCluster(t, nodes.Options{Nodes: clusterSize, Secure: true, Setup: s.configure})
	s.admin = s.cluster.Client()
	for i, n := range s.cluster.Nodes {
		s.members[i].Store(n)
	}
	if s.scenario.hasReplica {
		s.members[replicaMember].Store(s.cluster.AddReplica())
	}
	t.Cleanup(s.services.Wait)
	t.Cleanup(s.stopLoad)

	var running []*workload
	for _, name := range s.scenario.workloads {
		w := &workload{TB: t, simulation: s, name: name}
		w.check = workloads[name](w)
		running = append(running, w)
	}

	// Every workload must get further between any two faults, so that no check passes for lack of operations.
	awaitRecovery := func() {
		awaitProgress(running)
		for _, check := range s.betweenFaults {
			check()
		}
	}
	awaitRecovery()
	for _, f := range s.scenario.schedule(s.random("schedule")) {
		s.inject(f)
		awaitRecovery()
	}
	s.stopLoad()

	for _, w := range running {
		w.check()
	}
	hashes, err := client.Call(wait.Context(t), s.admin, &api.CompareHashes, &api.HashRequest{Content: true})
	require.NoError(t, err)
	require.Len(t, hashes.Nodes, len(s.cluster.Nodes))
	for _, n := range hashes.Nodes {
		assert.Equal(t, api.HashEqual, n.Verdict, "state hashes: %+v", hashes.Nodes)
	}
	t.Log(s.history.summary(s.scenario.workloads))
}

// configure keeps Raft's default timeouts. It shortens the log and the leases of services, so that a fault of
// a few seconds causes snapshots to be installed and work to be reassigned.
func (s *simulation) configure(n *nodes.Node) {
	n.Deps.Log = nodeLog{s.history, n.ID()}
	n.UseWallClock()

	cfg := &n.Config
	cfg.AMQP.Listen, cfg.MQTT.Listen = loopback.Addr(s.t), loopback.Addr(s.t)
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
