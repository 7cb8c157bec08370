package warehousetest

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// testKeepAlives renews leases through every node, which mostly needs no write. It checks that no node
// renews a lease after it was revoked.
func testKeepAlives(t *testing.T, nodes []*Node) {
	ctx := wait.Context(t)
	const ttl = time.Hour
	for round := range 20 {
		var leaseIDs []uint64
		for range 3 {
			l, err := nodes[round%len(nodes)].kv().Grant(ctx, 0, ttl, nil)
			if err != nil {
				t.Fatal(err)
			}
			leaseIDs = append(leaseIDs, l.ID)
		}
		key := fmt.Appendf(nil, "kept/%d", round)
		if _, err := nodes[0].kv().Put(ctx, &api.PutOp{Key: key, Lease: leaseIDs[0]}); err != nil {
			t.Fatal(err)
		}

		for range 3 {
			for _, n := range nodes {
				checkKeepAlive(t, n, leaseIDs, ttl)
			}
		}

		revoker := nodes[(round+1)%len(nodes)]
		if _, err := revoker.kv().Revoke(ctx, leaseIDs[0]); err != nil {
			t.Fatal(err)
		}
		for i := range nodes {
			n := nodes[(round+2+i)%len(nodes)]
			if l, err := n.kv().KeepAlive(ctx, leaseIDs[0]); !errs.Has(err, errs.LeaseNotFound) {
				t.Fatalf("node %s kept a revoked lease alive: %+v %v", n.Replica.NodeID(), l, err)
			}
			checkKeepAlive(t, n, append([]uint64{12345}, leaseIDs[1:]...), 0, ttl, ttl)
			if get(t, n, string(key), 0).Found {
				t.Fatal("the key of a lease that is gone is there")
			}
		}
	}
}

// checkKeepAlive renews the leases in one batch and compares their TTLs with want. The last value of want
// applies to all remaining leases, and 0 means that the lease does not exist.
func checkKeepAlive(t *testing.T, n *Node, ids []uint64, want ...time.Duration) {
	t.Helper()
	var renewed []warehouse.LeaseInfo
	err := retryTransient(wait.Context(t), func() (err error) {
		renewed, err = n.KV.KeepLeases(wait.Context(t), ids, renewed[:0])
		return err
	})
	if err != nil || len(renewed) != len(ids) {
		t.Fatalf("%d of %d leases were kept alive: %v", len(renewed), len(ids), err)
	}
	for i, k := range renewed {
		w := want[min(i, len(want)-1)]
		if k.ID != ids[i] || k.TTL != w || k.Remaining != w {
			t.Fatalf("node %s, keep-alive of lease %d: %+v, want %s", n.Replica.NodeID(), ids[i], k, w)
		}
		if w == 0 {
			continue
		}
		if i, err := n.Leases.TimeToLive(wait.Context(t), k.ID, replica.Linearizable, false /* withKeys */); err != nil ||
			i.Remaining > w || i.Remaining < w-time.Minute {
			t.Fatalf("node %s, lease %d after its keep-alive: %+v %v", n.Replica.NodeID(), k.ID, i, err)
		}
	}
}

// testMassExpiry lets many leases expire together, some with one key and some with several. A watch on
// every node must see each deletion once, in revision order and attributed to a lease. A lease that is
// kept alive must survive, and other writes must still succeed.
func testMassExpiry(t *testing.T, nodes []*Node) {
	const ttlKeys, sharedLeases, keysPerLease = 1200, 150, 3
	ctx := wait.Context(t)
	renewed, err := nodes[0].kv().Grant(ctx, 0, time.Second, nil)
	if err != nil {
		t.Fatal(err)
	}
	stop := startKeepAlive(t, nodes[len(nodes)-1], renewed.ID)
	defer stop()

	watches := make([]*warehouse.Watcher, len(nodes))
	for i, n := range nodes {
		watches[i] = openWatch(t, n, api.WatchRequest{Start: []byte("mass/"), End: []byte("mass0"), Now: true, NoPut: true})
		defer watches[i].Close()
	}

	putExpiringKeys(t, nodes[0], ttlKeys, sharedLeases, keysPerLease)
	if _, err := nodes[0].kv().Put(ctx, &api.PutOp{Key: []byte("mass/kept"), Lease: renewed.ID}); err != nil {
		t.Fatal(err)
	}

	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if err := checkExpiryEvents(ctx, watches[i], ttlKeys+sharedLeases*keysPerLease); err != nil {
				t.Errorf("watch on node %s: %v", n.Replica.NodeID(), err)
			}
		})
	}
	wg.Wait()

	for _, n := range nodes {
		put(t, n, "beside", "v")
		r, err := n.kv().Range(ctx, &api.RangeRequest{Span: api.Prefix([]byte("mass/")), Limit: 10})
		if err != nil || len(r.Items) != 1 || string(r.Items[0].Key) != "mass/kept" {
			t.Fatalf("node %s has %d keys left: %v", n.Replica.NodeID(), len(r.Items), err)
		}
	}
}

// startKeepAlive renews a lease every 20 ms until stop is called.
func startKeepAlive(t *testing.T, n *Node, id uint64) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for ctx.Err() == nil {
			if _, err := n.Leases.KeepAlive(ctx, id); errs.Has(err, errs.LeaseNotFound) {
				t.Errorf("a lease ended that was kept alive: %v", err)
				return
			}
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

// putExpiringKeys writes ttlKeys keys with a TTL of their own, and sharedLeases leases with keysPerLease keys each.
func putExpiringKeys(t *testing.T, n *Node, ttlKeys, sharedLeases, keysPerLease int) {
	t.Helper()
	var ops []api.Op
	flush := func() {
		t.Helper()
		err := retryTransient(wait.Context(t), func() error { return errOnly(n.KV.Txn(wait.Context(t), &api.Txn{Then: ops})) })
		if err != nil {
			t.Fatal(err)
		}
		ops = nil
	}

	for i := range ttlKeys {
		ops = append(ops, api.Op{Put: &api.PutOp{Key: fmt.Appendf(nil, "mass/%04d", i*7919%ttlKeys), TTL: 1500}})
		if len(ops) == 120 {
			flush()
		}
	}

	for i := range sharedLeases {
		l, err := n.kv().Grant(wait.Context(t), uint64(1_000_000+i*i), 1500*time.Millisecond, nil)
		if err != nil {
			t.Fatal(err)
		}
		for j := range keysPerLease {
			ops = append(ops, api.Op{Put: &api.PutOp{Key: fmt.Appendf(nil, "mass/s/%04d/%d", i, j), Lease: l.ID}})
		}
		if len(ops) >= 30 || i == sharedLeases-1 { // before the first of these leases expires
			flush()
		}
	}
}

// checkExpiryEvents reads n deletions from w. It checks that they are unique and ordered, and that each
// revision belongs to a single expired lease.
func checkExpiryEvents(ctx context.Context, w *warehouse.Watcher, n int) error {
	seen := map[string]bool{}
	actorByRev := map[uint64]string{} // the actor names the expired lease
	last := uint64(0)

	for len(seen) < n {
		b, err := w.NextEvents(ctx)
		if err != nil {
			return fmt.Errorf("after %d of %d keys: %w", len(seen), n, err)
		}

		for i := range b.Events {
			e := &b.Events[i]
			key, rev := string(e.KV.Key), e.KV.ModRevision
			if e.Kind != api.EventDelete || seen[key] || key == "mass/kept" || rev < last {
				return fmt.Errorf("event %s after revision %d, seen: %v", formatEvent(e), last, seen[key])
			}
			if _, err := strconv.ParseUint(e.KV.Actor[min(len("lease-expired:"), len(e.KV.Actor)):], 10, 64); err != nil {
				return fmt.Errorf("%s ended by %q", key, e.KV.Actor)
			}
			if other := actorByRev[rev]; other != "" && other != e.KV.Actor {
				return fmt.Errorf("revision %d is of %q and of %q", rev, other, e.KV.Actor)
			}
			seen[key], actorByRev[rev], last = true, e.KV.Actor, rev
		}
	}
	return nil
}
