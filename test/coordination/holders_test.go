package coordination

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	naming "nekoq/naming/api"
	ids "nekoq/numgen/api"
	"nekoq/numgen/idgen"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// user is a client with an API token.
type user struct {
	t      *testing.T
	client *client.Client
	token  string
}

func callAs[Q, A any](u user, op *operation.Call[Q, A], q *Q) *A {
	u.t.Helper()
	a, err := client.Call(u.t.Context(), u.client, op, q)
	require.NoError(u.t, err, op.Name)
	return a
}

func codeAs[Q, A any](u user, op *operation.Call[Q, A], q *Q) errs.Code {
	_, err := client.Call(u.t.Context(), u.client, op, q)
	return errs.CodeOf(err)
}

// startUsers starts a node, runs before without authentication, and enables that with one user for each list of rules.
func startUsers(t *testing.T, before func(user), rules ...[]string) (consul *consulServer, users []user) {
	n, addr := startGateway(t)
	admin := user{t: t, client: n.Client()}
	if before != nil {
		before(admin)
	}

	for i := range rules {
		name := fmt.Sprint("user", i)
		callAs(admin, &access.SetRole, &access.SetRoleRequest{Role: name, Rules: rules[i]})
		callAs(admin, &access.SetUser, &access.SetUserRequest{User: name, Roles: &[]string{name}})
		users = append(users, user{t: t, token: callAs(admin, &access.CreateToken, &access.CreateTokenRequest{User: name}).Text})
	}
	callAs(admin, &access.Enable, &access.EnableRequest{Password: "secret"})
	for i := range users {
		users[i].client = nodes.Connect(t, client.Config{Endpoints: []string{n.App.NativeAddr().String()}, NoDiscovery: true, Token: users[i].token})
	}
	return newConsulServer(t, addr), users
}

// signs adds the user's token to a request for consulServer.
func (u user) signs(request string) string {
	parts := strings.SplitN(request, " ", 3)
	parts[1] += map[bool]string{true: "&", false: "?"}[strings.Contains(parts[1], "?")] + "token=" + u.token
	return strings.Join(parts, " ")
}

func TestLeasesOfIDsBelongToTheirUser(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		lease := ids.LeaseSegmentRequest{Name: "orders", Holder: "early", Step: 10, Nonce: 1}
		acquire := idgen.AcquireRequest{Holder: "early", Max: 8, NowMS: time.Now().UnixMilli()}
		var block *idgen.Block
		var grant *idgen.Grant
		take := func(u user) {
			block, grant = callAs(u, &ids.LeaseSegment, &lease), callAs(u, &ids.AcquireWorker, &acquire)
		}
		use := func(u user) []errs.Code {
			return []errs.Code{
				codeAs(u, &ids.ReturnSegment, &ids.ReturnSegmentRequest{Name: "orders", Holder: lease.Holder, Nonce: 1, Blocks: []idgen.Block{*block}}),
				codeAs(u, &ids.ExtendWorker, &idgen.ExtendRequest{Holder: acquire.Holder, Numbers: grant.Numbers, Token: grant.Token, Max: 8}),
				codeAs(u, &ids.ReleaseWorker, &idgen.ReleaseRequest{Numbers: grant.Numbers, Token: grant.Token}),
			}
		}

		writer := []string{"allow write id", "allow write system/numgen/worker/*"}
		_, users := startUsers(t, func(u user) {
			callAs(u, &ids.Create, &ids.CreateRequest{Name: "orders", Kind: "segment"})
			take(u)
		}, writer, writer, []string{"allow * *"})
		owner, other, admin := users[0], users[1], users[2]
		require.Equal(t, []errs.Code{"", "", ""}, use(owner), "leases without an owner")

		lease.Holder, acquire.Holder = "mine", "mine"
		take(owner)
		require.Equal(t, []errs.Code{errs.StaleToken, errs.StaleToken, errs.Forbidden}, use(other))
		require.NotEqual(t, block.Lo, callAs(other, &ids.LeaseSegment, &lease).Lo)
		require.NotEqual(t, grant.Numbers, callAs(other, &ids.AcquireWorker, &acquire).Numbers)
		require.Equal(t, []errs.Code{"", "", ""}, use(owner))

		take(owner)
		callAs(admin, &ids.ReleaseWorker, &idgen.ReleaseRequest{Numbers: grant.Numbers, Token: grant.Token})
	})
}

func instanceFor(client, service, id string) *naming.RegisterRequest {
	spec := naming.InstanceSpec{ID: id, Addresses: []string{"192.0.2.1"}, Checks: []naming.Check{{Type: "ttl"}}}
	return &naming.RegisterRequest{
		Client: client, Times: naming.Times{RemoveAfter: operation.Duration(30 * time.Second)},
		Instances: []naming.Registration{{Service: service, InstanceSpec: spec}},
	}
}

func TestDiscoveryClientsBelongToTheirUser(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, users := startUsers(t, func(u user) { callAs(u, &naming.Register, instanceFor("early", "web", "early")) },
			[]string{"allow read,write service/default/web"}, []string{"allow write service"}, []string{"allow * service"})
		owner, other, admin := users[0], users[1], users[2]
		callAs(owner, &naming.Register, instanceFor("early", "web", "later"))
		require.Equal(t, 2, callAs(owner, &naming.DeregisterClient, &naming.DeregisterClientRequest{Client: "early"}).Instances)

		for _, named := range []string{"shop-1", ""} {
			var id string
			register := func() { id = callAs(owner, &naming.Register, instanceFor(named, "web", "a")).Instances[0].Client }
			use := func(u user) []errs.Code {
				return []errs.Code{
					codeAs(u, &naming.Heartbeat, &naming.HeartbeatRequest{Client: id}),
					codeAs(u, &naming.Report, &naming.ReportRequest{Service: "web", ID: "a", Status: naming.Passing}),
					codeAs(u, &naming.DeregisterClient, &naming.DeregisterClientRequest{Client: id}),
					codeAs(u, &naming.Deregister, &naming.DeregisterRequest{Service: "web", ID: "a"}),
				}
			}
			listed := func() []naming.Instance {
				return callAs(owner, &naming.Query, &naming.QueryRequest{Service: "web"}).Instances
			}

			register()
			require.Equal(t, []errs.Code{errs.RegisterAgain, errs.Forbidden, errs.Forbidden, errs.Forbidden}, use(other))
			require.Equal(t, errs.Forbidden, codeAs(other, &naming.Register, instanceFor(id, "web", "a")))
			require.Equal(t, id, listed()[0].Client)
			require.Equal(t, []errs.Code{"", "", "", ""}, use(admin))
			require.Empty(t, listed())

			// The same ID is another client for another user.
			register()
			for range 4 {
				callAs(other, &naming.Register, instanceFor(id, "db", "b"))
				callAs(other, &naming.Heartbeat, &naming.HeartbeatRequest{Client: id})
				time.Sleep(10 * time.Second)
			}
			require.Empty(t, listed())
			register()
			require.Equal(t, []errs.Code{"", "", "", ""}, use(owner))
			require.Equal(t, 1, callAs(other, &naming.DeregisterClient, &naming.DeregisterClientRequest{Client: id}).Instances)
		}
	})
}

func TestWriterOfAServiceCannotForgeItsNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		stored := func(u user) *naming.RegisterRequest {
			in := callAs(u, &naming.Query, &naming.QueryRequest{Service: "web"}).Instances[0]
			return &naming.RegisterRequest{Instances: []naming.Registration{{Service: "web", InstanceSpec: in.InstanceSpec}}}
		}
		s, users := startUsers(t, nil, []string{"allow * service"},
			[]string{"allow read,write service/default/web"}, []string{"allow read,write service/default/db"})
		admin, web, db := users[0], users[1], users[2]
		s.expect(t, admin.signs(registerExternal(`"Check":{"Name":"alive","Status":"passing"}`)), 200, "true")
		s.expect(t, web.signs(registerExternal(`"Service":{"Service":"web"}`)), 200, "true")
		s.expect(t, db.signs(`PUT agent/service/register {"Name":"db"}`), 200, "")
		describe := func() string {
			time.Sleep(time.Second) // the catalog is cached
			return s.send(t, admin.signs("GET health/state/any?filter=ServiceID==%22%22")).body + s.send(t, admin.signs("GET catalog/nodes")).body
		}
		want := describe()

		forged := stored(web)
		callAs(web, &naming.Register, forged)
		forged.Instances[0].Data = strings.NewReplacer("alive", "forged", "192.0.2.1", "192.0.2.66").Replace(forged.Instances[0].Data)
		require.Equal(t, errs.Forbidden, codeAs(web, &naming.Register, forged))
		require.Equal(t, errs.Forbidden, codeAs(web, &naming.Register, instanceFor("consul/"+machine+"/db", "web", "x")))
		s.expect(t, web.signs(registerExternal("")), 403, "Permission denied")

		callAs(admin, &naming.Register, forged) // as an earlier release let web do
		for _, node := range []string{"ext", "EXT", machine} {
			named := instanceFor("", "web", node)
			named.Instances[0].Addresses, named.Instances[0].Checks[0].Name = []string{node}, "_node_maintenance"
			callAs(web, &naming.Register, named)
		}
		require.Equal(t, want, describe())
		s.expect(t, db.signs(registerExternal(`"Service":{"Service":"db"}`)), 200, "true")
	})
}

func TestForbiddenConsulWritesAreDeniedWhateverTheirCondition(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, users := startUsers(t, nil, []string{"allow * *"}, []string{"allow read *"})
		writer, reader := users[0], users[1]
		s.expect(t, writer.signs("PUT kv/a 1"), 200, "true")

		const unknown = "5f0c1b7e-52d4-4c0a-9a53-0d6f3f1c8e21"
		statuses := map[string]int{
			"PUT kv/a?cas=0 2": 200, "PUT kv/a?cas=999 2": 200, "DELETE kv/a?cas=999": 200, "PUT kv/a?release=" + unknown: 200,
			"PUT kv/a?acquire=" + unknown: 500, "PUT session/destroy/" + unknown: 200, "PUT session/renew/" + unknown: 404,
		}
		const check = `{"KV":{"Verb":"check-not-exists","Key":"a"}}`
		for _, verb := range []string{"set", "cas", "lock", "unlock", "delete", "delete-cas", "delete-tree"} {
			statuses[`PUT txn [`+check+`,{"KV":{"Verb":"`+verb+`","Key":"b"}}]`] = 409
		}
		for request, status := range statuses {
			s.expect(t, writer.signs(request), status, "")
			s.expect(t, reader.signs(request), 403, "Permission denied")
		}
		s.expect(t, reader.signs(`PUT txn [`+check+`]`), 409, "exists")
	})
}
