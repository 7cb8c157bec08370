package migrate_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"reflect"
	"strings"
	"testing"

	consulapi "github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/consulkv"
	"nekoq/services/migration/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
	keys "nekoq/warehouse/api"
)

func TestConsulCopyFollowsTheSource(t *testing.T) {
	t.Parallel()
	source := startConsul(t, nil)
	n, url := consulTarget(t)
	moved := connectConsul(t, url, "")
	waitEqual := func(what string) {
		wait.For(t, what, func() bool { return reflect.DeepEqual(source.pairs(""), moved.pairs("")) })
	}

	// These sort before, between and after NekoQ's internal keys.
	for i, key := range []string{" ", "-a", ".consul", ".consul0", "/rooted", "a", "a\x00b", "a//b/../c", "dir/", "q?x=1#%2F", "猫\n\x1b[2J"} {
		source.txn(&consulapi.KVTxnOp{Verb: consulapi.KVSet, Key: key, Value: bytes.Repeat([]byte{0, 0xff}, i), Flags: uint64(i%2) * math.MaxUint64})
	}
	session := source.write("session/create", `{"Behavior": "delete"}`)
	require.True(t, source.lock("leader", session))
	stream, _, err := source.API.Snapshot().Save(nil)
	require.NoError(t, err)
	backup, err := io.ReadAll(stream)
	require.NoError(t, err)

	n.MustNekoq("kv", "quota", "set", "a", "--keys", "2")
	require.Contains(t, n.migrate(4, "consul", source.URL), "too little room")
	n.MustNekoq("kv", "quota", "set", "a")

	require.Contains(t, n.migrate(0, "consul", source.URL, "--dry-run"), "keys: 12\n")
	require.Empty(t, n.phase("consul"))
	n.migrate(0, "consul", source.URL)
	require.Equal(t, source.pairs(""), moved.pairs(""))
	_, err = moved.API.KV().Put(&consulapi.KVPair{Key: "early"}, nil)
	require.ErrorContains(t, err, "migrat")

	source.put("a", "changed")
	source.put("new", "")
	source.delete("dir/")
	source.write("session/destroy/"+session, "{}")
	out := n.migrate(4, "consul", source.URL, "--verify")
	for _, name := range []string{`"a"`, `"new"`, `"dir/"`, `"leader"`, session} {
		require.Contains(t, out, name)
	}

	follow := n.start("consul", source.URL, "--follow")
	waitEqual("the copy catches up")
	require.NoError(t, source.API.Snapshot().Restore(nil, bytes.NewReader(backup)))
	waitEqual("the copy goes back with the restored source")
	require.Equal(t, session, moved.pairs("leader")[0].Session)

	_, err = source.API.KV().DeleteTree("", nil)
	require.NoError(t, err)
	waitEqual("the copy is empty")
	source.put("last", "")
	waitEqual("the copy has a key again")
	follow.waitOutput("lag: 0")

	n.migrate(0, "consul", source.URL, "--abort")
	follow.waitExit(0)
	require.Empty(t, moved.pairs(""))
	moved.put("mine", "")
	require.Contains(t, n.migrate(4, "consul", source.URL), "NekoQ already has")
	require.Contains(t, n.migrate(4, "consul", url), "NekoQ's own Consul listener")
}

func TestConsulReportsWhatIsLeft(t *testing.T) {
	t.Parallel()
	source := startConsul(t, map[string]any{"datacenter": "east"})
	n := localTarget(t, "warehouse.max_value_bytes=2048", "warehouse.max_key_bytes=256")

	long, almost := strings.Repeat("k", 257), strings.Repeat("f", 250)
	for key, value := range map[string]string{"fits": "", ".consul/lock/fits": "", "/_sys/a": "", long: "", "large": strings.Repeat("v", 2049)} {
		source.put(key, value)
	}
	source.put(almost, "")
	source.write("kv/latin\xe9", "1")
	session := source.write("session/create", "{}")

	post := func(path, body string) (id string) {
		res, err := loopback.Client(t).Post(source.URL+"/v1/"+path, "application/json", strings.NewReader(body))
		require.NoError(t, err)
		defer res.Body.Close()
		var created struct{ ID string }
		require.NoError(t, json.NewDecoder(res.Body).Decode(&created))
		return created.ID
	}
	post("query", `{"Name": "nearest", "Service": {"Service": "web"}}`)
	unnamed := post("query", `{"Session": "`+session+`", "Service": {"Service": "db"}}`)
	post("connect/intentions", `{"SourceName": "web", "DestinationName": "db", "Action": "allow"}`)
	source.write("config", `{"Kind": "service-defaults", "Name": "web", "Protocol": "http"}`)
	source.write("agent/check/register", `{"Name": "disk", "TTL": "1h"}`)
	source.write("agent/service/register", `{"Kind": "connect-proxy", "Name": "sidecar", "Port": 1, "Proxy": {"DestinationServiceName": "web"}}`)

	proxy := proxyConsul(t, source.URL)
	proxy.respond("/v1/catalog/datacenters", 200, `["east", "west"]`)
	proxy.respond("/v1/namespaces", 200, `[{"Name": "default"}, {"Name": "team"}]`)
	out := n.migrate(4, "consul", proxy.URL, "--cut-over")
	for _, left := range []string{
		`key ".consul/lock/fits"`, `key "/_sys/a"`, `key "large"`, `key "latin`, long, almost, `prepared query "nearest"`, `unnamed, for db`,
		`intention "web to db"`, `service-defaults entry "web"`, "disk", "sidecar", `data centre "west"`, `namespace "team"`,
		"consul.listen", "consul.datacenter",
	} {
		require.Regexp(t, `(?m)^left .*`+left, out)
	}
	require.Regexp(t, `(?m)^left +session "`+session+`.*has no TTL`, out)
	require.Contains(t, out, "keys: 1\n")
	require.NotContains(t, out, unnamed)
	require.Empty(t, n.phase("consul"))

	n.start("consul", source.URL, "--cut-over", "--allow-partial").waitOutput("NekoQ is open")
	n.MustNekoq("kv", "get", "fits")
}

func TestConsulLocksSurviveTheCutOver(t *testing.T) {
	t.Parallel()
	source := startConsul(t, nil)
	n, url := consulTarget(t)
	moved := connectConsul(t, url, "")

	slow := source.write("session/create", `{"TTL": "15s"}`)
	go source.API.Session().RenewPeriodic("15s", slow, (&consulapi.WriteOptions{}).WithContext(t.Context()), nil)
	releasing := source.write("session/create", `{"TTL": "1h", "LockDelay": "0s"}`)
	deleting := source.write("session/create", `{"TTL": "1h", "Behavior": "delete"}`)
	for key, session := range map[string]string{"slow": slow, "released": releasing, "ephemeral": deleting} {
		require.True(t, source.lock(key, session))
	}
	source.put("removed", "")
	source.write("agent/service/register", `{"Name": "web", "Port": 80, "Check": {"CheckID": "alive", "TTL": "24h", "Status": "warning"}}`)

	// A writer that still runs fails the cut-over.
	cutOver, writes := n.start("consul", source.URL, "--cut-over"), 0
	wait.For(t, "the cut-over fails", func() bool {
		writes++
		source.put("counter", fmt.Sprint(writes))
		return cutOver.exited()
	})
	require.Contains(t, cutOver.waitExit(4), `["counter"] were written; stop the writers`)
	require.Equal(t, api.Copying, n.phase("consul"))

	cutOver = n.start("consul", source.URL, "--cut-over")
	cutOver.waitOutput("NekoQ is open")
	require.Equal(t, source.pairs(""), moved.pairs(""))
	requireConsulIndexesContinue(t, source.consulClient, moved, "counter")
	checks, _, err := moved.API.Health().Checks("web", nil)
	require.NoError(t, err)
	require.Equal(t, []string{"alive", "ttl", "warning"}, []string{checks[0].CheckID, checks[0].Type, checks[0].Status})
	bound := moved.write("session/create", `{"Checks": ["alive"]}`)
	require.NoError(t, moved.API.Agent().UpdateTTL("alive", "", "passing"))

	// Two clients switch, so their sessions end in Consul. Others write there too late.
	for _, session := range []string{releasing, deleting} {
		moved.write("session/renew/"+session, "{}")
		source.write("session/destroy/"+session, "{}")
	}
	source.delete("removed")
	source.put("tardy", "")
	cutOver.waitOutput(`late write: key "tardy"`)

	waitConsulRenewal(n, slow)
	moved.write("session/renew/"+bound, "{}") // the first report for a copied check does not end its sessions
	rival := moved.write("session/create", "{}")
	for _, key := range []string{"slow", "released", "ephemeral"} {
		require.False(t, moved.lock(key, rival), key)
	}
	moved.write("session/destroy/"+releasing, "{}")
	moved.write("session/destroy/"+deleting, "{}")
	require.True(t, moved.lock("released", rival))
	require.EqualValues(t, 2, moved.pairs("released")[0].LockIndex)
	require.Empty(t, moved.pairs("ephemeral"))

	source.Kill()
	out := cutOver.waitExit(4)
	require.Contains(t, out, `differs  key "removed"`)
	require.Equal(t, 2, strings.Count(out, "differs  "), out)
}

// requireConsulIndexesContinue uses the indexes of a read from Consul for a compare-and-set and a blocking query in NekoQ.
func requireConsulIndexesContinue(t *testing.T, source, moved consulClient, key string) {
	pair, meta, err := source.API.KV().Get(key, nil)
	require.NoError(t, err)
	swap := &consulapi.KVTxnOp{Verb: consulapi.KVCAS, Key: key, Value: []byte("swapped"), Index: pair.ModifyIndex}
	require.True(t, moved.txn(swap))
	require.False(t, moved.txn(swap))

	pair, _, err = moved.API.KV().Get(key, (&consulapi.QueryOptions{WaitIndex: meta.LastIndex}).WithContext(wait.Context(t)))
	require.NoError(t, err)
	require.Greater(t, pair.ModifyIndex, meta.LastIndex)
}

// waitConsulRenewal waits until a session's remaining time in NekoQ rises.
func waitConsulRenewal(n target, session string) {
	last := operation.Duration(math.MaxInt64)
	wait.For(n.T, "the session is renewed", func() bool {
		lease, err := client.Call(n.T.Context(), n.Client, &keys.GetLease, &keys.GetLeaseRequest{ID: (&consulkv.Session{ID: session}).Lease()})
		require.NoError(n.T, err)
		last = min(last, lease.Remaining)
		return lease.Remaining > last
	})
}
