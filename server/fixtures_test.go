package server_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/crypto/argon2"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// If nats-server is shut down while it creates a stream's Raft group, it does not close that group's log. A server that
// we have failed to stop still shows, by its other goroutines.
func TestMain(m *testing.M) {
	leaks.Main(m,
		goleak.IgnoreTopFunction("github.com/nats-io/nats-server/v2/server.(*fileStore).flushStreamStateLoop"),
		goleak.IgnoreTopFunction("github.com/nats-io/nats-server/v2/server/ats.Register.func1"))
}

// testLog sends log lines to the test.
type testLog struct{ t testing.TB }

func (l testLog) Write(b []byte) (int, error) {
	if l.t.Context().Err() == nil {
		l.t.Log(strings.TrimSpace(string(b)))
	}
	return len(b), nil
}

// startNode starts a node with its listeners, and stops it when the test ends.
func startNode(t *testing.T, cfg configs.Config) *server.App {
	t.Helper()
	return nodes.New(t, cfg, server.Deps{Log: testLog{t}}).Start().App
}

// inProcessConfig returns the settings of a temporary LocalSwitch that also runs in virtual time.
func inProcessConfig() configs.Config {
	cfg := configs.Default()
	cfg.Node.DataDir, cfg.NATS.Listen, cfg.DNS.Listen = "", "", ""
	return cfg
}

// withNATS enables the NATS listener, which needs the real clock.
func withNATS(cfg *configs.Config) { cfg.NATS.Listen = "127.0.0.1:0" }

// startInProcess starts a LocalSwitch that opens no port.
func startInProcess(t testing.TB, deps server.Deps, changes ...func(*configs.Config)) *server.App {
	t.Helper()
	cfg := inProcessConfig()
	for _, change := range changes {
		change(&cfg)
	}
	deps.InProcess = true
	return nodes.New(t, cfg, deps).Start().App
}

// inProcess is startInProcess with an optional authorizer and extra services.
func inProcess(t *testing.T, authz auth.Authorizer, extra ...server.Extra) *server.App {
	t.Helper()
	return startInProcess(t, server.Deps{Log: testLog{t}, Auth: authz, Extra: extra})
}

// startCluster starts three nodes that log to the test.
func startCluster(t *testing.T, changes ...func(*configs.Config)) *nodes.Cluster {
	t.Helper()
	return nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		n.Deps.Log, n.Config.Etcd.Listen = testLog{t}, loopback.Addr(t)
		for _, change := range changes {
			change(&n.Config)
		}
	}})
}

// appsByID returns the running nodes of a cluster.
func appsByID(c *nodes.Cluster) map[string]*server.App {
	apps := map[string]*server.App{}
	for _, n := range c.Running() {
		apps[n.ID()] = n.App
	}
	return apps
}

// connect is nodes.Connect with a long dial timeout, because a fail-fast client dials only once.
func connect(t testing.TB, cfg client.Config) *client.Client {
	t.Helper()
	cfg.DialTimeout = wait.Timeout
	return nodes.Connect(t, cfg)
}

func connectInProcess(t testing.TB, a *server.App, cfg client.Config) *client.Client {
	t.Helper()
	cfg.Endpoints = []string{"in-process"}
	cfg.Dialer = func(ctx context.Context, _ string) (net.Conn, error) { return a.Dial(ctx) }
	return connect(t, cfg)
}

// dial returns an in-process client with the given credentials.
func dial(t testing.TB, a *server.App, token string) *client.Client {
	t.Helper()
	return connectInProcess(t, a, client.Config{Token: token})
}

// call calls an operation that must succeed.
func call[Q, A any](t testing.TB, c *client.Client, o *operation.Call[Q, A], q *Q) *A {
	t.Helper()
	a, err := client.Call(wait.Context(t), c, o, q)
	require.NoError(t, err)
	return a
}

// addUser creates a user whose password hash has the lowest cost. At the real cost, setting a password
// and each login take longer than most tests.
func addUser(t testing.TB, a *server.App, name, password string, roles ...string) {
	t.Helper()
	salt, encode := []byte("salt of "+name), base64.RawStdEncoding.EncodeToString
	key := argon2.IDKey([]byte(password), salt, 1, 8, 1, 32)
	user := &accesstable.UserSettings{
		Name: name, Roles: roles, Changes: accesstable.SetPassword | accesstable.SetRoles,
		Hash: fmt.Appendf(nil, "$argon2id$v=%d$m=8,t=1,p=1$%s$%s", argon2.Version, encode(salt), encode(key)),
	}
	_, _, err := replica.SubmitFor[accesstable.User](replica.AsNode(wait.Context(t), "auth"), a.Replica(), accesstable.KindUserSet, user)
	require.NoError(t, err)
}

// enableAuth enables authentication, with the password "secret" for root.
func enableAuth(t testing.TB, a *server.App) {
	t.Helper()
	addUser(t, a, "root", "secret", "root")
	c := connectInProcess(t, a, client.Config{FailFast: true})
	defer c.Close()
	call(t, c, &api.Enable, &api.EnableRequest{})
}

// request repeats a GET or PUT that an election has interrupted.
func request(t *testing.T, method, addr, path, body string) (status int, text string) {
	t.Helper()
	idempotent := method == http.MethodGet || method == http.MethodPut
	wait.NoError(t, method+" "+path, func() error {
		status, text = requestOnce(t, method, addr, path, body)
		var problem struct{ Code errs.Code }
		if idempotent && status >= 500 && json.Unmarshal([]byte(text), &problem) == nil && (problem.Code == errs.NoLeader || problem.Code == errs.OutcomeUnknown) {
			return errors.New(text)
		}
		return nil
	})
	return status, text
}

func requestOnce(t *testing.T, method, addr, path, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+addr+path, strings.NewReader(body))
	require.NoError(t, err)
	req.Close = true
	res, err := loopback.Client(t).Do(req)
	require.NoError(t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return res.StatusCode, string(b)
}
