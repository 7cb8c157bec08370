package scheduling_test

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling"
	"nekoq/scheduling/api"
	"nekoq/services/lease"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/watch"
)

type anywhere struct{}

func (anywhere) Exists(state.Reader, string) bool                       { return true }
func (anywhere) AddUser(string, func(r state.Reader, area string) bool) {}

// group is a cluster whose nodes serve jobs. Messages of jobs are counted by their ids.
type group struct {
	*cluster.Cluster
	mu    sync.Mutex
	nodes map[string]*scheduling.Service
	sent  map[string]int
	hosts fakeHosts
}

func startGroup(t testing.TB) *group {
	g := &group{nodes: map[string]*scheduling.Service{}, sent: map[string]int{}}
	hubs := cluster.NewHubs(t)
	cfg := scheduling.DefaultConfig()
	cfg.NodeLease = time.Second
	g.Cluster = cluster.New(t, cluster.Options{
		Nodes:    3,
		Register: func(reg *state.Registry) { scheduling.Register(reg, anywhere{}, lease.Register(reg)) },
		Events:   func(id string) watch.Publisher { return hubs.Events(id) },
		Before: func(m *cluster.Member) {
			leases, err := lease.New(lease.Deps{Replica: m.Replica}, lease.DefaultConfig())
			require.NoError(t, err)
			publish := func(_ context.Context, message *scheduling.Message) error {
				g.mu.Lock()
				defer g.mu.Unlock()
				g.sent[message.ID]++
				return nil
			}
			s, err := scheduling.New(scheduling.Deps{Replica: m.Replica, Events: hubs.Of(m.ID), Leases: leases, Folder: m.Dir, Outside: scheduling.Outside{Publish: publish, Hosts: &g.hosts}}, cfg)
			require.NoError(t, err)
			g.mu.Lock()
			defer g.mu.Unlock()
			g.nodes[m.ID] = s
		},
		Down: func(m *cluster.Member) { require.NoError(t, g.of(m).Drain(context.Background())) },
	})
	return g
}

func (g *group) of(m *cluster.Member) *scheduling.Service {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.nodes[m.ID]
}

// Jobs are due every second while leaders and followers are killed and all nodes restart at once. The
// history is checked against the schedule alone: each due time has one entry, each run has one outcome,
// and each successful run was sent.
func TestHistoryIsCompleteDespiteFaults(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const jobs = 100
		g := startGroup(t)
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute+2*cluster.SoakTime(t))
		defer cancel()
		apply := &api.ApplyRequest{}
		for i := range jobs {
			apply.Jobs = append(apply.Jobs, api.NamedSpec{Name: fmt.Sprintf("job-%d", i), JobSpec: api.JobSpec{
				Schedule: &api.Schedule{Every: operation.Duration(time.Second)}, Target: api.Target{Message: &api.MessageTarget{Topic: "t"}}, Concurrency: api.Allow, KeepRuns: 100_000,
				Misfire: api.Misfire{Policy: []string{"all", "once", "skip"}[i%3], Grace: operation.Duration(time.Second)},
			}})
		}
		wait.NoError(t, "the jobs are defined", func() error {
			_, err := g.of(g.WaitLeader()).Apply(ctx, apply)
			return err
		})

		g.Run(ctx, cluster.Schedule{
			Seed: 1, For: cluster.SoakTime(t), Least: 200 * time.Millisecond, Most: 1500 * time.Millisecond,
			Faults: []cluster.Fault{cluster.KillLeader, cluster.KillFollower, cluster.PartitionLeader, cluster.KillLeader, cluster.RestartAll},
		})
		s := g.of(g.WaitLeader())
		wait.Within(t, time.Minute, "the jobs are paused", func() error {
			_, err := s.Pause(ctx, &api.PauseRequest{Paused: true})
			return err
		})
		time.Sleep(5 * time.Second) // a new leader has yet to start what was due before the pause
		wait.Within(t, time.Minute, "every run has ended", func() error {
			open, err := s.ListRuns(ctx, &api.ListRunsRequest{})
			if err == nil && len(open.Runs) > 0 {
				err = fmt.Errorf("%d are open, such as %+v", len(open.Runs), open.Runs[0])
			}
			return err
		})

		rows, repeated := 0, 0
		for i := range jobs {
			list, err := s.ListRuns(ctx, &api.ListRunsRequest{Job: fmt.Sprintf("job-%d", i)})
			require.NoError(t, err)
			due := map[time.Time]int{}
			for _, r := range list.Runs {
				for at, n := r.Due, max(r.Count, 1); n > 0; at, n = at.Add(time.Second), n-1 {
					due[at]++
				}
				if r.State != api.Skipped {
					require.Equal(t, api.Succeeded, r.State, "%+v", r)
					g.mu.Lock()
					require.NotZero(t, g.sent["job-"+r.ID], "%+v", r)
					repeated += g.sent["job-"+r.ID] - 1
					g.mu.Unlock()
				}
				rows++
			}
			first, last := list.Runs[len(list.Runs)-1].Due, list.Runs[0].Due
			if list.Runs[0].Until.After(last) {
				last = list.Runs[0].Until
			}
			require.Len(t, due, int(last.Sub(first)/time.Second)+1, "job %d lacks due times", i)
			for at, n := range due {
				require.Equal(t, 1, n, "job %d has %s more than once", i, at)
			}
		}
		t.Logf("%d rows; %d runs were done again because their node was gone", rows, repeated)
		require.Greater(t, rows, jobs)
	})
}

// A node that was partitioned finds assignments in the Raft log that other nodes have executed since.
func TestRejoiningNodeStartsNoStaleRuns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := startGroup(t)
		s, away := g.of(g.WaitLeader()), g.Followers()[0]
		spec := api.JobSpec{Target: api.Target{Message: &api.MessageTarget{Topic: "t"}}, Concurrency: api.Allow}
		_, err := s.Apply(t.Context(), &api.ApplyRequest{Jobs: []api.NamedSpec{{Name: "job", JobSpec: spec}}})
		require.NoError(t, err)

		awaitHolders := func(want int) {
			wait.For(t, "all runs have ended, and the live nodes are listed", func() bool {
				list, err := s.ListWorkers(t.Context(), &api.ListWorkersRequest{})
				open, _ := s.ListRuns(t.Context(), &api.ListRunsRequest{})
				return err == nil && len(list.Workers) == want && open != nil && len(open.Runs) == 0
			})
		}
		awaitHolders(3)

		// This many entries arrive in several messages, and the first messages do not show that the
		// node's lease has ended.
		g.Cut(away)
		for range 300 {
			_, err := s.RunJob(t.Context(), &api.RunJobRequest{Job: "job"})
			require.NoError(t, err)
		}
		awaitHolders(2)
		countSent := func() map[string]int {
			g.mu.Lock()
			defer g.mu.Unlock()
			return maps.Clone(g.sent)
		}
		before := countSent()

		g.Heal()
		g.Slow(away, 10*time.Millisecond)
		awaitHolders(3)
		require.Equal(t, before, countSent())
	})
}
