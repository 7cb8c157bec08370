package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
)

// newSilentFleet returns a command that has timed out on the hosts a and b.
func newSilentFleet(t *testing.T, version uint32) (*fleet, uint64) {
	f := newFleet(t, "a", "b")
	require.Nil(t, f.applyCommand(state.SetClusterVersion(version)).Err)
	id := f.dispatch(Spec{BatchSize: 2, MaxFailed: -1})
	f.expire("a")
	f.expire("b")
	return f, id
}

func (f *fleet) command(id uint64) *Command {
	view := f.machine.View()
	defer view.Release()
	c, err := GetCommand(view, id)
	require.NoError(f.t, err)
	return c
}

func (f *fleet) permitOfRetry(origin uint64, host string) api.Permit {
	view := f.machine.View()
	defer view.Release()
	earlier, err := EarlierAttemptsOn(view, host, &Spec{Origin: origin})
	require.NoError(f.t, err)
	return earlier.Restrict(api.Permit{})
}

func TestLateReportReplacesAnAssumedOutcomeOnce(t *testing.T) {
	f, id := newSilentFleet(t, clusterversion.LateResults)
	require.Equal(t, 2, f.command(id).Assumed)

	f.report(id, "a", api.OK)
	f.report(id, "a", api.Lost)
	f.report(id, "b", api.Refused)
	require.Equal(t, []string{api.OK, api.Refused}, f.states(id))
	require.Equal(t, map[string]int{api.OK: 1, api.Refused: 1}, f.command(id).Outcomes)
	require.Zero(t, f.command(id).Assumed)
}

func TestLateReportWaitsForTheClusterVersion(t *testing.T) {
	f, id := newSilentFleet(t, clusterversion.LateResults-1)
	f.report(id, "a", api.OK)
	require.Equal(t, []string{api.TimedOut, api.TimedOut}, f.states(id))

	require.Nil(t, f.applyCommand(state.SetClusterVersion(clusterversion.LateResults)).Err)
	f.report(id, "b", api.OK)
	require.Equal(t, []string{api.TimedOut, api.OK}, f.states(id))
}

func TestRetryRepeatsNoLateSuccess(t *testing.T) {
	f, id := newSilentFleet(t, clusterversion.LateResults)
	retry := f.dispatch(Spec{BatchSize: 2, MaxFailed: -1, Origin: id})
	require.True(t, f.permitOfRetry(id, "a").Wait)

	f.report(id, "a", api.OK)
	f.report(id, "b", api.Failed)
	require.NotEmpty(t, f.permitOfRetry(id, "a").Refusal)
	require.Zero(t, f.permitOfRetry(id, "b"))

	f.report(retry, "a", api.Refused)
	f.report(retry, "b", api.Failed)
	require.Equal(t, []string{api.OK, api.Failed}, f.states(retry))
	require.Equal(t, []string{api.OK, api.Running}, f.states(f.dispatch(Spec{BatchSize: 2, MaxFailed: -1, Origin: id})))

	require.NoError(t, f.machine.Close()) // the replays change the time zone, which its goroutines read
	replay.Check(t, registerWithEveryArea, f.log)
}

func TestRetryRepeatsNoSuccessOfAnotherRetry(t *testing.T) {
	f, id := newSilentFleet(t, clusterversion.LateResults)
	f.report(id, "a", api.Failed)
	f.report(id, "b", api.Failed)
	retry := Spec{BatchSize: 2, MaxFailed: -1, Origin: id}
	first := f.dispatch(retry)
	f.report(first, "a", api.OK)
	f.report(first, "b", api.Failed)
	require.Equal(t, []string{api.OK, api.Running}, f.states(f.dispatch(retry)))

	retry.RepeatsSuccesses = true
	require.Equal(t, []string{api.Running, api.Running}, f.states(f.dispatch(retry)))
}

func TestCommandFollowsThoseOfItsOriginOrSeries(t *testing.T) {
	f, origin := newSilentFleet(t, clusterversion.LateResults)
	running := f.dispatch(Spec{BatchSize: 2, MaxFailed: -1, Origin: origin, Series: "job"})
	f.report(running, "b", api.Failed)

	view := f.machine.View()
	defer view.Release()
	for name, c := range map[string]struct {
		id   uint64
		spec Spec
		host string
		want bool
	}{
		"same origin":    {running + 1, Spec{Origin: origin}, "a", true},
		"same series":    {running + 1, Spec{Series: "job"}, "a", true},
		"another series": {running + 1, Spec{Series: "other"}, "a", false},
		"it has ended":   {running + 1, Spec{Series: "job"}, "b", false},
		"itself":         {running, Spec{Series: "job"}, "a", false},
	} {
		follows, err := FollowsRunning(view, c.id, &c.spec, c.host)
		require.NoError(t, err)
		require.Equal(t, c.want, follows, name)
	}
}

func TestAssumptionsEndWithTheirHostOrCommand(t *testing.T) {
	f, id := newSilentFleet(t, clusterversion.LateResults)
	f.must(KindHostRemove, &f.hosts()[0])
	require.Equal(t, 1, f.command(id).Assumed)

	f.must(KindEnrol, &Enrolment{Invite: "i", SecretHash: "s", Name: "a", KeyHash: "new"})
	f.report(id, "a", api.OK)
	require.Equal(t, api.TimedOut, f.states(id)[0], "another enrolment cannot report")

	f.must(KindPrune, &CommandRef{ID: id})
	view := f.machine.View()
	defer view.Release()
	require.False(t, statetable.Any(view, Assumptions, nil, nil))
}

func TestDeadlineOfAnAttemptEndsAllBatches(t *testing.T) {
	f := newFleet(t, "a", "b")
	require.Nil(t, f.applyCommand(state.SetClusterVersion(clusterversion.LateResults)).Err)
	deadline := f.now + int64(time.Second)
	id := f.dispatch(Spec{BatchSize: 1, MaxFailed: -1, Deadline: deadline})
	require.Equal(t, deadline, f.open()[0].At)

	f.expire("a")
	require.Equal(t, []string{api.TimedOut, api.Skipped}, f.states(id))
}
