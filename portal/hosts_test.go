package portal_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/hosts/api"
	"nekoq/portal/portaltest"
)

// startHosts starts a server on which hosts stay online without heartbeats.
func startHosts(t *testing.T) *portaltest.Node {
	return portaltest.StartNode(t, func(c *configs.Config) { c.Hosts.OfflineAfter = time.Hour })
}

// waitIn waits until an element contains a text.
func waitIn(page *portaltest.Page, selector, text string) {
	page.WaitFor("[...document.querySelectorAll(`" + selector + "`)].some((e) => e.innerText.replace(/\\s+/g, ' ').includes(`" + text + "`))")
}

// submit presses the main button of a dialog, and waits until the dialog has closed.
func submit(page *portaltest.Page) {
	page.ClickOn("dialog[open] button.main:enabled")
	page.WaitFor("!document.querySelector('dialog')")
}

// A user invites a host, and sees its state, metrics and history.
func TestInvitedHostShowsStateMetricsAndHistory(t *testing.T) {
	t.Parallel()
	server := startHosts(t)
	page := server.Open("/portal/hosts")
	page.Expect("404") // a poll can cross the removal
	page.WaitText("No hosts yet.")
	page.Click("Invite hosts …")
	page.Fill("Labels", "role")
	page.Click("Create token")
	page.WaitText(`Line 1 is "role". Expected: name=value`)
	page.Fill("Labels", "role=web\rzone=a")
	page.Fill("Number of hosts", "3")
	page.Click("Create token")
	page.WaitText("The token can enrol 3 hosts")
	page.Picture("hosts-invite")
	token := strings.Fields(portaltest.Eval[string](page, "document.querySelector('dialog pre').innerText"))[3]

	web1 := startAgent(t, server, token, "web1", false)
	startAgent(t, server, token, "web2", false)
	web1.sendSample(0.42)
	page.Click("Done")
	waitIn(page, "tbody tr", "web2 online")
	page.Picture("hosts")
	page.Click("web1")
	page.WaitText("web1" + markup)
	page.WaitFor(`document.querySelector('.chart [role=img]')?.getAttribute('aria-label') === 'CPU: 42 %, peak 42'`)

	page.Click("Area and labels …")
	page.Fill("Labels", "role=db")
	submit(page)
	page.WaitGone("zone=a")
	page.Click("Start maintenance …")
	submit(page)
	waitIn(page, ".host-history", "maintenance started")
	page.Picture("hosts-host")
	host, err := server.Client("").Hosts().Get(t.Context(), "web1")
	require.NoError(t, err)
	require.True(t, host.Maintenance)
	require.Equal(t, map[string]string{"role": "db"}, host.Labels)

	page.Click("Remove …")
	page.Fill("Type web1 to confirm", "web1")
	submit(page)
	page.WaitFor("location.pathname === '/portal/hosts' && document.querySelectorAll('tbody tr').length === 1")

	page.Click("Enrolment tokens")
	page.WaitText("Uses left")
	page.ClickOn("td.pick input")
	page.Click("Revoke …")
	submit(page)
	page.WaitText("No valid enrolment tokens.")
}

// A silent host is shown as offline, on the overview too.
func TestSilentHostIsShownOffline(t *testing.T) {
	t.Parallel()
	server := portaltest.StartNode(t, func(c *configs.Config) {
		c.Hosts.HeartbeatInterval, c.Hosts.OfflineAfter = 100*time.Millisecond, 500*time.Millisecond
	})
	startAgent(t, server, invite(t, server), "web1", false)

	page := server.Open("/portal/hosts/hosts/web1")
	page.WaitText("No heartbeats arrive.")
	page.WaitFor(`/offline.*online.*enrolled/s.test(document.querySelector('.host-history').innerText)`)
	page.Picture("hosts-offline")
	page.Click("Overview")
	page.WaitText("1 host is offline")
}

// A user who may only read hosts gets no controls, and no errors about apps and commands.
func TestHostsReadOnly(t *testing.T) {
	t.Parallel()
	server := startHosts(t)
	startAgent(t, server, invite(t, server), "web1", false)
	server.Do("PUT", "/v1/auth/roles/viewer", `{"rules":["allow read host"]}`)
	server.Do("PUT", "/v1/auth/users/anonymous", `{"roles":["viewer"]}`)
	server.Do("POST", "/v1/auth/enable", `{"password":"secret"}`)

	page := server.Open("/portal/hosts/hosts/web1")
	page.WaitText("Debian 12")
	page.WaitGone("Remove …")
	page.WaitGone("Recent commands")
}

// Results arrive host by host, with stdout, stderr and exit status apart and those of a child cluster nested. A
// retry takes only the hosts that did not succeed.
func TestHostCommands(t *testing.T) {
	t.Parallel()
	server := startHosts(t)
	token := invite(t, server)
	web1, web2, eu := startAgent(t, server, token, "web1", false), startAgent(t, server, token, "web2", false), startAgent(t, server, token, "eu", true)

	page := server.Open("/portal/hosts/commands")
	page.WaitText("No commands yet.")
	page.Click("Run a command …")
	page.Fill("Command", "reload")
	page.Fill("Arguments", "nginx\rtwo words")
	page.Fill("Labels", "role=web")
	page.Click("Include attached clusters")
	page.Fill("Timeout", "10m")
	page.WaitText("Matches 3 hosts: eu (cluster), web1, web2")
	page.CheckAccess()
	page.Picture("hosts-run")
	submit(page)
	page.WaitText("3 unfinished")
	page.Click("Cancel command …")
	page.Click("Cancel")

	long := "first line\n" + strings.Repeat("worker reloaded\n", 100)
	task := web1.finish(api.ResultReport{Outcome: api.OK, ExitStatus: new(0), Output: api.Output{Stdout: []byte(long)}})
	require.Equal(t, []string{"nginx", "two words"}, task.Args)
	page.WaitText("2 unfinished")
	waitIn(page, "tbody tr", "web1 succeeded 0")

	web2.finish(api.ResultReport{Outcome: api.Failed, ExitStatus: new(3), Output: api.Output{Stdout: []byte("checking"), Stderr: []byte(markup)}})
	eu.finish(api.ResultReport{Outcome: api.OK, Children: []api.Result{
		{Host: "paris", State: api.OK, Children: []api.Result{{Host: "edge1", State: api.OK, ExitStatus: new(0), Stdout: "reloaded"}}},
	}})
	waitIn(page, "tbody tr", "web2 failed 3")
	waitIn(page, "[data-stream=stdout]", "checking")
	waitIn(page, "[data-stream=stderr]", markup)
	waitIn(page, "table table table", "edge1 succeeded 0 stdout reloaded")
	page.WaitText("Retry …")
	page.Picture("hosts-command")

	page.Click("Show the whole output")
	waitIn(page, "dialog", "first line")
	page.Click("Close")

	page.Click("Retry …")
	page.WaitText("Retry on 1 host?")
	submit(page)
	page.WaitText("1 unfinished")
	web2.finish(api.ResultReport{Outcome: api.OK, ExitStatus: new(0)})
	waitIn(page, "tbody tr", "web2 succeeded 0")

	page.Click("← Commands")
	waitIn(page, "tbody tr", "1 failed")
	page.Picture("hosts-commands")
	checkPages(t, server.Server, phoneLook, map[string]string{"hosts-command": fmt.Sprintf("hosts/commands/%d", task.ID)})
}

var phoneLook = map[string]portaltest.Look{"-phone-zh": {Width: 390, Height: 844, Language: "zh", Dark: true}}

// A user promotes a canary, sees why a release failed, and rolls back with one action.
func TestAppIsPromotedAndRolledBack(t *testing.T) {
	t.Parallel()
	server := startHosts(t)
	token := invite(t, server)
	startAgent(t, server, token, "web1", false)
	startAgent(t, server, token, "web2", false)
	admin := server.Client("")
	apply := func(version string, update api.UpdateSpec) {
		_, err := client.Call(t.Context(), admin, &api.ApplyApp, &api.ApplyAppRequest{AppRef: api.AppRef{Name: "shop"}, AppSpec: api.AppSpec{
			Hosts: map[string]string{"role": "web"}, Command: []string{"/opt/shop"}, Env: map[string]string{"VERSION": version}, Update: update,
		}})
		require.NoError(t, err)
	}

	page := server.Open("/portal/hosts/apps")
	page.WaitText("No apps yet.")
	apply("1", api.UpdateSpec{})
	page.Click("shop")
	waitIn(page, "main", "running Release 1 · healthy on 2 of 2 hosts")

	apply("2", api.UpdateSpec{Canary: 1, Promote: api.PromoteManual})
	page.WaitText("The canary is healthy.")
	page.CheckAccess()
	page.Picture("hosts-app")
	page.Click("Promote …")
	submit(page)
	waitIn(page, "main", "running Release 2")

	apply(brokenVersion, api.UpdateSpec{})
	waitIn(page, ".note.bad", markup)
	waitIn(page, "main", "running Release 2 · healthy on 2 of 2 hosts")
	page.Click("Releases")
	waitIn(page, "tbody tr", "3 failed")
	page.Picture("hosts-releases")
	page.Click("3")
	waitIn(page, ".diff .add", brokenVersion)
	page.Picture("hosts-release")
	page.Click("Close")

	rollBackAfterReview(t, server, page)
	waitIn(page, "main", "running Release 1 · healthy on 2 of 2 hosts")
	page.WaitFor("!document.querySelector('.note.bad')")

	page.Click("Logs")
	page.WaitText("GET /" + markup)
	page.Picture("hosts-logs")

	page.Click("Stop …")
	page.Fill("Type shop to confirm", "shop")
	submit(page)
	page.WaitText("healthy on 0 of 2 hosts")
	page.Click("Start …")
	submit(page)
	page.WaitText("healthy on 2 of 2 hosts")

	page.Click("← Apps")
	waitIn(page, "tbody tr", "shop running")
	page.Picture("hosts-apps")
	page.Click("Overview")
	waitIn(page, ".summary", "Hosts 3 3 online Apps 1 2 healthy instances")
	page.Picture("overview-hosts")
	waitMetrics(t, server.Server, `nekoq_apps{state="running"} 1`, `nekoq_apps{state="rolling_back"} 0`,
		`nekoq_app_rollouts_total{outcome="failed"} 1`, `nekoq_hosts{state="online"} 3`, `nekoq_hosts{state="offline"} 0`,
		"nekoq_hosts_connected 3", `nekoq_host_results_total{outcome="failed"} 0`)
	checkPages(t, server.Server, phoneLook, map[string]string{"hosts": "hosts", "hosts-host": "hosts/hosts/web1"})
}

// rollBackAfterReview returns the app shop from release 2 to release 1, while another user applies release 4.
func rollBackAfterReview(t *testing.T, server *portaltest.Node, page *portaltest.Page) {
	page.Click("Roll back …")
	waitIn(page, ".sides .del", "env.VERSION: 2")
	waitIn(page, ".sides .add", "env.VERSION: 1")
	page.CheckAccess()

	unlabelled, err := server.Client("").Hosts().Invite(t.Context(), client.HostInvite{})
	require.NoError(t, err)
	startAgent(t, server, unlabelled.Token, "db1", false)
	server.Do("POST", configAPI+"/items/default/shop/password/publish", `{"content": "sesame", "secret": true}`)
	server.Do("PUT", "/v1/hosts/apps/shop", `{"command": ["/opt/shop", "--fast"], "env": {"PASSWORD": "${shop/password}"}}`)
	waitIn(page, "main", "running Release 4")

	page.Click("Review the latest version")
	waitIn(page, ".sides .del", "command: /opt/shop --fast")
	waitIn(page, ".sides .del", "configuration shop/password: version")
	waitIn(page, ".sides .add", "hosts.role: web")
	waitIn(page, "dialog .facts", "Stays on web1, web2 Stops on db1")
	require.NotContains(t, portaltest.Eval[string](page, "document.body.innerText"), "sesame")
	page.Picture("hosts-rollback")

	// The user's own choice needs no second review.
	page.WaitFor("document.querySelector('dialog select').length === 2")
	options := portaltest.Eval[[]string](page, "[...document.querySelectorAll('dialog option')].map((e) => e.text)")
	page.Choose("Return to", options[0])
	waitIn(page, ".sides .add", "env.VERSION: 2")
	page.Choose("Return to", options[1])
	waitIn(page, ".sides .add", "env.VERSION: 1")
	submit(page)
}
