package etcd_test

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/testkit/wait"
)

// hookAuthorizer allows everything. It runs a hook once, after a user's write was authorized and before
// it is proposed.
type hookAuthorizer struct {
	mu   sync.Mutex
	user string
	run  func()
}

func (m *hookAuthorizer) Allow(_ context.Context, p auth.Principal, a auth.Action, r auth.Resource) error {
	if (a != auth.Write && a != auth.Delete) || p.Name == "" {
		return nil
	}
	m.mu.Lock()
	run := m.run
	if p.Name == m.user {
		m.run = nil
	} else {
		run = nil
	}
	m.mu.Unlock()
	if run != nil {
		run()
	}
	return nil
}

func (m *hookAuthorizer) next(user string, run func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.user, m.run = user, run
}

func interposed(t *testing.T) (*server.App, *hookAuthorizer) {
	t.Helper()
	m := &hookAuthorizer{}
	return nodeWith(t, server.Deps{Auth: m}), m
}

// A write is rejected if its permission is revoked after it was authorized and before it is applied. It
// succeeds if only other permissions changed.
func TestPermissionRevokedDuringWrite(t *testing.T) {
	n, m := interposed(t)
	root, alice := guarded(t, n)
	ctx := wait.Context(t)
	denied := rpctypes.ErrPermissionDenied
	must := succeeds(t)
	revoke := func() { must(root.RoleRevokePermission(ctx, "own", "alice/", "alice0")) }
	grant := func() {
		must(root.RoleGrantPermission(ctx, "own", "alice/", "alice0", clientv3.PermissionType(clientv3.PermReadWrite)))
	}
	must(alice.Put(ctx, "alice/kept", "x"))
	l, err := alice.Grant(ctx, 100)
	must(l, err)
	must(alice.Put(ctx, "alice/leased", "x", clientv3.WithLease(l.ID)))
	for what, write := range map[string]func() error{
		"put":    func() error { _, err := alice.Put(ctx, "alice/1", "x"); return err },
		"delete": func() error { _, err := alice.Delete(ctx, "alice/kept"); return err },
		"txn": func() error {
			_, err := alice.Txn(ctx).Then(clientv3.OpPut("alice/2", "x")).Commit()
			return err
		},
		"revoke": func() error { _, err := alice.Revoke(ctx, l.ID); return err },
	} {
		m.next("alice", revoke)
		wants(t, what, write(), denied)
		grant()
	}
	r, err := root.Get(ctx, "alice/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	must(r, err)
	if len(r.Kvs) != 2 || string(r.Kvs[0].Key) != "alice/kept" || string(r.Kvs[1].Key) != "alice/leased" {
		t.Errorf("a write landed after its permission was revoked: %v", r.Kvs)
	}
	// An unrelated change only causes a second authorization.
	m.next("alice", func() { must(root.RoleAdd(ctx, "another")) })
	must(alice.Put(ctx, "alice/1", "x"))
	m.next("alice", func() { must(root.RoleDelete(ctx, "another")) })
	must(alice.Revoke(ctx, l.ID))
	// So does auth that is switched off.
	m.next("alice", func() { must(root.AuthDisable(ctx)) })
	must(alice.Put(ctx, "alice/1", "y"))
}

// A change of users is rejected if its caller has lost root, and a write is rejected if its user was
// deleted or has a new password.
func TestUserChangedDuringRequest(t *testing.T) {
	n, m := interposed(t)
	root, _ := guarded(t, n)
	ctx := wait.Context(t)
	must := succeeds(t)
	conn := wire(t, n.EtcdAddr().String())
	logIn := func() context.Context {
		res, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "alice", Password: "pw"})
		must(res, err)
		return metadata.AppendToOutgoingContext(ctx, "token", res.Token)
	}
	put := &pb.PutRequest{Key: []byte("alice/1"), Value: []byte("x")}
	token := logIn()
	m.next("alice", func() { must(root.UserChangePassword(ctx, "alice", "pw")) })
	_, err := pb.NewKVClient(conn).Put(token, put)
	wants(t, "another password", err, rpctypes.ErrGRPCInvalidAuthToken)
	token = logIn()
	m.next("alice", func() { must(root.UserDelete(ctx, "alice")) })
	_, err = pb.NewKVClient(conn).Put(token, put)
	wants(t, "deleted", err, rpctypes.ErrGRPCInvalidAuthToken)
	if r, err := root.Get(ctx, "alice/1"); err != nil || len(r.Kvs) != 0 {
		t.Error("a write of a user who is gone landed", r, err)
	}
}

// An anonymous write is rejected if authentication is enabled before it is applied, although the node
// that authorized it did not know.
func TestAuthEnabledDuringWrite(t *testing.T) {
	n, m := interposed(t)
	c := client(t, n)
	ctx := wait.Context(t)
	must := succeeds(t)
	addRoot(t, c)
	must(c.Put(ctx, "before", "x"))
	m.next("anonymous", func() { must(c.RoleAdd(ctx, "another")) })
	must(c.Put(ctx, "before", "y"))
	for what, write := range map[string]func() error{
		"put":    func() error { _, err := c.Put(ctx, "k", "x"); return err },
		"delete": func() error { _, err := c.Delete(ctx, "before"); return err },
		"txn":    func() error { _, err := c.Txn(ctx).Then(clientv3.OpPut("k", "x")).Commit(); return err },
	} {
		m.next("anonymous", func() { must(c.AuthEnable(ctx)) })
		wants(t, what, write(), rpctypes.ErrUserEmpty)
		root := clientAs(t, "root", "secret", n)
		r, err := root.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithCountOnly())
		must(r, err)
		if r.Count != 1 {
			t.Errorf("%s: %d keys, want the one from before", what, r.Count)
		}
		must(root.AuthDisable(ctx))
	}
}

// A grant leaves no lease if its token or its user is deleted after it was authorized.
func TestCredentialRevokedDuringGrant(t *testing.T) {
	n, m := interposed(t)
	root, _ := guarded(t, n)
	c, ctx, must := pb.NewLeaseClient(wire(t, n.EtcdAddr().String())), wait.Context(t), succeeds(t)
	logIn := func(user, password string) string {
		res, err := root.Authenticate(ctx, user, password)
		must(res, err)
		return res.Token
	}

	native := nativeAs(t, n, logIn("root", "secret"))
	token := callNative(t, native, &access.CreateToken, &access.CreateTokenRequest{})
	m.next("root", func() { callNative(t, native, &access.DeleteToken, &access.TokenRequest{ID: token.ID}) })
	_, err := c.LeaseGrant(showToken(t, token.Text), &pb.LeaseGrantRequest{TTL: 3600})
	wants(t, "deleted token", err, rpctypes.ErrGRPCInvalidAuthToken)

	m.next("alice", func() { must(root.UserDelete(ctx, "alice")) })
	_, err = c.LeaseGrant(showToken(t, logIn("alice", "pw")), &pb.LeaseGrantRequest{TTL: 3600})
	wants(t, "deleted user", err, rpctypes.ErrGRPCInvalidAuthToken)

	left, err := root.Leases(ctx)
	require.NoError(t, err)
	require.Empty(t, left.Leases)
}
