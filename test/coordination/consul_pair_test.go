package coordination

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// machine is what we call a client on 127.0.0.1. The real agent gets the same name.
const machine = "127-0-0-1"

// findConsul returns the program that .ci/deps installs, or the one on the PATH.
func findConsul(t *testing.T) string {
	t.Helper()
	cache, _ := os.UserCacheDir()
	for _, bin := range []string{filepath.Join(cache, "nekoq", "consul", "bin", "consul"), "consul"} {
		if out, err := exec.CommandContext(t.Context(), bin, "version").Output(); err == nil && strings.HasPrefix(string(out), "Consul v1.7.") {
			return bin
		}
	}
	t.Fatal("this test needs Consul 1.7; run `make deps`")
	return ""
}

// startConsul runs a real agent in dev mode that listens on loopback and connects to nothing.
func startConsul(t *testing.T) *consulServer { return startConsulWith(t, "-dev") }

func startConsulWith(t *testing.T, flags ...string) *consulServer {
	t.Helper()
	addrs := ports.Addrs(t, 3)
	port := func(i int) json.Number {
		_, p, _ := net.SplitHostPort(addrs[i])
		return json.Number(p)
	}
	config, err := json.Marshal(map[string]any{
		"node_name": machine, "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1", "log_level": "warn",
		"disable_update_check": true, "connect": map[string]any{"enabled": false},
		"performance":           map[string]any{"raft_multiplier": 1},
		"check_update_interval": "0s", // or the catalog gets new outputs minutes later
		"ports":                 map[string]any{"http": port(0), "server": port(1), "serf_lan": port(2), "serf_wan": -1, "dns": -1, "grpc": -1, "https": -1},
	})
	require.NoError(t, err)
	dir := t.TempDir()
	file := filepath.Join(dir, "consul.json")
	require.NoError(t, os.WriteFile(file, config, 0o600))

	s, bin := newConsulServer(t, addrs[0]), findConsul(t)
	var agent *process.Process
	start := func(t *testing.T) {
		agent, err = process.Start(dir, "consul", nil, bin, append([]string{"agent", "-config-file", file}, flags...)...)
		require.NoError(t, err)
	}
	awaitCatalog := func(t *testing.T) {
		wait.NoError(t, "Consul is in its own catalog", func() error {
			res, err := s.try(t.Context(), "GET health/service/consul?consistent")
			if err != nil || !strings.Contains(res.body, "lan_ipv4") {
				return fmt.Errorf("response %v, error %v\n%s", res, err, agent.Logs())
			}
			return nil
		})
	}
	s.restart = func(t *testing.T) {
		agent.Kill()
		start(t)
		awaitCatalog(t)
	}

	start(t)
	t.Cleanup(func() { agent.Kill() })
	awaitCatalog(t)
	return s
}

// consulServer is one side of a comparison.
type consulServer struct {
	addr   string
	client *http.Client
	names  []string // pairs of a placeholder and its value here, such as the id of a session

	restart   func(t *testing.T)
	lastWrite string // for the message of a failure
}

func newConsulServer(t *testing.T, addr string) *consulServer {
	return &consulServer{client: loopback.Client(t), addr: addr}
}

type consulResponse struct {
	status int
	body   string
	header http.Header
}

func (r consulResponse) String() string {
	return fmt.Sprintf("%d %.2000s", r.status, strings.Join(strings.Fields(r.body), " "))
}

// try sends a request that is written as "METHOD path [body]".
func (s *consulServer) try(ctx context.Context, request string) (consulResponse, error) {
	method, rest, _ := strings.Cut(strings.NewReplacer(s.names...).Replace(request), " ")
	path, body, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.addr+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		return consulResponse{}, err
	}
	res, err := s.client.Do(req)
	if err != nil {
		return consulResponse{}, err
	}
	defer res.Body.Close()

	b, err := io.ReadAll(res.Body)
	text := string(b)
	for name := range slices.Chunk(s.names, 2) {
		text = strings.ReplaceAll(text, name[1], name[0])
	}
	return consulResponse{res.StatusCode, text, res.Header}, err
}

func (s *consulServer) send(t *testing.T, request string) consulResponse {
	t.Helper()
	if !strings.HasPrefix(request, "GET ") {
		s.lastWrite = request
	}
	res, err := s.try(t.Context(), request)
	require.NoError(t, err, request)
	return res
}

// pair sends each request to Consul and to us.
type pair struct {
	*testing.T
	theirs, ours *consulServer
}

func startPair(t *testing.T) pair { return pairWith(t, startConsul(t)) }

// startDurablePair is startPair with a Consul that keeps its state when it restarts.
func startDurablePair(t *testing.T) pair {
	return pairWith(t, startConsulWith(t, "-server", "-bootstrap", "-data-dir", t.TempDir()))
}

func pairWith(t *testing.T, theirs *consulServer) pair {
	n, addr := startGateway(t)
	p := pair{t, theirs, newConsulServer(t, addr)}
	p.ours.restart = func(*testing.T) {
		n.Stop()
		n.Start().WaitReady()
	}
	p.same(`PUT agent/service/register {"Name":"anchor"}`) // our machines exist only through their services
	return p
}

func (p pair) run(name string, f func(p pair)) {
	p.Run(name, func(t *testing.T) { f(pair{t, p.theirs, p.ours}) })
}

// same requires equal responses. It repeats a read until they are, since Consul's catalog follows its
// agent with a delay.
func (p pair) same(requests ...string) {
	p.Helper()
	for _, request := range requests {
		wait.NoError(p, "equal responses", func() error {
			theirs, ours := p.theirs.send(p.T, request), p.ours.send(p.T, request)
			err := compare(request, theirs, ours)
			if err == nil {
				return nil
			}

			err = fmt.Errorf("%s\n%w\nConsul: %v\nours:   %v", request, err, theirs, ours)
			if !strings.HasPrefix(request, "GET ") {
				p.Fatal(err)
			}
			return err
		})
	}
}

// compare reports a difference other than those that the manual names above its table.
func compare(request string, theirs, ours consulResponse) error {
	isClientError := ours.status/100 == 4
	if theirs.status != ours.status && (theirs.status != http.StatusInternalServerError || !isClientError) {
		return fmt.Errorf("status %d, want %d", ours.status, theirs.status)
	}
	if theirs.status == http.StatusInternalServerError || slices.Contains([]int{400, 404, 405}, ours.status) {
		return nil
	}
	if theirs.header.Get("X-Consul-Index") != "" && ours.header.Get("X-Consul-Index") == "" {
		return fmt.Errorf("no X-Consul-Index")
	}

	var want, got any
	if json.Unmarshal([]byte(theirs.body), &want) != nil || json.Unmarshal([]byte(ours.body), &got) != nil {
		want, got = theirs.body, ours.body
	}
	ignored := []string{"CreateIndex", "ModifyIndex", "LockIndex", "ContentHash", "Definition", "What", "consul-network-segment", "Index", "LastContact", "KnownLeader", "ConsistencyLevel"}
	if strings.HasPrefix(request, "GET agent/") {
		ignored = append(ignored, "Type") // agent/health leaves it empty
	}
	ordered := strings.Contains(request, " kv/") || strings.Contains(request, " txn")
	return contains("", normalize(want, ignored, ordered), normalize(got, ignored, ordered))
}

// normalize removes Consul's own service, the ids of machines and the ignored fields, and sorts lists.
func normalize(v any, ignored []string, ordered bool) any {
	switch v := v.(type) {
	case map[string]any:
		delete(v, "consul")
		if _, isMachine := v["Node"].(string); isMachine && v["Datacenter"] != nil {
			delete(v, "ID")
		}
		if _, isList := v["ServiceTags"].([]any); isList && v["CheckID"] != nil {
			v["ServiceTags"] = []any{} // Consul's are out of date on a check that a registration has kept
		}
		for name, field := range v {
			v[name] = normalize(field, ignored, ordered || strings.HasSuffix(name, "Tags"))
			if slices.Contains(ignored, name) {
				delete(v, name)
			}
		}

	case []any:
		name := func(item any) string {
			fields, ok := item.(map[string]any)
			if !ok {
				return fmt.Sprint(item)
			}
			if service, ok := fields["Service"].(map[string]any); ok {
				fields = service
			}
			return fmt.Sprint(fields["CheckID"], "/", fields["ServiceID"], "/", fields["ID"])
		}
		v = slices.DeleteFunc(v, func(item any) bool { return strings.HasSuffix(name(item), "/consul") })
		for i := range v {
			v[i] = normalize(v[i], ignored, ordered)
		}
		if !ordered {
			slices.SortStableFunc(v, func(a, b any) int { return strings.Compare(name(a), name(b)) })
		}
		return v
	}
	return v
}

// contains requires all of want in got. An object may have the additional fields of later versions of
// Consul, and an empty list or map may stand for null, but not null for an empty one.
func contains(path string, want, got any) error {
	switch want := want.(type) {
	case nil:
		if text := fmt.Sprint(got); got == nil || text == "[]" || text == "map[]" {
			return nil
		}

	case map[string]any:
		fields, ok := got.(map[string]any)
		if !ok {
			break
		}
		for name := range fields {
			isField := name[0] >= 'A' && name[0] <= 'Z' // the keys of maps are in lower case here
			if _, ok := want[name]; !ok && !isField {
				return fmt.Errorf("%s.%s is unexpected", path, name)
			}
		}
		for name := range want {
			if err := contains(path+"."+name, want[name], fields[name]); err != nil {
				return err
			}
		}
		return nil

	case []any:
		items, ok := got.([]any)
		if !ok || len(items) != len(want) {
			break
		}
		for i := range want {
			if err := contains(fmt.Sprintf("%s[%d]", path, i), want[i], items[i]); err != nil {
				return err
			}
		}
		return nil

	default:
		if reflect.DeepEqual(want, got) {
			return nil
		}
	}
	return fmt.Errorf("%s is %v, want %v", path, got, want)
}
