package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
)

// appEnv is the environment variable that makes this program run serveApp. The app responds with the
// variable's value, padded to 1 KiB.
const appEnv = "NEKOQ_BENCH_APP"

// appLifetime limits how long an app runs. Apps outlive their agents, so a killed benchmark would
// otherwise leave them behind.
const appLifetime = 30 * time.Minute

// agentConfig is the format of agent.toml. Its argument is the name of the current user.
const agentConfig = `address = "127.0.0.1"

[apps]
allow = ["default/*"]
users = [%q]

[commands.true]
run = ["/bin/true"]
`

// fleet is a cluster with agent processes.
type fleet struct {
	*nekoqSide
	bin    string
	agents []*process.Process
}

// startFleet starts a cluster without hosts.
func (s *settings) startFleet(ctx context.Context, name string, nodes int) (*fleet, error) {
	neko, err := s.startCluster(ctx, name, nodes, "naming.ready_after=1s") // a new cluster has no registry to wait for
	if err != nil {
		return nil, err
	}
	return &fleet{nekoqSide: neko, bin: s.nekoq}, nil
}

// addHosts starts n agents with the label role, and waits until they are online.
func (f *fleet) addHosts(ctx context.Context, role string, n int) error {
	me, err := user.Current()
	if err != nil {
		return err
	}
	invite, err := f.c.Hosts().Invite(ctx, api.InviteRequest{Uses: n, Labels: map[string]string{"role": role}})
	if err != nil {
		return err
	}

	for i := range n {
		name := fmt.Sprintf("%s%d", role, i+1)
		dir := filepath.Join(f.dir, name)
		if out, err := exec.CommandContext(ctx, f.bin, "agent", "join", invite.Token, "--name", name, "--dir", dir).CombinedOutput(); err != nil {
			return fmt.Errorf("enrol %s: %w: %s", name, err, out)
		}
		if err := os.WriteFile(filepath.Join(dir, "agent.toml"), fmt.Appendf(nil, agentConfig, me.Username), 0o600); err != nil {
			return err
		}
		agent, err := process.Start(f.dir, name, nil, f.bin, "agent", "--dir", dir)
		if err != nil {
			return err
		}
		f.agents = append(f.agents, agent)
	}
	return f.awaitOnline(ctx, len(f.agents))
}

func (f *fleet) awaitOnline(ctx context.Context, want int) error {
	return process.Until(ctx, time.Minute, func(ctx context.Context) error {
		online, err := countOnline(ctx, f.c)
		if err == nil && online != want {
			err = fmt.Errorf("%d of %d hosts are online", online, want)
		}
		return err
	})
}

func countOnline(ctx context.Context, c *client.Client) (online int, err error) {
	hosts, err := c.Hosts().List(ctx, "")
	for _, h := range hosts {
		if h.Online {
			online++
		}
	}
	return online, err
}

// startRelease starts a release on the hosts of a role.
func (f *fleet) startRelease(ctx context.Context, name, role string, spec api.AppSpec) (release uint64, err error) {
	spec.Hosts = map[string]string{"role": role}
	spec.Update.HealthyFor = operation.Duration(time.Second)
	applied, err := f.c.Apps().Apply(ctx, api.AppRef{Name: name}, spec)
	return applied.Latest.Number, err
}

// awaitRelease waits until a release has completed, and calls progress, if it is not nil, after each change.
func (f *fleet) awaitRelease(ctx context.Context, name string, release uint64, progress func(api.App)) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	r, err := f.c.Apps().Wait(ctx, api.AppRef{Name: name}, release, progress)
	if err == nil && r.State != api.ReleaseCompleted {
		err = fmt.Errorf("release %d of %s is %s: %s", release, name, r.State, r.Error)
	}
	return err
}

func (f *fleet) deploy(ctx context.Context, name, role string, spec api.AppSpec) error {
	release, err := f.startRelease(ctx, name, role, spec)
	if err != nil {
		return err
	}
	return f.awaitRelease(ctx, name, release, nil)
}

// deployCaller deploys an app that depends on the service "orders" to the hosts of a role, and returns
// its sidecar's address.
func (f *fleet) deployCaller(ctx context.Context, role string) (string, error) {
	file := filepath.Join(f.dir, "orders.url")
	if err := f.deploy(ctx, "shop", role, api.AppSpec{Command: idleCommand("$ORDERS_URL", file), Uses: []string{"orders"}}); err != nil {
		return "", err
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}

	// Discovery may not be ready yet.
	url := strings.TrimSpace(string(content))
	return strings.TrimPrefix(url, "http://"), process.Until(ctx, time.Minute, func(context.Context) error {
		_, err := readRelease((&http.Client{Timeout: 20 * time.Second}).Get(url))
		return err
	})
}

// close stops the apps first, because they would outlive their agents.
func (f *fleet) close() {
	if err := process.Until(context.Background(), 30*time.Second, f.stopApps); err != nil {
		fmt.Fprintf(os.Stderr, "bench: some apps may run for up to %v more: %v\n", appLifetime, err)
	}
	for _, agent := range f.agents {
		agent.Stop()
	}
	f.nekoqSide.close()
}

// stopApps stops all apps, and returns an error while any still has a process.
func (f *fleet) stopApps(ctx context.Context) error {
	apps, err := f.c.Apps().List(ctx, "")
	if err != nil {
		return err
	}

	var running error
	for _, app := range apps {
		if app.State != api.AppStopped {
			if _, err := f.c.Apps().Stop(ctx, app.AppRef); err != nil {
				return err
			}
		}
		if app, err = f.c.Apps().Get(ctx, app.AppRef); err != nil {
			return err
		}
		for _, in := range app.Instances {
			if in.PID != 0 {
				running = fmt.Errorf("%s still runs on %s", app.Name, in.Host)
			}
		}
	}
	return running
}

// idleCommand returns a command that writes the value of a shell variable to a file and then sleeps.
func idleCommand(variable, file string) []string {
	return []string{"/bin/sh", "-c", fmt.Sprintf("echo %s >%s; exec sleep %.0f", variable, file, appLifetime.Seconds())}
}

// ordersSpec returns the spec of a service that runs serveApp.
func ordersSpec(version string) (api.AppSpec, error) {
	exe, err := os.Executable()
	return api.AppSpec{
		Command: []string{exe}, Env: map[string]string{appEnv: version},
		Service: &api.ServiceSpec{Check: api.CheckSpec{HTTP: "/", Interval: operation.Duration(time.Second)}},
	}, err
}

// serveApp runs the HTTP app described at appEnv. It shuts down gracefully on SIGTERM.
func serveApp(version string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	body := fmt.Appendf(nil, "%-1024s", version)
	server := &http.Server{
		Addr:    net.JoinHostPort("127.0.0.1", os.Getenv("PORT")),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(body) }),
	}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()

	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	case <-time.After(appLifetime):
	}
	return server.Shutdown(context.Background())
}

// findPeerProgram returns the path of a program that was installed from a Debian package.
func findPeerProgram(name string) (string, error) {
	for _, file := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(file); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is not installed: run .ci/deps bench", name)
}
