package workloads_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/pipelines"
	"nekoq/pipelines/api"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/testkit/wait"
	config "nekoq/warehouse/config/api"
)

// The IDs of the service's tables are part of the format on disk.
const (
	pipelinesTable state.TableID = 0x1a0
	tasksTable     state.TableID = 0x1a1
)

// Definitions for fake runtimes, which connect to nothing.
const (
	fileCopy = `"source":{"file":{"path":"in"}},"sink":{"file":{"path":"out"}}`
	database = `"source":{"postgres":{"url":{"value":"postgres://ann:hunter2@db.invalid/shop"},"tables":["orders"]}},"sink":{"file":{"path":"out"}}`
)

// forFakeRuntimes disables the built-in runtime, and makes leases outlast a test.
func forFakeRuntimes(cfg *configs.Config) {
	cfg.Pipelines.Runtime, cfg.Pipelines.Lease, cfg.Pipelines.HeartbeatInterval = pipelines.RuntimeOff, time.Hour, 30*time.Second
	cfg.Pipelines.RuntimeWait = time.Minute
}

func startPipelines(t *testing.T, changes ...func(*configs.Config)) *site {
	return startSite(t, slices.Insert(changes, 0, forFakeRuntimes)...)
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

// definition returns a request with these JSON members.
func definition(t testing.TB, name string, members ...string) *api.ApplyRequest {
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
	wait.For(s.t, fmt.Sprintf("%s is %s (%s)", name, state, reason), func() bool {
		p = s.do(&api.Get, name)
		return p.State == state && strings.Contains(p.Reason, reason)
	})
	return p
}

// fakeRuntime is a runtime that polls only when the test says so.
type fakeRuntime struct {
	t      testing.TB
	client *client.Client
	api.PollRequest
}

func (s *site) runtime(name string, changes ...func(*fakeRuntime)) *fakeRuntime {
	f := &fakeRuntime{t: s.t, client: s.root, PollRequest: api.PollRequest{Runtime: api.Runtime{Name: name, Instance: rand.Text(), Files: true}}}
	f.Protocol = api.OldestProtocol
	for _, change := range changes {
		change(f)
	}
	f.poll()
	return f
}

// poll returns at once, because it names no version.
func (f *fakeRuntime) poll() *api.Assignment {
	f.t.Helper()
	return succeed(f.t, f.client, &api.Poll, &f.PollRequest)
}

// task waits for the first task of a pipeline that meets the conditions.
func (f *fakeRuntime) task(pipeline string, conditions ...func(api.Task) bool) (task api.Task) {
	f.t.Helper()
	wait.For(f.t, f.Name+" holds "+pipeline, func() bool {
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

func (f *fakeRuntime) awaitIdle() {
	f.t.Helper()
	wait.For(f.t, f.Name+" has no task", func() bool { return len(f.poll().Tasks) == 0 })
}

func (f *fakeRuntime) probe(kind string) api.Probe {
	f.t.Helper()
	var probes []api.Probe
	wait.For(f.t, f.Name+" has a probe", func() bool {
		probes = f.poll().Probes
		return len(probes) == 1 && probes[0].Kind == kind
	})
	return probes[0]
}

// report replaces the runtime's reports.
func (f *fakeRuntime) report(t api.Task, status api.Status) {
	f.t.Helper()
	f.Reports = []api.Report{{Pipeline: t.Pipeline, Index: t.Index, Token: t.Token, Status: status}}
	f.poll()
}

func (f *fakeRuntime) leave() {
	f.t.Helper()
	f.Leaving, f.Protocol, f.Version = true, 0, 0 // as a real runtime sends it
	require.Empty(f.t, f.poll().Tasks)
}

func (f *fakeRuntime) lease(t api.Task) *api.Lease {
	return &api.Lease{Runtime: f.Name, Pipeline: t.Pipeline, Index: t.Index, Token: t.Token}
}

// batch is the commit of one record.
func (f *fakeRuntime) batch(t api.Task, number uint64, position string) *api.CommitRequest {
	return &api.CommitRequest{Lease: *f.lease(t), Checkpoint: api.Checkpoint{Batch: number, Position: []byte(position)}, Counts: api.Counts{Read: 1, Written: 1}}
}

func (f *fakeRuntime) commit(t api.Task, number uint64, position string) {
	f.t.Helper()
	succeed(f.t, f.client, &api.Commit, f.batch(t, number, position))
}

func (f *fakeRuntime) resume(t api.Task) api.Checkpoint {
	f.t.Helper()
	checkpoint := *succeed(f.t, f.client, &api.Resume, f.lease(t))
	require.True(f.t, checkpoint.KeepsDelivery)
	checkpoint.KeepsDelivery = false
	return checkpoint
}
