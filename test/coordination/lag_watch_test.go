package coordination

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"nekoq/naming"
	namingapi "nekoq/naming/api"
	"nekoq/server"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// stall makes a follower of c fall behind, although it keeps its leader.
func stall(t *testing.T, c *nodes.Cluster, n *nodes.Node) (resume func()) {
	resume = n.Disk.Stall()
	_, err := c.Client(c.Leader()).KV().Put(t.Context(), "other", nil)
	require.NoError(t, err)
	return resume
}

func TestRESTWatchesOfANodeThatIsBehind(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		n := c.Followers()[0]
		const path = "/v1/naming/services/web/instances"
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.URL(path), nil)
		require.NoError(t, err)
		req.Header.Set("Accept", "text/event-stream")
		stream, err := loopback.Client(t).Do(req)
		require.NoError(t, err)
		defer stream.Body.Close()
		list, err := server.Find[*naming.Service](n.App).Query(t.Context(), &namingapi.QueryRequest{Service: "web"})
		require.NoError(t, err)

		// The first poll ends when the node falls behind, and the second begins after that.
		defer stall(t, c, n)()
		for range 2 {
			began := time.Now()
			res := getFrom(t, n, fmt.Sprintf("%s?wait=5m&index=%d", path, list.Index))
			require.Equal(t, http.StatusOK, res.StatusCode)
			require.Equal(t, "true", res.Header.Get("Nekoq-Behind"))
			require.InDelta(t, 5, time.Since(began).Seconds(), 2)
		}

		lines := bufio.NewScanner(stream.Body)
		for lines.Text() != ": behind" {
			require.True(t, lines.Scan(), "the stream has ended")
		}
	})
}

func TestKeyWatchesOfANodeThatIsBehind(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const interval = 10 * time.Second // longer than it takes to fall behind
		c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
			n.Config.Etcd.Listen = loopback.Addr(t)
			n.Config.Etcd.WatchProgressInterval = interval
			n.Config.Warehouse.WatchProgress = interval
		}})
		ctx, n := t.Context(), c.Followers()[0]

		native, err := server.Find[*warehouse.Service](n.App).Watch(ctx, &api.WatchRequest{Start: []byte("a"), Exact: true, Now: true})
		require.NoError(t, err)
		defer native.Close()
		conn, err := grpc.NewClient("passthrough:///"+n.Config.Etcd.Listen,
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(loopback.For(t).Dial))
		require.NoError(t, err)
		defer conn.Close()
		needsLeader := metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
		strict := watchEtcd(needsLeader, t, conn)
		patient := watchEtcd(ctx, t, conn)
		progress := make(chan error, 1)
		go func() {
			_, err := patient.Recv()
			progress <- err
		}()

		// No watch reports progress.
		resume := stall(t, c, n)
		defer resume()
		waitCtx, cancel := context.WithTimeout(ctx, 3*interval)
		defer cancel()
		_, err = native.Next(waitCtx)
		require.Error(t, err)
		require.Error(t, waitCtx.Err())
		require.Empty(t, progress)

		// The node has a leader, but does not satisfy require-leader.
		require.False(t, lagOf(t, n).Leaderless)
		_, err = strict.Recv()
		require.ErrorIs(t, err, rpctypes.ErrGRPCNoLeader)
		read := &pb.RangeRequest{Key: []byte("a"), Serializable: true}
		_, err = pb.NewKVClient(conn).Range(needsLeader, read)
		require.ErrorIs(t, err, rpctypes.ErrGRPCNoLeader)
		_, err = pb.NewKVClient(conn).Range(ctx, read)
		require.NoError(t, err)

		resume()
		require.NoError(t, <-progress)
		batch, err := native.Next(ctx)
		require.NoError(t, err)
		require.Empty(t, batch.Events)
	})
}

// watchEtcd watches the key a with progress notifications.
func watchEtcd(ctx context.Context, t *testing.T, conn *grpc.ClientConn) pb.Watch_WatchClient {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	require.NoError(t, err)
	create := &pb.WatchCreateRequest{Key: []byte("a"), ProgressNotify: true}
	require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	created, err := stream.Recv()
	require.NoError(t, err)
	require.True(t, created.Created)
	return stream
}
