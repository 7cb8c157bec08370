package server_test

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/server/consul"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// A load balancer spreads the requests of one machine over the nodes.
func TestChangesOfAConsulAgentThroughSeveralNodesAllStay(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *configs.Config) { cfg.Consul.Listen = loopback.Addr(t) })
		send := func(n *nodes.Node, method, path, body string) []byte {
			rec := httptest.NewRecorder()
			server.Find[*consul.Door](n.App).ServeHTTP(rec, httptest.NewRequestWithContext(t.Context(), method, "/v1/agent/"+path, strings.NewReader(body)))
			assert.Equal(t, 200, rec.Code, "%s on %s: %s", path, n.ID(), rec.Body)
			return rec.Body.Bytes()
		}

		changeThrough := func(via ...*nodes.Node) {
			t.Helper()
			time.Sleep(5 * time.Second)
			send(via[0], "PUT", "service/register", `{"Name":"web"}`)
			var clients sync.WaitGroup
			for _, n := range via {
				clients.Go(func() {
					for _, id := range []string{n.ID() + "a", n.ID() + "b"} {
						send(n, "PUT", "check/register", fmt.Sprintf(`{"Name":%q,"ServiceID":"web","TTL":"1h"}`, id))
						send(n, "PUT", "check/pass/"+id, "")
						send(via[0], "PUT", "check/fail/"+id, "")
					}
					send(n, "PUT", "check/deregister/"+n.ID()+"b", "")
					send(n, "PUT", "check/warn/"+n.ID()+"a", "")
				})
			}
			clients.Wait()

			time.Sleep(5 * time.Second)
			for _, n := range via {
				var checks map[string]struct{ Status string }
				require.NoError(t, json.Unmarshal(send(n, "GET", "checks", ""), &checks))
				require.Len(t, checks, len(via))
				for id, check := range checks {
					require.Equal(t, "warning", check.Status, id)
				}
			}
			send(via[0], "PUT", "service/deregister/web", "")
		}

		first, second, third, readReplica := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.AddReplica()
		changeThrough(first, second, third, readReplica)
		c.Slow(readReplica, 50*time.Millisecond)
		changeThrough(third, second, first, readReplica)
		c.Isolate(first) // it grants the locks
		changeThrough(second, third, readReplica)
		second.Kill() // the quorum is gone
		changeThrough(third, readReplica)
	})
}
