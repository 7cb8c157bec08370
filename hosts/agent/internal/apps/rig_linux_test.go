package apps

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/hosts/agent/internal/relay"
	"nekoq/hosts/agent/internal/sidecar"
	"nekoq/hosts/agent/internal/supervise"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/wait"
	tracesapi "nekoq/traces/api"
)

const idle = "exec sleep 600"

var shop = api.AppRef{Area: "prod", Name: "shop"}

// TestMain lets the test binary double as an HTTP server. It fails its check while the file "sick" exists.
func TestMain(m *testing.M) {
	if os.Getenv("NEKOQ_APP") == "" {
		leaks.Main(m)
	}
	panic(http.ListenAndServe(net.JoinHostPort(os.Getenv("NEKOQ_HOST_ADDRESS"), os.Getenv("PORT")), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if _, err := os.Stat(filepath.Join(os.Getenv("NEKOQ_DATA_DIR"), "sick")); err == nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})))
}

// rig is a manager with real processes, and the cluster and sidecar that it talks to.
type rig struct {
	*testing.T
	dir     string
	timings timings
	m       *Manager

	mu          sync.Mutex
	away        bool
	denied      bool
	downloadErr error
	packages    map[string][]byte
	downloads   int
	reports     []*api.InstanceReports
	listed      map[string]client.Registration
	served      map[api.AppRef][]string
	refusal     string // of steps and claims
	hookTimeout time.Duration
	hookReports []api.HookReport
	onDelist    func()
}

func newRig(t *testing.T, adjust ...func(*timings)) *rig {
	t.Parallel()
	dir, err := os.MkdirTemp("", "apps") // unlike t.TempDir, it has no private parent
	require.NoError(t, err)
	require.NoError(t, os.Chmod(dir, 0o711))

	r := &rig{T: t, dir: dir, packages: map[string][]byte{}, listed: map[string]client.Registration{}, served: map[api.AppRef][]string{}}
	r.timings = timings{
		minBackoff: 5 * time.Millisecond, maxBackoff: 40 * time.Millisecond, stableAfter: time.Hour, drain: time.Millisecond,
		grace: wait.Timeout, inspect: 20 * time.Millisecond, coalesce: time.Millisecond, crashReports: 20 * time.Millisecond,
	}
	for _, f := range adjust {
		f(&r.timings)
	}
	r.open()

	t.Cleanup(func() {
		r.m.Close()
		for _, a := range r.m.apps {
			assert.NoError(t, supervise.KillStrays(context.Background(), a.tag))
			if a.instance != nil {
				a.instance.removeSocket()
			}
		}
		assert.NoError(t, removeAll(dir))
	})
	return r
}

func (r *rig) open() {
	r.with(func() { r.reports = nil; clear(r.listed); clear(r.served) })
	options := Options{Dir: r.dir, Host: "web1", Address: "127.0.0.1", Allow: r.allow, Logger: slog.New(slog.NewTextHandler(r.Output(), nil))}
	var err error
	r.m, err = open(options, r, r, r.timings)
	require.NoError(r, err)
}

func (r *rig) restartAgent() {
	r.m.Close()
	r.open()
}

func (r *rig) with(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// call does f as a request to the cluster.
func (r *rig) call(f func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.away {
		return errs.New(errs.Unavailable, "the cluster is away")
	}
	return f()
}

func (r *rig) allow(api.AppRef, string) (err error) {
	r.with(func() {
		if r.denied {
			err = errors.New("not in the allow-list")
		}
	})
	return err
}

func (r *rig) Report(_ context.Context, reports *api.InstanceReports) error {
	return r.call(func() error { r.reports = append(r.reports, reports); return nil })
}

func (r *rig) ConfirmStep(context.Context, *api.StepRef) (permit *api.Permit, _ error) {
	r.with(func() { permit = &api.Permit{Refusal: r.refusal} })
	return permit, nil
}

func (r *rig) ReportHook(ctx context.Context, report *api.HookReport) (*api.Permit, error) {
	permit := &api.Permit{}
	return permit, r.call(func() error {
		permit.Refusal = r.refusal
		if r.refusal == "" {
			permit.TimeLeft = operation.Duration(cmp.Or(r.hookTimeout, time.Hour))
		}
		r.hookReports = append(r.hookReports, *report)
		return ctx.Err()
	})
}

func (r *rig) Download(_ context.Context, p api.Package, path string) error {
	return r.call(func() error {
		r.downloads++
		return errors.Join(os.WriteFile(path, r.packages[p.Hash], 0o600), r.downloadErr)
	})
}

func (r *rig) Register(_ context.Context, entry client.Registration) (func(context.Context) error, error) {
	key := entry.Area + "/" + entry.Service
	if err := r.call(func() error { r.listed[key] = entry; return nil }); err != nil {
		return nil, err
	}
	return func(context.Context) error {
		return r.call(func() error {
			delete(r.listed, key)
			if r.onDelist != nil {
				r.onDelist()
			}
			return nil
		})
	}, nil
}

func (r *rig) Serve(app api.AppRef, uses []string, _ sidecar.Users, _ *relay.App) (map[string]string, error) {
	r.with(func() { r.served[app] = uses })
	env := map[string]string{}
	for _, service := range uses {
		env[strings.ToUpper(service)+"_URL"] = "http://" + service
	}
	return env, nil
}

func (r *rig) Remove(app api.AppRef) { r.with(func() { delete(r.served, app) }) }
func (r *rig) Close()                {}

func (r *rig) ListenTelemetry() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") }

func (r *rig) Export(context.Context, *tracesapi.ExportRequest) (*tracesapi.Exported, error) {
	return &tracesapi.Exported{Rate: 1}, nil
}

// upload makes the bytes a package.
func (r *rig) upload(archive []byte) *api.Package {
	p := &api.Package{Hash: fmt.Sprintf("%x", sha256.Sum256(archive)), Size: int64(len(archive))}
	r.with(func() { r.packages[p.Hash] = archive })
	return p
}

func (r *rig) pack(name string, mode int64, content string) *api.Package {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	require.NoError(r, w.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(content))}))
	_, err := w.Write([]byte(content))
	require.NoError(r, errors.Join(err, w.Close()))
	return r.upload(archive.Bytes())
}

// script returns a release whose package is a shell script.
func (r *rig) script(number uint64, script string) *api.HostRelease {
	spec := api.AppSpec{Command: []string{"run"}, Update: api.UpdateSpec{HealthyFor: operation.Duration(time.Millisecond)}}
	return &api.HostRelease{Number: number, Spec: spec.WithDefaults(), Package: r.pack("run", 0o755, fmt.Sprintf("#!/bin/sh\n# %d\n%s\n", number, script))}
}

// broken returns a release that exits at once, and cannot complete its step however slow the machine is.
func (r *rig) broken(number uint64) *api.HostRelease {
	release := r.script(number, "exit 3")
	release.Spec.Update.HealthyFor = operation.Duration(time.Hour)
	return release
}

// server returns a release that runs TestMain's server.
func (r *rig) server(number uint64) *api.HostRelease {
	self, err := os.Executable()
	require.NoError(r, err)
	release := r.script(number, "exec "+self)
	check := api.CheckSpec{HTTP: "/health", Interval: operation.Duration(10 * time.Millisecond), Timeout: operation.Duration(wait.Timeout)}
	// Another listener could take a port that the agent picks before the server has started.
	port := int(netip.MustParseAddrPort(ports.Addr(r.T)).Port())
	release.Spec.Service = &api.ServiceSpec{Port: port, Check: check}
	return release
}

func (r *rig) apply(task api.AppTask) {
	task.AppRef = shop
	r.m.Apply(&api.AppSet{Apps: []api.AppTask{task}})
}

// deploy completes a step.
func (r *rig) deploy(step uint64, release *api.HostRelease) api.InstanceReport {
	r.Helper()
	r.apply(api.AppTask{Run: release, Step: step, MayUndo: true})
	return r.await(func(s api.InstanceReport) bool { return s.Step == step && s.StepDone && healthy(s) })
}

// await returns the last report of the app once it is as wanted.
func (r *rig) await(wanted func(api.InstanceReport) bool) (last api.InstanceReport) {
	r.Helper()
	wait.NoError(r, "the wanted report", func() error {
		last = api.InstanceReport{}
		r.with(func() {
			if n := len(r.reports); n > 0 {
				all := r.reports[n-1].Instances
				if i := slices.IndexFunc(all, func(s api.InstanceReport) bool { return s.AppRef == shop }); i >= 0 {
					last = all[i]
				}
			}
		})
		if wanted(last) {
			return nil
		}
		return fmt.Errorf("the last report is %+v", last)
	})
	return last
}

func (r *rig) awaitListed(want bool) (entry client.Registration) {
	r.Helper()
	wait.For(r, "the registration to change", func() (listed bool) {
		r.with(func() { entry, listed = r.listed[shop.String()] })
		return listed == want
	})
	return entry
}

// awaitLog returns the lines of the app's log once there are n.
func (r *rig) awaitLog(n int) []string {
	r.Helper()
	var text string
	wait.For(r, "the log lines", func() bool {
		text = string(r.m.ReadLog(&api.LogQuery{AppRef: shop, Lines: 1000}).Text)
		return strings.Count(text, "\n") >= n
	})
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n")
}

func (r *rig) path(elem ...string) string {
	return filepath.Join(r.dir, "apps", "shop@prod", filepath.Join(elem...))
}

func (r *rig) touch(elem ...string) {
	require.NoError(r, os.WriteFile(r.path(elem...), nil, 0o644))
}

func healthy(s api.InstanceReport) bool { return s.State == api.InstanceHealthy }

func replaced(old api.InstanceReport) func(api.InstanceReport) bool {
	return func(s api.InstanceReport) bool { return healthy(s) && s.PID != old.PID }
}

func alive(pid any) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%v/stat", pid))
	return err == nil && !bytes.Contains(stat, []byte(") Z ")) && !bytes.Contains(stat, []byte(") X "))
}
