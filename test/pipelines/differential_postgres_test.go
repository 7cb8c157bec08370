package pipelines_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

// startPostgresEngine starts a server whose defaults for printing values are unusual, as the connectors must not rely on them.
func startPostgresEngine(t *testing.T, newest bool) engine {
	server := pipelinestest.NewPostgres(t, pipelinestest.PostgresOptions{Newest: newest, Settings: []string{
		"timezone=Asia/Kathmandu", "datestyle=SQL,DMY", "intervalstyle=sql_standard", "extra_float_digits=0", "bytea_output=escape",
		"wal_retrieve_retry_interval=100ms", "max_wal_size=64MB", "jit=off",
	}})
	types := parseTypes(t, "testdata/postgres-types.txt")

	return func(t *testing.T) databases {
		exec := pipelinestest.PostgresExec
		source, reference, target := postgresDatabase(t, server), postgresDatabase(t, server), postgresDatabase(t, server)
		exec(t, target, "CREATE EXTENSION dblink")

		// A subscription cannot create its slot on its own server.
		slot := databaseName(reference)
		exec(t, source, "CREATE PUBLICATION everything FOR ALL TABLES")
		exec(t, source, "SELECT pg_create_logical_replication_slot('"+slot+"', 'pgoutput')")
		exec(t, reference, fmt.Sprintf(`CREATE SUBSCRIPTION reference CONNECTION '%s' PUBLICATION everything
			WITH (create_slot = false, slot_name = %s, streaming = off, disable_on_error)`, source, slot))
		t.Cleanup(func() { exec(t, reference, "DROP SUBSCRIPTION reference") })

		subscriber := postgresSession(t, reference)
		onReference := func(sql string) int {
			rows, err := subscriber(sql)
			require.NoError(t, err, sql)
			return rows
		}
		return databases{
			dialect: postgresDialect{types}, connector: "postgres", source: source, reference: reference, target: target,
			disableForeignKeys: "SET session_replication_role = replica",
			connect:            func(url string) session { return postgresSession(t, url) },
			alterReference: func(sql string) {
				onReference(sql)
				onReference("ALTER SUBSCRIPTION reference REFRESH PUBLICATION WITH (copy_data = false)")
			},
			checkReplication: func() {
				require.Zero(t, onReference("SELECT subname FROM pg_subscription WHERE NOT subenabled"), "the subscription failed")
			},
			differences: func(of *table) [][]string { return postgresDifferences(t, reference, target, of) },
		}
	}
}

// postgresDatabase creates a database that is dropped with its slots when the test ends, so that a soak does not fill the disk.
func postgresDatabase(t *testing.T, server *pipelinestest.Postgres) string {
	url := server.Database(t)
	t.Cleanup(func() {
		wait.NoError(t, "the database is dropped", func() error {
			_, err := pipelinestest.PostgresQuery(server.URL("postgres"), "DROP DATABASE "+databaseName(url)+" WITH (FORCE)")
			return err
		})
	})
	return url
}

func postgresSession(t *testing.T, url string) session {
	conn, err := pgconn.Connect(t.Context(), url+"&statement_timeout="+fmt.Sprint(wait.Timeout.Milliseconds()))
	require.NoError(t, err)
	ctx := context.WithoutCancel(t.Context())
	t.Cleanup(func() { _ = conn.Close(ctx) })

	return func(sql string) (int, error) {
		// An error would abort the whole transaction.
		verb, _, _ := strings.Cut(sql, " ")
		guarded := conn.TxStatus() == 'T' && slices.Contains([]string{"INSERT", "UPDATE", "DELETE", "WITH"}, verb)
		if guarded {
			sql = "SAVEPOINT guard; " + sql + "; RELEASE guard"
		}

		results, err := conn.Exec(ctx, sql).ReadAll()
		var failure *pgconn.PgError
		const deadlock = "40P01" // TRUNCATE locks its tables one by one, and so does whoever reads them meanwhile
		if verb == "TRUNCATE" && conn.TxStatus() == 'I' && errors.As(err, &failure) && failure.Code == deadlock {
			results, err = conn.Exec(ctx, sql).ReadAll()
		}
		switch {
		case err == nil:
			return len(results[0].Rows), nil
		case !errors.As(err, &failure) || !strings.HasPrefix(failure.Code, integrityViolationClass):
			return 0, err
		case guarded:
			return 0, cmp.Or(conn.Exec(ctx, "ROLLBACK TO guard; RELEASE guard").Close(), errRejected)
		}
		return 0, errRejected
	}
}

// postgresDifferences compares the text of each value, and the partition or inheriting table that has its row.
func postgresDifferences(t *testing.T, reference, target string, of *table) [][]string {
	const exactFloats = "SET extra_float_digits = 3; "
	rows := fmt.Sprintf(`SELECT tableoid::regclass || ROW(%s)::text AS key, hstore(t) AS cells FROM %s t`,
		strings.Join(namesWithID(of.key), ", "), of.name)

	return pipelinestest.PostgresExec(t, target, exactFloats+fmt.Sprintf(`
		SELECT copy, differing.key, cell.key, quote_nullable(cell.value)
		FROM ((%s) target FULL JOIN dblink('%s', $sql$%s$sql$) reference (key text, expected hstore) USING (key)) differing,
			LATERAL (VALUES ('reference', expected - coalesce(cells, '')), ('target', cells - coalesce(expected, ''))) own (copy, rest),
			each(rest) cell
		WHERE cells IS DISTINCT FROM expected ORDER BY 2, 3, 1 LIMIT %d`, rows, reference, exactFloats+rows, maxShownDifferences))
}

const postgresPrelude = `CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE SCHEMA "Other Schema";
CREATE TYPE mood AS ENUM ('sad', '', 'it''s ok', '1'); CREATE TYPE pair AS (amount numeric, label text);
CREATE DOMAIN price AS numeric(8,2) CHECK (VALUE >= 0); CREATE DOMAIN document AS jsonb;
CREATE DOMAIN blob AS bytea; CREATE DOMAIN numbers AS integer[]`

type postgresDialect struct{ columnTypes []columnType }

func (d postgresDialect) types() []columnType { return d.columnTypes }

func (postgresDialect) quote(name string) string {
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// largeText does not compress, so PostgreSQL stores it out of line (TOAST).
func (postgresDialect) largeText(salt, bytes int) string {
	return fmt.Sprintf("(SELECT string_agg(md5(n || '-%d'), '') FROM generate_series(1, %d) n)", salt, bytes/32)
}

func (postgresDialect) schema(g *generator) []string {
	related := g.newForeignKey()
	plain, quoted := g.newTable("plain", 1), g.newTable(`"Other Schema"."Quoted ""é"""`, 2)
	parted, parent, child := g.newTable("parted", g.IntN(2)), g.newTable("parent", 0), g.newTable("child", 0)
	child.family, child.columns = parent.family, slices.Concat(parent.columns, child.columns[:2])
	links := g.newTable("links", 2)
	parted.partitioned, links.columns = true, nil

	statements := slices.Concat([]string{postgresPrelude}, related, []string{
		g.createTable(plain, "serial bigint GENERATED ALWAYS AS IDENTITY",
			"created timestamptz DEFAULT clock_timestamp()", "widened smallint DEFAULT 7"),
		g.createTable(quoted, "doubled bigint GENERATED ALWAYS AS (id * 2::bigint) STORED"),
		g.createTable(links), g.createTable(parent), g.createTable(child) + " INHERITS (parent)",
		g.createTable(parted) + " PARTITION BY RANGE (id)",
		"CREATE TABLE parted_low PARTITION OF parted FOR VALUES FROM (MINVALUE) TO (5)",
		"CREATE TABLE parted_high PARTITION OF parted FOR VALUES FROM (100) TO (MAXVALUE) PARTITION BY HASH (id)",
		"CREATE TABLE parted_high_0 PARTITION OF parted_high FOR VALUES WITH (MODULUS 2, REMAINDER 0)",
		"CREATE TABLE parted_high_1 PARTITION OF parted_high FOR VALUES WITH (MODULUS 2, REMAINDER 1)",
		// This partition has its columns in another order. A migration adds the one for the ids from 12.
		"CREATE TABLE parted_middle (" + g.columnDefinitions(parted) + ")",
		"ALTER TABLE parted ATTACH PARTITION parted_middle FOR VALUES FROM (5) TO (12)",
	})

	for _, t := range g.tables {
		// PostgreSQL 18 refuses to update a published table with this identity and a generated column.
		if t != quoted && g.oneIn(3) {
			statements = append(statements, "ALTER TABLE "+t.name+" REPLICA IDENTITY FULL")
			if t == parted {
				for _, partition := range []string{"low", "middle", "high", "high_0", "high_1"} {
					statements = append(statements, "ALTER TABLE parted_"+partition+" REPLICA IDENTITY FULL")
				}
			}
		}
	}
	return statements
}

func (postgresDialect) write(g *generator, t *table) string {
	id := g.IntN(hotIDs)
	switch g.IntN(4) {
	case 0:
		return fmt.Sprintf("DELETE FROM ONLY %s WHERE id = %d", t.name, id)
	case 1:
		return fmt.Sprintf("UPDATE ONLY %s SET %s WHERE id = %d", t.name, g.assignments(t.columns, true), id)
	case 2:
		return fmt.Sprintf("WITH moved AS (DELETE FROM %s WHERE id = %d RETURNING *) INSERT INTO %[1]s (%[3]s) SELECT %[3]s FROM moved",
			t.name, id, strings.Join(namesWithID(slices.Concat(t.key, t.columns)), ", "))
	default:
		return fmt.Sprintf("%s ON CONFLICT (%s) DO UPDATE SET id = excluded.id",
			g.insert(t, id, 3), strings.Join(namesWithID(t.key), ", "))
	}
}

func (postgresDialect) truncate(g *generator, t *table) []string {
	only := ""
	if !t.partitioned {
		only = pick(g, "", "ONLY ")
	}
	return []string{"BEGIN", g.write(t), "TRUNCATE " + only + t.name + pick(g, "", " RESTART IDENTITY") + " CASCADE", g.outcome()}
}

func (postgresDialect) migration(g *generator) string {
	return pick(g,
		"CREATE TABLE IF NOT EXISTS parted_new PARTITION OF parted FOR VALUES FROM (12) TO (100); "+
			"ALTER TABLE parted_new REPLICA IDENTITY FULL",
		"ALTER TABLE plain ALTER widened TYPE bigint, ALTER widened SET DEFAULT 9007199254740993",
		"ALTER TABLE "+pick(g, "plain", "owners", "child")+" REPLICA IDENTITY "+pick(g, "FULL", "DEFAULT"),
		fmt.Sprintf("ALTER TABLE %s ADD filled%d text NOT NULL DEFAULT 'a'", pick(g, g.tables...).name, g.next()),
		// The source would report the rewrite of an emptied partition as a truncation.
		"VACUUM FULL "+pick(g, "plain", "owners", "parent", "links"),
	)
}

func (postgresDialect) twoPhase(name string, body []string, outcome string) (prepare []string, finish string) {
	return slices.Concat([]string{"BEGIN"}, body, []string{"PREPARE TRANSACTION '" + name + "'"}), outcome + " PREPARED '" + name + "'"
}
