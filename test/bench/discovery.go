package main

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/client"
	"nekoq/naming/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
)

// measureDiscovery compares a query with a bare gin handler. On three nodes it then measures notification
// of many watchers, the effect of heartbeats on puts, and the registration rate.
func (s *settings) measureDiscovery(ctx context.Context) error {
	if s.opSelected("query") {
		if err := s.measureDiscoveryQuery(ctx); err != nil {
			return fmt.Errorf("query: %w", err)
		}
	}
	if !slices.ContainsFunc([]string{"followers", "puts", "register"}, s.opSelected) {
		return nil
	}

	neko, err := s.startCluster(ctx, "naming", 3)
	if err != nil {
		return err
	}
	defer neko.close()
	for _, n := range neko.nodes {
		if err := awaitDiscoveryReady(ctx, n); err != nil {
			return err
		}
	}
	for _, part := range []struct {
		name string
		run  func(ctx context.Context, neko *nekoqSide) error
	}{
		{"followers", s.measureDiscoveryWatchers},
		{"puts", s.measurePutsWithHeartbeats},
		{"register", s.measureRegistrations},
	} {
		if !s.opSelected(part.name) {
			continue
		}
		if err := part.run(ctx, neko); err != nil {
			return fmt.Errorf("%s: %w", part.name, err)
		}
	}
	return nil
}

func awaitDiscoveryReady(ctx context.Context, n *process.Nekoq) error {
	return process.Until(ctx, time.Minute, func(ctx context.Context) error {
		return httpReady(ctx, "http://"+n.HTTP+"/readyz?service=naming")
	})
}

// podRegistration returns an instance as Kubernetes would register it: a pod name, one address and port,
// two tags, and five metadata entries, two of them unique. It avoids package fmt, which would cost a
// fifth of the servers' CPU time per instance.
func podRegistration(service, i int) api.Registration {
	name := "service-" + strconv.Itoa(100_000 + service)[1:]
	random := strconv.FormatUint(uint64(uint32(i)*2654435761), 16) // unique for each i, but unordered
	address := netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})
	return api.Registration{Service: name, InstanceSpec: api.InstanceSpec{
		ID: name + "-7d4b9c6f5-" + random, Addresses: []string{address.String()}, Port: 8080, Tags: podTags, Version: "2.4.1",
		Metadata: map[string]string{
			"team":     "shop",
			"region":   "eu-north-1",
			"protocol": "http/2",
			"pod":      random,
			"started":  strconv.Itoa(1_700_000_000 + i),
		},
	}}
}

var podTags = []string{"main", "v2"}

func podClient(batch int) string { return fmt.Sprint("process-", batch) }

// registerPods registers the instances numbered [from, to). Each batch has its own client ID.
func (s *nekoqSide) registerPods(ctx context.Context, from, to, batch, services int) error {
	return parallelForN(ctx, 64, from/batch, to/batch, func(ctx context.Context, b int) error {
		r := &api.RegisterRequest{
			Client: podClient(b),
			Times:  api.Times{UnhealthyAfter: operation.Duration(24 * time.Hour), RemoveAfter: operation.Duration(48 * time.Hour)},
		}
		r.Instances = make([]api.Registration, 0, batch)
		for i := b * batch; i < (b+1)*batch; i++ {
			r.Instances = append(r.Instances, podRegistration(i%services, i))
		}
		_, err := client.Call(ctx, s.c, &api.Register, r)
		return err
	})
}

// instanceCount returns the number of instances in a node's registry, according to its metrics.
func instanceCount(ctx context.Context, n *process.Nekoq) (int, error) {
	return readGauge(ctx, n, "nekoq_naming_instances")
}

// readGauge returns the value of a node's metric that has no labels.
func readGauge(ctx context.Context, n *process.Nekoq, name string) (int, error) {
	b, err := n.Get(ctx, "/metrics")
	if err != nil {
		return 0, err
	}

	_, rest, _ := strings.Cut(string(b), "\n"+name+" ")
	var v float64
	_, err = fmt.Sscan(rest, &v)
	return int(v), err
}

func awaitInstanceCount(ctx context.Context, nodes []*process.Nekoq, count int) error {
	for _, n := range nodes {
		err := process.Until(ctx, 5*time.Minute, func(ctx context.Context) error {
			got, err := instanceCount(ctx, n)
			if err == nil && got < count {
				pause(ctx, 20*time.Millisecond) // polling adds to the node's CPU time
				err = fmt.Errorf("node %s knows %d of %d instances", n.ID, got, count)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *settings) measureRegistrations(ctx context.Context, neko *nekoqSide) error {
	fmt.Printf("\n## Registrations, acknowledged by one of three nodes, until all three list them (memory only)\n\n| batch | instances | acknowledged/s | listed by all/s | server µs each |\n|---|---|---|---|---|\n")
	next := 10_000_000 // instance numbers that no other benchmark uses
	for _, x := range []struct{ batch, count int }{{50, 200_000}, {1, 50_000}} {
		before, err := instanceCount(ctx, neko.nodes[0])
		if err != nil {
			return err
		}

		began, cpu := time.Now(), neko.cpu()
		if err := neko.registerPods(ctx, next, next+x.count, x.batch, 1000); err != nil {
			return err
		}
		acknowledged := time.Since(began)
		if err := awaitInstanceCount(ctx, neko.nodes, before+x.count); err != nil {
			return err
		}
		listed := time.Since(began)

		fmt.Printf("| %d | %d | %.0f | %.0f | %.1f |\n",
			x.batch, x.count, float64(x.count)/acknowledged.Seconds(), float64(x.count)/listed.Seconds(),
			float64((neko.cpu()-cpu).Microseconds())/float64(x.count))
		next += x.count
	}
	return nil
}

func (s *settings) measureDiscoveryQuery(ctx context.Context) error {
	neko, err := s.startCluster(ctx, "query", 0) // a LocalSwitch, to measure only the listener and the registry
	if err != nil {
		return err
	}
	defer neko.close()
	r := &api.RegisterRequest{Client: "ten", Times: api.Times{Forever: true}}
	for i := range 10 {
		x := podRegistration(0, i)
		x.Service, x.Metadata = "ten", nil // net/http needs two writes for a response above 4 KiB
		r.Instances = append(r.Instances, x)
	}
	if _, err := client.Call(ctx, neko.c, &api.Register, r); err != nil {
		return err
	}
	resp, err := client.Call(ctx, neko.c, &api.Query, &api.QueryRequest{Service: "ten"})
	if err != nil {
		return err
	}
	addrs, err := process.FreePorts(1)
	if err != nil {
		return err
	}
	gin, err := s.startBareGin(addrs[0])
	if err != nil {
		return err
	}
	defer gin.Kill()
	if err := process.Until(ctx, 20*time.Second, func(ctx context.Context) error {
		return httpReady(ctx, "http://"+addrs[0]+"/kv/x")
	}); err != nil {
		return err
	}
	if err := awaitInstanceCount(ctx, neko.nodes, 10); err != nil {
		return err
	}

	size := len(resp.JSON())
	printHeader(fmt.Sprintf("Query of a service with 10 instances (%d bytes) over HTTP beside a bare gin handler with the same bytes", size))
	path := fmt.Sprintf("/bytes/%d", size)
	for _, clients := range s.clients {
		a, err := newHTTPConns(neko.httpAddrs()[:1], clients)
		if err != nil {
			return err
		}
		b, err := newHTTPConns(addrs, clients)
		if err != nil {
			return err
		}
		query, bare := getRequest("/v1/naming/services/ten/instances"), getRequest(path)
		err = s.compare(ctx, "query", clients,
			side{"nekoq", func(_ context.Context, w, _ int) error { return a.do(w, query) }, neko.nodes[0].CPU},
			side{"gin", func(_ context.Context, w, _ int) error { return b.do(w, bare) }, gin.CPU})
		a.close()
		b.close()
		if err != nil {
			return err
		}
	}
	return nil
}

// measureDiscoveryWatchers measures the time from a registration on the first node until watchers on the
// other nodes receive the new list.
func (s *settings) measureDiscoveryWatchers(ctx context.Context, neko *nekoqSide) error {
	const watchers, changes = 10_000, 10
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()

	var mu sync.Mutex
	var latencies []time.Duration
	var sent atomic.Int64 // time of the current change, in Unix nanoseconds
	var port atomic.Int64 // port set by the current change
	arrived, opened := make(chan struct{}, watchers), make(chan error, watchers)
	for i, n := range []*process.Nekoq{neko.nodes[1], neko.nodes[2]} {
		c, err := client.New(client.Config{Endpoints: []string{n.Native}, Timeout: time.Minute})
		if err != nil {
			return err
		}
		defer c.Close()
		for range watchers / 2 {
			wg.Go(func() {
				m, err := client.Watch(ctx, c, &api.Watch, func() *api.WatchRequest {
					return &api.WatchRequest{QueryRequest: api.QueryRequest{Service: "followed", Subscriber: fmt.Sprint("node ", i)}}
				})
				if err != nil {
					opened <- err
					return
				}
				defer m.Close()
				_, err = m.Next(ctx)
				opened <- err
				for err == nil {
					var a *api.Instances
					if a, err = m.Next(ctx); err != nil || len(a.Instances) == 0 || int64(a.Instances[0].Port) != port.Load() {
						continue
					}
					d := time.Duration(time.Now().UnixNano() - sent.Load())
					mu.Lock()
					latencies = append(latencies, d)
					mu.Unlock()
					arrived <- struct{}{}
				}
			})
		}
	}
	for range watchers {
		if err := <-opened; err != nil {
			return err
		}
	}

	first, err := client.New(client.Config{Endpoints: []string{neko.nodes[0].Native}})
	if err != nil {
		return err
	}
	defer first.Close()
	for i := range changes {
		x := podRegistration(0, 0)
		x.Service, x.Port = "followed", i+1
		port.Store(int64(i + 1))
		sent.Store(time.Now().UnixNano())
		if _, err := client.Call(ctx, first, &api.Register, &api.RegisterRequest{Client: "one", Instances: []api.Registration{x}}); err != nil {
			return err
		}
		for range watchers {
			select {
			case <-arrived:
			case <-time.After(time.Minute):
				return fmt.Errorf("a change did not reach all followers within a minute")
			}
		}
		pause(ctx, 3*time.Second) // so that the next notification is not delayed for coalescing
	}
	slices.Sort(latencies)
	fmt.Printf("\n## A change on one node on its way to %d followers of the two others\n\nUntil a follower has the list: p50 %v, p99 %v, longest %v (%d changes)\n",
		watchers, latencies[len(latencies)/2].Round(time.Millisecond),
		latencies[len(latencies)*99/100].Round(time.Millisecond), latencies[len(latencies)-1].Round(time.Millisecond), changes)
	return nil
}

// measurePutsWithHeartbeats compares key-value puts with and without 4,000 clients that keep 200,000 instances alive.
func (s *settings) measurePutsWithHeartbeats(ctx context.Context, neko *nekoqSide) error {
	const clients, instancesPerClient = 4000, 50
	value := []byte(strings.Repeat("v", 256))
	put := func(ctx context.Context, w, n int) error { return neko.put(ctx, key(w, n), value) }
	measure := func(name string) error {
		var runs []measurement
		for range s.rounds {
			r, err := runLoad(ctx, 64, s.duration, put, neko.cpu)
			if err != nil {
				return err
			}
			runs = append(runs, r)
		}
		m := medianByRate(runs)
		fmt.Printf("| %s | %.0f | %v | %.1f |\n", name, m.rate(), m.p99.Round(time.Microsecond), m.microsPerOp(m.server))
		return nil
	}
	fmt.Printf("\n## Puts beside discovery, three nodes, 64 clients\n\n| beside | puts/s | p99 | server µs |\n|---|---|---|---|\n")
	if err := measure("nothing"); err != nil {
		return err
	}
	for c := range clients {
		r := &api.RegisterRequest{Client: fmt.Sprint("beside-", c)}
		for i := range instancesPerClient {
			r.Instances = append(r.Instances, podRegistration((c*instancesPerClient+i)%1000, 5_000_000+c*instancesPerClient+i))
		}
		if _, err := client.Call(ctx, neko.c, &api.Register, r); err != nil {
			return err
		}
	}

	heartbeatCtx, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	var failedHeartbeats atomic.Int64
	wg.Go(func() {
		ticker := time.NewTicker(5 * time.Second / clients)
		defer ticker.Stop()
		for c := 0; heartbeatCtx.Err() == nil; c = (c + 1) % clients {
			<-ticker.C
			wg.Go(func() { // sequential heartbeats would fall behind on a busy machine
				_, err := client.Call(heartbeatCtx, neko.c, &api.Heartbeat, &api.HeartbeatRequest{Client: fmt.Sprint("beside-", c)})
				if err != nil && heartbeatCtx.Err() == nil {
					failedHeartbeats.Add(1)
				}
			})
		}
	})
	err := measure("200,000 instances of 4,000 clients")
	stop()
	wg.Wait()
	if n := failedHeartbeats.Load(); n > 0 {
		fmt.Printf("\n%d heartbeats failed: the machine is too busy for this comparison\n", n)
	}
	for c := range clients {
		_, e := client.Call(ctx, neko.c, &api.DeregisterClient, &api.DeregisterClientRequest{Client: fmt.Sprint("beside-", c)})
		if err == nil {
			err = e
		}
	}
	return err
}
