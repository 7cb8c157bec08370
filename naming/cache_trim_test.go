package naming

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/testkit/virtual"
)

func register(t *testing.T, s *Service, service string, ids ...string) {
	for _, id := range ids {
		spec := api.InstanceSpec{ID: id, Addresses: []string{"127.0.0.1"}, Port: 80}
		req := &api.RegisterRequest{Instances: []api.Registration{{Service: service, InstanceSpec: spec}}, Times: api.Times{Forever: true}}
		_, err := s.Register(t.Context(), req)
		require.NoError(t, err)
	}
}

func deregister(t *testing.T, s *Service, service, id string) {
	_, err := s.Deregister(t.Context(), &api.DeregisterRequest{Service: service, ID: id})
	require.NoError(t, err)
}

func query(t *testing.T, s *Service, service string) *api.Instances {
	resp, err := s.Query(t.Context(), &api.QueryRequest{Service: service})
	require.NoError(t, err)
	return resp
}

// longPoll returns the first list whose index differs, or the present one after a minute.
func longPoll(t *testing.T, s *Service, service string, index uint64) (resp *api.Instances, timedOut bool) {
	source, err := s.Watch(t.Context(), &api.WatchRequest{QueryRequest: api.QueryRequest{Service: service}, Index: index})
	require.NoError(t, err)
	defer source.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	resp, err = source.Next(ctx)
	if ctx.Err() != nil {
		return source.(*watcher).Present(), true
	}
	require.NoError(t, err)
	return resp, false
}

// passTrims lets the cache find a response unused, and then drop it.
func passTrims() { time.Sleep(2*trimInterval + 5*time.Second) }

func TestResponsesOfRemovedServicesAreDropped(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		register(t, s, "stays", "x")
		kept := query(t, s, "stays")
		keptBytes := s.cache.bytes.Load()

		var last *api.Instances
		for i := range 100 {
			service := fmt.Sprint("goes-", i)
			register(t, s, service, "x")
			last = query(t, s, service)
			deregister(t, s, service, "x")
		}
		require.Greater(t, s.cache.bytes.Load(), 100*keptBytes)

		passTrims()
		require.Equal(t, keptBytes, s.cache.bytes.Load())
		require.Same(t, kept, query(t, s, "stays"))
		require.Nil(t, cacheOf(s.registry.Find("goes-99")).byFilter)

		resp, timedOut := longPoll(t, s, "goes-99", last.Index)
		require.False(t, timedOut)
		require.Empty(t, resp.Instances)
		require.Greater(t, resp.Index, last.Index)
	})
}

func TestLongPollsOfARemovedServiceWaitUntilItReturns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		register(t, s, "web", "x")
		query(t, s, "web")
		deregister(t, s, "web", "x")
		index := query(t, s, "web").Index

		for range 3 {
			resp, timedOut := longPoll(t, s, "web", index)
			require.True(t, timedOut)
			require.Equal(t, index, resp.Index)
			passTrims()
		}

		time.AfterFunc(time.Second, func() { addEphemeral(s.registry, "y") })
		resp, _ := longPoll(t, s, "web", index)
		require.Len(t, resp.Instances, 1)
		require.Greater(t, resp.Index, index)
	})
}

func TestNamesThatNeverExistedLeaveNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		for i := range 100 {
			query(t, s, fmt.Sprint("queried-", i))
			longPoll(t, s, fmt.Sprint("watched-", i), 0)
		}

		time.Sleep(subscriberRetention * time.Second)
		passTrims()
		s.registry.Each(func(n *registry.Name) { t.Errorf("the registry still has %s", n.Lower()) })
		require.Zero(t, s.cache.bytes.Load())
		require.Empty(t, s.subscribers.listLocal("a", &api.SubscribersRequest{}))
	})
}

func TestEmptyResponsesCountAgainstTheCache(t *testing.T) {
	q := newTestCache(t, Config{AnswerBytes: 10 * responseOverhead})
	addEphemeral(q.catalog.registry, "x")
	for i := range maxFilters {
		_, err := q.query("web", &api.Filter{Tags: []string{fmt.Sprint(i)}})
		require.NoError(t, err)
	}
	require.Greater(t, q.bytes.Load(), int64(maxFilters*responseOverhead))

	q.evict()
	require.LessOrEqual(t, q.bytes.Load(), int64(20*responseOverhead))
}

func TestAnAreaIsNotMistakenForAFilter(t *testing.T) {
	q := newTestCache(t, DefaultConfig())
	addEphemeral(q.catalog.registry, "x")
	q.levels = func(string) []string { return nil }
	_, err := q.query("web", &api.Filter{Area: `{"healthy":true}`})
	require.NoError(t, err)

	resp, err := q.query("web", &api.Filter{Healthy: true})
	require.NoError(t, err)
	require.Len(t, resp.Instances, 1)
}

func TestProtectionDoesNotRestoreWhatWasDeregisteredLongAgo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		_, err := s.SetService(t.Context(), &api.SetServiceRequest{Service: "web", ServiceSpec: api.ServiceSpec{Protect: 0.9}})
		require.NoError(t, err)
		register(t, s, "web", "x", "y")
		query(t, s, "web")
		deregister(t, s, "web", "y")

		time.Sleep(DefaultConfig().EndsKept + 2*time.Minute)
		require.False(t, s.registry.WasDeregistered(rootArea, "web", "y"), "the tombstone is still there")
		require.Len(t, query(t, s, "web").Instances, 1)
	})
}

func TestSubscribersAreBoundedByBytes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startService(t)
		name := strings.Repeat("n", 1000)
		for i := range 2 * maxSubscriberBytes / len(name) {
			s.subscribers.recordQuery(t.Context(), s, &api.QueryRequest{Service: fmt.Sprint("s", i), Subscriber: name})
		}
		require.InEpsilon(t, maxSubscriberBytes, s.subscribers.bytes, 0.001)
		require.Less(t, len(s.subscribers.byKey), maxSubscriberBytes/len(name))

		s.subscribers.sweep(time.Now().Add(time.Hour))
		require.Zero(t, s.subscribers.bytes)
	})
}
