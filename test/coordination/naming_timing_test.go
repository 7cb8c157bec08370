package coordination

import (
	"bufio"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestInstanceLivesOnlyWhileItSendsHeartbeats(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startNaming(t)
		call(w, &api.Register, registration("alive", "web", "alive"))
		call(w, &api.Register, registration("silent", "web", "silent"))
		beat := func(times int) {
			for range times {
				call(w, &api.Heartbeat, &api.HeartbeatRequest{Client: "alive"})
				time.Sleep(5 * time.Second)
				require.Contains(t, w.ids("web", api.Filter{Healthy: true}), "alive")
			}
		}

		time.Sleep(2 * time.Second)
		beat(5)
		require.Contains(t, w.ids("web", api.Filter{}), "silent", "after 27 s")
		beat(1)
		require.Equal(t, "alive", w.ids("web", api.Filter{}), "after 32 s")
		beat(12)

		requireRejected(w, &api.Heartbeat, &api.HeartbeatRequest{Client: "unknown"}, errs.RegisterAgain, "client")
		requireRejected(w, &api.Heartbeat, &api.HeartbeatRequest{Client: "silent"}, errs.RegisterAgain, "client")
		call(w, &api.Register, registration("silent", "web", "silent"))
		require.Contains(t, w.ids("web", api.Filter{Healthy: true}), "silent")
	})
}

func TestConsumersOnOtherNodesSeeChangesWithinASecond(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startNamingCluster(t)
		c.register(0, "provider", "web", "steady")
		c.awaitEverywhere("web", "steady")

		// One consumer uses the SDK, and the other server-sent events.
		watch, err := c.nodes[1].Client().Naming().Watch("web", client.InstanceFilter{})
		require.NoError(t, err)
		defer watch.Close()
		request, err := http.NewRequestWithContext(wait.Context(t), http.MethodGet, c.nodes[2].URL("/v1/naming/services/web/instances"), nil)
		require.NoError(t, err)
		request.Header.Set("Accept", "text/event-stream")
		response, err := loopback.Client(t).Do(request)
		require.NoError(t, err)
		defer response.Body.Close()

		events := bufio.NewScanner(response.Body)
		bothSee := func(instances int) {
			t.Helper()
			start := time.Now()
			awaitInstances(t, watch, instances)
			for strings.Count(events.Text(), `"id":`) != instances {
				require.True(t, events.Scan(), "the event stream has ended")
			}
			require.Less(t, time.Since(start), time.Second)
		}

		bothSee(1)
		c.register(0, "provider", "web", "new")
		bothSee(2)
		c.deregister(0, "web", "new")
		bothSee(1)
	})
}

func TestDisconnectedConsumerUsesItsCacheAndThenCatchesUp(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startNaming(t)
		link := newCable(t, w.node.App.NativeAddr().String())
		consumer := nodes.Connect(t, client.Config{Endpoints: []string{link.addr}, NoDiscovery: true})
		resolve := func() []api.Instance {
			list, err := consumer.Naming().Resolve(t.Context(), "web", client.InstanceFilter{})
			require.NoError(t, err)
			return list.Instances
		}
		w.register("web", "", "old", nil)
		require.Len(t, resolve(), 1)

		link.Cut()
		w.register("web", "", "missed", nil)
		time.Sleep(5 * time.Second)
		require.Len(t, resolve(), 1)

		link.Heal()
		time.Sleep(w.node.Config.Naming.HeartbeatInterval)
		require.Len(t, resolve(), 2)
	})
}

func TestNodeCopiesTheRegistryAfterMissedChangesAndAfterARestart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const changesKept = 1024
		c := startNamingCluster(t, withoutExpiry, func(cfg *configs.Config) { cfg.Naming.ChangesKept = changesKept })
		c.register(1, "provider", "web", "removed")
		c.awaitEverywhere("web", "removed")

		// The changes of another service push those of web out of the peers' change logs.
		c.partition(0, 1, 2)
		c.register(1, "provider", "web", "added")
		c.deregister(1, "web", "removed")
		for i := range 2 * changesKept {
			c.register(1, fmt.Sprint("client", i), "busy", fmt.Sprint(i))
		}
		wait.For(t, "the third node has all changes", func() bool { return c.count(2, "busy") == 2*changesKept })
		require.Equal(t, []string{"removed"}, c.listIDs(0, "web"))

		c.heal()
		c.awaitEverywhere("web", "added")
		wait.For(t, "the first node has all changes", func() bool { return c.count(0, "busy") == 2*changesKept })

		c.stop(0)
		c.start(0)
		wait.NoError(t, "discovery is ready", func() error { return c.service(0).Ready(t.Context()) })
		require.Equal(t, []string{"added"}, c.listIDs(0, "web"))
		require.Equal(t, 2*changesKept, c.count(0, "busy"))
	})
}

// The providers die with their nodes, and the survivor has no majority.
func TestInstancesOfDeadNodesVanishAfter80Seconds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startNamingCluster(t)
		c.register(0, "first", "web", "a")
		c.register(1, "second", "web", "b")
		c.awaitEverywhere("web", "a", "b")

		c.nodes[0].Kill()
		c.nodes[1].Kill()
		time.Sleep(75 * time.Second)
		require.Equal(t, 2, c.count(2, "web"))

		time.Sleep(15 * time.Second)
		c.register(2, "third", "web", "c")
		require.Equal(t, 1, c.count(2, "web"))
		require.Equal(t, []string{"c"}, c.listIDs(2, "web"))
	})
}
