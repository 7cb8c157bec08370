package etcd_test

import (
	"context"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/etcdload"
)

// The nodes of a new cluster accept requests before it has an ID. They respond once it has one, with their final IDs.
func TestFirstHeadersOfANewCluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		addrs := []string{loopback.Addr(t), loopback.Addr(t), loopback.Addr(t)}
		type answer struct {
			header *pb.ResponseHeader
			err    error
		}
		first := make([]chan answer, 3)
		later := make([]*clientv3.Client, 3)
		ctx := wait.Context(t)
		for i, a := range addrs {
			n := member(t, fmt.Sprintf("n%d", i+1), a)
			for j, peer := range addrs {
				n.Config.Cluster.Peer.Peers = append(n.Config.Cluster.Peer.Peers, fmt.Sprintf("n%d=%s", j+1, peer))
			}
			first[i], later[i] = make(chan answer, 1), client(t, n.Start().App)
			go func() {
				res, err := later[i].Get(ctx, "k", clientv3.WithSerializable())
				if err != nil {
					first[i] <- answer{nil, err}
					return
				}
				first[i] <- answer{res.Header, nil}
			}()
		}

		for i := range first {
			got := <-first[i]
			if got.err != nil {
				t.Fatal(got.err)
			}
			res, err := later[i].Get(ctx, "k")
			if err != nil {
				t.Fatal(err)
			}
			if got.header.ClusterId == 0 || got.header.ClusterId != res.Header.ClusterId || got.header.MemberId != res.Header.MemberId {
				t.Errorf("node %d began as %v and is %v", i+1, got.header, res.Header)
			}
		}
	})
}

// A node that was down responds only after it has caught up, so no header has a revision below that of an
// acknowledged write.
func TestHeadersAfterNodeDowntime(t *testing.T) {
	for what, ask := range map[string]func(ctx context.Context, c *clientv3.Client) (*pb.ResponseHeader, error){
		"a lease": func(ctx context.Context, c *clientv3.Client) (*pb.ResponseHeader, error) {
			r, err := c.Grant(ctx, 60)
			if err != nil {
				return nil, err
			}
			return r.ResponseHeader, nil
		},
		"a serializable read": func(ctx context.Context, c *clientv3.Client) (*pb.ResponseHeader, error) {
			r, err := c.Get(ctx, "k", clientv3.WithSerializable())
			if err != nil {
				return nil, err
			}
			return r.Header, nil
		},
		"a watch": func(ctx context.Context, c *clientv3.Client) (*pb.ResponseHeader, error) {
			watching, stop := context.WithCancel(ctx)
			defer stop()
			r := <-c.Watch(watching, "k", clientv3.WithCreatedNotify())
			return r.Header, r.Err()
		},
	} {
		virtual.Run(t, what, func(t *testing.T) {
			g := startGroup(t, cluster.Options{})
			ctx := wait.Context(t)
			rest := etcdload.Client(t, g.addrs[g.at(g.WaitLeader())])
			away := g.Followers()[0]
			away.Kill()
			var newest int64
			for i := range 100 {
				res, err := rest.Put(ctx, "k", fmt.Sprint(i))
				if err != nil {
					t.Fatal(err)
				}
				newest = res.Header.Revision
			}

			away.Start()
			h, err := ask(ctx, etcdload.Client(t, g.addrs[g.at(away)]))
			if err != nil {
				t.Fatal(err)
			}
			if h.Revision < newest {
				t.Errorf("revision %d, and %d was acknowledged before", h.Revision, newest)
			}
		})
	}
}
