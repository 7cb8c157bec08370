package crontab

import (
	"cmp"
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

func TestAChangedCrontabFromAnotherSource(t *testing.T) {
	const stored, changed = "1 1 * * * /bin/old\n", "1 1 * * * /bin/old -v\n"
	for name, c := range map[string]struct {
		from, to, text, queue string
		paused, want          bool
	}{
		"standard input":        {from: "/tmp/a", to: "-", text: changed, want: true},
		"a forgotten name":      {from: "web", to: "-", text: changed, want: true},
		"a copy of cron.d":      {from: "/etc/cron.d/a", to: "/tmp/cron.d/a", text: changed, want: true},
		"two files of cron.d":   {from: "/etc/cron.d/a", to: "/etc/cron.d/b", text: changed},
		"the system's crontab":  {from: "/etc/crontab", to: "/etc/cron.d/b", text: changed},
		"a further line":        {from: "/tmp/a", to: "-", text: stored + changed},
		"another schedule":      {from: "/tmp/a", to: "-", text: "2 1 * * * /bin/old -v\n"},
		"another program":       {from: "/tmp/a", to: "-", text: "1 1 * * * /bin/new\n"},
		"another queue":         {from: "/tmp/a", to: "-", text: changed, queue: "db"},
		"the old job is paused": {from: "/tmp/a", to: "-", text: changed, paused: true},
	} {
		parse := func(source, queue, text string) []api.NamedSpec {
			jobs, _, err := Parse(text, Options{Queue: queue, Labels: SourceLabels(nil, source, queue)})
			require.NoError(t, err)
			return jobs
		}
		old := parse(c.from, "cron", stored)[0]
		existing := []api.Job{{Name: old.Name, JobSpec: old.JobSpec}}
		existing[0].State.Paused = c.paused

		jobs := parse(c.to, cmp.Or(c.queue, "cron"), c.text)
		Reconcile(jobs, existing)
		_, found := Predecessor(jobs, existing)
		require.Equal(t, c.want, found, name)
	}
}
