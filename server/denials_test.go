package server_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"nekoq/client"
	"nekoq/configs"
	mqapi "nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/access/api"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
	"nekoq/services/wire"
	areas "nekoq/warehouse/areas/api"
)

// denyNode is a node with all listeners and authentication enabled. root has the password "secret".
// mallory has the password "sesame" and, through a group, all permissions except on resources named "a".
type denyNode struct {
	*testing.T
	*server.App
	root       *client.Client
	mqtt, http string
}

func newDenyNode(t *testing.T) *denyNode {
	cfg := configs.Default()
	cfg.Node.DataDir = ""
	for _, listen := range []*string{&cfg.HTTP.Listen, &cfg.Native.Listen, &cfg.Etcd.Listen, &cfg.NATS.Listen, &cfg.DNS.Listen, &cfg.Consul.Listen} {
		*listen = "127.0.0.1:0"
	}
	cfg.MQTT.Listen = loopback.Addr(t)
	n := &denyNode{T: t, App: startNode(t, cfg), mqtt: cfg.MQTT.Listen}
	n.http = "http://" + n.HTTPAddr().String()

	enableAuth(t, n.App)
	n.root = n.as(basic("root", "secret"))
	call(n, n.root, &areas.Create, &areas.CreateRequest{Name: "a"}) // a new deny rule must match an area
	call(n, n.root, &api.SetRole, &api.SetRoleRequest{Role: "not-a", Rules: rulesWithout("a")})
	call(n, n.root, &areas.Delete, &areas.DeleteRequest{Name: "a"})
	call(n, n.root, &api.SetRole, &api.SetRoleRequest{Role: "lookup", Rules: []string{"allow read service via dns", "deny read service/default/a* via dns"}})
	addUser(t, n.App, "mallory", "sesame")
	call(n, n.root, &api.SetGroup, &api.SetUserGroupRequest{Group: "staff", Add: []string{"mallory"}, Roles: &[]string{"not-a"}})
	call(n, n.root, &api.SetUser, &api.SetUserRequest{User: "anonymous", Roles: &[]string{"lookup"}})
	return n
}

// rulesWithout allow everything but what begins with a name, and what has no names of its own.
func rulesWithout(name string) []string {
	rules := []string{"allow * *", "deny * worker/default"} // workers have no names but their area
	for _, kind := range policy.Kinds() {
		if slices.Contains([]string{"lease", "auth", "system"}, kind) {
			rules = append(rules, "deny * "+kind)
		} else if kind == policy.MQTT {
			rules = append(rules, "deny * mqtt/c/"+name+"/#")
		} else {
			rules = append(rules, "deny * "+kind+"/"+name+"*")
		}
		if policy.HasAreas(kind) && kind != "area" { // where requests name no area
			rules = append(rules, "deny * "+kind+"/default/"+name+"*")
		}
	}
	return rules
}

func basic(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

func (n *denyNode) as(token string) *client.Client {
	return connect(n, client.Config{Endpoints: []string{n.NativeAddr().String()}, Token: token, FailFast: true})
}

// Every operation on every listener rejects the same denied names. docs/reference/permissions.md has the results as a table.
func TestDenyRulesApplyOnEveryListener(t *testing.T) {
	n := newDenyNode(t)
	type row struct{ refused, partly int }
	rows := map[string]*row{}

	nc, err := n.Dial(t.Context())
	require.NoError(t, err)
	conn, err := wire.NewConn(t.Context(), nc, wire.Options{Token: []byte(basic("mallory", "sesame"))})
	require.NoError(t, err)
	defer conn.Close()
	for _, o := range n.Operations() {
		if openOperations[o.Name] {
			continue
		}
		q := o.NewRequest()
		fillRequired(reflect.ValueOf(q).Elem())
		if o.Demands(q)[0] == auth.LoggedIn() {
			continue // the service checks what is stored: TestDocumentedPermissions
		}
		if strings.HasPrefix(o.Name, "system.session_") {
			continue // whoever may write anything needs a client session
		}
		kind, _ := policy.Of(o.Demands(q)[0].Resource)
		r := rows[kind]
		if r == nil {
			r = &row{}
			rows[kind] = r
		}

		req, err := operation.Encode(nil, q)
		require.NoError(t, err)
		refusal := callNative(t, conn, o, req)
		partly := o.Partial && !errs.Has(refusal, errs.Forbidden) // its request names more than a
		r.refused++
		if partly {
			r.refused, r.partly = r.refused-1, r.partly+1
		}
		assert.True(t, partly || errs.Has(refusal, errs.Forbidden), "%s over the native door: %v", o.Name, refusal)

		for _, route := range o.Routes {
			rec := httptest.NewRecorder()
			ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout) // for a stream that is not denied
			hr := httpRequest(t, o, route, q).WithContext(ctx)
			hr.Header.Set("Authorization", basic("mallory", "sesame"))
			n.Handler().ServeHTTP(rec, hr)
			cancel()
			// A trace is named by its ID, so no name is denied. Package traces tests which spans it shows.
			if rec.Code != http.StatusForbidden && o.Name != "traces.get" {
				assert.Contains(t, rec.Body.String(), `"filtered":true`, "%s: %d %s", route, rec.Code, rec.Body)
			}
		}
	}

	others := n.denialsOfOtherProtocols()
	var table strings.Builder
	table.WriteString("| resource kind | operations over HTTP and the client port | other listeners |\n|---|---|---|\n")
	for _, kind := range policy.Kinds() {
		r := rows[kind]
		if r == nil {
			r = &row{}
		}
		text := fmt.Sprintf("%d rejected", r.refused)
		if r.partly > 0 {
			text += fmt.Sprintf(", %d filtered", r.partly)
		}
		fmt.Fprintf(&table, "| `%s` | %s | %s |\n", kind, text, strings.Join(others[kind], "; "))
		delete(rows, kind)
	}
	require.Empty(t, rows, "kinds of resources that rules have no word for")
	checkSection(t, permissionsPage, "denials", table.String())
}

// checkSection compares a part of a document between two marks, or writes it with -update.
func checkSection(t *testing.T, path, name, want string) {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	begin, end := "<!-- "+name+": written by "+t.Name()+" -->\n", "<!-- end of "+name+" -->"
	before, rest, ok := strings.Cut(string(b), begin)
	_, after, ended := strings.Cut(rest, end)
	require.True(t, ok && ended, "%s has no section %s", path, name)
	whole := before + begin + want + end + after
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(whole), 0o644))
	} else {
		require.Equal(t, whole, string(b), "the table is out of date: run make fix-golden")
	}
}

// denialsOfOtherProtocols makes mallory's requests on the listeners of other protocols, and returns their
// responses by resource kind.
func (n *denyNode) denialsOfOtherProtocols() map[string][]string {
	out := map[string][]string{}
	n.collectEtcdDenials(out)
	n.collectConsulDenials(out)
	n.collectDNSDenials(out)
	n.collectMessagingDenials(out)
	return out
}

func (n *denyNode) collectEtcdDenials(out map[string][]string) {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{n.EtcdAddr().String()}, Username: "mallory", Password: "sesame", Context: n.Context()})
	require.NoError(n, err)
	defer c.Close()
	_, err = c.Put(n.Context(), "b", "v")
	require.NoError(n, err)

	code := ""
	for what, refused := range map[string]error{
		"put": second(c.Put(n.Context(), "a", "v")), "get": second(c.Get(n.Context(), "a")), "delete": second(c.Delete(n.Context(), "a")),
		"range": second(c.Get(n.Context(), "", clientv3.WithPrefix())), "txn": second(c.Txn(n.Context()).Then(clientv3.OpGet("a")).Commit()),
		"nested": second(c.Txn(n.Context()).Then(clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("a", "v"), clientv3.OpGet("a2")}, nil)).Commit()),
	} {
		require.Error(n, refused, what)
		said, ok := errors.AsType[rpctypes.EtcdError](refused)
		require.True(n, ok && said.Code() == codes.PermissionDenied, "%s: %v", what, refused)
		code = said.Code().String()
	}
	w := <-c.Watch(n.Context(), "a", clientv3.WithFromKey())
	require.Error(n, w.Err(), "a watch to the end")
	out["key"] = append(out["key"], "etcd: "+code)
}

func second[A any](_ A, err error) error { return err }

func (n *denyNode) collectConsulDenials(out map[string][]string) {
	token := call(n, n.root, &api.CreateToken, &api.CreateTokenRequest{User: "mallory"})
	for kind, paths := range map[string][]string{"key": {"kv/a"}, "service": {"health/service/a", "catalog/service/a"}} {
		code := 0
		for _, path := range paths {
			req, err := http.NewRequestWithContext(n.Context(), "GET", "http://"+n.ConsulAddr().String()+"/v1/"+path, nil)
			require.NoError(n, err)
			req.Header.Set("X-Consul-Token", token.Text)
			req.Close = true
			res, err := http.DefaultClient.Do(req)
			require.NoError(n, err)
			require.NoError(n, res.Body.Close())
			require.Equal(n, 403, res.StatusCode, path)
			code = res.StatusCode
		}
		out[kind] = append(out[kind], fmt.Sprintf("Consul: %d", code))
	}
}

func (n *denyNode) collectDNSDenials(out map[string][]string) {
	ask := func(name string) int {
		q := new(dns.Msg)
		q.SetQuestion(name, dns.TypeA)
		answer, _, err := (&dns.Client{Timeout: wait.Timeout}).ExchangeContext(n.Context(), q, n.DNSAddr().String())
		require.NoError(n, err)
		return answer.Rcode
	}
	require.NotEqual(n, dns.RcodeRefused, ask("b.svc.nekoq."))
	code := ask("a.svc.nekoq.")
	require.Equal(n, dns.RcodeRefused, code)
	out["service"] = append(out["service"], "DNS: "+dns.RcodeToString[code])
}

// collectMessagingDenials publishes to the topics a and b as NATS client and as MQTT device: only b gets
// something.
func (n *denyNode) collectMessagingDenials(out map[string][]string) {
	for _, topic := range []string{"a", "b", "c"} {
		call(n, n.root, &mqapi.SetTopic, &mqapi.SetTopicRequest{Topic: topic})
		call(n, n.root, &mqapi.SetQueue, &mqapi.SetQueueRequest{Queue: "of-" + topic})
		call(n, n.root, &mqapi.Bind, &mqapi.Binding{Topic: topic, Queue: "of-" + topic})
	}

	violations := make(chan error, 10)
	nc, err := nats.Connect("nats://"+n.NATSAddr().String(), nats.UserInfo("mallory", "sesame"), nats.Timeout(wait.Timeout), nats.MaxReconnects(0), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err }))
	require.NoError(n, err)
	defer nc.Close()
	require.NoError(n, nc.Publish("a", nil))
	require.ErrorIs(n, wait.Receive(n, "a violation", violations), nats.ErrPermissionViolation)
	_, err = nc.SubscribeSync("a.>")
	require.NoError(n, err)
	require.ErrorIs(n, wait.Receive(n, "a violation", violations), nats.ErrPermissionViolation)

	text := func(s string) string { return string([]byte{0, byte(len(s))}) + s }
	packet := func(kind byte, body string) []byte { return append([]byte{kind, byte(len(body))}, body...) }
	device, err := net.Dial("tcp", n.mqtt)
	require.NoError(n, err)
	defer device.Close()
	_, err = device.Write(packet(0x10, text("MQTT")+"\x04\xc2\x00\x3c"+text("device")+text("mallory")+text("sesame")))
	require.NoError(n, err)
	answer := make([]byte, 4)
	_, err = io.ReadFull(device, answer)
	require.NoError(n, err)
	require.Equal(n, []byte{0x20, 2, 0, 0}, answer)
	_, err = device.Write(append(packet(0x30, text("a")+"denied"), packet(0x30, text("b")+"allowed")...))
	require.NoError(n, err)

	taken := call(n, n.root, &mqapi.Take, &mqapi.TakeRequest{Queue: "of-b", Max: 10, Wait: operation.Duration(time.Minute)})
	require.Len(n, taken.Messages, 1)
	require.Equal(n, "allowed", string(taken.Messages[0].Bytes()))
	require.Empty(n, call(n, n.root, &mqapi.Take, &mqapi.TakeRequest{Queue: "of-a", Max: 10}).Messages)
	out["topic"] = append(out["topic"], "NATS: permissions violation", "MQTT: dropped")

	// Only the filter c/a/# is denied of the topic c.
	require.NoError(n, nc.Publish("c.a", nil))
	require.ErrorIs(n, wait.Receive(n, "a violation", violations), nats.ErrPermissionViolation)
	_, err = device.Write(append(packet(0x30, text("c/a")+"denied"), packet(0x30, text("c/b")+"allowed")...))
	require.NoError(n, err)

	taken = call(n, n.root, &mqapi.Take, &mqapi.TakeRequest{Queue: "of-c", Wait: operation.Duration(time.Minute)})
	require.Equal(n, "allowed", string(taken.Messages[0].Bytes()))
	out[policy.MQTT] = []string{"NATS: permissions violation", "MQTT: dropped"}
}

func TestListenersLeakNoDataOrSecrets(t *testing.T) {
	n := newDenyNode(t)
	ask := func(method, path string, header ...string) (int, string) {
		req, err := http.NewRequestWithContext(t.Context(), method, n.http, nil)
		require.NoError(t, err)
		req.URL.Opaque = path // as it is, without cleaning
		req.Close = true
		for i := 0; i+1 < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		res, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		return res.StatusCode, string(b)
	}
	_, err := n.root.KV().Put(t.Context(), "b", []byte("treasure"))
	require.NoError(t, err)

	t.Run("odd headers and paths", func(t *testing.T) {
		for _, path := range []string{
			"/v1/warehouse/kv/b", "/v1/warehouse/kv/b/", "//v1/warehouse/kv/b", "/v1//warehouse/kv/b", "/v1/warehouse/kv/x/../b", "/v1/warehouse/kv/%2e%2e/kv/b", "/healthz/../v1/warehouse/kv/b",
			"/healthz;/v1/warehouse/kv/b", "/v1/warehouse/kv/b;x", "/v1/warehouse/kv/b?x=/healthz", "/portal/../v1/warehouse/kv/b", "/V1/warehouse/kv/b", "/v1/warehouse/kv?prefix=",
		} {
			for _, header := range [][]string{nil, {"User-Agent", "nekoq-node"}, {"X-Forwarded-For", "127.0.0.1"}, {"X-Real-Ip", "127.0.0.1", "X-Original-Url", "/healthz"}, {"Authorization", "Bearer "}} {
				code, body := ask("GET", path, header...)
				if !strings.HasPrefix(path, "/portal") { // which has the same page for all
					require.GreaterOrEqual(t, code, 300, "%s %v: %s", path, header, body)
				}
				require.NotContains(t, body, "treasure", "%s %v", path, header)
				require.NotContains(t, body, "dHJlYXN1cmU", "%s %v", path, header)
			}
		}
	})

	t.Run("readers see no secrets", func(t *testing.T) {
		token := call(n, n.root, &api.CreateToken, &api.CreateTokenRequest{User: "mallory"})
		session := call(n, n.root, &api.LogIn, &api.LogInRequest{User: "mallory", Password: "sesame"})
		password := "curious-reader"
		call(n, n.root, &api.SetUser, &api.SetUserRequest{User: "reader", Password: &password, Roles: &[]string{"system:reader"}})
		secrets := []string{token.Text, strings.Split(token.Text, "_")[2], session.Token, "sesame", password, "$argon2id$", basic("root", "secret")}

		for _, o := range n.Operations() {
			for _, r := range o.Routes {
				if r.Method != http.MethodGet || o.Streams {
					continue
				}
				q := o.NewRequest()
				fillRequired(reflect.ValueOf(q).Elem())
				req := httpRequest(t, o, r, q)
				req.Header.Set("Authorization", basic("reader", password))
				rec := httptest.NewRecorder()
				n.Handler().ServeHTTP(rec, req)
				for _, s := range secrets {
					require.NotContains(t, rec.Body.String(), s, r)
				}
			}
		}
	})
}

// A token appears in no log, whether it was sent in a header or in the query.
func TestTokensAreNotLogged(t *testing.T) {
	cfg := configs.Default()
	cfg.Node.DataDir, cfg.HTTP.AccessLog, cfg.Telemetry.LogLevel = "", "all", "debug"
	var log bytes.Buffer
	a, err := server.New(cfg, server.Deps{Log: &log, InProcess: true})
	require.NoError(t, err)
	require.NoError(t, a.Start(t.Context()))
	ask := func(method, path, body string, header ...string) (m map[string]any) {
		req := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		req.Header.Set("Content-Type", "application/json")
		for i := 0; i+1 < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		rec := httptest.NewRecorder()
		a.Handler().ServeHTTP(rec, req)
		require.Less(t, rec.Code, 300, rec.Body)
		_ = json.Unmarshal(rec.Body.Bytes(), &m)
		return m
	}
	ask("POST", "/v1/auth/enable", `{"password":"open sesame"}`)
	token := ask("POST", "/v1/auth/tokens", "{}", "Authorization", basic("root", "open sesame"))["token"].(string)
	ask("GET", "/v1/warehouse/status?access_token="+token, "")
	ask("GET", "/v1/warehouse/status", "", "Authorization", "Bearer "+token)

	require.NoError(t, a.Stop(wait.Context(t)))
	require.Contains(t, log.String(), "/v1/warehouse/status")
	for _, secret := range []string{token, strings.Split(token, "_")[2], "open sesame", basic("root", "open sesame")} {
		require.NotContains(t, log.String(), secret)
	}
}
