package hosts_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/hosts/appfile"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

func init() { programs["gated"] = serveGated }

// serveGated prints VERSION and is the web program, but does not listen while the file HOST.RELEASE
// exists in a directory. So a test decides how long a step takes. The version "bad" exits.
func serveGated(args []string) {
	fmt.Println("version", os.Getenv("VERSION"))
	if os.Getenv("VERSION") == "bad" {
		os.Exit(3)
	}
	for gate := filepath.Join(args[0], os.Getenv("NEKOQ_HOST")+"."+os.Getenv("NEKOQ_RELEASE")); ; time.Sleep(20 * time.Millisecond) {
		if _, err := os.Stat(gate); err != nil {
			serveWeb(nil)
		}
	}
}

// rollouts is the app "shop" on all agents of a cluster.
type rollouts struct {
	*cluster
	app   api.AppRef
	gates string
}

func startRollouts(c *cluster, hosts int) *rollouts {
	for i := range hosts {
		c.startAgent("web"+strconv.Itoa(i+1), "role=web")
	}
	return &rollouts{cluster: c, app: api.AppRef{Name: "shop"}, gates: c.T.TempDir()}
}

func (r *rollouts) spec(version string) api.AppSpec {
	return api.AppSpec{
		Hosts: map[string]string{"role": "web"}, Command: program("gated", r.gates), Env: map[string]string{"VERSION": version},
		Service: &api.ServiceSpec{Check: api.CheckSpec{HTTP: "/", Interval: operation.Duration(100 * time.Millisecond), Timeout: operation.Duration(time.Minute)}},
		Update:  api.UpdateSpec{Canary: 1, HealthyFor: operation.Duration(100 * time.Millisecond)},
	}
}

// apply returns the number of the release.
func (r *rollouts) apply(spec api.AppSpec) (release uint64) {
	r.T.Helper()
	r.Eventually("the app is applied", func(ctx context.Context) error {
		applied, err := r.Client.Apps().Apply(ctx, r.app, spec)
		release = applied.Latest.Number
		return err
	})
	return release
}

func (r *rollouts) await(what string, holds func(app *api.App) bool) (app api.App) {
	r.T.Helper()
	r.Eventually(what, func(ctx context.Context) (err error) {
		if app, err = r.Client.Apps().Get(ctx, r.app); err == nil && !holds(&app) {
			err = fmt.Errorf("%s, rollout %+v, failure %q, instances %+v", app.State, app.Rollout, app.Failure, app.Instances)
		}
		return err
	})
	return app
}

// awaitServing waits until the rollout is over, and each host has one process, which serves the release.
func (r *rollouts) awaitServing(release uint64) api.App {
	r.T.Helper()
	return r.await(fmt.Sprint("all hosts serve release ", release), func(app *api.App) bool {
		ok := app.State == api.AppRunning && app.Current == release && app.Healthy == len(r.agents)
		for i := 0; ok && i < len(r.agents); i++ {
			a, instance := r.agents[i], app.Instances[i]
			ok = r.get(a, instance.Port) == fmt.Sprintln(a.name, release, instance.PID) && len(a.appProcesses()) == 1
		}
		return ok
	})
}

func (r *rollouts) get(a *agent, port int) string {
	c := http.Client{Timeout: wait.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := c.Get("http://" + net.JoinHostPort(a.address, strconv.Itoa(port)))
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

// hold keeps a release from becoming healthy on a host. during waits until the host has started it,
// calls fn, and lets the release go on.
func (r *rollouts) hold(host int, release uint64) (during func(fn func())) {
	gate := filepath.Join(r.gates, fmt.Sprint(r.agents[host].name, ".", release))
	require.NoError(r.T, os.WriteFile(gate, nil, 0o600))
	return func(fn func()) {
		r.T.Helper()
		r.await(r.agents[host].name+" starts the release", func(app *api.App) bool {
			return app.Instances[host].Release == release && app.Instances[host].PID != 0
		})
		fn()
		require.NoError(r.T, os.Remove(gate))
	}
}

func (r *rollouts) promote() {
	r.T.Helper()
	r.Eventually("the release is promoted", func(ctx context.Context) error {
		if _, err := r.Client.Apps().Promote(ctx, r.app); !errs.Has(err, errs.FailedPrecond) { // else an earlier attempt took effect
			return err
		}
		return nil
	})
}

func (r *rollouts) rollBack(release uint64) {
	r.T.Helper()
	r.Eventually("the app is rolled back", func(ctx context.Context) error {
		_, err := r.Client.Apps().Rollback(ctx, r.app, release)
		return err
	})
}

// awaitLogs waits until the log of each host ends its last start with this version.
func (r *rollouts) awaitLogs(version string) {
	r.T.Helper()
	r.Eventually("all hosts log the version "+version, func(ctx context.Context) error {
		logs, err := r.Client.Apps().Logs(ctx, api.LogsRequest{AppRef: r.app})
		if err == nil && len(logs) != len(r.agents) {
			err = fmt.Errorf("%+v", logs)
		}
		for _, log := range logs {
			if last := log.Text[max(strings.LastIndex(log.Text, "version "), 0):]; !strings.HasPrefix(last, "version "+version+"\n") {
				err = fmt.Errorf("%+v", log)
			}
		}
		return err
	})
}

// packaged returns a definition whose package sets the version.
func (r *rollouts) packaged(platform, version string) api.AppSpec {
	dir := r.T.TempDir()
	require.NoError(r.T, os.WriteFile(filepath.Join(dir, "run"), []byte("#!/bin/sh\nVERSION="+version+` exec "$@"`+"\n"), 0o755))
	var archive bytes.Buffer
	require.NoError(r.T, appfile.Pack(r.T.Context(), &archive, dir))
	path := filepath.Join(r.T.TempDir(), "shop.tar.gz")
	require.NoError(r.T, os.WriteFile(path, archive.Bytes(), 0o600))
	uploaded, err := r.Client.Packages().Upload(r.T.Context(), r.app, path)
	require.NoError(r.T, err)

	spec := r.spec("")
	spec.Command, spec.Package = append([]string{"./run"}, spec.Command...), map[string]string{platform: uploaded.Hash}
	return spec
}

// See nomad#10882.
func TestReleasesOfPackages(t *testing.T) {
	t.Parallel()
	r := startRollouts(startLocalSwitch(t), 2)
	platform := runtime.GOOS + "/" + runtime.GOARCH
	r.awaitServing(r.apply(r.packaged(platform, "one")))
	r.awaitLogs("one")

	_, err := r.Client.Apps().Apply(t.Context(), r.app, r.packaged("linux/riscv64", "other"))
	require.ErrorContains(t, err, "host web1 is "+platform)

	before := r.awaitServing(r.apply(r.packaged(platform, "two")))
	r.awaitLogs("two")

	bad := r.packaged(platform, "bad")
	bad.Update.HealthyFor = operation.Duration(time.Minute)
	r.apply(bad)
	after := r.awaitServing(2)
	require.Contains(t, after.Latest.Error, "host web1")
	require.Equal(t, before.Instances[1].PID, after.Instances[1].PID, "only the canary was touched")

	r.MustNekoq("app", "rollback", "shop")
	r.awaitServing(1)
	r.awaitLogs("one")
	history, err := r.Client.Apps().Releases(t.Context(), r.app)
	require.NoError(t, err)
	require.Len(t, history, 3)

	require.NoError(t, r.Client.Apps().Delete(t.Context(), r.app))
	r.Eventually("no process is left", func(context.Context) error {
		if pids := append(r.agents[0].appProcesses(), r.agents[1].appProcesses()...); len(pids) > 0 {
			return fmt.Errorf("%v run", pids)
		}
		return nil
	})
}

func TestReleasesFollowSecretsAndAreas(t *testing.T) {
	t.Parallel()
	r := startRollouts(startLocalSwitch(t), 1)
	publish := func(key, value string, secret bool) {
		address := client.ConfAddress{Area: "default", Group: "shop", Key: key}
		_, err := r.Client.Conf().Publish(t.Context(), client.ConfPublish{Address: address, Bytes: []byte(value), Secret: &secret})
		require.NoError(t, err)
	}
	publish("password", "first-s3cret", true)
	publish("url", "db:${shop/password}", false)
	r.awaitServing(r.apply(r.spec("${shop/url}")))
	r.awaitLogs("db:first-s3cret")

	publish("password", "second-s3cret", true)
	r.awaitServing(2)
	r.awaitLogs("db:second-s3cret")
	r.rollBack(1)
	require.EqualValues(t, 2, r.awaitServing(1).Latest.Number)
	r.awaitLogs("db:first-s3cret")

	// An app in an area keeps the area, and reaches the hosts of an area that is moved below it.
	r.MustNekoq("area", "create", "prod")
	r.MustNekoq("area", "create", "eu")
	_, err := client.Call(t.Context(), r.Client, &api.UpdateHost, &api.UpdateHostRequest{HostRequest: api.HostRequest{Host: "web1"}, Area: "eu"})
	require.NoError(t, err)
	require.NoError(t, r.Client.Apps().Delete(t.Context(), r.app))
	r.app.Area = "prod"
	r.apply(r.spec("prod"))
	r.await("the release completes without hosts", func(app *api.App) bool { return app.State == api.AppRunning })
	out, _ := r.Nekoq("area", "delete", "prod")
	require.Contains(t, out, "has apps")
	r.MustNekoq("area", "move", "eu", "prod")
	r.awaitServing(1)

	r.Nodes[0].Kill()
	require.NotContains(t, r.Nodes[0].Logs(), "s3cret")
	require.NoError(t, filepath.WalkDir(r.Nodes[0].Dir, func(path string, entry fs.DirEntry, err error) error {
		if filepath.Base(path) == "traces" {
			return fs.SkipDir // the app prints the secret, and its output is stored there
		}
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte("s3cret")) {
			err = errors.New(path + " has the secret in plain text")
		}
		return err
	}))
}

// A release completes, and so does its rollback, whoever is killed at whichever step.
func TestRolloutSurvivesKills(t *testing.T) {
	slow.Test(t, "kills processes at each step of a rollout")
	t.Parallel()
	for name, kill := range map[string]func(r *rollouts, host int){
		"agent": func(r *rollouts, host int) {
			r.agents[host].Kill()
			r.agents[host].start()
		},
		"leader": func(r *rollouts, _ int) {
			leader := r.Leader()
			leader.Kill()
			r.Leader()
			r.Restart(leader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startRollouts(startCluster(t), 3)
			r.awaitServing(r.apply(r.packaged(api.AnyPlatform, "one")))

			spec := r.packaged(api.AnyPlatform, "two")
			spec.Update.Promote = api.PromoteManual
			duringCanary, duringBatch := r.hold(0, 2), r.hold(1, 2)
			r.agents[2].Kill() // staging waits for it
			r.apply(spec)
			r.await("the others have staged", func(app *api.App) bool { return app.Rollout.Note == "waiting for web3" })
			kill(r, 0)
			r.agents[2].start()

			duringCanary(func() { kill(r, 0) })
			r.await("the canary is healthy", func(app *api.App) bool { return app.State == api.AppAwaitingPromotion })
			kill(r, 0)
			r.promote()
			duringBatch(func() { kill(r, 1) })
			r.awaitServing(2)

			duringRollback := r.hold(1, 1)
			r.rollBack(1)
			duringRollback(func() { kill(r, 1) })
			r.awaitServing(1)
			r.awaitLogs("one")
		})
	}
}

// An app that is killed outside its step is restarted. Within its step that fails the release.
func TestRolloutWithKilledApps(t *testing.T) {
	slow.Test(t, "kills processes at each step of a rollout")
	t.Parallel()
	r := startRollouts(startLocalSwitch(t), 2)
	r.awaitServing(r.apply(r.spec("one")))
	kill := func(host int) func() { return func() { r.killOnce(r.agents[host]) } }

	spec := r.spec("two")
	spec.Update.Promote = api.PromoteManual
	r.agents[1].Kill() // staging waits for it
	r.apply(spec)
	kill(0)()
	r.agents[1].start()
	r.await("the canary is healthy", func(app *api.App) bool { return app.State == api.AppAwaitingPromotion })
	kill(0)()
	r.promote()
	r.awaitServing(2)

	for host := range r.agents { // the canary, then a batch
		during := r.hold(host, uint64(3+host))
		r.apply(r.spec("three"))
		during(kill(host))
		require.Contains(t, r.awaitServing(2).Latest.Error, r.agents[host].name)
	}

	duringRollback := r.hold(0, 1)
	r.rollBack(1)
	duringRollback(func() {
		kill(0)()
		r.await("the rollback is failing", func(app *api.App) bool { return strings.Contains(app.Rollout.Note, "keeps trying") })
	})
	r.awaitServing(1)
}

// killOnce kills the processes that a host's apps have now, but not their successors.
func (r *rollouts) killOnce(a *agent) {
	for _, pid := range a.appProcesses() {
		if p, err := os.FindProcess(pid); err == nil {
			_ = p.Kill()
		}
	}
}

func TestHostThatDiesInItsStepFailsTheRelease(t *testing.T) {
	slow.Test(t, "kills processes at each step of a rollout")
	t.Parallel()
	r := startRollouts(startLocalSwitch(t, offlineSoon), 2)
	r.awaitServing(r.apply(r.spec("one")))

	during := r.hold(0, 2)
	r.apply(r.spec("two"))
	during(func() {
		r.agents[0].Kill()
		r.agents[0].killApps()
	})
	app := r.await("the release fails", func(app *api.App) bool { return app.State == api.AppRunning })
	require.Contains(t, app.Latest.Error, "host web1: the host went offline during its trial")

	r.agents[0].start()
	r.awaitServing(1)
}

func TestSecretsAndTokensOfAppsNeedPermissions(t *testing.T) {
	slow.Test(t, "starts a cluster")
	t.Parallel()
	r := startRollouts(startCluster(t, process.StableLeader()...), 0)
	ctx := t.Context()
	for _, item := range []struct{ key, value string }{{"password", "s3cret"}, {"url", "db:${shop/password}"}} {
		address := client.ConfAddress{Area: "default", Group: "shop", Key: item.key}
		_, err := r.Client.Conf().Publish(ctx, client.ConfPublish{Address: address, Bytes: []byte(item.value), Secret: new(item.key == "password")})
		require.NoError(t, err)
	}
	spec := r.spec("${shop/url}")
	spec.Uses = []string{"orders", "nekoq"}

	// The item is not secret, but refers to one that is.
	author, err := client.Call(ctx, r.Client, &access.CreateToken, &access.CreateTokenRequest{Rules: []string{"allow write app/default/shop", "allow read config/default/*"}})
	require.NoError(t, err)
	_, err = r.Connect(author.Text).Apps().Apply(ctx, r.app, spec)
	require.ErrorContains(t, err, "secret/default/shop/password")
	r.apply(spec)
	r.await("the release completes without hosts", func(app *api.App) bool { return app.State == api.AppRunning })

	key := api.HostKey{Host: "web1", Hardware: strings.Repeat("a", 64), Secret: rand.Text()}
	hash := sha256.Sum256([]byte(key.Secret))
	token := r.invite(api.InviteRequest{Labels: spec.Hosts})
	_, err = client.Call(ctx, r.Client, &api.Enrol, &api.EnrolRequest{HostRequest: api.HostRequest{Host: key.Host}, Token: token, KeyHash: hash[:], Hardware: key.Hardware})
	require.NoError(t, err)
	host := r.Connect(key.Token())

	var issued *api.AppToken
	r.Eventually("the host gets a token", func(ctx context.Context) (err error) {
		issued, err = client.Call(ctx, host, &api.GetAppToken, &api.AppTokenRequest{AppRef: r.app, Service: "orders"})
		return err
	})
	r.Eventually("the service accepts it", func(ctx context.Context) error {
		caller, err := r.Client.Verifier("orders").Verify(ctx, issued.Token)
		if err == nil {
			require.Equal(t, "app:default/shop", caller.Subject)
		}
		return err
	})
	_, err = r.Connect(issued.Token).Apps().Get(ctx, r.app)
	require.Equal(t, errs.Unauthenticated, errs.CodeOf(err), "NekoQ does not accept it")
	_, err = client.Call(ctx, host, &api.GetAppToken, &api.AppTokenRequest{AppRef: r.app, Service: "nekoq"})
	require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), "nor issue one for itself")
}
