package coordination

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/consulkv"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
	"nekoq/warehouse"
	keys "nekoq/warehouse/api"
)

func (s *consulServer) indexOf(t *testing.T, path string) uint64 {
	t.Helper()
	return s.send(t, "GET "+path).index()
}

// write sends requests that must succeed.
func (s *consulServer) write(t *testing.T, requests ...string) {
	t.Helper()
	for _, request := range requests {
		res := s.send(t, request)
		require.Equal(t, http.StatusOK, res.status, "%s: %v", request, res)
		require.NotContains(t, res.body, "false", request)
	}
}

// waits reports whether a query for an index blocks. It needs virtual time.
func (s *consulServer) waits(t *testing.T, path string, index any) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()

	res, err := s.try(ctx, blockingQuery(path, index))
	if ctx.Err() != nil {
		return true
	}
	require.NoError(t, err)
	require.NotZero(t, res.index(), res)
	return false
}

// compactAll writes another key, and discards the history before it.
func compactAll(t *testing.T, n *nodes.Node) {
	t.Helper()
	c := n.Client()
	put, err := client.Call(t.Context(), c, &keys.Put, &keys.PutOp{Key: []byte("unrelated")})
	require.NoError(t, err)
	_, err = server.Find[*warehouse.Service](n.App).CompactTo(t.Context(), put.Revision, true /* physical */)
	require.NoError(t, err)
}

func TestEndOfSessionChangesItsKeys(t *testing.T) {
	for _, behavior := range []string{"release", "delete"} {
		for _, end := range []string{"destroy", "TTL"} {
			t.Run(behavior+" by "+end, func(t *testing.T) {
				virtual.Test(t, func(t *testing.T) { testEndOfSession(t, behavior, end) })
			})
		}
	}
}

func testEndOfSession(t *testing.T, behavior, end string) {
	n, addr := startGateway(t)
	s := newConsulServer(t, addr)
	var session struct{ ID string }
	require.NoError(t, json.Unmarshal([]byte(s.send(t, `PUT session/create {"TTL":"10s","Behavior":"`+behavior+`"}`).body), &session))
	s.write(t, "PUT kv/app/leader?acquire="+session.ID+" me", "PUT kv/app/later x")
	held, later := s.indexOf(t, "kv/app/leader"), s.indexOf(t, "kv/app/later")

	var followers []*follower
	for _, path := range []string{"kv/app/leader", "kv/app/?recurse", "kv/app/?keys", "session/list", "session/info/" + session.ID} {
		followers = append(followers, s.follow(t, path, s.indexOf(t, path)))
	}
	if end == "destroy" {
		s.write(t, "PUT session/destroy/"+session.ID)
	}
	for _, f := range followers {
		wait.For(t, "the blocking query returns", func() bool { return f.index.Load() == later+1 })
		f.stop()
	}

	requireFenced := func() {
		s.expect(t, fmt.Sprintf("PUT kv/app/leader?cas=%d late", held), http.StatusOK, "false")
		s.expect(t, fmt.Sprintf(`PUT txn [{"KV":{"Verb":"check-index","Key":"app/leader","Index":%d}}]`, held), http.StatusConflict, "")
		require.False(t, s.waits(t, "kv/app/leader", held))
	}
	requireFenced()

	compactAll(t, n)
	requireFenced()
	require.Equal(t, later+1, s.indexOf(t, "kv/app/leader"))

	n.Stop()
	n.Start().WaitReady()
	requireFenced()
	if behavior == "release" {
		s.write(t, fmt.Sprintf("PUT kv/app/leader?cas=%d next", later+1))
		written := s.indexOf(t, "kv/app/leader")
		compactAll(t, n)
		require.Equal(t, written, s.indexOf(t, "kv/app/leader"))
	}
}

func TestCompactionHidesNoDeletion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n, addr := startGateway(t)
		s := newConsulServer(t, addr)
		s.write(t, "PUT kv/app/a 1", "PUT kv/app/b 2")
		index := s.indexOf(t, "kv/app/?recurse")

		compactAll(t, n)
		require.True(t, s.waits(t, "kv/app/?recurse", index))
		require.True(t, s.waits(t, "kv/app/b", index))

		s.write(t, "DELETE kv/app/a")
		compactAll(t, n)
		require.False(t, s.waits(t, "kv/app/?recurse", index))
		require.Greater(t, s.indexOf(t, "kv/app/?recurse"), index)
	})
}

func TestIndexOfTreeWithLongHistory(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, addr := startGateway(t)
		s := newConsulServer(t, addr)
		fill := func(prefix string) string {
			ops := make([]string, 100)
			for i := range ops {
				ops[i] = fmt.Sprintf(`{"KV":{"Verb":"set","Key":"%s%d"}}`, prefix, i)
			}
			return "PUT txn [" + strings.Join(ops, ",") + "]"
		}
		s.write(t, "PUT kv/app/a", fill("app/old/"), "DELETE kv/app/old/?recurse")
		deleted := s.send(t, "DELETE kv/app/a").index()
		require.Equal(t, deleted, s.indexOf(t, "kv/app/?keys"), "found in the log")

		s.write(t, fill("x"), fill("y"), fill("z"))
		require.Equal(t, deleted, s.indexOf(t, "kv/app?keys"), "found in the checkpoints")
		require.Equal(t, deleted, s.indexOf(t, "kv/app/?keys"), "remembered")
	})
}

func TestClientsWithForeignIndexesRecover(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, addr := startGateway(t)
		s := newConsulServer(t, addr)
		s.write(t, "PUT kv/a 1", "PUT kv/b 2", `PUT agent/service/register {"Name":"web"}`)

		released := uint64(time.Now().UnixMilli()) << 20
		for _, path := range []string{"kv/a", "kv/none", "kv/?keys", "session/list", "health/service/web", "health/service/none", "health/state/any", "catalog/services"} {
			index := s.indexOf(t, path)
			for _, foreign := range []any{released, 1_000_000 + index%1000} {
				require.False(t, s.waits(t, path, foreign), "%s with %v", path, foreign)
			}
			require.Equal(t, index, s.indexOf(t, path), path)
			require.True(t, s.waits(t, path, fmt.Sprintf("%.14g", float64(index))), path)
		}

		// An earlier release gave out the store's revision for every key.
		revision := s.indexOf(t, "kv/b")
		require.True(t, s.waits(t, "kv/a", revision))
		s.write(t, "PUT kv/a 3")
		require.False(t, s.waits(t, "kv/a", revision))
	})
}

func TestIndexesHoldAcrossNodes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var servers []*consulServer
		nodes.NewCluster(t, nodes.Options{Nodes: 3, Setup: func(n *nodes.Node) {
			n.Config.Consul.Listen = loopback.Addr(t)
			servers = append(servers, newConsulServer(t, n.Config.Consul.Listen))
		}})
		for _, s := range servers {
			wait.For(t, "the registry is loaded", func() bool { return s.send(t, "GET catalog/services").status == http.StatusOK })
		}

		first, second, third := servers[0], servers[1], servers[2]
		first.write(t, "PUT kv/app/a 1", "PUT kv/app/b 1", `PUT agent/service/register {"Name":"web","ID":"a"}`, `PUT agent/service/register {"Name":"web","ID":"b"}`)
		awaitInstances := func(want int) {
			for _, s := range servers {
				wait.For(t, "the instances arrive", func() bool {
					return strings.Count(s.send(t, "GET catalog/node/"+machineOf(t, first)).body, `"web"`) == want
				})
			}
		}
		awaitInstances(2)

		held := map[string]uint64{}
		for _, path := range []string{"kv/app/b", "kv/app/?recurse", "health/service/web", "catalog/services", "catalog/node-services/" + machineOf(t, first)} {
			held[path] = first.indexOf(t, path)
			require.True(t, second.waits(t, path, held[path]), path)
		}

		first.write(t, "DELETE kv/app/b", "PUT agent/service/deregister/b")
		awaitInstances(1)
		for path, index := range held {
			for _, s := range []*consulServer{third, second, first} {
				require.Greater(t, s.send(t, blockingQuery(path, index)).index(), index, path)
			}
		}
	})
}

// machineOf returns the node name of the test's agent.
func machineOf(t *testing.T, s *consulServer) string {
	var self struct{ Config struct{ NodeName string } }
	require.NoError(t, json.Unmarshal([]byte(s.send(t, "GET agent/self").body), &self))
	return self.Config.NodeName
}

func TestPartlyPermittedPrefixIsFiltered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n, addr := startGateway(t)
		s, admin := newConsulServer(t, addr), n.Client()
		s.write(t, "PUT kv/app/a?flags=7 1", "PUT kv/app/secret/a 1", "PUT kv/other 1", "PUT kv/shared/9 1")

		rules := []string{"allow read,write key/app/*", "deny read key/app/secret/*"}
		for i := range 50 { // more ranges than one transaction can read
			rules = append(rules, fmt.Sprint("allow read key/shared/", i))
		}
		_, err := client.Call(t.Context(), admin, &access.SetRole, &access.SetRoleRequest{Role: "app", Rules: rules})
		require.NoError(t, err)
		_, err = client.Call(t.Context(), admin, &access.SetUser, &access.SetUserRequest{User: "anonymous", Roles: &[]string{"app"}})
		require.NoError(t, err)
		_, err = client.Call(t.Context(), admin, &access.Enable, &access.EnableRequest{Password: "secret"})
		require.NoError(t, err)

		s.expect(t, "GET kv/?keys", http.StatusOK, `["app/a","shared/9"]`)
		for _, request := range []string{"GET kv/?recurse", `PUT txn [{"KV":{"Verb":"get-tree"}}]`} {
			res := s.send(t, request)
			require.Equal(t, []string{"app/a", "shared/9"}, slices.Sorted(maps.Keys(observe(res).items)), res)
			require.Contains(t, res.body, `"Flags":7`)
		}
		for _, request := range []string{"GET kv/app/secret/?recurse", "PUT kv/shared/9 1", "DELETE kv/shared/8"} {
			s.expect(t, request, http.StatusForbidden, "")
		}

		for _, path := range []string{"kv/?recurse", "kv/app/?keys"} {
			index := s.indexOf(t, path)
			f := s.follow(t, path, index)
			require.True(t, s.waits(t, path, index))
			s.write(t, fmt.Sprint("PUT kv/app/new ", index))
			wait.For(t, "the blocking query returns", func() bool { return f.index.Load() > index })
		}
	})
}

// The keys are those that release 51e4335d stores. A migration must produce the same.
func TestStoredLocksKeepWorking(t *testing.T) {
	const id, lease = "adf4238a-882b-9ddc-ca9d-5b6758e4159e", 0x4a9d5b6758e4159e
	stored := []consulkv.Entry{
		{Key: "leader", Value: []byte("me")},
		{Key: ".consul/about/leader", Value: []byte(`{"flags":7,"locks":3,"session":"` + id + `","delay":15000}`)},
		{Key: ".consul/lock/leader", Value: []byte(id), Lease: lease},
		{Key: ".consul/session/" + id, Lease: lease, Value: []byte(`{"ID":"` + id + `","Name":"","Node":"db1","LockDelay":15000000000,` +
			`"Behavior":"release","TTL":"","NodeChecks":null,"ServiceChecks":null,"CreateIndex":0,"ModifyIndex":0}`)},
	}
	session := &consulkv.Session{ID: id, Node: "db1", LockDelay: 15 * time.Second, Behavior: "release"}
	locked := consulkv.Pair{Key: "leader", Value: []byte("me"), Flags: 7, LockIndex: 3}
	require.Equal(t, stored, append(locked.Entries(session), session.Entry()))

	virtual.Test(t, func(t *testing.T) {
		n, addr := startGateway(t)
		s, c := newConsulServer(t, addr), n.Client()
		_, err := client.Call(t.Context(), c, &keys.GrantLease, &keys.GrantRequest{ID: lease, TTL: operation.Duration(session.LeaseTTL())})
		require.NoError(t, err)
		for _, e := range stored {
			_, err := client.Call(t.Context(), c, &keys.Put, &keys.PutOp{Key: []byte(e.Key), Value: e.Value, Lease: e.Lease})
			require.NoError(t, err)
		}

		s.expect(t, "GET kv/leader", http.StatusOK, id)
		held := s.indexOf(t, "kv/leader")
		s.write(t, "PUT session/renew/"+id, "PUT kv/leader?flags=7&acquire="+id+" me")
		require.Equal(t, held, s.indexOf(t, "kv/leader"))

		s.write(t, "PUT session/destroy/"+id)
		require.Greater(t, s.indexOf(t, "kv/leader"), held)
	})
}
