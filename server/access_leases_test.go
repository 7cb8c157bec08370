package server_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/auth/authtest"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	keys "nekoq/warehouse/api"
)

// etcdWith connects to the etcd listener with a token, or without credentials.
func (n *shopNode) etcdWith(token string) *clientv3.Client {
	dialer := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return n.app.DialEtcd(ctx) })
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"in-process"}, Token: token, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{dialer},
	})
	require.NoError(n, err)
	n.Cleanup(func() { _ = c.Close() })
	return c
}

// tokenFor creates a user with the rules, or replaces them, and returns a token of that user.
func (n *shopNode) tokenFor(user string, rules ...string) string {
	asRoot(n, &api.SetRole, &api.SetRoleRequest{Role: user, Rules: rules})
	asRoot(n, &api.SetUser, &api.SetUserRequest{User: user, Roles: &[]string{user}})
	return asRoot(n, &api.CreateToken, &api.CreateTokenRequest{User: user}).Text
}

// leaseUser uses leases through one listener. Its functions report whether the request was allowed.
type leaseUser struct {
	grant         func() uint64
	attach        func(id uint64, key string) bool
	renew, revoke func(id uint64) bool
}

func nativeLeaseUser(n *shopNode, token string) leaseUser {
	c := n.as(token)
	allowed := func(code errs.Code) bool {
		require.Contains(n, []errs.Code{"", errs.Forbidden}, code)
		return code == ""
	}
	return leaseUser{
		grant: func() uint64 {
			return call(n, c, &keys.GrantLease, &keys.GrantRequest{TTL: operation.Duration(time.Hour)}).ID
		},
		attach: func(id uint64, key string) bool {
			return allowed(errorCodeOf(n, c, &keys.Put, &keys.PutOp{Key: []byte(key), Lease: id}))
		},
		renew:  func(id uint64) bool { return allowed(errorCodeOf(n, c, &keys.KeepLease, &keys.LeaseRequest{ID: id})) },
		revoke: func(id uint64) bool { return allowed(errorCodeOf(n, c, &keys.RevokeLease, &keys.LeaseRequest{ID: id})) },
	}
}

func etcdLeaseUser(n *shopNode, token string) leaseUser {
	c, ctx := n.etcdWith(token), n.Context()
	allowed := func(_ any, err error) bool {
		require.Contains(n, []error{nil, rpctypes.ErrPermissionDenied}, err)
		return err == nil
	}
	return leaseUser{
		grant: func() uint64 {
			l, err := c.Grant(ctx, 3600)
			require.NoError(n, err)
			return uint64(l.ID)
		},
		attach: func(id uint64, key string) bool {
			return allowed(c.Put(ctx, key, "", clientv3.WithLease(clientv3.LeaseID(id))))
		},
		renew:  func(id uint64) bool { return allowed(c.KeepAliveOnce(ctx, clientv3.LeaseID(id))) },
		revoke: func(id uint64) bool { return allowed(c.Revoke(ctx, clientv3.LeaseID(id))) },
	}
}

func TestLeasesBelongToTheirHolders(t *testing.T) {
	for listener, connect := range map[string]func(*shopNode, string) leaseUser{"native": nativeLeaseUser, "etcd": etcdLeaseUser} {
		t.Run(listener, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				n := newShopNode(t)
				annToken := n.tokenFor("ann", "allow write lease", "allow write key/ann/*", "allow write lock")
				bobToken := n.tokenFor("bob", "allow write lease", "allow write key/bob/*", "allow read key")
				ann, bob := connect(n, annToken), connect(n, bobToken)
				writer := connect(n, n.tokenFor("writer", "allow write lease", "allow write key", "deny * lock"))
				admin := connect(n, n.tokenFor("admin", "allow write,admin lease"))

				empty := ann.grant()
				assert.False(t, bob.renew(empty) || bob.revoke(empty), "another user controls an empty lease")
				assert.True(t, ann.renew(empty) && admin.renew(empty) && admin.revoke(empty))

				taken := ann.grant()
				require.True(t, bob.attach(taken, "bob/a"))
				assert.False(t, bob.renew(taken) || bob.revoke(taken), "attaching a key takes the lease over")
				assert.True(t, ann.renew(taken) && ann.attach(taken, "ann/a"), "another user's key blocks the holder")
				call(n, n.as(bobToken), &keys.Copy, &keys.CopyRequest{From: []byte("ann/a"), To: []byte("bob/copy")})
				assert.True(t, ann.renew(taken), "another user's copy blocks the holder")
				assert.False(t, ann.revoke(taken), "the holder deletes another user's key")
				assert.True(t, writer.renew(taken) && writer.revoke(taken))

				locked := ann.grant()
				require.True(t, ann.attach(locked, "ann/b"))
				call(n, n.as(annToken), &keys.Locks.Acquire, &keys.ClaimRequest{Name: "l", Holder: "ann", Lease: locked})
				assert.False(t, writer.renew(locked) || writer.revoke(locked), "a rule on keys covers a lock")
				assert.True(t, ann.renew(locked))
				n.tokenFor("ann", "allow write lease", "allow write key/ann/*")
				assert.False(t, ann.renew(locked), "the holder keeps a lock without the permission")
			})
		})
	}
}

// A user who may write a lock can release it for its holder, together with the lease.
func TestReleasingAnotherUsersLockRevokesItsLease(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		held := asRoot(n, &keys.Locks.Acquire, &keys.ClaimRequest{Name: "l", Holder: "root"})
		call(n, n.as(n.tokenFor("bob", "allow write lock")), &keys.Locks.Release, &keys.ReleaseRequest{Name: "l", Lease: held.Lease, Revoke: true})
		assert.Equal(t, errs.LeaseNotFound, errorCodeOf(n, n.root, &keys.GetLease, &keys.GetLeaseRequest{ID: held.Lease}))
	})
}

// Each way to revoke a lease spares a key that is attached after its permissions were checked.
func TestRevokeChecksKeysAttachedMeanwhile(t *testing.T) {
	var afterCheck atomic.Pointer[func()]
	authorizer := &authtest.Recorder{Answer: func(a authtest.Ask) error {
		switch {
		case a.Action != auth.Delete:
		case a.Resource.Name == "theirs" && a.Principal.Door == "http", a.Resource.End != "":
			return errs.New(errs.Forbidden, "denied")
		case a.Resource.Name == "mine":
			if run := afterCheck.Swap(nil); run != nil {
				(*run)()
			}
		}
		return nil
	}}
	n := &shopNode{T: t, app: startInProcess(t, server.Deps{Auth: authorizer})}
	other := dial(t, n.app, "")

	for _, path := range []string{"leases/%s", "locks/l?revoke=true&lease=%s"} {
		id := call(t, other, &keys.GrantLease, &keys.GrantRequest{TTL: operation.Duration(time.Hour)}).ID
		call(t, other, &keys.Locks.Acquire, &keys.ClaimRequest{Name: "l", Holder: "h", Lease: id, Stay: true})
		call(t, other, &keys.Put, &keys.PutOp{Key: []byte("mine"), Lease: id})
		afterCheck.Store(new(func() {
			_, err := client.Call(t.Context(), other, &keys.Put, &keys.PutOp{Key: []byte("theirs"), Lease: id})
			assert.NoError(t, err)
		}))

		res, text := n.ask("DELETE", "/v1/warehouse/"+fmt.Sprintf(path, strconv.FormatUint(id, 10)), "")
		assert.Equal(t, 403, res.StatusCode, text)
		assert.True(t, call(t, other, &keys.Get, &keys.GetRequest{Key: []byte("theirs")}).Found, path)
	}
}

// A Consul session ends only for a user who may write the keys that it has locked.
func TestConsulSessionsFollowTheirLocks(t *testing.T) {
	n := newDenyNode(t)
	call(n, n.root, &api.SetRole, &api.SetRoleRequest{Role: "not-a", Rules: []string{"allow * key", "allow * lease", "deny * key/a*"}})
	do := func(status int, user, password, path string) string {
		return wantStatus(t, http.DefaultClient, status, "PUT", "http://"+n.ConsulAddr().String()+"/v1/"+path, "", "Authorization", basic(user, password))
	}

	for key, status := range map[string]int{"a": 403, "b": 200} {
		var session struct{ ID string }
		require.NoError(t, json.Unmarshal([]byte(do(200, "root", "secret", "session/create")), &session))
		do(200, "root", "secret", "kv/"+key+"?acquire="+session.ID)
		do(status, "mallory", "sesame", "session/renew/"+session.ID)
		do(status, "mallory", "sesame", "session/destroy/"+session.ID)
	}
}

func TestEtcdHonoursDenyRulesOnLeases(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n, ctx := newShopNode(t), t.Context()
		etcdLeaseUser(n, n.tokenFor("ann", "allow write key")).grant()

		full := n.tokenFor("ann", "allow write key", "deny * lease")
		narrow := asRoot(n, &api.CreateToken, &api.CreateTokenRequest{User: "ann", Rules: []string{"allow write key"}}).Text
		for _, c := range []*clientv3.Client{n.etcdWith(full), n.etcdWith(narrow)} {
			for method, err := range map[string]error{
				"grant": second(c.Grant(ctx, 60)), "revoke": second(c.Revoke(ctx, 1)), "keep-alive": second(c.KeepAliveOnce(ctx, 1)),
				"time to live": second(c.TimeToLive(ctx, 1)), "list": second(c.Leases(ctx)),
			} {
				assert.Equal(t, rpctypes.ErrPermissionDenied, err, method)
			}
		}
	})
}

func TestEtcdEndsIdleStreamsOfUnauthenticatedClients(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n, ctx := newShopNode(t), t.Context()
		user, err := pb.NewWatchClient(n.etcdWith(n.tokenFor("ann", "allow read key")).ActiveConnection()).Watch(ctx)
		require.NoError(t, err)

		anonymous := n.etcdWith("").ActiveConnection()
		watch, err := pb.NewWatchClient(anonymous).Watch(ctx)
		require.NoError(t, err)
		keepAlive, err := pb.NewLeaseClient(anonymous).LeaseKeepAlive(ctx)
		require.NoError(t, err)
		assert.Equal(t, rpctypes.ErrUserEmpty, rpctypes.Error(second(watch.Recv())))
		assert.Equal(t, rpctypes.ErrUserEmpty, rpctypes.Error(second(keepAlive.Recv())))

		require.NoError(t, user.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
		created, err := user.Recv()
		require.NoError(t, err)
		assert.False(t, created.Canceled)
	})
}
