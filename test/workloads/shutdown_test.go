package workloads_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	hosts "nekoq/hosts/api"
	mq "nekoq/mq/api"
	jobs "nekoq/scheduling/api"
	"nekoq/services/operation"
	peer "nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// slowTarget responds to each request after a fixed time.
type slowTarget struct {
	url                     string
	begun, aborted, settled atomic.Int32
}

func startSlowTarget(t *testing.T, takes time.Duration) *slowTarget {
	target := &slowTarget{}
	target.url = loopback.Server(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // or the server would not notice an abort
		target.begun.Add(1)
		defer target.settled.Add(1)

		select {
		case <-time.After(takes):
		case <-r.Context().Done():
			target.aborted.Add(1)
		}
	})).URL
	return target
}

func (s *slowTarget) awaitBegun(t *testing.T, count int32) {
	t.Helper()
	wait.For(t, fmt.Sprint("request ", count), func() bool { return s.begun.Load() >= count })
}

func startCluster(t *testing.T, size int, changes ...func(*configs.Config)) *nodes.Cluster {
	return nodes.NewCluster(t, nodes.Options{Nodes: size, Setup: func(n *nodes.Node) {
		for _, change := range changes {
			change(&n.Config)
		}
	}})
}

// beginStop stops a node in the background. The channel gets the time that it took.
func beginStop(n *nodes.Node) <-chan time.Duration {
	app, began, took := n.App, time.Now(), make(chan time.Duration, 1)
	n.App = nil
	go func() {
		_ = app.Stop(context.Background()) // it reports the requests that it has aborted
		took <- time.Since(began)
	}()
	return took
}

// startHTTPRun returns the node that sends the request of a new run.
func startHTTPRun(t *testing.T, c *nodes.Cluster, target *slowTarget) *nodes.Node {
	s := siteOf(t, c.Leader())
	s.applyJobs(fmt.Sprintf(`{name: report, on_lost: fail, target: {http: {url: %q}}}`, target.url))
	call(s, &jobs.RunJob, &jobs.RunJobRequest{Job: "report"})
	target.awaitBegun(t, 1)

	sender := s.awaitRun("report", jobs.Running).Worker
	return c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodes.Node) bool { return n.ID() == sender })]
}

func TestStoppingNodeFinishesItsRunWithinTheLimit(t *testing.T) {
	longDrain := func(c *configs.Config) { c.HTTP.DrainTimeout = 2 * time.Minute }
	for name, test := range map[string]struct {
		nodes       int
		changes     []func(*configs.Config)
		takes, stop time.Duration
		want        string
	}{
		"in a cluster":           {3, nil, 40 * time.Second, 40 * time.Second, jobs.Succeeded},
		"longer than the limit":  {3, nil, 90 * time.Second, 45 * time.Second, jobs.Lost},
		"a longer drain_timeout": {3, []func(*configs.Config){longDrain}, 90 * time.Second, 90 * time.Second, jobs.Succeeded},
		"a sole node":            {1, nil, 40 * time.Second, 5 * time.Second, jobs.Lost},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCluster(t, test.nodes, test.changes...)
				target := startSlowTarget(t, test.takes)
				sender := startHTTPRun(t, c, target)

				assert.InDelta(t, test.stop.Seconds(), (<-beginStop(sender)).Seconds(), 1, "seconds until the node had stopped")
				siteOf(t, sender.Start().WaitReady()).awaitRun("report", test.want)
				assert.EqualValues(t, 1, target.begun.Load(), "requests")
			})
		})
	}
}

func TestIdleClusterStopsAtOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		target := startSlowTarget(t, time.Second)
		startHTTPRun(t, c, target)
		w := setUpQueue(siteOf(t, c.Leader()), mq.TopicSpec{}, mq.QueueSpec{})
		call(w, &mq.SetWebhook, &mq.Webhook{Queue: "work", URL: target.url})
		w.awaitRun("report", jobs.Succeeded)

		require.Less(t, <-beginStop(c.Leader()), time.Second)
	})
}

// The outcome cannot be stored, so the node waits only for as long as no other one could repeat the run.
func TestNodeWithoutQuorumWaitsOnlyForItsLease(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		sender := startHTTPRun(t, c, startSlowTarget(t, 3*time.Second))
		c.Cut(sender)
		require.Less(t, <-beginStop(sender), 25*time.Second)
	})
}

func TestStoppingLeaderStepsAsideBeforeItFinishes(t *testing.T) {
	for _, transfers := range []bool{true, false} {
		t.Run(fmt.Sprint("transfer_on_shutdown=", transfers), func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, func(c *configs.Config) { c.Cluster.Raft.ShutdownTransfer = transfers })
				leader := c.Leader()
				app, follower := leader.App, c.Followers()[0]
				target := startSlowTarget(t, 8*time.Second)
				w := setUpQueue(siteOf(t, follower), mq.TopicSpec{}, mq.QueueSpec{})
				call(w, &mq.SetWebhook, &mq.Webhook{Queue: "work", URL: target.url})
				w.publish("running")
				target.awaitBegun(t, 1)

				stopped := beginStop(leader)
				time.Sleep(time.Second)
				assert.Error(t, app.Ready(t.Context()))
				assert.Equal(t, !transfers, app.Replica().IsLeader(), "the stopping node leads")
				for _, addr := range []string{leader.Config.HTTP.Listen, leader.Config.Native.Listen} {
					_, err := loopback.For(t).Dial(t.Context(), addr)
					assert.Error(t, err, "a connection to %s", addr)
				}

				status := call(w, &peer.GetCluster, &operation.Empty{})
				assert.Zero(t, status.Quorum.MayFail, "nodes that may fail")
				assert.Contains(t, status.Nodes[slices.Index(c.Nodes, leader)].Reason, "stopping")

				w.publish("later")
				assert.InDelta(t, 8, (<-stopped).Seconds(), 1, "seconds until the node had stopped")
				w.until("both are acknowledged", func(g mq.Group) bool { return g.Acked == 2 })
				assert.EqualValues(t, 2, target.begun.Load(), "requests")
				assert.Zero(t, target.aborted.Load(), "aborted requests")
			})
		})
	}
}

func TestLeaderThatIsReplacedFinishesItsWebhookRequest(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		leader := c.Leader()
		target := startSlowTarget(t, 8*time.Second)
		w := setUpQueue(siteOf(t, c.Followers()[0]), mq.TopicSpec{}, mq.QueueSpec{})
		call(w, &mq.SetWebhook, &mq.Webhook{Queue: "work", URL: target.url})
		w.publish("a")
		target.awaitBegun(t, 1)

		// The response arrives while the old leader is still cut off.
		c.Isolate(leader)
		c.Leader(leader)
		wait.For(t, "the end of the request", func() bool { return target.settled.Load() == 1 })
		time.Sleep(6 * time.Second)
		c.Heal()

		w.until("it is acknowledged", func(g mq.Group) bool { return g.Acked == 1 })
		assert.EqualValues(t, 1, target.begun.Load(), "requests")
		assert.Zero(t, target.aborted.Load(), "aborted requests")
	})
}

// The dead node's lease lasts for 10 s, and a run that was assigned to it would be lost without having begun.
func TestNewLeaderGivesNoRunsToTheDeadOne(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		leader, s := c.Leader(), siteOf(t, c.Followers()[0])
		target := startSlowTarget(t, 0)
		s.applyJobs(fmt.Sprintf(`{name: report, concurrency: allow, on_lost: fail, target: {http: {url: %q}}}`, target.url))
		time.Sleep(2 * time.Second) // the nodes register for runs

		c.Cut(leader)
		c.Leader(leader)
		const runs = 9
		for range runs {
			call(s, &jobs.RunJob, &jobs.RunJobRequest{Job: "report"})
		}

		time.Sleep(time.Second)
		require.EqualValues(t, runs, target.begun.Load(), "requests")
	})
}

func TestStoppingNodeWaitsForARequest(t *testing.T) {
	shortDrain := func(c *configs.Config) { c.HTTP.DrainTimeout = 2 * time.Second }
	for name, test := range map[string]struct {
		nodes   int
		changes []func(*configs.Config)
		stop    time.Duration
		status  int
	}{
		"in a cluster":            {3, nil, 25 * time.Second, http.StatusCreated},
		"a shorter drain_timeout": {3, []func(*configs.Config){shortDrain}, 2 * time.Second, 0},
		"a sole node":             {1, nil, 15 * time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				n := startCluster(t, test.nodes, test.changes...).Leader()
				status := putSlowly(t, n, 26)
				time.Sleep(1100 * time.Millisecond) // the request has begun

				assert.InDelta(t, test.stop.Seconds(), (<-beginStop(n)).Seconds(), 1, "seconds until the node had stopped")
				assert.Equal(t, test.status, <-status)
			})
		})
	}
}

// putSlowly sends a request whose body takes some seconds to arrive. The channel gets its status, or 0.
func putSlowly(t *testing.T, n *nodes.Node, seconds int) <-chan int {
	body := io.MultiReader(&slowSpaces{seconds}, strings.NewReader(`{}`))
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, n.URL("/v1/mq/topics/slow"), body)
	require.NoError(t, err)
	request.Header.Set("Content-Type", "application/json")

	client, status := loopback.Client(t), make(chan int, 1)
	go func() {
		defer close(status)
		if response, err := client.Do(request); err == nil {
			_ = response.Body.Close()
			status <- response.StatusCode
		}
	}()
	return status
}

// slowSpaces yields one space each second.
type slowSpaces struct{ seconds int }

func (s *slowSpaces) Read(p []byte) (int, error) {
	if s.seconds == 0 {
		return 0, io.EOF
	}
	s.seconds--
	time.Sleep(time.Second)
	return copy(p, " "), nil
}

// The command goes on without the node, so even a job that must not be repeated loses nothing.
func TestStoppingNodeHandsOverARunOnHosts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := siteOf(t, nodes.Local(t, neverOffline))
		web1, task := startRunOnHost(s)

		for range 12 { // more often than an attempt may be lost
			require.Less(t, <-beginStop(s.node), time.Second)
			s.node.Start().WaitReady()
			time.Sleep(time.Second)
		}
		require.Equal(t, jobs.Running, s.runsOf("backup")[0].State)

		web1.finish(task, hosts.OK, "")
		s.awaitRun("backup", jobs.Succeeded)
	})
}

func startRunOnHost(s *site) (*scriptedHost, hosts.Task) {
	web1 := s.host("web1", "web")
	s.applyJobs(`{name: backup, on_lost: fail, target: {hosts: {all: true, command: reload}}}`)
	call(s, &jobs.RunJob, &jobs.RunJobRequest{Job: "backup"})
	return web1, web1.nextTask()
}
