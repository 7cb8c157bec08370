package server_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// A setting's limits apply even if its section is unused.
func TestOutOfRangeSettingsAreRejected(t *testing.T) {
	for key, change := range map[string]func(*configs.Config){
		"cluster.entry_wait": func(c *configs.Config) { c.Cluster.Raft.EntryWait = 5 * time.Second },
		"cluster.dead_after": func(c *configs.Config) { c.Cluster.Peer.DeadAfter = -1 },
		"localswitch.max_pending_commands": func(c *configs.Config) {
			c.Mode, c.Insecure, c.Node.ID, c.Cluster.Peer.Join = configs.ModeCluster, true, "n1", []string{"127.0.0.1:9321"}
			c.LocalSwitch.MaxPending = -1
		},
		"config.max_items": func(c *configs.Config) { c.Services.Warehouse, c.Config.MaxItems = false, 0 },
	} {
		cfg := configs.Default()
		change(&cfg)
		_, err := server.New(cfg, server.Deps{Log: io.Discard})
		require.ErrorContains(t, err, key+": ")
		require.ErrorContains(t, err, "is not valid: want ")
	}
}

func TestLocalSwitchServesOverPorts(t *testing.T) {
	cfg := configs.Default()
	cfg.Node.DataDir = t.TempDir()
	cfg.HTTP.Listen, cfg.Native.Listen, cfg.Etcd.Listen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.NATS.Listen, cfg.NATS.Routes.Listen, cfg.DNS.Listen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	a := startNode(t, cfg)
	addr := a.HTTPAddr().String()
	require.NoError(t, a.Ready(t.Context()))
	code, body := request(t, "PUT", addr, "/v1/warehouse/kv/a/b", "hello")
	require.Equal(t, 200, code, body)
	code, body = request(t, "GET", addr, "/v1/warehouse/kv/a/b?raw=true", "")
	require.Equal(t, 200, code, body)
	require.Equal(t, "hello", body)
	code, body = request(t, "GET", addr, "/readyz?verbose", "")
	require.Equal(t, 200, code)
	require.Contains(t, body, "warehouse: ready")
	for _, path := range []string{"/v1/system/node", "/v1/system/services", "/v1/system/cluster", "/openapi.json", "/metrics", "/docs"} {
		code, body = request(t, "GET", addr, path, "")
		require.Equal(t, 200, code, path+": "+body)
	}
}

func TestThreeNodesServeOneState(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		apps := appsByID(startCluster(t))
		for id, n := range apps {
			code, body := request(t, "PUT", n.HTTPAddr().String(), "/v1/warehouse/kv/from/"+id, id)
			require.Equal(t, 200, code, body)
		}
		for _, n := range apps {
			for id := range apps {
				code, body := request(t, "GET", n.HTTPAddr().String(), "/v1/warehouse/kv/from/"+id+"?raw=true", "")
				require.Equal(t, 200, code, body)
				require.Equal(t, id, body)
			}
			code, body := request(t, "POST", n.HTTPAddr().String(), "/v1/system/cluster/hashes", `{"content":true}`)
			require.Equal(t, 200, code, body)
			require.Contains(t, body, `"equal":true`)
		}
	})
}

// The error names the mode of the data directory, which stays intact and still works in that mode.
func TestDataDirOfTheOtherModeIsRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		others := false // in the list of the first nodes
		config := func(mode, dir string) configs.Config {
			cfg := nodes.Config(t)
			cfg.Mode, cfg.Node.ID, cfg.Node.DataDir, cfg.Insecure = mode, "n1", dir, true
			if mode == configs.ModeCluster {
				cfg.Cluster.Peer.Listen = loopback.Addr(t)
				cfg.Cluster.Peer.Peers = []string{"n1=" + cfg.Cluster.Peer.Listen}
				if others {
					cfg.Cluster.Peer.Peers = append(cfg.Cluster.Peer.Peers, "n2="+loopback.Addr(t))
				}
			}
			return cfg
		}
		run := func(mode, dir, value string) error {
			n := nodes.New(t, config(mode, dir), server.Deps{Log: testLog{t}})
			if err := n.TryStart(); err != nil {
				return err
			}
			a := n.WaitReady().App
			code, body := request(t, "PUT", a.HTTPAddr().String(), "/v1/warehouse/kv/k", value)
			require.Equal(t, 200, code, body)
			return a.Stop(t.Context())
		}

		for mode, other := range map[string]string{configs.ModeCluster: configs.ModeLocalSwitch, configs.ModeLocalSwitch: configs.ModeCluster} {
			dir := t.TempDir()
			require.NoError(t, run(mode, dir, "1"))
			others = other == configs.ModeCluster // without peers, the node could start a cluster from that directory
			err := run(other, dir, "2")
			others = false
			require.ErrorContains(t, err, "start it with mode = "+mode)
			require.NotContains(t, err.Error(), "damaged")
			require.NoError(t, run(mode, dir, "3"))
		}
	})
}

// Reloadable settings take effect, the other changes are reported, and invalid settings change nothing.
func TestReload(t *testing.T) {
	a := inProcess(t, nil)
	c := dial(t, a, "")
	ids := func(n int) error { _, err := c.Numgen().IDs(t.Context(), "orders", n); return err }
	poll := func() int {
		w := httptest.NewRecorder()
		a.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/warehouse/kv/none?wait=2s", nil))
		return w.Code
	}
	require.NoError(t, ids(100))

	cfg := inProcessConfig()
	cfg.Numgen.MaxBatch, cfg.HTTP.MaxWait, cfg.Telemetry.LogLevel, cfg.HTTP.Listen = 50, time.Second, "debug", "127.0.0.1:1"
	taken, restart, err := a.Reload(cfg)
	require.NoError(t, err)
	require.Equal(t, []string{`http.max_wait = "1s"`, "numgen.max_batch = 50", `telemetry.log_level = "debug"`}, taken)
	require.Equal(t, []string{"http.listen"}, restart)
	require.True(t, errs.Has(ids(100), errs.InvalidArgument))
	require.Equal(t, http.StatusBadRequest, poll())

	cfg.Numgen.MaxBatch, cfg.Telemetry.LogLevel = 100, "loud"
	_, _, err = a.Reload(cfg)
	require.ErrorContains(t, err, "telemetry.log_level")
	require.Error(t, ids(100))
	cfg.Telemetry.LogLevel = "info"
	_, _, err = a.Reload(cfg)
	require.NoError(t, err)
	require.NoError(t, ids(100))
}
