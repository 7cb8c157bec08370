package etcd_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/services/testkit/virtual"
	"nekoq/warehouse/etcd/electionpb"
	"nekoq/warehouse/etcd/lockpb"
)

func TestIdleWaitsEndWithTheirAccess(t *testing.T) {
	for _, loss := range []string{"role", "user"} {
		virtual.Run(t, loss, func(t *testing.T) {
			root, alice := guarded(t, node(t))
			ctx, must, conn, name := t.Context(), succeeds(t), alice.ActiveConnection(), []byte("alice/queue")
			must(root.Put(ctx, "alice/queue/first", ""))

			ended := make(chan string, 5)
			start := func(what string, wait func() error) {
				go func() {
					if err := wait(); err != nil {
						ended <- what
					}
				}()
			}
			start("watch", func() error {
				<-alice.Watch(ctx, "alice/quiet") // the client closes it without an error
				return io.EOF
			})
			start("lock", func() error {
				_, err := lockpb.NewLockClient(conn).Lock(ctx, &lockpb.LockRequest{Name: name})
				return err
			})
			start("campaign", func() error {
				_, err := electionpb.NewElectionClient(conn).Campaign(ctx, &electionpb.CampaignRequest{Name: name})
				return err
			})
			observer, err := electionpb.NewElectionClient(conn).Observe(ctx, &electionpb.LeaderRequest{Name: name})
			require.NoError(t, err)
			must(observer.Recv())
			start("observe", func() error { _, err := observer.Recv(); return err })
			want := []string{"watch", "lock", "campaign", "observe"}

			time.Sleep(time.Second)
			must(root.RoleAdd(ctx, "unrelated"))
			time.Sleep(time.Second)
			require.Empty(t, ended)

			if loss == "role" {
				must(root.UserRevokeRole(ctx, "alice", "own"))
			} else {
				beats, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
				require.NoError(t, err)
				require.NoError(t, beats.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
				must(beats.Recv())
				start("keep-alive", func() error { _, err := beats.Recv(); return err })
				want = append(want, "keep-alive")
				must(root.UserDelete(ctx, "alice"))
			}
			time.Sleep(time.Second)

			var got []string
			for range len(ended) {
				got = append(got, <-ended)
			}
			require.ElementsMatch(t, want, got)
			queue, err := root.Get(ctx, "alice/queue/", clientv3.WithPrefix())
			require.NoError(t, err)
			require.Len(t, queue.Kvs, 1, "the waiters were withdrawn")
		})
	}
}
