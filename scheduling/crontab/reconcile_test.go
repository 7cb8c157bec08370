package crontab

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
)

// movedLines returns the jobs of a crontab whose lines all have new times, and its stored jobs.
func movedLines(n int) (jobs []api.NamedSpec, existing []api.Job) {
	spec := func(i int, cron string) api.JobSpec {
		return api.JobSpec{
			Labels: map[string]string{SourceLabel: "file"}, Schedule: &api.Schedule{Cron: cron},
			Target: api.Target{Worker: &api.WorkerTarget{Queue: "q", Input: fmt.Sprint("backup ", i)}},
		}
	}
	for i := range n {
		jobs = append(jobs, api.NamedSpec{Name: fmt.Sprint("new", i), JobSpec: spec(i, "0 1 * * *")})
		existing = append(existing, api.Job{Name: fmt.Sprint("old", i), JobSpec: spec(i, "0 2 * * *")})
	}
	return jobs, existing
}

func TestReconcileComparesEachLineOnce(t *testing.T) {
	original, comparisons := slices.Clone(matchers), 0
	t.Cleanup(func() { matchers = original })
	for i, m := range original {
		matchers[i].matches = func(job *api.NamedSpec, old *api.Job) bool {
			comparisons++
			return m.matches(job, old)
		}
	}

	jobs, existing := movedLines(1000)
	Reconcile(jobs, existing)
	require.Equal(t, "old999", jobs[999].Name)
	require.Equal(t, 1000, comparisons)
}

func TestOnlyCopiesOfACrontabShareAJob(t *testing.T) {
	parse := func(source string) []api.NamedSpec {
		jobs, _, err := Parse("0 1 * * * /bin/backup\n", Options{Labels: SourceLabels(nil, source, "cron")})
		require.NoError(t, err)
		return jobs
	}

	for sources, want := range map[[2]string]bool{
		{"/etc/crontab", "/tmp/copy"}: true,
		{"-", "web"}:                  true,
		{"web", "db"}:                 false,
	} {
		first, second := parse(sources[0])[0], parse(sources[1])
		Reconcile(second, []api.Job{{Name: first.Name, JobSpec: first.JobSpec}})
		require.Equal(t, want, second[0].Name == first.Name, "whether %q share a job", sources)
	}
}

func BenchmarkReconcile(b *testing.B) {
	for _, n := range []int{100, 1000} {
		jobs, existing := movedLines(n)
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				Reconcile(slices.Clone(jobs), existing)
			}
		})
	}
}
