package amqp_test

import (
	_ "embed"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/services/errs"
	migration "nekoq/services/migration/api"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

//go:embed testdata/definitions.json
var shopDefinitions string

func (b *broker) importFile(host, text string) (*api.DefinitionsImported, error) {
	return client.Call(b.t.Context(), b.admin(), &api.ImportDefinitionsFile, &api.ImportDefinitionsFileRequest{VirtualHost: host, File: []byte(text)})
}

func (b *broker) exportFile(host string) string {
	return string(call(b, &api.ExportDefinitionsFile, &api.ExportDefinitionsFileRequest{VirtualHost: host}).Definitions)
}

func TestDefinitionsRoundTrip(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.enableAuth()
		for _, changed := range []int{10, 0} {
			result, err := b.importFile("", "\ufeff"+shopDefinitions)
			require.NoError(t, err)
			require.Equal(t, changed, result.Changed)
			require.JSONEq(t, shopDefinitions, b.exportFile(""))
		}

		ch := openChannel(t, b.openHost("copy"))
		require.ErrorContains(t, errorOf(b.importFile("copy", shopDefinitions)), "would merge")
		require.ErrorContains(t, errorOf(b.importFile("", b.exportFile("shop"))), "with --vhost")
		require.NoError(t, errorOf(b.importFile("copy", b.exportFile("shop"))))
		require.JSONEq(t, b.exportFile("shop"), b.exportFile("copy"))
		publishBodies(t, ch, "orders", "order.new", "evicted", "kept")
		require.Equal(t, []string{"kept"}, drainQueue(t, ch, "billing"))

		result, err := b.importFile("copy", `{"queue": [], "queues": [{"name": "billing"}], "queues": [{"name": "new", "type": "quorum", "arguments": [], "autodelete": true}]}`)
		require.NoError(t, err)
		require.Regexp(t, `field "queue".*field "autodelete".*conflicting queue.*x-message-ttl`, strings.Join(result.Warnings, " "))
		require.Contains(t, b.exportFile("copy"), `{"name":"new","durable":true,"auto_delete":false,"arguments":{"x-queue-type":"quorum"}}`)
	})
}

func TestInvalidDefinitionsChangeNothing(t *testing.T) {
	const federated = `{"policies": [{"vhost": "/", "name": "p", "pattern": ".*", "definition": {"federation-upstream": "u"}}],
		"parameters": [{"vhost": "/", "component": "federation-upstream", "name": "u", "value": {}}]}`
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		before := b.exportFile("")
		for _, c := range []struct{ right, wrong, message string }{
			{`60000}`, `60000,}`, "line 20, column"},
			{`"priority": 1`, `"priority": "high"`, "line 10, column 5: policies: priority must be an integer"},
			{`"topic_permissions": []`, `"topic_permissions": {}`, "expected a list"},
			{`"x-message-ttl": 60000`, `"x-queue-type": "stream"`, `queues[1] ("billing")`},
			{`"operator_policy"`, `"shovel"`, `parameters[0] ("cap"): the component "shovel"`},
			{`"dead-letter-exchange"`, `"federation-upstream"`, "federation-upstream"},
			{shopDefinitions, federated, "A pipeline can replace"},
			{`"destination": "billing"`, `"destination": "audit"`, "no queue 'audit' in vhost 'shop'"},
			{`"x-match": "all"`, `"x-match": "most"`, "x-match"},
			{`"vhost": "/", "name": "audit"`, `"vhost": "shop", "name": "billing"`, "another one of this name"},
			{`"vhost": "/", "name"`, `"vhost": "typo", "name"`, `vhost "typo" not found`},
			{`"user": "app"`, `"user": "typo"`, "typo"},
			{shopDefinitions, `{"name": "package"}`, "no definitions"},
			{shopDefinitions, `null`, "no definitions"},
		} {
			require.ErrorContains(t, errorOf(b.importFile("", strings.Replace(shopDefinitions, c.right, c.wrong, 1))), c.message)
			require.Equal(t, before, b.exportFile(""), c.wrong)
		}
	})
}

func TestDefinitionsNeedAnAdministrator(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		token := b.addUser("ops", "allow * queue/*", "allow * topic/*")
		ops := &broker{Node: b.Node, t: t, token: token}
		require.Equal(t, errs.Forbidden, errs.CodeOf(errorOf(ops.importFile("", shopDefinitions))))

		b.setRules("ops", "allow admin management/administrator", "deny * vhost/shop/*")
		require.Equal(t, errs.Forbidden, errs.CodeOf(errorOf(ops.importFile("", shopDefinitions))))
		require.NotContains(t, b.exportFile(""), "audit")

		b.setRules("ops", "allow admin management/administrator")
		require.NoError(t, errorOf(ops.importFile("", shopDefinitions)))
		require.Contains(t, ops.exportFile(""), "audit")
	})
}

func TestDefinitionsAreImportedAtStartOnlyIfNew(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		write := func(text string) string {
			path := filepath.Join(t.TempDir(), "definitions.json")
			require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
			return path
		}
		first, second := write(shopDefinitions), write(strings.ReplaceAll(shopDefinitions, "audit", "journal"))
		c := startCluster(t, func(cfg *configs.Config) { cfg.MQ.DefinitionsFile = first })
		b := brokerOn(t, c.Nodes[0])
		require.NoError(t, errorOf(declarePassively(b.channel(), "audit")))
		time.Sleep(5 * time.Second)
		require.JSONEq(t, shopDefinitions, b.exportFile(""))
		require.NoError(t, b.admin().MQ().DeleteQueue(t.Context(), "audit"))

		// restart returns the queues that the node has imported, and deletes them.
		restart := func(n *nodes.Node, file string) (names []string) {
			n.Stop()
			n.Config.MQ.DefinitionsFile = file
			n.Start()
			time.Sleep(10 * time.Second)
			for _, q := range call(b, &api.ListQueues, &api.ListQueuesRequest{}).Queues {
				names = append(names, q.Name)
				require.NoError(t, b.admin().MQ().DeleteQueue(t.Context(), q.Name))
			}
			return names
		}
		require.Equal(t, []string{"journal"}, restart(c.Nodes[1], second))
		require.Empty(t, restart(c.Nodes[2], first))
		require.Empty(t, restart(c.Nodes[2], second))
		require.Equal(t, []string{"audit"}, restart(c.Nodes[1], first))
	})
}

func TestExportedDefinitionsKeepPasswords(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.enableAuth()
		b.wantHTTP(201, `PUT users/ann {"password":"a long passphrase","tags":"management"}`)
		b.wantJSON("GET definitions", "users.#.password_hash", `["(hidden)"]`)
		b.wantHTTP(204, "POST definitions "+b.exportFile(""))
		b.wantHTTP(200, "GET whoami", "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("ann:a long passphrase")))
	})
}

func TestImportedPoliciesLoseNoMessage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		require.NoError(t, errorOf(b.importFile("/", `{"queues": [{"name": "exempt"}, {"name": "capped"}]}`)))
		ch := b.channel()
		for _, queue := range []string{"exempt", "capped"} {
			publishBodies(t, ch, "", queue, queue, "newest")
		}
		time.Sleep(time.Second)

		var policies, queues string // more than a batch of each
		for i := range amqptable.MaxPoliciesInHost - 1 {
			policies += fmt.Sprintf(`{"name": "cap%d", "pattern": "exempt|capped", "definition": {"max-length": 1, "dead-letter-exchange": "amq.fanout"}},`, i)
		}
		for i := range 200 {
			queues += fmt.Sprintf(`{"name": "q%d"},`, i)
		}
		require.NoError(t, errorOf(b.importFile("/", `{
			"policies": [`+policies+`{"name": "keep", "pattern": "exempt", "priority": 1, "definition": {"max-length": 9}}],
			"queues": [`+queues+`{"name": "dead"}],
			"bindings": [{"source": "amq.fanout", "destination": "dead", "destination_type": "queue"}]}`)))
		time.Sleep(time.Second)
		require.Equal(t, []string{"exempt", "newest"}, drainQueue(t, ch, "exempt"))
		require.Equal(t, []string{"capped"}, drainQueue(t, ch, "dead"))
	})
}

func TestPolicyPatternsOfAHostFitTheCache(t *testing.T) {
	long := strings.Repeat("a", 4000) // 24 of these fit
	policies := func(prefix string, n int, pattern string) string {
		var list []string
		for i := range n {
			list = append(list, fmt.Sprintf(`{"name": "%s%d", "pattern": %q, "definition": {"max-length": 1}}`, prefix, i, pattern))
		}
		return strings.Join(list, ",")
	}
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		load := func(list string) error { return errorOf(b.importFile("/", `{"policies": [`+list+"]}")) }
		require.ErrorContains(t, load(policies("a", 25, long)), "over the limit of 100000")
		require.NoError(t, load(policies("a", 24, long)))
		require.NoError(t, load(policies("b", 24, long)+","+policies("a", 24, "short")))

		b.wantHTTP(204, "PUT policies/%2F/b0 "+policies("b", 1, long+"b"))
		b.wantHTTP(507, "PUT policies/%2F/a0 "+policies("a", 1, long))
		b.wantHTTP(204, "DELETE policies/%2F/b0")
		b.wantHTTP(204, "PUT policies/%2F/a0 "+policies("a", 1, long))
	})
}

func TestMigrationSparesImportedDefinitions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		token := call(b, &migration.Begin, &migration.BeginRequest{System: migration.RabbitMQ, Source: "test"}).Token
		req := &api.ImportDefinitionsRequest{
			Fence:       migration.Fence{System: migration.RabbitMQ, Token: token, Batch: 1},
			Definitions: []api.Definition{{Kind: api.QueueDefinition, Name: "kept"}, {Kind: api.QueueDefinition, Name: "removed"}},
		}
		call(b, &api.ImportDefinitions, req)
		require.NoError(t, errorOf(b.importFile("/", `{"queues": [{"name": "kept", "durable": false}]}`)))

		req.Fence.Batch, req.Remove = 2, true
		call(b, &api.ImportDefinitions, req)
		require.Contains(t, b.exportFile("/"), "kept")
		require.NotContains(t, b.exportFile("/"), "removed")
	})
}
