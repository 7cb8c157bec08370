package workloads_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
)

// jobsWithArgs returns a request for jobs whose every tenth argument has a suffix.
func jobsWithArgs(jobs, args int, suffix string) *api.ApplyRequest {
	target := &api.CommandTarget{Program: "/bin/sh"}
	for i := range args {
		target.Args = append(target.Args, fmt.Sprint(i))
		if i%10 == 9 {
			target.Args[i] += suffix
		}
	}

	r := &api.ApplyRequest{}
	for i := range jobs {
		r.Jobs = append(r.Jobs, api.NamedSpec{Name: fmt.Sprint("job", i), JobSpec: api.JobSpec{Target: api.Target{Command: target}}})
	}
	return r
}

func TestApplyShowsAllChangesOfLongJobs(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startJobs(t)
		call(w, &api.Apply, jobsWithArgs(20, 3000, ""))

		changes := call(w, &api.Apply, jobsWithArgs(20, 3000, "x")).Changes
		require.Len(t, changes, 20)
		signs := map[string]int{}
		for _, line := range changes[19].Diff {
			signs[line.Sign]++
		}
		require.Equal(t, 300, signs["removed"])
		require.Equal(t, 300, signs["added"])
	})
}

// All diffs together would exceed a frame of the client port.
func TestApplyOmitsDiffsAboveTheLimit(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	virtual.Test(t, func(t *testing.T) {
		w := startJobs(t)
		escaped := strings.Repeat("<", 400) // six bytes each in JSON
		var changes []api.JobChange
		for _, suffix := range []string{escaped + "a", escaped + "b"} {
			changes = call(w, &api.Apply, jobsWithArgs(200, 200, suffix)).Changes
		}

		first, last := changes[0], changes[199]
		require.NotEmpty(t, first.Diff)
		require.False(t, first.DiffOmitted)
		require.Equal(t, api.JobChange{Area: "default", Name: "job199", Action: "changed", Version: 2, DiffOmitted: true}, last)
	})
}

func BenchmarkApply(b *testing.B) {
	for _, jobs := range []int{15, 150} {
		for _, args := range []int{200, 2000} {
			b.Run(fmt.Sprintf("jobs-%d/args-%d", jobs, args), func(b *testing.B) {
				w := startJobs(b)
				call(w, &api.Apply, jobsWithArgs(jobs, args, ""))
				r := jobsWithArgs(jobs, args, "x")
				r.DryRun = true
				for b.Loop() {
					call(w, &api.Apply, r)
				}
			})
		}
	}
}
