package portal_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	namingapi "nekoq/naming/api"
	"nekoq/portal/portaltest"
)

// One known state has the same figures in the API, in /metrics and on the pages, and each problem leads to its fix.
func TestOverviewFigures(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	registerEveryKindOfService(t, server)

	for _, key := range []string{"a", "b", "c"} {
		server.Do("PUT", "/v1/warehouse/kv/"+key, "1")
	}
	server.Do("DELETE", "/v1/warehouse/kv/c", "")
	server.Do("PUT", "/v1/warehouse/locks/not-a-key", `{"holder": "a", "ttl": "1h"}`)
	server.Do("POST", "/v1/numgen/generators/orders/ids?count=7", "")
	metrics := server.Do("GET", "/metrics", "")
	require.Contains(t, metrics, "nekoq_warehouse_keys 2\n")
	require.Regexp(t, `nekoq_numgen_ids_total\S+ 7\n`, metrics)

	bindQueue(server, "mail")
	server.Do("POST", "/v1/mq/topics/orders/messages", `{"messages": [{"key": "order.created", "text": "a"}]}`)
	server.Do("POST", "/v1/mq/queues/mail/receipts/reject", `{"receipts": ["`+receive(t, server, "mail")+`"], "reason": "no address"}`)

	page := server.Open("/portal/")
	for _, text := range []string{
		"6 issues need attention", "2 keys", "7 instances, 2 healthy", "5 services have no healthy instance",
		"Service empty has no instances.", "Service draining has no usable instance", "The queue mail has 1 dead letter.",
	} {
		page.WaitText(text)
	}
	page.Click("Inspect the dead letters, then redrive or delete them")
	page.WaitText("no address")

	page.Click("Services")
	page.WaitText("5 services have no healthy instance")
	page.WaitText("1 of 2 (1 offline)")

	page.Go("/portal/services/empty?show=settings")
	page.Click("Delete the definition …")
	page.Fill("Type empty to confirm", "empty")
	page.Click("Delete")
	page.WaitText("4 services have no healthy instance")

	require.Equal(t, "in 43 hr.", portaltest.Eval[string](page, `import('/portal/ui/text.js').then(({ago}) => ago(Date.now() + 43.5 * 3600e3))`))
}

func registerEveryKindOfService(t *testing.T, server *portaltest.Server) {
	for _, fields := range []string{
		`"service": "disabled", "id": "a", "disabled": true`,
		`"service": "draining", "id": "a"`,
		`"service": "offline", "id": "a", "persistent": true`,
		`"service": "weightless", "id": "a", "weight": 0, "persistent": true`,
		`"service": "half", "id": "a"`,
		`"service": "half", "id": "b", "weight": 0`,
		`"service": "shadowed", "id": "a"`,
		`"service": "shadowed", "id": "a", "persistent": true`,
	} {
		server.Do("POST", "/v1/naming/instances", `{"forever": true, "instances": [{"addresses": ["127.0.0.1"], "port": 80, `+fields+`}]}`)
	}
	server.Do("PUT", "/v1/naming/services/draining/instances/a/edit", `{"drain": true}`)
	server.Do("PUT", "/v1/naming/services/offline/instances/a/edit", `{"offline": true}`)
	server.Do("PUT", "/v1/naming/services/empty", `{"owner": "ann"}`)

	var list namingapi.ServiceList
	require.NoError(t, json.Unmarshal([]byte(server.Do("GET", "/v1/naming/services", "")), &list))
	type counts struct{ instances, healthy, offline int }
	got := map[string]counts{}
	for _, s := range list.Services {
		got[s.Name] = counts{s.Instances, s.Healthy, s.Offline}
	}
	require.Equal(t, map[string]counts{
		"disabled": {1, 0, 1}, "draining": {1, 0, 1}, "offline": {1, 0, 1}, "weightless": {1, 0, 1},
		"half": {2, 1, 1}, "shadowed": {1, 1, 0}, "empty": {},
	}, got)
}
