package etcd_test

import (
	"context"
	"encoding/base64"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	sdk "nekoq/client"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
	"nekoq/warehouse/etcd/electionpb"
)

// nativeAs connects to the client port.
func nativeAs(t *testing.T, n *server.App, token string) *sdk.Client {
	return nodes.Connect(t, sdk.Config{
		Endpoints: []string{"in-process"}, Token: token,
		Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return n.Dial(ctx) },
	})
}

func callNative[Q, A any](t *testing.T, c *sdk.Client, o *operation.Call[Q, A], q *Q) *A {
	t.Helper()
	a, err := sdk.Call(t.Context(), c, o, q)
	require.NoError(t, err)
	return a
}

// enableAuthOnClientPort enables authentication through the client port. The password of root is "secret".
func enableAuthOnClientPort(t *testing.T, n *server.App) (root *sdk.Client) {
	callNative(t, nativeAs(t, n, ""), &access.Enable, &access.EnableRequest{Password: "secret"})
	return nativeAs(t, n, "Basic "+base64.StdEncoding.EncodeToString([]byte("root:secret")))
}

func showToken(t *testing.T, token string) context.Context {
	return metadata.AppendToOutgoingContext(wait.Context(t), rpctypes.TokenFieldNameSwagger, token)
}

// openWatch returns a stream that watches a key, and its first response.
func openWatch(t *testing.T, c *clientv3.Client, token, key string) (pb.Watch_WatchClient, *pb.WatchResponse) {
	stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(showToken(t, token))
	require.NoError(t, err)
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
	require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: create}))

	first, err := stream.Recv()
	require.NoError(t, err)
	return stream, first
}

func TestDenialsOfDeleteAndWatch(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := node(t)
		rules := []string{"allow * *", "deny delete,watch key/kept/*"}
		token := callNative(t, enableAuthOnClientPort(t, n), &access.CreateToken, &access.CreateTokenRequest{Rules: rules}).Text
		c, ctx, must, denied := client(t, n), showToken(t, token), succeeds(t), rpctypes.ErrPermissionDenied

		must(c.Put(ctx, "kept/a", ""))
		must(c.Get(ctx, "kept/a"))
		must(c.Delete(ctx, "other"))
		_, err := c.Delete(ctx, "k", clientv3.WithPrefix())
		wants(t, "delete", err, denied)
		_, err = c.Txn(ctx).Then(clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpDelete("kept/a")}, nil)).Commit()
		wants(t, "nested delete", err, denied)
		_, first := openWatch(t, c, token, "kept/a")
		require.Contains(t, first.CancelReason, "permission denied")

		lease, err := c.Grant(ctx, 60)
		require.NoError(t, err)
		must(c.Put(ctx, "other", "", clientv3.WithLease(lease.ID)))
		_, err = c.Put(ctx, "kept/a", "", clientv3.WithLease(lease.ID))
		wants(t, "put with a lease", err, denied)
		_, err = nativeAs(t, n, token).KV().Put(ctx, "kept/a", nil, sdk.WithTTL(time.Minute))
		require.Equal(t, errs.Forbidden, errs.CodeOf(err))

		root := clientAs(t, "root", "secret", n)
		must(root.Put(t.Context(), "kept/a", "", clientv3.WithLease(lease.ID)))
		_, err = c.Revoke(ctx, lease.ID)
		wants(t, "revocation", err, denied)
		must(root.Delete(t.Context(), "kept/a"))
		must(c.Revoke(ctx, lease.ID))
	})
}

// aheadClock is the system's clock with a time of day that can be put forward.
type aheadClock struct {
	clock.Clock
	by atomic.Int64
}

func (c *aheadClock) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.by.Load())) }

func TestStreamsEndWithTheirToken(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ahead := &aheadClock{Clock: clock.System()}
		n := nodeWith(t, server.Deps{Clock: ahead})
		root, c, must := enableAuthOnClientPort(t, n), client(t, n), succeeds(t)
		endsAfter := func(what, token string, end func()) {
			stream, first := openWatch(t, c, token, "k")
			require.False(t, first.Canceled, what)
			end()
			must(root.KV().Put(t.Context(), "k", nil))
			_, err := stream.Recv()
			wants(t, what, err, rpctypes.ErrGRPCInvalidAuthToken)
		}

		// These streams have nothing to deliver when their token ends.
		must(root.KV().Put(t.Context(), "election/1", nil))
		token := callNative(t, root, &access.CreateToken, &access.CreateTokenRequest{})
		quiet, _ := openWatch(t, c, token.Text, "quiet")
		observer, err := electionpb.NewElectionClient(c.ActiveConnection()).Observe(showToken(t, token.Text), &electionpb.LeaderRequest{Name: []byte("election")})
		require.NoError(t, err)
		must(observer.Recv())
		beats, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(showToken(t, token.Text))
		require.NoError(t, err)
		require.NoError(t, beats.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		must(beats.Recv())

		login, err := c.Authenticate(t.Context(), "root", "secret")
		require.NoError(t, err)
		lasting, _ := openWatch(t, c, login.Token, "later")

		later := func() { ahead.by.Add(int64(3 * time.Hour)) }
		jwt := func() string { return callNative(t, root, &access.GetAccessToken, &access.AccessTokenRequest{}).Text }
		endsAfter("revoked", token.Text, func() { callNative(t, root, &access.DeleteToken, &access.TokenRequest{ID: token.ID}) })
		endsAfter("expired", callNative(t, root, &access.CreateToken, &access.CreateTokenRequest{TTL: operation.Duration(time.Hour)}).Text, later)
		endsAfter("expired JWT", jwt(), later)

		_, err = quiet.Recv()
		wants(t, "quiet watch", err, rpctypes.ErrGRPCInvalidAuthToken)
		_, err = observer.Recv()
		wants(t, "observer", err, rpctypes.ErrGRPCInvalidAuthToken)
		_, err = beats.Recv()
		wants(t, "keep-alives", err, rpctypes.ErrGRPCInvalidAuthToken)

		must(root.KV().Put(t.Context(), "later", nil))
		got, err := lasting.Recv()
		require.NoError(t, err)
		require.Len(t, got.Events, 1, "a watch outlives etcd's own token")

		endsAfter("JWT of a stolen key", jwt(), func() { callNative(t, root, &access.RotateSigningKey, &access.RotateRequest{Now: true}) })
		_, err = lasting.Recv()
		require.ErrorContains(t, err, "a key rotation invalidated the token")
	})
}

func TestPasswordClientsSurviveKeyRotation(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := node(t)
		root, must := enableAuthOnClientPort(t, n), succeeds(t)
		c := clientAs(t, "root", "secret", n)
		events := c.Watch(wait.Context(t), "k", clientv3.WithCreatedNotify())
		require.True(t, (<-events).Created)

		callNative(t, root, &access.RotateSigningKey, &access.RotateRequest{Now: true})
		must(root.KV().Put(t.Context(), "k", nil))
		got := <-events
		require.NoError(t, got.Err())
		require.Len(t, got.Events, 1)
		must(c.Get(t.Context(), "k"))
	})
}

func TestUsedTokenEndsWithItsSigningKey(t *testing.T) {
	n := node(t)
	root, kv := enableAuthOnClientPort(t, n), pb.NewKVClient(wire(t, n.EtcdAddr().String()))
	login, err := client(t, n).Authenticate(t.Context(), "root", "secret")
	require.NoError(t, err)
	ctx, put := showToken(t, login.Token), &pb.PutRequest{Key: []byte("k")}
	succeeds(t)(kv.Put(ctx, put))

	callNative(t, root, &access.RotateSigningKey, &access.RotateRequest{Now: true})
	_, err = kv.Put(ctx, put)
	wants(t, "put", err, rpctypes.ErrGRPCInvalidAuthToken)
}

func TestServiceAccountsLogIn(t *testing.T) {
	n := node(t)
	root, c := enableAuthOnClientPort(t, n), client(t, n)
	callNative(t, root, &access.SetAccount, &access.SetAccountRequest{Service: "orders", Roles: &[]string{"system:reader"}})
	key := callNative(t, root, &access.CreateKey, &access.CreateKeyRequest{Service: "orders"})

	_, err := c.Authenticate(t.Context(), key.ID, "wrong")
	wants(t, "a wrong secret", err, rpctypes.ErrAuthFailed)
	login, err := c.Authenticate(t.Context(), key.ID, key.Secret)
	require.NoError(t, err)
	_, err = c.Put(showToken(t, login.Token), "k", "")
	wants(t, "beyond its role", err, rpctypes.ErrPermissionDenied)
	watch, first := openWatch(t, c, login.Token, "k")
	require.False(t, first.Canceled)

	callNative(t, root, &access.DeleteKey, &access.KeyRequest{Service: "orders", Key: key.ID})
	succeeds(t)(root.KV().Put(t.Context(), "k", nil))
	_, err = watch.Recv()
	wants(t, "its watch", err, rpctypes.ErrGRPCInvalidAuthToken)
	_, first = openWatch(t, c, login.Token, "k")
	require.Contains(t, first.CancelReason, "invalid auth token")
}

func TestConcurrentIdenticalLogins(t *testing.T) {
	n := node(t)
	enableAuthOnClientPort(t, n)
	authClient := pb.NewAuthClient(client(t, n).ActiveConnection())

	results := make(chan error, 100)
	for range cap(results) {
		go func() {
			_, err := authClient.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root", Password: "secret"})
			results <- err
		}()
	}
	for range cap(results) {
		require.NoError(t, <-results)
	}
}

func TestSnapshotWarnsOfLostPasswords(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = log.Close() })
	n := nodeWith(t, server.Deps{Logger: slog.New(slog.NewTextHandler(log, nil))})
	enableAuthOnClientPort(t, n)
	warningsAfterSave := func() int {
		succeeds(t)(whole(clientAs(t, "root", "secret", n).Snapshot(t.Context())))
		text, err := os.ReadFile(log.Name())
		require.NoError(t, err)
		return strings.Count(string(text), "users=[root]")
	}

	require.Equal(t, 1, warningsAfterSave())
	succeeds(t)(clientAs(t, "root", "secret", n).UserChangePassword(t.Context(), "root", "secret"))
	require.Equal(t, 1, warningsAfterSave(), "the advice helps")
}

func TestBuiltInRolesAreFound(t *testing.T) {
	n := node(t)
	enableAuthOnClientPort(t, n)
	root := clientAs(t, "root", "secret", n)

	role, err := root.RoleGet(t.Context(), "root")
	require.NoError(t, err)
	require.Len(t, role.Perm, 1)
	succeeds(t)(root.RoleGet(t.Context(), "system:reader"))
	list, err := root.RoleList(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"root"}, list.Roles)
}
