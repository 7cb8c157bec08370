// Package etcdload runs a workload against a cluster's etcd API with etcd's own Go client, while a test
// injects faults. The workload has conditional writes, locks of the client library and of the Lock
// service, elections with fenced writes, leases, several kinds of watches on every node, and continuous
// compaction. Afterwards, package history checks all responses.
//
// A Load is driven by the test's goroutine. Only tests import it.
package etcdload

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"nekoq/services/testkit/history"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
)

// Options configures Start.
type Options struct {
	// Endpoints has the address of each node's etcd listener.
	Endpoints []string
	// Late is how much faults may delay the expiry of a lease.
	Late time.Duration
	// TLS, User and Password are for a secure cluster.
	TLS            *tls.Config
	User, Password string
}

const (
	opTimeout  = 3 * time.Second      // an operation that takes longer has an unknown outcome
	opInterval = 8 * time.Millisecond // between two operations of a worker
)

// Load is a running workload and its recorded histories.
type Load struct {
	tb            testing.TB
	opts          Options
	nodeClients   []*clientv3.Client // one for each node
	clusterClient *clientv3.Client   // connects to all nodes

	versions  *history.Versions
	fences    *history.Fences
	leases    *history.Leases
	reference *watcher // watches all keys; compaction never overtakes it
	watchers  []*watcher

	// epoch is part of the key names. Progress increments it after each fault, so that few writes with an
	// unknown outcome accumulate on one key.
	epoch            atomic.Int64
	written          []atomic.Int64 // successful writes by node
	acquisitions     atomic.Int64   // locks acquired and elections won
	expiredLeases    atomic.Int64   // abandoned leases that were seen to expire
	compactedWatches atomic.Int64   // watches that ended because of compaction

	stop     chan struct{}
	ctx      context.Context // for the watches; ends when they have caught up
	cancel   context.CancelFunc
	workers  sync.WaitGroup
	watching sync.WaitGroup

	mu    sync.Mutex
	pairs []history.Event // the acknowledged writes of putPair
}

// Start starts all clients.
func Start(tb testing.TB, o Options) *Load {
	tb.Helper()
	l := &Load{
		tb: tb, opts: o, versions: history.NewVersions(), fences: history.NewFences(), leases: history.NewLeases(),
		written: make([]atomic.Int64, len(o.Endpoints)), stop: make(chan struct{}),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())

	for _, e := range o.Endpoints {
		l.nodeClients = append(l.nodeClients, o.client(tb, e))
	}
	l.clusterClient = o.client(tb, o.Endpoints...)
	// If the test fails before Finish, the workers must stop before their clients are closed.
	tb.Cleanup(func() { l.stopWorkers(); l.cancel(); l.watching.Wait() })

	l.startWatches()
	for i, c := range l.nodeClients {
		l.workers.Go(func() { l.runKeyWorker(2*i, i, c) })
		l.workers.Go(func() { l.runKeyWorker(2*i+1, i, c) })
		l.workers.Go(func() { l.runLockWorker(10+i, c, mutex) })
		l.workers.Go(func() { l.runLockWorker(20+i, c, lockService) })
		l.workers.Go(func() { l.runLockWorker(30+i, c, election) })
		l.workers.Go(func() { l.pollLeader(40+i, c) })
		l.workers.Go(func() { l.watchPastRevisions(i, c) })
	}
	l.workers.Go(l.keepLeaseAlive)
	l.workers.Go(l.abandonLeases)
	l.workers.Go(l.compact)
	return l
}

// Client returns an etcd client for the endpoints, which is closed when the test ends.
func Client(tb testing.TB, endpoints ...string) *clientv3.Client {
	tb.Helper()
	return Options{}.client(tb, endpoints...)
}

func (o Options) client(tb testing.TB, endpoints ...string) *clientv3.Client {
	tb.Helper()
	c, err := clientv3.New(clientv3.Config{
		TLS: o.TLS, Username: o.User, Password: o.Password,
		Endpoints: endpoints, DialTimeout: wait.Timeout, Logger: zap.NewNop(),
		DialOptions:       []grpc.DialOption{grpc.WithContextDialer(loopback.For(tb).Dial)},
		DialKeepAliveTime: 5 * time.Second, DialKeepAliveTimeout: 5 * time.Second,
	})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = c.Close() })
	return c
}

func (l *Load) stopWorkers() {
	select {
	case <-l.stop:
	default:
		close(l.stop)
	}
	l.workers.Wait()
}

// waitTick waits for the next tick. It returns false if the load has stopped.
func (l *Load) waitTick(t *time.Ticker) bool {
	select {
	case <-l.stop:
		return false
	case <-t.C:
	}
	select {
	case <-l.stop:
		return false
	default:
		return true
	}
}

// Progress waits until more writes have succeeded through every node, and more locks have been acquired.
// It then switches to new keys.
func (l *Load) Progress() {
	l.tb.Helper()
	want := make([]int64, len(l.written))
	for i := range want {
		want[i] = l.written[i].Load() + 10
	}
	wantAcquisitions := l.acquisitions.Load() + 2
	wait.NoError(l.tb, "clients of every node get further", func() error {
		for i := range want {
			if n := l.written[i].Load(); n < want[i] {
				return fmt.Errorf("%d more writes wanted through node %d", want[i]-n, i+1)
			}
		}
		if n := l.acquisitions.Load(); n < wantAcquisitions {
			return fmt.Errorf("%d more tenures of locks wanted", wantAcquisitions-n)
		}
		return nil
	})
	l.epoch.Add(1)
}

// hadNoEffect reports whether err means that the write was rejected before it was proposed.
func hadNoEffect(err error) bool { return errors.Is(err, rpctypes.ErrNoLeader) }

// runKeyWorker reads and writes keys through one node until the load stops.
func (l *Load) runKeyWorker(client, node int, c *clientv3.Client) {
	rnd := rand.New(rand.NewPCG(uint64(client), 1))
	tick := time.NewTicker(opInterval)
	defer tick.Stop()

	seen := map[string]uint64{} // the last mod revision that this client saw for each key
	for i := 0; l.waitTick(tick); i++ {
		key := fmt.Sprintf("v/%03d/%d", l.epoch.Load(), rnd.IntN(3))
		value := fmt.Sprintf("%d-%d", client, i)

		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		wrote := false
		switch n := rnd.IntN(16); {
		case n < 6:
			l.get(ctx, c, client, key, seen)
		case n < 9:
			wrote = l.put(ctx, c, client, key, value, seen)
		case n < 10:
			l.remove(ctx, c, client, key)
		case n < 14:
			wrote = l.putIf(ctx, c, client, key, value, seen)
		case n < 15:
			l.removeIf(ctx, c, client, key, seen)
		default:
			wrote = l.putPair(ctx, c, value)
		}
		cancel()
		if wrote {
			l.written[node].Add(1)
		}
	}
}

func (l *Load) get(ctx context.Context, c *clientv3.Client, client int, key string, seen map[string]uint64) {
	op := l.versions.Get(client, key)
	resp, err := c.Get(ctx, key)
	switch {
	case err != nil:
		op.Drop()
	case len(resp.Kvs) == 0:
		op.Missing()
		seen[key] = 0
	default:
		kv := resp.Kvs[0]
		op.Read(string(kv.Value), uint64(kv.ModRevision))
		seen[key] = uint64(kv.ModRevision)
	}
}

// recordFailure drops a failed write, or records its outcome as unknown.
func recordFailure(op *history.VersionOp, err error) {
	if hadNoEffect(err) {
		op.Drop()
	} else {
		op.Unknown()
	}
}

func (l *Load) put(ctx context.Context, c *clientv3.Client, client int, key, value string, seen map[string]uint64) bool {
	op := l.versions.Put(client, key, value)
	resp, err := c.Put(ctx, key, value)
	if err != nil {
		recordFailure(op, err)
		return false
	}
	op.OK(uint64(resp.Header.Revision))
	seen[key] = uint64(resp.Header.Revision)
	return true
}

func (l *Load) remove(ctx context.Context, c *clientv3.Client, client int, key string) {
	op := l.versions.Delete(client, key)
	resp, err := c.Delete(ctx, key)
	switch {
	case err != nil:
		recordFailure(op, err)
	case resp.Deleted == 0:
		op.Missing()
	default:
		op.OK(uint64(resp.Header.Revision))
	}
}

func (l *Load) putIf(ctx context.Context, c *clientv3.Client, client int, key, value string, seen map[string]uint64) bool {
	rev := seen[key]
	op := l.versions.PutIf(client, key, value, rev)
	resp, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", int64(rev))).Then(clientv3.OpPut(key, value)).Commit()
	switch {
	case err != nil:
		recordFailure(op, err)
		return false
	case !resp.Succeeded:
		op.Mismatch()
		return false
	}
	op.OK(uint64(resp.Header.Revision))
	seen[key] = uint64(resp.Header.Revision)
	return true
}

func (l *Load) removeIf(ctx context.Context, c *clientv3.Client, client int, key string, seen map[string]uint64) {
	rev := seen[key]
	if rev == 0 {
		return
	}
	op := l.versions.DeleteIf(client, key, rev)
	resp, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", int64(rev))).Then(clientv3.OpDelete(key)).Commit()
	switch {
	case err != nil:
		recordFailure(op, err)
	case !resp.Succeeded:
		op.Mismatch()
	default:
		op.OK(uint64(resp.Header.Revision))
	}
}

// putPair writes two keys in one transaction. The suffix of each key is its position within the revision;
// see toEvent.
func (l *Load) putPair(ctx context.Context, c *clientv3.Client, value string) bool {
	key := fmt.Sprintf("v/%03d/pair", l.epoch.Load())
	resp, err := c.Txn(ctx).Then(clientv3.OpPut(key+"#0", value), clientv3.OpPut(key+"#1", value)).Commit()
	if err != nil {
		return false
	}
	rev := uint64(resp.Header.Revision)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pairs = append(l.pairs, history.Event{Key: key + "#0", Value: value, Revision: rev},
		history.Event{Key: key + "#1", Value: value, Revision: rev, Sub: 1})
	return true
}

// compact repeatedly compacts up to ten revisions behind the reference watcher, so that compaction
// overtakes slower watchers.
func (l *Load) compact() {
	tick := time.NewTicker(40 * time.Millisecond)
	defer tick.Stop()
	last := uint64(0)
	for i := 0; l.waitTick(tick); i++ {
		rev := l.reference.At()
		if rev < last+20 {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		var opts []clientv3.CompactOption
		if i%8 == 0 {
			opts = append(opts, clientv3.WithCompactPhysical())
		}
		if _, err := l.nodeClients[i%len(l.nodeClients)].Compact(ctx, int64(rev-10), opts...); err == nil {
			last = rev
		}
		cancel()
	}
}
