package config_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config"
	"nekoq/warehouse/config/api"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// nodes is the configuration centre over a Raft group.
type nodes struct {
	*cluster.Cluster
	mu   sync.Mutex
	hubs *cluster.Hubs
	svcs map[string]*config.Service // the newest of each id
	all  []*config.Service
}

func startNodes(t *testing.T, n int) *nodes {
	t.Helper()
	g := &nodes{hubs: cluster.NewHubs(t), svcs: map[string]*config.Service{}}
	t.Cleanup(func() { // runs after the cluster's own
		for _, s := range g.all {
			_ = s.Stop(context.Background())
		}
	})
	cfg := config.DefaultConfig()
	cfg.ReportInterval = 50 * time.Millisecond
	g.Cluster = cluster.New(t, cluster.Options{
		Nodes:    n,
		Register: func(reg *state.Registry) { config.Register(reg, areas.Register(reg)) },
		Events:   g.hubs.Events,
		Before: func(m *cluster.Member) {
			g.mu.Lock()
			defer g.mu.Unlock()
			s, err := config.New(config.Deps{Replica: m.Replica, Events: g.hubs.Of(m.ID), Clock: clock.System()}, cfg)
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
			g.svcs[m.ID], g.all = s, append(g.all, s)
		},
	})
	return g
}

func (g *nodes) node(id string) *config.Service {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.svcs[id]
}

// Releases that fall due while the leader is killed are published exactly once, are not early, and reach
// the listeners on every node.
func TestScheduledReleasesSurviveLeaderKill(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := startNodes(t, 3)
		l := g.WaitLeader()
		ctx := wait.Context(t)
		const items = 30
		began := time.Now()
		address := func(i int) api.Address { return api.Address{Area: "default", Group: "app", Key: fmt.Sprint("k", i)} }
		for i := range items {
			due := began.Add(time.Second + time.Duration(i)*40*time.Millisecond)
			_, err := g.node(l.ID).Publish(ctx, api.PublishRequest{
				At: &due, Address: address(i), Bytes: []byte(due.Format(time.RFC3339Nano)),
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		l.Kill()
		now := g.WaitLeaderBut(l)
		l.Start()
		var other *cluster.Member
		for _, m := range g.Members {
			if m != l && m != now {
				other = m
			}
		}
		w, err := g.node(other.ID).Listen(ctx, api.EffectiveRequest{Group: "app", Client: "c"})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		for have := 0; have < items; {
			e, err := w.Next(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if len(e.Values) < have {
				t.Fatalf("%d values after %d", len(e.Values), have)
			}
			have = len(e.Values)
		}
		g.WaitLeader()
		for i := range items {
			h, err := g.node(now.ID).History(ctx, api.HistoryRequest{Address: address(i)})
			if err != nil {
				t.Fatal(err)
			}
			c, err := g.node(now.ID).Item(ctx, api.ItemRequest{Address: address(i)})
			if err != nil {
				t.Fatal(err)
			}
			due, _ := time.Parse(time.RFC3339Nano, string(c.Bytes))
			if len(h.Releases) != 1 || h.Releases[0].By != api.BySchedule || h.Releases[0].Time.Before(due) || c.Scheduled != nil {
				t.Fatalf("%d: due %s: %+v", i, due, h.Releases)
			}
		}
	})
}

// A node's listeners are listed on the other nodes until that node goes down.
func TestListenersOfAllNodes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := startNodes(t, 3)
		g.WaitLeader()
		ctx := wait.Context(t)
		for _, m := range g.Members {
			w, err := g.node(m.ID).Listen(ctx, api.EffectiveRequest{Group: "app", Client: "at-" + m.ID})
			if err != nil {
				t.Fatal(err)
			}
			defer w.Close()
			if _, err := w.Next(ctx); err != nil {
				t.Fatal(err)
			}
		}
		seen := func(id string, want int) {
			t.Helper()
			wait.NoError(t, id+" lists the listeners", func() error {
				l, err := g.node(id).Listeners(ctx, api.ListenersRequest{Group: "app"})
				if err != nil {
					t.Fatal(err)
				}
				versions := map[string]bool{}
				for _, x := range l.Listeners {
					versions[x.Hash] = true
				}
				if len(l.Listeners) == want && len(versions) == 1 && !versions[""] {
					return nil
				}
				return fmt.Errorf("it sees %+v, want %d", l, want)
			})
		}
		for _, m := range g.Members {
			seen(m.ID, 3)
		}
		gone := g.Members[2]
		if err := g.node(gone.ID).Stop(ctx); err != nil { // withdraws its report
			t.Fatal(err)
		}
		seen(g.Members[0].ID, 2)
		dead := g.Members[1] // has no time to
		dead.Kill()
		seen(g.Members[0].ID, 1)
	})
}

// Without a quorum, existing items can be read and watched, but writes fail.
func TestNoQuorum(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := startNodes(t, 3)
		g.WaitLeader()
		ctx := wait.Context(t)
		w := api.WriteRequest{Address: api.Address{Area: "default", Group: "app", Key: "k"}, Bytes: []byte("v")}
		if _, err := g.node("n1").Publish(ctx, api.PublishRequest{Address: w.Address, Bytes: w.Bytes}); err != nil {
			t.Fatal(err)
		}
		if _, err := g.node("n3").Effective(ctx, api.EffectiveRequest{Group: "app"}); err != nil { // linearizable: n3 has it
			t.Fatal(err)
		}
		g.Members[0].Stop()
		g.Members[1].Stop()
		s := g.node("n3")
		e, err := s.Effective(ctx, api.EffectiveRequest{Group: "app", Stale: true})
		if err != nil || string(e.Values[0].Bytes) != "v" {
			t.Fatal(e, err)
		}
		l, err := s.Listen(ctx, api.EffectiveRequest{Group: "app"})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if e, err = l.Next(ctx); err != nil || string(e.Values[0].Bytes) != "v" {
			t.Fatal(e, err)
		}
		// A client that has something newer from another node gets nothing older here.
		for _, c := range []struct {
			ahead uint64
			older bool
		}{{0, true}, {1, false}} {
			back, err := s.Listen(ctx, api.EffectiveRequest{Group: "app", Hash: "other", Revision: e.Revision + c.ahead})
			if err != nil {
				t.Fatal(err)
			}
			limit := time.Minute
			if !c.older {
				limit = 3 * time.Second // a listener first waits 2 s for a leader
			}
			limited, stop := context.WithTimeout(ctx, limit)
			_, err = back.Next(limited)
			stop()
			back.Close()
			if (err == nil) != c.older {
				t.Fatalf("ahead by %d: %v", c.ahead, err)
			}
		}
		short, stop := context.WithTimeout(ctx, time.Second)
		defer stop()
		_, err = s.Publish(short, api.PublishRequest{Address: w.Address, Bytes: w.Bytes})
		switch errs.CodeOf(err) {
		case errs.NoLeader, errs.OutcomeUnknown, errs.DeadlineExceeded, errs.Unavailable:
		case "":
			t.Log("the same content is no change, and that was known") // still goes through the log
			t.Fatal("a write without a majority")
		default:
			t.Fatal(err)
		}
	})
}

// After a restore, the store's revision is above the one that a client has seen, but that of the configuration is not.
func TestAStaleListenerGetsAConfigurationThatHasGoneBack(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := startNodes(t, 1)
		leader := g.WaitLeader()
		ctx := wait.Context(t)
		s := g.node("n1")
		_, err := s.Publish(ctx, api.PublishRequest{Address: api.Address{Area: "default", Group: "app", Key: "k"}, Bytes: []byte("old")})
		require.NoError(t, err)
		later, err := leader.Replica.Propose(ctx, register.Put("other", "write"))
		require.NoError(t, err)

		l, err := s.Listen(ctx, api.EffectiveRequest{Group: "app", Hash: "lost", Revision: later.Revision, Stale: true})
		require.NoError(t, err)
		defer l.Close()
		e, err := l.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, "old", string(e.Values[0].Bytes))
	})
}
