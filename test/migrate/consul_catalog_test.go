package migrate_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	consulapi "github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

func (c consulClient) catalogEntries(service string) []*consulapi.ServiceEntry {
	c.t.Helper()
	entries, _, err := c.API.Health().Service(service, "", false, nil)
	require.NoError(c.t, err)
	return entries
}

// waitCatalogStatus waits until the instances of a service have these statuses.
func (c consulClient) waitCatalogStatus(service string, want ...string) {
	c.t.Helper()
	wait.For(c.t, fmt.Sprint(service, " is ", want), func() bool {
		return slices.EqualFunc(c.catalogEntries(service), want, func(e *consulapi.ServiceEntry, status string) bool {
			return e.Checks.AggregatedStatus() == status
		})
	})
}

func TestConsulCatalogMoves(t *testing.T) {
	t.Parallel()
	source := startConsul(t, map[string]any{"node_meta": map[string]string{"rack": "7"}})
	n, url := consulTarget(t)
	copied := connectConsul(t, url, "")

	largeMeta := map[string]string{}
	for i := range 40 {
		largeMeta[fmt.Sprint("k", i)] = strings.Repeat("x", 500)
	}
	meta, err := json.Marshal(largeMeta)
	require.NoError(t, err)

	source.write("agent/check/register", `{"Name":"disk","TTL":"1h","Status":"passing"}`)
	for _, service := range []string{
		`{"Name":"a b"}`, `{"Name":"mesh","Connect":{"Native":true}}`, `{"Name":"large","Meta":` + string(meta) + `}`, `{"Name":"own","Port":1}`,
		`{"Name":"web","Port":80,"Tags":["a"],"Meta":{"k":"v"},"Weights":{"Passing":5,"Warning":2},"Check":{"TTL":"1h","Status":"passing"}}`, `{"Name":"resting"}`,
	} {
		source.write("agent/service/register", service)
	}
	require.NoError(t, source.API.Agent().EnableServiceMaintenance("resting", "upgrade"))
	source.write("catalog/register", `{"Node":"empty","Address":"192.0.2.2"}`)
	source.write("catalog/register", `{"Node":"RDS","Address":"db.example","NodeMeta":{"a":"b"},"Service":{"Service":"db"},
		"Checks":[{"Name":"ping","Status":"warning"},{"Name":"tcp","ServiceID":"db","Status":"passing","Definition":{"TCP":"db.example:1","Interval":"5s"}}]}`)
	source.waitCatalogStatus("resting", "maintenance")
	copied.write("agent/service/register", `{"Name":"own","Port":2}`)
	requireOnlyOwn := func() {
		services, _, err := copied.API.Catalog().Services(nil)
		require.NoError(t, err)
		require.Equal(t, []string{"own"}, slices.Collect(maps.Keys(services)))
		require.Equal(t, 2, copied.catalogEntries("own")[0].Service.Port)
	}

	report := n.migrate(0, "consul", source.URL, "--dry-run")
	for _, text := range []string{"consul-1/disk", "a b", "mesh/mesh@consul-1", "named 127-0-0-1", "TTL checks of 1 h", "already registered", "large/large@"} {
		require.Contains(t, report, text)
	}
	requireOnlyOwn()

	require.Contains(t, n.migrate(0, "consul", source.URL), "naming.max_metadata_bytes")
	web, want := copied.catalogEntries("web")[0], source.catalogEntries("web")[0].Service
	require.Equal(t, []any{want.Port, want.Tags, want.Meta, want.Weights}, []any{web.Service.Port, web.Service.Tags, web.Service.Meta, web.Service.Weights})
	require.Equal(t, "7", web.Node.Meta["rack"])
	db := copied.catalogEntries("db")[0]
	require.Equal(t, []string{"RDS", "warning", "db.example:1"}, []string{db.Node.Node, db.Checks.AggregatedStatus(), db.Checks[1].Definition.TCP})
	copied.waitCatalogStatus("resting", "maintenance")
	nodes, _, err := copied.API.Catalog().Nodes(nil)
	require.NoError(t, err)
	require.Len(t, nodes, 3)

	// Changes are found by a comparison, and then followed.
	require.NoError(t, source.API.Agent().ServiceDeregister("large"))
	require.NoError(t, source.API.Agent().UpdateTTL("service:web", "slow", "warning"))
	source.write("catalog/deregister", `{"Node":"RDS"}`)
	source.waitCatalogStatus("web", "warning")
	require.Regexp(t, `(?s)web/web@127-0-0-1.*is warning only in Consul.*db/db@rds`, n.migrate(4, "consul", source.URL, "--verify"))

	follow := n.start("consul", source.URL, "--follow")
	copied.waitCatalogStatus("web", "warning")
	copied.waitCatalogStatus("db")
	require.NoError(t, source.API.Agent().UpdateTTL("disk", "full", "critical"))
	copied.waitCatalogStatus("web", "critical")
	require.NoError(t, source.API.Agent().EnableNodeMaintenance("reboot"))
	copied.waitCatalogStatus("web", "maintenance")
	follow.Kill()
	n.migrate(0, "consul", source.URL)
	n.migrate(0, "consul", source.URL, "--verify")

	n.migrate(0, "consul", source.URL, "--abort")
	requireOnlyOwn()

	// A later migration must not take the instances of a finished one for its own.
	cutOver := n.start("consul", source.URL, "--cut-over", "--allow-partial")
	n.waitPhase("consul", "open")
	cutOver.Kill()
	n.migrate(0, "forget", "consul")
	require.Contains(t, n.migrate(4, "consul", source.URL), "from an earlier migration")
}

func TestConsulCopiesThatClientsUseStay(t *testing.T) {
	t.Parallel()
	source := startConsul(t, map[string]any{})
	n, url := consulTarget(t)
	copied := connectConsul(t, url, "")
	services := []string{"renewed", "amended", "unused"}
	for _, name := range services {
		source.write("agent/service/register", `{"Name":"`+name+`","Check":{"TTL":"1h","Status":"passing"}}`)
		source.waitCatalogStatus(name, "passing")
	}
	source.write("catalog/register", `{"Node":"rds","Address":"db.example","Service":{"Service":"db"}}`)
	n.migrate(0, "consul", source.URL)

	require.NoError(t, copied.API.Agent().UpdateTTL("service:renewed", "", "warning"))
	copied.write("agent/check/register", `{"Name":"disk","ServiceID":"amended","TTL":"1h","Status":"warning"}`)
	copied.write("catalog/register", `{"Node":"rds","Address":"db.example","Check":{"Name":"lag","ServiceID":"db","Status":"warning"}}`)
	for _, name := range services {
		require.NoError(t, source.API.Agent().ServiceDeregister(name))
		source.waitCatalogStatus(name)
	}
	source.write("catalog/deregister", `{"Node":"rds"}`)

	n.migrate(0, "consul", source.URL)
	require.Empty(t, copied.catalogEntries("unused"))
	for _, name := range []string{"renewed", "amended", "db"} {
		require.Len(t, copied.catalogEntries(name), 1, name)
		copied.waitCatalogStatus(name, "warning")
	}
	n.migrate(0, "consul", source.URL, "--verify")
}
