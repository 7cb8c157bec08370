package pipelinestest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-mysql-org/go-mysql/client"
	"github.com/go-mysql-org/go-mysql/mysql"

	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/slow"
)

// MySQLServerVariable names the environment variable with the path of MariaDB's mariadbd or MySQL's
// mysqld. Without it, mariadbd is taken from the PATH or /usr/sbin.
const MySQLServerVariable = "NEKOQ_TEST_MYSQLD"

const mariaDBTimeout = 2 * time.Minute

// MariaDB is a MariaDB or MySQL server on loopback, with the binary log that a source needs. Its root
// has no password. It stops when this process ends, at the latest.
type MariaDB struct {
	Addr    string // host:port
	Version string
	MySQL   bool // whether it is MySQL

	stdin     io.Closer
	exited    chan struct{}
	release   func()
	databases atomic.Int64
}

var sharedMariaDB = sync.OnceValues(func() (*MariaDB, error) { return StartMariaDB() })

// SharedMariaDB returns the server that all tests of the process share. It skips the test under -short.
func SharedMariaDB(t testing.TB) *MariaDB {
	t.Helper()
	slow.Test(t, "needs MariaDB")
	m, err := sharedMariaDB()
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// MariaDBDatabase returns the URL of a new database on the shared server.
func MariaDBDatabase(t testing.TB) string {
	t.Helper()
	return SharedMariaDB(t).Database(t)
}

// StartMariaDB starts a server with more command-line options, and waits until it accepts connections.
func StartMariaDB(options ...string) (*MariaDB, error) {
	program := os.Getenv(MySQLServerVariable)
	if program == "" {
		var err error
		if program, err = exec.LookPath("mariadbd"); err != nil {
			program = "/usr/sbin/mariadbd"
		}
	}
	version, err := exec.Command(program, "--no-defaults", "--version").Output()
	if err != nil {
		return nil, fmt.Errorf("MariaDB is not installed: install it, or set %s to the path of a server: %w", MySQLServerVariable, err)
	}

	m := &MariaDB{MySQL: !strings.Contains(string(version), "MariaDB"), exited: make(chan struct{})}
	addr, release, err := ports.Reserve()
	if err != nil {
		return nil, err
	}
	m.Addr, m.release = addr, sync.OnceFunc(release)

	dir, err := os.MkdirTemp("", "nekoq-mariadb-")
	if err == nil {
		err = m.start(program, dir, options)
	}
	if err != nil {
		m.release()
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return m, nil
}

// initialize creates a data directory, and returns the options for a server that uses it.
func (m *MariaDB) initialize(program, dir string) ([]string, error) {
	args := []string{
		"--no-defaults", "--datadir=" + filepath.Join(dir, "data"), "--tmpdir=" + dir, "--innodb-buffer-pool-size=32M",
		"--innodb-flush-method=nosync", "--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=0", "--innodb-use-native-aio=0",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--user=root")
	}

	var cmd *exec.Cmd
	if m.MySQL {
		args = append(args, "--innodb-redo-log-capacity=32M", "--performance-schema=0")
		cmd = exec.Command(program, append(args, "--initialize-insecure")...)
		args = append(args, "--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--loose-mysqlx=0")
	} else {
		args = append(args, "--innodb-log-file-size=32M", "--debug-no-sync")
		installer := filepath.Join(filepath.Dir(program), "..", "bin", "mariadb-install-db")
		cmd = exec.Command(installer, append(args, "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve")...)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd.Path, err, out)
	}

	host, port, _ := net.SplitHostPort(m.Addr)
	return append(args, "--bind-address="+host, "--port="+port, "--socket=server.sock", "--character-set-server=utf8mb4",
		"--server-id=1", "--log-bin=binlog", "--sync-binlog=0", "--binlog-format=ROW", "--binlog-row-metadata=FULL"), nil
}

func (m *MariaDB) start(program, dir string, options []string) error {
	args, err := m.initialize(program, dir)
	if err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(dir, "server.log"))
	if err != nil {
		return err
	}
	defer log.Close()

	// In a group of its own, the supervisor outlives an interrupt and cleans up.
	cmd := exec.Command("/bin/sh",
		slices.Concat([]string{"-c", strings.Replace(supervise, "-QUIT", "-KILL", 1), dir, program}, args, options)...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	if m.stdin, err = cmd.StdinPipe(); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		_ = cmd.Wait()
		close(m.exited)
	}()

	deadline := time.After(mariaDBTimeout)
	for {
		rows, err := MariaDBQuery(m.URL(""), "SELECT VERSION()")
		if err == nil {
			m.Version = rows[0][0]
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
			continue
		case <-m.exited:
		case <-deadline:
		}
		m.Stop()
		out, _ := io.ReadAll(io.NewSectionReader(log, 0, 1<<16))
		return fmt.Errorf("%s did not start: %w\n%s", program, err, out)
	}
}

// Stop ends the server and removes its files.
func (m *MariaDB) Stop() {
	_ = m.stdin.Close()
	<-m.exited
	m.release()
}

// URL returns root's URL of a database.
func (m *MariaDB) URL(database string) string {
	return "mysql://root@" + m.Addr + "/" + database + "?ssl-mode=DISABLED"
}

// Database returns the URL of a new database.
func (m *MariaDB) Database(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("test%d", m.databases.Add(1))
	MariaDBExec(t, m.URL(""), "CREATE DATABASE "+name)
	return m.URL(name)
}

// MariaDBQuery runs statements on a new connection, and returns the rows of the last one as text. NULL
// becomes "NULL".
func MariaDBQuery(databaseURL, sql string) (rows [][]string, err error) {
	u, err := url.Parse(databaseURL)
	if err != nil {
		return nil, err
	}
	password, _ := u.User.Password()
	conn, err := client.Connect(u.Host, u.User.Username(), password, strings.TrimPrefix(u.Path, "/"), func(c *client.Conn) error {
		c.ReadTimeout = mariaDBTimeout
		return errors.Join(c.SetCapability(mysql.CLIENT_MULTI_STATEMENTS),
			c.SetCapability(mysql.CLIENT_MULTI_RESULTS), c.SetCollation("utf8mb4_general_ci"))
	})
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Quit() }()

	var failed error
	_, err = conn.ExecuteMultiple(sql, func(result *mysql.Result, err error) {
		if rows, failed = nil, err; err != nil || result.Resultset == nil {
			return
		}
		for i, values := range result.Values {
			row := make([]string, len(values))
			for j := range values {
				text, _ := result.GetString(i, j)
				if row[j] = strings.Clone(text); values[j].Type == mysql.FieldValueTypeNull {
					row[j] = "NULL"
				}
			}
			rows = append(rows, row)
		}
	})
	return rows, errors.Join(err, failed)
}

// MariaDBExec is MariaDBQuery that fails the test on an error.
func MariaDBExec(t testing.TB, databaseURL, sql string) [][]string {
	t.Helper()
	rows, err := MariaDBQuery(databaseURL, sql)
	if err != nil {
		t.Fatalf("%.200s: %v", sql, err)
	}
	return rows
}
