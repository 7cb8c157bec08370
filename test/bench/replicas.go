package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/services/testkit/process"
)

const (
	readReplicas   = 4
	spreadWatchers = 100_000
)

// watchedCluster has three voters, and clients that each watch the same keys.
type watchedCluster struct {
	capacityCluster
	name        string
	firstLeader *process.Nekoq
	events      chan struct{} // its capacity is the number of watchers of one key

	leaderMicros, totalMicros []float64 // CPU time for a put, by round
}

// measureReplicas compares the leader's CPU time for a put, with the watchers on read replicas and on the voters.
func (s *settings) measureReplicas(ctx context.Context) error {
	connections := int(spreadWatchers*s.capacityScale) / watchesPerClient
	sides := []*watchedCluster{{name: "four replicas"}, {name: "three voters"}}
	for i, replicas := range []int{readReplicas, 0} {
		neko, err := s.startCluster(ctx, fmt.Sprint("replicas-", replicas), 3, process.StableLeader()...)
		if err != nil {
			return err
		}
		defer neko.close()

		c := sides[i]
		clientsCtx, stop := context.WithCancel(ctx)
		c.nekoqSide, c.settings, c.events = neko, s, make(chan struct{}, connections)
		c.clients, c.clientsCtx = errgroup.WithContext(clientsCtx)
		defer func() { stop(); _ = c.clients.Wait() }() // a round reports their errors
		if err := c.prepare(ctx, replicas); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}

	for range s.rounds {
		for _, c := range sides {
			if err := c.round(ctx); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
		}
	}

	fmt.Printf("\n## CPU time for a put that wakes %d of %d watchers\n\n", connections, connections*watchesPerClient)
	fmt.Println("| watchers on | leader µs | all nodes µs |\n|---|---|---|")
	for _, c := range sides {
		fmt.Printf("| %s | %.0f | %.0f |\n", c.name, medianOf(c.leaderMicros), medianOf(c.totalMicros))
	}
	a, b := sides[0], sides[1]
	fmt.Printf("| ratio | %.2f | %.2f |\n", medianOf(a.leaderMicros)/medianOf(b.leaderMicros), medianOf(a.totalMicros)/medianOf(b.totalMicros))
	return nil
}

// prepare adds the read replicas, and spreads the watchers over them, or over the voters if there are none.
func (c *watchedCluster) prepare(ctx context.Context, replicas int) (err error) {
	voters, watched := c.nodes, c.nodes
	options := process.Options{Bin: c.settings.nekoq, Dir: c.dir, Set: append(process.StableLeader("cluster.replica=true"), c.settings.set...)}
	for i := range replicas {
		n, err := process.JoinNekoq(options, fmt.Sprint("r", i+1), voters)
		if err != nil {
			return err
		}
		c.nodes = append(c.nodes, n)
		watched = c.nodes[len(voters):]
		if err := n.Start("--set", "telemetry.log_level=warn"); err != nil {
			return err
		}
	}
	if err := c.awaitReady(ctx); err != nil {
		return err
	}

	err = parallelForN(ctx, 64, 0, cap(c.events), func(_ context.Context, i int) error { return c.watchAll(watched[i%len(watched)]) })
	if err == nil {
		c.firstLeader, err = c.leader(ctx)
	}
	return err
}

// watchAll opens a connection with a watch for each key.
func (c *watchedCluster) watchAll(node *process.Nekoq) error {
	conn, err := dialNode(node)
	if err != nil {
		return err
	}
	c.clients.Go(func() error {
		<-c.clientsCtx.Done()
		return conn.Close()
	})

	for i := range watchesPerClient {
		watch, err := conn.KV().WatchKey(c.clientsCtx, key(0, i))
		if err != nil {
			return err
		}
		c.repeat(func(ctx context.Context) error {
			events, err := watch.Next(ctx)
			for range events {
				c.events <- struct{}{}
			}
			return err
		})
	}
	return nil
}

// round puts one key after another, each when all watchers have seen the one before.
func (c *watchedCluster) round(ctx context.Context) error {
	puts, leaderCPU, totalCPU := 0, c.firstLeader.CPU(), c.cpu()
	timeout := time.After(c.settings.duration + time.Minute)
	for began := time.Now(); time.Since(began) < c.settings.duration; puts++ {
		if err := c.put(ctx, key(0, puts%watchesPerClient), []byte("changed")); err != nil {
			return err
		}
		for seen := range cap(c.events) {
			select {
			case <-c.events:
			case <-timeout:
				return fmt.Errorf("only %d of %d watchers saw a put", seen, cap(c.events))
			case <-c.clientsCtx.Done():
				return context.Cause(c.clientsCtx)
			}
		}
	}
	c.leaderMicros = append(c.leaderMicros, float64((c.firstLeader.CPU()-leaderCPU).Microseconds())/float64(puts))
	c.totalMicros = append(c.totalMicros, float64((c.cpu()-totalCPU).Microseconds())/float64(puts))

	leader, err := c.leader(ctx)
	if err == nil && leader != c.firstLeader {
		return errors.New("the leader has changed; run again on a quieter machine")
	}
	return err
}
