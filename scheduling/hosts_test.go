package scheduling_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// fakeHosts stores commands by key, and lets the test decide their results.
type fakeHosts struct {
	mu       sync.Mutex
	commands []*fakeCommand
}

type fakeCommand struct {
	key       string
	target    api.HostsTarget
	followers int
	cancelled bool
	results   []scheduling.HostResult
	done      chan struct{}
}

func (*fakeHosts) Check(*api.HostsTarget) error { return nil }
func (*fakeHosts) AreasBelow(string) []string   { return nil }

func (f *fakeHosts) Dispatch(_ context.Context, key string, t *api.HostsTarget) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := slices.IndexFunc(f.commands, func(c *fakeCommand) bool { return c.key == key }); i >= 0 {
		return uint64(i + 1), nil
	}
	f.commands = append(f.commands, &fakeCommand{key: key, target: *t, done: make(chan struct{})})
	return 0, errs.New(errs.OutcomeUnknown, "the first response is always lost")
}

func (f *fakeHosts) Follow(ctx context.Context, id uint64, fn func(scheduling.HostResult)) error {
	f.mu.Lock()
	c := f.commands[id-1]
	c.followers++
	f.mu.Unlock()

	select {
	case <-ctx.Done():
		return errs.From(ctx.Err())
	case <-c.done:
	}
	for _, r := range c.results {
		fn(r)
	}
	return nil
}

func (f *fakeHosts) Cancel(_ context.Context, id uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.commands[id-1].cancelled = true
	return nil
}

// await returns a copy of the last command once there are id commands and ready accepts it.
func (f *fakeHosts) await(t *testing.T, id int, ready func(c *fakeCommand) bool) (found fakeCommand) {
	t.Helper()
	wait.Within(t, time.Minute, fmt.Sprintf("command %d is ready", id), func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if len(f.commands) != id {
			return fmt.Errorf("there are %d commands", len(f.commands))
		}
		if found = *f.commands[id-1]; !ready(&found) {
			return fmt.Errorf("it is %+v", found)
		}
		return nil
	})
	return found
}

func (f *fakeHosts) finish(id int, results ...scheduling.HostResult) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.commands[id-1].results = results
	close(f.commands[id-1].done)
}

func (g *group) awaitRun(t *testing.T, job, want string) (run api.Run) {
	t.Helper()
	wait.Within(t, time.Minute, "the run is "+want, func() error {
		list, err := g.of(g.WaitLeader()).ListRuns(t.Context(), &api.ListRunsRequest{Job: job})
		if err != nil {
			return err
		}
		if len(list.Runs) != 1 || list.Runs[0].State != want {
			return fmt.Errorf("the runs are %+v", list.Runs)
		}
		run = list.Runs[0]
		return nil
	})
	return run
}

func TestHostsTargetOverNodeLoss(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g := startGroup(t)
		spec := api.JobSpec{
			Target: api.Target{Hosts: &api.HostsTarget{All: true, Command: "reload", Args: []string{"{{.Params.unit}}"}}},
			Params: map[string]string{"unit": "nginx"},
		}

		wait.Within(t, time.Minute, "the job has a run", func() error {
			leader := g.WaitLeader()
			if _, err := leader.Replica.Propose(t.Context(), state.SetClusterVersion(state.MaxClusterVersion)); err != nil {
				return err
			}
			s := g.of(leader)
			if _, err := s.SetJob(t.Context(), &api.SetJobRequest{Job: "reload", JobSpec: spec}); err != nil {
				return err
			}
			if _, err := s.RunJob(t.Context(), &api.RunJobRequest{Job: "reload"}); !errs.Has(err, errs.Conflict) {
				return err
			}
			return nil
		})

		first := g.hosts.await(t, 1, func(c *fakeCommand) bool { return c.followers > 0 })
		want := api.HostsTarget{All: true, Command: "reload", Args: []string{"nginx"}, Timeout: operation.Duration(time.Hour), BoundToRun: new(true)}
		require.Equal(t, want, first.target)

		// Another node follows the same command.
		holder := g.Member(g.awaitRun(t, "reload", api.Running).Worker)
		g.Isolate(holder)
		g.WaitLeaderBut(holder)
		followed := g.hosts.await(t, 1, func(c *fakeCommand) bool { return c.followers > first.followers })
		require.False(t, followed.cancelled)
		g.Heal()

		g.hosts.finish(1, scheduling.HostResult{Host: "web1", OK: true, Outcome: "ok"})
		run := g.awaitRun(t, "reload", api.Succeeded)
		require.Greater(t, run.Attempt, uint64(1))
		require.Equal(t, "command 1: 1 of 1 hosts ok", run.Output)
	})
}
