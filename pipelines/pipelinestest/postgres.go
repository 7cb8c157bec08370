// Package pipelinestest starts the databases that tests and benchmarks of pipelines need.
//
// It is safe for concurrent use. Test code only.
package pipelinestest

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// PostgresBinVariable names the environment variable with the directory of initdb and postgres. Without
// it, the newest installation in Debian's layout is used, or else the one on the PATH.
const PostgresBinVariable = "NEKOQ_TEST_POSTGRES_BIN"

// PostgresOptions configure a server.
type PostgresOptions struct {
	// Newest selects PostgreSQL 18, which make deps installs from conda-forge.
	Newest bool
	// Fsync keeps commits durable, for benchmarks.
	Fsync bool
	// Settings override the server's configuration, each as NAME=VALUE.
	Settings []string
}

// Postgres is a PostgreSQL server on loopback with wal_level=logical. It trusts every role, and its
// superuser is postgres. It stops when this process ends, at the latest.
type Postgres struct {
	Addr string // host:port
	Bin  string // directory of its programs, such as psql and pg_recvlogical
	PID  int    // of the postmaster
	Slot string // of a standby: its physical replication slot on the primary

	server    *server
	databases atomic.Int64
}

var (
	sharedPostgres       = sync.OnceValues(func() (*Postgres, error) { return StartPostgres(PostgresOptions{}) })
	sharedNewestPostgres = sync.OnceValues(func() (*Postgres, error) { return StartPostgres(PostgresOptions{Newest: true}) })
)

// PostgresDatabase returns the URL of a new database on a server that all tests of the process share.
// It skips the test under -short.
func PostgresDatabase(t testing.TB) string {
	t.Helper()
	return need(t, "PostgreSQL", sharedPostgres).Database(t)
}

// NewestPostgresDatabase is PostgresDatabase with PostgreSQL 18.
func NewestPostgresDatabase(t testing.TB) string {
	t.Helper()
	return need(t, "PostgreSQL", sharedNewestPostgres).Database(t)
}

// NewPostgres starts a server that stops when the test ends. It skips the test under -short.
func NewPostgres(t testing.TB, options PostgresOptions) *Postgres {
	t.Helper()
	p := need(t, "PostgreSQL", func() (*Postgres, error) { return StartPostgres(options) })
	t.Cleanup(p.Stop)
	return p
}

// StartPostgres starts a server and waits until it accepts connections.
func StartPostgres(options PostgresOptions) (*Postgres, error) {
	bin, err := postgresBin(options.Newest)
	if err != nil {
		return nil, err
	}

	p := &Postgres{Bin: bin}
	if err := p.start(options, "initdb", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale"); err != nil {
		return nil, err
	}
	return p, nil
}

func postgresBin(newest bool) (string, error) {
	if newest {
		initdb, err := condaProgram("postgresql-18", "initdb")
		return filepath.Dir(initdb), err
	}
	if bin := os.Getenv(PostgresBinVariable); bin != "" {
		return filepath.Abs(bin)
	}
	if found, _ := filepath.Glob("/usr/lib/postgresql/[1-9][0-9]/bin/initdb"); len(found) > 0 {
		return filepath.Dir(found[len(found)-1]), nil
	}
	initdb, err := exec.LookPath("initdb")
	if err != nil {
		return "", fmt.Errorf("PostgreSQL is not installed: install it, or set %s to the directory of initdb", PostgresBinVariable)
	}
	return filepath.Dir(initdb), nil
}

// start fills a new data directory with a program, initdb or pg_basebackup, and runs the server in it.
func (p *Postgres) start(options PostgresOptions, program string, args ...string) error {
	s, err := newUnprivilegedServer("postgres")
	if err != nil {
		return err
	}
	p.server, p.Addr = s, s.addr

	if err := s.prepare(filepath.Join(p.Bin, program), append(args, "--no-sync", "-D", s.dir)...); err != nil {
		return err
	}

	host, port, _ := net.SplitHostPort(p.Addr)
	settings := []string{
		"listen_addresses=" + host, "port=" + port, "unix_socket_directories=", "wal_level=logical",
		"max_replication_slots=64", "max_wal_senders=64", "max_connections=200", "max_prepared_transactions=16",
	}
	if !options.Fsync {
		settings = append(settings, "fsync=off", "full_page_writes=off", "shared_buffers=32MB")
	}
	command := []string{filepath.Join(p.Bin, "postgres"), "-D", s.dir}
	for _, setting := range append(settings, options.Settings...) {
		command = append(command, "-c", setting)
	}

	return s.start(command, "QUIT", func() error {
		if _, err := PostgresQuery(p.URL("postgres"), "SELECT"); err != nil {
			return err
		}
		pid, _ := os.ReadFile(filepath.Join(s.dir, "postmaster.pid"))
		_, err := fmt.Sscan(string(pid), &p.PID)
		return err
	})
}

// Stop ends the server at once, as a crash does, and removes its files.
func (p *Postgres) Stop() { p.server.stop() }

// URL returns the superuser's URL of a database.
func (p *Postgres) URL(database string) string {
	return "postgres://postgres@" + p.Addr + "/" + database + "?sslmode=disable"
}

// CreateDatabase creates an empty database and returns its URL.
func (p *Postgres) CreateDatabase(name string) (url string, err error) {
	_, err = PostgresQuery(p.URL("postgres"), `CREATE DATABASE "`+strings.ReplaceAll(name, `"`, `""`)+`"`)
	return p.URL(name), err
}

// Database returns the URL of a new database. Its replication slots are dropped when the test ends,
// because the server has a limited number.
func (p *Postgres) Database(t testing.TB) string {
	t.Helper()
	url, err := p.CreateDatabase(fmt.Sprintf("test%d", p.databases.Add(1)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_, _ = PostgresQuery(url, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
			WHERE database = current_database() AND NOT active`)
	})
	return url
}

// PostgresQuery runs statements on a new connection, and returns the rows of the last one as text.
// NULL becomes "NULL".
func PostgresQuery(url, sql string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), serverTimeout)
	defer cancel()
	conn, err := pgconn.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)

	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 {
		return nil, err
	}
	var rows [][]string
	for _, values := range results[len(results)-1].Rows {
		row := make([]string, len(values))
		for i, value := range values {
			row[i] = string(value)
			if value == nil {
				row[i] = "NULL"
			}
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// PostgresExec is PostgresQuery that fails the test on an error.
func PostgresExec(t testing.TB, url, sql string) [][]string {
	t.Helper()
	rows, err := PostgresQuery(url, sql)
	if err != nil {
		t.Fatalf("%.200s: %v", sql, err)
	}
	return rows
}
