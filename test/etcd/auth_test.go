package etcd_test

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// succeeds ends the test with the error of a call that has to succeed.
func succeeds(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// addRoot makes the user and the role without which auth is not switched on.
func addRoot(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx, must := wait.Context(t), succeeds(t)
	must(c.UserAdd(ctx, "root", "secret"))
	must(c.RoleAdd(ctx, "root"))
	must(c.UserGrantRole(ctx, "root", "root"))
}

// guarded is a node with auth on: root may all, alice may read and write below
// "alice/" and read "shared".
func guarded(t *testing.T, nodes ...*server.App) (root, alice *clientv3.Client) {
	t.Helper()
	c := client(t, nodes...)
	ctx := wait.Context(t)
	must := succeeds(t)
	addRoot(t, c)
	must(c.UserAdd(ctx, "alice", "pw"))
	must(c.RoleAdd(ctx, "own"))
	must(c.RoleGrantPermission(ctx, "own", "alice/", "alice0", clientv3.PermissionType(clientv3.PermReadWrite)))
	must(c.RoleGrantPermission(ctx, "own", "shared", "", clientv3.PermissionType(clientv3.PermRead)))
	must(c.UserGrantRole(ctx, "alice", "own"))
	must(c.AuthEnable(ctx))
	return clientAs(t, "root", "secret", nodes...), clientAs(t, "alice", "pw", nodes...)
}

func wants(t *testing.T, what string, err, want error) {
	t.Helper()
	if (want == nil && err != nil) || (want != nil && (err == nil || rpctypes.ErrorDesc(err) != rpctypes.ErrorDesc(want))) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestPermissions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := node(t)
		root, alice := guarded(t, n)
		anonymous := client(t, n)
		ctx := wait.Context(t)
		denied := rpctypes.ErrPermissionDenied
		_, err := anonymous.Get(ctx, "alice/1")
		wants(t, "anonymous get", err, rpctypes.ErrUserEmpty)
		_, err = anonymous.Put(ctx, "alice/1", "x")
		wants(t, "anonymous put", err, rpctypes.ErrUserEmpty)
		_, err = anonymous.Grant(ctx, 10)
		wants(t, "anonymous lease", err, rpctypes.ErrUserEmpty)
		_, err = alice.Put(ctx, "alice/1", "x")
		wants(t, "own put", err, nil)
		_, err = alice.Get(ctx, "alice/", clientv3.WithPrefix())
		wants(t, "own range", err, nil)
		_, err = alice.Get(ctx, "alice/", clientv3.WithFromKey())
		wants(t, "range beyond", err, denied)
		_, err = alice.Get(ctx, "shared")
		wants(t, "shared", err, nil)
		_, err = alice.Get(ctx, "shared", clientv3.WithSerializable())
		wants(t, "shared, serializable", err, nil)
		_, err = alice.Put(ctx, "shared", "x")
		wants(t, "write of what is read", err, denied)
		_, err = alice.Delete(ctx, "", clientv3.WithPrefix())
		wants(t, "delete of all", err, denied)
		_, err = alice.Txn(ctx).If(clientv3.Compare(clientv3.Version("other"), "=", 0)).Commit()
		wants(t, "compare of another's key", err, denied)
		_, err = alice.Txn(ctx).Then(clientv3.OpPut("alice/1", "y")).Else(clientv3.OpGet("other")).Commit()
		wants(t, "a branch that is not taken", err, denied)
		_, err = alice.Compact(ctx, 2)
		wants(t, "compaction", err, denied)
		_, err = alice.UserAdd(ctx, "bob", "x")
		wants(t, "user add", err, denied)
		_, err = alice.UserGet(ctx, "alice")
		wants(t, "oneself", err, nil)
		_, err = alice.UserGet(ctx, "root")
		wants(t, "another", err, denied)
		_, err = alice.RoleGet(ctx, "own")
		wants(t, "own role", err, nil)
		_, err = alice.UserList(ctx)
		wants(t, "user list", err, denied)
		_, err = root.Put(ctx, "anything", "x")
		wants(t, "root", err, nil)
		_, err = root.UserDelete(ctx, "root")
		wants(t, "root away", err, rpctypes.ErrInvalidAuthMgmt)
		_, err = root.UserRevokeRole(ctx, "root", "root")
		wants(t, "root's role away", err, rpctypes.ErrInvalidAuthMgmt)
		_, err = root.RoleDelete(ctx, "root")
		wants(t, "root role away", err, rpctypes.ErrInvalidAuthMgmt)

		// A lease with another's key cannot be revoked, nor its keys be read.
		l, err := root.Grant(ctx, 100)
		wants(t, "grant", err, nil)
		_, err = root.Put(ctx, "other", "x", clientv3.WithLease(l.ID))
		wants(t, "put on lease", err, nil)
		_, err = alice.Revoke(ctx, l.ID)
		wants(t, "revoke", err, denied)
		_, err = alice.Put(ctx, "alice/2", "x", clientv3.WithLease(l.ID))
		wants(t, "own key on another's lease", err, denied)
		_, err = alice.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())
		wants(t, "keys of a lease", err, denied)
		_, err = alice.TimeToLive(ctx, l.ID)
		wants(t, "time to live", err, nil)
		_, err = alice.Leases(ctx)
		wants(t, "leases", err, denied)
		_, err = alice.KeepAliveOnce(ctx, l.ID)
		wants(t, "keep another's lock alive", err, denied)
		_, err = alice.Txn(ctx).If(clientv3.Compare(clientv3.Version("alice/3"), "=", 7)).Then(clientv3.OpPut("alice/3", "x", clientv3.WithLease(l.ID))).Commit()
		wants(t, "another's lease in a branch that is not taken", err, denied)

		// A user without rules on leases may use her own.
		empty, err := alice.Grant(ctx, 100)
		wants(t, "grant", err, nil)
		_, err = alice.KeepAliveOnce(ctx, empty.ID)
		wants(t, "keep alive", err, nil)
		_, err = anonymous.KeepAliveOnce(ctx, empty.ID)
		wants(t, "anonymous keep alive", err, rpctypes.ErrUserEmpty)
		_, err = anonymous.Revoke(ctx, empty.ID)
		wants(t, "anonymous revocation", err, rpctypes.ErrUserEmpty)
		_, err = alice.Revoke(ctx, empty.ID)
		wants(t, "revocation", err, nil)
		_, err = alice.Revoke(ctx, empty.ID)
		wants(t, "revocation of none", err, rpctypes.ErrLeaseNotFound)

		_, err = root.AuthDisable(ctx)
		wants(t, "disable", err, nil)
		_, err = anonymous.Put(ctx, "other", "x")
		wants(t, "open again", err, nil)

		// The audit log records the denied user, although etcd's own permissions decided.
		wait.For(t, "the audit log has a denial of alice", func() bool {
			req := httptest.NewRequestWithContext(ctx, "GET", "/v1/audit?door=etcd&who=alice&result=refused", nil)
			req.SetBasicAuth("root", "secret")
			rec := httptest.NewRecorder()
			n.Handler().ServeHTTP(rec, req)
			return strings.Contains(rec.Body.String(), "alice was not allowed to ")
		})
	})
}

// A user whose password was changed to the empty string cannot log in, even with an empty password.
func TestEmptyPassword(t *testing.T) {
	n := node(t)
	root, _ := guarded(t, n)
	auth, ctx := pb.NewAuthClient(wire(t, n.EtcdAddr().String())), wait.Context(t)
	_, err := root.UserChangePassword(ctx, "alice", "")
	wants(t, "change", err, nil)
	_, err = auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "alice"})
	wants(t, "no password", err, rpctypes.ErrAuthFailed)
	_, err = root.UserChangePassword(ctx, "alice", "new")
	wants(t, "another change", err, nil)
	_, err = auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "alice", Password: "new"})
	wants(t, "the new one", err, nil)

	// An unauthorized caller learns nothing about the request, and an empty token is not valid.
	_, err = auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{})
	wants(t, "a role without a name by nobody", err, rpctypes.ErrUserEmpty)
	_, err = auth.UserGet(metadata.AppendToOutgoingContext(ctx, "token", ""), &pb.AuthUserGetRequest{Name: "alice"})
	wants(t, "an empty token", err, rpctypes.ErrInvalidAuthToken)
}

func TestLogIn(t *testing.T) {
	n := node(t)
	root, _ := guarded(t, n)
	conn := wire(t, n.EtcdAddr().String())
	auth, kv := pb.NewAuthClient(conn), pb.NewKVClient(conn)
	ctx := wait.Context(t)
	for _, r := range []*pb.AuthenticateRequest{{Name: "alice", Password: "wrong"}, {Name: "nobody", Password: "pw"}, {Name: "alice"}} {
		_, err := auth.Authenticate(ctx, r)
		wants(t, r.Name+" "+r.Password, err, rpctypes.ErrGRPCAuthFailed)
	}
	res, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "alice", Password: "pw"})
	if err != nil {
		t.Fatal(err)
	}
	as := func(token string) context.Context { return metadata.AppendToOutgoingContext(ctx, "token", token) }
	_, err = kv.Range(as(res.Token), &pb.RangeRequest{Key: []byte("shared")})
	wants(t, "with a token", err, nil)
	_, err = kv.Range(as(res.Token+"A"), &pb.RangeRequest{Key: []byte("shared")})
	wants(t, "with a forged token", err, rpctypes.ErrGRPCInvalidAuthToken)
	// Another password ends the tokens of the user.
	if _, err := root.UserChangePassword(ctx, "alice", "new"); err != nil {
		t.Fatal(err)
	}
	_, err = kv.Range(as(res.Token), &pb.RangeRequest{Key: []byte("shared")})
	wants(t, "with an old token", err, rpctypes.ErrGRPCInvalidAuthToken)
	// So does deleting and recreating the user.
	res, err = auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "alice", Password: "new"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := root.UserDelete(ctx, "alice"); err != nil {
		t.Fatal(err)
	}
	if _, err := root.UserAdd(ctx, "alice", "new"); err != nil {
		t.Fatal(err)
	}
	_, err = kv.Range(as(res.Token), &pb.RangeRequest{Key: []byte("shared")})
	wants(t, "with the token of a deleted user", err, rpctypes.ErrGRPCInvalidAuthToken)
	// A user without password cannot log in.
	if _, err := root.UserAddWithOptions(ctx, "cert", "", &clientv3.UserAddOptions{NoPassword: true}); err != nil {
		t.Fatal(err)
	}
	_, err = auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "cert"})
	wants(t, "no password", err, rpctypes.ErrGRPCAuthFailed)
}

func TestTokensExpireAndClientsRenewThem(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := node(t, func(c *configs.Config) { c.Etcd.AuthTokenTTL = 2 * time.Second })
		root, alice := guarded(t, n)
		ctx := wait.Context(t)
		conn := client(t, n).ActiveConnection()
		logIn := func() context.Context {
			r, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: root.Username, Password: root.Password})
			wants(t, "log-in", err, nil)
			return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, r.Token)
		}

		// One that is used goes on, and one that is not ends.
		idle, used := logIn(), logIn()
		for began := time.Now(); time.Since(began) < 2500*time.Millisecond; time.Sleep(50 * time.Millisecond) {
			_, err := pb.NewKVClient(conn).Range(used, &pb.RangeRequest{Key: []byte("a")})
			wants(t, "a token in use", err, nil)
		}
		_, err := pb.NewKVClient(conn).Range(idle, &pb.RangeRequest{Key: []byte("a")})
		wants(t, "an idle token", err, rpctypes.ErrGRPCInvalidAuthToken)
		lease, err := alice.Grant(ctx, 60)
		wants(t, "a client that logs in again", err, nil)

		// Patroni does not do so for keep-alives.
		beats, err := pb.NewLeaseClient(conn).LeaseKeepAlive(idle)
		wants(t, "a stream", err, nil)
		wants(t, "a beat", beats.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease.ID)}), nil)
		_, err = beats.Recv()
		wants(t, "its answer", err, nil)
	})
}

// Permission on one key must not leak later keys through a watch.
func TestWatchDoesNotLeakKeys(t *testing.T) {
	n := node(t)
	root, alice := guarded(t, n)
	ctx := wait.Context(t)
	for name, opts := range map[string][]clientv3.OpOption{
		"from the permitted key on": {clientv3.WithFromKey()},
		"a wider range":             {clientv3.WithRange("t")},
	} {
		r := <-alice.Watch(ctx, "shared", opts...)
		if !r.Canceled || !strings.Contains(r.Err().Error(), "permission denied") {
			t.Errorf("%s: %+v %v", name, r, r.Err())
		}
	}
	r := <-client(t, n).Watch(ctx, "shared")
	if !r.Canceled {
		t.Errorf("anonymous: %+v", r)
	}
	own := alice.Watch(ctx, "shared", clientv3.WithCreatedNotify())
	if r := <-own; !r.Created {
		t.Fatalf("%+v", r)
	}
	if _, err := root.Put(ctx, "shared", "1"); err != nil {
		t.Fatal(err)
	}
	if r := <-own; len(r.Events) != 1 {
		t.Fatalf("%+v", r)
	}
	// Revoking a permission ends a running watch before its next event.
	if _, err := root.RoleRevokePermission(ctx, "own", "shared", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := root.Put(ctx, "shared", "2"); err != nil {
		t.Fatal(err)
	}
	if r, open := <-own; open || len(r.Events) != 0 { // the client closes what the server cancels
		t.Errorf("after the permission was revoked: %+v", r)
	}
}

func TestAuthOnThreeNodes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		nodes := three(t)
		_, alice := guarded(t, nodes[0])
		ctx := wait.Context(t)
		token, err := pb.NewAuthClient(wire(t, nodes[0].EtcdAddr().String())).Authenticate(ctx, &pb.AuthenticateRequest{Name: "alice", Password: "pw"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := alice.Put(ctx, "alice/1", "x"); err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes { // every node takes the token of one
			kv := pb.NewKVClient(wire(t, n.EtcdAddr().String()))
			wait.For(t, "auth is on everywhere", func() bool {
				_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("alice/1")})
				return rpctypes.ErrorDesc(err) == rpctypes.ErrorDesc(rpctypes.ErrGRPCUserEmpty)
			})
			r, err := kv.Range(metadata.AppendToOutgoingContext(ctx, "token", token.Token), &pb.RangeRequest{Key: []byte("alice/1")})
			if err != nil || len(r.Kvs) != 1 {
				t.Errorf("%v: %v", r, err)
			}
			if _, err := kv.Put(metadata.AppendToOutgoingContext(ctx, "token", token.Token), &pb.PutRequest{Key: []byte("other")}); status.Convert(err).Message() != rpctypes.ErrorDesc(rpctypes.ErrGRPCPermissionDenied) {
				t.Errorf("%v", err)
			}
		}
	})
}

// Debian 12's Patroni lists the members before it logs in. Since 3.4.42, 3.5.28 and 3.6.9, etcd requires
// authentication for that, which is also the default here.
func TestOpenMemberList(t *testing.T) {
	n := node(t, func(c *configs.Config) { c.Etcd.OpenMemberList = true })
	guarded(t, n)
	anonymous, ctx := client(t, n), wait.Context(t)
	list, err := anonymous.MemberList(ctx)
	wants(t, "members", err, nil)
	if len(list.Members) != 1 {
		t.Errorf("%+v", list)
	}
	_, err = anonymous.Status(ctx, n.EtcdAddr().String())
	wants(t, "status", err, rpctypes.ErrUserEmpty)
}
