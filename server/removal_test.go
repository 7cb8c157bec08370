package server_test

import (
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/server"
	"nekoq/services/operation"
	peer "nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func removeMember(t *testing.T, via, n *nodes.Node) {
	t.Helper()
	_, err := client.Call(t.Context(), via.Client(), &peer.RemoveMember, &peer.RemoveRequest{ID: n.ID()})
	require.NoError(t, err)
}

func passingAt(t *testing.T, n *nodes.Node, service string) (count int) {
	t.Helper()
	found, err := server.Find[*naming.Service](n.App).Query(t.Context(), &api.QueryRequest{Service: service})
	require.NoError(t, err)
	for _, in := range found.Instances {
		if in.Status == api.Passing {
			count++
		}
	}
	return count
}

func TestRemovalLosesNoConfirmedRegistration(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var log errorLog
		c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { n.Deps.Log = &log }})
		removed, other := c.Followers()[0], c.Leader()
		time.Sleep(5 * time.Second)

		s, confirmed := &waitSite{t: t, app: removed.App}, make(chan int, 1)
		go func() {
			for i := 0; ; i++ {
				body := `{"forever": true, "instances": [{"service": "web", "addresses": ["10.0.0.1"], "port": ` + strconv.Itoa(i+1) + `}]}`
				if s.serve("", "POST /v1/naming/instances "+body, "").Code >= 300 {
					confirmed <- i
					return
				}
				time.Sleep(time.Millisecond)
			}
		}()
		time.Sleep(50 * time.Millisecond)
		removeMember(t, other, removed)

		want := wait.Receive(t, "a rejection", confirmed)
		require.Positive(t, want)
		time.Sleep(2 * time.Second)
		for _, n := range c.Running(removed) {
			require.Equal(t, want, passingAt(t, n, "web"))
			require.Equal(t, 2, passingAt(t, n, "nekoq"))
		}
		log.mu.Lock()
		defer log.mu.Unlock()
		require.NotContains(t, strings.Join(log.lines, ""), "itself removed")
	})
}

func TestRemovalWaitsForTheHandOver(t *testing.T) {
	for name, disturb := range map[string]func(*nodes.Cluster, *nodes.Node){"stall": (*nodes.Cluster).Isolate, "broken connections": (*nodes.Cluster).Cut} {
		virtual.Run(t, name, func(t *testing.T) {
			c := startCluster(t)
			removed, other := c.Followers()[0], c.Leader()
			register := func() error { // behind the gate, like a request that was admitted before the removal
				_, err := server.Find[*naming.Service](removed.App).Register(t.Context(), &api.RegisterRequest{
					Times:     api.Times{Forever: true},
					Instances: []api.Registration{{Service: "web", InstanceSpec: api.InstanceSpec{Addresses: []string{"10.0.0.1"}, Port: 1}}},
				})
				return err
			}
			time.Sleep(5 * time.Second)

			disturb(c, removed)
			require.NoError(t, register())
			time.AfterFunc(2*time.Second, c.Heal)
			removeMember(t, other, removed)

			time.Sleep(10 * time.Second)
			for _, n := range c.Running(removed) {
				require.Equal(t, 1, passingAt(t, n, "web"))
			}
			require.ErrorContains(t, register(), "was removed")
		})
	}
}

func TestRemovedNodesClientsGetOneTimeoutToMove(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		removed, other := c.Followers()[0], c.Leader()
		register := func(service string, times api.Times, checks ...api.Check) {
			spec := api.InstanceSpec{Addresses: []string{"10.0.0.1"}, Port: 1, Checks: checks}
			_, err := client.Call(t.Context(), removed.Client(), &api.Register,
				&api.RegisterRequest{Times: times, Instances: []api.Registration{{Service: service, InstanceSpec: spec}}})
			require.NoError(t, err)
		}
		for range 4 { // longer than a TTL, of whose renewals the other nodes learn nothing
			time.Sleep(5 * time.Second)
			register("beat", api.Times{})
			register("ttl", api.Times{Forever: true}, api.Check{Type: "ttl", Interval: operation.Duration(10 * time.Second), Initial: api.Passing})
		}
		removeMember(t, other, removed)

		time.Sleep(8 * time.Second)
		require.Equal(t, []int{1, 1}, []int{passingAt(t, other, "beat"), passingAt(t, other, "ttl")})
		time.Sleep(12 * time.Second)
		require.Equal(t, []int{0, 0}, []int{passingAt(t, other, "beat"), passingAt(t, other, "ttl")})
	})
}

func TestRemovedNodeClosesAMQPConnectionsThatWaitForALeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *configs.Config) {
			cfg.AMQP.Listen = loopback.Addr(t)
			cfg.Cluster.Peer.CallTimeout = time.Second // so that the removal ends while the publish still waits
		})
		removed, other := c.Followers()[0], c.Leader()
		conn, err := amqp.DialConfig("amqp://"+removed.Config.AMQP.Listen, amqp.Config{
			Dial: func(_, addr string) (net.Conn, error) { return loopback.For(t).Dial(t.Context(), addr) },
		})
		require.NoError(t, err)
		defer conn.Close()
		ch, err := conn.Channel()
		require.NoError(t, err)
		_, err = ch.QueueDeclare("q", true, false, false, false, nil)
		require.NoError(t, err)

		c.Cut(removed)
		require.NoError(t, ch.Publish("", "q", false, false, amqp.Publishing{}))
		removeMember(t, other, removed)
		c.Heal()
		s := &waitSite{t: t, app: removed.App}
		for !strings.Contains(s.serve("", "GET /readyz?service=naming", "").Body.String(), "was removed") {
			require.False(t, conn.IsClosed())
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(500 * time.Millisecond)
		require.True(t, conn.IsClosed())
	})
}
