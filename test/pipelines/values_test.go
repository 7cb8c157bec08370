package pipelines_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/pipelinestest"
)

func TestValuesKeepTheirTypesThroughAQueue(t *testing.T) {
	t.Parallel()
	from, to := pipelinestest.MariaDBDatabase(t), pipelinestest.PostgresDatabase(t)
	pipelinestest.MariaDBExec(t, from, `CREATE TABLE t (id INT PRIMARY KEY, flags BIT(8), raw BLOB, word TEXT, a JSON, b JSON, c JSON);
		INSERT INTO t VALUES (1, 10, 'abc', 'abcd', 'null', NULL, ' {"a": 1,\n"a": "<"} ')`)
	pipelinestest.PostgresExec(t, to, "CREATE TABLE t (id int PRIMARY KEY, flags varbit, raw text, word bytea, a jsonb, b jsonb, c json)")

	c := startLocalSwitch(t)
	c.startRuntime()
	c.declareAll("changes")
	c.apply("{name: out, mode: copy, source: {mysql: {url: %q, tables: [t]}}, sink: {topic: changes}}", from)
	c.apply("{name: in, source: {queue: changes}, sink: {postgres: {url: %q, table: t}}}", to)
	c.awaitRead("in", 1)

	want := [][]string{{"1", "00001010", "abc", `\x61626364`, "null", "NULL", " {\"a\": 1,\n\"a\": \"<\"} "}}
	require.Equal(t, want, pipelinestest.PostgresExec(t, to, "SELECT * FROM t"))
}

func TestVerifyComparesWhatThePipelineCovers(t *testing.T) {
	t.Parallel()
	from, to := pipelinestest.PostgresDatabase(t), pipelinestest.PostgresDatabase(t)
	const create = "CREATE TABLE t_full (id int PRIMARY KEY, body text, secret text DEFAULT 'a'); CREATE TABLE t_empty (id int PRIMARY KEY);"
	pipelinestest.PostgresExec(t, from, create+"CREATE TABLE t_unused (id int PRIMARY KEY); INSERT INTO t_full VALUES (1, '', 'b')")
	pipelinestest.PostgresExec(t, to, create+"CREATE TABLE child () INHERITS (t_full); INSERT INTO child VALUES (5)")

	c := startLocalSwitch(t)
	c.startRuntime()
	c.apply(`{name: p, mode: copy, sink: {postgres: {url: %q}},
  source: {postgres: {url: %q, tables: ["t_*"], exclude_columns: [t_full.secret]}}}`, to, from)
	c.awaitRead("p", 1)
	c.MustNekoq("pipeline", "verify", "p")

	pipelinestest.PostgresExec(t, from, "INSERT INTO t_full VALUES (2, repeat('x', 9 << 20))")
	pipelinestest.PostgresExec(t, to, "INSERT INTO t_empty VALUES (7)")
	output, code := c.Nekoq("pipeline", "verify", "p")
	require.Equal(t, 1, code, output)
	require.Contains(t, output, "public.t_empty/7")
	require.Contains(t, output, `subject "2"`)
}

func TestVerifyFindsRowsThatShareAKeyInTheTarget(t *testing.T) {
	t.Parallel()
	from, to := pipelinestest.PostgresDatabase(t), pipelinestest.PostgresDatabase(t)
	pipelinestest.PostgresExec(t, from, "CREATE TABLE t (id text PRIMARY KEY); INSERT INTO t VALUES ('10.0.0.1'), ('10.0.0.1/32')")
	pipelinestest.PostgresExec(t, to, "CREATE TABLE t (id inet PRIMARY KEY)")

	c := startLocalSwitch(t)
	c.startRuntime()
	c.apply("{name: p, accept: [different_key], mode: copy, source: {postgres: {url: %q, tables: [t]}}, sink: {postgres: {url: %q}}}",
		from, to)
	c.awaitRead("p", 2)
	output, code := c.Nekoq("pipeline", "verify", "p")
	require.Equal(t, 1, code, output)
	require.Regexp(t, `different +public.t/10.0.0.1`, output)
}
