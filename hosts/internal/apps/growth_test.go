package apps

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/state"
	"nekoq/services/testkit/growth"
	"nekoq/services/watch"
)

func TestConfirmationsShareOneScanOfTheHosts(t *testing.T) {
	f := newFixture(t, "a")
	f.apply(version("1"))
	host := f.agents[0]
	host.feed = &feed{service: f.Service}
	task := host.receive().Apps[0]

	growth.CheckConstant(t, 20, func(i int) { f.enrol(fmt.Sprint("h", i, "x"), "prod", "web") }, func() {
		permit, err := f.ConfirmStep(host.context(), &api.StepRef{AppRef: shop, Incarnation: task.Incarnation, Step: task.Step})
		require.NoError(t, err)
		require.Zero(t, *permit)
	})
}

// Discovery checks this permission for every heartbeat of every host.
func TestThePermissionToRegisterReadsOneApp(t *testing.T) {
	f := newFixture(t, "a")
	host, demand := f.agents[0].host(), onService(auth.Write, "prod", "shop")
	addApp := func(i int) {
		_, err := f.Apply(t.Context(), &api.ApplyAppRequest{AppRef: api.AppRef{Area: "prod", Name: fmt.Sprint("app", i)}, AppSpec: version("1")})
		require.NoError(t, err)
	}

	growth.CheckConstant(t, 10, addApp, func() {
		f.read(func(view *state.View) { require.False(t, f.HostMay(view, host, demand.Action, demand.Resource)) })
	})
}

// roundAfter runs the round that an event causes.
func (f *fixture) roundAfter(e watch.Event) {
	w := &work{apps: map[string]bool{}}
	w.add([]watch.Event{e}, false)
	require.True(f.t, f.leader.round(f.t.Context(), w))
}

var shopReported = watch.Event{Topic: table.TopicApps, Key: []byte(shop.String()), Data: table.AppEvent{Report: true}}

func TestEnrollingDuringARolloutReadsOneHost(t *testing.T) {
	f := newFixture(t, "a")
	_, err := f.try(version("1"))
	require.NoError(t, err)
	f.roundAfter(shopReported)
	f.propose(table.KindInviteCreate, &table.Invite{
		ID: "all", Area: "prod", Labels: map[string]string{"role": "web"}, UsesLeft: api.MaxHosts, Expires: int64(time.Hour),
	})
	enrol := func(int) {
		name := fmt.Sprint("h", f.revision())
		f.propose(table.KindEnrol, &table.Enrolment{Invite: "all", Name: name})
		f.propose(table.KindPresence, &table.Presence{Host: name, Online: true})
	}

	growth.CheckConstant(t, 30, enrol, func() {
		enrol(0)
		f.roundAfter(watch.Event{Topic: table.TopicHosts})
	})
}

func TestAStepOfARolloutReadsOneHost(t *testing.T) {
	f := newFixture(t)
	_, err := f.try(version("1", func(s *api.AppSpec) { s.Update.Batch = "1" }))
	require.NoError(t, err)
	updated := 0

	growth.CheckConstant(t, 25, func(i int) { f.enrol(fmt.Sprintf("h%04dx", i), "prod", "web").sync() }, func() {
		f.roundAfter(shopReported)
		f.roundAfter(shopReported)
		host := f.agents[updated]
		host.tasks = host.receive().Apps
		permit, err := f.ConfirmStep(host.context(), &api.StepRef{AppRef: shop, Incarnation: host.tasks[0].Incarnation, Step: host.tasks[0].Step})
		require.NoError(t, err)
		require.Zero(t, *permit)
		host.sync()
		updated++
	})
}

func TestAReportReadsOnlyItsApps(t *testing.T) {
	f := newFixture(t, "a")
	f.apply(version("1"))
	addApp := func(i int) {
		_, err := f.Apply(t.Context(), &api.ApplyAppRequest{AppRef: api.AppRef{Area: "prod", Name: fmt.Sprint("app", i)}, AppSpec: version("1")})
		require.NoError(t, err)
	}

	growth.CheckConstant(t, 15, addApp, func() {
		f.agents[0].report(f.agents[0].reports.Instances...)
		f.roundAfter(shopReported)
	})
}

// The test marks hosts as failed without telling the trackers, so whatever reads one of them stops the rollout.
func TestDecisionsDoNotVisitUnchangedHosts(t *testing.T) {
	f := newFixture(t, "a", "b", "c")
	_, err := f.try(version("1", func(s *api.AppSpec) { s.Update.Batch = "1" }))
	require.NoError(t, err)
	for _, host := range f.agents {
		host.sync()
	}
	for range 3 {
		f.roundAfter(shopReported)
	}
	task := f.agents[0].receive().Apps[0]
	confirm := func() {
		permit, err := f.ConfirmStep(f.agents[0].context(), &api.StepRef{AppRef: shop, Incarnation: task.Incarnation, Step: task.Step})
		require.NoError(t, err)
		require.Zero(t, *permit)
	}
	confirm()

	for _, name := range []string{"b", "c"} {
		f.leader.trackers[shop.String()].progress.find(name).stageError = "visited"
		f.confirming.of(shop.String()).progress.find(name).stageError = "visited"
	}
	before := f.revision()
	f.roundAfter(shopReported)
	require.Equal(t, before, f.revision())
	confirm()
}
