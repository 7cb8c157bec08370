package amqp_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	access "nekoq/services/access/api"
	migration "nekoq/services/migration/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// Each request goes to another node than the one before.
func TestUsersAndPermissionsInACluster(t *testing.T) {
	const (
		patterns = `"configure":"^a$","write":"","read":".*"`
		topic    = `"exchange":"logs","write":"^$","read":".*"`
	)
	virtual.Test(t, func(t *testing.T) {
		cluster := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
			n.Config.AMQP.Listen, n.Config.Management.Listen = loopback.Addr(t), loopback.Addr(t)
		}})
		web, sent := loopback.Client(t), 0
		expect := func(user, request, body string, status int, want string) {
			t.Helper()
			sent++
			method, path, _ := strings.Cut(request, " ")
			req, err := http.NewRequestWithContext(t.Context(), method, "http://"+cluster.Nodes[sent%3].Config.Management.Listen+"/api/"+path, strings.NewReader(body))
			require.NoError(t, err)
			req.SetBasicAuth(user, "secret")
			response, err := web.Do(req)
			require.NoError(t, err)
			defer response.Body.Close()

			got, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			require.Equal(t, status, response.StatusCode, "%s: %s", request, got)
			if status == http.StatusOK {
				require.JSONEq(t, want, string(got), request)
			} else {
				require.Contains(t, string(got)+response.Header.Get("Warning"), want, request)
			}
		}

		expect("guest", "PUT users/boss", `{"password":"secret","tags":"administrator"}`, 201, "authentication is disabled")
		_, err := client.Call(t.Context(), cluster.Nodes[2].Client(), &access.Enable, &access.EnableRequest{Password: "other"})
		require.NoError(t, err)
		time.Sleep(time.Second) // until all nodes ask for passwords

		expect("boss", "PUT vhosts/a%2Fb", "", 201, "")
		expect("boss", "GET permissions", "", 200, `[{"user":"boss","vhost":"a/b","configure":".*","write":".*","read":".*"}]`)
		expect("boss", "PUT users/app", `{"password":"secret","tags":[]}`, 201, "")
		expect("app", "GET whoami", "", 401, "management")
		expect("boss", "PUT users/app", `{"tags":"management"}`, 204, "")
		expect("app", "GET whoami", "", 200, `{"name":"app","tags":["management"]}`)
		expect("app", "GET users", "", 401, "administrator")

		expect("boss", "PUT permissions/a%2Fb/app", `{"read":".*"}`, 400, "configure")
		expect("boss", "PUT permissions/a%2Fb/app", `{"configure":"a","write":"","read":""}`, 201, "no equivalent")
		expect("boss", "PUT permissions/a%2Fb/app", "{"+patterns+"}", 204, "")
		expect("boss", "PUT topic-permissions/a%2Fb/app", "{"+topic+"}", 201, "")
		expect("boss", "GET permissions/a%2Fb/app", "", 200, `{"user":"app","vhost":"a/b",`+patterns+"}")
		expect("boss", "GET users/app/topic-permissions", "", 200, `[{"user":"app","vhost":"a/b",`+topic+"}]")
		expect("app", "GET vhosts?columns=name", "", 200, `[{"name":"a/b"}]`)
		expect("boss", "DELETE topic-permissions/a%2Fb/app/logs", "", 204, "")
		expect("boss", "GET topic-permissions/a%2Fb/app", "", 404, "")

		expect("boss", "DELETE vhosts/a%2Fb", "", 204, "")
		expect("boss", "GET permissions", "", 200, "[]")
		expect("boss", "PUT users/app", `{"password_hash":""}`, 204, "")
		expect("app", "GET whoami", "", 401, "")
		expect("boss", "DELETE users/root", "", 401, "auth/users/root")
		expect("boss", "DELETE users/app", "", 204, "")
		expect("boss", "GET users/app", "", 404, "")
	})
}

func TestPermissionChangeCoversAllRolesForTheHost(t *testing.T) {
	const closed = `{"user":"app","vhost":"/","configure":"^$","write":"^$","read":"^$"}`
	grant := &access.ImportedGrant{User: "app", VirtualHost: "/", Patterns: `{"permission":` + closed + `,"topics":[{"exchange":"logs"}]}`}
	names, rules := []string{"rabbitmq:app", "rabbitmq:rabbitmq:app"}, []string{"allow read queue/secret via amqp"}

	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		token := call(b, &migration.Begin, &migration.BeginRequest{System: migration.RabbitMQ, Source: "test"}).Token
		fence := migration.Fence{System: migration.RabbitMQ, Token: token}
		for _, c := range []struct {
			grant   *access.ImportedGrant // earlier releases stored none
			status  int
			request string
		}{
			{grant, 204, "PUT permissions/%2F/app " + closed},
			{grant, 204, "DELETE permissions/%2F/app"},
			{grant, 204, `PUT topic-permissions/%2F/app {"exchange":"logs","write":"^$","read":"^$"}`},
			{grant, 204, "DELETE topic-permissions/%2F/app"},
			{grant, 200, `POST definitions {"permissions":[` + closed + "]}"},
			{grant, 204, "DELETE users/app"},
			{nil, 201, "PUT permissions/%2F/app " + closed},
			{nil, 204, "DELETE permissions/%2F/app"},
		} {
			fence.Batch++
			call(b, &access.Import, &access.ImportAccountsRequest{
				Fence: fence, Origin: "rabbitmq/1", Users: []access.ImportedUser{{Name: "app", Roles: names}},
				Roles: []access.ImportedRole{{Name: names[0], Rules: rules, Grant: c.grant}, {Name: names[1], Rules: rules, Grant: c.grant}},
			})
			b.wantHTTP(c.status, c.request)
			for _, role := range call(b, &access.ListRoles, &operation.Empty{}).Roles {
				require.NotContains(t, strings.Join(role.Rules, ";"), "queue/secret", c.request)
			}
		}
	})
}
