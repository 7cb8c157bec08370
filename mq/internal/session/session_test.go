package session

import (
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/requests"
	"nekoq/mq/internal/table"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/services/command"
	"nekoq/services/errs"
	leases "nekoq/services/lease"
	"nekoq/services/lease/leasetable"
	"nekoq/services/replica"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// kindTally appends a byte to the row that its payload names, and returns the row.
const (
	kindTally command.Kind  = 0x50ff
	tallies   state.TableID = 0x17f
)

func start(t *testing.T) *cluster.Cluster { return startWithDisks(t, nil) }

func startWithDisks(t *testing.T, freeBytes func(id string) (int64, error)) *cluster.Cluster {
	c := cluster.New(t, cluster.Options{
		Nodes: 3, FreeBytes: freeBytes,
		Config: func(_ string, c *raftnode.Config) {
			c.DiskReserveBytes, c.DiskCheckInterval = 1<<20, 100*time.Millisecond
		},
		Register: func(reg *state.Registry) {
			table.Register(reg)
			amqptable.RegisterLeases(reg, leases.Register(reg))
			reg.Table(tallies, "tallies")
			reg.Handle(kindTally, "tally", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
				row, _ := tx.Get(tallies, cmd.Payload)
				row = append([]byte{0}, row...)
				tx.Put(tallies, cmd.Payload, row)
				return row, nil
			})
		},
		Before: func(m *cluster.Member) {
			_, err := leases.New(leases.Deps{Replica: m.Replica}, leases.DefaultConfig())
			require.NoError(t, err)
		},
	})
	_, err := c.WaitLeader().Replica.Propose(t.Context(), state.SetClusterVersion(clusterversion.Latest))
	require.NoError(t, err)
	c.WaitEqual()
	return c
}

func join(t *testing.T, m *cluster.Member) (*Manager, *Session) {
	manager := New(Deps{Replica: m.Replica, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(manager.Close)
	s, err := manager.Join(t.Context())
	require.NoError(t, err)
	return manager, s
}

func hasLease(t *testing.T, m *cluster.Member, s *Session) bool {
	view, _, err := m.Replica.View(t.Context(), replica.Linearizable)
	require.NoError(t, err)
	defer view.Release()
	_, ok := leasetable.Present(view, s.Client().Lease)
	return ok
}

func TestCommandsApplyOnceWhenResponsesAreLost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := start(t)
		node := c.Followers()[0]
		_, s := join(t, node)

		var writers sync.WaitGroup
		for writer := range byte(16) {
			writers.Go(func() {
				for n := 1; n <= 2*requests.WindowSize/16; n++ {
					row, err := s.Submit(t.Context(), kindTally, []byte{writer})
					if !assert.NoError(t, err) || !assert.Len(t, row, n) {
						return
					}
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		for range 3 {
			c.Deafen(node)
			time.Sleep(100 * time.Millisecond)
			c.Cut(node)
			c.Heal()
			time.Sleep(time.Second)
		}
		if leader := c.WaitLeader(); leader != node {
			c.Isolate(leader)
		}

		writers.Wait()
		require.NoError(t, s.Context().Err())
	})
}

func TestAnIsolatedNodeGivesUpBeforeItsLeaseExpires(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := start(t)
		leader, node := c.WaitLeader(), c.Followers()[0]
		manager, s := join(t, node)
		time.Sleep(2 * amqpTTL)

		c.Isolate(node)
		_, err := s.Submit(t.Context(), kindTally, []byte("a"))
		require.True(t, errs.Has(err, errs.SessionExpired), err)
		require.True(t, hasLease(t, leader, s))
		time.Sleep(3 * time.Second)
		require.False(t, hasLease(t, leader, s))

		c.Heal()
		wait.NoError(t, "the node has a new lease", func() (err error) {
			s, err = manager.Join(t.Context())
			return err
		})
		require.True(t, hasLease(t, leader, s))
	})
}

func TestAFollowerWithAFullDiskLosesItsLease(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var full sync.Map
		node := startWithDisks(t, func(id string) (int64, error) {
			if _, isFull := full.Load(id); isFull {
				return 0, nil
			}
			return 1 << 40, nil
		}).Followers()[0]
		_, s := join(t, node)

		full.Store(node.ID, true)
		time.Sleep(2 * time.Second)
		_, err := s.Submit(replica.Essential(t.Context()), kindTally, []byte("a"))
		require.True(t, errs.Has(err, errs.SessionExpired), err)
	})
}

func TestTheLeaseEnds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		node := start(t).WaitLeader()

		_, before := join(t, node)
		manager, s := join(t, node)
		require.False(t, hasLease(t, node, before), "when its node starts again")
		<-before.Context().Done()

		s.Leave()
		time.Sleep(idleTimeout + time.Second)
		require.False(t, hasLease(t, node, s), "without connections")

		s, err := manager.Join(t.Context())
		require.NoError(t, err)
		manager.Close()
		require.False(t, hasLease(t, node, s), "when its node stops")
	})
}
