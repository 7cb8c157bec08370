package apps

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/replica/local"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/watch"
)

var shop = api.AppRef{Area: "prod", Name: "shop"}

// fixture is the service on a real state machine. Tests run its leader and its agents step by step.
type fixture struct {
	*Service
	t      *testing.T
	clock  *fakeclock.Clock
	leader *controller
	agents []*agent

	config    map[string]ConfigValue // by GROUP/KEY
	forbidden []string               // the resources that the caller may not read
	onSend    func(host string, a *api.Assignment) bool
}

// areaTree has default, below it prod and dev, and below prod eu.
type areaTree struct{}

func (areaTree) Levels(area string) []string {
	return map[string][]string{"default": {"default"}, "dev": {"dev", "default"}, "prod": {"prod", "default"}, "eu": {"eu", "prod", "default"}}[area]
}
func (t areaTree) Exists(_ state.Reader, area string) bool       { return t.Levels(area) != nil }
func (areaTree) AddUser(string, func(state.Reader, string) bool) {}

// unled is a replica that runs no leader loops.
type unled struct{ replica.Replica }

func (unled) OnLeader(string, func(context.Context, uint64)) {}

type oneNode struct{ operation.Nodes }

func (oneNode) Self() string     { return "n1" }
func (oneNode) Others() []string { return nil }

func (*fixture) AddFeed(func() agents.Feed)                 {}
func (*fixture) Wake(string)                                {}
func (f *fixture) Send(host string, a *api.Assignment) bool { return f.onSend(host, a) }

func (f *fixture) Allow(_ context.Context, _ auth.Principal, _ auth.Action, r auth.Resource) error {
	if slices.Contains(f.forbidden, r.Kind+"/"+r.Name) {
		return errs.New(errs.Forbidden, "may not read %s", r)
	}
	return nil
}

func (f *fixture) lookup(_ context.Context, _ *state.View, _, group, key string, allow func(auth.Demand) error) (ConfigValue, error) {
	v, ok := f.config[group+"/"+key]
	if !ok {
		return v, errs.New(errs.NotFound, "%s/%s is not published", group, key)
	}
	err := allow(auth.Demand{Action: auth.Read, Resource: auth.Resource{Kind: "config", Name: group + "/" + key}})
	if err == nil && v.Secret {
		err = allow(auth.Demand{Action: auth.Read, Resource: auth.Resource{Kind: "secret", Name: group + "/" + key}})
	}
	return v, err
}

func (f *fixture) publish(item, value string, secret bool) {
	revision := f.config[item].Revision + 1
	f.config[item] = ConfigValue{Bytes: []byte(value), Revision: revision, Hash: strconv.FormatUint(revision, 10), Secret: secret}
}

// newFixture enrols the hosts in prod, with the label role=web.
func newFixture(t *testing.T, hosts ...string) *fixture {
	return newFixtureAt(t, state.MaxClusterVersion, hosts...)
}

func newFixtureAt(t *testing.T, clusterVersion uint32, hosts ...string) *fixture {
	clock := fakeclock.New(time.Now())
	reg := state.NewRegistry()
	table.Register(reg, areaTree{})
	reg.Handle(kindDamageHost, "damage_host", 1, damageHost)
	hub := watch.NewHub(watch.Options{})
	machine, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Events: hub, Mode: state.Volatile})
	require.NoError(t, err)
	_, err = machine.ApplyEntry(1, 1, command.AppendBatch(nil, []command.Command{state.SetClusterVersion(clusterVersion)}))
	require.NoError(t, err)
	r, err := local.New(local.Options{NodeID: "n1", Machine: machine, Clock: clock, Logger: slog.Default(), Config: local.DefaultConfig(), ManualUpgrade: true})
	require.NoError(t, err)
	r.Start()
	t.Cleanup(func() {
		require.NoError(t, r.Shutdown(context.Background()))
		hub.Close()
		require.NoError(t, machine.Close())
	})

	f := &fixture{t: t, clock: clock, config: map[string]ConfigValue{}}
	f.Service = New(platform.Deps{
		Replica: unled{r}, Events: hub, Nodes: oneNode{}, Areas: func() platform.Areas { return areaTree{} }, Auth: f,
		Clock: f.clock, Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(),
	}, Outside{
		Keys: seal.NewKeyring(seal.NewKey()), LookupConfig: f.lookup, ConfigTopic: watch.TopicConfig, AreaTopic: watch.TopicConfig,
		IssueToken: func(_ context.Context, app, service string) (string, time.Duration, error) {
			return app + " to " + service, time.Hour, nil
		},
	}, f)
	f.leader = f.newController()
	for _, name := range hosts {
		f.enrol(name, "prod", "web")
	}
	return f
}

func (f *fixture) propose(kind command.Kind, payload record.Fields) {
	f.t.Helper()
	_, err := replica.Submit(f.t.Context(), f.Replica, kind, record.Encode(payload))
	require.NoError(f.t, err)
}

func (f *fixture) read(fn func(view *state.View)) {
	require.NoError(f.t, f.Read(f.t.Context(), replica.Stale, func(view *state.View) error { fn(view); return nil }))
}

func (f *fixture) revision() (revision uint64) {
	f.read(func(view *state.View) { revision = view.Revision() })
	return revision
}

// stores reports whether any row of the releases contains a text.
func (f *fixture) stores(text string) (found bool) {
	f.read(func(view *state.View) {
		view.Scan(table.AppReleases, nil, nil, func(_, row []byte) bool {
			found = bytes.Contains(row, []byte(text))
			return !found
		})
	})
	return found
}

// settle runs the agents and the leader until nothing changes.
func (f *fixture) settle() {
	f.t.Helper()
	for range 1000 {
		before := f.revision()
		for _, a := range f.agents {
			a.sync()
		}
		require.True(f.t, f.leader.round(f.t.Context(), &work{rollouts: true, config: true}))
		f.checkTrackers()
		if f.revision() == before {
			return
		}
	}
	f.t.Fatal("the rollout does not come to rest")
}

// version returns a definition for the hosts with role=web. Agents run its version; "bad" fails.
func version(v string, changes ...func(*api.AppSpec)) api.AppSpec {
	spec := api.AppSpec{Hosts: map[string]string{"role": "web"}, Command: []string{"/bin/shop"}, Env: map[string]string{"V": v}}
	for _, change := range changes {
		change(&spec)
	}
	return spec
}

func withCanary(promote string) func(*api.AppSpec) {
	return func(s *api.AppSpec) { s.Update.Canary, s.Update.Promote = 1, promote }
}

func (f *fixture) try(spec api.AppSpec) (*api.AppliedApp, error) {
	return f.Apply(f.t.Context(), &api.ApplyAppRequest{AppRef: shop, AppSpec: spec})
}

// apply applies a definition of shop, settles, and returns whether it was a change.
func (f *fixture) apply(spec api.AppSpec) bool {
	f.t.Helper()
	applied, err := f.try(spec)
	require.NoError(f.t, err)
	f.settle()
	return applied.Changed
}

// do calls an operation on shop and settles.
func (f *fixture) do(op func(context.Context, *api.AppRef) (*api.App, error)) error {
	f.t.Helper()
	_, err := op(f.t.Context(), new(shop))
	f.settle()
	return err
}

func (f *fixture) rollBack(release uint64) error {
	return f.do(func(ctx context.Context, app *api.AppRef) (*api.App, error) {
		return f.RollBack(ctx, &api.RollbackRequest{AppRef: *app, Release: release})
	})
}

func (f *fixture) app() *api.App {
	f.t.Helper()
	app, err := f.Get(f.t.Context(), new(shop))
	require.NoError(f.t, err)
	return app
}

// expect checks the state of shop, and every version that each host has started since the last check.
func (f *fixture) expect(appState string, starts ...string) {
	f.t.Helper()
	var got []string
	for _, a := range f.agents {
		got, a.starts = append(got, strings.Join(a.starts, " ")), nil
	}
	require.Equal(f.t, starts, got)
	require.Equal(f.t, appState, f.app().State)
}

func (f *fixture) alertCodes() (codes []string) {
	for _, rule := range f.Rules() {
		for _, n := range rule.Judge(f.t.Context()) {
			codes = append(codes, n.Code)
		}
	}
	return codes
}

// agent imitates the agent of a host.
type agent struct {
	f    *fixture
	name string
	feed *feed

	silent  bool   // it neither receives nor reports
	broken  string // a version that fails here
	tasks   []api.AppTask
	step    uint64
	starts  []string // versions, and "-" for a stop
	reports api.InstanceReports
}

func (f *fixture) enrol(name, area, role string) *agent {
	id := fmt.Sprint(name, f.revision())
	f.propose(table.KindInviteCreate, &table.Invite{ID: id, Area: area, Labels: map[string]string{"role": role}, UsesLeft: 1, Expires: int64(time.Hour)})
	f.propose(table.KindEnrol, &table.Enrolment{Invite: id, Name: name, Facts: table.Facts{OS: "linux", Arch: "amd64"}, Cluster: role == "cluster"})

	a := &agent{f: f, name: name, feed: &feed{service: f.Service}}
	a.setOnline(true)
	f.agents = append(f.agents, a)
	return a
}

func (a *agent) host() (host *table.Host) {
	a.f.read(func(view *state.View) {
		var err error
		host, err = table.GetHost(view, a.name)
		require.NoError(a.f.t, err)
	})
	return host
}

func (a *agent) context() context.Context {
	return auth.NewContext(a.f.t.Context(), auth.Principal{Name: "host:" + a.name, Shown: auth.Shown{By: fmt.Sprint("host/", a.host().Revision)}})
}

func (a *agent) setOnline(online bool) {
	a.silent = !online
	a.f.propose(table.KindPresence, &table.Presence{Host: a.name, Online: online})
}

func (a *agent) setMaintenance(on bool) {
	a.f.propose(table.KindMaintenance, &table.Maintenance{Host: a.host().Ref(), On: on})
}

func (a *agent) move(area, role string) {
	a.f.propose(table.KindHostUpdate, &table.Update{Host: a.host().Ref(), Area: area, Labels: map[string]string{"role": role}})
	a.f.settle()
}

func (a *agent) receive() *api.AppSet {
	var next api.Assignment
	host := a.host()
	a.f.read(func(view *state.View) { require.NoError(a.f.t, a.feed.fill(a.f.t.Context(), view, host, &next)) })
	return next.Apps
}

// sync does what the host's task asks for, and reports any change.
func (a *agent) sync() {
	if a.silent {
		return
	}
	if set := a.receive(); set != nil {
		a.tasks = set.Apps
	}

	var instances []api.InstanceReport
	var task api.AppTask
	for _, task = range a.tasks {
		instances = append(instances, a.execute(&task))
	}
	if task.Step != a.step && (task.Run == nil || task.Run.Rejection() == "") {
		a.step = task.Step
		if task.Run != nil {
			a.starts = append(a.starts, task.Run.Env["V"])
		} else {
			a.starts = append(a.starts, "-")
		}
	}
	if !slices.Equal(instances, a.reports.Instances) {
		a.report(instances...)
	}
}

func (a *agent) execute(task *api.AppTask) api.InstanceReport {
	r := api.InstanceReport{AppRef: task.AppRef, Incarnation: task.Incarnation, Step: task.Step}
	if task.Stage != nil {
		r.Staged, r.StageError = task.Stage.Number, task.Stage.Rejection()
	}
	switch run := task.Run; {
	case run == nil:
		r.State = api.InstanceStopped
	case run.Rejection() != "" && task.Step == a.step: // it has its own copy
		r.State, r.Release, r.StepDone = api.InstanceHealthy, run.Number, true
	case run.Rejection() != "":
		r.State, r.StepError = api.InstancePending, run.Rejection()
	case run.Env["V"] == "bad" || run.Env["V"] == a.broken:
		r.State, r.Release, r.Restarts, r.StepError = api.InstanceCrashing, run.Number, crashLoopRestarts, "exit status 1"
	default:
		r.State, r.Release, r.StepDone = api.InstanceHealthy, run.Number, true
	}
	return r
}

func (a *agent) report(instances ...api.InstanceReport) {
	a.reports = api.InstanceReports{Sequence: a.reports.Sequence + 1, Instances: instances}
	_, err := a.f.Report(a.context(), &a.reports)
	require.NoError(a.f.t, err)
}
