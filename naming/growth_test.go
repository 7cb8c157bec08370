package naming

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/leader"
	"nekoq/naming/api"
	"nekoq/naming/internal/table"
	"nekoq/services/clock"
	"nekoq/services/outgoing"
	"nekoq/services/replica/local"
	"nekoq/services/state"
	"nekoq/services/testkit/growth"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/watch"
)

// startService runs the service on a replica in memory.
func startService(t *testing.T) *Service {
	reg, hub := state.NewRegistry(), watch.NewHub(watch.Options{})
	table.Register(reg)
	m, err := state.Open(state.Options{Path: t.TempDir() + "/state", Registry: reg, Events: hub, Mode: state.Volatile})
	require.NoError(t, err)
	r, err := local.New(local.Options{NodeID: "a", Machine: m, Clock: clock.System(), Logger: slog.Default(), Config: local.DefaultConfig()})
	require.NoError(t, err)
	guard := outgoing.New(outgoing.DefaultConfig())
	guard.Connect = loopback.For(t).Dial
	s, err := New(Deps{NodeID: "a", Replica: r, Events: hub, Folder: t.TempDir(), Outgoing: guard, Levels: levelsByName}, DefaultConfig())
	require.NoError(t, err)

	r.Start()
	require.NoError(t, s.Start(t.Context()))
	t.Cleanup(func() {
		require.NoError(t, s.Drain(context.Background()))
		require.NoError(t, r.Shutdown(context.Background()))
		require.NoError(t, m.Close())
		hub.Close()
	})
	return s
}

func addPersistent(t *testing.T, s *Service, service, id string) {
	spec := api.InstanceSpec{ID: id, Addresses: []string{"127.0.0.1"}, Port: 80, Persistent: true}
	_, err := s.Register(t.Context(), &api.RegisterRequest{Instances: []api.Registration{{Service: service, InstanceSpec: spec}}})
	require.NoError(t, err)
}

// cyclePersistent registers and deregisters an instance of a service of its own.
func cyclePersistent(t *testing.T, s *Service) {
	addPersistent(t, s, "other", "a")
	_, err := s.Deregister(t.Context(), &api.DeregisterRequest{Service: "other", ID: "a"})
	require.NoError(t, err)
}

func TestARegistrationCostsTheSameAmongManyServices(t *testing.T) {
	s := startService(t)
	growth.CheckConstant(t, 200, func(i int) { addPersistent(t, s, fmt.Sprint("s", i), "a") }, func() { cyclePersistent(t, s) })
}

func TestAWriteToAnotherServiceKeepsCachedResponses(t *testing.T) {
	s := startService(t)
	growth.CheckConstant(t, 50, func(i int) { addPersistent(t, s, "web", fmt.Sprint(i)) }, func() {
		cyclePersistent(t, s)
		_, err := s.Query(t.Context(), &api.QueryRequest{Service: "web"})
		require.NoError(t, err)
		_, err = s.List(t.Context(), &api.ListRequest{})
		require.NoError(t, err)
	})
}

func TestPagesAndWatchersShareTheServiceList(t *testing.T) {
	s := startService(t)
	req, w := &api.ListRequest{}, &listWatcher{s: s}
	req.Limit = 10

	growth.CheckConstant(t, 50, func(i int) { addPersistent(t, s, fmt.Sprint("s", i), "a") }, func() {
		page, err := s.List(t.Context(), req)
		require.NoError(t, err)
		require.Equal(t, w.Present().Services[:10], page.Services)
	})
	require.Len(t, w.Present().Services, 500)
}

func TestOverridesByAddressShareOneScanOfTheirService(t *testing.T) {
	s := startService(t)
	for i := range 200 {
		addPersistent(t, s, "web", fmt.Sprint(i))
	}
	addOverride := func(i int) {
		_, err := s.SetEdit(t.Context(), &api.EditRequest{Service: "web", ID: fmt.Sprint("127.0.0.1:", 80+i)})
		require.NoError(t, err)
	}

	growth.CheckConstant(t, 2, addOverride, func() { s.classifyOverrides(s.clock.Now()) })
	require.Len(t, s.classifyOverrides(s.clock.Now()).Lost, 19)
}

func TestAGroupHasOnlyItsMembers(t *testing.T) {
	s := startService(t)
	for _, id := range []string{"a@n", "a@m@n", "a@n2", "n@a", "n", "gone@n"} {
		addPersistent(t, s, "web", id)
	}
	_, err := s.Deregister(t.Context(), &api.DeregisterRequest{Service: "web", ID: "gone@n"})
	require.NoError(t, err)

	for head, want := range map[string][]string{"n": {"a@m@n", "a@n"}, "m@n": {"a@m@n"}, "m": nil} {
		list, _, err := s.ReadGroup(t.Context(), Group{Area: rootArea, Service: "nodes", ID: head})
		require.NoError(t, err)

		var ids []string
		for i := range list {
			ids = append(ids, list[i].ID)
		}
		require.Equal(t, want, ids)
	}
}

func TestAWorkerRunsSeveralChecksInOneTick(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := &checkScheduler{tasks: map[checkKey]*checkTask{}, maxWorkers: 2, workerFreed: leader.NewSignal()}
		for i := range 100 {
			c.tasks[checkKey{id: fmt.Sprint(i)}] = &checkTask{}
		}

		var runs atomic.Int64
		c.runUntilTick(t.Context(), time.Now(), time.After(95*time.Millisecond), func(context.Context, *checkTask, *checkSpec) {
			runs.Add(1)
			time.Sleep(10 * time.Millisecond)
		})
		c.wg.Wait()
		require.EqualValues(t, 20, runs.Load())
	})
}
