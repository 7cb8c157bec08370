package scheduling

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

func (b *deadlineBench) upgradeTo(version uint32) *deadlineBench {
	_, err := b.Propose(b.t.Context(), state.SetClusterVersion(version))
	require.NoError(b.t, err)
	return b
}

// shown returns the definition of job 1 as the API shows it, and its version.
func (b *deadlineBench) shown() (api.JobSpec, uint64) {
	view := b.m.View()
	defer view.Release()
	head, _, err := table.ReadHead(view, 1)
	require.NoError(b.t, err)
	_, spec, err := readSpec(view, 1, head.Version)
	require.NoError(b.t, err)

	fillOptions(spec, head)
	return *spec, head.Version
}

func queued(misfire api.Misfire) api.JobSpec {
	return api.JobSpec{Concurrency: api.Queue, QueueMost: 9, Misfire: misfire}
}

func TestApplyToWaitingDecidesWhetherANewJobKeepsItsRuns(t *testing.T) {
	every := []int{60, 120, 180}
	for name, c := range map[string]struct {
		spec    api.JobSpec
		waiting []int
	}{
		"queue":               {queued(api.Misfire{}), every},
		"queue, skip":         {queued(api.Misfire{Policy: "skip"}), every},
		"queue, once":         {queued(api.Misfire{Policy: "once"}), every},
		"queue, all, limited": {queued(api.Misfire{Policy: "all", Most: 1}), every},
		"a short queue, all":  {api.JobSpec{Concurrency: api.Queue, Misfire: api.Misfire{Policy: "all"}}, every},
		"queue, true":         {queued(api.Misfire{ApplyToWaiting: new(true)}), every},
		"queue, once, true":   {queued(api.Misfire{Policy: "once", ApplyToWaiting: new(true)}), []int{180}},
		"queue, skip, true":   {queued(api.Misfire{Policy: "skip", ApplyToWaiting: new(true)}), nil},
		"queue, start_within": {api.JobSpec{Concurrency: api.Queue, QueueMost: 9, StartWithin: seconds(60)}, []int{180}},
		"allow, skip":         {api.JobSpec{Concurrency: api.Allow, Misfire: api.Misfire{Policy: "skip"}}, nil},
		"allow, skip, false":  {api.JobSpec{Concurrency: api.Allow, Misfire: api.Misfire{Policy: "skip", ApplyToWaiting: new(false)}}, every},
		"forbid, all, false":  {api.JobSpec{Misfire: api.Misfire{Policy: "all", ApplyToWaiting: new(false)}}, []int{60}},
	} {
		b := newDeadlineBench(t).upgradeTo(clusterversion.JobOptions)
		b.setMinutely(c.spec)
		b.pass(210)
		require.Equal(t, c.waiting, b.dueIn(api.Waiting), name)
	}
}

func TestAJobOfAnyAgeBehavesLikeANewOneWithItsShownDefinition(t *testing.T) {
	var specs []api.JobSpec
	for _, concurrency := range []string{api.Forbid, api.Allow, api.Queue} {
		for _, misfire := range []api.Misfire{{}, {Policy: "once"}, {Policy: "skip"}, {Policy: "all"}, {Policy: "all", Most: 1}} {
			specs = append(specs, api.JobSpec{Concurrency: concurrency, Misfire: misfire})
		}
	}

	for _, created := range []uint32{clusterversion.StartDeadlines - 1, clusterversion.StartDeadlines} {
		for _, spec := range specs {
			name := fmt.Sprintf("%s, %+v, created at version %d", spec.Concurrency, spec.Misfire, created)
			old := newDeadlineBench(t).upgradeTo(created)
			old.setMinutely(spec)

			// Neither the original nor the shown definition is a change after the upgrade.
			shown, _ := old.upgradeTo(clusterversion.JobOptions).shown()
			old.setMinutely(spec)
			old.setMinutely(shown)
			_, version := old.shown()
			require.EqualValues(t, 1, version, name)
			old.pass(210)

			fresh := newDeadlineBench(t).upgradeTo(clusterversion.JobOptions)
			fresh.setMinutely(shown)
			fresh.pass(210)
			require.Equal(t, old.dueIn(api.Waiting), fresh.dueIn(api.Waiting), name)
		}
	}
}

func TestAnUnsetOptionKeepsItsValue(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.setMinutely(queued(api.Misfire{}))
	b.upgradeTo(clusterversion.JobOptions)

	skip := queued(api.Misfire{Policy: "skip"})
	b.setMinutely(skip)
	b.pass(150)
	require.Equal(t, []int{60, 120}, b.dueIn(api.Waiting))

	b.setMinutely(queued(api.Misfire{Policy: "skip", ApplyToWaiting: new(true)}))
	b.setMinutely(skip)
	b.pass(2)
	require.Empty(t, b.dueIn(api.Waiting))
	_, version := b.shown()
	require.EqualValues(t, 3, version)
}

func TestAJobThatIsChangedToAQueueKeepsItsRuns(t *testing.T) {
	for _, created := range []uint32{clusterversion.StartDeadlines, clusterversion.JobOptions} {
		for _, before := range []api.JobSpec{{}, queued(api.Misfire{Policy: "skip", ApplyToWaiting: new(true)})} {
			for _, sent := range []*bool{nil, new(true)} { // an edited export has the old value
				b := newDeadlineBench(t).upgradeTo(created)
				b.setMinutely(before)
				if created < clusterversion.JobOptions {
					b.upgradeTo(clusterversion.JobOptions)
				}

				b.setMinutely(queued(api.Misfire{ApplyToWaiting: sent}))
				b.pass(210)
				require.Equal(t, []int{60, 120, 180}, b.dueIn(api.Waiting))
				shown, _ := b.shown()
				require.Equal(t, new(false), shown.Misfire.ApplyToWaiting)
			}
		}
	}
}

func TestWarningOfABusyWorker(t *testing.T) {
	view := newDeadlineBench(t).upgradeTo(clusterversion.JobOptions).m.View()
	defer view.Release()

	worker := api.Target{Worker: &api.WorkerTarget{Queue: "q"}}
	skip := api.Misfire{Policy: "skip"}
	require.NotEmpty(t, waitingRunsWarning(view, "default", "job", &api.JobSpec{Target: worker, Misfire: skip}))
	require.Contains(t, waitingRunsWarning(view, "default", "job", new(queued(api.Misfire{ApplyToWaiting: new(true)}))), "stored as false")

	for name, spec := range map[string]*api.JobSpec{
		"queue":          {Target: worker, Misfire: skip, Concurrency: api.Queue},
		"accepted":       {Target: worker, Misfire: api.Misfire{Policy: "skip", ApplyToWaiting: new(true)}},
		"default policy": {Target: worker},
		"no worker":      {Target: api.Target{HTTP: &api.HTTPTarget{}}, Misfire: skip},
	} {
		require.Empty(t, waitingRunsWarning(view, "default", "job", spec), name)
	}
}
