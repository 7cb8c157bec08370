package apps

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/state"
)

func withHook(s *api.AppSpec) { s.BeforeRelease = &api.HookSpec{Command: []string{"/bin/migrate"}} }

// reportHook returns whether the host may start the command.
func (a *agent) reportHook(release uint64, claim, outcome, output string) bool {
	permit, err := a.f.ReportHook(a.context(), &api.HookReport{
		AppRef: shop, Incarnation: a.tasks[0].Incarnation, Release: release, Claim: claim, Outcome: outcome, Output: []byte(output),
	})
	require.NoError(a.f.t, err)
	a.f.settle()
	return permit.TimeLeft > 0
}

func TestHookRunsOnceBeforeAnyHostChanges(t *testing.T) {
	f := newFixture(t, "a", "b")
	a, b := f.agents[0], f.agents[1]
	f.publish("shop/password", "s3cret-password", true)
	f.apply(version("1", withHook, func(s *api.AppSpec) { s.Env["P"] = "${shop/password}" }))

	require.False(t, b.reportHook(1, "other", api.OK, ""))
	require.True(t, a.reportHook(1, "claim", "", ""))
	require.True(t, a.reportHook(1, "claim", "", ""), "the response may have been lost")
	f.expect(api.AppRollingOut, "", "")

	a.reportHook(1, "claim", api.OK, strings.Repeat("line\n", 2000)+"used s3cret-password")
	f.expect(api.AppRunning, "1", "1")
	require.Len(t, f.app().Latest.BeforeRelease.Output, api.MaxHookOutputBytes)
	require.False(t, f.stores("s3cret"))

	f.apply(version("2"))
	require.NoError(t, f.rollBack(0))
	f.expect(api.AppRunning, "2 1", "2 1")
}

func TestHookWithoutSuccessStopsTheRelease(t *testing.T) {
	for want, end := range map[string]func(*fixture, *agent){
		"host a: before_release": func(_ *fixture, a *agent) { a.reportHook(2, "claim", api.Failed, "") },
		"the agent restarted":    func(f *fixture, a *agent) { require.False(f.t, a.reportHook(2, "second", "", "")) },
		"went offline":           func(_ *fixture, a *agent) { a.setOnline(false) },
		"reported no outcome":    func(f *fixture, _ *agent) { f.clock.Advance(time.Hour) },
		"restored from a backup": func(f *fixture, _ *agent) {
			_, err := f.Replica.Propose(f.t.Context(), state.Restored(f.clock.Now(), 1))
			require.NoError(f.t, err)
		},
	} {
		t.Run(want, func(t *testing.T) {
			f := newFixture(t, "a", "b")
			f.apply(version("1"))
			f.apply(version("2", withHook))
			require.True(t, f.agents[0].reportHook(2, "claim", "", ""))

			end(f, f.agents[0])
			f.settle()
			f.expect(api.AppRunning, "1", "1")
			require.Contains(t, f.app().Latest.Error, want)
		})
	}
}

func TestLateOutcomeOfAHookReplacesItsLoss(t *testing.T) {
	f := newFixture(t, "a", "b")
	a, b := f.agents[0], f.agents[1]
	f.apply(version("1"))
	f.apply(version("2", withHook))
	require.True(t, a.reportHook(2, "claim", "", ""))
	a.setOnline(false)
	f.settle()
	require.Equal(t, api.Lost, f.app().Latest.BeforeRelease.State)

	b.reportHook(2, "claim", api.Failed, "")
	a.reportHook(2, "other", api.Failed, "")
	a.reportHook(2, "claim", api.OK, "migrated")
	release := f.app().Latest
	require.Equal(t, api.OK, release.BeforeRelease.State)
	require.Equal(t, "migrated", release.BeforeRelease.Output)
	require.Equal(t, "host a: before_release: the host reported the outcome ok only after the release had failed", release.Error)
}

func TestHookWaitsForOneThatWasLost(t *testing.T) {
	for name, end := range map[string]func(*fixture){
		"report":   func(f *fixture) { f.agents[0].reportHook(2, "claim", api.Failed, "") },
		"deadline": func(f *fixture) { f.clock.Advance(time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, "a", "b")
			f.apply(version("1"))
			f.apply(version("2", withHook))
			require.True(t, f.agents[0].reportHook(2, "claim", "", ""))
			f.agents[0].setOnline(false)
			f.settle()

			f.apply(version("3", withHook))
			require.False(t, f.agents[1].tasks[0].Hook)
			end(f)
			f.settle()
			require.True(t, f.agents[1].tasks[0].Hook)
		})
	}
}

func TestReleaseWaitsForTheHookOfItsPredecessor(t *testing.T) {
	f := newFixture(t, "a")
	a := f.agents[0]
	f.apply(version("1", withHook))
	require.True(t, a.reportHook(1, "first", "", ""))

	f.apply(version("2", withHook))
	require.False(t, a.tasks[0].Hook)
	a.reportHook(1, "first", api.OK, "")
	require.True(t, a.tasks[0].Hook)

	f.clock.Advance(10*time.Minute + time.Second)
	require.False(t, a.reportHook(2, "late", "", ""))
	require.Equal(t, api.Skipped, f.app().Latest.BeforeRelease.State)
}
