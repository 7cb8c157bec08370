package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	expiryWorkers      = 256
	expiryTrialDivisor = 100 // a trial with 1/100 of the leases estimates the time to grant all
	expiryFormat       = "| %-5s | %8s | %8s | %8s | %8s | %-27s | %-27s | %9s | %9s |\n"

	// putInterval is the time between the starts of background puts. During an expiry, a put does not
	// wait for earlier ones.
	putInterval = 5 * time.Millisecond
	// baselineDuration is how long puts run before the first lease expires.
	baselineDuration = 3 * time.Second
	// expiryTimeout limits the wait for the last key's deletion. etcd expires at most 1,000 leases per second.
	expiryTimeout = 10 * time.Minute
)

// measureExpiry lets many leases expire in the same second. It measures how late their keys are deleted,
// and the latency of concurrent puts.
func (s *settings) measureExpiry(ctx context.Context) error {
	for _, nodes := range s.nodes {
		fmt.Printf("\n## %d leases with a key each that end in the same second, %d node(s); etcd's Go client on both sides; grants, puts and the ends of leases synced on a majority before they are answered or seen\n\n",
			s.leases, nodes)
		fmt.Printf(expiryFormat, "side", "earliest", "p50", "p99", "last",
			"puts before p50/p99/max", "puts beside p50/p99/max", "server µs", "client µs")
		fmt.Println("|---|---|---|---|---|---|---|---|---|")
		for _, name := range []string{"nekoq", "etcd"} {
			if s.only != "" && s.only != name {
				continue
			}
			if err := s.measureExpiryOfSide(ctx, name, nodes); err != nil {
				return fmt.Errorf("%d nodes, %s: %w", nodes, name, err)
			}
		}
	}
	fmt.Println("\nLateness: from the moment at which a lease's grant was sent plus its TTL, until a watcher of all keys has the delete; a key that goes earlier fails the run. µs: processor time for each lease, from the first end to the last, puts and the watcher included.")
	return nil
}

func (s *settings) measureExpiryOfSide(ctx context.Context, name string, nodes int) error {
	var server *etcdAPISide
	if name == "nekoq" {
		neko, err := s.startCluster(ctx, fmt.Sprintf("expiry%d", nodes), nodes)
		if err != nil {
			return err
		}
		defer neko.close()

		var addrs []string
		for _, n := range neko.nodes {
			addrs = append(addrs, n.Etcd)
		}
		if server, err = dialEtcdAPI(name, addrs, s.etcdConnections, neko.cpu); err != nil {
			return err
		}
		defer server.close()
	} else {
		etcd, err := s.startEtcd(ctx, nodes)
		if err != nil {
			return err
		}
		defer etcd.close()
		server = &etcdAPISide{name: name, clients: etcd.clients, cpu: etcd.cpu}
	}

	m := &massExpiry{server: server, deadlines: make([]time.Time, s.leases), delays: make([]time.Duration, s.leases)}
	return m.run(ctx)
}

// massExpiry is the state of the expiry benchmark for one side.
type massExpiry struct {
	server       *etcdAPISide
	due          time.Time // all leases expire within a second after this time
	deadlines    []time.Time
	delays       []time.Duration // from each lease's deadline to its delete event
	deletedCount int

	mu            sync.Mutex
	before, after []time.Duration // latencies of the puts that began before and after due
	putErr        error
}

const massPrefix = "mass/"

func (m *massExpiry) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := m.grantAll(ctx); err != nil {
		return err
	}

	events := m.server.clientFor(1).Watch(clientv3.WithRequireLeader(ctx), massPrefix,
		clientv3.WithPrefix(), clientv3.WithFilterPut(), clientv3.WithCreatedNotify())
	if r, ok := <-events; !ok || r.Err() != nil || !r.Created {
		return fmt.Errorf("no watch: %w", r.Err())
	}

	remaining, err := m.server.clientFor(2).Get(ctx, massPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return err
	}
	if lost := len(m.deadlines) - int(remaining.Count); lost != 0 {
		return fmt.Errorf("%d of %d keys were gone %v before the first lease ended", lost, len(m.deadlines), time.Until(m.due))
	}

	stop, done := make(chan struct{}), make(chan struct{})
	pause(ctx, time.Until(m.due)-baselineDuration)
	go func() { defer close(done); m.runBackgroundPuts(ctx, stop) }()
	cpu := make(chan [2]time.Duration, 1)
	go func() {
		pause(ctx, time.Until(m.due))
		cpu <- [2]time.Duration{m.server.cpu(), ownCPU()}
	}()

	err = m.awaitDeletes(ctx, events)
	if err != nil {
		cancel()
	}

	began := <-cpu
	server, client := m.server.cpu()-began[0], ownCPU()-began[1]
	close(stop)
	<-done
	if err = errors.Join(err, m.putErr); err != nil {
		return err
	}

	m.print(server, client)
	return nil
}

// grantAll grants leases that all expire within a second after m.due, and attaches a key to each. It
// first times a small trial, to set m.due far enough ahead.
func (m *massExpiry) grantAll(ctx context.Context) error {
	began, trial := time.Now(), max(len(m.deadlines)/expiryTrialDivisor, 1)
	err := parallelForN(ctx, expiryWorkers, 0, trial, func(ctx context.Context, i int) error {
		_, err := m.grant(ctx, i, "trial/", time.Hour)
		return err
	})
	if err != nil {
		return err
	}
	n := len(m.deadlines)
	m.due = time.Now().Add(5*time.Second + 2*time.Since(began)*time.Duration(n)/time.Duration(trial))
	return parallelForN(ctx, expiryWorkers, 0, n, func(ctx context.Context, i int) (err error) {
		m.deadlines[i], err = m.grant(ctx, i, massPrefix, time.Until(m.due))
		return err
	})
}

// grant creates a lease of at least ttl with one key attached, and returns the earliest time at which it may expire.
func (m *massExpiry) grant(ctx context.Context, i int, prefix string, ttl time.Duration) (end time.Time, err error) {
	if ttl < 3*time.Second {
		return end, errors.New("granting took longer than a trial before promised; nothing else may use the machine")
	}
	sent := time.Now()
	l, err := m.server.clientFor(i).Grant(ctx, int64((ttl+time.Second-1)/time.Second))
	if err != nil {
		return end, err
	}
	_, err = m.server.clientFor(i).Put(ctx, fmt.Sprintf("%s%08d", prefix, i), "value", clientv3.WithLease(l.ID))
	return sent.Add(time.Duration(l.TTL) * time.Second), err
}

// awaitDeletes waits until all keys are deleted, and records the delay of each. An early deletion is an error.
func (m *massExpiry) awaitDeletes(ctx context.Context, events clientv3.WatchChan) error {
	timeout := time.NewTimer(time.Until(m.due) + expiryTimeout)
	defer timeout.Stop()

	deleted := make([]bool, len(m.deadlines))
	for m.deletedCount < len(m.deadlines) {
		var r clientv3.WatchResponse
		select {
		case r = <-events:
		case <-timeout.C:
			return fmt.Errorf("%d of %d keys are still there %v after the first lease was due",
				len(m.deadlines)-m.deletedCount, len(m.deadlines), expiryTimeout)
		}

		now := time.Now()
		if ctx.Err() != nil || r.Err() != nil || (len(r.Events) == 0 && !r.IsProgressNotify()) {
			return fmt.Errorf("the watch ended after %d of %d deletes: %w", m.deletedCount, len(m.deadlines), errors.Join(ctx.Err(), r.Err()))
		}

		for _, e := range r.Events {
			i, err := strconv.Atoi(strings.TrimPrefix(string(e.Kv.Key), massPrefix))
			if err != nil || i >= len(deleted) || deleted[i] {
				return fmt.Errorf("delete of %q, which was not there", e.Kv.Key)
			}
			if now.Before(m.deadlines[i]) {
				return fmt.Errorf("key %q was gone %v before its lease ended", e.Kv.Key, m.deadlines[i].Sub(now))
			}
			deleted[i], m.delays[i] = true, now.Sub(m.deadlines[i])
			m.deletedCount++
		}
	}
	return nil
}

// runBackgroundPuts starts a put every putInterval until stop is closed, and then waits for all to complete.
func (m *massExpiry) runBackgroundPuts(ctx context.Context, stop <-chan struct{}) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ticker := time.NewTicker(putInterval)
	defer ticker.Stop()

	for i := 0; ; i++ {
		select {
		case <-stop:
			return
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		wg.Go(func() {
			began := time.Now()
			_, err := m.server.clientFor(i).Put(ctx, key(0, i), "value")
			took := time.Since(began)

			m.mu.Lock()
			defer m.mu.Unlock()
			switch {
			case err != nil && m.putErr == nil:
				m.putErr = fmt.Errorf("a put beside: %w", err)
			case began.Before(m.due):
				m.before = append(m.before, took)
			default:
				m.after = append(m.after, took)
			}
		})
	}
}

func (m *massExpiry) print(server, client time.Duration) {
	slices.Sort(m.delays)
	n := len(m.delays)
	r := measurement{ops: n}
	delays := func(i int) string { return fmt.Sprintf("%.2f s", m.delays[i].Seconds()) }
	fmt.Printf(expiryFormat, m.server.name, delays(0), delays(n/2), delays(n*99/100),
		delays(n-1), formatPercentiles(m.before), formatPercentiles(m.after),
		fmt.Sprintf("%.1f", r.microsPerOp(server)), fmt.Sprintf("%.1f", r.microsPerOp(client)))
}

// formatPercentiles sorts d and formats its median, 99th percentile and maximum.
func formatPercentiles(d []time.Duration) string {
	if len(d) == 0 {
		return "none"
	}
	slices.Sort(d)
	ms := func(d time.Duration) string { return fmt.Sprintf("%.1f", float64(d.Microseconds())/1e3) }
	return fmt.Sprintf("%s / %s / %s ms", ms(d[len(d)/2]), ms(d[len(d)*99/100]), ms(d[len(d)-1]))
}
