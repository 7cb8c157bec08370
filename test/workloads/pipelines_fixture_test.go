package pipelines_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/pipelines"
	"nekoq/pipelines/api"
	access "nekoq/services/access/api"
	"nekoq/services/app"
	"nekoq/services/errs"
	"nekoq/services/operation"
	config "nekoq/warehouse/config/api"
)

// Definitions for fake runtimes, which connect to nothing.
const (
	fileCopy = `"source":{"file":{"path":"in"}},"sink":{"file":{"path":"out"}}`
	database = `"source":{"postgres":{"url":{"value":"postgres://ann:hunter2@db.invalid/shop"},"tables":["orders"]}},"sink":{"file":{"path":"out"}}`
)

// site is a node without ports, and by default without a runtime and with leases that never expire.
type site struct {
	t    *testing.T
	app  *app.App
	root *client.Client
	stop func()
}

func baseConfig() configs.Config {
	cfg := configs.Default()
	cfg.Node.DataDir, cfg.NATS.Listen, cfg.DNS.Listen, cfg.Etcd.Listen = "", "", "", ""
	cfg.Pipelines.Runtime, cfg.Pipelines.Lease, cfg.Pipelines.HeartbeatInterval = pipelines.RuntimeOff, time.Hour, 30*time.Second
	cfg.Pipelines.RuntimeWait = time.Minute
	return cfg
}

func startSite(t *testing.T, changes ...func(*configs.Config)) *site {
	cfg := baseConfig()
	for _, change := range changes {
		change(&cfg)
	}
	return startNode(t, cfg, app.Deps{Log: io.Discard, InProcess: true})
}

func startNode(t *testing.T, cfg configs.Config, deps app.Deps) *site {
	a, err := app.New(cfg, deps)
	require.NoError(t, err)
	require.NoError(t, a.Start(t.Context()))

	s := &site{t: t, app: a, stop: func() { require.NoError(t, a.Stop(context.Background())) }}
	t.Cleanup(s.stop)
	s.root = s.connect("")
	return s
}

func (s *site) connect(token string) *client.Client {
	c, err := client.New(client.Config{
		Endpoints: []string{"in-process"}, NoDiscovery: true, AnyNode: true, Token: token, Timeout: time.Minute, DialTimeout: time.Minute,
		Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return s.app.Dial(ctx) },
	})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *site) enableAuthentication() {
	succeed(s.t, s.root, &access.Enable, &access.EnableRequest{Password: "long secret"})
	s.root = s.connect(succeed(s.t, s.connect(""), &access.LogIn, &access.LogInRequest{User: "root", Password: "long secret"}).Token)
}

// user returns a client with one role.
func (s *site) user(name, role string) *client.Client {
	succeed(s.t, s.root, &access.SetUser, &access.SetUserRequest{User: name, Roles: &[]string{role}})
	return s.connect(succeed(s.t, s.root, &access.CreateToken, &access.CreateTokenRequest{User: name}).Text)
}

// grant replaces the rules of a user.
func (s *site) grant(name string, rules ...string) *client.Client {
	succeed(s.t, s.root, &access.SetRole, &access.SetRoleRequest{Role: name, Rules: rules})
	return s.user(name, name)
}

// publishSecret sets default/shop/KEY.
func (s *site) publishSecret(key, value string) {
	secret := true
	succeed(s.t, s.root, &config.Publish, &config.PublishRequest{Address: secretAddress(key), Type: "text", Bytes: []byte(value), Secret: &secret})
}

func secretAddress(key string) config.Address {
	return config.Address{Area: "default", Group: "shop", Key: key}
}

// declare creates a topic with a queue of its name.
func (s *site) declare(name string) {
	_, err := s.root.MQ().CreateTopic(s.t.Context(), name, client.TopicSpec{})
	require.NoError(s.t, err)
	s.bind(name)
}

func (s *site) bind(name string) {
	_, err := s.root.MQ().CreateQueue(s.t.Context(), name, client.QueueSpec{})
	require.NoError(s.t, err)
	_, err = s.root.MQ().Bind(s.t.Context(), client.Binding{Topic: name, Queue: name})
	require.NoError(s.t, err)
}

func (s *site) publish(topic, body string) {
	_, err := s.root.MQ().Publish(s.t.Context(), topic, client.NewMessageOf("", []byte(body)))
	require.NoError(s.t, err)
}

func (s *site) http(method, path, body string) (int, string) {
	response := httptest.NewRecorder()
	s.app.Handler().ServeHTTP(response, httptest.NewRequestWithContext(s.t.Context(), method, path, strings.NewReader(body)))
	return response.Code, response.Body.String()
}

// definition returns a request with these JSON members.
func definition(t *testing.T, name string, members ...string) *api.ApplyRequest {
	r := &api.ApplyRequest{Ref: api.Ref{Name: name}}
	require.NoError(t, json.Unmarshal([]byte("{"+strings.Join(members, ",")+"}"), r))
	return r
}

func (s *site) apply(name string, members ...string) *api.Applied {
	s.t.Helper()
	return succeed(s.t, s.root, &api.Apply, definition(s.t, name, members...))
}

func (s *site) do(call *operation.Call[api.Ref, api.Pipeline], name string) *api.Pipeline {
	s.t.Helper()
	return succeed(s.t, s.root, call, &api.Ref{Name: name})
}

// await waits for a state whose reason contains a text.
func (s *site) await(name, state, reason string) (p *api.Pipeline) {
	s.t.Helper()
	eventually(s.t, fmt.Sprintf("%s is %s (%s)", name, state, reason), func() bool {
		p = s.do(&api.Get, name)
		return p.State == state && strings.Contains(p.Reason, reason)
	})
	return p
}

func succeed[Q, A any](t *testing.T, c *client.Client, call *operation.Call[Q, A], q *Q) *A {
	t.Helper()
	a, err := client.Call(t.Context(), c, call, q)
	require.NoError(t, err)
	return a
}

func fail[Q, A any](t *testing.T, code errs.Code, text string, c *client.Client, call *operation.Call[Q, A], q *Q) {
	t.Helper()
	_, err := client.Call(t.Context(), c, call, q)
	require.Equal(t, code, errs.CodeOf(err), "%v", err)
	require.ErrorContains(t, err, text)
}

// begin makes a call in the background, and returns the function that waits for it.
func begin[Q, A any](t *testing.T, c *client.Client, call *operation.Call[Q, A], q *Q) func() (*A, error) {
	var a *A
	done := make(chan error, 1)
	go func() {
		var err error
		a, err = client.Call(t.Context(), c, call, q)
		done <- err
	}()
	return func() (*A, error) {
		err := <-done
		return a, err
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "timed out waiting until %s", what)
	}
}

// fake is a runtime that polls only when the test says so.
type fake struct {
	t      *testing.T
	client *client.Client
	api.PollRequest
}

func (s *site) runtime(name string, changes ...func(*fake)) *fake {
	f := &fake{t: s.t, client: s.root, PollRequest: api.PollRequest{Runtime: api.Runtime{Name: name, Instance: rand.Text(), Files: true}}}
	for _, change := range changes {
		change(f)
	}
	f.poll()
	return f
}

// poll returns at once, because it names no version.
func (f *fake) poll() *api.Assignment {
	f.t.Helper()
	return succeed(f.t, f.client, &api.Poll, &f.PollRequest)
}

// task waits for the first task of a pipeline that meets the conditions.
func (f *fake) task(pipeline string, conditions ...func(api.Task) bool) (task api.Task) {
	f.t.Helper()
	eventually(f.t, f.Name+" holds "+pipeline, func() bool {
		return slices.ContainsFunc(f.poll().Tasks, func(t api.Task) bool {
			task = t
			return t.Pipeline == pipeline && !slices.ContainsFunc(conditions, func(holds func(api.Task) bool) bool { return !holds(t) })
		})
	})
	return task
}

func after(old api.Task) func(api.Task) bool {
	return func(t api.Task) bool { return t.Token > old.Token }
}

func (f *fake) awaitIdle() {
	f.t.Helper()
	eventually(f.t, f.Name+" has no task", func() bool { return len(f.poll().Tasks) == 0 })
}

func (f *fake) probe(kind string) api.Probe {
	f.t.Helper()
	var probes []api.Probe
	eventually(f.t, f.Name+" has a probe", func() bool {
		probes = f.poll().Probes
		return len(probes) == 1 && probes[0].Kind == kind
	})
	return probes[0]
}

// report replaces the runtime's reports.
func (f *fake) report(t api.Task, status api.Status) {
	f.t.Helper()
	f.Reports = []api.Report{{Pipeline: t.Pipeline, Index: t.Index, Token: t.Token, Status: status}}
	f.poll()
}

func (f *fake) leave() {
	f.t.Helper()
	f.Leaving = true
	require.Empty(f.t, f.poll().Tasks)
}

func (f *fake) lease(t api.Task) *api.Lease {
	return &api.Lease{Runtime: f.Name, Pipeline: t.Pipeline, Index: t.Index, Token: t.Token}
}

// batch is the commit of one record.
func (f *fake) batch(t api.Task, number uint64, position string) *api.CommitRequest {
	return &api.CommitRequest{Lease: *f.lease(t), Checkpoint: api.Checkpoint{Batch: number, Position: []byte(position)}, Counts: api.Counts{Read: 1, Written: 1}}
}

func (f *fake) commit(t api.Task, number uint64, position string) {
	f.t.Helper()
	succeed(f.t, f.client, &api.Commit, f.batch(t, number, position))
}

func (f *fake) resume(t api.Task) api.Checkpoint {
	f.t.Helper()
	return *succeed(f.t, f.client, &api.Resume, f.lease(t))
}
