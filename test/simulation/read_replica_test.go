package simulation

import (
	"math/rand/v2"
	"testing"
	"time"

	"nekoq/client"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/wait"
)

// replicaMember is the index at which clients find the read replica of a scenario that has one.
const replicaMember = 1

var replicaFaults = []faultClass{
	{"isolate", readReplica, isolate},
	{"compact the log without", readReplica, leaveBehind},
	{"delay the disk and links of", readReplica, delay},
	{"pause", readReplica, pause},
	{"kill", readReplica, kill},
	{"leave only the read replica to", leader, isolateWithReplica},
}

func TestSimulationWithAReadReplica(t *testing.T) {
	schedule := func(r *rand.Rand) []fault {
		return append(shuffledFaults(r, replicaFaults), newFault(r, faultClass{"promote", readReplica, promote}))
	}
	for _, seed := range seeds(t, 1) {
		simulate(t, seed, scenario{
			workloads: []string{"discovery", "ids", "jobs", "keys"},
			schedule:  schedule, hasReplica: true,
		})
	}
}

// isolateWithReplica separates the leader from the other voters. The replica must not confirm its reads or writes.
func isolateWithReplica(s *simulation, f fault) {
	replica := s.members[replicaMember].Load()
	for _, voter := range s.cluster.Running(f.node, replica) {
		s.dropBothWays(voter.ID(), f.node.ID())
		s.dropBothWays(voter.ID(), replica.ID())
	}
	time.Sleep(2*time.Second + f.length)
}

func promote(s *simulation, f fault) {
	s.cluster.WaitReady()
	wait.NoError(s.t, "the promotion", func() error {
		_, err := client.Call(s.t.Context(), s.admin, &api.PromoteMember, &api.PromoteRequest{ID: f.node.ID()})
		return err
	})
	f.node.Replica = false
}
