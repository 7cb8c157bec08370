package apps

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// users is an owner.Authority. Its lists have "USER KIND/NAME".
type users struct {
	caller                   string // "" records no owner, as earlier versions
	deleted, lacking, denied []string
	changed                  chan struct{}
}

func (u *users) OwnerOf(context.Context) (owner.Owner, error) {
	return owner.Owner{User: u.caller}, nil
}
func (u *users) OwnersChanged() <-chan struct{} { return u.changed }

func (u *users) DenyOwner(o owner.Owner, demands []auth.Demand) string {
	if slices.Contains(u.deleted, o.User) {
		return "was deleted"
	}
	return firstListed(slices.Concat(u.lacking, u.denied), o, demands)
}

func (u *users) DenyOwnerByRule(o owner.Owner, demands []auth.Demand) string {
	return firstListed(u.denied, o, demands)
}

func firstListed(list []string, o owner.Owner, demands []auth.Demand) string {
	for _, d := range demands {
		if name := d.Resource.Kind + "/" + d.Resource.Name; slices.Contains(list, o.User+" "+name) {
			return "may not use " + name
		}
	}
	return ""
}

func (f *fixture) setUsers(u users) {
	u.changed = make(chan struct{})
	f.Owners.Authority = &u
	f.settle()
}

func withServices(s *api.AppSpec) { s.Service, s.Uses = &api.ServiceSpec{}, []string{"orders"} }

// delegatedByShop is what an app withServices does through its hosts.
var delegatedByShop = []string{"service/prod/shop", "service/prod/orders", "telemetry/shop"}

// lacks returns those of delegatedByShop that the host's key does not allow.
func (a *agent) lacks() (names []string) {
	var listing error
	host := a.host()
	a.f.read(func(view *state.View) { listing = a.f.CheckInstance(view, host, shop) })
	_, err := a.f.Token(a.context(), &api.AppTokenRequest{AppRef: shop, Service: "orders"})
	require.Equal(a.f.t, err == nil, a.may(auth.Read, "prod/orders"))

	for i, allowed := range []bool{listing == nil, err == nil, a.mayOnTelemetry(auth.Write, "shop")} {
		if !allowed {
			names = append(names, delegatedByShop[i])
		}
	}
	return names
}

func TestWhoeverChangesWhatRunsNeedsItsPermissions(t *testing.T) {
	f := newFixture(t, "a", "b")
	rejected := func(try func() error) {
		t.Helper()
		for _, name := range delegatedByShop {
			f.forbidden = []string{name}
			err := try()
			requireCode(t, errs.Forbidden, err)
			require.Regexp(t, "needs `allow (read|write) "+name+"`,", err.Error())
		}
		f.forbidden = nil
		require.NoError(t, try())
		f.settle()
	}

	rejected(func() error { _, err := f.try(version("1", withServices)); return err })
	f.apply(version("2", withServices, withCanary(api.PromoteManual)))
	rejected(func() error { return f.do(f.Promote) })
	rejected(func() error { return f.rollBack(1) })
	require.NoError(t, f.do(f.Stop))
	rejected(func() error { return f.do(f.Restart) })
}

func TestHostKeyAllowsOnlyWhatTheOwnerMayDo(t *testing.T) {
	f := newFixture(t, "a")
	f.setUsers(users{caller: "ann"})
	f.apply(version("1", withServices))

	for _, name := range delegatedByShop {
		f.setUsers(users{lacking: []string{"ann " + name}})
		require.Equal(t, []string{name}, f.agents[0].lacks())
		require.Contains(t, f.app().Blocked, name)
	}
	f.expect(api.AppRunning, "1")
}

func TestAppOfADeletedOwnerKeepsOnlyWhatItHad(t *testing.T) {
	f := newFixture(t, "a")
	f.setUsers(users{caller: "ann"})
	f.apply(version("1", withServices))
	f.setUsers(users{lacking: []string{"ann telemetry/shop"}})
	f.setUsers(users{lacking: []string{"ann service/prod/orders"}})

	f.setUsers(users{caller: "bob", deleted: []string{"ann"}})
	require.Contains(t, f.app().Blocked, "was deleted")
	require.Equal(t, []string{"service/prod/orders"}, f.agents[0].lacks())

	f.apply(version("1", withServices))
	f.setUsers(users{deleted: []string{"ann", "bob"}})
	require.Empty(t, f.agents[0].lacks())
}

func TestBlockedAppKeepsRunningAndGetsNoSecret(t *testing.T) {
	for name, loss := range map[string]users{
		"deleted":        {deleted: []string{"ann"}},
		"without secret": {lacking: []string{"ann secret/shop/password"}},
		"without app":    {lacking: []string{"ann app/prod/shop"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, "a")
			f.setUsers(users{caller: "ann"})
			f.publish("shop/password", "first", true)
			f.apply(version("${shop/password}"))
			f.publish("shop/password", "second", true)
			f.settle()
			f.expect(api.AppRunning, "first second")

			loss.caller = "bob"
			f.setUsers(loss)
			f.publish("shop/password", "third", true)
			f.enrol("b", "prod", "web")
			requireCode(t, errs.Forbidden, f.do(f.Restart))
			f.expect(api.AppRunning, "", "")
			require.Equal(t, []string{owner.Code}, f.alertCodes())
			require.Equal(t, uint64(2), f.app().Latest.Number)
			require.Empty(t, f.agents[1].tasks[0].Run.Env)

			require.True(t, f.apply(version("${shop/password}")))
			require.Equal(t, "third", f.agents[1].tasks[0].Run.Env["V"])
			require.Empty(t, f.alertCodes())

			require.NoError(t, f.rollBack(1))
			require.Equal(t, "bob", f.app().Owner)
			require.Equal(t, "first", f.agents[0].tasks[0].Run.Env["V"])
		})
	}
}

func TestRolloutPausesUntilItIsAppliedAgain(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.setUsers(users{caller: "ann"})
	f.apply(version("1"))
	_, err := f.try(version("2"))
	require.NoError(t, err)

	f.setUsers(users{caller: "bob", deleted: []string{"ann"}})
	f.clock.Advance(failureAlertFor)
	f.settle()
	f.expect(api.AppRollingOut, "1", "1")
	require.Nil(t, f.agents[0].tasks[0].Stage)

	require.False(t, f.apply(version("2")))
	f.expect(api.AppRunning, "2", "2")
}

func TestReleaseOfAnEarlierVersionLosesOnlyWhatIsDenied(t *testing.T) {
	f := newFixture(t, "a")
	f.publish("shop/password", "first", true)
	spec := version("${shop/password}", withServices)
	_, err := f.Apply(auth.NewContext(t.Context(), auth.Principal{Name: "ann", Door: "http"}), &api.ApplyAppRequest{AppRef: shop, AppSpec: spec})
	require.NoError(t, err)
	f.settle()

	// The leader of an earlier version makes a release that names neither an owner nor a user.
	f.publish("shop/password", "second", true)
	_, err = f.Apply(platform.AsNode(t.Context()), &api.ApplyAppRequest{AppRef: shop, AppSpec: spec})
	require.NoError(t, err)

	f.setUsers(users{lacking: []string{"ann service/prod/shop", "ann service/prod/orders", "ann telemetry/shop"}})
	f.publish("shop/password", "third", true)
	f.settle()
	f.expect(api.AppRunning, "first second third")
	require.Empty(t, f.agents[0].lacks())
	require.Empty(t, f.alertCodes())

	f.setUsers(users{denied: []string{"ann service/prod/shop"}})
	require.Equal(t, []string{"service/prod/shop"}, f.agents[0].lacks())

	f.setUsers(users{deleted: []string{"ann"}})
	require.Equal(t, []string{"service/prod/shop"}, f.agents[0].lacks(), "deleting the user must not undo its deny rule")
	f.publish("shop/password", "fourth", true)
	f.settle()
	f.expect(api.AppRunning, "")
	require.Equal(t, []string{owner.Code}, f.alertCodes())
}
