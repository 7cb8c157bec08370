package amqp_test

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	manifest "nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	"nekoq/mq/api"
	access "nekoq/services/access/api"
	"nekoq/services/access/credentials"
	migration "nekoq/services/migration/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/growth"
	"nekoq/services/testkit/virtual"
)

const allPatterns = `{"configure":".*","write":".*","read":".*"}`

// hashField returns the JSON field with RabbitMQ's hash of a password. A salt has four bytes.
func hashField(salt, password string) string {
	return `"password_hash":"` + saltedHash(salt, password) + `"`
}

func saltedHash(salt, password string) string {
	digest := sha256.Sum256([]byte(salt + password))
	return base64.StdEncoding.EncodeToString(append([]byte(salt), digest[:]...))
}

// addTagged creates a user without permissions, and returns the header with which it logs in.
func (b *broker) addTagged(name, tag string) []string {
	b.wantHTTP(201, `PUT users/`+name+` {"tags":"`+tag+`"}`)
	return []string{"Authorization", "Bearer " + call(b, &access.CreateToken, &access.CreateTokenRequest{User: name}).Text}
}

func TestImportTreatsAUserAsAPutDoes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.enableAuth()
		importUsers := func(users string) []string {
			return call(b, &api.ImportDefinitionsFile, &api.ImportDefinitionsFileRequest{File: []byte(`{"users":[` + users + `]}`)}).Warnings
		}

		for i, c := range []struct {
			changes       []string
			keepsPassword bool
			tags          string
		}{
			{[]string{`"password":""`}, false, `["management"]`},
			{[]string{`"password_hash":"","tags":""`}, false, `[]`},
			{[]string{`"password_hash":null,"tags":["own"]`}, true, `["own"]`},
			{[]string{`"password_hash":"(hidden)"`}, true, `["management"]`},
			{[]string{`"password":"",` + hashField("abcd", "secret")}, true, `["management"]`},
			{[]string{`"password":"","tags":"own"`, `"tags":"monitoring"`}, false, `["monitoring"]`},
			{[]string{`"password":"","tags":"own"`, hashField("abcd", "secret")}, true, `["own"]`},
		} {
			byPut := fmt.Sprint("put", i)
			byImport := fmt.Sprint("import", i)
			for _, name := range []string{byPut, byImport} {
				b.wantHTTP(201, `PUT users/`+name+` {"tags":"management",`+hashField("salt", "secret")+`}`)
			}

			var items []string
			for _, change := range c.changes {
				b.wantHTTP(204, `PUT users/`+byPut+` {`+change+`}`)
				items = append(items, `{"name":"`+byImport+`",`+change+`}`)
			}
			warnings := importUsers(strings.Join(items, ","))
			require.Equal(t, c.keepsPassword, len(warnings) == 0, "%s: %s", c.changes, warnings)

			for _, name := range []string{byPut, byImport} {
				b.wantJSON("GET users/"+name, "tags", c.tags)
				b.wantHTTP(201, "PUT permissions/%2F/"+name+" "+allPatterns)
				_, err := b.tryDial(&amqp091.PlainAuth{Username: name, Password: "secret"})
				require.Equal(t, c.keepsPassword, err == nil, "%s: %s: %v", name, c.changes, err)
			}
		}

		warnings := importUsers(`{"name":"a","password_hash":"(hidden)"}, {"name":"b","pasword":"x"}, {"name":"put2"}`)
		require.Len(t, warnings, 2)
		require.Contains(t, warnings[0], `the users "a", "b" have no password`)
		require.Contains(t, warnings[1], `unknown field "pasword"`)

		b.wantHTTP(400, `POST definitions {"users":[{"name":"a","password_hash":"eA=="}, {"name":"a"}]}`)
		require.Contains(t, b.wantHTTP(400, `POST definitions {"users":[{"name":"a","password":1}]}`).Raw, "password must be a string")
		require.Contains(t, b.wantHTTP(200, `POST definitions {"permissions":[{"user":"a","vhost":"/","configure":"","write":""}]}`).Raw, "no pattern read")
	})
}

// The user logs in on one node, and the others get the changes.
func TestNewSaltClosesNoConnectionInACluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		cluster := startCluster(t, managementOn(t))
		first, second, third := brokerOn(t, cluster.Nodes[0]), brokerOn(t, cluster.Nodes[1]), brokerOn(t, cluster.Nodes[2])
		first.enableAuth()
		second.token = first.token
		third.token = first.token
		time.Sleep(10 * time.Second) // until all nodes ask for passwords

		second.wantHTTP(201, `PUT users/app {"password":"secret"}`)
		second.wantHTTP(201, "PUT permissions/%2F/app "+allPatterns)
		conn := first.dialAs("app", "secret")

		second.wantHTTP(204, `PUT users/app {"tags":"management",`+hashField("abcd", "secret")+`}`)
		third.wantHTTP(204, `POST definitions {"users":[{"name":"app",`+hashField("efgh", "secret")+`}]}`)
		time.Sleep(5 * time.Second)
		declareQueue(t, openChannel(t, conn), "q", nil)
		third.wantJSON("GET users/app", "tags", `["management"]`)

		third.wantHTTP(204, `POST definitions {"users":[{"name":"app",`+hashField("efgh", "other")+`}]}`)
		time.Sleep(5 * time.Second)
		require.True(t, conn.IsClosed())
		_, err := first.tryDial(&amqp091.PlainAuth{Username: "app", Password: "secret"})
		require.Error(t, err)
		require.NoError(t, first.dialAs("app", "other").Close())
	})
}

func TestNewSaltAtTheSourceOfAMigrationClosesNoConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		cluster := startCluster(t)
		first, second := brokerOn(t, cluster.Nodes[0]), brokerOn(t, cluster.Nodes[1])
		first.enableAuth()
		second.token = first.token
		time.Sleep(10 * time.Second) // until all nodes ask for passwords

		token := call(second, &migration.Begin, &migration.BeginRequest{System: migration.RabbitMQ, Source: "test"}).Token
		fence := migration.Fence{System: migration.RabbitMQ, Token: token}
		copyUser := func(salt, password string) {
			fence.Batch++
			user := access.ImportedUser{Name: "app", Hash: credentials.RabbitHash("sha256", saltedHash(salt, password)), Roles: []string{"app"}}
			call(second, &access.Import, &access.ImportAccountsRequest{
				Fence: fence, Origin: "rabbitmq/1", Users: []access.ImportedUser{user},
				Roles: []access.ImportedRole{{Name: "app", Rules: []string{"allow * queue"}}},
			})
			time.Sleep(5 * time.Second)

			stored := call(second, &access.ListDigests, &access.AccountDigestsRequest{Origin: "rabbitmq/1"})
			require.Equal(t, user.Digest(access.HashFingerprint(user.Hash)), stored.Users["app"], "a verification finds no difference")
		}

		copyUser("abcd", "secret")
		conn := first.dialAs("app", "secret")
		copyUser("efgh", "secret")
		require.False(t, conn.IsClosed())

		copyUser("efgh", "other")
		require.True(t, conn.IsClosed())
		require.NoError(t, first.dialAs("app", "other").Close())
	})
}

func TestManifestGivesAnExistingUserTheRoleOfAPermission(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, `PUT users/app {"password":"secret"}`)
		b.wantHTTP(201, "PUT permissions/%2F/app "+allPatterns)
		changes := func(roles string) int {
			var files manifestfile.Files
			text := fmt.Sprintf("{users: [{name: ann, roles: %[1]s}], service_accounts: [{name: ci, roles: %[1]s}]}", roles)
			require.NoError(t, files.Parse("users.yaml", []byte(text)))
			applied, err := files.Apply(t.Context(), b.admin(), manifest.ApplyManifestRequest{})
			require.NoError(t, err)
			return len(applied.Changes)
		}

		require.Equal(t, 2, changes(`[]`))
		require.Equal(t, 2, changes(`["rabbitmq:app"]`))
		require.Zero(t, changes(`["rabbitmq:app"]`))
		require.Equal(t, []string{"rabbitmq:app"}, call(b, &access.ListAccounts, &operation.Empty{}).Accounts[0].Roles)
	})
}

func TestUsersHaveNoLimits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, `PUT users/app {"password":"secret"}`)
		b.wantHTTP(400, `PUT user-limits/app/max-connections {"value":10}`)
		b.wantJSON("GET user-limits/app", "#", "0")
	})
}

func TestTagsInAHostWithoutAPermission(t *testing.T) {
	const policy = ` {"pattern":".*","definition":{"max-length":10}}`
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.enableAuth()
		for _, request := range []string{"PUT vhosts/s", "PUT queues/s/q {}", "POST bindings/s/e/amq.fanout/q/q", "PUT policies/s/p" + policy} {
			b.wantHTTP(201, request)
		}
		admin := b.addTagged("admin", "administrator")
		monitor := b.addTagged("monitor", "monitoring")
		maker := b.addTagged("maker", "policymaker")

		for _, c := range []struct {
			byAdmin, byMonitor int
			request            string
		}{
			{200, 401, "GET queues/s"},
			{200, 401, "GET queues/s/q"},
			{200, 401, "GET exchanges/s/amq.fanout"},
			{200, 401, "GET bindings/s/e/amq.fanout/q/q/~"},
			{200, 401, "GET policies/s/p"},
			{200, 200, "GET vhost-limits/s"},
			{404, 404, "GET queues/missing"},
			{201, 401, "PUT policies/s/new" + policy},
			{400, 401, "PUT policies/s/" + strings.Repeat("x", 256) + policy},
			{204, 401, "DELETE policies/s/new"},
			{201, 401, "PUT operator-policies/s/new" + policy},
			{204, 401, "DELETE operator-policies/s/new"},

			{401, 401, `POST queues/s/q/get {"count":1,"ackmode":"ack_requeue_true"}`},
			{401, 401, `POST exchanges/s/amq.fanout/publish {"payload":"","payload_encoding":"string"}`},
			{401, 401, "GET aliveness-test/s"},
			{401, 401, "DELETE queues/s/q/contents"},
			{401, 401, "DELETE queues/s/q"},
			{401, 401, "PUT queues/s/other {}"},
			{401, 401, "POST bindings/s/e/amq.direct/q/q"},
			{401, 401, "DELETE bindings/s/e/amq.fanout/q/q/~"},
		} {
			b.wantHTTP(401, c.request, maker...)
			b.wantHTTP(c.byMonitor, c.request, monitor...)
			b.wantHTTP(c.byAdmin, c.request, admin...)
		}

		b.setRules("careful", "deny admin vhost/s")
		call(b, &access.SetUser, &access.SetUserRequest{User: "admin", Roles: &[]string{"careful", "system:rabbitmq-administrator"}})
		b.wantHTTP(401, "DELETE policies/s/p", admin...)
	})
}

func TestImportGivesItsCallerEveryNewHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.enableAuth()
		admin := b.addTagged("admin", "administrator")
		b.wantHTTP(201, "PUT vhosts/t7")

		var hosts []string
		for i := range 150 { // several batches
			hosts = append(hosts, fmt.Sprintf(`{"name":"t%d"}`, i))
		}
		b.wantHTTP(204, `POST definitions {"vhosts":[`+strings.Join(hosts, ",")+`]}`, admin...)
		b.wantJSON("GET users/admin/permissions", "#", "149")
		b.wantHTTP(404, "GET permissions/t7/admin")
		b.wantHTTP(201, "PUT queues/t149/q {}", admin...)
	})
}

func TestCostOfOneObjectAmongMany(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, "PUT queues/%2F/q {}")
		b.wantHTTP(201, "PUT queues/%2F/alone {}")
		b.wantHTTP(201, "PUT exchanges/%2F/e {}")
		b.wantHTTP(201, `PUT policies/%2F/p {"pattern":"^none$","definition":{"max-length":1}}`)

		const perStep = 20
		add := func(step int) {
			var hosts, queues, bindings []string
			for i := step * perStep; i < (step+1)*perStep; i++ {
				hosts = append(hosts, fmt.Sprintf(`{"name":"t%d"}`, i))
				queues = append(queues, fmt.Sprintf(`{"vhost":"/","name":"q%d"}`, i))
				bindings = append(bindings, fmt.Sprintf(`{"vhost":"/","source":"e","destination":"q","destination_type":"queue","routing_key":"k%d"}`, i))
			}
			b.wantHTTP(204, fmt.Sprintf(`POST definitions {"vhosts":[%s],"queues":[%s],"bindings":[%s]}`,
				strings.Join(hosts, ","), strings.Join(queues, ","), strings.Join(bindings, ",")))
		}
		growth.CheckConstant(t, 10, add, func() {
			b.wantHTTP(201, `POST bindings/%2F/e/e/q/q {"routing_key":"k"}`)
			b.wantJSON("GET bindings/%2F/e/e/q/q/k", "routing_key", `"k"`)
			b.wantHTTP(204, "DELETE bindings/%2F/e/e/q/q/k")
			b.wantJSON("GET queues/%2F/alone/bindings", "#.source", `[""]`)
			for _, path := range []string{"queues/%2F/q", "exchanges/%2F/e", "policies/%2F/p", "vhosts/t1"} {
				b.wantHTTP(200, "GET "+path)
			}
		})
	})
}
