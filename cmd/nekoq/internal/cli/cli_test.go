package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/configs"
	node "nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/wire"
	"nekoq/test/nodes"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func TestMain(m *testing.M) { leaks.Main(m) }

func golden(t *testing.T, path, got string) {
	t.Helper()
	if *update {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	if string(want) == got {
		return
	}
	old, now := strings.Split(string(want), "\n"), strings.Split(got, "\n")
	i := 0
	for i < min(len(old), len(now)) && old[i] == now[i] {
		i++
	}
	at := func(lines []string) string {
		if i < len(lines) {
			return lines[i]
		}
		return "(end)"
	}
	t.Fatalf("%s differs at line %d:\n  file: %s\n  now:  %s\nrun make fix-golden if the change is meant", path, i+1, at(old), at(now))
}

var at = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// dial returns an Env.Connect for a server in this process.
func dial(to func(ctx context.Context) (net.Conn, error)) func(client.Config) (*client.Client, error) {
	return func(cfg client.Config) (*client.Client, error) {
		cfg.Dialer = func(ctx context.Context, _ string) (net.Conn, error) { return to(ctx) }
		cfg.Timeout = max(cfg.Timeout, wait.Timeout)
		cfg.DialTimeout = wait.Timeout // most commands make only one attempt
		return client.New(cfg)
	}
}

// startNode starts a temporary LocalSwitch that opens no port and also runs in virtual time.
func startNode(t *testing.T) *node.App {
	cfg := configs.Default()
	cfg.Node.DataDir, cfg.NATS.Listen, cfg.DNS.Listen, cfg.Etcd.Listen = "", "", "", ""
	return nodes.New(t, cfg, node.Deps{InProcess: true}).Start().App
}

// on connects to a node in this process.
func on(sw *node.App) func(client.Config) (*client.Client, error) { return dial(sw.Dial) }

func clientOf(t *testing.T, sw *node.App) *client.Client {
	return nodes.Connect(t, client.Config{
		Endpoints: []string{"in-process"},
		Dialer:    func(ctx context.Context, _ string) (net.Conn, error) { return sw.Dial(ctx) },
	})
}

// cannedResponses maps methods of the client port to a fake cluster's responses.
type cannedResponses map[wire.Method]any

// fakeCluster fakes a server that returns only the given responses.
func fakeCluster(t *testing.T, given cannedResponses) func(client.Config) (*client.Client, error) {
	mux := wire.NewMux()
	for method, answer := range given {
		mux.Unary(method, fmt.Sprintf("scripted_%x", uint16(method)), func(_ context.Context, _, dst []byte) ([]byte, error) {
			if err, bad := answer.(error); bad {
				return nil, err
			}
			b, err := json.Marshal(answer)
			return append(dst, b...), err
		})
	}
	srv := wire.NewServer(mux, wire.ServerOptions{})
	t.Cleanup(func() { _ = srv.Shutdown(context.Background()) })
	return dial(func(context.Context) (net.Conn, error) {
		mine, theirs := wire.Pipe()
		go srv.ServeConn(theirs)
		return mine, nil
	})
}

func healthyCluster() api.Cluster {
	last := at
	c := api.Cluster{
		ClusterID: "c1", SeenFrom: "n1", LeaderID: "n2", Term: 3, Version: 1, Quorum: api.Quorum{Voters: 3, Alive: 2},
		Nodes: []api.Node{
			{ID: "n1", Address: "127.0.0.1:9311", NativeAddress: "127.0.0.1:9313", HTTPAddress: "127.0.0.1:9310", Role: "voter", Alive: true, Ready: true, State: "equal"},
			{ID: "n2", Address: "127.0.0.1:9321", NativeAddress: "127.0.0.1:9323", HTTPAddress: "127.0.0.1:9320", Role: "voter", Leader: true, Alive: true, Ready: true, State: "equal"},
			{ID: "n3", Address: "127.0.0.1:9331", Role: "voter", LastSeen: &last, Lag: 12, State: "unknown", Reason: "connection refused"},
		},
		Hashes: &api.HashReport{At: at, LeaderID: "n2", Index: 38, Nodes: []api.NodeHash{{ID: "n3", Verdict: api.HashUnknown}}},
	}
	c.Quorum.Judge()
	return c
}

var threeNodes = cannedResponses{
	wire.MethodClusterStatus: healthyCluster(),
	wire.MethodNode: client.Node{
		ID: "n1", Mode: "cluster", Version: "v1", Go: "go1.26", Insecure: true, Uptime: "1m0s", LeaderID: "n2", Term: 3, AppliedIndex: 40, DurableIndex: 38, Revision: 30, Cluster: 1,
	},
	wire.MethodServices: client.Services{Ready: false, Reason: "consensus is started: no leader", Services: []lifecycle.Status{
		{Name: "state", State: lifecycle.StateReady, Needs: []string{}, Since: at},
		{Name: "consensus", State: lifecycle.StateStarted, Needs: []string{"state"}, Since: at, Error: "no leader"},
		{Name: "numgen", State: lifecycle.StateOff, Needs: []string{"state"}, Since: at, OffReason: "services.numgen = false"},
	}},
	wire.MethodInvite: api.Invitation{ID: "n4", Expires: at, Token: "nqj1.secret", Command: []string{"nekoq", "cluster", "join", "nqj1.secret"}, Line: "nekoq cluster join nqj1.secret"},
	wire.MethodSecurity: api.Security{
		ClusterID: "c1", Phase: "secure", Key: "0a0b0c0d", WaitsFor: "the new authority on n3",
		Authorities: []api.Authority{{Pin: "00ff", Signs: true, From: at, Until: at, Certificate: "PEM\n"}, {Pin: "11ee", From: at, Until: at, Leaves: at}},
		Invitations: []api.Invitation{{ID: "n4", Expires: at}, {ID: "n5", Expires: at, Used: true}},
	},
	wire.MethodAttention: api.Attention{Notices: []api.Notice{
		{
			Code: "member_down", Severity: api.Bad, Subject: "n3", Text: "Node n3 is not responding.", Since: at, Remedy: "Start it again", Link: "/portal/cluster",
			Runbook: "docs/run/runbooks.md#node-down",
		},
	}},
	wire.MethodSettings: api.Settings{Settings: []api.Setting{
		{Key: "http.listen", Value: `"127.0.0.1:9310"`, Default: `"127.0.0.1:9310"`, Origin: "default", Text: "Address."},
		{Key: "node.id", Value: `"n1"`, Default: `"local"`, Origin: "file", Source: "n1.toml", Text: "Name."},
	}},
	wire.MethodLog: api.Log{Last: 7, Lines: []api.LogLine{
		{Number: 7, Time: at, Level: "warn", Text: "a node does not answer", Attributes: []api.LogAttribute{{Name: "node", Value: "n3"}, {Name: "error", Value: "two\nlines"}}},
	}},
	wire.MethodHistory:        api.History{StepSeconds: 60, Series: map[string][]*float64{"time": {new(1.7e9)}, "writes": {new(12.5)}, "commit_p99": {nil}}},
	wire.MethodMemberRemove:   errs.New(errs.FailedPrecond, "removing n2 leaves no quorum"),
	wire.MethodMemberPromote:  api.Done{LeaderID: "n2"},
	wire.MethodLeaderTransfer: api.Done{LeaderID: "n1"},
	wire.MethodCompareHashes:  api.HashReport{At: at, LeaderID: "n2", Index: 38, Equal: true, Nodes: []api.NodeHash{{ID: "n1", Verdict: "equal", Index: 38, Chain: "00ff"}}},
}

// result is what one run of the command line did.
type result struct {
	code        int
	out, errOut string
	endpoints   []string
	timeout     time.Duration
	served      *configs.Config
	again       func() (*configs.Loaded, error)
}

type setup struct {
	connect  func(client.Config) (*client.Client, error) // a whole NekoQ of its own without
	stdin    string
	environ  []string
	pipe     bool // the output is not a terminal
	serveErr error
	ctx      context.Context
}

func run(t *testing.T, s setup, args ...string) result {
	t.Helper()
	var (
		out, errOut bytes.Buffer
		r           result
	)
	if s.ctx == nil {
		s.ctx = t.Context()
	}
	env := invocation.Env{
		Stdin: strings.NewReader(s.stdin), Stdout: &out, Stderr: &errOut, Environ: s.environ, Version: "v1.2.3", Terminal: !s.pipe,
		Serve: func(_ context.Context, cfg *configs.Loaded, again func() (*configs.Loaded, error), _ func(context.Context, string) error) error {
			r.served, r.again = &cfg.Config, again
			return s.serveErr
		},
		Recovery: node.Recovery,
		Connect: func(cfg client.Config) (*client.Client, error) {
			r.endpoints, r.timeout = cfg.Endpoints, cfg.Timeout
			if s.connect == nil {
				s.connect = on(startNode(t))
			}
			return s.connect(cfg)
		},
	}
	r.code = Main(s.ctx, args, env)
	r.out, r.errOut = out.String(), errOut.String()
	return r
}

// changes matches the output that differs between runs: times, partly random IDs, and revisions, which
// all services share.
var changes = []struct{ pattern, shown string }{
	{`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z`, "TIME"},
	{`\b[0-9a-f]{32}\b`, "ID"},
	{`("(?:store|created|updated)_revision": ?|store revision +|\nrevision +)\d+`, "${1}N"},
	{`(\S)  +`, "$1  "}, // columns are as wide as their times
}

// transcript runs each line and writes down what it printed.
func transcript(t *testing.T, connect func(client.Config) (*client.Client, error), lines ...string) string {
	var b strings.Builder
	for _, line := range lines {
		r := run(t, setup{connect: connect}, strings.Fields(line)...)
		b.WriteString("$ nekoq " + line + "\n" + r.out + r.errOut)
		if r.code != 0 {
			b.WriteString("[exit " + string(rune('0'+r.code)) + "]\n")
		}
		b.WriteString("\n")
	}
	text := b.String()
	for _, c := range changes {
		text = regexp.MustCompile(c.pattern).ReplaceAllString(text, c.shown)
	}
	return text
}

func TestTranscripts(t *testing.T) {
	golden(t, "testdata/id.golden", transcript(t, on(startNode(t)),
		"id create orders --kind snowflake", "id create tickets --kind format --template T-{n:6} --description desk", "id next tickets -n 3", "id next tickets -o json",
		"id next odrers", "id list", "id list -o json", "id get orders", "id get nope", "id get nope -o json", "id create seg --kind segment", "id update seg --min-step 5",
		"id delete orders", "id decode --kind ulid 01M7YMM25B000001002V386RRN", "id decode 01ARZ", "id workers",
		"id set tickets --next 735", "id set tickets --next 6", "id set tickets --next 6 --yes", "id next tickets", "id set tickets --next 0",
		"id set seg --next 5000", "id set seg --next 6 --yes", "id set odrers --next 6",
		"id update tickets --after-restore wait", "id update tickets --after-restore stop", "id update odrers --after-restore wait",
		"id create bills --kind format --template {yyyy}-{n} --reset year --start 735 --after-restore wait",
		"id create bills --kind format --template {yyyy}-{n} --reset year --period-start 1001 --after-restore wait", "id get bills",
	))
	golden(t, "testdata/kv.golden", transcript(t, on(startNode(t)),
		"kv put app/db host=db1", "kv put app/db", "kv put app/db x --ttl 0s", "kv put app/db x -o json", "kv get app/db", "kv get app/db --stale",
		"kv get app/db -o json", "kv get app/db --raw", "kv get nope", "kv list app/", "kv list --keys-only", "kv list -o json", "kv list --limit -1",
		"kv delete app/db", "kv delete nope", "kv delete app/db -o json", "kv put app/b \xff", "kv watch app/db --after 1 -n 2", "kv watch --prefix --after 1 -n 2 -o json",
		"kv watch", "kv history app/db", "kv history app/db -o json", "kv compact 4", "kv compact x", "kv status", "kv status -o json",
	))
	golden(t, "testdata/cluster.golden", transcript(t, fakeCluster(t, threeNodes),
		"cluster status", "cluster status -o json", "cluster node", "cluster invite n4", "cluster invite -o json", "cluster ca show", "cluster ca show --pem", "cluster promote n4",
		"cluster attention", "cluster settings n1", "cluster settings --all -o json", "cluster log", "cluster log n2 -o json", "cluster history",
		"cluster remove n2", "cluster transfer", "cluster verify", "components", "components -o json",
	))
}

func TestHelp(t *testing.T) {
	golden(t, "testdata/help.golden", transcript(t, nil, "--help", "serve --help", "kv --help", "kv put --help", "id next --help", "cluster --help"))
}

func TestUsageErrors(t *testing.T) {
	for _, args := range [][]string{
		{"nope"},
		{"kv", "nope"},
		{"kv", "get"},
		{"kv", "get", "a", "b"},
		{"serve", "x"},
		{"--nope"},
		{"kv", "list", "--limit", "x"},
		{"id", "next", "a", "-o", "yaml"},
		{"kv", "get", "a", "--timeout", "0s"},
		{"kv", "put", "a", "b", "--file", "c"},
		{"kv", "put", "a", "--file", "/does/not/exist"},
	} {
		r := run(t, setup{}, args...)
		require.Equal(t, exit.Usage, r.code, "%q: %s", args, r.errOut)
		require.True(t, strings.HasPrefix(r.errOut, "nekoq: "), r.errOut)
		require.Empty(t, r.out, "%q", args)
	}
	require.Equal(t, exit.Usage, run(t, setup{environ: []string{"NEKOQ_TIMEOUT=soon"}}, "kv", "status").code)
}

func TestEndpointsAndTimeout(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := run(t, setup{}, "kv", "status")
		require.Equal(t, []string{"127.0.0.1:9313"}, r.endpoints)
		require.Equal(t, 5*time.Second, r.timeout)
		env := []string{"NEKOQ_ENDPOINTS=a:1, b:2", "NEKOQ_TIMEOUT=2", "NEKOQ_OUTPUT=json"}
		r = run(t, setup{environ: env}, "kv", "status")
		require.Equal(t, []string{"a:1", "b:2"}, r.endpoints)
		require.Equal(t, 2*time.Second, r.timeout)
		require.True(t, json.Valid([]byte(r.out)))
		r = run(t, setup{environ: env}, "kv", "status", "--endpoints", "c:3", "--timeout=9s")
		require.Equal(t, []string{"c:3"}, r.endpoints)
		require.Equal(t, 9*time.Second, r.timeout)
	})
}

func TestPutReadsArgumentFileOrStdin(t *testing.T) {
	sw := startNode(t)
	c := clientOf(t, sw)
	file := filepath.Join(t.TempDir(), "v")
	require.NoError(t, os.WriteFile(file, []byte("from a file\x00"), 0o644))
	for _, x := range []struct{ stdin, want, args string }{
		{"in\n\xff", "in\n\xff", "- --if-revision 0"},
		{"", "from a file\x00", "--file " + file + " --ttl 1m --if-revision=2"},
		{"piped", "piped", "--file -"},
		{"", "x", "x"},
	} {
		r := run(t, setup{connect: on(sw), stdin: x.stdin}, strings.Fields("kv put k "+x.args)...)
		require.Zero(t, r.code, r.errOut)
		kv, err := c.KV().Get(t.Context(), "k")
		require.NoError(t, err)
		require.Equal(t, x.want, string(kv.Value))
		require.Equal(t, strings.Contains(x.args, "--ttl"), kv.Lease != 0)
	}
	require.Zero(t, run(t, setup{connect: on(sw)}, "kv", "put", "k", "").code)
	require.Equal(t, exit.Conflict, run(t, setup{connect: on(sw)}, "kv", "del", "k", "--if-revision=3").code)
}

func TestGetIsRawInAPipe(t *testing.T) {
	sw := startNode(t)
	c := clientOf(t, sw)
	_, err := c.KV().Put(t.Context(), "app/db", []byte("host=db1"))
	require.NoError(t, err)
	get := func(pipe bool, more ...string) string {
		return run(t, setup{connect: on(sw), pipe: pipe}, append([]string{"kv", "get", "app/db"}, more...)...).out
	}
	require.Equal(t, "host=db1", get(true))
	require.Equal(t, "host=db1", get(false, "--raw"))
	require.True(t, json.Valid([]byte(get(true, "-o", "json"))))
	require.Contains(t, get(true, "-o", "table"), "mod revision")
}

func TestListsReadAllPages(t *testing.T) {
	sw := startNode(t)
	c := clientOf(t, sw)
	for i := range invocation.PageSize + 5 {
		_, err := c.KV().Put(t.Context(), fmt.Sprintf("app/%04d", i), nil)
		require.NoError(t, err)
	}
	for range invocation.PageSize + 5 {
		_, err := c.KV().Put(t.Context(), "other", nil)
		require.NoError(t, err)
	}
	for args, want := range map[string]int{
		"list app/": invocation.PageSize + 5, "list app/ --limit 1003": invocation.PageSize + 3, "list app/ --limit 2": 2, "list app/0001 --end app/0004": 3,
		"history other": invocation.PageSize + 5, "history other --limit 1002": invocation.PageSize + 2,
	} {
		r := run(t, setup{connect: on(sw)}, strings.Fields("kv "+args)...)
		require.Equal(t, want, strings.Count(r.out, "\n")-1, args)
	}
}

func TestInterruptedWatchExitsWithSuccess(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.Zero(t, run(t, setup{ctx: ctx}, "kv", "watch", "k").code)
}

func TestExitCodes(t *testing.T) {
	for code, want := range map[errs.Code]int{
		errs.InvalidArgument: exit.Usage, errs.NotFound: exit.NotFound, errs.RevisionMismatch: exit.Conflict, errs.NoLeader: exit.Unavailable,
		errs.OutcomeUnknown: exit.Unknown, errs.Forbidden: exit.Denied, errs.Internal: exit.Error,
	} {
		for _, output := range []string{"table", "json"} {
			var errOut bytes.Buffer
			a := &app{State: &invocation.State{Env: invocation.Env{Stderr: &errOut}, Output: output}, running: true}
			require.Equal(t, want, a.reportError(nil, errs.New(code, "so it is")), code)
			shown := "nekoq: so it is (" + string(code) + ")\n"
			if output == "json" {
				shown = `"code":"` + string(code) + `"`
			}
			require.Contains(t, errOut.String(), shown)
		}
	}
	for _, i := range errs.Table { // every code has been thought of: 5xx never reads as a usage error
		require.False(t, i.Status >= 500 && exit.For(i.Code) == exit.Usage, i.Code)
	}
}

func TestUnreachableServer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var out, errOut bytes.Buffer
		code := Main(t.Context(), []string{"kv", "get", "k", "--endpoints", "127.0.0.1:1"}, invocation.Env{
			Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errOut, Terminal: true,
			Connect: func(cfg client.Config) (*client.Client, error) {
				cfg.Dialer = loopback.For(t).Dial
				return client.New(cfg)
			},
		})
		require.Equal(t, exit.Unavailable, code, errOut.String())
		require.Contains(t, errOut.String(), "no server responded")
		require.Contains(t, errOut.String(), "127.0.0.1:1")
		require.Contains(t, errOut.String(), "nekoq serve")
		require.Contains(t, errOut.String(), "--endpoints")
	})
}

func TestLostQuorumAndDivergenceShowInTheExitCode(t *testing.T) {
	lost := healthyCluster()
	lost.Quorum.Alive, lost.Nodes[2].LastSeen = 1, nil
	lost.Quorum.Judge()
	bad := fakeCluster(t, cannedResponses{
		wire.MethodClusterStatus: lost, wire.MethodCompareHashes: api.HashReport{Nodes: []api.NodeHash{{ID: "n3", Verdict: api.HashDiverged}}},
	})
	r := run(t, setup{connect: bad}, "cluster", "status")
	require.Equal(t, exit.Unavailable, r.code)
	require.Regexp(t, `n3 .* unknown +unknown `, r.out, "a node that was never seen has no lag")

	r = run(t, setup{connect: bad}, "cluster", "verify")
	require.Equal(t, exit.Conflict, r.code)
	require.Contains(t, r.out, "DIVERGED")
}

// serve --config <(...) gets a pipe, which is empty when SIGHUP asks for the settings again.
func TestSettingsOfAPipeAreReadOnce(t *testing.T) {
	out, in, err := os.Pipe()
	require.NoError(t, err)
	defer out.Close()
	_, err = in.WriteString("[telemetry]\nlog_level = \"warn\"\n")
	require.NoError(t, err)
	require.NoError(t, in.Close())

	r := run(t, setup{}, "serve", "--config", fmt.Sprintf("/dev/fd/%d", out.Fd()))
	require.Equal(t, "warn", r.served.Telemetry.LogLevel, r.errOut)
	_, err = r.again()
	require.ErrorContains(t, err, "cannot be read again")
}

func TestServe(t *testing.T) {
	r := run(t, setup{environ: []string{"NEKOQ_HTTP__PPROF=true"}}, "serve", "--data-dir", "", "--node-id=x", "--set", "http.listen=127.0.0.1:0")
	require.Zero(t, r.code, r.errOut)
	require.Empty(t, r.served.Node.DataDir)
	require.Equal(t, "x", r.served.Node.ID)
	require.True(t, r.served.HTTP.Pprof)
	r = run(t, setup{}, "serve", "--mode", "cluster", "--node-id=n1", "--insecure", "--set", `cluster.peers=["n1=a:1","n2=b:1"]`)
	require.Zero(t, r.code, r.errOut)
	require.Equal(t, []string{"n1=a:1", "n2=b:1"}, r.served.Cluster.Peer.Peers)
	r = run(t, setup{}, "serve", "--mode", "clutser", "--set", "a=1")
	require.Equal(t, exit.Usage, r.code)
	require.Nil(t, r.served)
	require.Contains(t, r.errOut, "2 errors")
	require.Contains(t, r.errOut, "(--mode)")
	r = run(t, setup{serveErr: errors.New("it broke")}, "serve")
	require.Equal(t, exit.Error, r.code)
	require.Equal(t, "nekoq: it broke\n", r.errOut)
	r = run(t, setup{serveErr: errs.New(errs.Unavailable, "native.listen: another process listens there")}, "serve")
	require.Equal(t, exit.Error, r.code)
	require.Equal(t, "nekoq: native.listen: another process listens there (unavailable)\n", r.errOut)
}

func TestSettingsCommands(t *testing.T) {
	sample := filepath.Join("..", "..", "..", "..", "configs", "samples", "n1.toml")
	r := run(t, setup{}, "settings", "check", "-c", sample, "--insecure")
	require.Zero(t, r.code, r.errOut)
	require.Contains(t, r.out, "mode cluster, node n1")
	require.Contains(t, r.errOut, "warning: INSECURE")
	r = run(t, setup{environ: []string{"NEKOQ_CONFIG=" + sample}}, "settings", "check")
	require.Zero(t, r.code, r.errOut)
	require.Empty(t, r.errOut)
	for _, set := range []string{"cluster.entry_wait=5s", "warehouse.etcd.auth_token_ttl=1ns"} { // not used here
		for _, command := range [][]string{{"settings", "check"}, {"serve", "--data-dir="}} {
			key, value, _ := strings.Cut(set, "=")
			r = run(t, setup{}, append(command, "--set", "services.warehouse=false", "--set", set)...)
			require.Equal(t, exit.Usage, r.code)
			require.Contains(t, r.errOut, key+`: "`+value+`" is not valid: want `)
		}
	}
	r = run(t, setup{}, "settings", "print", "--origin", "--data-dir=/d")
	require.Zero(t, r.code)
	require.Contains(t, r.out, `data_dir = "/d" # --data-dir`)
	r = run(t, setup{}, "settings", "print", "--mode=x")
	require.Equal(t, exit.Usage, r.code)
	require.Contains(t, r.out, `mode = "x"`)
}

func TestVersionAndCompletion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		require.Contains(t, run(t, setup{}, "version").out, "nekoq v1.2.3 (go")
		require.Contains(t, run(t, setup{}, "version", "-o", "json").out, `"version": "v1.2.3"`)
		require.Equal(t, run(t, setup{}, "version").out, run(t, setup{}, "--version").out)
		require.Contains(t, run(t, setup{}, "--version", "-o", "json").out, `"version": "v1.2.3"`)
		for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
			r := run(t, setup{}, "completion", shell)
			require.Zero(t, r.code)
			require.Contains(t, r.out, "nekoq")
		}
		require.Contains(t, run(t, setup{}, "__complete", "serve", "--set", "http.li").out, "http.listen=")
		require.Contains(t, run(t, setup{}, "__complete", "id", "create", "--kind", "").out, "snowflake")
		sw := startNode(t)
		c := clientOf(t, sw)
		_, err := c.KV().Put(t.Context(), "app/db", nil)
		require.NoError(t, err)
		_, err = c.Numgen().Next(t.Context(), "orders")
		require.NoError(t, err)
		require.Contains(t, run(t, setup{connect: on(sw)}, "__complete", "id", "next", "").out, "orders")
		require.Contains(t, run(t, setup{connect: on(sw)}, "__complete", "kv", "get", "").out, "app/db")
		require.NotContains(t, run(t, setup{connect: on(sw)}, "__complete", "kv", "put", "k", "").out, "app/db")
		three := fakeCluster(t, threeNodes)
		require.Contains(t, run(t, setup{connect: three}, "__complete", "cluster", "transfer", "").out, "n2\tleader, ready")
		require.NotContains(t, run(t, setup{connect: three}, "__complete", "cluster", "invite", "").out, "n2")
	})
}

func TestCompletionUsesTheGivenEndpoints(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		require.Equal(t, []string{invocation.DefaultEndpoint}, run(t, setup{}, "__complete", "kv", "get", "").endpoints)
		r := run(t, setup{environ: []string{"NEKOQ_ENDPOINTS=h1:1,h2:2"}}, "__complete", "kv", "get", "")
		require.Equal(t, []string{"h1:1", "h2:2"}, r.endpoints)
		require.Contains(t, run(t, setup{}, "__complete", "kv", "get", "--endpoints", "h3:3", "").endpoints, "h3:3")
	})
}

func TestEndpointsAreChecked(t *testing.T) {
	for _, bad := range []string{"", "foo", ":9313", "127.0.0.1:", "127.0.0.1:9313,foo"} {
		r := run(t, setup{}, "kv", "get", "a", "--endpoints", bad)
		require.Equal(t, exit.Usage, r.code, bad)
		require.Contains(t, r.errOut, "--endpoints: ", bad)
		require.Contains(t, r.errOut, "host:port, such as 127.0.0.1:9313", bad)
		require.Nil(t, r.endpoints)
	}
}
