package warehousetest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

func putOp(k, v string) api.Op { return api.Op{Put: &api.PutOp{Key: []byte(k), Value: []byte(v)}} }

// testTransactions checks transactions, range deletes, counts, rollback and diff.
func testTransactions(t *testing.T, nodes []*Node) {
	ctx := wait.Context(t)
	n := nodes[len(nodes)-1].KV
	head, err := n.Head(ctx, false /* stale */)
	if err != nil {
		t.Fatal(err)
	}

	var ops []api.Op
	for i := range 100 {
		ops = append(ops, putOp(fmt.Sprintf("t/%02d", i), "1"))
	}
	res, err := n.Txn(ctx, &api.Txn{Then: ops})
	if err != nil || res.Revision != head.Revision+1 || res.StoreRevision == 0 {
		t.Fatalf("%d puts: revision %d after %d, %v", len(ops), res.Revision, head.Revision, err)
	}

	base := res.Revision
	all := api.Prefix([]byte("t/"))
	for _, nd := range nodes {
		r, err := nd.KV.Range(ctx, &api.RangeRequest{Span: all, Limit: 7})
		if err != nil || len(r.Items) != 7 || !r.More || r.Count != 100 || r.Revision != base {
			t.Fatalf("limited range: %d items, more %v, count %d, revision %d, %v", len(r.Items), r.More, r.Count, r.Revision, err)
		}
	}

	// Neither a read-only transaction nor a delete that matches nothing advances the revision.
	for _, tx := range []*api.Txn{
		{Then: []api.Op{{Range: &api.RangeRequest{Span: all, CountOnly: true}}}},
		{Then: []api.Op{{Delete: &api.DeleteOp{Span: api.Prefix([]byte("none/"))}}}},
	} {
		if res, err = n.Txn(ctx, tx); err != nil || res.Revision != base {
			t.Fatalf("revision %d, want %d: %v", res.Revision, base, err)
		}
	}

	d, err := n.Delete(ctx, &api.DeleteOp{Span: api.Span{Key: []byte("t/10"), End: []byte("t/20")}, Prev: true})
	if err != nil || d.Deleted != 10 || len(d.Prev) != 10 || d.Revision != base+1 {
		t.Fatalf("delete: %+v %v", d, err)
	}
	p, err := n.Put(ctx, &api.PutOp{Key: []byte("t/00"), IgnoreLease: true, Value: []byte("2"), Prev: true})
	if err != nil || p.Prev == nil || string(p.Prev.Value) != "1" || p.Version != 2 {
		t.Fatalf("put: %+v %v", p, err)
	}

	diff, err := n.Diff(ctx, &api.DiffRequest{Span: all, From: base, Limit: 5})
	if err != nil || len(diff.Differences) != 5 || !diff.More || diff.Differences[1].To != nil {
		t.Fatalf("diff: %+v %v", diff, err)
	}
	old, err := n.Range(ctx, &api.RangeRequest{Span: all, Revision: base, CountOnly: true})
	if err != nil || old.Count != 100 {
		t.Fatalf("count at %d: %d %v", base, old.Count, err)
	}

	r, err := n.RollBack(ctx, &api.RollbackRequest{Span: all, Revision: base})
	if err != nil || r.Put != 11 || r.Deleted != 0 || r.Revision != base+3 {
		t.Fatalf("rollback: %+v %v", r, err)
	}
	now, err := n.Range(ctx, &api.RangeRequest{Span: all, SortBy: api.SortByMod, Order: api.Descending, Limit: 11})
	if err != nil || now.Count != 100 || now.Items[10].ModRevision != r.Revision {
		t.Fatalf("after the rollback: %d keys, %v", now.Count, err)
	}

	if _, err := n.Range(ctx, &api.RangeRequest{Span: all, Revision: r.Revision + 9}); !errs.Has(err, errs.FutureRevision) {
		t.Fatalf("future: %v", err)
	}
	checkSameHash(ctx, t, nodes)
}

// checkSameHash checks that all nodes compute the same hash of the keys at one revision.
func checkSameHash(ctx context.Context, t *testing.T, nodes []*Node) {
	t.Helper()
	h, err := nodes[0].KV.HashKV(ctx, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		got, err := n.KV.HashKV(ctx, h.HashRevision)
		if err != nil || got.Hash != h.Hash {
			t.Fatalf("hash at %d: %x and %x, %v", h.HashRevision, h.Hash, got.Hash, err)
		}
	}
}

// testLocks checks that a lock has one holder at a time and passes to a waiter, that fencing tokens
// increase, and that stale tokens are rejected.
func testLocks(t *testing.T, nodes []*Node) {
	ctx := wait.Context(t)
	lock := func(n *Node, holder string, lease uint64, wait time.Duration) api.Claim {
		t.Helper()
		c, err := n.KV.Claim(ctx, &api.ClaimRequest{
			Kind:   api.TokenLock,
			Name:   "jobs",
			Holder: holder,
			Lease:  lease,
			Wait:   operation.Duration(wait),
			Stay:   wait > 0,
		})
		if err != nil {
			t.Fatalf("%s: %v", holder, err)
		}
		return c
	}

	a, b := nodes[0], nodes[len(nodes)-1]
	la, err := a.KV.GrantLease(ctx, 0, 20*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	lb, err := b.KV.GrantLease(ctx, 0, 20*time.Second)
	if err != nil {
		t.Fatal(err)
	}

	first := lock(a, "a", la.ID, 0)
	if !first.Held || first.Token == 0 {
		t.Fatalf("a free lock: %+v", first)
	}
	if again := lock(b, "a", la.ID, 0); !again.Held || again.Token != first.Token {
		t.Fatalf("asked again: %+v", again)
	}
	if c := lock(b, "b", lb.ID, 0); c.Held || c.Holder != "a" || c.Token != first.Token {
		t.Fatalf("a taken lock: %+v", c)
	}

	fencingToken := api.Token{Kind: api.TokenLock, Name: "jobs", Token: first.Token}
	if _, err := b.KV.Put(ctx, &api.PutOp{Key: []byte("work"), Value: []byte("a"), Holding: []api.Token{fencingToken}}); err != nil {
		t.Fatalf("a write under a token that holds: %v", err)
	}

	var wg sync.WaitGroup
	var second api.Claim
	wg.Go(func() { second = lock(b, "b", lb.ID, 20*time.Second) })
	wait.For(t, "b waits in line", func() bool {
		c, err := a.KV.GetClaim(ctx, &api.GetClaimRequest{Kind: api.TokenLock, Name: "jobs"})
		return err == nil && len(c.Waiting) == 1 && c.Waiting[0] == "b"
	})
	if _, err := a.KV.RevokeLease(ctx, la.ID); err != nil { // the holder dies
		t.Fatal(err)
	}
	wg.Wait()
	if !second.Held || second.Token <= first.Token || second.Holder != "b" {
		t.Fatalf("the next holder: %+v after %+v", second, first)
	}

	if _, err := a.KV.Put(ctx, &api.PutOp{
		Key:     []byte("work"),
		Value:   []byte("stale"),
		Holding: []api.Token{fencingToken},
	}); !errs.Has(err, errs.StaleToken) {
		t.Fatalf("a write under a lost token: %v", err)
	}
	work := api.DeleteOp{Span: api.One([]byte("work")), Holding: []api.Token{fencingToken}}
	if _, err := a.KV.Delete(ctx, &work); !errs.Has(err, errs.StaleToken) {
		t.Fatalf("a delete under a lost token: %v", err)
	}
	if _, err := a.KV.Delete(ctx, &api.DeleteOp{Span: api.Prefix(work.Key), Holding: work.Holding}); !errs.Has(err, errs.StaleToken) {
		t.Fatalf("a delete of many under a lost token: %v", err)
	}

	fencingToken.Token = second.Token
	work.If, work.Holding = api.If(1), []api.Token{fencingToken}
	if _, err := a.KV.Delete(ctx, &work); !errs.Has(err, errs.RevisionMismatch) {
		t.Fatalf("a delete at another revision: %v", err)
	}
	work.If = api.Condition{}
	if w, err := a.KV.Delete(ctx, &work); err != nil || w.PrevRevision == 0 || w.Revision <= w.PrevRevision {
		t.Fatalf("a delete under a token that holds: %+v %v", w, err)
	}
	if _, err := a.KV.Put(ctx, &api.PutOp{Key: work.Key, Holding: []api.Token{fencingToken}}); err != nil {
		t.Fatal(err)
	}

	if _, err := a.KV.Release(ctx, &api.ReleaseRequest{
		Kind:  api.TokenLock,
		Name:  "jobs",
		Lease: lb.ID,
		Token: first.Token,
	}); !errs.Has(err, errs.NotLeader) {
		t.Fatalf("release under another token: %v", err)
	}
	if _, err := a.KV.Release(ctx, &api.ReleaseRequest{
		Kind:   api.TokenLock,
		Name:   "jobs",
		Lease:  lb.ID,
		Token:  second.Token,
		Revoke: true,
	}); err != nil {
		t.Fatal(err)
	}
	c, err := b.KV.GetClaim(ctx, &api.GetClaimRequest{Kind: api.TokenLock, Name: "jobs"})
	if err != nil || c.Token != 0 || c.Holder != "" {
		t.Fatalf("a free lock: %+v %v", c, err)
	}

	// The system's keys stay hidden.
	r, err := a.KV.Range(ctx, &api.RangeRequest{Span: api.FromKey(nil)})
	if err != nil || r.Count != 1 {
		t.Fatalf("users see %d keys: %v", r.Count, err)
	}
}

// testElectionFailover checks that a second candidate learns the leader's name and takes over when the
// leader's lease expires, and that observers on both nodes see the change.
func testElectionFailover(t *testing.T, nodes []*Node) {
	ctx := wait.Context(t)
	a, b := nodes[0].KV, nodes[len(nodes)-1].KV

	acquire := func(s *warehouse.Service, holder string) api.Claim {
		t.Helper()
		ttl := operation.Duration(3 * time.Second)
		c, err := s.Claim(ctx, &api.ClaimRequest{Kind: api.TokenElection, Name: "master", Holder: holder, TTL: &ttl, Stay: true})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}

	watch := func(s *warehouse.Service) *warehouse.Observer {
		t.Helper()
		o, err := s.WatchClaim(ctx, &api.WatchClaimRequest{Kind: api.TokenElection, Name: "master"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(o.Close)
		return o
	}

	oa, ob := watch(a), watch(b)
	first := acquire(a, "node1")
	second := acquire(b, "node2")
	if !first.Held || second.Held || second.Holder != "node1" {
		t.Fatalf("first %+v, second %+v", first, second)
	}

	began := time.Now()
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { // renew only node2's lease, so that node1's expires
		for {
			select {
			case <-stop:
				return
			case <-time.After(500 * time.Millisecond):
				_, _ = b.KeepLease(ctx, second.Lease)
			}
		}
	})
	defer wg.Wait()
	defer close(stop)

	for _, o := range []*warehouse.Observer{oa, ob} {
		for {
			c, err := o.Next(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if c.Holder == "node2" {
				if c.Token != second.Own || c.Token <= first.Token {
					t.Fatalf("the new leader: %+v", c)
				}
				break
			}
		}
	}

	if took := time.Since(began); took < 2500*time.Millisecond || took > 8*time.Second {
		t.Errorf("the next leader came after %v, want 3 to 4 s", took)
	}
}

// testDirectoryWatch checks that WatchFolder reports the existing keys and then each change.
func testDirectoryWatch(t *testing.T, nodes []*Node) {
	ctx := wait.Context(t)
	a, b := nodes[0].KV, nodes[len(nodes)-1].KV
	if _, err := a.WatchFolder(ctx, &api.WatchFolderRequest{Path: "/cfg"}); !errs.Has(err, errs.InvalidArgument) {
		t.Fatalf("a path without a slash: %v", err)
	}

	put := func(k, v string) {
		t.Helper()
		if _, err := a.Put(ctx, &api.PutOp{Key: []byte(k), Value: []byte(v)}); err != nil {
			t.Fatal(err)
		}
	}
	put("/cfg/a", "1")
	put("/cfg0", "x")

	f, err := b.WatchFolder(ctx, &api.WatchFolderRequest{Path: "/cfg/"})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	step, err := f.Next(ctx)
	if err != nil || len(step.Events) != 1 || step.Events[0].Kind != api.FolderExisting || string(step.Events[0].KV.Key) != "/cfg/a" {
		t.Fatalf("the first event: %+v %v", step, err)
	}

	put("/cfg/b", "1")
	put("/cfg/a", "2")
	if _, err := a.Delete(ctx, &api.DeleteOp{Span: api.One([]byte("/cfg/b"))}); err != nil {
		t.Fatal(err)
	}

	want := []string{"created /cfg/b", "modified /cfg/a", "deleted /cfg/b"}
	var got []string
	for len(got) < len(want) {
		if step, err = f.Next(ctx); err != nil {
			t.Fatal(err)
		}
		for _, c := range step.Events {
			got = append(got, string(c.Kind)+" "+string(c.KV.Key))
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%q, want %q", got, want)
	}
}

// testManyWatches multiplexes many watches on one reader. It covers past and future start revisions,
// filters, progress requests and compaction.
func testManyWatches(t *testing.T, nodes []*Node) {
	ctx := wait.Context(t)
	kv := nodes[len(nodes)-1].KV
	ws := kv.NewWatches()
	defer ws.Close()
	head, err := kv.Head(ctx, false /* stale */)
	if err != nil {
		t.Fatal(err)
	}

	const writes = 300
	start := head.Revision
	add := func(id int64, r api.WatchRequest) {
		t.Helper()
		r.Start, r.End = []byte("m/"), []byte("m0")
		if _, err := ws.Add(ctx, id, &r); err != nil {
			t.Fatal(err)
		}
	}

	for id := range int64(20) {
		add(id, api.WatchRequest{Now: true, Prev: id == 0})
	}
	add(100, api.WatchRequest{From: start + writes}) // a future revision
	add(101, api.WatchRequest{Now: true, NoPut: true})
	if _, err := ws.Add(ctx, 101, &api.WatchRequest{Start: []byte("m/")}); !errs.Has(err, errs.AlreadyExists) {
		t.Fatalf("an id twice: %v", err)
	}

	var wg sync.WaitGroup
	wg.Go(func() {
		for i := range writes {
			var err error
			if i%10 == 9 {
				_, err = kv.Delete(ctx, &api.DeleteOp{Span: api.One(fmt.Appendf(nil, "m/%d", (i-1)%7))})
			} else {
				_, err = kv.Put(ctx, &api.PutOp{Key: fmt.Appendf(nil, "m/%d", i%7), Value: fmt.Appendf(nil, "%d", i)})
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	defer wg.Wait()

	seen := map[int64]uint64{}
	counts := map[int64]int{}
	replayAdded := false
	for {
		step, err := ws.Next(ctx)
		if err != nil || step.Err != nil {
			t.Fatal(err, step.Err)
		}

		for i := range step.Batch.Events {
			e := &step.Batch.Events[i]
			rev := e.KV.ModRevision
			if last := seen[step.ID]; rev <= last || (step.ID < 100 && last != 0 && rev != last+1) {
				t.Fatalf("watch %d: revision %d after %d", step.ID, rev, last)
			}
			if step.ID == 0 && e.PrevRevision != 0 && (e.Prev == nil || e.Prev.ModRevision != e.PrevRevision) {
				t.Fatalf("no version before %d", rev)
			}
			if (step.ID == 101 && e.Kind != api.EventDelete) || (step.ID == 100 && rev < start+writes) {
				t.Fatalf("watch %d got %+v", step.ID, e)
			}
			seen[step.ID] = rev
			counts[step.ID]++
		}

		if len(seen) == 22 && !replayAdded {
			replayAdded = true
			add(200, api.WatchRequest{From: start + 1}) // replays all writes
		}

		complete := counts[200] == writes && counts[100] == 1
		for id := range int64(20) {
			complete = complete && counts[id] == writes
		}
		if complete {
			break
		}
	}

	checkProgress(ctx, t, ws, 101, start+writes)
	if !ws.Remove(100) || ws.Remove(100) || ws.Len() != 22 {
		t.Fatalf("after a removal there are %d watches", ws.Len())
	}

	if _, err := kv.Compact(ctx, start+writes); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "this node has the compaction", func() bool {
		st, err := kv.Status(ctx, true /* stale */)
		return err == nil && st.CompactRevision == start+writes
	})

	add(300, api.WatchRequest{From: start + 1})
	for {
		step, err := ws.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if step.Err == nil {
			continue
		}
		if rev, ok := api.CompactRevision(step.Err); step.ID != 300 || !ok || rev != start+writes {
			t.Fatalf("%+v", step)
		}
		break
	}
}

// checkProgress requests the progress of an idle watch. The revision must be at least written, the
// revision of a write that this node has acknowledged.
func checkProgress(ctx context.Context, t *testing.T, ws *warehouse.Watches, id int64, written uint64) {
	t.Helper()
	ws.Progress(id)
	for {
		step, err := ws.Next(ctx)
		if err != nil || step.Err != nil {
			t.Fatal(err, step.Err)
		}
		if step.ID != id || len(step.Batch.Events) > 0 {
			continue
		}
		if step.Batch.Revision < written {
			t.Fatalf("the progress is %d after a write at %d", step.Batch.Revision, written)
		}
		return
	}
}

// testProgressHasOwnWrites checks that a node's watch progress includes the writes that it acknowledged,
// even after compaction has removed all trace of them.
func testProgressHasOwnWrites(t *testing.T, nodes []*Node) {
	ctx := wait.Context(t)
	for _, n := range nodes {
		ws := n.KV.NewWatches()
		defer ws.Close()
		if _, err := ws.Add(ctx, 1, &api.WatchRequest{Start: []byte("quiet"), Exact: true, Now: true}); err != nil {
			t.Fatal(err)
		}

		for range 50 {
			res, err := n.KV.Put(ctx, &api.PutOp{Key: []byte("busy")})
			if err != nil {
				t.Fatal(err)
			}
			checkProgress(ctx, t, ws, 1, res.Revision)
		}

		res, err := n.KV.Delete(ctx, &api.DeleteOp{Span: api.One([]byte("busy"))})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.KV.CompactTo(ctx, res.Revision, true /* physical */); err != nil {
			t.Fatal(err)
		}
		checkProgress(ctx, t, ws, 1, res.Revision)
	}
}

// testQuotas checks that a prefix at its key quota rejects writes without affecting other prefixes. It
// also checks the per-node watch quota and the store's size limit.
func testQuotas(t *testing.T, nodes []*Node) {
	ctx := wait.Context(t)
	kv := nodes[len(nodes)-1].KV
	if err := kv.SetQuota(ctx, api.Quota{Prefix: "tenant/", MaxKeys: 3, MaxWatches: 1}); err != nil {
		t.Fatal(err)
	}

	for i := range 4 {
		_, err := kv.Put(ctx, &api.PutOp{Key: fmt.Appendf(nil, "tenant/%d", i)})
		if (i < 3) != (err == nil) || (i == 3 && !errs.Has(err, errs.QuotaExceeded)) {
			t.Fatalf("key %d: %v", i, err)
		}
	}
	if _, err := kv.Put(ctx, &api.PutOp{Key: []byte("other/1")}); err != nil {
		t.Fatal(err)
	}

	wait.For(t, "this node has the quota", func() bool {
		qs, err := kv.Quotas(ctx, true /* stale */)
		return err == nil && len(qs) == 1 && qs[0].Keys == 3
	})
	w, err := kv.Watch(ctx, &api.WatchRequest{Start: []byte("tenant/"), End: []byte("tenant0"), Now: true})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := kv.Watch(ctx, &api.WatchRequest{Start: []byte("tenant/1"), Exact: true, Now: true}); !errs.Has(err, errs.QuotaExceeded) {
		t.Fatalf("a second watch: %v", err)
	}
	w.Close()
	w, err = kv.Watch(ctx, &api.WatchRequest{Start: []byte("tenant/1"), Exact: true, Now: true})
	if err != nil {
		t.Fatalf("after the first closed: %v", err)
	}
	w.Close()

	if err := kv.SetStoreLimit(ctx, 5); !errs.Has(err, errs.InvalidArgument) {
		t.Fatalf("a limit of 5 bytes: %v", err)
	}
	if err := kv.SetStoreLimit(ctx, warehouse.MinStoreLimit); err != nil {
		t.Fatal(err)
	}

	value := make([]byte, 8<<10)
	for i := range 20 {
		if _, err = kv.Put(ctx, &api.PutOp{Key: fmt.Appendf(nil, "fill/%d", i%2), Value: value}); err != nil {
			break
		}
	}
	if !errs.Has(err, errs.QuotaExceeded) {
		t.Fatalf("the full store: %v", err)
	}
	wait.For(t, "an alarm at 80 %", func() bool {
		as, err := kv.Alarms(ctx)
		return err == nil && len(as) >= 1 && as[0].Kind == warehouse.AlarmEarly
	})

	st, err := kv.Status(ctx, false /* stale */)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := kv.CompactTo(ctx, st.Revision, true /* physical */); err != nil {
		t.Fatal(err)
	}
	if _, err := kv.Put(ctx, &api.PutOp{Key: []byte("fill/0"), Value: value}); err != nil {
		t.Fatalf("after the compaction: %v", err)
	}
}
