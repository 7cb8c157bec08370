package server_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// routeOfService maps the setting that enables a service to one of its routes.
var routeOfService = map[string]string{
	"services.numgen":     "/v1/numgen/generators",
	"services.warehouse":  "/v1/warehouse/status",
	"services.naming":     "/v1/naming/services",
	"services.mq":         "/v1/mq/topics",
	"services.scheduling": "/v1/scheduling/jobs",
	"services.hosts":      "/v1/hosts/hosts",
	"services.pipelines":  "/v1/pipelines",
	"services.traces":     "/v1/traces/services",
	"services.alerts":     "/v1/alerts/rules",
	"services.portal":     "/portal/",
}

// failingServices requests a route of each service, and returns the error responses by setting.
func failingServices(t *testing.T, node http.Handler) map[string]string {
	failures := map[string]string{}
	for setting, route := range routeOfService {
		response := httptest.NewRecorder()
		node.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+route, nil))
		if response.Code != http.StatusOK {
			failures[setting] = response.Body.String()
		}
	}
	return failures
}

func TestEachServiceCanBeDisabledAlone(t *testing.T) {
	for _, setting := range configs.Keys() {
		if !strings.HasPrefix(setting, "services.") {
			continue
		}
		virtual.Run(t, setting, func(t *testing.T) {
			require.Contains(t, routeOfService, setting)
			loaded, err := configs.Load(configs.Source{Set: []string{setting + "=false"}})
			require.NoError(t, err)
			sw, _ := startSwitch(t, "", func(cfg *configs.Config) { cfg.Services = loaded.Services })

			failures := failingServices(t, sw.Handler())
			require.Len(t, failures, 1)
			require.Contains(t, failures[setting], "service_off")
		})
	}
}

// Without TLS, these few settings turn three LocalSwitches into a cluster.
func TestClusterNeedsOnlyNodeIDsAndPeers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		peers := []string{"a=" + loopback.Addr(t), "b=" + loopback.Addr(t), "c=" + loopback.Addr(t)}
		var members []*nodes.Node
		for _, peer := range peers {
			cfg := nodes.Config(t)
			cfg.Mode, cfg.Insecure, cfg.Cluster.Peer.Peers = configs.ModeCluster, true, peers
			cfg.Node.ID, cfg.Cluster.Peer.Listen, _ = strings.Cut(peer, "=")
			members = append(members, nodes.New(t, cfg, server.Deps{}).Start())
		}
		for _, n := range members {
			n.WaitReady()
		}

		put(t, members[0].Client(), "greeting", "hello")
		for _, n := range members {
			got, err := n.Client().KV().Get(t.Context(), "greeting")
			require.NoError(t, err)
			require.Equal(t, "hello", string(got.Value))
			wait.For(t, "every service responds", func() bool { return len(failingServices(t, n.App.Handler())) == 0 })
		}
	})
}
