package main

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// etcdAPISide is a cluster of NekoQ or etcd, accessed through etcd's Go client.
type etcdAPISide struct {
	name    string
	clients []*clientv3.Client
	addr    string // address of the first node
	cpu     func() time.Duration
}

func dialEtcdAPI(name string, addrs []string, conns int, cpu func() time.Duration) (*etcdAPISide, error) {
	return login{}.dialEtcdAPI(name, addrs, conns, cpu)
}

func (l login) dialEtcdAPI(name string, addrs []string, conns int, cpu func() time.Duration) (*etcdAPISide, error) {
	s := &etcdAPISide{name: name, cpu: cpu, addr: addrs[0]}
	for range conns {
		c, err := clientv3.New(clientv3.Config{
			Endpoints: addrs, TLS: l.tls, Username: l.user, Password: l.password, DialTimeout: 30 * time.Second, Logger: zap.NewNop(),
		})
		if err != nil {
			s.close()
			return nil, err
		}
		s.clients = append(s.clients, c)
	}
	return s, nil
}

func (s *etcdAPISide) close() {
	for _, c := range s.clients {
		_ = c.Close()
	}
}

func (s *etcdAPISide) clientFor(worker int) *clientv3.Client { return s.clients[worker%len(s.clients)] }

func (s *etcdAPISide) sideFor(f etcdCall) side {
	return side{s.name, func(ctx context.Context, worker, n int) error { return f(ctx, s.clientFor(worker), worker, n) }, s.cpu}
}

// measureEtcdAPI compares NekoQ's etcd listener with etcd, both driven by etcd's Go client.
func (s *settings) measureEtcdAPI(ctx context.Context) error {
	for _, nodes := range s.nodes {
		if err := s.measureEtcdAPIOnCluster(ctx, nodes); err != nil {
			return fmt.Errorf("%d nodes: %w", nodes, err)
		}
	}
	return nil
}

func (s *settings) measureEtcdAPIOnCluster(ctx context.Context, nodes int) error {
	neko, err := s.startCluster(ctx, fmt.Sprintf("door%d", nodes), nodes)
	if err != nil {
		return err
	}
	defer neko.close()

	etcd, err := s.startEtcd(ctx, nodes)
	if err != nil {
		return err
	}
	defer etcd.close()

	a, err := dialEtcdAPI("nekoq", neko.etcdAddrs(), s.etcdConnections, neko.cpu)
	if err != nil {
		return err
	}
	defer a.close()
	b := &etcdAPISide{name: "etcd", clients: etcd.clients, cpu: etcd.cpu, addr: etcd.clients[0].Endpoints()[0]}

	printHeader(fmt.Sprintf("etcd API, %d node(s), 256 B values, etcd's Go client on both sides; writes synced on a majority before the response", nodes))
	if err := s.compareEtcdOps(ctx, a, b); err != nil {
		return err
	}
	if err := s.compareLimitedRanges(ctx, a, b); err != nil {
		return err
	}
	if err := s.compareKeepAlives(ctx, a, b); err != nil {
		return err
	}
	return s.compareWatches(ctx, a, b)
}

// etcdCall is an op that uses etcd's client.
type etcdCall func(ctx context.Context, c *clientv3.Client, worker, n int) error

var etcdValue = string(bytes.Repeat([]byte("v"), 256))

func etcdPut(ctx context.Context, c *clientv3.Client, worker, n int) error {
	_, err := c.Put(ctx, key(worker, n), etcdValue)
	return err
}

func etcdGet(o ...clientv3.OpOption) etcdCall {
	return func(ctx context.Context, c *clientv3.Client, worker, n int) error {
		r, err := c.Get(ctx, key(worker, n), o...)
		if err == nil && len(r.Kvs) != 1 {
			return fmt.Errorf("%d keys", len(r.Kvs))
		}
		return err
	}
}

func etcdTxn(ctx context.Context, c *clientv3.Client, worker, n int) error {
	k := key(worker, n)
	_, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Version(k), ">", 0)).Then(clientv3.OpPut(k, etcdValue)).Else(clientv3.OpGet(k)).Commit()
	return err
}

func (s *etcdAPISide) fillKeySpace(ctx context.Context) error {
	return parallelFor(ctx, 0, keySpace, func(ctx context.Context, i int) error { return etcdPut(ctx, s.clientFor(i), 0, i) })
}

func (s *settings) compareEtcdOps(ctx context.Context, a, b *etcdAPISide) error {
	for _, x := range []*etcdAPISide{a, b} {
		if err := x.fillKeySpace(ctx); err != nil {
			return err
		}
	}

	for _, x := range []struct {
		opName string
		op     etcdCall
	}{
		{"put", etcdPut},
		{"linearizable range", etcdGet()},
		{"serializable range", etcdGet(clientv3.WithSerializable())},
		{"txn with compare", etcdTxn},
	} {
		for _, clients := range s.clients {
			if err := s.compare(ctx, x.opName, clients, a.sideFor(x.op), b.sideFor(x.op)); err != nil {
				return err
			}
		}
	}
	return nil
}

// largeRangeKeys is the size of the range from which compareLimitedRanges reads the first 100 keys.
const largeRangeKeys = 100_000

func (s *settings) compareLimitedRanges(ctx context.Context, a, b *etcdAPISide) error {
	const opName = "range, 100 of 100,000 keys"
	if !s.opSelected(opName) {
		return nil
	}

	for _, x := range []*etcdAPISide{a, b} {
		err := parallelFor(ctx, 0, largeRangeKeys, func(ctx context.Context, i int) error {
			_, err := x.clientFor(i).Put(ctx, fmt.Sprintf("many/%08d", i), etcdValue)
			return err
		})
		if err != nil {
			return err
		}
	}

	read := func(ctx context.Context, c *clientv3.Client, _, _ int) error {
		r, err := c.Get(ctx, "many/", clientv3.WithPrefix(), clientv3.WithLimit(100))
		if err == nil && (len(r.Kvs) != 100 || r.Count != largeRangeKeys) {
			return fmt.Errorf("%d keys of %d", len(r.Kvs), r.Count)
		}
		return err
	}
	for _, clients := range s.clients {
		if err := s.compare(ctx, opName, min(clients, 64), a.sideFor(read), b.sideFor(read)); err != nil {
			return err
		}
		if clients >= 64 {
			break
		}
	}
	return nil
}

// compareKeepAlives measures lease keep-alives, with one lease and one stream per client.
func (s *settings) compareKeepAlives(ctx context.Context, a, b *etcdAPISide) error {
	for _, clients := range s.clients {
		clients = min(clients, 256)
		var sides []side
		for _, x := range []*etcdAPISide{a, b} {
			conn, err := grpc.NewClient("passthrough:///"+trimScheme(x.addr), grpc.WithTransportCredentials(insecure.NewCredentials()))
			if err != nil {
				return err
			}
			defer conn.Close()

			ids, streams := make([]int64, clients), make([]pb.Lease_LeaseKeepAliveClient, clients)
			for i := range clients {
				l, err := x.clients[0].Grant(ctx, 600)
				if err != nil {
					return err
				}
				ids[i] = int64(l.ID)
				if streams[i], err = pb.NewLeaseClient(conn).LeaseKeepAlive(ctx); err != nil {
					return err
				}
			}

			sides = append(sides, side{x.name, func(_ context.Context, worker, _ int) error {
				if err := streams[worker].Send(&pb.LeaseKeepAliveRequest{ID: ids[worker]}); err != nil {
					return err
				}
				r, err := streams[worker].Recv()
				if err == nil && r.TTL != 600 {
					return fmt.Errorf("TTL %d", r.TTL)
				}
				return err
			}, x.cpu})
		}

		if err := s.compare(ctx, "lease keep-alive", clients, sides[0], sides[1]); err != nil {
			return err
		}
	}
	return nil
}

func trimScheme(addr string) string {
	if len(addr) > 7 && addr[:7] == "http://" {
		return addr[7:]
	}
	return addr
}

// compareWatches opens many watches of one key on one connection, and measures the time from a put until
// all have received its event.
func (s *settings) compareWatches(ctx context.Context, a, b *etcdAPISide) error {
	for _, watchers := range []int{1, 100, 10_000} {
		opName := fmt.Sprintf("put seen by %d watchers", watchers)
		if !s.opSelected(opName) {
			continue
		}

		var sides []side
		for _, x := range []*etcdAPISide{a, b} {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			f, err := newFanOut(ctx, x, watchers)
			if err != nil {
				return err
			}
			sides = append(sides, side{x.name, f.putAndWait, x.cpu})
		}

		if err := s.compare(ctx, opName, 1, sides[0], sides[1]); err != nil {
			return err
		}
	}
	return nil
}

// fanOut is a set of watches of one key that share a gRPC stream.
type fanOut struct {
	c         *clientv3.Client
	stream    pb.Watch_WatchClient
	watchers  int
	delivered chan struct{}
	mu        sync.Mutex
	err       error
}

func newFanOut(ctx context.Context, x *etcdAPISide, n int) (*fanOut, error) {
	conn, err := grpc.NewClient("passthrough:///"+trimScheme(x.addr), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	f := &fanOut{c: x.clients[0], watchers: n, delivered: make(chan struct{}, 1)}
	if f.stream, err = pb.NewWatchClient(conn).Watch(ctx); err != nil {
		return nil, err
	}

	go func() {
		for range n {
			_ = f.stream.Send(&pb.WatchRequest{
				RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("fan")}},
			})
		}
	}()
	for range n {
		if _, err := f.stream.Recv(); err != nil {
			return nil, err
		}
	}

	go f.read()
	return f, nil
}

func (f *fanOut) read() {
	for got := 0; ; {
		r, err := f.stream.Recv()
		if err != nil {
			f.mu.Lock()
			f.err = err
			f.mu.Unlock()
			close(f.delivered)
			return
		}
		if got += len(r.Events); got >= f.watchers {
			got -= f.watchers
			f.delivered <- struct{}{}
		}
	}
}

func (f *fanOut) putAndWait(ctx context.Context, _, _ int) error {
	if _, err := f.c.Put(ctx, "fan", "v"); err != nil {
		return err
	}
	select {
	case _, ok := <-f.delivered:
		if !ok {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.err
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
