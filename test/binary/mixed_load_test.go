package binary_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	namingapi "nekoq/naming/api"
)

// minGrowthRun is the shortest run in whose first half the caches reach their limits.
const minGrowthRun = 30 * time.Minute

// Keys, leases, watches, a queue, connections and discovery are used under changing names, and all that is created is
// removed again. No node restarts, because that would hide a leak.
func TestSoakMixedLoad(t *testing.T) {
	d := soak(t, 0)
	if d == 0 {
		t.Skip("make soak runs it")
	}

	// What is meant to grow up to a limit gets a low one.
	settings := append(tinyLogSettings("wal"),
		withProfiles, "audit.max_bytes=1048576", "native.session_ttl=5m",
		"warehouse.compact_mode=periodic", "warehouse.compact_retention=1m",
		"naming.changes_kept=16384", "naming.history=1024")
	c := startCluster(t, 3, settings...)
	_, err := c.Client.MQ().CreateQueue(t.Context(), "work", client.QueueSpec{})
	require.NoError(t, err)

	// Discovery is faster, so that its tombstones reach their limit early in the run.
	loads := []*pacedLoad{
		c.startPacedLoad("keys", 100*time.Millisecond, c.cycleKey),
		c.startPacedLoad("queue", 100*time.Millisecond, c.cycleMessage),
		c.startPacedLoad("connections", 250*time.Millisecond, c.cycleConnection),
		c.startPacedLoad("discovery", 20*time.Millisecond, c.cycleService),
	}
	log := c.newUsageLog(d)
	for end := time.Now().Add(d); time.Now().Before(end); pause(t.Context(), time.Second) {
		log.sampleIfDue()
	}

	for _, load := range loads {
		load.stop()
		assert.Greater(t, load.succeeded, 10*load.failed, "%s: last error: %v", load.name, load.lastError)
	}
	if d < minGrowthRun {
		t.Logf("growth is checked only in a run of at least %v", minGrowthRun)
		return
	}
	log.requireNoGrowth()
}

// pacedLoad repeats a step in the background. Its counts may be read after stop.
type pacedLoad struct {
	name              string
	succeeded, failed int
	lastError         error
	stop              func()
}

// startPacedLoad calls step with rising numbers, at most once in each interval.
func (c *cluster) startPacedLoad(name string, interval time.Duration, step func(ctx context.Context, n int) error) *pacedLoad {
	ctx, cancel := context.WithCancel(c.T.Context())
	load := &pacedLoad{name: name}

	var wg sync.WaitGroup
	wg.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			next := time.Now().Add(interval)
			stepCtx, endStep := context.WithTimeout(ctx, 30*time.Second)
			err := step(stepCtx, n)
			endStep()

			if err == nil {
				load.succeeded++
			} else if ctx.Err() == nil {
				load.failed++
				load.lastError = err
			}
			pause(ctx, time.Until(next))
		}
	})

	load.stop = func() {
		cancel()
		wg.Wait()
		c.T.Logf("%s: %d steps succeeded, %d failed", name, load.succeeded, load.failed)
	}
	return load
}

// cycleKey watches a new key, puts it with a lease, and deletes it by revoking the lease.
func (c *cluster) cycleKey(ctx context.Context, n int) error {
	key := fmt.Sprint("cycle/", n)
	watch, err := c.Client.KV().WatchKey(ctx, key)
	if err != nil {
		return err
	}
	lease, err := c.Client.Leases().Grant(ctx, time.Minute)
	if err != nil {
		return err
	}
	if _, err := c.Client.KV().Put(ctx, key, []byte("value"), client.WithLease(lease.ID)); err != nil {
		return err
	}
	if _, err := watch.Next(ctx); err != nil {
		return err
	}
	return c.Client.Leases().Revoke(ctx, lease.ID)
}

func (c *cluster) cycleMessage(ctx context.Context, n int) error {
	mq := c.Client.MQ()
	if _, err := mq.Enqueue(ctx, "work", client.NewMessage{Text: new(fmt.Sprint("message ", n))}); err != nil {
		return err
	}
	taken, err := mq.Take(ctx, client.TakeMessages{Queue: "work", Max: 10})
	if err != nil {
		return err
	}
	return mq.Ack(ctx, "work", taken...)
}

// cycleConnection reads a key over a new connection, to the nodes in turn.
func (c *cluster) cycleConnection(ctx context.Context, n int) error {
	node := c.Nodes[n%len(c.Nodes)]
	conn, err := client.New(client.Config{Endpoints: []string{node.Native}, NoDiscovery: true, TLS: node.TLS, Token: c.Nodes[0].Token})
	if err != nil {
		return err
	}
	defer conn.Close()

	_, err = conn.KV().Read(ctx, fmt.Sprint("absent/", n))
	return err
}

// cycleService registers, queries and deregisters a service with a new name. It also queries one that never exists.
func (c *cluster) cycleService(ctx context.Context, n int) error {
	service := fmt.Sprint("service-", n)
	instance := namingapi.Registration{Service: service, InstanceSpec: namingapi.InstanceSpec{ID: "x", Addresses: []string{"127.0.0.1"}, Port: 80}}
	if _, err := client.Call(ctx, c.Client, &namingapi.Register, &namingapi.RegisterRequest{Instances: []namingapi.Registration{instance}}); err != nil {
		return err
	}

	for _, name := range []string{service, service + "-unknown"} {
		if _, err := c.Client.Naming().Query(ctx, client.QueryInstances{Service: name}); err != nil {
			return err
		}
	}

	_, err := client.Call(ctx, c.Client, &namingapi.Deregister, &namingapi.DeregisterRequest{Service: service, ID: "x"})
	return err
}
