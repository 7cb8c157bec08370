package server_test

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	mqapi "nekoq/mq/api"
	"nekoq/services/access/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

// Each case is a way around permissions that was reported against a similar system.
func TestKnownPermissionBypassesAreRejected(t *testing.T) {
	n := newDenyNode(t)
	call(n, n.root, &api.SetRole, &api.SetRoleRequest{Role: "not-a", Rules: []string{"allow write key", "allow * job/eu/*"}})
	root, mallory := []string{"Authorization", basic("root", "secret")}, []string{"Authorization", basic("mallory", "sesame")}

	t.Run("write-only users get no previous value", func(t *testing.T) {
		c, ctx := n.etcdAs("mallory", "sesame"), t.Context()
		require.NoError(t, second(c.Put(ctx, "a", "v")))
		require.Equal(t, rpctypes.ErrPermissionDenied, second(c.Put(ctx, "a", "v", clientv3.WithPrevKV())))
		require.Equal(t, rpctypes.ErrPermissionDenied, second(c.Delete(ctx, "a", clientv3.WithPrevKV())))
		require.Equal(t, rpctypes.ErrPermissionDenied, second(c.Txn(ctx).Then(clientv3.OpPut("a", "v", clientv3.WithPrevKV())).Commit()))
	})

	t.Run("etcd maintenance needs a token", func(t *testing.T) {
		c, ctx := n.etcdAs("", ""), t.Context()
		for what, err := range map[string]error{
			"members": second(c.MemberList(ctx)), "alarms": second(c.AlarmList(ctx)), "status": second(c.Status(ctx, c.Endpoints()[0])),
			"compact": second(c.Compact(ctx, 1)), "leases": second(c.Leases(ctx)), "time to live": second(c.TimeToLive(ctx, 1)),
		} {
			require.Equal(t, rpctypes.ErrUserEmpty, err, what)
		}
	})

	t.Run("the Consul listener rejects cross-origin writes", func(t *testing.T) {
		url := "http://" + n.ConsulAddr().String() + "/v1/kv/page"
		wantStatus(t, http.DefaultClient, 200, "PUT", url, "v", root...)
		wantStatus(t, http.DefaultClient, 403, "PUT", url, "v", append(root, "Origin", "http://evil.example")...)
	})

	t.Run("a run is authorized in the area of its job", func(t *testing.T) {
		for area, status := range map[string]int{"eu": 200, "us": 403} {
			job := n.http + "/v1/scheduling/jobs/night"
			wantStatus(t, http.DefaultClient, 201, "POST", n.http+"/v1/warehouse/areas", `{"name":"`+area+`"}`, root...)
			wantStatus(t, http.DefaultClient, 201, "PUT", job+"?area="+area, `{"target":{"worker":{"queue":"w"}}}`, root...)
			run := wantStatus(t, http.DefaultClient, 201, "POST", job+"/run?area="+area, `{}`, root...)

			url := fmt.Sprintf("%s/v1/scheduling/runs/%s", n.http, regexp.MustCompile(`"run":"([^"]+)"`).FindStringSubmatch(run)[1])
			wantStatus(t, http.DefaultClient, status, "GET", url, "", mallory...)
			wantStatus(t, http.DefaultClient, status, "POST", url+"/kill", `{}`, mallory...)
		}
	})
}

// NATS over WebSocket rejects foreign origins and denied topics.
func (s *tlsNode) guardsWebSocket(t *testing.T) {
	upgrade := []string{"Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA=="}
	wantStatus(t, s.web(false), 403, "GET", "https://"+s.websocket, "", append(upgrade, "Origin", "https://evil.example")...)

	root := s.native(basic("root", "secret"))
	call(t, root, &mqapi.SetTopic, &mqapi.SetTopicRequest{Topic: "payroll"})
	token := call(t, root, &api.CreateToken, &api.CreateTokenRequest{User: "alice"})
	browser, err := s.nats("wss://"+s.websocket, nats.Token(token.Text), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	require.NoError(t, err)
	require.NoError(t, browser.Publish("payroll", nil))
	require.NoError(t, browser.FlushTimeout(wait.Timeout))
	require.ErrorIs(t, browser.LastError(), nats.ErrPermissionViolation)
}

// servesCurl presents a client certificate with curl, which also uses HTTP/2 on the etcd listener.
func (s *tlsNode) servesCurl(t *testing.T) {
	slow.Test(t, "needs curl")
	for _, request := range [][]string{
		{"https://" + s.HTTPAddr().String() + "/v1/warehouse/kv/shop/a"},
		{"https://" + s.EtcdAddr().String() + "/v3/kv/range", "-d", `{"key":"c2hvcC9h"}`},
	} {
		out, err := exec.CommandContext(t.Context(), "curl", append(request, "-fsS", "--noproxy", "*", "--cacert", s.caFile, "--cert", s.aliceFile)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
}

func (n *denyNode) etcdAs(user, password string) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{n.EtcdAddr().String()}, Username: user, Password: password, Logger: zap.NewNop()})
	require.NoError(n, err)
	n.Cleanup(func() { _ = c.Close() })
	return c
}

// wantStatus sends a request, checks the status, and returns the response body.
func wantStatus(t *testing.T, c *http.Client, status int, method, url, body string, header ...string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	require.NoError(t, err)
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}

	defer c.CloseIdleConnections()
	res, err := c.Do(req)
	require.NoError(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Equal(t, status, res.StatusCode, "%s %s: %s", method, url, text)
	return string(text)
}
