package workloads_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

// grow is a template that prints 15 bytes, quadrupled so many times.
func grow(times int) string {
	return `{{$a := "xxxxxxxxxxxxxxx"}}` + strings.Repeat(`{{$a = print $a $a $a $a}}`, times) + `{{$a}}`
}

// whenRun hides a template from the check of the definition.
func whenRun(source string) string { return `{{if .Params.go}}` + source + `{{end}}` }

func TestJobMemoryBudgets(t *testing.T) {
	params := map[string]string{"go": "yes"}
	withHeaders := func(w *jobSite, source string) api.JobSpec {
		spec := w.withTarget(api.JobSpec{Params: params})
		spec.Target.HTTP.Headers = map[string]string{}
		for i := range 20 {
			spec.Target.HTTP.Headers[fmt.Sprint("h", i)] = source
		}
		return spec
	}

	virtual.Run(t, "definition", func(t *testing.T) {
		w := startJobs(t, longLeases)
		_, err := client.Call(t.Context(), w.root, &api.SetJob, &api.SetJobRequest{Job: "large", JobSpec: withHeaders(w, grow(8))})
		require.ErrorContains(t, err, "in total")
	})

	virtual.Run(t, "run", func(t *testing.T) {
		w := startJobs(t, longLeases)
		w.set("hidden", withHeaders(w, whenRun(grow(8))))
		run := w.run("hidden")
		require.Equal(t, api.Failed, run.State)
		require.Contains(t, run.Reason, "in total")
	})

	virtual.Run(t, "apply", func(t *testing.T) {
		w := startJobs(t, longLeases)
		spec := w.withTarget(api.JobSpec{})
		spec.Target.HTTP.Body = grow(8)
		apply := &api.ApplyRequest{DryRun: true}
		for i := range 100 {
			apply.Jobs = append(apply.Jobs, api.NamedSpec{Name: fmt.Sprint("job", i), JobSpec: spec})
		}
		requireRejected(w, &api.Apply, apply, errs.TooLarge)
	})

	// The shards need more memory together than large runs have, and their definition is large too.
	virtual.Run(t, "large runs take turns", func(t *testing.T) {
		w := startJobs(t, longLeases)
		spec := w.withTarget(api.JobSpec{Routing: api.Routing{Mode: "shard", Shards: 40}})
		spec.Target.HTTP.Body = strings.Repeat(`{{.Job}}`, 100) + grow(8)
		w.set("shards", spec)
		require.Equal(t, api.Succeeded, w.run("shards").State)
		require.Len(t, w.target.bodies, 40)
		require.Len(t, w.target.bodies[39], 100*len("shards")+15<<16)
	})

	virtual.Run(t, "worker", func(t *testing.T) {
		w := startJobs(t, longLeases)
		spec := worker("large")
		spec.Params, spec.Routing = params, api.Routing{Mode: "shard", Shards: 8}
		spec.Target.Worker.Input = grow(8)
		w.set("fits", spec)
		spec.Target.Worker.Input = whenRun(grow(9))
		w.set("exceeds", spec)
		h := &manualWorker{w, call(w, &api.Register, &api.RegisterRequest{Queues: []string{"large"}, Name: "large", Slots: 100}).Worker}
		failing := call(w, &api.RunJob, &api.RunJobRequest{Job: "exceeds"}).ID
		call(w, &api.RunJob, &api.RunJobRequest{Job: "fits"})

		var running []api.RunningRun
		for len(running) < 8 || call(w, &api.GetRun, &api.RunRequest{Run: failing}).Ended.IsZero() {
			runs := h.poll(100*time.Millisecond, running).Runs
			require.Less(t, len(runs), 4)
			for _, run := range runs {
				require.Equal(t, "fits", run.Job)
				running = append(running, api.RunningRun{Run: run.Run, Token: run.Token})
			}
		}
		require.Contains(t, w.ended(failing).Reason, "exceed")
	})
}
