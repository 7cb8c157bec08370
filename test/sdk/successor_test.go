package sdk_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	jobs "nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/faultproxy"
)

// currentRunners returns the runners that use this tree's SDKs.
func (s *stage) currentRunners() []*runner {
	return slices.DeleteFunc(slices.Clone(s.runners), func(r *runner) bool { return strings.HasPrefix(r.name, "released-") })
}

// cutOffWorkers checks that a run is cancelled without a word from a server, and that its attempt does not return.
func (s *stage) cutOffWorkers() {
	runners, runs := s.currentRunners(), map[*runner]string{}
	for _, r := range runners {
		runs[r] = r.startEndlessRun("cut", client.JobSpec{OnLost: "fail"})
		r.eachLink(func(l *faultproxy.Link) { l.Stall(faultproxy.Out) })
	}
	for _, r := range runners {
		r.await("cancelled", r.name+"-cut-endless")
		r.eachLink((*faultproxy.Link).Heal)
	}

	for _, r := range runners {
		r.awaitEnd(runs[r])
		starts := slices.DeleteFunc(r.printed("run"), func(job string) bool { return job != r.name+"-cut-endless" })
		require.Len(s.T, starts, 1, r.name)
	}
}

func (s *stage) timeOutRuns() {
	runners, runs := s.currentRunners(), map[*runner]string{}
	for _, r := range runners {
		runs[r] = r.startEndlessRun("timeout", client.JobSpec{Timeout: operation.Duration(time.Second)})
	}
	for _, r := range runners {
		r.await("cancelled", r.name+"-timeout-endless")
		require.Equal(s.T, jobs.TimedOut, r.awaitEnd(runs[r]), r.name)
	}
}

// delayAssignments checks that a run is not begun if its assignment arrives after start_within.
func (s *stage) delayAssignments() {
	const startWithin = time.Second
	ctx := s.T.Context()
	for _, r := range s.currentRunners() {
		job := r.name + "-late"
		spec := client.JobSpec{StartWithin: operation.Duration(startWithin), Target: jobs.Target{Worker: &jobs.WorkerTarget{Queue: r.name}}}
		_, err := r.Client.Jobs().Set(ctx, "default", job, spec)
		require.NoError(s.T, err)

		r.eachLink(func(l *faultproxy.Link) { l.Delay(faultproxy.Back, startWithin*3/2) })
		run, err := r.Client.Jobs().Run(ctx, "default", job, nil)
		require.NoError(s.T, err)
		require.Equal(s.T, jobs.Skipped, r.awaitEnd(run.ID), r.name)
		require.NotContains(s.T, r.printed("run"), job)
		r.eachLink((*faultproxy.Link).Heal)
	}
}

// startEndlessRun returns the ID of a run whose handler waits for its cancellation.
func (r *runner) startEndlessRun(purpose string, spec client.JobSpec) string {
	ctx, job := r.T.Context(), r.name+"-"+purpose+"-endless"
	spec.Target = jobs.Target{Worker: &jobs.WorkerTarget{Queue: r.name}}
	_, err := r.Client.Jobs().Set(ctx, "default", job, spec)
	require.NoError(r.T, err)
	run, err := r.Client.Jobs().Run(ctx, "default", job, nil)
	require.NoError(r.T, err)

	r.await("run", job)
	return run.ID
}

// awaitEnd returns the final state of a run.
func (r *runner) awaitEnd(id string) (state string) {
	r.until("the run has ended", func(ctx context.Context) error {
		run, err := r.Client.Jobs().GetRun(ctx, id)
		state = run.State
		if err == nil && (state == jobs.Running || state == jobs.Waiting) {
			return errors.New(state)
		}
		return err
	})
	return state
}

// replaceProcesses checks that a runner's deregistration leaves the instance of its successor.
func (s *stage) replaceProcesses() {
	ctx := s.T.Context()
	for _, r := range s.currentRunners() {
		service := r.name + "-replaced"
		awaitVersion := func(want string) {
			r.until("the instance has the version "+want, func(ctx context.Context) error {
				found, err := s.Client.Naming().Query(ctx, client.QueryInstances{Service: service})
				if err == nil && (len(found.Instances) != 1 || found.Instances[0].Version != want) {
					return errors.New("it is not listed")
				}
				return err
			})
		}

		r.send("register", service)
		awaitVersion("")
		spec := client.InstanceSpec{Addresses: []string{"127.0.0.1"}, Port: 8080, Version: "2"}
		successor, err := s.Client.Naming().Register(ctx, client.Registration{Service: service, InstanceSpec: spec})
		require.NoError(s.T, err)
		awaitVersion("2")
		before, err := s.Client.Naming().Query(ctx, client.QueryInstances{Service: service})
		require.NoError(s.T, err)

		r.send("deregister", service)
		r.finish()
		after, err := s.Client.Naming().Query(ctx, client.QueryInstances{Service: service})
		require.NoError(s.T, err)
		require.Len(s.T, after.Instances, 1, r.name)
		require.Equal(s.T, before.Instances[0].Token, after.Instances[0].Token, "%s: the successor had to register again", r.name)
		require.NoError(s.T, successor.Close(ctx))
	}
}
