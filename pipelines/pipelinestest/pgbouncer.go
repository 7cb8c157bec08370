package pipelinestest

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// PgBouncer starts a pool in front of a database, and returns the database's URL through the pool. Settings are lines
// of the section [pgbouncer], such as pool_mode=transaction. The pool stops when the test ends.
func PgBouncer(t testing.TB, databaseURL string, settings ...string) string {
	t.Helper()
	u, err := url.Parse(databaseURL)
	if err != nil {
		t.Fatal(err)
	}
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		program = "/usr/sbin/pgbouncer"
	}

	s := need(t, "PgBouncer", func() (*server, error) { return newUnprivilegedServer("pgbouncer") })
	t.Cleanup(s.stop)

	host, port, _ := net.SplitHostPort(s.addr)
	lines := append([]string{
		"[databases]", fmt.Sprintf("* = host=%s port=%s user=%s", u.Hostname(), u.Port(), u.User.Username()),
		"[pgbouncer]", "listen_addr=" + host, "listen_port=" + port, "unix_socket_dir=", "auth_type=any",
	}, settings...)
	config := filepath.Join(s.dir, "pgbouncer.ini")
	if err := os.WriteFile(config, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}

	u.Host = s.addr
	err = s.start([]string{program, config}, "KILL", func() error {
		_, err := PostgresQuery(u.String(), "SELECT")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return u.String()
}
