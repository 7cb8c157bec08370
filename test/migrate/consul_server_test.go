package migrate_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	consulapi "github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

const consulManagementToken = "6f0c1b7e-52d4-4c0a-9a53-0d6f3f1c8e21"

// consulACLs is the section acl of a Consul that denies by default.
var consulACLs = map[string]any{
	"enabled": true, "default_policy": "deny", "tokens": map[string]string{"master": consulManagementToken, "agent": consulManagementToken},
}

// consulServer is a real Consul on loopback that keeps its data across restarts.
type consulServer struct {
	*process.Process
	consulClient
	URL, SecureURL string // the latter works only with a cert_file

	dir string
}

func startConsul(t *testing.T, settings map[string]any) *consulServer {
	t.Helper()
	addrs := ports.Addrs(t, 4)
	s := &consulServer{URL: "http://" + addrs[0], SecureURL: "https://" + addrs[3], dir: t.TempDir()}
	s.consulClient = connectConsul(t, s.URL, consulManagementToken)

	listeners := map[string]json.Number{"serf_wan": "-1", "dns": "-1", "grpc": "-1"}
	for i, name := range []string{"http", "server", "serf_lan", "https"} {
		_, port, _ := net.SplitHostPort(addrs[i])
		if name != "https" || settings["cert_file"] != nil {
			listeners[name] = json.Number(port)
		}
	}
	config := map[string]any{
		"server": true, "bootstrap": true, "data_dir": filepath.Join(s.dir, "data"), "node_name": "consul-1", "log_level": "warn",
		"bind_addr": "127.0.0.1", "client_addr": "127.0.0.1", "ports": listeners, "disable_update_check": true,
		"performance": map[string]int{"raft_multiplier": 1},
	}
	maps.Copy(config, settings)

	text, err := json.Marshal(config)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(s.dir, "consul.json"), text, 0o600))
	s.start()
	return s
}

func (s *consulServer) start() {
	s.t.Helper()
	var err error
	s.Process, err = process.Start(s.dir, "consul", nil, program(s.t, "consul", "consul"), "agent", "-config-file", filepath.Join(s.dir, "consul.json"))
	require.NoError(s.t, err)
	s.t.Cleanup(s.Process.Kill)

	wait.NoError(s.t, "Consul is in its own catalog", func() error {
		servers, _, err := s.API.Health().Service("consul", "", true, &consulapi.QueryOptions{RequireConsistent: true})
		if err != nil || len(servers) == 0 || len(servers[0].Node.TaggedAddresses) == 0 {
			return fmt.Errorf("error %v\n%s", err, s.Logs())
		}
		return nil
	})
}

// consulTarget starts a LocalSwitch, and returns the URL of its Consul listener.
func consulTarget(t *testing.T, settings ...string) (target, string) {
	addr := ports.Addrs(t, 1)[0]
	return localTarget(t, append(settings, "consul.listen="+addr)...), "http://" + addr
}

// consulClient is a client of either side, whose methods fail the test on an error.
type consulClient struct {
	API *consulapi.Client
	t   *testing.T
}

func connectConsul(t *testing.T, url, token string) consulClient {
	api, err := consulapi.NewClient(&consulapi.Config{Address: url, Token: token, HttpClient: loopback.Client(t)})
	require.NoError(t, err)
	return consulClient{api, t}
}

// txn can write keys that a URL cannot name.
func (c consulClient) txn(ops ...*consulapi.KVTxnOp) bool {
	c.t.Helper()
	ok, _, _, err := c.API.KV().Txn(ops, nil)
	require.NoError(c.t, err)
	return ok
}

func (c consulClient) put(key, value string) {
	c.t.Helper()
	require.True(c.t, c.txn(&consulapi.KVTxnOp{Verb: consulapi.KVSet, Key: key, Value: []byte(value)}))
}

func (c consulClient) delete(key string) {
	c.t.Helper()
	require.True(c.t, c.txn(&consulapi.KVTxnOp{Verb: consulapi.KVDelete, Key: key}))
}

func (c consulClient) lock(key, session string) bool {
	c.t.Helper()
	return c.txn(&consulapi.KVTxnOp{Verb: consulapi.KVLock, Key: key, Value: []byte("held"), Session: session})
}

func (c consulClient) pairs(prefix string) consulapi.KVPairs {
	c.t.Helper()
	pairs, _, err := c.API.KV().List(prefix, nil)
	require.NoError(c.t, err)
	return pairs
}

// write sends a PUT request to a path below /v1/, and returns the ID or secret of what it has created.
func (c consulClient) write(path, body string) string {
	c.t.Helper()
	var response any
	_, err := c.API.Raw().Write("/v1/"+path, json.RawMessage(body), &response, nil)
	if !errors.Is(err, io.EOF) { // an empty response
		require.NoError(c.t, err)
	}

	fields, _ := response.(map[string]any)
	id, _ := cmp.Or(fields["SecretID"], fields["ID"]).(string)
	return id
}

// token returns the secret of a token that has a new policy, and the named other ones.
func (c consulClient) token(policy, rules string, others ...string) string {
	c.t.Helper()
	c.write("acl/policy", fmt.Sprintf(`{"Name": %q, "Rules": %q}`, policy, rules))
	return c.write("acl/token", `{"Policies": [{"Name": "`+strings.Join(append(others, policy), `"}, {"Name": "`)+`"}]}`)
}
