package pipelines_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinestest"
)

func TestSourceKeyThatGetsStricterStopsThePipeline(t *testing.T) {
	t.Parallel()
	for kind, db := range map[string]struct {
		create        func(testing.TB) string
		exec          func(testing.TB, string, string) [][]string
		table, strict string
	}{
		"mysql": {
			pipelinestest.MariaDBDatabase, pipelinestest.MariaDBExec,
			"CREATE TABLE t (id varchar(9) COLLATE utf8mb4_general_ci PRIMARY KEY)",
			"ALTER TABLE t MODIFY id varchar(9) COLLATE utf8mb4_bin",
		},
		"postgres": {
			pipelinestest.PostgresDatabase, pipelinestest.PostgresExec,
			`CREATE COLLATION ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
			CREATE TABLE t (id text COLLATE ci PRIMARY KEY)`,
			`ALTER TABLE t ALTER id TYPE text COLLATE "C"`,
		},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			from, to := db.create(t), db.create(t)
			db.exec(t, from, db.table+"; INSERT INTO t VALUES ('a')")
			db.exec(t, to, db.table)

			c := startLocalSwitch(t)
			c.startRuntime()
			c.apply("{name: p, source: {%s: {url: %q, tables: [t]}}, sink: {%[1]s: {url: %[3]q}}}", kind, from, to)
			c.awaitRead("p", 1)
			db.exec(t, from, "INSERT INTO t VALUES ('b')")
			c.awaitRead("p", 2)

			db.exec(t, from, db.strict)
			db.exec(t, from, "INSERT INTO t VALUES ('A')")
			require.Contains(t, c.awaitState("p", api.Failed).Reason, api.AcceptDifferentKey)

			// Each write of the next attempt reports an error.
			reported := map[int64]bool{}
			c.await("p", "has tried again", func(p *api.Pipeline) bool {
				require.Equal(t, api.Failed, p.State)
				reported[p.LastErrorAt.UnixNano()] = true
				return len(reported) > 2
			})

			db.exec(t, to, db.strict)
			c.awaitRead("p", 3)
			c.awaitState("p", api.Running)
			require.Len(t, db.exec(t, to, "SELECT * FROM t"), 3)
		})
	}
}

func TestKeysThatMergeAfterAStepStopThePipeline(t *testing.T) {
	t.Parallel()
	from, to := pipelinestest.PostgresDatabase(t), pipelinestest.PostgresDatabase(t)
	pipelinestest.PostgresExec(t, from, "CREATE TABLE t (id text PRIMARY KEY); INSERT INTO t VALUES ('a'), ('A')")
	pipelinestest.PostgresExec(t, to, "CREATE EXTENSION citext; CREATE TABLE u (name citext PRIMARY KEY)")

	c := startLocalSwitch(t)
	c.startRuntime()
	c.apply(`{name: p, source: {postgres: {url: %q, tables: [t]}}, steps: [{template: {name: $.data.key.id}}],
		sink: {postgres: {url: %q, table: u}}}`, from, to)
	require.Contains(t, c.awaitState("p", api.Failed).Reason, api.AcceptDifferentKey)
}
