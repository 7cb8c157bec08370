package postgres

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/pipelinestest"
)

func TestConnectFixesSessionSettings(t *testing.T) {
	url := pipelinestest.PostgresDatabase(t)
	name := pipelinestest.PostgresExec(t, url, "SELECT current_database()")[0][0]
	for _, setting := range []string{"TimeZone = 'Asia/Tokyo'", "DateStyle = 'German'", "bytea_output = escape", "extra_float_digits = -5"} {
		pipelinestest.PostgresExec(t, url, "ALTER DATABASE "+name+" SET "+setting)
	}

	dials := 0
	env := connector.Env{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		dials++
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	conn, err := connect(t.Context(), env, endpoint{url: url}, false)
	require.NoError(t, err)
	defer disconnect(conn)

	rows, err := query(t.Context(), conn, "SELECT '2026-01-02 03:00+01'::timestamptz, 'a'::bytea, 0.1::float8 + 0.2, $1::text IS NULL", "")
	require.NoError(t, err)
	require.Equal(t, [][]string{{"2026-01-02 02:00:00+00", `\x61`, "0.30000000000000004", "f"}}, rows)
	require.Equal(t, 1, dials)
}

const timeoutsSQL = `SELECT string_agg(setting, ' ') FROM pg_settings
	WHERE name IN ('statement_timeout', 'transaction_timeout', 'idle_session_timeout')`

// setTimeouts gives a database of PostgreSQL 17 or later the timeouts of timeoutsSQL.
func setTimeouts(t *testing.T, url string) {
	name := pipelinestest.PostgresExec(t, url, "SELECT current_database()")[0][0]
	pipelinestest.PostgresExec(t, url, fmt.Sprintf(`ALTER DATABASE %s SET statement_timeout = '10min';
		ALTER DATABASE %[1]s SET transaction_timeout = '10min'; ALTER ROLE postgres IN DATABASE %[1]s SET idle_session_timeout = '10min'`, name))
}

func TestConnectLiftsTimeouts(t *testing.T) {
	url := pipelinestest.NewestPostgresDatabase(t)
	setTimeouts(t, url)
	timeouts := func(url string, replication bool) string {
		conn, err := connect(t.Context(), connector.Env{Dial: new(net.Dialer).DialContext}, endpoint{url: url}, replication)
		require.NoError(t, err)
		defer disconnect(conn)
		values, err := lastValue(t.Context(), conn, timeoutsSQL)
		require.NoError(t, err)
		return values
	}

	require.Equal(t, "0 0 0", timeouts(url, false))
	require.Equal(t, "0 0 0", timeouts(url, true))
	pool := pipelinestest.PgBouncer(t, url, "pool_mode=transaction", "default_pool_size=1")
	require.Equal(t, "600000 600000 600000", timeouts(pool, false), "a pool's session belongs to its other clients too")
}

func TestSinkLiftsTimeoutsBehindAPool(t *testing.T) {
	f := newSinkFixture(t, "t", "")
	f.url = pipelinestest.NewestPostgresDatabase(t)
	setTimeouts(t, f.url)
	f.sql("CREATE FUNCTION timeouts() RETURNS text RETURN (" + timeoutsSQL + "); CREATE TABLE t (id int PRIMARY KEY, seen text DEFAULT timeouts())")
	pool := pipelinestest.PgBouncer(t, f.url, "pool_mode=transaction", "default_pool_size=1")
	f.env.Task.Spec.Sink.Postgres.URL.Value = pool

	require.NoError(t, f.write(plainRecord(`{"id":1}`)))
	require.Equal(t, "1,0 0 0", f.sql("TABLE t"))
	require.Equal(t, "600000 600000 600000", pipelinestest.PostgresExec(t, pool, timeoutsSQL)[0][0])
}

// A WAL sender decodes each transaction inside one of its own, which lasts as long as the sink takes.
func TestSourceOutlastsTransactionTimeout(t *testing.T) {
	t.Parallel()
	f := sourceFixtureAt(t, pipelinestest.NewestPostgresDatabase(t), api.ModeFollow, itemsTable, "items")
	role := f.asRole()
	f.exec("ALTER ROLE " + role + " SUPERUSER; ALTER ROLE " + role + " SET transaction_timeout = '1s'")
	f.start()

	// More than the sockets hold, so that the server blocks.
	f.exec("INSERT INTO items SELECT g, repeat('x', 1 << 19) FROM generate_series(1, 64) g")
	read := len(f.take(1))
	f.await("SELECT now() > '" + f.value("SELECT now()") + "'::timestamptz + '1.5s'")
	require.Len(t, f.take(64-read), 64-read)
}

func TestURLIgnoresTheRuntimesEnvironment(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"PGPASSFILE": "*:*:*:*:runtime", "PGSERVICEFILE": "[own]\npassword=runtime\noptions=-c role=runtime\n"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
		t.Setenv(name, filepath.Join(dir, name))
	}
	t.Setenv("PGSERVICE", "own")
	for _, name := range []string{
		"PGHOST", "PGPORT", "PGDATABASE", "PGUSER", "PGPASSWORD", "PGAPPNAME", "PGCONNECT_TIMEOUT", "PGSSLMODE", "PGSSLKEY", "PGSSLCERT",
		"PGSSLCERTMODE", "PGSSLROOTCERT", "PGSSLNEGOTIATION", "PGTARGETSESSIONATTRS", "PGTZ", "PGOPTIONS", "PGCHANNELBINDING", "PGREQUIREAUTH",
	} {
		t.Setenv(name, "runtime")
	}

	config, err := parseURL("postgresql://app@127.0.0.1?sslmode=require&application_name=a+b", nil)
	require.NoError(t, err)
	require.Equal(t, []any{"127.0.0.1", uint16(5432), "app", "", ""}, []any{config.Host, config.Port, config.User, config.Password, config.Database})
	require.Equal(t, "a+b", config.RuntimeParams["application_name"])
	require.Len(t, config.RuntimeParams, len(startupSettings)+1)
	require.Empty(t, config.TLSConfig.Certificates)
	require.Nil(t, config.TLSConfig.GetClientCertificate)
	require.Empty(t, config.Fallbacks)
}

func TestURLWithSeveralHosts(t *testing.T) {
	config, err := parseURL("postgres://app:a,b@one:1,[::1]:2,three/shop?sslmode=verify-full", nil)
	require.NoError(t, err)
	require.Equal(t, []any{"one", uint16(1), "a,b"}, []any{config.Host, config.Port, config.Password})
	require.NotNil(t, config.ValidateConnect)

	var others []string
	for _, other := range config.Fallbacks {
		others = append(others, fmt.Sprintf("%s %d %s", other.Host, other.Port, other.TLSConfig.ServerName))
	}
	require.Equal(t, []string{"::1 2 ::1", "three 5432 three"}, others)
}

func TestURLErrorsHideThePassword(t *testing.T) {
	const base = "postgres://app:hunter2@127.0.0.1/shop"
	for url, want := range map[string]string{
		"host=127.0.0.1 password=hunter2":            "must have the form",
		"postgres://app:hunter2%@127.0.0.1/shop":     "must have the form",
		"postgres://app:1?hunter2@127.0.0.1/shop":    "must have the form",
		"postgres://app:hunter2@/shop":               "a TCP host",
		"postgres://app:hunter2@a,/shop":             "a TCP host",
		"postgres://app:hunter2@a,b:0/shop":          "1 to 65535",
		"postgres://app@" + strings.Repeat("a,", 16): "at most 16",
		base + "?target_session_attrs=master":        "use one of any,",
		"postgres://127.0.0.1/shop":                  "a user",
		"postgres://app:hunter2@127.0.0.1:70000":     "1 to 65535",
		base + "%00x":                                "%00",
		base + "?passfile=x":                         `"passfile" is not supported`,
		base + "?host=x":                             `"host" is not supported`,
		base + "?sslkey=x":                           "set both",
		base + "?sslcert=a.crt&sslkey=a.key":         "is not PEM",
		base + "?sslmode=disable&sslcert=a":          "would ignore",
		base + "?sslrootcert=ca.pem":                 "is not PEM",
		base + "?sslmode=on":                         "use disable, prefer",
		base + "?sslmode=verify-ca":                  "needs CA certificates",
		base + "?sslmode=prefer&sslrootcert=system":  "would ignore",
		base + "?connect_timeout=0":                  "1 to 600",
		base + "?channel_binding=x":                  "use disable, prefer or require",
	} {
		_, err := parseURL(url, nil)
		require.ErrorContains(t, err, want, url)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestParseTableName(t *testing.T) {
	for text, want := range map[string]string{
		"Orders":        `"public"."orders"`,
		"Shop.ÄRGER":    `"shop"."Ärger"`,
		`"A.b"."c"" d"`: `"A.b"."c"" d"`,
		"":              "",
		"a.b.c":         "",
		"a.":            "",
		`"a`:            "",
		`""`:            "",
		"a b":           "",
	} {
		name, err := parseTableName(text)
		if want == "" {
			require.Error(t, err, text)
		} else {
			require.NoError(t, err)
			require.Equal(t, want, quoteTable(name))
		}
	}
}
