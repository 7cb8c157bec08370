package main

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"
	"time"

	"nekoq/client"
	"nekoq/hosts/agent"
	"nekoq/internal/sleep"
	namingapi "nekoq/naming/api"
	jobsapi "nekoq/scheduling/api"
	"nekoq/services/testkit/process"
)

// capacityKind is something that a cluster holds many of.
type capacityKind struct {
	name  string
	usual int // the size at -capacity-scale 1
	batch int // sizes are multiples of it

	// idleSeconds is how long idle costs are measured: a multiple of the interval of heartbeats or progress notifications.
	idleSeconds int

	// add adds the items numbered [from, to).
	add func(c *capacityCluster, ctx context.Context, from, to int) error
	// count returns the number of working items, as seen through a node that has just become ready.
	count func(c *capacityCluster, ctx context.Context, node *client.Client) (int, error)
}

const (
	keysPerTxn          = 100
	watchedKeys         = 1000
	watchesPerClient    = 100
	instancesPerClient  = 10
	instancesPerService = 100
	instanceHeartbeat   = 5 * time.Second // the default of naming.heartbeat_interval
)

var (
	emptyKind = capacityKind{"empty", 0, 1, 5, (*capacityCluster).addKeys, (*capacityCluster).countKeys}
	hostsKind = capacityKind{"hosts", 100, 1, 6, (*capacityCluster).addAgents, (*capacityCluster).countAgents}

	watchersKind = capacityKind{"watchers", 10_000, watchesPerClient, 10, (*capacityCluster).addWatches, (*capacityCluster).countWatches}
	// A connection has one watch, so that it reconnects by itself and can be checked.
	connectionsKind = capacityKind{"connections", 1000, 1, 10, (*capacityCluster).addWatches, (*capacityCluster).countWatches}
)

func capacityKinds() []capacityKind {
	return []capacityKind{
		{"keys", 100_000, keysPerTxn, 5, (*capacityCluster).addKeys, (*capacityCluster).countKeys},
		watchersKind,
		connectionsKind,
		{"instances", 10_000, instancesPerService, 5, (*capacityCluster).addInstances, (*capacityCluster).countInstances},
		{"queues", 1000, 1, 5, (*capacityCluster).addQueues, (*capacityCluster).countQueues},
		{"backlog", 100_000, 100, 5, (*capacityCluster).addMessages, (*capacityCluster).countMessages},
		{"jobs", 10_000, 1, 5, (*capacityCluster).addJobs, (*capacityCluster).countJobs},
		hostsKind,
	}
}

func (k capacityKind) String() string { return k.name }

func (k capacityKind) scaledSize(scale float64) int {
	return k.batch * int(math.Round(scale*float64(k.usual/k.batch)))
}

// repeat calls step in the background until the cluster is closed or step fails.
func (c *capacityCluster) repeat(step func(context.Context) error) {
	c.clients.Go(func() error {
		for {
			err := step(c.clientsCtx)
			if c.clientsCtx.Err() != nil {
				return nil
			}
			if err != nil {
				return err
			}
		}
	})
}

// awaitSize polls count until it reaches the cluster's size or a minute has passed, and returns its last result.
func (c *capacityCluster) awaitSize(ctx context.Context, count func() (int, error)) (int, error) {
	for deadline := time.Now().Add(time.Minute); ; {
		n, err := count()
		if err != nil || n == c.size || time.Now().After(deadline) || !sleep.For(ctx, 100*time.Millisecond) {
			return n, err
		}
	}
}

func (c *capacityCluster) addKeys(ctx context.Context, from, to int) error {
	return parallelForN(ctx, batchClients, from/keysPerTxn, to/keysPerTxn, func(ctx context.Context, batch int) error {
		txn := c.c.KV().Txn()
		for i := range keysPerTxn {
			txn.Then(client.OpPut(c.settings.numberedKey(batch*keysPerTxn+i), messageBody))
		}
		_, err := txn.Commit(ctx)
		return err
	})
}

func (c *capacityCluster) countKeys(ctx context.Context, node *client.Client) (int, error) {
	r, err := node.KV().Range(ctx, client.RangeRequest{Span: client.SpanPrefix(numberedPrefix), CountOnly: true, Stale: true})
	return int(r.Count), err
}

// addWatches opens a connection for each batch of watches, to the nodes in turn. A connection returns to its
// node after a restart.
func (c *capacityCluster) addWatches(ctx context.Context, from, to int) error {
	batch := c.kind.batch
	return parallelForN(ctx, 64, from/batch, to/batch, func(ctx context.Context, n int) error {
		conn, err := dialNode(c.nodes[n%len(c.nodes)])
		if err != nil {
			return err
		}
		c.clients.Go(func() error {
			<-c.clientsCtx.Done()
			return conn.Close()
		})

		for i := range batch {
			// On a busy machine the load can cost the cluster its leader for a moment.
			err := process.Until(ctx, time.Minute, func(context.Context) error {
				return c.addWatch(conn, key(0, (n*batch+i)%watchedKeys))
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// addWatch counts the events of a key until the cluster is closed.
func (c *capacityCluster) addWatch(conn *client.Client, key string) error {
	watch, err := conn.KV().WatchKey(c.clientsCtx, key)
	if err != nil {
		return err
	}
	c.repeat(func(ctx context.Context) error {
		events, err := watch.Next(ctx)
		c.watchEvents.Add(int64(len(events)))
		return err
	})
	return nil
}

// countWatches writes each watched key once, and counts the events that arrive.
func (c *capacityCluster) countWatches(ctx context.Context, node *client.Client) (int, error) {
	c.watchEvents.Store(0)
	err := parallelFor(ctx, 0, watchedKeys, func(ctx context.Context, i int) error {
		_, err := node.KV().Put(ctx, key(0, i), messageBody)
		return err
	})
	if err != nil {
		return 0, err
	}
	return c.awaitSize(ctx, func() (int, error) { return int(c.watchEvents.Load()), nil })
}

// addInstances registers ephemeral instances, and sends the heartbeats of their clients over one connection.
func (c *capacityCluster) addInstances(ctx context.Context, from, to int) error {
	if err := c.registerPods(ctx, from, to, instancesPerClient, to/instancesPerService); err != nil {
		return err
	}

	for i := from; i < to; i += instancesPerClient {
		request := &namingapi.HeartbeatRequest{Client: podClient(i / instancesPerClient)}
		due := time.Now().Add(instanceHeartbeat * time.Duration(i-from) / time.Duration(to-from))
		c.repeat(func(ctx context.Context) error {
			pause(ctx, time.Until(due))
			due = due.Add(instanceHeartbeat)
			_, err := client.Call(ctx, c.c, &namingapi.Heartbeat, request)
			return err
		})
	}
	return nil
}

func (c *capacityCluster) countInstances(ctx context.Context, node *client.Client) (int, error) {
	var count atomic.Int64
	err := parallelForN(ctx, batchClients, 0, c.size/instancesPerService, func(ctx context.Context, service int) error {
		list, err := node.Naming().Query(ctx, client.QueryInstances{Service: podRegistration(service, 0).Service})
		count.Add(int64(len(list.Instances)))
		return err
	})
	return int(count.Load()), err
}

func (c *capacityCluster) addQueues(ctx context.Context, from, to int) error {
	return parallelForN(ctx, 64, from, to, func(ctx context.Context, i int) error {
		return c.createTopicAndQueue(ctx, fmt.Sprint("q", i), client.QueueSpec{})
	})
}

func (c *capacityCluster) countQueues(ctx context.Context, node *client.Client) (int, error) {
	queues, err := node.MQ().Queues(ctx, "q")
	return len(queues), err
}

func (c *capacityCluster) addMessages(ctx context.Context, from, to int) error {
	if from == 0 {
		if err := c.createTopicAndQueue(ctx, "orders", client.QueueSpec{MaxBytes: 32 << 30}); err != nil {
			return err
		}
	}
	return parallelForN(ctx, batchClients, from/c.kind.batch, to/c.kind.batch, func(ctx context.Context, _ int) error {
		return nekoqQueue{c.nekoqSide}.publish(ctx, c.kind.batch)
	})
}

// countMessages also takes a batch of messages and replaces it, because the queue's count is only a stored number.
func (c *capacityCluster) countMessages(ctx context.Context, node *client.Client) (int, error) {
	taken, err := node.MQ().Take(ctx, client.TakeMessages{Queue: "orders", Max: c.kind.batch})
	if err != nil {
		return 0, err
	}
	if err := node.MQ().Ack(ctx, "orders", taken...); err != nil {
		return 0, err
	}
	if err := (nekoqQueue{c.nekoqSide}).publish(ctx, c.kind.batch); err != nil {
		return 0, err
	}

	queue, err := node.MQ().GetQueue(ctx, "orders")
	if err != nil {
		return 0, err
	}
	return int(queue.Groups[0].Waiting), nil
}

func (c *capacityCluster) addJobs(ctx context.Context, from, to int) error {
	return c.applyIdleJobs(ctx, fmt.Sprint("from", from), to-from)
}

func (c *capacityCluster) countJobs(ctx context.Context, node *client.Client) (int, error) {
	overview, err := client.Call(ctx, node, &jobsapi.GetOverview, &jobsapi.Choice{})
	if err != nil {
		return 0, err
	}
	return overview.Jobs, nil
}

// addAgents enrols hosts. Their agents are real, but all run in this process.
func (c *capacityCluster) addAgents(ctx context.Context, from, to int) error {
	invite, err := c.c.Hosts().Invite(ctx, client.HostInvite{Uses: to - from})
	if err != nil {
		return err
	}

	err = parallelForN(ctx, 32, from, to, func(ctx context.Context, i int) error {
		name := fmt.Sprint("host", i)
		o := agent.Options{Dir: filepath.Join(c.dir, name)}
		if _, err := agent.Join(ctx, agent.JoinOptions{Options: o, Token: invite.Token, Name: name}); err != nil {
			return err
		}
		c.clients.Go(func() error { return agent.Run(c.clientsCtx, o) })
		return nil
	})
	if err != nil {
		return err
	}

	online, err := c.countAgents(ctx, c.c)
	if err == nil && online != to {
		err = fmt.Errorf("%d of %d hosts are online", online, to)
	}
	return err
}

// countAgents counts the hosts that are online and connected. A host stays online for a while without its agent.
func (c *capacityCluster) countAgents(ctx context.Context, node *client.Client) (int, error) {
	return c.awaitSize(ctx, func() (int, error) {
		connected := 0
		for _, n := range c.nodes {
			streams, err := readGauge(ctx, n, "nekoq_hosts_connected")
			if err != nil {
				return 0, err
			}
			connected += streams
		}
		if connected != c.size {
			return connected, nil
		}
		return countOnline(ctx, node)
	})
}
