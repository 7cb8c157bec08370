package naming

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/leader"
	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
)

// levelsByName is a tree in which "shop.eu" is below "shop", and every area exists.
func levelsByName(area string) []string {
	if area == rootArea {
		return []string{rootArea}
	}
	if parent, _, isNested := strings.Cut(area, "."); isNested {
		return []string{area, parent, rootArea}
	}
	return []string{area, rootArea}
}

// limitedService has limits of 32, at which a small holder gets 2, and all small holders 4.
func limitedService(t *testing.T) *Service {
	s, cfg := startService(t), DefaultConfig()
	cfg.MaxInstances, cfg.MaxWatchers = 32, 32
	s.SetConfig(cfg)
	return s
}

// instancesOf returns the registrations of the IDs from first up to, but not including, end.
func instancesOf(area string, persistent bool, first, end int) (list []api.Registration) {
	for id := first; id < end; id++ {
		spec := api.InstanceSpec{ID: fmt.Sprint(id), Addresses: []string{"127.0.0.1"}, Port: 80, Persistent: persistent}
		list = append(list, api.Registration{Area: area, Service: "Web", InstanceSpec: spec})
	}
	return list
}

func tryRegister(ctx context.Context, s *Service, list []api.Registration) error {
	_, err := s.Register(ctx, &api.RegisterRequest{Client: "client", Instances: list})
	return err
}

func TestTheInstanceLimitLeavesRoomForSmallAreas(t *testing.T) {
	for _, persistent := range []bool{false, true} {
		s, ctx := limitedService(t), t.Context()
		require.NoError(t, tryRegister(ctx, s, instancesOf("shop", false, 0, 16)))
		require.NoError(t, tryRegister(ctx, s, instancesOf("shop.eu", true, 0, 16)))

		err := tryRegister(ctx, s, instancesOf("shop.us", persistent, 0, 1))
		require.Equal(t, errs.Exhausted, errs.CodeOf(err))
		require.ErrorContains(t, err, "too many instances: area shop has 32 of 32")

		require.Error(t, tryRegister(ctx, s, instancesOf("pay", persistent, 0, 5)), "more than an eighth beyond the limit")
		require.NoError(t, tryRegister(ctx, s, instancesOf("pay", persistent, 0, 2)))
		require.Error(t, tryRegister(ctx, s, instancesOf("pay", persistent, 2, 3)))

		_, err = s.Deregister(ctx, &api.DeregisterRequest{Area: "pay", Service: "web", ID: "0"})
		require.NoError(t, err)
		require.NoError(t, tryRegister(ctx, s, instancesOf("pay", persistent, 2, 3)))

		notices := s.limitRules()[0].Judge(ctx)
		require.Len(t, notices, 1)
		require.Contains(t, notices[0].Text, "area shop has 32, area pay has 2")
	}
}

func TestARequestThatAddsNoInstanceIsNeverRefused(t *testing.T) {
	s, ctx := limitedService(t), t.Context()
	ephemeral, persistent := instancesOf(rootArea, false, 0, 16), instancesOf(rootArea, true, 16, 32)
	for _, list := range [][]api.Registration{ephemeral, persistent, instancesOf("pay", false, 0, 2), instancesOf("mail", false, 0, 2)} {
		require.NoError(t, tryRegister(ctx, s, list))
	}
	another := instancesOf(rootArea, false, 40, 41)
	require.Error(t, tryRegister(ctx, s, another))

	ephemeral[0].Port, persistent[0].Port = 81, 81
	require.NoError(t, tryRegister(ctx, s, ephemeral))
	require.NoError(t, tryRegister(ctx, s, persistent))

	change := &GroupChange{Group: Group{Area: rootArea, Service: "nodes", ID: "n"}, Register: instancesOf(rootArea, true, 50, 51)}
	require.Equal(t, errs.Exhausted, errs.CodeOf(s.ChangeGroup(ctx, change)))
	change.Deregister = []api.DeregisterRequest{{Service: "web", ID: "16"}}
	require.NoError(t, s.ChangeGroup(ctx, change))

	require.NoError(t, tryRegister(Replacing(ctx), s, another))

	self := []api.Registration{{Service: "nekoq", InstanceSpec: api.InstanceSpec{ID: s.deps.NodeID, Port: 80}}}
	require.Error(t, tryRegister(auth.NewContext(ctx, auth.Principal{Name: "shop", Door: "http"}), s, self))
	require.NoError(t, tryRegister(replica.AsNode(ctx, s.deps.NodeID), s, self))
}

func TestConcurrentRegistrationsStayWithinTheLimit(t *testing.T) {
	s := limitedService(t)
	var wg sync.WaitGroup
	for id := range 100 {
		wg.Go(func() { _ = tryRegister(t.Context(), s, instancesOf("shop", true, id, id+1)) })
	}
	wg.Wait()

	require.LessOrEqual(t, s.instanceLimit.used(), int64(32))
	require.Empty(t, s.instanceLimit.reserved)
}

// anyApp makes every caller the host "web1", which may run every app.
type anyApp struct{ Hosts }

func (anyApp) NameOf(auth.Principal) string                        { return "web1" }
func (anyApp) CheckInstance(context.Context, string, string) error { return nil }

func TestAHostKeepsItsAppsWhenANewOneIsOverTheLimit(t *testing.T) {
	s := limitedService(t)
	s.deps.Hosts = anyApp{}
	var apps []api.Registration
	for i := range 33 {
		apps = append(apps, api.Registration{Service: fmt.Sprint("app", i), InstanceSpec: api.InstanceSpec{ID: "web1", Port: 80}})
	}

	resp, err := s.Register(t.Context(), &api.RegisterRequest{Instances: apps})
	require.NoError(t, err)
	require.NotEqual(t, withheldToken, resp.Instances[31].Token)
	require.Equal(t, withheldToken, resp.Instances[32].Token)
}

func TestTheWatchLimitLeavesRoomForSmallUsers(t *testing.T) {
	s := limitedService(t)
	shop := auth.NewContext(t.Context(), auth.Principal{Name: "shop"})
	pay := auth.NewContext(t.Context(), auth.Principal{Name: "pay"})
	for range 32 {
		_, err := s.Watch(shop, &api.WatchRequest{QueryRequest: api.QueryRequest{Service: "web"}})
		require.NoError(t, err)
	}

	_, err := s.WatchList(shop, &api.WatchListRequest{})
	require.ErrorContains(t, err, "too many service watches: user shop has 32 of 32")

	w, err := s.WatchList(pay, &api.WatchListRequest{})
	require.NoError(t, err)
	w.Close()
	require.EqualValues(t, 32, s.watchers.Used())
}

func TestHangingChecksDoNotDelayOtherAreas(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := &checkScheduler{tasks: map[checkKey]*checkTask{}, maxWorkers: 16, workerFreed: leader.NewSignal()}
		addTasks := func(area string) {
			for i := range 100 {
				c.tasks[checkKey{area: area, id: fmt.Sprint(i)}] = &checkTask{topArea: area}
			}
		}
		var finished atomic.Int64
		hang := make(chan struct{})
		run := func(_ context.Context, task *checkTask, _ *checkSpec) {
			if task.topArea == "shop" {
				<-hang
			}
			finished.Add(1)
		}

		addTasks("shop")
		c.runUntilTick(t.Context(), time.Now(), time.After(checkTick), run)
		addTasks("pay")
		c.runUntilTick(t.Context(), time.Now(), time.After(checkTick), run)
		require.EqualValues(t, 100, finished.Load())
		require.Equal(t, "area shop has 16 of 16", c.usage(t.Context()).String())

		close(hang)
		c.wg.Wait()
	})
}
