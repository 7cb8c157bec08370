package migrate_test

import (
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/migration/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
	keys "nekoq/warehouse/api"
)

// consulProxy forwards to Consul, except for the paths that have a handler. It fails the test if the
// command writes to Consul, or accepts a stale read.
type consulProxy struct {
	URL      string
	handlers sync.Map
}

func proxyConsul(t *testing.T, to string) *consulProxy {
	backend, err := url.Parse(to)
	require.NoError(t, err)
	forward := httputil.NewSingleHostReverseProxy(backend)
	forward.Transport = loopback.Transport(t)

	p := &consulProxy{}
	p.URL = loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || !r.URL.Query().Has("consistent") {
			t.Errorf("%s %s is not a consistent read", r.Method, r.URL)
		}
		handler, _ := p.handlers.LoadOrStore(r.URL.Path, forward)
		handler.(http.Handler).ServeHTTP(w, r)
	})).URL
	return p
}

// respond replaces the response for a path. Each header is written as "Name: value".
func (p *consulProxy) respond(path string, status int, body string, headers ...string) {
	p.handlers.Store(path, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for _, header := range headers {
			name, value, _ := strings.Cut(header, ": ")
			w.Header().Set(name, value)
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
}

func TestConsulBadResponsesChangeNothing(t *testing.T) {
	t.Parallel()
	source := startConsul(t, nil)
	proxy := proxyConsul(t, source.URL)
	n, listener := consulTarget(t)
	source.put("kept", "1")
	n.migrate(0, "consul", proxy.URL)
	copied := source.pairs("")
	source.put("kept", "2")

	const index, pair = "X-Consul-Index: 999", `{"Key": "a", "CreateIndex": 1, "ModifyIndex": 1}`
	for _, c := range []struct {
		path    string
		status  int
		body    string
		headers []string
		exit    int
		want    string
	}{
		{"kv/", 500, "No cluster leader", nil, 5, "No cluster leader"},
		{"kv/", 404, "", []string{index, "X-Consul-KnownLeader: false"}, 5, "no leader"},
		{"kv/", 404, "", nil, 5, "lacks X-Consul-Index"},
		{"kv/", 200, "", []string{index}, 5, "unexpected EOF"},
		{"kv/", 200, "[" + pair, []string{index}, 5, "unexpected EOF"},
		{"kv/", 200, "[]", []string{index, "X-Consul-Results-Filtered-By-ACLs: true"}, 7, "global-management"},
		{"kv/", 200, "[" + pair + "," + pair + "]", []string{index}, 4, "sorts its keys"},
		{"kv/", 200, `[{"Key": "` + strings.Repeat("k", 32<<20), []string{index}, 4, "32 MiB"},
		{"kv/", 302, "", []string{"Location: " + source.URL + "/v1/kv/?recurse"}, 4, "status 302"},
		{"session/list", 403, "Permission denied for " + consulManagementToken, nil, 7, "denied for [token]"},
		{"query", 500, "rpc error", nil, 5, "/v1/query"},
		{"agent/self", 404, "", nil, 4, "not the HTTP API of a Consul agent"},
		{"operator/raft/configuration", 200, `{"Servers": [{"ID": "another"}]}`, nil, 4, "dc1 another"},
	} {
		proxy.respond("/v1/"+c.path, c.status, c.body, c.headers...)
		require.Contains(t, n.migrate(c.exit, "consul", proxy.URL, "--source-token", consulManagementToken), c.want)
		require.Equal(t, copied, connectConsul(t, listener, "").pairs(""), c.want)
		proxy.handlers.Clear()
	}

	source.Kill()
	require.Contains(t, n.migrate(5, "consul", source.URL), "connection refused")
}

// startSecureConsul starts a Consul with ACLs that verifies its HTTPS clients. It returns the arguments
// with which the command reaches it.
func startSecureConsul(t *testing.T) (*consulServer, []string) {
	dir := t.TempDir()
	for _, args := range [][]string{{"tls", "ca", "create"}, {"tls", "cert", "create", "-server"}} {
		cmd := exec.CommandContext(t.Context(), program(t, "consul", "consul"), args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}

	ca, cert, key := filepath.Join(dir, "consul-agent-ca.pem"), filepath.Join(dir, "dc1-server-consul-0.pem"), filepath.Join(dir, "dc1-server-consul-0-key.pem")
	source := startConsul(t, map[string]any{"acl": consulACLs, "ca_file": ca, "cert_file": cert, "key_file": key, "verify_incoming_https": true})
	return source, []string{"consul", source.SecureURL, "--source-token", consulManagementToken, "--source-ca", ca, "--source-cert", cert, "--source-cert-key", key}
}

func TestConsulSurvivesKillsInEachPhase(t *testing.T) {
	t.Parallel()
	source, args := startSecureConsul(t)
	n := clusterTarget(t, "consul.listen=127.0.0.1:0")
	with := func(flag string) []string { return append(args[:len(args):len(args)], flag) }
	require.Contains(t, n.migrate(7, "consul", source.SecureURL), "--source-ca")

	session := source.write("session/create", `{"TTL": "1h", "Checks": [], "NodeChecks": []}`)
	require.True(t, source.lock("leader", session))
	follow := n.start(with("--follow")...)
	for fault, inject := range map[string]func(){
		"leader":  n.killLeader,
		"source":  func() { source.Kill(); source.start() },
		"command": func() { follow.Kill(); follow = n.start(with("--follow")...) },
	} {
		follow.waitOutput("following")
		source.put("before/"+fault, "")
		inject()
		source.put("after/"+fault, "")
		waitConsulKey(n, "after/"+fault)
	}

	// Frozen. SIGSTOP keeps the command in this phase.
	frozen := func() command {
		cutOver := n.start(with("--cut-over")...)
		cutOver.waitOutput("checking that no key changes")
		require.NoError(t, cutOver.Freeze())
		return cutOver
	}
	cutOver := frozen()
	follow.waitExit(0)
	source.Kill()
	require.NoError(t, cutOver.Thaw())
	cutOver.waitExit(5)
	require.Equal(t, api.Copying, n.phase("consul"))

	source.start()
	frozen().Kill()
	source.put("while-frozen", "")
	cutOver = frozen()
	n.killLeader()
	require.NoError(t, cutOver.Thaw())
	cutOver.waitOutput("NekoQ is open")
	n.migrate(0, with("--verify")...)

	// Open. A new command finds what was written while none ran.
	cutOver.Kill()
	source.delete("while-frozen")
	cutOver = n.start(with("--cut-over")...)
	cutOver.waitOutput(`late write: key "while-frozen"`)
	n.killLeader()
	source.put("tardy", "")
	cutOver.waitOutput(`late write: key "tardy"`)
	source.token("tardy", "")
	cutOver.waitOutput("late write: ACL")

	source.Kill()
	require.Equal(t, 3, strings.Count(cutOver.waitExit(4), "differs  "))
	require.Contains(t, n.MustNekoq("kv", "get", ".consul/lock/leader"), session)
}

func waitConsulKey(n target, key string) {
	wait.For(n.T, "NekoQ has "+key, func() bool {
		found, err := client.Call(n.T.Context(), n.Client, &keys.Range, &keys.RangeRequest{Span: keys.One([]byte(key))})
		return err == nil && len(found.Items) == 1
	})
}

// The phases opening and aborting are too short to hit, so the test writes the record of a command that
// was killed there.
func TestConsulLastPhasesNeedNoSource(t *testing.T) {
	t.Parallel()
	source := startConsul(t, nil)
	require.True(t, source.lock("leader", source.write("session/create", `{"TTL": "1h"}`)))
	source.write("agent/service/register", `{"Name": "web", "Check": {"TTL": "1h", "Status": "warning"}}`)
	source.waitCatalogStatus("web", "warning")
	want := source.pairs("")

	killedIn := func(phases ...string) (target, consulClient) {
		n, listener := consulTarget(t)
		n.migrate(0, "consul", source.URL)
		list, err := client.Call(t.Context(), n.Client, &api.List, &operation.Empty{})
		require.NoError(t, err)

		for i, phase := range phases {
			fence := api.Fence{System: "consul", Token: list.Migrations[0].Token, Batch: 1000 + uint64(i)}
			_, err = client.Call(t.Context(), n.Client, &api.Update, &api.UpdateRequest{Fence: fence, Phase: phase})
			require.NoError(t, err)
		}
		n.Nodes[0].Terminate() // a kill would lose instances that are not on the disk yet
		n.Restart(n.Nodes[0])
		return n, connectConsul(t, listener, "")
	}
	opening, opened := killedIn(api.Frozen, api.Opening)
	aborting, aborted := killedIn(api.Aborting)
	source.Kill()

	opening.migrate(0, "consul", source.URL, "--cut-over")
	require.Equal(t, want, opened.pairs(""))
	opened.put("writable", "")
	opened.waitCatalogStatus("web", "warning")
	metrics, err := opening.Nodes[0].Get(t.Context(), "/metrics")
	require.NoError(t, err)
	require.Regexp(t, `naming\.report".*} 1\n`, string(metrics), "opening restarts the hour of the check")

	aborting.migrate(0, "consul", source.URL, "--abort")
	require.Empty(t, aborted.pairs(""))
	services, _, err := aborted.API.Catalog().Services(nil)
	require.NoError(t, err)
	require.NotContains(t, services, "web")
	aborted.put("writable", "")
}
