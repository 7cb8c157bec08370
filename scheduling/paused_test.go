package scheduling_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling"
	"nekoq/scheduling/api"
	"nekoq/services/testkit/virtual"
)

func TestANodeThatStartsPausedDoesNotRegisterForRuns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, _ := startAlone(t, scheduling.Outside{}, func(d *scheduling.Deps) { d.Paused = true })
		spec := api.JobSpec{Target: api.Target{Worker: &api.WorkerTarget{Queue: "work"}}}
		_, err := s.SetJob(t.Context(), &api.SetJobRequest{Job: "report", JobSpec: spec})
		require.NoError(t, err)
		executors := func() []api.Worker {
			time.Sleep(10 * time.Second)
			list, err := s.ListWorkers(t.Context(), &api.ListWorkersRequest{})
			require.NoError(t, err)
			return list.Workers
		}

		require.Empty(t, executors())
		s.Rest(false)
		require.Len(t, executors(), 1)
	})
}
