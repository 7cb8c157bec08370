package apps

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/state"
)

func (a *agent) may(action auth.Action, service string) (allowed bool) {
	host := a.host()
	a.f.read(func(view *state.View) {
		allowed = a.f.HostMay(view, host, action, auth.Resource{Service: "naming", Kind: "service", Name: service})
	})
	return allowed
}

func (a *agent) mayOnTelemetry(action auth.Action, service string) (allowed bool) {
	host := a.host()
	a.f.read(func(view *state.View) {
		allowed = a.f.HostMay(view, host, action, auth.Resource{Service: "traces", Kind: "telemetry", Name: service})
	})
	return allowed
}

func (a *agent) mayDownload(hash string) (allowed bool) {
	host := a.host()
	a.f.read(func(view *state.View) { allowed = a.f.HostHasPackage(view, host, hash) })
	return allowed
}

func TestHostReadsOnlyItsOwnAppsPackagesAndSecrets(t *testing.T) {
	f := newFixture(t, "a")
	own, others := f.agents[0], []*agent{f.enrol("b", "prod", "db"), f.enrol("c", "dev", "web")}
	amd, arm := f.upload(1), f.upload(2)
	f.publish("shop/password", "hunter2", true)
	f.apply(version("${shop/password}", func(s *api.AppSpec) {
		s.Package, s.Uses, s.Service = map[string]string{"linux/amd64": amd, "linux/arm64": arm}, []string{"orders"}, &api.ServiceSpec{}
	}))
	f.expect(api.AppRunning, "hunter2", "", "")

	require.True(t, own.mayDownload(amd))
	require.False(t, own.mayDownload(arm))
	require.True(t, own.may(auth.Write, "prod/shop"))
	require.True(t, own.may(auth.Read, "prod/orders"))
	require.False(t, own.may(auth.Write, "prod/orders") || own.may(auth.Admin, "prod/shop") || own.may(auth.Read, "dev/orders") || own.may(auth.Read, "prod/pay"))
	require.True(t, own.mayOnTelemetry(auth.Write, "shop"))
	require.False(t, own.mayOnTelemetry(auth.Write, "orders") || own.mayOnTelemetry(auth.Write, "") || own.mayOnTelemetry(auth.Read, "shop"))
	token, err := f.Token(own.context(), &api.AppTokenRequest{AppRef: shop, Service: "orders"})
	require.NoError(t, err)
	require.Equal(t, "prod/shop to orders", token.Token)
	_, err = f.Token(own.context(), &api.AppTokenRequest{AppRef: shop, Service: "pay"})
	requireCode(t, errs.Forbidden, err)

	own.move("prod", "db")
	require.True(t, own.may(auth.Write, "prod/shop"), "it must be able to deregister")
	f.clock.Advance(deregisterWithin)
	for _, a := range append(others, own) {
		require.Empty(t, a.tasks)
		require.False(t, a.mayOnTelemetry(auth.Write, "shop"))
		require.False(t, a.mayDownload(amd) || a.may(auth.Write, "prod/shop") || a.may(auth.Read, "prod/orders"))
		_, err = f.Token(a.context(), &api.AppTokenRequest{AppRef: shop, Service: "orders"})
		requireCode(t, errs.Forbidden, err)
	}
}

func TestReports(t *testing.T) {
	f := newFixture(t, "a")
	f.apply(version("1"))
	a, other := f.agents[0], f.enrol("b", "prod", "db")
	crashing := a.reports.Instances[0]
	crashing.State, crashing.Restarts = api.InstanceCrashing, crashLoopRestarts

	other.report(crashing)
	other.silent = true
	other.move("prod", "web")
	require.Equal(t, api.InstancePending, f.app().Instances[1].State, "a host reports only on its own apps")

	_, err := f.Report(a.context(), &api.InstanceReports{Sequence: a.reports.Sequence - 1, Instances: []api.InstanceReport{crashing}})
	require.NoError(t, err)
	require.Empty(t, f.alertCodes(), "a late report is ignored")
	a.report(crashing)
	require.Equal(t, []string{alertCrashLoop}, f.alertCodes())

	_, err = f.Report(a.context(), &api.InstanceReports{Instances: []api.InstanceReport{{AppRef: shop}}})
	requireCode(t, errs.InvalidArgument, err)
	_, err = f.Report(t.Context(), &a.reports)
	requireCode(t, errs.Forbidden, err)
}

func TestLogs(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.apply(version("1"))
	a, b := f.agents[0].context(), f.agents[1].context()
	f.onSend = func(host string, next *api.Assignment) bool {
		q := next.LogQuery
		if host == "a" {
			_, _ = f.ReportLog(b, &api.LogReply{ID: q.ID, Text: []byte("from another host")})
			_, _ = f.ReportLog(a, &api.LogReply{ID: q.ID, Text: []byte(q.After + "\xff" + strings.Repeat("x", q.MaxBytes)), Cursor: "8"})
		}
		return host == "a"
	}

	logs, err := f.Logs(t.Context(), &api.LogsRequest{AppRef: shop, After: []string{"a:7", "b:3"}})
	require.NoError(t, err)
	require.Equal(t, []api.HostLog{
		{Host: "a", Text: "7\uFFFD" + strings.Repeat("x", maxHostLogBytes-2), Cursor: "a:8"},
		{Host: "b", Error: "the host is not connected", Cursor: "b:3"},
	}, logs.Hosts)

	_, err = f.Logs(t.Context(), &api.LogsRequest{AppRef: shop, Host: "c"})
	requireCode(t, errs.NotFound, err)
	_, err = f.Logs(t.Context(), &api.LogsRequest{AppRef: shop, Lines: maxLogLines + 1})
	requireCode(t, errs.InvalidArgument, err)
}
