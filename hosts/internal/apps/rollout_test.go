package apps

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

func requireCode(t *testing.T, code errs.Code, err error) {
	t.Helper()
	require.True(t, errs.Has(err, code), "want %s, got %v", code, err)
}

func TestReleasePromoteAndRollBack(t *testing.T) {
	f := newFixture(t, "a", "b", "c")
	require.True(t, f.apply(version("1")))
	f.expect(api.AppRunning, "1", "1", "1")
	requireCode(t, errs.FailedPrecond, f.rollBack(0))

	before := f.revision()
	require.False(t, f.apply(version("1", func(s *api.AppSpec) { s.Update.Batch = "1" })), "a default is no change")
	require.Equal(t, before, f.revision())
	require.Nil(t, f.agents[0].receive(), "an unchanged set is not sent")

	f.apply(version("2", withCanary(api.PromoteManual)))
	f.expect(api.AppAwaitingPromotion, "2", "", "")
	requireCode(t, errs.FailedPrecond, f.do(f.Restart))
	require.NoError(t, f.do(f.Promote))
	f.expect(api.AppRunning, "", "2", "2")
	requireCode(t, errs.FailedPrecond, f.do(f.Promote))

	require.NoError(t, f.rollBack(0))
	f.expect(api.AppRunning, "1", "1", "1")
	require.EqualValues(t, 1, f.app().Current)
	require.NoError(t, f.rollBack(2))
	f.expect(api.AppRunning, "2", "2", "2")
	requireCode(t, errs.NotFound, f.rollBack(9))
}

// nomad#10882
func TestFailedCanaryLeavesOtherHostsUntouched(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.apply(version("1"))
	f.apply(version("bad", withCanary(api.PromoteAuto)))
	f.expect(api.AppRunning, "1 bad 1", "1")

	app := f.app()
	require.Equal(t, api.ReleaseFailed, app.Latest.State)
	require.Equal(t, "host a: exit status 1", app.Latest.Error)
	require.Equal(t, []string{alertRolloutFailed}, f.alertCodes())
	requireCode(t, errs.FailedPrecond, f.rollBack(2))

	require.False(t, f.apply(version("1")), "it is what runs")
	f.clock.Advance(2 * failureAlertFor)
	require.Empty(t, f.alertCodes())
}

func TestFailureInABatchRollsUpdatedHostsBack(t *testing.T) {
	f := newFixture(t, "a", "b", "c")
	f.apply(version("1"))
	f.agents[1].broken = "2"
	f.apply(version("2"))
	f.expect(api.AppRunning, "1 2 1", "1 2 1", "1")

	f.agents[1].broken = ""
	require.True(t, f.apply(version("2")), "a failed definition can be tried again")
	f.expect(api.AppRunning, "2", "2", "2")
}

// nomad#12940
func TestFailingRollbackKeepsTryingAndGoesNoFurtherBack(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.apply(version("1"))
	f.apply(version("2"))
	f.agents[0].broken = "2"
	f.apply(version("bad"))
	f.expect(api.AppRollingBack, "1 2 bad 2", "1 2")
	require.False(t, f.agents[0].tasks[0].MayUndo)
	require.ElementsMatch(t, []string{alertRollbackFailing, alertRolloutFailed, alertCrashLoop}, f.alertCodes())

	f.agents[0].broken = ""
	f.settle()
	f.expect(api.AppRunning, "", "")
	require.Equal(t, []string{alertRolloutFailed}, f.alertCodes())
}

// nomad#3052
func TestRecreatedAppHasNoFormerLife(t *testing.T) {
	f := newFixture(t, "a")
	f.apply(version("1"))
	f.agents[0].silent = true
	_, err := f.Delete(t.Context(), new(shop))
	require.NoError(t, err)

	f.apply(version("bad"))
	require.Equal(t, api.InstancePending, f.app().Instances[0].State, "the old report does not count")
	f.agents[0].silent = false
	f.settle()
	f.expect(api.AppFailed, "1 - bad -")
	require.EqualValues(t, 1, f.app().Latest.Number)
	requireCode(t, errs.FailedPrecond, f.rollBack(0))
	requireCode(t, errs.FailedPrecond, f.do(f.Restart))
}

func TestSupersededReleaseIsRolledBackToo(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.apply(version("1"))
	f.apply(version("2", withCanary(api.PromoteManual)))
	f.expect(api.AppAwaitingPromotion, "1 2", "1")
	f.enrol("c", "prod", "web")
	f.apply(version("bad", withCanary(api.PromoteAuto)))
	f.expect(api.AppRunning, "bad 1", "", "1")

	f.apply(version("4", withCanary(api.PromoteManual)))
	require.NoError(t, f.rollBack(0))
	f.expect(api.AppRunning, "4 1", "", "")

	list, err := f.Releases(t.Context(), new(shop))
	require.NoError(t, err)
	var states []string
	for _, r := range list.Releases {
		states = append(states, r.State)
	}
	require.Equal(t, []string{api.ReleaseSuperseded, api.ReleaseFailed, api.ReleaseSuperseded, api.ReleaseCompleted}, states)
}

func TestAbsentHostsAreNamedAndFollowLater(t *testing.T) {
	f := newFixture(t, "a", "b", "c")
	f.apply(version("1"))
	f.agents[0].setOnline(false)
	f.agents[1].setMaintenance(true)
	f.apply(version("2"))
	f.apply(version("3"))
	f.expect(api.AppRunning, "1", "1", "1 2 3")
	require.Equal(t, []string{"a", "b"}, f.app().Latest.Pending)

	f.agents[0].setOnline(true)
	f.agents[1].setMaintenance(false)
	f.enrol("d", "eu", "web")
	f.settle()
	f.expect(api.AppRunning, "3", "3", "", "3")
}

func TestReturningHostKeepsItsReleaseIfTheNewOneFails(t *testing.T) {
	f := newFixture(t, "a", "b")
	a := f.agents[0]
	f.apply(version("1"))
	a.setOnline(false)
	f.apply(version("2"))

	a.broken = "2"
	a.setOnline(true)
	f.settle()
	f.expect(api.AppRunning, "1 2 1", "1 2")
	require.Equal(t, []string{alertHostBehind}, f.alertCodes())
	f.apply(version("bad"))
	f.expect(api.AppRunning, "bad 1", "")

	a.broken = ""
	require.NoError(t, f.do(f.Restart))
	f.expect(api.AppRunning, "2", "2")
	require.Empty(t, f.alertCodes())
}

func TestSilentHostFailsTheReleaseAfterItsDeadline(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.apply(version("1"))
	f.agents[1].silent = true
	f.apply(version("2"))
	require.Equal(t, "waiting for b", f.app().Rollout.Note)

	f.clock.Advance(time.Hour)
	f.leader = f.newController()
	f.settle()
	require.Equal(t, api.AppRollingOut, f.app().State, "a new leader gives it the whole time")

	f.clock.Advance(time.Hour)
	f.settle()
	f.expect(api.AppRunning, "1", "1")
	require.Contains(t, f.app().Latest.Error, "host b: the agent reported no outcome")
}

func TestDeadlineAllowsForTheGracePeriodOfTheOldRelease(t *testing.T) {
	f := newFixture(t, "a")
	f.apply(version("1", func(s *api.AppSpec) { s.Stop.Grace = operation.Duration(time.Hour) }))
	f.agents[0].silent = true
	f.apply(version("2"))

	f.clock.Advance(time.Hour)
	f.settle()
	require.Equal(t, api.AppRollingOut, f.app().State)

	f.clock.Advance(time.Hour)
	f.settle()
	require.Contains(t, f.app().Latest.Error, "the agent reported no outcome")
}

func TestStaleStepIsRejected(t *testing.T) {
	f := newFixture(t, "a")
	_, err := f.try(version("1"))
	require.NoError(t, err)

	step := &table.Advance{Key: shop.String(), Revision: f.revision(), Action: table.AdvancePhase, Phase: table.PhaseBatches}
	f.propose(table.KindAppAdvance, step)
	_, err = replica.Submit(t.Context(), f.Replica, table.KindAppAdvance, record.Encode(step))
	requireCode(t, errs.RevisionMismatch, err)
}

func TestRestartAndStop(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.apply(version("1"))
	f.agents[0].silent = true
	require.NoError(t, f.do(f.Restart))
	f.expect(api.AppRollingOut, "1", "1")
	f.agents[0].silent = false
	f.settle()
	f.expect(api.AppRunning, "1", "1")

	f.agents[0].broken = "1"
	require.NoError(t, f.do(f.Restart))
	f.expect(api.AppRunning, "1", "")
	require.Equal(t, "the restart failed: host a: exit status 1", f.app().Failure)
	f.agents[0].broken = ""

	require.NoError(t, f.do(f.Stop))
	f.expect(api.AppStopped, "-", "-")
	require.NoError(t, f.do(f.Restart))
	f.expect(api.AppRunning, "1", "1")

	require.NoError(t, f.do(f.Stop))
	f.apply(version("bad"))
	f.expect(api.AppStopped, "- bad -", "-")
	f.apply(version("2"))
	f.expect(api.AppRunning, "2", "2")
}

func TestSelection(t *testing.T) {
	f := newFixture(t, "a")
	db, dev := f.enrol("b", "prod", "db"), f.enrol("c", "dev", "web")
	f.enrol("d", "prod", "cluster")
	f.apply(version("1"))
	f.expect(api.AppRunning, "1", "", "", "")

	onDB := func(s *api.AppSpec) { s.Hosts = map[string]string{"role": "db"} }
	f.apply(version("bad", onDB))
	f.expect(api.AppRunning, "", "bad -", "", "")
	f.apply(version("3", onDB))
	f.expect(api.AppRunning, "-", "3", "", "")

	db.move("dev", "db")
	dev.move("eu", "db")
	f.expect(api.AppRunning, "", "-", "3", "")
	require.Empty(t, db.tasks)

	f.apply(version("4", func(s *api.AppSpec) { s.Hosts = nil }))
	f.expect(api.AppRunning, "4", "", "4", "")
	list, err := f.List(t.Context(), &api.ListAppsRequest{Host: "d"})
	require.NoError(t, err)
	require.Empty(t, list.Apps, "an attached cluster gets no apps")
}

func TestMistypedLabelStopsNothing(t *testing.T) {
	f := newFixture(t, "a")
	f.apply(version("1"))
	mistyped := version("2", func(s *api.AppSpec) { s.Hosts = map[string]string{"role": "wbe"} })
	_, err := f.try(mistyped)
	require.ErrorContains(t, err, "off all of its hosts")

	require.NoError(t, f.do(f.Stop))
	require.True(t, f.apply(mistyped))
}

func TestHostThatEnrolsAgainInheritsNothing(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.apply(version("1"))
	f.apply(version("2", withCanary(api.PromoteManual)))
	f.propose(table.KindHostRemove, new(f.agents[0].host().Ref()))
	f.agents = f.agents[1:]

	f.enrol("a", "prod", "web")
	f.settle()
	f.expect(api.AppRunning, "1", "1")
	require.Contains(t, f.app().Latest.Error, "host a: the canary was removed")
	require.Equal(t, 2, f.app().Healthy, "its reports start over")
}

func (f *fixture) upload(n int) string {
	hash := fmt.Sprintf("%064x", n)
	f.propose(table.KindPutPackage, &table.PutPackage{Hash: hash, App: shop.String(), Size: 1, MaxTotalBytes: 1000})
	return hash
}

func withPackage(platform, hash string) func(*api.AppSpec) {
	return func(s *api.AppSpec) { s.Package = map[string]string{platform: hash} }
}

func TestHistoryKeepsTheCompletedReleases(t *testing.T) {
	f := newFixture(t, "a")
	var hashes []string
	for n, v := range strings.Fields("1 2 3" + strings.Repeat(" bad", api.KeptReleases)) {
		hashes = append(hashes, f.upload(n))
		f.apply(version(v, withPackage(api.AnyPlatform, hashes[n])))
	}

	list, err := f.Releases(t.Context(), new(shop))
	require.NoError(t, err)
	require.Len(t, list.Releases, api.KeptReleases)
	f.read(func(view *state.View) {
		all, recent := table.PackagesInUse(view)
		require.Len(t, all, api.KeptReleases)
		require.Equal(t, map[string]bool{hashes[1]: true, hashes[2]: true}, recent)
	})
	require.NoError(t, f.rollBack(0))
	require.EqualValues(t, 2, f.app().Current)
}

func TestApplyRejects(t *testing.T) {
	f := newFixture(t, "a")
	f.publish("shop/binary", "\x00", false)
	f.publish("shop/large", strings.Repeat("x", api.MaxEnvBytes), false)

	for want, spec := range map[string]api.AppSpec{
		"host a is linux/amd64, but the app has packages only for linux/arm64": version("1", withPackage("linux/arm64", f.upload(1))),
		"upload it":            version("1", withPackage(api.AnyPlatform, strings.Repeat("0", 64))),
		"is not published":     version("${shop/missing}"),
		"UTF-8 text":           version("${shop/binary}"),
		"exceeds 131072 bytes": version("${shop/large}"),
		"command":              {},
	} {
		_, err := f.try(spec)
		require.ErrorContains(t, err, want)
	}
	_, err := f.Apply(t.Context(), &api.ApplyAppRequest{AppRef: api.AppRef{Area: "mars", Name: "shop"}, AppSpec: version("1")})
	requireCode(t, errs.NotFound, err)

	for n := range api.MaxApps {
		f.propose(table.KindAppApply, &table.ApplyApp{Area: "prod", Name: strconv.Itoa(n)})
	}
	_, err = f.try(version("1"))
	requireCode(t, errs.QuotaExceeded, err)
}

// The other tests drive the leader by hand. Here events alone must wake it, and the watch.
func TestLeaderLoopAndWatch(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "a", "b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() { f.lead(ctx, 1) })

		_, err := f.try(version("1"))
		require.NoError(t, err)
		w, err := f.Watch(ctx, new(shop))
		require.NoError(t, err)
		defer w.Close()
		for app := (&api.App{}); app.State != api.AppRunning; {
			app, err = w.Next(ctx)
			require.NoError(t, err)
			for _, a := range f.agents {
				a.sync()
			}
		}
		f.expect(api.AppRunning, "1", "1")

		_, err = f.Delete(ctx, new(shop))
		require.NoError(t, err)
		for err == nil {
			_, err = w.Next(ctx)
		}
		requireCode(t, errs.NotFound, err)
	})
}
