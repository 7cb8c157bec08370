package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestAppApplyFollowsTheOutcomeOfItsRelease(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		shop := func(state string, latest api.Release) api.App {
			return api.App{AppRef: api.AppRef{Name: "shop"}, State: state, Hosts: 2, Latest: latest}
		}
		rolling := shop(api.AppRollingOut, api.Release{Number: 2, State: api.ReleaseRollingOut})

		for _, c := range []struct {
			end  api.App
			code int
			want string
		}{
			{shop(api.AppRunning, api.Release{Number: 2, State: api.ReleaseCompleted, Pending: []string{"web2"}}), exit.OK, "follow later: web2"},
			{api.App{State: api.AppRunning, Latest: api.Release{Number: 2, State: api.ReleaseCompleted}}, exit.Error, "runs nowhere"},
			{shop(api.AppAwaitingPromotion, rolling.Latest), exit.OK, "nekoq app promote shop"},
			{shop(api.AppRollingBack, api.Release{Number: 2, State: api.ReleaseFailed, Error: "web1 crashed"}), exit.Error, "release 2 failed: web1 crashed"},
			{shop(api.AppRunning, api.Release{Number: 3, State: api.ReleaseCompleted}), exit.Error, "release 2 was replaced"},
		} {
			s := serveScript(t, script{
				api.ApplyApp.Method:     {api.AppliedApp{App: rolling, Changed: true}},
				api.WatchApp.Method:     {[]any{rolling, errs.New(errs.Unavailable, "the node is stopping")}, []any{c.end}},
				api.ListReleases.Method: {api.ReleaseList{Releases: []api.Release{c.end.Latest, {Number: 2, State: api.ReleaseSuperseded}}}},
			})
			r := run(t, setup{connect: s.connect, stdin: "name: shop\ncommand: [/bin/shop]"}, strings.Fields("app apply -f - --follow --timeout 1m")...)
			assert.Equal(t, c.code, r.code, r.errOut)
			assert.Contains(t, r.errOut, c.want)
		}
	})
}

func TestAppNameWithoutAnArea(t *testing.T) {
	in := func(area, name string) api.App { return api.App{AppRef: api.AppRef{Area: area, Name: name}} }
	notFound := errs.New(errs.NotFound, "no such app")
	readable := api.AppList{Apps: []api.App{in("prod", "shop"), in("prod", "mail"), in("test", "mail")}}
	readable.Filtered = true
	s := serveScript(t, script{
		api.GetApp.Method:    {notFound},
		api.ListApps.Method:  {readable},
		api.StopApp.Method:   {in("prod", "shop")},
		api.DeleteApp.Method: {notFound},
	})

	r := s.run(t, "app stop shop")
	assert.Equal(t, "stopping prod/shop\n", r.out)
	assert.Empty(t, r.errOut)
	assert.Contains(t, s.run(t, "app list").errOut, "the result is incomplete")
	assert.Contains(t, s.run(t, "app stop mail").errOut, "want one of prod/mail, test/mail")
	assert.Len(t, s.received(api.StopApp.Method), 1)

	r = s.run(t, "app delete shop")
	assert.Equal(t, exit.NotFound, r.code)
	assert.Contains(t, r.errOut, "the app is prod/shop, and delete needs the full name")
	require.Len(t, s.received(api.DeleteApp.Method), 1)
	assert.JSONEq(t, `{"name":"shop"}`, s.received(api.DeleteApp.Method)[0], "delete never guesses the area")
}

func TestAppLogsFollowJoinsLinesAndKeepsCursors(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		logs := func(hosts ...api.HostLog) api.Logs { return api.Logs{Hosts: hosts} }
		offline := api.HostLog{Host: "web2", Error: "offline"}
		s := serveScript(t, script{api.GetAppLogs.Method: {
			logs(api.HostLog{Host: "web1", Text: "one\ntw", Cursor: "web1:6"}, api.HostLog{Host: "web2", Text: "a\n", Cursor: "web2:2"}),
			logs(api.HostLog{Host: "web1", Text: "o\n", Cursor: "web1:8"}, offline),
			logs(api.HostLog{Host: "web1", Text: "three\n", Cursor: "web1:14"}, offline),
			errs.New(errs.NotFound, "the app was deleted"),
		}})

		r := s.run(t, "app logs prod/shop --follow")
		assert.Equal(t, exit.NotFound, r.code)
		assert.Equal(t, "web1 | one\nweb2 | a\nweb1 | two\nweb1 | three\n", r.out)
		assert.Equal(t, 1, strings.Count(r.errOut, "host web2: offline"))

		requests := s.received(api.GetAppLogs.Method)
		require.Len(t, requests, 4)
		assert.Contains(t, requests[3], `"web1:14"`)
		assert.Contains(t, requests[3], `"web2:2"`)
	})
}

func TestAppLogsPrintsAllAlthoughTheAppKeepsWriting(t *testing.T) {
	logs := func(text, cursor string) api.Logs {
		return api.Logs{Hosts: []api.HostLog{{Host: "web1", Text: text, Cursor: cursor}}}
	}
	s := serveScript(t, script{api.GetAppLogs.Method: {
		logs("two\n", "web1:8"),
		logs("one\n", "web1:4"),
		logs("two\nthree\n", "web1:14"),
		logs("four\n", "web1:19"),
	}})

	r := s.run(t, "app logs prod/shop --limit 0")
	assert.Equal(t, exit.OK, r.code, r.errOut)
	assert.Equal(t, "web1 | one\nweb1 | two\nweb1 | three\n", r.out)
	assert.Contains(t, s.received(api.GetAppLogs.Method)[1], `"web1:0"`)
}
