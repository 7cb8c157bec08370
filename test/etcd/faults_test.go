package etcd_test

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
	"nekoq/test/etcdload"
)

// Users of etcd's client get etcd's guarantees while nodes are killed, partitioned and slowed down.
func TestGuaranteesUnderFaults(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	virtual.Test(t, func(t *testing.T) {
		g := startGroup(t, cluster.Options{})
		l := etcdload.Start(t, etcdload.Options{Endpoints: g.addrs, Late: 20 * time.Second})
		l.Progress()
		s := cluster.Schedule{
			Seed: rand.Uint64(), Client: 0, For: cluster.SoakTime(t),
			Faults: []cluster.Fault{
				cluster.KillLeader, cluster.PartitionLeader, cluster.PartitionFollower, cluster.PartitionClient,
				cluster.SlowLeaderDisk, cluster.SlowFollowerDisk, cluster.RestartAll,
			},
			Progress: func(cluster.Fault) { l.Progress() },
		}
		if s.For > 0 {
			s.Faults = nil
		}
		t.Logf("seed %d", s.Seed)
		g.Run(context.Background(), s)
		l.Finish()
		g.WaitEqual()
	})
}
