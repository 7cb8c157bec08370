package pipelines_test

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinestest"
)

func TestMySQLTableIsReplicatedAndVerified(t *testing.T) {
	t.Parallel()
	from, to := pipelinestest.MariaDBDatabase(t), pipelinestest.MariaDBDatabase(t)
	const create = "CREATE TABLE orders (id BIGINT UNSIGNED PRIMARY KEY, amount DECIMAL(20,2), note JSON)"
	pipelinestest.MariaDBExec(t, from, create+`; INSERT INTO orders VALUES (1, 0.10, '[1]'), (2, 5, NULL)`)
	pipelinestest.MariaDBExec(t, to, create)

	c := startLocalSwitch(t)
	c.startRuntime()
	c.apply("name: orders\nsource: {mysql: {url: %q, tables: [orders]}}\nsink: {mysql: {url: %q}}\n", from, to)
	c.awaitRead("orders", 2)

	want := pipelinestest.MariaDBExec(t, from, `UPDATE orders SET id = 18446744073709551615 WHERE id = 1; DELETE FROM orders WHERE id = 2;
		INSERT INTO orders VALUES (3, 123456789012345678.99, '{"a":1}'); SELECT * FROM orders`)
	c.Eventually("the tables are equal", func(context.Context) error {
		got, err := pipelinestest.MariaDBQuery(to, "SELECT * FROM orders")
		if err == nil && !reflect.DeepEqual(got, want) {
			err = fmt.Errorf("got %v, want %v", got, want)
		}
		return err
	})
	c.MustNekoq("pipeline", "check", "orders")
	c.MustNekoq("pipeline", "verify", "orders")

	pipelinestest.MariaDBExec(t, to, "ALTER TABLE orders DROP PRIMARY KEY, ADD PRIMARY KEY (amount)")
	if output, code := c.Nekoq("pipeline", "check", "orders"); code != 1 || !strings.Contains(output, api.AcceptDifferentKey) {
		t.Fatalf("check ended with %d for another key: %s", code, output)
	}
}

func TestRestoredTargetOfAQueueFailsUntilItIsCurrent(t *testing.T) {
	t.Parallel()
	to := pipelinestest.MariaDBDatabase(t)
	pipelinestest.MariaDBExec(t, to, "CREATE TABLE t (n INT PRIMARY KEY)")
	c := startLocalSwitch(t)
	c.startRuntime()
	c.declareAll("in")
	c.apply("name: p\nsource: {queue: in}\nsink: {mysql: {url: %q, table: t}}\n", to)
	for n := 1; n <= 2; n++ {
		c.publish("in", numbered(n, n)...)
		c.awaitRead("p", n)
		pipelinestest.MariaDBExec(t, to, fmt.Sprintf("CREATE TABLE backup%d SELECT * FROM nekoq_positions", n))
	}

	pipelinestest.MariaDBExec(t, to, "REPLACE nekoq_positions SELECT * FROM backup1")
	c.publish("in", numbered(3, 3)...)
	c.await("p", "names the way out", func(p *api.Pipeline) bool { return p.State == api.Failed && strings.Contains(p.Reason, "reset") })

	pipelinestest.MariaDBExec(t, to, "REPLACE nekoq_positions SELECT * FROM backup2")
	c.MustNekoq("pipeline", "restart", "p")
	c.awaitRead("p", 3)
}
