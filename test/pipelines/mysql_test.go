package pipelines_test

import (
	"context"
	"fmt"
	"reflect"
	"testing"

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
}
