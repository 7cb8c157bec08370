package server_test

import (
	"encoding/json"
	"net/http/httptest"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/server/consul"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
)

// Each read of the route table either has no index, or one that rises with its result.
func TestEveryConsulIndexRisesWithItsResult(t *testing.T) {
	source, err := os.ReadFile("consul/routes.go")
	require.NoError(t, err)

	virtual.Test(t, func(t *testing.T) {
		a := startInProcess(t, server.Deps{}, func(cfg *configs.Config) { cfg.Consul.Listen = loopback.Addr(t) })
		send := func(method, path, body string) (text string, index uint64) {
			rec := httptest.NewRecorder()
			server.Find[*consul.Door](a).ServeHTTP(rec, httptest.NewRequestWithContext(t.Context(), method, "/v1/"+path, strings.NewReader(body)))
			require.True(t, rec.Code == 200 || (method == "GET" && rec.Code != 400 && rec.Code != 501), "%s: %s", path, rec.Body)
			index, _ = strconv.ParseUint(rec.Header().Get("X-Consul-Index"), 10, 64)
			return rec.Body.String(), index
		}

		var self struct{ Config struct{ NodeName string } }
		var session struct{ ID string }
		text, _ := send("GET", "agent/self", "")
		require.NoError(t, json.Unmarshal([]byte(text), &self))
		text, _ = send("PUT", "session/create", `{"Checks":[]}`)
		require.NoError(t, json.Unmarshal([]byte(text), &session))

		paths := []string{"kv/?recurse", "kv/?keys", "health/state/critical", "catalog/services?filter=ServiceName==web"}
		names := map[string]string{"node": self.Config.NodeName, "node-services": self.Config.NodeName, "state": "any", "info": session.ID}
		for _, route := range regexp.MustCompile(`\bget,\s+"([a-z/-]*?([a-z-]+)(/?))"`).FindAllStringSubmatch(string(source), -1) {
			if name, ok := names[route[2]]; ok {
				route[1] += name
			} else if route[3] != "" {
				route[1] += "web"
			}
			paths = append(paths, route[1])
		}
		require.Greater(t, len(paths), 25)

		const register = "agent/service/register"
		for _, change := range []struct {
			path, body string
			ofInstance bool
		}{
			{register, `{"Name":"web","Port":1,"Check":{"TTL":"1h"}}`, true},
			{register, `{"Name":"web","ID":"second","Port":2}`, true},
			{register, `{"Name":"web","ID":"second","Port":3}`, true},
			{register, `{"Name":"web","ID":"second","Port":3,"Address":"192.0.2.1"}`, true},
			{register, `{"Name":"web","ID":"second","Port":3,"Address":"192.0.2.1","Weights":{"Passing":1,"Warning":0}}`, true},
			{register, `{"Name":"web","ID":"second","Port":3,"Meta":{"a":"b"}}`, true},
			{"agent/check/pass/service:web", "", false},
			{"agent/check/pass/service:web?note=fine", "", false},
			{"agent/check/register", `{"Name":"disk","ServiceID":"second","TTL":"1h"}`, false},
			{"agent/service/maintenance/web?enable=true", "", false},
			{"catalog/register", `{"Node":"far","Address":"192.0.2.2","Service":{"Service":"web","Port":4}}`, true},
			{"catalog/register", `{"Node":"far","Address":"192.0.2.2","Service":{"Service":"web","Port":5}}`, true},
			{"catalog/deregister", `{"Node":"far"}`, true},
			{"agent/service/deregister/second", "", true},
			{"kv/web", "v", false},
			{"kv/web?acquire=" + session.ID, "v", false},
			{"session/destroy/" + session.ID, "", false},
			{"txn", `[{"KV":{"Verb":"delete","Key":"web"}}]`, false},
		} {
			results, indexes := make([]string, len(paths)), make([]uint64, len(paths))
			for i, path := range paths {
				results[i], indexes[i] = send("GET", path, "")
			}
			send("PUT", change.path, change.body)
			time.Sleep(2 * time.Second)

			for i, path := range paths {
				result, index := send("GET", path, "")
				switch {
				case strings.HasPrefix(path, "agent/"), strings.HasPrefix(path, "status/"), path == "catalog/datacenters":
					assert.Zero(t, index, "%s has no blocking query", path)
				case result != results[i], change.ofInstance && strings.HasPrefix(path, "catalog/services"):
					assert.Greater(t, index, indexes[i], "%s after %v", path, change)
				case path == "catalog/services":
					assert.Equal(t, indexes[i], index, "%s after %v", path, change)
				}
			}
		}
	})
}
