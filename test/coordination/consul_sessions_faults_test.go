package coordination

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/internal/sleep"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// sessionCluster is three nodes, whose client has the passing check "alive".
type sessionCluster struct {
	*nodes.Cluster
	t *testing.T
}

func withSessionCluster(t *testing.T, name string, test func(t *testing.T, c sessionCluster)) {
	virtual.Run(t, name, func(t *testing.T) {
		c := sessionCluster{startConsulCluster(t), t}
		time.Sleep(3 * time.Second) // the nodes follow each other's instances
		c.via(c.Followers()[0]).write(t, registerWeb)
		test(t, c)
	})
}

func (c sessionCluster) via(n *nodes.Node) *consulServer {
	return newConsulServer(c.t, n.Config.Consul.Listen)
}

// The changes that end a session, although they leave the check passing.
var briefFailures = map[string][]string{
	"fail and pass":               {"PUT agent/check/fail/alive", "PUT agent/check/pass/alive"},
	"deregister and register":     {"PUT agent/service/deregister/web", registerWeb},
	"remove and re-add the check": {"PUT agent/check/deregister/alive", registerWeb},
}

func TestConsulSessionsWithoutAQuorum(t *testing.T) {
	for name, requests := range briefFailures {
		withSessionCluster(t, "on the minority side: "+name, func(t *testing.T, c sessionCluster) {
			majority, cutOff := c.via(c.Leader()), c.Followers()[0]
			id := majority.newSession(t, boundToAlive)
			c.Isolate(cutOff)
			time.Sleep(5 * time.Second)

			c.via(cutOff).write(t, requests...)
			c.via(cutOff).expect(t, "PUT session/create "+boundToAlive, 500, "No cluster leader")
			require.True(t, majority.hasSession(t, id))

			c.Heal()
			majority.awaitEnd(t, id, 15*time.Second)
			later := majority.newSession(t, boundToAlive)
			time.Sleep(time.Minute)
			require.True(t, majority.hasSession(t, later))
		})

		withSessionCluster(t, "on the last node, which then restarts: "+name, func(t *testing.T, c sessionCluster) {
			last, others := c.Leader(), c.Followers()
			id := c.via(last).newSession(t, boundToAlive)
			for _, n := range others {
				n.Kill()
			}
			time.Sleep(5 * time.Second)

			c.via(last).write(t, requests...)
			time.Sleep(time.Second)
			last.Kill()
			for _, n := range c.Nodes {
				n.Start()
			}
			c.WaitReady()
			c.via(others[0]).awaitEnd(t, id, 15*time.Second)
		})
	}

	// The node that is cut off gets no more reports, and its result replaces the others' when it returns.
	for _, reportsGoOn := range []bool{true, false} {
		withSessionCluster(t, fmt.Sprint("a TTL expires on the minority side, reports go on: ", reportsGoOn), func(t *testing.T, c sessionCluster) {
			majority, cutOff := c.via(c.Leader()), c.Followers()[0]
			c.via(cutOff).write(t, `PUT agent/check/register {"Name":"short","ServiceID":"web","TTL":"10s","Status":"passing"}`)
			id := majority.newSession(t, `{"Checks":["short"]}`)
			reportFor := func(d time.Duration) {
				for range d / (5 * time.Second) {
					time.Sleep(5 * time.Second)
					if reportsGoOn {
						majority.write(t, "PUT agent/check/pass/short")
					}
				}
			}

			c.Isolate(cutOff)
			reportFor(40 * time.Second)
			require.Equal(t, "critical", statuses(t, c.via(cutOff), "web")["short"])
			c.Heal()
			reportFor(40 * time.Second)
			require.Equal(t, reportsGoOn, majority.hasSession(t, id))
		})
	}
}

func TestConsulSessionsFollowChecksAcrossNodes(t *testing.T) {
	withSessionCluster(t, "any node takes the report", func(t *testing.T, c sessionCluster) {
		for _, requests := range briefFailures {
			for _, creator := range c.Nodes {
				for _, reporter := range c.Nodes {
					id := c.via(creator).newSession(t, boundToAlive)
					time.Sleep(time.Second)
					require.True(t, c.via(creator).hasSession(t, id), "an earlier failure has ended it")

					c.via(reporter).write(t, requests...)
					require.False(t, c.via(creator).hasSession(t, id))
				}
			}
		}
	})

	withSessionCluster(t, "a TTL expires after a change of leader", func(t *testing.T, c sessionCluster) {
		old, s := c.Leader(), c.via(c.Followers()[0])
		s.write(t, `PUT agent/check/register {"Name":"short","ServiceID":"web","TTL":"20s","Status":"passing"}`)
		healthy, doomed := s.newSession(t, boundToAlive), s.newSession(t, `{"Checks":["short"]}`)

		old.Kill()
		time.Sleep(15 * time.Second)
		require.True(t, s.hasSession(t, doomed))
		s.awaitEnd(t, doomed, 10*time.Second)

		old.Start()
		time.Sleep(2 * time.Minute)
		require.True(t, s.hasSession(t, healthy))
	})

	withSessionCluster(t, "all nodes restart", func(t *testing.T, c sessionCluster) {
		s := c.via(c.Nodes[0])
		saved := s.newSession(t, boundToAlive)
		time.Sleep(time.Second)
		for _, n := range c.Nodes {
			n.Kill()
		}
		time.Sleep(time.Minute)
		for _, n := range c.Nodes {
			n.Start()
			time.Sleep(20 * time.Second)
		}

		require.True(t, s.hasSession(t, saved))
		s.write(t, "PUT agent/check/fail/alive")
		require.False(t, s.hasSession(t, saved))
	})
}

// contender competes for a lock as Consul's guide to leader election describes. It works only while a read
// confirms that it has the lock, and fails its own check now and then.
type contender struct {
	t       *testing.T
	name    string
	servers []*consul.Client
	at      int // the server in use

	working *atomic.Int32 // the contenders that believe they hold the lock
	terms   *atomic.Int32
}

const (
	contenderTimeout   = time.Second
	contenderLockDelay = 5 * time.Second // longer than a contender needs to notice a loss
)

func (c *contender) run(ctx context.Context) {
	for sleep.For(ctx, 300*time.Millisecond) {
		if err := c.campaign(ctx); err != nil {
			c.at = (c.at + 1) % len(c.servers)
		}
	}
}

func (c *contender) campaign(ctx context.Context) error {
	server := c.servers[c.at]
	check := &consul.AgentServiceCheck{CheckID: "alive", TTL: "10s", Status: "passing"}
	if err := server.Agent().ServiceRegister(&consul.AgentServiceRegistration{Name: "worker", Check: check}); err != nil {
		return err
	}
	if err := server.Agent().PassTTL("alive", ""); err != nil {
		return err
	}
	behavior := []string{"release", "delete"}[rand.N(2)]
	id, _, err := server.Session().Create(&consul.SessionEntry{Checks: []string{"alive"}, LockDelay: contenderLockDelay, Behavior: behavior}, nil)
	if err != nil {
		return err
	}

	// The sessions have no TTL, so only this failure ends them. It may reach a node that is cut off.
	defer func() { _ = c.servers[rand.N(len(c.servers))].Agent().FailTTL("alive", "") }()
	acquired, _, err := server.KV().Acquire(&consul.KVPair{Key: "leader", Session: id}, nil)
	if err != nil || !acquired {
		return err
	}
	c.work(ctx, server, id)
	return nil
}

func (c *contender) work(ctx context.Context, server *consul.Client, session string) {
	holds := func() bool {
		ctx, cancel := context.WithTimeout(ctx, contenderTimeout)
		defer cancel()
		pair, _, err := server.KV().Get("leader", (&consul.QueryOptions{}).WithContext(ctx))
		return err == nil && pair != nil && pair.Session == session
	}
	if !holds() {
		return
	}

	c.terms.Add(1)
	assert.EqualValues(c.t, 1, c.working.Add(1), "%s is not the only holder", c.name)
	defer c.working.Add(-1)

	// It sends no reports, so its check expires while it works.
	for holds() {
		sleep.For(ctx, 2*time.Second)
	}
}

func TestConsulLockNeverHasTwoHolders(t *testing.T) {
	slow.Test(t, "runs a cluster through seven minutes of faults")
	withSessionCluster(t, "partitions and crashes", func(t *testing.T, c sessionCluster) {
		ctx, stop := context.WithCancel(t.Context())
		var working, terms atomic.Int32
		var contenders sync.WaitGroup
		for i := range c.Nodes {
			x := &contender{t: t, name: fmt.Sprint("m", i), at: i, working: &working, terms: &terms}
			for _, n := range c.Nodes {
				x.servers = append(x.servers, consulClient(t, n.Config.Consul.Listen, x.name))
			}
			contenders.Go(func() { x.run(ctx) })
		}

		for round := range 9 {
			victim := c.Leader()
			if round%3 == 2 {
				victim = c.Followers()[0]
			}
			if round%2 == 0 {
				c.Isolate(victim)
				time.Sleep(20 * time.Second)
				c.Heal()
			} else {
				victim.Kill()
				time.Sleep(20 * time.Second)
				victim.Start()
			}
			time.Sleep(20 * time.Second)
		}
		stop()
		contenders.Wait()
		require.Greater(t, terms.Load(), int32(8))

		// Nobody reports any more, so no session may remain.
		time.Sleep(time.Minute)
		s := c.via(c.Leader())
		require.JSONEq(t, "[]", s.send(t, "GET session/list").body)
		require.NotContains(t, s.send(t, "GET kv/leader").body, "Session")
	})
}
