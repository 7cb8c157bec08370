package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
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

// naming measures discovery on three nodes: registrations, memory, a node that starts empty,
// changes on their way to many followers, and a query beside a bare gin handler.
func (s *settings) naming(ctx context.Context) error {
	if s.opSelected("query") {
		if err := s.namingQuery(ctx); err != nil {
			return fmt.Errorf("query: %w", err)
		}
	}
	if !slices.ContainsFunc([]string{"followers", "puts", "register", "million"}, s.opSelected) {
		return nil
	}

	ours, err := s.startCluster(ctx, "naming", 3)
	if err != nil {
		return err
	}
	defer ours.close()
	for _, n := range ours.nodes {
		if err := namingReady(ctx, n); err != nil {
			return err
		}
	}
	for _, part := range []struct {
		name string
		run  func(ctx context.Context, ours *nekoqSide) error
	}{
		{"followers", s.namingFollowers}, {"puts", s.namingPuts}, {"register", s.namingRegister}, {"million", s.namingMillion},
	} {
		if !s.opSelected(part.name) {
			continue
		}
		if err := part.run(ctx, ours); err != nil {
			return fmt.Errorf("%s: %w", part.name, err)
		}
	}
	return nil
}

func namingReady(ctx context.Context, n *process.Nekoq) error {
	return process.Until(ctx, time.Minute, func(ctx context.Context) error {
		return httpReady(ctx, "http://"+n.HTTP+"/readyz?service=naming")
	})
}

// pod is an instance as Kubernetes would register it: the name of a pod, one address and port, two
// tags, and five pairs of metadata of which two are its own.
// It is made without package fmt, which would cost a fifth of what the servers do with it.
func pod(service, i int) api.Registration {
	name := "service-" + strconv.Itoa(100_000 + service)[1:]
	random := strconv.FormatUint(uint64(uint32(i)*2654435761), 16) // another one for each i, in no order
	address := netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})
	return api.Registration{Service: name, InstanceSpec: api.InstanceSpec{
		ID: name + "-7d4b9c6f5-" + random, Addresses: []string{address.String()}, Port: 8080, Tags: podTags, Version: "2.4.1",
		Metadata: map[string]string{"team": "shop", "region": "eu-north-1", "protocol": "http/2", "pod": random, "started": strconv.Itoa(1_700_000_000 + i)},
	}}
}

var podTags = []string{"main", "v2"}

// registerPods registers instances from one number up to another in batches, each of a process of
// its own.
func (s *nekoqSide) registerPods(ctx context.Context, from, to, batch, services int) error {
	return fillWith(ctx, 64, from/batch, to/batch, func(ctx context.Context, b int) error {
		r := &api.RegisterRequest{Client: fmt.Sprint("process-", b), Times: api.Times{UnhealthyAfter: operation.Duration(24 * time.Hour), RemoveAfter: operation.Duration(48 * time.Hour)}}
		r.Instances = make([]api.Registration, 0, batch)
		for i := b * batch; i < (b+1)*batch; i++ {
			r.Instances = append(r.Instances, pod(i%services, i))
		}
		_, err := client.Call(ctx, s.c, &api.Register, r)
		return err
	})
}

// known gives how many instances a node knows.
func known(ctx context.Context, n *process.Nekoq) (int, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(b), "\nnekoq_naming_instances ")
	var v float64
	_, err = fmt.Sscan(rest, &v)
	return int(v), err
}

func awaitKnown(ctx context.Context, nodes []*process.Nekoq, count int) error {
	for _, n := range nodes {
		err := process.Until(ctx, 5*time.Minute, func(ctx context.Context) error {
			have, err := known(ctx, n)
			if err == nil && have < count {
				pause(ctx, 20*time.Millisecond) // asking costs the node too
				err = fmt.Errorf("node %s knows %d of %d instances", n.ID, have, count)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *settings) namingRegister(ctx context.Context, ours *nekoqSide) error {
	fmt.Printf("\n## Registrations, acknowledged by one of three nodes, until all three list them (memory only)\n\n| batch | instances | acknowledged/s | listed by all/s | server µs each |\n|---|---|---|---|---|\n")
	at := 10_000_000 // numbers that no other part uses
	for _, x := range []struct{ batch, count int }{{50, 200_000}, {1, 50_000}} {
		before, err := known(ctx, ours.nodes[0])
		if err != nil {
			return err
		}

		began, cpu := time.Now(), ours.cpu()
		if err := ours.registerPods(ctx, at, at+x.count, x.batch, 1000); err != nil {
			return err
		}
		acknowledged := time.Since(began)
		if err := awaitKnown(ctx, ours.nodes, before+x.count); err != nil {
			return err
		}
		listed := time.Since(began)

		fmt.Printf("| %d | %d | %.0f | %.0f | %.1f |\n", x.batch, x.count, float64(x.count)/acknowledged.Seconds(), float64(x.count)/listed.Seconds(),
			float64((ours.cpu()-cpu).Microseconds())/float64(x.count))
		at += x.count
	}
	return nil
}

// namingMillion fills the cluster up, looks at the memory, and starts one node anew.
func (s *settings) namingMillion(ctx context.Context, ours *nekoqSide) error {
	count := s.keys
	began, cpu := time.Now(), ours.cpu()
	if err := ours.registerPods(ctx, 0, count, 50, 10_000); err != nil {
		return err
	}
	if err := awaitKnown(ctx, ours.nodes, count); err != nil {
		return err
	}
	fmt.Printf("\n## %d instances on each of three nodes\n\nListed by all after %v, with %.1f µs of the servers' processor time each\n",
		count, time.Since(began).Round(time.Millisecond), float64((ours.cpu()-cpu).Microseconds())/float64(count))
	pause(ctx, time.Minute)
	fmt.Print("Memory a minute after the last registration, not backed by files:")
	for _, n := range ours.nodes {
		_, anon := n.Memory()
		fmt.Printf(" %d MiB", anon>>20)
	}

	last := ours.nodes[2]
	last.Stop()
	began = time.Now()
	if err := last.Start("--set", "telemetry.log_level=warn"); err != nil {
		return err
	}
	if err := process.Until(ctx, time.Minute, func(ctx context.Context) error { return httpReady(ctx, "http://"+last.HTTP+"/healthz") }); err != nil {
		return err
	}
	up := time.Since(began)
	if err := namingReady(ctx, last); err != nil {
		return err
	}
	ready := time.Since(began)
	have, err := known(ctx, last)
	if err != nil {
		return err
	}
	fmt.Printf("\nA node that starts empty: process up after %v, ready with %d instances after %v, with %v of its own processor time\n",
		up.Round(time.Millisecond), have, ready.Round(time.Millisecond), last.CPU())
	return nil
}

func (s *settings) namingQuery(ctx context.Context) error {
	ours, err := s.startCluster(ctx, "query", 0) // what is measured is the door and the registry
	if err != nil {
		return err
	}
	defer ours.close()
	r := &api.RegisterRequest{Client: "ten", Times: api.Times{Forever: true}}
	for i := range 10 {
		x := pod(0, i)
		x.Service, x.Metadata = "ten", nil // net/http writes what is above 4 KiB in two pieces
		r.Instances = append(r.Instances, x)
	}
	if _, err := client.Call(ctx, ours.c, &api.Register, r); err != nil {
		return err
	}
	answer, err := client.Call(ctx, ours.c, &api.Query, &api.QueryRequest{Service: "ten"})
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
	if err := process.Until(ctx, 20*time.Second, func(ctx context.Context) error { return httpReady(ctx, "http://"+addrs[0]+"/kv/x") }); err != nil {
		return err
	}
	if err := awaitKnown(ctx, ours.nodes, 10); err != nil {
		return err
	}

	size := len(answer.JSON())
	printHeader(fmt.Sprintf("Query of a service with 10 instances (%d bytes) over HTTP beside a bare gin handler with the same bytes", size))
	path := fmt.Sprintf("/bytes/%d", size)
	for _, clients := range s.clients {
		a, err := newHTTPConns(ours.httpAddrs()[:1], clients)
		if err != nil {
			return err
		}
		b, err := newHTTPConns(addrs, clients)
		if err != nil {
			return err
		}
		query, bare := getRequest("/v1/naming/services/ten/instances"), getRequest(path)
		err = s.compare(ctx, "query", clients,
			side{"nekoq", func(_ context.Context, w, _ int) error { return a.do(w, query) }, ours.nodes[0].CPU},
			side{"gin", func(_ context.Context, w, _ int) error { return b.do(w, bare) }, gin.CPU})
		a.close()
		b.close()
		if err != nil {
			return err
		}
	}
	return nil
}

// namingFollowers counts the time from a registration at the first node until followers of the
// others have the list.
func (s *settings) namingFollowers(ctx context.Context, ours *nekoqSide) error {
	const followers, changes = 10_000, 10
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	var mu sync.Mutex
	var took []time.Duration
	var sent atomic.Int64 // Unix nanoseconds of the present change
	var port atomic.Int64 // that it set
	arrived, opened := make(chan struct{}, followers), make(chan error, followers)
	for i, n := range []*process.Nekoq{ours.nodes[1], ours.nodes[2]} {
		c, err := client.New(client.Config{Endpoints: []string{n.Native}, Timeout: time.Minute})
		if err != nil {
			return err
		}
		defer c.Close()
		for range followers / 2 {
			running.Go(func() {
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
					took = append(took, d)
					mu.Unlock()
					arrived <- struct{}{}
				}
			})
		}
	}
	for range followers {
		if err := <-opened; err != nil {
			return err
		}
	}

	first, err := client.New(client.Config{Endpoints: []string{ours.nodes[0].Native}})
	if err != nil {
		return err
	}
	defer first.Close()
	for i := range changes {
		x := pod(0, 0)
		x.Service, x.Port = "followed", i+1
		port.Store(int64(i + 1))
		sent.Store(time.Now().UnixNano())
		if _, err := client.Call(ctx, first, &api.Register, &api.RegisterRequest{Client: "one", Instances: []api.Registration{x}}); err != nil {
			return err
		}
		for range followers {
			select {
			case <-arrived:
			case <-time.After(time.Minute):
				return fmt.Errorf("a change did not reach all followers within a minute")
			}
		}
		pause(ctx, 3*time.Second) // the next one is told at once again
	}
	slices.Sort(took)
	fmt.Printf("\n## A change on one node on its way to %d followers of the two others\n\nUntil a follower has the list: p50 %v, p99 %v, longest %v (%d changes)\n",
		followers, took[len(took)/2].Round(time.Millisecond), took[len(took)*99/100].Round(time.Millisecond), took[len(took)-1].Round(time.Millisecond), changes)
	return nil
}

// namingPuts compares puts of the warehouse without and beside 200,000 instances that are kept
// alive by 4,000 clients.
func (s *settings) namingPuts(ctx context.Context, ours *nekoqSide) error {
	const clients, each = 4000, 50
	value := []byte(strings.Repeat("v", 256))
	put := func(ctx context.Context, w, n int) error { return ours.put(ctx, key(w, n), value) }
	measure := func(name string) error {
		var runs []measurement
		for range s.rounds {
			r, err := runLoad(ctx, 64, s.duration, put, ours.cpu)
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
		for i := range each {
			r.Instances = append(r.Instances, pod((c*each+i)%1000, 5_000_000+c*each+i))
		}
		if _, err := client.Call(ctx, ours.c, &api.Register, r); err != nil {
			return err
		}
	}

	beating, stop := context.WithCancel(ctx)
	defer stop()
	var running sync.WaitGroup
	var late atomic.Int64
	running.Go(func() {
		ticker := time.NewTicker(5 * time.Second / clients)
		defer ticker.Stop()
		for c := 0; beating.Err() == nil; c = (c + 1) % clients {
			<-ticker.C
			running.Go(func() { // one after the other they would come too late on a busy machine
				_, err := client.Call(beating, ours.c, &api.Heartbeat, &api.HeartbeatRequest{Client: fmt.Sprint("beside-", c)})
				if err != nil && beating.Err() == nil {
					late.Add(1)
				}
			})
		}
	})
	err := measure("200,000 instances of 4,000 clients")
	stop()
	running.Wait()
	if n := late.Load(); n > 0 {
		fmt.Printf("\n%d heartbeats failed: the machine is too busy for this comparison\n", n)
	}
	for c := range clients {
		if _, e := client.Call(ctx, ours.c, &api.DeregisterClient, &api.DeregisterClientRequest{Client: fmt.Sprint("beside-", c)}); err == nil {
			err = e
		}
	}
	return err
}
