package server_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// get reads a response from a node.
func get[A any](t *testing.T, n *server.App, path string) (a A) {
	t.Helper()
	code, body := request(t, "GET", n.HTTPAddr().String(), path, "")
	require.Equal(t, 200, code, body)
	require.NoError(t, json.Unmarshal([]byte(body), &a))
	return a
}

// Any node serves requests for any other. For an unknown node, the error lists the members.
func TestAnyNodeForwardsToAnyOther(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		apps := appsByID(startCluster(t, func(c *configs.Config) { c.HTTP.AccessLog = "all" }))
		for asked, n := range apps {
			for id, other := range apps {
				require.Equal(t, id, get[api.Self](t, n, "/v1/system/node?node="+id).ID, "asked "+asked)
				require.NotEmpty(t, get[api.Services](t, n, "/v1/system/services?node="+id).Services)
				require.Contains(t, get[api.History](t, n, "/v1/system/history?series=writes&node="+id).Series, "writes")
				require.Contains(t, get[api.History](t, n, "/v1/system/history?cluster=true&series=writes&node="+id).Series, "writes")

				settings := map[string]string{}
				for _, s := range get[api.Settings](t, n, "/v1/system/settings?node="+id).Settings {
					settings[s.Key] = s.Value
				}
				require.Equal(t, `"`+id+`"`, settings["node.id"])

				lines := get[api.Log](t, n, "/v1/system/log?limit=1&q=node-to-node+port&node="+id).Lines
				require.Len(t, lines, 1)
				require.Contains(t, lines[0].Attributes, api.LogAttribute{Name: "node", Value: id})

				followLog(t, n, id, other)
			}
			code, body := request(t, "GET", n.HTTPAddr().String(), "/v1/system/node?node=n9", "")
			require.Equal(t, 404, code, body)
			require.Contains(t, body, "the cluster has n1, n2, n3")
		}
	})
}

// followLog asks n for the log of another node, and sees there what that one has just done.
func followLog(t *testing.T, n *server.App, id string, other *server.App) {
	ctx := wait.Context(t)
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+n.HTTPAddr().String()+"/v1/system/log?limit=1&node="+id, nil)
	require.NoError(t, err)
	req.Header.Set("Accept", "text/event-stream")
	req.Close = true
	res, err := loopback.Client(t).Do(req)
	require.NoError(t, err)
	defer res.Body.Close()

	mark := "/v1/warehouse/kv/seen-by-" + n.HTTPAddr().String()
	lines := bufio.NewScanner(res.Body)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), "data:") { // after its first line the stream skips none
	}
	request(t, "GET", other.HTTPAddr().String(), mark, "")
	for lines.Scan() {
		if strings.Contains(lines.Text(), mark) {
			return
		}
	}
	t.Fatalf("the stream ended: %v", lines.Err())
}

// All live nodes report the same problems, and the suggested command for adding a member works.
func TestAttentionAndJoin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		apps := appsByID(startCluster(t))
		codes := func(n *server.App) (out []string) {
			for _, one := range get[api.Attention](t, n, "/v1/system/attention").Notices {
				out = append(out, one.Code+" "+one.Subject)
				require.False(t, one.Since.IsZero())
			}
			return out
		}
		code, body := request(t, "PUT", apps["n1"].HTTPAddr().String(), "/v1/warehouse/quotas", `{"prefix":"a/","max_keys":1}`)
		require.Equal(t, 200, code, body)
		code, body = request(t, "PUT", apps["n1"].HTTPAddr().String(), "/v1/warehouse/kv/a/b", "x")
		require.Equal(t, 200, code, body)
		for _, n := range apps {
			wait.For(t, "the quota shows", func() bool { return slices.Contains(codes(n), "quota_used keys with prefix a/") })
			require.Contains(t, codes(n), "insecure cluster")
		}

		invite := func(body string) (code int, i api.Invitation) {
			code, text := request(t, "POST", apps["n2"].HTTPAddr().String(), "/v1/system/cluster/invitations", body)
			require.NoError(t, json.Unmarshal([]byte(text), &i))
			return code, i
		}
		code, join := invite(`{"host":"127.0.0.1"}`)
		require.Equal(t, 201, code)
		require.Equal(t, "n4", join.ID)
		loaded, err := configs.Load(configs.Source{Set: sets(join.Command)})
		require.NoError(t, err)
		cfg := loaded.Config
		cfg.Mode, cfg.Insecure, cfg.Node.ID, cfg.Node.DataDir = configs.ModeCluster, true, "n4", filepath.Join(t.TempDir(), "n4")
		cfg.HTTP.Listen, cfg.Native.Listen, cfg.Etcd.Listen, cfg.Cluster.Peer.Listen = "127.0.0.1:0", "127.0.0.1:0", "", loopback.Addr(t)
		cfg.NATS.Listen, cfg.DNS.Listen = "", ""
		cfg.Cluster.Peer.Advertise = ""
		n4 := startNode(t, cfg)
		wait.For(t, "n4 is ready", func() bool { return n4.Ready(t.Context()) == nil })

		wait.For(t, "n2 knows n4", func() bool { return len(get[api.Cluster](t, apps["n2"], "/v1/system/cluster").Nodes) == 4 })
		code, _ = invite(`{"id":"n4"}`)
		require.Equal(t, 409, code)

		require.NoError(t, apps["n3"].Stop(t.Context()))
		wait.For(t, "the loss of n3 shows", func() bool { return strings.Contains(strings.Join(codes(n4), ", "), "member_down n3") })
	})
}

// sets returns the settings in a command line.
func sets(command []string) (out []string) {
	for i, word := range command {
		if word == "--set" {
			out = append(out, command[i+1])
		}
	}
	return out
}

// This test uses the real clock, on which a nanosecond is over before another node can respond.
func TestShortPollReadsTheLogOfAnotherNode(t *testing.T) {
	n1 := appsByID(startCluster(t))["n1"]
	poll := "/v1/system/log?wait=1ns&limit=1&q=node-to-node+port&node=n2"
	for range 10 {
		require.Contains(t, get[api.LogLine](t, n1, poll).Attributes, api.LogAttribute{Name: "node", Value: "n2"})
	}
	require.Equal(t, false, get[map[string]any](t, n1, poll+"&level=error")["changed"])
}
