package scheduling_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/lease"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/replica/local"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/watch"
)

// startAlone starts scheduling with only its required dependencies, and without the alerts service.
func startAlone(t *testing.T, outside scheduling.Outside, options ...func(*scheduling.Deps)) (*scheduling.Service, replica.Replica) {
	reg, hub, dir := state.NewRegistry(), watch.NewHub(watch.Options{}), t.TempDir()
	scheduling.Register(reg, anywhere{}, lease.Register(reg))
	machine, err := state.Open(state.Options{Path: filepath.Join(dir, "state.db"), Registry: reg, Events: hub, Mode: state.Volatile})
	require.NoError(t, err)
	r, err := local.New(local.Options{
		NodeID: "n1", Machine: machine, Clock: clock.System(), Logger: slog.Default(), Config: local.DefaultConfig(),
	})
	require.NoError(t, err)

	leases, err := lease.New(lease.Deps{Replica: r}, lease.DefaultConfig())
	require.NoError(t, err)
	deps := scheduling.Deps{Replica: r, Events: hub, Leases: leases, Folder: dir, Outside: outside}
	for _, option := range options {
		option(&deps)
	}
	s, err := scheduling.New(deps, scheduling.DefaultConfig())
	require.NoError(t, err)

	r.Start()
	t.Cleanup(func() {
		require.NoError(t, s.Drain(context.Background()))
		require.NoError(t, r.Shutdown(context.Background()))
		hub.Close()
		require.NoError(t, machine.Close())
	})
	return s, r
}

func TestMissingJobsAreReportedWithBoundedRetries(t *testing.T) { virtual.Test(t, testMissingJobs) }

func testMissingJobs(t *testing.T) {
	results := map[string]error{"dead": errors.New("unreachable"), "denied": errs.New(errs.Forbidden, "denied"), "ops": nil}
	var mu sync.Mutex
	attempts := map[string]int{} // by routing key and message ID
	s, r := startAlone(t, scheduling.Outside{Publish: func(_ context.Context, m *scheduling.Message) error {
		mu.Lock()
		defer mu.Unlock()
		attempts[m.Key+" "+m.ID]++
		return results[m.Topic]
	}})
	attemptsAfter := func(d time.Duration) map[string]int {
		time.Sleep(d)
		mu.Lock()
		defer mu.Unlock()
		return maps.Clone(attempts)
	}

	for name := range results {
		_, err := s.SetAlarm(t.Context(), &api.Alarm{Alarm: name, Topic: name, Silence: operation.Duration(90 * time.Second)})
		require.NoError(t, err)
	}
	want := map[string]int{}
	for i := 1; i <= 20; i++ {
		spec := api.JobSpec{Target: api.Target{Message: &api.MessageTarget{Topic: "t"}}}
		_, err := s.SetJob(t.Context(), &api.SetJobRequest{Job: fmt.Sprint("job-", i), JobSpec: spec})
		require.NoError(t, err)
		for name, n := range map[string]int{"dead": 6, "denied": 1, "ops": 1} {
			want[fmt.Sprintf("missing alarm-%s-%d", name, i)] = n
		}
	}

	require.Empty(t, attemptsAfter(80*time.Second))
	require.Len(t, attemptsAfter(time.Minute), 16*len(results), "16 notices are in flight, and no rule waits for another")
	require.Equal(t, want, attemptsAfter(5*time.Minute))

	view, _, err := r.View(t.Context(), replica.Stale)
	require.NoError(t, err)
	defer view.Release()
	require.NoError(t, table.EachNotice(view, 0, func(number uint64, _ *table.Notice) { t.Errorf("notice %d is pending", number) }))
}
