package binary_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"nekoq/client"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/etcdload"
)

func etcdEndpoints(nodes []*process.Nekoq) (out []string) {
	for _, n := range nodes {
		out = append(out, n.Etcd)
	}
	return out
}

// Users of etcd's client get etcd's guarantees while nodes are killed or frozen, and when all nodes are
// killed at once.
func TestSoakEtcdAPI(t *testing.T) {
	parallelUnlessSoaking(t)
	c := startCluster(t, 3)
	password := "sesame"
	_, err := client.Call(t.Context(), c.Client, &access.SetUser, &access.SetUserRequest{User: "alice", Password: &password, Roles: &[]string{"root"}})
	require.NoError(t, err)

	l := etcdload.Start(t, etcdload.Options{Endpoints: etcdEndpoints(c.Nodes), Late: wait.Timeout, TLS: c.Nodes[0].TLS, User: "alice", Password: password})
	l.Progress()
	r := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 3))
	end := time.Now().Add(soak(t, 0))
	for round := 0; round == 0 || time.Now().Before(end); round++ {
		leader := c.Leader()
		t.Logf("%s killed", leader.ID)
		leader.Kill()
		c.Leader()
		pause(t.Context(), random(r, time.Second))
		c.Restart(leader)
		l.Progress()

		leader = c.Leader()
		t.Logf("%s frozen", leader.ID)
		require.NoError(t, leader.Freeze())
		pause(t.Context(), 2500*time.Millisecond)
		require.NoError(t, leader.Thaw())
		c.WaitReady()
		l.Progress()

		t.Log("all killed")
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			require.NoError(t, n.Start())
		}
		c.WaitReady()
		l.Progress()
	}
	l.Finish()
	c.RequireEqualHashes()
}

// memberIDs requires every node to list exactly these members and learners, and returns their IDs.
func memberIDs(t *testing.T, nodes []*process.Nekoq, learners ...string) map[string]uint64 {
	t.Helper()
	var ids map[string]uint64
	for _, at := range nodes {
		cl := etcdload.Client(t, at.Etcd)
		wait.NoError(t, "all members are listed", func() error {
			ids = map[string]uint64{}
			res, err := cl.MemberList(wait.Context(t))
			if err != nil {
				return err
			}
			for _, m := range res.Members {
				i := slices.IndexFunc(nodes, func(n *process.Nekoq) bool { return n.ID == m.Name })
				if i < 0 || m.IsLearner != slices.Contains(learners, m.Name) ||
					!slices.Equal(m.ClientURLs, []string{"http://" + nodes[i].Etcd}) || !slices.Equal(m.PeerURLs, []string{"http://" + nodes[i].Cluster}) {
					return errs.New(errs.Conflict, "%s lists %v", at.ID, m)
				}
				ids[m.Name] = m.ID
			}
			if len(ids) != len(nodes) {
				return errs.New(errs.Conflict, "%s lists %d members, and there are %d", at.ID, len(ids), len(nodes))
			}
			return nil
		})
	}
	return ids
}

// The etcd API promotes and removes members and transfers leadership, and all nodes list the resulting membership.
func TestMembershipThroughEtcdAPI(t *testing.T) {
	t.Parallel()
	// Keep a joining node a learner until it is promoted explicitly.
	settings := process.StableLeader("cluster.catch_up_hold=10m")
	c := startInsecureCluster(t, 3, settings...)
	memberIDs(t, c.Nodes)
	n4, err := process.JoinNekoq(process.Options{Bin: bin, Dir: c.Dir, Set: settings}, "n4", c.Nodes[:2])
	require.NoError(t, err)
	require.NoError(t, n4.Start())
	c.Nodes = append(c.Nodes, n4)
	n4.WaitReady(t)
	ids := memberIDs(t, c.Nodes, "n4")
	ctx := wait.Context(t)

	door := etcdload.Client(t, c.Follower().Etcd)
	_, err = door.MemberPromote(ctx, ids["n1"])
	require.ErrorIs(t, err, rpctypes.ErrMemberNotLearner)
	_, err = door.MemberPromote(ctx, 12345)
	require.ErrorIs(t, err, rpctypes.ErrMemberNotFound)

	// An election can come between finding a node in its role and asking it, and a transfer has only one election timeout.
	moveLeader := func(through func() *process.Nekoq, to string, want error) {
		wait.NoError(t, "the leadership transfer has its outcome", func() error {
			_, err := etcdload.Client(t, through().Etcd).MoveLeader(ctx, ids[to])
			if errors.Is(err, want) {
				return nil
			}
			require.Error(t, err, "want %v", want)
			pause(ctx, 200*time.Millisecond)
			return err
		})
	}
	moveLeader(c.Follower, "n4", rpctypes.ErrNotLeader)
	moveLeader(c.Leader, "n4", rpctypes.ErrBadLeaderTransferee) // a learner
	promoted, err := door.MemberPromote(ctx, ids["n4"])
	require.NoError(t, err)
	require.Len(t, promoted.Members, 4)
	memberIDs(t, c.Nodes)

	moveLeader(c.Leader, "n4", nil)
	wait.NoError(t, "n4 leads", func() error {
		for _, n := range c.Nodes {
			s, err := etcdload.Client(t, n.Etcd).Status(ctx, n.Etcd)
			if err != nil {
				return err
			}
			if s.Leader != ids["n4"] {
				return errs.New(errs.Conflict, "%s says that %x leads", n.ID, s.Leader)
			}
		}
		return nil
	})

	gone := c.Nodes[0]
	c.Nodes = c.Nodes[1:]
	removed, err := etcdload.Client(t, c.Nodes[0].Etcd).MemberRemove(ctx, ids[gone.ID])
	require.NoError(t, err)
	require.Len(t, removed.Members, 3)
	memberIDs(t, c.Nodes)
	_, err = etcdload.Client(t, c.Nodes[0].Etcd).MemberRemove(ctx, ids[gone.ID])
	require.ErrorIs(t, err, rpctypes.ErrMemberNotFound)
	gone.Kill()

	// A member that is asked to remove itself responds before it leaves.
	gone = c.Follower()
	c.Nodes = slices.DeleteFunc(c.Nodes, func(n *process.Nekoq) bool { return n == gone })
	removed, err = etcdload.Client(t, gone.Etcd).MemberRemove(ctx, ids[gone.ID])
	require.NoError(t, err)
	require.Len(t, removed.Members, 2)
	for _, m := range removed.Members {
		require.NotEqual(t, ids[gone.ID], m.ID)
	}
	memberIDs(t, c.Nodes)
	gone.Kill()
	for _, n := range c.Nodes {
		_, err := etcdload.Client(t, n.Etcd).Put(ctx, "after", n.ID)
		require.NoError(t, err)
	}
	c.RequireEqualHashes()
}
