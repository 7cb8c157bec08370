package apps

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/auth"
	"nekoq/services/state"
	"nekoq/services/testkit/growth"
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
