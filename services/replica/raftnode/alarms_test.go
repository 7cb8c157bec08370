package raftnode_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// kindOfClass is a command whose payload is its class.
const kindOfClass command.Kind = 0x7ff8

// The free space at each level of simulatedDisks.
const (
	ampleBytes      = 1 << 40
	noBacklogsBytes = 14 << 20
	noMessagesBytes = 9 << 20
	noWritesBytes   = 4 << 20
)

type simulatedDisks struct {
	*cluster.Cluster
	t    *testing.T
	free sync.Map // by node
}

func startOnSimulatedDisks(t *testing.T) *simulatedDisks {
	d := &simulatedDisks{t: t}
	d.Cluster = cluster.New(t, cluster.Options{
		Config: func(_ string, cfg *raftnode.Config) {
			cfg.DiskReserveBytes = 8 << 20
			cfg.SegmentBytes = 1 << 20
			cfg.DiskCheckInterval = 50 * time.Millisecond
		},
		FreeBytes: func(id string) (int64, error) {
			free, _ := d.free.LoadOrStore(id, ampleBytes)
			return int64(free.(int)), nil
		},
		Register: func(reg *state.Registry) {
			reg.Handle(kindOfClass, "of_class", 1, func(*state.Tx, *command.Command) ([]byte, error) { return nil, nil })
			reg.Classify(kindOfClass, func(_ *state.View, payload []byte) state.SpaceUse {
				return state.SpaceUse{Class: state.SpaceClass(payload[0]), Refusal: "the test fails"}
			})
		},
	})
	return d
}

func (d *simulatedDisks) setFree(m *cluster.Member, bytes int) {
	d.free.Store(m.ID, bytes)
	time.Sleep(time.Second)
}

// requireAccepted proposes all classes at once through each running node, so that forwarded batches mix them.
func (d *simulatedDisks) requireAccepted(upTo state.SpaceClass) {
	d.t.Helper()
	var wg sync.WaitGroup
	for _, m := range d.Members {
		if m.Replica == nil {
			continue
		}
		for i := range 20 {
			class := state.SpaceClass(i) % (state.ClassBacklog + 1)
			wg.Go(func() {
				_, err := m.Replica.Propose(wait.Context(d.t), command.Command{Kind: kindOfClass, Payload: []byte{byte(class)}})
				if class <= upTo {
					assert.NoError(d.t, err, "class %d on %s", class, m.ID)
				} else {
					assert.Equal(d.t, errs.StorageFull, errs.CodeOf(err), "class %d on %s", class, m.ID)
				}
			})
		}
	}
	wg.Wait()
}

func TestClassesStopInTurnAsTheLeadersDiskFills(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startOnSimulatedDisks(t)
		leader := d.WaitLeader()

		d.setFree(leader, noBacklogsBytes)
		d.requireAccepted(state.ClassMessages)
		d.setFree(leader, noMessagesBytes)
		d.requireAccepted(state.ClassOrdinary)
		d.setFree(leader, noWritesBytes)
		d.requireAccepted(state.ClassEssential)

		deletion := state.Step{Kind: kindOfClass, Payload: []byte{byte(state.ClassEssential)}}
		put := state.Step{Kind: register.KindPut, Payload: register.Put("k", "v").Payload}
		_, err := leader.Replica.Propose(t.Context(), command.Command{Kind: state.KindSteps, Payload: state.Steps([]state.Step{deletion, deletion})})
		require.NoError(t, err)
		_, err = leader.Replica.Propose(t.Context(), command.Command{Kind: state.KindSteps, Payload: state.Steps([]state.Step{deletion, put})})
		require.Equal(t, errs.StorageFull, errs.CodeOf(err), "a transaction has the highest class of its steps")

		d.setFree(leader, ampleBytes)
		d.requireAccepted(state.ClassBacklog)
	})
}

func TestALargeCommandCannotJumpOverALevel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startOnSimulatedDisks(t)
		d.setFree(d.WaitLeader(), noBacklogsBytes)

		for _, m := range d.Members {
			propose := func(class state.SpaceClass, bytes int) error {
				payload := append([]byte{byte(class)}, make([]byte, bytes)...)
				_, err := m.Replica.Propose(t.Context(), command.Command{Kind: kindOfClass, Payload: payload})
				return err
			}
			require.Equal(t, errs.StorageFull, errs.CodeOf(propose(state.ClassMessages, 3<<20)), m.ID)
			require.NoError(t, propose(state.ClassMessages, 512<<10), m.ID)
			require.NoError(t, propose(state.ClassOrdinary, 3<<20), m.ID)
		}
	})
}

func TestAFollowersDiskStopsOnlyMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startOnSimulatedDisks(t)
		leader := d.WaitLeader()
		follower := d.Followers()[0]

		d.setFree(follower, noBacklogsBytes)
		d.requireAccepted(state.ClassMessages)
		d.setFree(follower, noWritesBytes)
		d.requireAccepted(state.ClassOrdinary)

		publish := command.Command{Kind: kindOfClass, Payload: []byte{byte(state.ClassMessages)}}
		_, err := leader.Replica.Propose(t.Context(), publish)
		require.ErrorContains(t, err, "the disk of node "+follower.ID+" is nearly full, so the test fails")

		d.setFree(follower, ampleBytes)
		d.requireAccepted(state.ClassBacklog)

		// The alarm of a dead node expires.
		d.setFree(follower, noMessagesBytes)
		d.requireAccepted(state.ClassOrdinary)
		follower.Kill()
		time.Sleep(10 * time.Second)
		d.requireAccepted(state.ClassBacklog)
	})
}

func TestAReadReplicasDiskStopsNoOtherNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startOnSimulatedDisks(t)
		leader := d.WaitLeader()
		readReplica := d.Add("n4")
		require.NoError(t, leader.Replica.AddNonvoter(wait.Context(t), "n4", "n4"))
		d.setFree(readReplica, noMessagesBytes)

		publish := command.Command{Kind: kindOfClass, Payload: []byte{byte(state.ClassBacklog)}}
		_, err := leader.Replica.Propose(t.Context(), publish)
		require.NoError(t, err)
		_, err = readReplica.Replica.Propose(t.Context(), publish)
		require.Equal(t, errs.StorageFull, errs.CodeOf(err))
	})
}

func TestANewLeaderLearnsOfAFullDisk(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startOnSimulatedDisks(t)
		leader := d.WaitLeader()
		for _, follower := range d.Followers() {
			d.setFree(follower, noMessagesBytes)
		}

		leader.Kill()
		d.setFree(d.WaitLeader(), ampleBytes)
		d.requireAccepted(state.ClassOrdinary)
	})
}
