package server_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// shopNode is a LocalSwitch with authentication enabled. root has the password "secret". alice has the
// role shop and the password "sesame".
type shopNode struct {
	*testing.T
	app  *server.App
	root *client.Client
}

func newShopNode(t *testing.T) *shopNode { return setUpShop(t, startInProcess(t, server.Deps{})) }

func setUpShop(t *testing.T, a *server.App) *shopNode {
	n := &shopNode{T: t, app: a}
	enableAuth(t, n.app)
	n.root = dial(t, n.app, basic("root", "secret"))
	put(t, n.root, "early", "")

	asRoot(n, &api.SetRole, &api.SetRoleRequest{Role: "shop", Rules: []string{
		"allow read,write key/shop/*", "deny read,write key/shop/secret/*", "allow write topic/orders", "allow read,write queue/bills",
	}})
	addUser(t, n.app, "alice", "sesame", "shop")
	return n
}

// as connects to the client port with a credential.
func (n *shopNode) as(token string) *client.Client {
	return connectInProcess(n, n.app, client.Config{Token: token, FailFast: true})
}

// ask sends an HTTP request, and returns the response and its body.
func (n *shopNode) ask(method, path, body string, header ...string) (*http.Response, string) {
	req, err := http.NewRequestWithContext(n.Context(), method, "http://nekoq"+path, strings.NewReader(body))
	require.NoError(n, err)
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	rec := httptest.NewRecorder()
	n.app.Handler().ServeHTTP(rec, req)
	return rec.Result(), rec.Body.String()
}

// A client that connected while authentication was disabled continues as the user of its credentials.
func TestEnablingAuthenticationKeepsClients(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		anonymous, root := dial(t, a, ""), dial(t, a, basic("root", "secret"))
		put(t, root, "early", "")

		_, err := client.Call(t.Context(), anonymous, &api.Enable, &api.EnableRequest{})
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), "without a password for root")
		call(t, anonymous, &api.Enable, &api.EnableRequest{Password: "secret"})

		call(t, root, &api.SetUser, &api.SetUserRequest{User: "alice", Password: new("sesame")})
		time.Sleep(5 * time.Second) // the node renews its old connections
		require.Equal(t, "root", call(t, root, &api.GetSelf, &operation.Empty{}).User)
		require.Equal(t, "alice", call(t, dial(t, a, basic("alice", "sesame")), &api.GetSelf, &operation.Empty{}).User)
	})
}

// A user has the same permissions on every listener, and an unauthenticated client has none.
func TestPermissionsAreTheSameOnEveryListener(t *testing.T) {
	n := newShopNode(t)
	_, err := n.root.KV().Put(t.Context(), "shop/secret/key", []byte("x"))
	require.NoError(t, err)

	// Each function writes a key through one listener, and reports whether the write was denied.
	etcdAs := func(user, password string) func(key string) error {
		return func(key string) error {
			c, err := clientv3.New(clientv3.Config{
				Endpoints: []string{"in-process"}, Username: user, Password: password, Context: t.Context(),
				DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return n.app.DialEtcd(ctx) })},
			})
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = c.Put(t.Context(), key, "v")
			return err
		}
	}
	httpAs := func(header ...string) func(key string) error {
		return func(key string) error {
			res, body := n.ask("PUT", "/v1/warehouse/kv/"+key, "v", header...)
			if res.StatusCode/100 != 2 {
				return errs.New(errs.Forbidden, "%s", body)
			}
			return nil
		}
	}
	nativeAs := func(token string) func(key string) error {
		return func(key string) error {
			_, err := n.as(token).KV().Put(t.Context(), key, []byte("v"))
			return err
		}
	}

	for door, who := range map[string]struct{ nobody, alice, root func(key string) error }{
		"http":   {httpAs(), httpAs("Authorization", basic("alice", "sesame")), httpAs("Authorization", basic("root", "secret"))},
		"native": {nativeAs(""), nativeAs(basic("alice", "sesame")), nativeAs(basic("root", "secret"))},
		"etcd":   {etcdAs("", ""), etcdAs("alice", "sesame"), etcdAs("root", "secret")},
	} {
		require.Error(t, who.nobody("shop/a"), door)
		require.NoError(t, who.alice("shop/a"), door)
		require.Error(t, who.alice("shop/secret/a"), door)
		require.Error(t, who.alice("other"), door)
		require.NoError(t, who.root("other"), door)
	}

	// Public routes stay public.
	for _, path := range []string{"/healthz", "/v1/auth"} {
		res, _ := n.ask("GET", path, "")
		require.Equal(t, 200, res.StatusCode, path)
	}
	res, body := n.ask("GET", "/v1/warehouse/kv/shop/a", "", "Authorization", "Bearer wrong")
	require.Equal(t, 401, res.StatusCode, body)
}

func TestNATSPermissions(t *testing.T) {
	// Over TCP, because rejecting an in-process connection takes 10 seconds.
	n := setUpShop(t, nodes.Local(t, withNATS).App)
	for _, call := range []func() error{
		func() error { _, err := n.root.MQ().CreateTopic(t.Context(), "orders", client.TopicSpec{}); return err },
		func() error { _, err := n.root.MQ().CreateTopic(t.Context(), "other", client.TopicSpec{}); return err },
	} {
		require.NoError(t, call())
	}

	connect := func(o ...nats.Option) (*nats.Conn, error) {
		return nats.Connect(n.app.NATSAddr().String(), append(o, nats.Timeout(wait.Timeout), nats.MaxReconnects(0))...)
	}
	_, err := connect()
	require.Error(t, err)
	_, err = connect(nats.UserInfo("alice", "wrong"))
	require.Error(t, err)

	// MQTT has no place for a token but the password.
	token := call(n, n.root, &api.CreateToken, &api.CreateTokenRequest{User: "alice"})
	byToken, err := connect(nats.UserInfo("token", token.Text))
	require.NoError(t, err)
	byToken.Close()

	refused := make(chan error, 1)
	nc, err := connect(nats.UserInfo("alice", "sesame"), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err }))
	require.NoError(t, err)
	defer nc.Close()
	_, err = nc.Request("orders", []byte("one"), wait.Timeout)
	require.NoError(t, err)
	require.NoError(t, nc.Publish("other", []byte("one")))
	require.ErrorIs(t, wait.Receive(t, "the topic other rejects alice", refused), nats.ErrPermissionViolation)
}

// The permission for leases does not extend to the resources that other users have attached to their leases.
func TestLeasePermissionDoesNotCoverOthersAttachments(t *testing.T) {
	n := newShopNode(t)
	_, err := client.Call(t.Context(), n.root, &api.SetRole, &api.SetRoleRequest{Role: "shop", Rules: []string{"allow read,write key/shop/*", "allow write lease", "allow write lock/shop/*"}})
	require.NoError(t, err)
	alice := []string{"Authorization", basic("alice", "sesame")}
	root := []string{"Authorization", basic("root", "secret")}
	do := func(want int, who []string, method, path, body string) {
		t.Helper()
		res, text := n.ask(method, "/v1/warehouse/"+path, body, append([]string{"Content-Type", "application/json"}, who...)...)
		require.Equal(t, want, res.StatusCode, text)
	}

	for _, id := range []string{"7", "8", "9"} {
		do(201, root, "POST", "leases", `{"id":"`+id+`","ttl":"1h"}`)
	}
	do(200, root, "PUT", "kv/private?lease=7", "x")
	do(200, root, "PUT", "locks/private", `{"lease":"8","holder":"r"}`)
	do(200, root, "PUT", "kv/shop/a?lease=9", "x")
	do(403, alice, "DELETE", "leases/7", "")
	do(403, alice, "DELETE", "leases/8", "")
	do(200, alice, "DELETE", "leases/9", "")

	// Attaching her own lock to the same lease does not help either.
	do(200, alice, "PUT", "locks/shop%2Fa", `{"lease":"7","holder":"a"}`)
	do(403, alice, "DELETE", "locks/shop%2Fa?lease=7&revoke=true", "")
	do(200, root, "GET", "kv/private", "")
	do(200, root, "DELETE", "leases/7", "")
}

// A user cannot bypass a topic's permissions by making NekoQ publish to it.
func TestIndirectPublishNeedsTopicPermission(t *testing.T) {
	n := newShopNode(t)
	_, err := client.Call(t.Context(), n.root, &api.SetRole, &api.SetRoleRequest{Role: "shop", Rules: []string{"allow * topic/mine", "allow * job"}})
	require.NoError(t, err)
	put := func(want int, path, body string) {
		t.Helper()
		res, text := n.ask("PUT", path, body, "Content-Type", "application/json", "Authorization", basic("alice", "sesame"))
		require.Equal(t, want, res.StatusCode, text)
	}
	job := func(topic string) string {
		return `{"schedule":{"every":"1h"},"target":{"message":{"topic":"` + topic + `"}}}`
	}

	put(403, "/v1/mq/topics/mine", `{"alternate":"payroll"}`)
	put(201, "/v1/mq/topics/mine", `{}`)
	put(403, "/v1/scheduling/jobs/leak", job("payroll"))
	put(201, "/v1/scheduling/jobs/fine", job("mine"))
}

// A producer cannot delete its topic, nor a consumer its queue.
func TestDeletingTopologyNeedsAdmin(t *testing.T) {
	n := newShopNode(t)
	for _, path := range []string{"topics/orders", "queues/bills", "queues/bills/groups/g"} {
		res, text := n.ask("DELETE", "/v1/mq/"+path, "", "Authorization", basic("alice", "sesame"))
		require.Equal(t, 403, res.StatusCode, text)
	}
}

func TestTokens(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		alice := n.as(basic("alice", "sesame"))
		made, err := client.Call(t.Context(), alice, &api.CreateToken, &api.CreateTokenRequest{Name: "ci", Rules: []string{"allow read key/shop/*"}})
		require.NoError(t, err)

		_, err = client.Call(t.Context(), alice, &api.CreateToken, &api.CreateTokenRequest{Name: "nothing", Rules: []string{}})
		require.ErrorContains(t, err, "no list for all permissions", "an empty list must not allow everything")

		// It may do what its rules allow, of what alice may.
		ci := n.as(made.Text)
		_, err = n.root.KV().Put(t.Context(), "shop/a", []byte("v"))
		require.NoError(t, err)
		_, err = ci.KV().Get(t.Context(), "shop/a")
		require.NoError(t, err)
		for name, refused := range map[string]error{
			"a write":            second(ci.KV().Put(t.Context(), "shop/a", []byte("v"))),
			"what alice may not": second(ci.KV().Get(t.Context(), "shop/secret/a")),
			"a further token":    second(client.Call(t.Context(), ci, &api.CreateToken, &api.CreateTokenRequest{})),
			"one for root":       second(client.Call(t.Context(), alice, &api.CreateToken, &api.CreateTokenRequest{User: "root"})),
		} {
			require.Equal(t, errs.Forbidden, errs.CodeOf(refused), "%s: %v", name, refused)
		}

		// The error says whose rules denied the request.
		require.ErrorContains(t, second(ci.KV().Put(t.Context(), "shop/a", nil)), "the token "+made.ID+" (ci) of alice may not write")
		require.NotContains(t, second(ci.KV().Get(t.Context(), "shop/secret/a")).Error(), "token")

		// Revoked, it ends what goes on too.
		watch, err := ci.KV().Watch(t.Context(), "shop/a")
		require.NoError(t, err)
		defer watch.Close()
		_, err = client.Call(t.Context(), n.root, &api.DeleteToken, &api.TokenRequest{ID: made.ID})
		require.NoError(t, err)
		_, err = watch.Next(t.Context())
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err), "%v", err)
		_, err = ci.KV().Get(t.Context(), "shop/a")
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
	})
}

// A browser logs in, and gets a cookie that scripts and other sites can't use.
func TestBrowserLoginSetsAProtectedCookie(t *testing.T) {
	n := newShopNode(t)
	res, body := n.ask("POST", "/v1/auth/login", `{"user":"alice","password":"sesame"}`, "Content-Type", "application/json")
	require.Equal(t, 200, res.StatusCode, body)
	cookie := res.Cookies()[0]
	require.True(t, cookie.HttpOnly)
	require.Equal(t, http.SameSiteStrictMode, cookie.SameSite)

	self := func(cookie string) (s api.Self) {
		res, body := n.ask("GET", "/v1/auth", "", "Cookie", cookie)
		require.Equal(t, 200, res.StatusCode)
		require.NoError(t, json.NewDecoder(bytes.NewBufferString(body)).Decode(&s))
		return s
	}
	mine := cookie.Name + "=" + cookie.Value
	require.Equal(t, api.Self{Enabled: true, User: "alice", Roles: []string{"shop"}, Groups: []string{}, Changes: []string{"key", "topic", "queue"}, Reads: []string{"key", "queue"}}, self(mine))

	// Another password ends the session, and a browser with an old one can still log in.
	res, body = n.ask("POST", "/v1/auth/password", `{"old":"sesame","new":"open"}`, "Cookie", mine, "Content-Type", "application/json")
	require.Equal(t, 204, res.StatusCode, body)
	require.Equal(t, api.Self{Enabled: true, Roles: []string{}, Groups: []string{}, Changes: []string{}, Reads: []string{}}, self(mine))
	res, _ = n.ask("POST", "/v1/auth/login", `{"user":"alice","password":"sesame"}`, "Cookie", mine, "Content-Type", "application/json")
	require.Equal(t, 401, res.StatusCode)
	res, _ = n.ask("POST", "/v1/auth/login", `{"user":"alice","password":"open"}`, "Cookie", mine, "Content-Type", "application/json")
	require.Equal(t, 200, res.StatusCode)
}

// Failed logins are throttled, however the user name is spelled.
func TestPasswordGuessingIsThrottled(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		for i, name := range []string{"alice", "Alice", "ALICE ", "alice", "alice", "alice", "alice", "alice", "alice", "alice", "alice"} {
			_, err := client.Call(t.Context(), n.root, &api.LogIn, &api.LogInRequest{User: name, Password: fmt.Sprint("guess", i)})
			want := errs.Unauthenticated
			if i == 10 {
				want = errs.TooManyRequests
			}
			require.Equal(t, want, errs.CodeOf(err), "%d: %v", i, err)
		}
	})
}

func TestPermissionCheckNamesTheDecidingRule(t *testing.T) {
	n := newShopNode(t)
	for _, c := range []struct {
		action, resource string
		allowed          bool
		rule             string
	}{
		{"write", "key/shop/a", true, "allow read,write key/shop/*"},
		{"read", "key/shop/secret/a", false, "deny read,write key/shop/secret/*"},
		{"admin", "system", false, ""},
	} {
		v, err := client.Call(t.Context(), n.root, &api.Can, &api.CanRequest{User: "alice", Action: c.action, Resource: c.resource})
		require.NoError(t, err)
		require.Equal(t, c.allowed, v.Allowed, "%+v", v)
		require.Equal(t, c.rule, v.Rule)
	}

	// An administrator cannot lock all users out.
	no := true
	_, err := client.Call(t.Context(), n.root, &api.SetUser, &api.SetUserRequest{User: "root", Disabled: &no})
	require.Equal(t, errs.Conflict, errs.CodeOf(err))
	_, err = client.Call(t.Context(), n.root, &api.Disable, &operation.Empty{})
	require.NoError(t, err)
	_, err = n.as("").KV().Put(t.Context(), "anything", nil)
	require.NoError(t, err)
}

// The change stream ends when the reader loses the permission for one of its subjects, and reveals no
// names afterwards.
func TestChangeStreamEndsWhenAPermissionIsRevoked(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		rules := []string{"allow read system/changes*", "allow read key/shop/*"}
		asRoot(n, &api.SetRole, &api.SetRoleRequest{Role: "shop", Rules: rules})

		srv := loopback.Server(t, n.app.Handler())
		ctx := wait.Context(t)
		req, err := http.NewRequestWithContext(ctx, "GET", srv.URL+"/v1/watch?of=keys:shop/", nil)
		require.NoError(t, err)
		req.Header.Set("Accept", "text/event-stream")
		req.SetBasicAuth("alice", "sesame")
		res, err := srv.Client().Do(req)
		require.NoError(t, err)
		defer res.Body.Close()
		require.Equal(t, 200, res.StatusCode)

		asRoot(n, &api.SetRole, &api.SetRoleRequest{Role: "shop", Rules: rules[:1]})
		require.NoError(t, second(n.root.KV().Put(ctx, "shop/merger", nil)))
		told, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.Contains(t, string(told), "forbidden")
		require.NotContains(t, string(told), "merger")
	})
}

// The ID of a client session is enough to end the session and to read its stored responses.
func TestClientSessionsCannotBeGuessed(t *testing.T) {
	n := newShopNode(t)
	own := call(n, n.as(basic("alice", "sesame")), &peerapi.OpenSession, &operation.Empty{})
	next := asRoot(n, &peerapi.OpenSession, &operation.Empty{})
	require.Greater(t, own.ID^next.ID, uint64(1<<24))
}

// A user who may only write a key cannot read it by requesting the previous value.
func TestPreviousValuesNeedRead(t *testing.T) {
	n := newShopNode(t)
	token := call(n, n.root, &api.CreateToken, &api.CreateTokenRequest{Rules: []string{"allow write key"}})
	for op, want := range map[string]int{
		`"put":{"key":"early","text":"x"}`:             http.StatusOK,
		`"put":{"key":"early","text":"x","prev":true}`: http.StatusForbidden,
		`"delete":{"key":"early","prev":true}`:         http.StatusForbidden,
	} {
		res, body := n.ask("POST", "/v1/warehouse/txn", `{"then":[{`+op+`}]}`, "Content-Type", "application/json", "X-Token", token.Text)
		require.Equal(t, want, res.StatusCode, body)
	}
}
