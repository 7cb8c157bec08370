package simulation

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/services/testkit/wait"
)

const rolloutHosts, rolloutBatch = 4, 2

// startRollouts releases one version of an app after another. It checks that every rollout completes on all
// hosts, that at most a batch of them restart at a time, and that no fault stops the app or reverts it.
func startRollouts(w *workload) (check func()) {
	var restarting atomic.Int64
	var instances [rolloutHosts]instance
	for i := range instances {
		instances[i].restarting = &restarting
		startAgent(w, instances[i].handle)
	}

	var completed uint64
	app := api.AppRef{Name: "shop"}
	a := w.newActor("operator", anyNode)
	a.repeat(300*time.Millisecond, func(_ context.Context, version string) {
		ctx := wait.Context(w)
		spec := api.AppSpec{Hosts: agentLabels(w), Command: []string{"/bin/shop", version}, Update: api.UpdateSpec{Batch: fmt.Sprint(rolloutBatch)}}
		applied, err := a.Apps().Apply(ctx, app, spec)
		if !a.note(err, "apply %s as release %d", version, applied.Latest.Number) {
			return
		}

		release, err := a.Apps().Wait(ctx, app, applied.Latest.Number, nil)
		if !assert.Equal(w, api.ReleaseCompleted, release.State, "release %d: %v", applied.Latest.Number, err) {
			return
		}
		for i := range instances {
			assert.Equal(w, release.Number, instances[i].release.Load(), "a rollout completed without a host")
		}
		completed++
	})
	return func() { assert.Greater(w, completed, uint64(1), "no release has replaced another") }
}

// instance is the app on one host.
type instance struct {
	restarting *atomic.Int64 // on all hosts
	release    atomic.Uint64
	state      api.InstanceReport
	sequence   int64
}

func (in *instance) handle(ctx context.Context, a *actor, assignment *api.Assignment) error {
	if assignment.Apps == nil {
		return nil
	}
	apps := assignment.Apps.Apps
	if running := in.release.Load(); running > 0 && (len(apps) == 0 || apps[0].Run == nil || apps[0].Run.Number < running) {
		a.w.Errorf("%s was told to stop or revert release %d: %+v", a.name, running, apps)
	}
	if len(apps) == 0 {
		return nil
	}

	task := apps[0]
	in.state.AppRef, in.state.Incarnation, in.state.State = task.AppRef, task.Incarnation, cmp.Or(in.state.State, api.InstancePending)
	if task.Stage != nil {
		in.state.Staged = task.Stage.Number
	}
	if task.Run != nil && task.Step != in.state.Step {
		in.restart(a, task)
	}

	in.sequence++
	_, err := client.Call(ctx, a.Client, &api.ReportInstances, &api.InstanceReports{Sequence: in.sequence, Instances: []api.InstanceReport{in.state}})
	return err
}

func (in *instance) restart(a *actor, task api.AppTask) {
	a.record(nil, "start release %d", task.Run.Number)
	if n := in.restarting.Add(1); n > rolloutBatch {
		a.w.Errorf("%d hosts restart at once for release %d, but the batch is %d", n, task.Run.Number, rolloutBatch)
	}
	time.Sleep(between(a.rand, 300*time.Millisecond, 1500*time.Millisecond))
	in.restarting.Add(-1)

	a.note(nil, "release %d is healthy", task.Run.Number)
	in.release.Store(task.Run.Number)
	in.state.InstanceState = api.InstanceState{State: api.InstanceHealthy, Release: task.Run.Number}
	in.state.Step, in.state.StepDone = task.Step, true
}
