package pipelines_test

import (
	"testing"

	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinestest"
)

func TestSchemaRepairsAPipelineWithoutTargetTables(t *testing.T) {
	t.Parallel()
	from, to := pipelinestest.PostgresDatabase(t), pipelinestest.MariaDBDatabase(t)
	pipelinestest.PostgresExec(t, from, "CREATE TABLE orders (id int PRIMARY KEY, \"a\tb\" text); INSERT INTO orders VALUES (1, 'a')")

	c := startLocalSwitch(t)
	c.startRuntime()
	c.apply("name: orders\nsource: {postgres: {url: %q, tables: [orders]}}\nsink: {mysql: {url: %q}}\n", from, to)
	c.awaitState("orders", api.Failed)

	pipelinestest.MariaDBExec(t, to, c.MustNekoq("pipeline", "schema", "orders"))
	c.awaitRead("orders", 1)
	c.MustNekoq("pipeline", "verify", "orders")
}
